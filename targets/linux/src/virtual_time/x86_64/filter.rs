//! The seccomp filter of a sandbox. Calls that it does not name run at full speed.

use libc::{c_long, sock_filter};

/// The calls that stop at the supervisor.
const STOPPED: &[c_long] = &[
    libc::SYS_futex,
    libc::SYS_read,
    libc::SYS_nanosleep,
    libc::SYS_clock_nanosleep,
    libc::SYS_sched_yield,
    libc::SYS_fsync,
    libc::SYS_fdatasync,
    libc::SYS_epoll_pwait2,
    libc::SYS_poll,
    libc::SYS_ppoll,
    libc::SYS_select,
    libc::SYS_pselect6,
    libc::SYS_readv,
    libc::SYS_recvfrom,
    libc::SYS_recvmsg,
    libc::SYS_accept,
    libc::SYS_accept4,
    libc::SYS_wait4,
    libc::SYS_waitid,
    libc::SYS_pause,
    libc::SYS_rt_sigsuspend,
    libc::SYS_rt_sigtimedwait,
    libc::SYS_kill,
    libc::SYS_tkill,
    libc::SYS_tgkill,
    libc::SYS_pidfd_send_signal,
    libc::SYS_rt_sigqueueinfo,
    libc::SYS_rt_tgsigqueueinfo,
    libc::SYS_alarm,
    libc::SYS_setitimer,
    libc::SYS_timer_create,
    libc::SYS_timer_settime,
    libc::SYS_timer_delete,
    libc::SYS_timerfd_create,
    libc::SYS_timerfd_settime,
    libc::SYS_getrandom,
    libc::SYS_clock_gettime,
    libc::SYS_gettimeofday,
    libc::SYS_time,
    libc::SYS_getrusage,
    libc::SYS_times,
    libc::SYS_sysinfo,
    libc::SYS_sched_getaffinity,
    libc::SYS_getcpu,
    libc::SYS_open,
    libc::SYS_openat,
    libc::SYS_execve,
];

/// The calls that seem not to exist, because the supervisor could not follow them. Runtimes have other ways.
const ABSENT: &[c_long] = &[
    libc::SYS_rseq,
    libc::SYS_io_uring_setup,
    libc::SYS_futex_waitv,
    libc::SYS_signalfd,
    libc::SYS_signalfd4,
    libc::SYS_sched_setaffinity,
];

/// The offsets of the number of a call, and of its fourth argument, in `seccomp_data`.
const NUMBER: u32 = 0;
const FOURTH_ARGUMENT: u32 = 40;

pub fn instructions() -> Vec<sock_filter> {
    let statement = |code: u32, k| sock_filter { code: code as u16, jt: 0, jf: 0, k };
    let load = |offset| statement(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset);
    let result = |action| statement(libc::BPF_RET | libc::BPF_K, action);
    let unless = |value: c_long, skip| sock_filter {
        jf: skip,
        ..statement(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, value as u32)
    };
    let (allow, stop) = (result(libc::SECCOMP_RET_ALLOW), result(libc::SECCOMP_RET_TRACE));
    let mut program = vec![load(NUMBER)];
    // With a timeout of zero they do not wait.
    for call in [libc::SYS_epoll_wait, libc::SYS_epoll_pwait] {
        program.extend([unless(call, 4), load(FOURTH_ARGUMENT), unless(0, 1), allow, stop]);
    }
    program.extend(STOPPED.iter().flat_map(|call| [unless(*call, 1), stop]));
    let absent = result(libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32);
    program.extend(ABSENT.iter().flat_map(|call| [unless(*call, 1), absent]));
    program.push(allow);
    program
}

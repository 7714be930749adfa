//! The seccomp filter of a sandbox. Calls that it does not name run at full speed.

use super::machine::NAMING;
use crate::virtual_time::requests;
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

/// The calls that change files or make them durable, apart from [`NAMING`]. They stop on a machine of a world, and with a disk.
const OF_FILES: &[c_long] = &[
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_pwrite64,
    libc::SYS_pwritev,
    libc::SYS_pwritev2,
    libc::SYS_sendfile,
    libc::SYS_splice,
    libc::SYS_copy_file_range,
    libc::SYS_creat,
    libc::SYS_truncate,
    libc::SYS_ftruncate,
    libc::SYS_fallocate,
    libc::SYS_msync,
    libc::SYS_sync,
    libc::SYS_syncfs,
    libc::SYS_sync_file_range,
];

/// The further calls that stop on a machine.
const OF_MACHINES: &[c_long] = &[
    libc::SYS_sendto,
    libc::SYS_sendmsg,
    libc::SYS_sendmmsg,
    libc::SYS_recvmmsg,
    libc::SYS_socket,
    libc::SYS_bind,
    libc::SYS_listen,
    libc::SYS_connect,
    libc::SYS_shutdown,
    libc::SYS_getsockname,
    libc::SYS_getpeername,
    libc::SYS_setsockopt,
    libc::SYS_getsockopt,
    libc::SYS_stat,
    libc::SYS_lstat,
    libc::SYS_fstat,
    libc::SYS_newfstatat,
    libc::SYS_statx,
    libc::SYS_statfs,
    libc::SYS_fstatfs,
    libc::SYS_getdents64,
    libc::SYS_utimensat,
    libc::SYS_signalfd,
    libc::SYS_signalfd4,
    requests::SYSTEM_CALL,
];

/// Those that stop only where disks can fail and lose data.
const OF_DISKS: &[c_long] = &[libc::SYS_close, libc::SYS_pread64, libc::SYS_preadv, libc::SYS_preadv2];

/// The calls that seem not to exist where files are followed, because they would change them unnoticed.
const UNFOLLOWED: &[c_long] = &[libc::SYS_io_setup, libc::SYS_openat2];

/// The offsets in `seccomp_data` of the number of a call, and of its second to fourth argument.
const NUMBER: u32 = 0;
const SECOND_ARGUMENT: u32 = 24;
const THIRD_ARGUMENT: u32 = 32;
const FOURTH_ARGUMENT: u32 = 40;

/// Returns the filter of a sandbox, which may be a machine of a world, and may have disks that can lose data.
pub fn instructions(is_machine: bool, has_disks: bool) -> Vec<sock_filter> {
    let statement = |code: u32, k| sock_filter { code: code as u16, jt: 0, jf: 0, k };
    let load = |offset| statement(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset);
    let result = |action| statement(libc::BPF_RET | libc::BPF_K, action);
    let jump = |test: u32, value: u32, skip| sock_filter {
        jf: skip,
        ..statement(libc::BPF_JMP | test | libc::BPF_K, value)
    };
    let unless = |value: c_long, skip| jump(libc::BPF_JEQ, value as u32, skip);
    let unless_flag = |flag: i32, skip| jump(libc::BPF_JSET, flag as u32, skip);
    let (allow, stop) = (result(libc::SECCOMP_RET_ALLOW), result(libc::SECCOMP_RET_TRACE));
    let fail = |error: i32| result(libc::SECCOMP_RET_ERRNO | error as u32);
    let each = |calls: &[c_long], action| {
        calls.iter().flat_map(|call| [unless(*call, 1), action]).collect::<Vec<_>>()
    };

    let mut program = vec![load(NUMBER)];
    // With a timeout of zero they do not wait.
    for call in [libc::SYS_epoll_wait, libc::SYS_epoll_pwait] {
        program.extend([unless(call, 4), load(FOURTH_ARGUMENT), unless(0, 1), allow, stop]);
    }
    program.extend(each(STOPPED, stop));

    if is_machine {
        program.extend(each(OF_MACHINES, stop));
    }
    if is_machine || has_disks {
        program.extend(
            [each(OF_FILES, stop), each(&NAMING, stop), each(UNFOLLOWED, fail(libc::ENOSYS))].concat(),
        );
        // ext4 cannot let two files share their blocks.
        let refuses_clone = [unless(libc::FICLONE as c_long, 1), fail(libc::EOPNOTSUPP), allow];
        program.extend([unless(libc::SYS_ioctl, 4), load(SECOND_ARGUMENT)].into_iter().chain(refuses_clone));
    }
    if has_disks {
        program.extend(each(OF_DISKS, stop));
        program.extend([unless(libc::SYS_mmap, 6), load(THIRD_ARGUMENT), unless_flag(libc::PROT_WRITE, 3)]);
        program.extend([load(FOURTH_ARGUMENT), unless_flag(libc::MAP_SHARED, 1), stop, allow]);
    }

    program.extend(each(ABSENT, fail(libc::ENOSYS)));
    program.push(allow);
    program
}

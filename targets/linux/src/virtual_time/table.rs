//! The table of all Linux system calls on x86-64, with what the simulator does about each.
//!
//! A call "stops" if the seccomp filter hands it to the supervisor. Otherwise the kernel executes it
//! directly. The filter, the dispatch to handlers, the names in reports and a page of the manual are all
//! derived from this table.
//!
//! A row has a number, a name and a [`Policy`], followed by modifiers that set the fields of [`Row`]. The
//! numbers in modifiers are indexes of arguments: `.only(WithBits(2, PROT_WRITE))` stops a call only if its
//! third argument has that bit.
//!
//! A new call needs a row, a handler, and a program in `tests/programs` that compares it with the kernel.

use super::calls::files::{attributes, changes, listings, mappings, names, opening, status, syncs};
use super::calls::sockets::{self, batches, options};
use super::calls::users::{EFFECTIVE, GROUP, REAL, USER};
use super::calls::{
    Call, Handler, Outcome, async_io, descriptors, futexes, ipc, places, polling, processes, reads,
    signal_files, signals, splices, system, time, timers, users, writes,
};
use super::profile::Profile;
use super::setups::footprint::Subject::{
    self, Address, At, Descriptor, Message, Named, NewObject, Object, Other,
};
use super::setups::footprint::Use::{Change, Create, List, Open, Read};
use super::trace::filter::{self, Stops};
use Stops::{WithBits, WithValues, WithoutBits};

/// What becomes of a call.
#[derive(Clone, Copy)]
pub enum Policy {
    /// The call stops, and this function handles it.
    Handled(fn(&mut Call<'_>) -> Outcome),
    /// The kernel executes it without a stop. The text says why that repeats exactly.
    Kernel(
        #[cfg_attr(not(test), expect(dead_code, reason = "a test writes it into the manual"))] &'static str,
    ),
    /// The call fails with `ENOSYS`, and the run reports its use. Programs have a fallback for it.
    Absent,
    /// The kernel executes the call, and the run reports its use, because the result may not repeat.
    Undecided,
}

#[derive(Clone, Copy)]
pub struct Row {
    /// Empty for a number that has no row.
    pub name: &'static str,
    pub policy: Policy,
    /// Whether other threads can observe the call. The scheduler may switch threads only at such calls, so
    /// that the order of threads does not depend on how many files a program opens while it starts.
    pub is_visible: bool,
    /// Whether it makes no descriptor ready, so that none need be polled after it.
    pub is_quiet: bool,
    /// Whether it stops only if disks can lose data.
    needs_disks: bool,
    /// Whether it is handled only in containers.
    pub needs_users: bool,
    /// Whether its stops leave the order and the time of threads as they are. That is needed if the stops
    /// depend on later faults, or a late fault would change the whole run.
    pub is_traceless: bool,
    /// What it affects, which decides whether the result of a setup can be cached. Reads and writes of
    /// descriptors count when those are opened.
    pub subjects: &'static [Subject],
    stops: Stops,
}

impl Row {
    const fn new(policy: Policy) -> Row {
        let stops = if matches!(policy, Policy::Kernel(_)) { Stops::Never } else { Stops::Always };
        Row {
            name: "",
            policy,
            is_visible: false,
            is_quiet: false,
            stops,
            needs_disks: false,
            needs_users: false,
            is_traceless: false,
            subjects: &[],
        }
    }

    const fn affects(self, subjects: &'static [Subject]) -> Row {
        Row { subjects, ..self }
    }

    const fn visible(self) -> Row {
        Row { is_visible: true, ..self }
    }

    const fn quiet(self) -> Row {
        Row { is_quiet: true, ..self }
    }

    /// Restricts the stops to some arguments. With other arguments, the kernel executes the call directly.
    const fn only(self, stops: Stops) -> Row {
        Row { stops, ..self }
    }

    const fn only_with_disks(self) -> Row {
        Row { needs_disks: true, ..self.traceless() }
    }

    const fn in_containers(self) -> Row {
        Row { needs_users: true, ..self.quiet() }
    }

    const fn traceless(self) -> Row {
        Row { is_traceless: true, is_quiet: true, ..self }
    }
}

pub fn row(number: i64) -> &'static Row {
    ROWS.get(number as usize).unwrap_or(&UNDECIDED)
}

pub fn name(number: i64) -> String {
    match row(number).name {
        "" => number.to_string(),
        name => name.to_owned(),
    }
}

/// Returns the seccomp filter of a sandbox.
pub fn filter(profile: &Profile) -> Vec<libc::sock_filter> {
    filter::compile(ROWS.iter().map(|row| match row.stops {
        _ if profile.is_rehearsal && !row.subjects.is_empty() => Stops::Always,
        _ if row.needs_disks && !profile.has_disks => Stops::Never,
        _ if row.needs_users && !profile.has_users => Stops::Never,
        stops => stops,
    }))
}

const ABSENT: Row = Row::new(Policy::Absent);
const UNDECIDED: Row = Row::new(Policy::Undecided).affects(&[Other]);
const MEMORY: Row = Row::new(Policy::Kernel("It concerns the program's memory, which has fixed addresses."));
const PROCESS: Row =
    Row::new(Policy::Kernel("It reads or sets a property of a process, which has fixed ids."));
const PRIORITY: Row =
    Row::new(Policy::Kernel("Real priorities have no effect, because one thread runs at a time."));
const LIFE: Row = Row::new(Policy::Kernel("ptrace reports each new thread and each end to the supervisor."));
const SIGNALS: Row =
    Row::new(Policy::Kernel("It concerns the signals of the running thread, and never waits."));
const OBJECT: Row =
    Row::new(Policy::Kernel("It makes or removes something within the sandbox, and never waits."));
const LOOKUP: Row = Row::new(Policy::Kernel("Its result depends only on the files, and it changes none."));
const MOUNT: Row = Row::new(Policy::Kernel(
    "It changes the mounts of the sandbox, if the program may. No power cut affects a new file system.",
))
.affects(&[Other]);
const NONE: Row = Row::new(Policy::Kernel("Linux itself does not have it."));

/// `epoll_wait` does not wait with a timeout of zero.
const WAITS: Stops = WithBits(3, -1);

macro_rules! handled {
    ($handler:path) => {
        Row::new(Policy::Handled(|call| Handler::handle($handler, call)))
    };
}

macro_rules! rows {
    ($($number:literal $name:ident: $row:expr,)*) => {{
        let mut rows = [UNDECIDED; 512];
        $(rows[$number] = Row { name: stringify!($name), ..$row };)*
        rows
    }};
}

pub static ROWS: [Row; 512] = rows! {
    0 read: handled!(reads::read),
    1 write: handled!(writes::write).visible(),
    2 open: handled!(opening::open).affects(&[Named(0, Open(1))]),
    3 close: handled!(descriptors::close),
    4 stat: handled!(status::stat).affects(&[Named(0, Read)]),
    5 fstat: handled!(status::stat),
    6 lstat: handled!(status::stat).affects(&[Named(0, Read)]),
    7 poll: handled!(polling::poll),
    8 lseek: LOOKUP,
    9 mmap: handled!(mappings::mmap).only(WithoutBits(3, libc::MAP_ANONYMOUS)),
    10 mprotect: handled!(mappings::mprotect).only(WithBits(2, libc::PROT_WRITE)).only_with_disks(),
    11 munmap: MEMORY,
    12 brk: MEMORY,
    13 rt_sigaction: handled!(places::rt_sigaction).only(WithValues(0, &[libc::SIGTRAP])).traceless(),
    14 rt_sigprocmask: SIGNALS,
    15 rt_sigreturn: SIGNALS,
    16 ioctl: handled!(descriptors::ioctl).only(WithValues(1, descriptors::REQUESTS)),
    17 pread64: handled!(reads::pread64),
    18 pwrite64: handled!(writes::pwrite64).visible(),
    19 readv: handled!(reads::readv),
    20 writev: handled!(writes::writev).visible(),
    21 access: LOOKUP.affects(&[Named(0, Read)]),
    22 pipe: OBJECT,
    23 select: handled!(polling::select),
    24 sched_yield: handled!(time::sched_yield).quiet(),
    25 mremap: MEMORY,
    26 msync: handled!(syncs::msync),
    27 mincore: MEMORY,
    28 madvise: MEMORY,
    29 shmget: OBJECT.affects(&[NewObject(2)]),
    30 shmat: OBJECT,
    31 shmctl: OBJECT.affects(&[Object(1)]),
    32 dup: OBJECT,
    33 dup2: handled!(descriptors::replace),
    34 pause: handled!(signals::pause),
    35 nanosleep: handled!(time::nanosleep).quiet(),
    36 getitimer: handled!(timers::getitimer),
    37 alarm: handled!(timers::alarm),
    38 setitimer: handled!(timers::setitimer),
    39 getpid: PROCESS,
    40 sendfile: handled!(splices::sendfile),
    41 socket: handled!(sockets::socket),
    42 connect: handled!(sockets::connect).affects(&[Address(1, Read)]),
    43 accept: handled!(sockets::accept),
    44 sendto: handled!(writes::sendto).visible().affects(&[Address(4, Read)]),
    45 recvfrom: handled!(reads::recvfrom).visible(),
    46 sendmsg: handled!(writes::sendmsg).visible().affects(&[Message]),
    47 recvmsg: handled!(reads::recvmsg),
    48 shutdown: handled!(sockets::shutdown),
    49 bind: handled!(sockets::bind).affects(&[Address(1, Create)]),
    50 listen: handled!(sockets::listen),
    51 getsockname: handled!(sockets::getsockname),
    52 getpeername: handled!(sockets::getpeername),
    53 socketpair: OBJECT,
    54 setsockopt: handled!(options::setsockopt),
    55 getsockopt: handled!(options::getsockopt),
    56 clone: LIFE,
    57 fork: LIFE,
    58 vfork: LIFE,
    59 execve: handled!(processes::execute).affects(&[Named(0, Read)]),
    60 exit: LIFE,
    61 wait4: handled!(processes::wait4),
    62 kill: handled!(signals::send).visible(),
    63 uname: handled!(system::uname),
    64 semget: OBJECT.affects(&[NewObject(2)]),
    65 semop: handled!(ipc::semop),
    66 semctl: handled!(ipc::control).affects(&[Object(2)]),
    67 shmdt: OBJECT,
    68 msgget: OBJECT.affects(&[Other]),
    69 msgsnd: handled!(ipc::msgsnd),
    70 msgrcv: handled!(ipc::msgrcv),
    71 msgctl: handled!(ipc::control),
    72 fcntl: handled!(descriptors::fcntl).only(WithValues(1, descriptors::COMMANDS)),
    73 flock: handled!(descriptors::flock).affects(&[Descriptor(Change)]),
    74 fsync: handled!(syncs::fsync).visible().quiet(),
    75 fdatasync: handled!(syncs::fdatasync).visible().quiet(),
    76 truncate: handled!(changes::truncate).affects(&[Named(0, Change)]),
    77 ftruncate: handled!(changes::ftruncate),
    78 getdents: handled!(listings::getdents).affects(&[Descriptor(List)]),
    79 getcwd: PROCESS,
    80 chdir: PROCESS.affects(&[Named(0, Read)]),
    81 fchdir: PROCESS,
    82 rename: handled!(names::rename).visible().affects(&[Named(0, Change), Named(1, Change)]),
    83 mkdir: handled!(names::mkdir).affects(&[Named(0, Create)]),
    84 rmdir: handled!(names::unlink).affects(&[Named(0, Change)]),
    85 creat: handled!(opening::creat).affects(&[Named(0, Change)]),
    86 link: handled!(names::link).affects(&[Named(0, Change), Named(1, Change)]),
    87 unlink: handled!(names::unlink).affects(&[Named(0, Change)]),
    88 symlink: handled!(names::symlink).affects(&[Named(1, Create)]),
    89 readlink: LOOKUP.affects(&[Named(0, Read)]),
    90 chmod: handled!(attributes::by_path).traceless().affects(&[Named(0, Change)]),
    91 fchmod: handled!(attributes::by_descriptor).traceless().affects(&[Descriptor(Change)]),
    92 chown: handled!(attributes::chown).traceless().affects(&[Named(0, Change)]),
    93 fchown: handled!(attributes::fchown).traceless().affects(&[Descriptor(Change)]),
    94 lchown: handled!(attributes::lchown).traceless().affects(&[Named(0, Change)]),
    95 umask: PROCESS,
    96 gettimeofday: handled!(time::gettimeofday).quiet(),
    97 getrlimit: PROCESS,
    98 getrusage: handled!(time::getrusage).quiet(),
    99 sysinfo: handled!(system::sysinfo),
    100 times: handled!(time::times),
    101 ptrace: UNDECIDED,
    102 getuid: handled!(users::get::<USER, REAL>).in_containers(),
    103 syslog: UNDECIDED,
    104 getgid: handled!(users::get::<GROUP, REAL>).in_containers(),
    105 setuid: handled!(users::set::<USER>).in_containers(),
    106 setgid: handled!(users::set::<GROUP>).in_containers(),
    107 geteuid: handled!(users::get::<USER, EFFECTIVE>).in_containers(),
    108 getegid: handled!(users::get::<GROUP, EFFECTIVE>).in_containers(),
    109 setpgid: PROCESS,
    110 getppid: PROCESS,
    111 getpgrp: PROCESS,
    112 setsid: PROCESS,
    113 setreuid: handled!(users::set_two::<USER>).in_containers(),
    114 setregid: handled!(users::set_two::<GROUP>).in_containers(),
    115 getgroups: handled!(users::getgroups).in_containers(),
    116 setgroups: handled!(users::setgroups).in_containers(),
    117 setresuid: handled!(users::set_all::<USER>).in_containers(),
    118 getresuid: handled!(users::get_all::<USER>).in_containers(),
    119 setresgid: handled!(users::set_all::<GROUP>).in_containers(),
    120 getresgid: handled!(users::get_all::<GROUP>).in_containers(),
    121 getpgid: PROCESS,
    122 setfsuid: PROCESS,
    123 setfsgid: PROCESS,
    124 getsid: PROCESS,
    125 capget: PROCESS,
    126 capset: PROCESS,
    127 rt_sigpending: SIGNALS,
    128 rt_sigtimedwait: handled!(signals::rt_sigtimedwait),
    129 rt_sigqueueinfo: handled!(signals::send),
    130 rt_sigsuspend: handled!(signals::rt_sigsuspend),
    131 sigaltstack: SIGNALS,
    132 utime: handled!(attributes::utime).affects(&[Named(0, Change)]),
    133 mknod: handled!(names::mknod).affects(&[Named(0, Create)]),
    134 uselib: NONE,
    135 personality: PROCESS,
    136 ustat: ABSENT,
    137 statfs: handled!(status::statfs).affects(&[Named(0, Read)]),
    138 fstatfs: handled!(status::statfs),
    139 sysfs: ABSENT,
    140 getpriority: PRIORITY,
    141 setpriority: PRIORITY,
    142 sched_setparam: PRIORITY,
    143 sched_getparam: PRIORITY,
    144 sched_setscheduler: PRIORITY,
    145 sched_getscheduler: PRIORITY,
    146 sched_get_priority_max: PRIORITY,
    147 sched_get_priority_min: PRIORITY,
    148 sched_rr_get_interval: PRIORITY,
    149 mlock: MEMORY,
    150 munlock: MEMORY,
    151 mlockall: MEMORY,
    152 munlockall: MEMORY,
    153 vhangup: UNDECIDED,
    154 modify_ldt: PROCESS,
    155 pivot_root: MOUNT,
    156 _sysctl: NONE,
    157 prctl: handled!(users::prctl).only(WithValues(0, &[libc::PR_SET_KEEPCAPS])).in_containers(),
    158 arch_prctl: PROCESS,
    159 adjtimex: handled!(time::adjtimex),
    160 setrlimit: PROCESS,
    161 chroot: PROCESS.affects(&[Other]),
    162 sync: handled!(syncs::sync),
    163 acct: UNDECIDED,
    164 settimeofday: handled!(time::settimeofday),
    165 mount: MOUNT,
    166 umount2: MOUNT,
    167 swapon: UNDECIDED,
    168 swapoff: UNDECIDED,
    169 reboot: UNDECIDED,
    170 sethostname: PROCESS,
    171 setdomainname: PROCESS,
    172 iopl: UNDECIDED,
    173 ioperm: UNDECIDED,
    174 create_module: NONE,
    175 init_module: UNDECIDED,
    176 delete_module: UNDECIDED,
    177 get_kernel_syms: NONE,
    178 query_module: NONE,
    179 quotactl: ABSENT,
    180 nfsservctl: NONE,
    181 getpmsg: NONE,
    182 putpmsg: NONE,
    183 afs_syscall: NONE,
    184 tuxcall: handled!(system::request),
    185 security: handled!(places::report).traceless(),
    186 gettid: PROCESS,
    187 readahead: LOOKUP,
    188 setxattr: handled!(attributes::by_path).traceless().affects(&[Other]),
    189 lsetxattr: handled!(attributes::of_link).traceless().affects(&[Other]),
    190 fsetxattr: handled!(attributes::by_descriptor).traceless().affects(&[Other]),
    191 getxattr: LOOKUP.affects(&[Named(0, Read)]),
    192 lgetxattr: LOOKUP.affects(&[Named(0, Read)]),
    193 fgetxattr: LOOKUP,
    194 listxattr: LOOKUP.affects(&[Named(0, Read)]),
    195 llistxattr: LOOKUP.affects(&[Named(0, Read)]),
    196 flistxattr: LOOKUP,
    197 removexattr: handled!(attributes::by_path).traceless().affects(&[Named(0, Change)]),
    198 lremovexattr: handled!(attributes::of_link).traceless().affects(&[Named(0, Change)]),
    199 fremovexattr: handled!(attributes::by_descriptor).traceless().affects(&[Descriptor(Change)]),
    200 tkill: handled!(signals::send_to_any),
    201 time: handled!(time::time).quiet(),
    202 futex: handled!(futexes::futex).visible().quiet(),
    203 sched_setaffinity: handled!(system::sched_setaffinity),
    204 sched_getaffinity: handled!(system::sched_getaffinity),
    205 set_thread_area: PROCESS,
    206 io_setup: handled!(async_io::io_setup),
    207 io_destroy: handled!(async_io::io_destroy),
    208 io_getevents: handled!(async_io::io_getevents),
    209 io_submit: handled!(async_io::io_submit),
    210 io_cancel: handled!(async_io::io_cancel),
    211 get_thread_area: PROCESS,
    212 lookup_dcookie: NONE,
    213 epoll_create: OBJECT,
    214 epoll_ctl_old: NONE,
    215 epoll_wait_old: NONE,
    216 remap_file_pages: ABSENT,
    217 getdents64: handled!(listings::getdents64).affects(&[Descriptor(List)]),
    218 set_tid_address: handled!(processes::set_tid_address).traceless(),
    219 restart_syscall: SIGNALS,
    220 semtimedop: handled!(ipc::semtimedop),
    221 fadvise64: LOOKUP,
    222 timer_create: handled!(timers::timer_create),
    223 timer_settime: handled!(timers::timer_settime),
    224 timer_gettime: handled!(timers::timer_gettime),
    225 timer_getoverrun: handled!(timers::timer_getoverrun),
    226 timer_delete: handled!(timers::timer_delete),
    227 clock_settime: handled!(time::clock_settime),
    228 clock_gettime: handled!(time::clock_gettime).quiet(),
    229 clock_getres: handled!(time::clock_getres),
    230 clock_nanosleep: handled!(time::clock_nanosleep).quiet(),
    231 exit_group: LIFE,
    232 epoll_wait: handled!(polling::epoll_wait).quiet().only(WAITS),
    233 epoll_ctl: handled!(polling::epoll_ctl).only(WithValues(1, &[libc::EPOLL_CTL_ADD, libc::EPOLL_CTL_MOD])),
    234 tgkill: handled!(signals::send),
    235 utimes: handled!(attributes::utime).affects(&[Named(0, Change)]),
    236 vserver: NONE,
    237 mbind: MEMORY,
    238 set_mempolicy: MEMORY,
    239 get_mempolicy: MEMORY,
    240 mq_open: OBJECT.affects(&[Other]),
    241 mq_unlink: OBJECT,
    242 mq_timedsend: handled!(ipc::mq_timedsend),
    243 mq_timedreceive: handled!(ipc::mq_timedreceive),
    244 mq_notify: handled!(signals::subscribe),
    245 mq_getsetattr: OBJECT,
    246 kexec_load: UNDECIDED,
    247 waitid: handled!(processes::waitid),
    248 add_key: UNDECIDED,
    249 request_key: UNDECIDED,
    250 keyctl: UNDECIDED,
    251 ioprio_set: PRIORITY,
    252 ioprio_get: PRIORITY,
    253 inotify_init: OBJECT,
    254 inotify_add_watch: handled!(descriptors::watch).affects(&[Other]),
    255 inotify_rm_watch: OBJECT,
    256 migrate_pages: MEMORY,
    257 openat: handled!(opening::openat).affects(&[At(0, Open(2))]),
    258 mkdirat: handled!(names::create).affects(&[At(0, Create)]),
    259 mknodat: handled!(names::mknodat).affects(&[At(0, Create)]),
    260 fchownat: handled!(attributes::fchownat).traceless().affects(&[At(0, Change)]),
    261 futimesat: handled!(attributes::futimesat).affects(&[At(0, Change)]),
    262 newfstatat: handled!(status::newfstatat).affects(&[At(0, Read)]),
    263 unlinkat: handled!(names::unlinkat).affects(&[At(0, Change)]),
    264 renameat: handled!(names::renameat).visible().affects(&[At(0, Change), At(2, Change)]),
    265 linkat: handled!(names::linkat).affects(&[At(0, Change), At(2, Change)]),
    266 symlinkat: handled!(names::symlinkat).affects(&[At(1, Create)]),
    267 readlinkat: LOOKUP.affects(&[At(0, Read)]),
    268 fchmodat: handled!(attributes::fchmodat).traceless().affects(&[At(0, Change)]),
    269 faccessat: LOOKUP.affects(&[At(0, Read)]),
    270 pselect6: handled!(polling::pselect6),
    271 ppoll: handled!(polling::ppoll),
    272 unshare: PROCESS.affects(&[Other]),
    273 set_robust_list: PROCESS,
    274 get_robust_list: PROCESS,
    275 splice: handled!(splices::splice),
    276 tee: handled!(splices::tee),
    277 sync_file_range: handled!(syncs::sync_file_range),
    278 vmsplice: handled!(splices::vmsplice),
    279 move_pages: MEMORY,
    280 utimensat: handled!(attributes::utimensat).affects(&[At(0, Change)]),
    281 epoll_pwait: handled!(polling::epoll_pwait).quiet().only(WAITS),
    282 signalfd: handled!(signal_files::signalfd),
    283 timerfd_create: handled!(timers::timerfd_create),
    284 eventfd: OBJECT,
    285 fallocate: handled!(changes::fallocate),
    286 timerfd_settime: handled!(timers::timerfd_settime),
    287 timerfd_gettime: handled!(timers::timerfd_gettime),
    288 accept4: handled!(sockets::accept4),
    289 signalfd4: handled!(signal_files::signalfd4),
    290 eventfd2: OBJECT,
    291 epoll_create1: OBJECT,
    292 dup3: handled!(descriptors::replace),
    293 pipe2: OBJECT,
    294 inotify_init1: OBJECT,
    295 preadv: handled!(reads::preadv),
    296 pwritev: handled!(writes::pwritev),
    297 rt_tgsigqueueinfo: handled!(signals::send),
    298 perf_event_open: ABSENT,
    299 recvmmsg: handled!(batches::recvmmsg),
    300 fanotify_init: ABSENT,
    301 fanotify_mark: ABSENT,
    302 prlimit64: PROCESS,
    303 name_to_handle_at: ABSENT,
    304 open_by_handle_at: ABSENT,
    305 clock_adjtime: handled!(time::clock_adjtime),
    306 syncfs: handled!(syncs::syncfs),
    307 sendmmsg: handled!(batches::sendmmsg).affects(&[Message]),
    308 setns: PROCESS,
    309 getcpu: handled!(system::getcpu).quiet(),
    310 process_vm_readv: MEMORY,
    311 process_vm_writev: MEMORY,
    312 kcmp: PROCESS,
    313 finit_module: UNDECIDED,
    314 sched_setattr: PRIORITY,
    315 sched_getattr: PRIORITY,
    316 renameat2: handled!(names::renameat2).affects(&[At(0, Change), At(2, Change)]),
    317 seccomp: PROCESS,
    318 getrandom: handled!(system::getrandom).quiet(),
    319 memfd_create: OBJECT,
    320 kexec_file_load: UNDECIDED,
    321 bpf: UNDECIDED,
    322 execveat: handled!(processes::execute).affects(&[At(0, Read)]),
    323 userfaultfd: ABSENT,
    324 membarrier: MEMORY,
    325 mlock2: MEMORY,
    326 copy_file_range: handled!(splices::splice),
    327 preadv2: handled!(reads::preadv2),
    328 pwritev2: handled!(writes::pwritev2),
    329 pkey_mprotect: MEMORY,
    330 pkey_alloc: MEMORY,
    331 pkey_free: MEMORY,
    332 statx: handled!(status::statx).affects(&[At(0, Read)]),
    333 io_pgetevents: handled!(async_io::io_pgetevents),
    334 rseq: handled!(system::rseq),
    424 pidfd_send_signal: handled!(signals::send_to_any),
    425 io_uring_setup: ABSENT,
    426 io_uring_enter: ABSENT,
    427 io_uring_register: ABSENT,
    428 open_tree: MOUNT,
    429 move_mount: MOUNT,
    430 fsopen: MOUNT,
    431 fsconfig: MOUNT,
    432 fsmount: MOUNT,
    433 fspick: MOUNT,
    434 pidfd_open: OBJECT,
    435 clone3: LIFE,
    436 close_range: handled!(descriptors::close_range),
    437 openat2: handled!(opening::openat2).affects(&[Other]),
    438 pidfd_getfd: OBJECT,
    439 faccessat2: LOOKUP.affects(&[At(0, Read)]),
    440 process_madvise: MEMORY,
    441 epoll_pwait2: handled!(polling::epoll_pwait2).quiet(),
    442 mount_setattr: MOUNT,
    443 quotactl_fd: ABSENT,
    444 landlock_create_ruleset: PROCESS,
    445 landlock_add_rule: PROCESS,
    446 landlock_restrict_self: PROCESS,
    447 memfd_secret: OBJECT,
    448 process_mrelease: UNDECIDED,
    449 futex_waitv: ABSENT,
    450 set_mempolicy_home_node: MEMORY,
    451 cachestat: ABSENT,
    452 fchmodat2: handled!(attributes::fchmodat2).traceless().affects(&[At(0, Change)]),
    453 map_shadow_stack: MEMORY,
    454 futex_wake: ABSENT,
    455 futex_wait: ABSENT,
    456 futex_requeue: ABSENT,
    457 statmount: ABSENT,
    458 listmount: ABSENT,
    459 lsm_get_self_attr: UNDECIDED,
    460 lsm_set_self_attr: UNDECIDED,
    461 lsm_list_modules: UNDECIDED,
    462 mseal: MEMORY,
    463 setxattrat: handled!(attributes::at).traceless().affects(&[Other]),
    464 getxattrat: LOOKUP.affects(&[At(0, Read)]),
    465 listxattrat: LOOKUP.affects(&[At(0, Read)]),
    466 removexattrat: handled!(attributes::at).traceless().affects(&[At(0, Change)]),
    467 open_tree_attr: MOUNT,
    468 file_getattr: LOOKUP.affects(&[At(0, Read)]),
    469 file_setattr: handled!(attributes::file_setattr).traceless().affects(&[Other]),
};

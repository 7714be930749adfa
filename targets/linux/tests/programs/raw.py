"""System calls by their numbers on x86-64. Python and the C library would choose other calls, and repeat interrupted ones."""

import ctypes
import errno
import signal
import struct

C = ctypes.CDLL(None, use_errno=True)
C.syscall.restype = ctypes.c_long

AT_FDCWD = -100
AT_EMPTY_PATH = 0x1000
# An address at which nothing is mapped.
UNMAPPED = 8
INVALID_TIME = struct.pack("2q", 0, 2_000_000_000)
SIGEV_SIGNAL, SIGEV_NONE, SIGEV_THREAD, SIGEV_THREAD_ID = 0, 1, 2, 4

# fmt: off
NUMBERS = {
    "read": 0, "write": 1, "open": 2, "stat": 4, "fstat": 5, "lstat": 6, "poll": 7, "mmap": 9, "mprotect": 10, "ioctl": 16,
    "pread64": 17, "pwrite64": 18, "readv": 19, "writev": 20, "select": 23, "sched_yield": 24, "msync": 26, "dup2": 33,
    "pause": 34, "nanosleep": 35, "getitimer": 36, "alarm": 37, "setitimer": 38, "sendfile": 40, "connect": 42, "bind": 49, "accept": 43,
    "recvfrom": 45, "execve": 59, "exit": 60, "wait4": 61, "kill": 62, "uname": 63, "semget": 64, "semop": 65, "semctl": 66,
    "msgget": 68, "msgsnd": 69, "msgrcv": 70, "msgctl": 71, "fcntl": 72, "flock": 73, "fsync": 74, "fdatasync": 75,
    "truncate": 76, "ftruncate": 77, "getdents": 78, "rename": 82, "mkdir": 83, "rmdir": 84, "creat": 85, "link": 86,
    "unlink": 87, "symlink": 88, "gettimeofday": 96, "getrusage": 98, "sysinfo": 99, "times": 100, "rt_sigtimedwait": 128,
    "rt_sigqueueinfo": 129, "rt_sigsuspend": 130, "utime": 132, "mknod": 133, "statfs": 137, "fstatfs": 138, "prctl": 157,
    "adjtimex": 159, "sync": 162, "settimeofday": 164, "tkill": 200, "time": 201, "futex": 202, "sched_getaffinity": 204,
    "io_setup": 206, "io_destroy": 207, "io_getevents": 208, "io_submit": 209, "io_cancel": 210, "getdents64": 217,
    "semtimedop": 220, "timer_create": 222, "timer_settime": 223, "timer_gettime": 224, "timer_getoverrun": 225,
    "timer_delete": 226, "clock_settime": 227, "clock_gettime": 228, "clock_getres": 229, "clock_nanosleep": 230,
    "epoll_wait": 232, "epoll_ctl": 233, "tgkill": 234, "utimes": 235, "mq_open": 240, "mq_unlink": 241, "mq_timedsend": 242,
    "mq_timedreceive": 243, "mq_notify": 244, "waitid": 247, "openat": 257, "mkdirat": 258, "mknodat": 259, "futimesat": 261,
    "newfstatat": 262, "unlinkat": 263, "renameat": 264, "linkat": 265, "symlinkat": 266, "pselect6": 270, "ppoll": 271,
    "splice": 275, "tee": 276, "sync_file_range": 277, "vmsplice": 278, "utimensat": 280, "epoll_pwait": 281, "signalfd": 282,
    "timerfd_create": 283, "fallocate": 285, "timerfd_settime": 286, "timerfd_gettime": 287, "accept4": 288, "signalfd4": 289,
    "epoll_create1": 291, "dup3": 292, "preadv": 295, "pwritev": 296, "rt_tgsigqueueinfo": 297, "recvmmsg": 299,
    "clock_adjtime": 305, "syncfs": 306, "sendmmsg": 307, "getcpu": 309, "renameat2": 316, "getrandom": 318, "execveat": 322,
    "copy_file_range": 326, "preadv2": 327, "pwritev2": 328, "statx": 332, "io_pgetevents": 333, "pidfd_send_signal": 424,
    "close_range": 436, "openat2": 437, "epoll_pwait2": 441,
    "chmod": 90, "fchmod": 91, "chown": 92, "fchown": 93, "lchown": 94, "setxattr": 188, "lsetxattr": 189, "fsetxattr": 190,
    "removexattr": 197, "lremovexattr": 198, "fremovexattr": 199, "fchownat": 260, "fchmodat": 268, "fchmodat2": 452,
    "setxattrat": 463, "removexattrat": 466, "file_setattr": 469,
}
# fmt: on


def call(name, *arguments):
    """Returns the result of a system call, or the name of its error. Arguments that are left out are 0."""
    words = [ctypes.c_long(it) if isinstance(it, int) else it for it in (NUMBERS[name], *arguments, *[0] * 6)]
    result = C.syscall(*words[:7])
    return errno.errorcode[ctypes.get_errno()] if result == -1 else result


def room(size):
    return ctypes.create_string_buffer(size)


def address(memory):
    return ctypes.addressof(ctypes.c_char.from_buffer(memory))


def packed(layout, *values):
    """Returns a structure that a call may change. A value that is itself such memory stands for its address."""
    data = struct.pack(layout, *(address(it) if isinstance(it, ctypes.Array) else it for it in values))
    memory = ctypes.create_string_buffer(data, len(data))
    memory.kept_alive = values
    return memory


def text(data):
    return packed(f"{len(data)}s", data)


def vector(*buffers):
    return packed("PN" * len(buffers), *(field for it in buffers for field in (it, len(it))))


def timespec(*times, unit=10**9):
    return packed("2q" * len(times), *(field for it in times for field in divmod(round(it * unit), unit)))


def timeval(*times):
    return timespec(*times, unit=10**6)


def seconds(memory, offset=0, unit=10**9):
    whole, part = struct.unpack_from("2q", memory, offset)
    return whole + part / unit


def mask(*signals):
    return packed("Q", sum(1 << number - 1 for number in signals))


def block(*signals):
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)


def sigevent(number, value=0, notify=SIGEV_SIGNAL, target=0):
    return packed("qiiQ40x", value, number, notify, target)


def take_signal(*signals, timeout=None):
    """Waits for a blocked signal. Returns its number, its code and its value."""
    info = room(128)
    result = call("rt_sigtimedwait", mask(*signals), info, None if timeout is None else timespec(timeout), 8)
    return result if isinstance(result, str) else struct.unpack_from("i4xi12xi", info)

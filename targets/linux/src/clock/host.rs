//! The clocks of this machine. They are read, never set.
#![expect(unsafe_code, reason = "clock_gettime(2)")]

/// Returns the true time since 1970 in nanoseconds, even if the clocks of the calling process were changed.
pub fn kernel_time() -> i64 {
    read(libc::CLOCK_REALTIME)
}

/// Returns the true time on the clock of this machine with this id (`CLOCK_…`), in nanoseconds; zero for a
/// clock that this kernel lacks.
pub fn read(clock: libc::clockid_t) -> i64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // The system call itself, because the clocks that the C library reads may have been changed in this
    // process.
    // SAFETY: `time` is a timespec of this function, which the kernel fills. On failure it stays zero.
    unsafe { libc::syscall(libc::SYS_clock_gettime, clock, &raw mut time) };
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

//! What differs between processors when the clocks of a process are changed: the code that is copied into it,
//! and its registers. Each processor has a file with the same items.
#![expect(unsafe_code, reason = "places in the machine code that is copied into another process")]

#[cfg(target_arch = "aarch64")]
mod aarch64;
#[cfg(target_arch = "x86_64")]
mod x86_64;

#[cfg(target_arch = "aarch64")]
pub use aarch64::*;
#[cfg(target_arch = "x86_64")]
pub use x86_64::*;

#[expect(improper_ctypes, reason = "these are places in the assembled code, not values")]
unsafe extern "C" {
    #[link_name = "tribunal_skew_begin"]
    static BEGIN: ();
    #[link_name = "tribunal_skew_clock_gettime"]
    static CLOCK_GETTIME: ();
    #[link_name = "tribunal_skew_gettimeofday"]
    static GETTIMEOFDAY: ();
    #[link_name = "tribunal_skew_end"]
    static END: ();
}

/// Returns the code and data of the stub, which are copied into a process, without addresses and replaced
/// code.
pub fn stub() -> &'static [u8] {
    let begin = &raw const BEGIN;
    let end = &raw const END;
    // SAFETY: both are symbols of one section of this program, in this order; what is between them is
    // constant data that was assembled for this processor and is never written.
    unsafe { std::slice::from_raw_parts(begin.cast::<u8>(), end.addr() - begin.addr()) }
}

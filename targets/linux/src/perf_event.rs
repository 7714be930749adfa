//! Opens perf events (perf_event_open(2)).
#![expect(unsafe_code, reason = "perf_event_open(2)")]

use crate::sys::owned;
use std::io;
use std::os::fd::OwnedFd;

/// `struct perf_event_attr` in its first published size.
#[repr(C)]
#[derive(Default)]
pub struct Attributes {
    pub kind: u32,
    /// [`open`] sets this.
    pub size: u32,
    pub config: u64,
    pub sample_period: u64,
    pub formats: [u64; 2],
    pub flags: u64,
    pub wakeup_events: u32,
    pub rest: [u32; 3],
}

/// Opens an event for the thread with this id, on any processor. 0 stands for the calling thread.
pub fn open(mut attributes: Attributes, thread: u32) -> io::Result<OwnedFd> {
    const ANY_CPU: libc::c_int = -1;
    const NO_GROUP: libc::c_int = -1;
    const CLOSE_ON_EXEC: libc::c_ulong = 8;
    attributes.size = size_of::<Attributes>() as u32;
    let attributes = &raw const attributes;
    // SAFETY: the kernel reads as many bytes at the pointer as `size` says, and returns a new descriptor.
    unsafe {
        owned(libc::syscall(libc::SYS_perf_event_open, attributes, thread, ANY_CPU, NO_GROUP, CLOSE_ON_EXEC))
    }
}

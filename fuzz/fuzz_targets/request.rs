//! Reads random bytes as the data of a TCP connection, in which faults look for requests.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let _ = linux::net::recognise(bytes);
});

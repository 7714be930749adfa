//! Reads random bytes as a program, with the names and lines of its functions.
#![no_main]

use std::io::Write;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let mut file = tempfile::tempfile().expect("there is a temporary directory");
    file.write_all(bytes).expect("it has room");
    #[cfg(target_arch = "x86_64")]
    linux::virtual_time::list_functions(&file);
});

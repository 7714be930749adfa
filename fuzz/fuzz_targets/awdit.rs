//! Reads random bytes as a history in the format `awdit`.
#![no_main]

use formats::{Format, Options, scan};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let _ = scan(Format::Awdit, bytes, &Options::default(), |_, _| Ok(()));
});

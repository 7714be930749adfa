//! Reads random bytes as a history in the format `edn`.
#![no_main]

use formats::{Format, Options, scan};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let _ = scan(Format::Edn, bytes, &Options::default(), |_, _| Ok(()));
});

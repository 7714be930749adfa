//! Reads random bytes as a message of a server, from which a sequence diagram quotes.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    assert!(!runner::report::sequence::readable(bytes).contains(char::is_control));
});

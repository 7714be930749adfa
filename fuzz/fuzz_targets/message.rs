//! Reads random bytes as a line that a node has written.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let _ = maelstrom::relay(bytes);
});

//! Searches random bytes for panics and tracebacks, as if they were the log of a node.
#![no_main]

libfuzzer_sys::fuzz_target!(|log: &[u8]| {
    for message in tribunal::fuzzing::messages_of_stack_traces(log) {
        assert!(!message.contains('\x1b'), "a log must not control the terminal");
    }
});

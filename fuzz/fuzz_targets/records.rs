//! Reads random text as the records of a node, and as its report of the leader.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| {
    systems::read_node_state(text);
});

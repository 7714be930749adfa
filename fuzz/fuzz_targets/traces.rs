//! Searches random bytes for panics and tracebacks, as if they were the log of a node.
#![no_main]

use runner::store::node_logs::{self, stack_traces};

libfuzzer_sys::fuzz_target!(|log: &[u8]| {
    stack_traces::split(node_logs::lines(log), |lines, kind| {
        if let Some(kind) = kind {
            let message = stack_traces::message(lines, kind);
            assert!(!message.contains('\x1b'), "a log must not control the terminal");
        }
    });
});

//! Writes to pseudoterminals. A thread of the kernel carries their bytes to the other end, in real time.

use super::transfer::Transfer;
use super::{Call, Outcome, writes};
use crate::virtual_time::trace::streams;
use crate::virtual_time::trace::tracee::borrow;
use std::io::IsTerminal;

pub fn write(call: &mut Call<'_>, transfer: &Transfer) -> Outcome {
    let outcome = writes::write_rest(call, transfer, call.done());

    // The bytes must have arrived before another thread runs, or a seed would not repeat. Polling a terminal
    // without input waits for the kernel's thread, so the results of the polls are not needed. The descriptor
    // of the other end is unknown, so all terminals are polled.
    for process in &call.scheduler.processes {
        let entries =
            std::fs::read_dir(format!("/proc/{}/fd", process.leader.0)).into_iter().flatten().flatten();
        let copies = entries
            .filter_map(|entry| borrow(&process.handle, entry.file_name().to_str()?.parse().ok()?).ok());
        for terminal in copies.filter(IsTerminal::is_terminal) {
            streams::has_data(&terminal);
        }
    }
    // The other end may have echoed the bytes.
    streams::has_data(&transfer.descriptor.file);
    outcome
}

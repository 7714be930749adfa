//! Shows the commands that start a node, as the supervisor runs them.
//!
//! The harness renders them itself. A line in the node's log could be far from its end, or still on another
//! host.

use super::working_directory;
use crate::command;
use crate::definition::sections::Process;
use crate::variables::Variables;

/// Returns a line for each `setup`, `start` and `ready` command of these processes.
pub fn start_commands(processes: &[Process], variables: &Variables) -> Vec<String> {
    let mut lines = Vec::new();
    // A template that cannot be rendered has not run, and its error is in the log.
    for process in processes {
        let name = &process.name;
        for (key, texts) in [("setup", &process.setup), ("start", &process.start)] {
            if !texts.is_empty()
                && let Ok(words) = working_directory::words(process, texts, variables)
                && let Ok(directory) = working_directory::of(process, variables)
            {
                lines.push(format!("`{key}` of {name}: {}", command::shown(&words, &directory)));
            }
        }
        if let Some(probe) = process.ready.as_ref().and_then(|probe| probe.shown(variables)) {
            lines.push(format!("`ready` of {name}: {probe}"));
        }
    }
    lines
}

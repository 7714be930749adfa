//! Finds out which files a node lost in a power cut.
//!
//! A history has the evidence of a fault only as text, so this module parses that text. Its parts are
//! separated by `; `, and the part about the disk of a node ends with `(disk model …)`. Within these
//! parentheses, the lost files follow the first comma. If a crash point has triggered the power cut, a part
//! names the call that the node was about to make.

use crate::faults::FaultSpan;
use history::{FIRST_START_LOSSES, Fault, Injection, NodeId};

/// What a power cut has taken from a node.
#[derive(Clone, Copy)]
pub(super) struct Losses<'h> {
    /// The event that requested the power cut.
    pub requested_at: usize,
    /// The words that name the files; `None` if no completed write was lost.
    pub files: Option<&'h str>,
    /// The call that the power cut has prevented, such as `write to log`.
    pub prevented: Option<&'h str>,
}

impl<'h> Losses<'h> {
    /// Returns `None` unless the fault is a power cut that has reached the files of this node.
    pub fn of(request: &FaultSpan<'h>, node: NodeId) -> Option<Losses<'h>> {
        let Fault::Crash { nodes, .. } = request.fault else { return None };
        let index = nodes.iter().position(|victim| *victim == node)?;
        let (_, result) = request.result?;
        let evidence = match result {
            Injection::Installed(evidence) => &evidence.text,
            Injection::Doubtful(evidence) => evidence,
            Injection::Skipped(_) => return None,
        };

        let disk = match evidence.split_once(&format!("{node}: process ")) {
            Some((_, rest)) => disk_of(rest.split("; ").nth(1)?)?,
            // Maelstrom nodes have other names in the evidence, so they are matched by position.
            None => {
                let disks: Vec<&str> = evidence.split("; ").filter_map(disk_of).collect();
                if disks.len() != nodes.len() {
                    return None;
                }
                disks[index]
            }
        };
        let about_to = format!("{node} was about to ");
        Some(Losses {
            prevented: evidence.split("; ").find_map(|part| part.strip_prefix(&about_to)),
            requested_at: request.requested_at,
            files: disk.split_once(", ").map(|(_, files)| files),
        })
    }

    /// Describes the losses. A write that is still in progress leaves no trace in the evidence.
    pub fn words(&self) -> String {
        match (self.prevented, self.files) {
            (Some(call), Some(files)) => format!("it was about to {call}; {files}"),
            (Some(call), None) => format!("it was about to {call}, and that call was lost"),
            (None, Some(files)) => files.to_owned(),
            (None, None) => "no completed write was lost, but it may have been between two writes".to_owned(),
        }
    }

    /// Returns whether the losses include files that the node had not changed since its first start.
    pub fn include_first_start(&self) -> bool {
        self.files.is_some_and(|files| files.contains(FIRST_START_LOSSES))
    }
}

/// Returns what a part of the evidence says about a disk: the text in `(disk model …)` at its end.
fn disk_of(part: &str) -> Option<&str> {
    let (_, disk) = part.split_once("(disk model ")?;
    disk.strip_suffix(')')
}

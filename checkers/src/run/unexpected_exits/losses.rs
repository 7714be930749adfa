//! Reads from the evidence of a power cut what it has taken from one node. A history has evidence only as
//! words.

use crate::faults::FaultSpan;
use history::internal::FIRST_START_LOSSES;
use history::{Fault, Injection, NodeId};

/// What a power cut has taken from a node.
#[derive(Clone, Copy)]
pub(super) struct Losses<'h> {
    /// The event that requested the power cut.
    pub requested_at: usize,
    /// The words that name the files; `None` if nothing was lost.
    pub files: Option<&'h str>,
}

impl<'h> Losses<'h> {
    /// Returns `None` unless the fault is a power cut that has reached the files of this node.
    pub fn of(request: &FaultSpan<'h>, node: NodeId) -> Option<Losses<'h>> {
        let Fault::Crash { nodes, .. } = request.fault else { return None };
        let place = nodes.iter().position(|victim| *victim == node)?;
        let (_, result) = request.result?;
        let evidence = match result {
            Injection::Installed(evidence) => &evidence.0,
            Injection::Doubtful(evidence) => evidence,
            Injection::Skipped(_) => return None,
        };

        let disk = match evidence.split_once(&format!("{node}: process ")) {
            Some((_, rest)) => disk_of(rest.split("; ").nth(1)?)?,
            // Nodes for Maelstrom have other names there.
            None => {
                let disks: Vec<&str> = evidence.split("; ").filter_map(disk_of).collect();
                if disks.len() != nodes.len() {
                    return None;
                }
                disks[place]
            }
        };
        Some(Losses {
            requested_at: request.requested_at,
            files: disk.split_once(", ").map(|(_, files)| files),
        })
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

//! The processes of the nodes, and the time in which they run.

mod real;
mod simulated;

pub use real::RealProcesses;
pub use simulated::SimulatedProcesses;

use history::{NodeId, Rng, Time};
use linux::virtual_time::{Output, Program};
use std::process::ExitStatus;

/// What a node has done.
#[derive(Debug)]
pub struct Activity {
    pub node: NodeId,
    pub output: Output,
    pub exit: Option<ExitStatus>,
}

/// Runs one program for each node. A request for a node without a process does nothing.
pub trait Processes {
    fn now(&self) -> Time;

    /// Starts the process of a node, which has none.
    fn start(&mut self, node: NodeId, program: &Program) -> Result<(), String>;

    /// Adds to the standard input of a node.
    fn write(&mut self, node: NodeId, bytes: &[u8]);

    fn close_input(&mut self, node: NodeId);

    /// Ends all processes of a node at once. That is no activity.
    fn kill(&mut self, node: NodeId);

    /// Sends SIGTERM.
    fn terminate(&mut self, node: NodeId);

    /// Pauses or resumes a node. Returns whether that was observed.
    fn set_paused(&mut self, node: NodeId, is_paused: bool) -> bool;

    /// Changes the clocks of a node, if that is possible; `None` corrects them.
    fn skew(&mut self, _node: NodeId, _jump_ms_and_rate_ppm: Option<(i64, u32)>) {}

    fn reseed(&mut self, _rng: &Rng) {}

    /// Lets time pass until a node has done something, or `until`. An error has the node that it concerns.
    fn advance(&mut self, until: Time) -> Result<Option<Activity>, (NodeId, String)>;

    /// Returns why another run with the same seed may differ, although time is virtual.
    fn inexact(&self) -> Option<(Option<NodeId>, String)> {
        None
    }

    /// Returns a sentence for each difference from Linux that the programs have met.
    fn differences(&self) -> Vec<String> {
        Vec::new()
    }
}

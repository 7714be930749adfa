//! Graceful termination: a node receives SIGTERM, finishes its work and exits.

use crate::Simulation;
use crate::machine::Event;
use cluster::ClusterEvent;
use history::{Evidence, Fault, Injection, NodeId, Time, fact};
use protocols::{Input, Protocol};
use std::time::Duration;

/// How long a node may take to stop; then it exits with unfinished work. The reference node has the same
/// limit.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the simulation checks whether the nodes have stopped.
const INTERVAL: Duration = Duration::from_millis(1);

/// A graceful termination in progress: the nodes that have received SIGTERM, and what was observed so far.
#[derive(Debug)]
pub struct Termination {
    fault: Fault,
    requested_at: Time,
    /// The nodes that still run, with the incarnation that was requested to terminate.
    remaining: Vec<(NodeId, u32)>,
    /// The evidence that nodes have terminated.
    seen: Vec<Evidence>,
    /// Why it is doubtful whether some nodes terminated gracefully.
    doubts: Vec<String>,
}

impl<P: Protocol> Simulation<P> {
    /// Sends SIGTERM to `nodes`, as `fault` demands. The result of the fault is reported once all of them
    /// have exited.
    pub(crate) fn terminate(&mut self, nodes: &[NodeId], fault: Fault) {
        let mut remaining = Vec::new();
        let mut seen = Vec::new();
        let requested_at = self.now;
        for node in nodes.iter().copied() {
            let machine = self.machine(node);
            if std::mem::take(&mut machine.frozen) {
                self.resume(node);
            }
            let machine = self.machine(node);
            if machine.core.is_none() || machine.paused.is_some() || machine.terminating {
                seen.push(Evidence::note(format!("{node} is paused or already down")));
                continue;
            }
            machine.terminating = true;
            remaining.push((node, machine.incarnation));
            self.drive(node, Input::Stop);
        }
        if remaining.is_empty() {
            return self.report(ClusterEvent::Injected { fault, result: Injection::skipped(&seen) });
        }
        self.check_termination(Termination { fault, requested_at, remaining, seen, doubts: Vec::new() });
    }

    /// Ends the nodes that have finished their work or exceeded the time limit. Reports the result of the
    /// fault when no node remains.
    pub(crate) fn check_termination(&mut self, mut termination: Termination) {
        let took = self.now.since(termination.requested_at);
        let after_ms = took.as_millis();
        for (node, incarnation) in std::mem::take(&mut termination.remaining) {
            let machine = &mut self.machines[usize::from(node.0 - 1)];
            if machine.incarnation != incarnation {
                termination.doubts.push(format!("{node}: its process ended for another reason than SIGTERM"));
            } else if machine.has_stopped() {
                machine.disk.sync();
                self.finish_termination(node);
                let seen = fact!("exited", "it finished its work and exited after {after_ms} ms", after_ms);
                termination.seen.push(seen.of_node(node));
            } else if took < STOP_TIMEOUT {
                termination.remaining.push((node, incarnation));
            } else {
                let paused = machine.paused.is_some();
                machine.disk.kill(&mut self.disk_rng);
                self.finish_termination(node);
                if paused {
                    let why = format!("{node}: it was paused, so it did not handle SIGTERM and was killed");
                    termination.doubts.push(why);
                } else {
                    let seen = fact!(
                        "exited",
                        "{node} exited after {after_ms} ms with unfinished work",
                        node,
                        after_ms
                    );
                    termination.seen.push(seen);
                }
            }
        }
        if !termination.remaining.is_empty() {
            return self.events.schedule(self.now + INTERVAL, Event::Terminate(Box::new(termination)));
        }
        let Termination { fault, seen, doubts, .. } = termination;
        self.report(ClusterEvent::Injected { fault, result: Injection::conclude(seen, doubts, ", ") });
    }

    /// Ends a node, and restarts it at once if a start was requested in the meantime.
    fn finish_termination(&mut self, node: NodeId) {
        let wanted = self.machine(node).restart;
        self.stop_process(node);
        if wanted {
            self.start_node(node);
        }
    }
}

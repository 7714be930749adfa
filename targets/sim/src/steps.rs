//! Counts the steps of the nodes, and stops at one of them.
//!
//! A core returns all effects of an input at once. To stop between two of them, the rest become an event of
//! their own, which a fault can precede.

use crate::machine::Event;
use crate::simulation::Simulation;
use cluster::ClusterEvent;
use history::{Access, NodeId};
use protocols::{Effect, Protocol, wire};

impl<P: Protocol> Simulation<P> {
    /// Postpones the effects of a node from the one at which it must stop, if there is one.
    pub(crate) fn stop_before_send(&mut self, node: NodeId, ready: &mut Vec<Effect<P::Message, P::Record>>) {
        let stops = |effect: &Effect<P::Message, P::Record>| match effect {
            Effect::Send { to, message } if *to != node && self.steps.is_on() => {
                let bytes = wire::encode(message);
                self.steps.send(node, *to, bytes.len(), &bytes)
            }
            _ => false,
        };
        let Some(index) = ready.iter().position(stops) else { return };
        let incarnation = self.machine(node).incarnation;
        let effects = ready.split_off(index);
        self.events.schedule(
            self.now + std::time::Duration::from_nanos(1),
            Event::Perform { node, incarnation, effects },
        );
        self.report(ClusterEvent::Progress);
    }

    /// Counts a sync that a node has begun. A fault that follows at once precedes its end.
    pub(crate) fn count_sync(&mut self, node: NodeId) {
        if self.steps.is_on() && self.steps.use_file(node, Access::Sync, "its log") {
            self.report(ClusterEvent::Progress);
        }
    }
}

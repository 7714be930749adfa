//! The repair of link faults: messages that were held back or queued are sent.

use crate::machine::Event;
use crate::simulation::Simulation;
use history::{Injection, Link, fact};
use protocols::Protocol;

impl<P: Protocol> Simulation<P> {
    /// Removes all link faults except cuts, and returns the result of this repair. Messages that a link held
    /// back, or that waited because of its limited rate, are sent now: draining such a queue could take
    /// longer than the rest of the run.
    pub(crate) fn repair_links(&mut self) -> Injection {
        let matched = self.network.matched_messages();
        // Cancel the scheduled deliveries on busy links, and record that those messages did not arrive.
        let now = self.now;
        let network = &self.network;
        let queued = self.events.remove(|event| match event {
            Event::Deliver { to, from, .. } => {
                from != to && network.is_busy(now, Link { from: *from, to: *to })
            }
            _ => false,
        });
        let mut messages = self.network.clear();
        for event in queued {
            if let Event::Deliver { to, from, message, number } = event {
                self.network.record_arrival(number, None);
                messages.push((from, to, message));
            }
        }
        for (from, to, message) in messages {
            self.send(from, to, message);
        }

        let removed = fact!("repaired", "all link faults are removed");
        Injection::Installed(match matched {
            Some(count) => removed.and(", ", fact!("matched", "{count} messages matched them", count)),
            None => removed,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::Cluster;
    use history::{Fault, FaultKind, LinkFault, NodeId, Rng};
    use protocols::Options;
    use protocols::raft::Raft;
    use std::time::Duration;

    #[test]
    fn queued_messages_are_sent_when_a_limited_link_is_repaired() {
        let waiting_after = |repaired: bool| {
            let mut sim = Simulation::<Raft>::new(3, 0, Options::default(), &Rng::new(1));
            sim.start().unwrap();
            let advance = |sim: &mut Simulation<Raft>, span: Duration| {
                let until = sim.now() + span;
                while sim.next(until).unwrap().is_some() {}
            };
            let all = NodeId::all(3);
            let links = all.iter().flat_map(|from| all.iter().map(|to| Link::between(*from, *to)));
            let links = links.filter(|link| link.from != link.to).collect();
            let trouble = LinkFault { bytes_per_second: 100, ..LinkFault::default() };
            sim.inject(Fault::Impair { links, trouble }).unwrap();
            advance(&mut sim, Duration::from_secs(3));
            if repaired {
                sim.inject(Fault::Repair { kind: FaultKind::Packets }).unwrap();
            }
            advance(&mut sim, Duration::from_secs(1));
            sim.events.remove(|event| matches!(event, Event::Deliver { .. })).len()
        };
        let limited = waiting_after(false);
        let repaired = waiting_after(true);
        assert!(
            repaired < 20 && limited > 2 * repaired,
            "{limited} messages wait, {repaired} after a repair"
        );
    }
}

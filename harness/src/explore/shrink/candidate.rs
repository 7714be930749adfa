//! A run as an explicit list of operations and faults, from which parts can be left out.

use crate::report::count::counted;
use crate::spec::operations::Operations;
use history::internal::{Fault, OpenFault};
use history::{NodeId, Time};
use nemesis::internal::{Action, Need, Step, Strike, describe};
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

/// A version of a run with fewer operations, faults, nodes or clients, which may still show the anomaly.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Candidate {
    /// The random seed of the run.
    pub seed: u64,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of clients.
    pub clients: u32,
    /// The duration of the main phase.
    pub time: Duration,
    /// The operations that the clients send, with their times.
    pub operations: Operations,
    /// The faults and repairs, with their times.
    pub faults: Vec<Step>,
    /// The faults that wait for places in servers, in the order in which they have hit.
    pub strikes: Vec<Strike>,
}

impl Display for Candidate {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (nodes, clients) =
            (counted(self.nodes, "node", "nodes"), counted(self.clients, "client", "clients"));
        write!(f, "{}, {nodes}, {clients}, {:.2} s", super::size_text(self.size()), self.time.as_secs_f64())?;
        let which = if self.strikes.len() > 1 { "last " } else { "" };
        self.strikes
            .last()
            .map_or(Ok(()), |it| write!(f, "; {which}{} at {}", it.fault.intent.kind, it.at.place))
    }
}

impl Candidate {
    /// Returns the number of operations, and the number of faults, among which repairs do not count.
    pub fn size(&self) -> (usize, usize) {
        let faults = self.faults.iter().filter(|step| !step.action.is_repair()).count();
        (self.operations.main.len() + self.operations.finale.len(), faults + self.strikes.len())
    }

    /// Returns whether one of its faults has this need.
    pub fn needs(&self, need: Need) -> bool {
        self.faults
            .iter()
            .any(|step| !step.action.is_repair() && describe(&step.action.kind()).needs.contains(&need))
    }

    /// Leaves out all operations and faults after the time `last` of the main phase, and the final reads.
    pub fn truncate_after(mut self, last: Time) -> Candidate {
        self.operations.main.retain(|call| call.time <= last);
        self.operations.finale.clear();
        self.faults.retain(|step| step.at <= last);
        self.time = Duration::from_millis(last.0 / 1_000_000 + 10);
        self
    }

    /// Keeps only the first `nodes` nodes. Operations on the others are sent to these; faults of the others are left out.
    pub fn with_nodes(mut self, nodes: u16) -> Candidate {
        for call in self.operations.main.iter_mut().chain(&mut self.operations.finale) {
            call.node = NodeId((call.node.0 - 1) % nodes + 1);
        }
        let faults = std::mem::take(&mut self.faults).into_iter();
        let kept = faults.filter_map(|step| match step.action {
            Action::Exact(fault) => Some(Step { action: Action::Exact(within(fault, nodes)?), ..step }),
            _ => Some(step),
        });
        self.faults = kept.collect();
        Candidate { nodes, ..self }
    }

    /// Leaves out clients without operations, and numbers the others from 0.
    pub fn with_fewest_clients(mut self) -> Candidate {
        let mut numbers: BTreeMap<u32, u32> = BTreeMap::new();
        for call in self.operations.main.iter_mut().chain(&mut self.operations.finale) {
            let next = numbers.len() as u32;
            call.client = *numbers.entry(call.client).or_insert(next);
        }
        Candidate { clients: (numbers.len() as u32).max(1), ..self }
    }

    /// Returns the times of all operations and faults of the main phase, ascending.
    pub fn times(&self) -> Vec<Time> {
        let calls = self.operations.main.iter().map(|call| call.time);
        let mut times: Vec<Time> = calls
            .chain(self.faults.iter().map(|step| step.at))
            .chain(self.strikes.iter().map(|it| Time::ZERO + it.from))
            .collect();
        times.sort_unstable();
        times.dedup();
        times
    }

    /// Shortens all longer pauses between operations and faults to `longest`, and ends the main phase after the last one.
    pub fn compact(mut self, longest: Duration) -> Candidate {
        let (mut before, mut now) = (Time::ZERO, Time::ZERO);
        let mut moved = BTreeMap::new();
        for time in self.times() {
            now = now + time.since(before).min(longest);
            before = time;
            moved.insert(time, now);
        }
        let calls = self.operations.main.iter_mut().map(|call| &mut call.time);
        for time in calls.chain(self.faults.iter_mut().map(|step| &mut step.at)) {
            *time = moved[time];
        }
        Candidate { time: Duration::from_millis(now.0 / 1_000_000 + 10), ..self }
    }

    /// Moves all operations and faults from the time `from` on to an earlier time, by the duration `by`.
    pub fn move_earlier(mut self, from: Time, by: Duration) -> Candidate {
        let by_ns = by.as_nanos() as u64;
        let calls = self.operations.main.iter_mut().map(|call| &mut call.time);
        for time in calls.chain(self.faults.iter_mut().map(|step| &mut step.at)).filter(|time| **time >= from)
        {
            time.0 -= by_ns;
        }
        self.strikes.iter_mut().filter(|it| Time::ZERO + it.from >= from).for_each(|it| it.from -= by);
        self.time = Duration::from_millis(self.time.saturating_sub(by).as_millis() as u64 + 1);
        self
    }
}

/// Returns the part of a fault that concerns the first nodes; `None` if there is none.
fn within(mut fault: Fault, count: u16) -> Option<Fault> {
    use history::Fault::{
        Crash, Cut, Damage, Impair, Kill, Members, Pause, Press, Repair, Resume, Sicken, Skew, Start,
        Terminate,
    };
    let is_left = |node: &NodeId| node.0 <= count;

    let remaining = match &mut fault {
        Fault::Basic(Cut { links, .. } | Impair { links, .. }) => {
            links.retain(|link| link.ends().iter().all(|end| end.node().as_ref().is_none_or(is_left)));
            links.len()
        }
        Fault::Open(OpenFault { nodes, .. })
        | Fault::Basic(
            Kill { nodes }
            | Terminate { nodes }
            | Crash { nodes, .. }
            | Start { nodes }
            | Pause { nodes }
            | Resume { nodes }
            | Skew { nodes, .. }
            | Sicken { nodes, .. }
            | Press { nodes, .. }
            | Damage { nodes, .. },
        ) => {
            nodes.retain(is_left);
            nodes.len()
        }
        Fault::Basic(Members { .. } | Repair { .. }) | Fault::Repair(_) => return Some(fault),
    };
    (remaining > 0).then_some(fault)
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::internal::End;
    use history::{Call, Key, Link};
    use workloads::ScheduledCall;

    fn candidate() -> Candidate {
        let call = |millis, client, node| ScheduledCall {
            time: Time::from_millis(millis),
            client,
            node: NodeId(node),
            call: Call::Read { key: Key(0) },
        };
        let link = |from, to| Link { from: NodeId(from), to: NodeId(to) };
        let replies = Link::between(End::Node(NodeId(2)), End::Clients);
        let cut =
            history::Fault::Cut { shape: "halves".to_owned(), links: vec![link(1, 2), link(1, 5), replies] };
        let kill = history::Fault::Kill { nodes: vec![NodeId(4)] };
        Candidate {
            strikes: Vec::new(),
            seed: 1,
            nodes: 5,
            clients: 10,
            time: Duration::from_secs(30),
            operations: Operations {
                main: vec![call(10, 7, 5), call(500, 3, 1)],
                finale: vec![call(0, 7, 2)],
                own_final: false,
            },
            faults: vec![
                Step::exact(Time::from_millis(100), cut.into()),
                Step::exact(Time::from_millis(200), kill.into()),
            ],
        }
    }

    #[test]
    fn nodes_and_clients_that_are_left_out_occur_nowhere() {
        let smaller = candidate().with_nodes(3).with_fewest_clients();
        assert_eq!((smaller.nodes, smaller.clients, smaller.size()), (3, 2, (3, 1)));
        assert_eq!(smaller.operations.main[0].node, NodeId(2));
        assert_eq!(smaller.operations.finale[0].client, 0, "it is the client of the first operation");
        let Action::Exact(Fault::Basic(history::Fault::Cut { links, .. })) = &smaller.faults[0].action else {
            panic!("{smaller:?}")
        };
        assert_eq!(links.len(), 2, "the clients are no node that could be left out");
    }

    #[test]
    fn time_can_be_left_out_at_the_end_and_in_between() {
        let short = candidate().truncate_after(Time::from_millis(200));
        assert_eq!((short.size(), short.time), ((1, 2), Duration::from_millis(210)));
        let earlier = candidate().move_earlier(Time::from_millis(200), Duration::from_millis(90));
        assert_eq!(earlier.times(), [10, 100, 110, 410].map(Time::from_millis));
        let compact = candidate().compact(Duration::from_millis(95));
        assert_eq!(compact.times(), [10, 100, 195, 290].map(Time::from_millis));
        assert_eq!(compact.time, Duration::from_millis(300));
    }
}

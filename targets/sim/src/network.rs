//! The simulated network between the nodes.
//!
//! The network does not deliver messages itself. [`Network::send`] decides the fate of a message and returns
//! its arrival times, for which the simulation schedules events. Three things affect a message: the
//! [`Environment`] of the run, with its usual delays and losses; the [`Conditions`], which add very late
//! messages and duplicates; and the injected faults of its directed link.

use crate::delay_seed::DelaySeed;
use crate::{Conditions, Environment};
use cluster::SentMessage;
use history::{FaultKind, Link, LinkFault, MessageFate, MessageKind, NodeId, Rng, Time};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

/// The largest number of late duplicates that are under way. Each gets a reply that is duplicated too, so
/// their number would explode.
const MAX_LATE_COPIES: usize = 1000;

/// The largest number of messages that are recorded.
const MAX_RECORDED: usize = 1_000_000;

/// The size of every message on a link with a limited rate. The simulator passes messages, not bytes.
const MESSAGE_BYTES: u64 = 200;

/// The simulated network: all directed links between nodes, with their faults. `M` is what the network keeps
/// of a message that a link holds back.
pub struct Network<M> {
    nodes: usize,
    links: Vec<LinkState<M>>,
    environment: Environment,
    pub(crate) conditions: Conditions,
    /// Whether messages overtake each other only because of a fault.
    keeps_order: bool,
    /// How long the next message waits for the CPU of its sender.
    pub(crate) next_wait: Duration,
    rng: Rng,
    /// Makes random delays depend only on the nodes and the time, and on no earlier message, if it has a
    /// seed.
    pub delay_seed: DelaySeed,
    /// The number of messages that nodes have sent, including lost ones.
    pub sent: u64,
    /// The size of the sent messages as the reference node encodes them, in bytes; counted only if messages
    /// are recorded.
    pub bytes_sent: u64,
    /// The messages recorded since they were last taken, up to a maximum number; `None` if messages are not
    /// recorded.
    pub recorded: Option<Vec<SentMessage>>,
    /// For each recorded message, whether a copy has reached a running node.
    pub(crate) is_received: Vec<bool>,
    /// The kind of fault that has affected the last message.
    pub(crate) last_effect: Option<FaultKind>,
    // Number of messages since the last repair that matched a fault limited to one kind of message.
    matched: u64,
    // The arrival times of the late duplicates that are under way.
    late_copies: BinaryHeap<Reverse<Time>>,
}

struct LinkState<M> {
    cut: bool,
    fault: LinkFault,
    // When the queue of the link is empty again, if its rate is limited.
    busy_until: Time,
    held: Vec<M>,
    /// How much longer messages take because its ends are in different zones.
    detour: Duration,
    /// When its latest message arrives, not counting the delays of faults.
    last_arrival: Time,
}

/// The arrival times of a message: none if it is lost or held back, two if it is duplicated.
pub type ArrivalTimes = [Option<Time>; 2];

impl<M> Network<M> {
    /// Creates a network without injected faults that connects `nodes` nodes. `environment` sets the
    /// latencies and the usual losses; `rng` draws them for each message.
    pub fn new(nodes: usize, environment: Environment, rng: Rng) -> Network<M> {
        let healthy = || LinkState {
            cut: false,
            fault: LinkFault::default(),
            busy_until: Time::ZERO,
            held: Vec::new(),
            detour: Duration::ZERO,
            last_arrival: Time::ZERO,
        };
        Network {
            nodes,
            links: (0..nodes * nodes).map(|_| healthy()).collect(),
            environment,
            conditions: Conditions::default(),
            keeps_order: false,
            next_wait: Duration::ZERO,
            rng,
            delay_seed: DelaySeed::default(),
            sent: 0,
            bytes_sent: 0,
            recorded: None,
            is_received: Vec::new(),
            last_effect: None,
            matched: 0,
            late_copies: BinaryHeap::new(),
        }
    }

    /// Replaces the environment, and keeps the messages of each link in order.
    pub(crate) fn keep_order(&mut self, environment: Environment) {
        self.environment = environment;
        self.keeps_order = true;
    }

    /// Makes all messages of a link take this much longer. That is no fault, so no repair undoes it.
    pub(crate) fn set_detour(&mut self, link: Link<NodeId>, detour: Duration) {
        let at = self.index(link);
        self.links[at].detour = detour;
    }

    /// Draws the latencies and losses of later messages from `rng`.
    pub fn reseed(&mut self, rng: &Rng) {
        self.rng = rng.split("network");
        if self.delay_seed.is_set() {
            self.delay_seed = DelaySeed::from_rng(rng);
        }
    }

    /// Sends a message at `now` and returns its arrival times. `kind` returns the kind of the message; it is
    /// called only if messages are recorded or a fault is limited to one kind. `hold` returns what the
    /// network keeps of the message; it is called only if the link holds the message back.
    pub fn send(
        &mut self,
        now: Time,
        link: Link<NodeId>,
        kind: impl Fn() -> MessageKind,
        hold: impl FnOnce() -> M,
    ) -> ArrivalTimes {
        self.sent += 1;
        self.delay_seed.reseed(&mut self.rng, link.from.0, link.to.0, now);
        let arrivals = self.transmit(now, link, &kind, hold);
        if let Some(recorded) = self.recorded.as_mut().filter(|list| list.len() < MAX_RECORDED) {
            // Of a duplicated message, either copy may arrive first.
            let arrives = arrivals.into_iter().flatten().min();
            recorded.push(SentMessage { sent: now, arrives, from: link.from, to: link.to, kind: kind() });
        }
        arrivals
    }

    /// Returns the index that the next message gets in `recorded`; `None` if it will not be recorded.
    pub(crate) fn next_number(&self) -> Option<usize> {
        self.recorded.as_ref().map(Vec::len).filter(|number| *number < MAX_RECORDED)
    }

    /// Replaces the planned arrival of the recorded message `number` with the actual one. `time` is `None` if
    /// the message has not reached a running node. Once a copy was received, later copies change nothing.
    pub(crate) fn record_arrival(&mut self, number: Option<usize>, time: Option<Time>) {
        let Some((number, recorded)) = number.zip(self.recorded.as_mut()) else { return };
        self.is_received.resize(recorded.len(), false);
        if self.is_received.get(number) == Some(&false) {
            recorded[number].arrives = time;
            self.is_received[number] = time.is_some();
        }
    }

    /// Applies the faults of the link and the random losses to a message, and returns its arrival times.
    fn transmit(
        &mut self,
        now: Time,
        link: Link<NodeId>,
        kind: &impl Fn() -> MessageKind,
        hold: impl FnOnce() -> M,
    ) -> ArrivalTimes {
        let at = self.index(link);
        let mut fault = self.links[at].fault;
        if let Some(only) = fault.only {
            if only == kind() {
                self.matched += 1;
            } else {
                fault = LinkFault::default();
            }
        }
        self.last_effect = if self.links[at].cut { Some(FaultKind::Partition) } else { None };
        if self.links[at].cut || self.rng.permille(self.environment.loss) {
            return [None, None];
        }
        let fate = fault.draw_fate(&mut self.rng);
        let is_slowed = fault.bytes_per_second > 0 || fault.delay_ms > 0 || fault.jitter_ms > 0;
        if fate != MessageFate::Sent || is_slowed {
            self.last_effect = Some(FaultKind::Packets);
        }
        match fate {
            MessageFate::Lost | MessageFate::Corrupted => return [None, None],
            MessageFate::Held => {
                self.links[at].held.push(hold());
                return [None, None];
            }
            MessageFate::Sent => {}
        }

        let leaves = fault.sending_time(MESSAGE_BYTES).map_or(now, |takes| self.queue(at, now, takes));
        let mut twice = self.rng.permille(self.environment.duplicate);
        if !twice && fault.draw_duplication(&mut self.rng) {
            self.last_effect = Some(FaultKind::Packets);
            twice = true;
        }
        let first = self.arrival_time(at, fault, leaves);
        let second = if twice { Some(self.arrival_time(at, fault, leaves)) } else { None };
        let Conditions { stragglers, late_duplicates } = self.conditions;
        let late_copy = self.long_delay(late_duplicates).map(|delay| first + delay);
        let late_copy = late_copy.filter(|arrival| self.admit_late_copy(now, *arrival));
        [Some(first + self.long_delay(stragglers).unwrap_or_default()), second.or(late_copy)]
    }

    /// Counts a late duplicate as under way, unless too many are.
    fn admit_late_copy(&mut self, now: Time, arrival: Time) -> bool {
        while self.late_copies.peek().is_some_and(|Reverse(arrival)| *arrival <= now) {
            self.late_copies.pop();
        }
        let has_room = self.late_copies.len() < MAX_LATE_COPIES;
        if has_room {
            self.late_copies.push(Reverse(arrival));
        }
        has_room
    }

    /// Draws a delay for `permille` of a thousand messages: 1 ms to 8 s, each power of two as likely as the
    /// others.
    fn long_delay(&mut self, permille: u16) -> Option<Duration> {
        if permille > 0 && self.rng.permille(permille) {
            let low = Duration::from_millis(1 << self.rng.below(13));
            Some(self.rng.span(low, 2 * low))
        } else {
            None
        }
    }

    /// Sends a client's request or a response at `now`, and returns its arrival time. This path is short and
    /// never impaired: slow clients would only hide anomalies behind longer intervals.
    pub fn send_client(&mut self, now: Time) -> Time {
        self.delay_seed.reseed(&mut self.rng, 0, 0, now);
        now + self.rng.span(Duration::from_micros(20), Duration::from_micros(200))
    }

    /// Returns the arrival time of a client's message that takes as long as one between nodes of one zone.
    pub(crate) fn send_nearby(&mut self, now: Time) -> Time {
        self.delay_seed.reseed(&mut self.rng, 0, 0, now);
        now + self.usual_delay()
    }

    /// Cuts these links: every message on them is lost until [`Network::heal`] restores them.
    pub fn cut(&mut self, links: &[Link]) {
        for link in links.iter().filter_map(Link::nodes) {
            let at = self.index(link);
            self.links[at].cut = true;
        }
    }

    /// Restores all links that were cut.
    pub fn heal(&mut self) {
        for link in self.links.iter_mut() {
            link.cut = false;
        }
    }

    /// Impairs these links, for example by delays or random losses. The fault replaces an earlier one.
    pub fn impair(&mut self, links: &[Link], fault: LinkFault) {
        for link in links.iter().filter_map(Link::nodes) {
            let at = self.index(link);
            self.links[at].fault = fault;
        }
    }

    /// Returns how many messages were of the kind that a link fault is limited to, since the last
    /// [`Network::clear`]; `None` if no fault is limited to one kind of message.
    pub fn matched_messages(&self) -> Option<u64> {
        self.links.iter().any(|link| link.fault.only.is_some()).then_some(self.matched)
    }

    /// Returns whether messages wait at `now` to be sent on this link, because its rate is limited.
    pub fn is_busy(&self, now: Time, link: Link<NodeId>) -> bool {
        self.links[self.index(link)].busy_until > now
    }

    /// Removes all link faults except cuts, and returns the messages that were held back.
    pub fn clear(&mut self) -> Vec<M> {
        self.matched = 0;
        let mut held = Vec::new();
        for link in &mut self.links {
            link.fault = LinkFault::default();
            if link.busy_until > Time::ZERO {
                // The messages in its queue are sent again.
                link.last_arrival = Time::ZERO;
            }
            link.busy_until = Time::ZERO;
            held.append(&mut link.held);
        }
        held
    }

    fn usual_delay(&mut self) -> Duration {
        self.environment.delay_min + self.rng.exponential(self.environment.delay_mean)
    }

    /// Returns when a message arrives that leaves on the link with the index `at`.
    fn arrival_time(&mut self, at: usize, fault: LinkFault, leaves: Time) -> Time {
        let mut delay = self.usual_delay();
        if self.keeps_order {
            let link = &mut self.links[at];
            link.last_arrival = link.last_arrival.max(leaves + self.next_wait + link.detour + delay);
            delay = link.last_arrival.since(leaves);
        }
        if fault != LinkFault::default() {
            delay += fault.draw_delay(&mut self.rng);
            if let Some(wait) = fault.draw_reordering(&mut self.rng) {
                self.last_effect = Some(FaultKind::Packets);
                delay += wait;
            }
        }
        leaves + delay
    }

    /// Queues a message on the link with the index `at`, whose rate is limited, and returns when it leaves.
    fn queue(&mut self, at: usize, now: Time, takes: Duration) -> Time {
        let link = &mut self.links[at];
        link.busy_until = link.busy_until.max(now) + takes;
        link.busy_until
    }

    fn index(&self, link: Link<NodeId>) -> usize {
        usize::from(link.from.0 - 1) * self.nodes + usize::from(link.to.0 - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINK: Link<NodeId> = Link { from: NodeId(1), to: NodeId(2) };
    const BACK: Link<NodeId> = Link { from: NodeId(2), to: NodeId(1) };

    fn network() -> Network<u32> {
        let mut rng = Rng::new(3);
        let environment = Environment { loss: 0, duplicate: 0, ..Environment::draw(&mut rng) };
        Network::new(2, environment, rng)
    }

    fn append() -> MessageKind {
        "append".parse().unwrap()
    }

    fn copies(network: &mut Network<u32>, link: Link<NodeId>) -> usize {
        (0..1000).map(|n| network.send(Time(n), link, append, || 7).iter().flatten().count()).sum()
    }

    #[test]
    fn a_cut_affects_one_direction_until_it_is_repaired() {
        let mut network = network();
        network.cut(&[LINK.into()]);
        assert_eq!((copies(&mut network, LINK), copies(&mut network, BACK)), (0, 1000));
        network.heal();
        assert_eq!(copies(&mut network, LINK), 1000);
    }

    #[test]
    fn loss_and_duplication_have_the_requested_rate() {
        let mut network = network();
        network.impair(&[LINK.into()], LinkFault { loss: 300, ..LinkFault::default() });
        assert!((620..780).contains(&copies(&mut network, LINK)));
        network.impair(&[LINK.into()], LinkFault { duplicate: 300, ..LinkFault::default() });
        assert!((1220..1380).contains(&copies(&mut network, LINK)));
    }

    #[test]
    fn a_duplicated_message_is_recorded_with_its_first_arrival() {
        let mut network = network();
        network.recorded = Some(Vec::new());
        network.impair(&[LINK.into()], LinkFault { duplicate: 1000, jitter_ms: 50, ..LinkFault::default() });
        let mut overtaken = 0;
        for now in 0..100 {
            let [Some(first), Some(second)] = network.send(Time(now), LINK, append, || 7) else {
                panic!("every message is duplicated");
            };
            overtaken += u32::from(second < first);
            let recorded = network.recorded.as_ref().and_then(|all| all.last()).and_then(|last| last.arrives);
            assert_eq!(recorded, Some(first.min(second)));
        }
        assert!(overtaken > 0, "the second copy never arrived first");
    }

    #[test]
    fn messages_that_are_held_back_are_returned_by_the_repair() {
        let mut network = network();
        network.impair(&[LINK.into()], LinkFault { hold: true, ..LinkFault::default() });
        assert_eq!(copies(&mut network, LINK), 0);
        assert_eq!(network.clear(), vec![7; 1000]);
        assert_eq!(copies(&mut network, LINK), 1000);
    }

    #[test]
    fn delay_adds_and_a_limited_rate_queues() {
        let mut network = network();
        network.impair(&[LINK.into()], LinkFault { delay_ms: 500, ..LinkFault::default() });
        assert!(network.send(Time(0), LINK, append, || 7)[0].unwrap() >= Time::from_millis(500));
        network.impair(&[LINK.into()], LinkFault { bytes_per_second: 2000, ..LinkFault::default() });
        let last = (0..10).filter_map(|_| network.send(Time(0), LINK, append, || 7)[0]).max().unwrap();
        assert!(last >= Time::from_millis(999), "ten frames of 200 bytes at 2000 B/s take a second");
        assert!(network.is_busy(Time::from_millis(999), LINK) && !network.is_busy(Time(0), BACK));
        network.clear();
        assert!(!network.is_busy(Time(0), LINK), "a repaired link has no queue");
    }

    #[test]
    fn corrupted_messages_are_discarded() {
        let mut network = network();
        network.impair(&[LINK.into()], LinkFault { corrupt: 1000, ..LinkFault::default() });
        assert_eq!((copies(&mut network, LINK), copies(&mut network, BACK)), (0, 1000));
        network.impair(&[LINK.into()], LinkFault { corrupt: 300, ..LinkFault::default() });
        assert!((600..800).contains(&copies(&mut network, LINK)));
    }

    #[test]
    fn a_fault_can_affect_one_kind_of_message_only() {
        let mut network = network();
        let only =
            |kind: &str| LinkFault { loss: 1000, only: Some(kind.parse().unwrap()), ..LinkFault::default() };
        network.impair(&[LINK.into()], only("vote"));
        assert_eq!((copies(&mut network, LINK), network.matched_messages()), (1000, Some(0)));
        network.impair(&[LINK.into()], only("append"));
        assert_eq!((copies(&mut network, LINK), network.matched_messages()), (0, Some(1000)));
        network.clear();
        assert_eq!((copies(&mut network, LINK), network.matched_messages()), (1000, None));
    }
}

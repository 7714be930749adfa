//! Carries messages between nodes, services and clients.
//!
//! The delay of a message has up to three parts: a small fixed time for its link (the hop), the configured
//! latency, and the delay of link faults. Messages from and to clients have only the hop. Only messages
//! between two different nodes pass the simulated network, which may also drop or duplicate them. In the
//! tables of links, index 0 stands for all clients and services.

use crate::administration::ADMINISTRATOR;
use crate::journal::Record;
use crate::message::{Address, Message};
use crate::nodes::Stage;
use crate::programs::{Event, Programs};
use cluster::{Cluster, ClusterEvent, SentMessage};
use history::wording::joined;
use history::{Link, MessageKind, NodeId, Rng, Time};
use serde_json::Value;
use sim::{DelaySeed, Environment, Network};
use std::collections::BTreeSet;
use std::time::Duration;

/// The least and the greatest time that a message takes without any latency. That time is fixed for each
/// link, so the link keeps the order of its messages.
const SHORTEST_HOP: Duration = Duration::from_micros(100);
const LONGEST_HOP: Duration = Duration::from_micros(400);
/// How long the messages of a node wait at a step, so that a fault can come first.
const STOP_AT_STEP: Duration = Duration::from_millis(2);
/// The largest number of messages that are recorded for the page.
const MAX_RECORDED: usize = 1_000_000;

pub struct Routes {
    /// The faults of the links between nodes.
    pub network: Network<Message>,
    /// The time that each link takes, by sender and receiver; services are node 0.
    hops: Vec<Vec<Duration>>,
    /// When each of these links was last used. No two messages leave in the same nanosecond, so each has a
    /// delay of its own.
    last_sent: Vec<Vec<Time>>,
    rng: Rng,
    /// The number and size of the messages that nodes and services have sent to each other.
    pub sent: u64,
    pub bytes_sent: u64,
    delivered: u64,
    pub recorded: Option<Vec<SentMessage>>,
    /// The kinds of messages for which faults wait, and the arrivals of such messages, each with its
    /// receiver.
    pub awaited: Vec<MessageKind>,
    pub arrived: Vec<(MessageKind, NodeId)>,
    /// The kinds that faults have awaited or impaired.
    pub named: BTreeSet<MessageKind>,
}

impl Routes {
    pub fn new(nodes: u16, rng: &Rng) -> Routes {
        let perfect = Environment {
            delay_min: Duration::ZERO,
            delay_mean: Duration::ZERO,
            loss: 0,
            duplicate: 0,
            sync_mean: Duration::ZERO,
            drift: 0,
        };
        let mut network = Network::new(nodes.into(), perfect, rng.split("network"));
        // Shrinking repeats the operations and faults of a run, and must meet the same delays and losses.
        network.delay_seed = DelaySeed::from_rng(rng);

        let mut hops = Vec::new();
        for from in 0..=nodes {
            let mut rng = rng.split(&format!("links of {from}"));
            hops.push((0..=nodes).map(|_| rng.span(SHORTEST_HOP, LONGEST_HOP)).collect());
        }
        Routes {
            network,
            hops,
            last_sent: vec![vec![Time::ZERO; usize::from(nodes) + 1]; usize::from(nodes) + 1],
            rng: rng.split("latencies"),
            sent: 0,
            bytes_sent: 0,
            delivered: 0,
            recorded: None,
            awaited: Vec::new(),
            arrived: Vec::new(),
            named: BTreeSet::new(),
        }
    }

    pub fn reseed(&mut self, rng: &Rng) {
        self.network.reseed(rng);
        self.rng = rng.split("latencies");
    }
}

impl Programs {
    /// Sends a message. Only those between two nodes meet faults, and those of clients have no latency.
    pub(crate) fn send(&mut self, message: Message) {
        let mut now = self.now();
        if let (Address::Node(from), Address::Node(to)) = (message.from, message.to)
            && from != to
            && self.steps.is_on()
            && self.steps.send(from, to, message.body.len(), message.body.as_bytes())
        {
            self.events.schedule(now + STOP_AT_STEP, Event::GoOn);
            self.reported.push_back(ClusterEvent::Progress);
            return self.unsent.push(message);
        }
        if self.unsent.first().is_some_and(|first| first.from == message.from) {
            return self.unsent.push(message);
        }

        let routes = &mut self.routes;
        let ends = [message.from, message.to];
        let [from, to] = ends.map(|end| if let Address::Node(node) = end { node } else { NodeId(0) });
        let mut delay = routes.hops[usize::from(from.0)][usize::from(to.0)];
        if !ends.iter().any(|end| matches!(end, Address::Client(_))) {
            routes.sent += 1;
            routes.bytes_sent += message.body.len() as u64;
            let last = &mut routes.last_sent[usize::from(from.0)][usize::from(to.0)];
            now = now.max(Time(last.0 + 1));
            *last = now;
            routes.network.delay_seed.reseed(&mut routes.rng, from.0, to.0, now);
            // With a delay seed, `rng` now depends only on link and time. The network draws its losses from
            // the same seed, so the latency is split off to be independent of them.
            delay += self.config.options.delay(&mut routes.rng.split("latency"));
        }

        let is_between_nodes = from.0 != 0 && to.0 != 0;
        // A message arrives never, once, or twice if it is duplicated.
        let arrivals = if is_between_nodes && from != to {
            routes.network.send(now, Link { from, to }, || message.kind(), || message.clone())
        } else {
            [Some(now), None]
        };
        let arrivals = arrivals.map(|time| time.map(|time| time + delay));
        let arrives = arrivals.into_iter().flatten().min();

        if is_between_nodes
            && let Some(recorded) = &mut routes.recorded
            && recorded.len() < MAX_RECORDED
        {
            recorded.push(SentMessage { sent: now, arrives, from, to, kind: message.kind() });
        }
        self.record(&message, arrives);
        for time in arrivals.into_iter().flatten() {
            self.events.schedule(time, Event::Deliver(message.clone()));
        }
    }

    /// Sends what a node has written since it stopped at a step, unless it was killed there.
    pub(crate) fn send_unsent(&mut self) {
        for message in std::mem::take(&mut self.unsent) {
            if matches!(message.from, Address::Node(node) if self.node(node).stage == Stage::Serving) {
                self.send(message);
            }
        }
    }

    /// Adds a message to the journal.
    pub(crate) fn record(&mut self, message: &Message, arrives: Option<Time>) {
        if !self.journal.is_kept() {
            return;
        }
        let Ok(body) = serde_json::from_str(&message.body) else { return };
        let src = message.from.name(&self.names);
        let dest = message.to.name(&self.names);
        self.journal.record(&Record { sent: self.now(), arrives, src: &src, dest: &dest, body });
    }

    /// Returns a remark if the faults name a kind of message that no node has sent.
    pub(crate) fn unsent_kinds(&self) -> Option<String> {
        let sent: BTreeSet<MessageKind> =
            self.routes.recorded.as_ref()?.iter().map(|message| message.kind).collect();
        let unsent = self.routes.named.difference(&sent).next()?;
        let known = joined(sent.iter(), ", ");
        Some(format!("a fault names the message {unsent}, but the nodes sent each other only these: {known}"))
    }

    /// Marks a message as lost in `recorded`, because it has just reached a node that is down. Records have
    /// no ids, so this takes the latest arrival on its link that was planned for about now.
    fn record_loss(&mut self, message: &Message, to: NodeId) {
        const RECENT: usize = 10_000;
        let now = self.now();
        let Some(recorded) = &mut self.routes.recorded else { return };
        let recent = recorded.iter_mut().rev().take(RECENT);
        let of_link = recent.filter(|sent| sent.to == to && Address::Node(sent.from) == message.from);

        // In real time, a message is delivered a little after its planned arrival.
        let lateness = LONGEST_HOP * 25;
        let just_arrived =
            of_link.filter(|sent| sent.arrives.is_some_and(|at| at <= now && now.since(at) < lateness));
        if let Some(lost) = just_arrived.max_by_key(|sent| sent.arrives) {
            lost.arrives = None;
        }
    }

    /// Hands a message that has arrived to its receiver.
    pub(crate) fn deliver(&mut self, message: Message) {
        match message.to {
            Address::Node(node) if self.node(node).stage == Stage::Down => self.record_loss(&message, node),
            Address::Node(node) => {
                if let (Some(early), Address::Node(_)) = (&mut self.node(node).early, message.from) {
                    return early.push(message);
                }
                if !self.routes.awaited.is_empty() && matches!(message.from, Address::Node(_)) {
                    let kind = message.kind();
                    if self.routes.awaited.contains(&kind) {
                        self.routes.arrived.push((kind, node));
                    }
                }
                self.processes.write(node, message.line(self.routes.delivered, &self.names).as_bytes());
                self.routes.delivered += 1;
            }
            Address::Service(service) => {
                let request = serde_json::from_str(&message.body).unwrap_or(Value::Null);
                let user = message.reply_address(&self.names);
                let reply = self.services.answer(service, user, &request, &mut self.routes.rng);
                // A service would answer itself for ever.
                if !matches!(user, Address::Service(_)) {
                    self.send(Message::new(message.to, user, &reply));
                }
            }
            Address::Client(ADMINISTRATOR) if let Address::Node(node) = message.from => {
                self.receive_as_administrator(node, &message);
            }
            Address::Client(client) => self.receive_reply(client, &message),
        }
    }
}

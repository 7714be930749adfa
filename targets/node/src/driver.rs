//! Performs the effects that a protocol core requests (messages, replies, records), strictly in order and
//! without blocking.

use crate::any_protocol::{AnyDriver, Step};
use crate::log_writer::{LogWrite, LogWriter};
use crate::outbox::Outbox;
use history::{Membership, NodeId, Time};
use protocols::rpc::Envelope;
use protocols::{Effect, Input, Protocol, Status, wire};
use std::collections::VecDeque;

/// Runs a protocol core ([`Protocol`]), which is one node as a pure state machine, and performs the effects
/// that it requests: messages to send, responses and records to write.
///
/// No effect after a [`Effect::Persist`] is performed before the record is durable. During a sync, all
/// further effects are queued; after it, all records among them are written and synced together (group
/// commit).
pub struct Driver<P: Protocol> {
    core: P,
    me: NodeId,
    outbox: Outbox,
    log_writer: LogWriter,
    /// Effects that were requested during a sync.
    queue: VecDeque<Effect<P::Message, P::Record>>,
    /// The messages and replies to send when the records being written are durable; `None` if the disk is
    /// idle.
    awaiting: Option<Vec<Effect<P::Message, P::Record>>>,
}

impl<P: Protocol> Driver<P> {
    /// Creates the driver of `core` on the node `me`. It sends messages and responses through `outbox`, and
    /// records to `log_writer`, the queue of the thread that writes the log.
    pub fn new(core: P, me: NodeId, outbox: Outbox, log_writer: LogWriter) -> Driver<P> {
        Driver { core, me, outbox, log_writer, queue: VecDeque::new(), awaiting: None }
    }

    /// Passes an input to the core at the time `now` of the node's own clock. Its effects are only queued
    /// until [`Step::Perform`], so that many inputs share one sync.
    fn handle(&mut self, now: Time, input: Input<P::Message>) {
        let mut effects = Vec::new();
        self.core.handle(now, input, &mut effects);
        self.queue.extend(effects);
    }

    fn perform(&mut self, now: Time, effect: Effect<P::Message, P::Record>) {
        match effect {
            Effect::Persist(_) | Effect::Rewrite(_) => self.persist(effect),
            // This is how a core learns that its own records are durable.
            Effect::Send { to, message } if to == self.me => {
                self.handle(now, Input::Message { from: to, message });
            }
            Effect::Send { to, message } => self.outbox.send(to, message),
            Effect::Reply { id, outcome } => self.outbox.reply(id, outcome),
        }
    }

    /// Writes `first` and all other records in the queue.
    fn persist(&mut self, first: Effect<P::Message, P::Record>) {
        let mut records = Vec::new();
        let mut rewrite = false;
        let mut awaiting = Vec::new();
        for effect in [first].into_iter().chain(self.queue.drain(..)) {
            if let (Some(log), Effect::Persist(record)) = (&mut self.outbox.log, &effect) {
                log.wrote(record);
            }
            match effect {
                Effect::Persist(record) => records.push(wire::encode(&record)),
                // A rewrite replaces the whole log, so the earlier records need not be written.
                Effect::Rewrite(all) => {
                    records = all.iter().map(wire::encode).collect();
                    rewrite = true;
                }
                Effect::Send { .. } | Effect::Reply { .. } => awaiting.push(effect),
            }
        }
        self.awaiting = Some(awaiting);

        let write = if rewrite { LogWrite::Rewrite(records) } else { LogWrite::Append(records) };
        // If the log writer's thread has ended, its last result contains the error. Until that is read,
        // nothing more is performed.
        let _gone = self.log_writer.send(write);
    }
}

impl<P: Protocol> AnyDriver for Driver<P> {
    fn step(&mut self, now: Time, step: Step) {
        match step {
            Step::Receive(Envelope { from, sent, message }) => {
                let message = *message.downcast::<P::Message>().expect("the same protocol has decoded it");
                if let Some(log) = &mut self.outbox.log {
                    log.received(from, sent, &message);
                }
                self.handle(now, Input::Message { from, message });
            }
            Step::Request(reply_to, call_id, call) => {
                if let Some(log) = &mut self.outbox.log {
                    log.served(call_id.process);
                }
                let id = self.outbox.register(reply_to);
                self.handle(now, Input::Request { id, call_id, call });
            }
            Step::Change(change) => self.handle(now, Input::Change(change)),
            Step::Wake => self.handle(now, Input::Wake),
            Step::Stop => self.handle(now, Input::Stop),
            Step::CompleteWrite => {
                if let Some(log) = &mut self.outbox.log {
                    log.synced();
                }
                for effect in self.awaiting.take().unwrap_or_default() {
                    self.perform(now, effect);
                }
            }
            Step::Perform => {
                while self.awaiting.is_none()
                    && let Some(effect) = self.queue.pop_front()
                {
                    self.perform(now, effect);
                }
                if let Some(log) = &mut self.outbox.log {
                    log.write();
                }
            }
        }
    }

    fn is_idle(&self) -> bool {
        self.awaiting.is_none() && self.queue.is_empty()
    }

    fn alarm(&self) -> Option<Time> {
        self.core.alarm()
    }

    fn status(&self) -> Status {
        self.core.status()
    }

    fn members(&self) -> Option<Membership> {
        self.core.members()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::echo::Echo;
    use crate::outbox::ReplyTo;
    use history::{Call, CallId, Key, Outcome, ProcessId, Reply, Rng, Value};
    use protocols::Options;
    use protocols::rpc::Response;
    use std::collections::BTreeMap;
    use std::sync::mpsc::{Receiver, channel};
    use tokio::sync::mpsc as events;

    struct Bench {
        driver: Driver<Echo>,
        writes: Receiver<LogWrite>,
        peer: events::Receiver<Vec<u8>>,
        client: events::UnboundedReceiver<Vec<u8>>,
        to_client: events::UnboundedSender<Vec<u8>>,
    }

    impl Bench {
        fn new() -> Bench {
            let nodes = NodeId::all(2);
            let core = Echo::boot(nodes[0], &nodes, vec![], Options::default(), Time::ZERO, Rng::new(0));
            let (to_peer, peer) = events::channel(8);
            let (to_client, client) = events::unbounded_channel();
            let (log_writer, writes) = channel();
            let outbox = Outbox::new(nodes[0], BTreeMap::from([(nodes[1], to_peer)]));
            Bench { driver: Driver::new(core, nodes[0], outbox, log_writer), writes, peer, client, to_client }
        }

        fn call(&mut self, id: u64, call: Call) {
            let reply_to = ReplyTo { connection: self.to_client.clone(), id };
            let call_id = CallId { process: ProcessId(0), number: id };
            self.driver.step(Time::ZERO, Step::Request(reply_to, call_id, call));
            self.driver.step(Time::ZERO, Step::Perform);
        }

        /// Returns how many records the disk was given, and whether they replace the log.
        fn written(&self) -> (usize, bool) {
            match self.writes.try_recv().unwrap() {
                LogWrite::Append(records) => (records.len(), false),
                LogWrite::Rewrite(records) => (records.len(), true),
            }
        }

        fn durable(&mut self) {
            self.driver.step(Time::ZERO, Step::CompleteWrite);
            self.driver.step(Time::ZERO, Step::Perform);
        }

        fn responses(&mut self) -> Vec<(u64, Outcome)> {
            std::iter::from_fn(|| self.client.try_recv().ok())
                .map(|frame| wire::decode::<Response>(&frame[4..]).unwrap())
                .map(|response| (response.id, response.outcome))
                .collect()
        }
    }

    fn write(value: i64) -> Call {
        Call::Write { key: Key(0), value: Value(value) }
    }

    #[test]
    fn no_effect_after_a_record_is_performed_before_it_is_durable() {
        let mut bench = Bench::new();
        bench.call(1, write(1));
        assert_eq!(bench.written(), (1, false));
        assert_eq!(bench.responses(), vec![]);
        assert!(bench.peer.try_recv().is_err());
        bench.durable();
        assert_eq!(bench.responses(), vec![(1, Outcome::Ok(Reply::Done))]);
        assert!(bench.peer.try_recv().is_ok());
        assert!(bench.driver.is_idle());
    }

    #[test]
    fn effects_that_wait_for_the_disk_share_the_next_sync_and_keep_their_order() {
        let mut bench = Bench::new();
        for value in 1..=4 {
            bench.call(value, write(value as i64));
        }
        // A read needs no write, but it was requested after writes that do.
        bench.call(5, Call::Read { key: Key(0) });
        assert_eq!(bench.written(), (1, false));
        assert!(bench.writes.try_recv().is_err(), "one sync at a time");
        bench.durable();
        assert_eq!(bench.responses(), vec![(1, Outcome::Ok(Reply::Done))]);
        assert_eq!(bench.written(), (3, false), "one sync for all records that waited");
        bench.durable();
        let answers: Vec<u64> = bench.responses().into_iter().map(|(id, _)| id).collect();
        assert_eq!(answers, vec![2, 3, 4, 5]);
        assert!(bench.driver.is_idle());
    }

    #[test]
    fn a_rewrite_replaces_the_records_that_waited_before_it() {
        let mut bench = Bench::new();
        bench.call(1, write(1));
        assert_eq!(bench.written(), (1, false));
        bench.call(2, write(2));
        bench.driver.queue.push_back(Effect::Rewrite(vec![write(2), write(2), write(2)]));
        bench.call(3, write(3));
        bench.durable();
        assert_eq!(bench.written(), (4, true));
        assert_eq!(bench.responses().len(), 1, "the other responses wait for the rewrite");
        bench.durable();
        assert_eq!(bench.responses().len(), 2);
    }

    #[test]
    fn a_message_to_itself_arrives_only_after_the_records_before_it_are_durable() {
        let mut bench = Bench::new();
        bench.call(1, write(7));
        assert_eq!(bench.driver.core.messages_from_itself, 0);
        bench.durable();
        assert_eq!(bench.driver.core.messages_from_itself, 1);
    }

    #[test]
    fn a_full_queue_to_a_peer_loses_only_messages() {
        let mut bench = Bench::new();
        for value in 1..=20 {
            bench.call(value, write(value as i64));
            bench.durable();
        }
        assert_eq!(bench.responses().len(), 20);
        assert_eq!(std::iter::from_fn(|| bench.peer.try_recv().ok()).count(), 8);
    }
}

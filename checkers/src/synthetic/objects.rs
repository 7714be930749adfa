//! Generates histories of simulated queues, sets, lists, counters and locks. They are linearizable: every
//! operation takes effect at one instant.
//!
//! In each step, a random client advances by one state: it invokes a call, the call takes effect, or the
//! client receives the outcome. A call that times out may take effect in any later step, or never.

use super::{EventEmitter, Listener, collect};
use history::{
    Call, Event, FailReason, History, Key, NodeId, Outcome, ProcessId, Reply, Rng, UnknownReason, Value,
};
use std::collections::{BTreeSet, VecDeque};

/// A kind of object that can be simulated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A queue: first in, first out.
    Fifo,
    /// A stack: last in, first out.
    Stack,
    /// A priority queue: the largest first.
    PriorityQueue,
    /// A set with additions, removals and queries of single elements.
    Elements,
    /// A set with additions and reads of all elements.
    GrowOnlySet,
    /// A list with appends and reads of all values.
    List,
    /// A text with writes, appends and reads of all values.
    Text,
    /// A counter with increments by one and reads.
    Counter,
    /// A counter with increments and decrements by various amounts and reads.
    SignedCounter,
    /// A lock with fencing tokens.
    Lock,
    /// A lock with fencing tokens that is acquired half of the time with a lease, which may expire whenever
    /// another client tries to acquire it.
    Leased,
}

/// The parameters of the history that [`simulate`] generates.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    /// The kind of the simulated object.
    pub kind: Kind,
    /// The number of operations.
    pub ops: usize,
    /// The number of concurrent clients.
    pub clients: u32,
    /// How many of a thousand operations have an unknown outcome.
    pub unknown: u16,
    /// How many of a thousand operations read or dequeue; the others change or enqueue. Ignored for locks.
    pub looks: u16,
    /// The number of different elements of a set.
    pub elements: u64,
    /// Whether queues are sometimes drained: a call that dequeues all values.
    pub drains: bool,
}

enum Client {
    Idle,
    Invoked(Call),
    Done(Outcome),
}

/// The state of the simulated object. Each kind of object uses only some fields.
#[derive(Default)]
struct SimulatedObject {
    queue: VecDeque<Value>,
    set: BTreeSet<Value>,
    count: i64,
    holder: Option<ProcessId>,
    /// Whether the holder's lease may expire.
    leased: bool,
    token: u64,
    /// The number of calls generated so far, from which new values are derived.
    fresh: i64,
}

/// Simulates an object with concurrent clients, and returns the history, which is linearizable. The same seed
/// gives the same history.
pub fn simulate(shape: Shape, seed: u64) -> History {
    collect(|listener| generate(shape, seed, listener))
}

/// Generates the same history as [`simulate`], but passes each event to `listener` instead of collecting
/// them.
pub fn generate<'l>(shape: Shape, seed: u64, listener: &'l mut Listener<'l>) {
    let mut rng = Rng::new(seed);
    let mut events = EventEmitter::new(listener);
    let mut simulation = SimulatedObject::default();
    let mut clients: Vec<(ProcessId, Client)> =
        (0..shape.clients).map(|id| (ProcessId(id), Client::Idle)).collect();
    let mut invoked = 0;
    let mut next = shape.clients;
    // Calls that timed out and may still take effect.
    let mut late: Vec<(ProcessId, Call)> = Vec::new();
    while invoked < shape.ops || clients.iter().any(|(_, client)| !matches!(client, Client::Idle)) {
        if rng.permille(100) && !late.is_empty() {
            let (process, call) = late.swap_remove(rng.below(late.len() as u64) as usize);
            simulation.apply(shape.kind, process, &call);
        }
        let (process, client) = &mut clients[rng.below(u64::from(shape.clients)) as usize];
        match std::mem::replace(client, Client::Idle) {
            Client::Idle if invoked == shape.ops => {}
            Client::Idle => {
                let call = simulation.call(&shape, *process, &mut rng);
                let invoke = Event::Invoke { process: *process, node: NodeId(1), call: call.clone() };
                events.push(invoke);
                *client = Client::Invoked(call);
                invoked += 1;
            }
            Client::Invoked(call) if rng.permille(shape.unknown) => {
                let outcome = Outcome::Unknown(UnknownReason::Timeout);
                events.push(Event::Complete { process: *process, outcome });
                late.push((*process, call));
                *process = ProcessId(next);
                next += 1;
            }
            Client::Invoked(call) => *client = Client::Done(simulation.apply(shape.kind, *process, &call)),
            Client::Done(outcome) => events.push(Event::Complete { process: *process, outcome }),
        }
    }
}

impl SimulatedObject {
    fn call(&mut self, shape: &Shape, process: ProcessId, rng: &mut Rng) -> Call {
        let key = Key(0);
        let looks = rng.permille(shape.looks);
        self.fresh += 1;
        let element = Value(rng.below(shape.elements.max(1)) as i64);
        match shape.kind {
            Kind::Fifo | Kind::Stack | Kind::PriorityQueue if looks => {
                if shape.drains && rng.permille(200) {
                    Call::Drain { key }
                } else {
                    Call::Dequeue { key }
                }
            }
            // Multiplying modulo a prime scrambles the priorities, and the first million remain unique.
            Kind::PriorityQueue => Call::Enqueue { key, value: Value(self.fresh * 7919 % 1_000_003) },
            Kind::Fifo | Kind::Stack => Call::Enqueue { key, value: Value(self.fresh) },
            Kind::Elements if looks => Call::Contains { key, value: element },
            Kind::Elements if rng.permille(400) => Call::Remove { key, value: element },
            Kind::Elements => Call::Add { key, value: element },
            Kind::GrowOnlySet | Kind::List | Kind::Text if looks => Call::Elements { key },
            Kind::GrowOnlySet => Call::Add { key, value: element },
            Kind::Text if rng.permille(300) => Call::Write { key, value: Value(self.fresh) },
            Kind::List | Kind::Text => Call::Append { key, value: Value(self.fresh) },
            Kind::Counter | Kind::SignedCounter if looks => Call::Count { key },
            Kind::Counter => Call::Increment { key, by: 1 },
            Kind::SignedCounter => Call::Increment { key, by: rng.below(5) as i64 - 2 },
            Kind::Lock | Kind::Leased if self.holder == Some(process) => Call::Release { key },
            Kind::Lock => Call::Acquire { key, lease_ms: None },
            Kind::Leased => Call::Acquire { key, lease_ms: if rng.permille(500) { Some(1) } else { None } },
        }
    }

    fn take(&mut self, kind: Kind) -> Option<Value> {
        match kind {
            Kind::Fifo => self.queue.pop_front(),
            Kind::Stack => self.queue.pop_back(),
            _ => self.set.pop_last(),
        }
    }

    fn apply(&mut self, kind: Kind, process: ProcessId, call: &Call) -> Outcome {
        Outcome::Ok(match call {
            Call::Enqueue { value, .. } if kind == Kind::PriorityQueue => {
                self.set.insert(*value);
                Reply::Done
            }
            Call::Enqueue { value, .. } | Call::Append { value, .. } => {
                self.queue.push_back(*value);
                Reply::Done
            }
            Call::Write { value, .. } => {
                self.queue = VecDeque::from([*value]);
                Reply::Done
            }
            Call::Dequeue { .. } => Reply::Read(self.take(kind)),
            Call::Drain { .. } => Reply::List(std::iter::from_fn(|| self.take(kind)).collect()),
            Call::Add { value, .. } => {
                self.set.insert(*value);
                Reply::Done
            }
            Call::Remove { value, .. } => {
                self.set.remove(value);
                Reply::Done
            }
            Call::Contains { value, .. } => Reply::Is(self.set.contains(value)),
            Call::Elements { .. } if matches!(kind, Kind::List | Kind::Text) => {
                Reply::List(self.queue.iter().copied().collect())
            }
            Call::Elements { .. } => Reply::List(self.set.iter().copied().collect()),
            Call::Increment { by, .. } => {
                self.count += by;
                Reply::Done
            }
            Call::Count { .. } => Reply::Count(self.count),
            Call::Acquire { lease_ms, .. }
                if self.holder.is_none() || (self.leased && self.fresh % 2 == 0) =>
            {
                self.holder = Some(process);
                self.leased = lease_ms.is_some();
                self.token += 1;
                Reply::Held(Some(self.token))
            }
            Call::Release { .. } if self.holder == Some(process) => {
                self.holder = None;
                Reply::Done
            }
            _ => return Outcome::Fail(FailReason::NotHeld),
        })
    }
}

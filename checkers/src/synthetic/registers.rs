//! Generates histories of simulated registers. They are linearizable: every operation takes effect at one
//! instant, except for one deliberate stale read if requested.
//!
//! In each step, a random client advances by one state: it invokes a call, the call takes effect, or the
//! client receives the outcome. A call that times out may take effect in any later step, or never.

use super::{EventEmitter, Listener, collect};
use history::{
    Call, Event, FailReason, History, Key, NodeId, Outcome, ProcessId, Reply, Rng, UnknownReason, Value,
};
use std::collections::BTreeMap;

/// A value for [`Shape::rotate`], with which clients use the same registers to the end instead of changing to
/// new ones.
pub const NEVER_ROTATE: usize = usize::MAX;

/// The parameters of the history that [`simulate`] generates. It panics if `keys` or `rotate` is 0.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    /// The number of operations.
    pub ops: usize,
    /// The number of concurrent clients.
    pub clients: u32,
    /// The number of registers in use at the same time.
    pub keys: u64,
    /// The number of operations on each register after which new registers are used instead, at least 1; or
    /// [`NEVER_ROTATE`].
    pub rotate: usize,
    /// The number of different values; `None` to write every value once.
    pub values: Option<u64>,
    /// How many of a thousand operations have an unknown outcome.
    pub unknown: u16,
    /// The shares of reads, writes and compare-and-sets, as any numbers: `[2, 1, 1]` are half reads.
    pub mix: [u64; 3],
}

enum Client {
    Idle,
    Invoked(Call),
    Done(Outcome),
}

struct RegisterSimulation<'t> {
    rng: Rng,
    events: EventEmitter<'t>,
    /// The current value of each register.
    held: BTreeMap<Key, Value>,
    /// The number of values generated so far, which is also the last unique value.
    fresh: i64,
}

/// Simulates registers with concurrent clients, and returns the history, which is linearizable. The same seed
/// gives the same history. Every register is initially nil.
pub fn simulate(shape: Shape, seed: u64) -> History {
    collect(|listener| generate(shape, None, seed, listener))
}

/// Generates the same history as [`simulate`], but passes each event to `listener` instead of collecting
/// them. If `stale` contains two values, the history has one stale read near its end: they are written
/// to the first register one after the other, and then the first of them is read.
pub fn generate<'l>(shape: Shape, stale: Option<[i64; 2]>, seed: u64, listener: &'l mut Listener<'l>) {
    let events = EventEmitter::new(listener);
    let mut simulation = RegisterSimulation { rng: Rng::new(seed), events, held: BTreeMap::new(), fresh: 0 };
    let mut clients: Vec<(ProcessId, Client)> =
        (0..shape.clients).map(|id| (ProcessId(id), Client::Idle)).collect();
    let mut invoked = 0;
    let mut next = shape.clients;
    // Calls that timed out and may still take effect.
    let mut late: Vec<Call> = Vec::new();
    while invoked < shape.ops || clients.iter().any(|(_, client)| !matches!(client, Client::Idle)) {
        if simulation.rng.permille(20) && !late.is_empty() {
            let call = late.swap_remove(simulation.rng.below(late.len() as u64) as usize);
            simulation.apply(&call);
        }
        let (process, client) = &mut clients[simulation.rng.below(u64::from(shape.clients)) as usize];
        match std::mem::replace(client, Client::Idle) {
            Client::Idle if invoked == shape.ops => {}
            Client::Idle => {
                if invoked == shape.ops / 10 * 9
                    && let Some(values) = stale
                {
                    simulation.read_stale(values);
                }
                let rotate = shape.rotate.saturating_mul(shape.keys as usize);
                assert!(rotate > 0, "keys and rotate must be at least 1");
                let first = (invoked / rotate) as u64 * shape.keys;
                let call = simulation.call(&shape, first);
                simulation.events.push(Event::Invoke {
                    process: *process,
                    node: NodeId(1),
                    call: call.clone(),
                });
                *client = Client::Invoked(call);
                invoked += 1;
            }
            Client::Invoked(call) if simulation.rng.permille(shape.unknown) => {
                let outcome = Outcome::Unknown(UnknownReason::Timeout);
                simulation.events.push(Event::Complete { process: *process, outcome });
                late.push(call);
                *process = ProcessId(next);
                next += 1;
            }
            Client::Invoked(call) => *client = Client::Done(simulation.apply(&call)),
            Client::Done(outcome) => simulation.events.push(Event::Complete { process: *process, outcome }),
        }
    }
}

impl RegisterSimulation<'_> {
    fn read_stale(&mut self, values: [i64; 2]) {
        let key = Key(0);
        let process = ProcessId(u32::MAX - 1);
        let [first, second] = values.map(Value);
        let operations = [
            (Call::Write { key, value: first }, Reply::Done),
            (Call::Write { key, value: second }, Reply::Done),
            (Call::Read { key }, Reply::Read(Some(first))),
        ];
        for (call, reply) in operations {
            self.events.push(Event::Invoke { process, node: NodeId(1), call });
            self.events.push(Event::Complete { process, outcome: Outcome::Ok(reply) });
        }
        self.held.insert(key, second);
    }

    fn value(&mut self, shape: &Shape) -> Value {
        self.fresh += 1;
        Value(shape.values.map_or(self.fresh, |values| self.rng.below(values) as i64))
    }

    /// Generates a random call on one of the registers in use, whose keys begin at `first`.
    fn call(&mut self, shape: &Shape, first: u64) -> Call {
        let key = Key(first + self.rng.below(shape.keys));
        let mut draw = self.rng.below(shape.mix.iter().sum());
        for (kind, share) in shape.mix.iter().enumerate() {
            if draw < *share {
                return match kind {
                    0 => Call::Read { key },
                    1 => Call::Write { key, value: self.value(shape) },
                    _ => Call::Cas { key, expected: self.held.get(&key).copied(), new: self.value(shape) },
                };
            }
            draw -= share;
        }
        unreachable!("the draw is below the sum of the shares")
    }

    fn apply(&mut self, call: &Call) -> Outcome {
        let found = call.key().and_then(|key| self.held.get(&key).copied());
        match call {
            Call::Read { .. } => return Outcome::Ok(Reply::Read(found)),
            Call::Cas { expected, .. } if *expected != found => {
                return Outcome::Fail(FailReason::Mismatch { found });
            }
            Call::Write { key, value } | Call::Cas { key, new: value, .. } => self.held.insert(*key, *value),
            other => unreachable!("{other} is no call to a register"),
        };
        Outcome::Ok(Reply::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHAPE: Shape =
        Shape { ops: 1, clients: 1, keys: 1, rotate: 1, values: None, unknown: 0, mix: [1, 1, 1] };

    #[test]
    #[should_panic(expected = "keys and rotate must be at least 1")]
    fn a_shape_without_registers_is_refused() {
        simulate(Shape { keys: 0, ..SHAPE }, 1);
    }

    #[test]
    #[should_panic(expected = "keys and rotate must be at least 1")]
    fn a_shape_that_uses_registers_for_no_operation_is_refused() {
        simulate(Shape { rotate: 0, ..SHAPE }, 1);
    }
}

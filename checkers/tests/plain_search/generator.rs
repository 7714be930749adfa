//! Generates histories of many shapes, valid and damaged.

use crate::objects::{Caller, Object, State};
use history::{Call, Event, History, NodeId, Outcome, ProcessId, Reply, Rng, Time, UnknownReason};

/// The parameters of a history.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    pub clients: u64,
    pub ops: usize,
    /// The number of different values; `None` to write every value once.
    pub values: Option<u64>,
    /// How many of a thousand operations have an unknown outcome.
    pub unknown: u16,
    /// How many of a thousand operations read or take something.
    pub reads: u16,
    /// How many pairs of results are exchanged.
    pub exchanged: usize,
}

impl Shape {
    pub fn random(object: &Object, rng: &mut Rng) -> Shape {
        let clients = one_to(200, rng);
        Shape {
            clients,
            ops: 2 + one_to(1000, rng) as usize,
            values: (!object.unique && rng.permille(750)).then(|| one_to(500, rng)),
            unknown: if object.known { 0 } else { *rng.pick(&[0, 0, 5, 50, 300]).expect("it is not empty") },
            reads: *rng.pick(&[100, 300, 500, 700, 900]).expect("it is not empty"),
            exchanged: if rng.permille(500) { 0 } else { rng.between(1, 3) as usize },
        }
    }
}

/// Returns a random number that has as many digits as any other up to `most` with the same probability.
fn one_to(most: u64, rng: &mut Rng) -> u64 {
    ((most + 1) as f64).powf(rng.fraction()) as u64
}

enum Client {
    Idle,
    Invoked(Call),
    Done(Outcome),
}

/// Returns a history in which every operation takes effect at one instant, after which some results may be
/// exchanged.
pub fn generate(object: &Object, shape: &Shape, rng: &mut Rng) -> History {
    let mut events = Vec::new();
    let mut state = State::new();
    let mut late = Vec::new();
    let mut clients: Vec<(ProcessId, Client)> =
        (0..shape.clients as u32).map(|id| (ProcessId(id), Client::Idle)).collect();
    let mut invoked = 0;
    let mut next = shape.clients as u32;
    while invoked < shape.ops || clients.iter().any(|(_, client)| !matches!(client, Client::Idle)) {
        if rng.permille(50) && !late.is_empty() {
            let (process, call) = late.swap_remove(rng.below(late.len() as u64) as usize);
            (object.apply)(&mut state, process, &call, None);
        }
        let (process, client) = &mut clients[rng.below(shape.clients) as usize];
        match std::mem::replace(client, Client::Idle) {
            Client::Idle if invoked == shape.ops => {}
            Client::Idle => {
                let values = shape.values;
                let reads = shape.reads;
                let drawn = 2 * invoked as i64;
                let mut caller = Caller { rng, values, reads, drawn, state: &state, process: *process };
                let call = (object.call)(&mut caller);
                events.push(Event::Invoke { process: *process, node: NodeId(1), call: call.clone() });
                *client = Client::Invoked(call);
                invoked += 1;
            }
            Client::Invoked(call) if rng.permille(shape.unknown) => {
                let outcome = Outcome::Unknown(UnknownReason::Timeout);
                events.push(Event::Complete { process: *process, outcome });
                // An acquired lock would never be released.
                if !matches!(call, Call::Acquire { .. }) {
                    late.push((*process, call));
                }
                *process = ProcessId(next);
                next += 1;
            }
            Client::Invoked(call) => {
                *client = Client::Done((object.apply)(&mut state, *process, &call, None));
            }
            Client::Done(outcome) => events.push(Event::Complete { process: *process, outcome }),
        }
    }
    for _ in 0..shape.exchanged {
        exchange(&mut events, rng);
    }
    let mut history = History::new();
    for (at, event) in (0..).zip(events) {
        history.push(Time(at), event).expect("each process makes one call after the other");
    }
    history
}

/// Exchanges the results of two operations that returned the same kind of result.
fn exchange(events: &mut [Event], rng: &mut Rng) {
    let result = |event: &Event| match event {
        Event::Complete { outcome: Outcome::Ok(reply), .. } if *reply != Reply::Done => Some(reply.clone()),
        _ => None,
    };
    let places: Vec<usize> = (0..events.len()).filter(|at| result(&events[*at]).is_some()).collect();
    let Some(one) = rng.pick(&places).copied() else { return };
    // Results that are close together are more likely to fit each other.
    let near: Vec<usize> = places.into_iter().filter(|at| at.abs_diff(one) < 100).collect();
    let other = rng.pick(&near).copied().unwrap_or(one);
    let (Some(first), Some(second)) = (result(&events[one]), result(&events[other])) else { return };
    let fits = |one: &Reply, other: &Reply| match (one, other) {
        (Reply::Txn(one), Reply::Txn(other)) => one
            .iter()
            .zip(other)
            .all(|(one, other)| std::mem::discriminant(one) == std::mem::discriminant(other)),
        (one, other) => std::mem::discriminant(one) == std::mem::discriminant(other),
    };
    if fits(&first, &second) {
        for (at, reply) in [(one, second), (other, first)] {
            if let Event::Complete { outcome, .. } = &mut events[at] {
                *outcome = Outcome::Ok(reply);
            }
        }
    }
}

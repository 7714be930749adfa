//! The plain search: depth first, in the order of the invocations, with a memory of the configurations that
//! it has entered (Wing and Gong 1993, Lowe 2017).

use crate::objects::{Object, State};
use history::{Call, FailReason, History, Op, Outcome, ProcessId, Reply};
use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};

/// An operation that took effect, or that may have.
#[derive(Clone, Copy)]
struct Operation<'h> {
    call: &'h Call,
    process: ProcessId,
    /// What it returned, if that is known.
    outcome: Option<&'h Outcome>,
}

impl<'h> Operation<'h> {
    fn of(op: &Op<'h>) -> Option<Operation<'h>> {
        let outcome = match op.outcome {
            Outcome::Fail(FailReason::Mismatch { .. }) | Outcome::Ok(_) => Some(op.outcome),
            Outcome::Unknown(_) if !op.call.is_read() => None,
            _ => return None,
        };
        Some(Operation { call: op.call, process: op.process, outcome })
    }
}

/// Returns the state after a call with this outcome, if it is possible. `None` stands for an unknown outcome.
pub fn step(
    object: &Object,
    state: &State,
    process: ProcessId,
    call: &Call,
    outcome: Option<&Outcome>,
) -> Option<State> {
    let mut after = state.clone();
    let seen = outcome.and_then(reply);
    let actual = (object.apply)(&mut after, process, call, seen);
    let possible = outcome.map_or(actual.is_ok(), |outcome| actual == *outcome);
    if possible { Some(after) } else { None }
}

fn reply(outcome: &Outcome) -> Option<&Reply> {
    if let Outcome::Ok(reply) = outcome { Some(reply) } else { None }
}

/// The events that are not explained yet, as a linked list. Place 0 is before the first event.
struct Events {
    next: Vec<usize>,
    previous: Vec<usize>,
}

impl Events {
    fn remove(&mut self, at: usize) {
        let before = self.previous[at];
        let after = self.next[at];
        (self.next[before], self.previous[after]) = (after, before);
    }

    /// Inserts the event that was removed last.
    fn restore(&mut self, at: usize) {
        let before = self.previous[at];
        let after = self.next[at];
        (self.next[before], self.previous[after]) = (at, at);
    }
}

/// Returns whether an order of the operations explains all results, or `None` if that takes more than `most`
/// steps.
pub fn explains(object: &Object, history: &History, most: usize) -> Option<bool> {
    let operations: Vec<(Op<'_>, Operation<'_>)> =
        history.ops().filter_map(|op| Some((op, Operation::of(&op)?))).collect();
    // For each event, the operation and whether it returns.
    let mut events: Vec<(usize, bool, usize)> = Vec::new();
    for (number, (op, operation)) in operations.iter().enumerate() {
        events.push((op.invoked, false, number));
        let returned = op.completed.filter(|_| operation.outcome.is_some());
        events.extend(returned.map(|at| (at, true, number)));
    }
    events.sort_unstable();
    let mut returns = vec![None; operations.len()];
    for (at, (_, _, number)) in (1..).zip(&events).filter(|(_, (_, returns, _))| *returns) {
        returns[*number] = Some(at);
    }
    let count = events.len();
    let mut left = Events {
        next: (1..count + 2).collect(),
        previous: (0..count + 2).map(|at: usize| at.saturating_sub(1)).collect(),
    };
    let mut missing = returns.iter().flatten().count();
    let mut state = State::new();
    let mut at = left.next[0];
    let mut done = vec![0_u64; operations.len().div_ceil(64)];
    let mut steps = Vec::new();
    let mut entered = HashSet::new();
    for _ in 0..most {
        if missing == 0 {
            return Some(true);
        }
        // After the last event, as after a return, nothing else can come next.
        let (_, _, number) = match events.get(at - 1).filter(|(_, returns, _)| !returns) {
            Some(event) => *event,
            None => {
                let Some((undone, before)) = steps.pop() else { return Some(false) };
                let (_, _, number): (_, _, usize) = events[undone - 1];
                if let Some(returned) = returns[number] {
                    left.restore(returned);
                    missing += 1;
                }
                left.restore(undone);
                done[number / 64] ^= 1 << (number % 64);
                (state, at) = (before, left.next[undone]);
                continue;
            }
        };
        done[number / 64] ^= 1 << (number % 64);
        let Operation { call, process, outcome } = operations[number].1;
        let after = step(object, &state, process, call, outcome);
        match after.filter(|after| entered.insert(fingerprint(&done, after))) {
            Some(after) => {
                steps.push((at, std::mem::replace(&mut state, after)));
                left.remove(at);
                if let Some(returned) = returns[number] {
                    left.remove(returned);
                    missing -= 1;
                }
                at = left.next[0];
            }
            None => {
                done[number / 64] ^= 1 << (number % 64);
                at = left.next[at];
            }
        }
    }
    None
}

/// Returns 128 bits that stand for a configuration.
fn fingerprint(done: &[u64], state: &State) -> (u64, u64) {
    let half = |salt: u64| {
        let mut hasher = DefaultHasher::new();
        (salt, done, state).hash(&mut hasher);
        hasher.finish()
    };
    (half(0), half(1))
}

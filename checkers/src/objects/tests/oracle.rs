//! The brute-force checker: tries every order of every choice of the operations of unknown outcome, on simple
//! implementations of the objects. It shares no code with the checkers that it tests.

use crate::synthetic::objects::Kind;
use history::{Call, FailReason, History, Outcome, Reply};

/// One operation of the history.
#[derive(Debug, Clone)]
pub struct OracleOp {
    call: Call,
    /// The result, if the operation returned.
    reply: Option<Reply>,
    process: u32,
    from: usize,
    /// The event at which it ended, if it certainly took effect.
    to: Option<usize>,
}

/// Returns the operations of a history that may have taken effect.
pub fn oracle_ops(kind: Kind, history: &History) -> Vec<OracleOp> {
    let mut oracle_ops = Vec::new();
    for op in history.ops() {
        let (reply, to) = match op.outcome {
            Outcome::Ok(reply) => (Some(reply.clone()), op.completed),
            Outcome::Fail(FailReason::Mismatch { .. }) => panic!("no registers here"),
            Outcome::Fail(_) => continue,
            Outcome::Unknown(_) => (None, None),
        };
        let reply = reply.map(|reply| match reply {
            Reply::List(mut elements) if kind == Kind::GrowOnlySet => {
                elements.sort_unstable();
                Reply::List(elements)
            }
            reply => reply,
        });
        oracle_ops.push(OracleOp {
            call: op.call.clone(),
            reply,
            process: op.process.0,
            from: op.invoked,
            to,
        });
    }
    oracle_ops
}

/// Returns whether some order explains all operations that certainly took effect, with or without the others.
pub fn explains(kind: Kind, oracle_ops: &[OracleOp]) -> bool {
    extends(kind, oracle_ops, &|one, other| before(one, other), &mut vec![false; oracle_ops.len()], &[])
}

/// The same for an order that need only agree with the order of each process.
pub fn explains_sequentially(kind: Kind, oracle_ops: &[OracleOp]) -> bool {
    let own = |one: &OracleOp, other: &OracleOp| one.process == other.process && before(one, other);
    extends(kind, oracle_ops, &own, &mut vec![false; oracle_ops.len()], &[])
}

fn before(one: &OracleOp, other: &OracleOp) -> bool {
    one.to.is_some_and(|to| to < other.from)
}

fn extends(
    kind: Kind,
    oracle_ops: &[OracleOp],
    before: &dyn Fn(&OracleOp, &OracleOp) -> bool,
    done: &mut [bool],
    state: &[i64],
) -> bool {
    let rest: Vec<usize> = (0..oracle_ops.len()).filter(|i| !done[*i]).collect();
    if rest.iter().all(|i| oracle_ops[*i].to.is_none()) {
        return true;
    }
    for i in &rest {
        if rest.iter().any(|j| before(&oracle_ops[*j], &oracle_ops[*i])) {
            continue;
        }
        let mut after = state.to_vec();
        let answer = apply(kind, &mut after, &oracle_ops[*i]);
        let fits = match (&oracle_ops[*i].reply, answer) {
            (_, None) => false,
            (None, Some(_)) => true,
            (Some(Reply::Held(_)), Some(_)) => true,
            (Some(reply), Some(answer)) => *reply == answer,
        };
        done[*i] = true;
        if fits && extends(kind, oracle_ops, before, done, &after) {
            return true;
        }
        done[*i] = false;
    }
    false
}

/// Applies an operation and returns its result, or `None` if it is not possible.
fn apply(kind: Kind, state: &mut Vec<i64>, op: &OracleOp) -> Option<Reply> {
    let values = |state: &[i64]| state.iter().map(|v| history::Value(*v)).collect::<Vec<_>>();
    let take = |state: &mut Vec<i64>| {
        let at = match kind {
            Kind::Fifo => 0,
            Kind::Stack => state.len().wrapping_sub(1),
            _ => (0..state.len()).max_by_key(|i| state[*i]).unwrap_or(0),
        };
        if !state.is_empty() { Some(history::Value(state.remove(at))) } else { None }
    };
    Some(match &op.call {
        Call::Enqueue { value, .. } | Call::Append { value, .. } => {
            state.push(value.0);
            Reply::Done
        }
        Call::Write { value, .. } => {
            *state = vec![value.0];
            Reply::Done
        }
        Call::Dequeue { .. } => Reply::Read(take(state)),
        Call::Drain { .. } => Reply::List(std::iter::from_fn(|| take(state)).collect()),
        Call::Add { value, .. } => {
            state.retain(|v| *v != value.0);
            state.push(value.0);
            state.sort_unstable();
            Reply::Done
        }
        Call::Remove { value, .. } => {
            state.retain(|v| *v != value.0);
            Reply::Done
        }
        Call::Contains { value, .. } => Reply::Is(state.contains(&value.0)),
        Call::Elements { .. } => Reply::List(values(state)),
        Call::Increment { by, .. } => {
            let sum = state.first().copied().unwrap_or(0) + by;
            *state = vec![sum];
            Reply::Done
        }
        Call::Count { .. } => Reply::Count(state.first().copied().unwrap_or(0)),
        Call::Acquire { lease_ms, .. } => {
            // The state: the last token, the holder of the lock, and whether it has a lease.
            let last = state.first().copied().unwrap_or(0);
            let token = match &op.reply {
                Some(Reply::Held(Some(token))) => *token as i64,
                _ => last + 1,
            };
            if state.get(2) == Some(&0) || (op.reply.is_some() && token <= last) {
                return None;
            }
            let kept = if op.reply.is_some() { token } else { last };
            *state = vec![kept, i64::from(op.process), i64::from(lease_ms.is_some())];
            Reply::Held(None)
        }
        Call::Release { .. } => {
            if state.get(1) != Some(&i64::from(op.process)) {
                return None;
            }
            state.truncate(1);
            Reply::Done
        }
        call => panic!("{call} is not supported by the brute-force checker"),
    })
}

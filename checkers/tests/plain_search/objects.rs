//! Plain implementations of all kinds of objects, which serve one call at a time. They share no code with the
//! checkers.

use history::{Call, FailReason, Key, Mop, MopResult, Outcome, ProcessId, Reply, Rng, Value};

/// The state of an object. Its meaning depends on the kind of object.
pub type State = Vec<i64>;

/// A kind of object.
pub struct Object {
    /// The model, as `tribunal check --model` names it, and the level that `--expect` names.
    pub model: (&'static str, Option<&'static str>),
    /// Draws the next call of a process.
    pub call: fn(&mut Caller<'_>) -> Call,
    /// Executes a call. If the object may choose between several results, it chooses the recorded one.
    pub apply: fn(&mut State, ProcessId, &Call, Option<&Reply>) -> Outcome,
    /// Whether the checker needs unique values.
    pub unique: bool,
    /// Whether the checker needs known outcomes.
    pub known: bool,
}

/// What a random call depends on.
pub struct Caller<'r> {
    pub rng: &'r mut Rng,
    /// The number of different values; `None` to write every value once.
    pub values: Option<u64>,
    /// How many of a thousand calls read or take something.
    pub reads: u16,
    /// The number of values drawn so far.
    pub drawn: i64,
    pub state: &'r State,
    pub process: ProcessId,
}

impl Caller<'_> {
    fn value(&mut self) -> Value {
        self.drawn += 1;
        Value(self.values.map_or(self.drawn, |values| self.rng.below(values) as i64 + 1))
    }

    fn reads(&mut self) -> bool {
        self.rng.permille(self.reads)
    }
}

const KEY: Key = Key(0);

const fn object(
    model: &'static str,
    call: fn(&mut Caller<'_>) -> Call,
    apply: fn(&mut State, ProcessId, &Call, Option<&Reply>) -> Outcome,
) -> Object {
    Object { model: (model, None), call, apply, unique: false, known: false }
}

pub const OBJECTS: &[Object] = &[
    object("register", register_call, register),
    object("list", list_call, sequence),
    object("text", text_call, sequence),
    object("fifo-queue", queue_call, |state, _, call, _| queue(state, call, |_| 0)),
    object("stack", queue_call, |state, _, call, _| queue(state, call, |state| state.len() - 1)),
    object("priority-queue", queue_call, |state, _, call, _| queue(state, call, largest)),
    Object { unique: true, known: true, ..object("unordered-queue", queue_call, unordered_queue) },
    object("exact-set", set_call, |state, _, call, _| set(state, call, false)),
    object("exact-set", set_call, |state, _, call, _| set(state, call, true)),
    object("exact-counter", counter_call, |state, _, call, _| counter(state, call, false)),
    object("exact-counter", counter_call, |state, _, call, _| counter(state, call, true)),
    object("lock", lock_call, |state, process, call, seen| lock(state, process, call, seen, false)),
    Object {
        model: ("lock", Some("reentrant")),
        ..object("", reentrant_call, |state, process, call, seen| lock(state, process, call, seen, true))
    },
    object("guarded", guarded_call, guarded),
    Object {
        model: ("list-append", Some("strict-serializable")),
        unique: true,
        ..object("", |caller| txn_call(caller, true), |state, _, call, _| transaction(state, call, true))
    },
    Object {
        model: ("rw-register", Some("strict-serializable")),
        unique: true,
        ..object("", |caller| txn_call(caller, false), |state, _, call, _| transaction(state, call, false))
    },
];

fn read(value: Option<i64>) -> Outcome {
    Outcome::Ok(Reply::Read(value.map(Value)))
}

fn list(values: impl IntoIterator<Item = i64>) -> Outcome {
    Outcome::Ok(Reply::List(values.into_iter().map(Value).collect()))
}

fn register_call(caller: &mut Caller<'_>) -> Call {
    if caller.reads() {
        return Call::Read { key: KEY };
    }
    let new = caller.value();
    let expected =
        if caller.rng.permille(700) { caller.state.first().copied().map(Value) } else { Some(new) };
    if caller.rng.permille(500) {
        Call::Write { key: KEY, value: new }
    } else {
        Call::Cas { key: KEY, expected, new }
    }
}

fn register(state: &mut State, _: ProcessId, call: &Call, _: Option<&Reply>) -> Outcome {
    let found = state.first().copied();
    match call {
        Call::Cas { expected, .. } if expected.map(|value| value.0) != found => {
            return Outcome::Fail(FailReason::Mismatch { found: found.map(Value) });
        }
        Call::Write { value, .. } | Call::Cas { new: value, .. } => *state = vec![value.0],
        _ => return read(found),
    }
    Outcome::Ok(Reply::Done)
}

fn list_call(caller: &mut Caller<'_>) -> Call {
    match caller.reads() {
        true => Call::Elements { key: KEY },
        false => Call::Append { key: KEY, value: caller.value() },
    }
}

fn text_call(caller: &mut Caller<'_>) -> Call {
    let call = list_call(caller);
    match call {
        Call::Append { key, value } if caller.rng.permille(200) => Call::Write { key, value },
        call => call,
    }
}

fn sequence(state: &mut State, _: ProcessId, call: &Call, _: Option<&Reply>) -> Outcome {
    match call {
        Call::Append { value, .. } => state.push(value.0),
        Call::Write { value, .. } => *state = vec![value.0],
        _ => return list(state.iter().copied()),
    }
    Outcome::Ok(Reply::Done)
}

fn queue_call(caller: &mut Caller<'_>) -> Call {
    match caller.reads() {
        true if caller.rng.permille(50) => Call::Drain { key: KEY },
        true => Call::Dequeue { key: KEY },
        false => Call::Enqueue { key: KEY, value: caller.value() },
    }
}

fn largest(state: &State) -> usize {
    (0..state.len()).max_by_key(|at| state[*at]).unwrap_or(0)
}

/// `next` returns the place of the value that comes out next.
fn queue(state: &mut State, call: &Call, next: fn(&State) -> usize) -> Outcome {
    let take = |state: &mut State| (!state.is_empty()).then(|| state.remove(next(state)));
    match call {
        Call::Enqueue { value, .. } => {
            state.push(value.0);
            Outcome::Ok(Reply::Done)
        }
        Call::Drain { .. } => list(std::iter::from_fn(|| take(state))),
        _ => read(take(state)),
    }
}

fn unordered_queue(state: &mut State, _: ProcessId, call: &Call, seen: Option<&Reply>) -> Outcome {
    if let (Call::Drain { .. }, Some(Reply::List(seen))) = (call, seen) {
        let mut found: State = seen.iter().map(|value| value.0).collect();
        let mut held: State = state.clone();
        found.sort_unstable();
        held.sort_unstable();
        if found == held {
            state.clear();
            return Outcome::Ok(Reply::List(seen.clone()));
        }
    }
    let chosen = match seen {
        Some(Reply::Read(Some(value))) => state.iter().position(|other| *other == value.0),
        _ => None,
    };
    if let Some(at) = chosen {
        state.swap(at, 0);
    }
    queue(state, call, |_| 0)
}

fn set_call(caller: &mut Caller<'_>) -> Call {
    let value = caller.value();
    match caller.reads() {
        true if caller.rng.permille(300) => Call::Elements { key: KEY },
        true => Call::Contains { key: KEY, value },
        false if caller.rng.permille(400) => Call::Remove { key: KEY, value },
        false => Call::Add { key: KEY, value },
    }
}

/// `answers` is whether changes return if they changed anything.
fn set(state: &mut State, call: &Call, answers: bool) -> Outcome {
    let (Call::Add { value, .. } | Call::Remove { value, .. } | Call::Contains { value, .. }) = call else {
        return list(state.iter().copied());
    };
    let found = state.binary_search(&value.0);
    let changed = match (call, found) {
        (Call::Add { .. }, Err(at)) => {
            state.insert(at, value.0);
            true
        }
        (Call::Remove { .. }, Ok(at)) => {
            state.remove(at);
            true
        }
        (Call::Contains { .. }, found) => return Outcome::Ok(Reply::Is(found.is_ok())),
        _ => false,
    };
    Outcome::Ok(if answers { Reply::Is(changed) } else { Reply::Done })
}

fn counter_call(caller: &mut Caller<'_>) -> Call {
    if caller.reads() {
        return Call::Count { key: KEY };
    }
    // With one value all steps are equal, with two the counter goes in both directions.
    let by = match (caller.value(), caller.values) {
        (Value(by), Some(values)) if values % 2 == 0 => by - values as i64 / 2,
        (Value(by), _) => by,
    };
    Call::Increment { key: KEY, by }
}

/// `answers` is whether increments return the new value.
fn counter(state: &mut State, call: &Call, answers: bool) -> Outcome {
    let mut count = state.first().copied().unwrap_or(0);
    if let Call::Increment { by, .. } = call {
        count += by;
        *state = vec![count];
        if !answers {
            return Outcome::Ok(Reply::Done);
        }
    }
    Outcome::Ok(Reply::Count(count))
}

/// The process that holds the lock, or -1; the last token; and how often the lock must be released.
fn lock_state(state: &State) -> [i64; 3] {
    if let [holder, token, depth] = state[..] { [holder, token, depth] } else { [-1, 0, 0] }
}

fn lock_call(caller: &mut Caller<'_>) -> Call {
    match lock_state(caller.state)[0] == i64::from(caller.process.0) {
        true => Call::Release { key: KEY },
        false => Call::Acquire { key: KEY, lease_ms: None },
    }
}

fn reentrant_call(caller: &mut Caller<'_>) -> Call {
    match caller.reads() {
        true => Call::Acquire { key: KEY, lease_ms: None },
        false => lock_call(caller),
    }
}

fn lock(
    state: &mut State,
    process: ProcessId,
    call: &Call,
    seen: Option<&Reply>,
    reentrant: bool,
) -> Outcome {
    let [holder, last, depth] = lock_state(state);
    let own = i64::from(process.0);
    let again = holder == own && reentrant;
    let refused = Outcome::Fail(FailReason::NotHeld);
    if let Call::Acquire { .. } = call {
        if holder >= 0 && !again {
            return refused;
        }
        let token = match seen {
            Some(Reply::Held(Some(token))) if *token as i64 > last || again && *token as i64 == last => {
                *token as i64
            }
            _ => last + 1,
        };
        *state = vec![own, token, depth + 1];
        return Outcome::Ok(Reply::Held(Some(token as u64)));
    }
    if holder != own {
        return refused;
    }
    *state = if depth > 1 { vec![own, last, depth - 1] } else { vec![-1, last, 0] };
    Outcome::Ok(Reply::Done)
}

fn guarded_call(caller: &mut Caller<'_>) -> Call {
    if caller.reads() {
        return Call::Read { key: KEY };
    }
    let last = caller.state.get(1).copied().unwrap_or(1) as u64;
    let token = if caller.rng.permille(100) { last + 1 } else { last.saturating_sub(caller.rng.below(2)) };
    Call::Guarded { key: KEY, value: caller.value(), token }
}

/// The state is the value and the largest token.
fn guarded(state: &mut State, _: ProcessId, call: &Call, _: Option<&Reply>) -> Outcome {
    let Call::Guarded { value, token, .. } = call else { return read(state.first().copied()) };
    if state.get(1).is_some_and(|last| (*token as i64) < *last) {
        return Outcome::Fail(FailReason::NotHeld);
    }
    *state = vec![value.0, *token as i64];
    Outcome::Ok(Reply::Done)
}

/// Transactions on three objects: `lists` is whether they are lists, and not registers.
fn txn_call(caller: &mut Caller<'_>, lists: bool) -> Call {
    let mop = |_| {
        let key = Key(caller.rng.below(3));
        match (caller.reads(), lists) {
            (true, _) => Mop::Read { key },
            (false, true) => Mop::Append { key, value: caller.value() },
            (false, false) => Mop::Write { key, value: caller.value() },
        }
    };
    Call::Txn { mops: (0..2).map(mop).collect() }
}

/// The state consists of pairs of a key and a value, in the order of the writes.
fn transaction(state: &mut State, call: &Call, lists: bool) -> Outcome {
    let Call::Txn { mops } = call else { panic!("{call} is no transaction") };
    let held = |state: &State, key: &Key| -> Vec<Value> {
        let own = state.chunks(2).filter(|pair| pair[0] == key.0 as i64);
        own.map(|pair| Value(pair[1])).collect()
    };
    let one = |mop: &Mop| match mop {
        Mop::Read { key } if lists => MopResult::List(held(state, key)),
        Mop::Read { key } => MopResult::Value(held(state, key).last().copied()),
        Mop::Append { key, value } => {
            state.extend([key.0 as i64, value.0]);
            MopResult::Done
        }
        Mop::Write { key, value } => {
            *state = state.chunks(2).filter(|pair| pair[0] != key.0 as i64).flatten().copied().collect();
            state.extend([key.0 as i64, value.0]);
            MopResult::Done
        }
        other => panic!("{other:?} is not supported"),
    };
    Outcome::Ok(Reply::Txn(mops.iter().map(one).collect()))
}

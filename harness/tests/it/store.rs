//! The store behind the protocols behaves like the models of the checkers.

use checkers::objects::register::fenced::Guarded;
use checkers::objects::{counter::Counter, list::List, lock::Lock, queue::Queue, set::Set};
use checkers::{
    Ascent, Bank, Budget, Checker, Isolation, Linearizable, ListAppend, RwRegister, UniqueIds, Verdict, Watch,
};
use history::{Call, CallId, Event, History, Key, Mop, NodeId, ProcessId, Rng, Time, Value};
use protocols::Store;

/// One kind of object, with a generator of random operations and a checker.
struct Kind {
    name: &'static str,
    draw: fn(&mut Rng, i64) -> Call,
    checker: Box<dyn Checker>,
}

fn key(rng: &mut Rng) -> Key {
    Key(rng.below(2))
}

fn few(rng: &mut Rng) -> Value {
    Value(rng.below(3) as i64)
}

fn register(rng: &mut Rng, _: i64) -> Call {
    let key = key(rng);
    match rng.below(3) {
        0 => Call::Read { key },
        1 => Call::Write { key, value: few(rng) },
        _ => {
            let expected = if rng.coin(0.3) { None } else { Some(few(rng)) };
            Call::Cas { key, expected, new: few(rng) }
        }
    }
}

fn set(rng: &mut Rng, _: i64) -> Call {
    let key = key(rng);
    let value = few(rng);
    match rng.below(4) {
        0 => Call::Add { key, value },
        1 => Call::Remove { key, value },
        2 => Call::Contains { key, value },
        _ => Call::Elements { key },
    }
}

fn list(rng: &mut Rng, _: i64) -> Call {
    let key = key(rng);
    if rng.coin(0.5) { Call::Append { key, value: few(rng) } } else { Call::Elements { key } }
}

fn counter(rng: &mut Rng, _: i64) -> Call {
    let key = key(rng);
    if rng.coin(0.5) { Call::Increment { key, by: rng.below(7) as i64 - 3 } } else { Call::Count { key } }
}

fn queue(rng: &mut Rng, _: i64) -> Call {
    let key = key(rng);
    match rng.below(8) {
        0..4 => Call::Enqueue { key, value: few(rng) },
        4..7 => Call::Dequeue { key },
        _ => Call::Drain { key },
    }
}

fn lock(rng: &mut Rng, _: i64) -> Call {
    let key = key(rng);
    if rng.coin(0.5) { Call::Acquire { key, lease_ms: None } } else { Call::Release { key } }
}

fn guarded(rng: &mut Rng, _: i64) -> Call {
    let key = key(rng);
    match rng.coin(0.3) {
        true => Call::Read { key },
        false => Call::Guarded { key, value: few(rng), token: rng.below(6) },
    }
}

fn lists(rng: &mut Rng, turn: i64) -> Call {
    txn(rng, |key, part| Mop::Append { key, value: Value(turn * 10 + part) })
}

fn registers(rng: &mut Rng, turn: i64) -> Call {
    txn(rng, |key, part| Mop::Write { key, value: Value(turn * 10 + part) })
}

fn txn(rng: &mut Rng, change: impl Fn(Key, i64) -> Mop) -> Call {
    let parts = rng.between(0, 4) as i64;
    let mop = |part| {
        let key = key(rng);
        if rng.coin(0.5) { Mop::Read { key } } else { change(key, part) }
    };
    Call::Txn { mops: (0..parts).map(mop).collect() }
}

fn bank(rng: &mut Rng, _: i64) -> Call {
    let account = |rng: &mut Rng| Key(rng.below(9));
    match rng.coin(0.3) {
        true => Call::Balances,
        false => Call::Transfer { from: account(rng), to: account(rng), amount: rng.below(12) as i64 - 1 },
    }
}

fn ids(rng: &mut Rng, _: i64) -> Call {
    Call::NextId { key: key(rng) }
}

fn watch(rng: &mut Rng, turn: i64) -> Call {
    let key = key(rng);
    match rng.coin(0.5) {
        true => Call::Write { key, value: Value(turn) },
        false => Call::Watch { key, after: rng.below(turn.unsigned_abs() + 1) },
    }
}

/// Returns every kind of object that the store supports.
fn kinds() -> Vec<Kind> {
    fn kind(name: &'static str, draw: fn(&mut Rng, i64) -> Call, checker: impl Checker + 'static) -> Kind {
        Kind { name, draw, checker: Box::new(checker) }
    }
    let strict = Isolation::StrictSerializable;
    let account = |key| (Key(key), protocols::Bank::INITIAL_BALANCE);
    let accounts: Vec<(Key, i64)> = (0..protocols::Bank::ACCOUNTS).map(account).collect();
    let total = Some(accounts.iter().map(|(_, balance)| balance).sum());
    let accounts = Some(accounts.iter().map(|(key, _)| *key).collect());
    vec![
        kind("register", register, Linearizable::default()),
        kind("set", set, Linearizable::new(Set)),
        kind("list", list, Linearizable::new(List)),
        kind("counter", counter, Linearizable::new(Counter::default())),
        kind("queue", queue, Linearizable::new(Queue::FIFO)),
        kind("lock", lock, Linearizable::new(Lock)),
        kind("guarded", guarded, Linearizable::new(Guarded)),
        kind("transactions of lists", lists, ListAppend::new(strict)),
        kind("transactions of registers", registers, RwRegister::new(strict)),
        kind("bank", bank, Bank { total, accounts, overdraft: false }),
        kind("unique ids", ids, UniqueIds { ascent: Ascent::RealTime }),
        kind("watch", watch, Watch),
    ]
}

/// Executes random operations of several clients one after the other. The change in turn `forgotten` is
/// acknowledged but not stored.
fn program(kind: &Kind, seed: u64, forgotten: Option<i64>) -> History {
    let mut rng = Rng::new(seed);
    let mut store = Store::default();
    let mut history = History::new();
    for turn in 1..=40 {
        let call = (kind.draw)(&mut rng, turn);
        let process = ProcessId(rng.below(3) as u32);
        let before = store.clone();
        let outcome = store.apply(CallId { process, number: turn.unsigned_abs() }, &call, None);
        if forgotten == Some(turn) {
            store = before;
        }
        for event in [Event::Invoke { process, node: NodeId(1), call }, Event::Complete { process, outcome }]
        {
            history.push(Time(history.len() as u64), event).expect("it is well formed");
        }
    }
    history
}

#[test]
fn random_operations_match_the_models() {
    for kind in kinds() {
        for seed in 0..100 {
            let report = kind.checker.check(&program(&kind, seed, None), &Budget::default());
            assert_eq!(report.verdict, Verdict::Valid, "{} with seed {seed}: {report:#?}", kind.name);
        }
    }
}

#[test]
fn a_store_that_loses_one_change_is_detected() {
    // Losing a whole transfer keeps the total of the bank, and a lost change was never reported to a watcher.
    let blind = ["bank", "watch"];
    for kind in kinds().into_iter().filter(|kind| !blind.contains(&kind.name)) {
        let found = (0..100).filter(|seed| {
            let report = kind.checker.check(&program(&kind, *seed, Some(20)), &Budget::default());
            report.verdict == Verdict::Invalid
        });
        let found = found.take(5).count();
        assert!(found >= 5, "{}: found {found} times of 100", kind.name);
    }
}

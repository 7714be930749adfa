use super::*;
use history::{ProcessId, Time, UnknownReason};

/// A store, and clients that number their calls.
#[derive(Default)]
struct TestStore {
    store: Store,
    number: u64,
}

impl TestStore {
    fn by(&mut self, process: u32, call: Call) -> Outcome {
        self.number += 1;
        self.store.apply(CallId { process: ProcessId(process), number: self.number }, &call, None)
    }

    fn call(&mut self, call: Call) -> Outcome {
        self.by(0, call)
    }
}

const KEY: Key = Key(1);

fn done() -> Outcome {
    Outcome::Ok(Reply::Done)
}

#[test]
fn a_failed_compare_and_set_returns_the_value_and_changes_nothing() {
    let mut bench = TestStore::default();
    let cas = |expected, new| Call::Cas { key: KEY, expected, new: Value(new) };
    assert_eq!(bench.call(cas(None, 5)), done());
    let found = Some(Value(5));
    assert_eq!(bench.call(cas(None, 6)), Outcome::Fail(FailReason::Mismatch { found }));
    assert_eq!(
        bench.call(Call::Watch { key: KEY, after: 0 }),
        Outcome::Ok(Reply::Changes(vec![(1, Value(5))]))
    );
    assert_eq!(bench.call(cas(found, 6)), done());
    assert_eq!(bench.call(Call::Read { key: KEY }), Outcome::Ok(Reply::Read(Some(Value(6)))));
}

#[test]
fn a_transaction_is_executed_completely_or_not_at_all() {
    let mut bench = TestStore::default();
    let list = Key(2);
    let value = Value(7);
    let mops = vec![
        Mop::Read { key: list },
        Mop::Append { key: list, value },
        Mop::Read { key: list },
        Mop::Write { key: KEY, value },
        Mop::Read { key: KEY },
    ];
    let results = vec![
        MopResult::Value(None),
        MopResult::Done,
        MopResult::List(vec![value]),
        MopResult::Done,
        MopResult::Value(Some(value)),
    ];
    assert_eq!(bench.call(Call::Txn { mops }), Outcome::Ok(Reply::Txn(results)));
    let mops = vec![Mop::Append { key: list, value: Value(8) }, Mop::Poll];
    assert_eq!(bench.call(Call::Txn { mops }), Outcome::Fail(FailReason::Unserved));
    assert_eq!(bench.call(Call::Elements { key: list }), Outcome::Ok(Reply::List(vec![value])));
}

#[test]
fn only_the_holder_releases_a_lock_and_old_fencing_tokens_are_rejected() {
    let mut bench = TestStore::default();
    let acquire = Call::Acquire { key: KEY, lease_ms: None };
    let release = Call::Release { key: KEY };
    let write = |token| Call::Guarded { key: KEY, value: Value(token), token: token as u64 };
    let refused = Outcome::Fail(FailReason::NotHeld);
    assert_eq!(bench.by(1, acquire.clone()), Outcome::Ok(Reply::Held(Some(1))));
    assert_eq!(bench.by(2, acquire.clone()), refused);
    assert_eq!(bench.by(1, acquire.clone()), refused);
    assert_eq!(bench.by(2, release.clone()), refused);
    assert_eq!(bench.by(1, release.clone()), done());
    assert_eq!(bench.by(2, acquire), Outcome::Ok(Reply::Held(Some(2))));
    assert_eq!(bench.by(2, write(2)), done());
    assert_eq!(bench.by(1, write(1)), refused);
    assert_eq!(bench.call(Call::Read { key: KEY }), Outcome::Ok(Reply::Read(Some(Value(2)))));
}

#[test]
fn a_lock_can_be_acquired_again_when_its_lease_has_expired() {
    let acquire = Call::Acquire { key: KEY, lease_ms: Some(100) };
    let release = Call::Release { key: KEY };
    let held = |token| Outcome::Ok(Reply::Held(Some(token)));
    let refused = Outcome::Fail(FailReason::NotHeld);
    let mut bench = TestStore::default();
    for (term, millis, process, expected) in [
        (1, 5_000, 1, held(1)),
        (1, 5_099, 2, refused.clone()),
        (1, 5_099, 1, refused.clone()),
        (1, 5_100, 2, held(2)),
        // The clock of a new leader shows an unrelated time.
        (2, 90_000, 3, refused.clone()),
        (2, 90_099, 3, refused.clone()),
        (2, 90_100, 3, held(3)),
        (2, 90_200, 3, held(4)),
    ] {
        bench.store.advance_clock(Some(ClockReading { term, time: Time::from_millis(millis) }));
        assert_eq!(bench.by(process, acquire.clone()), expected, "{millis} of term {term}");
    }
    assert_eq!(bench.by(2, release.clone()), refused, "another client holds it now");
    bench.store.advance_clock(Some(ClockReading { term: 2, time: Time::from_millis(99_000) }));
    assert_eq!(bench.by(3, release), done(), "an expired lease lasts until another client requests the lock");
    assert_eq!(bench.by(1, Call::Acquire { key: KEY, lease_ms: Some(u64::MAX) }), held(5));
    assert_eq!(bench.by(2, Call::Acquire { key: KEY, lease_ms: None }), refused);
}

#[test]
fn a_bank_transfers_only_what_an_account_has() {
    let mut bench = TestStore::default();
    let transfer = |from, to, amount| Call::Transfer { from: Key(from), to: Key(to), amount };
    assert_eq!(bench.call(transfer(0, 1, 4)), done());
    assert_eq!(bench.call(transfer(2, 2, 3)), done());
    for (from, to, amount) in [(0, 1, 7), (0, 1, -1), (0, 8, 1), (9, 0, 1)] {
        assert!(bench.call(transfer(from, to, amount)).is_fail(), "{amount} from {from} to {to}");
    }
    let Outcome::Ok(Reply::Balances(all)) = bench.call(Call::Balances) else {
        panic!("balances are returned")
    };
    let balances: Vec<i64> = all.iter().map(|(_, balance)| balance.unwrap()).collect();
    assert_eq!(balances, [6, 14, 10, 10, 10, 10, 10, 10]);
}

#[test]
fn a_call_that_is_sent_twice_is_executed_once() {
    let mut store = Store::default();
    let call_id = |number| CallId { process: ProcessId(3), number };
    let call = Call::Increment { key: KEY, by: 2 };
    let two = Outcome::Ok(Reply::Count(2));
    assert_eq!(store.apply(call_id(5), &call, None), two);
    assert_eq!(store.apply(call_id(5), &call, None), two);
    assert_eq!(store.read(&Call::Count { key: KEY }), two);
    assert_eq!(store.apply(call_id(6), &call, None), Outcome::Ok(Reply::Count(4)));
    assert!(
        matches!(store.apply(call_id(5), &call, None), Outcome::Unknown(UnknownReason::Other(_))),
        "only the last outcome is stored"
    );
    assert_eq!(
        store.execute(call_id(6), &call),
        Outcome::Ok(Reply::Count(6)),
        "`execute` does not recognise retries"
    );
}

#[test]
fn a_failure_is_stored_like_any_other_outcome() {
    let mut store = Store::default();
    let call_id = |number| CallId { process: ProcessId(3), number };
    let cas = Call::Cas { key: KEY, expected: Some(Value(1)), new: Value(2) };
    let refused = Outcome::Fail(FailReason::Mismatch { found: None });
    assert_eq!(store.apply(call_id(1), &cas, None), refused);
    let other = CallId { process: ProcessId(4), number: 2 };
    assert_eq!(store.apply(other, &Call::Write { key: KEY, value: Value(1) }, None), done());
    assert_eq!(store.apply(call_id(1), &cas, None), refused, "a new call would succeed now");
}

#[test]
fn a_counter_does_not_overflow() {
    let mut bench = TestStore::default();
    assert!(bench.call(Call::Increment { key: KEY, by: i64::MAX }).is_ok());
    assert!(bench.call(Call::Increment { key: KEY, by: 1 }).is_fail());
    assert_eq!(bench.call(Call::Count { key: KEY }), Outcome::Ok(Reply::Count(i64::MAX)));
}

#[test]
fn a_watch_returns_all_changes_or_fails() {
    let mut bench = TestStore::default();
    let watch = |after| Call::Watch { key: KEY, after };
    let last = register::REMEMBERED as u64;
    for value in 1..=last {
        assert!(bench.call(Call::Write { key: KEY, value: Value(value as i64) }).is_ok());
    }
    assert!(bench.call(watch(0)).is_ok());
    assert!(bench.call(Call::Write { key: KEY, value: Value(7) }).is_ok());
    assert!(bench.call(watch(0)).is_fail(), "the first write is no longer stored");
    assert_eq!(bench.call(watch(last)), Outcome::Ok(Reply::Changes(vec![(last + 1, Value(7))])));
}

#[test]
fn no_object_hides_another_with_the_same_key() {
    let mut bench = TestStore::default();
    for call in [
        Call::Add { key: KEY, value: Value(1) },
        Call::Write { key: KEY, value: Value(2) },
        Call::Append { key: KEY, value: Value(3) },
        Call::Add { key: KEY, value: Value(4) },
    ] {
        assert!(bench.call(call).is_ok());
    }
    assert_eq!(
        bench.call(Call::Elements { key: KEY }),
        Outcome::Ok(Reply::List([3, 1, 4].map(Value).to_vec())),
        "the list, then the set"
    );
    let changes = |after| Call::Watch { key: KEY, after };
    let one = (1, Value(1));
    let two = (2, Value(2));
    let four = (3, Value(4));
    assert_eq!(bench.call(changes(0)), Outcome::Ok(Reply::Changes(vec![one, two, four])));
    assert_eq!(bench.call(changes(2)), Outcome::Ok(Reply::Changes(vec![four])));
}

/// Returns the outcome of the last call, without and with this bug.
fn both(bug: Bug, calls: &[Call]) -> [Outcome; 2] {
    [None, Some(bug)].map(|bug| {
        let mut bench = TestStore { store: Store::default().with_bug(bug), number: 0 };
        let outcomes: Vec<Outcome> = calls.iter().map(|call| bench.call(call.clone())).collect();
        outcomes.last().expect("there is at least one call").clone()
    })
}

#[test]
fn planted_bugs_of_changes_have_the_described_effect() {
    let ok = Outcome::Ok;
    let [write, append] = [1, 2].map(|kind| {
        move |value| match kind {
            1 => Mop::Write { key: KEY, value: Value(value) },
            _ => Mop::Append { key: KEY, value: Value(value) },
        }
    });
    let read = Call::Read { key: KEY };
    let txn = |mops: &[Mop]| Call::Txn { mops: mops.to_vec() };
    let value = |value| ok(Reply::Read(Some(Value(value))));
    let put = |value| Call::Write { key: KEY, value: Value(value) };
    let cas = Call::Cas { key: KEY, expected: Some(Value(1)), new: Value(3) };
    let found = Some(Value(2));
    assert_eq!(
        both(Bug::CasComparesOld, &[put(1), put(2), cas]),
        [Outcome::Fail(FailReason::Mismatch { found }), done()]
    );
    let same = [put(1), txn(&[write(1), write(2)]), read.clone()];
    assert_eq!(both(Bug::UnchangedEndsTransaction, &same), [value(2), value(1)]);
    assert_eq!(both(Bug::FirstWriteStays, &[txn(&[write(1), write(2)]), read]), [value(2), value(1)]);
    let own = [MopResult::List(vec![Value(5)]), MopResult::Value(None)];
    let own = own.map(|result| ok(Reply::Txn(vec![MopResult::Done, result])));
    assert_eq!(both(Bug::OwnAppendsUnseen, &[txn(&[append(5), Mop::Read { key: KEY }])]), own);
    let counts = [-3, -1].map(|by| Call::Increment { key: KEY, by });
    assert_eq!(both(Bug::CounterStopsAtZero, &counts), [-4, 0].map(|sum| ok(Reply::Count(sum))));
    let transfer = Call::Transfer { from: Key(0), to: Key(1), amount: Bank::INITIAL_BALANCE + 1 };
    let refusal = FailReason::Other("the balance is too low".to_owned());
    assert_eq!(both(Bug::Overdraws, &[transfer]), [Outcome::Fail(refusal), done()]);
    let ids = vec![Call::NextId { key: KEY }; NUMBERS as usize + 1];
    assert_eq!(both(Bug::IdsWrap, &ids), [value(NUMBERS + 1), value(1)]);
    let acquire = Call::Acquire { key: KEY, lease_ms: None };
    let release = Call::Release { key: KEY };
    let tokens = [2, 1].map(|token| ok(Reply::Held(Some(token))));
    assert_eq!(both(Bug::TokenGoesWithLock, &[acquire.clone(), release, acquire]), tokens);
    let in_memory = IN_MEMORY as i64;
    let queue = (0..in_memory + 2).map(|value| Call::Enqueue { key: KEY, value: Value(value) });
    let queue: Vec<Call> = queue.chain([Call::Dequeue { key: KEY }]).collect();
    assert_eq!(both(Bug::SpilledFirst, &queue), [value(0), value(in_memory)]);
}

#[test]
fn planted_bugs_of_reads_have_the_described_effect() {
    let list = |values: Vec<i64>| Outcome::Ok(Reply::List(values.into_iter().map(Value).collect()));
    let look = Call::Elements { key: KEY };
    let appended = [2, 1].map(|value| Call::Append { key: KEY, value: Value(value) });
    let appended: Vec<Call> = appended.into_iter().chain([look.clone()]).collect();
    assert_eq!(both(Bug::ListByCall, &appended), [list(vec![2, 1]), list(vec![1, 2])]);
    let added = |count| -> Vec<Call> {
        let adds = (0..count).map(|value| Call::Add { key: KEY, value: Value(value) });
        adds.chain([look.clone()]).collect()
    };
    let all = |range: std::ops::Range<i64>| list(range.collect());
    let page = PAGE as i64;
    assert_eq!(both(Bug::FirstPageOnly, &added(page + 44)), [all(0..page + 44), all(0..page)]);
    for (count, first) in [(15, 0), (16, 1), (19, 1), (20, 0), (32, 1)] {
        assert_eq!(both(Bug::GrowthHides, &added(count)), [all(0..count), all(first..count)], "{count}");
    }
    let rows = (0..130).map(|value| Call::Add { key: KEY, value: Value(value) });
    let rows: Vec<Call> = rows.chain([Call::Watch { key: KEY, after: 0 }]).collect();
    let [right, wrong] = both(Bug::StampsOfSignedBytes, &rows).map(|outcome| match outcome {
        Outcome::Ok(Reply::Changes(rows)) => rows,
        other => panic!("{other:?}"),
    });
    assert_eq!(right[..2], [(1, Value(0)), (2, Value(1))]);
    assert_eq!(wrong[..3], [(1, Value(128)), (2, Value(129)), (129, Value(0))], "128 comes before 1");
}

#[test]
fn planted_bugs_of_transfers_watches_and_leases_have_the_described_effect() {
    let transfer = Call::Transfer { from: Key(0), to: Key(0), amount: 4 };
    let balances = both(Bug::TransferToSelf, &[transfer, Call::Balances]).map(|outcome| match outcome {
        Outcome::Ok(Reply::Balances(all)) => all[0].1.unwrap(),
        other => panic!("{other:?}"),
    });
    assert_eq!(balances, [Bank::INITIAL_BALANCE, Bank::INITIAL_BALANCE + 4]);
    let writes = (0..=register::REMEMBERED as i64).map(|value| Call::Write { key: KEY, value: Value(value) });
    let calls: Vec<Call> = writes.chain([Call::Watch { key: KEY, after: 0 }]).collect();
    let [right, wrong] = both(Bug::WatchSkipsDropped, &calls);
    assert!(right.is_fail(), "the first write is no longer stored");
    let Outcome::Ok(Reply::Changes(changes)) = wrong else { panic!("{wrong:?}") };
    assert_eq!((changes.len(), changes[0]), (register::REMEMBERED, (2, Value(1))));
    let acquire = Call::Acquire { key: KEY, lease_ms: Some(500) };
    let second_holder = [None, Some(Bug::LeaseFromWholeSecond)].map(|bug| {
        let mut bench = TestStore { store: Store::default().with_bug(bug), number: 0 };
        let mut at = |millis, process| {
            let time = Time::from_millis(millis);
            bench.store.advance_clock(Some(ClockReading { term: 1, time }));
            bench.by(process, acquire.clone())
        };
        assert!(at(0, 1).is_ok() && at(1_300, 1).is_ok());
        at(1_600, 2).is_ok()
    });
    assert_eq!(second_holder, [false, true], "the lease ends at 1.8 s, and not at 1.5 s");
}

#[test]
fn planted_bugs_of_retries_have_the_described_effect() {
    let call_id = |process| CallId { process: ProcessId(process), number: 1 };
    let stores = |bug| [None, Some(bug)].map(|bug| Store::default().with_bug(bug));
    let counts = stores(Bug::RetryCacheFull).map(|mut store| {
        let mut increment =
            |process| store.apply(call_id(process), &Call::Increment { key: KEY, by: 1 }, None);
        for process in 0..=CACHED_CLIENTS as u32 {
            drop(increment(process));
        }
        increment(0)
    });
    let clients = CACHED_CLIENTS as i64 + 1;
    assert_eq!(counts, [1, clients + 1].map(|count| Outcome::Ok(Reply::Count(count))));
    let elements = stores(Bug::RetriedDequeueEmpty).map(|mut store| {
        store.apply(call_id(0), &Call::Enqueue { key: KEY, value: Value(7) }, None);
        let first = store.apply(call_id(1), &Call::Dequeue { key: KEY }, None);
        assert_eq!(first, Outcome::Ok(Reply::Read(Some(Value(7)))));
        store.apply(call_id(1), &Call::Dequeue { key: KEY }, None)
    });
    assert_eq!(elements, [Some(Value(7)), None].map(|value| Outcome::Ok(Reply::Read(value))));
}

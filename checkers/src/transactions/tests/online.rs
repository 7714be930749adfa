//! Violations reported while a history goes on, compared with the verdicts in the end.

use super::random::histories;
use super::txn::history;
use crate::testing::cases::cases;
use crate::testing::{events_of, txn_checker};
use crate::{Budget, Checker, Isolation, ListAppend, Verdict, online};
use history::{
    Call, Event, FailReason, History, Key, Mop, MopResult, NodeId, Outcome, ProcessId, Reply, Rng, Time,
    Value, text,
};

/// Returns the event after which this checker reports a violation, if it does.
fn reported_at(checker: &dyn Checker, history: &History) -> Option<usize> {
    let mut running = online(checker);
    history.entries().iter().enumerate().position(|(index, entry)| {
        running.observe(index, entry);
        running.violation(&Budget::default()).is_some()
    })
}

/// Checks that every history with a violation reported online is invalid in the end. Returns how many had
/// one, and how many were invalid.
fn agree(lists: bool, count: u64) -> (usize, usize) {
    let mut reported = 0;
    let mut invalid = 0;
    for seed in 0..count {
        let mut rng = Rng::new(seed);
        let txns = histories(&mut rng, lists);
        let history = history(&txns);
        let expect = Isolation::ALL[rng.below(Isolation::ALL.len() as u64) as usize];
        let checker = txn_checker(expect, lists);
        let at = reported_at(&*checker, &history);
        let report = checker.report(&history);
        invalid += usize::from(report.verdict == Verdict::Invalid);
        if let Some(at) = at {
            reported += 1;
            assert_eq!(
                report.verdict,
                Verdict::Invalid,
                "seed {seed}, {expect}, event {at}: {}: {txns:?}",
                report.summary
            );
        }
    }
    (reported, invalid)
}

#[test]
fn a_violation_reported_online_always_means_invalid_in_the_end() {
    for lists in [true, false] {
        let (reported, invalid) = agree(lists, cases(4_000).max(400));
        println!("lists: {lists}: {reported} reported, {invalid} invalid");
        assert!(reported as u64 > cases(4_000) / 40 && reported * 2 > invalid, "{reported} of {invalid}");
    }
}

/// Returns consecutive transactions, some of them aborted or of unknown outcome, with the transactions of
/// `violating` inserted after number `at`; and the number of events up to their end.
fn run(count: usize, at: usize, violating: &History) -> (History, usize) {
    let mut history = History::new();
    let mut held = vec![Vec::new(); 5];
    let mut end = 0;
    let mut time = 0;
    let mut push = |event| {
        time += 1;
        history.push(Time(time), event).unwrap();
        history.len()
    };
    let mut process = 0;
    for number in 0..count {
        let key = Key(100 + number as u64 % 5);
        let list: &mut Vec<Value> = &mut held[number % 5];
        let value = Value(number as i64 + 1);
        let call = Call::Txn { mops: vec![Mop::Read { key }, Mop::Append { key, value }] };
        push(Event::Invoke { process: ProcessId(process), node: NodeId(1), call });
        let outcome = match number % 7 {
            3 => Outcome::Fail(FailReason::Aborted),
            5 => Outcome::Unknown(history::UnknownReason::Timeout),
            _ => Outcome::Ok(Reply::Txn(vec![MopResult::List(list.clone()), MopResult::Done])),
        };
        if !outcome.is_fail() {
            list.push(value);
        }
        let unknown = outcome.is_unknown();
        push(Event::Complete { process: ProcessId(process), outcome });
        process += u32::from(unknown);
        if number == at {
            for event in events_of(violating) {
                end = push(event);
            }
        }
    }
    (history, end)
}

#[test]
fn a_violation_is_reported_as_soon_as_it_is_visible() {
    for (name, violating) in [
        ("G1a", "T1: ax1 [0,1]!; T2: rx1 [2,3]"),
        ("duplicate-elements", "T1: ax1 [0,1]; T2: rx1,1 [2,3]"),
        ("incompatible-order", "T1: ax1 [0,1]; T2: ax2 [2,3]; T3: rx1,2 [4,5]; T4: rx2,1 [6,7]"),
        ("internal", "T1: ax1 rx [0,1]"),
        ("G1b", "T1: ax1 ax2 [0,1]; T2: rx1 [2,3]"),
        ("G-single", "T1: ax1 ay1 [0,1]; T2: rx1 ry [2,3]"),
        ("G-single-realtime", "T1: ax1 [0,1]; T2: rx [2,3]"),
        ("garbage-read", "T1: rx7 [0,1]"),
    ] {
        let (history, end) = run(400, 200, &text::parse(violating).unwrap());
        let checker = ListAppend::default();
        let mut running = online(&checker);
        let mut violation = None;
        for (index, entry) in history.entries().iter().enumerate() {
            running.observe(index, entry);
            // Every hundredth event, as in a run, and right before and after the violation.
            let due = index % 100 == 0 || [end - 3, end - 1].contains(&index);
            violation =
                violation.or_else(|| Some((index, due.then(|| running.violation(&Budget::default()))??)));
        }
        let (index, why) = violation.unwrap_or_else(|| panic!("{name}: not reported"));
        assert_eq!(index, end - 1, "{name}: {why}");
        assert!(why.contains(name), "{name}: {why}");
        assert_eq!(running.finish(&Budget::default()).verdict, Verdict::Invalid, "{name}");
        assert_eq!(reported_at(&checker, &run(60, usize::MAX, &History::new()).0), None, "a valid run");
    }
}

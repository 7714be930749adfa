//! Compares verdicts with brute force, and with a table of named histories.

use super::Sequential;
use crate::objects::queue::Queue;
use crate::objects::register::Register;
use crate::testing::cases::cases;
use crate::testing::{is_accepted, shown};
use crate::{Budget, Checker, Object, Verdict};
use history::{
    Call, Event, History, Key, NodeId, Outcome, ProcessId, Reply, Rng, Time, UnknownReason, Value, text,
};
use std::collections::BTreeMap;

/// One operation for the brute-force checker: the key, the value written, the value read, and whether the
/// operation certainly took effect.
type OracleOp = (u64, Option<i64>, Option<Option<i64>>, bool);

/// Returns whether some order that keeps the order of each process explains these operations on registers or
/// on queues.
fn explains(processes: &mut [Vec<OracleOp>], state: &BTreeMap<u64, Vec<i64>>, queues: bool) -> bool {
    if processes.iter().flatten().all(|op| !op.3) {
        return true;
    }
    for at in 0..processes.len() {
        let Some(op) = processes[at].first().copied() else { continue };
        let (key, put, result, _) = op;
        let mut after = state.clone();
        let held = after.entry(key).or_default();
        let seen = held.first().copied();
        match put {
            Some(value) if queues => held.push(value),
            Some(value) => *held = vec![value],
            None if queues && seen.is_some() => drop(held.remove(0)),
            None => {}
        }
        if result.is_none_or(|result| result == seen) {
            processes[at].remove(0);
            if explains(processes, &after, queues) {
                return true;
            }
            processes[at].insert(0, op);
        }
    }
    false
}

fn call_of(op: OracleOp, queues: bool) -> (Call, Outcome) {
    let (key, put, result, certain) = op;
    let key = Key(key);
    let value = put.map(Value);
    let call = match (value, queues) {
        (Some(value), true) => Call::Enqueue { key, value },
        (Some(value), false) => Call::Write { key, value },
        (None, true) => Call::Dequeue { key },
        (None, false) => Call::Read { key },
    };
    let reply = result.map_or(Reply::Done, |result| Reply::Read(result.map(Value)));
    (call, if certain { Outcome::Ok(reply) } else { Outcome::Unknown(UnknownReason::Timeout) })
}

/// A history of these processes with their events in a random order.
fn history_of(processes: &[Vec<OracleOp>], queues: bool, rng: &mut Rng) -> History {
    let mut events: Vec<Vec<Event>> = Vec::new();
    for (at, ops) in processes.iter().enumerate() {
        let process = ProcessId(at as u32);
        let two = |op: &OracleOp| {
            let (call, outcome) = call_of(*op, queues);
            let invoke = Event::Invoke { process, node: NodeId(1), call };
            [Event::Complete { process, outcome }, invoke]
        };
        events.push(ops.iter().rev().flat_map(two).collect());
    }
    let mut history = History::new();
    while events.iter().any(|events| !events.is_empty()) {
        let at = rng.below(events.len() as u64) as usize;
        if let Some(event) = events[at].pop() {
            history.push(Time(history.len() as u64), event).unwrap();
        }
    }
    history
}

fn is_valid<O: Object + Clone>(object: O, history: &History) -> bool {
    is_accepted(&Sequential::new(object).report(history))
}

#[test]
fn verdicts_on_random_histories_agree_with_brute_force() {
    let mut rng = Rng::new(9);
    let mut yes = 0;
    let mut no = 0;
    let mut only = 0;
    for round in 0..cases(20_000) {
        let queues = round % 3 == 0;
        let keys = rng.between(1, 2);
        let mut fresh = 0;
        let mut op = |rng: &mut Rng, last: bool| {
            let certain = !(last && rng.below(4) == 0);
            let key = rng.below(keys);
            if rng.below(2) == 0 {
                fresh += 1;
                let value = if queues { fresh } else { rng.between(1, 2) as i64 };
                (key, Some(value), None, certain)
            } else {
                let seen = rng.below(3) as i64;
                let seen = Some((seen > 0).then_some(seen));
                (key, None, seen.filter(|_| certain), certain)
            }
        };
        let mut processes: Vec<Vec<OracleOp>> = (0..rng.between(2, 3))
            .map(|_| {
                let many = rng.between(1, 3);
                (0..many).map(|at| op(&mut rng, at + 1 == many)).collect()
            })
            .collect();
        let history = history_of(&processes, queues, &mut rng);
        let expected = explains(&mut processes, &BTreeMap::new(), queues);
        let found = match queues {
            true => is_valid(Queue::FIFO, &history),
            false => is_valid(Register::default(), &history),
        };
        assert_eq!(found, expected, "{}", shown(&history));
        *(if expected { &mut yes } else { &mut no }) += 1;
        let linearizable = match queues {
            true => crate::Linearizable::new(Queue::FIFO).report(&history),
            false => crate::Linearizable::default().report(&history),
        };
        only += u64::from(expected && linearizable.verdict == Verdict::Invalid);
        assert!(
            expected || linearizable.verdict == Verdict::Invalid,
            "linearizable, but not sequentially consistent: {}",
            shown(&history)
        );
    }
    let some = cases(20_000) / 40;
    assert!(
        yes > 4 * some && no > 4 * some && only > some,
        "valid {yes}, invalid {no}, sequentially consistent but not linearizable {only}"
    );
}

/// Of the histories L1 to L36 of the table, only these are not sequentially consistent.
#[test]
fn named_histories_have_the_expected_verdict() {
    let table = include_str!("../../testscripts/linearizable.txt");
    let mut checked = 0;
    for line in table.lines().filter(|line| line.starts_with('L')) {
        let fields: Vec<&str> = line.split(" | ").collect();
        let number: Option<u32> = fields[0][1..].parse().ok();
        let Some(number) = number.filter(|number| *number <= 36) else { continue };
        let initial = if fields[1] != "nil" { Some(Value(fields[1].parse().unwrap())) } else { None };
        let expected = ![4, 6, 15, 16, 18].contains(&number);
        assert_eq!(is_valid(Register { initial }, &text::parse(fields[2]).unwrap()), expected, "{line}");
        checked += 1;
    }
    assert_eq!(checked, 36);
}

/// Real time does not matter, but a write of an initial value cannot come after other operations.
#[test]
fn initial_values_precede_all_operations() {
    let is_valid = |read: &str| {
        let text = format!("p4294967295:w k0 0[0,1]; A:w k0 1[2,3]; {read}");
        is_valid(Register::default(), &text::parse(&text).unwrap())
    };
    assert!(is_valid("B:r k0 0[4,5]"));
    assert!(!is_valid("A:r k0 0[4,5]"));
}

/// Each register alone is sequentially consistent, but not both together.
#[test]
fn two_registers_are_checked_together() {
    let zero = Register { initial: Some(Value(0)) };
    assert!(is_valid(zero, &text::parse("A:wx1[0,1]; A:ry0[2,5]; B:wy1[3,4]; B:rx1[6,7]").unwrap()));
    let dekker = text::parse("A:wx1[0,3]; B:wy1[1,2]; A:ry0[4,5]; B:rx0[6,7]").unwrap();
    let report = Sequential::new(zero).report(&dekker);
    assert_eq!((report.verdict, report.anomalies.len()), (Verdict::Invalid, 1));
    assert_eq!(report.anomalies[0].key, None);
    assert!(report.anomalies[0].story.contains("all objects together"), "{}", report.anomalies[0].story);
}

#[test]
fn an_explanation_about_several_objects_names_that_of_each_operation() {
    let zero = Register { initial: Some(Value(0)) };
    let dekker = text::parse("A:wk0 1[0,3]; B:wk1 1[1,2]; A:rk1 0[4,5]; B:rk0 0[6,7]").unwrap();
    let report = Sequential::new(zero).report(&dekker);
    let story = &report.anomalies[0].story;
    for operation in ["write of 1 to k0", "write of 1 to k1", "read of 0 from k1", "read of 0 from k0"] {
        assert!(story.contains(operation), "{story}");
    }
}

#[test]
fn a_used_up_budget_is_reported() {
    let history = text::parse("A:w1[0,1]; B:rnil[2,3]").unwrap();
    let report =
        Sequential::<Register>::default().check(&history, &Budget::new(std::time::Duration::ZERO, 1 << 20));
    assert_eq!(report.verdict, Verdict::Unknown, "{}", report.summary);
    assert!(report.summary.contains("the time was up; a larger --time-budget"), "{}", report.summary);
}

/// Appends take effect in the opposite order of their invocations. Only a read at
/// the end shows that, so a search would try all other orders first.
#[test]
fn a_short_history_with_too_many_orders_for_a_search_is_decided() {
    let appends: String = ('A'..='L').zip(1..).map(|(client, at)| format!("{client}:appx{at}; ")).collect();
    let all: Vec<String> = (1..=12).rev().map(|value| value.to_string()).collect();
    let read = format!("M:rx{{{}}}", all.join(","));
    for (more, expected) in [("", Verdict::Valid), ("; M:rx{12}", Verdict::Invalid)] {
        let history = text::parse(&format!("{appends}{read}{more}")).unwrap();
        let budget = Budget::new(std::time::Duration::from_secs(600), 32 << 20);
        let report = Sequential::new(crate::objects::list::List).check(&history, &budget);
        assert_eq!(report.verdict, expected, "{report}");
    }
}

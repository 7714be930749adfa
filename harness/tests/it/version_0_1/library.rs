//! A program written against the libraries of version 0.1. It is kept as it was: what it uses must compile
//! and mean the same.

#![allow(deprecated)]

use checkers::models::{counter, lock::Lock, queue, register::Register, set};
use checkers::{
    Budget, Case, Checker, Counter, Flaw, Item, Linearizable, ListAppend, Meaning, Model, Object, Panel,
    Queue, Quick, Report, Set, SetFull, Verdict, catalog, judge, open,
};
use history::{
    Call, Chance, Damage, Doubt, Entry, Event, Fault, Got, History, Illness, Key, Mop, NodeId, Op, Outcome,
    ProcessId, Refusal, Reply, Time, Trouble, Value, Violation, text,
};

/// A register that only grows.
struct Largest;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Action {
    Write(i64),
    Read(i64),
}

impl Model for Largest {
    type State = i64;
    type Action = Action;

    fn initial(&self) -> i64 {
        0
    }

    fn step(&self, state: &i64, action: &Action) -> Option<i64> {
        match action {
            Action::Write(value) => Some(*state.max(value)),
            Action::Read(seen) => {
                if seen == state {
                    Some(*state)
                } else {
                    None
                }
            }
        }
    }

    fn observes(&self, action: &Action) -> bool {
        matches!(action, Action::Read(_))
    }
}

impl Object for Largest {
    fn meaning(&self, op: &Op<'_>) -> Meaning<Action> {
        match (op.call, op.outcome) {
            (Call::Read { .. }, Outcome::Ok(Reply::Read(Some(Value(value))))) if *value < 0 => {
                Meaning::Absurd(Flaw::new("negative read").say("It read ").say(value.to_string()).say("."))
            }
            (Call::Read { .. }, Outcome::Ok(Reply::Read(seen))) => {
                Meaning::Action(Action::Read(seen.map_or(0, |value| value.0)))
            }
            (Call::Read { .. }, _) | (_, Outcome::Fail(_)) => Meaning::Nothing,
            (Call::Write { value, .. }, _) => Meaning::Action(Action::Write(value.0)),
            _ => Meaning::Misfit,
        }
    }

    fn quick(&self, items: &[Item<Action>]) -> Quick {
        if items.is_empty() { Quick::Fine("no operations") } else { Quick::Unsure }
    }
}

fn verdict(checker: &dyn Checker, written: &str) -> Verdict {
    checker.check(&text::parse(written).expect("it is valid"), &Budget::default()).verdict
}

#[test]
fn an_object_of_the_user_is_checked() {
    let largest = Linearizable::new(Largest);
    assert_eq!(verdict(&largest, "A:w5[0,1]; B:w3[2,3]; C:r5[4,5]"), Verdict::Valid);
    assert_eq!(verdict(&largest, "A:w5[0,1]; B:w3[2,3]; C:r3[4,5]"), Verdict::Invalid);
    assert_eq!(verdict(&largest, "A:r-1"), Verdict::Invalid);
    assert_eq!(verdict(&largest, "A:enq1"), Verdict::Unknown);
}

#[test]
fn a_history_is_built_event_by_event() {
    let mut history = History::new();
    let process = ProcessId(0);
    let node = NodeId(1);
    let key = Key(0);
    let outcomes = [
        Outcome::Ok(Reply::Txn(vec![Got::Done, Got::Value(None), Got::List(vec![Value(1)])])),
        Outcome::Fail(Refusal::NotLeader { hint: Some(node) }),
        Outcome::Unknown(Doubt::Timeout),
    ];
    for (at, outcome) in outcomes.into_iter().enumerate() {
        let call = Call::Txn {
            mops: vec![Mop::Write { key, value: Value(at as i64) }, Mop::Read { key }, Mop::Read { key }],
        };
        history.push(Time(2 * at as u64), Event::Invoke { process, node, call }).unwrap();
        history.push(Time(2 * at as u64 + 1), Event::Complete { process, outcome }).unwrap();
    }
    let broken = Violation { property: "p".to_owned(), source: "s".to_owned(), story: "t".to_owned() };
    history.push(Time(9), Event::Violated(Box::new(broken))).unwrap();
    let entries: &[Entry] = history.entries();
    assert_eq!((entries.len(), history.ops().len()), (7, 3));
    let fault = Fault::Impair { links: Vec::new(), trouble: Trouble { loss: 200, ..Trouble::default() } };
    assert_eq!(fault.to_string(), format!("impair : {}", Trouble { loss: 200, ..Trouble::default() }));
    assert!(Illness::Full.is_failure() && Damage::Rot { file: None } != Damage::FlipBit { file: None });
    assert_eq!(Chance::new(7).split("purpose").bits(), Chance::new(7).split("purpose").bits());
}

#[test]
fn several_checkers_read_one_history_event_by_event() {
    let history = text::parse("A:addx1; A:addx2; B:rx{1}").unwrap();
    let checkers: [&dyn Checker; 2] = [&Set, &SetFull::default()];
    let reports: Vec<Report> = judge(&checkers, &history, &Budget::default());
    let mut panel = Panel::new(&checkers, 1 << 20);
    let mut cases: Vec<Box<dyn Case + '_>> = checkers.iter().map(|checker| open(*checker)).collect();
    for (index, entry) in history.entries().iter().enumerate() {
        panel.hear(index, entry.clone());
        for case in cases.iter_mut() {
            case.hear(index, entry);
        }
    }
    assert_eq!(cases[0].objection(&Budget::default()), None);
    assert_eq!(panel.close(&Budget::default()).0, reports);
    let closed: Vec<Report> = cases.into_iter().map(|case| case.close(&Budget::default())).collect();
    assert_eq!(closed, reports);
    assert_eq!(reports[0].verdict, Verdict::Invalid);
    assert!(reports[0].anomalies[0].circles.is_empty() && !reports[0].anomalies[0].svg(&history).is_empty());
}

#[test]
#[expect(
    clippy::default_constructed_unit_structs,
    reason = "programs for version 0.1 may create locks like this"
)]
fn models_are_found_by_name_and_by_path() {
    let lists = catalog::lookup("list-append").unwrap();
    let checker = lists.judge(Some("serializable"), true).unwrap();
    assert_eq!(verdict(&*checker, "A:[ax1]; B:[rx1]"), Verdict::Valid);
    assert_eq!(verdict(&ListAppend::default(), "A:[ax1]!; B:[rx1]"), Verdict::Invalid);
    assert_eq!(verdict(&Linearizable::new(Register::default()), "A:w1; B:r1"), Verdict::Valid);
    assert_eq!(verdict(&Linearizable::new(Lock::default()), "A:acq; B:acq"), Verdict::Invalid);
    assert_eq!(verdict(&Linearizable::new(queue::Queue::FIFO), "A:enq1; A:enq2; A:deq2"), Verdict::Invalid);
    assert_eq!(verdict(&Linearizable::new(counter::Counter::default()), "A:inc; B:count1"), Verdict::Valid);
    assert_eq!(verdict(&Linearizable::new(set::Set), "A:addx1; A:hasx1 no"), Verdict::Invalid);
    assert_eq!(verdict(&Counter, "A:inc; B:count5"), Verdict::Invalid);
    assert_eq!(verdict(&Queue { exactly_once: true }, "A:enq1; A:deq1; A:deq1"), Verdict::Invalid);
}

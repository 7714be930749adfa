use super::*;
use crate::check::scenario::{Course, Remark};
use checkers::{Anomaly, Verdict};
use history::{
    Call, Event, Evidence, Fault, History, Injection, Key, NodeId, Outcome, Phase, ProcessId, Reply, Time,
    Value,
};

/// Returns a complete history with these words: `write`, `read`, a `kill`, and a kill that is `skipped` or
/// has the evidence of a `lucky` power cut.
fn history(words: &str) -> History {
    let mut events = vec![Event::Phase(Phase::Main)];
    for word in words.split(' ') {
        let fault = Box::new(Fault::Kill { nodes: vec![NodeId(1)] });
        let (call, reply) = match word {
            "write" => (Call::Write { key: Key(1), value: Value(1) }, Reply::Done),
            "read" => (Call::Read { key: Key(1) }, Reply::Read(Some(Value(1)))),
            "skipped" => {
                let result = Box::new(Injection::Skipped("no leader".to_owned()));
                events.push(Event::Injected { fault, result });
                continue;
            }
            _ => {
                let text = if word == "lucky" { "3 changes reached the disk" } else { "" };
                let result = Box::new(Injection::Installed(Evidence::from(text.to_owned())));
                events.extend([Event::Inject(fault.clone()), Event::Injected { fault, result }]);
                continue;
            }
        };
        let process = ProcessId(0);
        events.push(Event::Invoke { process, node: NodeId(1), call });
        events.push(Event::Complete { process, outcome: Outcome::Ok(reply) });
    }
    events.extend([Event::Phase(Phase::Final), Event::Phase(Phase::Done)]);

    let mut history = History::new();
    for (event, time) in events.into_iter().zip(0..) {
        history.push(Time(time), event).unwrap();
    }
    history
}

fn of_kill(choice: Choice) -> Demands {
    Demands { faults: vec!["kill".to_owned()], choice, ..Demands::default() }
}

/// Returns the labels of the promises that follow that of the only checker, which has this `report`.
fn labels(words: &str, report: Report, demands: &Demands, course: Option<&Course>) -> Vec<&'static str> {
    let mut reports = vec![report];
    let promises = of_run(&history(words), &mut reports, demands, course);
    assert_eq!(promises.verdict(), Verdict::combine(reports.iter().map(|report| report.verdict)));
    promises.lines().into_iter().skip(1).map(|(label, _)| label).collect()
}

fn valid() -> Report {
    Report::valid("linearizable", "all keys")
}

fn invalid() -> Report {
    let name = "stale read".to_owned();
    let anomaly = Anomaly { name, key: None, story: String::new(), events: Vec::new(), circles: Vec::new() };
    Report::invalid("linearizable", "stale read", vec![anomaly])
}

#[test]
fn what_a_run_owes_for_a_fault_depends_on_who_chose_it() {
    for (choice, words, expected) in [
        (Choice::User, "write kill read", &["valid"][..]),
        (Choice::User, "write skipped kill read", &["valid"]),
        (Choice::User, "write read kill", &["not tested"]),
        (Choice::User, "write skipped read", &["not tested"]),
        (Choice::User, "write read", &["not tested"]),
        (Choice::Scenario, "write read kill", &["valid"]),
        (Choice::Scenario, "write lucky read", &["not tested"]),
        (Choice::Scenario, "write skipped read", &["not tested"]),
        (Choice::Suite, "write kill read", &["valid"]),
        (Choice::Suite, "write read", &["not tested", "left out"]),
        (Choice::Seed, "write read kill", &["left out"]),
        (Choice::Seed, "write read", &["left out"]),
    ] {
        assert_eq!(labels(words, valid(), &of_kill(choice), None), expected, "{choice:?}: {words}");
    }
}

#[test]
fn a_listed_fault_that_the_target_lacks_is_not_tested_and_any_other_is_left_out() {
    let mut demands = of_kill(Choice::User);
    demands.left_out.insert(history::FaultKind::Crash, "no FUSE".to_owned());
    assert_eq!(labels("write kill read", valid(), &demands, None), ["valid", "left out"]);
    demands.promised.unplanned_faults.insert("crash".to_owned(), "no FUSE".to_owned());
    assert_eq!(labels("write kill read", valid(), &demands, None), ["valid", "not tested"]);
}

#[test]
fn progress_has_one_standing_whether_or_not_a_stall_is_reported() {
    let mut demands = Demands::default();
    demands.promised.progress = true;
    assert_eq!(labels("write read", valid(), &demands, None), ["valid"]);
    assert_eq!(labels("write read", invalid(), &demands, None), ["not tested"]);
    assert_eq!(
        labels("write read", Report::unknown("deaths", "out of memory"), &demands, None),
        ["not tested"]
    );
    let stall = Report::unknown(crate::check::stalls::NAME, "writes are stuck");
    assert!(labels("write read", stall, &demands, None).is_empty());
}

#[test]
fn no_fault_has_held_in_a_run_with_a_violation() {
    assert_eq!(labels("write kill read", invalid(), &of_kill(Choice::User), None), ["not tested"]);
}

#[test]
fn each_step_of_a_scenario_has_its_own_standing() {
    let mut demands = Demands { choice: Choice::Scenario, ..Demands::default() };
    demands.promised.steps = [2, 3, 5, 6].map(|line| (line, "a step".to_owned())).into();
    let remark = |line| Remark { line, step: String::new(), what: String::new(), events: Vec::new() };
    let course =
        Course { steps: 4, taken: 2, violated: vec![remark(3)], stuck: Some(remark(5)), ..Course::default() };
    let expected = ["valid", "invalid", "not tested", "not tested"];
    assert_eq!(labels("write read", invalid(), &demands, Some(&course)), expected);
    assert_eq!(labels("write read", invalid(), &demands, None), ["not tested"; 4]);
}

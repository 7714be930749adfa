//! A run that ended early accuses nothing that a complete run would not.
//!
//! Each event is written before it has any effect. So whatever ends a run, its history is the beginning of a
//! complete one.

use crate::simulated::{TestOptions, each_seed, stress_test};
use crate::stale_read;
use crate::test_program::{json_file, run};
use crate::workloads::{checkable_workloads, run_on};
use checkers::{Budget, Checker, Verdict, check_all};
use history::{Call, CallId, Event, History, NodeId, Outcome, Phase, Rng, Time};
use protocols::Store;
use protocols::catalog::PROTOCOLS;
use std::collections::VecDeque;
use std::fs;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;
use workloads::{ServiceProfile, Settings, WORKLOADS, Workload, WorkloadInfo, simulate};

/// Calls `visit` with beginnings of a history that end in each of its phases; in the soak tier with all.
fn each_beginning(history: &History, mut visit: impl FnMut(&History)) {
    let phases = history.entries().chunk_by(|_, next| !matches!(next.event, Event::Phase(_)));
    let mut beginning = History::new();
    for phase in phases.filter(|phase| phase[0].event != Event::Phase(Phase::Done)) {
        // An odd step ends at invocations as well as at completions.
        let step = if tiers::is_soak() { 1 } else { (phase.len() / 8) | 1 };
        for (place, entry) in phase.iter().enumerate() {
            beginning.push(entry.time, entry.event.clone()).expect("it is part of a history");
            if place % step == 0 || place + 1 == phase.len() {
                visit(&beginning);
            }
        }
    }
}

fn checkers_of(workload: &Workload) -> Vec<&dyn Checker> {
    workload.checkers.iter().map(AsRef::as_ref).collect()
}

/// Returns the first accusation of any beginning of a history, which is checked at this level.
fn accusation(history: &History, entry: &WorkloadInfo, level: Option<&str>) -> Option<String> {
    let workload = entry.workload(&Settings::default(), level, Rng::new(0)).expect("it has this level");
    let mut found = None;
    each_beginning(history, |beginning| {
        let reports = check_all(&checkers_of(&workload), beginning, &Budget::default());
        let invalid = reports.iter().find(|report| report.verdict == Verdict::Invalid);
        let words =
            |report| format!("{} at {level:?}, after {} events: {report}", entry.name, beginning.len());
        found = found.take().or(invalid.map(words));
    });
    found
}

#[test]
fn no_workload_accuses_a_linearizable_store_at_any_level() {
    let settings = Settings { rate: Some(40.0), time_limit: Duration::from_secs(2), ..Settings::default() };
    for entry in WORKLOADS {
        let mut store = Store::default();
        let history = run_on(entry, settings, ServiceProfile::UNRELIABLE, 1, &mut |id, call, at| {
            store.apply(id, call, at)
        });
        for level in entry.levels() {
            assert_eq!(accusation(&history, entry, Some(level)), None);
        }
    }
}

#[test]
fn no_workload_accuses_a_protocol_under_faults() {
    // Protocols of consensus all give the histories of a linearizable store.
    let is_tried = |name| tiers::is_soak() || ["gossip", "two-phase", "three-phase", "abd"].contains(&name);
    let protocols = PROTOCOLS.iter().filter(|protocol| is_tried(protocol.name));
    let runs: Vec<_> =
        protocols.flat_map(|it| checkable_workloads(it).map(move |entry| (it, entry))).collect();
    assert!(runs.len() >= 6, "only {} pairs of protocol and workload", runs.len());

    each_seed(0..runs.len() as u64, |seed| {
        let (protocol, entry) = runs[seed as usize];
        let history =
            stress_test(protocol.name, seed).workload(entry.name).seconds(3).rate(40.0).simulated().history;
        let found = accusation(&history, entry, entry.strongest_level(protocol.guarantees));
        found.map_or(Ok(()), |found| Err(format!("{}: {found}", protocol.name)))
    });
}

/// Runs a workload on two replicas, each of which gets the changes of the other one after `lag`.
fn run_on_lagging_replicas(workload: &mut Workload, lag: Duration) -> History {
    type Replica = (Store, VecDeque<(Time, CallId, Call)>);
    let mut replicas: [Replica; 2] = Default::default();
    let mut serve = |now: Time, id: CallId, call: &Call| -> Outcome {
        let own = id.process.0 as usize % 2;
        if !call.is_read() {
            replicas[1 - own].1.push_back((now + lag, id, call.clone()));
        }

        let (store, changes) = &mut replicas[own];
        let due = changes.partition_point(|(due, ..)| *due <= now);
        for (_, id, change) in changes.drain(..due) {
            store.apply(id, &change, None);
        }
        store.apply(id, call, None)
    };
    simulate(workload, ServiceProfile::PERFECT, 2, &NodeId::all(2), &mut serve, Rng::new(1)).expect("it runs")
}

#[test]
fn replicas_that_lag_are_accused_only_if_they_never_catch_up() {
    let settings = Settings { rate: Some(20.0), time_limit: Duration::from_secs(2), ..Settings::default() };
    for (name, level) in [("set", None), ("set-full", Some("eventual")), ("counter", Some("eventual"))] {
        let entry = workloads::lookup(name).unwrap();
        for (lag, verdict) in [(8, Verdict::Valid), (1_000, Verdict::Invalid)] {
            let mut workload = entry.workload(&settings, level, Rng::new(1)).unwrap();
            let history = run_on_lagging_replicas(&mut workload, Duration::from_secs(lag));
            let reports = check_all(&checkers_of(&workload), &history, &Budget::default());
            assert_eq!(Verdict::combine(reports.iter().map(|it| it.verdict)), verdict, "{name}: {reports:?}");
            assert_eq!(accusation(&history, entry, level), None);

            let mut is_suspected = false;
            each_beginning(&history, |beginning| {
                is_suspected |=
                    workload.checkers.iter().any(|it| it.report(beginning).verdict == Verdict::Invalid);
            });
            assert!(is_suspected, "{name}: no beginning looks like a violation, so this test shows nothing");
        }
    }
}

/// Cuts the history of a run off in the middle of the line of this event, as a kill may.
pub fn cut_off(run: &Path, event: usize) {
    let file = run.join("history.jsonl");
    let text = fs::read_to_string(&file).expect("the run has a history");
    let length: usize = text.split_inclusive('\n').take(1 + event).map(str::len).sum();
    fs::write(file, &text[..length + 9]).expect("the run is ours");
}

#[test]
fn a_violation_before_the_end_remains_one() {
    let store = TempDir::new().unwrap();
    stale_read::record(store.path());
    let latest = store.path().join("latest");
    let verdict = json_file(&latest.join("verdict.json"));
    let named = verdict["exhibits"].as_array().unwrap().iter().map(|event| event["index"].as_u64().unwrap());
    cut_off(&latest, named.max().unwrap() as usize + 1);

    for options in [&[][..], &["--model", "register"]] {
        let checked = run(&[&["check", latest.to_str().unwrap()], options].concat(), store.path());
        checked.assert_out(1, &["stale read"]);
    }
}

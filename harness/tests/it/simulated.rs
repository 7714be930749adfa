//! Correct protocols are valid in the simulator, and the same seed repeats a run exactly.

use checkers::{Report, Verdict};
use history::{Event, Fault, Injection, Phase, Unsynced};
use parking_lot::Mutex;
use protocols::Bug;
use protocols::catalog::PROTOCOLS;
use runner::run::{Simulated, Test};
use runner::spec::{Faults, Input, Target};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// Returns a test of one minute of five simulated nodes, under every fault that their protocol documents to
/// tolerate, in quick succession.
pub fn stress_test(protocol: &str, seed: u64) -> Test {
    let test = Test::new(protocol).on(Target::sim()).nodes(5).seed(seed);
    test.nemesis("all").interval_ms(500).seconds(60)
}

/// Returns the faults that a protocol documents to tolerate, except damage to its data and this kind.
pub fn tolerated_except(protocol: &str, kind: &str) -> String {
    let mut faults = protocols::catalog::lookup(protocol).expect("it is a protocol").tolerates.to_vec();
    faults.retain(|fault| *fault != kind && !fault.starts_with("damage"));
    faults.join(",")
}

/// Short forms for the options that tests of protocols change.
pub trait TestOptions: Into<Test> {
    fn seconds(self, seconds: u64) -> Test {
        self.into().time_limit(Duration::from_secs(seconds))
    }

    fn rate(self, rate: f64) -> Test {
        self.into().with(|spec| spec.rate = rate)
    }

    fn interval_ms(self, interval: u64) -> Test {
        self.into().with(|spec| spec.nemesis_interval = Some(Duration::from_millis(interval)))
    }

    fn timeout_ms(self, timeout: u64) -> Test {
        self.into().with(|spec| spec.timeout = Some(Duration::from_millis(timeout)))
    }

    fn retry(self, retry: bool) -> Test {
        self.into().with(|spec| spec.retry = retry)
    }

    fn bug(self, bug: Option<Bug>) -> Test {
        self.into().with(|spec| spec.bug = bug.map(|bug| bug.name().to_owned()))
    }

    fn snapshot_every(self, entries: u64) -> Test {
        self.into().with(|spec| {
            let Target::Sim(options) = &mut spec.on else { panic!("the test is not simulated") };
            options.snapshot_every = Some(entries);
        })
    }

    /// Follows a plan. Each step is a time in milliseconds, and a fault in the notation of `--nemesis`.
    fn plan(self, steps: impl IntoIterator<Item = (u64, impl ToString)>) -> Test {
        let steps = steps.into_iter().map(|(millis, fault)| (format!("{millis}ms"), fault.to_string()));
        let text = serde_json::to_string(&steps.collect::<Vec<_>>()).expect("texts can be written");
        self.into().with(|spec| {
            spec.faults = Faults::Plan(Input::Text { file: "plan.json".into(), text });
            spec.nemesis_interval = None;
        })
    }

    /// Runs the test without files, and panics if the harness fails.
    fn simulated(self) -> Simulated {
        let result = self.into().simulate(&AtomicBool::new(false)).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(result.failure, None);
        result
    }
}

impl TestOptions for Test {}

/// Returns the reports of a run as an error, unless it is valid.
pub fn require_valid(result: &Simulated) -> Result<(), String> {
    match result.verdict {
        Verdict::Valid => Ok(()),
        verdict => Err(format!("{verdict}: {:#?}", result.reports)),
    }
}

/// Returns whether a report says whether the run has tested what was planned.
pub fn is_about_coverage(report: &Report) -> bool {
    ["coverage", "evidence"].contains(&report.checker.as_str())
}

/// Calls `work` for every seed, on all processors, and panics with all errors.
pub fn each_seed(seeds: impl Iterator<Item = u64> + Send, work: impl Fn(u64) -> Result<(), String> + Sync) {
    let seeds = Mutex::new(seeds);
    let errors = Mutex::new(Vec::new());
    let worker = || {
        while let Some(seed) = { seeds.lock().next() } {
            if let Err(error) = work(seed) {
                errors.lock().push(format!("seed {seed}: {error}"));
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(2, usize::from) {
            scope.spawn(worker);
        }
    });
    let errors = errors.into_inner();
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn the_same_seed_repeats_a_run_exactly() {
    let digests = Mutex::new(std::collections::BTreeSet::new());
    let seeds = tiers::scaled(2, 60);
    each_seed(1..=seeds, |seed| {
        let digest = || stress_test("raft", seed).seconds(tiers::scaled(8, 20)).simulated().history.digest();
        let first = digest().to_string();
        let second = digest().to_string();
        if first != second {
            return Err(format!("digest {first}, then {second}"));
        }
        digests.lock().insert(first);
        Ok(())
    });
    assert_eq!(digests.into_inner().len() as u64, seeds, "different seeds are different runs");
}

#[test]
fn correct_raft_is_valid_under_all_faults() {
    each_seed(tiers::scaled(6..=6, 1..=200), |seed| {
        // Rare and frequent faults find different bugs.
        let interval = if seed % 2 == 0 { 500 } else { 5_000 };
        let test = stress_test("raft", seed).interval_ms(interval).seconds(tiers::scaled(20, 60));
        // So do frequent snapshots, after which logs often lack the entries that other nodes need.
        let test = if seed % 3 == 0 { test.snapshot_every(4 + seed % 8) } else { test };
        require_valid(&test.simulated())
    });
}

/// Even sizes reveal quorums that are one too small, and a single node has no peers.
#[test]
fn correct_protocols_are_valid_in_clusters_of_every_size() {
    const SIZES: u64 = 7;
    let seeds = tiers::scaled(1, 4);
    let count = PROTOCOLS.len() as u64 * SIZES * seeds;
    each_seed(0..count, |number| {
        let protocol = PROTOCOLS[(number / (SIZES * seeds)) as usize].name;
        let nodes = (number / seeds % SIZES + 1) as u16;
        let seed = number % seeds + 1;
        let interval = if seed.is_multiple_of(2) { 500 } else { 2_000 };
        let (seconds, rate) = tiers::scaled((4, 30.0), (15, 200.0));
        let test = stress_test(protocol, seed).nodes(nodes).interval_ms(interval).seconds(seconds).rate(rate);
        let result = test.simulated();
        // In a small cluster the faults can delete the state of a majority, which stops Viewstamped
        // Replication for good.
        let can_stop = protocol == "viewstamped";
        // Some faults are impossible in small clusters, so their coverage is incomplete.
        let not_valid = result.reports.iter().filter(|report| match report.verdict {
            Verdict::Valid => false,
            Verdict::Invalid => true,
            Verdict::Unknown => !can_stop && !is_about_coverage(report),
        });
        let not_valid: Vec<&str> = not_valid.map(|report| report.summary.as_str()).collect();
        let entries = result.history.entries();
        let last = result.history.began(Phase::Final).ok_or("there was no final phase")?;
        let answered =
            result.history.ops().any(|op| op.outcome.is_ok() && entries[op.invoked].time >= last) || can_stop;
        match not_valid.is_empty() && answered {
            true => Ok(()),
            false => {
                Err(format!("{protocol}, {nodes} nodes, seed {seed}: answered: {answered}, {not_valid:?}"))
            }
        }
    });
}

/// Returns the checkers that find a violation in a run, and whether its history contains `text`.
fn run_and_search(seed: u64, nemesis: &str, text: &str) -> (Vec<String>, bool) {
    let test = stress_test("raft", seed).nemesis(nemesis);
    let result = test.simulated();
    let violated = result.reports.iter().filter(|report| report.verdict == Verdict::Invalid);
    let found = result.history.entries().iter().any(|entry| format!("{:?}", entry.event).contains(text));
    (violated.map(|report| report.checker.clone()).collect(), found)
}

#[test]
#[ignore = "soak: searches 40 seeds for a violation"]
fn soak_damaged_data_violates_raft_guarantees_and_detected_damage_is_no_crash() {
    let mut violations = 0;
    let mut refused = 0;
    for seed in 1..=40 {
        let kinds = "damage,partition,kill";
        let (violated, detected) = run_and_search(seed, kinds, "its log is damaged at record");
        assert!(
            !violated.contains(&"deaths".to_owned()),
            "seed {seed}: refusing a damaged log is not a crash"
        );
        violations += usize::from(!violated.is_empty());
        refused += usize::from(detected);
    }
    // One lost vote is enough for two leaders in one term. Raft does not guarantee to survive this: section
    // 3.8 requires that every server keeps its term, vote and log.
    println!(
        "of 40 runs with damaged data, {violations} violated a guarantee of Raft; in {refused} a node refused its log"
    );
    assert!(violations > 0 && refused > 20, "{violations} violations, {refused} refused");
}

#[test]
fn terminated_leaders_hand_over_and_nodes_recover_from_every_power_cut() {
    let mut orderly = 0;
    let mut torn = 0;
    let seeds = tiers::scaled(1, 30);
    for seed in 1..=seeds as u64 {
        let test = stress_test("raft", seed).nemesis("kill:terminate,crash:lost,crash:torn,partition");
        let result = test.clone().simulated();
        assert_eq!(result.verdict, Verdict::Valid, "seed {seed}: {:#?}", result.reports);
        if seed == 2 {
            let again = test.simulated();
            assert_eq!(again.history.entries(), result.history.entries());
        }
        for entry in result.history.entries() {
            let Event::Injected { fault, result } = &entry.event else { continue };
            let text = result.to_string();
            match (fault.as_ref(), result.as_ref()) {
                (Fault::Terminate { .. }, Injection::Installed(_)) => {
                    orderly += usize::from(text.contains("it finished its work and exited"));
                }
                (Fault::Crash { unsynced: Some(Unsynced::Lost), .. }, Injection::Installed(_)) => {
                    assert!(text.contains(" 0 torn, 0 unreadable"), "seed {seed}: {text}");
                }
                (Fault::Crash { unsynced: Some(Unsynced::Torn), .. }, Injection::Installed(_)) => {
                    torn += usize::from(!text.contains(" 0 torn"));
                }
                _ => {}
            }
        }
    }
    assert!(
        orderly > seeds * 10 / 3 && torn > seeds / 3,
        "{orderly} finished their work, {torn} power cuts tore something"
    );
}

#[test]
fn nodes_under_resource_pressure_stay_valid() {
    each_seed(1..=tiers::scaled(1, 20), |seed| {
        match run_and_search(seed, "pressure,partition", "it had to wait") {
            (violated, true) if violated.is_empty() => Ok(()),
            (violated, seen) => Err(format!("violations: {violated:?}; pressure took effect: {seen}")),
        }
    });
}

#[test]
#[ignore = "soak: simulates many transactions"]
fn soak_a_node_of_sharded_catches_up_by_snapshots_and_restarts_from_them() {
    // While n3 is down, each group applies more entries than its log keeps. Later n3 is needed for a quorum.
    let steps = [
        (200, "kill:n3"),
        (9_000, "repair:kill"),
        (10_500, "kill:n3"),
        (10_600, "repair:kill"),
        (11_000, "kill:n1"),
    ];
    let test = Test::new("sharded").on(Target::sim()).nodes(3).seed(1).workload("commit");
    let test = test.with(|spec| {
        spec.keys = Some(1000);
        spec.concurrency = Some("100".to_owned());
    });
    let result = test.rate(2000.0).seconds(13).plan(steps).simulated();
    assert_eq!(require_valid(&result), Ok(()));
    let entries = result.history.entries();
    let late = result.history.ops().filter(|op| {
        op.outcome.is_ok() && (12..13).contains(&entries[op.invoked].time.since(entries[0].time).as_secs())
    });
    assert!(late.count() > 100);
}

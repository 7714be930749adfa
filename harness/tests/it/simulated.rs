//! Correct protocols are valid in the simulator, and the same seed repeats a run exactly.

use checkers::Verdict;
use history::{Event, Fault, FaultKind, Injection, Phase, Unsynced};
use nemesis::{FaultSpec, FaultVariant};
use protocols::Compaction;
use protocols::catalog::PROTOCOLS;
use std::sync::Mutex;
use std::time::Duration;
use tribunal::trial::Trial;

/// Calls `work` for every seed, on all processors, and panics with all errors.
pub fn each_seed(seeds: impl Iterator<Item = u64> + Send, work: impl Fn(u64) -> Result<(), String> + Sync) {
    let seeds = Mutex::new(seeds);
    let errors = Mutex::new(Vec::new());
    let worker = || {
        while let Some(seed) = { seeds.lock().expect("no worker panics").next() } {
            if let Err(error) = work(seed) {
                errors.lock().expect("no worker panics").push(format!("seed {seed}: {error}"));
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(2, usize::from) {
            scope.spawn(worker);
        }
    });
    let errors = errors.into_inner().expect("no worker panics");
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn the_same_seed_repeats_a_run_exactly() {
    let digests = Mutex::new(std::collections::BTreeSet::new());
    let seeds = tiers::scaled(2, 60);
    each_seed(1..=seeds, |seed| {
        let trial = Trial { time: Duration::from_secs(tiers::scaled(8, 20)), ..Trial::new(seed) };
        let digest = || trial.run().map(|outcome| outcome.history.digest().to_string());
        let first = digest().map_err(|e| e.to_string())?;
        let second = digest().map_err(|e| e.to_string())?;
        if first != second {
            return Err(format!("digest {first}, then {second}"));
        }
        digests.lock().unwrap().insert(first);
        Ok(())
    });
    assert_eq!(digests.into_inner().unwrap().len() as u64, seeds, "different seeds are different runs");
}

#[test]
fn correct_raft_is_valid_under_all_faults() {
    each_seed(tiers::scaled(6..=6, 1..=200), |seed| {
        // Rare and frequent faults find different bugs.
        let interval = Duration::from_millis(if seed % 2 == 0 { 500 } else { 5_000 });
        // So do frequent snapshots, after which logs often lack the entries that other nodes need.
        let often = Compaction { every: 10, keep: seed % 8, chunk: 64 };
        let compaction = if seed % 3 == 0 { often } else { Compaction::default() };
        let time = Duration::from_secs(tiers::scaled(20, 60));
        let trial = Trial { interval, compaction, time, ..Trial::new(seed) };
        let outcome = trial.run().map_err(|error| error.to_string())?;
        let analysis = trial.check(&outcome).map_err(|error| error.to_string())?;
        match analysis.verdict {
            Verdict::Valid => Ok(()),
            verdict => Err(format!("{verdict}: {:#?}", analysis.reports)),
        }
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
        let interval = Duration::from_millis(if seed.is_multiple_of(2) { 500 } else { 2_000 });
        let (time, rate) = tiers::scaled((Duration::from_secs(4), 30.0), (Duration::from_secs(15), 200.0));
        let trial = Trial { nodes, interval, time, rate, ..Trial::of(protocol, seed) };
        let outcome = trial.run().map_err(|error| error.to_string())?;
        let analysis = trial.check(&outcome).map_err(|error| error.to_string())?;
        // In a small cluster the faults can delete the state of a majority, which stops Viewstamped
        // Replication for good.
        let can_stop = protocol == "viewstamped";
        // Some faults are impossible in small clusters, so their coverage is incomplete.
        let not_valid = analysis.reports.iter().filter(|report| match report.verdict {
            Verdict::Valid => false,
            Verdict::Invalid => true,
            Verdict::Unknown => !can_stop && report.checker != "coverage",
        });
        let not_valid: Vec<&str> = not_valid.map(|report| report.summary.as_str()).collect();
        let entries = outcome.history.entries();
        let last = outcome.history.began(Phase::Final).ok_or("there was no final phase")?;
        let answered = outcome.history.ops().any(|op| op.outcome.is_ok() && entries[op.invoked].time >= last)
            || can_stop;
        match not_valid.is_empty() && answered {
            true => Ok(()),
            false => {
                Err(format!("{protocol}, {nodes} nodes, seed {seed}: answered: {answered}, {not_valid:?}"))
            }
        }
    });
}

/// Returns the checkers that find a violation in a run, and whether its history contains `text`.
fn run_and_search(seed: u64, nemesis: &[FaultKind], text: &str) -> (Vec<String>, bool) {
    let trial = Trial { nemesis: nemesis.iter().copied().map(FaultSpec::from).collect(), ..Trial::new(seed) };
    let outcome = trial.run().expect("the simulator works");
    let analysis = trial.check(&outcome).expect("registers can be checked");
    let violated = analysis.reports.iter().filter(|report| report.verdict == Verdict::Invalid);
    let found = outcome.history.entries().iter().any(|entry| format!("{:?}", entry.event).contains(text));
    (violated.map(|report| report.checker.clone()).collect(), found)
}

#[test]
#[ignore = "soak: searches 40 seeds for a violation"]
fn soak_damaged_data_violates_raft_guarantees_and_detected_damage_is_no_crash() {
    let mut violations = 0;
    let mut refused = 0;
    for seed in 1..=40 {
        let kinds = [FaultKind::Damage, FaultKind::Partition, FaultKind::Kill];
        let (violated, detected) = run_and_search(seed, &kinds, "its log is damaged at record");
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
        let specs = [
            (FaultKind::Kill, FaultVariant::Terminate),
            (FaultKind::Crash, FaultVariant::Lost),
            (FaultKind::Crash, FaultVariant::Torn),
        ];
        let specs =
            specs.map(|(kind, variant)| FaultSpec { variant: Some(variant), ..FaultSpec::from(kind) });
        let nemesis = specs.into_iter().chain([FaultSpec::from(FaultKind::Partition)]).collect();
        let trial = Trial { nemesis, ..Trial::new(seed) };
        let outcome = trial.run().expect("the simulator works");
        let analysis = trial.check(&outcome).expect("registers can be checked");
        assert_eq!(analysis.verdict, Verdict::Valid, "seed {seed}: {:#?}", analysis.reports);
        if seed == 2 {
            let again = trial.run().expect("the simulator works");
            assert_eq!(again.history.entries(), outcome.history.entries());
        }
        for entry in outcome.history.entries() {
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
        match run_and_search(seed, &[FaultKind::Pressure, FaultKind::Partition], "it had to wait") {
            (violated, true) if violated.is_empty() => Ok(()),
            (violated, seen) => Err(format!("violations: {violated:?}; pressure took effect: {seen}")),
        }
    });
}

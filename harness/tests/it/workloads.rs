//! Every workload: its mix of operations, its final reads, and its verdict on correct clusters.

use crate::simulated::{TestOptions, each_seed, is_about_coverage, stress_test};
use checkers::{Budget, Verdict, check_all};
use history::ledger::{LogPage, Record, Step};
use history::{Call, CallId, CallKind, FailReason, History, NodeId, Op, Outcome, Phase, Rng};
use protocols::catalog::PROTOCOLS;
use protocols::{ClockReading, Store};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use workloads::{ServiceProfile, Settings, WORKLOADS, WorkloadInfo, simulate};

const NODES: u16 = 5;
/// Two clients per node, as by default.
const WORKERS: u32 = 2 * NODES as u32;

/// Runs a workload directly on the store, for this number of virtual seconds.
fn run(entry: &WorkloadInfo, behaviour: ServiceProfile, seconds: u64, seed: u64) -> History {
    let time_limit = Duration::from_secs(seconds);
    run_with(entry, Settings { rate: Some(200.0), time_limit, ..Settings::default() }, behaviour, seed)
}

fn run_with(entry: &WorkloadInfo, settings: Settings, behaviour: ServiceProfile, seed: u64) -> History {
    let mut store = Store::default();
    run_on(entry, settings, behaviour, seed, &mut |call_id, call, at| store.apply(call_id, call, at))
}

/// Runs a workload. `execute` executes the calls that a store supports.
pub fn run_on(
    entry: &WorkloadInfo,
    settings: Settings,
    behaviour: ServiceProfile,
    seed: u64,
    execute: &mut dyn FnMut(CallId, &Call, Option<ClockReading>) -> Outcome,
) -> History {
    let rng = Rng::new(seed);
    let workload = entry.workload(&settings, None, rng.split("workload"));
    let mut workload = workload.expect("its own settings fit");
    let mut ledger = Vec::new();
    let mut serve = |now, call_id, call: &Call| match call {
        // The store has neither leaders nor transaction records.
        Call::Leader => Outcome::Ok(history::Reply::Leader(Some((NodeId(1), 1)))),
        Call::Ledger { after } => {
            Outcome::Ok(history::Reply::Ledger(LogPage::of(NodeId(1), &ledger, *after)))
        }
        call => {
            let outcome = execute(call_id, call, ClockReading::of(call, 1, now));
            ledger.extend(records_of(call).into_iter().flatten());
            outcome
        }
    };
    let run =
        simulate(&mut workload, behaviour, WORKERS, &NodeId::all(NODES), &mut serve, rng.split("answers"));
    run.unwrap_or_else(|malformed| panic!("{}, seed {seed}: {malformed}", entry.name))
}

/// Returns the records of a transaction on a single node.
fn records_of(call: &Call) -> Option<[Record; 4]> {
    let Call::Txn { mops } = call else { return None };
    let txn = mops.iter().find_map(|mop| match mop {
        history::Mop::Write { value, .. } => Some(*value),
        _ => None,
    })?;
    let node = NodeId(1);
    let record = |step| Record { node, txn, attempt: 0, step, time: None };
    Some([Step::Began(vec![node]), Step::VotedYes, Step::Committed, Step::Applied].map(record))
}

fn ops_of(history: &History, phase: Phase) -> Vec<Op<'_>> {
    let finale = history.began(Phase::Final).expect("it has a finale");
    let is_final = |op: &Op<'_>| history.entries()[op.invoked].time > finale;
    history.ops().filter(|op| is_final(op) == (phase == Phase::Final)).collect()
}

/// Returns the percentage of each operation in the main phase.
fn shares(history: &History) -> BTreeMap<CallKind, usize> {
    let mut counts: BTreeMap<CallKind, usize> = BTreeMap::new();
    let ops = ops_of(history, Phase::Main);
    for op in ops.iter() {
        *counts.entry(op.call.kind()).or_default() += 1;
    }
    counts.values_mut().for_each(|count: &mut usize| *count = (*count * 200 / ops.len()).div_ceil(2));
    counts
}

#[test]
fn each_workload_has_the_documented_mix_of_operations() {
    use CallKind::*;
    for entry in WORKLOADS {
        let mix: &[(CallKind, usize)] = match entry.name {
            "register" => &[(Read, 40), (Write, 30), (Cas, 30)],
            "consensus" => &[(Read, 50), (Cas, 50)],
            "multi-register" | "append" | "rw" | "write-skew" | "long-fork" => &[(Txn, 100)],
            "atomic" => &[(Read, 50), (Write, 50)],
            "commit" => &[(Txn, 100)],
            "causal" => &[(Read, 67), (Write, 33)],
            "sessions" => &[(Read, 58), (Write, 42)],
            "bank" => &[(Transfer, 50), (Balances, 50)],
            "set" => &[(Add, 100)],
            "set-full" => &[(Add, 50), (Elements, 50)],
            "set-remove" => &[(Add, 40), (Remove, 20), (Elements, 40)],
            "list" => &[(Append, 50), (Elements, 50)],
            "counter" => &[(Increment, 50), (Count, 50)],
            "queue" => &[(Enqueue, 56), (Dequeue, 44)],
            "unique-ids" => &[(NextId, 100)],
            // Ten clients compete for four locks, and some hold theirs while they are stopped, so most
            // attempts fail. A client with a lock writes twice for each read or release.
            "lock" => &[(Acquire, 66), (Guarded, 16), (Read, 7), (Release, 10)],
            "watch" => &[(Write, 50), (Watch, 50)],
            "monotonic" => &[(Add, 100)],
            "election" => &[(Leader, 100)],
            other => panic!("the mix of {other} is missing here"),
        };
        let seen = shares(&run(entry, ServiceProfile::PERFECT, tiers::scaled(20, 60), 1));
        let near =
            |(kind, share): &(CallKind, usize)| seen.get(kind).is_some_and(|seen| seen.abs_diff(*share) <= 3);
        assert!(
            mix.iter().all(near) && mix.len() == seen.len(),
            "{}: {seen:?} instead of {mix:?}",
            entry.name
        );
        assert!(mix.iter().all(|(kind, _)| entry.calls.contains(kind)), "{}", entry.name);
    }
}

#[test]
fn each_workload_is_valid_on_the_store_and_reads_every_key_at_the_end() {
    for entry in WORKLOADS {
        for (seed, behaviour) in [
            (1, ServiceProfile::PERFECT),
            (2, ServiceProfile::UNRELIABLE),
            (3, ServiceProfile::SLOW),
            (4, ServiceProfile::UNRELIABLE),
        ] {
            let seconds = tiers::scaled(2, 20);
            let history = run(entry, behaviour, seconds, seed);
            let again = run(entry, behaviour, seconds, seed);
            assert_eq!(history.digest(), again.digest(), "{}, seed {seed}", entry.name);
            // Without faults, nothing shows whether a commit protocol blocks.
            let level = (entry.name == "commit").then_some("atomic");
            let workload = entry.workload(&Settings::default(), level, Rng::new(0)).expect("it fits");
            let checkers: Vec<_> = workload.checkers.iter().map(AsRef::as_ref).collect();
            let reports = check_all(&checkers, &history, &Budget::default());
            for report in &reports {
                assert_eq!(report.verdict, Verdict::Valid, "{}, seed {seed}: {report:#?}", entry.name);
            }
            // The final phase reads every key that was used, until it gets a reply.
            let keys = |phase| -> BTreeSet<_> {
                let ops = ops_of(&history, phase).into_iter();
                ops.filter(|op| phase == Phase::Main || op.outcome.is_ok())
                    .filter_map(|op| op.call.key())
                    .collect()
            };
            assert!(keys(Phase::Final).is_superset(&keys(Phase::Main)), "{}, seed {seed}", entry.name);
            let last = ops_of(&history, Phase::Final);
            assert!(last.iter().any(|op| op.outcome.is_ok()), "{}, seed {seed}", entry.name);
        }
    }
}

/// Returns how often a lock of a stopped client was acquired again, and how often an expired holder was
/// rejected.
fn count_expired_locks(history: &History) -> (usize, usize) {
    let mut holders = BTreeMap::new();
    let mut stopped = BTreeSet::new();
    let mut inherited = 0;
    let mut fenced = 0;
    for op in history.ops() {
        match (op.call, op.outcome) {
            (Call::Acquire { key, .. }, Outcome::Ok(_)) => {
                let before = holders.insert(*key, op.process);
                inherited += usize::from(before.is_some_and(|holder| stopped.contains(&holder)));
            }
            (Call::Release { key }, outcome) if !outcome.is_fail() => drop(holders.remove(key)),
            (Call::Guarded { .. }, Outcome::Fail(FailReason::NotHeld)) => fenced += 1,
            _ => {}
        }
        if op.outcome.is_unknown() {
            stopped.insert(op.process);
        }
    }
    (inherited, fenced)
}

#[test]
fn expired_locks_can_be_acquired_again_and_their_holders_are_rejected() {
    let lock = workloads::lookup("lock").expect("there are locks");
    let settings = |lease| Settings {
        rate: Some(200.0),
        time_limit: Duration::from_secs(60),
        lease: Some(Duration::from_millis(lease)),
        ..Settings::default()
    };
    for (lease, least) in [(500, 20), (2_000, 5)] {
        let (inherited, fenced) =
            count_expired_locks(&run_with(lock, settings(lease), ServiceProfile::UNRELIABLE, 1));
        println!("{lease} ms: {inherited} locks of stopped clients acquired, {fenced} holders rejected");
        assert!(inherited >= least && fenced >= least, "{lease} ms: {inherited}, {fenced}");
    }
    assert_eq!(
        count_expired_locks(&run_with(lock, settings(0), ServiceProfile::UNRELIABLE, 1)),
        (0, 0),
        "for good"
    );
}

#[test]
fn store_and_workload_agree_on_the_accounts_of_the_bank() {
    use protocols::Bank;
    assert_eq!(
        (workloads::bank::ACCOUNTS, workloads::bank::INITIAL),
        (Bank::ACCOUNTS, Bank::INITIAL_BALANCE)
    );
}

/// The number of short runs of each protocol and workload in the soak tier, unless `TRIBUNAL_SEEDS` is set.
const SEEDS: u64 = 4;
/// The same for Raft, which shares its store with other protocols.
const SEEDS_OF_RAFT: u64 = 8;

/// Short runs of every protocol with every workload that it supports, under all faults that it tolerates,
/// with and without retries. Set `TRIBUNAL_SEEDS=200`, `TRIBUNAL_PROTOCOL=abd` and `TRIBUNAL_WORKLOAD=atomic`
/// for a longer run of one combination.
#[test]
fn every_protocol_is_valid_with_every_supported_workload() {
    let variable = |name: &str| std::env::var(name).ok();
    let wanted = |what: &str, name: &str| variable(what).is_none_or(|wanted| wanted == name);
    let seeds = variable("TRIBUNAL_SEEDS").map(|seeds| seeds.parse().expect("TRIBUNAL_SEEDS is a number"));
    let mut runs = Vec::new();
    for protocol in PROTOCOLS.iter().filter(|protocol| wanted("TRIBUNAL_PROTOCOL", protocol.name)) {
        let usual = tiers::scaled(1, if protocol.name == "raft" { SEEDS_OF_RAFT } else { SEEDS });
        for workload in checkable_workloads(protocol).filter(|entry| wanted("TRIBUNAL_WORKLOAD", entry.name))
        {
            runs.extend((1..=seeds.unwrap_or(usual)).map(|seed| (protocol, workload, seed)));
        }
    }
    assert!(!runs.is_empty(), "nothing to run");
    each_seed(0..runs.len() as u64, |number| {
        let (protocol, workload, seed) = runs[number as usize];
        let what = format!("{} of {}, seed {seed}", workload.name, protocol.name);
        let test = stress_test(protocol.name, seed).workload(workload.name);
        let test = test.retry(protocol.detects_retries && number % 2 == 1);
        let test = test.seconds(tiers::scaled(2, 8)).rate(tiers::scaled(60.0, 200.0));
        let result = test.clone().simulated();
        if tiers::is_soak() && result.history.digest() != test.simulated().history.digest() {
            return Err(format!("{what}: two runs, two digests"));
        }
        let bad = result.reports.iter().find(|report| {
            // In so short a run, not every requested fault takes place.
            report.verdict != Verdict::Valid && !is_about_coverage(report)
        });
        match bad {
            None => Ok(()),
            Some(report) => Err(format!("{what}: {report:#?}")),
        }
    });
}

/// Returns the workloads that a protocol supports and that can check a guarantee which it documents.
pub fn checkable_workloads(
    protocol: &protocols::catalog::ProtocolInfo,
) -> impl Iterator<Item = &'static WorkloadInfo> {
    let serves = protocol.serves;
    let claims = protocol.guarantees;
    let served = move |entry: &&WorkloadInfo| entry.calls.iter().all(|call| serves.contains(call));
    WORKLOADS.iter().filter(served).filter(move |entry| entry.strongest_level(claims).is_some())
}

#[test]
fn every_protocol_can_be_checked_by_a_workload() {
    for protocol in PROTOCOLS {
        assert!(checkable_workloads(protocol).count() > 0, "no workload checks {}", protocol.name);
    }
}

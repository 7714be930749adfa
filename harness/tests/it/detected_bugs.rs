//! For each workload a bug that its checker finds, and whether other workloads find it too.

use crate::bugs::{test_for_bug, violations};
use crate::simulated::each_seed;
use crate::workloads::checkable_workloads;
use history::Rng;
use protocols::Bug;
use protocols::catalog::{self, lookup};
use runner::run::Test;
use std::time::Duration;
use workloads::{Settings, WORKLOADS};

/// A planted bug that the checkers of a workload find.
pub struct DetectedBug {
    /// The name of the workload.
    pub workload: &'static str,
    /// The bug, which is enabled in the first protocol that can have it.
    pub bug: Bug,
    /// The other workloads that find the bug, and the reason why there is none that only this workload finds;
    /// `None` if no other workload finds it.
    pub others: Option<(&'static [&'static str], &'static str)>,
}

/// A bug that is found neither by other workloads of the protocol nor by checks of invariants.
const fn only(workload: &'static str, bug: Bug) -> DetectedBug {
    DetectedBug { workload, bug, others: None }
}

/// A bug that other workloads find, too.
const fn shared(
    workload: &'static str,
    bug: Bug,
    others: &'static [&'static str],
    why: &'static str,
) -> DetectedBug {
    DetectedBug { workload, bug, others: Some((others, why)) }
}

/// For each workload, in the order of `WORKLOADS`, a bug that it finds. `docs/reference/workloads.md` lists
/// them.
pub const DETECTED_BUGS: &[DetectedBug] = &[
    only("register", Bug::CasComparesOld),
    shared(
        "atomic",
        Bug::StaleLocalReads,
        &["register"],
        "it sends fewer kinds of operations than `register` and has the same checker",
    ),
    shared(
        "consensus",
        Bug::StaleLocalReads,
        &["register"],
        "it sends fewer kinds of operations than `register` and has the same checker",
    ),
    only("multi-register", Bug::UnchangedEndsTransaction),
    only("append", Bug::OwnAppendsUnseen),
    only("rw", Bug::FirstWriteStays),
    shared(
        "write-skew",
        Bug::LocksOnlyWrites,
        &["rw"],
        "it sends some of the transactions of `rw` and has the same checker",
    ),
    shared(
        "long-fork",
        Bug::LocksOnlyWrites,
        &["rw"],
        "a long fork is one of the cycles that the checker of `rw` finds",
    ),
    shared(
        "causal",
        Bug::StaleLocalReads,
        &["atomic"],
        "registers that are linearizable one by one are also linearizable together, and `atomic` checks each",
    ),
    shared(
        "sessions",
        Bug::StaleLocalReads,
        &["atomic"],
        "a register that violates a session guarantee is not linearizable",
    ),
    only("commit", Bug::OwnVoteLate),
    only("bank", Bug::Overdraws),
    only("set", Bug::FirstPageOnly),
    only("set-full", Bug::GrowthHides),
    only("set-remove", Bug::RemoveByValue),
    only("list", Bug::ListByCall),
    only("counter", Bug::CounterStopsAtZero),
    only("queue", Bug::SpilledFirst),
    only("unique-ids", Bug::IdsWrap),
    only("lock", Bug::TokenGoesWithLock),
    only("watch", Bug::SnapshotForgetsChanges),
    only("monotonic", Bug::StampsOfSignedBytes),
    only("election", Bug::ClaimsBeforeElected),
];

/// The number of seeds within which a bug must be found.
const DETECTION_SEEDS: u64 = 5;
/// The duration of the runs in which other workloads must not find it.
const OTHERS_DURATION: Duration = Duration::from_secs(30);
/// The number of seeds in which other workloads must not find it: `TRIBUNAL_SEEDS`, or as many as it takes to
/// find a bug.
fn others_seeds() -> u64 {
    std::env::var("TRIBUNAL_SEEDS")
        .map_or(DETECTION_SEEDS, |seeds| seeds.parse().expect("TRIBUNAL_SEEDS is a number"))
}

impl DetectedBug {
    /// Returns all workloads that find the bug.
    pub fn workloads(&self) -> impl Iterator<Item = &'static str> {
        let others = self.others.into_iter().flat_map(|(others, _)| others.iter().copied());
        [self.workload].into_iter().chain(others)
    }

    fn protocol(&self) -> &'static catalog::ProtocolInfo {
        lookup(self.bug.protocols()[0]).expect("every bug has a protocol")
    }

    fn test(&self, workload: &'static str, seed: u64) -> Test {
        test_for_bug(self.bug, seed).workload(workload)
    }

    /// Returns the names of the workload's checkers.
    fn checker_names(&self) -> Vec<&'static str> {
        let entry = workloads::lookup(self.workload).expect("there is such a workload");
        let level = entry.strongest_level(self.protocol().guarantees);
        let workload = entry.workload(&Settings::default(), level, Rng::new(0));
        workload.expect("it can be had").checkers.iter().map(|checker| checker.name()).collect()
    }

    /// Checks that the workload finds the bug. If no other workload is expected to, only its own checkers may
    /// report a violation.
    fn is_found_by(&self, workload: &'static str) -> Result<(), String> {
        let what = format!("{} by {workload}", self.bug);
        let found = (1..=DETECTION_SEEDS).find_map(|seed| {
            let violations = violations(self.test(workload, seed));
            if !violations.is_empty() { Some((seed, violations)) } else { None }
        });
        let (seed, violations) = found.ok_or(format!("{what}: not found"))?;
        println!("{what}, seed {seed}: {violations:?}");
        let checker_names = self.checker_names();
        match violations
            .iter()
            .find(|(name, _)| self.others.is_none() && !checker_names.contains(&name.as_str()))
        {
            Some(other) => Err(format!("{what}, seed {seed}: {other:?} is by none of {checker_names:?}")),
            None => Ok(()),
        }
    }

    /// Checks that the workload does not find the bug.
    fn is_hidden_from(&self, workload: &'static str) -> Result<(), String> {
        for seed in 1..=others_seeds() {
            let violations = violations(self.test(workload, seed).time_limit(OTHERS_DURATION));
            if !violations.is_empty() {
                return Err(format!("{} by {workload}, seed {seed}: {violations:?}", self.bug));
            }
        }
        Ok(())
    }

    /// Returns the other workloads that can check this protocol.
    fn other_workloads(&self) -> impl Iterator<Item = &'static str> {
        checkable_workloads(self.protocol()).map(|entry| entry.name).filter(|name| *name != self.workload)
    }
}

#[test]
fn every_workload_has_a_bug_that_it_finds() {
    let workloads: Vec<&str> = WORKLOADS.iter().map(|entry| entry.name).collect();
    let found: Vec<&str> = DETECTED_BUGS.iter().map(|detected| detected.workload).collect();
    assert_eq!(found, workloads);
}

#[test]
#[ignore = "soak: searches several seeds for each bug"]
fn soak_each_bug_is_found_by_all_listed_workloads() {
    let pairs = DETECTED_BUGS
        .iter()
        .flat_map(|detected| detected.workloads().map(move |workload| (detected, workload)));
    let pairs: Vec<(&DetectedBug, &str)> = pairs.collect();
    each_seed(0..pairs.len() as u64, |number| {
        let (detected, workload) = pairs[number as usize];
        detected.is_found_by(workload)
    });
}

#[test]
#[ignore = "soak: runs every workload against each bug"]
fn soak_no_other_workload_finds_a_bug_listed_for_one() {
    let only = DETECTED_BUGS.iter().filter(|detected| detected.others.is_none());
    let pairs =
        only.flat_map(|detected| detected.other_workloads().map(move |workload| (detected, workload)));
    let pairs: Vec<(&DetectedBug, &str)> = pairs.collect();
    each_seed(0..pairs.len() as u64, |number| {
        let (detected, workload) = pairs[number as usize];
        detected.is_hidden_from(workload)
    });
}

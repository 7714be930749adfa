//! For each planted bug one short run that shows it. `tests/seeds/bugs.tsv` lists these runs, and
//! `just renew` searches for them.

use crate::bugs::{VISIBLE_TO_CLIENTS, first_violation, test_for_bug_in};
use crate::detected_bugs::DETECTED_BUGS;
use crate::simulated::{TestOptions, each_seed};
use parking_lot::Mutex;
use protocols::Bug;
use std::collections::BTreeMap;
use std::fmt;

const STORED: &str = include_str!("../seeds/bugs.tsv");
const HEADER: &str = "bug\tprotocol\tworkload\tseed\tseconds\tviolation\n";

/// The durations that are tried, in seconds, each with its number of seeds. Short runs keep the default tier
/// quick.
const ATTEMPTS: [(u64, u64); 6] = [(1, 10), (2, 60), (4, 150), (8, 150), (20, 100), (60, 100)];

/// A bug, and where it is to be found.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Hunt {
    bug: Bug,
    protocol: &'static str,
    workload: &'static str,
}

impl fmt::Display for Hunt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\t{}\t{}", self.bug, self.protocol, self.workload)
    }
}

/// Returns the workload with which a bug is searched for unless another one is named.
fn usual_workload(bug: Bug, protocol: &'static str) -> &'static str {
    let workload = match test_for_bug_in(bug, protocol, 1).spec.workload {
        Some(name) => workloads::lookup(&name).ok(),
        None => {
            protocols::catalog::lookup(protocol).and_then(|info| workloads::default_workload(info.serves))
        }
    };
    workload.expect("the protocol has this workload").name
}

impl Hunt {
    /// Returns every bug in each of its protocols, and with each further workload that is known to find it.
    fn all() -> Vec<Hunt> {
        let usual = |bug, protocol| Hunt { bug, protocol, workload: usual_workload(bug, protocol) };
        let with = |bug: Bug, workload| Hunt { bug, protocol: bug.protocols()[0], workload };
        let mut hunts = Vec::new();
        for &bug in Bug::ALL {
            hunts.extend(bug.protocols().iter().map(|protocol| usual(bug, protocol)));
        }
        for &(bug, workloads) in VISIBLE_TO_CLIENTS {
            hunts.extend(workloads.iter().map(|workload| with(bug, workload)));
        }
        for detected in DETECTED_BUGS {
            hunts.extend(detected.workloads().map(|workload| with(detected.bug, workload)));
        }
        hunts.sort();
        hunts.dedup();
        hunts
    }

    /// Returns the line of the file for this run; `None` if the run has no violation.
    fn line(self, seed: u64, seconds: u64) -> Option<String> {
        let test = test_for_bug_in(self.bug, self.protocol, seed).workload(self.workload).seconds(seconds);
        first_violation(test).map(|violation| format!("{self}\t{seed}\t{seconds}\t{violation}"))
    }

    /// Returns the line of the file for this hunt.
    fn stored(self) -> Option<&'static str> {
        let prefix = format!("{self}\t");
        STORED.lines().find(|line| line.starts_with(&prefix))
    }

    /// Repeats the stored run. Returns its line if it has a violation.
    fn repeat(self) -> Option<String> {
        let mut numbers = self.stored()?.split('\t').skip(3).map(str::parse);
        self.line(numbers.next()?.ok()?, numbers.next()?.ok()?)
    }

    fn search(self) -> Option<String> {
        ATTEMPTS
            .into_iter()
            .find_map(|(seconds, seeds)| (1..=seeds).find_map(|seed| self.line(seed, seconds)))
    }
}

#[test]
fn every_bug_is_found_with_its_stored_seed() {
    let hunts = Hunt::all();
    each_seed(0..hunts.len() as u64, |number| {
        let hunt = hunts[number as usize];
        match (hunt.repeat(), hunt.stored()) {
            (Some(line), Some(stored)) if line == stored => Ok(()),
            (line, stored) => Err(format!(
                "{hunt}: {line:?} instead of {stored:?}; if runs were meant to change, run `just renew`"
            )),
        }
    });
    assert_eq!(STORED.lines().count(), 1 + hunts.len(), "the file has further lines: run `just renew`");
}

#[test]
#[ignore = "soak: searches for a seed for each bug that its stored seed does not show"]
fn soak_the_stored_seeds_need_no_renewal() {
    let hunts = Hunt::all();
    let lines = Mutex::new(BTreeMap::new());
    each_seed(0..hunts.len() as u64, |number| {
        let hunt = hunts[number as usize];
        let line = hunt.repeat().or_else(|| hunt.search()).ok_or(format!("{hunt} was not found"))?;
        lines.lock().insert(number, line + "\n");
        Ok(())
    });
    let lines: String = lines.into_inner().into_values().collect();
    crate::golden::compare("seeds/bugs.tsv", &format!("{HEADER}{lines}"));
}

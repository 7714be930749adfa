//! For each planted bug one short run that shows it. `tests/seeds/bugs.tsv` lists these runs, and
//! `just renew` searches for them.

use crate::bugs::{VISIBLE_TO_CLIENTS, first_violation, test_for_bug_in};
use crate::detected_bugs::DETECTED_BUGS;
use crate::simulated::each_seed;
use protocols::Bug;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Mutex;
use std::time::Duration;
use tribunal::trial::Trial;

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

impl Hunt {
    /// Returns every bug in each of its protocols, and with each further workload that is known to find it.
    fn all() -> Vec<Hunt> {
        let usual =
            |bug, protocol| Hunt { bug, protocol, workload: test_for_bug_in(bug, protocol, 1).workload };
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
        let workload = self.workload;
        let time = Duration::from_secs(seconds);
        let trial = Trial { workload, time, ..test_for_bug_in(self.bug, self.protocol, seed) };
        first_violation(&trial).map(|violation| format!("{self}\t{seed}\t{seconds}\t{violation}"))
    }

    /// Repeats the stored run, which must have the stored violation.
    fn repeat(self) -> Result<(), String> {
        let prefix = format!("{self}\t");
        let stored = STORED.lines().find(|line| line.starts_with(&prefix));
        let stored = stored.ok_or(format!("{self} has no stored seed: run `just renew`"))?;
        let number =
            |at| stored.split('\t').nth(at).and_then(|field| field.parse().ok()).expect("it is a number");
        match self.line(number(3), number(4)) {
            Some(line) if line == stored => Ok(()),
            other => Err(format!(
                "{other:?} instead of {stored:?}; if runs were meant to change, run `just renew`"
            )),
        }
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
    each_seed(0..hunts.len() as u64, |number| hunts[number as usize].repeat());
    assert_eq!(STORED.lines().count(), 1 + hunts.len(), "the file has further lines: run `just renew`");
}

#[test]
#[ignore = "soak: searches for a seed for each bug"]
fn soak_the_stored_seeds_are_the_first_ones_that_a_search_finds() {
    let hunts = Hunt::all();
    let lines = Mutex::new(BTreeMap::new());
    each_seed(0..hunts.len() as u64, |number| {
        let hunt = hunts[number as usize];
        let line = hunt.search().ok_or(format!("{hunt} was not found"))?;
        lines.lock().unwrap().insert(number, line + "\n");
        Ok(())
    });
    let lines: String = lines.into_inner().unwrap().into_values().collect();
    crate::golden::compare("seeds/bugs.tsv", &format!("{HEADER}{lines}"));
}

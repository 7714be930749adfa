//! Reads and normalises the options of `tribunal test` that a comparison records in `compare.json`.

use crate::spec::command::has_option;
use crate::spec::syntax::Syntax;
use crate::spec::{STORE, Target, TestSpec, command, passwords, programs};
use crate::stored;
use std::path::PathBuf;

/// The options that choose faults.
const FAULT_OPTIONS: [&str; 4] = ["--nemesis", "--nemesis-file", "--plan", "--swarm"];

/// Returns whether the options choose faults.
pub fn choose_faults(options: &[String]) -> bool {
    FAULT_OPTIONS.iter().any(|flag| has_option(options, flag))
}

/// Returns the target of a comparison of these systems whose options name none.
pub fn default_target(systems: &[String]) -> Target {
    let simulated = systems.iter().all(|name| programs::is_simulated(name.split(':').next().unwrap_or(name)));
    if simulated { Target::sim() } else { Target::Auto }
}

/// Returns the options of a comparison of these systems in one spelling, so that options with the same
/// meaning are equal: ordered, without defaults and passwords, and with the faults and the target.
/// The workload and the consistency model are left out, because each system
/// can have its own. The environment is recorded separately. `None` if this version does not support an
/// option.
pub fn in_one_spelling(options: &[String], systems: &[String], syntax: &dyn Syntax) -> Option<Vec<String>> {
    // Parse the options as a test, and print that test again. `raft` is only a placeholder for the system.
    let mut words = vec!["test", "raft"];
    if !has_option(options, "--on") {
        words.extend(["--on", default_target(systems).name()]);
    }
    if !choose_faults(options) {
        words.extend(stored::faults_of_comparison());
    }
    let words: Vec<String> =
        words.into_iter().map(str::to_owned).chain(passwords::replace(options)).collect();

    let spec = syntax.parse(&words).ok()?;
    let spec = TestSpec {
        workload: None,
        expect: None,
        environment: None,
        // The first seed of a comparison is 1 by default.
        seed: spec.seed.filter(|seed| *seed != 1),
        store: PathBuf::from(STORE),
        ..spec
    };

    // Without `test` and the system.
    Some(passwords::hide(&command::words(&spec)[2..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::syntax::CommandLine;

    #[test]
    fn options_with_the_same_meaning_are_equal() {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let spelled =
            |options: &str, systems: &str| in_one_spelling(&words(options), &words(systems), &CommandLine);
        let recorded = "--on sim --workload register --nemesis partition,kill,pause,packets";
        for (one, other, systems) in [
            ("", recorded, "raft zab"),
            ("", "--on auto --nemesis partition,kill,pause,packets", "raft etcd"),
            ("--time-limit 60s --rate=50 --seed 1", "--rate 50 --time-limit=1m", "raft"),
            ("--client-option password=…", "--client-option=password=open", "postgres"),
        ] {
            assert!(spelled(one, systems).is_some(), "{one}");
            assert_eq!(spelled(one, systems), spelled(other, systems));
        }
        for other in ["--nemesis kill", "--on local", "--rate 50", "--seed 2", "--swarm"] {
            assert_ne!(spelled(other, "raft"), spelled("", "raft"), "{other}");
        }
        assert_eq!(spelled("--unheard-of 1", "raft"), None);
    }
}

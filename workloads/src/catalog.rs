//! The catalogue of workloads. To add one, add its line to [`WORKLOADS`].

use crate::{Edge, Generator, Settings, Workload};
use checkers::Checker;
use history::{CallKind, Rng};

/// The description of a workload that `tribunal test --workload` offers. [`WorkloadInfo::workload`] creates
/// the workload for a run.
pub struct WorkloadInfo {
    /// The name of the workload on the command line.
    pub name: &'static str,
    /// What the workload does, in a few words, for `tribunal list workloads`.
    pub about: &'static str,
    /// The kinds of calls that the workload makes. A system must support all of them.
    pub calls: &'static [CallKind],
    /// The edge cases that the workload generates, ascending. On some systems it leaves out the cases that
    /// the system's clients may not support ([`Settings::all_edges`]).
    pub edges: &'static [Edge],
    /// The settings that the workload supports.
    pub(crate) options: SupportedSettings,
    /// Returns the consistency levels that a history can be checked against, the strongest first.
    pub(crate) levels: fn() -> Vec<&'static str>,
    /// Creates the generator of the main phase for a consistency level.
    pub(crate) main: fn(&Settings, &str, &Rng) -> Box<dyn Generator>,
    /// Creates the generator of the final phase for a consistency level.
    pub(crate) finale: fn(&str) -> Box<dyn Generator>,
    /// Creates the checkers for a consistency level.
    pub(crate) checkers: fn(&str) -> Vec<Box<dyn Checker>>,
}

/// The settings that a workload supports besides rate, time limit and number of calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SupportedSettings {
    /// The user can set nothing but the rate, the time limit and the number of calls.
    None,
    /// The user can set the number of keys, the distribution of calls over them, and when new keys replace
    /// them.
    Keys,
    /// The user can set the same as for [`SupportedSettings::Keys`], and the length of transactions.
    KeysAndLengths,
    /// The user can set the same as for [`SupportedSettings::Keys`], and the duration of the leases of locks.
    KeysAndLease,
}

/// The name of the consistency level of workloads that have only one, because they are always checked in the
/// same way.
pub const SINGLE_LEVEL: &str = "all";

/// The descriptions of all workloads, in display order.
// This is a static because the closures of a constant, with all their checkers, would be compiled again in
// each crate that names it.
pub static WORKLOADS: &[WorkloadInfo] = &[
    crate::register::INFO,
    crate::atomic::INFO,
    crate::consensus::INFO,
    crate::multi_register::INFO,
    crate::append::INFO,
    crate::rw::INFO,
    crate::write_skew::INFO,
    crate::long_fork::INFO,
    crate::causal::INFO,
    crate::sessions::INFO,
    crate::commit::INFO,
    crate::bank::INFO,
    crate::set::INFO,
    crate::set_full::INFO,
    crate::set_remove::INFO,
    crate::list::INFO,
    crate::counter::INFO,
    crate::queue::INFO,
    crate::unique_ids::INFO,
    crate::lock::INFO,
    crate::watch::INFO,
    crate::monotonic::INFO,
    crate::election::INFO,
];

/// The names that Jepsen, Elle and Maelstrom use for workloads, each with its name here.
const ALIASES: &[(&str, &str)] = &[
    ("atomicity", "commit"),
    ("atomic-commit", "commit"),
    ("cas-register", "register"),
    ("lin-kv", "register"),
    ("linearizable-register", "register"),
    ("list-append", "append"),
    ("txn-list-append", "append"),
    ("wr", "rw"),
    ("rw-register", "rw"),
    ("txn-rw-register", "rw"),
    ("g-set", "set-full"),
    ("g-counter", "counter"),
    ("pn-counter", "counter"),
    ("total-queue", "queue"),
    ("mutex", "lock"),
];

/// Returns the description of the workload with this name, such as `register`. The name may be in any case,
/// or one that other tools use, such as `lin-kv`.
///
/// # Errors
/// If there is none; the error lists the valid names.
pub fn lookup(name: &str) -> Result<&'static WorkloadInfo, String> {
    let name = history::typed::name(name);
    let name =
        ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name.as_str(), |(_, canonical)| canonical);
    WORKLOADS.iter().chain(crate::maelstrom::WORKLOADS).find(|entry| entry.name == name).ok_or_else(|| {
        let known: Vec<&str> = WORKLOADS.iter().map(|entry| entry.name).collect();
        format!("there is no such workload: use one of {}", known.join(", "))
    })
}

/// Returns the workload to run by default on a system that supports these calls: `commit`, if the system can
/// report the outcomes of its distributed transactions, or else the first workload that it supports. Returns
/// `None` if it supports no workload.
pub fn default_workload(calls: &[CallKind]) -> Option<&'static WorkloadInfo> {
    let mut candidates = [&crate::commit::INFO].into_iter().chain(WORKLOADS);
    candidates.find(|workload| workload.calls.iter().all(|call| calls.contains(call)))
}

impl WorkloadInfo {
    /// Returns the consistency levels that a history of this workload can be checked against, the strongest
    /// first.
    pub fn levels(&self) -> Vec<&'static str> {
        (self.levels)()
    }

    /// Returns the strongest level of this workload that is among `claims`, the levels that a system
    /// documents; `None` if there is none. The level `all` applies to every system, even if `claims` lacks
    /// it.
    pub fn strongest_level(&self, claims: &[&str]) -> Option<&'static str> {
        self.levels().into_iter().find(|level| *level == SINGLE_LEVEL || claims.contains(level))
    }

    /// Returns the level of this workload with this name. The name may be in any case, or one that other
    /// tools use, such as `PL-3`.
    ///
    /// # Errors
    /// If there is none; the error lists the levels.
    pub fn level(&self, name: &str) -> Result<&'static str, String> {
        let levels = self.levels();
        let plain = history::typed::name(name);
        if let Some(level) = levels.iter().find(|level| **level == plain) {
            return Ok(level);
        }
        if let Ok(alias) = plain.parse::<checkers::Isolation>()
            && let Some(level) = levels.iter().find(|level| **level == alias.name())
        {
            return Ok(level);
        }

        let levels = levels.join(", ");
        Err(format!("the workload {} cannot be checked against {name:?}: use one of {levels}", self.name))
    }

    /// Creates the workload for a run. Its history is checked against the consistency level `expect`, with
    /// `None` against the strongest one. `rng` draws the calls.
    ///
    /// # Errors
    /// If the workload has no such level, or a setting does not apply to it.
    pub fn workload(&self, settings: &Settings, expect: Option<&str>, rng: Rng) -> Result<Workload, String> {
        let levels = self.levels();
        let level = self.level(expect.unwrap_or(levels[0]))?;
        self.check_settings(settings)?;

        let main = (self.main)(settings, level, &rng);
        let finale = (self.finale)(level);
        let mut calls = self.calls.to_vec();
        calls.retain(|call| *call != CallKind::Ledger || crate::commit::reads_ledgers(level));
        Ok(Workload { name: self.name, calls, main, finale, checkers: (self.checkers)(level) })
    }

    fn check_settings(&self, settings: &Settings) -> Result<(), String> {
        let about_keys = settings.keys.is_some()
            || settings.key_distribution.is_some()
            || settings.calls_per_key.is_some();
        let why = if about_keys && self.options == SupportedSettings::None {
            "its keys cannot be chosen (--keys, --key-dist, --ops-per-key)"
        } else if settings.txn_length.is_some() && self.options != SupportedSettings::KeysAndLengths {
            "the length of its transactions cannot be chosen (--txn-length)"
        } else if settings.lease.is_some() && self.options != SupportedSettings::KeysAndLease {
            "it has no locks (--lease)"
        } else {
            return Ok(());
        };
        Err(format!("a setting does not apply to the workload {}: {why}", self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KeyDistribution;
    use history::{Call, Key, Mop};
    use std::time::Duration;

    #[test]
    fn every_workload_has_checkers_for_each_of_its_levels() {
        for entry in WORKLOADS {
            assert_eq!(lookup(entry.name).unwrap().name, entry.name);
            for level in entry.levels() {
                let workload = entry.workload(&Settings::default(), Some(level), Rng::new(1)).unwrap();
                assert!(!workload.checkers.is_empty() && !workload.calls.is_empty(), "{}", entry.name);
            }
            let none = entry.workload(&Settings::default(), Some("frob"), Rng::new(1)).err().unwrap();
            assert!(none.contains(entry.levels()[0]), "{none}");
        }
        assert!(lookup("frob").err().unwrap().contains("register, "));
    }

    #[test]
    fn the_first_read_is_one_of_the_objects_that_the_workload_uses() {
        let key = Key(0);
        for (name, expected) in [
            ("register", Some(Call::Read { key })),
            ("set", Some(Call::Elements { key })),
            ("counter", Some(Call::Count { key })),
            ("append", Some(Call::Txn { mops: vec![Mop::Read { key }] })),
            ("queue", None),
        ] {
            let workload = lookup(name).unwrap().workload(&Settings::default(), None, Rng::new(1)).unwrap();
            assert_eq!(workload.first_read(), expected, "{name}");
        }
    }

    #[test]
    fn settings_that_do_not_apply_are_rejected() {
        let keys = Settings { key_distribution: Some(KeyDistribution::Zipf), ..Settings::default() };
        let lengths = Settings { txn_length: Some((1, 2)), ..Settings::default() };
        let lease = Settings { lease: Some(Duration::from_secs(2)), ..Settings::default() };
        for (name, settings, fits) in [
            ("register", keys, true),
            ("register", lengths, false),
            ("append", lengths, true),
            ("bank", keys, false),
            ("bank", lengths, false),
            ("lock", keys, true),
            ("lock", lease, true),
            ("lock", lengths, false),
            ("register", lease, false),
            ("append", lease, false),
            ("bank", lease, false),
        ] {
            let made = lookup(name).unwrap().workload(&settings, None, Rng::new(1));
            assert_eq!(made.is_ok(), fits, "{name}: {settings:?}");
        }
    }

    #[test]
    fn the_strongest_claim_is_checked() {
        let level = |name, claims: &[&str]| lookup(name).unwrap().strongest_level(claims);
        let raft = ["linearizable", "strict-serializable"];
        assert_eq!(level("register", &raft), Some("linearizable"));
        assert_eq!(level("register", &["sessions", "sequential"]), Some("sequential"));
        assert_eq!(level("append", &raft), Some("strict-serializable"));
        assert_eq!(level("append", &["linearizable"]), None);
        assert_eq!(level("bank", &[]), Some("all"));
    }

    #[test]
    fn names_of_other_tools_are_accepted_in_any_case() {
        for (alias, own) in ALIASES {
            assert_eq!(lookup(&alias.to_uppercase().replace('-', "_")).unwrap().name, *own);
        }
        let append = lookup(":List-Append").unwrap();
        assert_eq!(append.level("PL-3"), Ok("serializable"));
        assert_eq!(append.level("Read Committed"), Ok("read-committed"));
        assert!(lookup("register").unwrap().level("PL-3").is_err());
    }
}

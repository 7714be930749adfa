//! Tells a new bug from known findings that have the same symptom, by how often runs fail in which way.
//!
//! Many bugs of Raft break leader completeness. But their runs have different traits: the steps of their
//! sequence diagrams, and their exact symptoms. An entry records how many runs had each trait when it was
//! accepted. If far more runs share some traits than all entries together account for, these runs are not
//! excused. Without any trait, this finds a finding that has become more frequent.
//!
//! A rare bug has too few runs for that. It shows if most runs with one symptom share traits that the
//! accepted runs with it have lacked.

use crate::check::signs::family;
use crate::explore::sweep::results::TestLine;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// So many times as frequent as expected must the runs be.
const FACTOR: f64 = 3.0;
/// The largest chance of so many runs by luck. It is small, because hundreds of traits are tried.
const CHANCE: f64 = 1e-4;
/// The same for most runs with a symptom, for which few traits qualify.
const CHANCE_OF_MOST: f64 = 1e-3;

/// The largest number of traits that are combined.
const MAX_TRAITS: usize = 6;

/// How often a finding was seen when it was accepted.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Seen {
    /// The number of runs with the finding, and of all runs.
    pub runs: u32,
    pub of: u32,
    /// The number of these runs with each trait.
    #[serde(default)]
    pub traits: BTreeMap<String, u32>,
}

/// That a run has a trait, or lacks it.
type Condition<'t> = (&'t str, bool);

fn traits(line: &TestLine) -> impl Iterator<Item = &str> {
    line.signs.steps.iter().map(String::as_str).chain(line.symptoms())
}

impl Seen {
    pub fn of(runs: &[&TestLine], of: usize) -> Seen {
        let mut seen = Seen { runs: runs.len() as u32, of: of as u32, traits: BTreeMap::new() };
        for name in runs.iter().flat_map(|line| traits(line)) {
            *seen.traits.entry(name.to_owned()).or_default() += 1;
        }
        seen
    }

    /// Returns the largest share of all runs that can have had this finding and met all conditions.
    fn share(&self, conditions: &[Condition<'_>]) -> f64 {
        let count = |(name, has): &Condition<'_>| {
            let with = self.traits.get(*name).copied().unwrap_or(0);
            if *has { with } else { self.runs.saturating_sub(with) }
        };
        let counts = conditions.iter().filter(|_| !self.traits.is_empty()).map(count);
        f64::from(counts.fold(self.runs, u32::min)) / f64::from(self.of.max(1))
    }
}

/// Returns those of the `excused` runs, among `total` runs, that the entries cannot account for, with a
/// sentence that says why.
pub fn excess<'l>(
    excused: &[&'l TestLine],
    total: usize,
    entries: &[&Seen],
) -> Option<(Vec<&'l TestLine>, String)> {
    let families: BTreeSet<_> = excused.iter().flat_map(|it| it.symptoms()).map(family).collect();
    too_many(excused, total, entries)
        .or_else(|| families.into_iter().find_map(|it| unlike(it, excused, total, entries)))
}

fn described(conditions: &[Condition<'_>]) -> String {
    conditions
        .iter()
        .flat_map(|(name, has)| [if *has { " with \"" } else { " without \"" }, name, "\","])
        .collect()
}

/// Looks for one or two conditions that most runs with a family of symptoms meet, but hardly any accepted run
/// with it.
fn unlike<'l>(
    name: &str,
    excused: &[&'l TestLine],
    total: usize,
    entries: &[&Seen],
) -> Option<(Vec<&'l TestLine>, String)> {
    let own = excused.iter().filter(|it| it.symptoms().any(|it| family(it) == name));
    let runs = Vec::from_iter(own.map(|line| (*line, BTreeSet::from_iter(traits(line)))));
    // Only some runs of an entry may have had this family.
    let with_it = |seen: &Seen| {
        seen.traits.iter().filter(|it| family(it.0) == name).map(|it| f64::from(*it.1)).sum::<f64>()
    };
    let entries: Vec<_> = entries.iter().map(|it| (it, with_it(it))).filter(|it| it.1 > 0.0).collect();
    let accepted = |conditions: &[Condition<'_>]| {
        entries
            .iter()
            .map(|(it, most)| most.min((it.share(conditions) * f64::from(it.of)).round()))
            .sum::<f64>()
    };
    let earlier = f64::from(entries.iter().map(|it| it.0.of).min()?);
    let most = |conditions: &[Condition<'_>]| {
        let meeting = runs
            .iter()
            .filter(|(_, traits)| conditions.iter().all(|(name, has)| traits.contains(name) == *has));
        Some(Vec::from_iter(meeting.map(|it| it.0)))
            .filter(|it| it.len() >= 3 && 4 * it.len() >= 3 * runs.len())
    };

    let listed = entries.iter().flat_map(|it| it.0.traits.keys().map(String::as_str));
    let names: BTreeSet<_> = listed.chain(runs.iter().flat_map(|it| it.1.iter().copied())).collect();
    let mut common: Vec<_> = names
        .into_iter()
        .flat_map(|it| [(it, false), (it, true)])
        .filter(|it| most(&[*it]).is_some())
        .collect();
    common.sort_by_cached_key(|it| accepted(&[*it]) as u64);
    common.truncate(25);

    let pairs = common.iter().flat_map(|one| common.iter().map(|other| vec![*one, *other]));
    common.iter().map(|it| vec![*it]).chain(pairs).find_map(|conditions| {
        let meeting = most(&conditions)?;
        let [before, all] = [accepted(&conditions), accepted(&[])];
        let count = meeting.len() as f64;
        let expected = before / earlier * total as f64;
        let why = format!(
            "{count} of {} runs with a known symptom are{} but only {before} of the {all} accepted runs were",
            runs.len(),
            described(&conditions)
        );
        if count >= FACTOR * expected && chance([count, runs.len() as f64], [before, all]) < CHANCE_OF_MOST {
            Some((meeting, why))
        } else {
            None
        }
    })
}

/// Looks for conditions that far more of all runs meet than before.
fn too_many<'l>(
    excused: &[&'l TestLine],
    total: usize,
    entries: &[&Seen],
) -> Option<(Vec<&'l TestLine>, String)> {
    let earlier = entries.iter().map(|it| it.of).min()?;
    let share = |conditions: &[Condition<'_>]| entries.iter().map(|it| it.share(conditions)).sum::<f64>();
    let mut runs: Vec<_> = excused.iter().map(|line| (*line, BTreeSet::from_iter(traits(line)))).collect();
    let listed = entries.iter().flat_map(|it| it.traits.keys().map(String::as_str));
    let names: BTreeSet<_> = listed.chain(excused.iter().flat_map(|line| traits(line))).collect();

    let mut conditions = Vec::new();
    while conditions.len() <= MAX_TRAITS {
        let count = runs.len() as f64;
        let expected = share(&conditions) * total as f64;
        let before = (share(&conditions) * f64::from(earlier)).round();
        if count >= FACTOR * expected && chance([count, total as f64], [before, earlier.into()]) < CHANCE {
            let why = format!(
                "{count} of {total} runs have a known symptom,{} but the known findings account for {expected:.0}",
                described(&conditions)
            );
            return Some((runs.into_iter().map(|(line, _)| line).collect(), why));
        }

        // The next condition keeps many of these runs, and few of the accepted ones.
        let surprise = |condition @ (name, has): Condition<'_>| {
            let kept = runs.iter().filter(|(_, traits)| traits.contains(name) == has).count() as f64;
            let expected = share(&[&conditions[..], &[condition]].concat()) * total as f64;
            kept.powi(3) / (expected + kept / FACTOR + 1.0)
        };
        let all = names
            .iter()
            .flat_map(|name| [(*name, false), (*name, true)])
            .filter(|it| !conditions.contains(it));
        let ((name, has), _) = all.map(|it| (it, surprise(it))).max_by(|a, b| a.1.total_cmp(&b.1))?;
        runs.retain(|(_, traits)| traits.contains(name) == has);
        conditions.push((name, has));
    }
    None
}

/// Returns the chance that the first sample has at least its hits, if both samples have the same rate
/// (Fisher's exact test). Each is a number of hits and a number of runs.
fn chance([hits, runs]: [f64; 2], [other_hits, other_runs]: [f64; 2]) -> f64 {
    let log_choose =
        |n: f64, k: f64| (0..k as u32).map(|i| ((n - f64::from(i)) / f64::from(i + 1)).ln()).sum::<f64>();
    let all = hits + other_hits;
    let mut term = (log_choose(runs, hits) + log_choose(other_runs, other_hits)
        - log_choose(runs + other_runs, all))
    .exp();

    let mut sum = 0.0;
    for own in (hits as u32..=all.min(runs) as u32).map(f64::from) {
        sum += term;
        term *= (runs - own) * (all - own) / ((own + 1.0) * (other_runs - (all - own) + 1.0));
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    /// Returns the failures among 100 runs. Each has one of 40 steps by chance, and all have `step`.
    fn night(rng: &mut Rng, rate: f64, step: &str) -> Vec<TestLine> {
        let mut lines: Vec<_> =
            (0..100).filter(|_| rng.coin(rate)).map(|seed| TestLine::showing(seed, "a: b", "kill")).collect();
        for line in &mut lines {
            line.signs.steps =
                (0..40).filter(|it| rng.coin(f64::from(*it) / 40.0)).map(|it| it.to_string()).collect();
            line.signs.steps.insert(step.to_owned());
        }
        lines
    }

    #[test]
    fn another_order_of_steps_or_a_higher_rate_is_reported_and_the_same_bug_is_not() {
        let rng = &mut Rng::new(1);
        let mut alarms = |rates: [f64; 2], step: &str| {
            let is_alarm = |_: &u32| {
                let accepted = Seen::of(&Vec::from_iter(&night(rng, rates[0], "gets, syncs")), 100);
                excess(&Vec::from_iter(&night(rng, rates[1], step)), 100, &[&accepted]).is_some()
            };
            (0..20).filter(is_alarm).count()
        };
        assert_eq!(alarms([0.4, 0.4], "gets, syncs"), 0);
        assert_eq!(alarms([0.4, 0.4], "gets, sends"), 20);
        assert_eq!(alarms([0.05, 0.6], "gets, syncs"), 20);
        assert_eq!(alarms([0.3, 0.08], "gets, syncs"), 0);
        assert!(alarms([0.3, 0.08], "gets, sends") >= 18, "a rare bug shows beside a frequent one");
    }

    #[test]
    fn three_of_four_against_one_of_four_happens_in_17_of_70_cases() {
        assert!((chance([3.0, 4.0], [1.0, 4.0]) - 17.0 / 70.0).abs() < 1e-9);
    }
}

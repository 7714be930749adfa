//! Tells a new bug from known findings that have the same symptom, by how often runs fail in which way.
//!
//! Many bugs of Raft break leader completeness. But their runs have different traits: the steps of their
//! sequence diagrams, and their exact symptoms. An entry records how many runs had each trait when it was
//! accepted. If far more runs share some traits than all entries together account for, these runs are not
//! excused. Without any trait, this finds a finding that has become more frequent.
//!
//! A rare bug has too few runs for that. It shows if most runs with one symptom share traits that the
//! accepted runs with it have lacked.

use crate::sweep::results::TestLine;
use runner::check::signs::family;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Runs count as too many only if they are at least this many times as frequent as expected.
const FACTOR: f64 = 3.0;
/// The largest p-value at which runs count as too many. It is small, because hundreds of traits are tried.
const MAX_P_VALUE: f64 = 1e-4;
/// The largest p-value at which most runs with a symptom count as different. Few traits qualify for that.
const MAX_P_VALUE_OF_MOST: f64 = 1e-3;

/// The largest number of traits that are combined.
const MAX_TRAITS: usize = 6;
/// The largest number of conditions that are tried in pairs.
const MAX_PAIRED: usize = 25;
/// The smallest number of runs whose common traits count as evidence.
const MIN_RUNS: usize = 3;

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

/// The condition that a run has a trait, or lacks it.
#[derive(Clone, Copy, PartialEq)]
struct Condition<'t> {
    name: &'t str,
    is_present: bool,
}

impl Condition<'_> {
    /// Returns both conditions on a trait.
    fn both(name: &str) -> [Condition<'_>; 2] {
        [Condition { name, is_present: false }, Condition { name, is_present: true }]
    }
}

/// A run with its traits.
struct Run<'l> {
    line: &'l TestLine,
    traits: BTreeSet<&'l str>,
}

impl<'l> Run<'l> {
    fn of(line: &'l TestLine) -> Run<'l> {
        Run { line, traits: traits(line).collect() }
    }

    fn meets(&self, condition: Condition<'_>) -> bool {
        self.traits.contains(condition.name) == condition.is_present
    }
}

/// The counts of an entry that has had a family of symptoms.
struct Accepted<'s> {
    seen: &'s Seen,
    /// How many of its runs can have had that family.
    with_family: f64,
}

/// A number of runs, and how many of them meet some conditions.
struct Sample {
    hits: f64,
    runs: f64,
}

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
        let mut runs = self.runs;
        // An entry without traits says nothing about them.
        if !self.traits.is_empty() {
            for condition in conditions {
                let with = self.traits.get(condition.name).copied().unwrap_or(0);
                let meeting = if condition.is_present { with } else { self.runs.saturating_sub(with) };
                runs = runs.min(meeting);
            }
        }
        f64::from(runs) / f64::from(self.of.max(1))
    }

    /// Returns how often the symptoms of a family were seen, in all.
    fn count_of_family(&self, name: &str) -> f64 {
        let of_family = self.traits.iter().filter(|(symptom, _)| family(symptom) == name);
        of_family.map(|(_, count)| f64::from(*count)).sum()
    }
}

/// Returns those of the `excused` runs, among `total` runs, that the entries cannot account for, with a
/// sentence that says why.
pub fn excess<'l>(
    excused: &[&'l TestLine],
    total: usize,
    entries: &[&Seen],
) -> Option<(Vec<&'l TestLine>, String)> {
    if let Some(excess) = too_many(excused, total, entries) {
        return Some(excess);
    }
    let families: BTreeSet<_> = excused.iter().flat_map(|line| line.symptoms()).map(family).collect();
    families.into_iter().find_map(|name| unlike(name, excused, total, entries))
}

fn described(conditions: &[Condition<'_>]) -> String {
    let mut text = String::new();
    for Condition { name, is_present } in conditions {
        let preposition = if *is_present { "with" } else { "without" };
        text += &format!(" {preposition} \"{name}\",");
    }
    text
}

/// Returns how many of the accepted runs with a family of symptoms can have met all conditions.
fn count_accepted(entries: &[Accepted<'_>], conditions: &[Condition<'_>]) -> f64 {
    entries
        .iter()
        .map(|Accepted { seen, with_family }| {
            with_family.min((seen.share(conditions) * f64::from(seen.of)).round())
        })
        .sum()
}

/// Returns the runs that meet all conditions, if they are at least three quarters of all.
fn most_meeting<'l>(runs: &[Run<'l>], conditions: &[Condition<'_>]) -> Option<Vec<&'l TestLine>> {
    let meeting = runs.iter().filter(|run| conditions.iter().all(|condition| run.meets(*condition)));
    let meeting: Vec<_> = meeting.map(|run| run.line).collect();
    if meeting.len() >= MIN_RUNS && 4 * meeting.len() >= 3 * runs.len() { Some(meeting) } else { None }
}

/// Looks for one or two conditions that most runs with the family of symptoms `name` meet, but hardly any
/// accepted run with that family.
fn unlike<'l>(
    name: &str,
    excused: &[&'l TestLine],
    total: usize,
    entries: &[&Seen],
) -> Option<(Vec<&'l TestLine>, String)> {
    let of_family = excused.iter().filter(|line| line.symptoms().any(|symptom| family(symptom) == name));
    let runs: Vec<_> = of_family.map(|line| Run::of(line)).collect();
    let entries: Vec<_> = entries
        .iter()
        .map(|seen| Accepted { seen, with_family: seen.count_of_family(name) })
        .filter(|entry| entry.with_family > 0.0)
        .collect();
    let earlier_total = f64::from(entries.iter().map(|entry| entry.seen.of).min()?);

    // The conditions that most runs meet, those with the fewest accepted runs first.
    let listed = entries.iter().flat_map(|entry| entry.seen.traits.keys().map(String::as_str));
    let names: BTreeSet<_> = listed.chain(runs.iter().flat_map(|run| run.traits.iter().copied())).collect();
    let mut common: Vec<_> = names
        .into_iter()
        .flat_map(Condition::both)
        .filter(|condition| most_meeting(&runs, &[*condition]).is_some())
        .collect();
    common.sort_by_cached_key(|condition| count_accepted(&entries, &[*condition]) as u64);
    common.truncate(MAX_PAIRED);

    let singles = common.iter().map(|condition| vec![*condition]);
    let pairs = common.iter().flat_map(|one| common.iter().map(|other| vec![*one, *other]));
    for conditions in singles.chain(pairs) {
        let Some(meeting) = most_meeting(&runs, &conditions) else { continue };
        let now = Sample { hits: meeting.len() as f64, runs: runs.len() as f64 };
        let before =
            Sample { hits: count_accepted(&entries, &conditions), runs: count_accepted(&entries, &[]) };
        let expected = before.hits / earlier_total * total as f64;

        if now.hits >= FACTOR * expected && p_value(&now, &before) < MAX_P_VALUE_OF_MOST {
            let why = format!(
                "{} of {} runs with a known symptom are{} but only {} of the {} accepted runs were",
                now.hits,
                now.runs,
                described(&conditions),
                before.hits,
                before.runs
            );
            return Some((meeting, why));
        }
    }
    None
}

/// Returns the largest share of all runs that can have had one of these findings and met all conditions.
fn total_share(entries: &[&Seen], conditions: &[Condition<'_>]) -> f64 {
    entries.iter().map(|seen| seen.share(conditions)).sum()
}

/// Looks for conditions that a far larger share of all runs meets than when the entries were accepted. It
/// begins without conditions, and greedily adds one at a time until the excess is significant.
fn too_many<'l>(
    excused: &[&'l TestLine],
    total: usize,
    entries: &[&Seen],
) -> Option<(Vec<&'l TestLine>, String)> {
    let earlier_total = f64::from(entries.iter().map(|seen| seen.of).min()?);
    let mut runs: Vec<_> = excused.iter().map(|line| Run::of(line)).collect();
    let listed = entries.iter().flat_map(|seen| seen.traits.keys().map(String::as_str));
    let names: BTreeSet<_> = listed.chain(excused.iter().flat_map(|line| traits(line))).collect();

    let mut conditions = Vec::new();
    while conditions.len() <= MAX_TRAITS {
        let share = total_share(entries, &conditions);
        let expected = share * total as f64;
        let now = Sample { hits: runs.len() as f64, runs: total as f64 };
        let before = Sample { hits: (share * earlier_total).round(), runs: earlier_total };
        if now.hits >= FACTOR * expected && p_value(&now, &before) < MAX_P_VALUE {
            let why = format!(
                "{} of {total} runs have a known symptom,{} but the known findings account for {expected:.0}",
                now.hits,
                described(&conditions)
            );
            return Some((runs.into_iter().map(|run| run.line).collect(), why));
        }

        // The next condition keeps many of these runs, and few of the accepted ones.
        let unused = names
            .iter()
            .copied()
            .flat_map(Condition::both)
            .filter(|condition| !conditions.contains(condition));
        let scored = unused.map(|condition| {
            let kept = runs.iter().filter(|run| run.meets(condition)).count() as f64;
            let expected = total_share(entries, &[&conditions[..], &[condition]].concat()) * total as f64;
            // This heuristic score grows with the runs that remain, and falls with the runs that the entries
            // account for.
            let surprise = kept.powi(3) / (expected + kept / FACTOR + 1.0);
            (condition, surprise)
        });
        let (next, _) = scored.max_by(|(_, one), (_, other)| one.total_cmp(other))?;
        runs.retain(|run| run.meets(next));
        conditions.push(next);
    }
    None
}

/// Returns the probability that `sample` has at least its hits, if both samples have the same rate (Fisher's
/// exact test).
fn p_value(sample: &Sample, other: &Sample) -> f64 {
    let all_hits = sample.hits + other.hits;
    let mut term = (log_choose(sample.runs, sample.hits) + log_choose(other.runs, other.hits)
        - log_choose(sample.runs + other.runs, all_hits))
    .exp();

    // Each term of the hypergeometric distribution follows from the previous one.
    let mut sum = 0.0;
    for hits in (sample.hits as u32..=all_hits.min(sample.runs) as u32).map(f64::from) {
        sum += term;
        term *= (sample.runs - hits) * (all_hits - hits)
            / ((hits + 1.0) * (other.runs - (all_hits - hits) + 1.0));
    }
    sum
}

/// Returns the natural logarithm of the binomial coefficient.
fn log_choose(n: f64, k: f64) -> f64 {
    (0..k as u32).map(|i| ((n - f64::from(i)) / f64::from(i + 1)).ln()).sum()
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
        let probability = p_value(&Sample { hits: 3.0, runs: 4.0 }, &Sample { hits: 1.0, runs: 4.0 });
        assert!((probability - 17.0 / 70.0).abs() < 1e-9);
    }
}

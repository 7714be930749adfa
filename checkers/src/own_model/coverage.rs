//! Decides whether a run has tested enough for a valid verdict, and describes what it has not tested.

use super::explanation::excerpt;
use super::{Evidence, Outline, Progress};
use history::wording::joined;
use std::collections::BTreeMap;

/// The smallest number of comparisons for a valid verdict.
const MIN_COMPARISONS: usize = 10;
/// The largest number of operations that one line names.
const NAMED_OPERATIONS: usize = 8;

/// Names the first of some operations, and counts the others.
pub fn some_of(names: &[impl AsRef<str>], separator: &str) -> String {
    let (named, others) = names.split_at(names.len().min(NAMED_OPERATIONS));
    let named = joined(named.iter().map(AsRef::as_ref), separator);
    if others.is_empty() { named } else { format!("{named} and {} more", others.len()) }
}

/// Returns why the run has tested too little for a valid verdict, or `None` if it has tested enough.
pub fn why_too_little(evidence: &Evidence, decided: usize, undecided: usize) -> Option<String> {
    let Outline { reads, error, .. } = &evidence.outline;
    if error.is_some() {
        return error.clone();
    }
    let (why, advice) = if !reads.is_empty() && !reads.iter().any(|read| has_succeeded(evidence, read)) {
        ("no read has succeeded".to_owned(), "see the answers under `failing`".to_owned())
    } else if let Some(why) = why_too_few_writes(evidence) {
        (why, advice_on_writes(evidence))
    } else if decided < MIN_COMPARISONS {
        let advice = if evidence.faults.len() > 1 { ", or use fewer faults" } else { "" };
        (format!("only {decided} comparisons have a result"), format!("raise --time-limit{advice}"))
    } else if decided < undecided {
        let advice = if !evidence.noise.unsteady.is_empty() {
            "exclude the reads under `unsteady`, or `ignore` their fields"
        } else if evidence.epoch > 2 {
            "use fewer faults"
        } else {
            "see the nodes' logs, or raise --timeout"
        };
        (format!("{undecided} comparisons have no result"), advice.to_owned())
    } else {
        return None;
    };

    // A rate limit wastes the time of the run, whatever is missing in the end. After a long wait, the
    // workload may not even have recorded its progress.
    let count = evidence.limited;
    if count > 0 && evidence.outline.progress.as_ref().is_none_or(|progress| progress.was_held_back) {
        return Some(format!(
            "{why}; a rate limit has refused {count} requests, so raise that limit or --time-limit"
        ));
    }
    Some(format!("{why}; {advice}"))
}

/// Why a write was not tested.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    LeftOut,
    Unobserved,
    NoId,
    Refused,
    Time,
}

/// Returns the remedy for the most common reason why writes were not tested.
fn advice_on_writes(evidence: &Evidence) -> String {
    let Outline { writes, skipped, .. } = &evidence.outline;
    let mut counts = BTreeMap::from([(
        Obstacle::LeftOut,
        skipped.keys().filter(|name| !name.starts_with("GET ")).count(),
    )]);
    for write in writes.iter().filter(|write| !is_tested(evidence, write)) {
        let obstacle = match evidence.counts.get(write) {
            Some(count) if count.has_succeeded => Obstacle::Unobserved,
            Some(_) => Obstacle::Refused,
            None if lacks_id(evidence, write) => Obstacle::NoId,
            None => Obstacle::Time,
        };
        *counts.entry(obstacle).or_default() += 1;
    }

    let (obstacle, count) = counts.into_iter().max_by_key(|(_, count)| *count).unwrap_or((Obstacle::Time, 0));
    let advice = match obstacle {
        Obstacle::Time => "never sent for lack of time, so raise --time-limit or narrow `include`",
        Obstacle::Refused => "always refused, so add `values` or exclude them",
        Obstacle::NoId => {
            "never sent for lack of an id, so include what creates their objects, or add `values`"
        }
        Obstacle::Unobserved => "unobserved, so include reads that show their effects",
        Obstacle::LeftOut => "left out, so write them as templates or exclude them",
    };
    format!("{count} {} {advice}", if count == 1 { "was" } else { "were" })
}

fn lacks_id(evidence: &Evidence, write: &String) -> bool {
    evidence.outline.progress.as_ref().is_some_and(|progress| progress.without_id.contains(write))
}

/// Returns how many pairs were tried, and how long a run with all of them would be, unless this one was.
pub fn untried_pairs(evidence: &Evidence) -> Option<String> {
    let Progress { pairs, tried, seconds_for_all, .. } = evidence.outline.progress.as_ref()?;
    if tried >= pairs {
        return None;
    }
    let minutes = seconds_for_all.div_ceil(60);
    Some(format!(
        "only {tried} of {pairs} pairs of writes to one object were tried; all would need about --time-limit {minutes}m"
    ))
}

fn why_too_few_writes(evidence: &Evidence) -> Option<String> {
    let Outline { writes, skipped, .. } = &evidence.outline;
    let tested = writes.iter().filter(|write| is_tested(evidence, write)).count();

    // Redis has hundreds of commands, some of which Tribunal must not send, and a run draws only some of the
    // others.
    let is_redis = writes.iter().all(|write| !write.contains('/'));
    let left_out = skipped.keys().filter(|name| !is_redis && !name.starts_with("GET ")).count();
    let all = writes.len() + left_out;
    // Half of the commands of Redis must be tested, and three quarters of the writes of other interfaces.
    let is_enough = if is_redis { 2 * tested >= all } else { 4 * tested >= 3 * all };
    if !is_enough {
        return Some(format!("only {tested} of {all} writes have succeeded and changed a read"));
    }

    // Two creations do not meet in one object, so they leave most races untested. A write to an existing
    // object is recognised by a parameter in its path, such as `{id}`.
    let mut updates = writes.iter().filter(|write| write.replace("{space}", "").contains('{')).peekable();
    let first = updates.peek().copied()?;
    if updates.any(|write| is_tested(evidence, write)) {
        return None;
    }
    Some(format!("no write to an existing object, such as {first}, has succeeded and changed a read"))
}

/// Returns whether a write has succeeded and changed a read.
fn is_tested(evidence: &Evidence, write: &str) -> bool {
    has_succeeded(evidence, write) && why_unobserved(evidence, write).is_none()
}

fn has_succeeded(evidence: &Evidence, operation: &str) -> bool {
    evidence.counts.get(operation).is_some_and(|count| count.has_succeeded)
}

/// Describes the operations that have never succeeded.
pub fn failing(evidence: &Evidence) -> Vec<String> {
    let Evidence { outline, counts, .. } = evidence;
    let mut lines = Vec::new();
    let mut unsent = BTreeMap::<&str, Vec<&str>>::new();
    for name in outline.writes.iter().chain(&outline.reads) {
        let why = match counts.get(name) {
            Some(count) if count.has_succeeded => continue,
            Some(count) => {
                lines.push(format!("{name}: {}", excerpt(&count.last_refusal)));
                continue;
            }
            None if lacks_id(evidence, name) => "no answer had an id for it",
            None if outline.progress.is_some() && outline.writes.contains(name) => "the time was too short",
            None => "the time was too short, or no answer had an id for it",
        };
        unsent.entry(why).or_default().push(name);
    }

    lines.extend(
        unsent
            .into_iter()
            .map(|(why, names)| format!("never sent, because {why}: {}", some_of(&names, ", "))),
    );
    lines
}

/// Returns a line for each reason to skip operations, with the names of these operations.
pub fn left_out(skipped: &BTreeMap<String, String>) -> Vec<String> {
    let mut by_reason = BTreeMap::<&str, Vec<&str>>::new();
    for (name, why) in skipped {
        by_reason.entry(why).or_default().push(name);
    }
    by_reason.into_iter().map(|(why, names)| format!("{}: {why}", some_of(&names, ", "))).collect()
}

/// Describes the writes whose effects are not compared.
pub fn unobserved(evidence: &Evidence) -> Vec<String> {
    let writes = evidence.outline.writes.iter();
    writes.filter_map(|write| Some(format!("{write} {}", why_unobserved(evidence, write)?))).collect()
}

fn why_unobserved(evidence: &Evidence, write: &str) -> Option<&'static str> {
    if evidence.footprint(write)?.is_empty() {
        Some("has changed none of the reads")
    } else if evidence.effects.get(write)?.are_compared(&evidence.noise) {
        None
    } else {
        Some("has changed only fields that are masked or unsteady")
    }
}

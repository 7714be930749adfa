//! The verdict of a run, with all that it could not test.
//!
//! The checker assesses every experiment, and counts the results of four kinds of comparison: pairs of
//! requests that overlapped, pairs that happened to run one after the other, single requests during which the
//! database failed, and data that was read again without further writes (*at rest*). A pair that did not
//! overlap cannot show a race, so its anomaly is a false alarm and makes the verdict unknown. The verdict is
//! also unknown if too few writes or comparisons had a result.

use super::explanation::excerpt;
use super::rest::AtRest;
use super::{Assessment, Evidence, Outline, pairs, recovery, rest};
use crate::{Anomaly, Budget, Checker, Report};
use history::History;
use std::collections::{BTreeMap, BTreeSet};

pub const NAME: &str = "own-model";

/// The names of the measures that limit what the verdict means.
pub const REMARKS: [&str; 8] =
    ["tested", "failing", "left out", "unobserved", "masked", "unsteady", "ignored", "suspected"];

/// The names of the measures from which the claims about faults are decided. `COMPARED_ACROSS` has a value
/// `KIND: COUNT` for each kind of fault that can affect data. The other three contain the evidence, or say
/// what is missing.
pub const COMPARED_ACROSS: &str = "spaces compared across";
pub const NOT_COMPARED: &str = "not compared across faults";
pub const RECOVERED: &str = "recovered";
pub const NOT_RECOVERED: &str = "not recovered";

/// The smallest number of comparisons for a valid verdict.
const MIN_COMPARISONS: usize = 10;

/// Checks the history of a workload that tests a system against itself.
pub struct OwnModel;

/// The results of one kind of comparison.
#[derive(Default)]
struct Tally {
    /// The smallest anomaly of each name.
    anomalies: BTreeMap<String, Anomaly>,
    /// The number of unconfirmed differences of each name.
    suspected: BTreeMap<String, usize>,
    /// The number of comparisons that agree, or that have a confirmed difference.
    decided: usize,
    /// The number of comparisons without a result, except the suspected ones.
    undecided: usize,
}

impl Tally {
    /// Returns the suspected differences that are no known anomaly. The workload does not confirm an anomaly
    /// twice.
    fn unconfirmed(&self) -> impl Iterator<Item = (&String, &usize)> {
        self.suspected.iter().filter(|(name, _)| !self.anomalies.contains_key(*name))
    }

    fn count(&mut self, assessment: Assessment) {
        match assessment {
            Assessment::Agrees => self.decided += 1,
            Assessment::Undecided | Assessment::Open(_, None) => self.undecided += 1,
            Assessment::Open(_, Some(name)) => *self.suspected.entry(name).or_default() += 1,
            Assessment::Differs(anomaly) => {
                self.decided += 1;
                if self
                    .anomalies
                    .get(&anomaly.name)
                    .is_none_or(|known| known.events.len() > anomaly.events.len())
                {
                    self.anomalies.insert(anomaly.name.clone(), anomaly);
                }
            }
        }
    }
}

impl Checker for OwnModel {
    fn name(&self) -> &'static str {
        NAME
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut evidence = Evidence::default();
        for entry in history.entries() {
            evidence.observe(&entry.event);
        }

        let mut concurrent = Tally::default();
        let mut serial = Tally::default();
        let mut interrupted = Tally::default();
        let mut at_rest = Tally::default();
        for subject in evidence.spaces.values().filter(|space| space.is_subject) {
            let is_single = subject.pair.len() < 2;
            let assessment = pairs::assess(&evidence, subject);
            let are_both_refused = !is_single && subject.pair.iter().all(|write| !write.answer.is_success());
            if subject.is_interrupted {
                if subject.failure.is_some() {
                    interrupted.count(assessment);
                }
            } else if !are_both_refused || matches!(assessment, Assessment::Differs(_)) {
                if subject.has_overlapped || is_single {
                    concurrent.count(assessment);
                } else {
                    serial.count(assessment);
                }
            }
        }
        let mut rest = rest::assess_all(&evidence);
        for assessment in std::mem::take(&mut rest.assessments) {
            at_rest.count(assessment);
        }

        let mut counted = Vec::new();
        for (count, noun, qualifier) in [
            (concurrent.decided, "concurrent pair", ""),
            (serial.decided, "serial pair", ""),
            (interrupted.decided, "request", " with a database error"),
            (at_rest.decided, "comparison", " at rest"),
        ] {
            if count > 0 {
                let plural = if count == 1 { "" } else { "s" };
                counted.push(format!("{count} {noun}{plural}{qualifier}"));
            }
        }
        let summary = counted.join(", ");

        let mut decided = 0;
        let mut undecided = 0;
        let mut suspected = Vec::new();
        for tally in [&concurrent, &serial, &interrupted, &at_rest] {
            decided += tally.decided;
            undecided += tally.undecided;
            for (name, count) in tally.unconfirmed() {
                undecided += count;
                suspected.push(format!("{name}; a fault or the end came before its confirmation"));
            }
        }

        let doubt = match serial.anomalies.keys().next() {
            Some(name) => Some(format!(
                "a serial pair gives the false alarm {name:?}; add its field to `ignore`, or exclude the operation"
            )),
            None if interrupted.decided == 0
                && evidence.spaces.values().any(|space| space.is_interrupted) =>
            {
                Some(
                    "no request with a database error has a result; check `database`, and that it has no TLS"
                        .to_owned(),
                )
            }
            None => why_too_little(&evidence, decided, undecided),
        };

        let anomalies =
            [concurrent, interrupted, at_rest].into_iter().flat_map(|tally| tally.anomalies.into_values());
        let mut report = Report::conclude(NAME, anomalies.collect(), doubt, format!("{summary} agree"));
        if let [first, _, ..] = &report.anomalies[..] {
            report.summary = format!("{} anomalies, such as {}", report.anomalies.len(), first.name);
        }

        let reason = if undecided > 0 { " because of faults, timeouts or noise" } else { "" };
        let tested = format!("{summary}; {undecided} undecided{reason}");
        report.measures = remarks(&evidence, &tested, &rest.of_process, suspected);
        with_measures_of_faults(report, &evidence, &rest)
    }
}

fn with_measures_of_faults(mut report: Report, evidence: &Evidence, rest: &AtRest) -> Report {
    let kinds: BTreeSet<&String> = evidence.faults.iter().map(|fault| &fault.kind).collect();
    if kinds.is_empty() {
        return report;
    }
    for kind in kinds {
        let count = rest.across.get(kind).copied().unwrap_or(0);
        report = report.measure(COMPARED_ACROSS, format!("{kind}: {count}"));
    }
    if let Some(why) = &rest.obstacle {
        report = report.measure(NOT_COMPARED, why);
    }
    match recovery::assess(evidence, &rest.of_process) {
        Ok(shown) => report.measure(RECOVERED, shown),
        Err(why) => report.measure(NOT_RECOVERED, why),
    }
}

/// Returns the measures that [`REMARKS`] names.
fn remarks(
    evidence: &Evidence,
    tested: &str,
    of_process: &BTreeSet<String>,
    suspected: Vec<String>,
) -> Vec<(String, String)> {
    let drawn: u32 = evidence.counts.values().map(|count| count.drawn).sum();
    let accepted: u32 = evidence.counts.values().map(|count| count.accepted).sum();
    let writes =
        if drawn > 0 { format!("; {accepted} of {drawn} generated writes succeeded") } else { String::new() };
    let noise = &evidence.noise;
    let counters: String = noise.counters.iter().flat_map(|counter| [", .", counter]).collect();
    let mut masked = vec![format!("in all reads: times, the order of lists{counters}")];
    masked.extend(by_read(&(&(&noise.masks | &noise.volatile) | of_process)));
    let ignore = &evidence.outline.ignore;
    let ignored = if ignore.is_empty() { Vec::new() } else { vec![ignore.join(", ")] };

    let remarks = [
        vec![format!("{tested}{writes}").trim_start_matches("; ").to_owned()],
        failing(evidence),
        left_out(&evidence.outline.skipped),
        unobserved(evidence),
        masked,
        by_read(&noise.unsteady),
        ignored,
        suspected,
    ];
    let named = REMARKS.into_iter().zip(remarks);
    named.flat_map(|(name, lines)| lines.into_iter().map(move |line| (name.to_owned(), line))).collect()
}

/// Returns why the run has tested too little for a valid verdict, or `None` if it has tested enough.
fn why_too_little(evidence: &Evidence, decided: usize, undecided: usize) -> Option<String> {
    let Outline { reads, error, .. } = &evidence.outline;
    if error.is_some() {
        return error.clone();
    }
    if !reads.is_empty() && !reads.iter().any(|read| has_succeeded(evidence, read)) {
        return Some("no read has succeeded".to_owned());
    }
    if let Some(why) = why_too_few_writes(evidence) {
        return Some(format!("{why}; add `values` or reads, or exclude the others"));
    }
    if decided < MIN_COMPARISONS {
        return Some(format!(
            "only {decided} comparisons have a result; raise --time-limit, or use fewer faults"
        ));
    }
    if decided < undecided {
        return Some(format!(
            "{undecided} comparisons have no result; exclude the unsteady reads, or use fewer faults"
        ));
    }
    None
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

    // Two creations do not meet in one object, so they leave most races untested.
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
fn failing(Evidence { outline, counts, .. }: &Evidence) -> Vec<String> {
    let failed = outline.writes.iter().chain(&outline.reads).filter_map(|name| match counts.get(name) {
        Some(count) if count.has_succeeded => None,
        Some(count) => Some(format!("{name}: {}", excerpt(&count.last_refusal))),
        None => {
            Some(format!("{name}: never sent; the time was too short, or no answer had an id that it needs"))
        }
    });
    failed.collect()
}

/// Returns a line for each reason to skip operations, with the names of these operations.
fn left_out(skipped: &BTreeMap<String, String>) -> Vec<String> {
    let mut by_reason = BTreeMap::<&str, Vec<&str>>::new();
    for (name, why) in skipped {
        by_reason.entry(why).or_default().push(name);
    }
    by_reason.into_iter().map(|(why, names)| format!("{}: {why}", names.join(", "))).collect()
}

/// Describes the writes whose effects are not compared.
fn unobserved(evidence: &Evidence) -> Vec<String> {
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

/// Returns a line for each read, with its fields among these paths.
fn by_read(paths: &BTreeSet<String>) -> Vec<String> {
    let mut reads = BTreeMap::<&str, Vec<&str>>::new();
    for (read, field) in paths.iter().filter_map(|path| path.rsplit_once(' ')) {
        reads.entry(read).or_default().push(if field.is_empty() { "(the answer)" } else { field });
    }
    reads.into_iter().map(|(read, fields)| format!("{read}: {}", fields.join(" "))).collect()
}

//! The verdict of a run, with all that it could not test.
//!
//! The checker assesses every experiment, and counts the results of four kinds of comparison: pairs of
//! requests that overlapped, pairs that happened to run one after the other, single requests during which the
//! database failed, and data that was read again without further writes (*at rest*). A pair that did not
//! overlap cannot show a race, so its anomaly is a false alarm and makes the verdict unknown. The verdict is
//! also unknown if too few writes or comparisons had a result, or if a difference was neither confirmed nor
//! dismissed.

use super::coverage::{failing, left_out, some_of, unobserved, untried_pairs, why_too_little};
use super::rest::AtRest;
use super::{Assessment, Evidence, answers, explanation, last_writes, pairs, recovery, rest};
use crate::{Anomaly, Budget, Checker, Report};
use history::History;
use std::collections::{BTreeMap, BTreeSet};

/// The name of the checker.
pub const NAME: &str = "own-model";

/// The names of the measures that limit what the verdict means.
pub const REMARKS: [&str; 10] = [
    "tested",
    "untried",
    "noted",
    "failing",
    "left out",
    "unobserved",
    "masked",
    "unsteady",
    "ignored",
    "suspected",
];

/// The measure with a value `KIND: COUNT` for each kind of fault that can affect data. This and the next
/// four decide the claims about faults.
pub const COMPARED_ACROSS: &str = "spaces compared across";
/// The measure with the value `KIND: COUNT` for the fault that has come right after the last writes.
pub const WRITTEN_BEFORE: &str = "spaces written right before";
/// The measure that says why no space was compared across faults.
pub const NOT_COMPARED: &str = "not compared across faults";
/// The measure with the evidence that the system has recovered.
pub const RECOVERED: &str = "recovered";
/// The measure that says which evidence of a recovery is missing.
pub const NOT_RECOVERED: &str = "not recovered";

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
                let known = self.anomalies.get(&anomaly.name);
                if known.is_none_or(|known| known.events.len() > anomaly.events.len()) {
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
        let evidence = Evidence::of(history);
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
        let mut last_compared = 0;
        for assessment in last_writes::assess_all(&evidence, &rest.of_process) {
            last_compared += usize::from(matches!(assessment, Assessment::Agrees | Assessment::Differs(_)));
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
        let mut suspicion = None;
        for tally in [&concurrent, &serial, &interrupted, &at_rest] {
            decided += tally.decided;
            undecided += tally.undecided;
            for (name, count) in tally.unconfirmed() {
                undecided += count;
                suspected.push(format!("{name}; a fault or the end came before its confirmation"));
                suspicion.get_or_insert_with(|| {
                    format!(
                        "a difference was neither confirmed nor dismissed: {}; repeat the test",
                        name.trim_end()
                    )
                });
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
            None => why_too_little(&evidence, decided, undecided).or(suspicion),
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
        if let Some(fault) = last_writes::fault(&evidence) {
            report = report.measure(WRITTEN_BEFORE, format!("{}: {last_compared}", fault.kind));
        }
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
        untried_pairs(evidence).into_iter().collect(),
        notes(evidence),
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

/// Returns the statuses that only concurrent pairs have had, without being anomalies.
fn notes(evidence: &Evidence) -> Vec<String> {
    let subjects = evidence.spaces.values().filter(|space| space.is_subject && space.has_overlapped);
    let mut pairs_by_note = BTreeMap::<String, BTreeSet<String>>::new();
    for subject in subjects {
        if let Some(note) = answers::note(evidence, subject) {
            pairs_by_note.entry(note).or_default().insert(explanation::operations_of(subject));
        }
    }
    pairs_by_note
        .into_iter()
        .map(|(note, pairs)| format!("{note}: {}", some_of(&Vec::from_iter(pairs), "; ")))
        .collect()
}

/// Returns a line for each read, with its fields among these paths.
fn by_read(paths: &BTreeSet<String>) -> Vec<String> {
    let mut reads = BTreeMap::<&str, Vec<&str>>::new();
    for (read, field) in paths.iter().filter_map(|path| path.rsplit_once(' ')) {
        reads.entry(read).or_default().push(if field.is_empty() { "(the answer)" } else { field });
    }
    reads.into_iter().map(|(read, fields)| format!("{read}: {}", fields.join(" "))).collect()
}

//! The verdict of a run, with all that it could not test.

use super::explanation::excerpt;
use super::{Assessment, Evidence, pairs, rest};
use crate::{Anomaly, Budget, Checker, Report};
use history::History;
use std::collections::{BTreeMap, BTreeSet};

pub const NAME: &str = "own-model";

/// The names of the measures that limit what the verdict means.
const REMARKS: [&str; 8] =
    ["tested", "failing", "left out", "unobserved", "masked", "unsteady", "ignored", "suspected"];

/// The smallest number of comparisons for a valid verdict.
const FEWEST: usize = 10;

/// Checks the history of a workload that tests a system against itself.
pub struct OwnModel;

#[derive(Default)]
struct Tally {
    /// The smallest anomaly of each name.
    anomalies: BTreeMap<String, Anomaly>,
    /// The number of unconfirmed differences of each name.
    suspected: BTreeMap<String, usize>,
    /// The number of other comparisons with a result, and without one.
    decided: usize,
    undecided: usize,
}

impl Tally {
    /// Returns the suspected differences that are no known anomaly. The workload does not confirm an anomaly twice.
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
                if self.anomalies.get(&anomaly.name).is_none_or(|it| it.events.len() > anomaly.events.len()) {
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

        let [mut concurrent, mut serial, mut interrupted, mut at_rest] = [(); 4].map(|()| Tally::default());
        for subject in evidence.spaces.values().filter(|it| it.is_subject) {
            let (is_single, assessment) = (subject.pair.len() < 2, pairs::assess(&evidence, subject));
            let is_idle = !is_single && subject.pair.iter().all(|it| !it.answer.is_success());
            if subject.is_interrupted {
                if subject.failure.is_some() {
                    interrupted.count(assessment);
                }
            } else if !is_idle || matches!(assessment, Assessment::Differs(_)) {
                if subject.has_overlapped || is_single { &mut concurrent } else { &mut serial }
                    .count(assessment);
            }
        }
        let (assessments, of_process) = rest::assess_all(&evidence);
        for assessment in assessments {
            at_rest.count(assessment);
        }

        let tallies = [&concurrent, &serial, &interrupted, &at_rest];
        let counted = tallies.iter().zip([
            ("concurrent pair", ""),
            ("serial pair", ""),
            ("request", " with a database error"),
            ("comparison", " at rest"),
        ]);
        let counted = counted.filter(|(it, _)| it.decided > 0).map(|(it, (noun, rest))| {
            format!("{} {noun}{}{rest}", it.decided, if it.decided == 1 { "" } else { "s" })
        });
        let summary = Vec::from_iter(counted).join(", ");
        let unconfirmed = || tallies.iter().flat_map(|it| it.unconfirmed());
        let decided = tallies.iter().map(|it| it.decided).sum();
        let undecided = tallies.iter().map(|it| it.undecided).chain(unconfirmed().map(|it| *it.1)).sum();
        let doubt = match serial.anomalies.keys().next() {
            Some(name) => Some(format!(
                "a serial pair gives the false alarm {name:?}; add its field to `ignore`, or exclude the operation"
            )),
            None if interrupted.decided == 0 && evidence.spaces.values().any(|it| it.is_interrupted) => Some(
                "no request with a database error has a result; check `database`, and that it has no TLS"
                    .to_owned(),
            ),
            None => why_too_little(&evidence, decided, undecided),
        };

        let suspected = Vec::from_iter(
            unconfirmed().map(|(name, _)| format!("{name}; a fault or the end came before its confirmation")),
        );
        let anomalies =
            [concurrent, interrupted, at_rest].into_iter().flat_map(|it| it.anomalies.into_values());
        let mut report = Report::conclude(NAME, anomalies.collect(), doubt, format!("{summary} agree"));
        if let [first, _, ..] = &report.anomalies[..] {
            report.summary = format!("{} anomalies, such as {}", report.anomalies.len(), first.name);
        }

        let reason = if undecided > 0 { " because of faults, timeouts or noise" } else { "" };
        let tested = format!("{summary}; {undecided} undecided{reason}");
        report.measures = remarks(&evidence, &tested, &of_process, suspected);
        report
    }
}

fn remarks(
    evidence: &Evidence,
    tested: &str,
    of_process: &BTreeSet<String>,
    suspected: Vec<String>,
) -> Vec<(String, String)> {
    let [drawn, accepted] =
        evidence.counts.values().fold([0, 0], |[a, b], it| [a + it.drawn, b + it.accepted]);
    let writes =
        if drawn > 0 { format!("; {accepted} of {drawn} generated writes succeeded") } else { String::new() };
    let noise = &evidence.noise;
    let counters = String::from_iter(noise.counters.iter().flat_map(|it| [", .", it]));
    let remarks = [
        vec![format!("{tested}{writes}").trim_start_matches("; ").to_owned()],
        failing(evidence),
        left_out(&evidence.outline.skipped),
        unobserved(evidence).map(|it| format!("{it} has changed none of the reads")).collect(),
        [
            vec![format!("in all reads: times, the order of lists{counters}")],
            by_read(&(&(&noise.masks | &noise.volatile) | of_process)),
        ]
        .concat(),
        by_read(&noise.unsteady),
        evidence.outline.ignore.chunks(usize::MAX).map(|all| all.join(", ")).collect(),
        suspected,
    ];
    let named = REMARKS.into_iter().zip(remarks);
    named.flat_map(|(name, lines)| lines.into_iter().map(move |line| (name.to_owned(), line))).collect()
}

fn why_too_little(evidence: &Evidence, decided: usize, undecided: usize) -> Option<String> {
    let (writes, reads) = (&evidence.outline.writes, &evidence.outline.reads);
    let succeeded = |names: &[String]| {
        names.iter().filter(|it| evidence.counts.get(*it).is_some_and(|it| it.has_succeeded)).count()
    };
    let tested = succeeded(writes).saturating_sub(unobserved(evidence).count());
    Some(match () {
        () if evidence.outline.error.is_some() => return evidence.outline.error.clone(),
        () if !reads.is_empty() && succeeded(reads) == 0 => "no read has succeeded".to_owned(),
        () if 2 * tested < writes.len() => {
            format!(
                "only {tested} of {} writes have succeeded and changed a read; add `values` or reads, or exclude the others",
                writes.len()
            )
        }
        () if decided < FEWEST => {
            format!("only {decided} comparisons have a result; raise --time-limit, or use fewer faults")
        }
        () if decided < undecided => {
            format!("{undecided} comparisons have no result; exclude the unsteady reads, or use fewer faults")
        }
        () => return None,
    })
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

fn left_out(skipped: &BTreeMap<String, String>) -> Vec<String> {
    let names = |why| Vec::from_iter(skipped.iter().filter(|it| it.1 == why).map(|it| &**it.0)).join(", ");
    BTreeSet::from_iter(skipped.values()).into_iter().map(|why| format!("{}: {why}", names(why))).collect()
}

fn unobserved(evidence: &Evidence) -> impl Iterator<Item = &String> {
    evidence.outline.writes.iter().filter(|it| evidence.footprint(it).is_some_and(|it| it.is_empty()))
}

/// Returns a line for each read, with its fields among these paths.
fn by_read(paths: &BTreeSet<String>) -> Vec<String> {
    let mut reads = BTreeMap::<&str, Vec<&str>>::new();
    for (read, field) in paths.iter().filter_map(|it| it.rsplit_once(' ')) {
        reads.entry(read).or_default().push(if field.is_empty() { "(the answer)" } else { field });
    }
    reads.into_iter().map(|(read, fields)| format!("{read}: {}", fields.join(" "))).collect()
}

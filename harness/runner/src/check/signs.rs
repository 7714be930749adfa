//! Extracts from a run the *signs* by which a sweep decides whether two runs have found the same bug.
//!
//! A *symptom* is a text of the form `CHECKER: ANOMALY`, followed by a message where that helps. Numbers,
//! times and ids in the message are replaced by `*`, so that the text is the same in each run:
//! `deaths: exit: * panicked at wal.rs:9: no entry *`. A *family* joins the symptoms that one bug causes in
//! different workloads. The signs also list the kinds of faults of the run, and its *holds*: the places in a
//! program at which a thread was stopped for a while.

use super::promises::{self, FaultEvidence};
use super::rules::{self, OF_SUITE, PRINTED as OF_OUTPUT};
use super::{panic_places, scenario};
use crate::spec::faults::strikes;
use crate::spec::rules::OF_COMMAND;
use crate::stored;
use checkers::{Anomaly, Report, Verdict, fault_spans};
use history::{Event, History, wording};
use regex::{Captures, Regex};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

/// The name of each family, and the names of its anomalies, separated by commas. Any other anomaly is a
/// family by itself.
const FAMILIES: [(&str, &str); 3] = [
    (
        "reads miss earlier writes",
        "stale read,stale element,not linearizable,G-single-realtime,G-single-process,G-nonadjacent-realtime,G-nonadjacent-process,\
  no-order-realtime,no-order-process,read your writes,monotonic reads,out of bounds,impossible count,missed increment,counter went backwards",
    ),
    (
        "writes are lost",
        "lost element,lost value,lost write,lost row,reordered appends,incompatible-order,not empty,diverged",
    ),
    ("the logs of replicas differ", "leader completeness,log matching,state machine safety,quorum overlap"),
];
/// The name of each group of faults, and its members. The faults of a group mostly provoke the same bugs.
pub const GROUPS_OF_FAULTS: [(&str, &[&str]); 2] =
    [("outage", &["partition", "packets", "pause", "connection"]), ("restart", &["kill", "crash", "pod"])];
/// The prefix of an entry of [`Signs::faults`] that names the place of a hold.
pub const HOLD_AT: &str = "hold@";

/// The largest number of symptoms that are recorded for one checker.
const MAX_SYMPTOMS: usize = 100;
/// The largest number of characters that are kept of a message or an explanation.
const LONGEST_TEXT: usize = 300;

/// What a sweep records of the reports of a run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Signs {
    /// The verdict of each checker and rule.
    pub rules: BTreeMap<String, Verdict>,
    /// Each symptom, with the beginning of its explanation.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub symptoms: BTreeMap<String, String>,
    /// The kinds of faults that may have had an effect, and the places of holds. Empty if there is no
    /// symptom.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub faults: BTreeSet<String>,
    /// The steps that follow each other on a node in the sequence diagram of its first anomaly, as in
    /// `gets append, sends ack`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub steps: BTreeSet<String>,
    /// For each symptom of a suite or of a Go panic, the less exact names that a known finding may have.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier_names: BTreeMap<String, [String; 2]>,
    /// The failures of the command after `--` that `--expect recovery` has excused, although it is not
    /// certain that they have met an outage.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub excused: BTreeSet<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tested: FaultEvidence,
    /// The likely mistake of its scenario, if the run bears that out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub likely_mistake: Option<String>,
    /// The number of steps of the operation of its scenario, if it has counted them to the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation_steps: Option<u32>,
    /// The name of the workload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workload: Option<String>,
    /// The kinds of faults that the run could not have, each with the reason.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub left_out: BTreeMap<String, String>,
    /// The summaries of the checkers that could not decide, if others have found an anomaly. A known finding
    /// does not excuse an undecided checker.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub undecided: Vec<String>,
    /// Whether the run made calls, and none has succeeded.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unserved: bool,
}

impl Signs {
    pub fn of(reports: &[Report], history: &History) -> Signs {
        let mut signs = Signs {
            rules: reports.iter().map(|report| (report.checker.clone(), report.verdict)).collect(),
            tested: promises::fault_evidence(reports),
            operation_steps: scenario::operation_steps(reports),
            is_unserved: history.ops().next().is_some() && !history.ops().any(|op| op.outcome.is_ok()),
            ..Signs::default()
        };
        for report in reports.iter().filter(|report| report.verdict == Verdict::Invalid) {
            signs.add_symptoms(report);
        }
        if signs.symptoms.is_empty() {
            return signs;
        }

        signs.undecided = undecided(reports, history);
        signs.likely_mistake = scenario::likely_mistake(reports).map(str::to_owned);
        for span in fault_spans(history) {
            if !span.is_skipped() {
                signs.faults.insert(span.fault.kind().name().to_owned());
            }
        }
        for strike in strikes::recorded(history) {
            if strike.is_hold() {
                signs.faults.insert(format!("{HOLD_AT}{}", strike.at.place));
            }
        }
        signs
    }

    /// Adds the symptoms of an invalid report. One without anomalies is itself a symptom.
    fn add_symptoms(&mut self, report: &Report) {
        let checker = &report.checker;
        let mut found = BTreeMap::new();
        if report.anomalies.is_empty() {
            found.insert(checker.clone(), report.summary.clone());
        }

        for anomaly in &report.anomalies {
            for mut symptom in symptoms(checker, anomaly) {
                if found.len() >= MAX_SYMPTOMS {
                    symptom = format!("{checker}: further anomalies");
                }
                if let Some(names) = stored::names_of_symptom(checker, anomaly, &symptom) {
                    self.earlier_names.insert(symptom.clone(), names);
                }
                found.entry(symptom).or_insert_with(|| shortened(&anomaly.story));
            }
        }
        self.symptoms.extend(found);
    }

    /// Returns whether a command of the user has found this symptom, and not a checker of the history.
    pub fn is_of_command(&self, symptom: &str) -> bool {
        self.symptoms
            .get(symptom)
            .is_some_and(|story| story.starts_with(OF_SUITE) || story.contains(OF_OUTPUT))
    }

    /// Returns whether the run had the fault `need`, or a fault of the group with that name.
    pub fn had(&self, need: &str) -> bool {
        self.faults.iter().any(|fault| fault == need || group_of(fault) == need)
    }
}

/// Returns the summaries of the checkers that could not decide, unless an anomaly has ended the work of the
/// system.
fn undecided(reports: &[Report], history: &History) -> Vec<String> {
    let mut invalid = reports.iter().filter(|report| report.verdict == Verdict::Invalid);
    let is_stuck = invalid.any(|report| report.checker == super::stalls::NAME);
    let has_ended =
        history.entries().iter().any(|entry| matches!(entry.event, Event::Died { .. } | Event::Violated(_)));
    if is_stuck || has_ended {
        return Vec::new();
    }
    let unknown = reports.iter().filter(|report| report.verdict == Verdict::Unknown);
    unknown.map(|report| shortened(&title(&report.checker, &report.summary))).collect()
}

/// Returns the name of the group of a fault, or of the fault itself if it is in none.
pub fn group_of(fault: &str) -> &str {
    GROUPS_OF_FAULTS.iter().find(|(_, faults)| faults.contains(&fault)).map_or(fault, |(group, _)| group)
}

/// Returns the name of the family of a symptom, or the symptom itself if it is in none.
pub fn family(symptom: &str) -> &str {
    if rules::is_outage(symptom) {
        return "tests cannot reach the system during a fault";
    }
    let Some((_, name)) = symptom.split_once(": ") else { return symptom };
    match FAMILIES.iter().find(|(_, members)| members.split(',').any(|member| member == name)) {
        Some((family, _)) => family,
        None => symptom,
    }
}

/// Returns whether a symptom is the exit of a node, whose message says more about its bug than the faults do.
pub fn is_exit(symptom: &str) -> bool {
    symptom.starts_with("deaths: ")
}

/// Returns the checker and the name of an anomaly, followed by the message of an exit, by a line of a log, by
/// each test that has failed, or by the sentence that a check has printed.
pub fn symptoms(checker: &str, anomaly @ Anomaly { name, story, .. }: &Anomaly) -> Vec<String> {
    static FAILED_TEST: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?m)^(?:    )?(?:(?:FAILED|ERROR) ([^ (\n]+)|(?:--- FAIL|FAIL|ERROR): ([^ \n]+) \(|test ([^ \n]+) \.\.\. FAILED)").expect("the pattern is constant")
    });
    let plain = title(checker, name);
    if rules::test_and_last_line(anomaly).is_some() {
        return vec![plain];
    }

    let mut messages = Vec::new();
    if is_exit(&plain) {
        let (story, place) = panic_places::split(story);
        let message = masked_exit(checkers::message_of_exit(story));
        if let Some(place) = place {
            return vec![format!("{plain}: {} at {place}", shortened(&message))];
        }
        messages.push(message);
    } else if story.starts_with(OF_SUITE) {
        for test in FAILED_TEST.captures_iter(story).filter_map(rules::first_group) {
            messages.push(test.as_str().to_owned());
        }
        if messages.is_empty()
            && let Some(last_line) = story.lines().skip(1).last()
        {
            // 0 and 1 are not masked: a count of none, one or many points to different bugs.
            messages.push(masked(last_line, &["0", "1"]));
        }
    } else if let Some(line) = checkers::forbidden_line(story) {
        messages.push(masked(line, &[]));
    } else if story.lines().next().is_some_and(|heading| heading.contains(OF_OUTPUT))
        && let Some(printed) = story.lines().nth(1).and_then(sentence)
    {
        messages.push(printed);
    }

    if messages.is_empty() {
        vec![plain]
    } else {
        messages.iter().map(|message| format!("{plain}: {}", shortened(message))).collect()
    }
}

/// Returns the name of an anomaly after the name of its checker.
pub fn title(checker: &str, name: &str) -> String {
    match checker {
        _ if checker == name => name.to_owned(),
        // It is the same bug as before the end of the history.
        super::stalls::NAME if name.starts_with("unexpected exit") => format!("deaths: {name}"),
        OF_COMMAND => format!("suite: {name}"),
        _ => format!("{checker}: {name}"),
    }
}

/// Replaces each word of a line that is not purely alphabetic by `*`. Returns `None` if too few words remain.
/// Such a line is a row of data, which would give each run a different symptom.
fn sentence(line: &str) -> Option<String> {
    const FEWEST_WORDS: usize = 6;
    let mut words: Vec<_> =
        line.split_whitespace().map(|word| if is_plain_word(word) { word } else { "*" }).collect();
    words.dedup();
    if words.iter().filter(|word| **word != "*").count() >= FEWEST_WORDS {
        Some(words.join(" "))
    } else {
        None
    }
}

fn is_plain_word(word: &str) -> bool {
    word.trim_end_matches([',', '.', ':']).chars().all(char::is_alphabetic)
}

/// Matches a UUID, or a sequence of words that each have a digit. The optional prefix is a day and a month,
/// as in `14 Mar `.
static VARYING: LazyLock<Regex> = LazyLock::new(|| {
    let uuid = "[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}";
    Regex::new(&format!(r"(?-u){uuid}|(?:[0-9]+ [A-Z][a-z][a-z] )?\w*[0-9]\w*(?:[-:.,/ ]\w*[0-9]\w*)*"))
        .expect("the pattern is constant")
});

/// Replaces numbers, times and ids by `*`, except for those to be `kept`.
pub fn masked(text: &str, kept: &[&str]) -> String {
    VARYING
        .replace_all(text.trim(), |found: &Captures<'_>| {
            let shown = if kept.contains(&&found[0]) { &found[0] } else { "*" };
            shown.to_owned()
        })
        .into_owned()
}

/// Masks the message of an exit, except for line numbers such as the 9 in `wal.rs:9`, which tell two panics
/// apart. A known finding with `*` in that position, as [`masked`] writes it, still matches.
fn masked_exit(message: &str) -> String {
    const SOURCES: [&str; 9] = [".rs:", ".go:", ".c:", ".h:", ".cc:", ".cpp:", ".java:", ".js:", ".py:"];
    let message = message.trim();
    let with_lines = VARYING.replace_all(message, |found: &Captures<'_>| {
        let before = &message[..found.get(0).map_or(0, |whole| whole.start())];
        let line = found[0].split(|character: char| !character.is_ascii_digit()).next().unwrap_or_default();
        let is_line = !line.is_empty() && SOURCES.iter().any(|ending| before.ends_with(ending));
        if is_line { line.to_owned() } else { "*".to_owned() }
    });
    // A longer message would be cut at another word than in those patterns.
    if with_lines.chars().count() > LONGEST_TEXT { masked(message, &[]) } else { with_lines.into_owned() }
}

pub fn shortened(text: &str) -> String {
    wording::shortened(text.replace('\n', " "), LONGEST_TEXT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_symptom_has_the_message_without_what_differs_between_runs() {
        let of = |checker, name: &str, story: &str| {
            let anomaly = Anomaly {
                name: name.to_owned(),
                key: None,
                story: story.to_owned(),
                events: Vec::new(),
                circles: Vec::new(),
            };
            symptoms(checker, &anomaly).join(" & ")
        };
        let exit = "n2 exited at 1.5s: last log line: 2030-01-01 10:00:00 panicked at wal.rs:9:5: no entry 8e9e05c5. It had a power cut at 1s";
        assert_eq!(of("deaths", "exit", exit), "deaths: exit: * panicked at wal.rs:9: no entry *");
        assert_eq!(
            of("c", "c", "The command ran from 1s\nFAILED a.py::t1 - x\n--- FAIL: TestB (1s)\n2 failed"),
            "c: a.py::t1 & c: TestB"
        );
        assert_eq!(of("c", "c", "The command ran from 1s\ncharges=7 jobs=0"), "c: charges=* jobs=0");
        let printed = |line| of("c", "c", &format!("At 1s the check printed:\n{line}\nmore"));
        assert_eq!(
            printed("the watch 'ann' got [4, 5, 7], so it has a gap"),
            "c: the watch * got * so it has a gap"
        );
        assert_eq!(printed("seat=3 ann bob"), "c");
        assert_eq!(family(&of("linearizable", "stale read", "")), family("set-full: stale element"));
        assert_ne!(family("set: lost element"), family("set-full: stale element"));
    }
}

//! The file in which a team lists the findings that it knows, so that a sweep fails only for others.
//!
//! An [`Entry`] *explains* a symptom of a run if the system is the same, the symptom matches one of its
//! patterns or their families, and the run had the entry's `scenario` and all faults that it `needs`. A run
//! is *excused* if each of its symptoms is explained. An entry stops explaining anything once its stored run
//! passes (`retry.rs`), and does not explain runs that are far more frequent than it was (`frequency.rs`).

use super::frequency::Seen;
use crate::Conclusion;
use crate::sweep::results::TestLine;
use cluster::HarnessError;
use formats::read_text;
use history::wildcards::matches_pattern;
use runner::check::signs::{GROUPS_OF_FAULTS, HOLD_AT, family, is_exit};
use runner::spec::scenario::variations;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use toml::Spanned;

/// The file in the working directory that is read unless another is named.
pub const FILE: &str = "known-findings.toml";
/// The `scenario` of a finding in runs with random faults.
pub const NO_SCENARIO: &str = "none";
const MAX_BYTES: u64 = 16 << 20;
/// The largest plausible number of runs of a sweep.
const MAX_RUNS: u32 = 100_000_000;

/// A known finding, as the file lists it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    pub reason: String,
    pub system: String,
    /// Patterns in which `*` stands for any text, and `NUMBER` for any number.
    pub symptoms: Vec<String>,
    /// The faults that a run must have had. It is never optional, so that a lost line cannot widen an entry.
    pub needs: Vec<String>,
    /// The classic scenario whose runs it explains, or [`NO_SCENARIO`]. Without it, any run may have it.
    pub scenario: Option<String>,
    /// Where the only fault of its smallest run meets the bug.
    pub place: Option<String>,
    /// A `bug.tribunal` that shows it.
    pub run: Option<PathBuf>,
    /// How often it was seen when it was accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<Seen>,
    /// The tests of this sweep that have its symptom, but are too many to be this finding.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub exceeded_by: BTreeSet<Vec<String>>,
    /// The further symptoms whose smallest runs have had its place in this sweep.
    #[serde(skip)]
    pub recognised: Vec<String>,
    /// Whether its stored run has passed in this sweep.
    #[serde(skip)]
    pub is_gone: bool,
}

/// Stands for a number in the symptoms of an entry. The symptoms of a run have `*` for each number but 0
/// and 1.
const NUMBER: &str = "<number>";

/// Returns the symptom of a run as an entry has it.
pub fn with_number_wildcards(symptom: &str) -> String {
    // A symptom has `*` for each number but 0 and 1. If it has such a number, a 1 in it probably varies too.
    let has_varying_number = symptom.contains('*');
    let mut replaced = String::new();
    for (start, character) in symptom.char_indices() {
        let end = start + character.len_utf8();
        let is_alone = !symptom[..start]
            .ends_with(|before: char| before.is_alphanumeric() || "_:.".contains(before))
            && !symptom[end..].starts_with(|after: char| after.is_alphanumeric() || after == '_');
        if character == '*' || (character == '1' && is_alone && has_varying_number) {
            replaced += NUMBER;
        } else {
            replaced.push(character);
        }
    }
    replaced
}

/// Returns whether a symptom of a run is one that a pattern of an entry describes.
fn matches_symptom(pattern: &str, symptom: &str) -> bool {
    if !pattern.contains(NUMBER) {
        return matches_pattern(pattern, symptom);
    }
    let parts = pattern.split('*').map(|part| regex::escape(part).replace(NUMBER, r"(?:\*|[0-9]+)"));
    let expression = format!("^{}$", parts.collect::<Vec<_>>().join(".*"));
    regex::Regex::new(&expression).is_ok_and(|expression| expression.is_match(symptom))
}

/// Returns whether a pattern lacks the name of a checker or a rule at its beginning.
fn is_vague(symptom: &str) -> bool {
    symptom.split(':').next().is_none_or(|checker| checker.trim().is_empty() || checker.contains('*'))
}

/// Returns whether a pattern matches all that a checker finds, as `set: *` does.
fn matches_whole_checker(symptom: &str) -> bool {
    symptom.split_once(':').is_some_and(|(_, rest)| rest.trim() == "*")
}

/// Returns whether a need names the place of a hold, or one kind or group of faults.
fn names_one_fault(need: &str) -> bool {
    need.starts_with(HOLD_AT) || (!need.is_empty() && !need.contains([' ', ',', ':', '*']))
}

/// Returns the classic scenarios whose steps a test has taken, or else [`NO_SCENARIO`].
pub fn scenarios_of(line: &TestLine) -> impl Iterator<Item = &str> {
    variations::originals(line.classic.as_deref().unwrap_or(NO_SCENARIO))
}

/// The contents of the file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    #[serde(default)]
    finding: Vec<Spanned<Entry>>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Known(pub Vec<Entry>);

impl Known {
    /// Reads the given file, or else the usual one if it exists.
    ///
    /// # Errors
    /// If it has any mistake.
    pub fn read(given: Option<&Path>) -> Result<Known, HarnessError> {
        let path = match given {
            Some(path) => path,
            None if Path::new(FILE).symlink_metadata().is_ok() => Path::new(FILE),
            None => return Ok(Known::default()),
        };
        let is_huge = path.metadata().is_ok_and(|file| file.len() > MAX_BYTES);
        let text = if is_huge {
            Err(format!("it has more than {} MiB; name the right file with --known", MAX_BYTES >> 20))
        } else {
            read_text(path)
        };
        let read =
            text.and_then(|text| Known::parse(&text.replace("\r\n", "\n"), path.parent().unwrap_or(path)));
        read.map_err(|why| HarnessError::new(format!("read the known findings in {}", path.display()), why))
    }

    fn parse(text: &str, home: &Path) -> Result<Known, String> {
        let file: Written = toml::from_str(text).map_err(|why| why.to_string())?;
        let mut entries = Vec::new();
        for written in file.finding {
            let line = text[..written.span().start].matches('\n').count() + 1;
            let mut entry = written.into_inner();
            entry.run = entry.run.map(|run| home.join(run));
            entry.check().map_err(|why| format!("the finding in line {line}: {why}"))?;
            entries.push(entry);
        }
        Ok(Known(entries))
    }

    /// Returns whether a test is invalid, but only for known findings.
    pub fn excuses(&self, line: &TestLine) -> bool {
        line.verdict == Conclusion::Invalid
            && line.symptoms().all(|symptom| self.0.iter().any(|entry| entry.explains(line, symptom)))
    }

    /// Returns whether each entry that explains a symptom of a test says how often it was seen. An entry
    /// without counts excuses any number of runs.
    pub fn has_counts_for(&self, line: &TestLine) -> bool {
        self.0.iter().all(|entry| entry.seen.is_some() || !entry.explains_any_symptom(line))
    }
}

impl Entry {
    fn check(&self) -> Result<(), String> {
        if self.reason.trim().is_empty() {
            Err("give it a `reason`, such as the address of its issue".to_owned())
        } else if self.symptoms.is_empty() || self.symptoms.iter().any(|symptom| is_vague(symptom)) {
            Err("each of its `symptoms` must begin with the name of a checker or a rule, as in \"set: lost element\"".to_owned())
        } else if !self.needs.iter().all(|need| names_one_fault(need)) {
            Err(format!(
                "each of its `needs` must be one kind of fault, or {}",
                GROUPS_OF_FAULTS.map(|(group, _)| group).join(", or ")
            ))
        } else if self
            .seen
            .as_ref()
            .is_some_and(|seen| seen.runs > seen.of || seen.of == 0 || seen.of > MAX_RUNS)
        {
            Err("in `seen`, `runs` counts the runs with the finding, and `of` all runs of that sweep"
                .to_owned())
        } else if let Some(run) = self.run.as_ref().filter(|run| !run.is_file()) {
            Err(format!(
                "there is no file {}; copy the bug.tribunal of the finding there, or remove `run`",
                run.display()
            ))
        } else {
            Ok(())
        }
    }

    pub fn is_of(&self, system: &str) -> bool {
        self.system.trim_start_matches("./") == system.trim_start_matches("./")
    }

    pub fn is_same(&self, other: &Entry) -> bool {
        (&self.reason, &self.system, &self.symptoms, &self.needs, &self.scenario)
            == (&other.reason, &other.system, &other.symptoms, &other.needs, &other.scenario)
    }

    /// Returns whether it lists a symptom, or has another of the same family.
    pub fn has(&self, symptom: &str) -> bool {
        self.lists(symptom)
            || self.symptoms.iter().chain(&self.recognised).any(|listed| family(listed) == family(symptom))
    }

    /// Returns whether one of its patterns matches a symptom.
    pub fn lists(&self, symptom: &str) -> bool {
        self.symptoms.iter().any(|listed| listed == symptom || matches_symptom(listed, symptom))
    }

    /// Returns whether it excuses at least one symptom of a test.
    pub fn explains_any_symptom(&self, line: &TestLine) -> bool {
        line.symptoms().any(|symptom| self.explains(line, symptom))
    }

    /// Returns whether it excuses this symptom of a test.
    pub fn explains(&self, line: &TestLine, symptom: &str) -> bool {
        !self.is_gone
            && self.is_of(&line.subject.system)
            && (self.has(symptom)
                || self.has_earlier_name(line, symptom)
                || self.has_consequence(line, symptom))
            && self.scenario.as_deref().is_none_or(|own| scenarios_of(line).any(|other| other == own))
            && !self.exceeded_by.contains(&line.test)
            && self.needs.iter().all(|need| line.signs.had(need))
    }

    /// Returns whether a symptom is probably a consequence of this finding: the finding is rare, and in the
    /// same run the same checker has also reported one of the listed symptoms. A new bug would mostly show in
    /// other runs too. A finding is rare if it was `seen` in at most a quarter of the runs.
    fn has_consequence(&self, line: &TestLine, symptom: &str) -> bool {
        let checker = ["linearizable: ", "list-append: ", "rw-register: "]
            .into_iter()
            .find(|checker| symptom.starts_with(checker));
        let is_rare = self.seen.as_ref().is_some_and(|seen| seen.runs <= seen.of / 4);
        is_rare
            && checker.is_some_and(|checker| {
                line.symptoms().any(|other| other.starts_with(checker) && self.lists(other))
            })
    }

    /// Returns why it may excuse other bugs too, given the runs that it has explained.
    pub fn why_too_wide<'l>(&self, runs: impl Iterator<Item = &'l TestLine>) -> Option<String> {
        for line in runs {
            if let Some(symptom) =
                line.symptoms().find(|symptom| !self.has(symptom) && self.has_earlier_name(line, symptom))
            {
                let what = if is_exit(symptom) { "its panic in any line" } else { "any failure of its test" };
                return Some(format!("it excuses {what}, such as {symptom:?}"));
            }
        }

        let is_of_history = self.symptoms.iter().any(|symptom| family(symptom) != symptom);
        match self.symptoms.iter().find(|symptom| matches_whole_checker(symptom)) {
            Some(pattern) => Some(format!("{pattern:?} matches all that this checker finds")),
            None if is_of_history && self.needs.is_empty() && self.seen.is_none() => {
                Some("it excuses its symptom under any faults, in any number of runs".to_owned())
            }
            None => None,
        }
    }

    /// Returns whether it lists a symptom by one of its less exact names.
    fn has_earlier_name(&self, line: &TestLine, symptom: &str) -> bool {
        line.signs.earlier_names.get(symptom).is_some_and(|names| names.iter().any(|name| self.lists(name)))
    }

    /// Returns the entry as the file has it.
    pub fn text(&self) -> String {
        let fields = toml::to_string(&Entry { seen: None, ..self.clone() }).unwrap_or_default();
        let mut text = format!("[[finding]]\n{fields}");
        // The counts are for Tribunal, so they take only one line.
        if let Some(seen) = &self.seen
            && let Ok(counts) = toml::Value::try_from(seen)
        {
            text += &format!("seen = {counts}\n");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\n[[finding]]\nreason = 'issue 7'\nsystem = 'raft'\nsymptoms = ['set: lost element']\nneeds = ['restart']\n";

    #[test]
    fn a_run_is_excused_only_if_each_symptom_is_known_with_its_faults() {
        let known = Known::parse(TEXT, Path::new("")).unwrap();
        let lines = [
            ("queue: lost value", "kill clock"),
            ("set: lost element", "pause"),
            ("set: lost element;bank: wrong total", "kill"),
        ];
        assert_eq!(
            lines.map(|(symptoms, faults)| known.excuses(&TestLine::showing(1, symptoms, faults))),
            [true, false, false]
        );
    }

    #[test]
    fn a_masked_number_matches_only_numbers() {
        let proposed = with_number_wildcards("suite: t1 [went from * to 1 at a.py:1]");
        assert_eq!(proposed, "suite: t1 [went from <number> to <number> at a.py:1]");
        for (end, matches) in [("*", true), ("1", true), ("0", true), ("nothing", false), ("* or *", false)] {
            let symptom = format!("suite: t1 [went from * to {end} at a.py:1]");
            assert_eq!(matches_symptom(&proposed, &symptom), matches, "{symptom}");
        }
        assert!(matches_symptom("suite: * [got <number>]", "suite: any test [got *]"));
        assert!(matches_symptom("suite: got *", "suite: got any words"));
    }

    #[test]
    fn a_rare_finding_excuses_further_symptoms_only_in_its_own_runs() {
        let excuses = |(runs, symptoms): (u32, &str)| {
            let text = format!(
                "{}seen = {{ runs = {runs}, of = 100 }}",
                TEXT.replace("set: lost element", "linearizable: a")
            );
            Known::parse(&text, Path::new("")).unwrap().excuses(&TestLine::showing(1, symptoms, "kill"))
        };
        let both = "linearizable: a;linearizable: b";
        let cases = [(9, both), (90, both), (9, "linearizable: b"), (9, "linearizable: a;deaths: b")];
        assert_eq!(cases.map(excuses), [true, false, false, false]);
    }

    #[test]
    fn a_typing_error_is_refused_with_its_line_or_excuses_no_more() {
        let others = [
            TestLine::showing(1, "set: lost element", "pause"),
            TestLine::showing(2, "set: duplicate element", "kill"),
        ];
        let letters = (0..TEXT.len()).flat_map(|at| {
            ["", "x", "#", "'", "*", "\n"].map(|new| [&TEXT[..at], new, &TEXT[at + 1..]].concat())
        });
        for text in letters.chain(TEXT.lines().map(|line| TEXT.replace(line, ""))) {
            match Known::parse(&text, Path::new("")) {
                Ok(known) => assert!(!others.iter().any(|line| known.excuses(line)), "{text}"),
                Err(why) => assert!(why.contains("line "), "{why}"),
            }
        }
    }
}

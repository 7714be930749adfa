//! The results of a sweep for people: as text, as a page, and for CI systems.
//!
//! A *finding* is a group of failed runs that probably show the same bug (see `findings`). A *known* finding
//! has an entry in the user's file of known findings, and *excuses* the runs that it explains. For each new
//! finding, the report proposes such an entry.

use super::classics;
use super::findings::known;
use super::findings::{Finding, Smallest, State, Triage};
use super::results::{self, Subject, TestLine};
use crate::Conclusion;
use checkers::Verdict;
use minijinja::value::Serde;
use minijinja::{Value, context};
use runner::check::promises::Promises;
use runner::check::rules::SUITE_FOLDER;
use runner::check::signs::{HOLD_AT, group_of};
use runner::report::count::counted;
use runner::report::junit::{self, Case, Outcome, Suite};
use runner::report::{markup, promises};
use runner::store::portable;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;

/// How many findings, and how many further symptoms of each, a page has.
const MAX_FINDINGS: usize = 200;
const MAX_SYMPTOMS: usize = 8;
/// How many lines the terminal gets for something that each system has.
const LINES_FOR_SYSTEMS: usize = 2;
/// How many lines the terminal gets for the promises that have ended alike.
const LINES_FOR_PROMISES: usize = 6;

/// Returns the address of the page of a run, if it has one.
type Link<'l> = &'l dyn Fn(&Path) -> Option<String>;

/// The numbers of runs with each result of a rule or an assertion.
#[derive(Default, Serialize)]
struct Tally {
    held: usize,
    violated: usize,
    /// The runs in which a rule had no verdict, or an assertion was not met.
    open: usize,
}

/// A failure of a suite that `--expect recovery` has excused.
#[derive(Serialize)]
struct Excused<'r> {
    failure: &'r str,
    runs: usize,
    /// The folder with the outputs of the first of these runs.
    folder: Option<String>,
}

/// The results of a sweep, sorted into new and known findings.
pub struct Report<'r> {
    results: &'r [TestLine],
    triage: &'r Triage,
    /// The promises of the sweep, which give its verdict.
    pub promises: Promises,
    pub findings: Vec<Finding<'r>>,
    pub known: Vec<(&'r known::Entry, State)>,
}

impl<'r> Report<'r> {
    pub fn new(results: &'r [TestLine], triage: &'r Triage, promises: Promises) -> Report<'r> {
        Report {
            results,
            triage,
            promises,
            findings: triage.findings(results),
            known: triage.states(results),
        }
    }

    /// Counts the runs of the seeds by their verdicts. An invalid run with only known findings is known.
    fn counts(&self) -> String {
        let (known, others): (Vec<_>, Vec<_>) = self
            .results
            .iter()
            .filter(|line| line.is_of_seed())
            .partition(|line| self.triage.known.excuses(line));
        let [valid, invalid, unknown, errors] =
            [Conclusion::Valid, Conclusion::Invalid, Conclusion::Unknown, Conclusion::Error]
                .map(|verdict| others.iter().filter(|line| line.verdict == verdict).count());
        format!(
            "{}: {valid} valid, {invalid} invalid, {unknown} not tested, {}{}",
            counted(known.len() + others.len(), "run", "runs"),
            counted(errors, "error", "errors"),
            known_runs(known.len())
        )
    }

    /// Counts the runs that the sweep has added: those of classic scenarios, and all others. Returns a label
    /// and a text for each of the two that it has.
    fn counts_of_added(&self) -> Vec<(&'static str, String)> {
        let (scenarios, plain): (Vec<_>, Vec<_>) =
            self.results.iter().filter(|line| !line.is_of_seed()).partition(|line| line.classic.is_some());
        let mut counts = Vec::new();
        for (label, runs) in [("scenarios", scenarios), ("added runs", plain)] {
            let [passed, failed] = [Conclusion::Valid, Conclusion::Invalid]
                .map(|verdict| runs.iter().filter(|line| line.verdict == verdict).count());
            let untested = runs.len() - passed - failed;
            if !runs.is_empty() {
                counts.push((label, format!("{passed} valid, {failed} invalid, {untested} not tested")));
            }
        }
        counts
    }

    fn new_findings(&self) -> impl Iterator<Item = &Finding<'r>> {
        self.findings.iter().filter(|finding| finding.conclusion() == Conclusion::Invalid)
    }

    /// Returns the name of the state of a known finding, and its evidence. The evidence names what the entry
    /// has excused beyond its own symptoms, which may be another bug.
    fn words(&self, entry: &known::Entry, state: &State) -> (&'static str, String) {
        let mut related = BTreeSet::new();
        for line in self.results.iter().filter(|line| line.verdict == Conclusion::Invalid) {
            related.extend(
                line.symptoms().filter(|symptom| entry.explains(line, symptom) && !entry.lists(symptom)),
            );
        }

        let (name, mut evidence) = state.words();
        if !related.is_empty() {
            let _ = write!(evidence, "; also as {}", related.into_iter().collect::<Vec<_>>().join(", "));
        }
        (name, evidence)
    }

    /// Returns the runs that an entry explains.
    fn runs_of(&self, entry: &known::Entry) -> impl Iterator<Item = &'r TestLine> {
        let invalid = self.results.iter().filter(|line| line.verdict == Conclusion::Invalid);
        invalid.filter(move |line| entry.explains_any_symptom(line))
    }

    /// Returns the failures that `--expect recovery` has excused. The rarest come first, because any outage
    /// causes the frequent ones.
    fn excused_failures(&self) -> Vec<Excused<'r>> {
        let mut runs = BTreeMap::<&str, Vec<&TestLine>>::new();
        for line in self.results {
            for failure in &line.signs.excused {
                runs.entry(failure).or_default().push(line);
            }
        }
        let mut failures = Vec::new();
        for (failure, runs) in runs {
            let first = runs.iter().filter_map(|line| line.run.as_ref()).min();
            let folder = first.map(|run| run.join(SUITE_FOLDER).display().to_string());
            failures.push(Excused { failure, runs: runs.len(), folder });
        }
        failures.sort_by_key(|excused| excused.runs);
        failures
    }

    /// Names the rarest excused failure, and counts the others.
    fn remark_on_excused(&self) -> Option<String> {
        let failures = self.excused_failures();
        let (Excused { failure, runs, folder }, others) = failures.split_first()?;
        let mut text = format!("--expect recovery excuses {failure} in {}", counted(*runs, "run", "runs"));
        if !others.is_empty() {
            let _ = write!(
                text,
                ", and {} in the report",
                counted(others.len(), "more failure", "more failures")
            );
        }
        if let Some(folder) = folder {
            let _ = write!(text, "; look for wrong results in {folder}");
        }
        Some(text)
    }

    /// Returns the lines of the promises. With a violation, whose finding says more, these are only the
    /// untested ones.
    fn lines_of_promises(&self) -> String {
        let mut by_label: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (label, line) in self.promises.lines() {
            by_label.entry(label).or_default().push(line);
        }
        if self.promises.verdict() == Verdict::Invalid {
            by_label.retain(|label, _| *label == "not tested");
        }
        let groups =
            by_label.iter().map(|(label, lines)| some_lines(&format!("{label}:"), lines, LINES_FOR_PROMISES));
        groups.collect()
    }

    /// Returns the reasons to doubt that the known findings hide no bug.
    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.triage.excesses.clone();
        for (entry, state) in &self.known {
            let is_untried = matches!(state, State::StillThere(_)) && entry.run.is_some();
            if is_untried && let Some(State::NotSeen(why)) = self.triage.retried_state(entry) {
                warnings.push(format!("the known finding {:?} excuses runs, but {why}", entry.reason));
            }
            if let Some(why) = entry.why_too_wide(self.runs_of(entry)) {
                let remedy = "run once without it, and accept the entries that are proposed then";
                warnings.push(format!("the known finding {:?} is too wide: {why}; {remedy}", entry.reason));
            }
        }
        if !self.results.is_empty() && self.results.iter().all(|line| self.triage.known.excuses(line)) {
            warnings.push(
                "every run was excused, and a known finding may hide other bugs in its run; also test without the faults that it needs".to_owned(),
            );
        }
        warnings
    }

    /// Returns the text that would make a finding known.
    fn entry(&self, finding: &Finding<'_>) -> String {
        let name = finding.runs[0].subject.name();
        let runs =
            self.results.iter().filter(|line| line.is_of_seed() && line.subject.name() == name).count();
        let has_added_run = finding.runs.iter().any(|line| !line.is_of_seed());
        let fair_sample = if self.triage.is_biased || has_added_run { None } else { Some(runs) };
        finding.entry(fair_sample).text() + &remark(finding)
    }

    /// Returns the summary for the terminal. The page has the details.
    pub fn text(&self) -> String {
        let mut text = self.counts();
        // Otherwise the first line of a failed sweep could read like a pass.
        let mut added = self.results.iter().filter(|line| !line.is_of_seed());
        if let Some(line) =
            added.find(|line| line.verdict == Conclusion::Invalid && !self.triage.known.excuses(line))
        {
            text += if line.is_added { "; added runs FAILED" } else { "; scenarios FAILED" };
        }
        text += "\n";
        for (label, counts) in self.counts_of_added() {
            let _ = writeln!(text, "{:12}{counts}", format!("{label}:"));
        }
        text += &self.lines_of_promises();
        text += &lines_for_systems("reach:", &results::gaps(self.results));
        if let Some(remark) = self.remark_on_excused() {
            let _ = writeln!(text, "excused:    {remark}");
        }
        for (entry, state) in &self.known {
            let (name, evidence) = self.words(entry, state);
            let _ = writeln!(text, "known:      {}: {name}, {evidence}", entry.reason);
        }
        for warning in self.warnings() {
            let _ = writeln!(text, "warning:    {warning}");
        }
        if !self.known.is_empty() {
            let _ =
                writeln!(text, "new:        {}", counted(self.new_findings().count(), "finding", "findings"));
        }

        for finding @ Finding { runs, smallest, .. } in &self.findings {
            let _ = writeln!(text, "\n{} × {}  {}", runs.len(), runs[0].verdict, finding.name());
            let also = also(finding);
            if !also.is_empty() {
                let _ = writeln!(text, "  also:       {also}");
            }
            if let Some(scenario) = classics::with_likely_mistake(runs) {
                let _ = writeln!(text, "  scenario:   {scenario}");
            }
            let _ = writeln!(text, "  reproduce:  {}", results::reproduce_command(runs));
            if let Some(run) = &runs[0].run {
                let _ = writeln!(text, "  stored in:  {}", run.display());
            }
            if let Some(Smallest { shrunk, .. }) = smallest {
                let _ = writeln!(
                    text,
                    "  smallest:   {}; {}",
                    shrunk.size,
                    shrunk.run.join(portable::FILE).display()
                );
            }
        }
        text
    }

    /// Returns the entries that would make the new findings known.
    pub fn entries(&self) -> String {
        self.new_findings().map(|finding| self.entry(finding) + "\n").collect()
    }

    /// Returns the body of the page. `link` returns the address of a run's page, and `places` says what a
    /// search has reached.
    pub fn html(&self, link: &dyn Fn(&Path) -> Option<String>, places: &str) -> String {
        markup::filled(include_str!("report.html"), context! { places, ..self.values(link) })
    }

    /// Returns a document for JUnit with the promises and the findings. New findings fail, and known ones are
    /// skipped.
    pub fn junit(&self) -> String {
        let mut cases = promises::cases("promises", &self.promises);
        let (new, undecided) = self.new_and_undecided();
        for finding in new.iter().take(MAX_FINDINGS) {
            let details = Some(explanation(finding));
            let outcome = Outcome::Failure { message: self.frequency(finding), details };
            cases.push(Case::new("new", &finding.name(), outcome));
        }
        for finding in undecided.iter().take(MAX_FINDINGS) {
            let details = Some(results::reproduce_command(&finding.runs));
            let outcome = Outcome::Error { message: self.frequency(finding), details };
            cases.push(Case::new("undecided", &finding.name(), outcome));
        }
        for (entry, state) in &self.known {
            let outcome = if matches!(state, State::Gone(_)) {
                Outcome::Passed
            } else {
                let (name, evidence) = self.words(entry, state);
                Outcome::Skipped { message: format!("{name}, {evidence}") }
            };
            cases.push(Case::new("known", &entry.reason, outcome));
        }

        junit::document(&[Suite { name: "findings".to_owned(), seconds: None, cases }])
    }

    /// Returns the new findings, and the groups of runs without a verdict.
    fn new_and_undecided(&self) -> (&[Finding<'r>], &[Finding<'r>]) {
        self.findings.split_at(self.new_findings().count())
    }

    /// Returns how many runs of its system and bug have a finding, such as `in 3 of 20 runs`.
    fn frequency(&self, finding: &Finding<'_>) -> String {
        let Subject { system, bug, .. } = &finding.runs[0].subject;
        let all =
            self.results.iter().filter(|line| line.subject.system == *system && line.subject.bug == *bug);
        format!("in {} of {} runs", finding.runs.len(), all.count())
    }

    /// Returns the values for the template of the page.
    fn values(&self, link: Link<'_>) -> Value {
        let mut known = Vec::new();
        for (entry, state) in &self.known {
            let (state, evidence) = self.words(entry, state);
            let first_run = self.runs_of(entry).find_map(|line| link(line.run.as_deref()?));
            known.push(context! { entry => Serde(entry), state, evidence, link => first_run });
        }

        let (new, undecided) = self.new_and_undecided();
        let mut counts = self.counts();
        for (label, added) in self.counts_of_added() {
            let _ = write!(counts, "; {label}: {added}");
        }
        context! {
            counts,
            verdict => crate::verdict_line(&self.promises),
            promises => Value::from_safe_string(promises::table(&self.promises)),
            new => self.values_of_findings(new, link),
            undecided => self.values_of_findings(undecided, link),
            more => new.len().saturating_sub(MAX_FINDINGS) + undecided.len().saturating_sub(MAX_FINDINGS),
            file => known::FILE,
            known,
            warnings => self.warnings(),
            gaps => results::gaps(self.results),
            excused => Value::from_iter(self.excused_failures().iter().take(MAX_FINDINGS).map(Serde)),
            rules => Serde(Vec::from_iter(self.rules())),
            assertions => Serde(Vec::from_iter(self.assertions())),
            reached => results::reached(self.results),
        }
    }

    /// Returns the values for as many of these findings as a page has.
    fn values_of_findings(&self, findings: &[Finding<'_>], link: Link<'_>) -> Vec<Value> {
        let mut values = Vec::new();
        for finding @ Finding { runs, smallest, .. } in findings.iter().take(MAX_FINDINGS) {
            let smallest = smallest.as_ref().map(|Smallest { shrunk, .. }| {
                context! {
                    size => &shrunk.size,
                    story => &shrunk.story,
                    link => link(&shrunk.run),
                    file => shrunk.run.join(portable::FILE).display().to_string(),
                }
            });
            values.push(context! {
                name => finding.name(),
                also => also(finding),
                entry => self.entry(finding),
                command => results::reproduce_command(runs),
                count => runs.len(),
                frequency => self.frequency(finding),
                sentence => sentence(finding),
                link => runs[0].run.as_deref().and_then(link),
                smallest,
            });
        }
        values
    }

    /// Counts the verdicts of the rules, by system and rule.
    fn rules(&self) -> BTreeMap<(&str, &str), Tally> {
        let mut tallies = BTreeMap::<(&str, &str), Tally>::new();
        for line in self.results {
            for (rule, verdict) in &line.signs.rules {
                let tally = tallies.entry((&line.subject.system, rule)).or_default();
                match verdict {
                    Verdict::Valid => tally.held += 1,
                    Verdict::Invalid => tally.violated += 1,
                    Verdict::Unknown => tally.open += 1,
                }
            }
        }
        tallies
    }

    /// Counts the results of the assertions, by system and message.
    fn assertions(&self) -> BTreeMap<(&str, &str), Tally> {
        let mut tallies = BTreeMap::<(&str, &str), Tally>::new();
        for line in self.results {
            for (message, has_held) in &line.assertions {
                let as_symptom = format!(": {message}");
                let tally = tallies.entry((&line.subject.system, message)).or_default();
                if line.signs.symptoms.keys().any(|symptom| symptom.ends_with(&as_symptom)) {
                    tally.violated += 1;
                } else if *has_held {
                    tally.held += 1;
                } else {
                    tally.open += 1;
                }
            }
        }
        tallies
    }
}

/// Returns what a count of runs appends for those with only known findings.
pub(super) fn known_runs(count: usize) -> String {
    if count == 0 { String::new() } else { format!(", {count} known") }
}

/// Returns a labelled line for each system's text. Of many systems, only the first gets a line.
pub fn lines_for_systems(label: &str, texts: &[String]) -> String {
    some_lines(label, texts, LINES_FOR_SYSTEMS)
}

/// Returns at most `most` lines: one with a label for each text, or else a last one that counts the others.
fn some_lines(label: &str, texts: &[String], most: usize) -> String {
    let shown = if texts.len() <= most { texts.len() } else { most - 1 };
    let mut lines: String = texts[..shown].iter().map(|text| format!("{label:12}{text}\n")).collect();
    if shown < texts.len() {
        let _ = writeln!(lines, "{:12}… and {} more in the report", "", texts.len() - shown);
    }
    lines
}

/// Returns the beginning of the explanation of a finding's main symptom.
fn sentence<'r>(finding: &Finding<'r>) -> Option<&'r String> {
    finding.runs.iter().find_map(|line| line.signs.symptoms.get(finding.symptoms[0]))
}

/// Returns what went wrong in a finding, what happens in its smallest run, and the command that repeats it.
fn explanation(finding: &Finding<'_>) -> String {
    let mut lines: Vec<String> = sentence(finding).into_iter().cloned().collect();
    if let Some(Smallest { shrunk, .. }) = &finding.smallest {
        lines.push(format!("The smallest run has {}:", shrunk.size));
        lines.extend(shrunk.story.iter().map(|line| format!("  {line}")));
    }
    lines.push(results::reproduce_command(&finding.runs));
    lines.join("\n")
}

/// Returns the further symptoms of a new finding.
fn also(finding: &Finding<'_>) -> String {
    if finding.conclusion() != Conclusion::Invalid {
        return String::new();
    }
    let others: Vec<_> = finding.symptoms.iter().skip(1).take(MAX_SYMPTOMS).copied().collect();
    others.join("; ")
}

/// Returns the comment below the entry of a finding.
fn remark(finding: &Finding<'_>) -> String {
    match &finding.smallest {
        Some(Smallest { shrunk, needs }) => {
            let wide = if needs.is_empty() {
                "# No fault is known to be needed, so this excuses its symptoms under any faults.\n"
            } else {
                ""
            };
            format!("{wide}# run = \"NAME.tribunal\"  # a copy of {:?}\n", shrunk.run.join(portable::FILE))
        }
        None => {
            let mut common: BTreeSet<_> =
                finding.runs[0].signs.faults.iter().map(|fault| group_of(fault)).collect();
            common.retain(|group| {
                !group.starts_with(HOLD_AT) && finding.runs.iter().all(|run| run.signs.had(group))
            });
            format!(
                "# It was not shrunk, so this excuses its symptoms under any faults. It may need some of {:?}.\n",
                common.into_iter().collect::<Vec<_>>()
            )
        }
    }
}

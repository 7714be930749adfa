//! The results of a sweep for people: as text, as a page, and for CI systems.

use super::findings::known;
use super::findings::{Finding, State, Triage};
use super::results::{self, TestLine};
use crate::check::claims::Support;
use crate::check::rules::SUITE_FOLDER;
use crate::check::signs::{HOLD_AT, group_of};
use crate::explore::Conclusion;
use crate::report::count::counted;
use crate::report::markup;
use crate::store::portable;
use minijinja::{Value, context};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;

/// How many findings, and how many further symptoms of each, a page has.
const MAX_FINDINGS: usize = 200;
const MAX_SYMPTOMS: usize = 8;
/// How many excused failures of a suite are named.
const MAX_EXCUSED: usize = 5;

pub struct Report<'r> {
    results: &'r [TestLine],
    triage: &'r Triage,
    pub findings: Vec<Finding<'r>>,
    pub known: Vec<(&'r known::Entry, State)>,
}

impl<'r> Report<'r> {
    pub fn new(results: &'r [TestLine], triage: &'r Triage) -> Report<'r> {
        Report { results, triage, findings: triage.findings(results), known: triage.states(results) }
    }

    fn counts(&self) -> String {
        let [valid, invalid, unknown, errors] =
            [Conclusion::Valid, Conclusion::Invalid, Conclusion::Unknown, Conclusion::Error]
                .map(|it| self.results.iter().filter(|line| line.verdict == it).count());
        format!(
            "{}: {valid} valid, {invalid} invalid, {unknown} unknown, {}",
            counted(self.results.len(), "run", "runs"),
            counted(errors, "error", "errors")
        )
    }

    fn new_findings(&self) -> impl Iterator<Item = &Finding<'r>> {
        self.findings.iter().filter(|it| it.conclusion() == Conclusion::Invalid)
    }

    /// Returns the state of a known finding in words. They name what it has excused beyond its own symptoms,
    /// which may be another bug.
    fn words(&self, entry: &known::Entry, state: &State) -> (&'static str, String) {
        let invalid = self.results.iter().filter(|line| line.verdict == Conclusion::Invalid);
        let excused = invalid.flat_map(|line| line.symptoms().filter(move |it| entry.explains(line, it)));
        let related = Vec::from_iter(BTreeSet::from_iter(excused.filter(|it| !entry.lists(it))));

        let (name, evidence) = state.words();
        (
            name,
            if related.is_empty() { evidence } else { format!("{evidence}; also as {}", related.join(", ")) },
        )
    }

    /// Returns the runs that an entry explains.
    fn runs_of(&self, entry: &known::Entry) -> impl Iterator<Item = &'r TestLine> {
        let invalid = self.results.iter().filter(|line| line.verdict == Conclusion::Invalid);
        invalid.filter(move |line| line.symptoms().any(|it| entry.explains(line, it)))
    }

    /// Names the failures that `--expect recovery` has excused. The rarest come first, because any outage
    /// causes the frequent ones.
    fn excused_failures(&self) -> Vec<String> {
        let mut runs = BTreeMap::<&str, Vec<&TestLine>>::new();
        for line in self.results {
            for failure in &line.signs.excused {
                runs.entry(failure).or_default().push(line);
            }
        }
        let mut failures = Vec::from_iter(runs);
        failures.sort_by_key(|(_, runs)| runs.len());

        let mut warnings = Vec::new();
        for (failure, runs) in failures.iter().take(MAX_EXCUSED) {
            let mut text =
                format!("--expect recovery excuses {failure} in {}", counted(runs.len(), "run", "runs"));
            if let Some(run) = runs.iter().filter_map(|line| line.run.as_ref()).min() {
                let _ = write!(text, "; look for wrong results in {}", run.join(SUITE_FOLDER).display());
            }
            warnings.push(text);
        }
        if failures.len() > MAX_EXCUSED {
            let more = counted(failures.len() - MAX_EXCUSED, "more failure", "more failures");
            warnings.push(format!("--expect recovery excuses {more}; see `excused` in {}", results::FILE));
        }
        warnings
    }

    /// Returns the reasons to doubt that `--expect recovery` and the known findings hide no bug.
    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.excused_failures();
        warnings.extend_from_slice(&self.triage.excesses);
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
        let runs = self.results.iter().filter(|line| line.subject.name() == name).count();
        finding.entry(Some(runs).filter(|_| !self.triage.is_biased)).text() + &remark(finding)
    }

    pub fn text(&self) -> String {
        let mut text = self.counts() + "\n";
        let has_new_finding = self.new_findings().next().is_some();
        for claim in results::claims(self.results, &self.triage.known).0 {
            match claim.support {
                Support::Shown(_) if has_new_finding => {}
                Support::Shown(evidence) => {
                    let _ = writeln!(text, "shown:      {}: {evidence}", claim.statement);
                }
                Support::Dropped(why) => {
                    let _ = writeln!(text, "not shown:  {why}");
                }
                Support::Missing(why) => {
                    let _ = writeln!(text, "incomplete: {why}");
                }
            }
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
            let rows = [
                ("also:", Some(also(finding)).filter(|it| !it.is_empty())),
                ("reproduce:", Some(results::reproduce_command(runs))),
                ("stored in:", runs[0].run.as_ref().map(|run| run.display().to_string())),
                (
                    "smallest:",
                    smallest
                        .as_ref()
                        .map(|(it, _)| format!("{}; {}", it.size, it.run.join(portable::FILE).display())),
                ),
            ];
            text.extend(
                rows.into_iter().filter_map(|(label, value)| Some(format!("  {label:12}{}\n", value?))),
            );
        }
        text
    }

    /// Returns the entries that would make the new findings known.
    pub fn entries(&self) -> String {
        self.new_findings().map(|it| self.entry(it) + "\n").collect()
    }

    /// Returns the body of the page. `link` returns the address of a run's page, and `places` says what a
    /// search has reached.
    pub fn html(&self, link: &dyn Fn(&Path) -> Option<String>, places: &str) -> String {
        markup::filled(include_str!("report.html"), context! { places, ..self.values(link) })
    }

    /// Returns a document for JUnit in which new findings fail, and known ones are skipped.
    pub fn junit(&self, conclusion: Conclusion) -> String {
        markup::filled(
            include_str!("junit.xml"),
            context! { is_incomplete => conclusion != Conclusion::Valid && self.findings.is_empty(), ..self.values(&|_| None) },
        )
    }

    fn values(&self, link: &dyn Fn(&Path) -> Option<String>) -> Value {
        let mut rules = BTreeMap::<_, [usize; 3]>::new();
        let mut assertions = BTreeMap::<_, [usize; 3]>::new();
        let mut totals = BTreeMap::<_, usize>::new();
        for TestLine { subject, signs, assertions: held, .. } in self.results {
            *totals.entry((&subject.system, &subject.bug)).or_default() += 1;
            for (rule, verdict) in &signs.rules {
                let column = match verdict {
                    checkers::Verdict::Valid => 0,
                    checkers::Verdict::Invalid => 1,
                    checkers::Verdict::Unknown => 2,
                };
                rules.entry((&subject.system, rule)).or_default()[column] += 1;
            }
            for (message, has_held) in held {
                let has_failed = signs
                    .symptoms
                    .keys()
                    .any(|it| it.strip_suffix(&**message).is_some_and(|it| it.ends_with(": ")));
                assertions.entry((&subject.system, message)).or_default()
                    [if has_failed { 1 } else { 2 * usize::from(!has_held) }] += 1;
            }
        }

        let shown = |finding @ Finding { runs, symptoms, smallest }: &Finding<'_>| {
            context! {
            name => finding.name(), also => also(finding), entry => self.entry(finding), command => results::reproduce_command(runs),
            count => runs.len(), of => totals[&(&runs[0].subject.system, &runs[0].subject.bug)],
            sentence => runs.iter().find_map(|it| it.signs.symptoms.get(symptoms[0])),
            link => runs[0].run.as_deref().and_then(link),
            smallest => smallest.as_ref().map(|(it, _)| context! { size => it.size, story => it.story, link => link(&it.run), file => it.run.join(portable::FILE).display().to_string() }),
            }
        };
        let first_run = |entry| self.runs_of(entry).find_map(|line| link(line.run.as_deref()?));
        let (new, undecided) = self.findings.split_at(self.new_findings().count());
        let first = |all: &[Finding<'_>]| all.iter().take(MAX_FINDINGS).map(shown).collect::<Vec<_>>();
        context! {
        counts => self.counts(), new => first(new), undecided => first(undecided), file => known::FILE,
        more => new.len().saturating_sub(MAX_FINDINGS) + undecided.len().saturating_sub(MAX_FINDINGS),
        known => Vec::from_iter(self.known.iter().map(|(entry, state)| (entry, self.words(entry, state), first_run(entry)))),
            warnings => self.warnings(),
        rules => Vec::from_iter(rules), assertions => Vec::from_iter(assertions), reached => results::reached(self.results),
        }
    }
}

fn also(finding: &Finding<'_>) -> String {
    let others = finding
        .symptoms
        .iter()
        .skip(1)
        .take(MAX_SYMPTOMS)
        .filter(|_| finding.conclusion() == Conclusion::Invalid);
    Vec::from_iter(others.copied()).join("; ")
}

/// Returns the comment below the entry of a finding.
fn remark(finding: &Finding<'_>) -> String {
    match &finding.smallest {
        Some((it, needs)) => {
            let wide = if needs.is_empty() {
                "# No fault is known to be needed, so this excuses its symptoms under any faults.\n"
            } else {
                ""
            };
            format!("{wide}# run = \"NAME.tribunal\"  # a copy of {:?}\n", it.run.join(portable::FILE))
        }
        None => {
            let mut common: BTreeSet<_> =
                finding.runs[0].signs.faults.iter().map(|it| group_of(it)).collect();
            common.retain(|it| !it.starts_with(HOLD_AT) && finding.runs.iter().all(|run| run.signs.had(it)));
            format!(
                "# It was not shrunk, so this excuses its symptoms under any faults. It may need some of {:?}.\n",
                Vec::from_iter(common)
            )
        }
    }
}

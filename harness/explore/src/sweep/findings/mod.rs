//! Groups the failed runs of a sweep into *findings*: sets of runs that probably show the same bug.
//!
//! A *symptom* is a short description of an anomaly, and similar symptoms form a *family*. The *needs* of a
//! shrunk run are the groups of faults that it still has, and the places in the code at which it holds
//! threads. [`Triage::findings`] takes these steps:
//!
//! * It leaves out the symptoms that a known finding explains.
//! * It groups the runs by their verdict, their system, the family of their symptoms and their scenario.
//! * It merges each family that is only a consequence of another family into that one.
//! * It splits a group if its shrunk runs have different needs.
//! * It joins the findings of a system whose shrunk runs have their fault at the same place.

mod frequency;
pub mod known;
mod retry;
mod smallest;

use crate::Conclusion;
use crate::sweep::results::{self, TestLine};
use known::{Entry, Known, scenarios_of};
use runner::check::signs::{HOLD_AT, family, is_exit, masked};
use runner::store::files;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The file with the [`Triage`] in the directory of a sweep.
pub const FILE: &str = "triage.json";

/// The number of components by which the path of a smallest run lies below its sweep.
const DEPTH_OF_SMALLEST: usize = 3;

/// What a sweep has learned after its tests.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Triage {
    pub known: Known,
    pub shrunk: Vec<Shrunk>,
    /// The known findings, and what their stored runs have shown.
    pub retried: Vec<(Entry, State)>,
    /// What a search has reached, as text.
    pub places: String,
    /// Whether an anomaly may have kept tests from running. The sweep must then not pass without them.
    pub has_stopped: bool,
    /// Why some runs with known symptoms are not excused.
    pub excesses: Vec<String>,
    /// Whether the runs are no fair sample, because a search or a limit of anomalies has chosen them.
    pub is_biased: bool,
}

/// The smallest run with a symptom of one test.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Shrunk {
    pub test: Vec<String>,
    pub symptom: String,
    /// The groups of its faults, and the places of its holds.
    pub needs: BTreeSet<String>,
    /// The place at which its fault triggers the bug, if it has only one fault.
    pub place: Option<String>,
    /// Its size, and what happens in it.
    pub size: String,
    pub story: Vec<String>,
    /// The place of its last strike.
    #[serde(default)]
    pub strike: Option<String>,
    pub run: PathBuf,
}

/// Whether a known finding still occurs. If several states apply, the variant that is listed first counts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// This number of tests have shown it. With 0, only its stored run or a neighbour has.
    StillThere(usize),
    /// Its stored run and the neighbours, this number of runs in all, have not shown it.
    Gone(u64),
    /// No test has shown it, and it could not be tried for this reason.
    NotSeen(String),
}

/// Runs that are not valid for one reason.
#[derive(Debug, Clone)]
pub struct Finding<'r> {
    /// The runs with this finding. The first is the one that the user should look at.
    pub runs: Vec<&'r TestLine>,
    /// The symptoms of these runs, the most frequent first.
    pub symptoms: Vec<&'r str>,
    pub smallest: Option<Smallest<'r>>,
    /// The scenario of its runs. It is `None` for an exit, whose message tells its bug in any scenario.
    scenario: Option<&'r str>,
}

/// The smallest run of a finding.
#[derive(Debug, Clone)]
pub struct Smallest<'r> {
    pub shrunk: &'r Shrunk,
    /// The faults that all shrunk runs of the finding have needed.
    pub needs: BTreeSet<String>,
}

/// The runs with a family of symptoms: the index of each run, and its symptoms of that family.
type FamilyRuns<'r> = BTreeMap<usize, Vec<&'r str>>;

impl State {
    /// Returns the name of the state, and a phrase with the evidence for it.
    pub fn words(&self) -> (&'static str, String) {
        match self {
            State::StillThere(0) => ("still there", "in its stored run or a neighbour".to_owned()),
            State::StillThere(runs) => {
                ("still there", format!("in {}", runner::report::count::counted(*runs, "run", "runs")))
            }
            State::Gone(runs) => {
                ("gone", format!("from its stored run and {} neighbours", runs.saturating_sub(1)))
            }
            State::NotSeen(why) => ("not seen", format!("but {why}")),
        }
    }
}

impl Finding<'_> {
    pub fn name(&self) -> String {
        let name = format!("{}: {}", self.runs[0].subject.name(), self.symptoms[0]);
        match self.scenario {
            Some(scenario) if scenario != known::NO_SCENARIO => format!("{name}, in {scenario}"),
            _ => name,
        }
    }

    pub fn conclusion(&self) -> Conclusion {
        self.runs[0].verdict
    }

    fn place(&self) -> Option<&String> {
        self.smallest.as_ref()?.shrunk.place.as_ref()
    }

    /// Returns the entry that would make it known, without a reason. `of` is the number of all runs, if they
    /// are a fair sample.
    pub fn entry(&self, of: Option<usize>) -> Entry {
        let mut families = BTreeSet::new();
        Entry {
            reason: String::new(),
            system: self.runs[0].subject.system.clone(),
            symptoms: self
                .symptoms
                .iter()
                .filter(|symptom| families.insert(family(symptom)))
                .map(|symptom| known::with_number_wildcards(symptom))
                .collect(),
            needs: self
                .smallest
                .as_ref()
                .map_or(Vec::new(), |smallest| smallest.needs.iter().cloned().collect()),
            scenario: self.scenario.map(str::to_owned),
            place: self.place().cloned(),
            run: None,
            seen: of.map(|of| frequency::Seen::of(&self.runs, of)),
            exceeded_by: BTreeSet::new(),
            recognised: Vec::new(),
            is_gone: false,
        }
    }
}

impl Triage {
    /// Reads what these parts of a sweep have stored.
    pub fn read(sweeps: &[PathBuf]) -> Triage {
        let mut all = Triage::default();
        for sweep in sweeps {
            let stored = files::optional(files::read(sweep, FILE))
                .and_then(|bytes| runner::stored::parse(&bytes, runner::stored::triage).ok());
            let Triage { known, shrunk, retried, places, has_stopped, excesses, is_biased } =
                stored.unwrap_or_default();
            for shrunk in shrunk {
                all.shrunk
                    .push(Shrunk { run: results::found_in(sweep, shrunk.run, DEPTH_OF_SMALLEST), ..shrunk });
            }
            all.retried.extend(retried);
            all.has_stopped |= has_stopped;
            all.is_biased |= is_biased;
            all.excesses.extend(excesses);
            all.known = known;
            all.places = places;
        }
        all
    }

    /// Returns what the stored run of a known finding has shown.
    pub fn retried_state(&self, entry: &Entry) -> Option<State> {
        let same = self.retried.iter().filter(|(other, _)| other.is_same(entry));
        same.map(|(_, state)| state.clone()).min()
    }

    /// Keeps the known findings whose stored runs pass from excusing anything.
    pub fn withdraw_gone(&mut self) {
        for index in 0..self.known.0.len() {
            let state = self.retried_state(&self.known.0[index]);
            self.known.0[index].is_gone = matches!(state, Some(State::Gone(_)));
        }
    }

    /// Withdraws the excuse of runs that are far more frequent than the known findings were.
    pub fn compare_frequencies(&mut self, results: &[TestLine]) {
        self.excesses.clear();
        if self.is_biased {
            return;
        }
        let mut subjects = BTreeMap::<_, Vec<&TestLine>>::new();
        for line in results.iter().filter(|line| line.is_of_seed()) {
            subjects.entry(line.subject.name()).or_default().push(line);
        }

        for (name, lines) in subjects {
            let excused: Vec<_> = lines
                .iter()
                .copied()
                .filter(|line| self.known.excuses(line) && self.known.has_counts_for(line))
                .collect();
            let explaining = self
                .known
                .0
                .iter()
                .filter(|entry| excused.iter().any(|line| entry.explains_any_symptom(line)));
            let entries: Vec<_> = explaining.filter_map(|entry| entry.seen.as_ref()).collect();

            if let Some((runs, why)) = frequency::excess(&excused, lines.len(), &entries) {
                self.excesses.push(format!("{name}: {why}; so they count as a new finding"));
                for entry in &mut self.known.0 {
                    entry.exceeded_by.extend(runs.iter().map(|line| line.test.clone()));
                }
            }
        }
    }

    /// Lets each known finding with a place explain the symptoms whose smallest runs have that place.
    pub fn recognise(&mut self, results: &[TestLine]) {
        if self.has_stopped {
            return;
        }
        for shrunk in self.shrunk.iter().filter(|shrunk| shrunk.place.is_some()) {
            let Some(line) = results.iter().find(|line| line.test == shrunk.test) else { continue };
            for entry in &mut self.known.0 {
                if entry.place == shrunk.place && entry.is_of(&line.subject.system) {
                    entry.recognised.push(shrunk.symptom.clone());
                }
            }
        }
    }

    pub fn write(&self, sweep: &Path) -> std::io::Result<()> {
        files::keeping_earlier(sweep, &[FILE], || files::replace(sweep, FILE, serde_json::to_vec(self)?))?
    }

    /// Returns the known findings of the systems that were tested, with their states.
    pub fn states(&self, results: &[TestLine]) -> Vec<(&Entry, State)> {
        self.known
            .0
            .iter()
            .filter(|entry| results.iter().any(|line| entry.is_of(&line.subject.system)))
            .map(|entry| (entry, self.state(entry, results)))
            .collect()
    }

    fn state(&self, entry: &Entry, results: &[TestLine]) -> State {
        let invalid = results.iter().filter(|line| line.verdict == Conclusion::Invalid);
        let runs = invalid.filter(|line| entry.explains_any_symptom(line)).count();
        if runs > 0 {
            return State::StillThere(runs);
        }
        self.retried_state(entry).unwrap_or_else(|| State::NotSeen("its run was not tried again".to_owned()))
    }

    /// Returns the new findings, and then the runs without a verdict by their causes. A run can be in several
    /// findings.
    pub fn findings<'r>(&'r self, results: &'r [TestLine]) -> Vec<Finding<'r>> {
        // Threads finish in any order.
        let mut lines: Vec<_> =
            results.iter().filter(|line| line.counts() && line.verdict != Conclusion::Valid).collect();
        lines.sort_by_key(|line| {
            (
                line.run.is_none(),
                line.strikes.len(),
                line.test.len(),
                results::combination(&line.test),
                line.subject.seed,
            )
        });

        // Two scenarios in a row count for the one that has also failed alone.
        let failed_alone: BTreeSet<_> = lines
            .iter()
            .filter(|line| line.verdict == Conclusion::Invalid && scenarios_of(line).count() == 1)
            .flat_map(|line| scenarios_of(line).map(|scenario| (line.subject.name(), scenario)))
            .collect();
        let scenario_of = |line: &'r TestLine, symptom: &str| {
            let has_failed = |scenario: &&str| failed_alone.contains(&(line.subject.name(), *scenario));
            let scenario = scenarios_of(line).find(has_failed).or_else(|| scenarios_of(line).last());
            if line.verdict == Conclusion::Invalid && !is_exit(symptom) { scenario } else { None }
        };

        // The key is the verdict, the subject, the family and the scenario.
        let mut groups = BTreeMap::<_, FamilyRuns<'r>>::new();
        for (index, line) in lines.iter().enumerate() {
            let is_invalid = line.verdict == Conclusion::Invalid;
            for symptom in line.symptoms() {
                if is_invalid && self.known.0.iter().any(|entry| entry.explains(line, symptom)) {
                    continue;
                }
                let family = if is_invalid { family(symptom).to_owned() } else { masked(symptom, &[]) };
                let key = (line.verdict.to_string(), line.subject.name(), family, scenario_of(line, symptom));
                groups.entry(key).or_default().entry(index).or_default().push(symptom);
            }
        }

        let groups = with_consequences(groups.into_values().collect(), &lines).into_iter();
        let mut all = by_places(groups.flat_map(|runs| {
            let runs: Vec<_> = runs.into_iter().map(|(index, symptoms)| (lines[index], symptoms)).collect();
            let scenario = runs.first().and_then(|(line, symptoms)| scenario_of(line, symptoms[0]));
            self.by_needs(runs, scenario)
        }));
        all.sort_by_key(|finding| (finding.conclusion() != Conclusion::Invalid, Reverse(finding.runs.len())));
        all
    }

    /// Splits the runs of one family where their smallest runs need different faults.
    fn by_needs<'r>(
        &'r self,
        mut runs: Vec<(&'r TestLine, Vec<&'r str>)>,
        scenario: Option<&'r str>,
    ) -> Vec<Finding<'r>> {
        let shrunk_of_family = self.shrunk.iter().filter(|shrunk| {
            runs.iter().any(|(line, symptoms)| {
                line.test == shrunk.test && symptoms.contains(&shrunk.symptom.as_str())
            })
        });
        let mut causes: Vec<Smallest<'r>> = Vec::new();
        for shrunk in shrunk_of_family {
            // Shrinking may leave more than is needed, so what overlaps has one cause.
            let mut cause = Smallest { shrunk, needs: shrunk.needs.clone() };
            while let Some(index) = causes.iter().position(|other| overlap(&other.needs, &cause.needs)) {
                let other = causes.remove(index);
                if other.shrunk.needs.len() <= cause.shrunk.needs.len() {
                    cause.shrunk = other.shrunk;
                }
                cause.needs = &other.needs & &cause.needs;
            }
            causes.push(cause);
        }

        // Each cause takes the runs that have had its faults. The last finding takes the rest.
        let mut findings = Vec::new();
        for smallest in causes.into_iter().map(Some).chain([None]) {
            let fitting = runs.extract_if(.., |(line, _)| match &smallest {
                Some(cause) => cause.needs.iter().all(|need| line.signs.had(need)),
                None => true,
            });
            let (runs, symptoms): (Vec<_>, Vec<_>) = fitting.unzip();
            if !runs.is_empty() {
                findings.push(Finding { runs, symptoms: by_frequency(&symptoms), smallest, scenario });
            }
        }
        findings
    }
}

/// Returns the distinct symptoms of some runs, the most frequent first. The first symptom of a run counts
/// twice.
fn by_frequency<'r>(symptoms_of_runs: &[Vec<&'r str>]) -> Vec<&'r str> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for symptoms in symptoms_of_runs {
        for symptom in symptoms.iter().chain(symptoms.first()) {
            *counts.entry(symptom).or_default() += 1;
        }
    }
    let mut symptoms: Vec<_> = counts.keys().copied().collect();
    symptoms.sort_by_key(|symptom| Reverse(counts[symptom]));
    symptoms
}

/// Joins the findings of a system whose smallest runs have the same place. Each workload has its own names
/// for a lost write.
fn by_places<'r>(findings: impl Iterator<Item = Finding<'r>>) -> Vec<Finding<'r>> {
    let mut all = Vec::<Finding<'r>>::new();
    let mut index_of_place = BTreeMap::new();
    for finding in findings {
        let index = match finding.place() {
            Some(place) => {
                let key = (finding.runs[0].subject.name(), place.clone(), finding.scenario);
                *index_of_place.entry(key).or_insert(all.len())
            }
            None => all.len(),
        };
        let Some(first) = all.get_mut(index) else {
            all.push(finding);
            continue;
        };

        let tests: BTreeSet<_> = first.runs.iter().map(|line| &line.test).collect();
        first.runs.extend(finding.runs.into_iter().filter(|line| !tests.contains(&line.test)));
        first.symptoms.extend(finding.symptoms);
    }
    all
}

/// Returns whether two smallest runs need something in common, or one needs nothing. Holds at different
/// places are different races.
fn overlap(one: &BTreeSet<String>, other: &BTreeSet<String>) -> bool {
    if one.is_empty() || other.is_empty() {
        return true;
    }
    let common = one & other;
    if has_hold(one) && has_hold(other) { has_hold(&common) } else { !common.is_empty() }
}

fn has_hold(needs: &BTreeSet<String>) -> bool {
    needs.iter().any(|need| need.starts_with(HOLD_AT))
}

fn is_of_exit(runs: &FamilyRuns<'_>) -> bool {
    runs.values().next().is_some_and(|symptoms| is_exit(symptoms[0]))
}

/// Returns whether the family `consequence` shows only in runs in which the family `cause` can explain it.
fn follows_from(consequence: &FamilyRuns<'_>, cause: &FamilyRuns<'_>, lines: &[&TestLine]) -> bool {
    consequence.keys().all(|run| {
        let Some(symptoms) = cause.get(run) else { return false };
        // A command of the user may fail in each run, and would then absorb all rarer bugs. So it counts as
        // the cause only if both families have the same runs, or it still fails after the repair.
        cause.len() == consequence.len()
            || runner::check::rules::is_lasting(symptoms[0])
            || !lines[*run].signs.is_of_command(symptoms[0])
    })
}

/// Merges each family that never shows without another family into the other one. Exits stay apart.
fn with_consequences<'r>(mut families: Vec<FamilyRuns<'r>>, lines: &[&TestLine]) -> Vec<FamilyRuns<'r>> {
    families.sort_by_key(|runs| (Reverse(runs.len()), !is_of_exit(runs)));

    let mut kept = Vec::<FamilyRuns<'r>>::new();
    // For each run, the indices of its families in `kept`.
    let mut of_run = BTreeMap::<usize, Vec<usize>>::new();
    for runs in families {
        let mut candidates =
            runs.keys().next().and_then(|first| of_run.get(first)).into_iter().flatten().copied();
        match candidates.find(|other| !is_of_exit(&runs) && follows_from(&runs, &kept[*other], lines)) {
            Some(other) => {
                for (run, symptoms) in runs {
                    kept[other].entry(run).or_default().extend(symptoms);
                }
            }
            None => {
                for run in runs.keys() {
                    of_run.entry(*run).or_default().push(kept.len());
                }
                kept.push(runs);
            }
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepting_the_finding_of_one_scenario_excuses_no_other() {
        let scenarios = [
            None,
            Some("figure-8"),
            Some("figure-8:varied"),
            Some("slow-clock+figure-8"),
            Some("late-votes"),
        ];
        let mut lines = Vec::new();
        for (scenario, seed) in scenarios.into_iter().zip(1..) {
            let line = TestLine::showing(seed, "linearizable: stale read", "partition");
            lines.push(TestLine { classic: scenario.map(str::to_owned), ..line });
        }

        let triage = Triage::default();
        let findings = triage.findings(&lines);
        let excused: Vec<Vec<bool>> = findings
            .iter()
            .map(|finding| lines.iter().map(|line| Known(vec![finding.entry(None)]).excuses(line)).collect())
            .collect();
        assert_eq!(findings[0].name(), "raft: linearizable: stale read, in figure-8");
        assert_eq!(
            excused,
            [
                [false, true, true, true, false],
                [false, false, false, false, true],
                [true, false, false, false, false]
            ]
        );
    }

    /// Returns the seeds of each finding. Each run has its symptoms, its faults, and those that are left if
    /// it was shrunk.
    fn seeds(runs: &[(&str, &str, Option<&str>)]) -> Vec<Vec<u64>> {
        let lines: Vec<_> = runs
            .iter()
            .zip(1..)
            .map(|((symptoms, faults, _), seed)| TestLine::showing(seed, symptoms, faults))
            .collect();
        let shrunk = runs.iter().zip(&lines).filter_map(|(run, line)| {
            let needs = run.2?.split_whitespace().map(str::to_owned).collect();
            Some(Shrunk { test: line.test.clone(), symptom: run.0.to_owned(), needs, ..Shrunk::default() })
        });
        let triage = Triage { shrunk: shrunk.collect(), ..Triage::default() };
        triage
            .findings(&lines)
            .iter()
            .map(|it| it.runs.iter().filter_map(|it| it.subject.seed).collect())
            .collect()
    }

    #[test]
    fn workloads_and_consequences_do_not_split_a_finding_but_panics_do() {
        let runs = ["set: lost element;replicas", "queue: lost value;deaths: exit: a", "deaths: exit: b"];
        assert_eq!(seeds(&runs.map(|it| (it, "kill", None))), [vec![1, 2], vec![2], vec![3]]);
    }

    #[test]
    fn a_stale_read_is_one_finding_also_if_no_cycle_shows_it() {
        let runs = ["linearizable: stale read", "rw-register: no-order-realtime", "rw-register: no-order"];
        assert_eq!(seeds(&runs.map(|it| (it, "pause", None))), [vec![1, 2], vec![3]]);
    }

    #[test]
    fn a_check_that_always_fails_does_not_absorb_a_rarer_symptom() {
        let mut lines = [
            TestLine::showing(1, "watch", "kill"),
            TestLine::showing(2, "watch;queue: duplicate value", "kill"),
        ];
        assert_eq!(Triage::default().findings(&lines).len(), 1);

        for line in &mut lines {
            line.signs.symptoms.insert("watch".to_owned(), "At 1s the check printed: a gap".to_owned());
        }
        assert_eq!(Triage::default().findings(&lines).len(), 2);
    }

    #[test]
    fn symptoms_with_one_place_are_one_finding_which_is_known_by_any_of_them() {
        let runs = [
            (1, "a", Some("wal")),
            (2, "b", Some("wal")),
            (3, "c", Some("index")),
            (4, "d", None),
            (5, "e", None),
        ];
        let lines = runs.map(|(seed, symptom, _)| TestLine::showing(seed, symptom, "crash"));
        let shrunk = runs.iter().zip(&lines).map(|((_, symptom, place), line)| Shrunk {
            test: line.test.clone(),
            symptom: (*symptom).to_owned(),
            place: place.map(str::to_owned),
            ..Shrunk::default()
        });
        let mut triage = Triage { shrunk: shrunk.collect(), ..Triage::default() };
        let new = |triage: &Triage| {
            triage.findings(&lines).iter().map(|it| it.symptoms.concat()).collect::<Vec<_>>()
        };
        assert_eq!(new(&triage), ["ab", "c", "d", "e"]);

        triage.known = Known([0, 3].map(|run| triage.findings(&lines[run..=run])[0].entry(None)).into());
        for (has_stopped, expected) in [(true, "bce"), (false, "ce")] {
            triage.has_stopped = has_stopped;
            triage.recognise(&lines);
            assert_eq!(new(&triage).concat(), expected);
        }
    }

    #[test]
    fn one_symptom_is_two_findings_if_it_needs_different_faults_or_places() {
        assert_eq!(
            seeds(&[
                ("a", "kill clock", Some("restart clock")),
                ("a", "crash", Some("restart")),
                ("a", "pause", Some("outage"))
            ]),
            [vec![1, 2], vec![3]]
        );
        assert_eq!(seeds(&[("a", "kill", Some("restart")), ("a", "pause", Some(""))]), [[1, 2]]);
        assert_eq!(seeds(&["hold hold@f", "hold hold@g"].map(|it| ("a", it, Some(it)))), [[1], [2]]);
    }
}

//! Decides how each promise of a sweep has ended. The plan lists the promises, and the results are their
//! evidence.
//!
//! A sweep promises that its runs pass, that each guarantee holds under each of its faults, and that each
//! classic scenario comes about and passes. A shard owes its share of the guarantees and scenarios, and
//! `merge` owes all of them.

use super::classics::{self, Original};
use super::findings::known::Known;
use super::guarantees::Guarantee;
use super::one_test::MISSING_FAULT;
use super::plan::SweepPlan;
use super::results::{TestLine, as_recorded, combination, reproduce_command};
use crate::Conclusion;
use runner::check::promises::{LeftOut, Promises, Standing};
use runner::report::count::counted;
use std::collections::{BTreeMap, BTreeSet};

/// What to do about a promise that no run has tried.
const TOO_SHORT: &str =
    "the sweep was too short; continue it with --resume, or give it more seeds or a longer --time-budget";

/// The results of a sweep, as evidence for the promises of its plan.
pub struct Evidence<'r> {
    plan: &'r SweepPlan,
    results: &'r [TestLine],
    known: &'r Known,
}

/// What the runs of one guarantee have shown.
#[derive(Default)]
struct Findings<'r> {
    /// The first run with a new anomaly.
    violation: Option<&'r TestLine>,
    /// The number of runs that have passed, and how many of these have only known findings.
    passed: usize,
    excused: usize,
    /// The number of these runs that have tested each kind of fault.
    tested: BTreeMap<&'r str, usize>,
    /// The kinds of faults that its plain test cannot have here, by the reason.
    left_out: BTreeMap<&'r str, Vec<&'r str>>,
    /// The other kinds of faults that no run has tested.
    open: Vec<&'r str>,
    /// A run of its plain test.
    plain: Option<&'r TestLine>,
}

impl Findings<'_> {
    fn is_open(&self) -> bool {
        self.passed == 0 || !self.open.is_empty()
    }
}

impl<'r> Evidence<'r> {
    /// Creates the evidence. A run with only `known` findings counts as passed.
    pub fn new(plan: &'r SweepPlan, results: &'r [TestLine], known: &'r Known) -> Evidence<'r> {
        Evidence { plan, results, known }
    }

    /// Returns all promises. `missing` says which tests have no result although no limit has left them out.
    pub fn promises(&self, missing: Option<String>) -> Promises {
        let mut promises = Promises::default();
        self.add_runs(missing, &mut promises);
        for (_, guarantee, findings) in self.guarantees() {
            add_guarantee(guarantee, &findings, &mut promises);
        }
        for (system, kinds) in self.chosen_without_evidence() {
            let statement = format!("{system} survives {}", kinds.join(", "));
            let why = "no run has compared data across it; run more seeds, or for longer";
            promises.add(statement, Standing::NotTested(why.to_owned()));
        }
        self.add_scenarios(&mut promises);
        super::interruptions::add_claims(&self.plan.scenarios, self.results, &mut promises);
        super::requests::add_claims(self.results, &mut promises);
        self.add_assertions(&mut promises);

        for LeftOut { what, why } in &self.plan.left_out {
            promises.leave_out(what, why);
        }
        if self.plan.shard.1 > 1 {
            promises.leave_out("the promises of the other shards", "`tribunal merge` decides them");
        }
        promises
    }

    /// Returns the indices of the guarantees whose plain tests could give missing evidence.
    pub(super) fn open_guarantees(&self) -> BTreeSet<usize> {
        let mut open = BTreeSet::new();
        for (index, _, findings) in self.guarantees() {
            // An anomaly may still turn out to be known, once its run is shrunk.
            let is_settled = findings.violation.is_some() && self.known.0.is_empty();
            if findings.is_open() && !is_settled {
                open.insert(index);
            }
        }
        if !self.results.iter().any(|line| self.is_new_anomaly(line)) {
            for system in self.chosen_without_evidence().into_keys() {
                open.extend(self.plan.guarantees.iter().position(|guarantee| guarantee.system() == system));
            }
        }
        open
    }

    /// Returns the indices of the classic scenarios that have not come about, and may with another seed.
    pub(super) fn open_scenarios(&self) -> Vec<usize> {
        let mut open = Vec::new();
        for (original, runs) in self.scenarios() {
            if runs.iter().all(|run| run.verdict == Conclusion::Unknown && !lacks_fault(run)) {
                open.push(original.index);
            }
        }
        open
    }

    fn is_new_anomaly(&self, line: &TestLine) -> bool {
        line.verdict == Conclusion::Invalid && !self.known.excuses(line)
    }

    fn has_passed(&self, line: &TestLine) -> bool {
        line.verdict == Conclusion::Valid || self.known.excuses(line)
    }

    /// Returns whether the guarantee or the scenario with this index belongs to the shard of the plan.
    fn is_owed(&self, index: usize) -> bool {
        let (part, parts) = self.plan.shard;
        (index as u64).checked_rem(parts) == Some(part)
    }

    /// Returns the results without those of classic scenarios and of other optional runs.
    fn tests(&self) -> impl Iterator<Item = &'r TestLine> + use<'r> {
        self.results.iter().filter(|line| line.classic.is_none() && !line.is_optional)
    }

    /// Adds the promise that each run passes.
    fn add_runs(&self, missing: Option<String>, promises: &mut Promises) {
        let failed = self.results.iter().filter(|line| self.is_new_anomaly(line)).count();
        let undecided: Vec<&TestLine> = self
            .results
            .iter()
            .filter(|line| line.counts() && matches!(line.verdict, Conclusion::Unknown | Conclusion::Error))
            .collect();
        // Without its known anomaly, such a run would be unknown.
        let hiding = self.tests().find(|line| !line.signs.undecided.is_empty() && self.known.excuses(line));

        let standing = if failed > 0 {
            Standing::Violated(format!("{} a new anomaly", counted(failed, "run has", "runs have")))
        } else if let Some(first) = undecided.first() {
            let count = counted(undecided.len(), "run has", "runs have");
            Standing::NotTested(format!("{count} no verdict; see `{}`", reproduce_command(&[first])))
        } else if let Some(line) = hiding {
            let why = &line.signs.undecided[0];
            Standing::NotTested(format!(
                "a known finding may hide this: {why} ({})",
                reproduce_command(&[line])
            ))
        } else if let Some(missing) = missing {
            Standing::NotTested(missing)
        } else if !self.results.iter().any(TestLine::is_of_seed) {
            Standing::NotTested("no test has ended; allow more time".to_owned())
        } else {
            let excused = self.tests().filter(|line| self.known.excuses(line)).count();
            Standing::Held(passed_runs(self.tests().count(), excused))
        };
        promises.add("the runs pass", standing);
    }

    /// Returns the guarantees of this shard, each with its index and with what its runs have shown.
    fn guarantees(&self) -> Vec<(usize, &'r Guarantee, Findings<'r>)> {
        let combinations: Vec<Vec<String>> =
            self.plan.combinations().map(|words| as_recorded(&words)).collect();
        let mut owed = Vec::new();
        for (index, guarantee) in self.plan.guarantees.iter().enumerate() {
            let findings = self.findings(guarantee, &combinations);
            // All runs of such a test may belong to other shards.
            let is_elsewhere = self.plan.shard.1 > 1
                && findings.plain.is_none()
                && combinations.contains(&as_recorded(&guarantee.test));
            if self.is_owed(index) && !is_elsewhere {
                owed.push((index, guarantee, findings));
            }
        }
        owed
    }

    /// Collects the evidence for a guarantee. `combinations` are those of the plan, as results have them.
    fn findings(&self, guarantee: &'r Guarantee, combinations: &[Vec<String>]) -> Findings<'r> {
        let plain_test = as_recorded(&guarantee.test);
        let sources: Vec<&[String]> = guarantee
            .combinations
            .iter()
            .filter_map(|index| Some(combinations.get(*index)?.as_slice()))
            .collect();

        let mut findings = Findings::default();
        for line in self.tests() {
            let test = combination(&line.test);
            let has_workload = guarantee.workload.is_none() || guarantee.workload == line.signs.workload;
            if test == plain_test {
                findings.plain = Some(line);
            } else if !has_workload || !sources.contains(&test) {
                continue;
            }

            if self.has_passed(line) {
                findings.passed += 1;
                findings.excused += usize::from(line.verdict != Conclusion::Valid);
                for (kind, _) in line.signs.tested.iter().filter(|(_, is_tested)| **is_tested) {
                    *findings.tested.entry(kind).or_default() += 1;
                }
            } else if line.verdict == Conclusion::Invalid {
                findings.violation.get_or_insert(line);
            }
        }

        for kind in &guarantee.faults {
            if findings.tested.contains_key(kind.as_str()) {
                continue;
            }
            match findings.plain.and_then(|plain| self.why_left_out(kind, plain)) {
                Some(why) => findings.left_out.entry(why).or_default().push(kind),
                None => findings.open.push(kind),
            }
        }
        findings
    }

    /// Returns why a kind of fault is no promise, according to the run of a plain test that has not tested
    /// it. Such a run owes all faults of its guarantee, so it passes only if it may leave that kind out.
    fn why_left_out(&self, kind: &str, plain: &'r TestLine) -> Option<&'r str> {
        let why = plain.signs.left_out.get(kind).map(String::as_str);
        if plain.verdict == Conclusion::Valid {
            Some(why.unwrap_or("a single test with these options need not have it either"))
        } else if self.known.excuses(plain) {
            why
        } else {
            None
        }
    }

    /// Returns for each system the kinds of faults that took effect, but that none of its runs has tested.
    /// The kinds that its guarantees list are not among them.
    fn chosen_without_evidence(&self) -> BTreeMap<&'r str, Vec<&'r str>> {
        let mut evidence: BTreeMap<(&str, &str), bool> = BTreeMap::new();
        for line in self.tests() {
            for (kind, is_tested) in &line.signs.tested {
                *evidence.entry((&line.subject.system, kind)).or_default() |= is_tested;
            }
        }
        for (_, guarantee, findings) in self.guarantees() {
            for kind in findings.open {
                evidence.remove(&(guarantee.system(), kind));
            }
        }

        let mut systems: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for ((system, kind), is_tested) in evidence {
            if !is_tested {
                systems.entry(system).or_default().push(kind);
            }
        }
        systems
    }

    /// Returns the classic scenarios of this shard, each with its runs.
    fn scenarios(&self) -> Vec<(Original<'r>, Vec<&'r TestLine>)> {
        let mut scenarios = Vec::new();
        for original in classics::originals(&self.plan.scenarios) {
            if self.is_owed(original.index) {
                let test = as_recorded(&original.test);
                let runs = self.results.iter().filter(|line| combination(&line.test) == test).collect();
                scenarios.push((original, runs));
            }
        }
        scenarios
    }

    /// Adds the promises that the classic scenarios pass. Those of a system that end alike share one promise.
    fn add_scenarios(&self, promises: &mut Promises) {
        let mut passed: BTreeMap<&str, Vec<&TestLine>> = BTreeMap::new();
        let mut not_run: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        let mut left_out: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
        for (Original { system, name, .. }, runs) in self.scenarios() {
            let statement = format!("{system} passes the scenario {name}");
            if let Some(run) = runs.iter().find(|run| self.is_new_anomaly(run)) {
                promises.add(statement, Standing::Violated(run.what.clone()));
            } else if let Some(run) = runs.iter().find(|run| self.has_passed(run)) {
                passed.entry(system).or_default().push(run);
            } else if let Some(run) = runs.last() {
                if lacks_fault(run) && classics::is_built_in(system) {
                    left_out.entry((system, &run.what)).or_default().push(name);
                } else {
                    promises.add(statement, Standing::NotTested(why_undecided(run)));
                }
            } else {
                not_run.entry(system).or_default().push(name);
            }
        }

        for (system, runs) in passed {
            let excused = runs.iter().filter(|run| run.verdict != Conclusion::Valid).count();
            let count = counted(runs.len(), "classic scenario", "classic scenarios");
            promises
                .add(format!("{system} passes {count}"), Standing::Held(passed_runs(runs.len(), excused)));
        }
        for (system, names) in not_run {
            let statement = format!("{system} passes {}", names.join(", "));
            promises.add(statement, Standing::NotTested(TOO_SHORT.to_owned()));
        }
        for ((system, why), names) in left_out {
            promises.leave_out(format!("{} of {system}", names.join(", ")), why);
        }
    }

    /// Adds the assertions that have held in no test. The sweep has not reached what they describe.
    fn add_assertions(&self, promises: &mut Promises) {
        let mut held = BTreeMap::<(&str, &str), bool>::new();
        for line in self.tests() {
            for (message, has_held) in &line.assertions {
                *held.entry((&line.subject.system, message)).or_default() |= has_held;
            }
        }
        for ((system, message), has_held) in held {
            if !has_held {
                let why = format!("the assertion {message:?} of {system} has held in no run");
                promises.add("the assertions hold", Standing::NotTested(why));
            }
        }
    }
}

/// Adds the promises of a guarantee: one for the faults that were tested, and one for the others.
fn add_guarantee(guarantee: &Guarantee, findings: &Findings<'_>, promises: &mut Promises) {
    let system = guarantee.system();
    let statement = match &guarantee.workload {
        Some(workload) => format!("{system} passes the workload {workload}"),
        None => format!("{system} keeps its guarantees"),
    };
    if let Some(run) = findings.violation {
        promises.add(statement, Standing::Violated(run.what.clone()));
        return;
    }

    if findings.passed > 0 {
        let mut evidence = passed_runs(findings.passed, findings.excused);
        let counts: Vec<String> =
            findings.tested.iter().map(|(kind, runs)| format!("{kind} {runs}")).collect();
        if !counts.is_empty() {
            evidence += &format!(", with {}", counts.join(", "));
        }
        promises.add(&statement, Standing::Held(evidence));
    }
    if findings.is_open() {
        let why = match findings.plain {
            Some(plain) if plain.verdict == Conclusion::Invalid => {
                "a known finding has ended the run with all faults; run more seeds".to_owned()
            }
            Some(plain) => why_undecided(plain),
            None => TOO_SHORT.to_owned(),
        };
        let faults = if findings.open.is_empty() {
            String::new()
        } else {
            format!(" under {}", findings.open.join(", "))
        };
        promises.add(format!("{statement}{faults}"), Standing::NotTested(why));
    }
    for (why, kinds) in &findings.left_out {
        let what = format!("{} of {system}", kinds.join(", "));
        if promises.left_out().iter().all(|earlier| earlier.what != what) {
            promises.leave_out(what, *why);
        }
    }
}

/// Counts runs that have passed. `excused` of them have only known findings.
fn passed_runs(passed: usize, excused: usize) -> String {
    let runs = counted(passed, "run", "runs");
    if excused == 0 { runs } else { format!("{runs} ({excused} excused by known findings)") }
}

/// Returns why a run has no verdict, and the command that repeats it.
fn why_undecided(run: &TestLine) -> String {
    format!("{} ({})", run.what, reproduce_command(&[run]))
}

/// Returns whether a scenario could not run because the target lacks one of its faults.
fn lacks_fault(run: &TestLine) -> bool {
    run.what.starts_with(MISSING_FAULT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sweep::findings::Triage;
    use checkers::Verdict;
    use serde_json::json;

    const SWARM: &str = "test kv.toml --on auto --swarm";
    const PLAIN_SET: &str = "test kv.toml --on auto --workload set";
    const SCENARIO: &str = "test kv.toml --on auto --scenario figure-8";

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    fn guarantee(test: &str, workload: &str) -> serde_json::Value {
        let faults = ["kill", "partition"];
        json!({"test": words(test), "combinations": [0], "workload": workload, "faults": faults})
    }

    /// Returns the plan of a definition that promises two workloads under kills and partitions.
    fn plan() -> SweepPlan {
        let plan = json!({
            "suite": {"seeds": "4", "test": [{"systems": ["kv.toml"], "options": ["--swarm"]}]},
            "shard": [0, 1],
            "guarantees": [guarantee("test kv.toml --on auto", "register"), guarantee(PLAIN_SET, "set")],
        });
        serde_json::from_value(plan).unwrap()
    }

    /// Returns a run that has tested these faults.
    fn run(test: &str, verdict: &str, workload: &str, faults: &str) -> TestLine {
        let mut line = TestLine::of(words(&format!("{test} --seed 1")), verdict, "why");
        line.signs.workload = Some(workload.to_owned());
        line.signs.tested = faults.split_whitespace().map(|kind| (kind.to_owned(), true)).collect();
        line
    }

    fn with_register(others: &[TestLine]) -> Vec<TestLine> {
        [&[run(SWARM, "valid", "register", "kill partition")], others].concat()
    }

    fn verdict(plan: &SweepPlan, results: &[TestLine]) -> Verdict {
        Evidence::new(plan, results, &Known::default()).promises(None).verdict()
    }

    #[test]
    fn each_workload_needs_each_fault() {
        let plan = plan();
        let known = Known::default();
        let mut results = with_register(&[run(SWARM, "valid", "set", "kill")]);
        let evidence = Evidence::new(&plan, &results, &known);
        assert_eq!(evidence.open_guarantees(), BTreeSet::from([1]));
        let untested =
            ("not tested", format!("kv.toml passes the workload set under partition: {TOO_SHORT}"));
        assert_eq!(evidence.promises(None).lines().last(), Some(&untested));

        results.push(run(SWARM, "valid", "set", "partition"));
        assert_eq!(verdict(&plan, &results), Verdict::Valid);
        let evidence = Evidence::new(&plan, &results, &known);
        assert!(evidence.open_guarantees().is_empty());
        assert_eq!(evidence.promises(Some("1 test has no result".to_owned())).verdict(), Verdict::Unknown);
    }

    #[test]
    fn only_a_plain_test_that_passes_leaves_a_fault_out() {
        for (of_run, of_sweep) in
            [("valid", Verdict::Valid), ("unknown", Verdict::Unknown), ("invalid", Verdict::Invalid)]
        {
            let results = with_register(&[run(PLAIN_SET, of_run, "set", "kill")]);
            assert_eq!(verdict(&plan(), &results), of_sweep);
        }
    }

    #[test]
    fn a_shard_owes_its_share_of_the_guarantees() {
        let results = with_register(&[]);
        let verdicts =
            [(0, 2), (1, 2), (0, 1)].map(|shard| verdict(&SweepPlan { shard, ..plan() }, &results));
        assert_eq!(verdicts, [Verdict::Valid, Verdict::Unknown, Verdict::Unknown]);
    }

    #[test]
    fn a_kill_is_no_evidence_for_a_power_cut_that_a_seed_has_chosen() {
        let mut results = with_register(&[run(SWARM, "valid", "set", "kill partition")]);
        results[0].signs.tested.insert("crash".to_owned(), false);
        assert_eq!(verdict(&plan(), &results), Verdict::Unknown);
        results[1].signs.tested.insert("crash".to_owned(), true);
        assert_eq!(verdict(&plan(), &results), Verdict::Valid);
    }

    #[test]
    fn a_scenario_must_come_about_once() {
        let scenarios =
            json!([{"test": words("test kv.toml --on auto"), "classics": ["figure-8"], "variations": []}]);
        let plan = SweepPlan { scenarios: serde_json::from_value(scenarios).unwrap(), ..plan() };
        let known = Known::default();
        let mut results = with_register(&[run(SWARM, "valid", "set", "kill partition")]);
        for of_run in ["unknown", "valid"] {
            assert_eq!(verdict(&plan, &results), Verdict::Unknown);
            assert_eq!(Evidence::new(&plan, &results, &known).open_scenarios(), [0]);
            results.push(TestLine {
                classic: Some("figure-8".to_owned()),
                ..run(SCENARIO, of_run, "register", "")
            });
        }
        assert_eq!(verdict(&plan, &results), Verdict::Valid);
    }

    #[test]
    fn a_known_finding_is_excused_and_named() {
        let plan = plan();
        let mut failed = run(SWARM, "invalid", "set", "kill partition");
        failed.signs.symptoms.insert("set: lost element".to_owned(), String::new());
        let results = with_register(&[failed]);
        assert_eq!(verdict(&plan, &results), Verdict::Invalid);

        let known = Known(vec![Triage::default().findings(&results)[0].entry(None)]);
        let promises = Evidence::new(&plan, &results, &known).promises(None);
        assert_eq!(promises.verdict(), Verdict::Valid);
        assert!(promises.lines()[2].1.contains("1 excused by known findings"), "{promises:?}");
    }
}

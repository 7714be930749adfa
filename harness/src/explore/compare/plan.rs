//! Chooses the runs of a comparison: the same target, workload and faults for all systems, as far as that is
//! possible.
//!
//! A comparison is a table with a column for each system and a row for each scenario. A *cell* is one system
//! in one scenario, and is measured in several runs with consecutive seeds. A scenario is a fixed sequence of
//! faults, such as a crash of the leader, except for `RANDOM`, whose faults are drawn or given by the user.

use super::axis::Axis;
use super::column::Column;
use super::common_faults::CommonFaults;
use super::recorded_options::{choose_faults, default_target, has_option};
use super::scenario::{self, NO_FAULT, RANDOM, Scenario};
use super::{Cell, Comparison, Row, SystemMeasurement, workload};
use crate::report::count::counted;
use crate::run::Test;
use crate::spec::syntax::Syntax;
use crate::spec::{Faults, TestSpec, passwords};
use crate::store::run_directory::TestFile;
use cluster::HarnessError;
use history::CallKind;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The most clients that a scenario gets by default.
const MAX_CLIENTS: f64 = 500.0;

/// What to compare.
#[derive(Debug, Clone)]
pub struct CompareOptions {
    pub systems: Vec<String>,
    /// The names or files of the scenarios; none for the default.
    pub scenarios: Vec<String>,
    /// The value of `--axis`.
    pub axis: Option<String>,
    /// The number of runs of each system in each scenario, with consecutive seeds.
    pub runs: u32,
    /// Options of `tribunal test` for every run.
    pub test_options: Vec<String>,
    /// The directory for the result and its runs.
    pub store: PathBuf,
}

/// The runs of a comparison.
pub struct ComparePlan {
    /// The comparison without any measurement.
    pub(super) outline: Comparison,
    /// The tests of each cell, row by row.
    pub(super) tests: Vec<Vec<TestSpec>>,
}

/// A column with the test of its first seed, which is known to be valid.
struct PreparedColumn {
    column: Column,
    spec: TestSpec,
    file: TestFile,
}

impl ComparePlan {
    /// Chooses the options that the user left open, the same for all systems.
    ///
    /// # Errors
    /// If a test is invalid.
    pub fn of(request: &CompareOptions, syntax: &dyn Syntax) -> Result<ComparePlan, HarnessError> {
        let axis = request.axis.as_deref().map(Axis::parse).transpose()?;
        let systems = axis.as_ref().map_or(request.systems.clone(), |axis| axis.columns(&request.systems));
        let mut columns = systems.iter().map(|text| Column::parse(text)).collect::<Result<Vec<_>, _>>()?;
        let mut options = with_defaults(request, &mut columns)?;
        let scenarios = scenarios_of(request, &columns)?;
        let mut columns = prepare(columns, &options, request, syntax)?;

        let mut notes = notes(request, &columns, &scenarios);
        if !choose_faults(&request.test_options) {
            let defaults: Vec<_> = columns
                .iter()
                .map(|prepared| (prepared.column.name.clone(), prepared.file.nemesis_list.clone()))
                .collect();
            let common = CommonFaults::of(&defaults);
            for column in &mut columns {
                column.spec.faults = Faults::List(common.nemesis.clone());
            }
            if scenarios.iter().any(|scenario| scenario.name == RANDOM) {
                notes.extend(common.notes().lines().map(str::to_owned));
            }
            options.splice(0..0, ["--nemesis".to_owned(), common.nemesis]);
        }

        let conditions = conditions(request, &columns);
        let outline = Comparison {
            options: passwords::hide(&options),
            conditions,
            notes,
            axis,
            ..Comparison::default()
        };
        let mut plan = ComparePlan { outline, tests: Vec::new() };
        for scenario in scenarios {
            plan.add_row(scenario, &columns, request.runs)?;
        }
        Ok(plan)
    }

    fn add_row(
        &mut self,
        scenario: Scenario,
        columns: &[PreparedColumn],
        runs: u32,
    ) -> Result<(), HarnessError> {
        let mut cells = Vec::new();
        for PreparedColumn { column, spec, file } in columns {
            let measured = SystemMeasurement {
                system: column.name.clone(),
                level: file.level(),
                ..SystemMeasurement::default()
            };
            let applied =
                scenario.apply(spec, &column.system, file.nodes).and_then(|(mut spec, is_outside)| {
                    if scenario.name != RANDOM {
                        choose_clients(&mut spec, column);
                        Test::from(spec.clone()).prepare()?;
                    }
                    Ok((spec, is_outside))
                });

            match applied {
                Ok((spec, outside_guarantees)) => {
                    let seeds = (0..runs).map(|run| file.seed.wrapping_add(run.into()));
                    self.tests
                        .push(seeds.map(|seed| TestSpec { seed: Some(seed), ..spec.clone() }).collect());
                    cells.push(Cell { measured, outside_guarantees, ..Cell::default() });
                }
                Err(error) if scenario::is_built_in(&scenario.name) => {
                    self.tests.push(Vec::new());
                    cells.push(Cell { measured, untested: Some(error.why), ..Cell::default() });
                }
                Err(error) => return Err(error),
            }
        }

        let Scenario { name, mut title, mut about, .. } = scenario;
        if name == RANDOM
            && let Some(PreparedColumn { spec, file, .. }) = columns.first()
        {
            let faults = spec.faults.list().unwrap_or("those of the options");
            let time = spec.time_limit;
            about = format!(
                "Each run lasts {time:?}, with {} clients. Faults: {}.",
                file.concurrency,
                faults.replace(',', ", ")
            );
            if spec.faults.is_written() || faults == "none" {
                title = "The given faults".to_owned();
            }
        }
        self.outline.scenarios.push(Row { name, title, about, cells });
        Ok(())
    }
}

/// Returns the user's options for the runs, after a target and a workload if they name none.
fn with_defaults(request: &CompareOptions, columns: &mut [Column]) -> Result<Vec<String>, HarnessError> {
    let given = &request.test_options;
    if has_option(given, "--store") {
        let why = "the runs are stored in the directory of `tribunal compare`";
        return Err(
            HarnessError::new("use --store for the runs", why).advise("Write --store DIR before the `--`.")
        );
    }

    let mut options: Vec<String> = Vec::new();
    if !has_option(given, "--on") {
        let systems: Vec<_> = columns.iter().map(|column| column.argument.clone()).collect();
        options.extend(["--on".to_owned(), default_target(&systems).name().to_owned()]);
    }
    if !has_option(given, "--workload") {
        options.extend(workload::choose(columns, given));
    }
    options.extend(given.iter().cloned());
    Ok(options)
}

fn scenarios_of(request: &CompareOptions, columns: &[Column]) -> Result<Vec<Scenario>, HarnessError> {
    let has_faults = choose_faults(&request.test_options);
    let mut names = request.scenarios.clone();
    if has_faults {
        names.push(RANDOM.to_owned());
    } else if names.is_empty() && request.axis.is_some() {
        names.push(NO_FAULT.to_owned());
    } else if names.is_empty() {
        // Real servers would need a quarter of an hour for all scenarios.
        names.push(if columns.iter().all(Column::is_protocol) { scenario::ALL } else { RANDOM }.to_owned());
    }
    scenario::select(&names)
}

/// Validates the test of each column, so that a mistake is reported before the first run.
fn prepare(
    columns: Vec<Column>,
    options: &[String],
    request: &CompareOptions,
    syntax: &dyn Syntax,
) -> Result<Vec<PreparedColumn>, HarnessError> {
    // All are resolved first, because that needs a process with a single thread.
    let mut specs = Vec::new();
    for column in &columns {
        let words = column.words(options);
        let written =
            syntax.parse(&words).map_err(|why| HarnessError::new("use the options of the runs", why))?;
        specs.push(TestSpec {
            store: request.store.clone(),
            seed: written.seed.or(Some(1)),
            ..syntax.resolve(&words)?
        });
    }

    let mut prepared = Vec::new();
    for (column, spec) in columns.into_iter().zip(specs) {
        let file = Test::from(spec.clone()).prepare()?.test_file();
        prepared.push(PreparedColumn { column, spec, file });
    }
    Ok(prepared)
}

/// Makes the clients of the built-in protocols behave as those of a service do, so that a scenario measures
/// the protocol. They try other nodes, and there are so many that new operations begin while earlier ones
/// hang.
fn choose_clients(spec: &mut TestSpec, column: &Column) {
    spec.retry |= column.system.detects_retries();
    if column.is_protocol() && spec.concurrency.is_none() && spec.rate > 0.0 {
        // If every call hangs until its timeout, rate × timeout calls are open (Little's law). A fifth is
        // added as a reserve.
        let clients = (1.2 * spec.rate * spec.timeout().as_secs_f64()).clamp(10.0, MAX_CLIENTS);
        spec.concurrency = Some(format!("{clients:.0}"));
    }
}

/// Returns the nodes, the target, the load and the number of runs, in words.
fn conditions(request: &CompareOptions, columns: &[PreparedColumn]) -> String {
    let nodes = distinct(columns, |file| file.nodes.to_string());
    let target = distinct(columns, |file| match file.target.as_str() {
        "sim" => "the simulator, in virtual time".to_owned(),
        other => other.to_owned(),
    });
    let workload = distinct(columns, |file| file.workload.clone());
    let rate =
        distinct(
            columns,
            |file| if file.rate > 0.0 { file.rate.to_string() } else { "unlimited".to_owned() },
        );
    let runs = counted(request.runs, "run", "runs");
    format!(
        "{nodes} nodes on {target}; workload {workload} at {rate} operations per second; {runs} for each cell."
    )
}

/// Returns the different values that the columns have, such as `3 or 5`.
fn distinct(columns: &[PreparedColumn], value: fn(&TestFile) -> String) -> String {
    let values: BTreeSet<_> = columns.iter().map(|prepared| value(&prepared.file)).collect();
    values.into_iter().collect::<Vec<_>>().join(" or ")
}

/// Returns which clients try other nodes in the named scenarios.
fn notes_on_retries(columns: &[PreparedColumn]) -> Vec<String> {
    let columns: Vec<&Column> = columns.iter().map(|prepared| &prepared.column).collect();
    let mut notes = Vec::new();
    if columns.iter().any(|column| column.system.detects_retries()) {
        notes.push("Clients retry on other nodes until their timeout. In the random mix they do so only with --retry.".to_owned());
    }
    let without_retries = columns.iter().filter(|column| !column.system.detects_retries());
    for name in without_retries.map(|column| &column.argument).collect::<BTreeSet<_>>() {
        notes.push(format!(
            "The clients of {name} do not retry, because it could apply an operation twice. So those of a node \
             that is down or cut off fail, which lowers its share of successes."
        ));
    }
    notes
}

/// Returns what limits the comparison of these columns.
fn notes(request: &CompareOptions, columns: &[PreparedColumn], scenarios: &[Scenario]) -> Vec<String> {
    let mut notes = Vec::new();
    if columns.windows(2).any(|pair| pair[0].file.workload != pair[1].file.workload) {
        let workloads = columns
            .iter()
            .map(|PreparedColumn { column, file, .. }| format!("{} runs {}", column.name, file.workload))
            .collect::<Vec<_>>()
            .join(", ");
        notes.push(format!(
            "No workload suits all systems: {workloads}. The rows of successes, latency, messages, bytes and syncs cannot be compared between \
             workloads. Safety and outages can."
        ));
    }
    let is_one_workload = columns.windows(2).all(|pair| pair[0].file.workload == pair[1].file.workload);
    if is_one_workload && columns.windows(2).any(|pair| pair[0].file.level() != pair[1].file.level()) {
        let levels: Vec<String> = columns
            .iter()
            .map(|PreparedColumn { column, file, .. }| format!("{} ({})", column.name, file.level()))
            .collect();
        notes.push(format!("The systems are checked for different guarantees: {}.", levels.join(", ")));
    }
    let has_several_rates = columns.windows(2).any(|pair| pair[0].file.rate != pair[1].file.rate);
    if has_several_rates && columns.iter().any(|prepared| prepared.spec.on.properties().is_simulated) {
        notes.push("The simulator does not model the CPU time of a message, so these rates do not show where a real node saturates.".to_owned());
    }
    if request.axis.is_none() && columns.windows(2).any(|pair| pair[0].file.nodes != pair[1].file.nodes) {
        let sizes = columns
            .iter()
            .map(|PreparedColumn { column, file, .. }| format!("{} has {}", column.name, file.nodes))
            .collect::<Vec<_>>()
            .join(", ");
        notes.push(format!("The numbers of nodes differ: {sizes}."));
    }
    for PreparedColumn { column, file, .. } in columns {
        if workload::needs_transactions(column)
            && workloads::lookup(&file.workload)
                .is_ok_and(|workload| !workload.calls.contains(&CallKind::Txn))
        {
            notes.push(format!(
                "The workload {} has no transactions, so {} never runs its commit protocol.",
                file.workload, column.name
            ));
        }
    }
    if columns.iter().any(|PreparedColumn { column, file, .. }| {
        workload::needs_transactions(column) && protocols::internal::is_leaderless(&file.system)
    }) {
        notes.push("The commit protocols keep each key on one node, without a replica. Every node coordinates some transactions.".to_owned());
    }
    if columns.iter().any(|prepared| prepared.file.system == "paxos-commit") {
        notes.push("This Paxos Commit sends each vote to all acceptors and bundles none, so it costs more than the published minimum.".to_owned());
    }

    if scenarios.iter().any(|scenario| scenario.name != RANDOM) {
        notes.extend(notes_on_retries(columns));
        if has_option(&request.test_options, "--time-limit") {
            notes.push("--time-limit applies only to the random mix. Each other scenario lasts as long as its steps need.".to_owned());
        }
    } else if request.scenarios.is_empty() && !choose_faults(&request.test_options) {
        notes.push(
            "Add `--scenarios all` to compare the systems in named failures, such as a crash of the leader."
                .to_owned(),
        );
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::syntax::CommandLine;

    #[test]
    fn no_system_gets_default_faults_that_another_does_not_tolerate() {
        let store = tempfile::tempdir().unwrap();
        let prepared = |words: &[&str]| {
            let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
            let mut parts = words.split(|word| *word == "--").map(owned);
            let systems = parts.next().unwrap();
            let test_options = parts.next().unwrap_or_default();
            let scenarios = vec![RANDOM.to_owned()];
            let request = CompareOptions {
                systems,
                scenarios,
                axis: None,
                runs: 3,
                test_options,
                store: store.path().to_owned(),
            };
            let ComparePlan { outline, tests } = ComparePlan::of(&request, &CommandLine).unwrap();
            let options = outline.options;
            let notes = outline.notes.concat();
            let mut lists: Vec<_> =
                tests.into_iter().flatten().map(|run| run.faults.list().unwrap().to_owned()).collect();
            lists.dedup();
            assert!(lists.len() == 1 && options.contains(&lists[0]), "{options:?}: {lists:?}");
            (lists.remove(0), notes)
        };
        let all = "partition,kill,pause,packets";
        let limit = "kill (viewstamped: only kill:one)";
        for (words, nemesis, note) in [
            (&["raft", "multipaxos"][..], all, ""),
            (&["raft", "viewstamped"], "partition,kill:one,pause,packets", limit),
            (&["raft", "viewstamped", "--", "--nemesis", "kill"], "kill", ""),
            (&["raft", "primary-backup-async"], all, "exposed to the same ones: primary-backup-async."),
        ] {
            let (chosen, notes) = prepared(words);
            assert_eq!((chosen.as_str(), notes.is_empty()), (nemesis, note.is_empty()), "{words:?}: {notes}");
            assert!(notes.contains(note), "{notes}");
        }
    }
}

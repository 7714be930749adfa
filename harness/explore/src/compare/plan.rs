//! Chooses the runs of a comparison: the same target, workload and faults for all systems, as far as that is
//! possible.
//!
//! A comparison is a table with a column for each system and a row for each scenario. A *cell* is one system
//! in one scenario, and is measured in several runs with consecutive seeds. A scenario is a fixed sequence of
//! faults, such as a crash of the leader, except for `RANDOM`, whose faults are drawn or given by the user.

use super::axis::Axis;
use super::column::Column;
use super::common_faults::CommonFaults;
use super::recorded_options::{choose_faults, default_target};
use super::scenario::{self, NO_FAULT, RANDOM, REGION_LOSS, Scenario, Steps};
use super::{Cell, Comparison, Row, SystemMeasurement, aimed, load, notes, workload};
use cluster::HarnessError;
use runner::run::Test;
use runner::spec::command::{has_option, values_of};
use runner::spec::environment::{self, Environment};
use runner::spec::{Faults, TestSpec, passwords};
use runner::store::run_directory::TestFile;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// What to compare.
#[derive(Debug, Clone)]
pub struct CompareOptions {
    pub systems: Vec<String>,
    /// The names or files of the scenarios; none for the default.
    pub scenarios: Vec<String>,
    /// The steps of the scenarios that come from a baseline, by their names.
    pub recorded: BTreeMap<String, Steps>,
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
    pub outline: Comparison,
    /// The tests of each cell, row by row.
    pub tests: Vec<Vec<TestSpec>>,
}

/// A column with the test of its first seed, which is known to be valid.
pub(super) struct PreparedColumn {
    pub column: Column,
    pub spec: TestSpec,
    pub file: TestFile,
}

impl PreparedColumn {
    pub fn has_simulated_servers(&self) -> bool {
        self.file.target == "sim" && !self.column.is_protocol()
    }
}

/// The columns and the rows of a comparison.
pub struct Matrix {
    axis: Option<Axis>,
    columns: Vec<Column>,
    /// The options of all columns.
    options: Vec<String>,
    scenarios: Vec<Scenario>,
}

impl Matrix {
    /// Chooses the scenarios, the target and the workload that the user left open, the same for all systems.
    ///
    /// # Errors
    /// If a system, the axis or a scenario is invalid.
    pub fn of(request: &CompareOptions) -> Result<Matrix, HarnessError> {
        let axis = request.axis.as_deref().map(Axis::parse).transpose()?;
        let systems = axis.as_ref().map_or(request.systems.clone(), |axis| axis.columns(&request.systems));
        let mut columns = systems.iter().map(|text| Column::parse(text)).collect::<Result<Vec<_>, _>>()?;
        let options = with_defaults(request, &mut columns)?;
        let scenarios = scenarios_of(request, &columns)?;
        Ok(Matrix { axis, columns, options, scenarios })
    }

    /// Returns the arguments of the test of each column.
    pub fn command_lines(&self) -> Vec<Vec<String>> {
        self.columns.iter().map(|column| column.words(&self.options)).collect()
    }
}

impl ComparePlan {
    /// Plans the runs of a matrix. `specs` has the test of each column, with its target chosen.
    ///
    /// # Errors
    /// If a test is invalid.
    pub fn of(
        request: &CompareOptions,
        matrix: Matrix,
        specs: Vec<TestSpec>,
    ) -> Result<ComparePlan, HarnessError> {
        let Matrix { axis, columns, mut options, mut scenarios } = matrix;
        let mut columns = prepare(columns, specs, request)?;
        if let Some(axis) = &axis {
            check_effect(axis, &columns, &scenarios)?;
        }
        let has_zones = |it: &PreparedColumn| environment::zone_names(&it.spec, it.file.nodes).len() > 1;
        let is_named = request.scenarios.iter().any(|name| history::typed::name(name) == REGION_LOSS);
        if !is_named && !columns.iter().any(has_zones) {
            scenarios.retain(|scenario| scenario.name != REGION_LOSS);
        }

        let mut notes = notes::notes(request, &columns, &scenarios);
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

        let environment = common_environment(&request.test_options)?;
        let is_drawn = columns.iter().all(|prepared| prepared.spec.environment.is_none());
        // The common items may be invalid without those of a column.
        let common = if is_drawn { None } else { Environment::parse(&environment).unwrap_or_default() };
        let outline = Comparison {
            options: passwords::hide(&options),
            environment,
            differences: notes::differences(&columns),
            notes,
            axis,
            ..Comparison::default()
        };
        let mut plan = ComparePlan { outline, tests: Vec::new() };
        for scenario in scenarios {
            plan.add_row(scenario, &columns, request.runs)?;
        }
        let has_aimed_runs = plan.tests.iter().flatten().any(aimed::is_aimed);
        plan.outline.conditions = notes::conditions(request, &columns, common.as_ref(), has_aimed_runs);
        Ok(plan)
    }

    fn add_row(
        &mut self,
        scenario: Scenario,
        columns: &[PreparedColumn],
        runs: u32,
    ) -> Result<(), HarnessError> {
        let mut cells = Vec::new();
        for prepared @ PreparedColumn { column, spec, file } in columns {
            let measured = SystemMeasurement {
                system: column.name.clone(),
                level: file.level(),
                ..SystemMeasurement::default()
            };
            let applied =
                scenario.apply(spec, &column.system, file.nodes).and_then(|(mut spec, is_outside)| {
                    if scenario.name != RANDOM {
                        load::choose_clients(&mut spec, column);
                        Test::from(spec.clone()).prepare()?;
                    }
                    Ok((spec, is_outside))
                });

            match applied {
                Ok((spec, outside_guarantees)) => {
                    let mut tests = Vec::new();
                    for spec in [spec].into_iter().chain(aimed::tests(&scenario.name, prepared)) {
                        let seeds = (0..runs).map(|run| file.seed.wrapping_add(run.into()));
                        tests.extend(seeds.map(|seed| TestSpec { seed: Some(seed), ..spec.clone() }));
                    }
                    self.tests.push(tests);
                    cells.push(Cell { measured, outside_guarantees, ..Cell::default() });
                }
                Err(error) if scenario::is_built_in(&scenario.name) => {
                    self.tests.push(Vec::new());
                    cells.push(Cell {
                        measured,
                        untested: Some(error.why),
                        is_left_out: true,
                        ..Cell::default()
                    });
                }
                Err(error) => return Err(error),
            }
        }

        let Scenario { name, mut title, mut about, steps } = scenario;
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
        let steps = if scenario::is_built_in(&name) { None } else { Some(steps) };
        self.outline.scenarios.push(Row { name, title, about, steps, cells });
        Ok(())
    }
}

/// Refuses an axis that cannot act on a system, whose columns would be equal.
fn check_effect(axis: &Axis, columns: &[PreparedColumn], rows: &[Scenario]) -> Result<(), HarnessError> {
    let item = format!("{}={}", axis.name, axis.values[0]);
    let Ok(Some(stated)) = Environment::parse(&item) else { return Ok(()) };
    let is_of_environment = |prepared: &&PreparedColumn| {
        prepared.column.options.iter().any(|[flag, value]| flag == "--environment" && *value == item)
    };
    for prepared @ PreparedColumn { column, spec, .. } in columns.iter().filter(is_of_environment) {
        let is_aimed = axis.name == "drift"
            && prepared.has_simulated_servers()
            && rows.iter().any(|row| row.name == scenario::LEADER_IN_MINORITY);
        if let Some(why) = stated.without_effect(spec, &column.system).filter(|_| !is_aimed) {
            let advice = "A drift acts on a server with --on sim --scenarios leader-in-minority. Write another \
                          condition as a fault of a scenario, such as disk:slow=5ms:all.";
            return Err(HarnessError::new(format!("use the axis {}", axis.name), why).advise(advice));
        }
    }
    Ok(())
}

/// Returns the user's options for the runs, after a target and a workload if they name none.
fn with_defaults(request: &CompareOptions, columns: &mut [Column]) -> Result<Vec<String>, HarnessError> {
    let given = &request.test_options;
    if has_option(given, "--scenario") {
        let error = HarnessError::new("use --scenario", "each row of a comparison has its own scenario");
        return Err(error.advise("Use --scenarios."));
    }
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
    scenario::select(&names, &request.recorded)
}

/// Validates the test of each column, so that a mistake is reported before the first run.
fn prepare(
    columns: Vec<Column>,
    specs: Vec<TestSpec>,
    request: &CompareOptions,
) -> Result<Vec<PreparedColumn>, HarnessError> {
    let mut prepared = Vec::new();
    for (column, mut spec) in columns.into_iter().zip(specs) {
        spec.store.clone_from(&request.store);
        spec.seed.get_or_insert(1);
        load::fix_conditions(&mut spec, &column);
        let file = Test::from(spec.clone()).prepare()?.test_file();
        prepared.push(PreparedColumn { column, spec, file });
    }
    Ok(prepared)
}

/// Returns the items of `--environment` among the options for all columns, with their files read.
fn common_environment(options: &[String]) -> Result<String, HarnessError> {
    let values = values_of(options, "--environment");
    if values.is_empty() { Ok(String::new()) } else { environment::with_files_read(&values.join(",")) }
}

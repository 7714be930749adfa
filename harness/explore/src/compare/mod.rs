//! Runs the same operations at the same rate under the same faults against several systems.
//!
//! A comparison is a matrix. Each column is a system or a variant of one, each row a failure scenario, and
//! each cell has several runs.

mod aimed;
mod axis;
pub mod baseline;
mod column;
mod common_faults;
mod damage;
mod execute;
mod latencies;
mod load;
mod measure;
mod notes;
pub mod output;
pub mod plan;
pub mod recorded_options;
pub mod scenario;
mod successes;
mod timeline;
mod waiting;
mod workload;

pub use axis::Axis;
use checkers::Verdict;
use measure::{Metric, Spread};
use runner::check::promises::{Promises, Standing};
use runner::report::count::counted;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use timeline::Timeline;

/// The result of `tribunal compare`: the measurements of all systems, as in `compare.json`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Comparison {
    /// The options of `tribunal test` for every run, without passwords.
    pub options: Vec<String>,
    /// The measurements of each system under the random mix of faults, in the order of the command line.
    pub systems: Vec<SystemMeasurement>,
    /// The rows of the matrix.
    #[serde(default)]
    pub scenarios: Vec<Row>,
    /// The target, and the numbers of nodes, runs and operations, in words.
    #[serde(default)]
    pub conditions: String,
    /// What a reader must know to compare the columns.
    #[serde(default)]
    pub notes: Vec<String>,
    /// The option or setting for whose values each system has a column.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub axis: Option<Axis>,
    /// The items of the environment that all columns have, without files; empty for the default.
    pub environment: String,
    /// Whether only operations with the outcome `ok` count as successes in its values.
    #[serde(default, skip_serializing)]
    pub counts_only_ok: bool,
    /// For each column, the guarantee and the timeouts in which it differs from others.
    #[serde(default)]
    pub differences: Vec<String>,
}

/// The results of all systems in one scenario.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Row {
    pub name: String,
    pub title: String,
    pub about: String,
    /// The text of a scenario or a plan of the user, from which a later comparison can run it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steps: Option<scenario::Steps>,
    /// One for each column.
    pub cells: Vec<Cell>,
}

/// The results of one system in one scenario.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Cell {
    #[serde(flatten)]
    pub measured: SystemMeasurement,
    /// Whether the scenario has a fault that the system does not document to tolerate.
    pub outside_guarantees: bool,
    /// Why no run shows the scenario: the target lacks a fault, or the failure did not come about.
    pub untested: Option<String>,
    /// Whether no run was planned, because a built-in scenario does not suit the system or the target.
    #[serde(skip)]
    pub is_left_out: bool,
    /// The verdict of each run.
    pub verdicts: Vec<Verdict>,
    /// The run that was kept, relative to the store: the one with the worst verdict, and of
    /// those the one that served the fewest operations.
    pub run: Option<String>,
    /// The command that repeats that run.
    pub command: Option<String>,
    /// The time from each fault to the next successful write, in milliseconds.
    pub recoveries_ms: Vec<f64>,
    /// For each run in which the leader changed, the time from the fault to the first new leader, in
    /// milliseconds.
    #[serde(default)]
    pub failovers_ms: Vec<f64>,
    /// The median latency of writes in each run, in milliseconds, by the zone of the clients.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub write_ms_by_zone: BTreeMap<String, Vec<f64>>,
    /// The aimed scenarios that have run, with their worst verdicts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub aimed: BTreeMap<String, Verdict>,
    /// The most acknowledged writes that one of these scenarios has lost.
    #[serde(default)]
    pub lost_in_aimed: usize,
    /// The verdict of each run of these scenarios. `verdicts` has only the invalid ones.
    #[serde(skip)]
    pub aimed_verdicts: BTreeMap<String, Vec<Verdict>>,
    #[serde(skip)]
    pub timelines: Vec<Timeline>,
    /// The values for a baseline that [`Comparison::counts_only_ok`].
    #[serde(skip)]
    pub values_of_ok: BTreeMap<Metric, Vec<f64>>,
}

/// The measurements of one system, over all of its runs in a scenario.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct SystemMeasurement {
    /// The system's name, with its variant.
    pub system: String,
    /// The workload and the consistency model that was checked, such as `register: linearizable`.
    pub level: String,
    /// The worst verdict of the system's runs, with its reason unless it is valid, such as
    /// `invalid: stale read`.
    pub verdict: String,
    /// The number of faults that took effect, by kind.
    pub faults: BTreeMap<String, usize>,
    /// The number of operations that did not succeed, by reason.
    pub reasons: BTreeMap<String, usize>,
    /// The values of each metric, one for each run in which it was measured.
    pub values: BTreeMap<Metric, Vec<f64>>,
}

impl Comparison {
    /// Returns whether no run has a verdict.
    pub fn is_empty(&self) -> bool {
        self.cells().all(|cell| cell.verdicts.is_empty())
    }

    /// Returns the promises of a comparison: that each cell is measured, and that it is no worse than in a
    /// baseline. Without one, verdicts are only measurements, because a comparison may be meant to show an
    /// unsafe system.
    pub fn promises(&self, baseline: Option<&baseline::Baseline>) -> Promises {
        let mut promises = Promises::default();
        for row in &self.scenarios {
            for cell in &row.cells {
                match baseline {
                    Some(baseline) => baseline.add_promise(row, cell, self, &mut promises),
                    None => cell.add_measurement(row, &mut promises),
                }
            }
        }
        if let Some(baseline) = baseline {
            baseline.add_missing(self, &mut promises);
        }
        promises
    }

    fn cells(&self) -> impl Iterator<Item = &Cell> {
        self.scenarios.iter().flat_map(|row| &row.cells)
    }

    fn row(&self, name: &str) -> Option<&Row> {
        self.scenarios.iter().find(|row| row.name == name)
    }

    /// Returns the name of each column.
    pub fn column_names(&self) -> Vec<String> {
        self.columns().iter().map(|column| column.system.clone()).collect()
    }

    /// Returns a measurement with the name and the level of each column.
    fn columns(&self) -> Vec<&SystemMeasurement> {
        match self.scenarios.first() {
            Some(row) => row.cells.iter().map(|cell| &cell.measured).collect(),
            None => self.systems.iter().collect(),
        }
    }
}

impl Cell {
    /// Returns its system and its scenario, which is that of `row`.
    fn place(&self, row: &Row) -> String {
        let system = &self.measured.system;
        if row.name == scenario::RANDOM { system.clone() } else { format!("{system} in {}", row.name) }
    }

    /// Returns whether a transaction was in doubt for about as long as the only fault of its run lasted.
    fn is_blocked_until_repair(&self) -> bool {
        const MOST_OF_FAULT: f64 = 0.95;
        let blocked = self.measured.spread(Metric::BlockedMs).unwrap_or_default().most / 1e3;
        // A short fault is over before any timeout.
        let is_covered = |seconds: f64| seconds > 2.0 && blocked >= MOST_OF_FAULT * seconds;
        self.timelines.iter().any(|run| matches!(run.faults[..], [fault] if is_covered(fault.seconds())))
    }

    /// Returns how many of its runs with load were invalid, and how many there were.
    fn invalid_with_load(&self) -> (usize, usize) {
        let aimed: usize = self.aimed_verdicts.values().map(|runs| count_invalid(runs)).sum();
        (count_invalid(&self.verdicts) - aimed, self.verdicts.len() - aimed)
    }

    fn why_untested(&self) -> String {
        self.untested.clone().unwrap_or_else(|| "no run has a verdict".to_owned())
    }

    /// Adds the promise that its failure comes about and is measured.
    fn add_measurement(&self, row: &Row, promises: &mut Promises) {
        let statement = format!("{} is measured", self.place(row));
        if self.is_left_out {
            promises.leave_out(self.place(row), self.why_untested());
        } else if self.verdicts.is_empty() {
            promises.add(statement, Standing::NotTested(self.why_untested()));
        } else {
            promises.add(statement, Standing::Held(counted(self.verdicts.len(), "run", "runs")));
        }
    }
}

fn count_invalid(verdicts: &[Verdict]) -> usize {
    verdicts.iter().filter(|verdict| **verdict == Verdict::Invalid).count()
}

impl SystemMeasurement {
    fn values(&self, metric: Metric) -> &[f64] {
        self.values.get(&metric).map_or(&[], Vec::as_slice)
    }

    /// Returns the spread of a metric over the runs; `None` if it was not measured.
    fn spread(&self, metric: Metric) -> Option<Spread> {
        Spread::of(self.values(metric))
    }

    fn workload(&self) -> &str {
        self.level.split(':').next().unwrap_or_default()
    }
}

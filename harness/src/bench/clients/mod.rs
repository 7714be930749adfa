//! Measures how many operations a second clients, workers and the recording can execute.
//!
//! Each row is a complete run of `tribunal test` with one node that answers at once (`stub.rs`), so that
//! hardly any of the time is the system's. The clients have real connections to it, and the history is
//! checked as in every run.

pub mod stub;

use super::Selection;
use super::scratch::Scratch;
use cluster::HarnessError;
use history::{History, jsonl};
use runner::check::statistics::main_phase;
use serde::Serialize;
use std::error::Error;
use std::fs::{self, File};
use std::io::BufReader;
use std::process::{Command, Stdio};

/// The number of runs for each row. The fastest counts, because other programs can only slow a run down.
const RUNS: u32 = 3;
/// The duration of each run.
const TIME_LIMIT: &str = "6s";

/// The system under test: one node, which is this program. The section `[client]` is added for each row.
const DEFINITION: &str = r#"
name = "stub"
nodes = 1

[settings]
program = ""

[[process]]
name = "stub"
start = ["{{ settings.program }}", "bench", "clients", "--answer", "{{ ip }}:{{ port.client }}"]
ports = { client = 7000 }

[guarantees]
register = "linearizable"
"#;

/// The client program of the row with Python.
const PYTHON_CLIENT: &str = include_str!("client.py");

/// One kind of client.
pub struct ClientKind {
    pub name: &'static str,
    /// The section `[client]` of the definition.
    client: &'static str,
    /// The number of concurrent clients.
    clients: u32,
    /// The operations a second that it should reach.
    goal: f64,
}

const ROWS: [ClientKind; 2] = [
    ClientKind { name: "driver redis", client: r#"driver = "redis""#, clients: 20, goal: 50_000.0 },
    ClientKind {
        name: "Python programs",
        client: r#"command = ["python3", "client.py", "{{ ip }}", "{{ port.client }}"]"#,
        clients: 12,
        goal: 20_000.0,
    },
];

/// What clients achieved in the second half of the main phase, when all of them had started.
#[derive(Debug, Serialize)]
pub struct ClientMeasurement {
    operations_per_second: f64,
    /// The median and 99th percentile latency, in milliseconds.
    latency_ms: [f64; 2],
}

/// Returns the selected kinds of clients.
pub fn selected(selection: &Selection) -> Vec<&'static ClientKind> {
    ROWS.iter().filter(|row| selection.includes(row.name)).collect()
}

/// Measures a kind of client as often as the selection requests, and returns the fastest run.
///
/// # Errors
/// If a run fails or is not valid.
pub fn fastest(
    row: &ClientKind,
    selection: &Selection,
    scratch: &Scratch,
) -> Result<ClientMeasurement, HarnessError> {
    let runs = if selection.quick { 1 } else { RUNS };

    let mut fastest = measure(row, scratch)?;
    for _ in 1..runs {
        let other = measure(row, scratch)?;
        if other.operations_per_second > fastest.operations_per_second {
            fastest = other;
        }
    }
    Ok(fastest)
}

/// The text before the first row of the table.
pub const HEAD: &str = "\
One node that answers at once, on this machine; clients at full speed; workload register; the history is recorded. The
second half of the fastest of three runs.

| Clients | Operations/s | p50, p99 | Goal |
|---|---|---|---|
";

impl ClientMeasurement {
    /// Measures a history. A compare-and-set that fails was executed, too.
    fn of(history: &History) -> ClientMeasurement {
        let (begin, end) = main_phase(history);
        let half = end.since(begin) / 2;
        let entries = history.entries();
        let mut latencies_ms = Vec::new();
        for op in history.ops() {
            let Some(completed) = op.completed else { continue };
            let completed = entries[completed].time;
            if !op.outcome.is_unknown() && completed > begin + half && completed <= end {
                latencies_ms.push(completed.since(entries[op.invoked].time).as_secs_f64() * 1e3);
            }
        }
        latencies_ms.sort_unstable_by(f64::total_cmp);

        ClientMeasurement {
            operations_per_second: latencies_ms.len() as f64 / half.as_secs_f64().max(1e-3),
            latency_ms: [0.5, 0.99].map(|share| history::quantile(&latencies_ms, share).unwrap_or_default()),
        }
    }
}

impl ClientKind {
    /// Returns the row of the table.
    pub fn line(&self, measured: &ClientMeasurement) -> String {
        let ClientMeasurement { operations_per_second: rate, latency_ms: [median, p99] } = measured;
        let reached = if *rate < self.goal { "MISSED" } else { "met" };
        format!(
            "| {}, {} clients | {rate:.0} | {median:.2} ms, {p99:.2} ms | {:.0}: {reached} |",
            self.name, self.clients, self.goal
        )
    }

    /// Returns the row as one line of JSON.
    pub fn json(&self, measured: &ClientMeasurement) -> String {
        let row = serde_json::json!({
            "clients": self.name, "concurrency": self.clients, "measured": measured, "goal": self.goal,
        });
        row.to_string()
    }
}

fn measure(row: &ClientKind, scratch: &Scratch) -> Result<ClientMeasurement, HarnessError> {
    let history =
        run_test(row, scratch).map_err(|why| HarnessError::new(format!("measure {}", row.name), why))?;
    Ok(ClientMeasurement::of(&history))
}

/// Runs the test of a row, and returns its history. A verdict other than valid is an error, since the node is
/// correct.
fn run_test(row: &ClientKind, scratch: &Scratch) -> Result<History, Box<dyn Error>> {
    let definition = scratch.path.join("stub.toml");
    let store = scratch.path.join("store");
    fs::write(&definition, format!("{DEFINITION}\n[client]\n{}\n", row.client))?;
    fs::write(scratch.path.join("client.py"), PYTHON_CLIENT)?;

    let program = std::env::current_exe()?;
    let mut command = Command::new(&program);
    command.arg("test").arg(&definition).arg("--store").arg(&store);
    command.args(["--set", &format!("program={}", program.display())]);
    command.args(["--on", "local", "--workload", "register", "--nemesis", "none", "--rate", "0", "--quiet"]);
    command.args(["--time-limit", TIME_LIMIT, "--concurrency", &row.clients.to_string()]);
    // In CI, the default is to check the history during the run.
    command.arg("--fail-fast=false").env_remove("GITHUB_ACTIONS");

    let output = scratch.run(command.stdin(Stdio::null()))?;
    if !output.status.success() {
        let text = String::from_utf8_lossy(&output.stdout);
        return Err(format!("the test failed ({}) {}", output.status, text.trim()).into());
    }

    let recorded = File::open(store.join("latest/history.jsonl"))?;
    Ok(jsonl::read(BufReader::new(recorded))?.history)
}

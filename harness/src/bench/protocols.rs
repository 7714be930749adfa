//! Compares the throughput, latency and availability of all protocols.
//!
//! Each protocol runs in the simulator with five nodes and the first workload that it supports: once without
//! faults, with ten clients at full speed, and once under every fault that it documents to tolerate. Rates
//! and latencies are in virtual time. They depend on the protocol (its round trips, syncs and elections) but
//! not on this machine, and the same seed gives the same numbers everywhere. Only the number of virtual
//! seconds per second depends on the machine.

use super::Selection;
use checkers::Verdict;
use cluster::HarnessError;
use history::{FaultKind, History, Op, Time};
use protocols::catalog::PROTOCOLS;
use runner::check::analyze::Analysis;
use runner::check::statistics::{longest_outage, main_phase};
use runner::run::{Simulated, Test};
use runner::spec::Target;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

/// The duration of the run without faults, in virtual seconds.
const FAULTLESS_SECONDS: u64 = 10;
/// The duration of the run under faults, in virtual seconds.
const FAULTY_SECONDS: u64 = 120;
/// The random seed of every run.
const SEED: u64 = 1;

/// The measurements of one protocol.
#[derive(Debug, Serialize)]
pub struct ProtocolMeasurement {
    protocol: &'static str,
    workload: &'static str,
    #[serde(rename = "peace")]
    without_faults: WithoutFaults,
    #[serde(rename = "storm")]
    under_faults: UnderFaults,
}

/// The measurements without faults, with ten clients at full speed.
#[derive(Debug, Serialize)]
struct WithoutFaults {
    /// Successful operations per virtual second.
    ok_per_second: f64,
    /// Their median and 99th percentile latency, in virtual microseconds.
    latency_us: [u64; 2],
    /// Messages between nodes per successful operation.
    messages_per_ok: f64,
}

/// The measurements under every fault that the protocol documents to tolerate.
#[derive(Debug, Serialize)]
struct UnderFaults {
    /// The injected faults, as `--nemesis` accepts them.
    nemesis: String,
    /// The number of faults that took effect, by kind. Only rows with the same kinds are comparable under
    /// faults.
    faults: BTreeMap<FaultKind, usize>,
    /// The percentage of successful operations.
    ok_percent: f64,
    /// The longest time without a successful operation, in virtual milliseconds.
    #[serde(rename = "silence_ms")]
    longest_outage_ms: u64,
    /// Virtual seconds per second on one core, with the check.
    virtual_per_second: f64,
    /// The verdict on the history.
    verdict: Verdict,
}

/// Returns the names of the selected protocols.
pub fn selected(selection: &Selection) -> Vec<&'static str> {
    PROTOCOLS.iter().map(|protocol| protocol.name).filter(|name| selection.includes(name)).collect()
}

/// The text before the first row of the table.
pub const HEAD: &str = "\
Five simulated nodes. Without faults: 10 clients at full speed. Under faults: 50 operations per second, and every kind of fault
that the protocol tolerates, so compare only rows with the same faults. Times are virtual. Virtual s/s: virtual seconds per
second on one core, with the check.

| Protocol | Workload | OK/s | p50, p99 | Messages/OK | Under faults: OK | Longest outage | Virtual s/s | Verdict | Faults |
|---|---|---|---|---|---|---|---|---|---|
";

impl ProtocolMeasurement {
    /// Returns the verdict on the history under faults.
    pub fn verdict(&self) -> Verdict {
        self.under_faults.verdict
    }

    /// Returns the row of the table.
    pub fn line(&self) -> String {
        let ProtocolMeasurement { protocol, workload, without_faults, under_faults } = self;
        let [p50, p99] = without_faults.latency_us.map(|us| us as f64 / 1e3);
        format!(
            "| {protocol} | {workload} | {:.0} | {p50:.2} ms, {p99:.2} ms | {:.1} | {:.1} % | {:.1} s | {:.0} | {} | {} |",
            without_faults.ok_per_second,
            without_faults.messages_per_ok,
            under_faults.ok_percent,
            under_faults.longest_outage_ms as f64 / 1e3,
            under_faults.virtual_per_second,
            under_faults.verdict,
            under_faults.fault_counts_text(),
        )
    }
}

impl UnderFaults {
    /// Returns the number of faults by kind, or `none`.
    fn fault_counts_text(&self) -> String {
        let faults: Vec<String> = self.faults.iter().map(|(kind, count)| format!("{kind} {count}")).collect();
        if faults.is_empty() { "none".to_owned() } else { faults.join(", ") }
    }
}

/// Measures the protocol with this name.
///
/// # Errors
/// If a run fails.
pub fn measure(protocol: &'static str) -> Result<ProtocolMeasurement, HarnessError> {
    let never_stop = AtomicBool::new(false);
    let base = Test::new(protocol).on(Target::sim()).nodes(5).seed(SEED);
    let faultless =
        base.clone().nemesis("none").time_limit(Duration::from_secs(FAULTLESS_SECONDS)).with(|spec| {
            spec.rate = 0.0;
            // The verdict of this run is not needed.
            spec.time_budget = Duration::from_millis(1);
        });
    let without_faults = without_faults(&faultless.simulate(&never_stop)?);

    let faulty =
        base.nemesis("all").time_limit(Duration::from_secs(FAULTY_SECONDS)).with(|spec| spec.rate = 50.0);
    let begun = Instant::now();
    let result = faulty.simulate(&never_stop)?;
    let took = begun.elapsed();

    let (ok_percent, longest_outage) = availability(&result.history);
    let analysis = Analysis::new(&result.history, result.reports);
    let faults = analysis.fault_counts.iter().map(|(kind, counts)| (*kind, counts.installed));
    let under_faults = UnderFaults {
        nemesis: result.nemesis,
        faults: faults.collect(),
        ok_percent,
        longest_outage_ms: longest_outage.as_millis() as u64,
        virtual_per_second: FAULTY_SECONDS as f64 / took.as_secs_f64(),
        verdict: analysis.verdict,
    };
    Ok(ProtocolMeasurement { protocol, workload: result.workload, without_faults, under_faults })
}

fn without_faults(result: &Simulated) -> WithoutFaults {
    let history = &result.history;
    let mut latencies_us = Vec::new();
    for op in main_ops(history) {
        if let Some(succeeded) = time_of_success(history, &op) {
            let invoked = history.entries()[op.invoked].time;
            latencies_us.push((succeeded.0 - invoked.0) / 1000);
        }
    }
    latencies_us.sort_unstable();

    // Messages are counted over all phases.
    let ok = history.ops().filter(|op| op.outcome.is_ok()).count().max(1) as f64;
    WithoutFaults {
        ok_per_second: latencies_us.len() as f64 / FAULTLESS_SECONDS as f64,
        latency_us: [0.5, 0.99].map(|share| history::quantile(&latencies_us, share).unwrap_or_default()),
        messages_per_ok: result.messages_sent as f64 / ok,
    }
}

/// Returns when an operation has completed, if it has succeeded.
fn time_of_success(history: &History, op: &Op<'_>) -> Option<Time> {
    let completed = op.completed?;
    if op.outcome.is_ok() { Some(history.entries()[completed].time) } else { None }
}

/// Returns the operations that began in the main phase.
fn main_ops(history: &History) -> impl Iterator<Item = Op<'_>> {
    let (_, end) = main_phase(history);
    history.ops().filter(move |op| history.entries()[op.invoked].time < end)
}

/// Returns the percentage of successful operations in the main phase, and its longest outage.
fn availability(history: &History) -> (f64, Duration) {
    let successes: Vec<Time> = main_ops(history).filter_map(|op| time_of_success(history, &op)).collect();
    let percent = 100.0 * successes.len() as f64 / main_ops(history).count().max(1) as f64;
    (percent, longest_outage(successes.into_iter(), main_phase(history)))
}

//! The *work* of a simulated run: the time that it would take on an idle machine of usual speed.
//!
//! The result of a simulation must not depend on the load of the machine. So shrinkers and searches read no
//! clock to divide their effort. They compute the work from what a run does.

use history::{History, Time};
use runner::run::RunResult;
use std::time::Duration;

/// The work of simulating a built-in protocol with a few operations. Larger runs count as several.
pub(crate) const SMALLEST_RUN: Duration = Duration::from_micros(500);
/// A run counts once more for each so many operations and faults, and for each so many seconds.
const STEPS_PER_WEIGHT: u32 = 25;
const SECONDS_PER_WEIGHT: u32 = 2;
/// A run of Maelstrom nodes takes about so many times as long as a run of a built-in protocol.
const WEIGHT_OF_PROGRAMS: u32 = 15;
/// The work of one system call of simulated servers.
const SYSTEM_CALL: Duration = Duration::from_micros(20);
/// The work of starting simulated servers, and of storing and checking their run.
const START_OF_SERVERS: Duration = Duration::from_millis(100);

/// Returns as how many of the smallest runs a run without files counts. Its `steps` are its operations and
/// faults.
pub(crate) fn weight(steps: usize, time: Duration, runs_programs: bool) -> u32 {
    let weight = 1 + steps as u32 / STEPS_PER_WEIGHT + time.as_secs() as u32 / SECONDS_PER_WEIGHT;
    if runs_programs { weight * WEIGHT_OF_PROGRAMS } else { weight }
}

/// Returns the work of a run of simulated servers whose programs have made so many system calls.
pub(crate) fn of_servers(system_calls: u64) -> Duration {
    START_OF_SERVERS + SYSTEM_CALL * u32::try_from(system_calls).unwrap_or(u32::MAX)
}

/// Returns the work of a run that needs no files, and has recorded this history with this workload.
pub(crate) fn of_history(history: &History, workload: &str) -> Duration {
    let time = history.entries().last().map_or(Duration::ZERO, |last| last.time.since(Time::ZERO));
    SMALLEST_RUN * weight(history.ops().len(), time, workload.starts_with(workloads::maelstrom::PREFIX))
}

/// Returns the work of a run.
pub fn of_run(run: &RunResult) -> Duration {
    if run.test.spec.on.properties().runs_without_files {
        of_history(&run.history, &run.file.workload)
    } else {
        of_servers(run.system_calls)
    }
}

//! Runs a test in an *enclosure*: a virtual machine, or the simulator of servers.
//!
//! Two Tribunal processes take part. The *host* prepares the test, loads it into the enclosure, and checks
//! the history afterwards (`record_enclosed`). The *guest* runs inside, starts the nodes and records the
//! history (`record_inside`). It reports how the run has ended in the file `outcome.json`.

use super::context::Context;
use super::description::test_file;
use super::engine::EndReason;
use super::first_start::judge_first_start;
use super::recording::{Observed, Recorded, record};
use super::{Reporter, Silent, program};
use crate::backends::Created;
use crate::backends::interface::{Enclosure, Guest, Interior, Task};
use crate::check::analyze;
use crate::spec::TestSpec;
use crate::spec::faults::{steps, strikes};
use crate::spec::secrets::Secrets;
use crate::store::masking;
use crate::store::observations::{self, Observations};
use crate::store::run_directory::TestFile;
use cluster::HarnessError;
use history::{History, Time};
use linux::virtual_time::{Recording, Watch};
use live::FirstStart;
use serde::{Deserialize, Serialize};
use std::fs;
use std::ops::Range;
use std::sync::atomic::AtomicBool;
use vm::{Notice, OnInterrupt};

/// The name of the file in which the machine reports how the run ended.
const OUTCOME: &str = "outcome.json";

/// How a run in an enclosure ended. The guest reports it to the host in a file.
#[derive(Debug, Serialize, Deserialize)]
struct GuestResult {
    end: End,
    /// The violation that ended the main phase early, if any.
    early_violation: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum End {
    Complete,
    Interrupted,
    Violated,
    Failed(String),
}

/// A run whose bytes were recorded.
pub(super) struct Repetition {
    /// Its history, without secrets.
    pub history: History,
    /// The bytes, which still have the secrets.
    pub recording: Recording,
    pub secrets: Secrets,
}

/// Runs the test in an enclosure, and takes over its history.
pub(super) fn record_enclosed(
    context: &mut Context,
    enclosure: &dyn Enclosure,
    reporter: &mut dyn Reporter,
    stop: &AtomicBool,
) -> Result<Recorded, HarnessError> {
    let guest = load(context, enclosure, reporter, stop)?;
    let file = TestFile { vm: guest.identity().cloned(), ..test_file(context) };

    context.files.begin(&file, &context.resolved, &context.faults)?;
    let mut observed = Observed::default();
    let end = run_guest(context, guest.as_ref(), &mut observed, reporter, stop);
    observed.explored.survey = guest.take_survey();
    observed.system_calls = guest.system_calls();
    let end = end.and_then(|end| judge_first_start(context, &observed.explored.survey, end, reporter, stop));
    context.files.release_warden(&context.resolved.system);
    Ok(Recorded { file, end, stopped: Ok(()), observed })
}

/// Runs the test in its enclosure, and records the bytes that nodes send and write in a period of the
/// enclosure's time. Checks nothing, and leaves no run directory.
pub(super) fn record_bytes(
    context: &mut Context,
    nodes: Created,
    period: Range<u64>,
    stop: &AtomicBool,
) -> Result<Repetition, HarnessError> {
    context.purpose.is_one_of_many = true;
    let repetition = run_recording(context, nodes, period, stop).and_then(|recording| {
        let (history, _) = analyze::read(&context.files.directory.history_path())?;
        context.files.add_tokens(&history);
        masking::mask(&context.files.directory, &context.files.secrets)?;
        let (history, _) = analyze::read(&context.files.directory.history_path())?;
        Ok(Repetition { history, recording, secrets: context.files.secrets.clone() })
    });
    let _kept = fs::remove_dir_all(&context.files.directory.path);
    context.files.release_warden(&context.resolved.system);
    repetition.map_err(|error| context.files.secrets.masked_error(error))
}

fn run_recording(
    context: &mut Context,
    nodes: Created,
    period: Range<u64>,
    stop: &AtomicBool,
) -> Result<Recording, HarnessError> {
    let unable = HarnessError::new("record the bytes of the nodes", "only the simulator can");
    let Created::Enclosure(enclosure) = nodes else { return Err(unable) };
    let mut guest = load(context, enclosure.as_ref(), &mut Silent, stop)?;
    guest.record(period);

    let file = test_file(context);
    context.files.begin(&file, &context.resolved, &context.faults)?;
    run_guest(context, guest.as_ref(), &mut Observed::default(), &mut Silent, stop)?;
    guest.take_recording().ok_or(unable)
}

/// Puts the test into an enclosure.
fn load(
    context: &Context,
    enclosure: &dyn Enclosure,
    reporter: &mut dyn Reporter,
    stop: &AtomicBool,
) -> Result<Box<dyn Guest>, HarnessError> {
    // The enclosure reads the copies in the run directory, so that a repeated run gets the same inputs.
    context.files.directory.write_plan(&context.faults.plan)?;
    context.files.copy_inputs(&context.resolved)?;

    let spec = context.resolved.reproducible(&context.faults);
    if !context.resolved.test.is_built_in() {
        let why = "a workload of your own is in this process, and the test runs in another";
        return Err(HarnessError::new(format!("use --on {}", spec.on.name()), why));
    }

    let mut inside = inside(spec.clone(), enclosure.interior());
    let files = inside
        .files()
        .into_iter()
        .map(|(file, name)| (file.clone(), context.files.directory.path.join(name)));
    let ambushes = context.resolved.strikes.iter().map(strikes::ambush).collect();
    let has_request_faults = context.faults.kinds.iter().any(|kind| kind.name() == "request")
        || spec.strikes.iter().any(|strike| strike.contains(":request"))
        || context.resolved.interruptions().is_some();
    let kill_at_first_start = if let Some(FirstStart::Killed(call)) = spec.first_start { call } else { 0 };
    let has_places = context.resolved.requested.has_places(&spec);
    let watch = has_places.then_some(Watch { ambushes, survey: spec.survey, kill_at_first_start });
    let requests =
        has_request_faults.then(|| steps::failures(&spec, &context.resolved.system)).transpose()?;

    let task = Task {
        system: &spec.system,
        store: &spec.store,
        files: files.collect(),
        arguments: &|system| {
            let json = TestSpec { system, ..inside.clone() }.to_json_with_passwords();
            vec![
                program::EXECUTE_INSIDE.to_owned(),
                inside.store.display().to_string(),
                json.unwrap_or_default(),
            ]
        },
        has_command: !spec.command.is_empty(),
        is_one_of_many: context.purpose.is_one_of_many,
        follows_first_run: context.spec().suite.baseline.is_some(),
        seed: context.resolved.seed,
        processors: spec.processors.unwrap_or(1),
        watch,
        requests,
        branch: spec.branch.first().map(|branch| (Time::ZERO + branch.at, branch.seed)),
    };
    let guest = enclosure.load(task, &mut |notice| pass_on(notice, reporter), stop)?;

    let recorded_machine = context.purpose.recorded_machine.as_ref();
    match recorded_machine.and_then(|recorded| guest.identity()?.difference(recorded)) {
        None => Ok(guest),
        Some(why) => Err(HarnessError::new("repeat the run exactly", why)
            .advise("--inexact repeats its operations and faults with today's programs.")),
    }
}

/// Runs the test in its enclosure, which prints its own warnings.
fn run_guest(
    context: &Context,
    guest: &dyn Guest,
    observed: &mut Observed,
    reporter: &mut dyn Reporter,
    stop: &AtomicBool,
) -> Result<EndReason, HarnessError> {
    context.link_latest(reporter);
    // The runs of `shrink` and of branches are of use only if they repeat exactly.
    let on_interrupt =
        if context.purpose.is_one_of_many { OnInterrupt::Discard } else { OnInterrupt::KeepHistory };
    guest.run(&context.files.directory.path, &mut |notice| pass_on(notice, reporter), stop, on_interrupt)?;
    observed.observations = Observations::read(&context.files.directory.path);
    let place = if guest.identity().is_some() { "the virtual machine" } else { "the simulator" };

    let result = match take_outcome(&context.files.directory.path) {
        Ok(result) => result,
        Err(why) => {
            let doing = format!("read the result of the test in {place}");
            let mut error = HarnessError::new(doing, format!("{OUTCOME}: {why}"));
            if guest.identity().is_some() {
                error = error.advise("console.log in the run directory has all output of the machine.");
            }
            return Err(error);
        }
    };

    observed.early_violation = result.early_violation;
    Ok(match result.end {
        End::Complete => EndReason::Complete,
        End::Interrupted => EndReason::Interrupted,
        End::Violated => EndReason::Violated,
        End::Failed(why) => EndReason::Failed(HarnessError::new(format!("run the test in {place}"), why)),
    })
}

/// Runs the test inside a virtual machine, and leaves its result for the host, which checks the history.
pub(super) fn record_inside(
    context: &mut Context,
    nodes: Created,
    reporter: &mut dyn Reporter,
    stop: &AtomicBool,
) -> Result<(), HarnessError> {
    context.purpose.planned_stop = vm::PlannedStop::read().ok();
    context.purpose.is_one_of_many = true;
    let cluster = nodes.into_cluster()?;
    let Recorded { end, stopped, observed, .. } = record(context, cluster, reporter, stop)?;

    context.files.directory.write_json(observations::FILE, &observed.observations)?;
    if !shares_run_directory() {
        // The host has written the description of the test already.
        let _ = fs::remove_file(context.files.directory.path.join("test.json"));
    }

    let end = match end {
        Ok(EndReason::Complete) => End::Complete,
        Ok(EndReason::Interrupted) => End::Interrupted,
        Ok(EndReason::Violated) => End::Violated,
        Ok(EndReason::Failed(error)) | Err(error) => End::Failed(error.to_string()),
    };
    let result = GuestResult { end, early_violation: observed.early_violation };
    let written = context.files.directory.write_json(OUTCOME, &result);
    stopped.and(written)
}

/// Repeats the run in its virtual machine up to the time `until`, and opens a shell there. `on_stop` gets
/// the history so far before the shell starts. Leaves no run directory.
pub(super) fn open_shell(
    context: &Context,
    nodes: Created,
    until: Time,
    reporter: &mut dyn Reporter,
    stop: &AtomicBool,
    on_stop: impl FnOnce(&[u8]),
) -> Result<(), HarnessError> {
    let Created::Enclosure(enclosure) = nodes else {
        return Err(HarnessError::new("open a shell", "the nodes of this run are in no virtual machine"));
    };

    let run = &context.files.directory;
    let on_stop = Box::new(|| {
        let history =
            fs::read(run.history_path()).map_err(|error| HarnessError::new("read the history", error))?;
        on_stop(&history);
        Ok(())
    });
    let opened = load(context, enclosure.as_ref(), reporter, stop).and_then(|mut guest| {
        guest.open_shell(until, &run.path, &mut |notice| pass_on(notice, reporter), stop, on_stop)
    });

    let _ = fs::remove_dir_all(&run.path);
    opened
}

/// Reads and removes the file in which an enclosure has reported how its run ended.
fn take_outcome(run: &std::path::Path) -> Result<GuestResult, String> {
    let path = run.join(OUTCOME);
    let bytes = fs::read(&path).map_err(|error| error.to_string())?;
    let _ = fs::remove_file(&path);
    serde_json::from_slice(&bytes).map_err(|error| error.to_string())
}

/// Returns whether this process is inside an enclosure, and its store is the run directory that the host has
/// begun.
pub(super) fn shares_run_directory() -> bool {
    linux::virtual_time::is_inside()
}

/// Returns the test that the program in the enclosure runs.
fn inside(spec: TestSpec, Interior { on, store, inputs }: Interior) -> TestSpec {
    // Checking during the run takes time inside the enclosure, so it is off by default.
    let fail_fast = Some(spec.fail_fast.unwrap_or(false));
    // If the target inside does not repeat exactly, the host makes a branch by copying the enclosure.
    let branch = if on.properties().replays_exactly { spec.branch.clone() } else { Vec::new() };
    // The enclosure injects the strikes and the steps itself. If the guest knew them, they would change the
    // run before their time.
    let strikes = if spec.strikes.is_empty() { Vec::new() } else { vec![strikes::NONE.to_owned()] };
    let steps = if spec.steps.is_empty() { Vec::new() } else { vec![steps::NONE.to_owned()] };
    // The enclosure also kills a node during its first start.
    let first_start = match spec.first_start {
        Some(FirstStart::Killed(_)) => Some(FirstStart::Synced),
        other => other,
    };
    TestSpec { on, store, fail_fast, first_start, branch, strikes, steps, survey: None, ..spec }
        .naming_copies(&inputs)
}

fn pass_on(notice: Notice<'_>, reporter: &mut dyn Reporter) {
    match notice {
        Notice::Progress(text) => reporter.status(text),
        Notice::Output(line) => reporter.output(line),
        Notice::Warning(text) => reporter.warning(text),
    }
}

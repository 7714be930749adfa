//! Runs a test in a virtual machine: the part of the host, and that of the program inside.

use super::main_loop::EndReason;
use super::prepared::UncheckedRun;
use super::{PreparedTest, Reporter, program};
use crate::spec::faults::PLAN_FILE;
use crate::spec::{Target, TestSpec, VmOptions};
use crate::store::observations::{self, Observations};
use cluster::HarnessError;
use history::Time;
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use vm::{MachineSpec, Notice, OnInterrupt, VirtualMachine};

/// The directory in the machine with the files that the test names.
const INPUTS: &str = "/tribunal";

/// The name of the file in which the machine reports how the run ended.
const OUTCOME: &str = "outcome.json";

/// How a run in a virtual machine ended. The machine reports it to the host in a file.
#[derive(Debug, Serialize, Deserialize)]
struct GuestResult {
    /// Why it ended, unless it failed.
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

impl PreparedTest {
    /// Builds the virtual machine for this run.
    pub(super) fn machine(
        &self,
        reporter: &mut dyn Reporter,
        stop: &AtomicBool,
    ) -> Result<VirtualMachine, HarnessError> {
        // It gets the copies in the run directory, so that a repeated run gets the same.
        self.run_directory.write_json(PLAN_FILE, &self.deployed.faults.plan)?;
        self.copy_inputs()?;
        let system = self.assembly.system.clone().into();
        if let Some(remark) = vm::remark_on_directory(&system) {
            reporter.output(&format!("tribunal: {remark}"));
        }
        let spec = self.assembly.reproducible(&self.deployed.faults);
        let (Target::Vm(VmOptions { kernel, engine }), true) = (&spec.on, self.assembly.test.is_built_in())
        else {
            return Err(HarnessError::new(
                "use --on vm",
                "a workload of your own cannot run in a virtual machine",
            ));
        };
        let mut inside = inside(spec.clone());
        let files = inside
            .files()
            .into_iter()
            .map(|(file, name)| (file.clone(), self.run_directory.path.join(name)))
            .collect();
        let mut options = engine.for_engine();
        options.program = options.program.or(program::of_library()?);
        let machine = MachineSpec {
            system: &system,
            name: &spec.system,
            program: &program::find()?,
            kernel: kernel.as_deref(),
            image: engine.image.as_deref().map(|name| (name, options)),
            store: &spec.store,
            files,
            arguments: &|system| {
                let json = TestSpec { system, ..inside.clone() }.to_json_with_passwords();
                vec![program::EXECUTE_INSIDE.to_owned(), vm::STORE.to_owned(), json.unwrap_or_default()]
            },
            seed: self.assembly.seed,
            branch: spec.branch.first().map(|branch| (Time::ZERO + branch.at, branch.seed)),
        };
        let machine = VirtualMachine::build(&machine, stop)?;
        let difference =
            self.recorded_machine.as_ref().and_then(|recorded| machine.identity.difference(recorded));
        match difference {
            None => Ok(machine),
            Some(why) => Err(HarnessError::new("repeat the run exactly", why)
                .advise("--inexact repeats its operations and faults with today's programs.")),
        }
    }

    /// Runs the test in a virtual machine, which prints its own warnings.
    pub(super) fn run_machine(
        &mut self,
        machine: &VirtualMachine,
        reporter: &mut dyn Reporter,
        stop: &AtomicBool,
    ) -> Result<EndReason, HarnessError> {
        self.link_latest(reporter);
        // The runs of `shrink` and of branches are of use only if they repeat exactly.
        let on_interrupt = if self.becomes_latest { OnInterrupt::KeepHistory } else { OnInterrupt::Discard };
        machine.run(&self.run_directory.path, &mut |notice| pass_on(notice, reporter), stop, on_interrupt)?;
        self.observations = Observations::read(&self.run_directory.path);
        let failed = |why: String| {
            HarnessError::new(
                "read the result of the test in the virtual machine",
                format!("{OUTCOME}: {why}"),
            )
            .advise("console.log in the run directory has all output of the machine.")
        };
        let path = self.run_directory.path.join(OUTCOME);
        let bytes = fs::read(&path).map_err(|error| failed(error.to_string()))?;
        let _ = fs::remove_file(&path);
        let result: GuestResult =
            serde_json::from_slice(&bytes).map_err(|error| failed(error.to_string()))?;
        self.early_violation = result.early_violation;
        Ok(match result.end {
            End::Complete => EndReason::Complete,
            End::Interrupted => EndReason::Interrupted,
            End::Violated => EndReason::Violated,
            End::Failed(why) => {
                EndReason::Failed(HarnessError::new("run the test in the virtual machine", why))
            }
        })
    }

    /// Runs the test inside a virtual machine, and leaves its result for the host, which checks the history.
    pub(crate) fn record_inside(
        mut self,
        reporter: &mut dyn Reporter,
        stop: &AtomicBool,
    ) -> Result<(), HarnessError> {
        self.planned_stop = vm::PlannedStop::read().ok();
        let UncheckedRun { end, stopped, .. } = self.record(None, reporter, stop)?;
        self.run_directory.write_json(observations::FILE, &self.observations)?;
        // The host has written its own.
        let _ = fs::remove_file(self.run_directory.path.join("test.json"));
        let end = match end {
            Ok(EndReason::Complete) => End::Complete,
            Ok(EndReason::Interrupted) => End::Interrupted,
            Ok(EndReason::Violated) => End::Violated,
            Ok(EndReason::Failed(error)) | Err(error) => End::Failed(error.to_string()),
        };
        stopped.and(
            self.run_directory
                .write_json(OUTCOME, &GuestResult { end, early_violation: self.early_violation }),
        )
    }

    /// Repeats the run in its virtual machine up to the time `until`, and opens a shell there. `on_stop` gets the history so
    /// far before the shell starts. Leaves no run directory.
    pub(crate) fn open_shell(
        self,
        until: Time,
        reporter: &mut dyn Reporter,
        stop: &AtomicBool,
        on_stop: impl FnOnce(&[u8]),
    ) -> Result<(), HarnessError> {
        let opened = self.machine(reporter, stop).and_then(|mut machine| {
            let stopped = machine.run_until(
                until,
                &self.run_directory.path,
                &mut |notice| pass_on(notice, reporter),
                stop,
            )?;
            let path = self.run_directory.history_path();
            let history = fs::read(&path).map_err(|error| HarnessError::new("read the history", error))?;
            let stopped = stopped.ok_or_else(|| {
                HarnessError::new(format!("stop the test after {until}"), "it ended earlier")
                    .advise("history.jsonl has the time of each event, in nanoseconds.")
            })?;
            on_stop(&history);
            stopped.run_shell(stop)
        });
        let _ = fs::remove_dir_all(&self.run_directory.path);
        opened
    }
}

/// Returns the test that the program in the machine runs.
fn inside(spec: TestSpec) -> TestSpec {
    let inside = TestSpec {
        on: Target::Netns,
        store: PathBuf::from(vm::STORE),
        // Checking during the run takes time there.
        fail_fast: Some(spec.fail_fast.unwrap_or(false)),
        branch: Vec::new(),
        ..spec
    };
    inside.naming_copies(Path::new(INPUTS))
}

fn pass_on(notice: Notice<'_>, reporter: &mut dyn Reporter) {
    match notice {
        Notice::Progress(text) => reporter.status(text),
        Notice::Output(line) => reporter.output(line),
        Notice::Warning(text) => reporter.warning(text),
    }
}

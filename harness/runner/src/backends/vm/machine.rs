//! A virtual machine as the enclosure of a test.
//!
//! An *enclosure* runs a whole test inside itself. [`Machine`] describes the virtual machine, and `load`
//! builds it with the files of the test. The built machine is the [`Guest`], which runs the test to its end,
//! or stops it at a given time and opens a shell. Inside the machine, the nodes run in network namespaces.

use super::VmOptions;
use crate::backends::Target;
use crate::backends::interface::{Enclosure, Guest, Interior, Task};
use crate::backends::nodes::program;
use cluster::{Abilities, HarnessError};
use history::Time;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use systems::SystemSpec;
use vm::{Identity, MachineSpec, Notice, OnInterrupt, VirtualMachine};

/// The directory in the machine with the files that the test names.
const INPUTS: &str = "/tribunal";

/// A machine that is yet to be built.
pub struct Machine {
    pub options: VmOptions,
    pub system: SystemSpec,
    pub abilities: Abilities,
}

impl Enclosure for Machine {
    fn abilities(&self) -> Abilities {
        self.abilities.clone()
    }

    fn interior(&self) -> Interior {
        Interior { on: Target::Netns, store: vm::STORE.into(), inputs: INPUTS.into() }
    }

    fn load(
        &self,
        task: Task<'_>,
        notify: &mut dyn FnMut(Notice<'_>),
        stop: &AtomicBool,
    ) -> Result<Box<dyn Guest>, HarnessError> {
        if let Some(remark) = vm::remark_on_directory(&self.system) {
            notify(Notice::Output(&format!("tribunal: {remark}")));
        }

        let VmOptions { kernel, engine } = &self.options;
        let mut docker = engine.for_engine();
        docker.program = docker.program.or(program::of_library()?);

        let spec = MachineSpec {
            system: &self.system,
            name: task.system,
            program: &program::find()?,
            kernel: kernel.as_deref(),
            image: engine.image.as_deref().map(|name| (name, docker)),
            store: task.store,
            files: task.files,
            arguments: task.arguments,
            seed: task.seed,
            branch: task.branch,
        };
        Ok(Box::new(VirtualMachine::build(&spec, stop)?))
    }
}

impl Guest for VirtualMachine {
    fn identity(&self) -> Option<&Identity> {
        Some(&self.identity)
    }

    fn run(
        &self,
        to: &Path,
        notify: &mut dyn FnMut(Notice<'_>),
        stop: &AtomicBool,
        on_interrupt: OnInterrupt,
    ) -> Result<(), HarnessError> {
        VirtualMachine::run(self, to, notify, stop, on_interrupt)
    }

    fn open_shell(
        &mut self,
        until: Time,
        to: &Path,
        notify: &mut dyn FnMut(Notice<'_>),
        stop: &AtomicBool,
        on_stop: Box<dyn FnOnce() -> Result<(), HarnessError> + '_>,
    ) -> Result<(), HarnessError> {
        let stopped = self.run_until(until, to, notify, stop)?.ok_or_else(|| {
            HarnessError::new(format!("stop the test after {until}"), "it ended earlier")
                .advise("history.jsonl has the time of each event, in nanoseconds.")
        })?;

        on_stop()?;
        stopped.run_shell(stop)
    }
}

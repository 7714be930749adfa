//! `--on vm`: network namespaces in a virtual machine in which time and randomness depend only on the seed.

mod machine;

use super::docker::EngineOptions;
use super::interface::{Cleaned, Support, Words};
use super::nodes::program;
use super::{Backend, Cost, Created, Properties, Request, netns};
use cluster::HarnessError;
use machine::Machine;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The options of a virtual machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VmOptions {
    /// The kernel; `None` for the one that `TRIBUNAL_KERNEL` names, or else the newest one in `/boot`.
    pub kernel: Option<PathBuf>,
    /// The container image that takes the place of this machine's programs, if it names one.
    pub engine: EngineOptions,
}

impl Backend for VmOptions {
    fn name(&self) -> &'static str {
        "vm"
    }

    fn properties(&self) -> Properties {
        Properties {
            replays_exactly: true,
            runs_in_parallel: true,
            is_enclosed: true,
            has_copies: true,
            cost: Cost::High,
            // An engine unpacks the image.
            uses_infrastructure: self.engine.image.is_some(),
            needs_namespaces: false,
            ..netns::Netns.properties()
        }
    }

    fn create(&self, request: &Request<'_>) -> Result<Created, HarnessError> {
        // Refuses an image for a system that has none.
        self.engine.for_system(&request.system, false)?;

        // This cluster never starts: it only reports what the cluster inside the machine will be able to do.
        let inside = netns::without_fault_checks(request)?;
        let abilities = vm::abilities(inside.abilities());
        let machine = Machine { options: self.clone(), system: request.system.clone(), abilities };
        Ok(Created::Enclosure(Box::new(machine)))
    }

    fn add_words(&self, words: &mut Words) {
        if self.engine.image.is_some() {
            self.engine.add_words(words);
        }
        words.path("--kernel", self.kernel.as_ref());
    }

    fn needs_trust(&self) -> Option<&'static str> {
        let EngineOptions { command, program, image, .. } = &self.engine;
        // A program that this machine's environment names was chosen by the user, not by the recorded run.
        let chooses_program = program.is_some() && *program != program::static_of_environment();

        if self.kernel.is_some() {
            Some("--kernel")
        } else if *command != EngineOptions::default().command {
            Some("--docker-command")
        } else if chooses_program {
            Some("--static-binary")
        } else if image.is_some() {
            Some("--image")
        } else {
            None
        }
    }

    fn make_portable(&mut self) {
        self.kernel = None;
        self.engine.make_portable();
    }

    fn complete_from_environment(&mut self) {
        self.engine.complete_from_environment();
    }

    fn examine(&self, request: &Request<'_>, _: Option<u16>) -> Result<Vec<Support>, String> {
        vm::check_available(self.kernel.as_deref()).map_err(|error| error.to_string())?;
        Support::of(self.create(request))
    }

    fn clean(&self) -> Vec<Cleaned> {
        match vm::remove_saved_machines() {
            Ok(Some((count, cache))) if count > 0 => {
                vec![Cleaned::Done(format!(
                    "removed {count} saved virtual machines from {}",
                    cache.display()
                ))]
            }
            Ok(_) => Vec::new(),
            Err(error) => vec![Cleaned::Failed(format!("cannot remove saved virtual machines: {error}"))],
        }
    }
}

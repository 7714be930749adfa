//! A helper container, which injects the faults if this process cannot reach the containers of an engine:
//! without root, and with an engine that is rootless, in a virtual machine or remote. It runs this program
//! with the processes and the network of the engine's machine.

use super::engine::Engine;
use super::{image, leftovers};
use crate::platforms::containers::helper_link::{self, Helper};
use crate::run_id::{LABEL, RunId};
use std::io;
use std::path::Path;
use std::process::Command;

/// The argument with which the program runs as a helper.
pub const COMMAND: &str = "container-helper";

/// What the helper needs of the engine's machine: to enter namespaces, filter packets, trace processes and
/// limit cgroups. A rootless engine may be unable to mount a new `/proc` for the processes of its
/// machine. The output has the data of clients, so it is not logged.
const OPTIONS: &str = "--rm --interactive --sig-proxy=false --log-driver=none --userns=host --cgroupns=host --pid=host --network=host \
                       --cap-add=SYS_ADMIN --cap-add=NET_ADMIN --cap-add=NET_RAW --cap-add=SYS_PTRACE \
                       --security-opt=seccomp=unconfined --security-opt=apparmor=unconfined --security-opt=label=disable \
                       --volume=/proc:/proc --volume=/sys/fs/cgroup:/sys/fs/cgroup";

/// A running helper container. Dropping this removes it.
pub struct HelperContainer {
    engine: Engine,
    run: RunId,
    pub helper: Helper,
}

/// Runs as the program in that container.
pub fn serve() {
    helper_link::serve(io::stdin().lock(), io::stdout());
}

impl HelperContainer {
    /// Puts the program `tribunal` into an image, and starts a helper.
    ///
    /// # Errors
    /// If the engine refuses. Nothing is left then.
    pub fn start(engine: &Engine, program: &Path) -> Result<HelperContainer, String> {
        let run = RunId::new().map_err(|why| why.to_string())?;
        image::import(engine, program, run).map_err(|error| error.to_string())?;

        let mut command = Command::new(engine.command());
        command.arg("run").args(OPTIONS.split(' ')).args(["--name", &run.object_name("helper")]);
        command.args(["--label", &format!("{LABEL}={run}"), &run.to_string(), COMMAND]);
        let helper = Helper::connect(command).map_err(|why| {
            let _left = leftovers::remove(engine, |other| other == run);
            why.to_string()
        })?;
        Ok(HelperContainer { engine: engine.clone(), run, helper })
    }

    /// Ends the helper and its faults, and removes its container and its image.
    ///
    /// # Errors
    /// If something is left: what.
    pub fn remove(&self) -> Result<(), String> {
        self.helper.close();
        leftovers::remove(&self.engine, |run| run == self.run).map(drop)
    }
}

impl Drop for HelperContainer {
    fn drop(&mut self) {
        if let Err(left) = self.remove() {
            tracing::error!("{left}; `tribunal clean` removes it once this program has ended");
        }
    }
}

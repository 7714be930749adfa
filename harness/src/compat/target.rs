//! The functions of earlier versions that deploy a cluster from the arguments of a command line.

pub use crate::cli::node;

use super::args::{EngineArgs, SshArgs, Target, TestArgs};
use crate::backends::nodes::program;
use crate::backends::{Backend, Form, Request, docker, netns};
use crate::cli::args::targets::{InfrastructureArgs, MachineArgs, TargetOptions};
use crate::cli::args::{self as current, without_effect};
use crate::spec;
use cluster::internal::Retry;
use cluster::{Cluster, HarnessError};
use live::DockerOptions;
use live::ssh::{HostLine, SshOptions};
use std::path::{Path, PathBuf};
use std::time::Duration;
use systems::SystemSpec;

/// The number of spare nodes for membership changes. Only with `--on ssh` all remaining hosts are spare
/// nodes.
pub const SPARES: u16 = crate::backends::SPARES;

/// The configuration of a cluster. [`crate::Test`] has taken its place.
#[derive(Debug, Clone)]
pub struct Deployment {
    pub target: Target,
    pub system: SystemSpec,
    pub nodes: u16,
    pub spares: u16,
    pub bug: Option<protocols::Bug>,
    pub retry: bool,
    pub steady: bool,
    pub black_box: bool,
    pub snapshot_every: Option<u64>,
    pub rng: history::Rng,
    pub lossy_disks: bool,
    pub thread_delays: Option<Duration>,
    pub engine: DockerOptions,
    pub ssh: SshArgs,
    pub home: PathBuf,
}

impl Deployment {
    /// Creates the cluster without starting its nodes, which run this executable.
    pub fn prepare(&self) -> Result<Box<dyn Cluster>, HarnessError> {
        program::use_own();

        let Deployment { system, nodes, spares, engine, home, rng, .. } = self.clone();
        let request = Request {
            bug: self.bug,
            retry: if self.retry { Retry::All } else { Retry::Never },
            steady: self.steady,
            rng,
            lossy_disks: self.lossy_disks,
            thread_delays: self.thread_delays,
            ..Request::new((&system).into(), nodes, spares, home)
        };

        let target = self.to_target();
        target.backend().admit(&request)?;
        let cluster = match self.target {
            // These options have more than those of the target can say.
            Target::Docker if request.form() != Some(Form::Compose) => docker::cluster(engine, &request),
            // The cluster that runs in the machine.
            Target::Vm => netns::without_fault_checks(&request),
            _ => target.backend().deploy(&request)?.into_cluster(),
        }?;
        Ok(cluster)
    }

    fn to_target(&self) -> spec::Target {
        let DockerOptions { command, program, existing, .. } = self.engine.clone();
        let engine = EngineArgs {
            docker_command: command,
            static_binary: program,
            containers: existing,
            compose: None,
            image: None,
        };

        let machine = MachineArgs::new(None, self.snapshot_every, self.black_box);
        let infrastructure = InfrastructureArgs::new(engine, self.ssh.clone());
        TargetOptions { machine, infrastructure }.target(self.target.to_current())
    }
}

/// An option on the command line that applies only to another target than the chosen ones.
#[derive(Debug, Clone, Copy)]
pub struct MisplacedOption {
    /// The option, such as `--hosts`.
    pub flag: &'static str,
    /// The target that it requires.
    pub target: Target,
    /// Whether version 0.1 accepted and ignored it. Users' scripts may contain it, so it causes only a
    /// warning.
    pub was_ignored: bool,
}

/// Returns the options on the command line that apply to none of the `targets`. Values from environment
/// variables do not count, since they are set for all runs.
pub fn misplaced_options(
    ssh: &SshArgs,
    engine: &EngineArgs,
    kernel: Option<&Path>,
    targets: &[Target],
) -> Vec<MisplacedOption> {
    let options = TargetOptions {
        machine: MachineArgs::new(kernel.map(Path::to_owned), None, false),
        infrastructure: InfrastructureArgs::new(engine.clone(), ssh.clone()),
    };
    let misplaced = options.misplaced(&targets.iter().map(|target| target.to_current()).collect::<Vec<_>>());

    let old = misplaced.into_iter().map(|option| MisplacedOption {
        flag: option.flag,
        target: Target::from_current(option.target),
        was_ignored: option.was_ignored,
    });
    old.collect()
}

/// Refuses options that the run would ignore although they change what is tested.
pub fn refuse_without_effect(args: &TestArgs) -> Result<(), HarnessError> {
    without_effect::refuse_without_effect(&args.to_current())
}

/// Removes the options that version 0.1 of `tribunal test` accepted and ignored, and returns a warning for
/// each.
pub fn without_ignored_options(args: TestArgs) -> (TestArgs, Vec<String>) {
    let (left, warnings) = without_effect::without_ignored_options(args.to_current());
    let current::TestArgs { infrastructure, nodes, nemesis_interval, .. } = left;
    (
        TestArgs { engine: infrastructure.engine, ssh: infrastructure.ssh, nodes, nemesis_interval, ..args },
        warnings,
    )
}

/// Warns of options on the command line that have no effect on this run, and do no harm.
pub fn warn_without_effect(args: &TestArgs) {
    without_effect::warn_without_effect(&args.to_current());
}

/// Reads the hosts for `--on ssh` from the file that `--hosts` names.
///
/// # Errors
/// If the option is missing, the file is malformed, or `ssh_config` has an unsupported setting for a host.
/// Also if `--remote-dir` is relative.
pub fn hosts(args: &SshArgs) -> Result<Vec<HostLine>, HarnessError> {
    args.options(None).lines()
}

/// Returns the number of hosts that remain as spares if `nodes` of them are nodes.
///
/// # Errors
/// As [`hosts`], or if there are fewer hosts than nodes.
pub fn spare_hosts(args: &SshArgs, nodes: u16) -> Result<u16, HarnessError> {
    args.options(None).spares(nodes)
}

/// Converts the SSH options of the command line for the crate that connects to hosts. `engine` has the
/// program to copy to the hosts, because `--static-binary` sets it for containers and hosts alike.
pub fn ssh_options(args: &SshArgs, engine: &DockerOptions) -> SshOptions {
    args.options(engine.program.clone()).for_connection()
}

/// Replaces the Docker Compose file of `--compose` by the names of its running containers.
///
/// # Errors
/// If one of them is not running.
pub fn with_compose_containers(args: EngineArgs) -> Result<EngineArgs, HarnessError> {
    let Some(file) = &args.compose else { return Ok(args) };
    let containers = docker_options(&args).compose_containers(file)?;
    Ok(EngineArgs { containers, compose: None, ..args })
}

/// Converts the container options of the command line for the crate that runs containers.
pub fn docker_options(args: &EngineArgs) -> DockerOptions {
    args.options().for_engine()
}

/// Resolves `--on auto` to network namespaces if possible, otherwise to local processes. The text is the
/// reason for local processes; `None` in all other cases. Must be called while the process has a single
/// thread, because an unprivileged user enters a new user namespace.
///
/// # Errors
/// If network namespaces were requested but are not available.
pub fn resolve(target: Target) -> Result<(Target, Option<String>), HarnessError> {
    let wanted = match target {
        Target::Auto => spec::Target::Auto,
        Target::Netns => spec::Target::Netns,
        other => return Ok((other, None)),
    };
    let (_, why) = wanted.resolve()?;
    Ok((if why.is_some() { Target::Local } else { Target::Netns }, why))
}

/// Converts the container options of the command line for a run of `system` on the target `on`.
pub fn docker_options_for(
    args: &EngineArgs,
    system: &SystemSpec,
    on: Target,
) -> Result<DockerOptions, HarnessError> {
    args.options().for_system(&system.into(), on == Target::Docker)
}

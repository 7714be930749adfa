//! The options of containers and hosts, which several commands have.

use super::{
    DEFAULT_RATE, EngineArgs, REMOTE_DIR, SSH_PASSWORD_VARIABLE, STATIC_BINARY_VARIABLE, SshArgs, Target,
    TestArgs,
};
use crate::spec::{self, NEMESIS_INTERVAL_OF_PLAN};
use cluster::HarnessError;
use live::DockerOptions;
use live::ssh::{HostLine, SshOptions};
use std::env;
use std::path::Path;

/// An option on the command line that applies only to another target than the chosen ones.
#[derive(Debug, Clone, Copy)]
pub struct MisplacedOption {
    /// The option, such as `--hosts`.
    pub flag: &'static str,
    /// The target that it requires.
    pub target: Target,
    /// Whether version 0.1 accepted and ignored it. Users' scripts may contain it, so it causes only a warning.
    pub was_ignored: bool,
}

/// Returns the options on the command line that apply to none of the `targets`. Values from environment variables do not
/// count, since they are set for all runs.
pub fn misplaced_options(
    ssh: &SshArgs,
    engine: &EngineArgs,
    kernel: Option<&Path>,
    targets: &[Target],
) -> Vec<MisplacedOption> {
    // Destructured completely, so that the compiler reports a missing option.
    let SshArgs {
        hosts,
        ssh_user,
        ssh_port,
        ssh_config,
        key,
        password,
        known_hosts,
        accept_new_hosts,
        sudo,
        remote_dir,
    } = ssh;
    // A needless program does no harm: see `warn_without_effect`.
    let EngineArgs { docker_command, static_binary: _, containers, compose, image } = engine;
    // Virtual machines can have the files of an image.
    let unpacks_image = image.is_some() && targets.contains(&Target::Vm);
    let options = [
        (hosts.is_some(), "--hosts", Target::Ssh, true),
        (ssh_user.is_some(), "--ssh-user", Target::Ssh, true),
        (ssh_port.is_some(), "--ssh-port", Target::Ssh, true),
        (ssh_config.is_some(), "--ssh-config", Target::Ssh, false),
        (key.is_some(), "--key", Target::Ssh, true),
        (*password != env::var(SSH_PASSWORD_VARIABLE).ok(), "--password", Target::Ssh, true),
        (known_hosts.is_some(), "--known-hosts", Target::Ssh, true),
        (*accept_new_hosts, "--accept-new-hosts", Target::Ssh, true),
        (*sudo, "--sudo", Target::Ssh, true),
        (remote_dir != REMOTE_DIR, "--remote-dir", Target::Ssh, true),
        (!containers.is_empty(), "--containers", Target::Docker, false),
        (compose.is_some(), "--compose", Target::Docker, false),
        (docker_command != "docker" && !unpacks_image, "--docker-command", Target::Docker, true),
        (image.is_some() && !unpacks_image, "--image", Target::Docker, false),
        (kernel.is_some(), "--kernel", Target::Vm, false),
    ];
    let misplaced = options.into_iter().filter(|(typed, _, target, _)| *typed && !targets.contains(target));
    misplaced.map(|(_, flag, target, was_ignored)| MisplacedOption { flag, target, was_ignored }).collect()
}

/// Removes the options that version 0.1 of `tribunal test` accepted and ignored, and returns a warning for each. Users' scripts
/// and recorded runs may contain them, so they must not end a run. Newer commands and options refuse what would be ignored.
pub fn without_ignored_options(mut args: TestArgs) -> (TestArgs, Vec<String>) {
    let on = args.on;
    let misplaced = misplaced_options(&args.ssh, &args.engine, args.kernel.as_deref(), &[on]);
    let warning = |MisplacedOption { flag, target, .. }: &MisplacedOption| {
        format!("{flag} has no effect with --on {}: it requires --on {}", on.name(), target.name())
    };
    let mut warnings: Vec<String> =
        misplaced.iter().filter(|option| option.was_ignored).map(warning).collect();
    if on != Target::Ssh {
        args.ssh = SshArgs {
            hosts: None,
            ssh_user: None,
            ssh_port: None,
            key: None,
            password: env::var(SSH_PASSWORD_VARIABLE).ok(),
            known_hosts: None,
            accept_new_hosts: false,
            sudo: false,
            remote_dir: REMOTE_DIR.to_owned(),
            ssh_config: args.ssh.ssh_config,
        };
    }
    if on != Target::Docker && !(on == Target::Vm && args.engine.image.is_some()) {
        "docker".clone_into(&mut args.engine.docker_command);
    }
    let containers = args.engine.containers.len();
    if containers > 0 && args.nodes.take_if(|nodes| usize::from(*nodes) != containers).is_some() {
        warnings.push(format!(
            "--nodes has no effect with --containers: each of the {containers} containers has one node"
        ));
    }
    if args.plan.is_some() && args.nemesis_interval.take().is_some() {
        warnings.push(format!("--nemesis-interval has no effect with --plan: {NEMESIS_INTERVAL_OF_PLAN}"));
    }
    (args, warnings)
}

/// Warns of options on the command line that have no effect on this run, and do no harm.
pub fn warn_without_effect(args: &TestArgs) {
    let on = format!("--on {}", args.on.name());
    let static_binary = args.engine.static_binary.as_ref().map(|file| file.as_os_str().to_owned());
    let types_program = static_binary != env::var_os(STATIC_BINARY_VARIABLE);
    let simulated = args.on == Target::Sim;
    for (ignored, flag, with, why) in [
        (
            args.fail_fast == Some(true) && simulated,
            "--fail-fast",
            on.as_str(),
            "a simulated run ends before it could be stopped",
        ),
        (
            args.keep_data && simulated && !spec::programs::is_program(&args.system),
            "--keep-data",
            &on,
            "simulated nodes have no data directories",
        ),
        (
            types_program && !args.on.copies_program(),
            "--static-binary",
            &on,
            "only containers and hosts get a copy of the program",
        ),
        (
            args.operations.is_some() && args.rate != DEFAULT_RATE,
            "--rate",
            "--operations",
            "the file has a time for each operation",
        ),
    ] {
        if ignored {
            crate::cli::terminal::warn(&format!("{flag} has no effect with {with}: {why}"));
        }
    }
}

/// Reads the hosts for `--on ssh` from the file that `--hosts` names.
///
/// # Errors
/// If the option is missing, the file is malformed, or `ssh_config` has an unsupported setting for a host. Also if
/// `--remote-dir` is relative.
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

/// Converts the SSH options of the command line for the crate that connects to hosts. `engine` has the program to copy to the
/// hosts, because `--static-binary` sets it for containers and hosts alike.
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

/// Resolves `--on auto` to network namespaces if possible, otherwise to local processes. The text is the reason for
/// local processes; `None` in all other cases. Must be called while the process has a single thread, because an
/// unprivileged user enters a new user namespace.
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

/// Like [`resolve`], but chooses containers for a system with a Compose file.
pub(crate) fn resolve_for(target: Target, system: &str) -> Result<(Target, Option<String>), HarnessError> {
    if target == Target::Auto && spec::programs::is_program(system) {
        let (_, why) = spec::programs::default_target();
        return Ok((if why.is_some() { Target::Local } else { Target::Sim }, why));
    }
    resolve(if target == Target::Auto && spec::compose::is_project(system) { Target::Docker } else { target })
}

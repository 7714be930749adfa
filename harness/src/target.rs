//! Creates the cluster for a target.

use crate::args::{
    DEFAULT_RATE, EngineArgs, REMOTE_DIR, SSH_PASSWORD_VARIABLE, STATIC_BINARY_VARIABLE, SshArgs, Target,
    TestArgs,
};
use crate::vm;
use cluster::{Cluster, HarnessError, System};
use history::Rng;
use live::ssh::{HostLine, Route, SshOptions};
use live::{
    ContainerizedSystem, DockerOptions, DockerPlatform, LiveCluster, LocalCluster, NetnsCluster, Platform,
    SshPlatform,
};
use protocols::catalog::{self, Visitor};
use protocols::{Bug, Compaction, Options, Protocol};
use sim::Simulation;
use std::env;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use systems::SystemSpec;

/// The number of spare nodes for membership changes. Only with `--on ssh` all remaining hosts are spare nodes.
pub const SPARES: u16 = 3;

/// The configuration of a cluster: what runs where, and with which options.
#[derive(Debug, Clone)]
pub struct Deployment {
    /// Where the cluster runs.
    pub target: Target,
    /// The system under test.
    pub system: SystemSpec,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of spare nodes that can join.
    pub spares: u16,
    /// The known bug to enable in the system, if any.
    pub bug: Option<Bug>,
    /// Whether clients retry unanswered operations.
    pub retry: bool,
    /// Whether each random delay of a message in the simulator depends only on its nodes and time, not on earlier messages. So
    /// a run stays similar when some of its operations are left out.
    pub steady: bool,
    /// Whether the simulator ignores violated invariants of the protocol.
    pub black_box: bool,
    /// The number of log entries after which a simulated node takes the next snapshot; `None` for the default.
    pub snapshot_every: Option<u64>,
    /// The source of all randomness.
    pub rng: Rng,
    /// Whether nodes use disks that can lose unsynced writes. These slow down every sync a little, so they are used only for
    /// disk faults and power cuts.
    pub lossy_disks: bool,
    /// How long single threads of the nodes are delayed at random moments, from the start of the cluster on; `None` if they
    /// are not.
    pub thread_delays: Option<Duration>,
    /// The options for nodes in containers.
    pub engine: DockerOptions,
    /// The options for nodes on other hosts.
    pub ssh: SshArgs,
    /// The directory for the files of the cluster, such as the nodes' logs; in a test the run directory.
    pub home: PathBuf,
}

impl Deployment {
    /// Creates the cluster without starting its nodes.
    ///
    /// # Errors
    /// If the cluster cannot be prepared.
    pub fn prepare(&self) -> Result<Box<dyn Cluster>, HarnessError> {
        if let SystemSpec::Defined(definition) = &self.system
            && definition.uses_systemd()
            && self.target != Target::Ssh
        {
            let why = "the system's definition starts services of systemd (`unit`), which requires --on ssh";
            return Err(HarnessError::new(format!("use --on {}", self.target.name()), why));
        }
        match self.target {
            Target::Sim => self.simulated(),
            Target::Local => self.real(LocalCluster::new),
            Target::Netns if !vm::is_guest() => self.real(NetnsCluster::new),
            // In a virtual machine all faults are possible. On the host, this cluster is only for the plan.
            Target::Netns | Target::Vm => self.real(|system, nodes, home, seed| {
                NetnsCluster::new(system, nodes, home, seed).without_fault_checks()
            }),
            Target::Docker => self.real(|system, nodes, home, seed| {
                LiveCluster::with_platform(DockerPlatform(self.engine.clone()), system, nodes, home, seed)
            }),
            Target::Ssh => self.remote(),
            Target::Auto => {
                let why = "no target was chosen for --on auto; please report this bug";
                Err(HarnessError::new("deploy a cluster", why))
            }
        }
    }

    fn simulated(&self) -> Result<Box<dyn Cluster>, HarnessError> {
        let cluster = catalog::visit(self.system.name(), SimulationVisitor(self));
        cluster.ok_or_else(|| {
            let error = HarnessError::new(
                format!("simulate {}", self.system.name()),
                "the simulator runs only protocols of the reference node, such as raft",
            );
            error.advise("Use --on netns or --on local.")
        })
    }

    /// Processes on the user's hosts.
    fn remote(&self) -> Result<Box<dyn Cluster>, HarnessError> {
        // The program is copied to the hosts.
        let program = self.engine.program.clone().map_or_else(current_program, Ok)?;
        let (mut lines, options) = (hosts(&self.ssh)?, ssh_options(&self.ssh, &self.engine));
        // Hosts that are not needed are not contacted.
        lines.truncate(usize::from(self.nodes + self.spares));
        self.create_live_cluster(&program, |system, nodes, home, seed| {
            LiveCluster::with_platform(
                SshPlatform::new(lines.clone(), options.clone()),
                system,
                nodes,
                home,
                seed,
            )
        })
    }

    /// Processes of this program on a platform.
    fn real<G: Platform + 'static>(
        &self,
        create: impl Fn(Arc<dyn System>, u16, PathBuf, u64) -> LiveCluster<G>,
    ) -> Result<Box<dyn Cluster>, HarnessError> {
        self.create_live_cluster(&current_program()?, create)
    }

    fn create_live_cluster<G: Platform + 'static>(
        &self,
        program: &Path,
        create: impl Fn(Arc<dyn System>, u16, PathBuf, u64) -> LiveCluster<G>,
    ) -> Result<Box<dyn Cluster>, HarnessError> {
        let system = systems::adapter(
            &self.system,
            program,
            self.bug.map(Bug::name),
            (self.retry, !self.engine.existing.is_empty()),
        )?;
        // Nodes run in their own directories, so the path must be absolute.
        let missing = |error| HarnessError::new(format!("find the directory {}", self.home.display()), error);
        let home = self.home.canonicalize().map_err(missing)?;
        let cluster = create(system, self.nodes, home, self.rng.split("nodes").bits());
        let cluster = cluster.with_spares(self.spares);
        let cluster = if self.lossy_disks { cluster.with_lossy_disks() } else { cluster };
        Ok(Box::new(match self.thread_delays {
            Some(time) => cluster.with_thread_delays(time),
            None => cluster,
        }))
    }
}

/// Creates a simulation of the protocol that the catalogue passes to it.
struct SimulationVisitor<'a>(&'a Deployment);

impl Visitor for SimulationVisitor<'_> {
    type Out = Box<dyn Cluster>;

    fn visit<P: Protocol>(self) -> Box<dyn Cluster> {
        let Deployment { nodes, spares, bug, retry, steady, black_box, snapshot_every, rng, .. } = self.0;
        let usual = Compaction::default();
        let compaction = snapshot_every.map_or(usual, |every| Compaction { every, keep: every / 2, ..usual });
        let options = Options { bug: *bug, compaction, ..Options::default() };
        let cluster = Simulation::<P>::new(*nodes, *spares, options, rng);
        let cluster = if *steady { cluster.with_stable_delays(rng) } else { cluster };
        let cluster = if *black_box { cluster.without_invariants() } else { cluster };
        Box::new(if *retry { cluster.retrying() } else { cluster })
    }
}

fn current_program() -> Result<PathBuf, HarnessError> {
    env::current_exe().map_err(|error| HarnessError::new("find Tribunal's own program", error))
}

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

/// Refuses options that the run would ignore although they change what is tested.
///
/// # Errors
/// If there is such an option.
pub fn refuse_without_effect(args: &TestArgs) -> Result<(), HarnessError> {
    let refused = |flag: &str, why: String| Err(HarnessError::new(format!("use {flag}"), why));
    let on = args.on;
    let misplaced = misplaced_options(&args.ssh, &args.engine, args.kernel.as_deref(), &[on]);
    if let Some(MisplacedOption { flag, target, .. }) = misplaced.first() {
        let why = format!("it requires --on {}, but this run uses --on {}", target.name(), on.name());
        return refused(flag, why);
    }
    if args.black_box && on != Target::Sim {
        return refused("--black-box", "it requires --on sim; only there are invariants checked".to_owned());
    }
    if args.snapshot_every.is_some() && on != Target::Sim {
        return refused("--snapshot-every", "it requires --on sim".to_owned());
    }
    if !args.branch.is_empty() && !on.is_deterministic() {
        return refused("--branch", "it requires --on sim or --on vm".to_owned());
    }
    if args.branch.len() > 1 && on == Target::Vm {
        return refused("--branch", "a run in a virtual machine can only branch once".to_owned());
    }
    if !args.branch.is_sorted_by_key(|branch| branch.at) {
        return refused("--branch", "the times must be in order".to_owned());
    }
    if args.delay_threads && !matches!(on, Target::Local | Target::Netns | Target::Vm) {
        return refused("--delay-threads", "it requires --on vm, netns or local".to_owned());
    }
    if args.plan.is_some() && args.nemesis_interval.is_some() {
        return refused("--nemesis-interval", NEMESIS_INTERVAL_OF_PLAN.to_owned());
    }
    Ok(())
}

/// Why a plan and `--nemesis-interval` exclude each other.
const NEMESIS_INTERVAL_OF_PLAN: &str = "the plan defines the times of its faults";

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
        (args.keep_data && simulated, "--keep-data", &on, "simulated nodes have no data directories"),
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
            crate::report::warn(&format!("{flag} has no effect with {with}: {why}"));
        }
    }
}

/// Reads the hosts for `--on ssh` from the file that `--hosts` names.
///
/// # Errors
/// If the option is missing, the file is malformed, or `ssh_config` has an unsupported setting for a host. Also if
/// `--remote-dir` is relative.
pub fn hosts(args: &SshArgs) -> Result<Vec<HostLine>, HarnessError> {
    let file = args.hosts.as_deref().ok_or_else(|| {
        HarnessError::new("connect to hosts", "no hosts are given")
            .advise("List them in a file and use --hosts FILE (docs/guides/ssh.md).")
    })?;
    // Logins, agents and nodes have different working directories.
    if !args.remote_dir.starts_with('/') {
        let why = "it is no absolute path, so it would mean several directories on each host";
        let error = HarnessError::new(format!("use --remote-dir {:?}", args.remote_dir), why);
        return Err(error.advise("Write the whole path, such as /var/tmp/tribunal."));
    }
    let hosts = HostLine::read(file)?;
    let options = ssh_options(args, &DockerOptions::default());
    hosts.iter().try_for_each(|host| Route::find(host, &options).map(drop))?;
    Ok(hosts)
}

/// Returns the number of hosts that remain as spares if `nodes` of them are nodes.
///
/// # Errors
/// As [`hosts`], or if there are fewer hosts than nodes.
pub fn spare_hosts(args: &SshArgs, nodes: u16) -> Result<u16, HarnessError> {
    let count = hosts(args)?.len();
    let left = count.checked_sub(usize::from(nodes)).and_then(|left| u16::try_from(left).ok());
    left.ok_or_else(|| {
        let error = HarnessError::new(
            "place the nodes",
            format!("{nodes} nodes need {nodes} hosts, but there are {count}"),
        );
        error.advise("Add hosts to the file of --hosts, or reduce --nodes.")
    })
}

/// Converts the SSH options of the command line for the crate that connects to hosts. `engine` has the program to copy to the
/// hosts, because `--static-binary` sets it for containers and hosts alike.
pub fn ssh_options(args: &SshArgs, engine: &DockerOptions) -> SshOptions {
    SshOptions {
        user: args.ssh_user.clone(),
        port: args.ssh_port,
        config: args.ssh_config.clone(),
        key: args.key.clone(),
        // Not a command-line option, because every user of the machine can read those.
        passphrase: env::var("TRIBUNAL_SSH_PASSPHRASE").ok(),
        password: args.password.clone(),
        known_hosts: args.known_hosts.clone(),
        accept_new_hosts: args.accept_new_hosts,
        sudo: args.sudo,
        remote_dir: args.remote_dir.clone(),
        program: engine.program.clone(),
        ..SshOptions::default()
    }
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
    DockerOptions {
        command: args.docker_command.clone(),
        program: args.static_binary.clone().filter(|path| !path.as_os_str().is_empty()),
        existing: args.containers.clone(),
        system: None,
    }
}

/// Converts the container options of the command line for a run of `system` on the target `on`.
///
/// # Errors
/// If the system has no image to run in, or an option has no effect.
pub fn docker_options_for(
    args: &EngineArgs,
    system: &SystemSpec,
    on: Target,
) -> Result<DockerOptions, HarnessError> {
    let options = docker_options(args);
    let refused = |why: &str| HarnessError::new("use --image", why);
    let definition = match system {
        SystemSpec::Protocol(_) if args.image.is_some() => {
            return Err(refused("protocols of the reference node run in an image that Tribunal creates"));
        }
        SystemSpec::Protocol(_) => return Ok(options),
        SystemSpec::Defined(definition) => definition,
    };
    if args.image.is_some() && !options.existing.is_empty() {
        return Err(refused("the containers of --containers and --compose exist already"));
    }
    let image = args.image.clone().or_else(|| definition.image.clone());
    if on == Target::Docker && image.is_none() && options.existing.is_empty() {
        let error = HarnessError::new(
            format!("run {} in containers", definition.name),
            "its definition names no image with its programs",
        );
        return Err(error.advise("Name one: --image NAME, or image = \"NAME\" in the definition."));
    }
    let client_port = definition.ports().get(&definition.client.port).copied().unwrap_or_default();
    let system = ContainerizedSystem { image, directory: definition.home.clone(), client_port };
    Ok(DockerOptions { system: Some(system), ..options })
}

/// Resolves `--on auto` to network namespaces if possible, otherwise to local processes. The text is the reason for
/// local processes; `None` in all other cases. Must be called while the process has a single thread, because an
/// unprivileged user enters a new user namespace.
///
/// # Errors
/// If network namespaces were requested but are not available.
pub fn resolve(target: Target) -> Result<(Target, Option<String>), HarnessError> {
    if !matches!(target, Target::Auto | Target::Netns) {
        return Ok((target, None));
    }
    let able = linux::net::enter_user_namespace().and_then(|()| linux::net::check_support());
    match (target, able) {
        (_, Ok(())) => Ok((Target::Netns, None)),
        (Target::Netns, Err(why)) => Err(HarnessError::new("run on netns", why).advise(
            "Use `--on local`, which needs no privileges. There, partitions and packet faults work only for \
             protocols of the reference node, such as raft.",
        )),
        (_, Err(why)) => Ok((Target::Local, Some(why))),
    }
}

/// Runs one reference node, the built-in implementation of protocols such as Raft, until it is stopped. Returns the exit code
/// of this process.
pub fn node(args: node::NodeArgs) -> ExitCode {
    match node::run(args, linux::clock::kernel_time) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            crate::report::warn(&error.to_string());
            ExitCode::from(error.exit_code())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{Args, Command};
    use clap::Parser;

    #[test]
    fn a_missing_run_directory_is_named() {
        let words = ["tribunal", "test", "raft"];
        let Command::Test(args) = Args::try_parse_from(words).unwrap().command else { unreachable!() };
        let deployment = Deployment {
            target: Target::Local,
            system: systems::find("raft").unwrap(),
            nodes: 3,
            spares: 0,
            bug: None,
            black_box: false,
            snapshot_every: None,
            retry: false,
            steady: false,
            rng: Rng::new(0),
            lossy_disks: false,
            thread_delays: None,
            engine: docker_options(&args.engine),
            ssh: args.ssh.clone(),
            home: PathBuf::from("/nonexistent/run"),
        };
        let error = deployment.prepare().err().unwrap().to_string();
        assert!(error.starts_with("cannot find the directory /nonexistent/run: No such file"), "{error}");
    }
}

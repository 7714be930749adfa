//! The names and the options of all targets, and the [`Target`] that they describe.

use clap::ValueEnum;
use clap::builder::{NonEmptyStringValueParser, OsStringValueParser, StringValueParser, TypedValueParser};
use cluster::HarnessError;
use runner::backends::nodes::program::STATIC_BINARY_VARIABLE;
use runner::backends::ssh::{REMOTE_DIR, SSH_PASSWORD_VARIABLE};
use runner::backends::{kubernetes, ssh};
use runner::spec::{EngineOptions, HostOptions, KubernetesOptions, Secret, SimOptions, Target, VmOptions};
use std::env;
use std::path::PathBuf;

/// The values of `--on`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum TargetName {
    /// Network namespaces if available, otherwise local processes
    Auto,
    /// Deterministic simulation in virtual time
    Sim,
    /// Local processes; partitions and packet faults only for protocols of the built-in reference node, such
    /// as raft
    Local,
    /// Local processes in one network namespace each; the kernel injects partitions and packet faults
    Netns,
    /// As netns, but in a virtual machine in which time and randomness depend only on the seed
    Vm,
    /// Processes in one container each
    Docker,
    /// Processes on your hosts (--hosts)
    Ssh,
    /// Pods of a Kubernetes cluster, through kubectl
    Kubernetes,
}

impl TargetName {
    /// Returns the name as `--on` accepts it, such as `netns`.
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// Returns the name of a target.
    pub fn of(target: &Target) -> TargetName {
        TargetName::from_str(target.name(), false).expect("--on accepts the name of every target")
    }
}

/// The options of the targets that need only this machine. Only a test has all of them.
#[derive(Debug, Clone, Default, PartialEq, clap::Args)]
pub struct MachineArgs {
    /// Linux kernel for --on vm [default: TRIBUNAL_KERNEL, or the newest in /boot]
    #[arg(long, value_name = "FILE", help_heading = "Where it runs", hide_short_help = true)]
    pub kernel: Option<PathBuf>,
    /// Log entries after which a node takes the next snapshot (with --on sim) [default: 1000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), allow_negative_numbers = true, help_heading = "Where it runs", hide_short_help = true)]
    pub snapshot_every: Option<u64>,
    /// Check only what clients observe, not the protocol's invariants (with --on sim)
    #[arg(long, help_heading = "Where it runs", hide_short_help = true)]
    pub black_box: bool,
}

/// The options of the targets that use infrastructure, each under a heading of its own.
#[derive(Debug, Clone, PartialEq, clap::Args)]
pub struct InfrastructureArgs {
    #[command(flatten)]
    pub engine: EngineArgs,
    #[command(flatten)]
    pub ssh: SshArgs,
    #[command(flatten)]
    pub pods: PodArgs,
}

/// The options of `tribunal doctor` that choose targets.
#[derive(Debug, Clone, clap::Args)]
pub struct ExaminedArgs {
    #[command(flatten)]
    pub ssh: SshArgs,
    #[command(flatten)]
    pub engine: EngineArgs,
    #[command(flatten)]
    pub pods: PodArgs,
    /// Examine only this target
    #[arg(long, value_enum, value_name = "TARGET")]
    pub on: Option<TargetName>,
    /// Linux kernel for --on vm [default: TRIBUNAL_KERNEL, or the newest in /boot]
    #[arg(long, value_name = "FILE")]
    pub kernel: Option<PathBuf>,
}

impl ExaminedArgs {
    /// Returns the options of all targets, with defaults for those that `doctor` does not have.
    pub fn options(&self) -> TargetOptions {
        let ExaminedArgs { ssh, engine, pods, kernel, on: _ } = self.clone();
        TargetOptions {
            machine: MachineArgs { kernel, ..MachineArgs::default() },
            infrastructure: InfrastructureArgs { engine, ssh, pods },
        }
    }
}

/// Options for nodes in containers (`--on docker`).
#[derive(Debug, Clone, PartialEq, clap::Args)]
pub struct EngineArgs {
    /// Command of the container engine: docker, or one that accepts the same arguments
    #[arg(
        long,
        default_value = "docker",
        value_name = "COMMAND",
        value_parser = StringValueParser::new().map(absolute), help_heading = "Containers")]
    pub docker_command: String,
    /// Run this build of Tribunal in containers and on hosts, instead of the one in use (see
    /// docs/guides/install.md)
    #[arg(long, value_name = "FILE", env = STATIC_BINARY_VARIABLE, value_parser = OsStringValueParser::new().map(PathBuf::from), help_heading = "Containers")]
    pub static_binary: Option<PathBuf>,
    /// Use these running containers for --on docker, one per node, in this order. They get faults and
    /// repairs, but are not created or removed (see docs/reference/targets.md)
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help_heading = "Containers")]
    pub containers: Vec<String>,
    /// Without a system: start the services of this Compose file and test them. With a system: use its
    /// running containers for --on docker, as with --containers
    #[arg(long, value_name = "FILE", conflicts_with = "containers", help_heading = "Containers")]
    pub compose: Option<PathBuf>,
    /// Image of the system under test for --on docker, instead of the one that its definition names, or for
    /// --on vm, instead of the programs of this machine
    #[arg(long, value_name = "NAME", help_heading = "Containers")]
    pub image: Option<String>,
}

/// Options for nodes on other hosts (`--on ssh`).
#[derive(Debug, Clone, PartialEq, clap::Args)]
pub struct SshArgs {
    /// File that lists the hosts for --on ssh, one per line (see docs/reference/targets.md)
    #[arg(long, alias = "nodes-file", value_name = "FILE", help_heading = "SSH")]
    pub hosts: Option<PathBuf>,
    /// Login name for hosts without one in the file [default: from ssh_config, or your own]
    #[arg(long, value_name = "USER", help_heading = "SSH")]
    pub ssh_user: Option<String>,
    /// Port of sshd for hosts without one in the file [default: from ssh_config, or 22]
    #[arg(long, value_name = "PORT", help_heading = "SSH")]
    pub ssh_port: Option<u16>,
    /// SSH client configuration; `none` for no file [default: ~/.ssh/config, then /etc/ssh/ssh_config]
    #[arg(long, value_name = "FILE", help_heading = "SSH")]
    pub ssh_config: Option<PathBuf>,
    /// Private key to try first [default: keys of ssh-agent, then those in ~/.ssh]. The passphrase is read
    /// from the terminal or TRIBUNAL_SSH_PASSPHRASE
    #[arg(long, value_name = "FILE", help_heading = "SSH")]
    pub key: Option<PathBuf>,
    /// Password to try if no key is accepted
    #[arg(long, env = SSH_PASSWORD_VARIABLE, hide_env_values = true, value_parser = ssh::ssh_password, help_heading = "SSH")]
    pub password: Option<String>,
    /// File of known host keys [default: ~/.ssh/known_hosts]
    #[arg(long, value_name = "FILE", help_heading = "SSH")]
    pub known_hosts: Option<PathBuf>,
    /// Accept unknown host keys and add them to the known hosts; a changed key is still refused
    #[arg(long, help_heading = "SSH")]
    pub accept_new_hosts: bool,
    /// Become root on the hosts with `sudo -n`
    #[arg(long, help_heading = "SSH")]
    pub sudo: bool,
    /// Directory for Tribunal's files on each host, as an absolute path
    #[arg(long, default_value = REMOTE_DIR, value_name = "DIR", help_heading = "SSH")]
    pub remote_dir: String,
}

/// Options for nodes in pods (`--on kubernetes`).
#[derive(Debug, Clone, Default, PartialEq, clap::Args)]
pub struct PodArgs {
    /// Context of kubectl for --on kubernetes [default: the current one]
    #[arg(long, value_name = "NAME", help_heading = "Kubernetes")]
    pub kube_context: Option<String>,
    /// Apply this file or directory of manifests in a new namespace, instead of those that the definition
    /// names; can be repeated (see docs/reference/kubernetes.md)
    #[arg(long, value_name = "PATH", help_heading = "Kubernetes")]
    pub manifests: Vec<PathBuf>,
    /// Test the pods that run in this namespace already. They get faults, and may be deleted
    #[arg(long, value_name = "NAME", value_parser = namespace, help_heading = "Kubernetes")]
    pub namespace: Option<String>,
    /// Labels of the pods to test in --namespace, such as app=etcd [default: the workloads that the roles
    /// name]
    #[arg(long, value_name = "LABELS", value_parser = NonEmptyStringValueParser::new(), help_heading = "Kubernetes")]
    pub selector: Option<String>,
    /// Image with this version of Tribunal that the cluster can pull [default: tribunal:VERSION]
    #[arg(long, value_name = "NAME", env = kubernetes::IMAGE_VARIABLE, help_heading = "Kubernetes")]
    pub tribunal_image: Option<String>,
    /// Create no privileged helper pods; only the fault `pod` is possible then
    #[arg(long, help_heading = "Kubernetes")]
    pub unprivileged: bool,
    /// Keep these kinds, fields or names of the manifests although they may affect what others own, such as
    /// CronJob,hostPath. The warnings and errors of a run name them
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new(), help_heading = "Kubernetes")]
    pub allow: Vec<String>,
}

/// Parses the name of a namespace. It refuses an empty name, as from an unset variable, which kubectl would
/// take for its default namespace.
pub(super) fn namespace(name: &str) -> Result<String, String> {
    let is_label =
        !name.is_empty() && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    if !is_label {
        return Err("a namespace consists of small letters, digits and hyphens".to_owned());
    }
    Ok(name.to_owned())
}

impl PodArgs {
    pub(crate) fn options(&self) -> KubernetesOptions {
        let PodArgs {
            kube_context: context,
            manifests,
            namespace,
            selector,
            tribunal_image: image,
            unprivileged,
            allow,
        } = self.clone();
        KubernetesOptions { context, namespace, selector, manifests, image, unprivileged, allow }
    }
}

/// Makes the path of a command absolute, because other processes that clean up run it in other directories. A
/// name without a slash stays as it is, and is looked up in `PATH`.
fn absolute(command: String) -> String {
    match std::path::absolute(&command) {
        Ok(path) if command.contains('/') => path.display().to_string(),
        _ => command,
    }
}

impl EngineArgs {
    pub(crate) fn options(&self) -> EngineOptions {
        let EngineArgs { docker_command: command, static_binary: program, containers, compose, image } =
            self.clone();
        EngineOptions { command, program, image, containers, compose }
    }
}

impl SshArgs {
    /// Returns the options, with the `program` to copy to the hosts.
    pub(crate) fn options(&self, program: Option<PathBuf>) -> HostOptions {
        let SshArgs {
            hosts,
            ssh_user: user,
            ssh_port: port,
            ssh_config: config,
            key,
            password,
            known_hosts,
            accept_new_hosts,
            sudo,
            remote_dir,
        } = self.clone();
        let password = password.map(Secret::new);
        HostOptions {
            hosts,
            user,
            port,
            config,
            key,
            password,
            known_hosts,
            accept_new_hosts,
            sudo,
            remote_dir,
            program,
        }
    }
}

/// An option on the command line that applies only to another target than the chosen ones.
#[derive(Debug, Clone, Copy)]
pub struct MisplacedOption {
    /// The option, such as `--hosts`.
    pub flag: &'static str,
    /// The target that it requires.
    pub target: TargetName,
}

/// The options of all targets, as one command line has them.
pub struct TargetOptions {
    pub machine: MachineArgs,
    pub infrastructure: InfrastructureArgs,
}

impl TargetOptions {
    /// Returns a target with those of the options that apply to it.
    pub fn target(&self, name: TargetName) -> Target {
        let MachineArgs { ref kernel, snapshot_every, black_box } = self.machine;
        let InfrastructureArgs { engine, ssh, pods } = &self.infrastructure;

        match name {
            TargetName::Auto => Target::Auto,
            TargetName::Sim => Target::Sim(SimOptions { black_box, snapshot_every }),
            TargetName::Local => Target::Local,
            TargetName::Netns => Target::Netns,
            TargetName::Vm => Target::Vm(VmOptions { kernel: kernel.clone(), engine: engine.options() }),
            TargetName::Docker => Target::Docker(engine.options()),
            TargetName::Ssh => Target::Ssh(ssh.options(engine.static_binary.clone())),
            TargetName::Kubernetes => Target::Kubernetes(pods.options()),
        }
    }

    /// Returns whether there is an option that names the hosts, the containers, the engine or the cluster of
    /// a target.
    pub fn point_to(&self, name: TargetName) -> bool {
        let InfrastructureArgs { engine, ssh, pods } = &self.infrastructure;
        match name {
            TargetName::Ssh => ssh.hosts.is_some(),
            TargetName::Docker => {
                !engine.containers.is_empty() || engine.compose.is_some() || engine.docker_command != "docker"
            }
            TargetName::Kubernetes => pods.kube_context.is_some() || pods.namespace.is_some(),
            _ => false,
        }
    }

    /// Returns the targets that can be examined or cleaned with these options. Hosts and clusters are
    /// contacted only if they are named.
    pub fn reachable(&self) -> Vec<TargetName> {
        TargetName::value_variants()
            .iter()
            .copied()
            .filter(|name| match name {
                TargetName::Auto => false,
                TargetName::Ssh | TargetName::Kubernetes => self.point_to(*name),
                _ => true,
            })
            .collect()
    }

    /// Reads the files that list the nodes of these targets.
    ///
    /// # Errors
    /// If one is invalid.
    pub fn validate(&self) -> Result<(), HarnessError> {
        for name in self.reachable() {
            self.target(name).backend().default_nodes()?;
        }
        Ok(())
    }

    /// Returns the first option that applies to none of the `targets`. Values from environment variables do
    /// not count, since they are set for all runs.
    pub fn misplaced(&self, targets: &[TargetName]) -> Option<MisplacedOption> {
        use TargetName::{Docker, Kubernetes, Ssh, Vm};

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
        } = &self.infrastructure.ssh;
        // A needless program does no harm: see `warn_without_effect`.
        let EngineArgs { docker_command, static_binary: _, containers, compose, image } =
            &self.infrastructure.engine;
        let PodArgs { kube_context, manifests, namespace, selector, tribunal_image, unprivileged, allow } =
            &self.infrastructure.pods;
        let is_image_typed =
            tribunal_image.is_some() && *tribunal_image != env::var(kubernetes::IMAGE_VARIABLE).ok();

        // Virtual machines can have the files of an image.
        let unpacks_image = image.is_some() && targets.contains(&Vm);
        let options = [
            (hosts.is_some(), "--hosts", Ssh),
            (ssh_user.is_some(), "--ssh-user", Ssh),
            (ssh_port.is_some(), "--ssh-port", Ssh),
            (ssh_config.is_some(), "--ssh-config", Ssh),
            (key.is_some(), "--key", Ssh),
            (*password != env::var(SSH_PASSWORD_VARIABLE).ok(), "--password", Ssh),
            (known_hosts.is_some(), "--known-hosts", Ssh),
            (*accept_new_hosts, "--accept-new-hosts", Ssh),
            (*sudo, "--sudo", Ssh),
            (remote_dir != REMOTE_DIR, "--remote-dir", Ssh),
            (!containers.is_empty(), "--containers", Docker),
            (compose.is_some(), "--compose", Docker),
            (docker_command != "docker" && !unpacks_image, "--docker-command", Docker),
            (image.is_some() && !unpacks_image, "--image", Docker),
            (self.machine.kernel.is_some(), "--kernel", Vm),
            (kube_context.is_some(), "--kube-context", Kubernetes),
            (!manifests.is_empty(), "--manifests", Kubernetes),
            (namespace.is_some(), "--namespace", Kubernetes),
            (selector.is_some(), "--selector", Kubernetes),
            (is_image_typed, "--tribunal-image", Kubernetes),
            (*unprivileged, "--unprivileged", Kubernetes),
            (!allow.is_empty(), "--allow", Kubernetes),
        ];

        let (_, flag, target) =
            options.into_iter().find(|(is_typed, _, target)| *is_typed && !targets.contains(target))?;
        Some(MisplacedOption { flag, target })
    }

    /// Refuses the options that a test on this target would ignore.
    ///
    /// # Errors
    /// If there is one.
    pub fn refuse_misplaced(&self, on: TargetName) -> Result<(), HarnessError> {
        if let Some(MisplacedOption { flag, target }) = self.misplaced(&[on]) {
            let why = format!("it requires --on {}, but this run uses --on {}", target.name(), on.name());
            return Err(HarnessError::new(format!("use {flag}"), why));
        }
        if self.machine.black_box && on != TargetName::Sim {
            let why = "it requires --on sim; only there are invariants checked";
            return Err(HarnessError::new("use --black-box", why));
        }
        if self.machine.snapshot_every.is_some() && on != TargetName::Sim {
            return Err(HarnessError::new("use --snapshot-every", "it requires --on sim"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::TestArgs;

    #[test]
    fn the_container_engine_is_found_from_every_directory() {
        let here = std::env::current_dir().unwrap().join("bin/podman").display().to_string();
        for (typed, command) in [("./bin/podman", here.as_str()), ("podman", "podman")] {
            let args = TestArgs::parse(["test", "raft", "--docker-command", typed]).unwrap();
            assert_eq!(args.infrastructure.engine.docker_command, command);
        }
    }

    #[test]
    fn every_target_has_one_name_in_options_backends_and_files() {
        let options = TestArgs::parse(["test", "raft"]).unwrap().target_options();
        for name in TargetName::value_variants() {
            let target = options.target(*name);
            assert_eq!(TargetName::of(&target), *name);

            // Passwords are put into the serialised test under this name.
            let stored = serde_json::to_value(&target).unwrap();
            assert!(stored == target.name() || stored.get(target.name()).is_some(), "{stored}");
        }
    }
}

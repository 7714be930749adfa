//! Refuses, drops or warns of the options of a test that would have no effect.

use super::targets::{InfrastructureArgs, MisplacedOption};
use super::{DEFAULT_RATE, REMOTE_DIR, SSH_PASSWORD_VARIABLE, SshArgs, TargetName, TestArgs};
use crate::backends::Disks;
use crate::backends::nodes::program;
use crate::spec::{self, NEMESIS_INTERVAL_OF_PLAN};
use cluster::HarnessError;
use std::env;

/// Refuses options that the run would ignore although they change what is tested.
///
/// # Errors
/// If there is such an option.
pub fn refuse_without_effect(args: &TestArgs) -> Result<(), HarnessError> {
    args.target_options().refuse_misplaced(args.on)?;

    // The rest depends on the target that is chosen.
    if args.on == TargetName::Auto {
        return Ok(());
    }
    let mut outline = args.outline();
    outline.on = outline.on.for_system_named(&args.system);
    outline.refuse_without_effect()
}

/// Removes the options that version 0.1 of `tribunal test` accepted and ignored, and returns a warning for
/// each. Users' scripts and recorded runs may contain them, so they must not end a run. Newer commands and
/// options refuse what would be ignored.
pub fn without_ignored_options(mut args: TestArgs) -> (TestArgs, Vec<String>) {
    let on = args.on;
    let misplaced = args.target_options().misplaced(&[on]);
    let warning = |MisplacedOption { flag, target, .. }: &MisplacedOption| {
        format!("{flag} has no effect with --on {}: it requires --on {}", on.name(), target.name())
    };
    let mut warnings: Vec<String> =
        misplaced.iter().filter(|option| option.was_ignored).map(warning).collect();

    let InfrastructureArgs { engine, ssh, .. } = &mut args.infrastructure;
    if on != TargetName::Ssh {
        *ssh = SshArgs {
            hosts: None,
            ssh_user: None,
            ssh_port: None,
            key: None,
            password: env::var(SSH_PASSWORD_VARIABLE).ok(),
            known_hosts: None,
            accept_new_hosts: false,
            sudo: false,
            remote_dir: REMOTE_DIR.to_owned(),
            ssh_config: ssh.ssh_config.take(),
        };
    }
    if on != TargetName::Docker && !(on == TargetName::Vm && engine.image.is_some()) {
        "docker".clone_into(&mut engine.docker_command);
    }

    let containers = engine.containers.len();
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
    let target = args.target_options().target(args.on).for_system_named(&args.system).properties();
    let types_program = args.infrastructure.engine.static_binary != program::static_of_environment();
    let simulated = target.is_simulated;

    // A login may succeed without it, and then nothing else would mention it.
    let key = args.infrastructure.ssh.key.as_ref();
    if let Some((key, why)) = key.and_then(|key| Some((key.display(), std::fs::metadata(key).err()?))) {
        crate::cli::terminal::warn(&format!("--key has no effect: cannot read {key}: {why}"));
    }

    let has_setting = args.set.iter().any(|setting| !setting.starts_with("nodes."));
    if has_setting && target.has_given_nodes && target.disks == Disks::Foreign {
        crate::cli::terminal::warn(
            "--set reaches only clients, checks and faults, because Tribunal does not start the programs of these nodes",
        );
    }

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
            args.keep_data && target.disks == Disks::Remote,
            "--keep-data",
            &on,
            "the directories on the hosts are always removed, and only the logs are fetched",
        ),
        (
            types_program && !target.copies_program,
            "--static-binary",
            &on,
            "only containers and hosts get a copy of the program",
        ),
        (
            !args.steps.is_empty() && args.expect.is_some(),
            "--expect",
            "the command of --step",
            "it runs once, and any failure counts",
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

//! Refuses, drops or warns of the options of a test that would have no effect.

use super::targets::{InfrastructureArgs, MisplacedOption};
use super::{DEFAULT_RATE, REMOTE_DIR, SSH_PASSWORD_VARIABLE, SshArgs, TargetName, TestArgs};
use crate::backends::Disks;
use crate::backends::nodes::program;
use crate::cli::terminal;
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
    let mut warnings = Vec::new();
    for MisplacedOption { flag, target, was_ignored } in args.target_options().misplaced(&[on]) {
        if was_ignored {
            warnings.push(format!(
                "{flag} has no effect with --on {}: it requires --on {}",
                on.name(),
                target.name()
            ));
        }
    }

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
    let unpacks_image = on == TargetName::Vm && engine.image.is_some();
    if on != TargetName::Docker && !unpacks_image {
        "docker".clone_into(&mut engine.docker_command);
    }

    let containers = engine.containers.len();
    if containers > 0 && args.nodes.is_some_and(|nodes| usize::from(nodes) != containers) {
        args.nodes = None;
        warnings.push(format!(
            "--nodes has no effect with --containers: each of the {containers} containers has one node"
        ));
    }
    if args.plan.is_some() && args.nemesis_interval.is_some() {
        args.nemesis_interval = None;
        warnings.push(format!("--nemesis-interval has no effect with --plan: {NEMESIS_INTERVAL_OF_PLAN}"));
    }
    (args, warnings)
}

/// Warns of options on the command line that have no effect on this run, and do no harm.
pub fn warn_without_effect(args: &TestArgs) {
    let on = format!("--on {}", args.on.name());
    let target = args.target_options().target(args.on).for_system_named(&args.system).properties();
    let is_program_typed = args.infrastructure.engine.static_binary != program::static_of_environment();

    // A login may succeed without the key, and then nothing else would mention the missing file.
    if let Some(key) = &args.infrastructure.ssh.key
        && let Err(why) = std::fs::metadata(key)
    {
        terminal::warn(&format!("--key has no effect: cannot read {}: {why}", key.display()));
    }

    let has_setting = args.set.iter().any(|setting| !setting.starts_with("nodes."));
    if has_setting && target.has_given_nodes && target.disks == Disks::Foreign {
        terminal::warn(
            "--set reaches only clients, checks and faults, because Tribunal does not start the programs of these nodes",
        );
    }

    if args.fail_fast == Some(true) && target.is_simulated {
        warn_of("--fail-fast", &on, "a simulated run ends before it could be stopped");
    }
    if args.keep_data && target.is_simulated && !spec::programs::is_program(&args.system) {
        warn_of("--keep-data", &on, "simulated nodes have no data directories");
    }
    if args.keep_data && target.disks == Disks::Remote {
        let why = "the directories on the hosts are always removed, and only the logs are fetched";
        warn_of("--keep-data", &on, why);
    }
    if is_program_typed && !target.copies_program {
        warn_of("--static-binary", &on, "only containers and hosts get a copy of the program");
    }
    if !args.steps.is_empty() && args.expect.is_some() {
        warn_of("--expect", "the command of --step", "it runs once, and any failure counts");
    }
    if args.operations.is_some() && args.rate != DEFAULT_RATE {
        warn_of("--rate", "--operations", "the file has a time for each operation");
    }
}

/// Warns that `flag` has no effect together with the option `with`.
fn warn_of(flag: &str, with: &str, why: &str) {
    terminal::warn(&format!("{flag} has no effect with {with}: {why}"));
}

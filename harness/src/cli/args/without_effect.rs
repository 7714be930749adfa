//! Refuses or warns of the options of a test that would have no effect.

use super::{TargetName, TestArgs};
use crate::cli::terminal;
use cluster::HarnessError;
use runner::backends::Disks;
use runner::backends::nodes::program;
use runner::spec::{self, DEFAULT_RATE};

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
        warn_of("--expect", "the command of --step", "an outage excuses its failure anyway");
    }
    if args.operations.is_some() && args.rate != DEFAULT_RATE {
        warn_of("--rate", "--operations", "the file has a time for each operation");
    }
}

/// Warns that `flag` has no effect together with the option `with`.
fn warn_of(flag: &str, with: &str, why: &str) {
    terminal::warn(&format!("{flag} has no effect with {with}: {why}"));
}

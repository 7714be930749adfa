//! Decides whether the programs that a recorded run or sweep names may be started.
//!
//! A downloaded run is a list of commands of a stranger. So each run gets a seal: a digest of what it executes and of the identity
//! of its directory. An archive can set neither the inode nor the time of birth of a directory, so a copy never has a valid seal.
//! This needs no key in a home directory, and survives `sudo`, `chown` and `mv`.

use crate::args::{STATIC_BINARY_VARIABLE, Target, TestArgs};
use crate::run_directory::{Host, TestFile};
use crate::test::{DEFINITION_FILE, NEMESIS_FILE};
use crate::{operations, passwords, portable, report, reproduce};
use clap::{Arg, ArgAction, ArgMatches};
use cluster::HarnessError;
use jiff::tz::TimeZone;
use std::env;
use std::fmt::Write as _;
use std::fs;
use std::io::{IsTerminal, stderr, stdin};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use systems::Definition;
use xxhash_rust::xxh3::xxh3_128;

/// The name of the option that gives the consent beforehand.
const OPTION: &str = "trust";

/// Returns the option `--trust`. It is no field of the commands' arguments, because those are public and exhaustive.
pub fn option() -> Arg {
    Arg::new(OPTION).long(OPTION).action(ArgAction::SetTrue).help(
        "Use the definition, programs, images and hosts that a downloaded or copied run names, without a question",
    )
}

/// Returns whether the subcommand of this command line has `--trust`.
pub fn is_given(matches: &ArgMatches) -> bool {
    matches.subcommand().is_some_and(|(_, options)| matches!(options.try_get_one(OPTION), Ok(Some(&true))))
}

/// Returns the seal for `contents` in this directory.
pub fn seal(directory: &Path, contents: &str) -> String {
    let identity = fs::metadata(directory).map(|found| (found.ino(), found.created().ok())).ok();
    // Some file systems do not report the time of birth.
    let machine = fs::read_to_string("/etc/machine-id").unwrap_or_default();
    let born = identity.and_then(|(_, born)| born?.duration_since(SystemTime::UNIX_EPOCH).ok());
    let (inode, born) = (identity.map_or(0, |(inode, _)| inode), born.unwrap_or_default().as_nanos());
    format!("{:032x}", xxh3_128(format!("{inode} {born} {machine} {contents}").as_bytes()))
}

/// Returns the seal of a run with these arguments and this text of its definition, which is empty if it has none.
pub fn seal_of_run(directory: &Path, arguments: &[String], definition: &str) -> String {
    seal(directory, &format!("{}\0\0{definition}", arguments.join("\0")))
}

/// Returns whether Tribunal has recorded this run in this directory, with these arguments and this definition.
pub fn is_own(directory: &Path, test: &TestFile) -> bool {
    let Some(seal) = &test.seal else { return was_created_at_start(directory, test).unwrap_or(false) };
    let copy = Some(directory.join(DEFINITION_FILE)).filter(|copy| copy.is_file());
    let definition = copy.and_then(|copy| fs::read_to_string(copy).ok()).unwrap_or_default();
    *seal == seal_of_run(directory, &test.reproduce, &definition)
}

/// Returns whether a directory was created on this host when its run started. Runs of older versions have no seal.
fn was_created_at_start(directory: &Path, test: &TestFile) -> Option<bool> {
    let born = jiff::Timestamp::try_from(fs::metadata(directory).ok()?.created().ok()?).ok()?;
    let started = jiff::civil::DateTime::strptime("%Y%m%dT%H%M%S%.f", &test.started).ok()?;
    let started = started.to_zoned(TimeZone::system()).ok()?.timestamp();
    Some(test.host.name == Host::here().name && born.duration_since(started).as_millis().abs() < 1_000)
}

/// Returns whether the name of a system can only be the path of a definition, because no system of Tribunal has it.
pub fn is_path(system: &str) -> bool {
    let name = history::typed::name(system);
    systems::names().all(|known| known != name)
}

/// Returns an argument that chooses programs, images, hosts, or files outside the directory `run`; `None` if the test only uses
/// what is part of Tribunal.
pub fn external_argument(args: &TestArgs, run: &Path) -> Option<String> {
    let TestArgs { system, set, client_option, on, kernel, engine, plan, nemesis_file, .. } = args;
    let is_outside = |file: &Option<PathBuf>, name: &str| {
        file.as_ref().is_some_and(|file| *file != run.join(name) || file.is_symlink())
    };
    // The environment belongs to this machine.
    let static_binary = engine.static_binary.as_ref().map(|file| file.as_os_str().to_owned());
    let chooses_binary = static_binary.is_some() && static_binary != env::var_os(STATIC_BINARY_VARIABLE);
    let arguments = [
        (!set.is_empty(), "--set"),
        (!client_option.is_empty(), "--client-option"),
        (kernel.is_some(), "--kernel"),
        (matches!(on, Target::Docker | Target::Ssh), "containers or hosts"),
        (engine.docker_command != "docker", "--docker-command"),
        (chooses_binary, "--static-binary"),
        (engine.image.is_some(), "--image"),
        (is_outside(plan, "plan.json"), "--plan"),
        (is_outside(&args.operations, operations::FILE), "--operations"),
        (is_outside(nemesis_file, NEMESIS_FILE), "--nemesis-file"),
    ];
    let used = arguments.into_iter().find(|(is_used, _)| *is_used).map(|(_, name)| name.to_owned());
    used.or_else(|| is_path(system).then(|| format!("the definition {system}")))
}

/// Gets the user's consent to tests that were read from the directory `from` and not recorded there, if they have an
/// [`external_argument`]: by `--trust` (`trusted`), or by a question at the terminal. `doing` completes "cannot …".
///
/// # Errors
/// If the consent is needed and not given.
pub fn confirm(doing: &str, tests: &[TestArgs], from: &Path, trusted: bool) -> Result<(), HarnessError> {
    let Some(argument) = tests.iter().find_map(|args| external_argument(args, from)) else { return Ok(()) };
    if trusted {
        return Ok(());
    }
    let mut commands: Vec<String> = tests.iter().map(describe).collect();
    commands.dedup();
    let commands = commands.concat();
    let why = format!("it uses {argument}, which only run directories may do that were recorded here");
    let refused = HarnessError::new(doing, why);
    let advice = "If you trust its author, add --trust.";
    if !(stdin().is_terminal() && stderr().is_terminal()) {
        return Err(refused.advise(format!("With your privileges, it would run:\n{commands}  {advice}")));
    }
    report::warn(&format!(
        "this was copied or changed after it was recorded. With your privileges, it would run:\n{commands}Run it? [y/N]"
    ));
    let mut answer = String::new();
    let is_yes =
        stdin().read_line(&mut answer).is_ok() && ["y", "yes"].contains(&&*answer.trim().to_lowercase());
    if is_yes { Ok(()) } else { Err(refused.advise(advice)) }
}

/// Returns the command of a test and the text of its definition and of the scripts that came with it, as indented lines.
fn describe(args: &TestArgs) -> String {
    let command = reproduce::quote_for_shell(&passwords::hide(&reproduce::command(args)));
    let mut text = format!("    tribunal {command}\n");
    // Another file of this machine must not be printed, and could not be run.
    let file = Some(Path::new(&args.system)).filter(|file| is_path(&args.system) && file.is_file());
    if let Some(definition) = file.and_then(|file| Definition::read(file).ok()) {
        let scripts = portable::scripts_of_copy(Path::new(&args.system), &definition.source);
        for (name, source) in [(&args.system, &definition.source)].into_iter().chain(&scripts) {
            let _ = writeln!(text, "  {name} is:");
            for line in source.lines().filter(|line| !line.trim().is_empty()) {
                let _ = writeln!(text, "    {line}");
            }
        }
    }
    text
}

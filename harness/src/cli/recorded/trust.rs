//! Decides whether the programs that a recorded run or sweep names may be started.

use crate::cli::args::{STATIC_BINARY_VARIABLE, Target, TestArgs};
use crate::cli::terminal;
use crate::spec::faults::NEMESIS_FILE;
use crate::spec::{command, operations, passwords};
use crate::store::portable::{self, is_path};
use cluster::HarnessError;
use std::env;
use std::fmt::Write as _;
use std::io::{IsTerminal, stderr, stdin};
use std::path::{Path, PathBuf};
use systems::Definition;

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
    terminal::warn(&format!(
        "this was copied or changed after it was recorded. With your privileges, it would run:\n{commands}Run it? [y/N]"
    ));
    let mut answer = String::new();
    let is_yes =
        stdin().read_line(&mut answer).is_ok() && ["y", "yes"].contains(&&*answer.trim().to_lowercase());
    if is_yes { Ok(()) } else { Err(refused.advise(advice)) }
}

/// Returns the command of a test and the text of its definition and of the scripts that came with it, as indented lines.
fn describe(args: &TestArgs) -> String {
    let command = command::quote_for_shell(&passwords::hide(&command::words(&args.outline(), None)));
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

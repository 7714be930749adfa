//! Decides whether the programs that a recorded run or sweep names may be started.
//!
//! A run that was recorded elsewhere is a list of a stranger's commands. It may be repeated without asking if
//! it uses only what is built into Tribunal. Any argument that can choose a program, an image, a host or a
//! file needs the user's [`Consent`]. A setting that cannot do so, such as a number, is called *inert*.

use crate::spec::scenario::{Scenario, Source};
use crate::spec::secrets::{Secrets, with_placeholders_as};
use crate::spec::{Setting, TestSpec, command, passwords};
use crate::store::portable::is_path;
use crate::store::scripts;
use cluster::HarnessError;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;
use systems::{Definition, SystemSpec};

/// The size of the largest definition that is shown, in bytes.
const MAX_DEFINITION: u64 = 16 << 20;

/// Decides for the user whether tests that came from elsewhere may run.
pub trait Consent {
    /// Returns the reason for a refusal, unless the user consents.
    fn confirm(&self, request: &ConsentRequest<'_>) -> Result<(), HarnessError>;
}

/// Tests that need the user's consent.
pub struct ConsentRequest<'r> {
    /// What is refused without it; completes "cannot …".
    pub doing: &'r str,
    /// The first argument that makes it necessary.
    pub argument: String,
    /// Why they may be a stranger's; completes "this …".
    pub origin: &'static str,
    tests: &'r [TestSpec],
}

impl ConsentRequest<'_> {
    /// Returns the commands, definitions and scripts that would run, as indented lines.
    pub fn commands(&self) -> String {
        let mut commands: Vec<String> = self.tests.iter().map(describe).collect();
        commands.dedup();
        commands.concat()
    }
}

/// Returns an argument that chooses programs, images, hosts, or files outside the directory `run`; `None` if
/// the test only uses what is part of Tribunal.
fn external_argument(spec: &TestSpec, run: &Path) -> Option<String> {
    if !spec.command.is_empty() {
        return Some("a command".to_owned());
    }
    if !spec.set.iter().all(|setting| is_inert(setting, &spec.system)) {
        return Some("--set".to_owned());
    }
    if !spec.client_option.iter().all(|option| is_inert(option, &spec.system)) {
        return Some("--client-option".to_owned());
    }
    if let Some(option) = spec.on.backend().needs_trust() {
        return Some(option.to_owned());
    }

    if let Some(command) = command_of_scenario(spec) {
        return Some(command);
    }

    let mut spec = spec.clone();
    if let Some((file, _)) = spec.files().into_iter().find(|(file, name)| **file != run.join(name)) {
        return Some(format!("the file {}", file.display()));
    }
    if is_path(&spec.system) { Some(format!("the definition {}", spec.system)) } else { None }
}

/// Returns the scenario of a test with the text that it has, or will have once its file is read.
fn scenario_of(spec: &TestSpec) -> Option<Source> {
    let source = spec.scenario.as_ref()?;
    if source.text.is_empty() { Source::read(&source.file).ok() } else { Some(source.clone()) }
}

/// Names the first step of a test's scenario that can run a program. A scenario that cannot be read or parsed
/// runs nothing.
fn command_of_scenario(spec: &TestSpec) -> Option<String> {
    let source = scenario_of(spec)?;
    // Whether a secret is known here must not decide.
    let parsed = source.parse().or_else(|_| Scenario::parse(&with_placeholders_as("secret", &source.text)));
    Some(format!("the command in line {} of its scenario", parsed.ok()?.first_command()?.number))
}

/// Returns whether a setting or a client option of a built-in system cannot choose a command or a file.
fn is_inert(setting: &Setting, system: &str) -> bool {
    // A stranger's definition needs consent in any case, and must not be read before that.
    !is_path(system) && systems::find(system).is_ok_and(|system| is_inert_in(setting, &system))
}

/// Returns whether a setting is a number, a switch, an isolation level, or a value that the definition itself
/// lists: in a scenario, for swarms, or as the name of a scenario.
pub(super) fn is_inert_in(Setting(text): &Setting, system: &SystemSpec) -> bool {
    // Protocols have only numbers as settings, and refuse all else.
    let SystemSpec::Defined(definition) = system else { return true };
    let Some((name, value)) = text.split_once('=') else { return false };

    let is_number = !value.is_empty() && value.bytes().all(|letter| letter.is_ascii_digit());
    let is_switch = ["true", "false"].contains(&value);
    let is_level =
        name == "isolation" && value.bytes().all(|letter| letter.is_ascii_alphabetic() || letter == b'-');
    let of_scenarios = definition.scenarios.iter().flat_map(|scenario| [&scenario.set, &scenario.client]);
    let is_drawn = of_scenarios
        .chain([&definition.application().swarm])
        .filter_map(|settings| settings.get(name))
        .any(|values| values.contains(value));
    let is_scenario =
        name == "scenario" && definition.scenarios.iter().any(|scenario| scenario.name == value);
    is_number || is_switch || is_level || is_drawn || is_scenario
}

/// Gets the user's consent to tests that were read from the directory `from` and not recorded there, if they
/// have an `external_argument`. `doing` completes "cannot …".
///
/// # Errors
/// If the consent is needed and not given.
pub fn confirm(
    doing: &str,
    tests: &[TestSpec],
    from: &Path,
    consent: &dyn Consent,
) -> Result<(), HarnessError> {
    match tests.iter().find_map(|test| external_argument(test, from)) {
        Some(argument) => consent.confirm(&ConsentRequest {
            doing,
            argument,
            origin: "was copied or changed after it was recorded",
            tests,
        }),
        None => Ok(()),
    }
}

/// Like [`confirm`], for the test that a scenario names, with that scenario.
///
/// # Errors
/// If the consent is needed and not given.
pub fn confirm_written(doing: &str, test: &TestSpec, consent: &dyn Consent) -> Result<(), HarnessError> {
    let of_line = external_argument(&TestSpec { scenario: None, ..test.clone() }, Path::new(""));
    let Some(argument) = of_line.or_else(|| command_of_scenario(test)) else { return Ok(()) };
    let tests = std::slice::from_ref(test);
    consent.confirm(&ConsentRequest { doing, argument, origin: "may have been written by others", tests })
}

/// Returns the command of a test and the text of its definition and of the scripts that came with it, as
/// indented lines.
fn describe(spec: &TestSpec) -> String {
    let command = command::quote_for_shell(&passwords::hide(&command::words(spec)));
    let mut text = format!("    tribunal {command}\n");
    if command_of_scenario(spec).is_some()
        && let Some(source) = scenario_of(spec)
    {
        let _ = writeln!(text, "  {} is:", source.file.display());
        for line in passwords::hide_in_scenario(&source.text).lines().filter(|line| !line.trim().is_empty()) {
            let _ = writeln!(text, "    {line}");
        }
    }
    // Another file of this machine must not be printed, and could not be run.
    let file = Path::new(&spec.system);
    if is_path(&spec.system)
        && may_be_definition(file)
        && let Ok(definition) = Definition::read(file)
    {
        let scripts = scripts::of_copy(file, &definition.source);
        // A copy has no secrets of the user, and all that it would run must be visible.
        let mut source = definition.source.clone();
        if !scripts::is_copy(file) {
            source = Secrets::of(spec, &SystemSpec::Defined(Arc::new(definition))).hidden(&source);
        }
        for (name, source) in [(&spec.system, &source)].into_iter().chain(&scripts) {
            let _ = writeln!(text, "  {name} is:");
            for line in source.lines().filter(|line| !line.trim().is_empty()) {
                let _ = writeln!(text, "    {line}");
            }
        }
    }
    text
}

/// Returns whether a file has a plausible size. The files of the kernel claim to be empty, and reading some
/// of them never ends.
fn may_be_definition(file: &Path) -> bool {
    file.metadata().is_ok_and(|found| found.is_file() && (1..=MAX_DEFINITION).contains(&found.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::Target;

    /// Returns a test of local processes with these values of `--set` and `--client-option`.
    fn spec(system: &str, set: &[&str], client_option: &[&str]) -> TestSpec {
        TestSpec {
            on: Target::Local,
            set: set.iter().copied().map(Setting::new).collect(),
            client_option: client_option.iter().copied().map(Setting::new).collect(),
            ..TestSpec::new(system)
        }
    }

    #[test]
    fn only_settings_that_could_run_something_need_consent() {
        for test in [
            spec("raft", &["election_timeout=30ms"], &[]),
            spec("etcd", &["snapshot_count=77"], &["serializable_reads=true"]),
            spec("consul", &["snapshot_interval=\"1s\""], &[]),
            spec("postgres", &[], &["isolation=read-committed"]),
            spec("etcd", &["scenario=upgrade", "etcd_program=\"etcd-previous\""], &[]),
        ] {
            assert_eq!(external_argument(&test, Path::new("run")), None, "{test:?}");
        }
        for test in [
            spec("etcd", &["snapshot_count=7;reboot"], &[]),
            spec("etcd", &["scenario=upgrade", "etcd_program=\"reboot\""], &[]),
            spec("spark", &["java=-javaagent:a.jar"], &[]),
            spec("consul", &["snapshot_interval=$(reboot)"], &[]),
            spec("etcd", &[], &["tls.key=/etc/key.pem"]),
        ] {
            assert!(external_argument(&test, Path::new("run")).is_some(), "{test:?}");
        }
    }
}

//! Custom faults and triggers: the sections `[[fault]]` and `[triggers]` of a definition.
//!
//! "Own" means defined by the user, not built in. A custom fault has commands that run in steps for each
//! affected node. `evidence` runs before the injection to take a baseline, `inject` causes the fault,
//! `evidence` runs again and must print something else, and `repair` ends the fault. A fault may also restart
//! nodes with other settings (`restart_with`) or from a backup (`restore`).
//!
//! A trigger names an event for which a fault can wait: a log line that matches a pattern, or a system call.

use crate::command;
use crate::definition::Definition;
use crate::drivers::excerpt;
use crate::repair_log::{self, Entry, Repair};
use crate::variables::Variables;
use cluster::OwnStep;
use history::{Access, CallTrigger, CrashPoint, FaultKind, MessageKind};
use linux::lineage::{Lineage, Role};
use parking_lot::Mutex;
use regex::bytes::{Regex, RegexBuilder};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use toml::Spanned;

/// The faults and triggers of a definition.
#[derive(Debug, Clone, Default)]
pub struct OwnFaults {
    faults: Vec<OwnFault>,
    triggers: BTreeMap<String, Trigger>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OwnFault {
    name: Spanned<String>,
    /// The words that choose its nodes in `--nemesis`.
    of: Option<String>,
    #[serde(default)]
    inject: Vec<String>,
    #[serde(default)]
    evidence: Vec<String>,
    #[serde(default)]
    repair: Vec<String>,
    /// The settings with which its nodes are restarted, one after the other.
    pub restart_with: Option<BTreeMap<String, serde_json::Value>>,
    /// The command that fills the empty data directory of a node.
    #[serde(default)]
    pub restore: Vec<String>,
    /// The scenarios in which it exists; empty for all runs.
    #[serde(default)]
    pub scenarios: Vec<String>,
}

/// The state of a fault on each node of one cluster. It is locked during a step, so that no repair overtakes
/// an injection.
#[derive(Debug, Default)]
pub(crate) struct FaultState(Mutex<BTreeMap<u16, Progress>>);

/// The state of a fault on one node, from its first injection until its repair.
#[derive(Debug, Default)]
struct Progress {
    /// The result of `evidence` without the fault.
    baseline: Option<Result<String, String>>,
    /// The entry in the undo log, from which the fault is repaired if this process is killed.
    recorded: Option<Entry>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Trigger {
    log: Option<Spanned<String>>,
    /// The kind of a system call, the pattern of its files, and which of these calls is meant.
    call: Option<Spanned<Access>>,
    file: Option<String>,
    nth: Option<NonZeroU16>,
}

impl Trigger {
    /// Checks its name and its fields, and returns the name with the pattern if it waits for a line of a log.
    fn named_pattern(&self, name: &str) -> Result<Option<(MessageKind, Regex)>, String> {
        let taken = history::Trigger::OF_ANY_CLUSTER.map(|trigger| trigger.to_string());
        let name = check_name(name, &taken.each_ref().map(String::as_str))?;
        match self {
            Trigger { log: Some(log), call: None, file: None, nth: None } => {
                match RegexBuilder::new(log.get_ref()).unicode(false).build() {
                    Ok(regex) => Ok(Some((name, regex))),
                    Err(why) => Err(format!("`log` is not a regular expression: {why}")),
                }
            }
            Trigger { call: Some(call), file: Some(_), .. } if *call.get_ref() == Access::Send => {
                Err("a send has no `file`".to_owned())
            }
            Trigger { log: None, call: Some(_), .. } => Ok(None),
            _ => Err("it needs either `log`, or `call` with an optional `file` and `nth`".to_owned()),
        }
    }

    /// Returns the line of the definition that has its `log` or its `call`.
    fn line(&self, definition: &Definition) -> Option<usize> {
        match &self.log {
            Some(log) => Some(definition.line_of(log)),
            None => Some(definition.line_of(self.call.as_ref()?)),
        }
    }
}

impl OwnFaults {
    pub(crate) fn of(definition: &Definition) -> OwnFaults {
        let faults = definition.faults.iter().filter(|fault| definition.is_in(&fault.scenarios));
        OwnFaults { faults: faults.cloned().collect(), triggers: definition.triggers.clone() }
    }

    /// Returns the name of each fault, with the words that choose its nodes by default.
    pub fn faults(&self) -> BTreeMap<String, String> {
        self.faults.iter().map(|fault| (fault.name.get_ref().clone(), fault.default_nodes())).collect()
    }

    /// Returns the names of the triggers.
    pub fn triggers(&self) -> Vec<String> {
        self.triggers.keys().cloned().collect()
    }

    /// Returns whether this fault changes how nodes are started.
    pub fn reconfigures(&self, name: &str) -> bool {
        self.find(name).is_some_and(|fault| fault.changes_settings() || !fault.restore.is_empty())
    }

    pub(crate) fn find(&self, name: &str) -> Option<&OwnFault> {
        self.faults.iter().find(|fault| fault.name.get_ref() == name)
    }

    pub(crate) fn commands(&self) -> impl Iterator<Item = &Vec<String>> {
        self.faults.iter().flat_map(OwnFault::commands)
    }

    /// Returns each trigger that waits for a line of a log, with its pattern.
    pub(crate) fn patterns(&self, definition: &Definition) -> Result<Vec<(MessageKind, Regex)>, String> {
        let mut patterns = Vec::new();
        for (name, trigger) in &self.triggers {
            match trigger.named_pattern(name) {
                Ok(pattern) => patterns.extend(pattern),
                Err(why) => {
                    let place =
                        trigger.line(definition).map(|line| format!(" in line {line}")).unwrap_or_default();
                    return Err(format!("the trigger {name:?}{place}: {why}"));
                }
            }
        }
        Ok(patterns)
    }

    /// Returns the calls for which the trigger with this name waits; `None` if it waits for something else.
    pub fn crash_point(&self, name: &str) -> Option<CrashPoint> {
        let Some(trigger) = self.triggers.get(name) else {
            let CallTrigger { access, nth } = CallTrigger::named(name)?;
            return Some(CrashPoint { name: name.to_owned(), access, file: None, nth });
        };
        Some(CrashPoint {
            name: name.to_owned(),
            access: *trigger.call.as_ref()?.get_ref(),
            file: trigger.file.clone(),
            nth: trigger.nth.map(NonZeroU16::get),
        })
    }

    pub(crate) fn check(&self, definition: &Definition) -> Result<(), String> {
        let mut taken =
            [&FaultKind::BASIC.map(FaultKind::name)[..], &["all", "none", "together", "heal"]].concat();
        for fault in &self.faults {
            let name = fault.name.get_ref();
            let line = definition.line_of(&fault.name);
            let checked = check_name(name, &taken).and_then(|_| fault.check(definition));
            checked.map_err(|why| format!("the fault {name:?} in line {line}: {why}"))?;
            taken.push(name);
        }
        self.patterns(definition)?;
        Ok(())
    }
}

fn check_name(name: &str, taken: &[&str]) -> Result<MessageKind, String> {
    let Ok(parsed) = name.parse::<MessageKind>() else {
        return Err(format!("use up to {} lower-case letters, digits and hyphens", MessageKind::LONGEST));
    };
    let is_free = parsed.to_string() == name && !taken.contains(&name);
    if is_free { Ok(parsed) } else { Err("this name is taken; choose another".to_owned()) }
}

impl OwnFault {
    fn commands(&self) -> [&Vec<String>; 4] {
        [&self.inject, &self.evidence, &self.repair, &self.restore]
    }

    /// Returns the words that choose its nodes if `--nemesis` has none.
    fn default_nodes(&self) -> String {
        match &self.of {
            Some(words) => history::typed::name(words),
            None if self.restart_with.is_some() => "all".to_owned(),
            None => "one".to_owned(),
        }
    }

    fn changes_settings(&self) -> bool {
        self.restart_with.as_ref().is_some_and(|settings| !settings.is_empty())
    }

    fn check(&self, definition: &Definition) -> Result<(), String> {
        if self.inject.is_empty() && self.restore.is_empty() && self.restart_with.is_none() {
            return Err("it needs `inject`, `restart_with` or `restore`".to_owned());
        }
        if !self.restore.is_empty() && definition.uses_systemd() {
            return Err("systemd manages the data of these nodes, so they cannot have `restore`".to_owned());
        }
        let mut settings = self.restart_with.iter().flat_map(BTreeMap::keys);
        if let Some(name) = settings.find(|name| !definition.settings.contains_key(*name)) {
            return Err(format!("there is no setting {name:?}: give it a first value in [settings]"));
        }

        // The fault may apply to one role only, so its commands need to be valid for only one node.
        let mut checked = Ok(());
        for node in definition.imaginary_variables() {
            checked = self.check_commands(&node);
            if checked.is_ok() {
                break;
            }
        }
        checked
    }

    fn check_commands(&self, node: &Variables) -> Result<(), String> {
        for command in self.commands() {
            node.render_all(command)?;
        }
        Ok(())
    }

    /// Runs the command of a step for one node, and returns a line that describes the result. The line is
    /// empty for the baseline and for a step without a command.
    pub(crate) fn run(
        &self,
        state: &FaultState,
        step: OwnStep,
        node: &Variables,
        limit: Duration,
    ) -> Result<String, String> {
        let mut nodes = state.0.lock();
        let progress = nodes.entry(node.node.id).or_default();
        let (key, words) = match step {
            OwnStep::Inject => ("inject", &self.inject),
            OwnStep::Baseline | OwnStep::Observe => ("evidence", &self.evidence),
            OwnStep::Repair | OwnStep::Reconfigure => ("repair", &self.repair),
        };

        if step == OwnStep::Inject && progress.recorded.is_none() && !self.repair.is_empty() {
            progress.recorded = Some(self.record_repair(node, limit)?);
        }
        if words.is_empty() {
            return Ok(String::new());
        }
        if step == OwnStep::Baseline {
            progress.baseline.get_or_insert_with(|| execute(step, words, node, limit));
            return Ok(String::new());
        }

        let output = execute(step, words, node, limit).map_err(|why| format!("`{key}` failed: {why}"))?;
        let is_unchanged = matches!(&progress.baseline, Some(Ok(before)) if *before == output);
        let shown = if output.is_empty() { output } else { format!(": {}", excerpt(&output)) };
        match step {
            OwnStep::Observe if is_unchanged && !self.only_restarts() => {
                return Err(format!(
                    "`evidence` has the same result as without the fault{shown}; correct the fault, or let `evidence` print \
                     what it changes"
                ));
            }
            OwnStep::Repair => *progress = Progress::default(),
            _ => {}
        }
        Ok(format!("`{key}` succeeded{shown}"))
    }

    /// Returns whether the fault is a rolling restart that is meant to change nothing.
    fn only_restarts(&self) -> bool {
        self.inject.is_empty() && self.restore.is_empty() && !self.changes_settings()
    }

    fn record_repair(&self, node: &Variables, limit: Duration) -> Result<Entry, String> {
        let repair = Repair {
            what: format!("{} of {}", self.name.get_ref(), node.node.name),
            words: node.render_all(&self.repair)?,
            directory: node.home.clone(),
            limit,
            network: repair_log::network(),
        };
        repair
            .record()
            .map_err(|why| format!("it was not injected, because its repair cannot be recorded: {why}"))
    }
}

/// Runs the command of a step, and returns its output as one line.
fn execute(step: OwnStep, words: &[String], node: &Variables, limit: Duration) -> Result<String, String> {
    let mut command = command::prepare(&node.render_all(words)?, &node.home)?;
    if let Some(injections) = Lineage::own(Role::Injection)
        && step == OwnStep::Inject
    {
        injections.add(&mut command);
    }

    let output = command::run(command, limit, Some(&AtomicBool::new(false)))?.success()?;
    Ok(output.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_refused_with_their_line() {
        let parse = |rest: &str| {
            let start = "name = 'a'\nsettings.v = 1\n[[process]]\nname = 'a'\nstart = ['a']\n";
            Definition::parse(&format!("{start}{rest}"), None)
        };
        let sound =
            parse("[[fault]]\nname = 'up'\nrestart_with.v = 2\n[[fault]]\nname = 'c'\ninject = ['c']")
                .unwrap();
        assert_eq!(Vec::from_iter(sound.application().own.faults().into_values()), ["one", "all"]);
        for (rest, expected) in [
            ("[[fault]]\nname = 'up'", "in line 7: it needs `inject`"),
            ("[[fault]]\nname = 'kill'\ninject = ['c']", "taken"),
            ("[[fault]]\nname = 'Roll over'\ninject = ['c']", "lower-case letters"),
            ("[[fault]]\nname = 'up'\nrestart_with.w = 2", "no setting \"w\""),
            ("[[fault]]\nname = 'up'\ninject = ['{{ ipp }}']", "ipp"),
            ("[[fault]]\nname = 'up'\ninjct = ['c']", "line 8"),
            ("[triggers]\nsaved.log = '('", "in line 7: `log` is not a regular expression"),
            ("[triggers]\nstarted.log = 'a'", "taken"),
            ("[triggers]\nsaved.file = '*.wal'", "either `log`, or `call`"),
            ("[triggers]\nsaved = { call = 'sync', log = 'a' }", "in line 7: it needs either"),
            ("[triggers]\nsaved = { call = 'send', file = 'a' }", "a send has no `file`"),
            ("[triggers]\nsaved.call = 'fsync'", "`sync`"),
        ] {
            let error = parse(rest).unwrap_err();
            assert!(error.contains(expected), "{rest}: {error}");
        }
    }
}

//! Checks a scenario against the system of a test, and derives what the test needs for it.

use super::step_checker::StepChecker;
use super::{CommandKind, Line, Mistake, Scenario, Step, Subject, Target, Wait};
use crate::backends::Disks;
use crate::spec::rules::Rules;
use crate::spec::{TestSpec, guarantees, setup};
use history::{Call, CallKind, CallName, Mop, NodeId, suggest};
use nemesis::Plan;
use std::collections::BTreeSet;
use systems::SystemSpec;
use workloads::Workload;

/// The workloads from which one is chosen if the default one lacks a call of the scenario.
const WORKLOADS: [&str; 10] =
    ["register", "atomic", "set", "set-full", "set-remove", "list", "counter", "queue", "rw", "commit"];

/// Returns how many calls these lines make in the background.
fn in_background(lines: &[Line]) -> u32 {
    let calls = lines.iter().filter(|line| line.in_background && matches!(line.step, Step::Call { .. }));
    calls.map(|line| line.step.times()).sum()
}

impl Scenario {
    /// Returns each call with its line.
    fn calls(&self) -> impl Iterator<Item = (&Line, &Call)> {
        self.lines.iter().filter_map(|line| match &line.step {
            Step::Call { call, .. } => Some((line, call.shape())),
            _ => None,
        })
    }

    /// Returns how many calls can be open at one node at most: those in the background, and one more. A call
    /// that must succeed in time is also tried beside an attempt that hangs.
    pub fn open_calls(&self) -> u32 {
        let in_turn = 1 + u32::from(self.calls().any(|(line, _)| line.is_eventual()));
        // An interruption may add a call. With other clients, the operation would have other steps than those
        // that were counted without it.
        match self.lines.iter().position(|line| matches!(line.step, Step::Wait(Wait::Steps(_)))) {
            Some(at) => in_turn + in_background(&self.lines[..at]) + in_background(&self.lines[at..]).max(1),
            None => in_turn + in_background(&self.lines),
        }
    }

    /// Returns the first line that can run a program or choose one. Redis and SQL can do that too.
    pub fn first_command(&self) -> Option<&Line> {
        self.lines.iter().find(|line| match &line.step {
            Step::ChangeStart(_, change) => !change.settings.is_empty(),
            step => matches!(step, Step::Command { command, .. } if command.operation(None).is_none()),
        })
    }

    /// Returns whether nodes join or leave in it.
    pub fn changes_members(&self) -> bool {
        self.lines.iter().any(|line| matches!(line.step, Step::Members { .. }))
    }

    /// Returns whether it waits for the steps of an operation.
    pub fn counts_steps(&self) -> bool {
        self.lines.iter().any(|line| matches!(line.step, Step::Wait(Wait::Steps(_))))
    }

    /// Returns whether it runs a command line on a node.
    pub fn has_command_lines(&self) -> bool {
        self.lines.iter().any(|line| match &line.step {
            Step::Command { to, command, .. } => {
                *to != Target::Clients && matches!(command.kind, CommandKind::Line(_))
            }
            _ => false,
        })
    }

    /// Returns the nodes that begin stopped.
    ///
    /// # Errors
    /// If the system has no such nodes, or they cannot begin stopped.
    pub fn stopped_nodes(&self, system: &SystemSpec, nodes: u16) -> Result<Vec<NodeId>, String> {
        let mut stopped = BTreeSet::new();
        for word in &self.stopped {
            let numbered = word.parse::<NodeId>().ok().filter(|node| (1..=nodes).contains(&node.0));
            let found = system.application().roles.select(word).or(numbered.map(|node| vec![node]));
            stopped.extend(found.ok_or_else(|| format!("`stopped` names {word}, which is no node or role"))?);
        }
        let has_processes = matches!(system, SystemSpec::Defined(definition)
            if !definition.has_containers() && !definition.speaks_maelstrom());
        if !stopped.is_empty() && !has_processes {
            return Err(
                "`stopped` needs a definition with [[process]]; begin with `stop NODES` instead".to_owned()
            );
        }
        if stopped.len() == usize::from(nodes) {
            return Err("`stopped` names all nodes, but one must run".to_owned());
        }
        Ok(stopped.into_iter().collect())
    }

    /// Checks the steps that only some tests and targets can take.
    pub fn check_test(&self, spec: &TestSpec) -> Result<(), Mistake> {
        for line in &self.lines {
            match &line.step {
                Step::Command { command, .. }
                    if command.operation(None).is_some()
                        && protocols::catalog::lookup(&spec.system).is_some()
                        && spec.on.name() != "sim" =>
                {
                    return Err(line.mistake("a built-in protocol takes this request only with --on sim"));
                }
                Step::Load(_) if !spec.command.is_empty() || spec.operations.is_some() => {
                    return Err(
                        line.mistake("a command or --operations cannot be started and stopped; use `load`")
                    );
                }
                Step::Condition { subject: Subject::Log(_), .. }
                    if spec.on.properties().disks == Disks::Remote =>
                {
                    return Err(line.mistake(
                        "the logs of other hosts arrive only when a node stops; write `n1: $ cat {{ dir }}/node.log`",
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns the kinds of its built-in calls.
    pub fn call_kinds(&self) -> BTreeSet<CallKind> {
        self.calls().filter(|(_, call)| !call.is_own()).map(|(_, call)| call.kind()).collect()
    }

    /// Returns the workload whose checkers fit its calls, if the default one of the system does not.
    pub fn workload(&self, spec: &TestSpec, system: &SystemSpec) -> Option<String> {
        let rules = Rules::of_system(system).unwrap_or_default();
        let kinds = self.call_kinds();
        let default = setup::default_workload(spec, system, &rules);

        if let Some((_, call)) = self.calls().find(|(_, call)| call.is_own()) {
            let name = &call.as_own()?.name;
            let mut custom = rules.workloads.iter();
            return custom
                .find(|(_, workload)| workload.names().contains(name))
                .map(|(name, _)| name.clone());
        }
        // Commands and conditions have their own expectations.
        if kinds.is_empty() && !self.has_load && self.lines.iter().any(|line| line.step.is_tried()) {
            return Some(workloads::own::NONE.to_owned());
        }
        if self.calls().any(|(_, call)| appends_in_transaction(call)) {
            return Some("append".to_owned());
        }
        // The records of the nodes show more than reads do, and the reads are then checked as well.
        if default != "commit" && kinds == BTreeSet::from([CallKind::Txn]) && shows_records(system) {
            return Some("commit".to_owned());
        }
        // The checker of `append` knows no registers.
        if kinds.is_empty() || default != "append" && has_calls(&default, &kinds) {
            return None;
        }
        let fitting: Vec<&str> = WORKLOADS.into_iter().filter(|name| has_calls(name, &kinds)).collect();
        let documented = fitting.iter().find(|name| has_guarantee(system, name));
        documented.or(fitting.first()).map(|name| (*name).to_owned())
    }

    /// Checks that the checkers of a workload understand each call.
    pub fn check_calls(&self, workload: &Workload, system: &SystemSpec) -> Result<(), Mistake> {
        let rules = Rules::of_system(system).unwrap_or_default();
        let custom = rules.workload(workload.name).map(|(_, custom)| custom.names()).unwrap_or_default();
        for (line, call) in self.calls() {
            let (name, hint) = match CallName::of(call) {
                CallName::Basic(kind) if custom.is_empty() && workload.calls.contains(&kind) => continue,
                CallName::Basic(kind) => (kind.to_string(), String::new()),
                CallName::Own(name) if custom.contains(&name) => continue,
                CallName::Own(name) => {
                    (name.clone(), suggest::hint(&name, custom.iter().map(String::as_str)))
                }
            };
            return Err(line.mistake(format!("the workload {} has no operation {name:?}{hint}; all calls must be those of one workload, which --workload chooses", workload.name)));
        }
        Ok(())
    }

    /// Checks the names, times and faults of each step. Returns a plan with an example of each fault, which
    /// tells the target what the run needs.
    pub fn sample_plan(&self, system: &SystemSpec, nodes: u16) -> Result<Plan, Mistake> {
        self.sample_plan_with_zones(system, nodes, &[])
    }

    /// Like [`Scenario::sample_plan`], for a test whose `zones` are names from the start.
    pub fn sample_plan_with_zones(
        &self,
        system: &SystemSpec,
        nodes: u16,
        zones: &[String],
    ) -> Result<Plan, Mistake> {
        let mut checker = StepChecker::new(self, system, nodes, zones);
        for line in self.lines.iter().filter(|line| !line.is_repeated) {
            checker.check(line).map_err(|why| line.mistake(why))?;
        }
        Ok(checker.plan)
    }
}

impl Line {
    fn mistake(&self, why: impl std::fmt::Display) -> Mistake {
        Mistake::new(self.number, why)
    }
}

fn has_calls(workload: &str, kinds: &BTreeSet<CallKind>) -> bool {
    workloads::lookup(workload).is_ok_and(|workload| kinds.iter().all(|kind| workload.calls.contains(kind)))
}

pub(super) fn has_guarantee(system: &SystemSpec, workload: &str) -> bool {
    workloads::lookup(workload).is_ok_and(|workload| setup::documented_level(system, workload).is_ok())
}

/// Returns whether a system documents a guarantee that is checked in the records of its nodes.
pub(super) fn shows_records(system: &SystemSpec) -> bool {
    let Ok(commit) = workloads::lookup("commit") else { return false };
    setup::documented_level(system, commit)
        .is_ok_and(|level| guarantees::calls_at(commit, level).contains(&CallKind::Ledger))
}

fn appends_in_transaction(call: &Call) -> bool {
    matches!(call, Call::Txn { mops } if mops.iter().any(|mop| matches!(mop, Mop::Append { .. })))
}

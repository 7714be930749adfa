//! Checks a scenario against the system of a test, and derives what the test needs for it.

use super::faults::{fault_step, with_nodes_and_times};
use super::{ALL, Length, Line, Mistake, Nodes, Pick, Scenario, Step, Target, Wait};
use crate::spec::faults::{has_elected_leaders, registry};
use crate::spec::rules::Rules;
use crate::spec::{TestSpec, guarantees, setup};
use history::{Call, CallKind, CallName, Mop, NodeId, Rng, suggest};
use nemesis::{Plan, Registry};
use std::collections::BTreeSet;
use std::time::Duration;
use systems::SystemSpec;
use workloads::Workload;

/// The workloads from which one is chosen if the default one lacks a call of the scenario.
const WORKLOADS: [&str; 10] =
    ["register", "atomic", "set", "set-full", "set-remove", "list", "counter", "queue", "rw", "commit"];

impl Scenario {
    /// Returns each call with its line.
    fn calls(&self) -> impl Iterator<Item = (&Line, &Call)> {
        self.lines.iter().filter_map(|line| match &line.step {
            Step::Call { call, .. } => Some((line, call.shape())),
            _ => None,
        })
    }

    /// Returns how many calls can be open at one node at most: those in the background, and one more.
    pub fn open_calls(&self) -> u32 {
        let mut open = 1;
        for line in self.lines.iter().filter(|line| line.in_background) {
            if let Step::Call { times, .. } = &line.step {
                open += times;
            }
        }
        open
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
                _ if self.has_load => return Err(line.mistake("with `load`, the workload makes all calls")),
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
        let mut checker = StepChecker {
            system,
            registry: registry(system),
            nodes,
            has_load: self.has_load,
            names: zones.iter().map(String::as_str).collect(),
            has_fault: false,
            has_failover: false,
            plan: Plan::default(),
        };
        for line in &self.lines {
            checker.check(line).map_err(|why| line.mistake(why))?;
        }
        Ok(checker.plan)
    }
}

impl Line {
    fn mistake(&self, why: impl Into<String>) -> Mistake {
        Mistake { line: self.number, why: why.into() }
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

/// Goes through the steps of a scenario in order.
struct StepChecker<'c> {
    system: &'c SystemSpec,
    registry: Registry,
    nodes: u16,
    has_load: bool,
    /// The names that were given so far.
    names: BTreeSet<&'c str>,
    has_fault: bool,
    /// Whether a step so far measures a failover.
    has_failover: bool,
    plan: Plan,
}

impl<'c> StepChecker<'c> {
    fn check(&mut self, line: &'c Line) -> Result<(), String> {
        if let Some(limit) = line.limit {
            self.check_length(limit)?;
        }
        match &line.step {
            Step::Name { name, pick, of, except } => {
                self.check_nodes(of)?;
                self.check_nodes(except)?;
                if *pick == Pick::Leader {
                    self.check_leader()?;
                }
                if self.is_of_system(name) {
                    return Err(format!("{name} is a node or a role of the system; choose another name"));
                }
                self.names.insert(name);
            }
            Step::Call { to: Target::Leader { of, except }, .. } => {
                self.check_nodes(of)?;
                self.check_nodes(except)?;
                self.check_leader()?;
            }
            Step::Call { to: Target::Nodes(nodes), .. } | Step::Start(nodes) | Step::Resume(nodes) => {
                self.check_nodes(nodes)?
            }
            Step::Fault(fault) => self.add_fault(fault)?,
            Step::Connect(groups) => {
                for group in groups {
                    self.check_nodes(group)?;
                }
                self.add_fault("partition:isolate:n1")?;
            }
            Step::Wait(Wait::Time { longest, .. }) => self.check_length(*longest)?,
            Step::Wait(Wait::Log { .. }) if matches!(self.system, SystemSpec::Protocol(_)) => {
                return Err("only a system with a definition has logs to wait for".to_owned());
            }
            Step::Wait(Wait::Log { nodes, .. }) => self.check_nodes(nodes)?,
            step if step.awaits_load() && !self.has_load => {
                return Err(format!("`{}` needs the line `load` before all steps", line.text));
            }
            Step::RepairAll | Step::Wait(_) => {}
        }

        self.has_failover |= self.has_fault && line.step.awaits_new_leader();
        self.has_fault |= line.step.is_fault();
        Ok(())
    }

    fn is_of_system(&self, word: &str) -> bool {
        word.parse::<NodeId>().is_ok() || self.system.application().roles.select(word).is_some()
    }

    fn check_nodes(&self, words: &Nodes) -> Result<(), String> {
        for word in words {
            if word.parse::<NodeId>().is_ok_and(|node| node.0 == 0 || node.0 > self.nodes) {
                return Err(format!("{word} is not in a cluster of {} nodes", self.nodes));
            }
            if word != ALL && !self.names.contains(word.as_str()) && !self.is_of_system(word) {
                let hint = suggest::hint(
                    word,
                    self.names.iter().copied().chain(["leader", "one"]).filter(|known| known != word),
                );
                return Err(format!(
                    "no node has the name {word:?}{hint}; give a name first, as in `old = leader` or `other = one except old`"
                ));
            }
        }
        Ok(())
    }

    fn check_leader(&self) -> Result<(), String> {
        if has_elected_leaders(self.system) {
            return Ok(());
        }
        Err(format!(
            "{} reports no elected leader; name a node such as n1, or add the probe `leader` to [cluster] in its definition",
            self.system.name()
        ))
    }

    fn check_length(&self, length: Length) -> Result<(), String> {
        if matches!(length, Length::Failovers(_)) && !self.has_failover {
            return Err("no failover is measured yet; that takes a fault, and then a step such as `new = leader except old`".to_owned());
        }
        Ok(())
    }

    fn add_fault(&mut self, fault: &str) -> Result<(), String> {
        // A custom fault may be called `failover` too.
        if with_nodes_and_times(fault, Duration::ZERO, |_| None) != fault {
            self.check_length(Length::Failovers(1.0))?;
        }

        // Each name stands for another node, because the two sides of a partition must differ.
        let mut seen: Vec<String> = Vec::new();
        let example = with_nodes_and_times(fault, Duration::from_secs(1), |word| {
            self.names.get(word)?;
            if !seen.iter().any(|name| name == word) {
                seen.push(word.to_owned());
            }
            let index = seen.iter().position(|name| name == word)?;
            Some(vec![NodeId(self.nodes - index as u16 % self.nodes)])
        });

        let step = fault_step(&example, &self.registry, self.nodes, Rng::new(0))
            .map_err(|why| self.with_names(why))?;
        if !step.action.is_repair() {
            self.plan.0.push(step);
        }
        Ok(())
    }

    /// Adds the names that a fault can use to its error.
    fn with_names(&self, why: String) -> String {
        let names: Vec<&str> = self.names.iter().copied().collect();
        if names.is_empty() { why } else { format!("{why}; the names so far: {}", names.join(", ")) }
    }
}

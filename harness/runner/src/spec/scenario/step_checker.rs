//! Checks each step of a scenario against a system, before anything starts.

use super::faults::{fault_step, with_nodes_and_times};
use super::{
    ALL, CommandKind, CommandTemplate, Destination, Driver, Each, Expected, Length, Line, Nodes, Pick,
    QUORUM, Scenario, Step, StepWait, Subject, Target, Wait,
};
use crate::spec::faults::{has_elected_leaders, registry};
use cluster::{AdminRequest, Manner, Session, StartChange};
use history::{Fault, NodeId, Rng, Time, suggest};
use nemesis::{Plan, Registry};
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use systems::{Definition, SystemSpec, Variables};

/// The name of the value that counts how often a line was taken.
pub const COUNTER: &str = "i";
/// The most commands that one line starts at once on each node.
const MAX_IN_BACKGROUND: u32 = 250;

/// Returns the result of `attempt` for the first node for which it has one, or else the last error.
fn first_success<T>(
    nodes: &[Variables],
    attempt: impl Fn(&Variables) -> Result<T, String>,
) -> Result<T, String> {
    let mut result = Err("only a system with a definition has variables".to_owned());
    for node in nodes {
        result = attempt(node);
        if result.is_ok() {
            break;
        }
    }
    result
}

/// Goes through the steps of a scenario in order.
pub struct StepChecker<'c> {
    system: &'c SystemSpec,
    registry: Registry,
    nodes: u16,
    /// Whether the load runs.
    has_load: bool,
    /// The names that were given to nodes so far.
    names: BTreeSet<&'c str>,
    /// The names of results, each with its session if it has one.
    results: BTreeMap<&'c str, Option<OpenSession>>,
    /// The values of the variables for each node of an imaginary cluster.
    variables: Vec<Variables>,
    /// The names of nodes that have joined (`true`) or left.
    changed: BTreeMap<&'c str, bool>,
    has_fault: bool,
    /// Whether a step so far measures a failover.
    has_failover: bool,
    /// An example of each fault.
    pub plan: Plan,
}

/// The session of a statement in the background.
#[derive(Clone, Copy)]
struct OpenSession {
    driver: Option<Driver>,
}

impl<'c> StepChecker<'c> {
    /// `zones` are names from the start.
    pub fn new(
        scenario: &Scenario,
        system: &'c SystemSpec,
        nodes: u16,
        zones: &'c [String],
    ) -> StepChecker<'c> {
        let variables = match system {
            SystemSpec::Defined(definition) => definition.imaginary_variables_of(nodes),
            SystemSpec::Protocol(_) => Vec::new(),
        };
        StepChecker {
            system,
            registry: registry(system),
            nodes,
            has_load: scenario.begins_with_load,
            names: zones.iter().map(String::as_str).collect(),
            results: BTreeMap::new(),
            variables,
            changed: BTreeMap::new(),
            has_fault: false,
            has_failover: false,
            plan: Plan::default(),
        }
    }

    pub fn check(&mut self, line: &'c Line) -> Result<(), String> {
        for length in line.limit.into_iter().chain(line.lasting) {
            self.check_length(length)?;
        }
        if let Some(expectation) = line.expectation() {
            expectation.check_values(&mut |expression| self.sample_value(expression, &self.variables))?;
            if let Expected::Nodes(nodes) | Expected::SomeNodes(nodes) = &expectation.expected {
                self.check_nodes(nodes)?;
            }
        }
        match &line.step {
            Step::Name { name, pick, of, except } => {
                self.check_nodes(of)?;
                self.check_nodes(except)?;
                if *pick == Pick::Leader {
                    self.check_leader()?;
                }
                self.check_free(name)?;
                self.results.remove(name.as_str());
                self.names.insert(name);
            }
            Step::Call { to, .. } => {
                self.check_target(to)?;
                self.add_result(line, None)?;
            }
            Step::Command { to, command, times, .. } => {
                if line.in_background && *times > MAX_IN_BACKGROUND {
                    return Err(format!("at most {MAX_IN_BACKGROUND} commands can begin at once"));
                }
                self.check_target(to)?;
                let session = self.check_command(line, to, command)?;
                self.add_result(line, session)?;
            }
            Step::Condition { expectation, .. }
                if expectation.expected == Expected::Current
                    && line.meaning.is_empty()
                    && !self.reports_progress() =>
            {
                return Err("`current` needs the field `applied` or `commit` in [status]".to_owned());
            }
            Step::Condition { subject, .. } => self.check_subject(subject)?,
            Step::Load(_) if self.is_of_system("load") => {
                return Err(
                    "`load` means the calls of the workload here; name the nodes of that role as n1, n2, …"
                        .to_owned(),
                );
            }
            Step::Load(runs) if *runs == self.has_load => {
                return Err(if *runs { "the load runs already" } else { "the load does not run" }.to_owned());
            }
            Step::Load(runs) => self.has_load = *runs,
            Step::ChangeStart(nodes, change) => self.check_change(nodes, change)?,
            Step::Manner(nodes, manner) => {
                self.check_manner(*manner)?;
                self.check_nodes(nodes)?;
            }
            Step::Members { nodes, joins, .. } => self.add_change(nodes, *joins)?,
            Step::BeginRound(Each::Quorum) => drop(self.names.insert(QUORUM)),
            Step::Wait(Wait::Steps(StepWait { of, name, .. })) => {
                self.check_nodes(of)?;
                if let Some(name) = name {
                    self.check_free(name)?;
                    self.names.insert(name);
                }
            }
            Step::Start(nodes) | Step::Resume(nodes) => self.check_nodes(nodes)?,
            Step::Fault(fault) => self.add_fault(fault)?,
            Step::Connect(groups) => self.add_partition(groups)?,
            Step::Wait(Wait::Time { longest, .. }) => self.check_length(*longest)?,
            Step::Wait(Wait::Log { nodes, .. }) => self.check_logs(nodes)?,
            step if step.awaits_load() && !self.has_load => {
                return Err(format!(
                    "`{}` needs the line `load` before all steps, or `start load`",
                    line.text
                ));
            }
            Step::RepairAll | Step::Wait(_) | Step::End(_) | Step::BeginRound(_) | Step::EndRound => {}
        }

        self.has_failover |= self.has_fault && line.step.awaits_new_leader();
        self.has_fault |= line.step.is_fault();
        Ok(())
    }

    fn add_change(&mut self, nodes: &'c Nodes, joins: bool) -> Result<(), String> {
        self.changed.extend(nodes.iter().map(|name| (name.as_str(), joins)));
        if !self.has_members() {
            let system = self.system.name();
            return Err(format!("{system} has no [members], which says how nodes join and leave"));
        }
        self.check_nodes(nodes)?;
        let change = Fault::Members { join: Vec::new(), leave: Vec::new() };
        self.plan.0.push(nemesis::Step::exact(Time::ZERO, change));
        Ok(())
    }

    fn add_partition(&mut self, groups: &[Nodes]) -> Result<(), String> {
        for group in groups {
            self.check_nodes(group)?;
        }
        // A majority of two members is all of them, so nothing is cut.
        let growth: i32 = self.changed.values().map(|joins| if *joins { 1 } else { -1 }).sum();
        if *groups != [[QUORUM]] || i32::from(self.nodes) + growth > 2 {
            let cut = fault_step("partition:isolate:n1", &self.registry, self.nodes.max(2), Rng::new(0))?;
            self.plan.0.push(cut);
        }
        Ok(())
    }

    fn reports_progress(&self) -> bool {
        match self.system {
            SystemSpec::Defined(definition) => definition.reports_progress(),
            SystemSpec::Protocol(_) => has_elected_leaders(self.system),
        }
    }

    fn has_members(&self) -> bool {
        match self.system {
            SystemSpec::Defined(definition) => definition.members.is_some(),
            SystemSpec::Protocol(info) => info.tolerates.contains(&"members"),
        }
    }

    fn check_manner(&self, manner: Manner) -> Result<(), String> {
        match manner {
            Manner::MayExit => self.definition("`may exit`").map(drop),
            Manner::JoinsAsLearner => self.check_operation(AdminRequest::AddLearner(NodeId(1))),
            Manner::RunsOn => Ok(()),
        }
    }

    fn check_operation(&self, request: AdminRequest) -> Result<(), String> {
        let system = self.system.name();
        let key = request.name();
        match self.system {
            SystemSpec::Protocol(info) if info.name == "raft" => Ok(()),
            SystemSpec::Protocol(_) => Err(format!("{system} has no operation `{key}`")),
            SystemSpec::Defined(definition) if definition.can_administer(request) => Ok(()),
            SystemSpec::Defined(definition) if definition.speaks_maelstrom() => {
                Err(format!("the setting `requests` of {system} has no \"{key}\""))
            }
            SystemSpec::Defined(definition) if definition.lifecycle.action(request).is_some() => {
                Err(format!("{system} takes snapshots only by itself, so make enough writes instead"))
            }
            SystemSpec::Defined(_) => Err(format!("{system} has no `{key}` in [lifecycle]")),
        }
    }

    fn check_free(&self, name: &str) -> Result<(), String> {
        if self.is_of_system(name) {
            return Err(format!("{name} is a node or a role of the system; choose another name"));
        }
        Ok(())
    }

    fn add_result(&mut self, line: &'c Line, session: Option<OpenSession>) -> Result<(), String> {
        let Some(name) = &line.result else { return Ok(()) };
        self.check_free(name)?;
        if line.in_background && line.step.times() > 1 {
            return Err("a name stands for one command, so leave out `times`".to_owned());
        }
        self.names.remove(name.as_str());
        self.results.insert(name, session);
        Ok(())
    }

    fn check_target(&self, to: &Target) -> Result<(), String> {
        match to {
            Target::Leader { of, except } => {
                self.check_nodes(of)?;
                self.check_nodes(except)?;
                self.check_leader()
            }
            Target::Nodes(nodes) => self.check_nodes(nodes),
            Target::Clients | Target::Session(_) => Ok(()),
        }
    }

    /// Returns the definition of the system, which `what` needs.
    fn definition(&self, what: &str) -> Result<&'c Definition, String> {
        match self.system {
            SystemSpec::Defined(definition) if !definition.speaks_maelstrom() => Ok(definition),
            _ => Err(format!("{what} needs a server with a definition, which {} is not", self.system.name())),
        }
    }

    /// Checks a command, and returns the session that its name stands for, if it has one.
    fn check_command(
        &self,
        line: &Line,
        to: &Target,
        command: &CommandTemplate,
    ) -> Result<Option<OpenSession>, String> {
        if let Some(request) = command.operation(None) {
            if let CommandKind::HandOver(next) = &command.kind {
                self.check_nodes(&vec![next.clone()])?;
                self.check_leader()?;
            }
            return self.check_operation(request).map(|()| None);
        }
        let definition = self.definition("a command")?;
        let of_clients = Driver::of(self.system);
        let session = match (to, &command.kind) {
            (Target::Session(name), kind) => match (self.results.get(name.as_str()), kind) {
                (Some(Some(session)), CommandKind::Statement { driver: None, .. }) => Some(*session),
                _ => {
                    return Err(format!(
                        "{name} is the name of a result. Only statements can go to a name, and only to one that \
                         has opened a session, as in `tx = n1: BEGIN &`"
                    ));
                }
            },
            (_, CommandKind::Statement { driver, .. }) if line.in_background => {
                Some(OpenSession { driver: driver.or(of_clients) })
            }
            _ => None,
        };

        // A name may stand for any node, so the command needs to suit only one.
        let mut candidates = self.variables.clone();
        if let Target::Nodes(words) = to
            && !words.iter().any(|word| word == ALL || self.names.contains(word.as_str()))
        {
            let nodes: Vec<NodeId> = words.iter().flat_map(|word| self.nodes_of_system(word)).collect();
            candidates.retain(|variables| nodes.contains(&NodeId(variables.node.id)));
        }
        let destination = Destination {
            node: if *to == Target::Clients { None } else { Some(NodeId(1)) },
            subject: None,
            driver: session.map_or(of_clients, |session| session.driver),
            session: Session::default(),
        };
        command.fill(destination, &mut |expression| self.sample_value(expression, &candidates))?;
        if !matches!(command.kind, CommandKind::Line(_)) && !matches!(to, Target::Session(_)) {
            first_success(&candidates, |node| definition.address_of(node, command.port.as_deref()))?;
        }
        Ok(session)
    }

    /// Returns an example of a value in a command for one of these nodes.
    fn sample_value(&self, expression: &str, nodes: &[Variables]) -> Result<Json, String> {
        let (name, path) = expression.split_once('.').unwrap_or((expression, ""));
        if self.results.contains_key(name) || expression == COUNTER {
            return Ok(1.into());
        }
        let is_of_node = self.names.contains(name) || self.is_of_system(name) && !path.is_empty();
        let (nodes, variable) = match path {
            _ if !is_of_node => (nodes, expression),
            "" => return Ok(name.into()),
            _ => (&self.variables[..], path),
        };
        let rendered = first_success(nodes, |node| node.render(&format!("{{{{ {variable} }}}}")));
        rendered.map(Json::from).map_err(|why| {
            let names = self.results.keys().chain(&self.names).copied();
            format!("{{{{ {expression} }}}} has no value{}: {why}", suggest::hint(name, names))
        })
    }

    fn check_subject(&self, subject: &Subject) -> Result<(), String> {
        match subject {
            Subject::Leader { of, except } => {
                self.check_target(&Target::Leader { of: of.clone(), except: except.clone() })
            }
            Subject::Members => match self.system {
                SystemSpec::Defined(definition) if definition.members.is_none() => {
                    Err("`members` needs the section [members]; or else run the command that lists them"
                        .to_owned())
                }
                _ => Ok(()),
            },
            Subject::Log(nodes) => self.check_logs(nodes),
            Subject::Nodes(nodes) => self.check_nodes(nodes),
            Subject::Result(_) => Ok(()),
        }
    }

    fn check_logs(&self, nodes: &Nodes) -> Result<(), String> {
        if matches!(self.system, SystemSpec::Protocol(_)) {
            return Err("only a system with a definition has logs to look at".to_owned());
        }
        self.check_nodes(nodes)
    }

    fn check_change(&self, nodes: &Nodes, change: &StartChange) -> Result<(), String> {
        self.check_nodes(nodes)?;
        let what = if change.wipes { "`wipe`" } else { "`with`" };
        let definition = self.definition(what)?;
        if definition.has_containers() || change.wipes && definition.uses_systemd() {
            return Err(format!("{what} needs nodes that Tribunal starts itself, by `start` in [[process]]"));
        }
        definition.changed_settings(change).map(drop)
    }

    fn nodes_of_system(&self, word: &str) -> Vec<NodeId> {
        let numbered = word.parse::<NodeId>().into_iter().collect();
        self.system.application().roles.select(word).unwrap_or(numbered)
    }

    fn is_of_system(&self, word: &str) -> bool {
        !self.nodes_of_system(word).is_empty()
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
        let remedy = match self.system {
            SystemSpec::Defined(definition) if definition.speaks_maelstrom() => {
                "let it answer `status`, and add --set 'requests=[\"status\"]' (docs/reference/maelstrom.md)"
            }
            _ => "add the probe `leader` to [cluster] in its definition",
        };
        Err(format!("{} reports no elected leader; name a node such as n1, or {remedy}", self.system.name()))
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

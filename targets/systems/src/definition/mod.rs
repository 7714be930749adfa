//! The definition of a system, parsed once: how to run its nodes, how clients reach them, and what it
//! guarantees. `docs/reference/definitions.md` describes the format.
//!
//! A new key is a field of [`Definition`] or of one of its sections, and its check in `validate.rs`.

mod conditions;
pub mod life_cycle;
mod node_program;
mod parse;
pub(crate) mod scenario;
pub(crate) mod sections;
#[cfg(test)]
mod tests;
mod validate;

use crate::application::Application;
use crate::own_faults::{OwnFault, Trigger};
use crate::ranges::SettingRange;
use crate::status::Probes;
use crate::typed;
use cluster::AdminRequest;
use history::NodeId;
use life_cycle::Action;
use sections::{
    CheckSection, ClientDefinition, ClusterDefinition, Files, Guarantees, MembersDefinition, Process,
    WorkloadSection,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use toml::Spanned;

/// Everything that the definition of a system says. A run carries it, and never reads the text again.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Definition {
    /// The system's name in run directories and reports.
    #[serde(default)]
    pub name: String,
    /// A description of the system in one line.
    #[serde(default)]
    pub about: String,
    /// The number of nodes in a test, unless the command line sets another one.
    #[serde(default = "three", deserialize_with = "typed::number")]
    pub nodes: u16,
    /// The container image with the system's programs, unless `--image` names another one; `None` if there is
    /// no default.
    pub image: Option<String>,
    /// The settings of the system, by name, with their default values. The texts of the definition use them
    /// as variables, and the command line can change them.
    #[serde(default)]
    pub settings: BTreeMap<String, serde_json::Value>,
    /// The processes of each node, in the order in which they are started.
    #[serde(default, rename = "process")]
    pub processes: Vec<Process>,
    /// How to recognise the leader, and how long nodes take to start.
    #[serde(default)]
    pub cluster: ClusterDefinition,
    /// How nodes join and leave the running cluster; `None` if the members are fixed.
    pub members: Option<MembersDefinition>,
    /// The operations of its life cycle.
    #[serde(default)]
    pub lifecycle: life_cycle::LifeCycle,
    /// How the numbers of a node are read; `None` if they are not.
    pub status: Option<crate::status::StatusDefinition>,
    /// How clients communicate with the system.
    #[serde(default)]
    pub client: ClientDefinition,
    /// The consistency that the system's documentation guarantees, and under which faults.
    #[serde(default)]
    pub guarantees: Guarantees,
    /// The number of nodes of each role, unless a setting changes it.
    #[serde(default)]
    pub(crate) roles: BTreeMap<String, Spanned<typed::Whole<u16>>>,
    /// The Compose files whose services are the roles.
    pub(crate) compose: Option<Files>,
    /// The services of the Compose files that run, with their dependencies; empty for all.
    #[serde(default)]
    pub(crate) services: Vec<String>,
    /// The Kubernetes manifests whose workloads are the roles; an empty list if they are deployed already.
    pub(crate) manifests: Option<Files>,
    /// The custom workloads, by name.
    #[serde(default)]
    pub(crate) workloads: BTreeMap<String, WorkloadSection>,
    /// The custom checks.
    #[serde(default, rename = "check")]
    pub checks: Vec<CheckSection>,
    /// The custom faults.
    #[serde(default, rename = "fault")]
    pub(crate) faults: Vec<OwnFault>,
    /// The log lines for which faults can wait, by name.
    #[serde(default)]
    pub(crate) triggers: BTreeMap<String, Trigger>,
    /// The values of settings from which `--swarm` draws.
    #[serde(default)]
    pub(crate) swarm: BTreeMap<String, SettingRange>,
    /// The promises that a sweep tests one by one.
    #[serde(default, rename = "scenario")]
    pub scenarios: Vec<scenario::Scenario>,

    /// The directory of the definition's file, in which commands are run; `None` for definitions that are
    /// part of the program.
    #[serde(skip)]
    pub home: Option<PathBuf>,
    /// The text of the definition, as it was written.
    #[serde(skip)]
    pub source: String,
    /// The keys and sections at the top level that the text has. The others have their defaults.
    #[serde(skip)]
    pub(crate) written: BTreeSet<String>,
    /// The settings that its templates use as conditions.
    #[serde(skip)]
    pub(crate) tested_settings: BTreeSet<String>,
    /// What follows from the other fields for each node.
    #[serde(skip)]
    pub(crate) application: Application,
}

/// The default of `nodes`.
fn three() -> u16 {
    3
}

impl Definition {
    /// Returns the roles of the nodes, which of them clients use, and the operations and faults of the user.
    pub fn application(&self) -> &Application {
        &self.application
    }

    /// Returns whether the text has a section `[guarantees]`. If not, the tolerated faults are only a
    /// default.
    pub fn has_guarantees(&self) -> bool {
        self.written.contains("guarantees")
    }

    /// Returns whether its roles are services of a Compose file or workloads of Kubernetes, whose processes
    /// it does not describe.
    pub fn has_containers(&self) -> bool {
        self.compose.is_some() || self.manifests.is_some()
    }

    /// Returns the directories that nodes in the simulator share with this machine, apart from the directory
    /// of the definition.
    pub fn shared_directories(&self) -> Vec<PathBuf> {
        self.cluster.shared.iter().map(|path| self.home.clone().unwrap_or_default().join(path)).collect()
    }

    /// Returns whether the text has a section `[lifecycle]`.
    pub fn has_life_cycle(&self) -> bool {
        self.written.contains("lifecycle")
    }

    /// Returns whether its nodes tell which of them leads.
    pub fn reports_leader(&self) -> bool {
        self.cluster.leader.is_some()
            || self.status.as_ref().is_some_and(|status| status.has_leader())
            || self.takes_request("status")
    }

    /// Returns whether its nodes tell how far they are in the log.
    pub fn reports_progress(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.has_progress()) || self.takes_request("status")
    }

    /// Returns whether a node can be sent this request.
    pub fn can_administer(&self, request: AdminRequest) -> bool {
        match self.lifecycle.action(request) {
            Some(action) => !matches!(action, Action::Writes { .. }),
            None => {
                self.takes_request(request.name()) || self.has_members_driver() && request.subject().is_some()
            }
        }
    }

    pub(crate) fn has_members_driver(&self) -> bool {
        self.members.as_ref().is_some_and(|members| members.driver.is_some())
    }

    /// Returns the probes for the role and the numbers of the nodes that may lead.
    pub(crate) fn probes(&self) -> Probes {
        Probes { leader: self.cluster.leader.clone(), status: self.status.clone() }
    }

    /// Returns the processes that a node runs.
    pub fn processes_of(&self, node: NodeId) -> Vec<Process> {
        let role = self.application.roles.of(node);
        self.processes.iter().filter(|process| process.runs_in(role)).cloned().collect()
    }

    /// Returns the number of the line in which a value is written.
    pub fn line_of<T>(&self, value: &Spanned<T>) -> usize {
        self.source[..value.span().start].matches('\n').count() + 1
    }

    /// Returns the sections `[workloads.NAME]` as the type that generates their operations, which this crate
    /// does not know. With `are_of_api` it returns only the workloads that test an arbitrary API and have no
    /// `operations`; without, only the other workloads.
    ///
    /// # Errors
    /// If a section does not fit that type. The error has the line and the reason.
    pub fn workloads<W: DeserializeOwned>(&self, are_of_api: bool) -> Result<BTreeMap<String, W>, String> {
        let mut workloads = BTreeMap::new();
        for (name, section) in &self.workloads {
            if section.is_api() != are_of_api {
                continue;
            }
            let workload = serde_json::to_value(section).and_then(serde_json::from_value);
            let workload = workload
                .map_err(|error| self.workload_error::<W>(name).unwrap_or_else(|| error.to_string()))?;
            workloads.insert(name.clone(), workload);
        }
        Ok(workloads)
    }

    /// Reads a workload from the text again, and returns its error with the line. Parsed values have no
    /// positions.
    fn workload_error<W: DeserializeOwned>(&self, name: &str) -> Option<String> {
        let table = toml::de::DeTable::parse(&self.source).ok()?;
        let section = table.get_ref().get("workloads")?.get_ref().get(name)?;
        let mut error = W::deserialize(toml::de::ValueDeserializer::from(section.clone())).err()?;
        error.set_input(Some(&self.source));
        Some(error.to_string())
    }

    /// Returns the ports of all processes, by name.
    pub fn ports(&self) -> BTreeMap<String, u16> {
        self.processes.iter().flat_map(|process| process.ports.clone()).collect()
    }

    /// Returns whether systemd runs at least one process of each node.
    pub fn uses_systemd(&self) -> bool {
        self.processes.iter().any(|process| process.unit.is_some())
    }

    /// Returns the commands of all processes, probes, client programs and checks, each as a program and its
    /// arguments. They show which programs a virtual machine needs. A shell script among the files of a
    /// process counts as the command `sh` with the text of the script. Every text may contain variables.
    pub fn commands(&self) -> Vec<Vec<String>> {
        let probes = self.processes.iter().filter_map(|process| process.ready.as_ref());
        let probes = probes.filter_map(|probe| probe.command.clone()).chain(self.probes().commands());
        let of_life_cycle = self.lifecycle.actions().filter_map(|(_, action)| match action {
            Action::Command(words) => Some(words.clone()),
            _ => None,
        });
        let of_processes = self.processes.iter().flat_map(|process| {
            let scripts = process.files.iter().filter(|(name, _)| name.ends_with(".sh"));
            let scripts = scripts.map(|(_, text)| vec!["sh".to_owned(), text.clone()]);
            [&process.setup, &process.start, &process.restart].map(Vec::clone).into_iter().chain(scripts)
        });
        let of_members =
            self.members.iter().flat_map(|members| [&members.list, &members.add, &members.remove]).cloned();
        let checks = self.checks.iter().filter(|check| self.is_in(&check.scenarios));
        let of_checks = checks.flat_map(|check| [&check.command, &check.suite, &check.replicas]).flatten();
        let of_user =
            of_checks.chain([&self.application.init]).chain(self.application.own.commands()).cloned();

        let all = of_processes
            .chain(probes)
            .chain(of_members)
            .chain(of_life_cycle)
            .chain(self.client.command.clone());
        all.chain(of_user).filter(|command| !command.is_empty()).collect()
    }
}

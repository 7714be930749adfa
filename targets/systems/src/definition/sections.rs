//! The sections of a definition.

use crate::application::Balance;
use crate::probe::Probe;
use crate::typed;
use crate::variables::Variables;
use linux::disk::DiskModel;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use toml::Spanned;

/// One process of a node, as the section `[[process]]` of a definition describes it. Every text may contain
/// variables.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Process {
    /// The name of the process in messages.
    pub name: String,
    /// The program and arguments to run once on each node, before the first start of the process; empty if
    /// there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub setup: Vec<String>,
    /// The command that runs the process. It must stay in the foreground. Empty if `unit` is set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub start: Vec<String>,
    /// The name of the systemd unit that runs the process; `None` if the command `start` runs it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The command for every start after the first; empty if it is the same as `start`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restart: Vec<String>,
    /// The signal for a graceful stop, such as `INT`; `None` for `TERM`.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "typed::signal")]
    pub stop: Option<String>,
    /// The environment variables to set for the process.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// The user that runs the process if this program runs as root; `None` for the same user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The ports on which the process listens, by name. They are the same on all nodes, which have different
    /// IP addresses.
    #[serde(default, deserialize_with = "typed::ports")]
    pub ports: BTreeMap<String, u16>,
    /// Files to write into the node's directory before its first start: their names and texts.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    /// The check that succeeds when the process is ready. By default, each of its ports must accept
    /// connections.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "Probe::read")]
    pub ready: Option<Probe>,
    /// The working directory of its commands; `None` for the directory of the definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) directory: Option<String>,
    /// The role whose nodes run the process; `None` for all nodes.
    #[serde(default, skip_serializing)]
    pub(crate) role: Option<String>,
    /// The roles that must be ready before it starts.
    #[serde(default, skip_serializing)]
    pub(crate) after: Vec<String>,
    /// The shipped definition from which the process is taken.
    #[serde(default, skip_serializing, rename = "use", deserialize_with = "typed::optional_name")]
    pub(crate) shipped: Option<String>,
}

impl Process {
    /// Returns whether it runs on the nodes with this role.
    pub(crate) fn runs_in(&self, role: Option<&str>) -> bool {
        self.role.is_none() || self.role.as_deref() == role
    }

    /// Returns this process with the role, order and origin of another one.
    pub(crate) fn placed_like(self, other: &Process) -> Process {
        Process {
            role: other.role.clone(),
            after: other.after.clone(),
            shipped: other.shipped.clone(),
            ..self
        }
    }
}

/// The section `[cluster]` of a definition: how to recognise the leader, and how long nodes take to start.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterDefinition {
    /// The check that succeeds on a node while it is the leader. Without it, no fault can select the leader.
    #[serde(default, deserialize_with = "Probe::read")]
    pub leader: Option<Probe>,
    /// Whether another node takes over by itself when the leader fails; it does if this is not set.
    pub failover: Option<bool>,
    /// The time limit for the start of a node, in seconds; 30 if not set.
    #[serde(default, deserialize_with = "typed::optional_number")]
    pub start_seconds: Option<u64>,
    /// The command that initialises the cluster; empty if there is none.
    #[serde(default)]
    pub(crate) init: Vec<String>,
    /// The role on which the probe `leader` runs; `None` for the roles that serve clients.
    pub(crate) leader_role: Option<RoleNames>,
    /// What the disks keep in a power cut.
    #[serde(default)]
    pub(crate) disk_model: DiskModel,
    /// The timeouts of the system, as durations.
    #[serde(default)]
    pub(crate) timeouts: Vec<String>,
    /// The directories that nodes in the simulator share with this machine, relative to the definition.
    #[serde(default)]
    pub(crate) shared: Vec<std::path::PathBuf>,
    /// Whether nodes in the simulator run in the `image` of the definition.
    #[serde(default)]
    pub(crate) simulate_image: bool,
}

/// The section `[members]` of a definition: how to read the members of the running cluster, and how to add
/// and remove one. Either a driver does that, or commands of the user.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MembersDefinition {
    /// The system with an interface for administrators that Tribunal knows; `None` if there are commands.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "typed::optional_name")]
    pub driver: Option<MembersDriver>,
    /// The URL at which other members reach the node `node`; only for the driver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_url: Option<String>,
    /// The command that prints the name or the address of each member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub list: Vec<String>,
    /// The command that adds the node `node`; empty if nodes join by themselves when they are started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub add: Vec<String>,
    /// The command that removes the node `node`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
    /// Whether a node must be added before it is started.
    #[serde(default)]
    pub add_before_start: bool,
}

/// A system with an interface for changing its members that Tribunal knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MembersDriver {
    /// etcd, by its API v3.
    Etcd,
}

impl MembersDefinition {
    /// Returns whether a node must be added before it is started.
    pub fn adds_before_start(&self) -> bool {
        self.add_before_start || self.driver == Some(MembersDriver::Etcd)
    }

    /// Checks that the section is complete, and that its templates can be rendered with these variables.
    ///
    /// # Errors
    /// If something is missing, superfluous, or has an unknown variable.
    pub fn check(&self, variables: &Variables) -> Result<(), String> {
        let MembersDefinition { driver, peer_url, list, add, remove, add_before_start } = self;
        let has_commands = !(list.is_empty() && add.is_empty() && remove.is_empty()) || *add_before_start;
        match (driver, peer_url) {
            (Some(_), Some(_)) if !has_commands => {}
            (Some(_), _) => return Err("driver needs `peer_url` and no commands".to_owned()),
            (None, None) if !list.is_empty() && !remove.is_empty() => {}
            (None, _) => {
                return Err("needs the commands `list` and `remove`, or `driver` and `peer_url`".to_owned());
            }
        }

        for (name, command) in [("list", list), ("add", add), ("remove", remove)] {
            if command.first().is_some_and(|program| program.trim().is_empty()) {
                return Err(format!("the program in `{name}` is empty"));
            }
        }
        for text in list {
            variables.render(text)?;
        }
        for text in add.iter().chain(remove).chain(peer_url) {
            variables.render_for(text, Some(&variables.node))?;
        }
        Ok(())
    }
}

/// The section `[client]` of a definition: clients use either a driver of Tribunal or a program of the user.
#[derive(Debug, Clone, Deserialize)]
pub struct ClientDefinition {
    /// The name of the driver, such as `postgres`; `None` if `command` is set.
    #[serde(default, deserialize_with = "typed::optional_name")]
    pub driver: Option<String>,
    /// The command that starts a client program of the user; `None` if `driver` is set.
    pub command: Option<Vec<String>>,
    /// The name of the port that clients connect to.
    #[serde(default = "client", deserialize_with = "typed::text")]
    pub port: String,
    /// The roles to which clients connect; `None` for all roles with the port.
    pub(crate) role: Option<RoleNames>,
    /// The Kubernetes Service through which clients connect; `None` if they connect to the nodes.
    pub(crate) service: Option<String>,
    /// How clients choose a node for an operation.
    #[serde(default, deserialize_with = "typed::variant")]
    pub(crate) balance: Balance,
    /// The options of the driver, by name. Each driver has its own.
    #[serde(flatten)]
    pub options: toml::Table,
}

/// The section `[guarantees]` of a definition: the consistency that the system's documentation guarantees.
#[derive(Debug, Clone, Default, Deserialize)]
pub struct Guarantees {
    /// The faults under which the guarantees hold, with names as for `--nemesis`.
    #[serde(default)]
    pub faults: Vec<String>,
    /// The consistency model to check, for each workload that the system supports: `register` →
    /// `linearizable`.
    #[serde(flatten, deserialize_with = "typed::levels")]
    pub workloads: BTreeMap<String, String>,
}

fn client() -> String {
    "client".to_owned()
}

impl Default for ClientDefinition {
    fn default() -> ClientDefinition {
        ClientDefinition {
            driver: None,
            command: None,
            port: client(),
            role: None,
            service: None,
            balance: Balance::default(),
            options: toml::Table::new(),
        }
    }
}

/// The value of `compose` or `manifests`.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged, expecting = "it must be a file, or a list of files")]
pub(crate) enum Files {
    One(PathBuf),
    Several(Vec<PathBuf>),
}

impl Files {
    pub(crate) fn as_slice(&self) -> &[PathBuf] {
        match self {
            Files::One(file) => std::slice::from_ref(file),
            Files::Several(files) => files,
        }
    }
}

/// The value of a key that names roles.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged, expecting = "it must be a role, or a list of roles")]
pub(crate) enum RoleNames {
    One(String),
    Several(Vec<String>),
}

impl RoleNames {
    /// Returns the roles of a definition that it names. As in a fault, `db` stands for the services db1 and
    /// db2. An unknown name stays, for the error about it.
    pub(crate) fn select(&self, definition: &super::Definition) -> Vec<String> {
        let names = match self {
            RoleNames::One(name) => std::slice::from_ref(name),
            RoleNames::Several(names) => names,
        };
        let mut selected = Vec::new();
        for name in names {
            let alike = definition.roles.keys().filter(|role| cluster::Roles::in_name(role) == name);
            let alike: Vec<String> = alike.cloned().collect();
            if alike.is_empty() || alike.contains(name) {
                selected.push(name.clone());
            } else {
                selected.extend(alike);
            }
        }
        selected
    }
}

/// A section `[workloads.NAME]`. This crate needs only the names of operations and arguments, and keeps the
/// values for [`Definition::workloads`](super::Definition::workloads).
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct WorkloadSection {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operations: Option<BTreeMap<String, BTreeMap<String, serde_json::Value>>>,
    #[serde(flatten)]
    options: BTreeMap<String, serde_json::Value>,
}

impl WorkloadSection {
    /// Returns whether the workload tests an arbitrary API, against a model that is learnt from the system.
    pub fn is_api(&self) -> bool {
        self.operations.is_none()
            && ["openapi", "include", "writes", "reads"].iter().any(|key| self.options.contains_key(*key))
    }
}

/// A section `[[check]]`: a custom check. The harness decides which keys may be combined.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CheckSection {
    /// The rule in one line.
    pub name: Spanned<String>,
    /// The workload to which it applies; `None` for all.
    pub workload: Option<String>,
    /// A command that must print `output`.
    pub command: Option<Vec<String>>,
    /// When `command` runs.
    pub when: Option<When>,
    /// What `command` must print.
    pub output: Option<String>,
    /// How long `command` is repeated after all repairs.
    pub within: Option<toml::Value>,
    /// The time limit of one run of a command.
    pub timeout: Option<toml::Value>,
    /// A command that must succeed again and again.
    pub suite: Option<Vec<String>>,
    /// A command that is a model of the operations.
    pub model: Option<Vec<String>>,
    /// The operations that the model gets.
    pub operations: Option<Vec<String>>,
    /// The operations that the model does not get.
    pub ignore: Option<Vec<String>>,
    /// The argument by whose values operations are independent.
    pub partition_by: Option<String>,
    /// A pattern that no line of a log may match.
    pub log: Option<String>,
    /// A pattern of the lines by which the log of a node shows that it works.
    pub progress: Option<String>,
    /// A command that prints the state of one node, which must be the same on all.
    pub replicas: Option<Vec<String>>,
    /// The scenarios in which it applies; empty for all runs.
    #[serde(default)]
    pub scenarios: Vec<String>,
    /// The role to whose nodes `progress` or `replicas` applies; `None` for all nodes.
    pub role: Option<String>,
    /// Whether the rule is that no assertion of a process fails.
    #[serde(default)]
    pub assertions: bool,
    /// Whether the rule is that the test commands in the containers succeed.
    #[serde(default)]
    pub test_commands: bool,
}

/// When the command of a check runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum When {
    /// During the whole run.
    Always,
    /// After all repairs.
    Eventually,
    /// After the run, without the system.
    History,
}

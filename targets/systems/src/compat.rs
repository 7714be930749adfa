//! The public types [`Definition`] and [`SystemSpec`], and the functions that take them.
//!
//! A new field or variant in these types would break programs that use them, so the crate works with
//! [`Description`] internally. The functions here convert their arguments and delegate. Keys for which
//! [`Definition`] has no field are recovered by parsing its source text again.

use crate::description::sections::{
    ClientDefinition, ClusterDefinition, Guarantees, MembersDefinition, Process,
};
use crate::description::{Description, three};
use crate::drivers::{Driver, RunFacts};
use crate::{Application, DefinedSystem, NodeVariables, ReferenceSystem, Variables, system_spec, typed};
use cluster::{HarnessError, NodeConfig, System};
use history::NodeId;
use protocols::catalog::ProtocolInfo;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The definition of a system under test: a TOML file that says how to run its nodes, how clients use it and
/// what it guarantees.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Definition {
    /// The system's name in run directories and reports.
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
    #[serde(rename = "process")]
    pub processes: Vec<Process>,
    /// How to recognise the leader, and how long nodes take to start.
    #[serde(default)]
    pub cluster: ClusterDefinition,
    /// How nodes join and leave the running cluster; `None` if the members are fixed.
    pub members: Option<MembersDefinition>,
    /// How clients communicate with the system.
    pub client: ClientDefinition,
    /// The consistency that the system's documentation guarantees, and under which faults.
    pub guarantees: Guarantees,
    /// The directory of the definition's file, in which commands are run; `None` for definitions that are
    /// part of the program.
    #[serde(skip)]
    pub home: Option<PathBuf>,
    /// The text of the definition, as it was written.
    #[serde(skip)]
    pub source: String,
}

impl From<Description> for Definition {
    fn from(description: Description) -> Definition {
        let Description {
            name,
            about,
            nodes,
            image,
            settings,
            processes,
            cluster,
            members,
            client,
            guarantees,
            home,
            source,
            ..
        } = description;
        Definition {
            name,
            about,
            nodes,
            image,
            settings,
            processes,
            cluster,
            members,
            client,
            guarantees,
            home,
            source,
        }
    }
}

/// A user may have built or changed a definition, so its fields count. Keys for which it has no field come
/// from its text.
impl From<&Definition> for Description {
    fn from(definition: &Definition) -> Description {
        let Definition {
            name,
            about,
            nodes,
            image,
            settings,
            processes,
            cluster,
            members,
            client,
            guarantees,
            home,
            source,
        } = definition.clone();
        let written = Description::unchecked(&source).unwrap_or_default();

        // A process has the role of the one at its position in the text. Further ones run on all nodes.
        let everywhere = Process::default();
        let places = written.processes.iter().chain(std::iter::repeat(&everywhere));
        let processes =
            processes.into_iter().zip(places).map(|(process, place)| process.placed_like(place)).collect();

        let ClusterDefinition { leader, start_seconds, .. } = cluster;
        let cluster = ClusterDefinition { leader, start_seconds, ..written.cluster.clone() };
        let ClientDefinition { driver, command, port, options, .. } = client;
        let client = ClientDefinition { driver, command, port, options, ..written.client.clone() };

        let mut description = Description {
            name,
            about,
            nodes,
            image,
            settings,
            processes,
            cluster,
            members,
            client,
            guarantees,
            home,
            source,
            ..written
        };
        description.application = Application::of(&description).unwrap_or_default();
        description
    }
}

impl Definition {
    /// Reads a definition from a file. A program stands for one whose nodes speak Maelstrom's protocol.
    ///
    /// # Errors
    /// If the file cannot be read, or is not a valid definition. The error says where the mistake is and what
    /// is expected.
    pub fn read(path: &Path) -> Result<Definition, HarnessError> {
        Description::read(path).map(Definition::from)
    }

    /// Parses the text of a definition. `home` is the directory of its file; `None` if it is part of the
    /// program.
    ///
    /// # Errors
    /// If the text is not a valid definition. The error says where the mistake is and what is expected.
    pub fn parse(text: &str, home: Option<PathBuf>) -> Result<Definition, String> {
        Description::parse(text, home).map(Definition::from)
    }

    /// Returns what the text of the definition says about roles, clients and operations.
    pub fn application(&self) -> Application {
        Description::from(self).application
    }

    /// Returns the ports of all processes, by name.
    pub fn ports(&self) -> BTreeMap<String, u16> {
        Description::from(self).ports()
    }

    /// Returns whether systemd runs at least one process of each node.
    pub fn uses_systemd(&self) -> bool {
        Description::from(self).uses_systemd()
    }

    /// Returns the commands of all processes, probes, client programs and checks, each as a program and its
    /// arguments. They show which programs a virtual machine needs. A shell script among the files of a
    /// process counts as the command `sh` with the text of the script. Every text may contain variables.
    pub fn commands(&self) -> Vec<Vec<String>> {
        Description::from(self).commands()
    }

    /// Returns whether its process speaks Maelstrom's protocol on its standard streams.
    pub fn speaks_maelstrom(&self) -> bool {
        self.client.speaks_maelstrom()
    }
}

/// A system that can be tested, as it was found by its name ([`find`]).
#[derive(Debug, Clone)]
pub enum SystemSpec {
    /// A protocol of the reference node, which is Tribunal's own implementation.
    Protocol(&'static ProtocolInfo),
    /// A system with a definition, a TOML file that says how to start and use it.
    Defined(Arc<Definition>),
}

impl From<&SystemSpec> for system_spec::SystemSpec {
    fn from(system: &SystemSpec) -> Self {
        match system {
            SystemSpec::Protocol(info) => Self::Protocol(info),
            SystemSpec::Defined(definition) => Self::Defined(Arc::new(Description::from(&**definition))),
        }
    }
}

impl From<system_spec::SystemSpec> for SystemSpec {
    fn from(system: system_spec::SystemSpec) -> Self {
        match system {
            system_spec::SystemSpec::Protocol(info) => Self::Protocol(info),
            system_spec::SystemSpec::Defined(description) => {
                Self::Defined(Arc::new(Arc::unwrap_or_clone(description).into()))
            }
        }
    }
}

impl SystemSpec {
    /// Returns the system's name in run directories and reports.
    pub fn name(&self) -> &str {
        match self {
            SystemSpec::Protocol(info) => info.name,
            SystemSpec::Defined(definition) => &definition.name,
        }
    }

    /// Returns what the system's definition says about roles, clients and operations.
    pub fn application(&self) -> Application {
        system_spec::SystemSpec::from(self).application().clone()
    }

    /// Returns the kinds of faults under which the system's guarantees hold, separated by commas as for
    /// `--nemesis`.
    pub fn survives(&self) -> String {
        system_spec::SystemSpec::from(self).survives()
    }

    /// Changes the system's definition. `settings` are values for its templates, and `client` are options of
    /// its `[client]` section; each is written as `KEY=VALUE`.
    ///
    /// # Errors
    /// If an option is not written as `KEY=VALUE`, the system has no setting with this name, or it has no
    /// definition.
    pub fn with_options(self, settings: &[String], client: &[String]) -> Result<SystemSpec, HarnessError> {
        system_spec::SystemSpec::from(&self).with_options(settings, client).map(SystemSpec::from)
    }

    /// Returns whether clients translate even unusual calls correctly, such as a transaction without
    /// operations or the release of a lock that another client holds. Programs of the user may not, and NATS
    /// stores an element as often as it is added.
    pub fn supports_all_edges(&self) -> bool {
        system_spec::SystemSpec::from(self).supports_all_edges()
    }

    /// Returns whether nodes can report which of them is the leader. Those of a definition need a probe for
    /// it.
    pub fn reports_leader(&self) -> bool {
        system_spec::SystemSpec::from(self).reports_leader()
    }

    /// Returns whether a call that a client sends twice is executed only once, as `--retry` requires.
    pub fn detects_retries(&self) -> bool {
        system_spec::SystemSpec::from(self).detects_retries()
    }
}

/// Returns the definitions of systems that are part of the program, such as etcd and PostgreSQL.
///
/// # Panics
/// If one is invalid; a test checks all of them.
pub fn shipped_definitions() -> impl Iterator<Item = Definition> {
    system_spec::shipped_definitions().map(Definition::from)
}

/// Returns the system with this name, in any case, or the one that a file defines
/// ([`names_file`](crate::names_file)).
///
/// # Errors
/// If there is none, or its definition is invalid.
pub fn find(name: &str) -> Result<SystemSpec, HarnessError> {
    system_spec::find(name).map(SystemSpec::from)
}

/// Returns the adapter of the system with this name, by which the harness starts its nodes and connects
/// clients. `program` is the path of this program. A protocol can have a known `bug`, and with `retry` its
/// clients send a call again if no response arrived.
///
/// # Errors
/// If there is no system with this name, or its definition is invalid.
pub fn adapter_by_name(
    name: &str,
    program: &Path,
    bug: Option<&str>,
    retry: bool,
) -> Result<Arc<dyn System>, HarnessError> {
    adapter(&find(name)?, program, bug, (retry, false))
}

/// Returns the adapter of a system, by which the harness starts its nodes and connects clients. `program` is
/// the path of this program. A protocol can have a known `bug`, and with `retry` its clients send a call
/// again if no response arrived. `external` is true if the nodes were started by the user, not by this
/// program.
///
/// # Errors
/// If the definition describes no valid client.
pub fn adapter(
    system: &SystemSpec,
    program: &Path,
    bug: Option<&str>,
    (retry, external): (bool, bool),
) -> Result<Arc<dyn System>, HarnessError> {
    match system {
        SystemSpec::Protocol(info) => {
            let reference =
                ReferenceSystem::new(program.to_owned(), info.name.to_owned(), bug.map(str::to_owned));
            Ok(Arc::new(reference.retrying(retry)))
        }
        SystemSpec::Defined(definition) => {
            let defined = DefinedSystem::new(Arc::clone(definition), program.to_owned())?;
            Ok(Arc::new(defined.external(external)))
        }
    }
}

/// Returns the driver of a definition, which also executes the operations of its `[workloads]`.
///
/// # Errors
/// Those of [`driver`](crate::drivers::driver), and if the driver cannot execute these operations.
pub fn driver_of(definition: &Definition, program: &Path, run: &RunFacts) -> Result<Arc<dyn Driver>, String> {
    Description::from(definition).driver(program, run)
}

impl DefinedSystem {
    /// Creates the system from its definition. `program` is the path of this program, which runs the
    /// processes of each node with its command `supervise`.
    ///
    /// # Errors
    /// If the definition describes no valid client.
    pub fn new(definition: Arc<Definition>, program: PathBuf) -> Result<DefinedSystem, HarnessError> {
        DefinedSystem::for_run(definition, program, &RunFacts::default())
    }

    /// Like [`DefinedSystem::new`], with what client programs learn about the run.
    ///
    /// # Errors
    /// If the definition describes no valid client.
    pub fn for_run(
        definition: Arc<Definition>,
        program: PathBuf,
        run: &RunFacts,
    ) -> Result<DefinedSystem, HarnessError> {
        DefinedSystem::described(Arc::new(Description::from(&*definition)), program, run)
    }
}

impl Application {
    /// Returns the processes that a node runs.
    pub fn processes(&self, definition: &Definition, node: NodeId) -> Vec<Process> {
        self.select(&definition.processes, node)
    }
}

impl NodeVariables {
    /// Returns the variables of all nodes that the node with this configuration can reach, and its own, in
    /// the order of their numbers. Not all of them have to be members.
    pub fn of_all(definition: &Definition, config: &NodeConfig) -> Vec<NodeVariables> {
        Description::from(definition).reachable_nodes(config)
    }
}

impl Variables {
    /// Returns the values of the variables in `definition` for the node with this configuration.
    pub fn new(definition: &Definition, config: &NodeConfig) -> Variables {
        Description::from(definition).variables(config)
    }

    /// Returns the values for each node of a cluster with these addresses, as commands see them that run
    /// where clients run. `dir` is a directory for their files.
    pub fn of_cluster(definition: &Definition, addresses: &[(NodeId, IpAddr)], dir: &Path) -> Vec<Variables> {
        Description::from(definition).cluster_variables(addresses, dir)
    }

    /// Returns the values for each node of an imaginary cluster, with which texts are checked before anything
    /// is started.
    pub fn imaginary(definition: &Definition) -> Vec<Variables> {
        Description::from(definition).imaginary_variables()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names;

    #[test]
    fn every_listed_name_is_found_and_no_other() {
        for name in names() {
            assert_eq!(adapter_by_name(name, Path::new("tribunal"), None, false).unwrap().name(), name);
        }
        let error = adapter_by_name("rafd", Path::new("tribunal"), None, false).err().unwrap().to_string();
        assert!(error.contains("\"rafd\"") && error.contains("Available: raft"), "{error}");
        let error = find("./no-such-file.toml").unwrap_err().to_string();
        assert!(
            error.contains("no-such-file.toml") && error.contains("docs/reference/definitions.md"),
            "{error}"
        );
    }

    #[test]
    fn a_password_may_consist_of_digits_and_is_not_printed() {
        let set =
            |name, password: &str| find(name).unwrap().with_options(&[], &[format!("password={password}")]);
        let postgres = set("postgres", "1234").unwrap();
        assert!(adapter(&postgres, Path::new("tribunal"), None, (false, false)).is_ok());
        let refused = set("raft", "sesame").unwrap_err().to_string();
        assert!(refused.starts_with("cannot set password: "), "{refused}");
    }

    const TWO_ROLES: &str = "name = 'a'\nroles = { db = 1, web = 2 }\ncluster.init = ['init']\n\
                             process = [{ role = 'db', use = 'redis' }, { role = 'web', name = 'web', start = ['web'] }]";

    #[test]
    fn changed_fields_of_a_definition_count_together_with_the_other_keys_of_its_text() {
        let mut definition = Definition::parse(TWO_ROLES, None).unwrap();
        let mut logger = definition.processes[0].clone();
        logger.name = "logger".to_owned();
        definition.processes.push(logger);
        definition.processes.iter_mut().find(|it| it.name == "web").unwrap().name = "shop".to_owned();
        definition.settings.insert("nodes.web".to_owned(), 1.into());

        let application = definition.application();
        let of_web = application.processes(&definition, NodeId(2));
        assert_eq!(Vec::from_iter(of_web.iter().map(|process| &process.name)), ["shop", "logger"]);
        assert_eq!(application.roles.names(), ["db", "web"]);
        assert_eq!(application.init, ["init"]);
    }

    #[test]
    fn a_definition_without_text_has_no_roles() {
        let definition = Definition { source: String::new(), ..Definition::parse(TWO_ROLES, None).unwrap() };
        let application = definition.application();
        assert!(application.roles.is_empty() && application.init.is_empty());
        assert_eq!(application.processes(&definition, NodeId(1)).len(), definition.processes.len());
    }
}

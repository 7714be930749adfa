//! Definitions of systems: how to run one node, how clients reach it, and what the system guarantees.
//! `docs/reference/definitions.md` describes the format.

use crate::application::{self, Application};
use crate::supervisor::Probe;
use crate::typed;
use crate::variables::Variables;
use cluster::HarnessError;
use history::NodeId;
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Returns the entry of a definition whose last setting is the Python program beside it. So it needs no file, also when it is copied.
macro_rules! with_program {
    ($name:literal) => {{
        let text = concat!(
            include_str!(concat!("definitions/", $name, ".toml")),
            "program = '''\n",
            include_str!(concat!("definitions/", $name, ".py")),
            "'''\n"
        );
        ($name, text)
    }};
}

/// The definitions of systems that are part of the program: the name and the TOML text of each.
pub const SHIPPED_DEFINITIONS: &[(&str, &str)] = &[
    ("consul", include_str!("definitions/consul.toml")),
    ("etcd", include_str!("definitions/etcd.toml")),
    with_program!("etcd-admin"),
    ("galera", include_str!("definitions/galera.toml")),
    with_program!("mongodb"),
    ("nats", include_str!("definitions/nats.toml")),
    ("postgres", include_str!("definitions/postgres.toml")),
    with_program!("rabbitmq"),
    ("redis", include_str!("definitions/redis.toml")),
    ("seaweedfs", include_str!("definitions/seaweedfs.toml")),
    with_program!("spark"),
    ("zookeeper", include_str!("definitions/zookeeper.toml")),
];

/// The definition of a system under test: a TOML file that says how to run its nodes, how clients use it and what it
/// guarantees.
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
    /// The container image with the system's programs, unless `--image` names another one; `None` if there is no default.
    pub image: Option<String>,
    /// The settings of the system, by name, with their default values. The texts of the definition use them as variables, and
    /// the command line can change them.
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
    /// The directory of the definition's file, in which commands are run; `None` for definitions that are part of the program.
    #[serde(skip)]
    pub home: Option<PathBuf>,
    /// The text of the definition, as it was written.
    #[serde(skip)]
    pub source: String,
}

/// One process of a node, as the section `[[process]]` of a definition describes it. Every text may contain variables.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Process {
    /// The name of the process in messages.
    pub name: String,
    /// The program and arguments to run once on each node, before the first start of the process; empty if there is none.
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
    /// The ports on which the process listens, by name. They are the same on all nodes, which have different IP addresses.
    #[serde(default, deserialize_with = "typed::ports")]
    pub ports: BTreeMap<String, u16>,
    /// Files to write into the node's directory before its first start: their names and texts.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    /// The check that succeeds when the process is ready. By default, each of its ports must accept connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<Probe>,
}

/// The section `[cluster]` of a definition: how to recognise the leader, and how long nodes take to start.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterDefinition {
    /// The check that succeeds on a node while it is the leader. Without it, no fault can select the leader.
    pub leader: Option<Probe>,
    /// The time limit for the start of a node, in seconds; 30 if not set.
    #[serde(default, deserialize_with = "typed::optional_number")]
    pub start_seconds: Option<u64>,
}

/// The section `[members]` of a definition: how to read the members of the running cluster, and how to add and remove one.
/// Either a driver does that, or commands of the user.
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

    /// Checks that the section is complete, and its texts with these variables.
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
        let commands = [("list", list), ("add", add), ("remove", remove)];
        let is_empty =
            |command: &&(&str, &Vec<String>)| command.1.first().is_some_and(|text| text.trim().is_empty());
        if let Some((name, _)) = commands.iter().find(is_empty) {
            return Err(format!("the program in `{name}` is empty"));
        }
        list.iter().try_for_each(|text| variables.render(text).map(drop))?;
        let mut texts = add.iter().chain(remove).chain(peer_url);
        texts.try_for_each(|text| variables.render_for(text, Some(&variables.node)).map(drop))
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
    #[serde(default = "client")]
    pub port: String,
    /// The options of the driver, by name. Each driver has its own.
    #[serde(flatten)]
    pub options: toml::Table,
}

/// The section `[guarantees]` of a definition: the consistency that the system's documentation guarantees.
#[derive(Debug, Clone, Deserialize)]
pub struct Guarantees {
    /// The faults under which the guarantees hold, with names as for `--nemesis`.
    #[serde(default)]
    pub faults: Vec<String>,
    /// The consistency model to check, for each workload that the system supports: `register` → `linearizable`.
    #[serde(flatten, deserialize_with = "typed::levels")]
    pub workloads: BTreeMap<String, String>,
}

fn three() -> u16 {
    3
}

fn client() -> String {
    "client".to_owned()
}

impl Definition {
    /// Reads a definition from a file. A program stands for one whose nodes speak Maelstrom's protocol.
    ///
    /// # Errors
    /// If the file cannot be read, or is not a valid definition. The error says where the mistake is and what is expected.
    pub fn read(path: &Path) -> Result<Definition, HarnessError> {
        let failed = |why: String| {
            let advice = "docs/reference/definitions.md describes definitions.";
            HarnessError::new(format!("read the definition {}", path.display()), why).advise(advice)
        };
        if let Some(definition) = Definition::of_program(path) {
            return definition.map_err(failed);
        }
        let bytes = std::fs::read(path).map_err(|error| failed(error.to_string()))?;
        let text = history::formats::decode_text(&bytes).map_err(failed)?;
        let home = path.canonicalize().map_err(|error| failed(error.to_string()))?;
        let home = home.parent().map(Path::to_owned);
        Definition::parse(&text, home).map_err(|why| failed(with_line(why, &text)))
    }

    /// Parses the text of a definition. `home` is the directory of its file; `None` if it is part of the program.
    ///
    /// # Errors
    /// If the text is not a valid definition. The error says where the mistake is and what is expected.
    pub fn parse(text: &str, home: Option<PathBuf>) -> Result<Definition, String> {
        Definition { home, ..application::parse(text)? }.checked()
    }

    /// Sets the number of nodes to that of all roles, and checks the definition.
    pub(crate) fn checked(mut self) -> Result<Definition, String> {
        let application = Application::of(&self)?;
        if !application.roles.is_empty() {
            self.nodes = u16::try_from(application.roles.names().len()).unwrap_or(u16::MAX);
        }
        self.check(&application).map(|()| self)
    }

    /// Returns what the text of the definition says about roles, clients and operations.
    pub fn application(&self) -> Application {
        Application::of(self).unwrap_or_default()
    }

    /// Returns the ports of all processes, by name.
    pub fn ports(&self) -> BTreeMap<String, u16> {
        self.processes.iter().flat_map(|process| process.ports.clone()).collect()
    }

    /// Returns whether systemd runs at least one process of each node.
    pub fn uses_systemd(&self) -> bool {
        self.processes.iter().any(|process| process.unit.is_some())
    }

    /// Returns the commands of all processes, probes, client programs and checks, each as a program and its arguments. They show which
    /// programs a virtual machine needs. A shell script among the files of a process counts as the command `sh` with the text
    /// of the script. Every text may contain variables.
    pub fn commands(&self) -> Vec<Vec<String>> {
        let probes = self.processes.iter().filter_map(|process| process.ready.as_ref());
        let probes = probes.chain(&self.cluster.leader).filter_map(|probe| probe.command.clone());
        let of_processes = self.processes.iter().flat_map(|process| {
            let scripts = process.files.iter().filter(|(name, _)| name.ends_with(".sh"));
            let scripts = scripts.map(|(_, text)| vec!["sh".to_owned(), text.clone()]);
            [&process.setup, &process.start, &process.restart].map(Vec::clone).into_iter().chain(scripts)
        });
        let of_members =
            self.members.iter().flat_map(|members| [&members.list, &members.add, &members.remove]).cloned();
        let all = of_processes.chain(probes).chain(of_members).chain(self.client.command.clone());
        all.chain(self.application().commands()).filter(|command| !command.is_empty()).collect()
    }

    /// Checks what the types do not express, including the variables of all texts.
    fn check(&self, application: &Application) -> Result<(), String> {
        if self.name.is_empty() || !self.name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        {
            return Err(format!("name = {:?}: use only letters, digits, hyphens, dots and _", self.name));
        }
        if self.processes.is_empty() {
            return Err("there is no [[process]]; each process of a node needs one".to_owned());
        }
        if !(1..=99).contains(&self.nodes) {
            return Err(format!("nodes = {}: a cluster has 1 to 99 nodes", self.nodes));
        }
        if self.speaks_maelstrom() {
            return self.check_for_maelstrom(application);
        }
        for node in NodeId::all(self.nodes) {
            let processes = application.processes(self, node);
            check_names(&processes)?;
            let serves_clients = application.has_client && application.serves_clients(node);
            check_ports(&processes, Some(&self.client.port).filter(|_| serves_clients))?;
        }
        if !NodeId::all(self.nodes).into_iter().any(|node| application.serves_clients(node)) {
            check_ports(&[], Some(&self.client.port))?;
        }
        if self.guarantees.workloads.is_empty() && application.has_client && application.operations.is_empty()
        {
            let example = "register = \"linearizable\"";
            return Err(format!(
                "[guarantees] is empty; name a workload, such as {example}, or describe one in [workloads]"
            ));
        }
        for Process { name, unit, start, restart, stop, env, user, .. } in &self.processes {
            let has_command = !(start.is_empty() && restart.is_empty() && env.is_empty());
            if unit.is_some() && (has_command || stop.is_some() || user.is_some()) {
                return Err(format!(
                    "process {name}: with `unit`, systemd's unit sets what start, restart, stop, env and user would set; remove them"
                ));
            }
            if let Some(stop) = stop.as_ref().filter(|stop| format!("SIG{stop}").parse::<Signal>().is_err()) {
                return Err(format!(
                    "process {name}: stop = {stop:?} is no signal; use a name such as \"INT\""
                ));
            }
        }
        application.own.check(self)?;
        self.check_texts(application)
    }
}

/// Adds the line to an error that lacks it, if only one line of the file has the first text that the error quotes.
fn with_line(why: String, text: &str) -> String {
    let quoted =
        why.split('"').nth(1).and_then(|it| it.split(['…', '\\']).next()).filter(|it| !it.is_empty());
    let has_it =
        |line: &str| quoted.is_some_and(|it| line.contains(it)) && !line.trim_start().starts_with('#');
    match text.lines().zip(1..).filter(|(line, _)| has_it(line)).collect::<Vec<_>>()[..] {
        [(_, number)] if !why.contains("line ") => format!("line {number}: {why}"),
        _ => why,
    }
}

/// Checks that no process of a node has the name of another one, or replaces its files.
fn check_names(processes: &[Process]) -> Result<(), String> {
    let (mut names, mut files) = (BTreeSet::new(), BTreeMap::new());
    for process in processes {
        let name = &process.name;
        if name.contains(['/', '\0']) || name.len() > 200 {
            return Err(format!(
                "process {name:?}: its name is part of a file name, so use a short one without /"
            ));
        }
        // By its name, the supervisor knows whether a process was started before.
        if !names.insert(name) {
            return Err(format!("two processes have the name {name:?}: choose different names"));
        }
        for (file, text) in &process.files {
            if files.insert(file, text).is_some_and(|other| other != text) {
                return Err(format!(
                    "process {name}: {file:?} would replace the file of another process: choose another name"
                ));
            }
        }
    }
    Ok(())
}

/// Checks that the ports of a node have different names, and that it has the one for its `clients`.
fn check_ports(processes: &[Process], clients: Option<&String>) -> Result<(), String> {
    let ports: BTreeSet<&str> =
        processes.iter().flat_map(|process| process.ports.keys()).map(String::as_str).collect();
    if ports.len() != processes.iter().map(|process| process.ports.len()).sum::<usize>() {
        return Err("two processes have a port of the same name: choose different names".to_owned());
    }
    let Some(port) = clients.filter(|port| !ports.contains(port.as_str())) else { return Ok(()) };
    let known = if ports.is_empty() {
        String::new()
    } else {
        format!("; ports: {}", Vec::from_iter(ports).join(", "))
    };
    Err(format!("clients connect to port {port:?}, but no process has it{known}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::variables::NodeVariables;

    /// Parses a definition with this section `[members]` and this argument of the process.
    fn parse(members: &str, argument: &str) -> Result<Definition, String> {
        let text = format!(
            "name = \"kv\"\n[[process]]\nname = \"kv\"\nstart = [\"kv\", \"{argument}\"]\nports = {{ client = 7000 }}\n\
             [members]\n{members}\n[client]\ncommand = [\"c\"]\n[guarantees]\nregister = \"linearizable\""
        );
        Definition::parse(&text, None)
    }

    fn shipped(name: &str) -> Definition {
        let (_, text) = SHIPPED_DEFINITIONS.iter().find(|(shipped, _)| *shipped == name).unwrap();
        Definition::parse(text, None).unwrap()
    }

    /// Fills in a text of a definition for the first of this many nodes.
    fn render(definition: &Definition, count: u16, text: &str) -> String {
        let node = |id: u16| NodeVariables {
            id,
            name: format!("n{id}"),
            ip: "10.0.0.1".parse().unwrap(),
            port: definition.ports(),
        };
        let variables = Variables {
            node: node(1),
            nodes: (1..=count).map(node).collect(),
            data: "data".into(),
            dir: "dir".into(),
            home: "home".into(),
            joins: 0,
            settings: definition.settings.clone(),
        };
        variables.render(text).unwrap()
    }

    #[test]
    fn redis_guarantees_nothing_under_faults_that_cause_a_failover() {
        assert_eq!(shipped("redis").guarantees.faults, Vec::<String>::new());
    }

    #[test]
    fn zookeeper_does_not_limit_the_clients() {
        // By default, it refuses more than 60 connections from one address.
        assert!(shipped("zookeeper").processes[0].files["zoo.cfg"].contains("\nmaxClientCnxns=0\n"));
    }

    #[test]
    fn a_single_node_of_nats_or_zookeeper_does_not_wait_for_others() {
        let (nats, zookeeper) = (shipped("nats"), shipped("zookeeper"));
        let leader = zookeeper.cluster.leader.as_ref().and_then(|probe| probe.contains.as_ref()).unwrap();
        for (count, has_cluster, mode) in [(1, false, "Mode: standalone"), (3, true, "Mode: leader")] {
            let configuration = render(&nats, count, &nats.processes[0].files["nats.conf"]);
            assert_eq!(configuration.contains("cluster {"), has_cluster, "{configuration}");
            assert_eq!(render(&zookeeper, count, leader), mode);
        }
    }

    #[test]
    fn processes_have_names_and_files_of_their_own() {
        let parse = |second: &str, text: &str| {
            let process = |name: &str, port: &str, text: &str| {
                format!(
                    "[[process]]\nname = \"{name}\"\nstart = [\"kv\"]\nports = {{ {port} = 1 }}\n\
                     files = {{ \"kv.conf\" = \"{text}\" }}\n"
                )
            };
            let processes = process("kv", "client", "a") + &process(second, "peer", text);
            let rest = "[client]\ncommand = [\"c\"]\n[guarantees]\nregister = \"linearizable\"";
            Definition::parse(&format!("name = \"kv\"\n{processes}{rest}"), None)
        };
        assert!(parse("proxy", "a").is_ok(), "they may share a file");
        assert!(parse("kv", "a").unwrap_err().contains("two processes have the name \"kv\""));
        assert!(parse("proxy", "b").unwrap_err().contains("\"kv.conf\" would replace the file"));
    }

    #[test]
    fn names_and_numbers_are_read_as_people_type_them() {
        let text = "name = 'kv'\nnodes = 3.0\n[[process]]\nname = 'kv'\nstart = ['kv']\nstop = 'sigint'\n\
                    ports = { client = '7000' }\n[cluster]\nstart_seconds = 6e1\n[client]\ndriver = 'MySQL'\n\
                    isolation = 'READ COMMITTED'\n[guarantees]\nset = true";
        let definition = Definition::parse(text, None).unwrap();
        let numbers = (definition.nodes, definition.ports()["client"], definition.cluster.start_seconds);
        assert_eq!((numbers, definition.processes[0].stop.as_deref()), ((3, 7000, Some(60)), Some("INT")));
        assert!(crate::drivers::driver(&definition.client, Path::new("tribunal")).is_ok());
        for (old, new, expected) in [
            ("3.0", "3.5", "3.5 is not a whole number"),
            ("3.0", "0", "1 to 99 nodes"),
            ("'7000'", "70000", "70000 is too large"),
            ("name = 'kv'\nstart", "name = 'bin/kv'\nstart", "without /"),
            ("set = true", "set = 1", "a consistency level in quotes"),
        ] {
            let error = Definition::parse(&text.replace(old, new), None).unwrap_err();
            assert!(error.contains(expected), "{new}: {error}");
        }
    }

    #[test]
    fn members_change_by_commands_or_by_a_driver() {
        let commands = "list = [\"l\"]\nremove = [\"r\", \"{{ node.name }}\"]";
        let driver = "driver = \"etcd\"\npeer_url = \"http://{{ node.ip }}:{{ node.port.client }}\"";
        let order = |members: &str| parse(members, "").unwrap().members.unwrap().adds_before_start();
        assert_eq!([order(commands), order(driver)], [false, true]);
        for (members, argument, expected) in [
            ("list = [\"l\"]", "", "needs the commands `list` and `remove`"),
            ("list = [\"\"]\nremove = [\"r\"]", "", "the program in `list` is empty"),
            ("driver = \"etcd\"", "", "needs `peer_url`"),
            (&format!("{driver}\n{commands}"), "", "no commands"),
            ("driver = \"etdc\"", "", "unknown variant `etdc`, expected `etcd`"),
            ("list = [\"{{ node.name }}\"]\nremove = [\"r\"]", "", "{{ node.name }}"),
            (commands, "{{ node.name }}", "{{ node.name }}"),
        ] {
            let error = parse(members, argument).unwrap_err();
            assert!(error.contains(expected), "{members}: {error}");
        }
    }
}

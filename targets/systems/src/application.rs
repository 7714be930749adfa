//! What follows from a definition for each node: its role, its processes, its turn to start, and whether
//! clients use it.
//!
//! A role is a group of nodes that run the same processes, such as `app` or `db`. Nodes start in stages. With
//! `after`, a process waits for other roles or for the cluster's `init` command, which moves its nodes to a
//! later stage.

use crate::definition::Definition;
use crate::definition::sections::Files;
use crate::own_faults::OwnFaults;
use crate::ranges::SettingRange;
use cluster::{AFTER_INIT, Roles};
use history::NodeId;
use linux::disk::DiskModel;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// What precedes a role in the setting with its number of nodes, such as `nodes.app`.
pub const NODES_OF: &str = "nodes.";

/// Words that mean something else where roles may stand.
const RESERVED: [&str; 9] =
    ["n", "clients", "one", "minority", "majority", "minority-third", "primaries", "all", "subject"];

/// What a definition says about roles, clients, operations and faults. By default all nodes are alike.
#[derive(Debug, Clone, Default)]
pub struct Application {
    /// The roles of the nodes.
    pub roles: Roles,
    /// Whether there is a section `[client]`. If not, only a test suite of the user can work with the system.
    pub has_client: bool,
    /// Whether it has a guarantee or a workload of its own. If not, `[client]` serves only scenarios.
    pub has_workload: bool,
    /// How clients choose a node for an operation.
    pub balance: Balance,
    /// The command that initialises the cluster; empty if there is none.
    pub init: Vec<String>,
    /// The operations of all workloads of the definition, each with the names of its arguments.
    pub operations: BTreeMap<String, BTreeSet<String>>,
    /// Whether a workload has no operations, and generates its requests.
    pub has_api: bool,
    /// The faults and triggers of the definition.
    pub own: OwnFaults,
    /// The values of settings from which `--swarm` draws.
    pub swarm: BTreeMap<String, SettingRange>,
    /// The Compose file whose services are the roles, if they have no processes.
    pub compose: Option<PathBuf>,
    /// The files that override it.
    pub compose_overrides: Vec<PathBuf>,
    /// The services that run, with their dependencies; empty for all.
    pub services: Vec<String>,
    /// The manifests of Kubernetes whose workloads are the roles, if they have no processes; empty if they
    /// are deployed already.
    pub manifests: Option<Vec<PathBuf>>,
    /// The Service of Kubernetes through which clients connect.
    pub client_service: Option<String>,
    /// What the disks keep in a power cut, unless the test selects another model.
    pub disk_model: DiskModel,
    /// The timeouts of the system, as they were written.
    pub timeouts: Vec<String>,
    /// The image in which the processes run in the simulator.
    pub simulated_image: Option<String>,
    /// The roles to which clients connect.
    client_roles: Vec<String>,
    /// The roles on which the probe `leader` runs.
    leader_roles: Vec<String>,
    has_assertions: bool,
}

/// How clients choose the node for an operation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Balance {
    /// Each client keeps its node.
    #[default]
    Sticky,
    /// The nodes take turns.
    RoundRobin,
    /// The seed chooses a node.
    Random,
    /// The leader if there is one, otherwise the client's own node.
    Leader,
}

impl Application {
    /// Derives the application from the other fields of a description. Its settings may change the numbers of
    /// nodes.
    pub(crate) fn of(definition: &Definition) -> Result<Application, String> {
        let Definition { cluster, client, compose, manifests, home, .. } = definition;

        if compose.is_none() && !definition.services.is_empty() {
            return Err("`services` needs `compose`".to_owned());
        }
        let files = compose.as_ref().map(Files::as_slice);
        if files.is_some_and(<[_]>::is_empty) {
            return Err("`compose` names no file".to_owned());
        }
        let home = home.clone().unwrap_or_default();
        let mut files = files.into_iter().flatten().map(|file| home.join(file));
        if client.service.is_some() && manifests.is_none() {
            return Err(
                "`service` in [client] names a Service of Kubernetes, so it needs `manifests`".to_owned()
            );
        }

        let mut application = Application {
            roles: roles(definition)?,
            has_client: definition.written.contains("client"),
            has_workload: !definition.guarantees.workloads.is_empty()
                || definition.workloads.values().any(|workload| workload.is_api())
                || !operations(definition).is_empty(),
            balance: client.balance,
            init: cluster.init.clone(),
            operations: operations(definition),
            has_api: definition.workloads.values().any(|workload| workload.is_api()),
            own: OwnFaults::of(definition),
            swarm: definition.swarm.clone(),
            compose: files.next(),
            compose_overrides: files.collect(),
            services: definition.services.clone(),
            manifests: manifests
                .as_ref()
                .map(|files| files.as_slice().iter().map(|file| home.join(file)).collect()),
            client_service: client.service.clone(),
            disk_model: cluster.disk_model,
            timeouts: cluster.timeouts.clone(),
            simulated_image: if cluster.simulate_image { definition.image.clone() } else { None },
            client_roles: Vec::new(),
            leader_roles: Vec::new(),
            has_assertions: definition.checks.iter().any(|check| check.assertions),
        };

        // Their defaults depend on the roles and their processes.
        application.client_roles = match &client.role {
            Some(words) => words.select(definition),
            None => application.default_client_roles(definition),
        };
        application.leader_roles = match &cluster.leader_role {
            Some(words) => words.select(definition),
            None => application.client_roles.clone(),
        };
        Ok(application)
    }

    /// Returns the roles with the port of clients. Processes of shipped definitions count only if no other
    /// has it.
    fn default_client_roles(&self, definition: &Definition) -> Vec<String> {
        let roles = self.roles_with_port(definition, false);
        if roles.is_empty() { self.roles_with_port(definition, true) } else { roles }
    }

    /// Returns the roles in which either a shipped process, or one of the user, has the port of clients.
    fn roles_with_port(&self, definition: &Definition, is_shipped: bool) -> Vec<String> {
        let mut serving: Vec<_> = definition.processes.iter().collect();
        serving.retain(|process| process.ports.contains_key(&definition.client.port));
        serving.retain(|process| process.shipped.is_some() == is_shipped);

        let mut roles: Vec<String> = self.roles.iter().map(|(role, _)| role.to_owned()).collect();
        roles.retain(|role| serving.iter().any(|process| process.runs_in(Some(role))));
        roles
    }

    /// Returns whether clients connect to a node.
    pub fn serves_clients(&self, node: NodeId) -> bool {
        self.has_role(node, &self.client_roles) || (self.client_roles.is_empty() && !self.has_client)
    }

    /// Returns whether the probe `leader` applies to a node.
    pub fn may_lead(&self, node: NodeId) -> bool {
        self.leader_roles.is_empty() || self.has_role(node, &self.leader_roles)
    }

    fn has_role(&self, node: NodeId, roles: &[String]) -> bool {
        self.roles.of(node).is_none_or(|own| roles.iter().any(|role| role == own))
    }

    /// Returns whether a check reads the assertions of the processes.
    pub fn has_assertions(&self) -> bool {
        self.has_assertions
    }
}

impl Definition {
    /// Checks that all roles exist, and that each of them can start.
    pub(crate) fn check_application(&self) -> Result<(), String> {
        let Application { roles, client_roles, leader_roles, .. } = &self.application;
        let known: Vec<&str> = roles.iter().map(|(role, _)| role).collect();
        let awaited = self.processes.iter().flat_map(|process| &process.after);
        let waits_for_init = awaited.clone().any(|name| self.is_init(name));
        if waits_for_init && self.cluster.init.is_empty() {
            return Err("after = [\"init\"] needs the command `init` in [cluster]".to_owned());
        }
        let of_processes = self.processes.iter().flat_map(|process| &process.role);
        let of_processes = of_processes.chain(awaited.filter(|name| !self.is_init(name)));
        let mut named = of_processes.chain(client_roles).chain(leader_roles);
        if let Some(role) = named.find(|role| !known.contains(&role.as_str())) {
            let known = if known.is_empty() { "none; add [roles]".to_owned() } else { known.join(", ") };
            return Err(format!("there is no role {role:?}; roles: {known}"));
        }

        for (role, nodes) in roles.iter() {
            if self.processes_of(nodes[0]).is_empty() {
                return Err(format!("the role {role} has no [[process]]; add one with role = {role:?}"));
            }
            // A chain of waits that is as long as the number of roles must contain a cycle.
            if self.start_stage(nodes[0]) % AFTER_INIT >= known.len() {
                return Err(format!(
                    "the role {role} would never start: `after` makes roles wait for each other"
                ));
            }
        }

        if waits_for_init && roles.iter().all(|(_, nodes)| self.start_stage(nodes[0]) >= AFTER_INIT) {
            return Err(
                "every node waits for `init`, which needs one that is ready; use `setup` to prepare a node"
                    .to_owned(),
            );
        }

        if self.cluster.simulate_image && (self.image.is_none() || !self.cluster.shared.is_empty()) {
            return Err(
                "`simulate_image` in [cluster] needs image = \"NAME\", and excludes `shared`".to_owned()
            );
        }
        if self.client.balance == Balance::Leader && !self.reports_leader() {
            return Err("balance = \"leader\" needs the probe `leader` in [cluster]".to_owned());
        }
        Ok(())
    }

    /// Returns whether a name in `after` stands for the command `init`. A role can have that name too.
    fn is_init(&self, name: &str) -> bool {
        name == "init" && self.application.roles.iter().all(|(role, _)| role != name)
    }

    /// Returns the stage in which a node starts: the length of the longest chain of roles for which it waits,
    /// up to the number of roles. `AFTER_INIT`, a number above all such lengths, is added if the node waits
    /// for the command `init`, also through other roles.
    pub(crate) fn start_stage(&self, node: NodeId) -> usize {
        let mut roles: BTreeSet<&str> = self.application.roles.of(node).into_iter().collect();
        let mut first = 0;
        let mut chain = 0;
        while chain < self.application.roles.iter().count() {
            roles = self.awaited_by(&roles);
            if self.is_init("init") && roles.remove("init") {
                first = AFTER_INIT;
            }
            if roles.is_empty() {
                break;
            }
            chain += 1;
        }
        first + chain
    }

    /// Returns the names in `after` of all processes that run in one of these roles.
    fn awaited_by(&self, roles: &BTreeSet<&str>) -> BTreeSet<&str> {
        let running =
            self.processes.iter().filter(|process| roles.iter().any(|role| process.runs_in(Some(role))));
        running.flat_map(|process| &process.after).map(String::as_str).collect()
    }
}

/// Returns the operations of all workloads, each with the names of its arguments.
fn operations(definition: &Definition) -> BTreeMap<String, BTreeSet<String>> {
    let mut operations: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (name, keys) in
        definition.workloads.values().flat_map(|workload| workload.operations.iter().flatten())
    {
        let arguments = keys.keys().filter(|key| *key != "weight");
        operations.entry(name.clone()).or_default().extend(arguments.cloned());
    }
    operations
}

/// Returns the roles in the order of the file.
fn roles(definition: &Definition) -> Result<Roles, String> {
    let are_services = definition.has_containers();
    let mut written: Vec<_> = definition.roles.iter().collect();
    written.sort_by_key(|(_, count)| count.span().start);

    let mut counts = Vec::new();
    for (role, count) in written {
        let is_host_name = role.starts_with(|c: char| c.is_ascii_lowercase())
            && role.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(c));
        let can_be_numbered = is_host_name && Roles::in_name(role) == role.as_str();
        let is_reserved = RESERVED.contains(&history::typed::name(role).as_str());
        if is_reserved || !(are_services || can_be_numbered) {
            return Err(format!(
                "[roles] {role:?}: use a word in lower case that does not end with a digit, since nodes are numbered, and is none \
                 of {}",
                RESERVED.join(", ")
            ));
        }

        let count = match definition.settings.get(&format!("{NODES_OF}{role}")) {
            Some(setting) => setting.as_u64(),
            None => Some(count.get_ref().0.into()),
        };
        match count {
            Some(count @ 1..=99) => counts.push((role.clone(), count as u16)),
            _ => return Err(format!("the role {role} must have 1 to 99 nodes")),
        }
    }
    Ok(Roles::new(counts))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system_spec::SystemSpec;
    use std::sync::Arc;

    const SHOP: &str = r#"name = "shop"
        roles = { front = 1, db = 2, app = 2 }
        [[process]]
        role = "db"
        use = "Postgres"
        [[process]]
        name = "shop"
        role = "app"
        after = ["db"]
        start = ["shop", "{{ roles.db[0].ip }}"]
        ports = { http = 8080 }
        [[process]]
        name = "proxy"
        role = "front"
        after = ["app"]
        start = ["proxy", "{{ roles.app[1].port.http }}"]
        ports = { client = 80 }
        [client]
        command = ["client", "{{ port.client }}"]
        [workloads.seats.operations]
        buy = { weight = 2, seat = "key" }"#;

    #[test]
    fn each_node_has_the_processes_of_its_role() {
        let definition = Definition::parse(SHOP, None).unwrap();
        let application = definition.application();
        let nodes = NodeId::all(definition.nodes);
        assert_eq!(application.roles.names(), ["front", "db1", "db2", "app1", "app2"]);
        let first = |node: &NodeId| definition.processes_of(*node)[0].name.clone();
        assert_eq!(
            nodes.iter().map(first).collect::<Vec<_>>(),
            ["proxy", "postgres", "postgres", "shop", "shop"]
        );
        assert_eq!(
            nodes.iter().map(|node| definition.start_stage(*node)).collect::<Vec<_>>(),
            [2, 0, 0, 1, 1]
        );
        assert_eq!(
            nodes.iter().filter(|node| application.serves_clients(**node)).collect::<Vec<_>>(),
            [&NodeId(1)]
        );
        assert_eq!((definition.cluster.start_seconds, definition.guarantees.faults.len()), (Some(60), 4));
        let text = "{{ name }} of {{ n }} {{ role }} after {{ first.name }}, {{ port.client }}, {{ roles.app[1].ip }}";
        let rendered = definition.imaginary_variables()[2].render(text).unwrap();
        assert_eq!(rendered, "db2 of 2 db after db1, 5432, 10.0.0.5");
    }

    #[test]
    fn shipped_systems_that_an_application_uses_keep_their_own_programs() {
        let text = "name = 'a'\nroles = { cache = 1, store = 1, bus = 1 }\nprocess = [{ role = 'cache', use = 'redis' }, \
                    { role = 'store', use = 'etcd' }, { role = 'bus', use = 'nats' }]";
        let definition = Definition::parse(text, None).unwrap();
        let program = |variables: &crate::Variables| {
            variables.render(&definition.processes_of(NodeId(variables.node.id))[0].start[0]).unwrap()
        };
        assert_eq!(
            Vec::from_iter(definition.imaginary_variables().iter().map(program)),
            ["redis-server", "etcd", "nats-server"]
        );
    }

    #[test]
    fn a_setting_changes_the_size_of_a_role() {
        let system = SystemSpec::Defined(Arc::new(Definition::parse(SHOP, None).unwrap()));
        let set = |setting: &str| system.clone().with_options(&[setting.to_owned()], &[]);
        assert_eq!(set("nodes.db=1").unwrap().application().roles.names(), ["front", "db", "app1", "app2"]);
        for (setting, expected) in [
            ("nodes.bd=1", "nodes.db"),
            ("nodes.db=0", "1 to 99"),
            ("nodes.db=98", "1 to 99"),
            ("nodes.app=1", "roles.app[1]"),
        ] {
            let error = set(setting).unwrap_err().to_string();
            assert!(error.contains(expected), "{setting}: {error}");
        }
    }

    #[test]
    fn mistakes_are_refused_with_the_remedy() {
        for (old, new, expected) in [
            ("role = \"app\"", "role = \"ap\"", "there is no role \"ap\"; roles: front, db, app"),
            ("after = [\"db\"]", "after = [\"front\"]", "wait for each other"),
            ("after = [\"db\"]", "after = [\"init\"]", "needs the command `init`"),
            ("app = 2 }", "app = 2, cache = 1 }", "the role cache has no [[process]]"),
            ("app = 2 }", "app = 2, s3 = 1 }", "does not end with a digit"),
            ("app = 2 }", "app = 2 }\nnodes = 5", "excludes `nodes`"),
            ("\"Postgres\"", "\"oracle\"", "use one of consul"),
            ("\"Postgres\"", "\"postgres\"\nuser = \"me\"", "cannot have `user`"),
            ("roles.db[0]", "roles.bd[0]", "roles.bd[0]"),
            ("ports = { http", "prots = { http", "line 11"),
            ("[client]", "[client]\nbalance = \"fair\"", "round-robin"),
            ("[client]", "[client]\nrole = \"app\"", "clients connect to port \"client\""),
        ] {
            let error = Definition::parse(&SHOP.replacen(old, new, 1), None).unwrap_err();
            assert!(error.contains(expected), "{new}: {error}");
        }
    }

    #[test]
    fn roles_that_wait_for_init_start_after_all_others() {
        let shop = SHOP.replace("[\"db\"]", "[\"init\"]") + "\n[cluster]\ninit = [\"migrate\"]";
        let definition = Definition::parse(&shop, None).unwrap();
        assert_eq!(
            [1, 2, 4].map(|node| definition.start_stage(NodeId(node))),
            [AFTER_INIT + 1, 0, AFTER_INIT]
        );

        let error =
            Definition::parse(&shop.replace("role = \"db\"", "role = \"db\"\nafter = [\"init\"]"), None)
                .unwrap_err();
        assert!(error.contains("every node waits for `init`"), "{error}");
    }
}

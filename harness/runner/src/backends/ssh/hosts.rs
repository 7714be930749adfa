//! The parts of the SSH backend that need the Cargo feature `ssh`: reading the hosts file, creating a
//! cluster, and probing and cleaning the hosts. Without the feature, `disabled.rs` replaces this module.

use super::{HostOptions, ssh_password};
use crate::backends::interface::Support;
use crate::backends::nodes::processes::{self, StartedBy};
use crate::backends::nodes::program;
use crate::backends::{Backend, Request};
use cluster::{Cluster, HarnessError, Ports};
use history::{FaultKind, NodeId};
use live::ssh::{HostLine, NEEDS_SPARES, NodePorts, Route, SshOptions};
use live::{LiveCluster, SshPlatform};
use systems::SystemSpec;

impl HostOptions {
    /// Reads the hosts, and refuses those for which `ssh_config` has an unsupported setting.
    pub fn lines(&self) -> Result<Vec<HostLine>, HarnessError> {
        let file = self.hosts.as_deref().ok_or_else(|| {
            HarnessError::new("connect to hosts", "no hosts are given")
                .advise("List them in a file and use --hosts FILE (docs/reference/targets.md).")
        })?;

        // Logins, agents and nodes have different working directories.
        if !self.remote_dir.starts_with('/') {
            let why = "it is no absolute path, so it would mean several directories on each host";
            let error = HarnessError::new(format!("use --remote-dir {:?}", self.remote_dir), why);
            return Err(error.advise("Write the whole path, such as /var/tmp/tribunal."));
        }

        let hosts = HostLine::read(file)?;
        let options = self.for_connection();
        for host in &hosts {
            Route::find(host, &options)?;
        }
        Ok(hosts)
    }

    /// Converts the options for the crate that connects to hosts.
    pub fn for_connection(&self) -> SshOptions {
        SshOptions {
            user: self.user.clone(),
            port: self.port,
            config: self.config.clone(),
            key: self.key.clone(),
            // Not a command-line option, because every user of the machine can read those.
            passphrase: std::env::var("TRIBUNAL_SSH_PASSPHRASE").ok(),
            password: self.password.as_ref().and_then(|secret| ssh_password(&secret.0).ok()),
            known_hosts: self.known_hosts.clone(),
            accept_new_hosts: self.accept_new_hosts,
            sudo: self.sudo,
            remote_dir: self.remote_dir.clone(),
            program: self.program.clone().filter(|path| !path.as_os_str().is_empty()),
            ..SshOptions::default()
        }
    }
}

/// Returns the number of hosts.
pub fn count(options: &HostOptions) -> Result<usize, HarnessError> {
    Ok(options.lines()?.len())
}

/// Returns a cluster of processes on the hosts, to which the program is copied.
pub fn cluster(options: &HostOptions, request: &Request<'_>) -> Result<Box<dyn Cluster>, HarnessError> {
    // Hosts that are not needed are not contacted.
    let mut lines = options.lines()?;
    lines.truncate(usize::from(request.nodes + request.spares));

    let mut connection = options.for_connection();
    if connection.program.is_none() {
        connection.program = program::of_library()?;
    }
    let program = match &connection.program {
        Some(program) => program.clone(),
        None => program::find()?,
    };

    let nodes = NodeId::all(request.nodes + request.spares).into_iter();
    let ports = nodes.map(|node| (node, node_ports(&request.system, node, connection.ports))).collect();
    let platform = SshPlatform::new(lines, connection).with_ports(ports);
    processes::cluster(request, program, StartedBy::Tribunal, |system, nodes, home, seed| {
        LiveCluster::with_platform(platform, system, nodes, home, seed)
    })
}

/// Returns the ports of a node. `own` are the ports of Tribunal's own processes.
fn node_ports(system: &SystemSpec, node: NodeId, own: Ports) -> NodePorts {
    let SystemSpec::Defined(definition) = system else { return NodePorts::of_reference_node(own) };
    let mut ports = NodePorts { for_controller: vec![own.control], ..NodePorts::default() };
    for (name, port) in definition.processes_of(node).into_iter().flat_map(|process| process.ports) {
        if name == definition.client.port && definition.application().serves_clients(node) {
            ports.for_controller.push(port);
        }
        // A definition does not say which ports the nodes use among each other.
        ports.maybe_for_peers.push(port);
    }
    ports
}

/// Asks each host which faults it can inject. Without a number of `nodes`, all hosts are nodes.
pub fn probe(options: &HostOptions, nodes: Option<u16>) -> Result<Vec<Support>, HarnessError> {
    let lines = options.lines()?;
    let spares = match nodes {
        Some(nodes) => options.spares(nodes)?,
        None => 0,
    };

    let rows = live::ssh::probe(&lines, &options.for_connection())?.into_iter().map(|row| {
        let lacks_spares = row.fault == FaultKind::Members && spares == 0 && row.able.is_ok();
        let result = if lacks_spares { Err(NEEDS_SPARES.to_owned()) } else { row.able };
        Support { host: Some(row.host), fault: row.fault.name(), result }
    });
    Ok(rows.collect())
}

/// Removes Tribunal's files and processes from the hosts.
pub fn clean(options: &HostOptions) -> Result<(), HarnessError> {
    live::ssh::clean(&options.lines()?, &options.for_connection())
}

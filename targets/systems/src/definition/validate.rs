//! Checks the rules of a parsed definition that its types do not enforce, such as unique names and ports.

use super::Definition;
use super::sections::Process;
use crate::application::Application;
use history::NodeId;
use nix::sys::signal::Signal;
use std::collections::{BTreeMap, BTreeSet};

impl Definition {
    /// Derives the application and the number of nodes from the other fields, and checks everything. It must
    /// be called again after a setting has changed the size of a role.
    pub(crate) fn checked(mut self) -> Result<Definition, String> {
        self.application = Application::of(&self)?;
        if let Some(name) = self.swarm.keys().find(|name| !self.settings.contains_key(*name)) {
            return Err(format!(
                "[swarm] has {name:?}, which is no setting: give it a default in [settings]"
            ));
        }
        self.check_application()?;

        let roles = &self.application.roles;
        if !roles.is_empty() {
            self.nodes = u16::try_from(roles.names().len()).unwrap_or(u16::MAX);
        }

        self.check()?;
        Ok(self)
    }

    fn check(&self) -> Result<(), String> {
        let is_plain = self.name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        if self.name.is_empty() || !is_plain {
            return Err(format!("name = {:?}: use only letters, digits, hyphens, dots and _", self.name));
        }
        if self.processes.is_empty() {
            return Err("there is no [[process]]; each process of a node needs one".to_owned());
        }
        if !(1..=99).contains(&self.nodes) {
            return Err(format!("nodes = {}: a cluster has 1 to 99 nodes", self.nodes));
        }

        if self.speaks_maelstrom() {
            self.check_for_maelstrom()?;
            return self.check_texts();
        }

        self.check_nodes()?;
        self.check_scenarios()?;

        for process in &self.processes {
            check_process(process)?;
        }
        self.application.own.check(self)?;
        self.check_texts()
    }

    /// Checks that the processes of each node fit together, and that clients can reach a node.
    fn check_nodes(&self) -> Result<(), String> {
        let application = &self.application;
        let nodes = NodeId::all(self.nodes);
        for node in &nodes {
            let processes = self.processes_of(*node);
            let serves_clients = application.has_client && application.serves_clients(*node);
            check_names(&processes)?;
            let client_port = if serves_clients { Some(&self.client.port) } else { None };
            check_ports(&processes, client_port)?;
        }

        // If no node serves clients, this fails with the error that no process has the client port.
        if !nodes.iter().any(|node| application.serves_clients(*node)) {
            check_ports(&[], Some(&self.client.port))?;
        }
        Ok(())
    }

    fn check_status(&self, variables: &crate::variables::Variables) -> Result<(), String> {
        match &self.status {
            Some(status) if status.has_leader() && self.cluster.leader.is_some() => {
                Err("has the field `leader`, so remove the probe `leader` from [cluster]".to_owned())
            }
            Some(status) => status.check(variables),
            None => Ok(()),
        }
    }

    /// Renders all templates with the values of an imaginary cluster, so that a misspelt variable is found
    /// before anything is started.
    fn check_texts(&self) -> Result<(), String> {
        let application = &self.application;
        for variables in self.imaginary_variables() {
            let node = NodeId(variables.node.id);
            for process in self.processes_of(node) {
                variables.check(&process).map_err(|why| format!("process {}: {why}", process.name))?;
            }

            if application.serves_clients(node) {
                variables.render_all(self.client.command.as_deref().unwrap_or_default())?;
                variables.render_all(&application.init).map_err(|why| format!("[cluster] init: {why}"))?;
            }

            if application.may_lead(node)
                && let Some(leader) = &self.cluster.leader
            {
                leader.validate(&variables).map_err(|why| format!("[cluster] leader: {why}"))?;
            }

            if application.may_lead(node) {
                self.check_status(&variables).map_err(|why| format!("[status] {why}"))?;
                let has_members = self.members.is_some();
                self.lifecycle.check(has_members, &variables).map_err(|why| format!("[lifecycle] {why}"))?;
            }

            if let Some(members) = &self.members {
                members.check(&variables).map_err(|why| format!("[members] {why}"))?;
            }
        }
        Ok(())
    }
}

/// Checks that the keys of a process fit together.
fn check_process(process: &Process) -> Result<(), String> {
    let Process { name, unit, start, restart, stop, env, user, .. } = process;

    let has_command = !(start.is_empty() && restart.is_empty() && env.is_empty());
    if unit.is_some() && (has_command || stop.is_some() || user.is_some()) {
        return Err(format!(
            "process {name}: with `unit`, systemd's unit sets what start, restart, stop, env and user would set; remove them"
        ));
    }

    if unit.is_some() && process.directory.is_some() {
        return Err(format!(
            "process {name}: with `unit`, systemd's unit sets the working directory; remove `directory`"
        ));
    }

    if let Some(stop) = stop
        && format!("SIG{stop}").parse::<Signal>().is_err()
    {
        return Err(format!("process {name}: stop = {stop:?} is no signal; use a name such as \"INT\""));
    }
    Ok(())
}

/// Checks that no process of a node has the name of another one, or replaces its files.
fn check_names(processes: &[Process]) -> Result<(), String> {
    let mut names = BTreeSet::new();
    let mut files = BTreeMap::new();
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
            // With another text in `joins`, the supervisor would empty the data directory at each start.
            if matches!(file.trim_start_matches("./"), "joins" | "ready") {
                return Err(format!(
                    "process {name}: Tribunal writes the file {file:?} itself: choose another name"
                ));
            }
            if files.insert(file, text).is_some_and(|other| other != text) {
                return Err(format!(
                    "process {name}: {file:?} would replace the file of another process: choose another name"
                ));
            }
        }
    }
    Ok(())
}

/// Checks that the ports of a node have different names, and that the node has the port named `client_port`.
fn check_ports(processes: &[Process], client_port: Option<&String>) -> Result<(), String> {
    let ports: BTreeSet<&str> =
        processes.iter().flat_map(|process| process.ports.keys()).map(String::as_str).collect();
    if ports.len() != processes.iter().map(|process| process.ports.len()).sum::<usize>() {
        return Err("two processes have a port of the same name: choose different names".to_owned());
    }

    let Some(port) = client_port.filter(|port| !ports.contains(port.as_str())) else { return Ok(()) };
    let known = if ports.is_empty() {
        String::new()
    } else {
        format!("; ports: {}", ports.into_iter().collect::<Vec<_>>().join(", "))
    };
    Err(format!("clients connect to port {port:?}, but no process has it{known}"))
}

//! Executes the commands of a scenario for a system with a definition.

pub(crate) mod program;
pub(crate) mod remote;

use crate::definition::Definition;
use crate::system_spec::with_setting;
use crate::variables::Variables;
use cluster::StartChange;
use std::collections::BTreeMap;
use std::net::SocketAddr;

impl Definition {
    /// Returns the address of a port of a node. `port` is its name or its number. Without one, it is the port
    /// of clients, or else the only port of the node.
    ///
    /// # Errors
    /// If the node has no such port.
    pub fn address_of(&self, node: &Variables, port: Option<&str>) -> Result<SocketAddr, String> {
        let ports = &node.node.port;
        let number = match port {
            Some(port) => port.parse().ok().or(ports.get(port).copied()),
            None if ports.len() == 1 => ports.values().next().copied(),
            None => ports.get(&self.client.port).copied(),
        };
        if let Some(number) = number {
            return Ok(SocketAddr::new(node.node.ip, number));
        }

        let wanted = port.unwrap_or(&self.client.port);
        let example = ports.keys().next().map_or("8080", String::as_str);
        Err(format!(
            "{} has no port {wanted:?}; end the line with one, as in `, port {example}`",
            node.node.name
        ))
    }

    /// Returns the settings of a change, with the values that `--set` would give them.
    ///
    /// # Errors
    /// If there is no such setting, or it describes the cluster and not a node.
    pub fn changed_settings(
        &self,
        change: &StartChange,
    ) -> Result<BTreeMap<String, serde_json::Value>, String> {
        let mut settings = BTreeMap::new();
        for (name, value) in &change.settings {
            if name.starts_with(crate::NODES_OF) || name == crate::SCENARIO_SETTING {
                return Err(format!("{name} cannot change during a run; use --set"));
            }
            let mut changed = with_setting(self.clone(), &format!("{name}={value}"))?;
            settings.extend(changed.settings.remove_entry(name));
        }
        Ok(settings)
    }
}

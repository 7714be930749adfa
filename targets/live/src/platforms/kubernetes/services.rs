//! The Services of a namespace, and their addresses on this machine.

use super::kubectl::Kubectl;
use super::objects::{list, name, tcp_port, text};
use crate::platforms::containers::helper_link::Mirror;
use cluster::HarnessError;
use serde_json::Value;
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The slots in a [`Mirror`] for Services. The lower ones are those of the nodes, by their numbers.
const SLOTS: std::ops::RangeInclusive<u8> = 100..=254;

/// A Service with an address of its own.
#[derive(Debug, Clone)]
pub struct Service {
    pub name: String,
    pub address: IpAddr,
    /// At least one.
    pub ports: Vec<ServicePort>,
}

/// A TCP port of a Service.
#[derive(Debug, Clone)]
pub struct ServicePort {
    name: String,
    pub number: u16,
    /// The port of the pods, unless the Service knows it by a name.
    target: Option<u16>,
}

impl ServicePort {
    fn of(port: &Value) -> Option<ServicePort> {
        let number = tcp_port(port, "port")?;
        Some(ServicePort {
            name: text(&port["name"]).to_owned(),
            number,
            target: tcp_port(port, "targetPort"),
        })
    }
}

impl Service {
    /// Returns the Services of a namespace, except headless ones.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub fn all(kubectl: &Kubectl) -> Result<Vec<Service>, HarnessError> {
        let all =
            kubectl.json(&format!("list the Services in {}", kubectl.place()), &["get", "services"], "")?;
        Ok(list(&all["items"]).filter_map(Service::of).collect())
    }

    fn of(service: &Value) -> Option<Service> {
        let ports: Vec<_> = list(&service["spec"]["ports"]).filter_map(ServicePort::of).collect();
        if ports.is_empty() {
            return None;
        }
        let address = text(&service["spec"]["clusterIP"]).parse().ok()?;
        Some(Service { name: name(service).to_owned(), address, ports })
    }

    /// Returns its port that leads to this port of the pods; `None` if that is not certain.
    pub fn port_for(&self, of_pods: u16) -> Option<u16> {
        if let [only] = &self.ports[..] {
            return Some(only.number);
        }
        let leading = self.ports.iter().find(|port| port.target.unwrap_or(port.number) == of_pods)?;
        Some(leading.number)
    }
}

/// Returns the slot of the Service with this index in a [`Mirror`].
pub fn slot(index: usize) -> Option<u8> {
    SLOTS.clone().nth(index)
}

/// Opens a port of this machine for each port of these Services. Returns the environment variables with their
/// addresses.
///
/// # Errors
/// If the kernel refuses.
pub fn open(services: &[Service], mirror: &Mirror) -> io::Result<Vec<(String, String)>> {
    if services.len() > SLOTS.len() {
        tracing::warn!("commands reach only the first {} of {} Services", SLOTS.len(), services.len());
    }

    let mut variables = Vec::new();
    for (service, slot) in services.iter().zip(SLOTS) {
        mirror.set_destination(slot, Some(service.address));
        variables.push(variable(&service.name, mirror.local_address(slot, service.ports[0].number)?));
        if service.ports.len() > 1 {
            for port in &service.ports {
                let name = format!("{}_{}", service.name, port.name);
                variables.push(variable(&name, mirror.local_address(slot, port.number)?));
            }
        }
    }
    Ok(variables)
}

/// Returns the environment variable with the address of a Service, or of one of its ports.
fn variable(name: &str, address: SocketAddr) -> (String, String) {
    (format!("TRIBUNAL_SERVICE_{}", name.to_ascii_uppercase().replace('-', "_")), address.to_string())
}

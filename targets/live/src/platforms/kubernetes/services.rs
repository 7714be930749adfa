//! The Services of a namespace, and their addresses on this machine.

use super::kubectl::Kubectl;
use super::objects::{list, name, tcp_port, text};
use crate::platforms::containers::helper_link::Mirror;
use cluster::HarnessError;
use serde_json::Value;
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The places in a [`Mirror`] that no node has.
const PLACES: std::ops::RangeInclusive<u8> = 100..=254;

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
        let port = |port: &Value| {
            let name = text(&port["name"]).to_owned();
            let target = tcp_port(port, "targetPort");
            Some(ServicePort { name, number: tcp_port(port, "port")?, target })
        };
        let ports: Vec<_> = list(&service["spec"]["ports"]).filter_map(port).collect();
        let address = text(&service["spec"]["clusterIP"]).parse().ok().filter(|_| !ports.is_empty())?;
        Some(Service { name: name(service).to_owned(), address, ports })
    }

    /// Returns its port that leads to this port of the pods; `None` if that is not certain.
    pub fn port_for(&self, of_pods: u16) -> Option<u16> {
        let leading = self.ports.iter().find(|port| port.target.unwrap_or(port.number) == of_pods);
        leading.or(self.ports.first().filter(|_| self.ports.len() == 1)).map(|port| port.number)
    }
}

/// Returns the place of the Service with this index in a [`Mirror`].
pub fn place(index: usize) -> Option<u8> {
    PLACES.clone().nth(index)
}

/// Opens a port of this machine for each port of these Services. Returns the environment variables with their
/// addresses.
///
/// # Errors
/// If the kernel refuses.
pub fn open(services: &[Service], mirror: &Mirror) -> io::Result<Vec<(String, String)>> {
    if services.len() > PLACES.len() {
        tracing::warn!("commands reach only the first {} of {} Services", PLACES.len(), services.len());
    }

    let mut variables = Vec::new();
    for (service, place) in services.iter().zip(PLACES) {
        mirror.lead(place, Some(service.address));
        let mut add = |suffix: &str, address: SocketAddr| {
            let name = format!("TRIBUNAL_SERVICE_{}{suffix}", service.name);
            variables.push((name.to_ascii_uppercase().replace('-', "_"), address.to_string()));
        };

        add("", mirror.entrance(place, service.ports[0].number)?);
        for ServicePort { name, number, .. } in service.ports.iter().filter(|_| service.ports.len() > 1) {
            add(&format!("_{name}"), mirror.entrance(place, *number)?);
        }
    }
    Ok(variables)
}

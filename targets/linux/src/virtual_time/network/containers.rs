//! What a Compose file changes in the network: published ports, fixed addresses, and containers that are
//! clients.
//!
//! Inside the network, each machine has the address that `address_of` gives it. A fixed address, which a
//! service declares, is an alias that is translated where programs pass or receive addresses. For faults, all
//! client containers count as the controller's machine, on which the other clients run.

use super::Network;
use crate::virtual_time::containers::Containers;
use crate::virtual_time::requests::{CONTROLLER, Host, address_of, host_of};
use std::net::{IpAddr, SocketAddr, SocketAddrV4};

impl Network {
    pub fn add_containers(&mut self, containers: &Containers) {
        self.published.clone_from(&containers.published);
        for (host, container) in &containers.machines {
            self.busy_polls.get_or_insert_default();
            self.fixed.extend(container.addresses.iter().map(|address| (*address, *host)));
            if container.is_client {
                self.clients.insert(*host);
                // Faults distinguish the connections of all clients only by their ports, so each client
                // starts at another port from 36,000 to 59,999. The prime stride spreads these ports.
                self.next_ports.insert(*host, 36_000 + (self.clients.len() * 7_919 % 24_000) as u16);
            }
        }
    }

    /// Returns the usual address of the machine that has this fixed one. Any other address stays.
    pub fn behind_fixed(&self, address: IpAddr) -> IpAddr {
        self.fixed
            .iter()
            .find(|(fixed, _)| *fixed == address)
            .map_or(address, |(_, host)| address_of(*host).into())
    }

    /// Returns an address as programs see it.
    pub fn as_fixed(&self, address: SocketAddr) -> SocketAddr {
        if address.port() == self.control_port {
            return address;
        }
        match self.fixed.iter().find(|(_, host)| address_of(*host) == address.ip()) {
            Some((fixed, _)) => (*fixed, address.port()).into(),
            None => address,
        }
    }

    /// Returns whether a node has reported to be ready, which it does by opening its control port.
    pub fn is_ready(&self, host: Host) -> bool {
        self.at_port(host, self.control_port).next().is_some()
    }

    /// Returns the machine that stands for `host` in faults: the controller for a client, otherwise `host`.
    pub(super) fn end(&self, host: Host) -> Host {
        if self.clients.contains(&host) { CONTROLLER } else { host }
    }

    pub(super) fn ends(&self, (from, to): (Host, Host)) -> (Host, Host) {
        (self.end(from), self.end(to))
    }

    /// Returns the address that stands for a caller in faults.
    pub(super) fn caller_in_faults(&self, caller: SocketAddrV4) -> SocketAddrV4 {
        host_of(*caller.ip())
            .map_or(caller, |host| SocketAddrV4::new(address_of(self.end(host)), caller.port()))
    }
}

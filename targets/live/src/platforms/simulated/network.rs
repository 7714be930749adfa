//! Sets the faults of simulated links, and reads their packet counts. Besides the links between nodes, there
//! are links between the nodes and the clients, which run on the machine of the controller.

use super::unexpected;
use crate::link::{LinkCondition, LinkCounts};
use crate::network::{Network, TrafficUnit};
use history::{End, Link};
use linux::virtual_time::{Answer, CONTROLLER, Host, LinkFaults, Request};
use parking_lot::Mutex;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct SimulatedNetwork {
    conditions: Mutex<BTreeMap<Link, LinkCondition>>,
}

/// Returns the machine of a node, or of the clients.
pub fn host_of(end: End) -> Host {
    end.node().map_or(CONTROLLER, |node| node.0)
}

/// Returns the machines at the ends of a link.
fn hosts(link: &Link) -> (Host, Host) {
    link.ends().map(host_of).into()
}

impl Network for SimulatedNetwork {
    fn traffic_unit(&self) -> TrafficUnit {
        TrafficUnit::Packets
    }

    fn has_client_links(&self) -> bool {
        true
    }

    fn links_where(&self, which: &dyn Fn(LinkCondition) -> bool) -> Vec<Link> {
        let conditions = self.conditions.lock();
        conditions.iter().filter(|(_, condition)| which(**condition)).map(|(link, _)| *link).collect()
    }

    fn change(&self, links: &[Link], change: &dyn Fn(&mut LinkCondition)) -> Result<(), String> {
        let mut conditions = self.conditions.lock();
        let mut faults = Vec::with_capacity(links.len());
        for link in links {
            let condition = conditions.entry(*link).or_default();
            change(condition);
            let link_faults = LinkFaults { is_cut: condition.cut, impairment: condition.impairment };
            faults.push((hosts(link), link_faults));
        }
        Request::SetFaults(faults).send().map(drop)
    }

    fn counts(&self, links: &[Link]) -> Result<Vec<LinkCounts>, String> {
        match Request::Traffic(links.iter().map(hosts).collect()).send()? {
            Answer::Traffic(counts) => Ok(counts),
            other => Err(unexpected(&other)),
        }
    }
}

//! The helpers on the machines of a cluster, as one network. A link fault is installed where its packets
//! arrive, so each helper knows all addresses and faults, and applies them to the pods on its machine.

use super::helper_pods::HelperPods;
use crate::control::namespaces::NamespaceRequest;
use crate::link::{LinkCondition, LinkCounts};
use crate::network::{Network, TrafficUnit};
use crate::platforms::containers::helper_link::Helper;
use crate::platforms::containers::site::{Reported, SiteRequest, changed_links};
use cluster::HarnessError;
use history::{Link, NodeId};
use linux::process::Process;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// The helpers of a run.
pub struct Machines {
    /// `None` in a run without privileges.
    pods: Option<HelperPods>,
    /// The seed for link faults.
    seed: u64,
    /// The address from which clients connect.
    clients: IpAddr,
    state: Mutex<State>,
    /// Held while a helper is started.
    starting: Mutex<()>,
}

#[derive(Default)]
struct State {
    /// The helpers, by the names of their machines.
    helpers: BTreeMap<String, Arc<Helper>>,
    /// The helper on the machine of each node's latest container.
    of_nodes: BTreeMap<NodeId, Arc<Helper>>,
    addresses: BTreeMap<NodeId, BTreeSet<IpAddr>>,
    conditions: BTreeMap<Link, LinkCondition>,
    /// Why a helper did not start.
    failure: Option<String>,
}

impl State {
    fn ask_all<T: DeserializeOwned>(&self, request: &SiteRequest) -> Result<Vec<T>, String> {
        // All helpers are asked even if one fails, so that a repair reaches the others.
        let answers: Vec<Result<T, String>> =
            self.helpers.values().map(|helper| helper.ask(request)).collect();
        answers.into_iter().collect()
    }
}

impl Machines {
    pub fn new(pods: Option<HelperPods>, seed: u64, clients: IpAddr) -> Machines {
        Machines { pods, seed, clients, state: Mutex::default(), starting: Mutex::default() }
    }

    /// Returns the helper on a machine, which is started if there is none yet; `None` in a run without
    /// privileges.
    ///
    /// # Errors
    /// If it does not start.
    pub fn helper(&self, machine: &str) -> Result<Option<Arc<Helper>>, HarnessError> {
        let _alone = self.starting.lock();
        let Some(pods) = &self.pods else { return Ok(None) };
        if let Some(helper) = self.state.lock().helpers.get(machine) {
            return Ok(Some(Arc::clone(helper)));
        }
        // A failure is recorded and ends the run. Otherwise the node on this machine would stay out of it.
        let started = pods.start_helper(machine);
        let helper = started.inspect_err(|error| self.state.lock().failure = Some(error.to_string()))?;

        // Bring the new helper up to date with all addresses and link faults.
        let mut state = self.state.lock();
        let addresses =
            state.addresses.iter().map(|(node, addresses)| SiteRequest::Readdress(*node, addresses.clone()));
        let faults = state
            .conditions
            .iter()
            .map(|(link, condition)| SiteRequest::SetLinks(vec![*link], condition.cut, condition.impairment));
        let first = [SiteRequest::Attach(Vec::new(), self.seed), SiteRequest::Clients(self.clients)];
        for request in first.into_iter().chain(addresses).chain(faults) {
            helper
                .ask::<()>(&request)
                .map_err(|why| HarnessError::new(format!("prepare the helper on {machine}"), why))?;
        }

        state.helpers.insert(machine.to_owned(), Arc::clone(&helper));
        Ok(Some(helper))
    }

    /// Makes a container the one of a node, and gives it the faults of its links. Returns its PID; `None` if
    /// it has ended.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn register(
        &self,
        node: NodeId,
        helper: Arc<Helper>,
        container: &str,
    ) -> Result<Option<u32>, String> {
        let Some(pid) = helper.ask(&SiteRequest::Find(container.to_owned()))? else { return Ok(None) };
        let reported = Reported { container: container.to_owned(), pid };
        let process: Option<Process> = helper.ask(&SiteRequest::Register(node, reported))?;

        self.state.lock().of_nodes.insert(node, helper);
        Ok(process.map(|process| process.pid))
    }

    /// Tells all helpers the addresses that the nodes have now. `current` is called under the lock, so that
    /// no older ones can follow.
    ///
    /// # Errors
    /// If one fails.
    pub fn readdress(
        &self,
        current: impl FnOnce() -> BTreeMap<NodeId, BTreeSet<IpAddr>>,
    ) -> Result<(), String> {
        let mut state = self.state.lock();
        let mut changed = current();
        changed.retain(|node, addresses| state.addresses.get(node) != Some(addresses));

        // An address may pass from one node to another, so the old addresses are cleared first.
        let cleared = changed.keys().map(|node| SiteRequest::Readdress(*node, BTreeSet::new()));
        let set = changed.iter().map(|(node, addresses)| SiteRequest::Readdress(*node, addresses.clone()));
        for request in cleared.chain(set) {
            state.ask_all::<()>(&request)?;
        }
        state.addresses.extend(changed);
        Ok(())
    }

    /// Executes a request on the machine of a node.
    ///
    /// # Errors
    /// If it fails there.
    pub fn ask<T: DeserializeOwned>(&self, node: NodeId, request: &SiteRequest) -> Result<T, String> {
        let helper = self.state.lock().of_nodes.get(&node).cloned();
        helper.ok_or("the run has no privileged helper on the machine of its pod")?.ask(request)
    }

    /// Executes a request on the machine of its node, or else on all, whose lists are joined.
    ///
    /// # Errors
    /// If it fails.
    pub fn in_namespaces(&self, request: &NamespaceRequest) -> Result<Value, String> {
        use NamespaceRequest::{ClientDrops, CutClients, Reset, View};

        let whole = SiteRequest::InNamespaces(request.clone());
        if let View(node) | ClientDrops(node) | Reset { node, .. } | CutClients { node, .. } = request {
            return self.ask(*node, &whole);
        }
        let lists: Vec<Option<Vec<Value>>> = self.state.lock().ask_all(&whole)?;
        Ok(lists.into_iter().collect::<Option<Vec<_>>>().map(|lists| lists.concat()).into())
    }

    /// Returns why a helper takes no more requests; `None` while all do.
    pub fn loss(&self) -> Option<String> {
        let state = self.state.lock();
        state.failure.clone().or_else(|| state.helpers.values().find_map(|helper| helper.loss()))
    }

    /// Ends all helpers and their faults.
    pub fn close(&self) {
        for helper in self.state.lock().helpers.values() {
            helper.close();
        }
    }
}

impl Network for Machines {
    fn traffic_unit(&self) -> TrafficUnit {
        TrafficUnit::Packets
    }

    fn links_where(&self, which: &dyn Fn(LinkCondition) -> bool) -> Vec<Link> {
        self.state
            .lock()
            .conditions
            .iter()
            .filter(|(_, condition)| which(**condition))
            .map(|(link, _)| *link)
            .collect()
    }

    fn change(&self, links: &[Link], change: &dyn Fn(&mut LinkCondition)) -> Result<(), String> {
        let mut state = self.state.lock();
        for (condition, links) in changed_links(links, |link| state.conditions.get(link).copied(), change) {
            // Recorded first, so that what only some helpers have done is repaired.
            state.conditions.extend(links.iter().map(|link| (*link, condition)));
            state.ask_all::<()>(&SiteRequest::SetLinks(links, condition.cut, condition.impairment))?;
        }
        Ok(())
    }

    fn counts(&self, links: &[Link]) -> Result<Vec<LinkCounts>, String> {
        let of_helpers: Vec<Vec<LinkCounts>> =
            self.state.lock().ask_all(&SiteRequest::Counts(links.to_vec()))?;
        let mut sums = vec![LinkCounts::default(); links.len()];
        for of_helper in of_helpers {
            for (sum, counts) in sums.iter_mut().zip(of_helper) {
                *sum += counts;
            }
        }
        Ok(sums)
    }
}

//! Sends requests to the machine on which an engine's containers run.
//!
//! A [`Site`] executes the requests: it signals processes, cuts links and so on. If this process is root on
//! the engine's machine, the site is part of this process. Otherwise the site runs in a privileged helper
//! container. [`Access`] hides the difference from its callers.

use super::container::Init;
use super::container_info::ContainerInfo;
use super::engine::Engine;
use super::helper_container::HelperContainer;
use crate::link::{LinkCondition, LinkCounts};
use crate::network::{Network, TrafficUnit};
use crate::platforms::containers::helper_link::Helper;
use crate::platforms::containers::site::{Site, SiteRequest, Sockets, changed_links, network_identity};
use history::{Link, LinkFault, NodeId};
use linux::process::Process;
use nix::unistd::Pid;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Once};

/// The advice if a helper does not start.
const NEEDS: &str = "The engine must allow a privileged container with the processes and the network of its machine, and that must have \
                     the same processor as this one. Otherwise run Tribunal as root on that machine";

/// Executes requests where the containers run.
pub enum Access {
    /// This process executes the requests.
    Direct(Box<Site>),
    /// A helper container executes the requests.
    Helper(HelperContainer),
}

impl Access {
    /// Starts a helper container with the program `tribunal`. `why` is the reason why this process cannot
    /// inject the faults itself.
    ///
    /// # Errors
    /// If it does not start.
    pub fn by_helper(engine: &Engine, program: &Path, why: &str) -> Result<Access, String> {
        static ANNOUNCED: Once = Once::new();
        ANNOUNCED.call_once(|| tracing::warn!("{why}, so a privileged helper container injects the faults"));

        let started = HelperContainer::start(engine, program)
            .and_then(|container| container.helper.execute(&SiteRequest::Identity).map(|_| container));
        started
            .map(Access::Helper)
            .map_err(|error| format!("{why}, so it needs a helper container, but {error}. {NEEDS}"))
    }

    /// Executes a request, and returns its answer.
    ///
    /// # Errors
    /// If it fails, or the helper is lost.
    pub fn ask<T: DeserializeOwned>(&self, request: SiteRequest) -> Result<T, String> {
        let answer = match self {
            Access::Direct(site) => site.execute(request).map_err(|why| why.to_string()),
            Access::Helper(container) => container.helper.execute(&request),
        };
        serde_json::from_value(answer?).map_err(|why| format!("{why}; please report this bug"))
    }

    /// Returns the helper, if this process cannot connect to the addresses of containers.
    pub fn helper_in_other_network(&self) -> Option<&Helper> {
        let Access::Helper(HelperContainer { helper, .. }) = self else { return None };
        let of_helper = self.ask::<String>(SiteRequest::Identity).ok();
        if of_helper.is_none() || of_helper != network_identity() { Some(helper) } else { None }
    }

    /// Returns why no more requests can be executed; `None` while they can.
    pub fn loss(&self) -> Option<String> {
        if let Access::Helper(container) = self { container.helper.loss() } else { None }
    }

    /// Returns the TCP sockets of a container; `None` if it is not running.
    ///
    /// # Errors
    /// Those of [`Access::ask`].
    pub fn sockets(&self, container: &ContainerInfo) -> Result<Option<Sockets>, String> {
        let Some(reported) = container.reported() else { return Ok(None) };
        self.ask(SiteRequest::Sockets(reported))
    }

    /// Assigns a container to a node, and returns its init process; `None` if it is not running.
    ///
    /// # Errors
    /// Those of [`Access::ask`].
    pub fn register(
        self: &Arc<Self>,
        node: NodeId,
        container: &ContainerInfo,
    ) -> Result<Option<Arc<dyn Init>>, String> {
        let Some(reported) = container.reported() else { return Ok(None) };
        let process: Option<Process> = self.ask(SiteRequest::Register(node, reported))?;
        Ok(process.map(|process| Arc::new(Registered { access: Arc::clone(self), process }) as Arc<dyn Init>))
    }

    /// Ends the faults that would keep the engine from removing containers, and removes the helper.
    ///
    /// # Errors
    /// If something is left: what.
    pub fn close(&self) -> Result<(), String> {
        match self {
            Access::Direct(site) => site.release(),
            Access::Helper(container) => container.remove()?,
        }
        Ok(())
    }

    fn conditions(&self) -> Result<Vec<(Link, LinkCondition)>, String> {
        let links: Vec<(Link, bool, LinkFault)> = self.ask(SiteRequest::Links)?;
        Ok(links
            .into_iter()
            .map(|(link, cut, impairment)| (link, LinkCondition { cut, impairment }))
            .collect())
    }
}

impl Network for Access {
    fn traffic_unit(&self) -> TrafficUnit {
        TrafficUnit::Packets
    }

    fn links_where(&self, which: &dyn Fn(LinkCondition) -> bool) -> Vec<Link> {
        // The faults of a lost helper have ended with it.
        let conditions = self.conditions().unwrap_or_default();
        conditions.into_iter().filter(|(_, condition)| which(*condition)).map(|(link, _)| link).collect()
    }

    fn change(&self, links: &[Link], change: &dyn Fn(&mut LinkCondition)) -> Result<(), String> {
        let before: BTreeMap<Link, LinkCondition> = self.conditions()?.into_iter().collect();
        for (condition, links) in changed_links(links, |link| before.get(link).copied(), change) {
            self.ask::<()>(SiteRequest::SetLinks(links, condition.cut, condition.impairment))?;
        }
        Ok(())
    }

    fn counts(&self, links: &[Link]) -> Result<Vec<LinkCounts>, String> {
        self.ask(SiteRequest::Counts(links.to_vec()))
    }
}

/// The init process of a node's container.
#[derive(Debug)]
struct Registered {
    access: Arc<Access>,
    process: Process,
}

impl Init for Registered {
    fn pid(&self) -> Pid {
        Pid::from_raw(self.process.pid.cast_signed())
    }

    /// The loss of the helper must not look like an exit of the node.
    fn is_alive(&self) -> bool {
        self.access.ask(SiteRequest::IsAlive(self.process)).unwrap_or(true)
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if let Access::Direct(_) = self { "Direct" } else { "Helper" })
    }
}

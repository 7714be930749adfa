//! Checks which faults can be injected on each host.

use super::agent_connection::AgentConnection;
use super::deploy::AgentProgram;
use super::reachability::{self, IdleHost, NodePorts};
use super::{HostLine, SshOptions};
use agent::protocol::{Answer, Request};
use cluster::HarnessError;
use history::FaultKind;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread;

/// Whether one kind of fault can be injected on one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostAbility {
    /// The host's name, as in the hosts file.
    pub host: String,
    /// The kind of fault.
    pub fault: FaultKind,
    /// `Ok` if the fault can be injected; otherwise why not, and what to do.
    pub able: Result<(), String>,
}

/// Checks on every host which faults can be injected there. This copies the program to the host and injects
/// nothing. The results are in the order of the hosts; if a host cannot be used at all, or a reference node
/// could not be reached there, each of its results says why.
///
/// # Errors
/// If the program to deploy cannot be read.
pub fn probe(hosts: &[HostLine], options: &SshOptions) -> Result<Vec<HostAbility>, HarnessError> {
    probe_with_ports(hosts, options, &NodePorts::of_reference_node(options.ports))
}

/// Like [`probe`], for nodes with these ports.
pub(super) fn probe_with_ports(
    hosts: &[HostLine],
    options: &SshOptions,
    ports: &NodePorts,
) -> Result<Vec<HostAbility>, HarnessError> {
    let deployment = AgentProgram::load(options.program.as_deref())?;
    let started = in_parallel(hosts, |host| -> Result<_, HarnessError> {
        let home = format!("{}/probe", options.remote_dir);
        let agent = Arc::new(AgentConnection::open(host, options, &deployment, &home, drop)?);
        Ok(IdleHost { name: &host.name, address: host.data(options)?, ports: ports.clone(), agent })
    });

    let idle: Vec<IdleHost<'_>> = started.iter().flatten().cloned().collect();
    // There is one result for each host with an agent, so the loop below takes none for the other hosts.
    let mut checks = reachability::check(&idle).into_iter();
    drop(idle);
    let mut usable = Vec::new();
    for (host, started) in hosts.iter().zip(started) {
        let agent = started.and_then(|idle| checks.next().unwrap_or(Ok(())).map(|()| idle.agent));
        usable.push((host, agent));
    }
    Ok(in_parallel(usable, |(host, agent)| abilities(host, agent)).concat())
}

/// Calls `action` for each item in a thread of its own, and returns the results in the same order.
pub(super) fn in_parallel<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    action: impl Fn(I) -> T + Sync,
) -> Vec<T> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| action(item))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic))).collect()
    })
}

fn abilities(host: &HostLine, agent: Result<Arc<AgentConnection>, HarnessError>) -> Vec<HostAbility> {
    let reached = agent.map_err(|why| why.to_string());
    let abilities: Vec<_> = match reached.and_then(|remote| remote.request(Request::Probe)) {
        Ok(Answer::Abilities(abilities)) => {
            abilities.into_iter().map(|ability| (ability.fault, ability.able)).collect()
        }
        Ok(other) => vec![(FaultKind::Partition, Err(other.unexpected()))],
        Err(why) => FaultKind::BASIC.into_iter().map(|fault| (fault, Err(why.clone()))).collect(),
    };
    abilities.into_iter().map(|(fault, able)| HostAbility { host: host.name.clone(), fault, able }).collect()
}

//! Hosts that are reached over SSH, with one node on each.
//!
//! Links are cut and impaired at the receiving host, which drops or delays packets from the data addresses of
//! other hosts. Other traffic is not affected, so the controller's connections keep working.

use super::probe::{in_parallel, probe_with_ports};
use super::reachability::{self, IdleHost, NodePorts};
use super::{AgentProgram, HostLine, RemoteHost, SshOptions};
use crate::control::node_control::NodeControl;
use crate::link::{LinkCondition, LinkCounts};
use crate::network::{Network, TrafficUnit};
use crate::platform::{ChildProcess, Hosts, Placement, Platform};
use crate::platforms::runtime;
use agent::protocol::{self, Answer, DiskRequest, ProcessState, Request};
use cluster::{Framing, HarnessError, NodeCommand, NodeConfig};
use history::{FaultKind, Link, NodeId, Rng};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};
use tokio::runtime::Runtime;
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::block_in_place;

/// The platform of `--on ssh`: hosts that are reached over SSH, one for each node. Each runs an agent, a copy
/// of this program, which uses only [`SshOptions::remote_dir`] and its own processes, mounts and packet
/// filter table. At the end the agent removes the node and all faults; the copy of the program stays for
/// later runs.
#[derive(Debug)]
pub struct SshPlatform {
    lines: Vec<HostLine>,
    options: SshOptions,
    /// The ports that are tried before the nodes start.
    ports: BTreeMap<NodeId, NodePorts>,
    abilities: OnceLock<BTreeMap<FaultKind, Result<(), String>>>,
}

impl SshPlatform {
    /// Creates a platform of these hosts, the first for the first node, without connecting to them.
    pub fn new(lines: Vec<HostLine>, options: SshOptions) -> SshPlatform {
        SshPlatform { lines, options, ports: BTreeMap::new(), abilities: OnceLock::new() }
    }

    /// Names the ports of the nodes, so that a firewall is found before they start.
    #[must_use]
    pub fn with_ports(self, ports: BTreeMap<NodeId, NodePorts>) -> SshPlatform {
        SshPlatform { ports, ..self }
    }

    /// Returns an error for each of the connected hosts on which a node could not be reached.
    fn unreachable(&self, hosts: &SshHosts) -> Vec<HarnessError> {
        let mut idle = Vec::new();
        for (node, host) in &hosts.hosts {
            let Ok(agent) = host.agent() else { continue };
            let ports = self.ports.get(node).cloned().unwrap_or_default();
            idle.push(IdleHost { name: &host.line.name, address: host.listen, ports, agent });
        }
        reachability::check(&idle).into_iter().filter_map(Result::err).collect()
    }

    /// Returns which faults are available on all hosts. Hosts that cannot be reached are ignored here: the
    /// start of the cluster reports them.
    fn probe_hosts(&self) -> BTreeMap<FaultKind, Result<(), String>> {
        let abilities =
            probe_with_ports(&self.lines, &self.options, &NodePorts::default()).unwrap_or_default();
        // A host that was reached can at least kill its node.
        let reached: BTreeSet<&str> = abilities
            .iter()
            .filter(|row| row.fault == FaultKind::Kill && row.able.is_ok())
            .map(|row| row.host.as_str())
            .collect();

        let mut on_all_hosts = BTreeMap::new();
        for kind in FaultKind::BASIC {
            let mut rows =
                abilities.iter().filter(|row| row.fault == kind && reached.contains(row.host.as_str()));
            let refusal = rows.find_map(|row| Some(format!("{}: {}", row.host, row.able.as_ref().err()?)));
            on_all_hosts.insert(kind, refusal.map_or(Ok(()), Err));
        }
        on_all_hosts
    }
}

impl Platform for SshPlatform {
    fn set_up(
        &self,
        nodes: &[NodeId],
        _: Framing,
        rng: &Rng,
    ) -> Result<(Runtime, Arc<dyn Hosts>), HarnessError> {
        let runtime = runtime()?;
        let options = Arc::new(self.options.clone());
        let deployment = Arc::new(AgentProgram::load(self.options.program.as_deref())?);
        let run = run_name();
        let mut hosts = BTreeMap::new();
        for (node, line) in nodes.iter().zip(&self.lines) {
            // Each node has one directory, so that nothing is left when that is removed.
            let home = format!("{}/runs/{run}-{node}", options.remote_dir);
            let seed = link_seed(rng, *node);
            let host = RemoteHost::new(*node, line.clone(), options.clone(), deployment.clone(), home, seed)?;
            hosts.insert(*node, Arc::new(host));
        }
        refuse_shared_addresses(&hosts)?;

        let hosts = SshHosts { hosts, options, links: Mutex::default() };
        let mut errors: Vec<HarnessError> = in_parallel(hosts.hosts.values(), RemoteHost::connect)
            .into_iter()
            .flat_map(Result::err)
            .collect();
        errors.extend(self.unreachable(&hosts));
        match errors.as_slice() {
            [] => Ok((runtime, Arc::new(hosts))),
            [error] => Err(error.clone()),
            errors => {
                let all: Vec<String> = errors.iter().map(HarnessError::to_string).collect();
                Err(HarnessError::new(format!("reach {} hosts", all.len()), all.join("\n")))
            }
        }
    }

    fn check_fault(&self, kind: FaultKind) -> Result<(), String> {
        let able = self.abilities.get_or_init(|| self.probe_hosts());
        able.get(&kind).cloned().unwrap_or(Ok(()))
    }

    fn no_spares_advice(&self) -> &'static str {
        super::NEEDS_SPARES
    }

    fn is_local(&self) -> bool {
        false
    }
}

/// Checks that every node has an address of its own. All nodes use the same ports, and link faults apply to
/// whole addresses.
fn refuse_shared_addresses(hosts: &BTreeMap<NodeId, Arc<RemoteHost>>) -> Result<(), HarnessError> {
    let mut names = BTreeMap::new();
    for host in hosts.values() {
        let name = &host.line.name;
        let address = host.listen;
        if let Some(other) = names.insert(address, name) {
            let why = format!("{other} and {name} have the same address, {address}");
            return Err(HarnessError::new("run a node on each host", why).advise(
                "nodes need different addresses: name them in the hosts file (data=IP), and each machine only once",
            ));
        }
    }
    Ok(())
}

/// Returns a name that no other run on these hosts has. The agent recognises directories by it
/// ([`agent::is_run_directory`]).
fn run_name() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("{}-{}", now.as_millis(), std::process::id())
}

/// Returns the random seed for faults of the links to a node. With the same seed, several nodes would lose
/// the same packets of a sender.
fn link_seed(rng: &Rng, node: NodeId) -> u64 {
    rng.split(&format!("network of {node}")).bits()
}

/// The hosts of a running cluster.
struct SshHosts {
    hosts: BTreeMap<NodeId, Arc<RemoteHost>>,
    options: Arc<SshOptions>,
    links: Mutex<Links>,
}

/// The link faults between the hosts, and the packet counts of links.
#[derive(Debug, Default)]
struct Links {
    /// The conditions that the links should have.
    conditions: BTreeMap<Link, LinkCondition>,
    /// The earlier conditions of links that could not be changed, and so may still have them.
    unchanged: BTreeMap<Link, LinkCondition>,
    /// The nodes that are silent because of a power cut.
    silent: BTreeSet<NodeId>,
    /// The counts of each link when they were last read.
    last: BTreeMap<Link, LinkCounts>,
    /// The counts of each link from before the current agent started.
    past: BTreeMap<Link, LinkCounts>,
}

impl SshHosts {
    fn host(&self, node: NodeId) -> &Arc<RemoteHost> {
        self.hosts.get(&node).expect("only members have a host")
    }

    /// Link faults apply only to packets from a host's data address. Returns the reasons why packets from
    /// these nodes to the given addresses may have another source address.
    fn wrong_sources(&self, destinations: BTreeMap<NodeId, Vec<IpAddr>>) -> Vec<String> {
        let port = self.options.ports.peers;
        // Send all requests before waiting for the first answer.
        let mut sent = Vec::new();
        for (node, at) in destinations {
            let host = self.host(node);
            sent.push((host, host.send_request(Request::SendProbes { from: host.listen, at, port })));
        }

        let mut reasons = Vec::new();
        for (host, pending) in sent {
            // A failed check does not matter here, because the packet counts show the effect.
            if let Ok(Answer::WrongSource(why)) = pending.and_then(|pending| pending.wait()) {
                reasons.push(format!("{}: {why}", host.label()));
            }
        }
        reasons
    }
}

impl Hosts for SshHosts {
    fn placement(&self, node: NodeId) -> Placement {
        Placement::direct(node, self.hosts.keys(), self.options.ports, |node| self.host(node).listen)
    }

    fn config_on_host(&self, config: &NodeConfig) -> NodeConfig {
        let host = self.host(config.node);
        let home = PathBuf::from(&host.home);
        NodeConfig {
            data: home.join("data"),
            ready: home.join("ready"),
            // Clocks of hosts differ, so the times of their messages could not be compared.
            messages: None,
            parent: host.agent_pid(),
            ..config.clone()
        }
    }

    fn node_control(self: Arc<Self>) -> Arc<dyn NodeControl> {
        self
    }

    /// Copies the node's ready file to this machine, where the system's adapter reads it.
    fn fetch_ready_file(&self, config: &NodeConfig) -> io::Result<()> {
        match self.host(config.node).request(Request::Ready).map_err(io::Error::other)? {
            Answer::Ready(Some(text)) => fs::write(&config.ready, text),
            _ => Ok(()),
        }
    }

    fn report_lost_hosts(&self, sender: UnboundedSender<NodeId>) {
        for host in self.hosts.values() {
            host.watch(sender.clone());
        }
    }

    fn is_connected(&self, node: NodeId) -> bool {
        self.host(node).is_connected()
    }

    fn is_busy(&self, node: NodeId) -> bool {
        self.host(node).is_busy()
    }

    fn reconnect(&self, node: NodeId) -> Result<(), HarnessError> {
        let mut links = self.links.lock();
        // The new agent counts from zero, so the counts so far become the base.
        let Links { last, past, .. } = &mut *links;
        for (link, counts) in last.iter().filter(|(link, _)| link.to.node() == Some(node)) {
            past.insert(*link, *counts);
        }
        drop(links);
        self.host(node).reconnect()
    }

    /// Runs the copy of the program on the host.
    fn command_on_host(&self, config: &NodeConfig, launch: NodeCommand) -> io::Result<NodeCommand> {
        let there = self.host(config.node).path_on_host(&launch.program);
        Ok(NodeCommand { program: there.map_or(launch.program.clone(), PathBuf::from), ..launch })
    }

    fn spawn(&self, node: NodeId, command: Command) -> io::Result<Box<dyn ChildProcess>> {
        Ok(Box::new(self.host(node).start(&command)?))
    }

    fn silence(&self, node: NodeId) -> Result<(), String> {
        let peers = self.hosts.values().filter(|peer| peer.node != node).map(|peer| peer.listen).collect();
        // This is recorded first: if only the answer is lost, the node is silent and must be repaired.
        self.links.lock().silent.insert(node);
        block_in_place(|| self.host(node).request(Request::Silence { peers })).map(drop)
    }

    fn end_silence(&self, node: NodeId) -> Result<(), String> {
        if !self.links.lock().silent.remove(&node) {
            return Ok(());
        }
        block_in_place(|| self.host(node).request(Request::EndSilence)).map(drop)
    }

    fn network(&self) -> &dyn Network {
        self
    }

    fn clean_up(&self) -> Result<(), String> {
        let left: Vec<String> = in_parallel(self.hosts.values(), RemoteHost::remove_directory)
            .into_iter()
            .filter_map(Result::err)
            .collect();
        if left.is_empty() { Ok(()) } else { Err(left.join("; ")) }
    }
}

impl Network for SshHosts {
    fn traffic_unit(&self) -> TrafficUnit {
        TrafficUnit::Packets
    }

    fn links_where(&self, which: &dyn Fn(LinkCondition) -> bool) -> Vec<Link> {
        let links = self.links.lock();
        let conditions = links.conditions.iter().chain(&links.unchanged);
        let selected = conditions.filter(|(_, condition)| which(**condition)).map(|(link, _)| *link);
        selected.collect::<BTreeSet<Link>>().into_iter().collect()
    }

    /// Updates all hosts in parallel.
    fn change(&self, links: &[Link], change: &dyn Fn(&mut LinkCondition)) -> Result<(), String> {
        // Record the new conditions. A link stays in `unchanged` until its receiver has confirmed them.
        let mut faults_by_receiver: BTreeMap<NodeId, BTreeMap<IpAddr, protocol::SourceFaults>> =
            BTreeMap::new();
        let mut destinations: BTreeMap<NodeId, Vec<IpAddr>> = BTreeMap::new();
        let mut state = self.links.lock();
        let Links { conditions, unchanged, .. } = &mut *state;
        for link in links.iter().filter_map(Link::nodes) {
            let condition = conditions.entry(link.into()).or_default();
            unchanged.entry(link.into()).or_insert(*condition);
            change(condition);
            let from = self.host(link.from).listen;
            let to = self.host(link.to).listen;
            let faults = protocol::SourceFaults { cut: condition.cut, policy: condition.impairment };
            faults_by_receiver.entry(link.to).or_default().insert(from, faults);
            if *condition != LinkCondition::default() {
                destinations.entry(link.from).or_default().push(to);
            }
        }
        drop(state);

        block_in_place(|| {
            let mut sent = Vec::new();
            for (node, conditions) in faults_by_receiver {
                let host = self.host(node);
                sent.push((host, host.set_link_faults(conditions)));
            }

            let mut failures = Vec::new();
            for (host, pending) in sent {
                match pending.and_then(|pending| pending.wait()) {
                    Ok(_) => self
                        .links
                        .lock()
                        .unchanged
                        .retain(|link, _| link.to.node() != Some(host.node) || !links.contains(link)),
                    Err(why) => failures.push(format!("{}: {why}", host.label())),
                }
            }
            failures.extend(self.wrong_sources(destinations));
            if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
        })
    }

    /// For hosts that are disconnected, returns the last known counts.
    fn counts(&self, links: &[Link]) -> Result<Vec<LinkCounts>, String> {
        let receivers = links.iter().filter_map(|link| link.to.node());
        let pending_counts: BTreeMap<NodeId, _> =
            receivers.map(|node| (node, self.host(node).send_request(Request::Counts))).collect();
        let answers = block_in_place(|| {
            let answers = pending_counts
                .into_iter()
                .map(|(node, pending)| (node, pending.and_then(|pending| pending.wait())));
            answers.collect::<BTreeMap<_, _>>()
        });
        let mut state = self.links.lock();
        let Links { last, past, .. } = &mut *state;
        let mut counts = Vec::new();
        for link in links {
            if let Some(Link { from, to }) = link.nodes()
                && let Some(Ok(Answer::Counts(answers))) = answers.get(&to)
            {
                let now = answers.get(&self.host(from).listen).copied().unwrap_or_default();
                let before = past.get(link).copied().unwrap_or_default();
                last.insert(*link, before + now);
            }
            counts.push(last.get(link).copied().unwrap_or_default());
        }
        Ok(counts)
    }
}

/// Each agent unmounts its disk before it removes the node's directory or exits.
impl NodeControl for SshHosts {
    fn request(&self, node: NodeId, request: Request, _: Option<&Path>) -> Result<Answer, String> {
        let host = self.host(node);
        match request {
            Request::Mount => {
                host.mount().map(|()| Answer::Done).map_err(|why| format!("{}: {why}", host.line.name))
            }
            Request::LossyDisk(DiskRequest::SetModel(model)) => host.set_disk_model(model),
            Request::SetDiskFaults(faults) => host.set_disk_faults(faults),
            Request::Pressure => block_in_place(|| host.request(request)),
            // If the agent has ended, it has removed all limits.
            Request::Release => block_in_place(|| host.request(request))
                .or_else(|why| if host.is_connected() { Err(why) } else { Ok(Answer::Done) }),
            _ => host.request(request),
        }
    }

    fn signal(&self, node: NodeId, _: Pid, signal: Signal) -> io::Result<()> {
        let request = match signal {
            Signal::SIGKILL => Request::Kill,
            Signal::SIGTERM => Request::Terminate,
            Signal::SIGSTOP => Request::Pause,
            Signal::SIGCONT => Request::Resume,
            _ => return Err(io::ErrorKind::Unsupported.into()),
        };
        // The caller checks the process to see the effect.
        self.host(node).send_request(request).map(drop).map_err(io::Error::other)
    }

    fn is_stopped(&self, node: NodeId, pid: Pid) -> Option<bool> {
        match self.host(node).request(Request::Status) {
            Ok(Answer::Process(process)) if process.pid.cast_signed() == pid.as_raw() => {
                match process.state {
                    ProcessState::Gone => None,
                    ProcessState::Runs => Some(false),
                    ProcessState::Stopped => Some(true),
                }
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_links_to_each_node_have_their_own_random_seed() {
        let rng = Rng::new(7);
        assert_ne!(link_seed(&rng, NodeId(1)), link_seed(&rng, NodeId(2)));
        assert_eq!(link_seed(&rng, NodeId(1)), link_seed(&Rng::new(7), NodeId(1)));
    }

    #[test]
    fn the_directory_of_a_run_is_recognised() {
        let name = format!("{}-{}", run_name(), NodeId(12));
        assert!(agent::is_run_directory(&name), "{name}");
    }

    /// Returns the hosts in a hosts file. They are never connected, so every request to them fails.
    fn hosts(text: &str) -> BTreeMap<NodeId, Arc<RemoteHost>> {
        let options = Arc::new(SshOptions { config: Some("none".into()), ..SshOptions::default() });
        let program = Arc::new(AgentProgram::load(Some(Path::new("/dev/null"))).unwrap());
        let host = |(node, line): (NodeId, HostLine)| {
            let host = RemoteHost::new(node, line, options.clone(), program.clone(), String::new(), 0);
            (node, Arc::new(host.unwrap()))
        };
        let lines = HostLine::parse(text).unwrap();
        NodeId::all(lines.len() as u16).into_iter().zip(lines).map(host).collect()
    }

    #[test]
    fn hosts_that_share_an_address_are_refused() {
        // As if one machine had published two containers.
        let shared = hosts("10.0.0.1:2201\n10.0.0.1:2202");
        let why = refuse_shared_addresses(&shared).unwrap_err().to_string();
        assert!(why.contains("10.0.0.1:2201 and 10.0.0.1:2202 have the same address, 10.0.0.1"), "{why}");
        refuse_shared_addresses(&hosts("10.0.0.1:2201 data=10.1.0.1\n10.0.0.1:2202 data=10.1.0.2")).unwrap();
    }

    #[test]
    fn a_link_that_could_not_be_repaired_is_repaired_by_the_next_attempt() {
        let hosts = hosts("m1 10.0.0.1 data=10.0.0.1\nm2 10.0.0.2 data=10.0.0.2");
        let hosts = SshHosts { hosts, options: Arc::default(), links: Mutex::default() };
        let link = Link::between(NodeId(1), NodeId(2));
        let is_cut = |condition: LinkCondition| condition.cut;
        hosts.links.lock().conditions.insert(link, LinkCondition { cut: true, ..LinkCondition::default() });
        for _ in 0..2 {
            assert_eq!(hosts.links_where(&is_cut), [link]);
            let error = hosts.change(&[link], &|condition| condition.cut = false).unwrap_err();
            assert!(error.contains("disconnected"), "{error}");
        }
        assert_eq!(hosts.links_where(&is_cut), [link]);
    }
}

//! The network between containers. Packets are dropped or impaired where they arrive, in the receiving
//! container's network namespace.
//!
//! A container has an address on each of its networks, for IPv4 and IPv6. A link is cut or impaired for all
//! of them, including those that the engine does not report.
//!
//! Each container has an [`InputFilter`], which is lost with its network namespace. So this module records
//! the faults and the counts of each link, and installs the faults again when a restarted container is
//! registered. Until then, the peers from which it is cut off drop its replies.
//!
//! A filter counts by source address, not by link. The counts of a link are `past_counts`, plus what the
//! receiver's filter shows for the sender's current addresses, minus `excluded`. Counts move to `past_counts`
//! before that sum would lose them: when a cut is repaired (the kernel deletes its counter), when the filter
//! is replaced, and when the sender gives up its addresses.

use super::process::ContainerProcess;
use crate::link::{LinkCondition, LinkCounts};
use crate::network::{Network, TrafficUnit, local_addresses};
use history::{Link, LinkFault, NodeId};
use linux::net::{InputFilter, Namespace, NetError, Silence, Traffic};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{fs, io};

/// The name of this program's table in each container's packet filter.
const TABLE: &str = "tribunal";
/// The discard port, on which nothing answers (RFC 863).
const DISCARD: u16 = 9;
/// How long it may take until a cut drops packets on every path of a link.
const CUT_TIMEOUT: Duration = Duration::from_millis(500);

/// An address of a container, and the network that the address belongs to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Attachment {
    /// The network's name in the engine.
    pub network: String,
    /// The container's address in this network.
    pub address: IpAddr,
}

/// The network between containers, with a packet filter in each that cuts and impairs the links to it. Except
/// in pods, a container's network namespace ends with its process, so these faults are installed again when
/// it restarts.
#[derive(Debug)]
pub struct ContainerNetwork {
    /// The addresses of each node, with their networks.
    attachments: BTreeMap<NodeId, Vec<Attachment>>,
    /// The random seed for packet loss and other random faults.
    seed: u64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Every address that a node has or had, unless it has given it up.
    addresses: BTreeMap<NodeId, BTreeSet<IpAddr>>,
    conditions: BTreeMap<Link<NodeId>, LinkCondition>,
    /// The receiving side of each container that has a network namespace. Its process may have ended.
    ingresses: BTreeMap<NodeId, Ingress>,
    /// The packet counts of each link that its filter no longer shows for the sender's current addresses.
    past_counts: BTreeMap<Link<NodeId>, LinkCounts>,
    /// What the filters have counted for each link, but is not its traffic: the probes of its cuts, and the
    /// packets of earlier owners of its addresses.
    excluded: BTreeMap<Link<NodeId>, LinkCounts>,
    /// For each node that is being started, the links on which its peers drop its replies until then.
    blocked: BTreeMap<NodeId, Vec<Link<NodeId>>>,
}

/// The receiving side of all links to one container.
#[derive(Debug)]
struct Ingress {
    process: Arc<ContainerProcess>,
    /// Identifies the container's network namespace: the target of the link `/proc/PID/ns/net`.
    namespace: PathBuf,
    network: Namespace,
    filter: InputFilter,
    probe: Probe,
    /// It is set when the container loses power.
    silence: Option<Silence>,
}

/// Sends probe packets from inside a container.
#[derive(Debug)]
struct Probe {
    ipv4: UdpSocket,
    /// `None` where IPv6 is disabled.
    ipv6: Option<UdpSocket>,
}

impl ContainerNetwork {
    /// Creates the network between nodes with these addresses, none of which is running yet. `seed` is the
    /// random seed for impaired links.
    pub fn new(attachments: BTreeMap<NodeId, Vec<Attachment>>, seed: u64) -> ContainerNetwork {
        let addresses = attachments
            .iter()
            .map(|(node, attachments)| (*node, attachments.iter().map(|at| at.address).collect()));
        let state = State { addresses: addresses.collect(), ..State::default() };
        ContainerNetwork { attachments, seed, state: Mutex::new(state) }
    }

    /// Starts a node by `start`, which must call [`ContainerNetwork::register`]. If the node has cut incoming
    /// links, its peers drop its replies until its packet filter exists, so that no connection from those
    /// peers can be established in the meantime.
    ///
    /// # Errors
    /// If `start` fails, or the kernel refuses. Then the peers accept the node's replies again.
    pub fn start_node<T>(&self, node: NodeId, start: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let started = self.block_replies(node).map_err(io::Error::other).and_then(|()| start());
        started.map_err(|why| match self.unblock_replies(node) {
            Ok(()) => why,
            Err(also) => {
                io::Error::new(why.kind(), format!("{why}; and its peers still drop its replies: {also}"))
            }
        })
    }

    /// Makes the peers from which a node is cut off drop its replies.
    pub(super) fn block_replies(&self, node: NodeId) -> Result<(), NetError> {
        let mut state = self.state.lock();
        let addresses = state.of(node);
        let return_links = state.return_links(node);
        state.blocked.insert(node, return_links.clone());
        for return_link in return_links {
            if let Some(ingress) = state.ingresses.get_mut(&return_link.to) {
                ingress.filter.cut(&addresses)?;
            }
        }
        Ok(())
    }

    /// Installs the packet filter of a node that has just started. `process` is the init process of its
    /// container.
    ///
    /// # Errors
    /// If it has no network namespace of its own, or the kernel refuses.
    pub fn register(&self, node: NodeId, process: &Arc<ContainerProcess>) -> io::Result<()> {
        let namespace = own_network(process)?;
        let network = Namespace::of_process(process.identity().pid)?;
        // The namespace is the container's only if the process was still running when it was opened.
        if !process.is_alive() {
            return Err(io::Error::other("its process has exited immediately"));
        }
        if self.state.lock().continue_filter(node, process, &namespace) {
            return self.unblock_replies(node).map_err(io::Error::other);
        }
        let mut filter = InputFilter::open(&network, TABLE).map_err(io::Error::other)?;
        let (probe, current) =
            network.inside(|| Ok::<_, io::Error>((Probe::open()?, local_addresses()?)))??;

        let mut state = self.state.lock();
        // Extend the peers' filters to the node's new addresses, and install the faults of its incoming
        // links.
        self.add_addresses(&mut state, node, current).map_err(io::Error::other)?;
        let peers = state.addresses.iter().filter(|(peer, _)| **peer != node);
        let peers: Vec<IpAddr> = peers.flat_map(|(_, addresses)| addresses).copied().collect();
        filter.start_counting(&peers).map_err(io::Error::other)?;
        for (link, condition) in state.conditions.iter().filter(|(link, _)| link.to == node) {
            self.apply(&mut filter, *link, *condition, &state.of(link.from)).map_err(io::Error::other)?;
        }
        state.save_counts(node).map_err(io::Error::other)?;
        let process = Arc::clone(process);
        state.ingresses.insert(node, Ingress { process, namespace, network, filter, probe, silence: None });
        drop(state);
        self.unblock_replies(node).map_err(io::Error::other)
    }

    /// Gives a node these addresses in place of all earlier ones, which may now be those of another node or
    /// of a stranger.
    pub(super) fn readdress(&self, node: NodeId, addresses: BTreeSet<IpAddr>) -> Result<(), NetError> {
        let mut state = self.state.lock();
        let old = state.of(node);

        let State { ingresses, past_counts, .. } = &mut *state;
        for (peer, ingress) in ingresses.iter_mut().filter(|(peer, _)| **peer != node) {
            let seen = PacketCounts::at(&mut ingress.filter)?.from(&old);
            *past_counts.entry(Link { from: node, to: *peer }).or_default() += seen;
            ingress.filter.heal(&old)?;
            ingress.filter.impair(&old, LinkFault::default(), 0)?;
        }

        state.addresses.remove(&node);
        self.add_addresses(&mut state, node, addresses)
    }

    /// Returns the faults of each link that was ever changed.
    pub(super) fn conditions(&self) -> BTreeMap<Link<NodeId>, LinkCondition> {
        self.state.lock().conditions.clone()
    }

    /// Makes the container of a node as silent as a machine without power, for as long as it exists.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn silence(&self, node: NodeId) -> Result<(), String> {
        let mut state = self.state.lock();
        if let Some(ingress) = state.ingresses.get_mut(&node).filter(|ingress| ingress.silence.is_none()) {
            ingress.silence = Some(Silence::of_machine(&ingress.network).map_err(|why| why.to_string())?);
        }
        Ok(())
    }

    /// Makes the peers of a node accept its replies again, which they dropped while the node was being
    /// started.
    pub(super) fn unblock_replies(&self, node: NodeId) -> Result<(), NetError> {
        let mut state = self.state.lock();
        // Links may have been repaired or cut since then.
        let mut blocked = state.blocked.remove(&node).unwrap_or_default();
        blocked.retain(|link| state.conditions.get(link).is_none_or(|condition| !condition.cut));
        for return_link in blocked {
            state.repair(return_link.to, &[return_link])?;
        }
        Ok(())
    }

    /// Extends the faults on links from a node to addresses that were not known before. Link-local addresses,
    /// for example, change with every restart of a container.
    fn add_addresses(
        &self,
        state: &mut State,
        node: NodeId,
        current: BTreeSet<IpAddr>,
    ) -> Result<(), NetError> {
        let known = state.addresses.entry(node).or_default();
        let new_addresses: Vec<IpAddr> =
            current.into_iter().filter(|address| known.insert(*address)).collect();
        if new_addresses.is_empty() {
            return Ok(());
        }
        let State { ingresses, conditions, excluded, .. } = state;
        for (peer, ingress) in ingresses.iter_mut().filter(|(peer, _)| **peer != node) {
            ingress.filter.start_counting(&new_addresses)?;
            let link = Link { from: node, to: *peer };
            *excluded.entry(link).or_default() += PacketCounts::at(&mut ingress.filter)?.from(&new_addresses);
            self.apply(
                &mut ingress.filter,
                link,
                conditions.get(&link).copied().unwrap_or_default(),
                &new_addresses,
            )?;
        }
        Ok(())
    }

    /// Brings the receiving side of a link into this condition, for these source addresses.
    fn apply(
        &self,
        filter: &mut InputFilter,
        link: Link<NodeId>,
        condition: LinkCondition,
        from: &[IpAddr],
    ) -> Result<(), NetError> {
        if condition.cut {
            filter.cut(from)?;
        }
        if condition.impairment != LinkFault::default() {
            filter.impair(from, condition.impairment, self.seed_for(link.to))?;
        }
        Ok(())
    }

    /// Returns the random seed for impaired links to a node.
    fn seed_for(&self, node: NodeId) -> u64 {
        self.seed ^ (u64::from(node.0) << 32)
    }

    /// Returns the source and destination addresses of a link, one pair for each network that both nodes are
    /// attached to.
    fn address_pairs(&self, link: Link<NodeId>) -> Vec<(IpAddr, IpAddr)> {
        let mut pairs = Vec::new();
        for from in self.attachments.get(&link.from).into_iter().flatten() {
            for to in self.attachments.get(&link.to).into_iter().flatten() {
                if from.network == to.network && from.address.is_ipv4() == to.address.is_ipv4() {
                    pairs.push((from.address, to.address));
                }
            }
        }
        pairs
    }

    /// Sends a probe packet on every path of a link.
    fn send_probes(&self, state: &State, link: Link<NodeId>) {
        if let Some(ingress) = state.ingresses.get(&link.from) {
            for (_, to) in self.address_pairs(link) {
                ingress.probe.send(to);
            }
        }
    }

    /// Waits until every path of these links, which were just cut, has dropped a packet. Only links with
    /// several paths (pairs of addresses) between two running nodes are checked.
    fn verify_cut(&self, state: &mut State, links: &[Link<NodeId>]) -> Result<(), String> {
        let mut unconfirmed = Vec::new();
        for link in links.iter().filter(|link| state.is_running(link.from) && state.is_running(link.to)) {
            let pairs = self.address_pairs(*link);
            if pairs.len() > 1 {
                unconfirmed.extend(pairs.into_iter().map(|(from, _)| (*link, from)));
            }
        }

        let deadline = Instant::now() + CUT_TIMEOUT;
        while !unconfirmed.is_empty() {
            let mut remaining = Vec::new();
            for (link, from) in unconfirmed {
                let Some(ingress) = state.ingresses.get_mut(&link.to) else { continue };
                let dropped = ingress.filter.dropped_by_address();
                let dropped = dropped.map_err(|why| format!("{}: {why}", link.to))?;
                if dropped.get(&from).is_none_or(|dropped| *dropped == 0) {
                    remaining.push((link, from));
                }
            }
            unconfirmed = remaining;
            let Some((link, from)) = unconfirmed.first() else { break };
            if Instant::now() >= deadline {
                let Link { from: sender, to } = link;
                let limit = CUT_TIMEOUT.as_millis();
                return Err(format!(
                    "the link from {sender} to {to} was cut, but no packet from {from} was dropped within {limit} ms"
                ));
            }
            sleep(Duration::from_millis(5));
            for (link, _) in &unconfirmed {
                self.send_probes(state, *link);
            }
        }
        Ok(())
    }
}

/// Returns what identifies the network namespace of a container. It must not be the host's: packet filter
/// rules there would affect the whole machine.
fn own_network(process: &ContainerProcess) -> io::Result<PathBuf> {
    let own = fs::read_link(format!("/proc/{}/ns/net", process.pid()))?;
    let of_this_process = fs::read_link("/proc/self/ns/net")?;
    // A helper in a pod has a network of its own, and sees the first process of the machine.
    if own == of_this_process || fs::read_link("/proc/1/ns/net").is_ok_and(|of_machine| of_machine == own) {
        let why = "it uses the host's network (--network host), so its links cannot be cut without affecting the host; \
                   attach it to a network of its own (docker network create)";
        return Err(io::Error::other(why));
    }
    Ok(own)
}

impl Probe {
    fn open() -> io::Result<Probe> {
        let ipv4 = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        ipv4.set_nonblocking(true)?;
        let ipv6 = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).ok();
        if let Some(ipv6) = &ipv6 {
            ipv6.set_nonblocking(true)?;
        }
        Ok(Probe { ipv4, ipv6 })
    }

    fn send(&self, to: IpAddr) {
        let socket = if to.is_ipv4() { Some(&self.ipv4) } else { self.ipv6.as_ref() };
        if let Some(socket) = socket {
            // The packet filter's counters show whether it was sent and what happened to it.
            let _unsent = socket.send_to(b"probe", (to, DISCARD));
        }
    }
}

impl State {
    /// Returns every address of a node.
    fn of(&self, node: NodeId) -> Vec<IpAddr> {
        self.addresses.get(&node).into_iter().flatten().copied().collect()
    }

    fn is_running(&self, node: NodeId) -> bool {
        self.ingresses.get(&node).is_some_and(|ingress| ingress.process.is_alive())
    }

    fn is_cut(&self, link: Link<NodeId>) -> bool {
        self.conditions.get(&link).is_some_and(|condition| condition.cut)
    }

    /// If a container was restarted in the same network namespace, continues to use its packet filter, and
    /// returns true. In a pod, the namespace outlives the container, with the packet filter and all faults in
    /// it.
    fn continue_filter(&mut self, node: NodeId, process: &Arc<ContainerProcess>, namespace: &Path) -> bool {
        let ingress = self.ingresses.get_mut(&node).filter(|ingress| ingress.namespace == *namespace);
        let Some(ingress) = ingress else { return false };
        ingress.process = Arc::clone(process);
        true
    }

    /// Returns every source address of these links.
    fn sources(&self, links: &[Link<NodeId>]) -> Vec<IpAddr> {
        links.iter().flat_map(|link| self.of(link.from)).collect()
    }

    /// Returns the links from a node to those peers from which it is cut off, but to which it can send.
    fn return_links(&self, node: NodeId) -> Vec<Link<NodeId>> {
        let outgoing = self.ingresses.keys().map(|peer| Link { from: node, to: *peer });
        outgoing.filter(|link| !self.is_cut(*link) && self.is_cut(Link { from: link.to, to: node })).collect()
    }

    /// Repairs these links, all of which lead to this node.
    fn repair(&mut self, node: NodeId, links: &[Link<NodeId>]) -> Result<(), NetError> {
        let sources = self.sources(links);
        let Some(ingress) = self.ingresses.get_mut(&node) else { return Ok(()) };
        let dropped = ingress.filter.dropped_by_address()?;
        ingress.filter.heal(&sources)?;
        for link in links {
            let from = self.of(link.from);
            let dropped: u64 = from.iter().filter_map(|address| dropped.get(address)).sum();
            let past_counts = self.past_counts.entry(*link).or_default();
            past_counts.dropped += dropped;
        }
        Ok(())
    }

    /// Saves the packet counts of all links to a node, because its packet filter is about to be replaced.
    fn save_counts(&mut self, node: NodeId) -> Result<(), NetError> {
        let Some(mut ingress) = self.ingresses.remove(&node) else { return Ok(()) };
        let seen = PacketCounts::at(&mut ingress.filter)?;
        for (peer, addresses) in self.addresses.iter().filter(|(peer, _)| **peer != node) {
            let past_counts = self.past_counts.entry(Link { from: *peer, to: node }).or_default();
            *past_counts += seen.from(addresses);
        }
        Ok(())
    }
}

/// What a packet filter has counted so far for each source address.
struct PacketCounts {
    dropped: BTreeMap<IpAddr, u64>,
    received: BTreeMap<IpAddr, Traffic>,
    carried: BTreeMap<IpAddr, linux::net::FrameCounts>,
}

impl PacketCounts {
    fn at(filter: &mut InputFilter) -> Result<PacketCounts, NetError> {
        Ok(PacketCounts {
            dropped: filter.dropped_by_address()?,
            received: filter.received()?,
            carried: filter.impairment_counts(),
        })
    }

    /// Returns the counts for these source addresses. Received packets are counted behind the filter, whether
    /// they were delayed or not.
    fn from<'a>(&self, addresses: impl IntoIterator<Item = &'a IpAddr>) -> LinkCounts {
        let each = addresses.into_iter().map(|address| {
            let received = self.received.get(address).copied().unwrap_or_default();
            LinkCounts {
                dropped: self.dropped.get(address).copied().unwrap_or(0),
                passed: received.packets,
                bytes: received.bytes,
                ..self.carried.get(address).copied().unwrap_or_default()
            }
        });
        each.fold(LinkCounts::default(), |all, one| all + one)
    }
}

impl Network for ContainerNetwork {
    fn traffic_unit(&self) -> TrafficUnit {
        TrafficUnit::Packets
    }

    fn links_where(&self, which: &dyn Fn(LinkCondition) -> bool) -> Vec<Link> {
        let state = self.state.lock();
        let selected = state.conditions.iter().filter(|(_, condition)| which(**condition));
        selected.map(|(link, _)| Link::from(*link)).collect()
    }

    fn change(&self, links: &[Link], change: &dyn Fn(&mut LinkCondition)) -> Result<(), String> {
        let mut state = self.state.lock();
        // Work out what changes. Cuts and repairs are grouped by the receiving node, which has the filter.
        let mut cut = BTreeMap::<NodeId, Vec<Link<NodeId>>>::new();
        let mut repaired = BTreeMap::<NodeId, Vec<Link<NodeId>>>::new();
        let mut impairments = Vec::new();
        for link in links.iter().filter_map(Link::nodes) {
            let before = state.conditions.get(&link).copied().unwrap_or_default();
            let mut after = before;
            change(&mut after);
            if before.impairment != after.impairment {
                impairments.push((link, after.impairment));
            }
            match (before.cut, after.cut) {
                (false, true) => cut.entry(link.to).or_default().push(link),
                (true, false) => repaired.entry(link.to).or_default().push(link),
                _ => {}
            }
        }

        // If one container fails, the changes to the links of the others are recorded, so that they can be
        // repaired.
        for (node, links) in &cut {
            let sources = state.sources(links);
            if let Some(ingress) = state.ingresses.get_mut(node) {
                ingress.filter.cut(&sources).map_err(|why| format!("{node}: {why}"))?;
            }
            for link in links {
                state.conditions.entry(*link).or_default().cut = true;
            }
        }
        for (node, links) in &repaired {
            state.repair(*node, links).map_err(|why| format!("{node}: {why}"))?;
            for link in links {
                state.conditions.entry(*link).or_default().cut = false;
            }
        }
        for (link, impairment) in impairments {
            let from = state.of(link.from);
            if let Some(ingress) = state.ingresses.get_mut(&link.to) {
                let impaired = ingress.filter.impair(&from, impairment, self.seed_for(link.to));
                impaired.map_err(|why| format!("{}: {why}", link.to))?;
            }
            state.conditions.entry(link).or_default().impairment = impairment;
        }
        drop(state);

        // The probes that verify a cut are no traffic of the system.
        let cut: Vec<Link<NodeId>> = cut.into_values().flatten().collect();
        let counted: Vec<Link> = cut.iter().copied().map(Link::from).collect();
        let before = self.counts(&counted)?;
        let verified = self.verify_cut(&mut self.state.lock(), &cut);
        for ((link, now), before) in cut.iter().zip(self.counts(&counted)?).zip(before) {
            self.state.lock().excluded.entry(*link).or_default().dropped += now.dropped - before.dropped;
        }
        verified
    }

    fn counts(&self, links: &[Link]) -> Result<Vec<LinkCounts>, String> {
        let mut state = self.state.lock();
        let State { ingresses, past_counts, addresses, excluded, .. } = &mut *state;
        let mut now = BTreeMap::new();
        for (node, ingress) in ingresses {
            now.insert(*node, PacketCounts::at(&mut ingress.filter).map_err(|why| format!("{node}: {why}"))?);
        }

        let mut counts = Vec::new();
        for link in links.iter().filter_map(Link::nodes) {
            let before = past_counts.get(&link).copied().unwrap_or_default();
            let from = addresses.get(&link.from).into_iter().flatten();
            let all = before + now.get(&link.to).map(|seen| seen.from(from)).unwrap_or_default();
            let excluded = excluded.get(&link).copied().unwrap_or_default();
            counts.push(all - LinkCounts { dropped: excluded.dropped.min(all.dropped), ..excluded });
        }
        Ok(counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Child, Command};

    const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

    /// A process that stands for a container. It is killed on drop.
    struct Sleeper(Child);

    impl Sleeper {
        fn start(network: &Namespace) -> Sleeper {
            Sleeper(network.inside(|| Command::new("sleep").arg("60").spawn().unwrap()).unwrap())
        }

        fn process(&self) -> Arc<ContainerProcess> {
            Arc::new(ContainerProcess::unverified(self.0.id()))
        }
    }

    impl Drop for Sleeper {
        fn drop(&mut self) {
            self.0.kill().unwrap();
            self.0.wait().unwrap();
        }
    }

    /// Creates two network namespaces.
    fn namespaces() -> [Namespace; 2] {
        [(); 2].map(|()| Namespace::create().unwrap())
    }

    fn address(node: NodeId) -> IpAddr {
        [10, 1, 0, node.0.to_le_bytes()[0]].into()
    }

    fn network() -> ContainerNetwork {
        let attachment = |node| Attachment { network: "a".to_owned(), address: address(node) };
        ContainerNetwork::new(NODES.map(|node| (node, vec![attachment(node)])).into(), 1)
    }

    /// Returns the addresses from which a node drops everything.
    fn cut_off_from(network: &ContainerNetwork, node: NodeId) -> Vec<IpAddr> {
        let mut state = network.state.lock();
        let ingress = state.ingresses.get_mut(&node).unwrap();
        ingress.filter.dropped_by_address().unwrap().into_keys().collect()
    }

    #[test]
    #[ignore = "real: needs root"]
    fn a_container_that_restarts_in_the_network_namespace_of_its_pod_is_still_cut_off() {
        let [pod, _] = namespaces();
        let network = network();
        let [first, second] = NODES;
        network.register(first, &Sleeper::start(&pod).process()).unwrap();
        network.change(&[Link::between(second, first)], &|condition| condition.cut = true).unwrap();
        let restarted = Sleeper::start(&pod);
        network.register(first, &restarted.process()).unwrap();
        assert_eq!(cut_off_from(&network, first), [address(second)]);
        let is_alive = network.state.lock().ingresses[&first].process.is_alive();
        assert!(is_alive, "the filter belongs to the new process");
    }

    #[test]
    #[ignore = "real: needs root"]
    fn a_cut_follows_its_node_to_a_new_address_and_spares_the_old_one() {
        let [pod, _] = namespaces();
        let container = Sleeper::start(&pod);
        let network = network();
        let [first, second] = NODES;
        network.register(first, &container.process()).unwrap();
        network.change(&[Link::between(second, first)], &|condition| condition.cut = true).unwrap();

        let new = address(NodeId(7));
        network.readdress(second, [new].into()).unwrap();
        assert_eq!(cut_off_from(&network, first), [new]);
        network.readdress(second, [].into()).unwrap();
        assert!(cut_off_from(&network, first).is_empty());
    }

    #[test]
    #[ignore = "real: needs root"]
    fn replies_are_accepted_after_a_start_during_which_the_partition_was_repaired() {
        let namespaces = namespaces();
        let containers = namespaces.each_ref().map(Sleeper::start);
        let network = network();
        let [first, second] = NODES;
        network.register(second, &containers[1].process()).unwrap();
        let links = [Link::between(second, first)];
        network.change(&links, &|condition| condition.cut = true).unwrap();
        let started = network.start_node(first, || {
            assert_eq!(cut_off_from(&network, second), [address(first)], "no connection can be established");
            network.change(&links, &|condition| condition.cut = false).unwrap();
            network.register(first, &containers[0].process())
        });
        started.unwrap();
        assert!(cut_off_from(&network, second).is_empty(), "the partition was repaired");
    }
}

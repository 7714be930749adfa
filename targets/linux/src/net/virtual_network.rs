//! A network of machines on one bridge, isolated from the host's network.
//!
//! The bridge and this process's own address on it are in a separate network namespace, the hub. Only file
//! descriptors of this process keep the hub and the machines' namespaces alive: nothing is created in the
//! host's network, and when this process ends, however suddenly, the kernel removes everything.
//!
//! A link is one direction between two machines. To cut a link, an nftables table on the bridge drops its
//! frames. To impair a link (delay, lose or change its frames), the table drops them too, and a thread of
//! this process, the impairer, delivers copies instead.

use super::bridge_filter::{BridgeFilter, PortPair, PortPairSet};
use super::impaired::frame_counts::FrameCounts;
use super::impaired::frame_impairer::{self, FrameImpairer, start_impairer};
use super::impaired::switch::MachinePair;
use super::links::{End, Links, Mac};
use super::namespace::Namespace;
use super::netlink::NetError;
use super::offload;
use super::routes;
use super::table::Traffic;
use history::LinkFault;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long the kernel may take to activate the links of a new network.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The name of the bridge that connects the machines of a [`VirtualNetwork`], and of the nftables table that
/// filters its frames.
pub const BRIDGE_NAME: &str = "tribunal";
/// The name of the network interface in each machine.
const CARD: &str = "eth0";
/// The lengths of the network prefixes.
const IPV4_PREFIX: u8 = 16;
const IPV6_PREFIX: u8 = 64;
/// With more machines, a machine would get the hub's address.
const MAX_MACHINES: usize = 1000;

/// A network of machines, which are network namespaces, on one bridge. Each link between them can be cut and
/// impaired. When this is dropped, or the process ends, the kernel removes everything.
#[derive(Debug)]
pub struct VirtualNetwork {
    hub: Namespace,
    machines: Vec<Machine>,
    filter: BridgeFilter,
    impairer: Option<FrameImpairer>,
    seed: u64,
    cut: BTreeSet<MachinePair>,
    impaired: BTreeSet<MachinePair>,
    /// Counts of the cuts and impairments that have ended. The kernel and the impairer delete their counters
    /// then.
    repaired: BTreeMap<MachinePair, FrameCounts>,
}

/// One machine of a [`VirtualNetwork`]: a network namespace with addresses.
#[derive(Debug)]
pub struct Machine {
    /// The machine's network namespace.
    pub network: Arc<Namespace>,
    /// The machine's IPv4 address.
    pub ipv4: Ipv4Addr,
    /// The machine's IPv6 address; `None` if this kernel has no IPv6.
    pub ipv6: Option<Ipv6Addr>,
    /// The interface index of the machine's port on the bridge.
    port: u32,
    mac: Mac,
    /// A socket inside the machine, whose datagrams show that its link is up.
    probe: UdpSocket,
}

impl VirtualNetwork {
    /// Creates a network with this number of machines. `seed` is the random seed for faults of links, such as
    /// random losses.
    ///
    /// # Errors
    /// If the kernel refuses: see [`super::check_support`].
    pub fn build(machines: usize, seed: u64) -> Result<VirtualNetwork, NetError> {
        if !(1..=MAX_MACHINES).contains(&machines) {
            let why = std::io::Error::other(format!("the number must be from 1 to {MAX_MACHINES}"));
            return Err(NetError::new(format!("create a network of {machines} machines"), why));
        }
        let hub = Namespace::create().map_err(NetError::of("create a network namespace"))?;
        let (machines, filter) = hub.within(|| {
            let mut links = Links::here()?;
            links.up("lo")?;
            links.create_bridge(BRIDGE_NAME, mac(MAX_MACHINES + 1))?;
            links.disable_link_local_address(BRIDGE_NAME)?;
            links.up(BRIDGE_NAME)?;
            let hub_addresses = addresses(0);
            links.add_address(BRIDGE_NAME, hub_addresses.ipv4.into(), IPV4_PREFIX)?;
            // If the hub gets no IPv6 address, the machines would not get one either.
            let has_ipv6 = links.add_address(BRIDGE_NAME, hub_addresses.ipv6.into(), IPV6_PREFIX).is_ok();
            let bridge = links.index(BRIDGE_NAME)?;
            let made = (0..machines).map(|index| Machine::create(&mut links, bridge, index, has_ipv6));
            let machines = made.collect::<Result<Vec<Machine>, NetError>>()?;
            fill_neighbour_tables(&mut links, &machines)?;
            await_links(&machines).map_err(NetError::of("open a socket on the bridge"))?;
            Ok((machines, BridgeFilter::install(BRIDGE_NAME)?))
        })?;

        let mut network = VirtualNetwork {
            hub,
            machines,
            filter,
            impairer: None,
            seed,
            cut: BTreeSet::new(),
            impaired: BTreeSet::new(),
            repaired: BTreeMap::new(),
        };
        let pairs = network.port_pairs(&network.pairs());
        network.filter.insert(PortPairSet::Seen, &pairs)?;
        Ok(network)
    }

    /// Returns the network namespace from which every machine can be reached, whatever is cut: links between
    /// it and a machine never have faults.
    pub fn hub(&self) -> &Namespace {
        &self.hub
    }

    /// Returns the machines. A [`MachinePair`] refers to them by their indexes in this list.
    pub fn machines(&self) -> &[Machine] {
        &self.machines
    }

    /// Returns every link between machines: each ordered pair of two different ones, since a link is one
    /// direction.
    pub fn pairs(&self) -> Vec<MachinePair> {
        let all = 0..self.machines.len();
        let pairs = all.clone().flat_map(|from| all.clone().map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to).collect()
    }

    /// Cuts these links atomically, so that they lose every frame; links that are already cut stay cut.
    ///
    /// # Errors
    /// If the kernel refuses; then nothing has changed.
    pub fn cut(&mut self, pairs: &[MachinePair]) -> Result<(), NetError> {
        let fresh: Vec<MachinePair> = pairs.iter().copied().filter(|pair| !self.cut.contains(pair)).collect();
        self.filter.insert(PortPairSet::Cut, &self.port_pairs(&fresh))?;
        self.mark_cut(&fresh, true);
        Ok(())
    }

    /// Ends the cuts of these links atomically; links that are not cut are not affected, and other faults
    /// remain.
    ///
    /// # Errors
    /// If the kernel refuses; then they are still cut.
    pub fn heal(&mut self, pairs: &[MachinePair]) -> Result<(), NetError> {
        let old: Vec<MachinePair> = pairs.iter().copied().filter(|pair| self.cut.contains(pair)).collect();
        let pairs = self.port_pairs(&old);
        let dropped = self.filter.counts(PortPairSet::Cut)?;
        self.filter.remove(PortPairSet::Cut, &pairs)?;
        self.mark_cut(&old, false);
        for (pair, port_pair) in old.iter().zip(&pairs) {
            let dropped = dropped.get(port_pair).copied().unwrap_or_default().packets;
            self.repaired.entry(*pair).or_default().dropped += dropped;
        }
        Ok(())
    }

    /// Applies these faults, such as delays and random losses, to these links, in place of any earlier ones.
    /// The default impairment removes them, and frames that were held arrive.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn impair(&mut self, pairs: &[MachinePair], impairment: LinkFault) -> Result<(), NetError> {
        if impairment == LinkFault::default() {
            self.stop_impairing(pairs)
        } else {
            self.start_impairing(pairs, impairment)
        }
    }

    /// Returns what happened to the frames on each of these links so far, in the order of `pairs`.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn counts(&mut self, pairs: &[MachinePair]) -> Result<Vec<FrameCounts>, NetError> {
        // The kernel's counters must be read last: the kernel sees each frame first.
        let carried: Vec<FrameCounts> = pairs.iter().map(|pair| self.counts_of_impairer(*pair)).collect();
        let dropped = self.filter.counts(PortPairSet::Cut)?;
        let seen = self.filter.counts(PortPairSet::Seen)?;
        let withheld = self.filter.counts(PortPairSet::Detour)?;

        let mut all = Vec::new();
        for ((pair, port_pair), carried) in pairs.iter().zip(self.port_pairs(pairs)).zip(carried) {
            let dropped = dropped.get(&port_pair).copied().unwrap_or_default();
            let seen = seen.get(&port_pair).copied().unwrap_or_default();
            let mut counts = self.repaired.get(pair).copied().unwrap_or_default();
            counts += effective(carried, withheld.get(&port_pair).copied());
            counts += FrameCounts {
                dropped: dropped.packets,
                passed: seen.packets,
                bytes: seen.bytes,
                ..FrameCounts::default()
            };
            all.push(counts);
        }
        Ok(all)
    }

    fn counts_of_impairer(&self, pair: MachinePair) -> FrameCounts {
        match &self.impairer {
            Some(impairer) => impairer.change(|traffic, _| traffic.switch.counts(pair)),
            None => FrameCounts::default(),
        }
    }

    fn mark_cut(&mut self, pairs: &[MachinePair], cut: bool) {
        for pair in pairs {
            if cut {
                self.cut.insert(*pair)
            } else {
                self.cut.remove(pair)
            };
        }
        if let Some(impairer) = &self.impairer {
            impairer.change(|traffic, _| {
                for pair in pairs {
                    traffic.switch.set_cut(*pair, cut);
                }
            });
        }
    }

    /// When an impairment begins, a frame or two may be lost, but none is duplicated: the kernel stops
    /// forwarding before this process begins.
    fn start_impairing(&mut self, pairs: &[MachinePair], impairment: LinkFault) -> Result<(), NetError> {
        if self.impairer.is_none() {
            let ports: Vec<(u32, Mac)> =
                self.machines.iter().map(|machine| (machine.port, machine.mac)).collect();
            self.impairer = Some(self.hub.within(|| start_impairer(&ports))?);
        }
        self.filter.insert(PortPairSet::Detour, &self.port_pairs(pairs))?;
        self.impaired.extend(pairs);
        let cut = &self.cut;
        let seed = self.seed;
        if let Some(impairer) = &self.impairer {
            impairer.change(|traffic, _| {
                for (from, to) in pairs {
                    let link_seed = seed ^ ((*from as u64) << 32 | *to as u64);
                    traffic.switch.impair((*from, *to), impairment, cut.contains(&(*from, *to)), link_seed);
                }
            });
        }
        Ok(())
    }

    fn stop_impairing(&mut self, pairs: &[MachinePair]) -> Result<(), NetError> {
        let old: Vec<MachinePair> =
            pairs.iter().copied().filter(|pair| self.impaired.contains(pair)).collect();
        let Some(impairer) = &self.impairer else { return Ok(()) };
        let did: Vec<FrameCounts> = impairer.change(|traffic, sockets| {
            let mut all = Vec::new();
            for pair in &old {
                let (counts, frames) = traffic.switch.stop_impairing(*pair);
                frame_impairer::send(sockets, frames);
                all.push(counts);
            }
            all
        });
        let pairs = self.port_pairs(&old);
        let withheld = self.filter.counts(PortPairSet::Detour)?;
        for ((pair, did), port_pair) in old.iter().zip(did).zip(&pairs) {
            *self.repaired.entry(*pair).or_default() += effective(did, withheld.get(port_pair).copied());
        }
        // If this fails, the kernel still drops the frames. So the links stay listed, for the next attempt.
        self.filter.remove(PortPairSet::Detour, &pairs)?;
        self.impaired.retain(|pair| !old.contains(pair));
        if self.impaired.is_empty() {
            self.impairer = None;
        }
        Ok(())
    }

    fn port_pairs(&self, pairs: &[MachinePair]) -> Vec<PortPair> {
        pairs
            .iter()
            .map(|(from, to)| PortPair { from: self.machines[*from].port, to: self.machines[*to].port })
            .collect()
    }
}

impl Machine {
    /// Creates the machine with this index; `links` are the hub's.
    fn create(links: &mut Links, bridge: u32, index: usize, has_ipv6: bool) -> Result<Machine, NetError> {
        let network = Namespace::create().map_err(NetError::of("create a network namespace"))?;
        let name = format!("n{}", index + 1);
        let here = End { name: &name, mac: mac(MAX_MACHINES + 2 + index) };
        let there = End { name: CARD, mac: mac(index) };
        links.create_veth_pair(here, bridge, there, &network)?;
        links.disable_link_local_address(&name)?;
        offload::disable_offloads(&name)?;
        links.up(&name)?;
        let port = links.index(&name)?;

        let Addresses { ipv4, ipv6 } = addresses(index + 1);
        let probe = network.within(|| {
            let mut links = Links::here()?;
            links.up("lo")?;
            links.disable_link_local_address(CARD)?;
            offload::disable_offloads(CARD)?;
            links.up(CARD)?;
            links.add_address(CARD, ipv4.into(), IPV4_PREFIX)?;
            routes::add(links.index(CARD)?, addresses(0).ipv4)?;
            if has_ipv6 {
                links.add_address(CARD, ipv6.into(), IPV6_PREFIX)?;
            }
            let probe = UdpSocket::bind((ipv4, 0)).and_then(|probe| {
                probe.set_nonblocking(true)?;
                Ok(probe)
            });
            probe.map_err(|error| NetError::new(format!("open a socket at {ipv4}"), error))
        })?;
        Ok(Machine {
            network: Arc::new(network),
            ipv4,
            ipv6: has_ipv6.then_some(ipv6),
            port,
            mac: there.mac,
            probe,
        })
    }

    /// Returns the IPv4 address of the machine and, if it has one, the IPv6 address.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        [Some(IpAddr::V4(self.ipv4)), self.ipv6.map(IpAddr::V6)].into_iter().flatten()
    }
}

/// Fills the neighbour tables of the machines and of the hub. Then no machine has to send ARP requests or
/// neighbour solicitations: any number of machines, in any number of simultaneous runs, can communicate with
/// the kernel's default limits, and no such request is mistaken for traffic of the tested system.
fn fill_neighbour_tables(links: &mut Links, machines: &[Machine]) -> Result<(), NetError> {
    let hub_addresses = addresses(0);
    let hub_mac = mac(MAX_MACHINES + 1);
    let mut all = vec![(IpAddr::V4(hub_addresses.ipv4), hub_mac)];
    if machines.iter().any(|machine| machine.ipv6.is_some()) {
        all.push((IpAddr::V6(hub_addresses.ipv6), hub_mac));
    }

    let cards = machines.iter().flat_map(|machine| machine.addresses().map(|address| (address, machine.mac)));
    let cards: Vec<(IpAddr, Mac)> = cards.collect();
    links.add_neighbours(BRIDGE_NAME, &cards)?;
    all.extend(cards);

    for machine in machines {
        let others: Vec<(IpAddr, Mac)> = all.iter().copied().filter(|(_, mac)| *mac != machine.mac).collect();
        machine.network.within(|| Links::here()?.add_neighbours(CARD, &others))?;
    }
    Ok(())
}

/// Waits until a datagram of each machine has reached the hub, in whose namespace this thread is. The kernel
/// activates a link some time after both ends are up, and drops its frames until then. A link that stays down
/// is left for its users to report.
fn await_links(machines: &[Machine]) -> std::io::Result<()> {
    let hub = UdpSocket::bind((addresses(0).ipv4, 0))?;
    hub.set_read_timeout(Some(Duration::from_millis(5)))?;
    let address = hub.local_addr()?;
    let deadline = Instant::now() + ACTIVATION_TIMEOUT;
    for machine in machines {
        loop {
            let _dropped = machine.probe.send_to(&[], address);
            let mut received = std::iter::from_fn(|| hub.recv_from(&mut []).ok());
            if received.any(|(_, from)| from.ip() == machine.ipv4) || Instant::now() >= deadline {
                break;
            }
        }
    }
    Ok(())
}

/// Returns what the impairer did to the frames of a link, if it had an effect. The impairer only receives
/// copies: unless the kernel dropped the frames themselves, the receiver got them unchanged, and there was no
/// fault. The two counts need not be equal: a bridge does not forward some multicasts.
fn effective(did: FrameCounts, withheld: Option<Traffic>) -> FrameCounts {
    // Counters never decrease, so neither does this.
    if withheld.unwrap_or_default().packets > 0 { did } else { FrameCounts::default() }
}

struct Addresses {
    ipv4: Ipv4Addr,
    ipv6: Ipv6Addr,
}

/// Returns the addresses of the machine with this number; zero is the hub.
fn addresses(number: usize) -> Addresses {
    let number = u16::try_from(number).expect("there are at most a thousand machines");
    let [high, low] = number.to_be_bytes();
    let ipv4 = if number == 0 { Ipv4Addr::new(10, 77, 255, 254) } else { Ipv4Addr::new(10, 77, high, low) };
    let last = if number == 0 { 0xffff } else { number };
    Addresses { ipv4, ipv6: Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, last) }
}

/// Returns the locally administered MAC address of the interface with this number. The machines' interfaces
/// are numbered from 0, the bridge is `MAX_MACHINES + 1`, and its ports follow.
fn mac(number: usize) -> Mac {
    let [high, low] = u16::try_from(number).expect("there are at most two thousand cards").to_be_bytes();
    [0x02, 0x77, 0, 0, high, low]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn impaired_copies_do_not_count_if_the_frames_themselves_arrived() {
        let did = FrameCounts { met: 9, delayed: 9, ..FrameCounts::default() };
        assert_eq!(effective(did, None), FrameCounts::default());
        assert_eq!(
            effective(did, Some(Traffic::default())),
            FrameCounts::default(),
            "as with br_netfilter and a chain at priority 0"
        );
        assert_eq!(effective(did, Some(Traffic { packets: 9, bytes: 900 })), did);
    }
}

//! An nftables table that drops or impairs the packets that one machine receives from some addresses.
//!
//! ```text
//! table inet NAME {
//!   set cut4, cut6, seen4, seen6, detour4, detour6 { type ipv4_addr or ipv6_addr; counter }
//!   chain input { type filter hook input priority 0
//!     icmpv6 type 135-136 accept
//!     meta nfproto ipv4 ip  saddr @cut4 counter drop
//!     meta nfproto ipv6 ip6 saddr @cut6 counter drop }
//!   chain detour { type filter hook input priority 1
//!     icmpv6 type 135-136 accept
//!     iif != lo meta nfproto ipv4 ip  saddr @detour4 counter queue
//!     iif != lo meta nfproto ipv6 ip6 saddr @detour6 counter queue }
//!   chain seen { type filter hook input priority 2
//!     icmpv6 type 135-136 accept
//!     meta nfproto ipv4 ip  saddr @seen4 counter
//!     meta nfproto ipv6 ip6 saddr @seen6 counter }
//! }
//! ```
//! It is for networks that were created by something else: containers, and hosts with a network card. A
//! packet that is dropped on input is lost without the sender's notice, as on a wire; on output, the sender
//! would get an error. Addresses that are not in a set are never affected, so the controller's connection
//! keeps working. In IPv6 neighbour discovery uses ordinary packets, which are let through: otherwise a cut
//! of one direction would cut both.
//!
//! Packets to delay, lose, duplicate, reorder, corrupt, throttle or hold wait in a queue until a thread of
//! this process decides about them (`packet_impairer.rs`). That needs no particular network card, no route
//! and no `netem`. Only duplicates take another way, over the loopback device, and are not impaired again
//! there. When this process ends, the kernel removes the table and the queue with all packets in it.

use super::address_set::{AddressSet, Side, keys};
use super::impaired::frame_counts::FrameCounts;
use super::impaired::packet_impairer::PacketImpairer;
use super::message::octets;
use super::namespace::Namespace;
use super::netlink::{NetError, Socket};
use super::table::{Chain, Comparison, Family, Header, Hook, Property, Rule, Set, Table, Traffic, Verdict};
use history::LinkFault;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Drops (cuts) or delays, loses, duplicates, reorders, corrupts, throttles or holds (impairs) the packets
/// that come into one network namespace from some addresses. It uses an nftables table, which is removed when
/// this is dropped, and also when this process ends, for whatever reason.
#[derive(Debug)]
pub struct InputFilter {
    pub(super) network: Namespace,
    table: Table,
    cut: BTreeSet<IpAddr>,
    impaired: BTreeSet<IpAddr>,
    impairer: Option<PacketImpairer>,
    /// Whether packets from the loopback device are impaired, too. By default they are not, because
    /// duplicates arrive that way. A change after the first impairment has no effect.
    pub(super) loopback: Loopback,
    /// Packets dropped by cuts that are healed: the kernel deletes the counters with the cuts.
    healed: BTreeMap<IpAddr, u64>,
    /// Counts of impairments that were removed.
    carried: BTreeMap<IpAddr, FrameCounts>,
}

/// Whether a rule matches the packets that come from the loopback device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loopback {
    Included,
    Excluded,
}

/// Two sets, one for IPv4 addresses and one for IPv6 addresses.
type Sets = [AddressSet; 2];

const CUT: Sets = [AddressSet::ipv4("cut4", 1), AddressSet::ipv6("cut6", 2)];
const SEEN: Sets = [AddressSet::ipv4("seen4", 3), AddressSet::ipv6("seen6", 4)];
const DETOUR: Sets = [AddressSet::ipv4("detour4", 5), AddressSet::ipv6("detour6", 6)];

/// The interface index of the loopback device, in every network namespace.
const LOOPBACK: u32 = 1;

impl InputFilter {
    /// Adds an nftables table of this name to a network namespace. It lets everything in until an address is
    /// cut or impaired. There must be no table of this name yet.
    ///
    /// # Errors
    /// If the kernel refuses: it has no nf_tables, or is older than 5.12, or the table exists.
    pub fn open(network: &Namespace, table: &str) -> Result<InputFilter, NetError> {
        const OPERATION: &str = "open a netlink socket for nftables in a network namespace";
        let socket = Socket::open_in(network, libc::NETLINK_NETFILTER).map_err(NetError::of(OPERATION))?;
        let network = network.try_clone().map_err(NetError::of(OPERATION))?;

        let cut = CUT.map(|sources| counting_rule(sources, Loopback::Included).decide(Verdict::Drop));
        let seen = SEEN.map(|sources| counting_rule(sources, Loopback::Included));
        let chains = vec![chain("input", 0, &cut), chain("seen", 2, &seen)];
        let sets: Vec<Set> = [CUT, SEEN, DETOUR].iter().flatten().map(|addresses| addresses.set).collect();
        let table = Table::create(socket, Family::Inet, table, &sets, chains)?;

        Ok(InputFilter {
            network,
            table,
            cut: BTreeSet::new(),
            impaired: BTreeSet::new(),
            impairer: None,
            loopback: Loopback::Excluded,
            healed: BTreeMap::new(),
            carried: BTreeMap::new(),
        })
    }

    /// Drops everything that comes in from these addresses from now on, atomically; addresses that are
    /// already cut stay cut.
    ///
    /// # Errors
    /// If the kernel refuses; then nothing has changed.
    pub fn cut(&mut self, addresses: &[IpAddr]) -> Result<(), NetError> {
        let fresh: BTreeSet<IpAddr> =
            addresses.iter().copied().filter(|address| !self.cut.contains(address)).collect();
        self.table.insert(&keys(CUT, &fresh), &format!("cut off {} addresses", fresh.len()))?;
        for address in &fresh {
            self.mark_cut(*address, true);
        }
        self.cut.extend(fresh);
        Ok(())
    }

    /// Lets packets from these addresses in again, atomically; addresses that are not cut are not affected.
    ///
    /// # Errors
    /// If the kernel refuses; then they are still cut.
    pub fn heal(&mut self, addresses: &[IpAddr]) -> Result<(), NetError> {
        let old: BTreeSet<IpAddr> =
            addresses.iter().copied().filter(|address| self.cut.contains(address)).collect();
        let dropped = self.dropped_by_address()?;
        self.table.remove(&keys(CUT, &old), &format!("let in {} addresses", old.len()))?;
        for address in &old {
            *self.healed.entry(*address).or_default() += dropped.get(address).copied().unwrap_or(0);
            self.mark_cut(*address, false);
        }
        self.cut.retain(|address| !old.contains(address));
        Ok(())
    }

    /// Applies these faults, such as delays and random losses, to the packets that come in from these
    /// addresses, in place of any earlier ones. The default impairment removes them, and packets that were
    /// held arrive. `seed` is the random seed.
    ///
    /// # Errors
    /// If the kernel refuses: it has no nfnetlink_queue.
    pub fn impair(&mut self, addresses: &[IpAddr], impairment: LinkFault, seed: u64) -> Result<(), NetError> {
        if impairment == LinkFault::default() {
            return self.stop_impairing(addresses);
        }
        if self.impairer.is_none() {
            let impairer = PacketImpairer::open(&self.network)?;
            self.add_queue_chain(impairer.queue)?;
            self.impairer = Some(impairer);
        }
        let Some(impairer) = &self.impairer else { return Ok(()) };
        for address in addresses {
            impairer.impair(*address, impairment, self.cut.contains(address), seed ^ fold(*address));
        }
        let fresh: BTreeSet<IpAddr> =
            addresses.iter().copied().filter(|address| !self.impaired.contains(address)).collect();
        self.table.insert(&keys(DETOUR, &fresh), &format!("impair {} addresses", fresh.len()))?;
        self.impaired.extend(fresh);
        Ok(())
    }

    fn stop_impairing(&mut self, addresses: &[IpAddr]) -> Result<(), NetError> {
        let old: BTreeSet<IpAddr> =
            addresses.iter().copied().filter(|address| self.impaired.contains(address)).collect();
        self.table.remove(&keys(DETOUR, &old), &format!("stop impairing {} addresses", old.len()))?;
        for address in &old {
            let counts = self.impairer.as_ref().map(|impairer| impairer.stop_impairing(*address));
            *self.carried.entry(*address).or_default() += counts.unwrap_or_default();
        }
        self.impaired.retain(|address| !old.contains(address));
        Ok(())
    }

    /// Adds the chain that sends impaired packets to a queue. Kernels support one of two expressions for
    /// this, or both.
    fn add_queue_chain(&mut self, queue: u16) -> Result<(), NetError> {
        let rules = DETOUR.map(|sources| counting_rule(sources, self.loopback));
        let native = rules.clone().map(|rule| rule.queue(queue));
        if self.table.add_chain(chain("detour", 1, &native)).is_ok() {
            return Ok(());
        }
        let of_iptables = rules.map(|rule| rule.queue_as_iptables(queue));
        self.table.add_chain(chain("detour", 1, &of_iptables))
    }

    fn mark_cut(&self, address: IpAddr, cut: bool) {
        if let Some(impairer) = &self.impairer {
            impairer.set_cut(address, cut);
        }
    }

    /// Returns, for each address whose packets are or were delayed, lost or changed, what happened to these
    /// packets during that time.
    pub fn impairment_counts(&self) -> BTreeMap<IpAddr, FrameCounts> {
        let mut all = self.carried.clone();
        for (address, counts) in self.impairer.iter().flat_map(PacketImpairer::counts) {
            *all.entry(address).or_default() += counts;
        }
        all
    }

    /// Starts to count the packets that come in from these addresses and are not dropped.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn start_counting(&mut self, addresses: &[IpAddr]) -> Result<(), NetError> {
        let addresses: BTreeSet<IpAddr> = addresses.iter().copied().collect();
        self.table.insert(&keys(SEEN, &addresses), &format!("count packets of {} addresses", addresses.len()))
    }

    /// Returns, for each address whose packets are counted, those that have come in since counting began
    /// ([`InputFilter::start_counting`]).
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn received(&mut self) -> Result<BTreeMap<IpAddr, Traffic>, NetError> {
        self.counts_of(SEEN)
    }

    /// Returns, for each address that is cut now, how many packets from there were dropped since it was cut.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn dropped_by_address(&mut self) -> Result<BTreeMap<IpAddr, u64>, NetError> {
        let dropped = self.counts_of(CUT)?;
        Ok(dropped.into_iter().map(|(address, traffic)| (address, traffic.packets)).collect())
    }

    /// Returns how many packets from all addresses together were dropped so far, by cuts that still exist or
    /// were healed.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn dropped(&mut self) -> Result<u64, NetError> {
        Ok(self.healed.values().sum::<u64>() + self.dropped_by_address()?.values().sum::<u64>())
    }

    /// Returns what happened so far to the packets from each address that was ever cut or impaired, or whose
    /// packets are counted. Delivered packets are included only if they are counted
    /// ([`InputFilter::start_counting`]).
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn packet_counts(&mut self) -> Result<BTreeMap<IpAddr, FrameCounts>, NetError> {
        let mut all = self.impairment_counts();
        // Packets that were let through are counted by the set for received packets.
        for counts in all.values_mut() {
            counts.passed = 0;
        }
        for (address, dropped) in self.healed.clone().into_iter().chain(self.dropped_by_address()?) {
            all.entry(address).or_default().dropped += dropped;
        }
        for (address, received) in self.received()? {
            let counts = all.entry(address).or_default();
            counts.passed += received.packets;
            counts.bytes += received.bytes;
        }
        Ok(all)
    }

    fn counts_of(&mut self, sets: Sets) -> Result<BTreeMap<IpAddr, Traffic>, NetError> {
        let mut counts = BTreeMap::new();
        for AddressSet { set, .. } in sets {
            let counted = self.table.counts(set)?;
            counts.extend(counted.into_iter().filter_map(|(key, count)| Some((address(&key)?, count))));
        }
        Ok(counts)
    }
}

/// Returns an input chain that lets neighbour discovery through before these rules.
fn chain(name: &'static str, priority: i32, rules: &[Rule]) -> Chain {
    let rules = [&[neighbour_discovery()], rules].concat();
    Chain { name, hook: Hook::Input, priority, rules }
}

/// Accepts the messages of IPv6 neighbour discovery.
fn neighbour_discovery() -> Rule {
    const ICMP: u8 = 58;
    const SOLICITATION: u8 = 135;
    const ADVERTISEMENT: u8 = 136;
    Rule::new("for neighbour discovery")
        .only_with(Property::Protocol, &[libc::NFPROTO_IPV6 as u8])
        .only_with(Property::Transport, &[ICMP])
        .load_bytes(Header::Transport, 0, 1)
        .only_if(Comparison::AtLeast, &[SOLICITATION])
        .only_if(Comparison::AtMost, &[ADVERTISEMENT])
        .decide(Verdict::Accept)
}

/// Returns a rule that matches and counts the packets with a source address in this set.
fn counting_rule(sources: AddressSet, loopback: Loopback) -> Rule {
    let mut rule = Rule::new(format!("for {}", sources.set.name));
    if loopback == Loopback::Excluded {
        rule = rule.load(0, Property::Incoming).only_if(Comparison::Other, &LOOPBACK.to_ne_bytes());
    }
    rule.only_address(Side::Source, sources).count()
}

fn address(key: &[u8]) -> Option<IpAddr> {
    if let Ok(octets) = <[u8; 4]>::try_from(key) {
        return Some(octets.into());
    }
    <[u8; 16]>::try_from(key).ok().map(IpAddr::from)
}

/// Mixes the address into the random seed, so that each address has its own random sequence.
fn fold(address: IpAddr) -> u64 {
    octets(address).iter().fold(0, |all, octet| all.rotate_left(8) ^ u64::from(*octet))
}

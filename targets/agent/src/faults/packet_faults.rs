//! Faults of the packets that this machine receives from the other nodes.
//!
//! Each machine filters its own input with nftables, by source address. So the link from A to B is cut by
//! dropping the packets from A on B. The *controller* is the machine that runs the test; its packets are
//! never affected.

use crate::protocol::SourceFaults;
use history::LinkFault;
use linux::net::{FrameCounts, InputFilter, Namespace, NetError, Silence, explain, is_privileged};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The name of the nftables table. It belongs to this process: when that ends, for whatever reason, the
/// kernel removes the table, and every packet comes in again.
const TABLE: &str = "tribunal";

/// The faults of the packets that this machine receives, by their source address: packets can be dropped,
/// delayed, lost or changed. No nftables table is created before the first fault.
#[derive(Debug)]
pub struct PacketFaults {
    filter: Option<InputFilter>,
    /// Set while the node imitates a machine without power.
    silence: Option<Silence>,
    /// The addresses of the controller.
    protected: Vec<IpAddr>,
    /// The source addresses for which packets are being counted.
    addresses: BTreeSet<IpAddr>,
}

impl PacketFaults {
    /// Creates the state without faults. `protected` are the addresses of the controller, whose packets are
    /// never affected.
    pub fn new(protected: Vec<IpAddr>) -> PacketFaults {
        PacketFaults { filter: None, silence: None, protected, addresses: BTreeSet::new() }
    }

    /// Sets the faults of the packets from each of these addresses, in place of earlier ones. Those of other
    /// addresses do not change. `seed` determines which packets random faults affect.
    ///
    /// # Errors
    /// If one of the faults would affect the controller, or the kernel refuses.
    pub fn set(&mut self, conditions: &BTreeMap<IpAddr, SourceFaults>, seed: u64) -> Result<(), String> {
        let harmed = conditions.iter().filter(|(_, condition)| **condition != SourceFaults::default());
        if let Some((ours, _)) = harmed.clone().find(|(source, _)| self.protected.contains(source)) {
            return Err(format!(
                "{ours} is the address of the machine that runs the test, which is never cut off: remove it \
                 from the hosts file (--hosts)"
            ));
        }
        if self.filter.is_none() && harmed.count() == 0 {
            return Ok(());
        }

        let mut fresh = Vec::new();
        for address in conditions.keys() {
            if self.addresses.insert(*address) {
                fresh.push(*address);
            }
        }
        apply(self.filter()?, conditions, &fresh, seed).map_err(|why| why.to_string())
    }

    /// Makes the node with the process `pid` as silent as a machine without power, towards `peers` and its
    /// clients. Other traffic of this machine is not affected.
    pub fn silence(&mut self, pid: u32, mut peers: Vec<IpAddr>) -> Result<(), String> {
        peers.retain(|peer| !self.protected.contains(peer));
        if self.silence.is_none() {
            self.silence = Some(Silence::of_process(&here()?, pid, &peers).map_err(|why| advice(&why))?);
        }
        Ok(())
    }

    /// Forgets the connections of a silenced node, and ends its silence.
    ///
    /// # Errors
    /// If the kernel cannot destroy the connections. The silence ends all the same.
    pub fn end_silence(&mut self) -> Result<(), String> {
        let Some(silence) = self.silence.take() else { return Ok(()) };
        silence.end().map_err(|why| why.to_string())
    }

    /// Removes every fault and the nftables tables.
    pub fn remove_all(&mut self) {
        self.silence = None;
        self.filter = None;
        self.addresses.clear();
    }

    /// Returns how many incoming packets were received, dropped or changed, by source address. Only addresses
    /// that were passed to [`PacketFaults::set`] are counted, from the first call on that set a fault.
    pub fn counts(&mut self) -> Result<BTreeMap<IpAddr, FrameCounts>, String> {
        match &mut self.filter {
            None => Ok(BTreeMap::new()),
            Some(filter) => filter.packet_counts().map_err(|why| why.to_string()),
        }
    }

    fn filter(&mut self) -> Result<&mut InputFilter, String> {
        if self.filter.is_none() {
            self.filter = Some(open(TABLE)?);
        }
        Ok(self.filter.as_mut().expect("it was opened just now"))
    }
}

/// Sets these faults in the filter, and begins to count the packets from the `fresh` addresses.
fn apply(
    filter: &mut InputFilter,
    conditions: &BTreeMap<IpAddr, SourceFaults>,
    fresh: &[IpAddr],
    seed: u64,
) -> Result<(), NetError> {
    filter.start_counting(fresh)?;
    filter.cut(&sources(conditions, |condition| condition.cut))?;
    filter.heal(&sources(conditions, |condition| !condition.cut))?;

    // Addresses with the same impairment are set together, in one call.
    let mut applied: Vec<LinkFault> = Vec::new();
    for &SourceFaults { policy, .. } in conditions.values() {
        if !applied.contains(&policy) {
            filter.impair(&sources(conditions, |condition| condition.policy == policy), policy, seed)?;
            applied.push(policy);
        }
    }
    Ok(())
}

/// Returns the addresses with the wanted faults.
fn sources(
    conditions: &BTreeMap<IpAddr, SourceFaults>,
    is_wanted: impl Fn(&SourceFaults) -> bool,
) -> Vec<IpAddr> {
    conditions.iter().filter(|(_, condition)| is_wanted(condition)).map(|(address, _)| *address).collect()
}

/// Checks whether packets can be dropped on this machine, with a datagram that this process sends to itself.
///
/// # Errors
/// If they cannot: why, and what to do about it.
pub fn can_cut() -> Result<(), String> {
    open(&format!("{TABLE}-cut"))?.check_cut().map_err(|why| why.to_string())
}

/// Checks whether packets can be delayed, lost or changed on this machine, by delaying a datagram that this
/// process sends to itself.
///
/// # Errors
/// If they cannot: why, and what to do about it.
pub fn can_impair() -> Result<(), String> {
    let mut filter = open(&format!("{TABLE}-packets"))?;
    filter.check_delay().map_err(|why| {
        format!("{why}; this needs kernel modules: `modprobe -a nfnetlink_queue nft_queue` (or xt_NFQUEUE)")
    })
}

fn open(table: &str) -> Result<InputFilter, String> {
    InputFilter::open(&here()?, table).map_err(|why| advice(&why))
}

fn here() -> Result<Namespace, String> {
    Namespace::here().map_err(|why| format!("cannot open this process's network namespace: {why}"))
}

/// Returns why the kernel refused a packet filter, and what to do about it.
fn advice(why: &NetError) -> String {
    match (is_privileged(), nix::unistd::geteuid().is_root()) {
        (true, _) => explain(why),
        (false, true) => {
            format!("{why}; root lacks capabilities here, as in most containers: add CAP_NET_ADMIN")
        }
        (false, false) => format!("{why}; log in as root, or use --sudo"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_controller_is_never_cut() {
        let controller: IpAddr = [10, 55, 0, 254].into();
        let other: IpAddr = [10, 56, 0, 2].into();
        let mut faults = PacketFaults::new(vec![controller]);
        let delay = LinkFault { delay_ms: 1, ..LinkFault::default() };
        for harm in [
            SourceFaults { cut: true, ..SourceFaults::default() },
            SourceFaults { policy: delay, cut: false },
        ] {
            let why = faults.set(&[(other, harm), (controller, harm)].into(), 0).unwrap_err();
            assert!(why.contains("10.55.0.254") && why.contains("never cut"), "{why}");
        }
        assert_eq!(faults.set(&[(controller, SourceFaults::default())].into(), 0), Ok(()));
        assert_eq!(faults.counts(), Ok(BTreeMap::new()), "no table was created");
    }
}

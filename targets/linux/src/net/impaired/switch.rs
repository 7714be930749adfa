//! Assigns frames to impaired links, those that delay, lose or change frames. Nothing here waits or reads a
//! clock.

use super::frame_counts::FrameCounts;
use super::impaired_link::ImpairedLink;
use crate::net::bridge_filter::GROUP_REPORTS;
use crate::net::links::Mac;
use history::LinkFault;
use std::collections::BTreeMap;
use std::time::Instant;

/// A link, which is one direction between two machines: the indexes of the sender and of the receiver.
pub type MachinePair = (usize, usize);

/// The frames in transit over all impaired links of a bridge, those that delay, lose or change frames. The
/// kernel's bridge delivers the frames of the other links.
#[derive(Debug)]
pub struct Switch {
    macs: Vec<Mac>,
    links: BTreeMap<MachinePair, ImpairedLink<Vec<u8>>>,
}

/// A frame to be sent: the index of the port of the bridge at which it leaves, and its bytes.
pub type OutgoingFrame = (usize, Vec<u8>);

impl Switch {
    /// Returns a switch without impaired links. `macs` contains the MAC address of the machine behind each
    /// port of the bridge, in the order of the ports.
    pub fn new(macs: Vec<Mac>) -> Switch {
        Switch { macs, links: BTreeMap::new() }
    }

    /// Applies these faults to a link, in place of any earlier ones. `cut` says whether the link is cut at
    /// the moment, and `seed` is its random seed.
    pub fn impair(&mut self, pair: MachinePair, impairment: LinkFault, cut: bool, seed: u64) {
        self.links.entry(pair).or_insert_with(|| ImpairedLink::new(impairment, cut, seed)).change(impairment);
    }

    /// Removes the faults of a link. Returns what happened to its frames since it had faults, and the frames
    /// that are still in transit, which the caller must send.
    pub fn stop_impairing(&mut self, pair: MachinePair) -> (FrameCounts, Vec<OutgoingFrame>) {
        let Some(mut link) = self.links.remove(&pair) else { return (FrameCounts::default(), Vec::new()) };
        let (_, receiver) = pair;
        let frames = link.flush().into_iter().map(|frame| (receiver, frame)).collect();
        (link.counts, frames)
    }

    /// Cuts a link or, if `cut` is false, repairs it. Has no effect on a link that is not impaired: the
    /// kernel cuts it.
    pub fn set_cut(&mut self, pair: MachinePair, cut: bool) {
        if let Some(link) = self.links.get_mut(&pair) {
            link.set_cut(cut);
        }
    }

    /// Returns what happened to the frames of a link since it was impaired; all counts are zero if it is not.
    pub fn counts(&self, pair: MachinePair) -> FrameCounts {
        self.links.get(&pair).map_or_else(FrameCounts::default, |link| link.counts)
    }

    /// Adds a frame that came in at `now`, through the port with the index `from`, to each impaired link on
    /// which it travels: a broadcast travels on several.
    pub fn admit(&mut self, now: Instant, from: usize, frame: &[u8]) {
        let Some(to) = frame.first_chunk::<6>().filter(|to| **to != GROUP_REPORTS) else { return };
        // The lowest bit of the first byte marks a multicast or broadcast MAC address.
        let broadcast = to[0] & 1 == 1;
        for ((_, port), link) in self.links.range_mut((from, 0)..=(from, usize::MAX)) {
            if broadcast || self.macs.get(*port) == Some(to) {
                link.admit(now, frame.to_vec());
            }
        }
    }

    /// Removes and returns the frames that are due at `now`.
    pub fn take_due(&mut self, now: Instant) -> Vec<OutgoingFrame> {
        let mut leaving = Vec::new();
        for ((_, port), link) in &mut self.links {
            while let Some(frame) = link.take_due(now) {
                leaving.push((*port, frame));
            }
        }
        leaving
    }

    /// Returns when the next frame will be due, if no other comes in before; `None` if no frame is in
    /// transit, or all are held until the faults change.
    pub fn next_due(&self) -> Option<Instant> {
        self.links.values().filter_map(ImpairedLink::next_due).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MACS: [Mac; 3] = [[2, 0, 0, 0, 0, 1], [2, 0, 0, 0, 0, 2], [2, 0, 0, 0, 0, 3]];

    fn switch(pairs: &[MachinePair]) -> Switch {
        let mut switch = Switch::new(MACS.to_vec());
        for pair in pairs.iter() {
            switch.impair(*pair, LinkFault::default(), false, 1);
        }
        switch
    }

    fn sent(switch: &mut Switch, from: usize, to: Mac) -> Vec<usize> {
        let now = Instant::now();
        switch.admit(now, from, &[to.as_slice(), &[0; 20]].concat());
        switch.take_due(now).into_iter().map(|(port, _)| port).collect()
    }

    #[test]
    fn only_impaired_links_are_carried_in_their_own_direction() {
        let mut switch = switch(&[(0, 1), (0, 2), (2, 1)]);
        assert_eq!(sent(&mut switch, 0, MACS[1]), [1]);
        assert_eq!(sent(&mut switch, 0, MACS[2]), [2]);
        assert_eq!(sent(&mut switch, 0, [0xff; 6]), [1, 2], "a broadcast goes to every machine");
        assert_eq!(sent(&mut switch, 2, [0x33, 0x33, 0, 0, 0, 1]), [1], "and so does a multicast");
        assert!(sent(&mut switch, 2, GROUP_REPORTS).is_empty());
        assert!(sent(&mut switch, 1, MACS[0]).is_empty());
        assert!(sent(&mut switch, 0, [2, 9, 9, 9, 9, 9]).is_empty(), "no machine has this address");
        switch.admit(Instant::now(), 0, &[2, 0]);
        assert_eq!(switch.counts((0, 1)).passed, 2);
    }

    #[test]
    fn a_link_that_is_no_longer_impaired_returns_its_frames() {
        let mut switch = switch(&[]);
        switch.impair((0, 1), LinkFault { hold: true, ..LinkFault::default() }, false, 1);
        assert!(sent(&mut switch, 0, MACS[1]).is_empty());
        let (counts, frames) = switch.stop_impairing((0, 1));
        assert_eq!((counts.met, counts.held, frames.len()), (1, 1, 1));
        assert!(switch.stop_impairing((0, 1)).1.is_empty());
    }

    #[test]
    fn an_impaired_link_can_be_cut_as_well() {
        let mut switch = switch(&[(0, 1)]);
        switch.set_cut((0, 1), true);
        assert!(sent(&mut switch, 0, MACS[1]).is_empty());
        switch.set_cut((0, 1), false);
        assert_eq!(sent(&mut switch, 0, MACS[1]), [1]);
        switch.impair((1, 0), LinkFault::default(), true, 1);
        assert!(sent(&mut switch, 1, MACS[0]).is_empty());
    }
}

//! Delays the packets between nodes of different zones.
//!
//! The platform knows only one impairment for each link. So that impairment is the sum of the zones' delay
//! and of any fault, and [`Delays::links_where`] and [`Delays::change`] show faults only their own part.

use crate::link::LinkCondition;
use crate::network::Network;
use cluster::Zones;
use history::{Link, NodeId};
use std::collections::BTreeMap;

/// The links that have each delay, in milliseconds. Other links have none.
#[derive(Debug, Default)]
pub struct Delays(BTreeMap<u32, Vec<Link>>);

impl Delays {
    pub fn of(zones: &Zones, nodes: &[NodeId]) -> Delays {
        let mut delays = Delays::default();
        for from in nodes {
            for to in nodes {
                // One direction gets the odd millisecond.
                let round_trip = zones.round_trip(zones.of_node(*from), *to).as_millis() as u32;
                let delay = if from < to { round_trip / 2 } else { round_trip.div_ceil(2) };
                if delay > 0 {
                    delays.0.entry(delay).or_default().push(Link::between(*from, *to));
                }
            }
        }
        delays
    }

    /// Adds the delays to a network without faults.
    ///
    /// # Errors
    /// If a link cannot be changed.
    pub fn install(&self, network: &dyn Network) -> Result<(), String> {
        for (delay, links) in &self.0 {
            network.change(links, &|condition| condition.impairment.delay_ms = *delay)?;
        }
        Ok(())
    }

    fn of_link(&self, link: &Link) -> u32 {
        self.0.iter().find(|(_, links)| links.contains(link)).map_or(0, |(delay, _)| *delay)
    }

    /// Returns zero, and each delay that a link has.
    fn values(&self) -> impl Iterator<Item = u32> {
        [0].into_iter().chain(self.0.keys().copied())
    }

    /// Like [`Network::links_where`], but `which` gets each condition without the delay of the zones.
    pub fn links_where(&self, network: &dyn Network, which: &dyn Fn(LinkCondition) -> bool) -> Vec<Link> {
        let mut links = Vec::new();
        for delay in self.values() {
            let selected = network.links_where(&|condition| which(without(delay, condition)));
            links.extend(selected.into_iter().filter(|link| self.of_link(link) == delay));
        }
        links
    }

    /// Like [`Network::change`], but `change` gets each condition without the delay of the zones.
    pub fn change(
        &self,
        network: &dyn Network,
        links: &[Link],
        change: &dyn Fn(&mut LinkCondition),
    ) -> Result<(), String> {
        for delay in self.values() {
            let mut with_delay = links.to_vec();
            with_delay.retain(|link| self.of_link(link) == delay);
            if with_delay.is_empty() {
                continue;
            }
            network.change(&with_delay, &|condition| {
                *condition = without(delay, *condition);
                change(condition);
                condition.impairment.delay_ms = condition.impairment.delay_ms.saturating_add(delay);
            })?;
        }
        Ok(())
    }
}

fn without(delay: u32, mut condition: LinkCondition) -> LinkCondition {
    condition.impairment.delay_ms = condition.impairment.delay_ms.saturating_sub(delay);
    condition
}

//! The stated environment of a test: its zones, and the speed of its network, disks and processors.
//!
//! `--environment` takes *items*, which `items.rs` reads from files and from the command line. A test keeps
//! them as one line, so that a command repeats it without any file. `parse.rs` gives them their meaning,
//! and `counts.rs` relates their lists to the size of the cluster.

mod counts;
mod items;
mod parse;
#[cfg(test)]
mod tests;

pub use counts::{Counts, fit, nodes_in_place_of};
pub use items::{DRAWN, ONE_ZONE, refuse_repeated, with_files_read, without_replaced};
pub use parse::SETTINGS;

use super::TestSpec;
use cluster::{HarnessError, Layout, Zones};
use history::NodeId;
use sim::Hardware;
use std::sync::Arc;
use std::time::Duration;
use systems::SystemSpec;

const DEFAULT_ROUND_TRIP: Duration = Duration::from_micros(500);
const DEFAULT_SYNC: Duration = Duration::from_millis(1);
const DEFAULT_CPU: Duration = Duration::from_micros(10);

/// How far the share of a zone among the clients may be from the stated one without a warning.
const SHARE_TOLERANCE: f64 = 0.05;

/// What the items of `--environment` state. The fields besides `layout` apply only to simulated protocols.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Environment {
    /// `None` if all nodes are in one zone.
    pub layout: Option<Layout>,
    /// Whether the item `nodes` places the nodes.
    lists_nodes: bool,
    round_trip: Option<Duration>,
    sync: Option<Duration>,
    cpu: Option<Duration>,
    /// By how many thousandths the clock of the first leader is slow.
    drift: Option<u16>,
}

impl Environment {
    /// Returns the environment of a test; `None` if it states none.
    ///
    /// # Errors
    /// If an item is invalid.
    pub fn of(spec: &TestSpec) -> Result<Option<Environment>, HarnessError> {
        spec.environment.as_deref().map_or(Ok(None), Environment::parse)
    }

    /// Reads items that name no file. Returns `None` if they let the seed draw the environment.
    ///
    /// # Errors
    /// If an item is invalid.
    pub fn parse(items: &str) -> Result<Option<Environment>, HarnessError> {
        parse::environment(items).map_err(refused)
    }

    /// Returns the names of the zones that have at least one of this many nodes.
    pub fn zones_with_nodes(&self, nodes: u16) -> Vec<String> {
        let Some(layout) = &self.layout else { return Vec::new() };
        Zones::new(layout.clone(), 1).members(&NodeId::all(nodes)).into_keys().collect()
    }

    /// Returns the length of the list that gives the zones of the clients.
    pub fn client_entries(&self) -> usize {
        self.layout.as_ref().map_or(0, |layout| layout.clients.len())
    }

    /// Returns the smallest number of clients, from `least` on, that gives each zone its stated share.
    pub fn clients_for_shares(&self, least: u32) -> u32 {
        least.next_multiple_of(self.client_entries().max(1) as u32)
    }

    /// Returns a warning if this number of clients does not give each zone its stated share.
    pub fn missed_shares(&self, clients: u32) -> Option<String> {
        let layout = self.layout.as_ref()?;
        let stated = &layout.clients;
        let placed: Vec<usize> = stated.iter().copied().cycle().take(clients as usize).collect();
        if placed.is_empty() {
            return None;
        }

        let mut is_missed = false;
        let mut counts = Vec::new();
        for (zone, name) in layout.names.iter().enumerate() {
            let wanted = stated.iter().filter(|other| **other == zone).count();
            let count = placed.iter().filter(|other| **other == zone).count();
            let difference = wanted as f64 / stated.len() as f64 - count as f64 / placed.len() as f64;
            is_missed |= difference.abs() > SHARE_TOLERANCE || (wanted > 0 && count == 0);
            if wanted > 0 {
                counts.push(format!("{count} in {name}"));
            }
        }
        if !is_missed {
            return None;
        }
        Some(format!(
            "the zones do not have their stated shares of the clients, but {}; use --concurrency {}",
            counts.join(", "),
            self.clients_for_shares(clients)
        ))
    }

    /// Returns the hardware of a simulated protocol.
    pub fn hardware(&self, zones: Option<Arc<Zones>>) -> Hardware {
        Hardware {
            round_trip: self.round_trip.unwrap_or(DEFAULT_ROUND_TRIP),
            sync: self.sync.unwrap_or(DEFAULT_SYNC),
            cpu: self.cpu.unwrap_or(DEFAULT_CPU),
            drift: self.drift(),
            zones,
        }
    }

    /// Returns by how many thousandths the clock of the first leader is slow.
    pub fn drift(&self) -> u16 {
        self.drift.unwrap_or_default()
    }

    pub fn longest_round_trip(&self) -> Duration {
        let between_zones = self.layout.iter().flat_map(|layout| layout.round_trips.values().copied());
        between_zones.fold(self.round_trip.unwrap_or(DEFAULT_ROUND_TRIP), Duration::max)
    }

    /// Returns whether messages may miss the timeouts of a commit protocol without any fault, at this rate
    /// of operations.
    pub fn is_slow(&self, rate: f64) -> bool {
        // An operation takes at most some tens of messages.
        const MESSAGES: f64 = 30.0;
        const QUICK: Duration = Duration::from_millis(10);
        let Hardware { sync, cpu, .. } = self.hardware(None);
        let may_saturate = rate == 0.0 || rate * MESSAGES * cpu.as_secs_f64() > 1.0;
        may_saturate || sync.max(self.longest_round_trip()) > QUICK
    }

    /// Returns a warning if some items apply only to simulated protocols, and the test has none.
    pub fn without_effect(&self, spec: &TestSpec, system: &SystemSpec) -> Option<String> {
        let stated = [
            ("round_trip", self.round_trip.is_some()),
            ("sync", self.sync.is_some()),
            ("cpu", self.cpu.is_some()),
            ("drift", self.drift.is_some()),
        ];
        let names: Vec<&str> =
            stated.iter().filter(|(_, is_stated)| *is_stated).map(|(name, _)| *name).collect();
        if names.is_empty() || has_simulated_hardware(spec, system) {
            return None;
        }
        Some(format!(
            "{} runs without {} of the environment, which only built-in protocols in the simulator have",
            system.name(),
            names.join(" and ")
        ))
    }

    /// Describes the hardware of simulated protocols.
    pub fn hardware_in_words(&self) -> String {
        let Hardware { round_trip, sync, cpu, drift, .. } = self.hardware(None);
        let mut words = format!(
            "a round trip within a zone takes {round_trip:?}, a sync {sync:?}, and each message {cpu:?} of CPU time"
        );
        if drift > 0 {
            words += &format!("; the first leader's clock is {} % slow", f64::from(drift) / 10.0);
        }
        words
    }

    /// Describes the zones in a few facts; none if there is only one zone.
    pub fn zones_in_words(&self) -> Vec<String> {
        let Some(layout) = &self.layout else { return Vec::new() };
        let names =
            |zones: &[usize]| zones.iter().map(|zone| &*layout.names[*zone]).collect::<Vec<_>>().join(", ");
        let mut round_trips = Vec::new();
        for ((one, other), time) in &layout.round_trips {
            round_trips.push(format!("{}–{} {time:?}", layout.names[*one], layout.names[*other]));
        }

        let mut facts = vec![
            format!("round trips {}", round_trips.join(", ")),
            format!("nodes in turn in {}", names(&layout.nodes)),
            match layout.clients[..] {
                [] => "clients beside each node".to_owned(),
                _ => format!("clients in {}", names(&layout.clients)),
            },
        ];
        facts.extend(layout.leader.map(|leader| format!("first leader in {}", layout.names[leader])));
        facts
    }
}

/// Returns whether a test runs a protocol in the simulator, whose disks and processors can be stated.
pub fn has_simulated_hardware(spec: &TestSpec, system: &SystemSpec) -> bool {
    matches!(system, SystemSpec::Protocol(_)) && spec.on.properties().is_simulated
}

/// Returns the zones of a test that a scenario can name.
pub fn zone_names(spec: &TestSpec, nodes: u16) -> Vec<String> {
    let environment = Environment::of(spec).ok().flatten().unwrap_or_default();
    environment.zones_with_nodes(nodes)
}

/// Returns the error for an environment that cannot be used.
pub fn refused(why: String) -> HarnessError {
    HarnessError::new("use --environment", why).advise("See docs/guides/compare.md#the-environment.")
}

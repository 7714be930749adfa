//! The settings that `--set` changes for a protocol of the reference node, which has no definition.

use super::{Setting, TestSpec, values};
use cluster::HarnessError;
use protocols::{Timing, Variant};
use sim::Conditions;
use std::time::Duration;
use systems::SystemSpec;

/// The protocols with an elected leader whose elections can be changed.
const WITH_PRE_VOTE: &[&str] = &["raft", "multipaxos", "sharded"];

/// The names of all settings, each with the protocols that have it unless all do.
const SETTINGS: [(&str, &[&str]); 10] = [
    ("election_timeout", &[]),
    ("pre_vote", WITH_PRE_VOTE),
    ("check_quorum", WITH_PRE_VOTE),
    ("lease_reads", &["raft", "multipaxos"]),
    ("lease_drift", &["raft", "multipaxos"]),
    ("election_quorum", &["multipaxos"]),
    ("write_quorum", &["multipaxos"]),
    ("coordinator", &["two-phase", "three-phase", "paxos-commit"]),
    ("stragglers", &[]),
    ("late_duplicates", &[]),
];

/// The largest drift that a lease can assume, in thousandths.
const MAX_LEASE_DRIFT: u16 = 900;

/// The number of heartbeat intervals in one election timeout.
const HEARTBEATS_PER_ELECTION: u64 = 6;

/// The settings of a protocol; docs/reference/simulator.md explains them.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProtocolSettings {
    pub timing: Timing,
    pub variant: Variant,
    pub conditions: Conditions,
}

impl ProtocolSettings {
    /// Reads the settings of a test. A system with a definition has the default ones.
    ///
    /// # Errors
    /// If one is unknown, out of range, or without effect on this target.
    pub fn of(spec: &TestSpec, system: &SystemSpec) -> Result<ProtocolSettings, HarnessError> {
        let mut settings = ProtocolSettings::default();
        if !matches!(system, SystemSpec::Protocol(_)) {
            return Ok(settings);
        }

        for Setting(text) in &spec.set {
            let (name, value) = text.split_once('=').unwrap_or((text, ""));
            let name = &history::typed::name(name).replace('-', "_");
            let before = settings.variant;
            settings.set(name, value.trim()).map_err(|why| refused(name, why))?;
            let owners = SETTINGS.iter().find(|(known, _)| known.replace('_', "") == name.replace('_', ""));
            if let Some((_, owners)) = owners
                && settings.variant != before
                && !owners.contains(&system.name())
            {
                return Err(refused(name, format!("it is a setting of {}", owners.join(" and "))));
            }
            if ["stragglers", "late_duplicates"].contains(&name.as_str())
                && !spec.on.properties().is_simulated
            {
                return Err(refused(name, "it requires --on sim".to_owned()));
            }
        }

        let Variant { lease_reads, lease_drift, .. } = settings.variant;
        if !lease_reads && lease_drift != Variant::default().lease_drift {
            return Err(refused("lease_drift", "it needs lease_reads=on".to_owned()));
        }
        Ok(settings)
    }

    /// Refuses quorums that are larger than the cluster.
    ///
    /// # Errors
    /// If one is.
    pub fn check_quorums(&self, nodes: u16) -> Result<(), HarnessError> {
        let Variant { election_quorum, write_quorum, .. } = self.variant;
        for (name, size) in [("election_quorum", election_quorum), ("write_quorum", write_quorum)] {
            if size > Some(nodes) {
                return Err(refused(name, format!("the cluster has only {nodes} nodes")));
            }
        }
        Ok(())
    }

    /// Returns whether messages can take longer than the timeouts of the protocol without any fault.
    pub fn may_miss_timeouts(&self) -> bool {
        self.conditions.stragglers > 0 || self.timing.election < Timing::default().election
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        match name {
            "pre_vote" | "prevote" => self.variant.pre_vote = parse_switch(value)?,
            "check_quorum" | "checkquorum" => self.variant.check_quorum = parse_switch(value)?,
            "lease_reads" => self.variant.lease_reads = parse_switch(value)?,
            "lease_drift" => self.variant.lease_drift = values::share(value, MAX_LEASE_DRIFT)?,
            "election_quorum" => self.variant.election_quorum = Some(parse_quorum(value)?),
            "write_quorum" => self.variant.write_quorum = Some(parse_quorum(value)?),
            "coordinator" => {
                self.variant.lowest_coordinates = match history::typed::name(value).as_str() {
                    "lowest" => true,
                    "first-key" => false,
                    _ => return Err(format!("use first-key or lowest, not {value:?}")),
                };
            }
            "election_timeout" => {
                let ms = nemesis::duration(value)?.as_millis() as u64;
                // Below 6 ms, the heartbeat interval would be rounded down to zero.
                if !(6..=10_000).contains(&ms) {
                    return Err(format!("use 6ms to 10s, not {value}"));
                }
                let heartbeat = Duration::from_millis(ms / HEARTBEATS_PER_ELECTION);
                self.timing = Timing { election: Duration::from_millis(ms), heartbeat };
            }
            "stragglers" => self.conditions.stragglers = parse_permille(value)?,
            "late_duplicates" => self.conditions.late_duplicates = parse_permille(value)?,
            _ => {
                return Err(format!(
                    "protocols have no such setting; theirs: {}",
                    SETTINGS.map(|(name, _)| name).join(", ")
                ));
            }
        }
        Ok(())
    }
}

fn refused(setting: &str, why: String) -> HarnessError {
    HarnessError::new(format!("set {setting}"), why)
}

fn parse_switch(value: &str) -> Result<bool, String> {
    match history::typed::name(value).as_str() {
        "on" | "true" | "yes" | "1" => Ok(true),
        "off" | "false" | "no" | "0" => Ok(false),
        _ => Err(format!("use on or off, not {value:?}")),
    }
}

fn parse_quorum(value: &str) -> Result<u16, String> {
    match value.parse() {
        Ok(size) if size > 0 => Ok(size),
        _ => Err(format!("use a number of nodes from 1 on, not {value:?}")),
    }
}

fn parse_permille(value: &str) -> Result<u16, String> {
    match value.parse() {
        Ok(number) if number <= 1000 => Ok(number),
        _ => Err(format!("use 0 to 1000 thousandths of the messages, not {value:?}")),
    }
}

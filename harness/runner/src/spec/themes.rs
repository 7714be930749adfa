//! The themes of a swarm: seeds whose cluster, timing and faults are chosen to fit each other.
//!
//! In a swarm (`--swarm`), the seed draws each option of a test independently. A race that needs a small
//! cluster, late messages, a stalled clock and the absence of other faults then gets one seed in a thousand.
//! So every third seed of a simulated protocol has a theme, which fixes these options together. The seed
//! draws only the options that its theme leaves open.

use super::{Faults, TestSpec};
use history::CallKind;
use protocols::catalog::ProtocolInfo;
use systems::SystemSpec;

/// Faults that belong together, with the cluster and the clients that make them most harmful.
#[derive(Debug, PartialEq, Eq)]
pub struct Theme {
    /// The number of nodes. In the smallest cluster, the mistake of one node decides a majority.
    pub nodes: u16,
    /// The election timeouts to draw from, in milliseconds.
    pub elections: &'static [u64],
    /// The time from one fault to the next, in election timeouts.
    pub interval: u32,
    /// The setting `stragglers`: how many of a thousand messages come late.
    pub stragglers: u16,
    /// The workloads to draw from. Without any, the seed has the workload whose turn it is.
    pub workloads: &'static [&'static str],
    /// The faults, as `--nemesis` accepts them. The theme applies only if the protocol tolerates the first
    /// fault. Each of the others is left out if the protocol does not tolerate it.
    faults: &'static [&'static str],
    /// The word of `--nemesis` that selects how the faults are scheduled, such as `rounds`.
    order: Option<&'static str>,
}

const ISOLATED_LEADER: &str = "partition:isolate:primaries";
const ISOLATED_MINORITY: &str = "partition:isolate:minority";
const STALLED_LEADER: &str = "clock:drift=0.05:primaries";

/// The settings that most themes share. They use list workloads, because a list keeps the trace of a lost
/// write, which the next write to a register would erase.
const ROUNDS: Theme = Theme {
    nodes: 3,
    elections: &[20, 20, 30],
    interval: 3,
    stragglers: 200,
    workloads: &["append", "list"],
    faults: &[],
    order: Some("rounds"),
};

/// Leaders fall while their proposals have reached only some nodes, so logs have gaps and differ at their
/// ends.
const RAGGED_LOGS: Theme = Theme {
    faults: &[
        "packets:all:loss=50%",
        ISOLATED_LEADER,
        ISOLATED_MINORITY,
        "partition:halves",
        "partition@new-leader",
        STALLED_LEADER,
    ],
    ..ROUNDS
};

/// New leaders fall before they and their followers have stored the new state.
const SHORT_TERMS: Theme =
    Theme { faults: &["partition@new-leader", "packets:all:loss=30%", "disk:slow=10ms:all"], ..ROUNDS };

/// A deposed leader does not notice it, and still receives old messages.
const STALE_LEADERS: Theme = Theme {
    interval: 5,
    workloads: &["register"],
    faults: &[STALLED_LEADER, ISOLATED_LEADER, ISOLATED_MINORITY, "kill:restart:one:down=1ms:up=1ms"],
    ..ROUNDS
};

/// One of the few copies of an entry is damaged.
const FEW_COPIES: Theme = Theme {
    workloads: &["register", "list"],
    faults: &["damage:rot", ISOLATED_LEADER, ISOLATED_MINORITY, STALLED_LEADER],
    ..ROUNDS
};

/// Two leaders each remove a member, while the cluster is split in half since the election of the second.
/// Each may then have a majority.
const RIVAL_CHANGES: Theme = Theme {
    nodes: 4,
    interval: 4,
    stragglers: 0,
    workloads: &["register", "list"],
    faults: &[
        "members:shrink:one",
        "packets:primaries:loss=100%",
        "partition:halves@received:vote",
        "clock:drift=0.05@received:vote",
    ],
    order: Some("duels"),
    ..ROUNDS
};

/// The themes that the seeds of a protocol with a leader cycle through. `RAGGED_LOGS` exposes a bug in the
/// fewest runs, so it gets the most seeds.
const OF_LEADERS: [&Theme; 7] =
    [&RAGGED_LOGS, &SHORT_TERMS, &RIVAL_CHANGES, &RAGGED_LOGS, &STALE_LEADERS, &FEW_COPIES, &RAGGED_LOGS];

/// One node after the other is down until the others have given up on it. This is for protocols that tolerate
/// no partitions.
const OUTAGES: Theme =
    Theme { interval: 8, stragglers: 0, workloads: &[], faults: &["kill:one"], order: None, ..ROUNDS };

/// Nothing fails and nothing is late. Only then does a protocol of atomic commitment promise not to abort.
const CALM: Theme = Theme { elections: &[300], workloads: &["commit"], faults: &[], ..OUTAGES };

impl Theme {
    /// Returns the theme of a test with a seed, if it has one.
    pub fn of(spec: &TestSpec, system: &SystemSpec) -> Option<&'static Theme> {
        let SystemSpec::Protocol(protocol) = system else { return None };
        let is_open = spec.swarm && spec.faults == Faults::Default && spec.operations.is_none();
        let seed = spec.seed?;
        if !is_open || !spec.on.properties().is_simulated || !seed.is_multiple_of(3) {
            return None;
        }

        // Only every third seed gets here, so a third of the seed counts the seeds with a theme.
        let turn = (seed / 3 % OF_LEADERS.len() as u64) as usize;
        let theme = if protocol.serves.contains(&CallKind::Ledger) && turn == 0 {
            &CALM
        } else if !tolerates(protocol, "partition") {
            &OUTAGES
        } else if protocol.serves.contains(&CallKind::Leader) {
            OF_LEADERS[turn]
        } else {
            return None;
        };

        let is_tolerated = theme.faults.first().is_none_or(|fault| tolerates(protocol, fault));
        if is_tolerated && spec.nodes.is_none_or(|nodes| nodes == theme.nodes) { Some(theme) } else { None }
    }

    /// Returns those of its faults that a system tolerates, as a list for `--nemesis`.
    pub fn list(&self, system: &SystemSpec) -> String {
        let mut words = Vec::new();
        if let SystemSpec::Protocol(protocol) = system {
            words.extend(self.faults.iter().copied().filter(|fault| tolerates(protocol, fault)));
        }
        if let Some(order) = self.order {
            words.push(order);
        }
        if words.is_empty() { "none".to_owned() } else { words.join(",") }
    }
}

/// Returns whether a protocol tolerates a fault. It does if the fault contains all words of an entry of
/// `protocol.tolerates`: `kill:restart:one` matches the entry `kill:one`.
fn tolerates(protocol: &ProtocolInfo, fault: &str) -> bool {
    let words: Vec<_> = fault.split([':', '@']).collect();
    protocol.tolerates.iter().any(|tolerated| tolerated.split(':').all(|word| words.contains(&word)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{Target, faults, setup};

    /// Returns the lists of faults of the themes that the first seeds of a swarm have.
    fn lists(system: &str, change: impl Fn(&mut TestSpec)) -> Vec<String> {
        let list = |seed| {
            let mut spec =
                TestSpec { on: Target::sim(), swarm: true, seed: Some(seed), ..TestSpec::new(system) };
            change(&mut spec);
            let system = setup::system(&spec).unwrap();
            let list = Theme::of(&spec, &system)?.list(&system);
            faults::registry(&system).parse_list(&list).unwrap();
            Some(list)
        };
        (1..=21).filter_map(list).collect()
    }

    #[test]
    fn a_protocol_gets_only_faults_that_it_tolerates() {
        assert_eq!(lists("raft", |_| {}).len(), 7);
        assert_eq!(lists("three-phase", |_| {}), [["kill:one"; 6].as_slice(), &["none"]].concat());
        assert_eq!(lists("two-phase", |_| {}), ["none"]);
        assert!(lists("primary-backup-async", |_| {}).is_empty() && lists("gossip", |_| {}).is_empty());

        let without_disks = lists("viewstamped", |_| {}).join(",");
        assert!(without_disks.contains("kill:restart:one"), "{without_disks}");
        assert!(["disk", "damage", "members"].iter().all(|kind| !without_disks.contains(kind)));
    }

    #[test]
    fn a_test_that_chooses_its_faults_or_another_cluster_has_no_theme() {
        assert!(lists("raft", |spec| spec.faults = Faults::List("kill".to_owned())).is_empty());
        assert!(lists("raft", |spec| spec.nodes = Some(5)).is_empty());
        assert!(lists("raft", |spec| spec.on = Target::Auto).is_empty());
        assert!(lists("raft", |spec| spec.swarm = false).is_empty());
        assert_eq!(lists("raft", |spec| spec.nodes = Some(4)).len(), 1);
    }
}

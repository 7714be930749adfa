//! What Tribunal's crates share about protocols. It may change in any version.

pub mod notation;

pub use crate::elections::Elections;

/// Other usual names of protocols, each with its name in the catalogue.
const ALIASES: [(&str, &str); 7] = [
    ("2pc", "two-phase"),
    ("two-phase-commit", "two-phase"),
    ("3pc", "three-phase"),
    ("three-phase-commit", "three-phase"),
    ("multi-paxos", "multipaxos"),
    ("vr", "viewstamped"),
    ("vsr", "viewstamped"),
];

/// Returns the name in the catalogue for an alias such as `2pc`. Any other name stays as it is.
pub fn name_in_catalog(name: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, listed)| listed)
}

/// Returns whether each node of a protocol coordinates operations, so that all report to be leader.
pub fn is_leaderless(name: &str) -> bool {
    ["abd", "gossip", "paxos", "paxos-commit", "three-phase", "two-phase"].contains(&name)
}

/// Returns whether a protocol has work only for transactions whose keys belong to several nodes or shards.
pub fn commits_across_nodes(name: &str) -> bool {
    ["paxos-commit", "sharded", "three-phase", "two-phase"].contains(&name)
}

impl Elections {
    /// The protocols that have these settings.
    pub const PROTOCOLS: [&str; 2] = ["raft", "sharded"];

    /// The environment variables that turn them off in a reference node, whose released arguments cannot
    /// grow.
    const VARIABLES: [&str; 2] = ["TRIBUNAL_NO_PRE_VOTE", "TRIBUNAL_NO_CHECK_QUORUM"];

    /// Returns the environment of a reference node with these settings.
    pub fn environment(self) -> Vec<(String, String)> {
        let settings = Elections::VARIABLES.into_iter().zip([self.pre_vote, self.check_quorum]);
        settings.filter(|(_, is_on)| !is_on).map(|(name, _)| (name.to_owned(), "1".to_owned())).collect()
    }

    /// Reads the settings from such an environment.
    pub fn of_environment(is_set: impl Fn(&str) -> bool) -> Elections {
        let [pre_vote, check_quorum] = Elections::VARIABLES.map(|name| !is_set(name));
        Elections { pre_vote, check_quorum }
    }
}

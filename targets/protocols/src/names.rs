//! The names of the built-in protocols, and what follows from a name.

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

//! Suggests the known name that is most similar to a misspelt one.

/// The minimum similarity of two names, from 0 to 1; the same as in clap.
const MIN_SIMILARITY: f64 = 0.7;

/// Words of the field, each with Tribunal's name for the same thing, which is spelt quite differently.
const SYNONYMS: [(&str, &str); 18] = [
    ("skew", "clock"),
    ("clock-skew", "clock"),
    ("drift", "clock"),
    ("time", "clock"),
    ("split", "partition"),
    ("split-brain", "partition"),
    ("netsplit", "partition"),
    ("network", "partition"),
    ("loss", "packets"),
    ("delay", "packets"),
    ("latency", "packets"),
    ("restart", "kill"),
    ("power", "crash"),
    ("power-loss", "crash"),
    ("linearizability", "register"),
    ("transactions", "append"),
    ("clients", "concurrency"),
    ("duration", "time-limit"),
];

/// Returns the one of the `known` names that is most similar to a misspelt one; `None` if none is similar
/// enough.
pub fn closest<'n>(typed: &str, known: impl IntoIterator<Item = &'n str>) -> Option<&'n str> {
    let typed = crate::typed::name(typed);
    let known: Vec<&str> = known.into_iter().collect();
    if let Some(meant) = known.iter().find(|name| SYNONYMS.contains(&(&typed, name))) {
        return Some(meant);
    }

    let similarity = known.iter().map(|name| (strsim::jaro(&typed, &crate::typed::name(name)), *name));
    let best = similarity
        .filter(|(similarity, _)| *similarity > MIN_SIMILARITY)
        .max_by(|(one, _), (other, _)| one.total_cmp(other));
    match best {
        Some((_, name)) => Some(name),
        // Jaro's measure misses two swapped letters in a word of three.
        None => known.into_iter().find(|name| typed.len() == 3 && strsim::osa_distance(&typed, name) == 1),
    }
}

/// Returns a hint for an error about the unknown name `typed`, such as ` (did you mean "raft"?)`; an empty
/// text if no `known` name is similar enough.
pub fn hint<'n>(typed: &str, known: impl IntoIterator<Item = &'n str>) -> String {
    closest(typed, known).map(|name| format!(" (did you mean {name:?}?)")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_similar_name_is_suggested() {
        let known = ["raft", "paxos", "multipaxos", "zab"];
        for (typed, meant) in [
            ("rafd", Some("raft")),
            ("Raft", Some("raft")),
            ("mutlipaxos", Some("multipaxos")),
            ("etcd", None),
        ] {
            assert_eq!(closest(typed, known), meant, "{typed}");
        }
    }

    #[test]
    fn only_close_names_are_proposed_in_any_spelling() {
        let known = ["register", "lock", "set", "set-full"];
        assert_eq!(hint("regsiter", known), " (did you mean \"register\"?)");
        assert_eq!(hint(":Set_ful", known), " (did you mean \"set-full\"?)");
        assert_eq!(hint("frob", known), "");
        assert_eq!(hint("x", known), "");
    }
}

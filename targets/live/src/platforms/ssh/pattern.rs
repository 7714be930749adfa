//! Patterns for host names, as in `ssh_config` and `known_hosts`: `*` and `?` are wildcards, `!` excludes.

/// Returns whether a text matches a pattern, in which `*` stands for any characters and `?` for one. Case
/// matters.
pub fn matches(text: &str, pattern: &str) -> bool {
    wildmatch::WildMatch::new(pattern).matches(text)
}

/// Returns whether a name matches one of these patterns. A pattern that begins with `!` excludes every name
/// that matches the rest of it.
pub fn matches_any<'a>(name: &str, patterns: impl IntoIterator<Item = &'a str>) -> bool {
    let mut found = false;
    for pattern in patterns {
        match pattern.strip_prefix('!') {
            Some(excluded) if matches(name, excluded) => return false,
            Some(_) => {}
            None => found |= matches(name, pattern),
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_match_as_in_ssh() {
        for (text, pattern, same) in [
            ("db1", "db1", true),
            ("db1", "db?", true),
            ("db10", "db?", false),
            ("db1.example", "*.example", true),
            ("a.b.b.example", "*.b.example", true),
            ("db1", "*", true),
            ("", "*", true),
            ("", "", true),
            ("db1", "", false),
            ("db1", "db1*?", false),
            ("[db1]:2222", "[db1]:*", true),
        ] {
            assert_eq!(matches(text, pattern), same, "{text} {pattern}");
        }
    }

    #[test]
    fn an_excluded_name_matches_nothing() {
        let list = "*.example,!db1.example";
        assert!(matches_any("db2.example", list.split(',')));
        assert!(!matches_any("db1.example", list.split(',')));
        assert!(!matches_any("db1.example", ["!db2.example"]), "an exclusion alone matches nothing");
    }
}

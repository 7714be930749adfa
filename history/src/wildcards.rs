//! Patterns in which `*` stands for any text.

/// Returns whether a text is a pattern with any text in place of each `*`.
pub fn matches_pattern(pattern: &str, text: &str) -> bool {
    let parts: Vec<&str> = pattern.split('*').collect();
    let [first, middle @ .., last] = &parts[..] else { return pattern == text };

    let Some(mut rest) = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last)) else {
        return false;
    };
    for part in middle {
        let Some((_, after)) = rest.split_once(part) else { return false };
        rest = after;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, fitting, other) in [
            ("/a", "/a", "/a/"),
            ("/a*", "/a", "/b/a"),
            ("/*/pay", "/x/7/pay", "/pay"),
            ("*/b/*/d", "a/b/c/d", "a/b/d"),
        ] {
            assert!(matches_pattern(pattern, fitting) && !matches_pattern(pattern, other), "{pattern}");
        }
    }
}

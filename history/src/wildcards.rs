//! Patterns in which `*` stands for any text.

/// Returns whether a text is a pattern with any text in place of each `*`.
pub fn matches_pattern(pattern: &str, text: &str) -> bool {
    let parts: Vec<&str> = pattern.split('*').collect();
    let [first, middle @ .., last] = &parts[..] else { return pattern == text };

    let between = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    between
        .and_then(|text| middle.iter().try_fold(text, |text, part| Some(text.split_once(part)?.1)))
        .is_some()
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

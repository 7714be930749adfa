//! Patterns in which `*` stands for any text.

use wildmatch::WildMatchPattern;

/// Returns whether a text is a pattern with any text in place of each `*`. All other characters stand for
/// themselves, because paths and messages contain `?` and `[`.
pub fn matches_pattern(pattern: &str, text: &str) -> bool {
    // The library needs a wildcard for one character. `char::MAX` is a noncharacter, which no text contains.
    WildMatchPattern::<'*', { char::MAX }>::new(pattern).matches(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, fitting, other) in [
            ("/a", "/a", "/a/"),
            ("/a?b=[*]", "/a?b=[1]", "/a/b=[1]"),
            ("a*a", "aa", "a"),
            ("", "", "a"),
            ("/a*", "/a", "/b/a"),
            ("/*/pay", "/x/7/pay", "/pay"),
            ("*/b/*/d", "a/b/c/d", "a/b/d"),
        ] {
            assert!(matches_pattern(pattern, fitting) && !matches_pattern(pattern, other), "{pattern}");
        }
    }
}

//! Numbers of things as text.

use std::fmt::Display;

/// Returns a number with the words for `one` or for `many`, such as `1 test was` or `0 tests were`.
pub fn counted<N: Display + PartialEq + From<u8>>(count: N, one: &str, many: &str) -> String {
    format!("{count} {}", if count == N::from(1) { one } else { many })
}

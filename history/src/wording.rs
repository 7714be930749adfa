//! Long texts and lists of names, as messages and reports show them.

use std::fmt::Display;

/// Returns the first `length` characters of a text, followed by `…` if it has more.
pub fn shortened(text: impl Display, length: usize) -> String {
    let mut text = text.to_string();
    if let Some((end, _)) = text.char_indices().nth(length) {
        text.replace_range(end.., "…");
    }
    text
}

/// Returns the items with a separator between them.
pub fn joined(items: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    texts(items).join(separator)
}

/// Lists items for a sentence, as in `a, b and c`.
pub fn listed(items: impl IntoIterator<Item = impl Display>) -> String {
    match texts(items).as_slice() {
        [] => String::new(),
        [only] => only.clone(),
        [others @ .., last] => format!("{} and {last}", others.join(", ")),
    }
}

/// Lists at most `shown` items and counts the others, as in `a, b and 3 more`.
pub fn first_few(items: impl IntoIterator<Item = impl Display>, shown: usize) -> String {
    let mut items = items.into_iter();
    let first = joined(items.by_ref().take(shown), ", ");
    match items.count() {
        0 => first,
        others => format!("{first} and {others} more"),
    }
}

fn texts(items: impl IntoIterator<Item = impl Display>) -> Vec<String> {
    items.into_iter().map(|item| item.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_shortened_by_characters() {
        assert_eq!(shortened("äöü", 3), "äöü");
        assert_eq!(shortened("äöü", 2), "äö…");
    }

    #[test]
    fn lists_of_any_length_read_as_a_part_of_a_sentence() {
        assert_eq!([0, 1, 2, 3].map(|last| listed(1..=last)), ["", "1", "1 and 2", "1, 2 and 3"]);
        assert_eq!([0, 2, 5].map(|last| first_few(1..=last, 2)), ["", "1, 2", "1, 2 and 3 more"]);
    }
}

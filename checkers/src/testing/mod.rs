//! Helpers shared by the tests of several checkers.

pub(crate) mod cases;
mod prefixes;
pub(crate) mod script;

/// Returns a history in the compact notation, for the message of a failed assertion.
pub(crate) fn shown(history: &history::History) -> String {
    history::wording::joined(history.ops().map(|op| history::text::show(&op)), "; ")
}

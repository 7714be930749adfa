//! The kinds of places. A corpus stores a place as text, `KIND:NAME`.

use history::PLACES_OF_ROLES;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlaceKind {
    Function,
    Line,
    Write,
    Sync,
    Rename,
    /// A message arrives at a node of a protocol.
    Message,
    /// A server sends, logs or asserts something.
    Output,
}

impl PlaceKind {
    pub fn of(place: &str) -> PlaceKind {
        match place.split(':').next().unwrap_or_default() {
            "function" => PlaceKind::Function,
            "line" => PlaceKind::Line,
            "write" => PlaceKind::Write,
            "sync" => PlaceKind::Sync,
            "rename" => PlaceKind::Rename,
            role if PLACES_OF_ROLES.contains(&role) => PlaceKind::Message,
            _ => PlaceKind::Output,
        }
    }

    pub fn is_code(self) -> bool {
        matches!(self, PlaceKind::Function | PlaceKind::Line)
    }
}

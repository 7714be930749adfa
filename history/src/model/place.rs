//! Triggers that wait until a node reaches a point in its program.
//!
//! Such a point is a *place*. It is written as `KIND:NAME`, such as `function:flush`. In a simulated
//! protocol, a place is a role and the kind of a message that a node receives in that role, such as
//! `leader:append`.
//!
//! Each time that a thread reaches a place is a *visit*. To *hold* the thread is to stop it there while the
//! other threads go on. A *strike* is a fault that is injected at a place.

use crate::model::interned;
use std::time::Duration;

/// The trigger for a place that the seed chooses among those that a program passes.
pub const ANY_PLACE: &str = "held";
/// The pseudo message kind that stands for the beginning of a disk sync in a simulated protocol.
pub const SYNC_BEGINS: &str = "disk-sync";

/// The kinds of places in servers.
pub const PLACES_IN_CODE: [&str; 8] =
    ["function", "line", "write", "sync", "rename", "send", "log", "assertion"];
/// The kinds of places in simulated protocols: the roles in which a node receives a kind of message.
pub const PLACES_OF_ROLES: [&str; 2] = ["leader", "follower"];

/// A place for which a fault waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlaceTrigger {
    /// [`ANY_PLACE`], or a kind, a colon and a name.
    pub place: &'static str,
    /// The number of the visit that triggers the fault, from 1.
    pub nth: Option<u16>,
    /// How long the thread is held there.
    pub held: Option<Duration>,
    /// How long after the visit the fault comes.
    pub after: Option<Duration>,
}

impl PlaceTrigger {
    /// Parses the name of a place; `None` if the text does not name one.
    pub fn named(text: &str) -> Option<PlaceTrigger> {
        let is_place = match text.split_once(':') {
            Some((kind, name)) => {
                (PLACES_IN_CODE.contains(&kind) || PLACES_OF_ROLES.contains(&kind)) && !name.is_empty()
            }
            None => text == ANY_PLACE,
        };
        is_place.then(|| PlaceTrigger { place: interned(text), nth: None, held: None, after: None })
    }

    /// Returns the role and the kind of messages, if it is a place of a simulated protocol.
    pub fn of_role(&self) -> Option<(&'static str, &'static str)> {
        self.place.split_once(':').filter(|(kind, _)| PLACES_OF_ROLES.contains(kind))
    }
}

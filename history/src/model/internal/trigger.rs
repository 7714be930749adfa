//! What a fault can wait for.

use crate::{AwaitedEvent, MessageKind};
use std::fmt;
use std::str::FromStr;

/// An event at one node for which a fault waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trigger {
    /// A node became leader.
    NewLeader,
    /// A node was started and accepts requests.
    Started,
    /// A node received a message of this kind.
    Message(MessageKind),
    /// A node logged a line that matches this trigger of the system's definition.
    Log(LogTrigger),
}

/// The name of a trigger in a definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogTrigger(pub(crate) MessageKind);

impl FromStr for LogTrigger {
    type Err = String;

    fn from_str(name: &str) -> Result<LogTrigger, String> {
        name.parse().map(LogTrigger)
    }
}

/// As it follows `@` in the notation of a fault.
impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trigger::Log(LogTrigger(name)) => name.fmt(f),
            other => AwaitedEvent::from(*other).fmt(f),
        }
    }
}

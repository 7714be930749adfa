//! What a fault can wait for.

use super::PlaceTrigger;
use crate::{AwaitedEvent, MessageKind};
use serde::{Deserialize, Serialize};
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
    /// This trigger of the system's definition has happened at a node: a line in its log, or a system call.
    Log(LogTrigger),
    /// A node is about to make a system call.
    Call(CallTrigger),
    /// A thread of a node has reached a place.
    Place(PlaceTrigger),
}

/// A kind of system call at which a fault can strike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Access {
    /// A write to a file.
    Write,
    /// A sync of a file or directory.
    Sync,
    /// A rename.
    Rename,
    /// A write to a connection with another machine.
    Send,
}

impl Access {
    /// All kinds.
    pub const ALL: [Access; 4] = [Access::Write, Access::Sync, Access::Rename, Access::Send];

    /// Returns its name, such as `sync`.
    pub fn name(self) -> &'static str {
        match self {
            Access::Write => "write",
            Access::Sync => "sync",
            Access::Rename => "rename",
            Access::Send => "send",
        }
    }
}

/// A crash point that needs no definition: `before-sync`, or `before-sync-3`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CallTrigger {
    /// The kind of the call.
    pub access: Access,
    /// Which of the next such calls is meant, from 1 on; `None` for one that the seed chooses.
    pub nth: Option<u16>,
}

impl CallTrigger {
    /// Returns the trigger that has this name, if one does.
    pub fn named(name: &str) -> Option<CallTrigger> {
        let rest = name.strip_prefix("before-")?;
        let (call, nth) = match rest.split_once('-') {
            Some((call, nth)) => (call, Some(nth.parse().ok().filter(|nth| *nth > 0)?)),
            None => (rest, None),
        };
        Some(CallTrigger { access: Access::ALL.into_iter().find(|access| access.name() == call)?, nth })
    }
}

impl fmt::Display for CallTrigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "before-{}", self.access.name())?;
        if let Some(nth) = self.nth {
            write!(f, "-{nth}")?;
        }
        Ok(())
    }
}

/// The calls of nodes for which a fault waits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrashPoint {
    /// The name of its trigger.
    pub name: String,
    /// The kind of the calls.
    pub access: Access,
    /// The pattern of the files that the calls concern; `None` for all.
    pub file: Option<String>,
    /// As [`CallTrigger::nth`]. The calls of all nodes count together.
    pub nth: Option<u16>,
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
            Trigger::Call(call) => call.fmt(f),
            Trigger::Place(at) => f.write_str(at.place),
            other => AwaitedEvent::from(*other).fmt(f),
        }
    }
}

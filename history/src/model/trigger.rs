//! Triggers: the events for which a fault can wait before it is injected.
//!
//! In the notation, a trigger follows `@`, as in `kill@new-leader` or `crash@before-sync`. Some triggers are
//! built in. Others have a name that the user gives them in the *definition*, which describes the system
//! under test. A *crash point* is a trigger that fires just before a node makes a system call.

use crate::wording::joined;
use crate::{ANY_PLACE, MessageKind, PlaceTrigger};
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
    /// A node has acknowledged a write to a client.
    Acknowledged,
    /// A node received a message of this kind.
    Message(MessageKind),
    /// A custom trigger from the system's definition has fired at a node, on a log line or a system call.
    Log(LogTrigger),
    /// A node is about to make a system call.
    Call(CallTrigger),
    /// A thread of a node has reached a point in its program, such as a function.
    Place(PlaceTrigger),
}

/// What begins the name of [`Trigger::Message`], before the kind of message.
const RECEIVED: &str = "received:";

impl Trigger {
    /// The triggers that every cluster has, in display order.
    pub const OF_ANY_CLUSTER: [Trigger; 3] = [Trigger::NewLeader, Trigger::Started, Trigger::Acknowledged];

    /// Returns the name under which a cluster reports this trigger and a history records it; `None` if the
    /// harness observes it itself.
    pub fn reported_as(self) -> Option<MessageKind> {
        match self {
            Trigger::NewLeader | Trigger::Started | Trigger::Acknowledged => None,
            Trigger::Message(name) | Trigger::Log(LogTrigger(name)) => Some(name),
            Trigger::Call(call) => Some(call.to_string().parse().expect("each such name is short enough")),
            // A place such as `leader:append` is reported as its message. A place in code may not fit into a
            // `MessageKind`, so it is reported as `held`. In a history, the `Fault::Hold` before the event
            // names the place.
            Trigger::Place(at) => {
                let message = at.of_role().and_then(|(_, message)| message.parse().ok());
                message.or_else(|| ANY_PLACE.parse().ok())
            }
        }
    }
}

/// Parses `new-leader`, `started`, `acknowledged` or `received:MESSAGE`. The notation of faults adds the
/// other triggers.
impl FromStr for Trigger {
    type Err = String;

    fn from_str(name: &str) -> Result<Trigger, String> {
        if let Some(kind) = name.strip_prefix(RECEIVED) {
            return kind.parse().map(Trigger::Message);
        }
        let trigger = Trigger::OF_ANY_CLUSTER.into_iter().find(|trigger| trigger.to_string() == name);
        trigger.ok_or_else(|| {
            let known = joined(Trigger::OF_ANY_CLUSTER, ", ");
            format!("unknown event {name:?}; known: {known}, {RECEIVED}MESSAGE")
        })
    }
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
    /// The number of the matching call that triggers the fault, from 1; `None` if the seed chooses it.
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

/// The system calls of nodes for which a fault waits.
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
pub struct LogTrigger(MessageKind);

impl FromStr for LogTrigger {
    type Err = String;

    fn from_str(name: &str) -> Result<LogTrigger, String> {
        name.parse().map(LogTrigger)
    }
}

/// Writes the trigger as it follows `@` in the notation of a fault.
impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trigger::NewLeader => f.write_str("new-leader"),
            Trigger::Started => f.write_str("started"),
            Trigger::Acknowledged => f.write_str("acknowledged"),
            Trigger::Message(kind) => write!(f, "{RECEIVED}{kind}"),
            Trigger::Log(LogTrigger(name)) => name.fmt(f),
            Trigger::Call(call) => call.fmt(f),
            Trigger::Place(at) => f.write_str(at.place),
        }
    }
}

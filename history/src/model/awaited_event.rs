//! Events in a cluster that a fault can wait for.

use crate::MessageKind;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// An event in the cluster that a fault can wait for. Each concerns one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AwaitedEvent {
    /// A node became leader.
    NewLeader,
    /// A node was started and accepts requests.
    Started,
    /// A node received a message of this kind from another node. Only the simulator can observe that.
    Received(MessageKind),
}

/// What begins the name of [`AwaitedEvent::Received`], before the kind of message.
const RECEIVED: &str = "received:";

impl AwaitedEvent {
    /// Every event that a fault can wait for on any target, in display order.
    pub const ALL: [AwaitedEvent; 2] = [AwaitedEvent::NewLeader, AwaitedEvent::Started];

    /// Returns the event's name on the command line, as in `--nemesis kill@new-leader`, without the kind of
    /// message.
    pub fn name(self) -> &'static str {
        match self {
            AwaitedEvent::NewLeader => "new-leader",
            AwaitedEvent::Started => "started",
            AwaitedEvent::Received(_) => "received",
        }
    }

    /// Returns a description of the event for `tribunal list nemeses`, such as "a node becomes leader".
    pub fn about(self) -> &'static str {
        match self {
            AwaitedEvent::NewLeader => "a node becomes leader",
            AwaitedEvent::Started => "a node has started and accepts requests",
            AwaitedEvent::Received(_) => "a node receives a message of this kind",
        }
    }
}

/// Parses the name of an event as [`AwaitedEvent`] is displayed: `new-leader`, `received:append`.
impl FromStr for AwaitedEvent {
    type Err = String;

    fn from_str(name: &str) -> Result<AwaitedEvent, String> {
        if let Some(kind) = name.strip_prefix(RECEIVED) {
            return kind.parse().map(AwaitedEvent::Received);
        }
        let known: Vec<&str> = AwaitedEvent::ALL.iter().map(|event| event.name()).collect();
        let event = AwaitedEvent::ALL.into_iter().find(|event| event.name() == name);
        event.ok_or_else(|| format!("unknown event {name:?}; known: {}, {RECEIVED}MESSAGE", known.join(", ")))
    }
}

impl fmt::Display for AwaitedEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AwaitedEvent::Received(kind) => write!(f, "{RECEIVED}{kind}"),
            event => f.write_str(event.name()),
        }
    }
}

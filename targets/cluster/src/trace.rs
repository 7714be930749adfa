//! What nodes have done, for sequence diagrams.

use history::{ProcessId, Time};

/// Something that a node has done, with its content as text. A sequence diagram shows some of these.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Traced {
    pub time: Time,
    /// The name of the node, or of a service that nodes use.
    pub node: String,
    pub activity: Activity,
    pub text: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Activity {
    /// It has sent a message. `arrives` is `None` if no running node has received it.
    Sent { to: String, arrives: Option<Time> },
    /// It has written a record. `synced` is `None` if the node has not completed a sync since.
    Wrote { synced: Option<Time> },
    /// It has received the request of a client, perhaps after a redirect.
    Served(ProcessId),
}

/// Marks the records at these places of a trace as synced.
pub fn mark_synced(trace: &mut [Traced], places: impl IntoIterator<Item = usize>, time: Time) {
    for place in places {
        trace[place].activity = Activity::Wrote { synced: Some(time) };
    }
}

//! What nodes have done, for sequence diagrams.

use history::{ProcessId, Time};

/// Something that a node has done, with its content as text. A sequence diagram shows some of these.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Traced {
    /// When the node has done it.
    pub time: Time,
    /// The name of the node, or of a service that nodes use.
    pub node: String,
    /// What it has done.
    pub activity: Activity,
    /// The message, the record or the request.
    pub text: String,
}

/// What a node has done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Activity {
    /// It has sent a message.
    Sent {
        /// The name of the receiver.
        to: String,
        /// When it arrives; `None` if no running node has received it.
        arrives: Option<Time>,
    },
    /// It has written a record.
    Wrote {
        /// When it was synced; `None` if the node has not completed a sync since.
        synced: Option<Time>,
    },
    /// It has received the request of a client, perhaps after a redirect.
    Served(ProcessId),
}

/// Marks the records at these places of a trace as synced.
pub fn mark_synced(trace: &mut [Traced], places: impl IntoIterator<Item = usize>, time: Time) {
    for place in places {
        trace[place].activity = Activity::Wrote { synced: Some(time) };
    }
}

//! Triggers as [`AwaitedEvent`]s: a line in the log of a node, or a system call, appears as a message with
//! the name of its trigger.

use crate::{ANY_PLACE, AwaitedEvent, LogTrigger, Trigger};

impl From<Trigger> for AwaitedEvent {
    fn from(trigger: Trigger) -> AwaitedEvent {
        match trigger {
            Trigger::NewLeader => AwaitedEvent::NewLeader,
            Trigger::Started => AwaitedEvent::Started,
            Trigger::Message(name) | Trigger::Log(LogTrigger(name)) => AwaitedEvent::Received(name),
            // The name of a place in code is too long for that. The hold before this event has it.
            Trigger::Place(at) => {
                let message = at.of_role().and_then(|(_, message)| message.parse().ok());
                AwaitedEvent::Received(message.or(ANY_PLACE.parse().ok()).expect("this name is short enough"))
            }
            Trigger::Call(call) => {
                AwaitedEvent::Received(call.to_string().parse().expect("each such name is short enough"))
            }
        }
    }
}

/// Only the definition of a system tells whether a message stands for one of its triggers.
impl From<AwaitedEvent> for Trigger {
    fn from(event: AwaitedEvent) -> Trigger {
        match event {
            AwaitedEvent::NewLeader => Trigger::NewLeader,
            AwaitedEvent::Started => Trigger::Started,
            AwaitedEvent::Received(kind) => Trigger::Message(kind),
        }
    }
}

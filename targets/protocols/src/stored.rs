//! The old forms of stored data: the names that kinds of messages have in the plans of version 0.1.

use history::MessageKind;

/// Each row has a protocol, the old name of one of its messages, and the present name.
const RENAMED_MESSAGES: [(&str, &str, &str); 15] = [
    ("abd", "held", "query-reply"),
    ("abd", "stored", "store-reply"),
    ("gossip", "got", "ack"),
    ("multipaxos", "alive", "heartbeat-reply"),
    ("paxos-commit", "ask", "promise-request"),
    ("primary-backup", "beat", "heartbeat"),
    ("primary-backup", "lack", "fetch"),
    ("primary-backup-async", "beat", "heartbeat"),
    ("primary-backup-async", "lack", "fetch"),
    ("sharded", "outcome", "decision"),
    ("sharded", "ask", "inquire"),
    ("three-phase", "busy", "undecided"),
    ("three-phase", "lost", "restarted"),
    ("three-phase", "ask", "state-request"),
    ("three-phase", "stand", "state-reply"),
];

/// Returns the present name of a kind of message that a stored plan for this protocol names.
pub fn message_kind(protocol: &str, stored: MessageKind) -> MessageKind {
    let name = stored.to_string();
    let renamed = RENAMED_MESSAGES.iter().find(|(owner, old, _)| *owner == protocol && *old == name);
    renamed.and_then(|(_, _, present)| present.parse().ok()).unwrap_or(stored)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commit::TxnId;
    use crate::three_phase::{Message, UndecidedState};
    use history::NodeId;

    #[test]
    fn old_names_select_the_same_messages() {
        let id = TxnId { coordinator: NodeId(1), incarnation: 1, number: 1, name: None };
        for (name, message) in [
            ("ask", Message::StateRequest(id, 1)),
            ("stand", Message::StateReply(id, 1, UndecidedState::Uncertain)),
            ("busy", Message::Undecided(id)),
            ("lost", Message::Restarted(id, UndecidedState::Uncertain)),
            ("commit", Message::Commit(id)),
        ] {
            assert_eq!(
                message_kind("three-phase", name.parse().unwrap()),
                MessageKind::of(&message),
                "{name}"
            );
        }
    }
}

//! Encoding of messages and records as bytes, in postcard. The caller adds framing and checksums.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Encodes a message or record as bytes, to be sent or written to disk.
///
/// # Panics
/// Never for the types of this crate: they have no maps of unknown length and no foreign serialisers.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).expect("our own types are always encodable")
}

/// Returns the number of bytes that [`encode`] gives, and panics as that does.
pub fn size<T: Serialize>(value: &T) -> usize {
    postcard::serialized_size(value).expect("our own types are always encodable")
}

/// Decodes a message or record from the bytes that [`encode`] returned.
///
/// # Errors
/// Returns a description of the problem if the bytes are invalid, too short or too long.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match decode_first(bytes)? {
        (value, []) => Ok(value),
        (_, rest) => Err(format!("unexpected bytes after the message or record: {}", rest.len())),
    }
}

/// Decodes a value, and returns it with the bytes that follow it.
pub(crate) fn decode_first<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), String> {
    postcard::take_from_bytes(bytes).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{Command, LogEntry, LogPosition, Members, Message, Record, Snapshot};
    use crate::{ClockReading, Store};
    use history::{Call, CallId, Key, NodeId, ProcessId, Time, Value};

    fn entries() -> Vec<LogEntry> {
        let key = Key(7);
        let value = Value(-3);
        let call_id = CallId { process: ProcessId(300), number: u64::MAX };
        let at = Some(ClockReading { term: 7, time: Time(u64::MAX) });
        let called = |call| Command::Call { call_id, call, at: None };
        let commands = [
            Command::NoOp,
            called(Call::Read { key }),
            called(Call::Write { key, value }),
            called(Call::Cas { key, expected: None, new: value }),
            called(Call::Cas { key, expected: Some(value), new: Value(i64::MAX) }),
            Command::Call { call_id, call: Call::Acquire { key, lease_ms: Some(u64::MAX) }, at },
            called(Call::Acquire { key, lease_ms: None }),
            Command::Members(Members::founders(&NodeId::all(3))),
            Command::Opaque(vec![7, 0]),
        ];
        commands.into_iter().map(|command| LogEntry { term: u64::MAX, command }).collect()
    }

    fn messages() -> Vec<Message> {
        let term = 3;
        let round = 9;
        let position = LogPosition { term: 2, index: 300 };
        vec![
            Message::PreVote { term, last: position },
            Message::PreVoteReply { term, granted: true },
            Message::RequestVote { term, last: position },
            Message::Vote { term, granted: false },
            Message::Append { term, previous: position, entries: entries(), commit: 5, round },
            Message::Append { term, previous: position, entries: Vec::new(), commit: 5, round },
            Message::Ack { term, matched: 4, round },
            Message::Reject { term, rejected: 4, conflict: position, round },
            Message::Install { term, last: position, offset: 9, data: vec![7; 3], done: true, round },
            Message::Received { term, last: position, bytes: 12, round },
            Message::Stale { term },
            Message::TimeoutNow { term },
            Message::Persisted { term, index: 4 },
        ]
    }

    #[test]
    fn decoding_an_encoded_message_returns_it() {
        for message in messages() {
            assert_eq!(decode(&encode(&message)), Ok(message));
        }
    }

    fn snapshot() -> Snapshot {
        let mut store = Store::default();
        let call_id = CallId { process: ProcessId(1), number: 2 };
        store.apply(call_id, &Call::Write { key: Key(7), value: Value(-3) }, None);
        let call_id = CallId { number: 3, ..call_id };
        let at = Some(ClockReading { term: 7, time: Time(9) });
        store.apply(call_id, &Call::Acquire { key: Key(8), lease_ms: Some(500) }, at);
        Snapshot {
            last: LogPosition { term: 2, index: 5 },
            members: (4, Members::founders(&NodeId::all(3))),
            store,
        }
    }

    #[test]
    fn decoding_an_encoded_record_returns_it() {
        let members = (0, Members::founders(&NodeId::all(2)));
        let mut records = vec![
            Record::TermAndVote { term: 8, vote: None },
            Record::TermAndVote { term: 8, vote: Some(NodeId(5)) },
            Record::Truncate { from: 2 },
            Record::Snapshot {
                snapshot: Box::new(snapshot()),
                base: LogPosition { term: 1, index: 3 },
                members,
            },
        ];
        records.extend((1..).zip(entries()).map(|(index, entry)| Record::Append { index, entry }));
        for record in records {
            assert_eq!(decode(&encode(&record)), Ok(record));
        }
    }

    #[test]
    fn truncated_extended_and_invalid_bytes_are_errors() {
        for message in messages() {
            let bytes = encode(&message);
            for end in 0..bytes.len() {
                assert!(decode::<Message>(&bytes[..end]).is_err(), "{message:?} cut at {end}");
            }
            let longer = [bytes.as_slice(), &[0]].concat();
            let why = "unexpected bytes after the message or record: 1";
            assert_eq!(decode::<Message>(&longer), Err(why.to_owned()));
        }
        assert!(decode::<Message>(&[0xff; 40]).is_err());
    }

    #[test]
    fn a_heartbeat_takes_less_than_16_bytes() {
        let previous = LogPosition { term: 2, index: 1000 };
        let heartbeat = Message::Append { term: 2, previous, entries: Vec::new(), commit: 1000, round: 100 };
        assert!(encode(&heartbeat).len() < 16);
    }
}

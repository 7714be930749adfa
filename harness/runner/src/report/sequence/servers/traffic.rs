//! Prepares a recording for a diagram: it masks secrets, names nodes and requests, and decodes base64.

use super::text;
use crate::report::sequence::CLIENTS;
use crate::spec::secrets::{MASK, Secrets};
use history::{NodeId, Time};
use linux::net::{Request, Transcript};
use linux::virtual_time::{CONTROLLER, Destination, Flow, Host, RecordedPiece, Recording};
use std::collections::BTreeMap;

/// What servers and their clients have sent and written around an anomaly, without secrets.
pub struct Traffic {
    /// The pieces, the oldest first.
    pub(super) pieces: Vec<Piece>,
    /// When the recording has reached its limit, if it has.
    pub(super) full_at: Option<Time>,
}

/// Bytes that a program has sent or written at once.
pub struct Piece {
    pub time: Time,
    /// The name of the node, or of the clients.
    pub node: String,
    pub bytes: Vec<u8>,
    pub medium: Medium,
}

pub enum Medium {
    Message(Message),
    File(File),
}

pub struct Message {
    pub to: String,
    /// `None` for a datagram.
    pub flow: Option<Flow>,
    pub arrives: Option<Time>,
    /// The request that the bytes belong to or answer, if the protocol is known.
    pub request: Option<Request>,
}

pub struct File {
    pub name: String,
    pub synced: Option<Time>,
    pub removed: Option<Time>,
}

/// A sequence of pieces whose bytes follow each other.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Stream {
    Network(Host, Option<Flow>),
    File(Host, String),
}

impl Piece {
    pub fn message(&self) -> Option<&Message> {
        if let Medium::Message(message) = &self.medium { Some(message) } else { None }
    }

    pub fn file(&self) -> Option<&File> {
        if let Medium::File(file) = &self.medium { Some(file) } else { None }
    }

    /// Returns whether clients have sent it, or are its receiver.
    pub fn is_of_clients(&self) -> bool {
        self.node == CLIENTS || self.message().is_some_and(|message| message.to == CLIENTS)
    }
}

impl Traffic {
    /// `origin` is the time of the recording at which the clock of the history was at zero.
    pub fn new(mut recording: Recording, origin: u64, secrets: &Secrets) -> Traffic {
        mask_streams(&mut recording.pieces, secrets);

        let mut transcripts = BTreeMap::<u64, Transcript>::new();
        let mut pieces = Vec::new();
        for RecordedPiece { time, host, bytes, destination } in recording.pieces {
            let medium = match destination {
                Destination::Machine { to, flow, arrives } => Medium::Message(Message {
                    to: name_of(to),
                    flow,
                    arrives: arrives.map(|time| since(origin, time)),
                    request: flow.and_then(|flow| {
                        transcripts.entry(flow.connection).or_default().read(&bytes, flow.is_of_caller)
                    }),
                }),
                Destination::File { name, synced, removed } => Medium::File(File {
                    name: secrets.masked(&name).replace(char::is_control, " "),
                    synced: synced.map(|time| since(origin, time)),
                    removed: removed.map(|time| since(origin, time)),
                }),
            };
            let mut bytes = text::with_base64_decoded(&bytes);
            // A short secret is not recognised while it is in base64.
            mask(&mut bytes, secrets);
            pieces.push(Piece { time: since(origin, time), node: name_of(host), bytes, medium });
        }
        Traffic { pieces, full_at: recording.full_at.map(|time| since(origin, time)) }
    }

    /// Returns the pieces from one time to another, each with its index.
    pub(super) fn between(&self, from: Time, to: Time) -> impl Iterator<Item = (usize, &Piece)> {
        let first = self.pieces.partition_point(|piece| piece.time < from);
        self.pieces.iter().enumerate().skip(first).take_while(move |(_, piece)| piece.time <= to)
    }
}

fn since(origin: u64, time: u64) -> Time {
    Time(time.saturating_sub(origin))
}

fn name_of(host: Host) -> String {
    if host == CONTROLLER { CLIENTS.to_owned() } else { NodeId(host).to_string() }
}

fn mask(bytes: &mut [u8], secrets: &Secrets) {
    for place in secrets.find(bytes) {
        bytes[place].fill(MASK);
    }
}

/// Masks the secrets in each connection and file as a whole, because a program may write a secret in parts.
fn mask_streams(pieces: &mut [RecordedPiece], secrets: &Secrets) {
    if secrets.is_empty() {
        return;
    }
    let mut streams = BTreeMap::<Stream, Vec<&mut Vec<u8>>>::new();
    for RecordedPiece { host, bytes, destination, .. } in pieces {
        let stream = match destination {
            Destination::Machine { flow, .. } => Stream::Network(*host, *flow),
            Destination::File { name, .. } => Stream::File(*host, name.clone()),
        };
        streams.entry(stream).or_default().push(bytes);
    }

    for parts in streams.into_values() {
        let mut whole: Vec<u8> = parts.iter().flat_map(|part| part.iter().copied()).collect();
        mask(&mut whole, secrets);
        let mut start = 0;
        for part in parts {
            let end = start + part.len();
            part.copy_from_slice(&whole[start..end]);
            start = end;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_masked_if_it_is_sent_in_parts_or_in_base64_or_names_a_file() {
        let secrets = Secrets::of_passwords(&["sesame"]);
        let flow = Some(Flow { connection: 1, is_of_caller: true });
        let sent = ["AUTH ses", "ame", r#"{"key":"c2VzYW1l"}"#].map(|text| RecordedPiece {
            time: 1,
            host: 1,
            bytes: text.into(),
            destination: Destination::Machine { to: 2, flow, arrives: None },
        });
        let destination = Destination::File { name: "sesame.log".into(), synced: None, removed: None };
        let written = RecordedPiece { destination, ..sent[1].clone() };
        let pieces = sent.into_iter().chain([written]).collect();

        let traffic = Traffic::new(Recording { pieces, full_at: None }, 0, &secrets);

        let texts: Vec<_> =
            traffic.pieces.iter().map(|piece| String::from_utf8_lossy(&piece.bytes)).collect();
        assert_eq!(texts[..3], ["AUTH ***", "***", r#"{"key":"********"}"#]);
        assert_eq!(traffic.pieces[3].file().unwrap().name, "******.log");
    }
}

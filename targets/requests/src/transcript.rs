//! Names the requests and replies in the recorded bytes of a connection, for sequence diagrams.

use super::conversation::Conversation;
use super::protocols::{Event, Id};
use super::request::Request;
use std::collections::BTreeMap;

/// Reads both directions of a connection, which may have carried data before.
#[derive(Debug)]
pub struct Transcript {
    conversation: Conversation,
    /// The requests without a reply.
    open: BTreeMap<Id, Request>,
}

impl Default for Transcript {
    fn default() -> Transcript {
        Transcript { conversation: Conversation::new(true), open: BTreeMap::new() }
    }
}

impl Transcript {
    /// Reads the next bytes of the caller, or of the server. Returns the first request that they belong to or
    /// answer; `None` if there is none, or the protocol is not understood.
    pub fn read(&mut self, data: &[u8], is_of_caller: bool) -> Option<Request> {
        let mut requests = Vec::new();
        for found in self.conversation.read(data, is_of_caller) {
            match found.event {
                Event::Asked(asked) => {
                    requests.push(asked.request.clone());
                    self.open.insert(asked.id, asked.request);
                }
                Event::Answered(answered) => {
                    let request = self.open.remove(&answered.id);
                    if !is_of_caller {
                        requests.extend(request);
                    }
                }
                Event::Whole { .. } | Event::Replaceable { .. } | Event::Status(_) => {}
            }
        }
        // The body of a request may follow its head in a write of its own.
        if is_of_caller && !self.conversation.is_multiplexed() {
            requests.extend(self.open.values().next_back().cloned());
        }
        requests.into_iter().next().filter(|request| !request.is_opaque())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_and_a_reply_are_named_by_their_request_and_unknown_bytes_are_not() {
        let mut transcript = Transcript::default();
        let turns: [(&[u8], bool); 3] = [
            (b"POST /prepare HTTP/1.1\r\nContent-Length: 2\r\n\r\n", true),
            (b"17", true),
            (b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", false),
        ];
        for (data, is_of_caller) in turns {
            assert_eq!(transcript.read(data, is_of_caller).unwrap().to_string(), "POST /prepare");
        }
        assert_eq!(Transcript::default().read(b"\xff\x81\x03", true), None);
    }
}

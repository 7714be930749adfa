//! Follows the requests and replies of one connection, in whichever protocol it turns out to have.
//!
//! A connection begins with the `Opaque` reader, which understands nothing. As soon as data looks like a
//! known protocol, the reader of that protocol takes over. If a reader meets data that it cannot parse, the
//! open requests get no certain outcome, and `Opaque` takes over again.

use super::protocols::{self, Asked, Event, Id, Log, Opaque, Reader, Switch};
use super::request::{Doubt, Outcome, Request};
use std::collections::BTreeMap;

/// With more requests that lack a reply, the connection counts as not understood.
const MAX_OPEN: usize = 100_000;

#[derive(Debug, Clone)]
pub(super) struct Conversation {
    reader: Box<dyn Reader>,
    log: Log,
    /// The requests without an outcome.
    open: BTreeMap<Id, Asked>,
    /// Whether the reader has joined the connection midway, and so may have missed requests.
    pub is_joined: bool,
    /// Whether the caller has sent a request without waiting for the open ones (pipelining).
    has_overlap: bool,
    /// Whether any data has been read.
    has_begun: bool,
}

/// An event, and the range `start..end` of the data that has caused it.
pub(super) struct Found {
    pub event: Event,
    pub start: usize,
    pub end: usize,
}

impl Conversation {
    /// `is_joined` is whether the connection has carried data before.
    pub fn new(is_joined: bool) -> Conversation {
        Conversation {
            reader: Box::<Opaque>::default(),
            log: Log::default(),
            open: BTreeMap::new(),
            is_joined,
            has_overlap: false,
            has_begun: false,
        }
    }

    /// Returns the caller's last request, if it has no outcome yet.
    pub fn last_open(&self) -> Option<&Asked> {
        self.open.values().next_back()
    }

    /// Returns whether the connection should be followed before any fault begins: its protocol has state that
    /// later requests depend on, or is not known yet.
    pub fn needs_past(&self) -> bool {
        self.reader.needs_past() || self.reader.is_guess()
    }

    pub fn is_amid_reply(&self) -> bool {
        self.reader.is_amid_reply()
    }

    pub fn is_multiplexed(&self) -> bool {
        self.reader.is_multiplexed()
    }

    /// Notes whether the last request is being kept from the server.
    pub fn withhold(&mut self, is_withheld: bool) {
        self.reader.withhold(is_withheld);
    }

    /// Reads the next bytes of the caller, or of the server.
    pub fn read(&mut self, data: &[u8], is_of_caller: bool) -> Vec<Found> {
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        let detected = if is_of_caller && self.reader.is_guess() {
            protocols::detect(data)
        } else if !is_of_caller && is_first {
            protocols::detect_greeting(data)
        } else {
            None
        };
        if let Some(reader) = detected {
            self.reader = reader;
        }

        let mut found = Vec::new();
        let mut rest = data;
        let earlier = self.last_open().map(|asked| asked.id);
        while !rest.is_empty() {
            let start = data.len() - rest.len();
            let read = if self.open.len() > MAX_OPEN {
                Err(Switch::Lost)
            } else if is_of_caller {
                self.reader.read_caller(&mut rest, &mut self.log)
            } else {
                self.reader.read_server(&mut rest, &mut self.log)
            };
            self.collect(&mut found, start, data.len() - rest.len(), earlier);

            let Err(switch) = read else { continue };
            // The reader gives up, so the open requests end here. Unknown data of the server may be their
            // reply. Unknown data of the caller is a request of another kind.
            let outcome =
                if is_of_caller { Outcome::Untracked } else { Outcome::Unknown(Doubt::UnknownProtocol) };
            for id in self.open.keys() {
                self.log.answer(*id, outcome);
            }
            self.collect(&mut found, start, data.len(), None);
            match switch {
                Switch::To(reader) => self.reader = reader,
                Switch::Lost => {
                    self.reader = Box::<Opaque>::default();
                    self.is_joined = true;
                    rest = &data[start..];
                }
            }
        }
        found
    }

    /// Moves the events of the reader to `found`. `earlier` is the last request that was open before this
    /// data.
    fn collect(&mut self, found: &mut Vec<Found>, start: usize, end: usize, earlier: Option<Id>) {
        for mut event in self.log.events.drain(..) {
            match &mut event {
                Event::Asked(asked) => {
                    self.has_overlap |= !self.reader.is_multiplexed()
                        && earlier.is_some_and(|id| self.open.contains_key(&id));
                    self.open.insert(asked.id, asked.clone());
                }
                Event::Answered(answered) => {
                    // Replies are matched by order, so this one may belong to a request from before the join.
                    if self.is_joined && self.has_overlap && answered.outcome == Outcome::Executed {
                        answered.outcome = Outcome::Unknown(Doubt::Overlap);
                    }
                    self.open.remove(&answered.id);
                    self.has_overlap &= !self.open.is_empty();
                }
                Event::Whole { .. } | Event::Replaceable { .. } | Event::Status(_) => {}
            }
            found.push(Found { event, start, end });
        }
    }
}

/// Returns the requests in a connection on which the caller and the server send these bytes in turns, which
/// the byte 0xf5 ends. It exists for the fuzzer.
pub fn recognise(turns: &[u8]) -> Vec<Request> {
    let mut conversation = Conversation::new(false);
    let mut requests = Vec::new();
    for (turn, data) in turns.split(|byte| *byte == 0xf5).enumerate() {
        for found in conversation.read(data, turn % 2 == 0) {
            if let Event::Asked(asked) = found.event {
                requests.push(asked.request);
            }
        }
    }
    requests
}

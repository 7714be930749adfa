//! One state machine for each protocol. It reads both directions of a connection, and reports its requests
//! and their outcomes.
//!
//! A fault may begin at any time, so each must also work from the first request that it sees on an open
//! connection.

mod amqp;
mod frames;
mod hpack;
mod http;
mod http2;
mod mysql;
mod opaque;
mod postgres;
mod redis;
mod sql;
mod sql_tokens;
mod tls;

pub(super) use mysql::detect_greeting;
pub(super) use opaque::Opaque;

use super::observer::Reception;
use super::request::{Outcome, Request};
use super::status::Form;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};

/// A segment shorter than this is assumed to end with a whole message, because the sender would otherwise
/// have filled it.
const FULL_SEGMENT: usize = 500;

/// The number of a request on its connection.
pub(super) type Id = u64;

/// Follows a connection in one protocol. Each call takes at least one byte, and at most one message, from the
/// front of `data`.
pub(super) trait Reader: Debug + Send + Duplicate {
    fn read_caller(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch>;

    fn read_server(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch>;

    /// Notes whether the last request is being kept from the server. See [`Asked::races`].
    fn withhold(&mut self, _is_withheld: bool) {}

    /// Returns whether later requests are understood better if all earlier ones were read.
    fn needs_past(&self) -> bool {
        false
    }

    /// Returns whether a reply has shown its outcome, but lacks its end.
    fn is_amid_reply(&self) -> bool {
        false
    }

    /// Returns whether each reply names its request, so that their order does not matter.
    fn is_multiplexed(&self) -> bool {
        false
    }

    /// Returns whether [`detect`] should examine the caller's next data.
    fn is_guess(&self) -> bool {
        false
    }
}

/// Lets a boxed reader be cloned.
pub(super) trait Duplicate {
    fn duplicate(&self) -> Box<dyn Reader>;
}

impl<R: Reader + Clone + 'static> Duplicate for R {
    fn duplicate(&self) -> Box<dyn Reader> {
        Box::new(self.clone())
    }
}

impl Clone for Box<dyn Reader> {
    fn clone(&self) -> Self {
        self.duplicate()
    }
}

/// Why a reader cannot go on.
#[derive(Debug)]
pub(super) enum Switch {
    /// The data is not what the protocol allows here.
    Lost,
    /// This reader takes over, as after a request for TLS.
    To(Box<dyn Reader>),
}

/// What a reader has found.
#[derive(Debug, Clone)]
pub(super) enum Event {
    /// The request of the next event can get a forged status reply in this form. That reply would replace the
    /// last `length` bytes of the server.
    Replaceable {
        form: Form,
        length: usize,
    },
    Asked(Asked),
    /// The last HTTP request is complete. `bytes` is `None` if it is too long to copy.
    Whole {
        digest: u64,
        bytes: Option<Vec<u8>>,
    },
    /// The status of the next answer, in protocols that have one.
    Status(Reception),
    Answered(Answered),
}

/// A request that the caller has sent.
#[derive(Debug, Clone)]
pub(super) struct Asked {
    pub id: Id,
    pub request: Request,
    /// Equal for requests with the same content; `None` if that is not known, or not yet.
    pub digest: Option<u64>,
    /// Whether the server may be about to send something else that looks like the reply. Such data can be
    /// told from the reply only while the request is withheld from the server.
    pub races: bool,
}

/// The data by which the caller would learn the outcome of a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Answered {
    pub id: Id,
    pub outcome: Outcome,
    /// Whether only the reply shows that the request was a read.
    pub was_read: bool,
}

/// Collects the events of a connection.
#[derive(Debug, Default, Clone)]
pub(super) struct Log {
    pub events: Vec<Event>,
    last_id: Id,
}

impl Log {
    fn ask(&mut self, request: Request, digest: Option<u64>) -> Id {
        self.ask_racing(request, digest, false)
    }

    fn ask_racing(&mut self, request: Request, digest: Option<u64>, races: bool) -> Id {
        self.last_id += 1;
        self.events.push(Event::Asked(Asked { id: self.last_id, request, digest, races }));
        self.last_id
    }

    pub fn answer(&mut self, id: Id, outcome: Outcome) {
        self.events.push(Event::Answered(Answered { id, outcome, was_read: false }));
    }
}

/// Returns the reader for the protocol with which this data of a caller begins.
pub(super) fn detect(data: &[u8]) -> Option<Box<dyn Reader>> {
    let detectors = [
        http::detect,
        http2::detect,
        tls::detect,
        amqp::detect,
        postgres::detect,
        mysql::detect,
        redis::detect,
    ];
    detectors.into_iter().find_map(|detect| detect(data))
}

fn digest(content: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    hasher.finish()
}

/// Returns whether a list of words, with spaces between them, has this one in any case.
fn is_among(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed.eq_ignore_ascii_case(word))
}

//! What is known about a request, and about what the server has done with it.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The longest subject that is kept, in characters.
const LONGEST_SUBJECT: usize = 200;

/// The protocol of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// HTTP/1.0 or 1.1.
    Http,
    /// HTTP/2 without TLS, and gRPC in it.
    Http2,
    /// The wire protocol of PostgreSQL or MySQL.
    Sql,
    /// The protocol of Redis (RESP).
    Redis,
    /// AMQP 0-9-1, as RabbitMQ speaks it.
    Amqp,
    /// TLS, which is not decrypted.
    Tls,
    /// Any other protocol.
    Other,
}

/// What a request is, without the values that it carries: those may be secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// Its protocol.
    pub protocol: Protocol,
    /// The method or the command, in upper case; empty if the protocol is not understood.
    pub verb: String,
    /// The path without its query, or the table; otherwise empty.
    pub subject: String,
    #[serde(skip)]
    pub(super) purpose: Purpose,
}

/// What a request is for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It logs in, prepares a later request, or keeps the connection alive. A fault applies to such a request
    /// only in Redis, and only if the fault names the command.
    Session,
    Read,
    Write,
    /// It may be a write.
    #[default]
    Unknown,
}

/// What the server has done with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The server has executed the request.
    Executed,
    /// The server has answered, but that does not show an execution.
    Unknown(Doubt),
    /// The server has refused the request, or has undone it.
    Refused,
    /// The protocol has no reply to this request.
    Unanswered,
    /// The reply to the request, if there is one, will not be recognised.
    Untracked,
    /// The request's headers refer to headers of requests from before the fault.
    Hidden,
    /// A part of the response has already passed, so a status can no longer replace it.
    Begun,
}

/// Why a fault may not have had its promised effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Doubt {
    /// The protocol is not understood.
    UnknownProtocol,
    /// The protocol inside TLS is not known to be HTTP/1.1.
    Encrypted,
    /// The data may be a session ticket of TLS.
    Ticket,
    /// Only writes are to be hit, and the request cannot be read.
    MayBeRead,
    /// Requests overlap, and some may have been sent before the fault began.
    Overlap,
    /// The reply is an error that can also follow an execution, or a part of one.
    Failure,
    /// The statement was executed, but its implicit transaction has not ended.
    Uncommitted,
    /// The copy of a request has got no reply.
    NoReply,
    /// The headers of the reply refer to headers from before the fault.
    HiddenHeaders,
}

impl Request {
    pub(super) fn new(protocol: Protocol, verb: &str, subject: &str, purpose: Purpose) -> Request {
        let subject = subject.chars().take(LONGEST_SUBJECT).filter(|letter| !letter.is_control()).collect();
        Request { protocol, verb: verb.to_ascii_uppercase(), subject, purpose }
    }

    /// Returns a request that cannot be read.
    pub(super) fn opaque(protocol: Protocol) -> Request {
        Request::new(protocol, "", "", Purpose::Unknown)
    }

    /// Returns whether it has a method and a path.
    pub fn is_http(&self) -> bool {
        matches!(self.protocol, Protocol::Http | Protocol::Http2)
    }

    /// Returns whether its protocol is one that Tribunal cannot read.
    pub fn is_opaque(&self) -> bool {
        matches!(self.protocol, Protocol::Tls | Protocol::Other)
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.protocol {
            Protocol::Tls => f.write_str("data in TLS"),
            Protocol::Other => f.write_str("data"),
            _ => f.write_str(format!("{} {}", self.verb, self.subject).trim_end()),
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Doubt::UnknownProtocol => "the protocol is unknown, so it may belong to a login or a heartbeat",
            Doubt::Encrypted => "TLS hides whether the server had executed a request",
            Doubt::Ticket => "it may have been a session ticket of TLS",
            Doubt::MayBeRead => "nothing shows that the request was a write",
            Doubt::Overlap => "requests overlap on this connection, so it may belong to an earlier one",
            Doubt::Failure => "it is an error that leaves open what the server has executed",
            Doubt::Uncommitted => "the server had not committed the statement, and may undo it",
            Doubt::HiddenHeaders => "its status refers to headers from before the fault",
            Doubt::NoReply => "the server has not answered the copy",
        })
    }
}

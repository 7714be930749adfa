//! What a fault does to which requests.
//!
//! A [`Rule`] selects requests in steps. `flows` and `port` select connections, and the [`Filter`] selects
//! the requests on them that *count*. Of the requests that count, `nth`, `share` and `times` select the ones
//! that are *hit*: the rule's [`Tampering`] is applied to them.

use super::request::{Protocol, Purpose, Request};
use super::status::Status;
use history::wildcards::matches_pattern;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

/// What happens to a request, or to a whole connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tampering {
    /// Nothing: the request is only listed.
    List,
    /// The connection is reset before the request arrives.
    LoseRequest,
    /// The caller gets this status of HTTP, and the request does not arrive.
    Status(u16),
    /// The caller gets this status in place of the reply.
    LateStatus(u16),
    /// The HTTP request is copied, so that it can be sent again.
    Copy,
    /// The connection is reset in place of the data that shows the outcome.
    LoseReply,
    /// The connection ends in the middle of that data.
    CutReply,
    /// The reply arrives so much later, or by a time that is drawn for it.
    DelayReply(Option<Duration>),
    /// New connections are refused.
    Refuse,
    /// Connections are opened, but carry no data.
    Stall,
    /// The resets of the server are dropped.
    DropResets,
}

/// The requests that a rule applies to. The default matches all requests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// The method of HTTP.
    pub method: Option<String>,
    /// The path of HTTP, in which `*` stands for any text.
    pub path: Option<String>,
    /// The command of SQL or Redis, or the method of AMQP.
    pub command: Option<String>,
    /// Whether the request must be one that may change something.
    pub only_writes: bool,
    /// How many bytes the caller must have sent on the connection since the fault began, with this request.
    pub after_bytes: u64,
}

/// A fault of requests or connections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// What happens to the requests that are hit.
    pub tampering: Tampering,
    /// The headers, body and gRPC code of the forged response, if `tampering` is a status.
    pub status: Status,
    /// The affected pairs of a caller's address and a server's address.
    pub flows: BTreeSet<(Ipv4Addr, Ipv4Addr)>,
    /// The port of the servers; `None` for any.
    pub port: Option<u16>,
    /// Which of their requests count.
    pub filter: Filter,
    /// The position of the first request that is hit among the requests that count, starting at 1.
    pub nth: u32,
    /// The share of the requests from the `nth` on that are hit, in thousandths, and the seed that chooses
    /// them.
    pub share: (u16, u64),
    /// The maximum number of requests that are hit.
    pub times: u32,
}

/// What happens to some of the requests that are listed, by their numbers.
pub type Failures = BTreeMap<u32, (Tampering, Status)>;

impl Rule {
    /// Returns whether a request might count if its headers could be read.
    pub(super) fn cannot_read(&self, request: &Request) -> bool {
        let Filter { method, path, .. } = &self.filter;
        let lacks_method = method.is_some() && request.verb.is_empty();
        let lacks_path = path.is_some() && request.subject.is_empty();
        request.protocol == Protocol::Http2 && (lacks_method || lacks_path)
    }

    /// Returns whether a request counts. `sent` is how many bytes its connection has carried, including this
    /// request.
    pub(super) fn accepts(&self, request: &Request, sent: u64) -> bool {
        let Filter { method, path, command, only_writes, after_bytes } = &self.filter;
        let is_http = request.is_http();
        if self.tampering == Tampering::Copy && request.protocol != Protocol::Http {
            return false;
        }

        let needs_http = method.is_some()
            || path.is_some()
            || matches!(self.tampering, Tampering::Status(_) | Tampering::LateStatus(_));

        let has_verb =
            [method, command].into_iter().flatten().all(|verb| verb.eq_ignore_ascii_case(&request.verb));
        let has_path = path.as_ref().is_none_or(|path| matches_pattern(path, &request.subject));
        let has_protocol = if is_http { command.is_none() } else { !needs_http };
        let has_purpose = match request.purpose {
            // In SQL, the command does not identify a session statement: other statements begin with the same
            // word.
            Purpose::Session => command.is_some() && !only_writes && request.protocol == Protocol::Redis,
            Purpose::Read => !only_writes,
            Purpose::Write | Purpose::Unknown => true,
        };
        has_protocol && has_verb && has_path && has_purpose && sent > *after_bytes
    }
}

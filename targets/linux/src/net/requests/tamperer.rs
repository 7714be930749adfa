//! Decides what becomes of each TCP segment under a fault. It does no I/O and reads no clock.

use super::protocols::{self, Request};
use super::rule::{Rule, Tampering};
use history::Rng;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::time::Duration;

/// The largest request that is copied, in bytes.
const LONGEST_COPY: usize = 128 << 10;
/// The delays of replies unless one is given: just below and just beyond timeouts of half a second, and of one, two and three.
const USUAL_DELAYS_MS: [u64; 8] = [450, 600, 900, 1_200, 1_800, 2_200, 2_800, 3_300];
/// How many kinds of requests are told apart. All further ones count as one.
const MAX_KINDS: usize = 100;
/// How many connections are followed at a time. Beyond that, those without a fault are forgotten.
const MAX_CONNECTIONS: usize = 50_000;

/// A TCP segment between a caller and a server.
#[derive(Debug, Clone, Copy)]
pub struct Segment<'s> {
    pub caller: SocketAddrV4,
    pub server: SocketAddrV4,
    pub is_for_server: bool,
    pub kind: SegmentKind,
    /// Its sequence number.
    pub position: u32,
    pub data: &'s [u8],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SegmentKind {
    /// It opens the connection.
    Connect,
    Reset,
    /// It ends its direction, after its data.
    End,
    Other,
}

/// What becomes of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Pass,
    Drop,
    /// It passes after this time.
    Hold(Duration),
    /// Both ends get a reset instead.
    Reset,
    /// Only so many bytes of it arrive, and then the end of the stream.
    Cut(usize),
    /// The server gets a reset instead, and the caller these bytes and the end of the stream.
    Answer(Vec<u8>),
}

/// A request or a connection that a fault has affected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hit {
    /// The end that has opened the connection.
    pub caller: SocketAddrV4,
    /// The other end.
    pub server: SocketAddrV4,
    /// The request; `None` for a fault of the whole connection.
    pub request: Option<Request>,
    /// Its bytes, for [`Tampering::Copy`].
    pub copy: Vec<u8>,
}

/// The state of one fault.
#[derive(Debug)]
pub struct Tamperer {
    rule: Rule,
    rng: Rng,
    connections: BTreeMap<(SocketAddrV4, SocketAddrV4), Connection>,
    /// The numbers of requests that have counted, and that were chosen.
    counted: u32,
    chosen: u32,
    /// How many requests of each kind have been candidates for the share, by their port and their words.
    kinds: BTreeMap<(u16, String), u32>,
    /// The copies that are expected to be sent again. They must not be copied themselves.
    copies: Vec<Vec<u8>>,
    hits: Vec<Hit>,
}

#[derive(Debug, Default)]
struct Connection {
    /// The sequence number after the caller's last byte, and how many bytes it has sent.
    next: Option<u32>,
    sent: u64,
    /// Whether the last data came from the caller. More of it is then part of the same request.
    is_asking: bool,
    stage: Stage,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Untouched,
    AwaitingReply(Request),
    Copying(Request, Vec<u8>),
    /// The server's data is held until this time.
    Delayed(Duration),
    Stalled,
    /// The caller has got an end that the server did not send.
    Ended,
    /// The same after an answer that the server did not send. A reset must not overtake that.
    Answered,
}

impl Tamperer {
    /// Begins a fault.
    pub fn new(rule: Rule) -> Tamperer {
        let (connections, kinds, copies, hits) = Default::default();
        Tamperer {
            rng: Rng::new(rule.share.1),
            rule,
            connections,
            counted: 0,
            chosen: 0,
            kinds,
            copies,
            hits,
        }
    }

    /// Returns what the fault has affected since the last call.
    pub fn take_hits(&mut self) -> Vec<Hit> {
        std::mem::take(&mut self.hits)
    }

    pub(crate) fn decide(&mut self, segment: Segment<'_>, now: Duration) -> Verdict {
        let ends @ (caller, server) = (segment.caller, segment.server);
        let is_chosen = self.rule.flows.contains(&(*caller.ip(), *server.ip()));
        if !is_chosen || self.rule.port.is_some_and(|port| port != server.port()) {
            return Verdict::Pass;
        }
        if self.connections.len() >= MAX_CONNECTIONS {
            self.connections.retain(|_, connection| !matches!(connection.stage, Stage::Untouched));
        }

        // The ports of an earlier connection may be used again.
        let is_new = segment.kind == SegmentKind::Connect && segment.is_for_server;
        let mut connection = self.connections.remove(&ends).filter(|_| !is_new).unwrap_or_default();
        let verdict = match self.of_connection(&mut connection, segment) {
            Some(verdict) => verdict,
            None if segment.is_for_server => self.of_request(&mut connection, segment),
            None => self.of_reply(&mut connection, segment, now),
        };
        self.connections.insert(ends, connection);
        verdict
    }

    fn hit(&mut self, segment: Segment<'_>, request: Option<Request>, copy: Vec<u8>) {
        self.hits.push(Hit { caller: segment.caller, server: segment.server, request, copy });
    }

    /// Returns the verdict if it does not depend on requests.
    fn of_connection(&mut self, connection: &mut Connection, segment: Segment<'_>) -> Option<Verdict> {
        let has_content = !segment.data.is_empty() || segment.kind == SegmentKind::End;
        Some(match (self.rule.tampering, &connection.stage, segment.kind) {
            (Tampering::Refuse, _, SegmentKind::Connect) if segment.is_for_server => {
                self.hit(segment, None, Vec::new());
                Verdict::Reset
            }
            (Tampering::Stall, ..) if has_content => {
                if !matches!(std::mem::replace(&mut connection.stage, Stage::Stalled), Stage::Stalled) {
                    self.hit(segment, None, Vec::new());
                }
                Verdict::Drop
            }
            (Tampering::DropResets, _, SegmentKind::Reset) if !segment.is_for_server => Verdict::Drop,
            (Tampering::Refuse | Tampering::Stall | Tampering::DropResets, ..) => Verdict::Pass,

            (_, Stage::Ended, _) if has_content => Verdict::Reset,
            (_, Stage::Answered, _) if has_content && segment.is_for_server => Verdict::Drop,
            (_, Stage::Answered, SegmentKind::Reset) if !segment.is_for_server => Verdict::Drop,
            _ if has_content => return None,
            _ => Verdict::Pass,
        })
    }

    fn of_request(&mut self, connection: &mut Connection, segment: Segment<'_>) -> Verdict {
        // What is sent again, or is early, would count twice.
        if connection.next.is_some_and(|next| next != segment.position) || segment.data.is_empty() {
            return Verdict::Pass;
        }
        connection.next = Some(segment.position.wrapping_add(segment.data.len() as u32));
        connection.sent += segment.data.len() as u64;

        let was_asking = std::mem::replace(&mut connection.is_asking, true);
        match &mut connection.stage {
            Stage::Untouched | Stage::Delayed(_) => {}
            Stage::Copying(_, bytes) => {
                bytes.extend_from_slice(segment.data);
                return self.complete_copy(connection, segment);
            }
            _ => return Verdict::Pass,
        }

        let mut requests = protocols::recognise(segment.data);
        let is_counted_in_bytes = self.rule.filter.after_bytes > 0;
        if requests.is_empty() && (!was_asking || is_counted_in_bytes) {
            requests.push(Request::opaque(segment.data));
        }
        requests.retain(|request| self.rule.accepts(request, connection.sent));

        if self.rule.tampering == Tampering::List {
            requests.into_iter().for_each(|request| self.hit(segment, Some(request), Vec::new()));
            return Verdict::Pass;
        }
        if let Some(place) = self.copies.iter().position(|copy| copy.starts_with(segment.data)) {
            self.copies.swap_remove(place);
            return Verdict::Pass;
        }
        match requests.into_iter().find(|request| self.chooses(request, segment.server.port())) {
            Some(request) => self.strike(connection, segment, request),
            None => Verdict::Pass,
        }
    }

    /// Counts a request to this port, and returns whether it is hit.
    fn chooses(&mut self, request: &Request, port: u16) -> bool {
        self.counted = self.counted.saturating_add(1);
        let is_due = self.counted >= self.rule.nth && self.chosen < self.rule.times;
        let is_chosen = is_due && (self.rule.share.0 >= 1000 || self.draws(request, port));
        self.chosen += u32::from(is_chosen);
        is_chosen
    }

    /// Draws whether a request is among the share. Each kind gets about as many hits, since the rare ones often matter most.
    fn draws(&mut self, request: &Request, port: u16) -> bool {
        let is_fixed = |part: &&str| !part.contains(|letter: char| letter.is_ascii_digit());
        let subject = request.subject.split('/').filter(is_fixed).take(2);
        let kind = (port, subject.fold(request.verb.clone(), |kind, part| kind + "/" + part));
        let kind = if self.kinds.len() < MAX_KINDS || self.kinds.contains_key(&kind) {
            kind
        } else {
            Default::default()
        };

        let own = *self.kinds.entry(kind).and_modify(|count| *count += 1).or_insert(1);
        let mean = f64::from(self.kinds.values().sum::<u32>()) / self.kinds.len() as f64;
        self.rng.coin((f64::from(self.rule.share.0) / 1000.0 * mean / f64::from(own)).min(1.0))
    }

    fn strike(&mut self, connection: &mut Connection, segment: Segment<'_>, request: Request) -> Verdict {
        match self.rule.tampering {
            Tampering::LoseRequest => {
                self.hit(segment, Some(request), Vec::new());
                connection.stage = Stage::Ended;
                Verdict::Reset
            }
            Tampering::Status(status) => {
                self.hit(segment, Some(request), Vec::new());
                connection.stage = Stage::Answered;
                let head = format!(
                    "HTTP/1.1 {status} Injected by Tribunal\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
                );
                Verdict::Answer(head.into_bytes())
            }
            Tampering::Copy => {
                connection.stage = Stage::Copying(request, segment.data.to_vec());
                self.complete_copy(connection, segment)
            }
            _ => {
                connection.stage = Stage::AwaitingReply(request);
                Verdict::Pass
            }
        }
    }

    /// Reports the copy of a request if it is whole. One that is too long leaves its turn to the next.
    fn complete_copy(&mut self, connection: &mut Connection, segment: Segment<'_>) -> Verdict {
        let Stage::Copying(request, mut bytes) = std::mem::take(&mut connection.stage) else {
            return Verdict::Pass;
        };
        match protocols::http_length(&bytes).filter(|length| *length <= bytes.len()) {
            Some(length) => {
                bytes.truncate(length);
                self.copies.push(bytes.clone());
                self.hit(segment, Some(request), bytes);
            }
            None if bytes.len() > LONGEST_COPY => self.chosen -= 1,
            None => connection.stage = Stage::Copying(request, bytes),
        }
        Verdict::Pass
    }

    fn of_reply(&mut self, connection: &mut Connection, segment: Segment<'_>, now: Duration) -> Verdict {
        // `100 Continue` only asks for the rest of the request.
        let is_reply = !segment.data.is_empty() && !segment.data.starts_with(b"HTTP/1.1 100");
        connection.is_asking &= !is_reply;

        let request = match std::mem::take(&mut connection.stage) {
            Stage::AwaitingReply(request) if is_reply => request,
            Stage::Delayed(until) if until <= now => return Verdict::Pass,
            stage => {
                connection.stage = stage;
                return if let Stage::Delayed(until) = connection.stage {
                    Verdict::Hold(until - now)
                } else {
                    Verdict::Pass
                };
            }
        };

        self.hit(segment, Some(request), Vec::new());
        let (stage, verdict) = match self.rule.tampering {
            Tampering::DelayReply(given) => {
                let drawn =
                    || Duration::from_millis(self.rng.pick(&USUAL_DELAYS_MS).copied().unwrap_or_default());
                let delay = given.unwrap_or_else(drawn);
                (Stage::Delayed(now + delay), Verdict::Hold(delay))
            }
            Tampering::CutReply => (Stage::Ended, Verdict::Cut(segment.data.len() / 2)),
            _ => (Stage::Ended, Verdict::Reset),
        };
        connection.stage = stage;
        verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::requests::Filter;
    use std::net::Ipv4Addr;

    const CALLER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
    const SERVER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);
    const PUT: &[u8] = b"PUT /a HTTP/1.1\r\nContent-Length: 2\r\n\r\n";

    fn rule(tampering: Tampering) -> Rule {
        let flows = [(CALLER, SERVER)].into();
        Rule {
            tampering,
            flows,
            port: Some(80),
            filter: Filter::default(),
            nth: 1,
            share: (1000, 0),
            times: 1,
        }
    }

    /// Passes on data of the connection from this port: with a position that of the caller, otherwise that of the server.
    fn send(tamperer: &mut Tamperer, port: u16, position: Option<usize>, data: &[u8]) -> Verdict {
        let (caller, server) = (SocketAddrV4::new(CALLER, port), SocketAddrV4::new(SERVER, 80));
        let (is_for_server, position) = (position.is_some(), position.unwrap_or(0) as u32);
        tamperer.decide(
            Segment { caller, server, is_for_server, kind: SegmentKind::Other, position, data },
            Duration::ZERO,
        )
    }

    #[test]
    fn a_request_counts_once_although_it_has_parts_and_is_sent_again() {
        let mut tamperer = Tamperer::new(Rule { nth: 2, ..rule(Tampering::LoseReply) });
        for (position, data) in [(0, PUT), (0, PUT), (PUT.len(), b"ab")] {
            assert_eq!(send(&mut tamperer, 1, Some(position), data), Verdict::Pass);
        }
        assert_eq!(send(&mut tamperer, 1, None, b"HTTP/1.1 200"), Verdict::Pass);

        send(&mut tamperer, 2, Some(7), PUT);
        assert_eq!(send(&mut tamperer, 2, None, b"HTTP/1.1 100 Continue"), Verdict::Pass);
        assert_eq!(tamperer.take_hits(), [], "nothing has happened yet");
        assert_eq!(send(&mut tamperer, 2, None, b"HTTP/1.1 200"), Verdict::Reset);
        assert_eq!(
            send(&mut tamperer, 2, None, b"HTTP/1.1 200"),
            Verdict::Reset,
            "the first reset may be lost"
        );

        send(&mut tamperer, 3, Some(0), PUT);
        assert_eq!(send(&mut tamperer, 3, None, b"HTTP/1.1 200"), Verdict::Pass);
        assert_eq!(Vec::from_iter(tamperer.take_hits().iter().map(|hit| hit.caller.port())), [2]);
    }

    #[test]
    fn a_copy_has_the_whole_request_and_is_not_copied_again() {
        let mut tamperer = Tamperer::new(Rule { times: 9, ..rule(Tampering::Copy) });
        send(&mut tamperer, 1, Some(0), PUT);
        send(&mut tamperer, 1, Some(PUT.len()), b"ab");
        let copy = tamperer.take_hits().remove(0).copy;
        assert_eq!(copy, [PUT, b"ab"].concat());

        send(&mut tamperer, 2, Some(0), &copy);
        assert_eq!(tamperer.take_hits(), []);
    }

    #[test]
    fn a_share_hits_rare_requests_about_as_often_as_frequent_ones() {
        let mut tamperer =
            Tamperer::new(Rule { share: (50, 1), times: u32::MAX, ..rule(Tampering::LoseRequest) });
        for port in 0..4_000 {
            let path = if port % 10 == 0 { "rare" } else { "usual" };
            send(&mut tamperer, port, Some(0), format!("GET /{path}/{port} HTTP/1.1\r\n").as_bytes());
        }
        let (rare, usual): (Vec<Hit>, Vec<Hit>) =
            tamperer.take_hits().into_iter().partition(|hit| hit.caller.port() % 10 == 0);
        assert!(
            [&rare, &usual].iter().all(|hits| (70..130).contains(&hits.len())),
            "{} {}",
            rare.len(),
            usual.len()
        );
    }

    #[test]
    fn closed_protocols_are_counted_in_bytes() {
        let filter = Filter { after_bytes: 10, ..Filter::default() };
        let mut tamperer = Tamperer::new(Rule { filter, ..rule(Tampering::LoseRequest) });
        assert_eq!(send(&mut tamperer, 1, Some(0), b"\x17\x03\x03\0\x01a"), Verdict::Pass);
        assert_eq!(send(&mut tamperer, 1, Some(6), b"\x17\x03\x03\0\x01b"), Verdict::Reset);
    }
}

//! Decides what becomes of each TCP segment under a fault. It does no I/O and reads no clock.

use super::conversation::{Conversation, Found};
use super::protocols::{Answered, Asked, Event, Id};
use super::request::{Doubt, Outcome, Protocol, Request};
use super::rule::{Rule, Tampering};
use super::selection::Selection;
use super::stream::{Stream, distance};
use history::Rng;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::time::Duration;

/// The delays of replies unless one is given: just below and just beyond timeouts of half a second, and of one, two and three.
const USUAL_DELAYS_MS: [u64; 8] = [450, 600, 900, 1_200, 1_800, 2_200, 2_800, 3_300];
/// How long a request is withheld whose reply could be mistaken. TCP sends it again after 200 ms.
const WITHHOLDING: Duration = Duration::from_millis(150);
/// How many connections are followed at a time. Beyond that, those without a fault are forgotten.
const MAX_CONNECTIONS: usize = 50_000;
/// How many different requests are remembered, to recognise their repetitions.
const MAX_CONTENTS: usize = 10_000;

/// A TCP segment between a caller and a server.
#[derive(Debug, Clone, Copy)]
pub struct Segment<'s> {
    pub caller: SocketAddrV4,
    pub server: SocketAddrV4,
    pub is_for_server: bool,
    pub kind: SegmentKind,
    /// The sequence number of its first byte of data.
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
    /// Only so many bytes of it arrive, so its sender repeats the rest.
    Shorten(usize),
    /// The server gets a reset instead, and the caller an acknowledgement.
    Absorb,
    /// The server gets a reset instead, and the caller these bytes and the end of the stream.
    Answer(Vec<u8>),
}

/// A request or a connection that a fault has chosen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hit {
    /// The end that has opened the connection.
    pub caller: SocketAddrV4,
    /// The other end.
    pub server: SocketAddrV4,
    /// The request; `None` for a fault of the whole connection.
    pub request: Option<Request>,
    /// Its place among the requests that fit the rule, from 1.
    pub number: u32,
    /// For [`Tampering::List`], the number of the first request with the same content. A digest could betray the values.
    pub same_as: Option<u32>,
    /// Its bytes, for [`Tampering::Copy`].
    pub copy: Vec<u8>,
    /// Why the fault may not have had its promised effect.
    pub doubt: Option<Doubt>,
    /// The outcome for which the fault has left the request alone, and has gone on to the next.
    pub spared: Option<Outcome>,
}

/// The state of one fault.
#[derive(Debug)]
pub struct Tamperer {
    rule: Rule,
    rng: Rng,
    selection: Selection,
    connections: BTreeMap<(SocketAddrV4, SocketAddrV4), Connection>,
    /// The number of the first listed request with each digest.
    contents: BTreeMap<u64, u32>,
    /// The copies that are expected to be sent again. They must not be copied themselves.
    copies: Vec<Vec<u8>>,
    hits: Vec<Hit>,
}

#[derive(Debug)]
struct Connection {
    of_caller: Stream,
    of_server: Stream,
    conversation: Conversation,
    /// How many bytes the caller has sent.
    sent: u64,
    /// The requests whose replies are to be hit.
    chosen: BTreeMap<Id, Hit>,
    /// The request of HTTP that is to be listed or copied when it is whole.
    unfinished: Option<Request>,
    /// The sequence number from which the caller's data is withheld, and until when.
    withheld: Option<(u32, Duration)>,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Untouched,
    /// The server's data is held until this time.
    Delayed(Duration),
    Stalled,
    /// The caller has got an end that the server did not send.
    Ended,
    /// The same after an answer that the server did not send. A reset must not overtake that.
    Answered,
}

impl Hit {
    fn new(segment: Segment<'_>, request: Option<Request>, number: u32) -> Hit {
        let Segment { caller, server, .. } = segment;
        Hit { caller, server, request, number, same_as: None, copy: Vec::new(), doubt: None, spared: None }
    }
}

impl Connection {
    fn new(is_joined: bool) -> Connection {
        Connection {
            of_caller: Stream::default(),
            of_server: Stream::default(),
            conversation: Conversation::new(is_joined),
            sent: 0,
            chosen: BTreeMap::new(),
            unfinished: None,
            withheld: None,
            stage: Stage::Untouched,
        }
    }

    /// Returns what becomes of a segment of the caller, as far as its data may be withheld.
    fn withholding(&mut self, segment: Segment<'_>, now: Duration) -> Verdict {
        if self.withheld.take_if(|(_, until)| *until <= now).is_some() {
            self.conversation.withhold(false);
        }
        match self.withheld.map(|(from, _)| distance(segment.position, from)) {
            Some(..=0) => Verdict::Drop,
            Some(before) if before < segment.data.len() as i64 => Verdict::Shorten(before as usize),
            _ => Verdict::Pass,
        }
    }
}

impl Tamperer {
    /// Begins a fault.
    pub fn new(rule: Rule) -> Tamperer {
        let (selection, connections, contents, copies, hits) = Default::default();
        Tamperer { rng: Rng::new(rule.share.1), rule, selection, connections, contents, copies, hits }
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
            self.connections.retain(|_, it| it.stage != Stage::Untouched || !it.chosen.is_empty());
        }

        // The ports of an earlier connection may be used again.
        let is_new = segment.kind == SegmentKind::Connect && segment.is_for_server;
        let mut connection = self.connections.remove(&ends).unwrap_or_else(|| Connection::new(true));
        if is_new {
            self.selection.give_back(connection.chosen.len());
            connection = Connection::new(false);
        }
        let verdict = match self.of_connection(&mut connection, segment) {
            Some(verdict) => verdict,
            None => self.of_data(&mut connection, segment, now),
        };

        let has_ended = segment.kind == SegmentKind::Reset
            || segment.kind == SegmentKind::End && !segment.is_for_server
            || connection.stage == Stage::Ended;
        if has_ended {
            self.selection.give_back(std::mem::take(&mut connection.chosen).len());
            self.finish(&mut connection, segment, None, None);
        }
        self.connections.insert(ends, connection);
        verdict
    }

    /// Returns the verdict if it does not depend on requests.
    fn of_connection(&mut self, connection: &mut Connection, segment: Segment<'_>) -> Option<Verdict> {
        let has_content = !segment.data.is_empty() || segment.kind == SegmentKind::End;
        Some(match (self.rule.tampering, connection.stage, segment.kind) {
            (Tampering::Refuse, _, SegmentKind::Connect) if segment.is_for_server => {
                self.hits.push(Hit::new(segment, None, 0));
                Verdict::Reset
            }
            (Tampering::Stall, ..) if has_content => {
                if std::mem::replace(&mut connection.stage, Stage::Stalled) != Stage::Stalled {
                    self.hits.push(Hit::new(segment, None, 0));
                }
                Verdict::Drop
            }
            (Tampering::DropResets, _, SegmentKind::Reset) if !segment.is_for_server => Verdict::Drop,
            (Tampering::Refuse | Tampering::Stall | Tampering::DropResets, ..) => Verdict::Pass,

            (_, Stage::Ended, _) if has_content => Verdict::Reset,
            // Many callers read the answer only when they have sent their whole body.
            (_, Stage::Answered, _) if has_content && segment.is_for_server => Verdict::Absorb,
            (_, Stage::Answered, SegmentKind::Reset) if !segment.is_for_server => Verdict::Drop,
            (_, Stage::Answered, _) => Verdict::Pass,

            (.., SegmentKind::Connect) => {
                let Connection { of_caller, of_server, .. } = connection;
                if segment.is_for_server { of_caller } else { of_server }.begin(segment.position);
                Verdict::Pass
            }
            _ if has_content => return None,
            _ => Verdict::Pass,
        })
    }

    fn of_data(&mut self, connection: &mut Connection, segment: Segment<'_>, now: Duration) -> Verdict {
        let Connection { of_caller, of_server, .. } = connection;
        let (own, other) =
            if segment.is_for_server { (of_caller, of_server) } else { (of_server, of_caller) };
        let (position, data) = own.take(segment.position, segment.data);
        // This may answer data that has passed unseen, so nothing is known about the connection any more.
        if other.has_gap() && !data.is_empty() {
            *other = Stream::default();
            connection.conversation = Conversation::new(true);
            connection.withheld = None;
            self.selection.give_back(std::mem::take(&mut connection.chosen).len());
        }

        let found = if data.is_empty() {
            Vec::new()
        } else {
            connection.conversation.read(&data, segment.is_for_server)
        };
        if !segment.is_for_server {
            return self.of_replies(connection, segment, found, now);
        }

        // A limit of bytes can be reached in the middle of a request.
        let (limit, before) = (self.rule.filter.after_bytes, connection.sent);
        connection.sent += data.len() as u64;
        let is_midway = (1..=limit).contains(&before) && connection.sent > limit && found.is_empty();
        let begun = connection.conversation.last_open().filter(|_| is_midway).cloned();
        let begun = begun.map(|asked| Found { event: Event::Asked(asked), start: 0, end: 0 });

        for Found { event, start, .. } in found.into_iter().chain(begun) {
            match event {
                Event::Asked(asked) if self.rule.accepts(&asked.request, connection.sent) => {
                    let from = position.wrapping_add(start as u32);
                    if let Some(verdict) = self.of_request(connection, segment, asked, (from, now)) {
                        return verdict;
                    }
                }
                Event::Asked(_) => {}
                Event::Whole(digest, bytes) => self.finish(connection, segment, Some(digest), bytes),
                Event::Answered(answered) => drop(self.settle(connection, answered)),
            }
        }
        connection.withholding(segment, now)
    }

    /// Handles a request that fits the rule, and whose last part begins at the sequence number `from`. Returns the verdict if the
    /// request is not to arrive.
    fn of_request(
        &mut self,
        connection: &mut Connection,
        segment: Segment<'_>,
        Asked { id, request, digest, races }: Asked,
        (from, now): (u32, Duration),
    ) -> Option<Verdict> {
        let (tampering, is_counting) = (self.rule.tampering, self.selection.is_counting(&self.rule));
        if matches!(tampering, Tampering::List | Tampering::Copy) {
            let is_whole = request.protocol != Protocol::Http;
            connection.unfinished = Some(request);
            if is_whole {
                self.finish(connection, segment, digest, None);
            }
        } else if let Some(hit) = self.choose(segment, request) {
            let (stage, verdict) = match tampering {
                Tampering::LoseRequest => (Stage::Ended, Verdict::Reset),
                Tampering::Status(status) => (Stage::Answered, Verdict::Answer(response(status))),
                _ => (connection.stage, Verdict::Pass),
            };
            if verdict != Verdict::Pass {
                self.hits.push(hit);
                connection.stage = stage;
                return Some(verdict);
            }
            connection.chosen.insert(id, hit);
        }

        // Other data that is taken for the reply would be hit in its place, or would make the request count twice.
        if races && (is_counting || tampering == Tampering::List || connection.chosen.contains_key(&id)) {
            connection.withheld = Some((from, now + WITHHOLDING));
            connection.conversation.withhold(true);
        }
        None
    }

    /// Counts a request, and returns the hit if it is chosen.
    fn choose(&mut self, segment: Segment<'_>, request: Request) -> Option<Hit> {
        let doubt = (self.rule.filter.only_writes && request.is_opaque()).then_some(Doubt::MayBeRead);
        let is_chosen = self.selection.chooses(&self.rule, &request, segment.server.port(), &mut self.rng);
        is_chosen.then(|| Hit { doubt, ..Hit::new(segment, Some(request), self.selection.counted) })
    }

    /// Lists or copies the unfinished request. One that is too long for a copy leaves its turn to the next.
    fn finish(
        &mut self,
        connection: &mut Connection,
        segment: Segment<'_>,
        digest: Option<u64>,
        bytes: Option<Vec<u8>>,
    ) {
        let Some(request) = connection.unfinished.take() else { return };
        if self.rule.tampering == Tampering::List {
            self.selection.counted = self.selection.counted.saturating_add(1);
            let number = self.selection.counted;
            let digest =
                digest.filter(|it| self.contents.len() < MAX_CONTENTS || self.contents.contains_key(it));
            let same_as = digest.map(|digest| *self.contents.entry(digest).or_insert(number));
            return self.hits.push(Hit { same_as, ..Hit::new(segment, Some(request), number) });
        }

        if let Some(place) = self.copies.iter().position(|copy| Some(copy) == bytes.as_ref()) {
            self.copies.swap_remove(place);
            return;
        }
        match (self.choose(segment, request), bytes) {
            (Some(hit), Some(copy)) => {
                self.copies.push(copy.clone());
                self.hits.push(Hit { copy, ..hit });
            }
            (hit, _) => self.selection.give_back(usize::from(hit.is_some())),
        }
    }

    /// Returns the hit if the reply with this outcome is to be hit. A chosen request that was not executed leaves its turn to the next.
    fn settle(&mut self, connection: &mut Connection, answered: Answered) -> Option<Hit> {
        let hit = connection.chosen.remove(&answered.id)?;
        // A delay holds back all that follows, and keeps nothing from being executed.
        let is_delay = matches!(self.rule.tampering, Tampering::DelayReply(_));
        match answered.outcome {
            _ if answered.was_read && self.rule.filter.only_writes => {}
            Outcome::Unknown(doubt) if !is_delay => return Some(Hit { doubt: Some(doubt), ..hit }),
            Outcome::Executed | Outcome::Unknown(_) => return Some(hit),
            Outcome::Untracked => {}
            outcome => self.hits.push(Hit { spared: Some(outcome), ..hit }),
        }
        self.selection.give_back(1);
        None
    }

    fn of_replies(
        &mut self,
        connection: &mut Connection,
        segment: Segment<'_>,
        found: Vec<Found>,
        now: Duration,
    ) -> Verdict {
        let mut first_end = None;
        for Found { event, end, .. } in found {
            let Event::Answered(answered) = event else { continue };
            if let Some(hit) = self.settle(connection, answered) {
                self.hits.push(hit);
                first_end.get_or_insert(end.min(segment.data.len()));
            }
        }

        let (stage, verdict) = match (first_end, self.rule.tampering, connection.stage) {
            (None, _, Stage::Delayed(until)) if now < until => return Verdict::Hold(until - now),
            (None, ..) => return Verdict::Pass,
            (_, Tampering::DelayReply(given), _) => {
                let drawn =
                    || Duration::from_millis(self.rng.pick(&USUAL_DELAYS_MS).copied().unwrap_or_default());
                let delay = given.unwrap_or_else(drawn);
                (Stage::Delayed(now + delay), Verdict::Hold(delay))
            }
            (Some(end), Tampering::CutReply, _) => (Stage::Ended, Verdict::Cut(end / 2)),
            _ => (Stage::Ended, Verdict::Reset),
        };
        connection.stage = stage;
        verdict
    }
}

/// Returns a response of HTTP with this status, which ends its connection.
fn response(status: u16) -> Vec<u8> {
    format!("HTTP/1.1 {status} Injected by Tribunal\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        .into_bytes()
}

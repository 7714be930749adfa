//! Decides what becomes of each TCP segment under a fault. It does no I/O and reads no clock.
//!
//! `Tamperer::decide` handles a segment in these steps:
//!
//! 1. `decide_by_connection` applies faults of whole connections, and handles those that a fault has ended.
//! 2. Otherwise the data goes to the protocol reader, which reports requests and replies.
//! 3. A request that fits the rule is counted, and may be *chosen*. Some faults act on it at once.
//! 4. Faults of replies wait until a reply shows the outcome of a chosen request (`decide_replies`).
//!
//! A *hit* is the record of an affected request or connection. A chosen request that cannot be hit, for
//! example because the server has refused it, is *spared*: it does not count against the rule's `times`, so a
//! later request is chosen instead. The *caller* is the end that has opened the connection.

use super::conversation::Found;
use super::protocols::{Answered, Asked, Event, Id};
use super::request::{Doubt, Outcome, Protocol, Request};
use super::rule::{Failures, Rule, Tampering};
use super::selection::Selection;
use super::status::Form;
use super::stream::distance;
use super::witness::{Followed, News, Witness};
use history::Rng;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::time::Duration;

/// The delays of replies unless one is given: just below and just beyond timeouts of half a second, and of
/// one, two and three.
const USUAL_DELAYS_MS: [u64; 8] = [450, 600, 900, 1_200, 1_800, 2_200, 2_800, 3_300];
/// How long a request is kept from the server if other data of the server could be mistaken for its reply.
/// TCP retransmits the request after 200 ms. In TLS 1.3, a session ticket looks like a reply, so the first
/// request of a connection waits until the tickets have passed.
const WITHHOLDING: Duration = Duration::from_millis(150);
/// How many connections are followed at a time. Beyond that, those without a fault are forgotten.
const MAX_CONNECTIONS: usize = 50_000;
/// How many different requests are remembered, to recognise their repetitions.
const MAX_CONTENTS: usize = 10_000;

/// A TCP segment between a caller and a server.
#[derive(Debug, Clone, Copy)]
pub struct Segment<'s> {
    /// The end that has opened the connection.
    pub caller: SocketAddrV4,
    /// The end that has accepted it.
    pub server: SocketAddrV4,
    /// Whether the caller has sent it.
    pub is_for_server: bool,
    /// What its flags say.
    pub kind: SegmentKind,
    /// The sequence number of its first byte of data.
    pub position: u32,
    /// Its payload.
    pub data: &'s [u8],
}

/// What a segment does to its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SegmentKind {
    /// It opens the connection.
    Connect,
    /// It aborts the connection.
    Reset,
    /// It ends its direction, after its data.
    End,
    /// It only carries or acknowledges data.
    Other,
}

/// What becomes of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It arrives unchanged.
    Pass,
    /// It is lost.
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
    /// The server gets a reset instead, and the caller these bytes and the end of the stream. They have this
    /// sequence number, or else the one that the caller expects.
    Answer(Option<u32>, Vec<u8>),
    /// The caller gets these bytes instead, and the end of the stream. The server gets a reset.
    Replace(Vec<u8>),
}

/// A request or a connection that a fault has chosen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hit {
    /// What has happened.
    pub tampering: Tampering,
    /// The status of gRPC that the caller has got.
    pub grpc: Option<u8>,
    /// The end that has opened the connection.
    pub caller: SocketAddrV4,
    /// The other end.
    pub server: SocketAddrV4,
    /// The request; `None` for a fault of the whole connection.
    pub request: Option<Request>,
    /// Its place among the requests that fit the rule, from 1.
    pub number: u32,
    /// For [`Tampering::List`], the number of the first request with the same content. A digest could betray
    /// the values.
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
    failures: Failures,
    rng: Rng,
    selection: Selection,
    connections: BTreeMap<(SocketAddrV4, SocketAddrV4), Connection>,
    /// The number of the first listed request with each digest.
    contents: BTreeMap<u64, u32>,
    /// The copies that are expected to be sent again. They must not be copied themselves.
    copies: Vec<Vec<u8>>,
    hits: Vec<Hit>,
}

/// The state of the fault on one TCP connection.
#[derive(Debug)]
struct Connection {
    followed: Followed,
    /// How many bytes the caller has sent.
    sent: u64,
    /// The requests whose replies are to be hit.
    chosen: BTreeMap<Id, Hit>,
    /// The request of HTTP that is to be listed or copied when it is whole.
    unfinished: Option<Hit>,
    withheld: Option<Withheld>,
    stage: Stage,
}

/// The part of the caller's data that is kept from the server.
#[derive(Debug, Clone, Copy)]
struct Withheld {
    /// The sequence number of its first byte.
    from: u32,
    until: Duration,
}

/// A request that fits the rule of the fault.
struct Candidate {
    asked: Asked,
    /// How a status would have to look, if the request can get one.
    form: Option<Form>,
    /// The sequence number at which the last part of the request begins.
    from: u32,
}

/// What the fault has done to a connection so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Untouched,
    /// The server's data is held until this time.
    Delayed(Duration),
    /// All data is dropped, and the hit has been recorded.
    Stalled,
    /// The caller has got a reset or an end of stream that the server did not send.
    Ended,
    /// The caller has got a forged reply and an end of stream. A reset must not overtake that reply.
    Answered,
}

impl Connection {
    fn new(followed: Followed) -> Connection {
        Connection {
            followed,
            sent: 0,
            chosen: BTreeMap::new(),
            unfinished: None,
            withheld: None,
            stage: Stage::Untouched,
        }
    }

    /// Returns the verdict on a segment of the caller: while a request is withheld, only the bytes before
    /// that request pass.
    fn withholding(&mut self, segment: Segment<'_>, now: Duration) -> Verdict {
        let Some(Withheld { from, until }) = self.withheld else { return Verdict::Pass };
        if until <= now {
            self.withheld = None;
            self.followed.conversation.withhold(false);
            return Verdict::Pass;
        }

        match distance(segment.position, from) {
            ..=0 => Verdict::Drop,
            before if before < segment.data.len() as i64 => Verdict::Shorten(before as usize),
            _ => Verdict::Pass,
        }
    }
}

impl Tamperer {
    /// Begins a fault.
    pub fn new(rule: Rule) -> Tamperer {
        let (_, seed) = rule.share;
        Tamperer {
            rng: Rng::new(seed),
            rule,
            failures: Failures::new(),
            selection: Selection::default(),
            connections: BTreeMap::new(),
            contents: BTreeMap::new(),
            copies: Vec::new(),
            hits: Vec::new(),
        }
    }

    /// Sets the initial state: `witness` has what is known of the open connections. If the rule lists
    /// requests, `failures` says which of them fail, and how.
    #[must_use]
    pub fn knowing(self, witness: Option<&Witness>, failures: Failures) -> Tamperer {
        let mut connections = BTreeMap::new();
        if let Some(Witness(open)) = witness {
            for (ends, followed) in open {
                connections.insert(*ends, Connection::new(followed.clone()));
            }
        }
        Tamperer { connections, failures, ..self }
    }

    /// Returns whether it is a fault that holds segments.
    pub fn delays(&self) -> bool {
        matches!(self.rule.tampering, Tampering::DelayReply(_))
    }

    /// Returns a hit for the connection of a segment, with the number of the request that was counted last.
    fn hit(&self, Segment { caller, server, .. }: Segment<'_>, request: Option<Request>) -> Hit {
        Hit {
            tampering: self.rule.tampering,
            grpc: None,
            caller,
            server,
            request,
            number: self.selection.counted,
            same_as: None,
            copy: Vec::new(),
            doubt: None,
            spared: None,
        }
    }

    /// Returns what the fault has affected since the last call.
    pub fn take_hits(&mut self) -> Vec<Hit> {
        std::mem::take(&mut self.hits)
    }

    /// Returns what becomes of a segment that passes at this time.
    pub fn decide(&mut self, segment: Segment<'_>, now: Duration) -> Verdict {
        let ends @ (caller, server) = (segment.caller, segment.server);
        let is_chosen = self.rule.flows.contains(&(*caller.ip(), *server.ip()));
        if !is_chosen || self.rule.port.is_some_and(|port| port != server.port()) {
            return Verdict::Pass;
        }
        if self.connections.len() >= MAX_CONNECTIONS {
            self.connections.retain(|_, connection| {
                connection.stage != Stage::Untouched || !connection.chosen.is_empty()
            });
        }

        // The ports of an earlier connection may be used again.
        let is_new = segment.kind == SegmentKind::Connect && segment.is_for_server;
        let mut connection =
            self.connections.remove(&ends).unwrap_or_else(|| Connection::new(Followed::new(true)));
        if is_new {
            self.selection.give_back(connection.chosen.len());
            connection = Connection::new(Followed::new(false));
        }
        let verdict = match self.decide_by_connection(&mut connection, segment) {
            Some(verdict) => verdict,
            None => self.decide_by_data(&mut connection, segment, now),
        };

        let has_ended = segment.kind == SegmentKind::Reset
            || (segment.kind == SegmentKind::End && !segment.is_for_server)
            || matches!(connection.stage, Stage::Ended | Stage::Answered);
        if has_ended {
            self.selection.give_back(std::mem::take(&mut connection.chosen).len());
            self.finish(&mut connection, segment, None, None);
        }
        self.connections.insert(ends, connection);
        verdict
    }

    /// Returns the verdict if it does not depend on requests.
    fn decide_by_connection(&mut self, connection: &mut Connection, segment: Segment<'_>) -> Option<Verdict> {
        let has_content = !segment.data.is_empty() || segment.kind == SegmentKind::End;
        Some(match (self.rule.tampering, connection.stage, segment.kind) {
            (Tampering::Refuse, _, SegmentKind::Connect) if segment.is_for_server => {
                self.hits.push(self.hit(segment, None));
                Verdict::Reset
            }
            (Tampering::Stall, ..) if has_content => {
                if connection.stage != Stage::Stalled {
                    connection.stage = Stage::Stalled;
                    self.hits.push(self.hit(segment, None));
                }
                Verdict::Drop
            }
            (Tampering::DropResets, _, SegmentKind::Reset) if !segment.is_for_server => Verdict::Drop,
            (Tampering::Refuse | Tampering::Stall | Tampering::DropResets, ..) => Verdict::Pass,

            (_, Stage::Ended, _) if has_content => Verdict::Reset,
            // Many callers read the answer only when they have sent their whole body.
            (_, Stage::Answered, _) if has_content && segment.is_for_server => Verdict::Absorb,
            (_, Stage::Answered, SegmentKind::Reset) if !segment.is_for_server => Verdict::Drop,
            // The forged answer comes through here too. It has the FIN flag (`End`), so it passes in the next
            // arm. Data without that flag is what the server had still sent.
            (_, Stage::Answered, SegmentKind::Other) if has_content => Verdict::Drop,
            (_, Stage::Answered, _) => Verdict::Pass,

            (.., SegmentKind::Connect) => {
                connection.followed.read(Segment { data: &[], ..segment });
                Verdict::Pass
            }
            _ if has_content => return None,
            _ => Verdict::Pass,
        })
    }

    /// Passes the data of a segment to the protocol reader, and decides by the requests or replies in it.
    fn decide_by_data(
        &mut self,
        connection: &mut Connection,
        segment: Segment<'_>,
        now: Duration,
    ) -> Verdict {
        let News { position, length, mut found, is_restarted } = connection.followed.read(segment);
        if is_restarted {
            connection.withheld = None;
            self.selection.give_back(std::mem::take(&mut connection.chosen).len());
        }
        if !segment.is_for_server {
            return self.decide_replies(connection, segment, position, found, now);
        }

        // The threshold `after_bytes` can be crossed in the middle of a request. That request is then treated
        // as if it began in this segment.
        let limit = self.rule.filter.after_bytes;
        let before = connection.sent;
        connection.sent += length as u64;
        let is_midway = (1..=limit).contains(&before) && connection.sent > limit && found.is_empty();
        let mut form = None;
        if is_midway && let Some(asked) = connection.followed.conversation.last_open() {
            if asked.request.protocol == Protocol::Http {
                form = Some(Form::Http1 { has_body: true });
            }
            found.push(Found { event: Event::Asked(asked.clone()), start: 0, end: 0 });
        }

        for Found { event, start, .. } in found {
            match (event, form.take()) {
                (Event::Replaceable { form: next, .. }, _) => form = Some(next),
                (Event::Asked(asked), _) if self.rule.cannot_read(&asked.request) => {
                    self.hits.push(Hit {
                        spared: Some(Outcome::Hidden),
                        ..self.hit(segment, Some(asked.request))
                    });
                }
                (Event::Asked(asked), form) if self.rule.accepts(&asked.request, connection.sent) => {
                    let from = position.wrapping_add(start as u32);
                    if let Some(verdict) =
                        self.decide_request(connection, segment, Candidate { asked, form, from }, now)
                    {
                        return verdict;
                    }
                }
                (Event::Asked(_) | Event::Status(_), _) => {}
                (Event::Whole { digest, bytes }, _) => self.finish(connection, segment, Some(digest), bytes),
                (Event::Answered(answered), _) => {
                    self.settle(connection, answered);
                }
            }
        }
        connection.withholding(segment, now)
    }

    /// Handles a request that fits the rule. Returns the verdict if the request is not to arrive.
    fn decide_request(
        &mut self,
        connection: &mut Connection,
        segment: Segment<'_>,
        candidate: Candidate,
        now: Duration,
    ) -> Option<Verdict> {
        let Candidate { asked: Asked { id, request, digest, races }, form, from } = candidate;
        let is_listing = self.rule.tampering == Tampering::List;
        let is_counting = self.selection.is_counting(&self.rule);
        let chosen = if is_listing || self.rule.tampering == Tampering::Copy {
            self.record(connection, segment, request, digest)
        } else {
            self.choose(segment, request)
        };

        match chosen {
            Some(hit @ Hit { tampering: Tampering::LoseRequest, .. }) => {
                self.hits.push(hit);
                connection.stage = Stage::Ended;
                return Some(Verdict::Reset);
            }
            Some(hit @ Hit { tampering: Tampering::Status(code), .. }) => {
                // A server of HTTP/2 also sends what no request has caused, and that may be on its way.
                let Followed { conversation, of_server, .. } = &connection.followed;
                let position = if conversation.is_multiplexed() { of_server.next() } else { None };
                let bytes = self.answer(connection, hit, code, form)?;
                return Some(Verdict::Answer(position, bytes));
            }
            Some(hit) => {
                connection.chosen.insert(id, hit);
            }
            None => {}
        }

        // Withhold the request if other data of the server could be mistaken for its reply. That data would
        // be hit in place of the reply, or would make the request count twice.
        if races && (is_counting || is_listing || connection.chosen.contains_key(&id)) {
            connection.withheld = Some(Withheld { from, until: now + WITHHOLDING });
            connection.followed.conversation.withhold(true);
        }
        None
    }

    /// Lists or copies a request as soon as it is whole. Returns the hit if a listed request is to fail.
    fn record(
        &mut self,
        connection: &mut Connection,
        segment: Segment<'_>,
        request: Request,
        digest: Option<u64>,
    ) -> Option<Hit> {
        let is_listing = self.rule.tampering == Tampering::List;
        if is_listing {
            self.selection.counted = self.selection.counted.saturating_add(1);
        }

        let is_whole = request.protocol != Protocol::Http;
        let hit = self.hit(segment, Some(request));
        let failure = match self.failures.get(&hit.number) {
            Some(&(tampering, _)) if is_listing && tampering != Tampering::Copy => {
                Some(Hit { tampering, ..hit.clone() })
            }
            _ => None,
        };

        connection.unfinished = Some(hit);
        if is_whole {
            self.finish(connection, segment, digest, None);
        }
        failure
    }

    /// Records the hit, and returns the bytes of the forged status reply. If no status can be sent at this
    /// point (`form` is `None`), the request is spared, and a later one is chosen instead.
    fn answer(
        &mut self,
        connection: &mut Connection,
        hit: Hit,
        code: u16,
        form: Option<Form>,
    ) -> Option<Vec<u8>> {
        let Some(form) = form else {
            let is_hidden = connection.followed.conversation.is_multiplexed()
                && connection.followed.conversation.is_joined;
            let outcome = if is_hidden { Outcome::Hidden } else { Outcome::Begun };
            self.hits.push(Hit { spared: Some(outcome), ..hit });
            self.selection.give_back(1);
            return None;
        };
        let status = match self.failures.get(&hit.number) {
            Some((_, status)) => status,
            None => &self.rule.status,
        };
        self.hits.push(Hit { grpc: status.grpc_code(code, form), ..hit });
        connection.stage = Stage::Answered;
        Some(status.bytes(code, form))
    }

    /// Counts a request, and returns the hit if it is chosen.
    fn choose(&mut self, segment: Segment<'_>, request: Request) -> Option<Hit> {
        let doubt =
            if self.rule.filter.only_writes && request.is_opaque() { Some(Doubt::MayBeRead) } else { None };
        let is_chosen = self.selection.chooses(&self.rule, &request, segment.server.port(), &mut self.rng);
        is_chosen.then(|| Hit { doubt, ..self.hit(segment, Some(request)) })
    }

    /// Lists or copies the request that was waiting to be complete. If it is too long for a copy (`bytes` is
    /// `None`), a later request is copied instead.
    fn finish(
        &mut self,
        connection: &mut Connection,
        segment: Segment<'_>,
        digest: Option<u64>,
        bytes: Option<Vec<u8>>,
    ) {
        let Some(hit) = connection.unfinished.take() else { return };
        if let Some(place) = self.copies.iter().position(|copy| Some(copy) == bytes.as_ref()) {
            self.copies.swap_remove(place);
            return;
        }

        let copied = if hit.tampering == Tampering::List {
            let same_as = digest.and_then(|digest| self.first_with_content(digest, hit.number));
            self.hits.push(Hit { same_as, ..hit.clone() });
            match self.failures.get(&hit.number) {
                Some((Tampering::Copy, _)) => Some(Hit { tampering: Tampering::Copy, ..hit }),
                _ => None,
            }
        } else {
            hit.request.and_then(|request| self.choose(segment, request))
        };

        let Some(hit) = copied else { return };
        match bytes {
            Some(copy) => {
                self.copies.push(copy.clone());
                self.hits.push(Hit { copy, ..hit });
            }
            None => self.selection.give_back(1),
        }
    }

    /// Returns the number of the first listed request with this digest, which is `number` if the digest is
    /// new. Returns `None` if no further digest can be remembered.
    fn first_with_content(&mut self, digest: u64, number: u32) -> Option<u32> {
        if self.contents.len() >= MAX_CONTENTS && !self.contents.contains_key(&digest) {
            return None;
        }
        Some(*self.contents.entry(digest).or_insert(number))
    }

    /// Handles the outcome of a request. Returns the hit if the request was chosen and its reply is to be
    /// tampered with. If a chosen request was not executed, a later one is chosen instead.
    fn settle(&mut self, connection: &mut Connection, answered: Answered) -> Option<Hit> {
        let hit = connection.chosen.remove(&answered.id)?;
        // A delay holds back all later replies and prevents no execution, so its hit needs no doubt.
        let is_delay = matches!(hit.tampering, Tampering::DelayReply(_));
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

    /// Decides about a segment of the server. `found` are the events in its new bytes, which begin at the
    /// sequence number `position`.
    fn decide_replies(
        &mut self,
        connection: &mut Connection,
        segment: Segment<'_>,
        position: u32,
        found: Vec<Found>,
        now: Duration,
    ) -> Verdict {
        // Where the first reply that is hit ends in the segment, and what happens to it.
        let mut first = None;
        let mut replaceable = None;
        for Found { event, end, .. } in found {
            let answered = match event {
                Event::Replaceable { form, length } => {
                    replaceable = Some((form, length));
                    continue;
                }
                Event::Answered(answered) => answered,
                _ => continue,
            };
            let reply = replaceable.take();
            let Some(hit) = self.settle(connection, answered) else { continue };

            let Tampering::LateStatus(code) = hit.tampering else {
                first.get_or_insert((end.min(segment.data.len()), hit.tampering));
                self.hits.push(hit);
                continue;
            };

            // A status can replace only a reply that begins in this segment. The bytes before that reply are
            // kept. The reply is the `length` bytes before `end`, which counts from `position`.
            let mut form = None;
            let mut kept: &[u8] = &[];
            if let Some((form_of_reply, length)) = reply
                && let Ok(start) =
                    usize::try_from(distance(segment.position, position) + end as i64 - length as i64)
                && let Some(before) = segment.data.get(..start)
            {
                form = Some(form_of_reply);
                kept = before;
            }
            if let Some(status) = self.answer(connection, hit, code, form) {
                return Verdict::Replace([kept, &status].concat());
            }
        }

        let (stage, verdict) = match (first, connection.stage) {
            (None, Stage::Delayed(until)) if now < until => return Verdict::Hold(until - now),
            (None, _) => return Verdict::Pass,
            (Some((_, Tampering::DelayReply(given))), _) => {
                let delay = given.unwrap_or_else(|| self.draw_delay());
                (Stage::Delayed(now + delay), Verdict::Hold(delay))
            }
            (Some((end, Tampering::CutReply)), _) => (Stage::Ended, Verdict::Cut(end / 2)),
            _ => (Stage::Ended, Verdict::Reset),
        };
        connection.stage = stage;
        verdict
    }

    fn draw_delay(&mut self) -> Duration {
        Duration::from_millis(self.rng.pick(&USUAL_DELAYS_MS).copied().unwrap_or_default())
    }
}

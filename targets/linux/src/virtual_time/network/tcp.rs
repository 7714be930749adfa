//! One end of a TCP connection, with the timers of Linux (tcp(7)). It does no I/O and reads no clock.
//!
//! The owner passes in segments ([`Connection::receive`]) and the time ([`Connection::expire`]), calls
//! [`Connection::transmit`], and takes the segments to send from the `outbox`. The protocol is a simplified
//! TCP with cumulative acknowledgements, a receive window, retransmission with exponential backoff,
//! zero-window probes and keepalives. A fixed limit, [`FLIGHT`], replaces congestion control.
//!
//! Sequence numbers are called *offsets*. They start at 0 and never wrap, and the FIN takes one offset. Times
//! are in nanoseconds.

use crate::virtual_time::NEVER;
use std::collections::{BTreeMap, VecDeque};

pub const SECOND: u64 = 1_000_000_000;
/// The largest segment, as with segmentation offload.
pub const SEGMENT: u64 = 64 << 10;
/// How many bytes may be on their way.
const FLIGHT: u64 = 256 << 10;
/// How many bytes an end keeps for sending, and how many for reading, unless its program chooses.
pub const BUFFER: usize = 1 << 20;
/// The limits of the time before a segment is sent again: `TCP_RTO_MIN` and `TCP_RTO_MAX`.
const SHORTEST_RETRY: u64 = SECOND / 5;
const LONGEST_RETRY: u64 = 120 * SECOND;
/// How long the handshake and data are repeated with the defaults of `tcp_syn_retries` and `tcp_retries2`.
const HANDSHAKE_PATIENCE: u64 = 127 * SECOND;
const DATA_PATIENCE: u64 = 924 * SECOND;
/// How long a closed socket waits for the end of the other direction: `tcp_fin_timeout`.
const ORPHAN_PATIENCE: u64 = 60 * SECOND;

/// What one end sends to the other. Offsets count the bytes of one direction, and its end counts as one more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Segment {
    Syn,
    SynAck,
    Data {
        offset: u64,
        bytes: Vec<u8>,
        is_last: bool,
        sent_at: u64,
        /// The offset of the last byte that was sent with `MSG_OOB`.
        urgent: Option<u64>,
    },
    /// Everything before `next` has arrived, and there is room up to `limit`. `echo` is `sent_at` of the data
    /// that it answers.
    Ack {
        next: u64,
        limit: u64,
        has_gap: bool,
        echo: Option<u64>,
    },
    /// Requests an acknowledgement.
    Probe,
    Reset,
}

/// The options of a socket that concern its connection.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    pub keepalive: Option<Keepalive>,
    /// `TCP_USER_TIMEOUT`.
    pub user_timeout: Option<u64>,
    pub send_buffer: usize,
    pub receive_buffer: usize,
    /// How many bytes make it readable: `SO_RCVLOWAT`.
    pub low_water: usize,
}

#[derive(Debug, Clone, Copy)]
pub struct Keepalive {
    pub idle: u64,
    pub interval: u64,
    pub count: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// `SYN-SENT`.
    Calling,
    /// `SYN-RECEIVED`.
    Answering,
    /// `ESTABLISHED`, and all states of closing.
    Open,
}

/// One end of a connection. A method that returns an error number has ended it.
#[derive(Debug)]
pub struct Connection {
    phase: Phase,
    pub settings: Settings,
    /// The segments that the network has to take.
    pub outbox: Vec<Segment>,
    /// The bytes that have arrived in order, and that the program has not got yet.
    pub unread: VecDeque<u8>,
    /// Whether the peer's FIN, and all data before it, has arrived.
    pub has_peer_ended: bool,
    /// The offsets of the last urgent bytes.
    pub urgent_received: Option<u64>,
    urgent_sent: Option<u64>,
    /// Whether the program has closed its socket, or has shut down both directions.
    pub is_orphan: bool,

    /// What the program has written, from the offset `acked` on.
    unacked: VecDeque<u8>,
    /// The first offset that the peer has not acknowledged (`SND.UNA`).
    acked: u64,
    /// The first offset that has never been sent (`SND.NXT`).
    sent: u64,
    /// The offset of the end of this direction, once it is known.
    end: Option<u64>,
    /// The offset at which the peer's receive window ends.
    peer_limit: u64,

    /// The next offset that is expected from the peer (`RCV.NXT`).
    next: u64,
    /// The segments that have arrived out of order, by their offsets: the data, and whether a FIN follows.
    early: BTreeMap<u64, (Vec<u8>, bool)>,
    /// The end of the receive window, as last sent to the peer.
    announced_limit: u64,

    /// When the retransmission timer expires; [`NEVER`] if it is not running.
    retry_at: u64,
    /// The number of retransmission timeouts since the last progress.
    retries: u32,
    /// When data was last retransmitted.
    resent_at: u64,
    /// The value of `sent` at the last timeout. All unacknowledged data before it may be lost.
    suspect: u64,
    /// The latest sample of the round-trip time.
    round_trip: u64,
    /// Since when an acknowledgement has been awaited. The time to give up counts from here.
    waiting_since: u64,
    /// When the last segment has arrived.
    heard_at: u64,
    /// The number of keepalive probes since `heard_at`.
    probes: u32,
}

impl Connection {
    /// Begins a connection, or with `is_answer` answers the beginning of one.
    pub fn new(is_answer: bool, settings: Settings, now: u64) -> Connection {
        Connection {
            phase: if is_answer { Phase::Answering } else { Phase::Calling },
            settings,
            outbox: vec![if is_answer { Segment::SynAck } else { Segment::Syn }],
            unread: VecDeque::new(),
            has_peer_ended: false,
            urgent_received: None,
            urgent_sent: None,
            is_orphan: false,
            unacked: VecDeque::new(),
            acked: 0,
            sent: 0,
            end: None,
            peer_limit: FLIGHT,
            next: 0,
            early: BTreeMap::new(),
            announced_limit: BUFFER as u64,
            retry_at: now + SECOND,
            retries: 0,
            resent_at: 0,
            suspect: 0,
            round_trip: 0,
            waiting_since: now,
            heard_at: now,
            probes: 0,
        }
    }

    pub fn is_open(&self) -> bool {
        self.phase == Phase::Open
    }

    /// Returns whether both directions have ended, and nothing is left to send.
    pub fn is_finished(&self) -> bool {
        self.has_peer_ended && self.end.is_some_and(|end| self.acked > end)
    }

    /// Returns how many more bytes it takes from the program.
    pub fn room(&self) -> usize {
        if self.is_open() && self.end.is_none() {
            self.settings.send_buffer.saturating_sub(self.unacked.len())
        } else {
            0
        }
    }

    pub fn write(&mut self, bytes: &[u8]) {
        self.unacked.extend(bytes);
    }

    /// Returns what the program has written from an offset on, as far as the peer has not acknowledged it.
    pub fn written_since(&self, offset: u64) -> Vec<u8> {
        self.unacked.iter().skip(offset.saturating_sub(self.acked) as usize).copied().collect()
    }

    pub fn unacknowledged(&self) -> usize {
        self.unacked.len()
    }

    /// Makes the last byte that was written urgent.
    pub fn mark_urgent(&mut self) {
        self.urgent_sent = (self.acked + self.unacked.len() as u64).checked_sub(1);
    }

    /// Returns how many unread bytes precede an urgent one.
    pub fn before_urgent(&self) -> Option<usize> {
        let first_unread = self.next - u64::from(self.has_peer_ended) - self.unread.len() as u64;
        Some(self.urgent_received?.checked_sub(first_unread)? as usize)
    }

    /// Frees the memory that it no longer needs after its end.
    pub fn shrink(&mut self) {
        self.unacked = VecDeque::new();
        self.early = BTreeMap::new();
        self.unread.shrink_to_fit();
    }

    /// Ends this direction after all that was written.
    pub fn end(&mut self) {
        self.end.get_or_insert(self.acked + self.unacked.len() as u64);
    }

    /// Sends as much new data as the windows allow, and a window update if the program has read enough.
    pub fn transmit(&mut self, now: u64) {
        if !self.is_open() {
            return;
        }
        if self.limit() > self.announced_limit + self.settings.receive_buffer as u64 / 2 {
            self.acknowledge(None);
        }

        // After a timeout, only the timer sends until an acknowledgement arrives.
        let allowed = self.peer_limit.min(self.acked + FLIGHT);
        while self.retries == 0 && self.sent < self.total() {
            let is_end = self.end == Some(self.sent);
            if self.sent >= allowed && !is_end {
                break;
            }
            let after = self.send_from(self.sent, allowed, now);
            debug_assert!(after >= self.sent, "the offset of sent data goes back");
            self.sent = after;
        }

        if self.acked < self.total() && self.retry_at == NEVER {
            self.retry_at = now + self.retry_delay();
            self.waiting_since = now;
        }
    }

    /// Returns the offset after all that there is to send.
    fn total(&self) -> u64 {
        self.end.map_or(self.acked + self.unacked.len() as u64, |end| end + 1)
    }

    /// Sends one segment with data from `offset` to at most `limit`. Returns the offset after it.
    fn send_from(&mut self, offset: u64, limit: u64, now: u64) -> u64 {
        let written = self.acked + self.unacked.len() as u64;
        let until = written.min(limit).min(offset + SEGMENT).max(offset);
        let from = (offset - self.acked) as usize;
        let to = (until - self.acked) as usize;

        // `unacked` is a ring buffer, so the range may span both of its slices.
        let (front, back) = self.unacked.as_slices();
        let in_front = &front[from.min(front.len())..to.min(front.len())];
        let in_back = &back[from.saturating_sub(front.len())..to.saturating_sub(front.len())];
        let bytes = [in_front, in_back].concat();

        let is_last = self.end == Some(until);
        self.outbox.push(Segment::Data { offset, bytes, is_last, sent_at: now, urgent: self.urgent_sent });
        until + u64::from(is_last)
    }

    /// Retransmits the oldest unacknowledged segment.
    fn resend(&mut self, now: u64) {
        let until = self.send_from(self.acked, self.sent, now);
        self.sent = self.sent.max(until);
        self.resent_at = now;
    }

    fn retry_delay(&self) -> u64 {
        let first = if self.is_open() { SHORTEST_RETRY + 2 * self.round_trip } else { SECOND };
        (first << self.retries.min(10)).min(LONGEST_RETRY)
    }

    /// Returns the offset at which the receive window ends.
    fn limit(&self) -> u64 {
        self.next + self.settings.receive_buffer.saturating_sub(self.unread.len()) as u64
    }

    fn acknowledge(&mut self, echo: Option<u64>) {
        self.announced_limit = self.limit();
        let has_gap = !self.early.is_empty();
        self.outbox.push(Segment::Ack { next: self.next, limit: self.announced_limit, has_gap, echo });
    }

    pub fn receive(&mut self, segment: Segment, now: u64) -> Result<(), i32> {
        let acked_before = self.acked;
        let next_before = self.next;
        self.heard_at = now;
        self.probes = 0;

        // Handle resets and the handshake first. Any segment but a SYN or a reset completes the handshake.
        match (self.phase, &segment) {
            (Phase::Calling, Segment::Reset) => return Err(libc::ECONNREFUSED),
            (_, Segment::Reset) if self.has_peer_ended && self.end.is_none() => return Err(libc::EPIPE),
            (_, Segment::Reset) => return Err(libc::ECONNRESET),
            (Phase::Answering, Segment::Syn) => self.outbox.push(Segment::SynAck),
            (Phase::Open, _) | (_, Segment::Syn) => {}
            _ => {
                self.phase = Phase::Open;
                self.retry_at = NEVER;
                self.retries = 0;
            }
        }

        match segment {
            Segment::SynAck | Segment::Probe => self.acknowledge(None),
            Segment::Data { offset, bytes, is_last, sent_at, urgent } => {
                debug_assert!(sent_at <= now, "a segment arrives before it was sent");
                // Nothing can read this, and the sender must learn that.
                if self.is_orphan && offset + bytes.len() as u64 > self.next {
                    self.outbox.push(Segment::Reset);
                    return Err(libc::ECONNRESET);
                }
                self.urgent_received = self.urgent_received.max(urgent);
                self.take_data(offset, bytes, is_last);
                self.acknowledge(Some(sent_at));
            }
            Segment::Ack { next, limit, has_gap, echo } => {
                self.peer_limit = self.peer_limit.max(limit);
                self.take_acknowledgement(next, has_gap, echo, now);
            }
            Segment::Syn | Segment::Reset => {}
        }
        debug_assert!(self.acked >= acked_before, "the offset of acknowledged data goes back");
        debug_assert!(self.next >= next_before, "the offset of received data goes back");
        Ok(())
    }

    /// Returns the offset of the next byte that it expects.
    pub fn received(&self) -> u64 {
        self.next
    }

    /// Stores a segment, and moves all data that is now in order to `unread`.
    fn take_data(&mut self, offset: u64, bytes: Vec<u8>, is_last: bool) {
        if self.early.get(&offset).is_none_or(|(known, _)| known.len() <= bytes.len()) {
            self.early.insert(offset, (bytes, is_last));
        }

        while let Some(first) = self.early.first_entry().filter(|first| *first.key() <= self.next) {
            let (offset, (bytes, is_last)) = first.remove_entry();
            let Some(new) = bytes.get((self.next - offset) as usize..) else { continue };
            self.unread.extend(new);
            self.next += new.len() as u64 + u64::from(is_last);
            self.has_peer_ended |= is_last;
        }
    }

    fn take_acknowledgement(&mut self, next: u64, has_gap: bool, echo: Option<u64>, now: u64) {
        if let Some(sent_at) = echo {
            self.round_trip = now - sent_at;
        }
        self.waiting_since = now;

        let has_advanced = next > self.acked;
        if has_advanced {
            self.unacked.drain(..((next - self.acked) as usize).min(self.unacked.len()));
            self.acked = next;
        }
        let has_room_again = self.acked == self.sent && self.peer_limit > self.sent;
        if has_advanced || has_room_again {
            self.retries = 0;
            self.retry_at = NEVER;
        }

        // Retransmit at once if the acknowledgement reveals a loss. An answer to an older segment does not
        // show whether the last retransmission has arrived.
        let is_recent = echo.is_some_and(|sent_at| sent_at >= self.resent_at && now > self.resent_at);
        let is_lost = has_gap || has_advanced && self.acked < self.suspect;
        if is_recent && is_lost && self.acked < self.sent {
            self.resend(now);
        }
    }

    /// Returns when [`Connection::expire`] has something to do.
    pub fn due(&self) -> u64 {
        if self.retry_at != NEVER {
            return self.retry_at.min(self.gives_up_at());
        }
        match self.settings.keepalive {
            _ if self.is_orphan => self.heard_at + ORPHAN_PATIENCE,
            Some(Keepalive { idle, interval, .. }) => {
                self.heard_at + idle + u64::from(self.probes) * interval
            }
            None => NEVER,
        }
    }

    fn gives_up_at(&self) -> u64 {
        let usual = if self.is_open() { DATA_PATIENCE } else { HANDSHAKE_PATIENCE };
        self.waiting_since + self.settings.user_timeout.unwrap_or(usual)
    }

    /// Acts on its timer, if that is due.
    pub fn expire(&mut self, now: u64) -> Result<(), i32> {
        if now < self.due() {
            return Ok(());
        }
        if self.retry_at == NEVER {
            return self.keep_alive(now);
        }
        if now >= self.gives_up_at() {
            return Err(libc::ETIMEDOUT);
        }

        match self.phase {
            Phase::Calling => self.outbox.push(Segment::Syn),
            Phase::Answering => self.outbox.push(Segment::SynAck),
            Phase::Open if self.acked == self.sent => self.outbox.push(Segment::Probe),
            Phase::Open => {
                self.suspect = self.sent;
                self.resend(now);
            }
        }
        self.retries += 1;
        self.retry_at = now + self.retry_delay();
        Ok(())
    }

    /// Sends a keepalive probe, or gives up on a silent peer.
    fn keep_alive(&mut self, now: u64) -> Result<(), i32> {
        let is_over = match (self.settings.keepalive, self.settings.user_timeout) {
            _ if self.is_orphan => return Err(libc::ETIMEDOUT),
            (_, Some(timeout)) => self.probes > 0 && now - self.heard_at >= timeout,
            (keepalive, None) => keepalive.is_none_or(|keepalive| self.probes >= keepalive.count),
        };
        self.probes += 1;
        self.outbox.push(if is_over { Segment::Reset } else { Segment::Probe });
        if is_over { Err(libc::ETIMEDOUT) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    const USUAL: Settings = Settings {
        keepalive: None,
        user_timeout: None,
        send_buffer: BUFFER,
        receive_buffer: BUFFER,
        low_water: 1,
    };

    /// Two ends, and a wire that delays each segment by up to 5 ms, and loses and duplicates this share of
    /// them.
    struct Pair {
        ends: [Connection; 2],
        wire: BTreeMap<(u64, u64), (usize, Segment)>,
        now: u64,
        loss: f64,
        rng: Rng,
    }

    impl Pair {
        fn new(seed: u64, settings: Settings) -> Pair {
            let ends = [false, true].map(|is_answer| Connection::new(is_answer, settings, 0));
            let mut pair = Pair { ends, wire: BTreeMap::new(), now: 0, loss: 0.0, rng: Rng::new(seed) };
            while !pair.ends.iter().all(Connection::is_open) {
                pair.step().unwrap();
            }
            pair
        }

        fn step(&mut self) -> Result<(), i32> {
            for (from, end) in self.ends.iter_mut().enumerate() {
                end.transmit(self.now);
                for segment in end.outbox.drain(..).flat_map(|it| [(it.clone(), 1.0), (it, self.loss)]) {
                    if self.rng.coin(segment.1) && !self.rng.coin(self.loss) {
                        let arrival = self.now + self.rng.between(1_000, 5_000_000);
                        self.wire.insert((arrival, self.rng.bits()), (1 - from, segment.0));
                    }
                }
            }

            let timer = self.ends[0].due().min(self.ends[1].due());
            if let Some(first) = self.wire.first_entry().filter(|first| first.key().0 <= timer) {
                let ((arrival, _), (to, segment)) = first.remove_entry();
                self.now = arrival;
                return self.ends[to].receive(segment, arrival);
            }
            assert_ne!(timer, NEVER, "nothing happens any more");
            self.now = timer;
            for end in self.ends.iter_mut() {
                end.expire(timer)?;
            }
            Ok(())
        }
    }

    #[test]
    fn a_stream_arrives_whole_over_a_wire_that_loses_duplicates_and_reorders() {
        for seed in 0..tiers::scaled(20, 500) {
            let mut pair = Pair::new(seed, USUAL);
            let mut rng = Rng::new(!seed);
            pair.loss = [0.0, 0.05, 0.2][seed as usize % 3];
            let length = rng.below(3 << 20);
            let stream: Vec<u8> = (0..251).collect::<Vec<u8>>().repeat(length as usize / 251);

            let mut rest = &stream[..];
            let mut read = Vec::new();
            while !pair.ends[1].has_peer_ended {
                let piece = pair.ends[0].room().min(rest.len()).min(1 << rng.below(18));
                pair.ends[0].write(rest.split_off(..piece).unwrap());
                if rest.is_empty() {
                    pair.ends[0].end();
                }
                pair.step().unwrap();
                assert!(pair.ends[1].unread.len() <= BUFFER);
                if rng.coin(0.02) {
                    read.append(&mut Vec::from(std::mem::take(&mut pair.ends[1].unread)));
                }
            }
            read.extend(&pair.ends[1].unread);
            assert!(read == stream, "seed {seed}");
        }
    }

    #[test]
    fn a_connection_gives_up_when_linux_does() {
        let keepalive = Some(Keepalive { idle: 10 * SECOND, interval: 2 * SECOND, count: 3 });
        for (settings, data, seconds) in [
            (USUAL, &b"x"[..], 924),
            (Settings { keepalive: None, user_timeout: Some(7 * SECOND), ..USUAL }, b"x", 7),
            (Settings { keepalive, user_timeout: None, ..USUAL }, b"", 16),
            (Settings { keepalive, user_timeout: Some(11 * SECOND), ..USUAL }, b"", 12),
        ] {
            let mut pair = Pair::new(1, settings);
            pair.wire.clear();
            pair.loss = 1.0;
            pair.ends[0].write(data);

            let error = std::iter::repeat_with(|| pair.step()).find_map(Result::err);
            assert_eq!((error, pair.now / SECOND), (Some(libc::ETIMEDOUT), seconds), "{settings:?}");
        }
    }
}

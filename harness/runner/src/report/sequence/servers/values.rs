//! Follows the unique value of a write through bytes whose format is not known.
//!
//! A [`Piece`] is what a node has sent or written at once, and an [`Occurrence`] is a part of a piece that
//! equals the value in some [`Encoding`]. Values are small numbers, so most occurrences are lengths, log
//! indexes or parts of timestamps. An occurrence is recognised by its *context*: the bytes before and after
//! it.
//!
//! As in an experiment, other writes of the run serve as *controls*. Suppose that the value 17 occurs in
//! `SET k3 17` and in `term=17`. If the controls have written 15, 16 and 18, then `SET k1 15` first appears
//! while the write of 15 is in progress, but `term=15` appears at an unrelated time. Most controls agree on
//! that, so they *confirm* the first occurrence and not the second.
//!
//! If nothing is confirmed, as in a short run with too few controls, the value is only *possibly* in the
//! pieces that have it soon after the write, and whose lengths are rare while no write is under way.

use super::traffic::{Piece, Traffic};
use history::{CallKind, Time, Value};
use memchr::memmem;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// A context consists of `BEFORE` bytes before an occurrence, and then the bytes after it up to this length.
const CONTEXT_LENGTH: usize = 32;
const BEFORE: usize = 24;
/// Stands in a context for a byte beyond the ends of its piece.
const NO_BYTE: u16 = 256;
/// An occurrence counts as a best match if it has at most this many fewer equal bytes than the best one.
const BEST_MATCH_SLACK: usize = 2;
/// By how many bytes an occurrence may be less similar to those of the controls than these are to each other.
const CONFIRMATION_SLACK: usize = 3;

/// The smallest and the largest number of controls.
const FEWEST_CONTROLS: usize = 3;
const MOST_CONTROLS: usize = 8;
/// How long before and after a control its value is searched.
const AROUND_CONTROL: Duration = Duration::from_secs(3);
/// The limits of the search in each encoding: occurrences in one piece, groups of occurrences of the followed
/// value, and occurrences of the value of one control.
const MOST_IN_PIECE: usize = 300;
const MOST_GROUPS: usize = 300;
const MOST_OF_CONTROL: usize = 2_000;
/// How much the clock of the clients may differ from that of the recording.
pub const CLOCK_ERROR: Duration = Duration::from_micros(100);
/// How long after its reply a node may pass a write on.
const AFTER_REPLY: Duration = Duration::from_millis(2);
/// How long after a write a value that no controls confirm may first appear.
const UNCONFIRMED_DELAY: Duration = Duration::from_millis(500);

/// Pieces of one length are routine, like heartbeats, if there are this many. The empty entry of a new leader
/// may be as long as a write, but is rarer.
const ROUTINE: usize = 12;

/// A value, and the operation that has written it.
#[derive(Debug, Clone, Copy)]
pub struct Write {
    pub value: Value,
    pub invoked: Time,
    pub completed: Time,
    pub is_ok: bool,
    pub kind: CallKind,
}

/// The ways in which programs encode a number, those that are least likely to match by chance first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// These two also match the lower half of 64 bits.
    LittleEndian32,
    BigEndian32,
    Decimal,
    BigEndian16,
    /// The signed and unsigned integers of Go's gob.
    SignedGob,
    Gob,
    /// The unsigned and signed integers of Protocol Buffers.
    Varint,
    ZigzagVarint,
}

const ENCODINGS: [Encoding; 8] = [
    Encoding::LittleEndian32,
    Encoding::BigEndian32,
    Encoding::Decimal,
    Encoding::BigEndian16,
    Encoding::SignedGob,
    Encoding::Gob,
    Encoding::Varint,
    Encoding::ZigzagVarint,
];

/// Where a piece has the bytes of a value.
#[derive(Debug, Clone)]
pub struct Occurrence {
    /// The index in [`Traffic::pieces`].
    pub piece: usize,
    pub bytes: Range<usize>,
    pub encoding: Encoding,
    time: Time,
    context: [u16; CONTEXT_LENGTH],
}

/// The occurrences of a value, at most one in each piece, the oldest first.
pub struct Trail {
    pub occurrences: Vec<Occurrence>,
    /// Whether the controls have confirmed the occurrences. Otherwise each may be a match by chance.
    pub is_confirmed: bool,
}

/// Another write, with the occurrences of its value in one encoding.
struct Control {
    write: Write,
    occurrences: Vec<Occurrence>,
}

impl Write {
    /// Returns whether this write can have brought its value into a piece of this time directly.
    fn is_in_progress(&self, time: Time) -> bool {
        (self.invoked - CLOCK_ERROR..=self.completed + AFTER_REPLY).contains(&time)
    }

    /// Like [`Write::is_in_progress`], but allows for slow replication after the reply.
    fn may_be_under_way(&self, time: Time) -> bool {
        (self.invoked - CLOCK_ERROR..=self.completed + UNCONFIRMED_DELAY).contains(&time)
    }
}

impl Encoding {
    /// Returns the bytes of a value; `None` if it does not fit.
    fn encode(self, Value(value): Value) -> Option<Vec<u8>> {
        let zigzag = ((value << 1) ^ (value >> 63)).cast_unsigned();
        Some(match self {
            Encoding::Decimal => value.to_string().into_bytes(),
            Encoding::LittleEndian32 => i32::try_from(value).ok()?.to_le_bytes().to_vec(),
            Encoding::BigEndian32 => i32::try_from(value).ok()?.to_be_bytes().to_vec(),
            Encoding::BigEndian16 => u16::try_from(value).ok()?.to_be_bytes().to_vec(),
            Encoding::SignedGob => gob(zigzag),
            Encoding::Gob => gob(value.cast_unsigned()),
            Encoding::Varint => varint(value.cast_unsigned()),
            Encoding::ZigzagVarint => varint(zigzag),
        })
    }
}

/// Returns a number below 128 as one byte, and a larger one as its negated length and its big-endian bytes.
fn gob(number: u64) -> Vec<u8> {
    if number < 128 {
        return vec![number as u8];
    }
    let bytes = &number.to_be_bytes()[number.leading_zeros() as usize / 8..];
    [&[(bytes.len() as u8).wrapping_neg()][..], bytes].concat()
}

/// Returns a number in groups of seven bits, the lowest first.
fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 128 {
        bytes.push(number as u8 | 128);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

impl Occurrence {
    /// Returns the number of bytes in which the contexts of two occurrences are equal.
    fn similarity(&self, other: &Occurrence) -> usize {
        self.context.iter().zip(&other.context).filter(|(own, other)| own == other).count()
    }
}

/// Chooses the controls for a write among `all` writes: the successful ones that are nearest to it in time.
fn choose_controls(write: Write, all: &[Write], traffic: &Traffic) -> Vec<Write> {
    let recorded = traffic.pieces.first().map_or(Time::NEVER, |piece| piece.time)
        ..traffic.pieces.last().map_or(Time::ZERO, |piece| piece.time);
    let mut others: Vec<Write> = all.to_vec();
    others.retain(|other| other.is_ok && other.value != write.value && recorded.contains(&other.invoked));
    // A compare-and-set has its value in another context than a write.
    if others.iter().filter(|other| other.kind == write.kind).count() >= FEWEST_CONTROLS {
        others.retain(|other| other.kind == write.kind);
    }
    others.sort_by_key(|other| other.invoked.0.abs_diff(write.invoked.0));
    others.dedup_by_key(|other| other.value);
    others.truncate(MOST_CONTROLS);
    others
}

/// Finds the value of a write in what nodes have sent and written up to the time `end`. `all` are the writes
/// of the run.
pub fn follow(write: Write, all: &[Write], traffic: &Traffic, end: Time) -> Trail {
    let others = choose_controls(write, all, traffic);
    let candidates = ENCODINGS.map(|encoding| new_groups(write, encoding, traffic, end));
    let mut occurrences = Vec::new();
    for (encoding, groups) in ENCODINGS.into_iter().zip(&candidates) {
        if others.len() < FEWEST_CONTROLS || groups.is_empty() {
            continue;
        }
        let controls: Vec<Control> =
            others.iter().map(|other| Control::new(*other, encoding, traffic)).collect();
        for group in groups {
            if is_confirmed(&group[0], &controls) {
                occurrences.extend_from_slice(group);
            }
        }
    }

    let is_confirmed = !occurrences.is_empty();
    if !is_confirmed {
        occurrences = in_unusual_pieces(write, &candidates, all, traffic);
    }
    occurrences.sort_by_key(|occurrence| occurrence.piece);
    occurrences.dedup_by_key(|occurrence| occurrence.piece);
    Trail { occurrences, is_confirmed }
}

/// Returns the occurrences of a value in what nodes have sent to each other or written in a period.
fn occurrences_of(
    value: Value,
    encoding: Encoding,
    traffic: &Traffic,
    from: Time,
    to: Time,
) -> Vec<Occurrence> {
    let Some(needle) = encoding.encode(value) else { return Vec::new() };
    let finder = memmem::Finder::new(&needle);
    let mut occurrences = Vec::new();
    for (index, piece) in traffic.between(from, to).filter(|(_, piece)| !piece.is_of_clients()) {
        // A page of a database can have one byte thousands of times.
        for start in finder.find_iter(&piece.bytes).take(MOST_IN_PIECE) {
            let bytes = start..start + needle.len();
            let context = context_of(&piece.bytes, &bytes);
            // The digits `17` in `170` are not the value 17.
            let neighbours = &context[BEFORE - 1..=BEFORE];
            let is_in_number =
                neighbours.iter().any(|byte| u8::try_from(*byte).is_ok_and(|byte| byte.is_ascii_digit()));
            if encoding != Encoding::Decimal || !is_in_number {
                occurrences.push(Occurrence { piece: index, bytes, encoding, time: piece.time, context });
            }
        }
    }
    occurrences
}

fn context_of(bytes: &[u8], range: &Range<usize>) -> [u16; CONTEXT_LENGTH] {
    std::array::from_fn(|index| {
        let offset = if index < BEFORE { range.start + index } else { range.end + index };
        offset
            .checked_sub(BEFORE)
            .and_then(|offset| bytes.get(offset))
            .map_or(NO_BYTE, |byte| u16::from(*byte))
    })
}

/// Returns the occurrences of a value in groups with the same preceding bytes, such as the copies of a log
/// entry. Each group has its oldest occurrence first. A group that began before the write cannot stem from
/// it, and is left out.
fn new_groups(write: Write, encoding: Encoding, traffic: &Traffic, end: Time) -> Vec<Vec<Occurrence>> {
    let mut by_preceding = BTreeMap::<Vec<u16>, Vec<Occurrence>>::new();
    for occurrence in occurrences_of(write.value, encoding, traffic, Time::ZERO, end) {
        by_preceding.entry(occurrence.context[..BEFORE].to_vec()).or_default().push(occurrence);
    }
    let mut groups: Vec<_> = by_preceding.into_values().collect();
    groups.retain(|group| group[0].time >= write.invoked - CLOCK_ERROR);
    groups.sort_by_key(|group| group[0].piece);
    groups.truncate(MOST_GROUPS);
    groups
}

impl Control {
    fn new(write: Write, encoding: Encoding, traffic: &Traffic) -> Control {
        let from = write.invoked - AROUND_CONTROL;
        let mut occurrences =
            occurrences_of(write.value, encoding, traffic, from, write.completed + AROUND_CONTROL);
        let mut seen = BTreeSet::new();
        occurrences.retain(|occurrence| seen.insert(occurrence.context));
        occurrences.sort_by_key(|occurrence| occurrence.time.0.abs_diff(write.invoked.0));
        occurrences.truncate(MOST_OF_CONTROL);
        Control { write, occurrences }
    }

    /// Returns the occurrence of this control's value whose context best matches that of `candidate`. Returns
    /// `None` if the match is poor, or if the value first appeared in such a context while this control was
    /// not in progress: that context then holds a counter or the like.
    fn counterpart(&self, candidate: &Occurrence) -> Option<&Occurrence> {
        let best = self.occurrences.iter().max_by_key(|own| own.similarity(candidate))?;
        let similarity = best.similarity(candidate);
        let best_matches =
            self.occurrences.iter().filter(|own| own.similarity(candidate) + BEST_MATCH_SLACK >= similarity);
        let first_seen = best_matches.map(|own| own.time).min()?;
        let is_good_match = 2 * similarity > CONTEXT_LENGTH;
        (is_good_match && self.write.is_in_progress(first_seen)).then_some(best)
    }
}

/// Returns whether most controls have their values in contexts like that of this occurrence.
fn is_confirmed(occurrence: &Occurrence, controls: &[Control]) -> bool {
    let counterparts: Vec<&Occurrence> =
        controls.iter().filter_map(|control| control.counterpart(occurrence)).collect();
    if counterparts.len() < FEWEST_CONTROLS || 2 * counterparts.len() <= controls.len() {
        return false;
    }
    // Binary records are mostly zeros, so all contexts in them are somewhat alike. The occurrence must match
    // the counterparts almost as well as these match each other.
    let to_occurrence = counterparts.iter().map(|counterpart| counterpart.similarity(occurrence));
    let to_each_other = counterparts.windows(2).map(|pair| pair[0].similarity(pair[1]));
    median(to_occurrence.collect()) + CONFIRMATION_SLACK >= median(to_each_other.collect())
}

fn median(mut numbers: Vec<usize>) -> usize {
    numbers.sort_unstable();
    numbers.get(numbers.len() / 2).copied().unwrap_or(0)
}

/// Returns the candidates that appear soon after a write, in pieces of a length that heartbeats and the like
/// do not have. For messages and for files, only the first encoding that has such occurrences counts.
/// `candidates` has the result of [`new_groups`] for each of the [`ENCODINGS`].
fn in_unusual_pieces(
    write: Write,
    candidates: &[Vec<Vec<Occurrence>>],
    all: &[Write],
    traffic: &Traffic,
) -> Vec<Occurrence> {
    // Count the pieces of each shape that nodes have sent or written earlier without any write as a cause.
    let earlier = traffic.between(Time::ZERO, write.invoked - CLOCK_ERROR).map(|(_, piece)| piece);
    let mut counts = BTreeMap::<_, usize>::new();
    for piece in earlier.filter(|piece| !all.iter().any(|other| other.may_be_under_way(piece.time))) {
        *counts.entry(shape(piece)).or_default() += 1;
    }

    let mut occurrences = Vec::new();
    for is_file in [false, true] {
        for groups in candidates {
            let soon = groups.iter().filter(|group| group[0].time <= write.completed + UNCONFIRMED_DELAY);
            let unusual = soon.flatten().filter(|occurrence| {
                let piece = &traffic.pieces[occurrence.piece];
                piece.file().is_some() == is_file
                    && counts.get(&shape(piece)).is_none_or(|count| *count < ROUTINE)
            });
            let before = occurrences.len();
            occurrences.extend(unusual.cloned());
            if occurrences.len() > before {
                break;
            }
        }
    }
    occurrences
}

/// Returns the *shape* of a piece: whether it was written to a file, and its length.
fn shape(piece: &Piece) -> (bool, usize) {
    (piece.file().is_some(), piece.bytes.len())
}

#[cfg(test)]
mod tests {
    use super::super::traffic::{Medium, Message};
    use super::*;
    use history::Rng;

    const MILLISECOND: u64 = 1_000_000;
    const ENTRY: u8 = b'E';

    /// Returns the writes of some values, one each 40 ms, and the traffic of a leader. Its heartbeats have
    /// random bytes, and a counter that takes each value of a write at another time.
    fn run(values: Range<i64>, encoding: Encoding, seed: u64) -> (Vec<Write>, Traffic) {
        let mut rng = Rng::new(seed);
        let lag = if seed.is_multiple_of(2) { 7 } else { -7 };
        let mut writes = Vec::new();
        let mut pieces = Vec::new();
        for (step, number) in (values.start - 20..values.end + 10).enumerate() {
            let time = Time((step as u64 + 1) * 40 * MILLISECOND);
            let counter = encoding.encode(Value((number + lag).max(0))).unwrap();
            let noise = rng.bits().to_le_bytes();
            let mut sent = vec![[&b"H\0\0\0\0\0\0\0"[..], &counter[..], b"\0\0\0\0", &noise].concat()];
            if values.contains(&number) {
                let value = Value(number);
                writes.push(Write {
                    value,
                    invoked: time,
                    completed: time + AFTER_REPLY,
                    is_ok: true,
                    kind: CallKind::Write,
                });
                let key = [b'k', rng.below(5) as u8, 0, 0];
                let encoded = encoding.encode(value).unwrap();
                sent.push([&[ENTRY; 8][..], &[0; 8], &key, &encoded, &[0; 4], &noise[..2]].concat());
            }
            for bytes in sent {
                let message = Message { to: "n2".into(), flow: None, arrives: Some(time), request: None };
                pieces.push(Piece { time, node: "n1".into(), bytes, medium: Medium::Message(message) });
            }
        }
        (writes, Traffic { pieces, full_at: None })
    }

    #[test]
    fn numbers_are_encoded_as_go_and_protocol_buffers_document() {
        assert_eq!(Encoding::Gob.encode(Value(256)).unwrap(), [0xfe, 0x01, 0x00]);
        assert_eq!(Encoding::SignedGob.encode(Value(-129)).unwrap(), [0xfe, 0x01, 0x01]);
        assert_eq!(Encoding::Varint.encode(Value(150)).unwrap(), [0x96, 0x01]);
        assert_eq!(Encoding::ZigzagVarint.encode(Value(-2)).unwrap(), [3]);
    }

    #[test]
    fn a_value_is_confirmed_in_its_entry_and_in_no_counter_or_random_bytes() {
        for (seed, encoding) in (0..tiers::scaled(8, 64)).zip(ENCODINGS.into_iter().cycle()) {
            let (writes, traffic) = run(20..60, encoding, seed);
            for write in &writes {
                let trail = follow(*write, &writes, &traffic, Time::NEVER);
                let found: Vec<_> =
                    trail.occurrences.iter().map(|occurrence| &traffic.pieces[occurrence.piece]).collect();
                let is_right =
                    matches!(found[..], [piece] if piece.bytes[0] == ENTRY && piece.time == write.invoked);
                assert!(
                    trail.is_confirmed && is_right,
                    "{encoding:?}, seed {seed}: {write:?} {:?}",
                    trail.occurrences
                );
            }
        }
    }

    #[test]
    fn a_value_that_was_never_sent_or_lacks_controls_is_not_confirmed() {
        let (writes, mut traffic) = run(20..60, Encoding::Varint, 1);
        traffic.pieces.retain(|piece| piece.time != writes[9].invoked);
        assert!(!follow(writes[9], &writes, &traffic, Time::NEVER).is_confirmed);

        let (writes, traffic) = run(20..22, Encoding::LittleEndian32, 1);
        let trail = follow(writes[0], &writes, &traffic, Time::NEVER);
        assert!(!trail.is_confirmed && trail.occurrences.len() == 1, "{:?}", trail.occurrences);
    }
}

//! Follows the unique value of a write through bytes whose format is not known.
//!
//! Values are small numbers, so their bytes also occur as lengths, log indexes and parts of timestamps. The
//! other writes of the run, the *controls*, tell these apart. A place in a message or a record holds written
//! values if the values of most controls first appear in such a place while their control is in
//! progress. A place is known by its *surroundings*: the bytes before and after it.
//!
//! A short run has too few controls. A value is then only *possibly* in the pieces that have its bytes and
//! are unlike what nodes often send or write while no write was in progress.

use super::traffic::{Piece, Traffic};
use history::{CallKind, Time, Value};
use memchr::memmem;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// The number of bytes before a place that belong to its surroundings, and the number of all these bytes.
const BEFORE: usize = 24;
const SURROUNDINGS: usize = 32;
/// Stands for a byte beyond the ends of a piece.
const NO_BYTE: u16 = 256;
/// Surroundings count as equally similar if their numbers of matching bytes differ by at most this.
const SLACK: usize = 2;
/// In how many more bytes a place may differ from the places of the controls than these differ from each
/// other.
const TOLERANCE: usize = 3;

/// The smallest and the largest number of controls.
const FEWEST_CONTROLS: usize = 3;
const MOST_CONTROLS: usize = 8;
/// How long before and after a control its value is searched.
const AROUND_CONTROL: Duration = Duration::from_secs(3);
/// How many places of each encoding are examined: those of the followed value, and those of each control.
const MOST_PLACES: usize = 300;
const MOST_PLACES_OF_CONTROL: usize = 2_000;
/// How much the clock of the clients may differ from that of the recording.
pub const CLOCK_ERROR: Duration = Duration::from_micros(100);
/// How long after its reply a node may pass a write on.
const AFTER_REPLY: Duration = Duration::from_millis(2);
/// How long after a write a value that no controls confirm may first appear.
const UNCONFIRMED_DELAY: Duration = Duration::from_millis(500);

/// From how many pieces of one length on such pieces are routine. The empty entry of a new leader may be as
/// long as a write, but is rarer.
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
pub struct Place {
    pub piece: usize,
    pub bytes: Range<usize>,
    pub encoding: Encoding,
    time: Time,
    surroundings: [u16; SURROUNDINGS],
}

/// The places of a value, at most one in each piece, the oldest first.
pub struct Trail {
    pub places: Vec<Place>,
    /// Whether the controls have confirmed the places. Otherwise each may be a match by chance.
    pub is_confirmed: bool,
}

/// Another write, with the places of its value in one encoding.
struct Control {
    write: Write,
    places: Vec<Place>,
}

impl Write {
    fn is_in_progress(&self, time: Time) -> bool {
        (self.invoked - CLOCK_ERROR..=self.completed + AFTER_REPLY).contains(&time)
    }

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

impl Place {
    /// Returns the number of bytes in which the surroundings of two places are equal.
    fn similarity(&self, other: &Place) -> usize {
        self.surroundings.iter().zip(&other.surroundings).filter(|(own, other)| own == other).count()
    }
}

/// Finds the value of a write in what nodes have sent and written up to the time `end`. `all` are the writes
/// of the run.
pub fn follow(write: Write, all: &[Write], traffic: &Traffic, end: Time) -> Trail {
    let recorded = traffic.pieces.first().map_or(Time::NEVER, |piece| piece.time)
        ..traffic.pieces.last().map_or(Time::ZERO, |piece| piece.time);
    let mut others: Vec<Write> = all.to_vec();
    others.retain(|other| other.is_ok && other.value != write.value && recorded.contains(&other.invoked));
    // A compare-and-set has its value at another place than a write.
    if others.iter().filter(|other| other.kind == write.kind).count() >= FEWEST_CONTROLS {
        others.retain(|other| other.kind == write.kind);
    }
    others.sort_by_key(|other| other.invoked.0.abs_diff(write.invoked.0));
    others.dedup_by_key(|other| other.value);
    others.truncate(MOST_CONTROLS);

    let candidates = ENCODINGS.map(|encoding| new_places(write, encoding, traffic, end));
    let mut places = Vec::new();
    for (encoding, groups) in ENCODINGS.into_iter().zip(&candidates) {
        if others.len() < FEWEST_CONTROLS || groups.is_empty() {
            continue;
        }
        let controls: Vec<Control> =
            others.iter().map(|other| Control::new(*other, encoding, traffic)).collect();
        places.extend(groups.iter().filter(|group| is_confirmed(&group[0], &controls)).flatten().cloned());
    }

    let is_confirmed = !places.is_empty();
    if !is_confirmed {
        places = in_unusual_pieces(write, &candidates, all, traffic);
    }
    places.sort_by_key(|place| place.piece);
    places.dedup_by_key(|place| place.piece);
    Trail { places, is_confirmed }
}

/// Returns all places in a period at which nodes have sent or written the bytes of a value.
fn places_of(value: Value, encoding: Encoding, traffic: &Traffic, from: Time, to: Time) -> Vec<Place> {
    let Some(needle) = encoding.encode(value) else { return Vec::new() };
    let finder = memmem::Finder::new(&needle);
    let mut places = Vec::new();
    for (index, piece) in traffic.between(from, to).filter(|(_, piece)| !piece.is_of_clients()) {
        // A page of a database can have one byte thousands of times.
        for start in finder.find_iter(&piece.bytes).take(MOST_PLACES) {
            let bytes = start..start + needle.len();
            let surroundings = surroundings(&piece.bytes, &bytes);
            let neighbours = &surroundings[BEFORE - 1..=BEFORE];
            let is_in_number =
                neighbours.iter().any(|byte| u8::try_from(*byte).is_ok_and(|byte| byte.is_ascii_digit()));
            if encoding != Encoding::Decimal || !is_in_number {
                places.push(Place { piece: index, bytes, encoding, time: piece.time, surroundings });
            }
        }
    }
    places
}

fn surroundings(bytes: &[u8], place: &Range<usize>) -> [u16; SURROUNDINGS] {
    std::array::from_fn(|index| {
        let offset = if index < BEFORE { place.start + index } else { place.end + index };
        offset
            .checked_sub(BEFORE)
            .and_then(|offset| bytes.get(offset))
            .map_or(NO_BYTE, |byte| u16::from(*byte))
    })
}

/// Returns the places of a value in groups with the same preceding bytes, such as the copies of a log entry.
/// The groups that began before the write are left out.
fn new_places(write: Write, encoding: Encoding, traffic: &Traffic, end: Time) -> Vec<Vec<Place>> {
    let mut by_preceding = BTreeMap::<Vec<u16>, Vec<Place>>::new();
    for place in places_of(write.value, encoding, traffic, Time::ZERO, end) {
        by_preceding.entry(place.surroundings[..BEFORE].to_vec()).or_default().push(place);
    }
    let mut groups: Vec<_> = by_preceding.into_values().collect();
    groups.retain(|group| group[0].time >= write.invoked - CLOCK_ERROR);
    groups.sort_by_key(|group| group[0].piece);
    groups.truncate(MOST_PLACES);
    groups
}

impl Control {
    fn new(write: Write, encoding: Encoding, traffic: &Traffic) -> Control {
        let from = write.invoked - AROUND_CONTROL;
        let mut places = places_of(write.value, encoding, traffic, from, write.completed + AROUND_CONTROL);
        let mut seen = BTreeSet::new();
        places.retain(|place| seen.insert(place.surroundings));
        places.sort_by_key(|place| place.time.0.abs_diff(write.invoked.0));
        places.truncate(MOST_PLACES_OF_CONTROL);
        Control { write, places }
    }

    /// Returns the place of this control that is most like another, if the control was in progress when its
    /// value first appeared in such a place.
    fn counterpart(&self, other: &Place) -> Option<&Place> {
        let best = self.places.iter().max_by_key(|place| place.similarity(other))?;
        let similarity = best.similarity(other);
        let alike = self.places.iter().filter(|place| place.similarity(other) + SLACK >= similarity);
        let first = alike.map(|place| place.time).min()?;
        if 2 * similarity > SURROUNDINGS && self.write.is_in_progress(first) { Some(best) } else { None }
    }
}

/// Returns whether most controls have their values in places like this one.
fn is_confirmed(place: &Place, controls: &[Control]) -> bool {
    let counterparts: Vec<&Place> =
        controls.iter().filter_map(|control| control.counterpart(place)).collect();
    if counterparts.len() < FEWEST_CONTROLS || 2 * counterparts.len() <= controls.len() {
        return false;
    }
    // Binary records are mostly zeros, so any place in one is somewhat like the place of the values.
    let to_place = counterparts.iter().map(|counterpart| counterpart.similarity(place));
    let to_each_other = counterparts.windows(2).map(|pair| pair[0].similarity(pair[1]));
    median(to_place.collect()) + TOLERANCE >= median(to_each_other.collect())
}

fn median(mut numbers: Vec<usize>) -> usize {
    numbers.sort_unstable();
    numbers.get(numbers.len() / 2).copied().unwrap_or(0)
}

/// Returns the candidates that appear soon after a write, in pieces of a length that heartbeats and the like
/// do not have. For messages and for files, only the first encoding that has such places counts.
fn in_unusual_pieces(
    write: Write,
    candidates: &[Vec<Vec<Place>>],
    all: &[Write],
    traffic: &Traffic,
) -> Vec<Place> {
    let earlier = traffic.between(Time::ZERO, write.invoked - CLOCK_ERROR).map(|(_, piece)| piece);
    let mut counts = BTreeMap::<_, usize>::new();
    for piece in earlier.filter(|piece| !all.iter().any(|other| other.may_be_under_way(piece.time))) {
        *counts.entry(shape(piece)).or_default() += 1;
    }

    let mut places = Vec::new();
    for is_file in [false, true] {
        for groups in candidates {
            let soon = groups.iter().filter(|group| group[0].time <= write.completed + UNCONFIRMED_DELAY);
            let unusual = soon.flatten().filter(|place| {
                let piece = &traffic.pieces[place.piece];
                piece.file().is_some() == is_file
                    && counts.get(&shape(piece)).is_none_or(|count| *count < ROUTINE)
            });
            let before = places.len();
            places.extend(unusual.cloned());
            if places.len() > before {
                break;
            }
        }
    }
    places
}

/// Returns whether a piece was written to a file, and its length.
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
                let found: Vec<_> = trail.places.iter().map(|place| &traffic.pieces[place.piece]).collect();
                let is_right =
                    matches!(found[..], [piece] if piece.bytes[0] == ENTRY && piece.time == write.invoked);
                assert!(
                    trail.is_confirmed && is_right,
                    "{encoding:?}, seed {seed}: {write:?} {:?}",
                    trail.places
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
        assert!(!trail.is_confirmed && trail.places.len() == 1, "{:?}", trail.places);
    }
}

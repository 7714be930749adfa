//! Puts the bytes of one direction of a TCP connection in order.

use std::borrow::Cow;

/// How many segments that have overtaken a missing one are kept.
const MAX_EARLY: usize = 1_024;

/// One direction of a connection, from the first segment that was seen.
#[derive(Debug, Default, Clone)]
pub(super) struct Stream {
    /// The sequence number of the next byte.
    next: Option<u32>,
    /// The segments that have overtaken a missing one, each after its sequence number.
    early: Vec<(u32, Vec<u8>)>,
}

/// Returns how far `position` lies after `origin`. Sequence numbers wrap around.
pub(super) fn distance(origin: u32, position: u32) -> i64 {
    i64::from(position.wrapping_sub(origin).cast_signed())
}

impl Stream {
    /// Returns the sequence number of the next byte, once a segment was seen.
    pub fn next(&self) -> Option<u32> {
        self.next
    }

    /// Returns whether bytes are missing before some that were seen.
    pub fn has_gap(&self) -> bool {
        !self.early.is_empty()
    }

    /// Takes a segment. Returns the bytes that follow those of earlier calls, and the sequence number of the
    /// first.
    pub fn take<'d>(&mut self, position: u32, data: &'d [u8]) -> (u32, Cow<'d, [u8]>) {
        let start = *self.next.get_or_insert(position);
        // `known` is the number of bytes that were returned before. It is negative if the segment is early.
        let Ok(known) = usize::try_from(distance(position, start)) else {
            if !data.is_empty() && self.early.len() < MAX_EARLY {
                self.early.push((position, data.to_vec()));
            }
            return (start, Cow::Borrowed(&[]));
        };

        // Take the new bytes, and append the early segments that now follow without a gap.
        let mut new = Cow::Borrowed(data.get(known..).unwrap_or_default());
        let mut end = start.wrapping_add(new.len() as u32);
        while let Some(index) = self.early.iter().position(|(at, _)| distance(*at, end) >= 0) {
            let (at, bytes) = self.early.swap_remove(index);
            let known = distance(at, end) as usize;
            new.to_mut().extend_from_slice(bytes.get(known..).unwrap_or_default());
            end = start.wrapping_add(new.len() as u32);
        }
        self.next = Some(end);
        (start, new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    #[test]
    fn each_byte_comes_once_although_segments_overlap_repeat_and_overtake() {
        let whole = Vec::from_iter(0..=255_u8);
        for seed in 0..200 {
            let mut rng = Rng::new(seed);
            let mut stream = Stream::default();
            let mut read = Vec::new();
            let origin = u32::MAX - 100;
            stream.take(origin, &[]);

            while read.len() < whole.len() {
                let from = rng.below(256) as usize * usize::from(rng.coin(0.9));
                let piece = &whole[from..(from + rng.below(60) as usize).min(256)];
                let (start, new) = stream.take(origin.wrapping_add(from as u32), piece);
                assert_eq!(distance(origin, start), read.len() as i64);
                read.extend_from_slice(&new);
            }
            assert!(read == whole && !stream.has_gap(), "seed {seed}");
        }
    }
}

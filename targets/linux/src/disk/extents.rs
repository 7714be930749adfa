//! The unsynced data of a file, kept in memory.
//!
//! The data is a sorted map of byte ranges (*pieces*). A write replaces what it overlaps, and is merged with
//! the pieces that it touches: `ab` at offset 0 and `cd` at offset 2 become one piece `abcd`. A read takes
//! the synced content of the file, and copies the pieces over it.

use std::collections::BTreeMap;

/// Pieces of a file that were written and exist only in memory, because they were not synced. They never
/// overlap or touch: consecutive writes are joined to one piece.
#[derive(Debug, Default, Clone)]
pub struct Extents {
    /// The bytes of each piece, by its offset in the file.
    pieces: BTreeMap<u64, Vec<u8>>,
}

impl Extents {
    /// Adds a write of `data` at `offset` in the file. It replaces earlier data there.
    pub fn put(&mut self, offset: u64, data: &[u8]) {
        let end = offset + data.len() as u64;
        if data.is_empty() {
            return;
        }
        if let Some((start, piece)) = self.pieces.range_mut(..=offset).next_back() {
            let at = (offset - start) as usize;
            let start = *start;
            // The two common cases, without copying the piece: appending to it, and overwriting its inside.
            if at == piece.len() {
                self.clear(offset, end);
                let following = self.take_from(end);
                let piece = self.pieces.get_mut(&start).expect("it was just found");
                piece.extend_from_slice(data);
                piece.extend(following);
                return;
            }
            if let Some(inside) = piece.get_mut(at..at + data.len()) {
                inside.copy_from_slice(data);
                return;
            }
        }
        self.clear(offset, end);
        self.pieces.insert(offset, data.to_vec());
        self.join(end);
        self.join(offset);
    }

    /// Discards all data from the offset `size` on, because the file was truncated to that length.
    pub fn cut(&mut self, size: u64) {
        self.clear(size, u64::MAX);
    }

    /// Puts the written pieces over `buffer`, which contains the synced data of the file from `offset` on.
    pub fn overlay(&self, offset: u64, buffer: &mut [u8]) {
        let end = offset + buffer.len() as u64;
        for (start, piece) in self.pieces.range(..end).rev() {
            let stop = start + piece.len() as u64;
            if stop <= offset {
                break;
            }
            let from = offset.max(*start);
            let to = end.min(stop);
            let source = &piece[(from - start) as usize..(to - start) as usize];
            buffer[(from - offset) as usize..(to - offset) as usize].copy_from_slice(source);
        }
    }

    /// Returns the pieces with their offsets in the file, in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &[u8])> {
        self.pieces.iter().map(|(start, piece)| (*start, piece.as_slice()))
    }

    /// Returns how many bytes the pieces have together.
    pub fn bytes(&self) -> u64 {
        self.pieces.values().map(|piece| piece.len() as u64).sum()
    }

    /// Removes the data in `from..to`.
    pub fn clear(&mut self, from: u64, to: u64) {
        let touched: Vec<u64> = {
            let before = self.pieces.range(..from).next_back();
            let before = before.filter(|(start, piece)| *start + piece.len() as u64 > from);
            before.into_iter().chain(self.pieces.range(from..to)).map(|(start, _)| *start).collect()
        };
        // Remove each overlapping piece, and put back its parts after and before the range.
        for start in touched {
            let mut piece = self.pieces.remove(&start).expect("it was just found");
            let end = start + piece.len() as u64;
            if end > to {
                self.pieces.insert(to, piece[(to - start) as usize..].to_vec());
            }
            if start < from {
                piece.truncate((from - start) as usize);
                self.pieces.insert(start, piece);
            }
        }
    }

    /// Removes and returns the piece that begins at `offset`; empty if there is none.
    fn take_from(&mut self, offset: u64) -> Vec<u8> {
        self.pieces.remove(&offset).unwrap_or_default()
    }

    /// Joins the piece that begins at `offset` with one that ends there.
    fn join(&mut self, offset: u64) {
        let Some((start, piece)) = self.pieces.range(..offset).next_back() else { return };
        let start = *start;
        if start + piece.len() as u64 == offset {
            let rest = self.take_from(offset);
            self.pieces.get_mut(&start).expect("it was just found").extend(rest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    #[test]
    fn extents_behave_like_a_plain_array() {
        for seed in 0..300 {
            let mut rng = Rng::new(seed);
            let mut extents = Extents::default();
            let mut plain = [None; 64];
            for _ in 0..40 {
                let offset = rng.below(56) as usize;
                if rng.below(8) == 0 {
                    extents.cut(offset as u64);
                    plain[offset..].fill(None);
                } else {
                    let data: Vec<u8> = (0..rng.below(8)).map(|_| rng.bits() as u8).collect();
                    extents.put(offset as u64, &data);
                    for (at, byte) in data.iter().enumerate() {
                        plain[offset + at] = Some(*byte);
                    }
                }
                let mut seen = vec![0; 64];
                extents.overlay(0, &mut seen);
                let expected: Vec<u8> = plain.iter().map(|byte| byte.unwrap_or(0)).collect();
                assert_eq!(seen, expected, "seed {seed}");
                assert_eq!(extents.bytes(), plain.iter().flatten().count() as u64, "seed {seed}");
                let ends: Vec<(u64, u64)> =
                    extents.iter().map(|(start, piece)| (start, start + piece.len() as u64)).collect();
                assert!(ends.windows(2).all(|pair| pair[0].1 < pair[1].0), "seed {seed}: {ends:?}");
            }
        }
    }

    #[test]
    fn a_part_is_overlaid_where_it_belongs() {
        let mut extents = Extents::default();
        extents.put(10, b"hello");
        let mut seen = *b"........";
        extents.overlay(12, &mut seen);
        assert_eq!(&seen, b"llo.....");
    }
}

//! The unsynced changes of one file, which a power cut would destroy.
//!
//! The *synced file* is the file in the backing directory, which holds the durable state. `Unsynced` keeps
//! the later writes and the new length in memory, and lays them over the synced file for reads. A sync writes
//! them back. A power cut drops them, or writes a random part of them (a torn write): `tear_in_order` follows
//! the guarantees of ext4, and `tear` only those of POSIX.
//!
//! A file has four lengths here. As an example, the synced file has 1,000 bytes, and a program appends 9,000:
//!
//! | Field | Meaning | Example |
//! |---|---|---|
//! | `size` | the length that programs see | 10,000 |
//! | `valid_length` | how much of the synced file still belongs to the file | 1,000 |
//! | `journal_length` | the length that the next commit of the journal of ext4 stores, at least | 1,000 |
//! | `length_in_last_page` | how far appends reach in the last page of the synced file | 4,096 |
//!
//! ext4 allocates blocks for appended data only when it writes the data back, and a commit stores no length
//! beyond the blocks. The last page has a block already. So a power cut after the next commit leaves 4,096
//! bytes: the old 1,000, and zeros.

use super::extents::Extents;
use super::kernel;
use history::Rng;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::SystemTime;

/// The smallest unit that a disk writes atomically.
const SECTOR: u64 = 512;
/// The unit in which the kernel writes back.
const PAGE: u64 = 4096;

/// The changes of a file since it was last synced. They exist only in memory, and a power cut destroys them.
#[derive(Debug)]
pub struct Unsynced {
    /// The length of the file with these changes, in bytes.
    pub size: u64,
    /// The time of the last of these changes.
    pub changed: SystemTime,
    /// The length of the synced file, or the shortest length to which the file was truncated since. Beyond
    /// it, the file has zeros wherever it was not written. It is at most `journal_length`.
    valid_length: u64,
    /// Whether the synced file still has data after `valid_length`.
    is_truncated: bool,
    /// Truncations and fallocate(2) change this at once, but appends only when they are written back. It is
    /// at most `size`.
    journal_length: u64,
    /// 0 if nothing was appended to the page in which `valid_length` lies.
    length_in_last_page: u64,
    written: Extents,
}

impl Unsynced {
    /// Returns an empty set of changes to a synced file that has this length in bytes.
    pub fn new(length: u64) -> Unsynced {
        Unsynced {
            size: length,
            changed: SystemTime::now(),
            valid_length: length,
            is_truncated: false,
            journal_length: length,
            length_in_last_page: 0,
            written: Extents::default(),
        }
    }

    /// Adds a write of `data` at `offset` to the changes.
    pub fn write(&mut self, offset: u64, data: &[u8]) {
        if data.is_empty() {
            return;
        }
        self.written.put(offset, data);
        let end = offset + data.len() as u64;
        let end_in_last_page = end.min(self.valid_length.next_multiple_of(PAGE));
        if end_in_last_page > self.size.max(offset) {
            self.length_in_last_page = end_in_last_page;
        }
        self.size = self.size.max(end);
    }

    /// Adds to the changes that the file has blocks, and therefore a length, up to `end`.
    pub fn allocate(&mut self, end: u64) {
        self.size = self.size.max(end);
        self.journal_length = self.journal_length.max(end);
    }

    /// Adds a new length of the file to the changes: the file is truncated, or extended with zeros.
    pub fn resize(&mut self, size: u64) {
        // The last page stays dirty, and gets a block, even if all that was written to it is cut off.
        // So its last remaining byte is recorded as written, with the value that it has.
        let rest_of_page = size..size.next_multiple_of(PAGE);
        if size > self.valid_length && self.written.iter().any(|(offset, _)| rest_of_page.contains(&offset)) {
            let mut last = [0];
            self.written.overlay(size - 1, &mut last);
            self.written.put(size - 1, &last);
        }

        self.written.cut(size);
        self.is_truncated |= size < self.valid_length;
        self.valid_length = self.valid_length.min(size);
        self.size = size;
        self.journal_length = size;
        self.length_in_last_page = 0;
    }

    /// Returns how many bytes were written and not synced.
    pub fn bytes(&self) -> u64 {
        self.written.bytes()
    }

    /// Returns whether all changes are in the synced file.
    pub fn is_empty(&self) -> bool {
        self.written.iter().next().is_none() && self.valid_length == self.size && !self.is_truncated
    }

    /// Returns whether the changes give the file `synced` another length or new blocks.
    pub fn allocates(&self, synced: &File) -> bool {
        self.size != self.valid_length
            || self
                .written
                .iter()
                .any(|(offset, piece)| kernel::has_hole(synced, offset, offset + piece.len() as u64))
    }

    /// Returns `length` bytes of the file with these changes, from `offset` on; fewer only at its end.
    /// `synced` is the file without them.
    pub fn read(&self, synced: &File, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut buffer = vec![0; self.size.saturating_sub(offset).min(length as u64) as usize];
        let old = self.valid_length.saturating_sub(offset).min(buffer.len() as u64) as usize;
        read_at(synced, offset, &mut buffer[..old])?;
        self.written.overlay(offset, &mut buffer);
        Ok(buffer)
    }

    /// Writes the changes to the file `synced`, which does not have them yet. After an error it can be called
    /// again.
    pub fn write_back(&mut self, synced: &File) -> io::Result<()> {
        self.truncate(synced)?;
        for (offset, piece) in self.written.iter() {
            synced.write_all_at(piece, offset)?;
        }
        if let Some((offset, piece)) = self.written.iter().last() {
            self.valid_length = self.valid_length.max(offset + piece.len() as u64);
        }
        self.written = Extents::default();
        self.journal_length = self.size;
        self.commit_length(synced)?;
        debug_assert!(self.is_empty(), "a sync leaves changes that a power cut would lose");
        Ok(())
    }

    /// Gives the file `synced` the length that the journal has for it. Where its data is not written yet, it
    /// has zeros.
    pub fn commit_length(&mut self, synced: &File) -> io::Result<()> {
        self.truncate(synced)?;
        // Appends to the last page count unless that page is a hole, which has no block.
        if self.length_in_last_page > self.journal_length
            && !kernel::has_hole(synced, self.valid_length - 1, self.valid_length)
        {
            self.journal_length = self.length_in_last_page;
        }
        if self.journal_length != self.valid_length && synced.metadata()?.len() != self.journal_length {
            synced.set_len(self.journal_length)?;
        }
        self.valid_length = self.journal_length;
        Ok(())
    }

    /// Moves the write of `data` at `offset` from the changes to the file `synced`, as far as it overwrites
    /// data there.
    pub fn write_through(&mut self, synced: &File, offset: u64, data: &[u8]) -> io::Result<()> {
        let inside = &data[..self.valid_length.saturating_sub(offset).min(data.len() as u64) as usize];
        if !inside.is_empty() {
            synced.write_all_at(inside, offset)?;
            self.written.clear(offset, offset + inside.len() as u64);
        }
        Ok(())
    }

    /// Applies a pending truncation to the file `synced`.
    fn truncate(&mut self, synced: &File) -> io::Result<()> {
        if self.is_truncated {
            synced.set_len(self.valid_length)?;
        }
        self.is_truncated = false;
        Ok(())
    }

    /// Writes what ext4 may contain after a power cut during a write-back: any sectors of what was
    /// overwritten and, if the journal was `committed`, the first pages of what was appended. Returns how
    /// many of the written bytes are on the disk.
    pub fn tear_in_order(&self, synced: &File, committed: bool, rng: &mut Rng) -> io::Result<u64> {
        let old = self.valid_length;
        // Draw the length after the power cut: the old one, the new one, or a page boundary between them.
        let length = match rng.below(6) {
            _ if !committed => old,
            0 => old,
            1 => self.size,
            _ => (rng.between(old, self.size) + 1).next_multiple_of(PAGE).min(self.size),
        };
        debug_assert!(length >= old, "a power cut shortens the synced part of a file");
        // With `data=ordered`, the pages that make a file longer are written before its length.
        let complete_from = if length > old { old / PAGE * PAGE } else { length };

        let fate = SurvivingSectors::draw(old, rng);
        let mut kept = 0;
        for (at, sector) in self.written.iter().flat_map(|(offset, piece)| sectors(offset, piece)) {
            if at < length && (at >= complete_from || fate.keeps(at)) {
                let sector = &sector[..(length - at).min(sector.len() as u64) as usize];
                synced.write_all_at(sector, at)?;
                kept += sector.len() as u64;
            }
        }
        if length > old {
            synced.set_len(length)?;
        }
        Ok(kept)
    }

    /// Writes what the disk may contain after a power cut during a write-back: any part of the written data,
    /// in sectors, in any order, with or without the truncation, with or without the new length. Data that
    /// was synced and not written since survives. Returns how many of the written bytes are on the disk.
    pub fn tear(&self, synced: &File, rng: &mut Rng) -> io::Result<u64> {
        let shortened = synced.metadata()?.len() > self.valid_length;
        // The journal of a file system keeps its order: without the truncation there is no later length
        // either, and nothing can be where the truncated part still is.
        let is_truncation_durable = !shortened || rng.coin(0.5);
        if shortened && is_truncation_durable {
            synced.set_len(self.valid_length)?;
        }
        let limit = if is_truncation_durable { u64::MAX } else { self.valid_length };
        let fate = SurvivingSectors::draw(self.size, rng);
        let mut kept = 0;
        for (at, sector) in self.written.iter().flat_map(|(offset, piece)| sectors(offset, piece)) {
            if at + sector.len() as u64 <= limit && fate.keeps(at) {
                synced.write_all_at(sector, at)?;
                kept += sector.len() as u64;
            }
        }
        if is_truncation_durable && synced.metadata()?.len() < self.size && rng.coin(0.5) {
            synced.set_len(self.size)?;
        }
        Ok(kept)
    }
}

/// The sectors of a file that reach the disk.
enum SurvivingSectors {
    /// No sector reaches the disk.
    Lost,
    /// All sectors reach the disk.
    Kept,
    /// The sectors before this offset in the file, in bytes, reach the disk.
    Prefix(u64),
    /// Some pages reach the disk, and some sectors of other pages. They are chosen at random, with this
    /// random seed.
    Torn(u64),
}

impl SurvivingSectors {
    fn draw(size: u64, rng: &mut Rng) -> SurvivingSectors {
        match rng.below(4) {
            0 => SurvivingSectors::Lost,
            1 => SurvivingSectors::Kept,
            2 => SurvivingSectors::Prefix(rng.below(size.div_ceil(SECTOR) + 1) * SECTOR),
            _ => SurvivingSectors::Torn(rng.bits()),
        }
    }

    fn keeps(&self, offset: u64) -> bool {
        match self {
            SurvivingSectors::Lost => false,
            SurvivingSectors::Kept => true,
            SurvivingSectors::Prefix(end) => offset < *end,
            // Each page is lost, kept, or torn into sectors. The choice depends only on the seed and the
            // offset, so it is the same for all writes to one sector.
            SurvivingSectors::Torn(seed) => match Rng::new(seed ^ (offset / PAGE)).below(3) {
                0 => false,
                1 => true,
                _ => Rng::new(!seed ^ (offset / SECTOR)).coin(0.5),
            },
        }
    }
}

/// Splits a piece into parts that do not cross the boundary of a sector.
fn sectors(offset: u64, piece: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    let first = (SECTOR - offset % SECTOR).min(piece.len() as u64) as usize;
    let (head, tail) = piece.split_at(first);
    let rest = tail.chunks(SECTOR as usize);
    std::iter::once(head).chain(rest).scan(offset, |at, sector| {
        let here = *at;
        *at += sector.len() as u64;
        Some((here, sector))
    })
}

/// Returns `length` bytes of a file that has no unsynced changes, from `offset` on; fewer only at its end.
pub fn read_plain(file: &File, offset: u64, length: usize) -> io::Result<Vec<u8>> {
    let size = file.metadata()?.len();
    let mut buffer = vec![0; size.saturating_sub(offset).min(length as u64) as usize];
    read_at(file, offset, &mut buffer)?;
    Ok(buffer)
}

/// Fills `buffer`, with zeros after the end of the file.
pub fn read_at(file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
    let mut done = 0;
    while done < buffer.len() {
        match file.read_at(&mut buffer[done..], offset + done as u64) {
            Ok(0) => break,
            Ok(count) => done += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Changes a file at random, and a plain array of bytes in the same way.
    fn disturb(unsynced: &mut Unsynced, plain: &mut Vec<u8>, rng: &mut Rng) {
        if rng.below(4) == 0 {
            let size = rng.below(6000) as usize;
            unsynced.resize(size as u64);
            plain.resize(size, 0);
        } else {
            let offset = rng.below(5000) as usize;
            let data: Vec<u8> = (0..rng.below(1500)).map(|_| 128 | rng.bits() as u8).collect();
            unsynced.write(offset as u64, &data);
            if !data.is_empty() {
                plain.resize(plain.len().max(offset + data.len()), 0);
                plain[offset..offset + data.len()].copy_from_slice(&data);
            }
        }
    }

    fn synced_file(bytes: &[u8]) -> File {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(bytes, 0).unwrap();
        file
    }

    fn content(file: &File) -> Vec<u8> {
        read_plain(file, 0, usize::MAX).unwrap()
    }

    #[test]
    fn unsynced_changes_are_read_and_synced_like_those_of_a_plain_file() {
        for seed in 0..300 {
            let mut rng = Rng::new(seed);
            let mut plain: Vec<u8> = (0..rng.below(5000)).map(|_| rng.bits() as u8 & 127).collect();
            let file = synced_file(&plain);
            let mut unsynced = Unsynced::new(plain.len() as u64);
            for _ in 0..8 {
                disturb(&mut unsynced, &mut plain, &mut rng);
                if rng.coin(0.3) {
                    unsynced.commit_length(&file).unwrap();
                }
                assert!(unsynced.read(&file, 0, 9000).unwrap() == plain, "seed {seed}");
                let offset = rng.below(6000);
                let length = rng.below(700) as usize;
                let from = plain.len().min(offset as usize);
                let part = &plain[from..plain.len().min(from + length)];
                assert!(unsynced.read(&file, offset, length).unwrap() == part, "seed {seed}");
            }
            unsynced.write_back(&file).unwrap();
            assert!(content(&file) == plain, "seed {seed}");
        }
    }

    #[test]
    fn a_torn_write_leaves_every_byte_old_or_new() {
        let mut nothing = 0;
        let mut all = 0;
        let mut some = 0;
        for seed in 0..400 {
            let mut rng = Rng::new(seed);
            let old: Vec<u8> = (0..rng.below(5000)).map(|_| rng.bits() as u8 & 127).collect();
            let file = synced_file(&old);
            let mut new = old.clone();
            let mut unsynced = Unsynced::new(old.len() as u64);
            for _ in 0..rng.below(4) + 1 {
                disturb(&mut unsynced, &mut new, &mut rng);
            }
            let kept = unsynced.tear(&file, &mut rng).unwrap();
            let found = content(&file);
            for (at, byte) in found.iter().enumerate() {
                let was = old.get(at);
                let is = new.get(at);
                let hole = *byte == 0 && at as u64 >= unsynced.valid_length;
                assert!(was == Some(byte) || is == Some(byte) || hole, "seed {seed}, byte {at}");
            }
            // Bytes before the shortest length that the file had since its last sync must be there.
            assert!(found.len() as u64 >= unsynced.valid_length.min(old.len() as u64), "seed {seed}");
            for at in (0..unsynced.valid_length as usize).filter(|at| old[*at] == new[*at]) {
                assert_eq!(found[at], old[at], "seed {seed}: synced byte {at} was damaged");
            }
            match kept {
                0 => nothing += 1,
                kept if kept == unsynced.bytes() => all += 1,
                _ => some += 1,
            }
        }
        assert!(nothing > 50 && all > 50 && some > 50, "{nothing} lost all, {all} none, {some} some");
    }

    #[test]
    fn a_torn_append_on_ext4_leaves_a_beginning_of_it() {
        let mut lengths = std::collections::BTreeSet::new();
        for seed in 0..100 {
            let file = synced_file(&[1; 1000]);
            let mut unsynced = Unsynced::new(1000);
            unsynced.write(1000, &[2; 9000]);
            let committed = seed % 4 != 0;
            let kept = unsynced.tear_in_order(&file, committed, &mut Rng::new(seed)).unwrap();
            assert!(content(&file) == [vec![1; 1000], vec![2; kept as usize]].concat(), "seed {seed}");
            assert!(committed || kept == 0, "seed {seed}");
            lengths.insert(1000 + kept);
        }
        assert_eq!(Vec::from_iter(lengths), [1000, 4096, 8192, 10_000]);
    }

    #[test]
    fn sectors_do_not_cross_borders() {
        let piece = vec![7; 1200];
        let cut: Vec<(u64, usize)> = sectors(500, &piece).map(|(at, sector)| (at, sector.len())).collect();
        assert_eq!(cut, [(500, 12), (512, 512), (1024, 512), (1536, 164)]);
    }
}

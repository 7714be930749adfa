//! The simulated disk of a node: durable records and unsynced writes.

use history::{Rng, Unsynced};
use protocols::Journal;

/// The simulated disk of a node. It holds one log of records, which behaves like a write-ahead log with
/// checksums: recovery reads up to the first record that is missing or torn, and truncates the log there.
#[derive(Debug)]
pub struct Disk<R> {
    durable: Journal<R>,
    unsynced: Vec<R>,
    /// Whether the unsynced records replace the durable ones, instead of following them.
    rewriting: bool,
    /// The record that has a flipped bit, which a repair flips back.
    flipped: Option<usize>,
    /// The record that suffered bit rot, which no repair undoes.
    rotten: Option<usize>,
}

/// How many unsynced records a simulated power failure destroyed, and how.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CrashLoss {
    /// The number of records that were lost, because the power failed before they were written.
    pub lost: usize,
    /// The number of records that were partly written.
    pub torn: usize,
    /// The number of records that were written, but that recovery cannot read, because a record before them
    /// is lost or torn.
    pub unreadable: usize,
}

impl<R: Clone> Disk<R> {
    /// Creates an empty disk.
    pub fn new() -> Disk<R> {
        Disk {
            durable: Vec::new().into(),
            unsynced: Vec::new(),
            rewriting: false,
            flipped: None,
            rotten: None,
        }
    }

    /// Writes a record to the page cache. It is not durable before [`Disk::sync`].
    pub fn write(&mut self, record: R) {
        self.unsynced.push(record);
    }

    /// Replaces everything written before with `records`, as if a new file were written and renamed over the
    /// old one. Not durable before [`Disk::sync`].
    pub fn rewrite(&mut self, records: Vec<R>) {
        self.unsynced = records;
        self.rewriting = true;
    }

    /// Makes everything written so far durable.
    pub fn sync(&mut self) {
        if std::mem::take(&mut self.rewriting) {
            self.truncate(0);
        }
        self.durable.append(&mut self.unsynced);
    }

    /// Simulates that the process is killed, possibly during a write. Of the unsynced records, the first ones
    /// become durable and the others are lost; `rng` draws how many.
    pub fn kill(&mut self, rng: &mut Rng) {
        if self.rewriting {
            self.finish_or_drop_rewrite(None, rng);
            return;
        }
        let written = rng.between(0, self.unsynced.len() as u64) as usize;
        self.unsynced.truncate(written);
        self.sync();
    }

    /// Simulates a power failure, and returns how many records it destroyed. `rng` draws for each unsynced
    /// record whether it is written, torn or lost. `unsynced` can demand that all are lost, or that at least
    /// one is torn; `None` demands nothing.
    pub fn crash(&mut self, unsynced: Option<Unsynced>, rng: &mut Rng) -> CrashLoss {
        let mut damage = CrashLoss::default();
        if self.rewriting {
            damage.lost = self.finish_or_drop_rewrite(unsynced, rng);
            return damage;
        }
        let synced = self.len();
        // `whole` counts the unsynced records that have reached the disk without a gap.
        let mut whole = 0;
        let tears = unsynced == Some(Unsynced::Torn) && !self.unsynced.is_empty();
        let torn = if tears { Some(rng.below(self.unsynced.len() as u64) as usize) } else { None };
        for at in 0..self.unsynced.len() {
            // Of four equally likely fates, 0 loses the record, 1 tears it, and 2 and 3 write it.
            let fate = match unsynced {
                Some(Unsynced::Lost) => 0,
                _ if torn == Some(at) => 1,
                _ => rng.below(4),
            };
            match fate {
                0 => damage.lost += 1,
                1 => damage.torn += 1,
                _ if whole == at => whole += 1,
                _ => damage.unreadable += 1,
            }
        }
        self.unsynced.truncate(whole);
        self.sync();
        debug_assert!(self.len() >= synced, "a power cut has lost synced records");
        damage
    }

    /// Decides whether a replacement of the log took effect before the crash; returns how many records are
    /// lost if not.
    fn finish_or_drop_rewrite(&mut self, unsynced: Option<Unsynced>, rng: &mut Rng) -> usize {
        if unsynced != Some(Unsynced::Lost) && rng.below(2) == 0 {
            self.sync();
            return 0;
        }
        self.rewriting = false;
        std::mem::take(&mut self.unsynced).len()
    }

    /// Checks the records before a node boots. A damaged last record is taken for a torn write,
    /// which was never acknowledged, and is cut off. A damaged record before intact ones cannot be a torn
    /// write.
    ///
    /// # Errors
    /// If a record before intact ones is damaged: its number, from 0.
    pub fn recover(&mut self) -> Result<(), usize> {
        match self.flipped.into_iter().chain(self.rotten).min() {
            Some(at) if at + 1 < self.len() => return Err(at),
            Some(at) => self.truncate(at),
            None => {}
        }
        Ok(())
    }

    /// Flips a bit of a random durable record, which [`Disk::recover`] then finds damaged.
    /// [`Disk::restore_bit`] undoes it. Returns the record's number, from 0; `None` if there is no record.
    pub fn flip_bit(&mut self, rng: &mut Rng) -> Option<usize> {
        let records = self.len() as u64;
        self.flipped = (records > 0).then(|| rng.below(records) as usize);
        self.flipped
    }

    /// Simulates bit rot: damages a random record other than the last, so that it cannot be taken for a torn
    /// write, and returns the record's number, from 0. `None` if there is no such record, if one has rotted
    /// already, or if the log is about to be replaced.
    pub fn rot(&mut self, rng: &mut Rng) -> Option<usize> {
        let others = self.len().saturating_sub(1) as u64;
        if others == 0 || self.rotten.is_some() || self.rewriting {
            return None;
        }
        self.rotten = Some(rng.below(others) as usize);
        self.rotten
    }

    /// Restores the bit that [`Disk::flip_bit`] has flipped; returns false if no bit is flipped.
    pub fn restore_bit(&mut self) -> bool {
        self.flipped.take().is_some()
    }

    /// Returns a copy of the durable records, to which the disk can be rolled back later.
    pub fn copy(&self) -> Vec<R> {
        self.durable.records().to_vec()
    }

    /// Rolls the disk back to an earlier copy of its durable records, and returns how many records fewer
    /// there are now.
    pub fn restore(&mut self, copy: Vec<R>) -> usize {
        let before = self.len();
        self.durable = copy.into();
        self.flipped = None;
        self.rotten = None;
        before.saturating_sub(self.len())
    }

    /// Removes all durable records but the first `records`. Unsynced records stay.
    pub fn truncate(&mut self, records: usize) {
        self.durable.truncate(records);
        self.flipped = self.flipped.filter(|at| *at < records);
        self.rotten = self.rotten.filter(|at| *at < records);
    }

    /// Returns the number of durable records.
    pub fn len(&self) -> usize {
        self.durable.records().len()
    }

    /// Returns the durable records, from which a node boots after [`Disk::recover`].
    pub fn journal(&mut self) -> &mut Journal<R> {
        &mut self.durable
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recovered(disk: &mut Disk<u32>) -> Result<Vec<u32>, usize> {
        disk.recover().map(|()| disk.copy())
    }

    fn written() -> Disk<u32> {
        let mut disk = Disk::new();
        for record in 0..5 {
            disk.write(record);
        }
        disk.sync();
        for record in 5..9 {
            disk.write(record);
        }
        disk
    }

    #[test]
    fn synced_records_survive_and_a_prefix_of_the_unsynced_ones() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let mut rng = Rng::new(seed);
            for power in [false, true] {
                let mut disk = written();
                if power {
                    disk.crash(None, &mut rng);
                } else {
                    disk.kill(&mut rng);
                }
                let found = recovered(&mut disk).unwrap();
                assert!(found.len() >= 5 && found.iter().copied().eq(0..found.len() as u32));
                seen.insert((power, found.len()));
            }
        }
        assert_eq!(seen.len(), 10, "every length from 5 to 9 happens, for a kill and for a crash");
    }

    #[test]
    fn a_rewrite_takes_effect_completely_or_not_at_all() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..50 {
            let mut rng = Rng::new(seed);
            for power in [false, true] {
                let mut disk = written();
                disk.rewrite(vec![20, 21]);
                disk.write(22);
                let lost = if power { disk.crash(None, &mut rng).lost } else { 0 };
                if !power {
                    disk.kill(&mut rng);
                }
                let found = recovered(&mut disk).unwrap();
                assert!(found == [20, 21, 22] && lost == 0 || found == [0, 1, 2, 3, 4], "{found:?}");
                seen.insert((power, found.len()));
            }
        }
        assert_eq!(seen.len(), 4, "both happen, for a kill and for a crash");
    }

    #[test]
    fn a_flipped_bit_is_detected_unless_it_looks_like_a_torn_write() {
        let mut refused = 0;
        let mut cut = 0;
        for seed in 0..50 {
            let mut disk = written();
            let at = disk.flip_bit(&mut Rng::new(seed)).unwrap();
            match recovered(&mut disk) {
                Err(found) => {
                    assert_eq!(found, at);
                    assert!(disk.restore_bit());
                    assert_eq!(recovered(&mut disk), Ok((0..5).collect()));
                    refused += 1;
                }
                Ok(found) => {
                    assert_eq!((at, found), (4, (0..4).collect()));
                    cut += 1;
                }
            }
        }
        assert!(refused > cut && cut > 0);
        assert_eq!(Disk::<u32>::new().flip_bit(&mut Rng::new(1)), None);
    }

    #[test]
    fn bit_rot_never_looks_like_a_torn_write_and_is_not_repaired() {
        let mut places = std::collections::BTreeSet::new();
        for seed in 0..50 {
            let mut disk = written();
            let mut rng = Rng::new(seed);
            let at = disk.rot(&mut rng).unwrap();
            disk.kill(&mut rng);
            assert_eq!(recovered(&mut disk), Err(at));
            assert!(!disk.restore_bit() && disk.rot(&mut rng).is_none());
            assert_eq!(recovered(&mut disk), Err(at), "the damage is still there");
            disk.truncate(at);
            assert_eq!(recovered(&mut disk), Ok((0..at as u32).collect()));
            places.insert(at);
        }
        assert_eq!(places, (0..4).collect(), "the last durable record is spared");
        let mut single = Disk::new();
        assert_eq!(single.rot(&mut Rng::new(1)), None);
        single.write(1);
        single.sync();
        assert_eq!(single.rot(&mut Rng::new(1)), None, "the only record is the last");
    }

    #[test]
    fn a_crash_can_be_made_to_lose_all_unsynced_records_or_to_tear_one() {
        for seed in 0..50 {
            let mut disk = written();
            let lost = disk.crash(Some(Unsynced::Lost), &mut Rng::new(seed));
            assert_eq!((lost.lost, lost.torn, disk.len()), (4, 0, 5));
            let mut disk = written();
            let torn = disk.crash(Some(Unsynced::Torn), &mut Rng::new(seed));
            assert!(torn.torn > 0 && (5..9).contains(&disk.len()), "{torn:?}");
        }
        let nothing = Disk::<u32>::new().crash(Some(Unsynced::Torn), &mut Rng::new(1));
        assert_eq!(nothing, CrashLoss::default());
    }

    #[test]
    fn a_crash_loses_and_tears_records_and_makes_others_unreadable() {
        let mut all = CrashLoss::default();
        for seed in 0..50 {
            let damage = written().crash(None, &mut Rng::new(seed));
            all.lost += damage.lost;
            all.torn += damage.torn;
            all.unreadable += damage.unreadable;
        }
        assert!(all.lost > 0 && all.torn > 0 && all.unreadable > 0, "{all:?}");
    }
}

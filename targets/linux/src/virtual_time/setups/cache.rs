//! The file in which the runs of one sweep or shrink keep the records of setups for each other, and the
//! patches that they have found in programs.
//!
//! It only grows. Each record has a head of three numbers, then JSON, then the data of its files. The head is
//! written last, so readers need no lock, and a writer may be killed.
#![expect(unsafe_code, reason = "fcntl(2) with F_OFD_SETLK")]

use super::record::Record;
use crate::virtual_time::trace::instructions::Searched;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The size of the head: the key, the offset of the data, and the offset of the end, as 64-bit words.
const HEAD: usize = 24;
/// The size from which on nothing is added. A setup may depend on a setting that each seed draws anew.
const LARGEST: u64 = 1 << 30;

/// The key of the patches. Each such record replaces those before it.
const PATCHES: u64 = 0;

#[derive(Debug)]
pub struct Cache(File);

/// The key of a record, and the file offsets of its JSON, of its data and of its end.
#[derive(Clone, Copy)]
struct Place {
    key: u64,
    text: u64,
    data: u64,
    end: u64,
}

impl Cache {
    pub fn open(path: &Path) -> io::Result<Cache> {
        File::options().read(true).write(true).open(path).map(Cache)
    }

    fn read(&self, begin: u64, end: u64) -> Option<Vec<u8>> {
        let mut bytes = vec![0; (end - begin) as usize];
        self.0.read_exact_at(&mut bytes, begin).ok().map(|()| bytes)
    }

    /// Returns the place of the record that begins at this offset, if it is complete.
    fn place_at(&self, begin: u64) -> Option<Place> {
        let text = begin + HEAD as u64;
        let head = self.read(begin, text)?;
        let [key, data, end] = [0, 1, 2].map(|index| u64::from_ne_bytes(head.as_chunks().0[index]));
        if text < data && data <= end { Some(Place { key, text, data, end }) } else { None }
    }

    fn places(&self) -> impl Iterator<Item = Place> {
        std::iter::successors(self.place_at(0), |last| self.place_at(last.end))
    }

    /// Returns a record with this key that holds on the node with this root.
    pub fn find(&self, key: u64, root: &Path) -> Option<Record> {
        self.places().filter(|place| place.key == key).find_map(|Place { text, data, end, .. }| {
            let record = serde_json::from_slice::<Record>(&self.read(text, data)?).ok();
            let mut record = record.filter(|record| record.holds_in(root))?;
            if let Some(made) = &mut record.result {
                made.files.data = self.read(data, end)?;
            }
            Some(record)
        })
    }

    /// Returns whether another run is making the first record with this key. If there is no record and no
    /// such run, this run takes the lock for the key until the `Cache` is dropped.
    pub fn must_wait_for(&self, key: u64) -> bool {
        if self.places().any(|place| place.key == key) {
            return false;
        }

        let l_type = libc::F_WRLCK as i16;
        // Each key locks one byte. The shift keeps its offset positive and far from overflow.
        let l_start = (key >> 2) as i64;
        let lock = libc::flock { l_type, l_whence: 0, l_start, l_len: 1, l_pid: 0 };
        // SAFETY: the struct is live.
        let is_refused = unsafe { libc::fcntl(self.0.as_raw_fd(), libc::F_OFD_SETLK, &lock) } < 0;
        is_refused && io::Error::last_os_error().kind() == io::ErrorKind::WouldBlock
    }

    pub fn patches(&self) -> Searched {
        let last = self.places().filter(|place| place.key == PATCHES).last();
        let text = last.and_then(|place| self.read(place.text, place.data)).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    }

    /// Stores the patches, unless it has those of as many files.
    pub fn add_patches(self, searched: &Searched) -> io::Result<()> {
        if searched.len() <= self.patches().len() {
            return Ok(());
        }
        self.append(PATCHES, &serde_json::to_vec(searched)?, &[])
    }

    pub fn add(self, key: u64, record: &Record) -> io::Result<()> {
        let data = record.result.as_ref().map_or(&[][..], |made| &made.files.data);
        self.append(key, &serde_json::to_vec(record)?, data)
    }

    fn append(self, key: u64, text: &[u8], data: &[u8]) -> io::Result<()> {
        /// Each run compares so many records of one key with its node, at most.
        const MOST_VARIANTS: usize = 32;

        while let Err(error) = self.0.lock() {
            if error.kind() != io::ErrorKind::Interrupted {
                return Err(error);
            }
        }

        let begin = self.places().last().map_or(0, |last| last.end);
        let middle = begin + (HEAD + text.len()) as u64;
        let variants = self.places().filter(|place| place.key == key);
        if begin > LARGEST || variants.count() >= MOST_VARIANTS {
            return Ok(());
        }
        self.0.set_len(begin)?;
        self.0.write_all_at(text, begin + HEAD as u64)?;
        self.0.write_all_at(data, middle)?;
        self.0.write_all_at(
            [key, middle, middle + data.len() as u64].map(u64::to_ne_bytes).as_flattened(),
            begin,
        )
    }
}

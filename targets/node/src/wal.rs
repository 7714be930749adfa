//! The write-ahead log: everything that a node must remember after a crash.
//!
//! ```text
//! file  = magic (8 bytes) version (u32) { entry }
//! entry = length (u32) checksum (u32) payload        checksum = CRC-32 of the length and the payload
//! payload = { length (u32) record }                  everything big-endian
//! ```
//! One entry is one write and one sync: all records that became durable together (group commit). The next
//! entry is written only when the last one is durable, so a crash leaves at most one damaged entry, and
//! nothing after it. This is a torn tail: it was never acknowledged, and recovery cuts it off. A damaged
//! entry before an intact one cannot come from a crash: the disk lost acknowledged data, and the node refuses
//! to start.
//!
//! A snapshot replaces the log: a new file with all records that are still needed is written beside the log,
//! synced and renamed over it. It is complete before it gets its name, so it cannot have a torn tail; an
//! empty entry at its end makes recovery report any damage before it.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

const MAGIC: &[u8; 8] = b"TRIBUNAL";
const VERSION: u32 = 1;
/// The length of the file's header: the magic bytes and the version.
const HEADER: usize = 12;
/// The length of what precedes the payload of an entry: its length and its checksum.
const PREFIX: usize = 8;

/// The reason why a node's write-ahead log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    /// Records are damaged that the node may have acknowledged, so it must not start without them.
    #[error("{path}: damaged at byte {offset}: {reason}; the node does not start, because acknowledged data may be lost", path = path.display())]
    Corrupt {
        /// The path of the log.
        path: PathBuf,
        /// The offset of the damaged part, in bytes.
        offset: usize,
        /// What is wrong there, such as a checksum that does not match.
        reason: String,
    },
    /// The log is intact, but a record cannot be decoded: another protocol or version wrote it.
    #[error("{path}: record {index} was written by another protocol or version: {why}; choose another data directory", path = path.display())]
    Incompatible {
        /// The path of the log.
        path: PathBuf,
        /// The number of the record that cannot be decoded, from zero.
        index: usize,
        /// Why the record cannot be decoded.
        why: String,
    },
    /// Another process has locked the log.
    #[error("{path}: another process has locked this log; each node needs its own data directory", path = path.display())]
    Locked {
        /// The path of the log.
        path: PathBuf,
    },
    /// An operation on the log file failed.
    #[error("{path}: cannot {doing}: {source}", path = path.display())]
    Disk {
        /// The path of the log.
        path: PathBuf,
        /// What the node was doing, in words that complete "cannot …": "sync it".
        doing: &'static str,
        /// The error of the operating system.
        source: io::Error,
    },
}

/// An open write-ahead log. It must not be used after an error, because it is unknown what reached the disk.
#[derive(Debug)]
pub struct Wal {
    path: PathBuf,
    file: File,
    syncs: bool,
}

/// The content of a write-ahead log, as it was found when the log was opened.
#[derive(Debug, PartialEq, Eq)]
pub struct Recovered {
    /// All intact records, in order. The last ones may not have been acknowledged before a crash.
    pub records: Vec<Vec<u8>>,
    /// The length of the torn tail (a write that a crash interrupted) that was cut off, in bytes.
    pub cut: usize,
}

impl Wal {
    /// Opens the log at `path`, or creates it, and returns it with its records. A torn tail, which is a write
    /// that a crash interrupted, is cut off.
    ///
    /// # Errors
    /// If the disk fails, the log is damaged or not a log, or another process has locked it.
    pub fn open(path: &Path) -> Result<(Wal, Recovered), WalError> {
        Wal::open_as(path, false)
    }

    /// Planted bug rot-taken-for-torn: opens the log at `path` as [`Wal::open`] does, but truncates it
    /// wherever it is damaged, instead of reporting an error.
    ///
    /// # Errors
    /// If the disk fails, the file is not a log, or another process has locked it.
    pub fn open_truncating(path: &Path) -> Result<(Wal, Recovered), WalError> {
        Wal::open_as(path, true)
    }

    fn open_as(path: &Path, cutting: bool) -> Result<(Wal, Recovered), WalError> {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(false).open(path);
        let mut wal =
            Wal { path: path.to_owned(), file: file.map_err(failed(path, "open it"))?, syncs: true };
        wal.file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => WalError::Locked { path: path.to_owned() },
            TryLockError::Error(error) => failed(path, "lock it")(error),
        })?;

        let mut bytes = Vec::new();
        wal.file.read_to_end(&mut bytes).map_err(failed(path, "read it"))?;
        let (recovered, end) = match recover(path, &bytes) {
            Err(WalError::Corrupt { offset, .. }) if cutting && offset >= HEADER => {
                let (good, end) = recover(path, &bytes[..offset])?;
                (Recovered { cut: bytes.len() - end, ..good }, end)
            }
            found => found?,
        };
        if end == 0 {
            wal.begin().map_err(failed(path, "write its header"))?;
        } else if recovered.cut > 0 {
            wal.file.set_len(end as u64).map_err(failed(path, "cut off its torn tail"))?;
            wal.file.sync_all().map_err(failed(path, "sync it"))?;
        }
        wal.file.seek(SeekFrom::End(0)).map_err(failed(path, "find its end"))?;
        Ok((wal, recovered))
    }

    /// Planted bug no-sync: from now on changes of the log are written, but not synced.
    #[must_use]
    pub fn without_syncs(self) -> Wal {
        Wal { syncs: false, ..self }
    }

    /// Appends `records` to the log and makes them durable, all or none, with one write and one sync.
    ///
    /// # Errors
    /// If the disk fails. Then the records may or may not be durable.
    pub fn append(&mut self, records: &[Vec<u8>]) -> Result<(), WalError> {
        self.file.write_all(&entry(records)).map_err(failed(&self.path, "append to it"))?;
        if self.syncs {
            self.file.sync_data().map_err(failed(&self.path, "sync it"))?;
        }
        Ok(())
    }

    /// Replaces the whole content of the log with `records`, atomically: after a crash the log has either its
    /// old or its new content. The new file is synced before it is renamed over the old one.
    ///
    /// # Errors
    /// If the disk fails. Then it is unknown which of the two a reader will find.
    pub fn rewrite(&mut self, records: &[Vec<u8>]) -> Result<(), WalError> {
        let path = &self.path;
        let replacement = replacement_path(path);
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(true).open(&replacement);
        let mut file = file.map_err(failed(path, "create its replacement"))?;
        // No other process uses the new file yet, so the lock is free.
        file.try_lock().map_err(io::Error::from).map_err(failed(path, "lock its replacement"))?;

        // The new file is synced before it is renamed, so it has no torn tail. The empty entry marks that.
        let bytes = [header().as_slice(), &entry(records), &entry(&[])].concat();
        file.write_all(&bytes).map_err(failed(path, "write its replacement"))?;
        if self.syncs {
            file.sync_all().map_err(failed(path, "sync its replacement"))?;
        }

        std::fs::rename(&replacement, path).map_err(failed(path, "rename its replacement"))?;
        if self.syncs {
            sync_parent(path).map_err(failed(path, "sync its directory"))?;
        }
        self.file = file;
        Ok(())
    }

    /// Writes the header and makes the file and its directory entry durable.
    fn begin(&mut self) -> io::Result<()> {
        self.file.set_len(0)?;
        self.file.seek(SeekFrom::Start(0))?;
        self.file.write_all(&header())?;
        self.file.sync_all()?;
        sync_parent(&self.path)
    }
}

/// Returns the path of the replacement while it is written. A crash may leave this file behind; it is
/// ignored.
fn replacement_path(path: &Path) -> PathBuf {
    path.with_extension("new")
}

/// Makes the directory entry of a file durable.
fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

fn header() -> [u8; HEADER] {
    let mut header = [0; HEADER];
    header[..8].copy_from_slice(MAGIC);
    header[8..].copy_from_slice(&VERSION.to_be_bytes());
    header
}

fn entry(records: &[Vec<u8>]) -> Vec<u8> {
    let mut entry = vec![0; PREFIX];
    for record in records {
        entry.extend_from_slice(&length(record));
        entry.extend_from_slice(record);
    }
    let length = length(&entry[PREFIX..]);
    let checksum = checksum(length, &entry[PREFIX..]);
    entry[..4].copy_from_slice(&length);
    entry[4..8].copy_from_slice(&checksum.to_be_bytes());
    entry
}

fn length(bytes: &[u8]) -> [u8; 4] {
    u32::try_from(bytes.len()).expect("a core writes far less than 4 GiB at once").to_be_bytes()
}

fn checksum(length: [u8; 4], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&length);
    hasher.update(payload);
    hasher.finalize()
}

/// Returns a function for `map_err` that says what could not be done with the log at `path`.
fn failed(path: &Path, doing: &'static str) -> impl FnOnce(io::Error) -> WalError {
    move |source| WalError::Disk { path: path.to_owned(), doing, source }
}

fn corrupt(path: &Path, offset: usize, reason: String) -> WalError {
    WalError::Corrupt { path: path.to_owned(), offset, reason }
}

/// Decodes a log; also returns where its intact part ends, zero if the header has yet to be written.
fn recover(path: &Path, bytes: &[u8]) -> Result<(Recovered, usize), WalError> {
    let mut recovered = Recovered { records: Vec::new(), cut: 0 };
    if bytes.len() < HEADER && header().starts_with(bytes) {
        return Ok((Recovered { cut: bytes.len(), ..recovered }, 0));
    }
    if !bytes.starts_with(MAGIC) {
        return Err(corrupt(path, 0, "the file does not begin like the log of a node".to_owned()));
    }
    if !bytes.starts_with(&header()) {
        return Err(corrupt(
            path,
            MAGIC.len(),
            format!("its format version is not {VERSION}, the only one supported"),
        ));
    }

    let mut end = HEADER;
    while end < bytes.len() {
        match payload(&bytes[end..]) {
            Ok(payload) => {
                let records = split(payload)
                    .ok_or_else(|| corrupt(path, end, "its records are longer than the entry".to_owned()));
                recovered.records.extend(records?);
                end += PREFIX + payload.len();
            }
            Err(reason) => {
                if let Some(next) = (end + 1..bytes.len()).find(|next| payload(&bytes[*next..]).is_ok()) {
                    return Err(corrupt(
                        path,
                        end,
                        format!("{reason}, but an intact entry follows at byte {next}"),
                    ));
                }
                recovered.cut = bytes.len() - end;
                break;
            }
        }
    }
    Ok((recovered, end))
}

/// Returns the payload of the entry at the beginning of `bytes`, or why it is not intact.
fn payload(bytes: &[u8]) -> Result<&[u8], &'static str> {
    let (length, rest) = bytes.split_first_chunk::<4>().ok_or("the length is cut short")?;
    let (expected, rest) = rest.split_first_chunk::<4>().ok_or("the checksum is cut short")?;
    let payload = rest.get(..u32::from_be_bytes(*length) as usize).ok_or("the payload is cut short")?;
    if checksum(*length, payload) != u32::from_be_bytes(*expected) {
        return Err("the checksum does not match");
    }
    Ok(payload)
}

fn split(mut payload: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut records = Vec::new();
    while let Some((length, rest)) = payload.split_first_chunk::<4>() {
        let (record, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        records.push(record.to_vec());
        payload = rest;
    }
    if payload.is_empty() { Some(records) } else { None }
}

#[cfg(test)]
impl Wal {
    /// Returns a log on a disk that is always full.
    pub(crate) fn on_a_full_disk() -> Wal {
        let path = PathBuf::from("/dev/full");
        Wal { file: OpenOptions::new().write(true).open(&path).unwrap(), path, syncs: true }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    /// A log of several entries.
    struct Sample {
        bytes: Vec<u8>,
        records: Vec<Vec<u8>>,
        /// For each entry, the offset of its end and the number of records up to there.
        ends: Vec<(usize, usize)>,
    }

    fn sample(seed: u64) -> Sample {
        let mut rng = Rng::new(seed);
        let mut bytes = header().to_vec();
        let mut records = Vec::new();
        let mut ends = vec![(HEADER, 0)];
        for _ in 0..rng.between(2, 6) {
            let some = (0..rng.between(1, 3)).map(|_| {
                let length = rng.below(9);
                (0..length).map(|_| rng.bits() as u8).collect::<Vec<u8>>()
            });
            let some: Vec<Vec<u8>> = some.collect();
            bytes.extend(entry(&some));
            records.extend(some);
            ends.push((bytes.len(), records.len()));
        }
        Sample { bytes, records, ends }
    }

    fn empty_log() -> (tempfile::TempDir, PathBuf, Wal) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("wal");
        let (wal, _) = Wal::open(&path).unwrap();
        (directory, path, wal)
    }

    fn recovered(bytes: &[u8]) -> Result<(Recovered, usize), WalError> {
        recover(Path::new("wal"), bytes)
    }

    #[test]
    fn a_log_cut_anywhere_recovers_every_entry_before_the_cut() {
        for seed in 0..50 {
            let Sample { bytes, records, ends } = sample(seed);
            for cut in 0..=bytes.len() {
                let (found, end) = recovered(&bytes[..cut]).unwrap();
                let whole = ends.iter().rev().find(|(end, _)| *end <= cut);
                let (expected_end, count) = whole.copied().unwrap_or((0, 0));
                assert_eq!(found.records, records[..count], "seed {seed}, cut at {cut}");
                assert_eq!((end, found.cut), (expected_end, cut - expected_end), "seed {seed}, cut at {cut}");
            }
        }
    }

    #[test]
    fn a_flipped_bit_is_an_error_unless_it_is_in_the_last_entry() {
        for seed in 0..50 {
            let Sample { bytes, records, ends } = sample(seed);
            let (last, before) = ends[ends.len() - 2];
            for bit in 0..bytes.len() * 8 {
                let mut damaged = bytes.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                match recovered(&damaged) {
                    Ok((found, end)) => {
                        assert!(bit / 8 >= last, "seed {seed}: bit {bit} was not detected");
                        assert_eq!(found.records, records[..before]);
                        assert_eq!((end, found.cut), (last, bytes.len() - last));
                    }
                    Err(WalError::Corrupt { offset, reason, .. }) => {
                        assert!(bit / 8 < last, "seed {seed}: bit {bit} of the tail: {reason}");
                        assert!(offset <= bit / 8, "the reported offset is after the damage");
                    }
                    Err(other) => panic!("{other}"),
                }
            }
        }
    }

    #[test]
    fn a_log_continues_where_its_torn_tail_was_cut_off() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("wal");
        let (mut wal, found) = Wal::open(&path).unwrap();
        assert_eq!(found, Recovered { records: vec![], cut: 0 });
        wal.append(&[b"one".to_vec(), b"two".to_vec()]).unwrap();
        wal.append(&[b"three".to_vec()]).unwrap();
        assert!(matches!(Wal::open(&path), Err(WalError::Locked { .. })), "two processes, one log");
        drop(wal);

        let length = std::fs::metadata(&path).unwrap().len();
        OpenOptions::new().write(true).open(&path).unwrap().set_len(length - 1).unwrap();
        let (mut wal, found) = Wal::open(&path).unwrap();
        assert_eq!(found, Recovered { records: vec![b"one".to_vec(), b"two".to_vec()], cut: 16 });
        wal.append(&[b"four".to_vec()]).unwrap();
        drop(wal);
        let (_, found) = Wal::open(&path).unwrap();
        assert_eq!(
            found,
            Recovered { records: [b"one", b"two", &b"four"[..]].map(<[u8]>::to_vec).into(), cut: 0 }
        );
    }

    #[test]
    fn a_rewritten_log_has_the_new_records_and_can_be_appended_to() {
        let (_directory, path, mut wal) = empty_log();
        wal.append(&[b"one".to_vec(), b"two".to_vec()]).unwrap();
        // A file left by an earlier attempt is overwritten.
        std::fs::write(replacement_path(&path), "incomplete").unwrap();
        wal.rewrite(&[b"both".to_vec()]).unwrap();
        assert!(matches!(Wal::open(&path), Err(WalError::Locked { .. })), "it is still locked");
        wal.append(&[b"three".to_vec()]).unwrap();
        drop(wal);
        let (_, found) = Wal::open(&path).unwrap();
        assert_eq!(found.records, [&b"both"[..], b"three"].map(<[u8]>::to_vec));
        assert!(!replacement_path(&path).exists());
    }

    #[test]
    fn any_damage_of_a_rewritten_log_is_an_error() {
        let (_directory, path, mut wal) = empty_log();
        wal.rewrite(&[b"all".to_vec(), b"there is".to_vec()]).unwrap();
        drop(wal);
        let good = std::fs::read(&path).unwrap();
        let end = good.len() - entry(&[]).len();
        for bit in 0..end * 8 {
            let mut damaged = good.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(&path, &damaged).unwrap();
            assert!(matches!(Wal::open(&path), Err(WalError::Corrupt { .. })), "bit {bit}");
        }
    }

    #[test]
    fn with_the_bug_rot_taken_for_torn_a_log_is_cut_at_the_damage() {
        let (_directory, path, mut wal) = empty_log();
        let records = [b"one", b"two", b"six"].map(|word| word.to_vec());
        for record in records.iter() {
            wal.append(std::slice::from_ref(record)).unwrap();
        }
        drop(wal);
        let mut bytes = std::fs::read(&path).unwrap();
        let length = entry(&records[..1]).len();
        bytes[HEADER + length + PREFIX + 5] ^= 1;
        std::fs::write(&path, &bytes).unwrap();
        let error = Wal::open(&path).unwrap_err().to_string();
        assert!(error.contains(&format!("damaged at byte {}", HEADER + length)), "{error}");
        let (wal, found) = Wal::open_truncating(&path).unwrap();
        assert_eq!(found, Recovered { records: records[..1].to_vec(), cut: 2 * length });
        drop(wal);
        assert_eq!(Wal::open(&path).unwrap().1.records, records[..1], "the other records are lost");
    }

    #[test]
    fn a_log_that_cannot_be_rewritten_is_unchanged() {
        let (_directory, path, mut wal) = empty_log();
        wal.append(&[b"one".to_vec()]).unwrap();
        std::fs::create_dir(replacement_path(&path)).unwrap();
        let error = wal.rewrite(&[b"two".to_vec()]).unwrap_err().to_string();
        assert!(error.contains("cannot create its replacement"), "{error}");
        drop(wal);
        assert_eq!(Wal::open(&path).unwrap().1.records, [b"one".to_vec()]);
    }

    #[test]
    fn a_file_that_is_not_a_log_is_not_changed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("wal");
        for (text, why) in
            [(&b"some other file's text"[..], "does not begin like"), (b"TRIBUNAL\0\0\0\x02", "version")]
        {
            std::fs::write(&path, text).unwrap();
            let error = Wal::open(&path).unwrap_err().to_string();
            assert!(error.contains(why) && error.contains("wal: damaged at byte"), "{error}");
            assert_eq!(std::fs::read(&path).unwrap(), text);
        }
    }

    #[test]
    fn a_full_disk_is_an_error() {
        let error = Wal::on_a_full_disk().append(&[vec![1]]).unwrap_err().to_string();
        assert!(error.contains("/dev/full: cannot append to it"), "{error}");
    }
}

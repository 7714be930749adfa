//! Limits the size of a log file by cutting out its middle.
//!
//! The logging program appends to the file directly, without a pipe through this process. So no line is lost
//! if either process is killed.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The line that replaces the middle of a log that became too large.
pub const LOG_GAP: &str = "\n[tribunal: this log became too large, so lines are missing here]\n";
/// The line that follows a part of a log that could not be read from its host or its container.
pub const LOG_LOSS: &str = "\n[tribunal: this log could not be read, so lines are missing here]\n";

/// The size in bytes above which a log is shortened.
pub const LIMIT: u64 = 256 << 20;
/// The number of bytes that remain of its beginning.
pub const HEAD: u64 = 64 << 20;
/// The number of bytes that remain of its end.
pub const TAIL: u64 = 16 << 20;

/// Returns the end of a file, at most this number of bytes.
///
/// # Errors
/// If it cannot be read.
pub fn tail(log: &Path, bytes: u64) -> io::Result<Vec<u8>> {
    let mut file = File::open(log)?;
    let mut end = Vec::new();
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(bytes)))?;
    file.take(bytes).read_to_end(&mut end)?;
    Ok(end)
}

/// Returns whether a log must be shortened.
pub fn is_too_large(log: &Path) -> bool {
    fs::metadata(log).is_ok_and(|file| file.len() > LIMIT)
}

/// Returns whether the middle of a log was cut out.
pub fn was_shortened(log: &File) -> bool {
    let mut gap = [0; LOG_GAP.len()];
    log.read_exact_at(&mut gap, HEAD).is_ok() && gap == LOG_GAP.as_bytes()
}

/// Appends [`LOG_LOSS`] to a log, so that no check takes the log for complete.
///
/// # Errors
/// If it cannot be changed.
pub fn mark_loss(log: &Path) -> io::Result<()> {
    File::options().append(true).open(log)?.write_all(LOG_LOSS.as_bytes())
}

/// Returns whether the text of a log was shortened, or has lost lines.
pub fn has_gap(text: &str) -> bool {
    text.contains(LOG_GAP) || text.contains(LOG_LOSS)
}

/// Replaces the middle of a log by [`LOG_GAP`]. Lines that are written meanwhile may be lost.
///
/// # Errors
/// If it cannot be changed.
pub fn shorten(log: &Path) -> io::Result<()> {
    keep_ends(log, HEAD, TAIL)
}

/// Shortens a log if it is too large.
///
/// # Errors
/// If it cannot be changed.
pub fn limit(log: &Path) -> io::Result<()> {
    if is_too_large(log) { shorten(log) } else { Ok(()) }
}

fn keep_ends(log: &Path, head: u64, end: u64) -> io::Result<()> {
    let end = tail(log, end)?;
    let mut file = File::options().append(true).open(log)?;
    // The gap is written in place, so that no line of a program that logs meanwhile comes before it.
    File::options().write(true).open(log)?.write_all_at(LOG_GAP.as_bytes(), head)?;
    file.set_len(head + LOG_GAP.len() as u64)?;
    file.write_all(&end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortened_log_keeps_both_ends_and_later_lines() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let mut node = File::options().append(true).open(log.path()).unwrap();
        node.write_all(b"first, many more, last").unwrap();
        assert!(!is_too_large(log.path()));
        keep_ends(log.path(), 5, 4).unwrap();
        node.write_all(b", later").unwrap();
        assert_eq!(fs::read_to_string(log.path()).unwrap(), format!("first{LOG_GAP}last, later"));
        node.set_len(LIMIT + 1).unwrap();
        assert!(is_too_large(log.path()));
    }
}

//! Writes the logs of the machines within their limit, and records when each was written.
//!
//! A machine runs at one true time until all its threads wait, and its output is then appended to its log. So
//! the size of the log after each such turn dates every line exactly. The sizes stay in memory until the
//! world has ended, because a node could see a further file in its directory.

use super::World;
use crate::log_file::{self, HEAD, LOG_GAP, TAIL};
use crate::virtual_time::place_data::LOG_TIMES;
use crate::virtual_time::requests::Host;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Seek, Write};
use std::os::fd::AsRawFd;
use std::path::Path;

/// The largest number of sizes that are kept of one log.
const MAX_SIZES: usize = 1_000_000;

/// The size of a log in bytes, after the writes at one true time.
#[derive(Debug)]
struct Size {
    time: u64,
    bytes: u64,
}

/// The sizes of the log of each machine.
#[derive(Debug, Default)]
pub(super) struct LogTimes(BTreeMap<Host, Vec<Size>>);

impl LogTimes {
    /// Appends what a machine has printed at the true time `now` to its log.
    pub fn append(&mut self, host: Host, log: &mut File, output: &[u8], now: u64) -> io::Result<()> {
        if output.is_empty() {
            return Ok(());
        }
        log.write_all(output)?;

        let bytes = log.stream_position()?;
        let sizes = self.0.entry(host).or_default();
        if sizes.len() < MAX_SIZES {
            sizes.push(Size { time: now, bytes });
        }
        if bytes > log_file::LIMIT {
            log_file::shorten(Path::new(&format!("/proc/self/fd/{}", log.as_raw_fd())))?;
            cut_out_middle(sizes, bytes);
        }
        Ok(())
    }
}

/// Changes the sizes of a log of this length into those of the shortened log: its first `HEAD` bytes, the
/// line `LOG_GAP`, and its last `TAIL` bytes. Sizes in the removed middle become the end of that line.
fn cut_out_middle(sizes: &mut Vec<Size>, length: u64) {
    let tail_before = length - TAIL;
    let tail_after = HEAD + LOG_GAP.len() as u64;
    for size in sizes.iter_mut().filter(|size| size.bytes > HEAD) {
        size.bytes = tail_after + size.bytes.saturating_sub(tail_before);
    }
    sizes.dedup_by_key(|size| size.bytes);
}

impl World {
    /// Writes the file [`LOG_TIMES`] beside the log of each node.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn save_log_times(&self) -> io::Result<()> {
        for (host, sizes) in &self.log_times.0 {
            // Containers that get no faults have machines, but are no nodes.
            let folder = self.layout.run.join(format!("nodes/n{host}"));
            if !folder.is_dir() {
                continue;
            }
            let mut file = BufWriter::new(File::create_new(folder.join(LOG_TIMES))?);
            for Size { time, bytes } in sizes {
                writeln!(file, "{} {bytes}", self.layout.epoch + time)?;
            }
            file.flush()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_shortened_at_the_write_that_exceeds_its_limit_and_its_lines_keep_their_times() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut log = File::options().append(true).open(file.path()).unwrap();
        let mut times = LogTimes::default();
        for (time, length) in [(1, 0), (2, HEAD), (3, 2 * HEAD), (4, log_file::LIMIT - 5)] {
            log.set_len(length).unwrap();
            times.append(1, &mut log, b"line\n", time).unwrap();
        }
        assert!(!log_file::was_shortened(file.as_file()));
        times.append(1, &mut log, b"last\n", 5).unwrap();
        assert!(log_file::was_shortened(file.as_file()));

        let tail = HEAD + LOG_GAP.len() as u64;
        let sizes: Vec<_> = times.0[&1].iter().map(|size| (size.time, size.bytes)).collect();
        assert_eq!(sizes, [(1, 5), (2, tail), (4, tail + TAIL - 5), (5, tail + TAIL)]);
        assert_eq!(log.metadata().unwrap().len(), tail + TAIL);
    }
}

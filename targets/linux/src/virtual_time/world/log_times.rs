//! Records when each node has written to its log.
//!
//! A machine runs at one true time until all its threads wait, and its output is then appended to its log. So
//! the size of the log after each such turn dates every line exactly. The sizes stay in memory until the
//! world has ended, because a node could see a further file in its directory.

use super::World;
use crate::virtual_time::place_data::LOG_TIMES;
use crate::virtual_time::requests::Host;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Seek, Write};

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

        let sizes = self.0.entry(host).or_default();
        if sizes.len() < MAX_SIZES {
            sizes.push(Size { time: now, bytes: log.stream_position()? });
        }
        Ok(())
    }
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

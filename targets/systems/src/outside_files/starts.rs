//! The times at which a node was started.
//!
//! With `relatime`, only the first read after a change moves the time of access of a file (mount(8)). That
//! read may belong to a start that was killed before it reported anything. So each supervisor also needs the
//! times of the earlier ones.

use std::fs::{File, Metadata};
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::{Duration, SystemTime};

/// The file in the directory of a node that has a line for each start, with nanoseconds since 1970.
const FILE: &str = ".tribunal-starts";
/// The times of files lag behind the clock by up to one tick of the kernel.
const TICK: Duration = Duration::from_millis(10);

pub struct Starts(Vec<SystemTime>);

impl Starts {
    /// Records that the node with this directory starts now, and returns all its starts.
    ///
    /// # Errors
    /// If the directory cannot be written.
    pub fn add(directory: &Path) -> io::Result<Starts> {
        let mut file = File::options().read(true).append(true).create(true).open(directory.join(FILE))?;
        let mut lines = String::new();
        file.read_to_string(&mut lines)?;
        // A clock fault may have changed the time that this process reads.
        let line = format!("{}\n", linux::clock::kernel_time());
        file.write_all(line.as_bytes())?;
        lines += &line;

        let nanoseconds = lines.lines().filter_map(|line| line.parse().ok());
        Ok(Starts(
            nanoseconds.map(|time| SystemTime::UNIX_EPOCH + Duration::from_nanos(time) - TICK).collect(),
        ))
    }

    /// Returns whether a file was read after a start before which it existed.
    pub fn has_read_again(&self, file: &Metadata) -> bool {
        let (Ok(created), Ok(accessed)) = (file.created(), file.accessed()) else { return false };
        self.0.iter().any(|start| created < *start && *start <= accessed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::FileTimes;

    #[test]
    fn a_read_counts_even_if_the_next_start_leaves_the_time_of_access_alone() {
        let directory = tempfile::tempdir().unwrap();
        let start = || {
            std::thread::sleep(5 * TICK);
            Starts::add(directory.path()).unwrap()
        };
        start();
        let [data, log] = ["data", "log"].map(|name| File::create(directory.path().join(name)).unwrap());
        let read = |file: &File| file.set_times(FileTimes::new().set_accessed(SystemTime::now())).unwrap();
        read(&log);
        start();
        read(&data);

        let starts = start();
        assert!(starts.has_read_again(&data.metadata().unwrap()));
        assert!(!starts.has_read_again(&log.metadata().unwrap()));
    }
}

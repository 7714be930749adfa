//! Follows the log of a node, for the triggers of a definition.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

/// The largest number of bytes that are read at once. A longer line counts as several.
const MAX_READ: u64 = 1 << 20;

/// A position in a log.
pub struct LogLines {
    offset: u64,
}

impl LogLines {
    /// Returns the position at the end of a log.
    pub fn at_end(log: &Path) -> LogLines {
        LogLines { offset: log.metadata().map_or(0, |file| file.len()) }
    }

    /// Returns the whole lines that were added since the last call.
    pub fn read(&mut self, log: &Path) -> String {
        // A log that became too large was shortened.
        self.offset = self.offset.min(LogLines::at_end(log).offset);
        let mut bytes = Vec::new();
        let _unreadable = File::open(log).and_then(|mut file| {
            file.seek(SeekFrom::Start(self.offset))?;
            file.take(MAX_READ).read_to_end(&mut bytes)
        });

        let length = match bytes.iter().rposition(|byte| *byte == b'\n') {
            Some(last_newline) => last_newline + 1,
            None if bytes.len() as u64 == MAX_READ => bytes.len(),
            // The line is not finished yet.
            None => 0,
        };
        bytes.truncate(length);
        self.offset += length as u64;
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn each_new_line_is_read_once_and_only_when_it_is_whole() {
        let mut log = tempfile::NamedTempFile::new().unwrap();
        log.write_all(b"old\n").unwrap();
        let mut lines = LogLines::at_end(log.path());
        for (written, read) in
            [("saved sn", ""), ("apshot\nne", "saved snapshot\n"), ("", ""), ("xt\n", "next\n")]
        {
            log.write_all(written.as_bytes()).unwrap();
            assert_eq!(lines.read(log.path()), read);
        }
    }
}

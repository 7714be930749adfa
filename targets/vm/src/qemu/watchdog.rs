//! Notices a virtual machine that makes no progress any more.

use crate::qemu;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long a machine may print nothing. It shows the progress of a test, but not that of booting, or of
/// starting a cluster.
const SILENCE: Duration = Duration::from_secs(30 * 60);
/// How long a machine may print nothing after QEMU has reported an error. QEMU keeps running after an error
/// in a device, and the machine then waits for that device forever.
const SILENCE_AFTER_ERROR: Duration = Duration::from_secs(30);

/// Watches the console of a machine, and the errors of QEMU.
#[derive(Debug)]
pub struct Watchdog {
    console: PathBuf,
    /// The length of the console file at the last check.
    length: u64,
    /// The sum of the waits since the console file last grew. Unlike elapsed time, it does not include the
    /// time for which this process was suspended.
    silence: Duration,
}

impl Watchdog {
    /// Watches the machine that writes to the file `console`.
    pub fn new(console: &Path) -> Watchdog {
        Watchdog { console: console.to_owned(), length: 0, silence: Duration::ZERO }
    }

    /// Records that the caller has waited for the machine for this time.
    ///
    /// # Errors
    /// If the machine has been silent for too long.
    pub fn waited(&mut self, time: Duration) -> io::Result<()> {
        let length = fs::metadata(&self.console).map_or(0, |file| file.len());
        self.silence = if length == self.length { self.silence + time } else { Duration::ZERO };
        self.length = length;
        if self.silence >= SILENCE || (self.silence >= SILENCE_AFTER_ERROR && self.has_qemu_failed()) {
            let why = format!("the machine has printed nothing for {} s", self.silence.as_secs());
            return Err(io::Error::new(io::ErrorKind::TimedOut, why));
        }
        Ok(())
    }

    fn has_qemu_failed(&self) -> bool {
        qemu::messages(&self.console).lines().any(is_error)
    }
}

fn is_error(line: &str) -> bool {
    line.contains("qemu") && !line.contains("warning:") && !line.contains("info:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_machine_is_given_up_and_sooner_after_an_error() {
        let place = tempfile::tempdir().unwrap();
        let console = place.path().join("console.log");
        let mut watchdog = Watchdog::new(&console);
        fs::write(qemu::log(&console), "qemu-system-x86_64: warning: TCG lacks a feature\n").unwrap();
        watchdog.waited(SILENCE / 2).unwrap();
        assert!(watchdog.waited(SILENCE / 2).is_err());
        fs::write(&console, "progress").unwrap();
        watchdog.waited(SILENCE).unwrap();
        fs::write(qemu::log(&console), "qemu-system-x86_64: Region caches not initialized\n").unwrap();
        watchdog.waited(SILENCE_AFTER_ERROR / 2).unwrap();
        assert!(watchdog.waited(SILENCE_AFTER_ERROR / 2).is_err());
    }
}

//! Copies what a systemd service logs.
//!
//! A `journalctl --follow` process, the follower, streams the log while the service runs. The follower may
//! lag, so at the end a second `journalctl` prints the same log from its start, and only the bytes that the
//! follower has not delivered are appended.

use std::io::{self, Read, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{SystemTime, UNIX_EPOCH};

/// Copies to `W` what a systemd service logs from now on.
pub struct JournalCopy<W> {
    /// The program `journalctl` with the arguments that select the lines.
    select: Vec<String>,
    follower: Child,
    /// Returns the output and the number of bytes that were copied.
    copier: JoinHandle<(W, io::Result<u64>)>,
}

impl<W: Write + Send + 'static> JournalCopy<W> {
    /// Begins to copy what the unit `unit` logs from now on to `output`. `program` is the path of
    /// `journalctl`.
    ///
    /// # Errors
    /// If `journalctl` cannot be run.
    pub fn start(program: &str, unit: &str, mut output: W) -> Result<JournalCopy<W>, String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let since = format!("--since=@{}.{:06}", now.as_secs(), now.subsec_micros());
        let select = [program, "--quiet", "--no-pager", "--output=cat", &since, "--unit", unit];
        let select = select.map(str::to_owned).to_vec();
        let (follower, mut lines) = run(&select, &["--follow", "--no-tail"])?;
        let copier = thread::spawn(move || {
            let copied = io::copy(&mut lines, &mut output);
            (output, copied)
        });
        Ok(JournalCopy { select, follower, copier })
    }

    /// Copies the rest of what the service has logged, which must have ended, and returns the output.
    ///
    /// # Errors
    /// If the log may be incomplete: why.
    pub fn finish(mut self) -> Result<W, String> {
        // Journald may still have to write the last lines. Without this, they are only missing in the copy.
        let mut sync = Command::new(&self.select[0]);
        let _synced = sync.arg("--sync").stdin(Stdio::null()).stdout(Stdio::null()).status();
        // The follower may not have read them yet, so a new `journalctl` reads the rest.
        let _ended = self.follower.kill();
        let _status = self.follower.wait();
        let Ok((mut output, copied)) = self.copier.join() else {
            return Err("cannot copy the journal: a thread has failed; please report this bug".to_owned());
        };

        let (mut reader, mut lines) = run(&self.select, &[])?;
        let rest = copied.and_then(|copied| copy_after(copied, &mut lines, &mut output));
        let _status = reader.wait();
        rest.map_err(|why| format!("cannot copy the last lines of the journal: {why}"))?;
        Ok(output)
    }
}

/// Copies what follows the first `skipped` bytes.
fn copy_after(skipped: u64, lines: &mut ChildStdout, output: &mut impl Write) -> io::Result<()> {
    io::copy(&mut lines.by_ref().take(skipped), &mut io::sink())?;
    io::copy(lines, output)?;
    output.flush()
}

/// Runs `journalctl`, and returns its process and its output.
fn run(select: &[String], more: &[&str]) -> Result<(Child, ChildStdout), String> {
    let mut command = Command::new(&select[0]);
    command.args(&select[1..]).args(more).stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = command.spawn().map_err(|error| format!("cannot run journalctl: {error}"))?;
    let output = child.stdout.take().expect("it is piped");
    Ok((child, output))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::Path;
    use std::time::{Duration, Instant};

    /// Replaces `journalctl`: follows the file `read`, and prints the file `all` otherwise.
    const JOURNALCTL: &str = "#!/bin/sh\n\
        cd \"${0%/*}\"\n\
        case \"$*\" in\n\
        --sync) exit 1 ;;\n\
        *--follow*) touch following; exec tail -f read ;;\n\
        *) cat all ;;\n\
        esac\n";

    fn write(path: &Path, text: &str) {
        fs::write(path, text).unwrap();
    }

    #[test]
    fn lines_that_were_not_read_yet_are_copied_at_the_end() {
        let place = tempfile::tempdir().unwrap();
        let draft = place.path().join("draft");
        let program = place.path().join("journalctl");
        write(&draft, JOURNALCTL);
        // Linux starts no program that is open for writing, and processes of other tests may hold this one
        // open.
        assert!(Command::new("install").args([&draft, &program]).status().unwrap().success());
        write(&place.path().join("read"), "one\ntwo\nth");
        write(&place.path().join("all"), "one\ntwo\nthree\nfour\n");
        let copy = JournalCopy::start(program.to_str().unwrap(), "kv.service", Vec::new()).unwrap();
        let deadline = Instant::now() + Duration::from_secs(10);
        while !place.path().join("following").exists() && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(5));
        }
        assert_eq!(String::from_utf8(copy.finish().unwrap()).unwrap(), "one\ntwo\nthree\nfour\n");
        assert!(JournalCopy::start("/no/such/journalctl", "kv.service", Vec::new()).is_err());
    }
}

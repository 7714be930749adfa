//! The progress of a sweep, which often runs for hours with its output in a file.

use super::{Terminal, continue_warning};
use cluster::HarnessError;
use explore::Listener;
use parking_lot::Mutex;
use std::fs::File;
use std::io::{IsTerminal, stderr};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

/// The pause after a line is a fifth of the time so far, within these limits.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// How long a pipe gets no line, because a program that captures a short sweep wants only its warnings.
const QUIET_PIPE: Duration = Duration::from_secs(30);

/// Like [`Terminal`], but without a terminal it prints some of the progress as lines of their own.
pub struct SweepProgress {
    begun: Instant,
    /// How long after the beginning the first line of each stage may be printed.
    first: Duration,
    /// How long after the beginning the next line may be printed.
    next: Mutex<Duration>,
    /// The findings that come before that line.
    findings: Mutex<Vec<String>>,
}

impl SweepProgress {
    pub fn new() -> SweepProgress {
        let output = stderr().as_fd().try_clone_to_owned().and_then(|output| File::from(output).metadata());
        let first = if output.is_ok_and(|output| output.is_file()) { Duration::ZERO } else { QUIET_PIPE };
        SweepProgress { begun: Instant::now(), first, next: Mutex::new(first), findings: Mutex::default() }
    }

    fn print_findings(&self) {
        for finding in self.findings.lock().drain(..) {
            Terminal.status("");
            continue_warning(&format!("progress: {finding}"));
        }
    }
}

impl Listener for SweepProgress {
    fn status(&self, line: &str) {
        if stderr().is_terminal() {
            self.print_findings();
            return Terminal.status(line);
        }

        let now = self.begun.elapsed();
        let mut next = self.next.lock();
        // An empty line ends a stage, so the first line of the next stage need not wait for the pause.
        if line.is_empty() {
            *next = self.first;
        } else if now >= *next {
            *next = now + (now / 5).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
            self.print_findings();
            continue_warning(&format!("progress: {line}"));
        }
    }

    fn found(&self, text: &str) {
        self.findings.lock().push(text.to_owned());
    }

    fn warning(&self, text: &str) {
        Terminal.warning(text);
    }

    fn error(&self, error: &HarnessError) {
        Terminal.error(error);
    }
}

//! Runs the program of a command, and reports its output while it runs.

use crate::command::{file_in_memory, why_not_started};
use cluster::{Ending, SharedAnswer};
use linux::process;
use linux::tether::Tether;
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The shortest and the longest pause between two looks at a program.
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// The most bytes that are reported at a time.
const CHUNK: u64 = 1 << 20;
/// The exit codes by which shells and container engines report a program that they cannot run.
const NOT_STARTED: [i32; 2] = [126, 127];

/// What has happened to a program since the last report.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Report {
    output: String,
    errors: String,
    /// Its exit code, or why it could not be run; `None` while it runs.
    end: Option<Result<i32, String>>,
}

impl Report {
    /// Returns the report on a program that could not be run.
    pub fn of_error(why: String) -> Report {
        Report { end: Some(Err(why)), ..Report::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.output.is_empty() && self.errors.is_empty() && self.end.is_none()
    }

    /// Adds the report to an answer. Returns how the program has ended, if it has.
    pub fn add_to(self, answer: &SharedAnswer) -> Option<Ending> {
        if let Err(ending) = answer.append(&self.output, &self.errors) {
            return Some(ending);
        }
        let code = match self.end? {
            Ok(code) => code,
            Err(why) => return Some(Ending::Impossible(why)),
        };

        let mut answer = answer.lock();
        answer.exit = Some(code);
        Some(match code {
            0 => Ending::Success,
            _ if NOT_STARTED.contains(&code) => {
                let cause = crate::command::cause(&format!("{}{}", answer.output, answer.errors));
                Ending::Impossible(format!("a program could not be run (exit code {code}): {cause}"))
            }
            _ => Ending::Failure,
        })
    }
}

/// The process that starts a program.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Parent {
    /// The harness. All that the program has started ends with it.
    Harness,
    /// The supervisor of a node. A daemon that the program has started ends with the node.
    Node,
}

/// Runs a program until it exits, or until `report` returns false. That gets a report after each look, also
/// an empty one.
pub fn run(command: Command, parent: Parent, mut report: impl FnMut(Report) -> bool) {
    let mut running = match Running::start(command, parent) {
        Ok(running) => running,
        Err(why) => {
            report(Report::of_error(why));
            return;
        }
    };

    let begin = Instant::now();
    loop {
        let news = running.look().unwrap_or_else(|why| Report::of_error(why.to_string()));
        let has_ended = news.end.is_some();
        if !report(news) || has_ended {
            return;
        }
        sleep((begin.elapsed() / 10).clamp(SHORTEST_PAUSE, LONGEST_PAUSE));
    }
}

/// A program that was started. It is killed when this is dropped.
struct Running {
    child: Child,
    _tether: Option<Tether>,
    output: Stream,
    errors: Stream,
}

impl Running {
    fn start(mut command: Command, parent: Parent) -> Result<Running, String> {
        let started = Running::spawn(&mut command, parent);
        started.map_err(|error| format!("cannot run {}", why_not_started(&command, &error)))
    }

    fn spawn(command: &mut Command, parent: Parent) -> io::Result<Running> {
        let output = Stream { file: file_in_memory()?, offset: 0 };
        let errors = Stream { file: file_in_memory()?, offset: 0 };
        command.stdout(output.file.try_clone()?).stderr(errors.file.try_clone()?);
        let (child, tether) = match parent {
            Parent::Harness => Tether::spawn(command)?,
            Parent::Node => (command.spawn()?, None),
        };
        Ok(Running { child, _tether: tether, output, errors })
    }

    fn look(&mut self) -> io::Result<Report> {
        let status = self.child.try_wait()?;
        let output = self.output.read(status.is_some())?;
        let errors = self.errors.read(status.is_some())?;

        let code = status.map(|status| status.code().unwrap_or(128 + status.signal().unwrap_or(0)));
        let is_read = output.is_empty() && errors.is_empty();
        Ok(Report { output, errors, end: if is_read { code.map(Ok) } else { None } })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Otherwise it was reaped, and another process may have its id.
        if matches!(self.child.try_wait(), Ok(None)) {
            let _ended = process::signal_all(self.child.id(), Signal::SIGKILL as i32);
            let _status = self.child.wait();
        }
    }
}

/// A file to which a program prints, and how far it was read.
struct Stream {
    file: File,
    offset: u64,
}

impl Stream {
    /// Returns the text since the last call. A character that is not complete yet is left for the next one.
    fn read(&mut self, has_ended: bool) -> io::Result<String> {
        let unread = self.file.metadata()?.len().saturating_sub(self.offset);
        let mut bytes = vec![0; unread.min(CHUNK) as usize];
        self.file.read_exact_at(&mut bytes, self.offset)?;
        if let Err(error) = str::from_utf8(&bytes)
            && error.error_len().is_none()
            && (!has_ended || unread > CHUNK)
        {
            bytes.truncate(error.valid_up_to());
        }
        self.offset += bytes.len() as u64;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

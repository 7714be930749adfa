//! Runs a short command of a definition, such as a probe or a check, and collects its output.

use history::typed::shell_word;
use history::wording::shortened;
use linux::output::excess;
use linux::process;
use linux::tether::Tether;
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::signal::Signal;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The number of lines of the longest stack trace that may follow an error.
const MAX_TRACE: usize = 50;
/// The number of characters of a command that an error shows.
const MAX_SHOWN: usize = 1000;

/// A command that has exited.
#[derive(Debug)]
pub struct Finished {
    /// Its exit status.
    pub status: ExitStatus,
    /// Its standard output.
    pub output: String,
    /// Its standard error.
    pub errors: String,
}

/// Returns the command with this program and these arguments, to be run in `directory`.
///
/// # Errors
/// If there is no program.
pub fn prepare(words: &[String], directory: &Path) -> Result<Command, String> {
    let (program, args) = words.split_first().ok_or("the command is empty")?;
    let mut command = Command::new(program);
    command.args(args).current_dir(directory).stdin(Stdio::null());
    command.env_remove(cluster::TASK_VARIABLE);
    Ok(command)
}

/// Returns a command with its working directory as one line, for an error.
pub(crate) fn shown(words: &[String], directory: &Path) -> String {
    let words: Vec<String> = words.iter().map(|word| shown_word(word)).collect();
    let line = shortened(words.join(" "), MAX_SHOWN);
    format!("cd {} && {line}", shown_word(&directory.display().to_string()))
}

/// Quotes a word for a shell, unless that needs escapes. Then it is written as in JSON, because secrets are
/// only found and masked in spellings that are known.
fn shown_word(word: &str) -> String {
    if word.contains(|letter: char| letter == '\'' || letter.is_control()) {
        serde_json::Value::from(word).to_string()
    } else {
        shell_word(word)
    }
}

/// What follows the error of the kernel if a script has the line ends of Windows.
pub(crate) const CRLF: &str = "; its lines end with CRLF, so its interpreter is not found: save it with LF";

/// Returns whether a file is a script whose first line ends with CRLF.
pub(crate) fn has_crlf(file: &Path) -> bool {
    let mut head = [0; 256];
    let length = File::open(file).and_then(|mut file| file.read(&mut head)).unwrap_or(0);
    head[..length]
        .split(|byte| *byte == b'\n')
        .next()
        .is_some_and(|line| line.starts_with(b"#!") && line.ends_with(b"\r"))
}

/// Runs a command for at most `limit`. The harness passes a `stop` flag: the command is killed when the flag
/// becomes true, and leaves no process behind. Without a flag, the command runs as part of a node.
///
/// # Errors
/// If it cannot be started, or was ended.
pub fn run(mut command: Command, limit: Duration, stop: Option<&AtomicBool>) -> Result<Finished, String> {
    let program = command.get_program().display().to_string();
    let failed = |error: io::Error| format!("{program}: {error}");

    // Unlike a pipe, a file does not have to be read meanwhile, and processes that the command leaves behind
    // do not matter.
    let output = file_in_memory().map_err(failed)?;
    let errors = file_in_memory().map_err(failed)?;
    command.stdout(output.try_clone().map_err(failed)?).stderr(errors.try_clone().map_err(failed)?);
    let spawned =
        if stop.is_some() { Tether::spawn(&mut command) } else { command.spawn().map(|child| (child, None)) };
    let (mut child, _tether) = spawned.map_err(|error| why_not_started(&command, &error))?;

    let begin = Instant::now();
    loop {
        let status = child.try_wait().map_err(failed)?;
        let why = if let Some(excess) = excess(&output).or_else(|| excess(&errors)) {
            excess
        } else if let Some(status) = status {
            return Ok(Finished {
                status,
                output: read(output).map_err(failed)?,
                errors: read(errors).map_err(failed)?,
            });
        } else if begin.elapsed() >= limit {
            format!("did not exit within {} s", limit.as_secs_f64())
        } else if stop.is_some_and(|stop| stop.load(Ordering::Relaxed)) {
            "was interrupted".to_owned()
        } else {
            sleep(POLL_INTERVAL.min(limit.saturating_sub(begin.elapsed())));
            continue;
        };
        if status.is_none() {
            // It was not reaped yet, so its id is still its own.
            let _ended = process::signal_all(child.id(), Signal::SIGKILL as i32);
            let _status = child.wait();
        }
        return Err(format!("{program} {why}"));
    }
}

/// Returns the program of a command with the reason why it could not be started.
pub(crate) fn why_not_started(command: &Command, error: &io::Error) -> String {
    let program = command.get_program();
    let script = command.get_current_dir().unwrap_or(Path::new(".")).join(program);
    let is_crlf = error.kind() == io::ErrorKind::NotFound && has_crlf(&script);
    format!("{}: {error}{}", program.display(), if is_crlf { CRLF } else { "" })
}

/// Does work that waits for commands on a thread of its own, so that it blocks no other task.
pub(crate) async fn on_blocking_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?
}

pub(crate) fn file_in_memory() -> io::Result<File> {
    Ok(memfd_create("output", MFdFlags::MFD_CLOEXEC)?.into())
}

impl Finished {
    /// Describes a command that has run elsewhere, with both streams in one.
    pub fn new(status: ExitStatus, output: String) -> Finished {
        Finished { status, output, errors: String::new() }
    }

    /// Returns the output if the command has succeeded.
    ///
    /// # Errors
    /// Otherwise the status and the last lines of its errors, or else of its output.
    pub fn success(self) -> Result<String, String> {
        if self.status.success() {
            return Ok(self.output);
        }
        let text = if self.errors.trim().is_empty() { &self.output } else { &self.errors };
        Err(format!("{}: {}", self.status, cause(text)))
    }
}

/// Returns why a program has failed, from its error output: the last two lines, unless a stack trace follows
/// the error.
pub fn cause(text: &str) -> String {
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let (earlier, last) = lines.split_at(lines.len().saturating_sub(2));
    if !last.iter().any(|line| is_error(line))
        && let Some(error) = earlier.iter().rev().take(MAX_TRACE).find(|line| is_error(line))
    {
        return crate::drivers::excerpt(error);
    }
    crate::drivers::excerpt(&last.join(" "))
}

fn is_error(line: &str) -> bool {
    ["Error:", "Exception:", "panic:"].iter().any(|word| line.contains(word))
}

/// Returns the whole content of a file.
fn read(mut file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_shown_command_is_one_line_in_which_each_argument_can_be_seen() {
        let words = ["kv", "", "a b", "it's\nlong"].map(str::to_owned);
        assert_eq!(super::shown(&words, "/my kv".as_ref()), r#"cd '/my kv' && kv '' 'a b' "it's\nlong""#);
        assert!(super::shown(&["é".repeat(2000)], "/".as_ref()).ends_with("é…"));
    }

    #[test]
    fn the_cause_is_the_error_and_not_the_stack_trace_after_it() {
        assert_eq!(super::cause("x\nError: no module\n  at a.js\n}\n\nNode.js v20\n"), "Error: no module");
        assert_eq!(super::cause("KeyError: 1\nThen:\n  f()\nValueError: 2\n"), "f() ValueError: 2");
    }
}

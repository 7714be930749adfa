//! Limits the output of a command that is read into memory. Logs have their own limit, in
//! [`crate::log_file`].

use crate::process;
use std::fs::File;
use std::io::{self, Read};
use std::process::{Child, Output};
use std::thread;

/// The size in bytes of the longest standard output, and of the longest standard error.
pub const LIMIT: u64 = 64 << 20;

/// Returns what a command has done wrong if this file with its output is too long.
pub fn excess(output: &File) -> Option<String> {
    excess_of(output.metadata().ok()?.len())
}

fn excess_of(length: u64) -> Option<String> {
    (length > LIMIT).then(|| format!("printed more than {} MiB", LIMIT >> 20))
}

fn check_length(length: u64) -> io::Result<()> {
    match excess_of(length) {
        Some(excess) => Err(io::Error::other(format!("it {excess}, which is the limit for a command"))),
        None => Ok(()),
    }
}

/// Checks the size of a file to which a command prints.
///
/// # Errors
/// If it is longer than [`LIMIT`], or its size is unknown.
pub fn check(output: &File) -> io::Result<()> {
    check_length(output.metadata()?.len())
}

/// Appends the rest of a stream to `output`. After an error, `output` has the bytes that were read, so a
/// stream that would block can be continued.
///
/// # Errors
/// If the stream cannot be read, or as soon as `output` is longer than [`LIMIT`].
pub fn append(stream: impl Read, output: &mut Vec<u8>) -> io::Result<()> {
    let room = (LIMIT + 1).saturating_sub(output.len() as u64);
    stream.take(room).read_to_end(output)?;
    check_length(output.len() as u64)
}

/// Reads a stream to its end, and replaces the bytes that are not UTF-8.
///
/// # Errors
/// If it cannot be read, or is longer than [`LIMIT`].
pub fn read_text(stream: impl Read) -> io::Result<String> {
    let mut output = Vec::new();
    append(stream, &mut output)?;
    Ok(String::from_utf8_lossy(&output).into_owned())
}

/// Like [`Child::wait_with_output`], but kills a child that prints too much, and the processes that it has
/// started.
///
/// # Errors
/// If one of its pipes cannot be read, or has more than [`LIMIT`].
pub fn wait_for(mut child: Child) -> io::Result<Output> {
    drop(child.stdin.take());
    let pid = child.id();
    let output_pipe = child.stdout.take();
    let error_pipe = child.stderr.take();

    let errors = thread::spawn(move || read_or_kill(error_pipe, pid));
    let stdout = read_or_kill(output_pipe, pid);
    let stderr = errors.join().unwrap_or_else(|_| Err(io::Error::other("its errors could not be read")));
    // The child is reaped only now, so that its PID was its own while the pipes were read.
    let status = child.wait()?;
    Ok(Output { status, stdout: stdout?, stderr: stderr? })
}

fn read_or_kill(mut pipe: Option<impl Read>, pid: u32) -> io::Result<Vec<u8>> {
    let mut output = Vec::new();
    // The pipe stays open until the kill. If SIGPIPE ended the child first, its children would not be found.
    if let Some(pipe) = &mut pipe
        && let Err(error) = append(pipe, &mut output)
    {
        let _ended = process::signal_all(pid, libc::SIGKILL);
        return Err(error);
    }
    Ok(output)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_output_may_reach_the_limit_and_is_not_read_beyond_it() {
        let mut output = Vec::new();
        append(File::open("/dev/zero").unwrap().take(LIMIT), &mut output).unwrap();
        assert_eq!(output.len() as u64, LIMIT);

        let mut more = &b"abc"[..];
        let why = append(more.by_ref(), &mut output).unwrap_err().to_string();
        assert!(why.contains("printed more than 64 MiB"), "{why}");
        assert_eq!(more, b"bc");
    }
}

//! Recognises the panics, failed assertions and tracebacks in a log, and finds where each one ends.
//!
//! Each runtime has a function that gets the lines from some point on. It returns how many of them belong to
//! a trace that begins there.

use super::Line;
use std::fmt;

/// How many lines of one trace are recognised. Java prints 1,024 frames at most.
const LONGEST_TRACE: usize = 2_000;
/// How many lines the message before a stack may have.
const LONGEST_MESSAGE: usize = 12;
/// The words with which C libraries, C++, Redis and PostgreSQL report a failed assertion.
const ASSERTIONS: [&str; 5] =
    ["Assertion failed", "assertion failed", "ASSERTION FAILED", "TRAP: failed Assert", "terminate called "];

/// What a program has printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    GoPanic,
    RustPanic,
    Traceback,
    /// An exception of Java or Node.
    Exception,
    Assertion,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::GoPanic | Kind::RustPanic => "panic",
            Kind::Traceback => "traceback",
            Kind::Exception => "stack trace",
            Kind::Assertion => "failed assertion",
        })
    }
}

/// Calls `visit` with the lines of each trace and its kind, and with each other line alone.
pub fn split(mut log: impl Iterator<Item = Line>, mut visit: impl FnMut(&[Line], Option<Kind>)) {
    let mut window: Vec<Line> = Vec::new();
    loop {
        window.extend(log.by_ref().take(2 * LONGEST_TRACE - window.len()));
        let is_last = window.len() < 2 * LONGEST_TRACE;
        let texts: Vec<&str> = window.iter().map(|line| without_prefix(&line.text)).collect();

        // A trace that begins in the second half may end after the window.
        let end = if is_last { window.len() } else { LONGEST_TRACE };
        let mut start = 0;
        while start < end {
            let trace = trace_at(&texts[start..]);
            let length = trace.map_or(1, |(_, length)| length);
            visit(&window[start..start + length], trace.map(|(kind, _)| kind));
            start += length;
        }

        if is_last {
            return;
        }
        window.drain(..start);
    }
}

/// Returns the line of a trace that says what has gone wrong.
pub fn message(lines: &[Line], kind: Kind) -> String {
    match (kind, lines) {
        (Kind::Traceback, [.., exception]) => exception.shown(),
        (Kind::RustPanic, [place, message, ..]) if place.text.ends_with(':') => {
            format!("{} {}", place.shown(), message.shown())
        }
        _ => lines.first().map(Line::shown).unwrap_or_default(),
    }
}

/// Removes the time that Tribunal or a container engine has put before each line of a log.
fn without_prefix(line: &str) -> &str {
    let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
    let is_time = word.starts_with(|first: char| first.is_ascii_digit())
        && word.as_bytes().get(10) == Some(&b'T')
        && word.ends_with('Z');
    if is_time { rest } else { line }
}

/// Returns the kind and the length of the trace with which these lines begin. There is at least one line.
fn trace_at(lines: &[&str]) -> Option<(Kind, usize)> {
    if let Some(length) = rust_panic(lines) {
        Some((Kind::RustPanic, length))
    } else if let Some(length) = go_panic(lines) {
        Some((Kind::GoPanic, length))
    } else if let Some(length) = python_traceback(lines) {
        Some((Kind::Traceback, length))
    } else if let Some(length) = exception(lines) {
        Some((Kind::Exception, length))
    } else {
        assertion(lines).map(|length| (Kind::Assertion, length))
    }
}

/// Returns the index of the first line from `start` on that `belongs` rejects.
fn end_of(lines: &[&str], start: usize, belongs: impl Fn(&str) -> bool) -> usize {
    start + lines.iter().skip(start).take_while(|line| belongs(line)).count()
}

/// Returns the index of the line that ends a message of several lines, unless another message begins first.
fn end_of_message(lines: &[&str], is_end: fn(&str) -> bool, is_other: fn(&str) -> bool) -> Option<usize> {
    let mut following = lines.iter().enumerate().skip(1).take(LONGEST_MESSAGE);
    let (index, line) = following.find(|(_, line)| is_end(line) || is_other(line))?;
    if is_end(line) { Some(index) } else { None }
}

fn is_indented(line: &str) -> bool {
    line.starts_with([' ', '\t'])
}

fn begins_rust_panic(line: &str) -> bool {
    line.contains(" panicked at ") && line.contains("thread '")
}

fn follows_rust_message(line: &str) -> bool {
    line == "stack backtrace:" || line.starts_with("note: ") && line.contains("RUST_BACKTRACE")
}

fn rust_panic(lines: &[&str]) -> Option<usize> {
    if !begins_rust_panic(lines[0]) {
        return None;
    }
    // Only the first panic of a process has a note after its message. Before Rust 1.73, the first line had
    // the message too.
    let shortest = if lines[0].ends_with(':') { lines.len().min(2) } else { 1 };
    let message = end_of_message(lines, follows_rust_message, begins_rust_panic).unwrap_or(shortest);
    Some(end_of(lines, message, |line| is_indented(line) || follows_rust_message(line)))
}

fn begins_go_panic(line: &str) -> bool {
    line.starts_with("panic: ") || line.starts_with("fatal error: ") || line.contains(": panic serving ")
}

fn begins_goroutine(line: &str) -> bool {
    line.starts_with("goroutine ") && line.ends_with("]:") || line == "runtime stack:"
}

fn go_panic(lines: &[&str]) -> Option<usize> {
    let stack = if begins_go_panic(lines[0]) {
        match end_of_message(lines, begins_goroutine, begins_go_panic) {
            Some(stack) => stack,
            None => return Some(end_of(lines, 1, is_indented)),
        }
    } else if lines.get(1).is_some_and(|next| begins_goroutine(next)) {
        // A program that recovers from a panic logs a message of its own before the stack.
        1
    } else {
        return None;
    };

    // A frame has a line for its call, and an indented one for its place.
    let mut end = stack + 1;
    loop {
        end += match lines[end..] {
            [_, place, ..] if place.starts_with('\t') => 2,
            [gap, ..] if gap.starts_with("...") && gap.ends_with("elided...") => 1,
            ["", next, ..] if begins_goroutine(next) => 2,
            _ => return Some(end),
        };
    }
}

fn begins_traceback(line: &str) -> bool {
    line.ends_with("Traceback (most recent call last):")
}

/// Returns whether a line begins with the name of a class, as `socket.timeout: timed out` does.
fn names_class(line: &str) -> bool {
    let name = line.split(": ").next().unwrap_or(line);
    !name.is_empty()
        && name.chars().all(|character| character.is_alphanumeric() || "_.<>".contains(character))
}

fn python_traceback(lines: &[&str]) -> Option<usize> {
    // The line before a traceback may name its thread or its request.
    let mut start = match *lines {
        [first, ..] if begins_traceback(first) => 0,
        [first, next, ..] if begins_traceback(next) && first.contains("xception") => 1,
        _ => return None,
    };
    loop {
        let mut end = end_of(lines, start + 1, is_indented);
        if lines.get(end).is_some_and(|line| names_class(line)) {
            end += 1;
        }
        match lines[end..] {
            ["", link, "", next, ..] if link.contains("above exception") && begins_traceback(next) => {
                start = end + 3;
            }
            _ => return Some(end),
        }
    }
}

fn names_exception(line: &str) -> bool {
    line.contains("Exception") || line.contains("Error") || line.contains("Throwable")
}

fn is_frame(line: &str) -> bool {
    is_indented(line) && line.trim_start().starts_with("at ")
}

fn exception(lines: &[&str]) -> Option<usize> {
    if !names_exception(lines[0]) || is_frame(lines[0]) {
        return None;
    }
    let mut end = end_of_message(lines, is_frame, names_exception)?;
    end = end_of(lines, end, |line| is_indented(line) || line.starts_with("Caused by: "));
    // Node prints the fields of an error in braces.
    if lines.get(end) == Some(&"}") {
        end += 1;
    }
    Some(end)
}

fn assertion(lines: &[&str]) -> Option<usize> {
    let line = lines[0];
    let is_of_glibc = line.ends_with("' failed.") && line.contains("Assertion ");
    if is_of_glibc || ASSERTIONS.iter().any(|words| line.contains(words)) {
        // Redis has the expression and its place in the next line.
        Some(end_of(lines, 1, |next| is_indented(next) || next.ends_with("' is not true")))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::node_logs::lines;
    use history::Rng;

    const TRACES: [(Kind, &str); 12] = [
        (
            Kind::GoPanic,
            "panic: nil map\n[signal SIGSEGV]\n\ngoroutine 1 [running]:\nmain.put(0x1)\n\t/a/main.go:9 +0x1f\n\
             created by main.main in goroutine 1\n\t/a/main.go:3 +0x2\n\ngoroutine 2 [select]:\nmain.f()\n\t/a/f.go:1",
        ),
        (
            Kind::GoPanic,
            "2030/01/01 00:00:05 http: panic serving 10.0.0.1:80: no\ngoroutine 5 [running]:\nmain.get()\n\t/a/b.go:7",
        ),
        (
            Kind::GoPanic,
            "recovered: no\ngoroutine 5 [running]:\nruntime/debug.Stack()\n\t/go/stack.go:24 +0x5e",
        ),
        (
            Kind::RustPanic,
            "thread 'main' panicked at src/a.rs:9:5:\ntwo\nlines\nnote: run with `RUST_BACKTRACE=1` to see more",
        ),
        (Kind::RustPanic, "thread 'w' (7) panicked at a.rs:1:1:\nassertion failed\n  left: 1\n right: 2"),
        (
            Kind::Traceback,
            "Exception in thread w:\nTraceback (most recent call last):\n  File \"a.py\", line 3, in f\nKeyError: 1\n\n\
             During handling of the above exception, another exception occurred:\n\n\
             Traceback (most recent call last):\n  File \"a.py\", line 5, in f\n    assert x\nAssertionError",
        ),
        (
            Kind::Traceback,
            "2030-01-01T00:00:00.1Z Traceback (most recent call last):\n\
             2030-01-01T00:00:00.1Z   File \"a.py\", line 3, in f\n2030-01-01T00:00:00.1Z KeyError: 1",
        ),
        (
            Kind::Exception,
            "Exception in thread \"w\" java.lang.IllegalStateException: no\n\tat A.f(A.java:3)\n\
             Caused by: java.io.IOException\n\tat A.g(A.java:9)\n\t... 1 more",
        ),
        (
            Kind::Exception,
            "AssertionError [ERR_ASSERTION]: Expected equal values:\n\n1 !== 2\n\n    at f (/a.js:1:8) {\n  code: 1\n}",
        ),
        (Kind::Assertion, "server: log.c:12: append: Assertion `n > 0' failed."),
        (Kind::Assertion, "Assertion failed: n > 0 (log.c: append: 12)"),
        (
            Kind::Assertion,
            "terminate called after throwing an instance of 'std::out_of_range'\n  what():  at",
        ),
    ];

    fn traces_in(log: &str) -> Vec<(Kind, String)> {
        let mut traces = Vec::new();
        let mut count = 0;
        split(lines(log.as_bytes()), |lines, kind| {
            count += lines.len();
            let texts: Vec<&str> = lines.iter().map(|line| line.text.as_str()).collect();
            traces.extend(kind.map(|kind| (kind, texts.join("\n"))));
        });
        assert_eq!(count, log.lines().count(), "each line is visited once");
        traces
    }

    #[test]
    fn a_trace_is_found_whole_wherever_it_lies_in_a_log() {
        for (kind, trace) in TRACES {
            for before in [0, LONGEST_TRACE - 1, 2 * LONGEST_TRACE - 2] {
                let log = format!("{}{trace}\nsent 7 bytes\n", "sent 1 byte\n".repeat(before));
                assert_eq!(traces_in(&log), [(kind, trace.to_owned())]);
            }
            assert_eq!(traces_in(trace), [(kind, trace.to_owned())]);
        }
    }

    #[test]
    fn ordinary_errors_are_no_traces() {
        let log =
            "Error: connection refused\nretrying\nno need to panic: 3 left\nERROR lost\n    at src/a.rs:3\n";
        assert_eq!(traces_in(&log.replacen("retrying\n", &"retrying\n".repeat(LONGEST_MESSAGE), 1)), []);
    }

    #[test]
    fn any_mixture_of_traces_is_split_without_losing_a_line() {
        let all: Vec<&str> = TRACES.iter().flat_map(|(_, trace)| trace.lines()).collect();
        let mut rng = Rng::new(1);
        for _ in 0..2_000 {
            let log: String = (0..rng.below(12))
                .map(|_| format!("{}\n", all[rng.below(all.len() as u64) as usize]))
                .collect();
            traces_in(&log);
        }
    }
}

//! Parses `history.jsonl` on several threads.

use super::{ReadError, Torn, next_event, read_header};
use crate::TimedEvent;
use crate::pieces::{Parallel, PieceSource, scan_lines};
use crate::stored::outcomes::OpenAssignments;
use std::io::BufRead;

/// Reads a `history.jsonl` event by event like [`scan`](super::scan), but parses it on several cores. It
/// reads a few megabytes ahead of the event that `visit` receives, so it is not suitable for following a file
/// that is being written.
///
/// # Errors
/// If the file cannot be read, has another format, or has an invalid line; or if `visit` returns an error.
pub fn scan_parallel(
    source: impl BufRead + Send,
    visit: impl FnMut(usize, TimedEvent) -> Result<(), ReadError>,
) -> Result<Option<Torn>, ReadError> {
    scan_pieces(Parallel::new(source), visit)
}

/// Reads a `history.jsonl` in pieces.
pub fn scan_pieces(
    mut source: impl PieceSource,
    mut visit: impl FnMut(usize, TimedEvent) -> Result<(), ReadError>,
) -> Result<Option<Torn>, ReadError> {
    let line = read_header(source.reader())?;
    let mut assignments = OpenAssignments::default();
    scan_lines(source, line, next_event, |line, mut entry: TimedEvent| {
        assignments.upgrade(&mut entry.event);
        visit(line, entry)
    })
}

#[cfg(test)]
mod tests {
    use super::super::{MAX_LINE_BYTES, scan};
    use super::*;
    use crate::{Rng, Time};
    use std::io::{self, BufReader, Read};

    /// Lines of every kind: parsed by either parser, blank, invalid.
    const LINES: [&str; 12] = [
        r#"{"time":1,"event":{"invoke":{"process":4,"node":1,"call":{"write":{"key":3,"value":-41}}}}}"#,
        r#"{"time":2,"event":{"complete":{"process":4,"outcome":{"ok":{"list":[1,-2,3]}}}}}"#,
        r#"{"time":3,"event":{"complete":{"process":4,"outcome":{"ok":"done"}}}}"#,
        r#"{"time":4,"event":{"invoke":{"process":4,"node":1,"call":"balances"}}}"#,
        r#"{"time":5, "event":{"phase":"main"}}"#,
        r#"{"time":6,"event":{"died":{"node":2,"how":"a \"quoted\" story, äöü"}}}"#,
        "",
        " \t",
        "\r",
        r#"{"time":7,"event":{"phase":"none"}}"#,
        "garbage",
        "{",
    ];

    /// The number of lines at the beginning of [`LINES`] that are valid.
    const VALID: u64 = 9;

    /// Returns a random file; only some have a header, and only some have invalid lines.
    fn file(rng: &mut Rng) -> Vec<u8> {
        let kinds = if rng.coin(0.3) { LINES.len() as u64 } else { VALID };
        let mut text = "\n".repeat(rng.below(8) as usize / 6);
        text += if rng.coin(0.95) { "{\"tribunal_history\":1}\n" } else { "" };
        for _ in 0..rng.below(60) {
            text += LINES[rng.below(kinds) as usize];
            text += if rng.coin(0.1) { "\r\n" } else { "\n" };
        }
        let mut bytes = text.into_bytes();
        bytes.truncate(bytes.len() - (rng.below(100) as usize).saturating_sub(50).min(bytes.len()));
        bytes
    }

    /// A source that delivers its bytes in small portions and then fails.
    struct Failing<'b>(&'b [u8]);

    impl Read for Failing<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let length = into.len().min(7);
            match self.0.is_empty() {
                true => Err(io::Error::other("the disk is gone")),
                false => self.0.read(&mut into[..length]),
            }
        }
    }

    type Visit<'v> = &'v mut dyn FnMut(usize, TimedEvent) -> Result<(), ReadError>;

    /// Returns the events that a reader passes on, each with its line, and how reading ended. `visit` fails
    /// after `most`.
    fn events(
        most: usize,
        read: impl FnOnce(Visit<'_>) -> Result<Option<Torn>, ReadError>,
    ) -> (Vec<(usize, TimedEvent)>, String) {
        let mut events = Vec::new();
        let end = read(&mut |line, entry| {
            events.push((line, entry));
            match events.len() < most {
                true => Ok(()),
                false => Err(ReadError::Garbled { line, why: "enough".to_owned() }),
            }
        });
        (events, format!("{end:?}"))
    }

    #[test]
    fn any_division_into_pieces_gives_the_same_as_one_thread() {
        let mut rng = Rng::new(15);
        let mut ends = [0; 6];
        for _ in 0..2_000 {
            let bytes = file(&mut rng);
            let most = if rng.coin(0.1) { 1 + rng.below(20) as usize } else { usize::MAX };
            let parsers = 1 + rng.below(3) as usize;
            let size = 1 + rng.below(400) as usize;
            let fails = rng.coin(0.2);
            let source = || -> Box<dyn BufRead + Send + '_> {
                match fails {
                    true => Box::new(BufReader::with_capacity(64, Failing(&bytes))),
                    false => Box::new(&bytes[..]),
                }
            };
            let alone = events(most, |visit| scan(source(), visit));
            let together =
                events(most, |visit| scan_pieces(Parallel { source: source(), parsers, size }, visit));
            assert_eq!(together, alone, "{parsers} parsers, pieces of {size}: {}", bytes.escape_ascii());
            let known = ["Ok(None)", "Torn", "enough", "is gone", "Garbled", "Alien"];
            let end = known.iter().position(|end| alone.1.contains(end));
            ends[end.unwrap_or_else(|| panic!("unexpected end: {}", alone.1))] += 1;
        }
        assert!(ends.iter().all(|count| *count > 20), "some end is rare: {ends:?}");
    }

    #[test]
    fn a_line_that_is_too_long_is_refused_in_any_piece() {
        let header = "{\"tribunal_history\":1}\n";
        let line = |length: usize| format!("{}{}\n", LINES[4], " ".repeat(length - LINES[4].len() - 1));
        let longest = MAX_LINE_BYTES as usize - 1;
        for (length, valid) in [(longest, true), (longest + 1, false), (longest + 2_000, false)] {
            let text = [header, &line(100), &line(length), &line(100)].concat();
            let alone = events(usize::MAX, |visit| scan(text.as_bytes(), visit));
            let pieces = Parallel { source: text.as_bytes(), parsers: 2, size: 1_000 };
            let together = events(usize::MAX, |visit| scan_pieces(pieces, visit));
            assert_eq!((&together, together.0.len()), (&alone, if valid { 3 } else { 1 }), "{length}");
            assert_eq!(together.0[0].1.time, Time(5));
        }
    }
}

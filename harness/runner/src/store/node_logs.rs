//! Reads the logs of nodes and the events of their pods for the report page, with the time of each line on
//! the clock of the history.
//!
//! In the simulator, a line gets the time of its write. Elsewhere it gets the time of its timestamp, if it
//! has one in a common notation. Otherwise it gets the time at which the log grew to include it, which the
//! module `sizes` records during the run. Lines that appeared together with the line before them, as in a
//! stack trace, keep the time of that line.

pub mod panics;
pub mod sizes;
pub mod stack_traces;

use super::files;
use cluster::without_colours;
use history::wording::shortened;
use history::{NodeId, Time};
use jiff::civil;
use jiff::tz::{Offset, TimeZone};
use linux::log_file;
use regex::{Captures, Regex};
use sizes::{LogSizes, WriteTimes};
use stack_traces::Kind;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

/// The name of the log in the directory of a node.
const LOG: &str = "node.log";
/// How long after its write a line may be noticed, if the size of its log is only sampled.
const DELAY_OF_SAMPLES: Duration = Duration::from_millis(100);
/// The largest number of lines of one node.
const MAX_LINES: usize = 2_000;
/// How many lines are read from the beginning of a log, and of a log that has exceeded its limit. Of the rest
/// only the last bytes are read, so that a flood does not delay the report by minutes.
const FIRST_LINES: usize = 500_000;
const FIRST_LINES_OF_FLOOD: usize = 20_000;
const LAST_BYTES: u64 = 256 << 10;
/// The largest number of bytes of a line.
const MAX_BYTES: u64 = 64 << 10;
/// The largest number of characters of a line that are shown.
pub const MAX_CHARACTERS: usize = 400;
/// The largest number of characters of a line that are searched for a time or a panic.
const MAX_SEARCHED: usize = 4_000;
/// The number of lines that are shown from before a moment.
const LAST_LINES: usize = 3;

/// A line of a node's log, for the report page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// When the line was written, as far as that is known; in nanoseconds since the start of the run.
    pub time: Time,
    /// The node that wrote the line.
    pub node: NodeId,
    /// The text of the line, shortened if it is very long.
    pub text: String,
}

/// A line as a log has it, without colours.
pub struct Line {
    /// The offset of its first byte.
    offset: u64,
    text: String,
}

impl Line {
    /// Returns its text without control characters, and shortened if it is very long.
    fn shown(&self) -> String {
        let printable = self.text.chars().filter(|character| *character == '\t' || !character.is_control());
        shortened(printable.take(MAX_CHARACTERS + 1).collect::<String>(), MAX_CHARACTERS)
    }
}

/// Returns the nodes that have a directory in a run.
pub fn nodes(run: &Path) -> Vec<NodeId> {
    let folders = files::optional(files::list(run, "nodes")).unwrap_or_default();
    let mut nodes: Vec<NodeId> =
        folders.iter().filter_map(|folder| folder.file_name()?.to_str()?.parse().ok()).collect();
    nodes.sort();
    nodes
}

/// Reads the lines that the nodes of the run in the directory `run` logged within `period`, of each node at
/// most the last 2,000. `epoch_ns` is when the history began, in nanoseconds since 1970.
pub fn read(run: &Path, epoch_ns: i64, period: &RangeInclusive<Time>) -> Vec<LogLine> {
    let mut lines = Vec::new();
    for node in nodes(run) {
        lines.extend(read_log(lines_of(run, node, LOG), Dates::of_log(run, node, epoch_ns), period));
        lines.extend(read_log(lines_of(run, node, "events.log"), Dates::new(node, epoch_ns), period));
    }
    lines.sort_by_key(|line| (line.time, line.node));
    lines
}

/// Reads the log of a node once, and returns for each of the `moments` the last lines that it logged until
/// then.
pub fn last_lines(run: &Path, epoch_ns: i64, node: NodeId, moments: &[Time]) -> Vec<Vec<LogLine>> {
    let mut last = vec![Vec::new(); moments.len()];
    let mut dates = Dates::of_log(run, node, epoch_ns);
    for line in lines_of(run, node, LOG).filter_map(|line| dates.date(&line)) {
        for (lines, moment) in last.iter_mut().zip(moments) {
            if line.time > *moment {
                continue;
            }
            if lines.len() == LAST_LINES {
                lines.remove(0);
            }
            lines.push(line.clone());
        }
    }
    last
}

/// Calls `visit` with each line of a node's log. Of a panic it gets only the line with the message, and the
/// kind of the panic.
pub fn visit(run: &Path, epoch_ns: i64, node: NodeId, mut visit: impl FnMut(LogLine, Option<Kind>)) {
    let mut dates = Dates::of_log(run, node, epoch_ns);
    stack_traces::split(lines_of(run, node, LOG), |lines, kind| {
        let Some(mut line) = dates.date(&lines[0]) else { return };
        if let Some(kind) = kind {
            line.text = stack_traces::message(lines, kind);
        }
        visit(line, kind);
    });
}

/// Returns whether the lines of a run's logs have the times of their writes.
pub fn are_exact(run: &Path) -> bool {
    nodes(run).into_iter().any(|node| WriteTimes::exist(run, node))
}

/// Returns how long after its write a line of a run's logs may be dated.
pub fn delay(run: &Path) -> Duration {
    if are_exact(run) { Duration::ZERO } else { DELAY_OF_SAMPLES }
}

/// Returns what stays the same when a line is logged again: its text, with `#` for each word that has a
/// digit.
pub fn without_numbers(text: &str) -> String {
    static NUMBERS: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?-u)(?:-?\w*[0-9]\w*[ ,.]*)+").expect("the pattern is constant"));
    NUMBERS.replace_all(text, "#").into_owned()
}

fn read_log(
    all: impl Iterator<Item = Line>,
    mut dates: Dates,
    period: &RangeInclusive<Time>,
) -> VecDeque<LogLine> {
    let mut lines = VecDeque::new();
    for line in all.filter_map(|line| dates.date(&line)).filter(|line| period.contains(&line.time)) {
        lines.push_back(line);
        if lines.len() > MAX_LINES {
            lines.pop_front();
        }
    }
    lines
}

/// Returns the lines of a file in the directory of a node; none if it has no such file.
fn lines_of(run: &Path, node: NodeId, name: &str) -> impl Iterator<Item = Line> + use<> {
    let file = files::optional(files::open(run, sizes::folder(node).join(name)));
    file.into_iter().flat_map(lines_without_flood)
}

/// Returns the lines of a log. Of one with too many, it returns only the first and the last.
fn lines_without_flood(file: File) -> impl Iterator<Item = Line> {
    let length = file.metadata().map_or(0, |file| file.len());
    let mut log = BufReader::new(file);
    let mut left = if log_file::was_shortened(log.get_ref()) { FIRST_LINES_OF_FLOOD } else { FIRST_LINES };
    let mut end = 0;
    std::iter::from_fn(move || {
        if left == 0 && end + LAST_BYTES < length {
            end = log.seek(SeekFrom::Start(length - LAST_BYTES)).ok()?;
            let _rest_of_a_line = next_line(&mut log, &mut end);
        }
        left = left.saturating_sub(1);
        next_line(&mut log, &mut end)
    })
}

/// Returns the lines of a log. A very long line counts as several.
pub fn lines(mut log: impl BufRead) -> impl Iterator<Item = Line> {
    let mut end = 0;
    std::iter::from_fn(move || next_line(&mut log, &mut end))
}

/// Reads the line that begins at the offset `end`, and moves that behind it.
fn next_line(log: &mut impl BufRead, end: &mut u64) -> Option<Line> {
    let mut bytes = Vec::new();
    let length = log.take(MAX_BYTES).read_until(b'\n', &mut bytes).ok()?;
    if length == 0 {
        return None;
    }
    let offset = *end;
    *end += length as u64;

    let mut text = String::from_utf8_lossy(&bytes).trim_end().to_owned();
    if text.len() > MAX_SEARCHED {
        text = text.chars().take(MAX_SEARCHED).collect();
    }
    if text.contains('\x1b') {
        text = without_colours(&text);
    }
    Some(Line { offset, text })
}

/// Gives times to the lines of one log, in their order.
struct Dates {
    node: NodeId,
    epoch_ns: i64,
    writes: WriteTimes,
    sizes: LogSizes,
    /// The time of the previous line, and when that line appeared in the log.
    time: Option<Time>,
    appeared: Option<Time>,
}

impl Dates {
    /// Returns the dates of a file that has only its timestamps.
    fn new(node: NodeId, epoch_ns: i64) -> Dates {
        Dates {
            node,
            epoch_ns,
            writes: WriteTimes::default(),
            sizes: LogSizes::default(),
            time: Some(Time::ZERO),
            appeared: None,
        }
    }

    fn of_log(run: &Path, node: NodeId, epoch_ns: i64) -> Dates {
        let folder = sizes::folder(node);
        let writes = WriteTimes::read(run, &folder, epoch_ns);
        Dates { writes, sizes: LogSizes::read(run, &folder), ..Dates::new(node, epoch_ns) }
    }

    /// Returns a line with its time; `None` if it was logged before the start of the run.
    fn date(&mut self, line: &Line) -> Option<LogLine> {
        let time = self.writes.time_of(line.offset).or_else(|| self.estimate(line))?;
        Some(LogLine { time, node: self.node, text: line.shown() })
    }

    fn estimate(&mut self, line: &Line) -> Option<Time> {
        static TIMESTAMPS: LazyLock<Timestamps> = LazyLock::new(Timestamps::new);

        // Lines that appear together, such as a stack trace, keep the time of the first.
        let appeared = self.sizes.time_of(line.offset);
        if appeared != self.appeared {
            self.time = appeared;
            self.appeared = appeared;
        }
        if let Some(ns) = TIMESTAMPS.find(&line.text) {
            // A line from before the start of the run has no time, and neither have the lines that continue
            // it.
            self.time = u64::try_from(ns.saturating_sub(self.epoch_ns)).ok().map(Time);
        }
        self.time
    }
}

/// Finds times in the notations of common servers.
struct Timestamps {
    /// `2026-12-23T12:49:01.148Z`, `2026/12/23 12:49:01.148`, `2026-12-23 12:49:01,148 UTC`.
    numeric: Regex,
    /// `23 Dec 2026 12:49:01.148`.
    named: Regex,
}

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

impl Timestamps {
    fn new() -> Timestamps {
        Timestamps {
            numeric: with_time_of_day(r"(?<year>[0-9]{4})[-/](?<month>[0-9][0-9])[-/](?<day>[0-9][0-9])[T ]"),
            named: with_time_of_day(r"(?<day>[0-9][0-9]) (?<month>[A-Z][a-z]{2}) (?<year>[0-9]{4}) "),
        }
    }

    /// Returns the first time in the line, in nanoseconds since 1970. A time without a zone is local.
    fn find(&self, line: &str) -> Option<i64> {
        let found = self.numeric.captures(line).or_else(|| self.named.captures(line))?;
        let month = match number(&found, "month") {
            Some(month) => month,
            None => MONTHS.iter().position(|month| *month == &found["month"])? as i8 + 1,
        };
        let part = found.name("part").map_or("0", |part| part.as_str());
        let nanoseconds: i32 = format!("{part:0<9}").parse().ok()?;
        let time = civil::DateTime::new(
            number(&found, "year")?,
            month,
            number(&found, "day")?,
            number(&found, "hour")?,
            number(&found, "minute")?,
            number(&found, "second")?,
            nanoseconds,
        );
        let moment = time.ok()?.to_zoned_datetime(zone(&found)?).ok()?.timestamp();
        i64::try_from(moment.as_nanosecond()).ok()
    }
}

/// Returns the pattern for a date in this notation that is followed by a time of day.
fn with_time_of_day(date: &str) -> Regex {
    let clock = r"(?<hour>[0-9][0-9]):(?<minute>[0-9][0-9]):(?<second>[0-9][0-9])(?:[.,](?<part>[0-9]{1,9}))?[0-9]* ?(?<zone>Z|UTC|GMT|[+-][0-9][0-9]:?[0-9][0-9])?";
    Regex::new(&format!("{date}{clock}")).expect("the pattern is constant")
}

fn number<N: std::str::FromStr>(found: &Captures<'_>, group: &str) -> Option<N> {
    found.name(group)?.as_str().parse().ok()
}

fn zone(found: &Captures<'_>) -> Option<TimeZone> {
    let Some(zone) = found.name("zone").map(|zone| zone.as_str()) else { return Some(TimeZone::system()) };
    let Some(sign) = zone.chars().next().filter(|sign| "+-".contains(*sign)) else {
        return Some(TimeZone::UTC);
    };
    let digits: String = zone.chars().filter(char::is_ascii_digit).collect();
    let hours: i32 = digits.get(..2)?.parse().ok()?;
    let minutes: i32 = digits.get(2..)?.parse().ok()?;
    let seconds = (hours * 60 + minutes) * 60;
    Offset::from_seconds(if sign == '-' { -seconds } else { seconds }).ok().map(TimeZone::fixed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn times_of_common_servers_are_found() {
        let timestamps = Timestamps::new();
        let expected = 1_798_030_141_148_000_000;
        for line in [
            "2026-12-23T12:49:01.148Z  INFO n1 serves clients",
            r#"{"level":"info","ts":"2026-12-23T12:49:01.148Z","msg":"ready"}"#,
            "2026-12-23 12:49:01.148 UTC [17] LOG:  ready",
            "2026-12-23T14:49:01.148+02:00 ready",
            "2026-12-23T07:49:01.148-0500 ready",
            "17:M 23 Dec 2026 12:49:01.148 GMT * Ready",
        ] {
            assert_eq!(timestamps.find(line), Some(expected), "{line}");
        }
        // These have the local time.
        for line in ["[17] 2026/12/23 12:49:01.148000 [INF] ready", "2026-12-23 12:49:01,148 [myid:1] - INFO"]
        {
            assert!(
                timestamps.find(line).is_some_and(|time| time.abs_diff(expected) <= 86_400_000_000_000),
                "{line}"
            );
        }
        for line in ["ready", "2026-13-45 99:00:00 x", "at 12:49:01"] {
            assert_eq!(timestamps.find(line), None, "{line}");
        }
    }

    #[test]
    fn the_last_lines_before_a_moment_are_found_however_many_follow() {
        let run = tempfile::tempdir().unwrap();
        let line = |second: usize| format!("2026-12-23T12:49:0{second}Z line {second}\n");
        let log: String = (1..=5).chain([9; MAX_LINES + 1]).map(line).collect();
        fs::create_dir_all(run.path().join("nodes/n2")).unwrap();
        fs::write(run.path().join("nodes/n2/node.log"), log).unwrap();
        let epoch = 1_798_030_140_000_000_000;
        let moments = [0, 1, 6].map(Time::from_secs);
        let seconds = |lines: &Vec<LogLine>| lines.iter().map(|line| line.time.0 / 1_000_000_000).collect();
        let last: Vec<Vec<u64>> =
            last_lines(run.path(), epoch, NodeId(2), &moments).iter().map(seconds).collect();
        assert_eq!(last, [vec![], vec![1], vec![3, 4, 5]]);
        assert_eq!(last_lines(run.path(), epoch, NodeId(1), &moments), [[], [], []]);
    }

    #[test]
    fn lines_without_a_time_belong_to_the_one_before() {
        let log = "start\n2026-12-23T12:49:01Z panic\n  at main.rs:7\n2026-12-23T12:49:05Z end\n";
        let period = Time::ZERO..=Time::from_secs(3);
        let epoch = 1_798_030_140_000_000_000;
        let lines = read_log(lines(log.as_bytes()), Dates::new(NodeId(2), epoch), &period);
        let texts: Vec<(u64, &str)> = lines.iter().map(|line| (line.time.0, line.text.as_str())).collect();
        assert_eq!(
            texts,
            [(0, "start"), (1_000_000_000, "2026-12-23T12:49:01Z panic"), (1_000_000_000, "  at main.rs:7")]
        );
    }

    #[test]
    fn the_time_of_a_write_counts_before_a_wrong_clock_and_a_sample() {
        let run = tempfile::tempdir().unwrap();
        let node = run.path().join("nodes/n1");
        fs::create_dir_all(&node).unwrap();
        fs::write(node.join("node.log"), "a\n1970-01-01T00:00:09Z b\nc\n").unwrap();
        fs::write(node.join("log.times"), "1005 2\n1007 25\n").unwrap();
        fs::write(node.join("log.sizes"), "90 27\n").unwrap();

        let lines = read(run.path(), 1000, &(Time::ZERO..=Time::NEVER));
        let times: Vec<u64> = lines.iter().map(|line| line.time.0).collect();
        assert_eq!(times, [5, 7, 90]);
    }

    #[test]
    fn lines_without_a_time_have_that_at_which_they_appeared() {
        let run = tempfile::tempdir().unwrap();
        fs::create_dir_all(run.path().join("nodes/n1")).unwrap();
        let mut sizes = sizes::SizeWriter::of(run.path());
        let mut log = String::new();
        for (second, more) in [(1, "a\nb\n"), (2, ""), (4, "2026-12-23T12:49:03Z c\n  d\n"), (7, "e\n")] {
            log += more;
            fs::write(run.path().join("nodes/n1/node.log"), &log).unwrap();
            sizes.record(Time::from_secs(second), &[NodeId(1)]);
        }

        let lines = read(run.path(), 1_798_030_140_000_000_000, &(Time::ZERO..=Time::NEVER));
        assert_eq!(Vec::from_iter(lines.iter().map(|line| line.time)), [1, 1, 3, 3, 7].map(Time::from_secs));
    }
}

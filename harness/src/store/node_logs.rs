//! Reads the logs of nodes and the events of their pods for the report page, with the time of each line on
//! the clock of the history.
//!
//! A line gets the time of its timestamp, if it has one in a common notation. Otherwise it gets the time at
//! which the log grew to include it, which the module `sizes` records during the run. Lines that appeared
//! together with the line before them, as in a stack trace, keep the time of that line.

pub(crate) mod sizes;

use super::files;
use history::{NodeId, Time};
use jiff::civil;
use jiff::tz::{Offset, TimeZone};
use regex::{Captures, Regex};
use sizes::LogSizes;
use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};
use std::ops::RangeInclusive;
use std::path::Path;

/// The largest number of lines of one node.
const MAX_LINES: usize = 2_000;
/// The largest number of bytes of a line.
const MAX_BYTES: u64 = 64 << 10;
/// The largest number of characters of a line that are shown.
const MAX_CHARACTERS: usize = 400;
/// The number of lines that are shown from before a moment.
const LAST_LINES: usize = 3;

/// A line of a node's log, for the report page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// The time in the line, which is that of the node's own clock, or else when it appeared; in nanoseconds
    /// since the start of the run.
    pub time: Time,
    /// The node that wrote the line.
    pub node: NodeId,
    /// The text of the line, shortened if it is very long.
    pub text: String,
}

/// Reads the lines that the nodes of the run in the directory `run` logged within `period`, of each node at
/// most the last 2,000. `epoch_ns` is when the history began, in nanoseconds since 1970. A line without a
/// time gets the time at which it appeared in the log. In runs that did not record that, it gets the time of
/// the line before it.
pub fn read(run: &Path, epoch_ns: i64, period: &RangeInclusive<Time>) -> Vec<LogLine> {
    let timestamps = Timestamps::new();
    let mut lines = Vec::new();
    for folder in files::optional(files::list(run, "nodes")).unwrap_or_default() {
        let Some(node) = folder.file_name().and_then(|name| name.to_str()?.parse().ok()) else { continue };
        for name in ["node.log", "events.log"] {
            let Some(file) = files::optional(files::open(run, folder.join(name))) else { continue };
            let sizes = if name == "node.log" { LogSizes::read(run, &folder) } else { LogSizes::default() };
            lines.extend(read_log(BufReader::new(file), &sizes, node, epoch_ns, period, &timestamps));
        }
    }
    lines.sort_by_key(|line| (line.time, line.node));
    lines
}

/// Reads the log of a node once, and returns for each of the `moments` the last lines that it logged until
/// then.
pub fn last_lines(run: &Path, epoch_ns: i64, node: NodeId, moments: &[Time]) -> Vec<Vec<LogLine>> {
    let mut last = vec![Vec::new(); moments.len()];
    let folder = sizes::folder(node);
    let Some(file) = files::optional(files::open(run, folder.join("node.log"))) else { return last };
    let sizes = LogSizes::read(run, &folder);
    visit_lines(BufReader::new(file), &sizes, node, epoch_ns, &Timestamps::new(), |line| {
        for (lines, moment) in last.iter_mut().zip(moments) {
            if line.time > *moment {
                continue;
            }
            if lines.len() == LAST_LINES {
                lines.remove(0);
            }
            lines.push(line.clone());
        }
    });
    last
}

fn read_log(
    file: impl BufRead,
    sizes: &LogSizes,
    node: NodeId,
    epoch_ns: i64,
    period: &RangeInclusive<Time>,
    timestamps: &Timestamps,
) -> VecDeque<LogLine> {
    let mut lines = VecDeque::new();
    visit_lines(file, sizes, node, epoch_ns, timestamps, |line| {
        if period.contains(&line.time) {
            lines.push_back(line);
            if lines.len() > MAX_LINES {
                lines.pop_front();
            }
        }
    });
    lines
}

/// Calls `visit` with each line that was logged since the start of the run.
fn visit_lines(
    mut file: impl BufRead,
    sizes: &LogSizes,
    node: NodeId,
    epoch_ns: i64,
    timestamps: &Timestamps,
    mut visit: impl FnMut(LogLine),
) {
    let mut bytes = Vec::new();
    let mut time = Some(Time::ZERO);
    let mut offset = 0;
    let mut appeared_before = None;
    loop {
        bytes.clear();
        match file.by_ref().take(MAX_BYTES).read_until(b'\n', &mut bytes) {
            Ok(0) | Err(_) => return,
            Ok(_) => {}
        }

        // Lines that appear together, such as a stack trace, keep the time of the first.
        let appeared = sizes.time_of(offset);
        if appeared != appeared_before {
            time = appeared;
            appeared_before = appeared;
        }
        offset += bytes.len() as u64;

        let text = String::from_utf8_lossy(&bytes);
        if let Some(ns) = timestamps.find(&text) {
            // A line from before the start of the run has no time, and neither have the lines that continue
            // it.
            time = u64::try_from(ns.saturating_sub(epoch_ns)).ok().map(Time);
        }
        if let Some(time) = time {
            visit(LogLine { time, node, text: text.trim_end().chars().take(MAX_CHARACTERS).collect() });
        }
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
        let moment = time.ok()?.to_zoned(zone(&found)?).ok()?.timestamp();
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
        let lines =
            read_log(log.as_bytes(), &LogSizes::default(), NodeId(2), epoch, &period, &Timestamps::new());
        let texts: Vec<(u64, &str)> = lines.iter().map(|line| (line.time.0, line.text.as_str())).collect();
        assert_eq!(
            texts,
            [(0, "start"), (1_000_000_000, "2026-12-23T12:49:01Z panic"), (1_000_000_000, "  at main.rs:7")]
        );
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

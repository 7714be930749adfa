//! Formats measurements as a table or as JSON.

use super::machine::Machine;
use super::measure::CheckerMeasurement;
use super::peer::PeerMeasurement;
use super::rows::Benchmark;
use checkers::Verdict;
use runner::report::count::counted;
use serde_json::json;
use std::fmt::Write;

/// A benchmark with its measurements, to be printed as a line of the table.
pub struct Line<'l> {
    /// The benchmark, with its goals.
    pub row: &'l Benchmark,
    /// The measurements.
    pub measured: &'l CheckerMeasurement,
    /// The measurements of another checker on the same history.
    pub peer: Option<&'l PeerMeasurement>,
}

/// Formats measurements as the lines of a table or as JSON, and counts wrong verdicts and missed goals.
pub struct Table {
    machine: Machine,
    json: bool,
    lines: usize,
    wrong: usize,
    missed: usize,
}

/// The overhead of `tribunal check` is computed only if reading and checking take at least this many seconds.
/// Below that, process startup dominates.
const MIN_COMPARED_SECONDS: f64 = 0.05;

/// The goal for the total time of `tribunal check`, as a multiple of the time for reading and checking.
const MAX_OVERHEAD: f64 = 2.0;

/// A goal that a benchmark has missed.
struct MissedGoal {
    /// The column of the table that shows it.
    column: &'static str,
    /// Its name in JSON.
    name: &'static str,
}

impl Line<'_> {
    /// Returns the verdicts that differ from the expected ones, each with the name of its history.
    fn wrong(&self) -> &[String] {
        &self.measured.wrong
    }

    /// Returns the verdict on the checker: invalid if one of its verdicts was wrong, and unknown if it
    /// reached none.
    pub fn verdict(&self) -> Verdict {
        match (self.wrong(), self.measured.undecided) {
            ([], 0) => Verdict::Valid,
            ([], _) => Verdict::Unknown,
            _ => Verdict::Invalid,
        }
    }

    /// Returns the time of the peer checker divided by Tribunal's. If the peer gave up, this is a lower
    /// bound.
    fn ratio(&self) -> Option<f64> {
        Some(self.peer?.seconds / self.measured.checking?)
    }

    /// Describes the result of the other checker.
    fn peer(&self) -> Option<String> {
        let PeerMeasurement { name, verdict, seconds: time, memory } = self.peer?;
        let time = seconds(*time);
        let mib = memory >> 20;
        let ratio = self.ratio()?;
        Some(match verdict {
            Verdict::Unknown => format!("{name}: gave up after {time}, {mib} MiB (more than ×{ratio:.1})"),
            _ => format!("{name}: {verdict} in {time}, {mib} MiB (×{ratio:.1})"),
        })
    }

    /// Returns the total time of `tribunal check` divided by the time for reading and checking.
    fn overhead(&self) -> Option<f64> {
        let total = self.measured.total.as_ref()?;
        let measured = self.measured;
        let parts = measured.reading + measured.checking?;
        if parts >= MIN_COMPARED_SECONDS { Some(total.seconds / parts) } else { None }
    }

    /// Returns the missed goals.
    fn missed(&self) -> Vec<MissedGoal> {
        let goal = self.row.goal;
        let measured = self.measured;
        let mut missed = Vec::new();
        if measured.undecided > 0 {
            missed.push(MissedGoal { column: "verdict", name: "undecided" });
        }
        if let (Some(limit), Some(checking)) = (goal.seconds, measured.checking)
            && checking > limit
        {
            missed.push(MissedGoal { column: "check", name: "time" });
        }
        if goal.mib.is_some_and(|limit| measured.memory >> 20 > limit) {
            missed.push(MissedGoal { column: "memory", name: "memory" });
        }
        if self.overhead().is_some_and(|overhead| overhead > MAX_OVERHEAD) {
            missed.push(MissedGoal { column: "total", name: "whole" });
        }
        if goal.rate.is_some_and(|rate| self.rate() < rate) {
            missed.push(MissedGoal { column: "read", name: "reading" });
        }
        missed
    }

    /// Returns the events that one core reads per second.
    fn rate(&self) -> f64 {
        self.measured.events as f64 / self.measured.reading_processor.max(1e-6)
    }

    /// Returns the cell of the column `goal`: the goals, and whether they were met.
    fn goal(&self) -> String {
        let goal = self.row.goal;
        let parts = [
            goal.seconds.map(seconds),
            goal.mib.map(|mib| format!("{mib} MiB")),
            goal.rate.map(|rate| format!("{:.0} M/s", rate / 1e6)),
        ];
        let goal: Vec<String> = parts.into_iter().flatten().collect();
        let missed: Vec<&str> = self.missed().iter().map(|missed| missed.column).collect();
        match (goal.is_empty(), missed.is_empty()) {
            (true, true) => String::new(),
            (false, true) => format!("{}: met", goal.join(", ")),
            (true, false) => format!("MISSED ({})", missed.join(", ")),
            (false, false) => format!("{}: MISSED ({})", goal.join(", "), missed.join(", ")),
        }
    }
}

impl Table {
    /// Creates an empty table of measurements on `machine`. With `json`, each line is a JSON object.
    pub fn new(machine: Machine, json: bool) -> Table {
        Table { machine, json, lines: 0, wrong: 0, missed: 0 }
    }

    /// Returns the text before the first line: the hardware, and the names of the columns.
    pub fn header(&self) -> String {
        if self.json {
            return format!("{}\n", json!({"machine": self.machine}));
        }
        let Machine { processor, cores, memory_gib, kernel, tribunal, load } = &self.machine;
        format!(
            "{processor}, {cores} cores, {memory_gib} GiB, Linux {kernel}, load {load}, tribunal {tribunal}\n\
             read: events per second that one core reads from disk; check: time for checking in memory, on all cores; cpu: its \
             CPU time;\n\
             memory: its peak, without the history; total: time and peak memory of a `tribunal check` process; peer: the checker of --peer \
             (× how many times as long its check took)\n\n\
             {}",
            columns(["work", "events", "read", "check", "cpu", "memory", "verdict", "total", "goal", "peer"])
        )
    }

    /// Formats the measurements of one benchmark, followed by its wrong verdicts, and counts its failures.
    pub fn line(&mut self, line: &Line<'_>) -> String {
        let Line { row, measured, .. } = line;
        let missed = line.missed();
        let wrong = line.wrong();
        self.lines += 1;
        if !missed.is_empty() {
            self.missed += 1;
        }
        if !wrong.is_empty() {
            self.wrong += 1;
        }

        if self.json {
            let ratio = line.ratio();
            let overhead = line.overhead();
            let missed: Vec<&str> = missed.iter().map(|missed| missed.name).collect();
            let row = json!({
                "work": row.name, "measured": measured, "goal_seconds": row.goal.seconds, "goal_mib": row.goal.mib,
                "goal_rate": row.goal.rate, "peer": line.peer(), "ratio": ratio,
                "overhead": overhead, "missed": missed,
            });
            return format!("{row}\n");
        }

        let is_checked = measured.checking.is_some();
        let cpu = if is_checked { seconds(measured.processor) } else { String::new() };
        let memory = if is_checked { mib(measured.memory) } else { String::new() };
        let total = measured.total.as_ref();
        let total = total.map(|total| format!("{}, {}", seconds(total.seconds), mib(total.memory)));
        let mut text = columns([
            row.name,
            &measured.events.to_string(),
            &format!("{:.2} M/s", line.rate() / 1e6),
            &measured.checking.map(seconds).unwrap_or_default(),
            &cpu,
            &memory,
            measured.verdict.as_deref().unwrap_or_default(),
            &total.unwrap_or_default(),
            &line.goal(),
            &line.peer().unwrap_or_default(),
        ]);
        for wrong in wrong {
            let _ = writeln!(text, "  WRONG: {wrong}");
        }
        text
    }

    /// Returns the text after the last line: the number of benchmarks, wrong verdicts and missed goals.
    pub fn footer(&self) -> String {
        if self.json {
            return String::new();
        }
        let rows = counted(self.lines, "row", "rows");
        format!("\n{rows}, {} with a wrong verdict, {} that missed a goal\n", self.wrong, self.missed)
    }
}

fn columns(cells: [&str; 10]) -> String {
    let [work, events, read, check, cpu, memory, verdict, total, goal, peer] = cells;
    let line = format!(
        "{work:<51} {events:>9} {read:>9} {check:>9} {cpu:>9} {memory:>8}  {verdict:<9} {total:<18} {goal:<34} {peer}"
    );
    format!("{}\n", line.trim_end())
}

fn mib(bytes: u64) -> String {
    format!("{} MiB", bytes >> 20)
}

/// Formats a duration in a suitable unit.
fn seconds(seconds: f64) -> String {
    match seconds {
        small if small < 0.001 => format!("{:.0} µs", small * 1e6),
        small if small < 0.1 => format!("{:.1} ms", small * 1e3),
        small if small < 1.0 => format!("{:.0} ms", small * 1e3),
        large => format!("{large:.2} s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::measure::Total;
    use crate::bench::rows;

    #[test]
    fn missed_goals_are_named_like_their_columns() {
        let row = rows::all().into_iter().find(|row| row.goal.seconds.is_some()).expect("a row has a goal");
        let measured = CheckerMeasurement {
            events: 1,
            reading: 0.01,
            reading_processor: 0.01,
            checking: Some(1e3),
            processor: 1.0,
            memory: 1 << 40,
            verdict: None,
            wrong: Vec::new(),
            undecided: 1,
            total: Some(Total { seconds: 1e4, memory: 1 }),
        };
        let row = rows::Benchmark { goal: rows::Goal { mib: Some(1), rate: Some(1e9), ..row.goal }, ..row };
        let line = Line { row: &row, measured: &measured, peer: None };
        let mut table = Table::new(Machine::here(), false);
        let header = table.header();
        let columns: Vec<&str> = header.lines().last().expect("it has lines").split_whitespace().collect();
        let text = table.line(&line);
        let missed =
            text.split("MISSED (").nth(1).and_then(|rest| rest.split(')').next()).expect("goals are missed");
        let missed: Vec<&str> = missed.split(", ").collect();
        assert_eq!(missed, ["verdict", "check", "memory", "total", "read"]);
        assert!(missed.iter().all(|name| columns.contains(name)), "{columns:?}");
        let json: serde_json::Value =
            serde_json::from_str(&Table::new(Machine::here(), true).line(&line)).expect("it is JSON");
        assert_eq!(json["missed"], json!(["undecided", "time", "memory", "whole", "reading"]));
    }
}

//! Collects the panics in the logs of a run. Here, failed assertions and tracebacks count as panics too.

use super::stack_traces::{self, Kind};
use super::{Dates, LOG, Line, lines_of, nodes, without_numbers};
use history::{NodeId, Time};
use regex::Regex;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;

/// How many lines are kept from the beginning of a long trace, and from its end.
const FIRST_LINES: usize = 60;
const LAST_LINES: usize = 20;
/// The largest number of different panics that are kept while the logs are read.
const MAX_DIFFERENT: usize = 100;

/// A panic, a failed assertion or a traceback.
#[derive(Debug, Clone)]
pub struct Panic {
    pub kind: Kind,
    pub node: NodeId,
    pub time: Time,
    /// The line that says what has gone wrong.
    pub message: String,
    /// All its lines. The middle of a very long trace is replaced by a line that says so.
    pub lines: Vec<String>,
    /// How often the nodes have logged it, with the same places in the code.
    pub count: usize,
}

impl Panic {
    fn new(lines: &[Line], kind: Kind, node: NodeId, time: Time) -> Panic {
        let mut shown: Vec<String> = lines.iter().map(|line| line.shown().replace('\t', "    ")).collect();
        if shown.len() > FIRST_LINES + LAST_LINES + 1 {
            let middle = FIRST_LINES..shown.len() - LAST_LINES;
            let gap = format!("… {} more lines are in nodes/n{}/{LOG}", middle.len(), node.0);
            shown.splice(middle, [gap]);
        }
        Panic { kind, node, time, message: stack_traces::message(lines, kind), lines: shown, count: 1 }
    }

    /// Returns what stays the same if it is logged again: its message without numbers, and its places.
    fn identity(&self) -> String {
        static PLACE: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r#"(?-u)\w+\.[a-z]+(?::|", line )[0-9]+"#).expect("the pattern is constant")
        });
        let mut identity = without_numbers(&self.message);
        for place in self.lines.iter().flat_map(|line| PLACE.find_iter(line)) {
            identity += place.as_str();
        }
        identity
    }

    /// Orders the panics until a time from the last to the first, and then the later ones.
    fn distance_to(&self, time: Time) -> (bool, u64) {
        (self.time > time, self.time.0.abs_diff(time.0))
    }

    /// Returns whether it is the trace of an exception that the program has caught and logged.
    pub fn was_caught(&self) -> bool {
        self.kind == Kind::Exception && !self.has_ended_thread()
    }

    /// Returns whether it has ended a thread, and usually not the process.
    pub fn has_ended_thread(&self) -> bool {
        self.kind == Kind::RustPanic || self.lines[0].contains("Exception in thread")
    }
}

/// Returns the different panics of a run, each with its last occurrence until the time `near`. The nearest
/// comes first. `epoch_ns` is when the history began, in nanoseconds since 1970.
pub fn read(run: &Path, epoch_ns: i64, near: Time) -> Vec<Panic> {
    let mut different = BTreeMap::<String, Panic>::new();
    for node in nodes(run) {
        let mut dates = Dates::of_log(run, node, epoch_ns);
        stack_traces::split(lines_of(run, node, LOG), |lines, kind| {
            let Some(kind) = kind else { return };
            let time = dates.date(&lines[0]).map_or(Time::ZERO, |line| line.time);
            add(&mut different, Panic::new(lines, kind, node, time), near);
        });
    }

    let mut panics: Vec<Panic> = different.into_values().collect();
    panics.sort_by_key(|panic| panic.distance_to(near));
    panics
}

fn add(different: &mut BTreeMap<String, Panic>, panic: Panic, near: Time) {
    let identity = panic.identity();
    if let Some(known) = different.get_mut(&identity) {
        let count = known.count + 1;
        if panic.distance_to(near) < known.distance_to(near) {
            *known = panic;
        }
        known.count = count;
        return;
    }

    different.insert(identity, panic);
    if different.len() > MAX_DIFFERENT
        && let Some((farthest, _)) = different.iter().max_by_key(|(_, panic)| panic.distance_to(near))
    {
        different.remove(&farthest.clone());
    }
}

/// Calls `visit` with each panic in the log of a node. The panics have no times.
pub fn visit(run: &Path, node: NodeId, mut visit: impl FnMut(Panic)) {
    stack_traces::split(lines_of(run, node, LOG), |lines, kind| {
        if let Some(kind) = kind {
            visit(Panic::new(lines, kind, node, Time::ZERO));
        }
    });
}

/// Returns the last panic that has ended a thread of a node, or else its last panic. It has no time.
pub fn of_dead_thread(run: &Path, node: NodeId) -> Option<Panic> {
    let mut last: Option<Panic> = None;
    visit(run, node, |panic| {
        if panic.has_ended_thread() || !last.as_ref().is_some_and(Panic::has_ended_thread) {
            last = Some(panic);
        }
    });
    last
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use tempfile::TempDir;

    fn run_with(log: &str) -> TempDir {
        let run = tempfile::tempdir().unwrap();
        fs::create_dir_all(run.path().join("nodes/n1")).unwrap();
        fs::write(run.path().join("nodes/n1/node.log"), log).unwrap();
        run
    }

    #[test]
    fn panics_are_the_same_only_with_the_same_lines_of_code() {
        fn panic(second: u64, line: u64) -> String {
            format!("1970-01-01T00:00:0{second}Z thread 'w' panicked at a.rs:{line}:1:\nno entry {second}\n")
        }
        let run = run_with(&[panic(1, 7), panic(2, 9), panic(3, 7), panic(5, 7)].concat());
        let panics = read(run.path(), 0, Time::from_secs(4));
        let found: Vec<_> = panics.iter().map(|panic| (panic.time, panic.count)).collect();
        assert_eq!(found, [(Time::from_secs(3), 3), (Time::from_secs(2), 1)]);
    }

    #[test]
    fn a_long_trace_keeps_both_ends_and_a_dead_thread_comes_before_a_failed_request() {
        let traceback = "Traceback (most recent call last):\n";
        let frames = "  File \"a.py\", line 1, in f\n".repeat(100);
        let run = run_with(&format!(
            "Exception in thread w:\n{traceback}{frames}KeyError: \x1b[31m1\x07\n{traceback}  File\nBrokenPipeError\n"
        ));
        let panic = of_dead_thread(run.path(), NodeId(1)).unwrap();
        assert_eq!(panic.lines[FIRST_LINES], "… 23 more lines are in nodes/n1/node.log");
        assert_eq!(panic.lines.last().unwrap(), "KeyError: 1");
    }
}

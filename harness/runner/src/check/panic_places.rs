//! Adds the file and the line of a Go panic to the explanation of the exit that it has caused.
//!
//! A history has only the message of such a panic and its function. One function may panic with the same
//! message in several places, for different bugs. The log of the node has the place.

use crate::store::node_logs::panics;
use checkers::Report;
use history::{Event, History, NodeId};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

/// What precedes the place, at the end of an explanation.
const BEFORE_PLACE: &str = "\nIt panicked at ";

/// Adds its place to each exit in these reports that a Go panic has caused.
pub fn add(reports: &mut [Report], run: &Path, history: &History) {
    let mut logged = BTreeMap::new();
    for report in reports.iter_mut().filter(|report| report.checker == "deaths") {
        for anomaly in &mut report.anomalies {
            let [index] = anomaly.events[..] else { continue };
            let Some(exit) = history.entries().get(index).map(|entry| &entry.event) else { continue };
            let Event::Died { node, how } = exit else { continue };
            let places = logged.entry((*node, how)).or_insert_with(|| places(run, *node, how));

            // The same exits and the same panics have the same order, unless one of them is missing.
            let entries = history.entries().iter().enumerate();
            let exits: Vec<usize> =
                entries.filter(|(_, entry)| entry.event == *exit).map(|(at, _)| at).collect();
            let place = if places.iter().all(|place| *place == places[0]) {
                places.first()
            } else if exits.len() == places.len() {
                places.get(exits.partition_point(|earlier| *earlier < index))
            } else {
                None
            };
            if let Some(place) = place {
                let _ = write!(anomaly.story, "{BEFORE_PLACE}{place}.");
            }
        }
    }
}

/// Splits an explanation into what the history says, and the place of its panic.
pub fn split(explanation: &str) -> (&str, Option<&str>) {
    match explanation.rsplit_once(BEFORE_PLACE) {
        Some((rest, place)) => (rest, Some(place.trim_end_matches('.'))),
        None => (explanation, None),
    }
}

/// Returns the place of each panic of a node with the message and the function that `how` ends with.
fn places(run: &Path, node: NodeId, how: &str) -> Vec<String> {
    let Some((status, function)) = how.rsplit_once(", in ") else { return Vec::new() };
    let call = format!("{function}(");
    let mut places = Vec::new();
    panics::visit(run, node, |panic| {
        // A frame has a line for its call, and one such as `/src/raft.go:408 +0x656`.
        let frame = panic.lines.windows(2).find(|frame| frame[0].contains(&call));
        if status.ends_with(&panic.message)
            && let Some(file) = frame.and_then(|frame| frame[1].rsplit('/').next())
        {
            places.extend(file.split_whitespace().next().map(str::to_owned));
        }
    });
    places
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::signs::Signs;
    use checkers::{Budget, Checker, UnexpectedExits};
    use history::Time;

    #[test]
    fn two_panics_of_one_function_have_two_symptoms_and_both_keep_their_earlier_name() {
        let mut history = History::new();
        let mut log = String::new();
        for line in [7, 9] {
            log += &format!(
                "panic: EOF\n\ngoroutine 1 [running]:\na/b.load(0x1)\n\t/a/b.go:{line} +0x1f\nexited\n"
            );
            let how = "exit status: 2; last log line: panic: EOF, in b.load".to_owned();
            history.push(Time(line), Event::Died { node: NodeId(1), how }).unwrap();
        }
        let run = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(run.path().join("nodes/n1")).unwrap();
        std::fs::write(run.path().join("nodes/n1/node.log"), log).unwrap();

        let mut reports = [UnexpectedExits.check(&history, &Budget::default())];
        add(&mut reports, run.path(), &history);

        let signs = Signs::of(&reports, &history);
        let earlier = "deaths: unexpected exit: panic: EOF, in b.load";
        let symptoms: Vec<_> = signs.symptoms.into_keys().collect();
        assert_eq!(symptoms, [format!("{earlier} at b.go:7"), format!("{earlier} at b.go:9")]);
        assert!(symptoms.iter().all(|symptom| signs.earlier_names[symptom][0] == earlier));
    }
}

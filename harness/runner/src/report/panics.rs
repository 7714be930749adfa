//! Shows the panics, failed assertions and tracebacks that the nodes of a run have logged.

use super::count::counted;
use super::course::Sources;
use crate::store::node_logs::{self, panics};
use checkers::Verdict;
use history::Time;
use history::wording::shortened;
use serde::Serialize;
use std::fmt::Write;

/// The largest numbers of different panics in the terminal and on the page.
const MAX_PRINTED: usize = 3;
const MAX_ON_PAGE: usize = 10;
/// The number of characters of its message that are printed in a single line.
const LONGEST_MESSAGE: usize = 100;

/// How the line begins that stands for panics that explain nothing.
pub const LABEL: &str = "logs:       ";

/// The different panics of a run. The nearest before its first anomaly comes first.
#[derive(Debug, Default, Serialize)]
pub struct Panics {
    shown: Vec<ShownPanic>,
    /// The number of further different panics.
    more: usize,
    /// Whether they may explain the verdict. Servers log caught exceptions under most faults, so these do not
    /// explain a wrong result.
    are_telling: bool,
}

#[derive(Debug, Serialize)]
struct ShownPanic {
    /// Its node, its time, and how often it was logged.
    heading: String,
    #[serde(skip)]
    message: String,
    lines: Vec<String>,
}

impl Panics {
    /// Reads the logs of a run. Leaves out a panic that the explanation of the first anomaly already quotes.
    pub fn of(sources: Sources<'_>) -> Panics {
        let (Some(run), Some(epoch_ns)) = (sources.run, sources.observations.epoch_ns) else {
            return Panics::default();
        };
        let anomaly = sources.analysis.first_anomaly();
        let last_event = anomaly.and_then(|anomaly| sources.history.entries().get(*anomaly.events.last()?));
        let end = last_event.map_or(Time::ZERO, |entry| entry.time + node_logs::delay(run));

        let mut all = panics::read(run, epoch_ns, end);
        if let Some(anomaly) = anomaly {
            all.retain(|panic| panic.lines.iter().any(|line| !anomaly.story.contains(line.trim())));
        }
        let more = all.len().saturating_sub(MAX_ON_PAGE);
        let is_wrong_result = anomaly.is_some_and(|anomaly| {
            sources.ops_of(&anomaly.events).iter().any(|op| op.outcome.is_ok()) && anomaly.rule().is_some()
        });
        let are_caught = all.iter().all(panics::Panic::was_caught);
        let are_telling = sources.analysis.verdict != Verdict::Valid && !(is_wrong_result && are_caught);

        let mut shown = Vec::new();
        for panics::Panic { kind, node, time, message, lines, count } in all.into_iter().take(MAX_ON_PAGE) {
            let mut heading = format!("{node} logged a {kind} at {time}");
            if count > 1 {
                let _ = write!(heading, " (one of {count} like it)");
            }
            shown.push(ShownPanic { heading, message, lines });
        }
        Panics { shown, more, are_telling }
    }

    /// Returns the panics whole, or one line about them if they are not telling.
    pub fn text(&self) -> String {
        let Some(first) = self.shown.first() else { return String::new() };
        if !self.are_telling {
            let message = shortened(&first.message, LONGEST_MESSAGE);
            let others = match self.shown.len() + self.more - 1 {
                0 => String::new(),
                count => format!(" and {}", counted(count, "other", "others")),
            };
            return format!("{LABEL}{}: {message}; the report shows it{others}\n", first.heading);
        }

        let mut text = String::new();
        for ShownPanic { heading, lines, .. } in self.shown.iter().take(MAX_PRINTED) {
            let _ = writeln!(text, "{heading}\n");
            for line in lines {
                let _ = writeln!(text, "{}", format!("    {line}").trim_end());
            }
            text.push('\n');
        }
        let others = self.shown.len().saturating_sub(MAX_PRINTED) + self.more;
        if others > 0 {
            let others = counted(others, "other panic or stack trace", "other panics or stack traces");
            let _ = writeln!(text, "… and {others}; see the report, or nodes/*/node.log\n");
        }
        text
    }
}

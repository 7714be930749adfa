//! Checks the performance limits that exercises set for a Maelstrom program: messages per operation, the
//! median and maximum time until an element is in all reads, and the share of successful operations.

use checkers::{Anomaly, Report, SetFull};
use history::History;
use maelstrom::Limits;

/// The name of the report. The report is stored like the report of a custom check: it cannot be computed
/// again from the history, which lacks the messages.
pub const NAME: &str = "limits";

/// A measurement of a run, and the largest value that it may have.
struct Figure {
    /// The name of the anomaly if the value is too large.
    name: &'static str,
    /// The subject of the sentence that explains the anomaly.
    what: &'static str,
    value: Option<f64>,
    limit: Option<f64>,
}

fn anomaly(name: &str, story: String, events: Vec<usize>) -> Anomaly {
    Anomaly { name: name.to_owned(), key: None, story, events, circles: Vec::new() }
}

/// Compares a run with the limits. `messages` is the number of messages between its nodes and services.
pub fn report(limits: &Limits, history: &History, messages: u64) -> Report {
    let operations = history.ops().filter(|op| op.completed.is_some());
    let (succeeded, others): (Vec<_>, Vec<_>) = operations.partition(|op| op.outcome.is_ok());
    let count = (succeeded.len() + others.len()).max(1) as f64;
    let per_op = messages as f64 / count;
    let share = 1.0 - others.len() as f64 / count;
    let latencies = SetFull::stable_latencies(history);
    let median = latencies.get(latencies.len() / 2).map(|ms| *ms as f64);
    let longest = latencies.last().map(|ms| *ms as f64);

    let figures = [
        Figure {
            name: "too many messages",
            what: "The number of messages for each operation",
            value: Some(per_op),
            limit: limits.messages_per_op,
        },
        Figure {
            name: "slow replication",
            what: "The median time in ms until all reads have an element",
            value: median,
            limit: limits.median_latency,
        },
        Figure {
            name: "slow replication",
            what: "The longest time in ms until all reads have an element",
            value: longest,
            limit: limits.latency,
        },
    ];
    let mut anomalies = Vec::new();
    for Figure { name, what, value, limit } in figures {
        if let (Some(value), Some(limit)) = (value, limit)
            && value > limit
        {
            anomalies.push(anomaly(name, format!("{what} is {value:.1}; the limit is {limit}."), Vec::new()));
        }
    }
    if let Some(least) = limits.availability
        && share < least
        && let Some(first) = others.first()
    {
        let story = format!(
            "{} of {count} operations did not succeed, but {} % must. The first:",
            others.len(),
            100.0 * least
        );
        let events = [first.invoked].into_iter().chain(first.completed).collect();
        anomalies.push(anomaly("unavailable", story, events));
    }

    // Round down to one decimal, so that a run with a failure never shows 100 %.
    let percent = (1e3 * share).floor() / 10.0;
    let mut summary = format!("{per_op:.1} messages for each operation; {percent} % succeeded");
    if let (Some(median), Some(longest)) = (median, longest) {
        summary += &format!("; in all reads after {median} ms (median), at most {longest} ms");
    }
    if anomalies.is_empty() {
        Report::valid(NAME, summary)
    } else {
        Report::invalid(NAME, summary, anomalies)
    }
}

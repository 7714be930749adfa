//! The figures by which exercises judge a program that speaks Maelstrom's protocol, and their limits.

use checkers::{Anomaly, Report, SetFull};
use history::History;
use maelstrom::Limits;

/// The name of the report. It is stored like that of a check, because the history lacks the messages.
pub const NAME: &str = "limits";

/// Returns the figures of a run in which nodes and services have sent this many `messages` to each other.
pub fn report(limits: &Limits, history: &History, messages: u64) -> Report {
    let operations = history.ops().filter(|op| op.completed.is_some());
    let (succeeded, others): (Vec<_>, Vec<_>) = operations.partition(|op| op.outcome.is_ok());
    let count = (succeeded.len() + others.len()).max(1) as f64;
    let per_op = messages as f64 / count;
    let share = 1.0 - others.len() as f64 / count;
    let latencies = SetFull::stable_latencies(history);
    let [median, longest] =
        [latencies.get(latencies.len() / 2), latencies.last()].map(|ms| ms.map(|ms| *ms as f64));
    let anomaly = |name: &str, story, events| Anomaly {
        name: name.to_owned(),
        key: None,
        story,
        events,
        circles: Vec::new(),
    };
    let mut anomalies = Vec::new();
    for (name, what, value, limit) in [
        (
            "too many messages",
            "The number of messages for each operation",
            Some(per_op),
            limits.messages_per_op,
        ),
        (
            "slow replication",
            "The median time in ms until all reads have an element",
            median,
            limits.median_latency,
        ),
        (
            "slow replication",
            "The longest time in ms until all reads have an element",
            longest,
            limits.latency,
        ),
    ] {
        let exceeded = value.zip(limit).filter(|(value, limit)| value > limit);
        anomalies.extend(exceeded.map(|(value, limit)| {
            anomaly(name, format!("{what} is {value:.1}; the limit is {limit}."), Vec::new())
        }));
    }
    if let Some((least, first)) = limits.availability.filter(|least| share < *least).zip(others.first()) {
        let story = format!(
            "{} of {count} operations did not succeed, but {} % must. The first:",
            others.len(),
            100.0 * least
        );
        anomalies.push(anomaly(
            "unavailable",
            story,
            [first.invoked].into_iter().chain(first.completed).collect(),
        ));
    }
    let stable = median
        .zip(longest)
        .map(|(median, longest)| format!("; in all reads after {median} ms (median), at most {longest} ms"));
    let percent = (1e3 * share).floor() / 10.0;
    let summary = format!(
        "{per_op:.1} messages for each operation; {percent} % succeeded{}",
        stable.unwrap_or_default()
    );
    if anomalies.is_empty() {
        Report::valid(NAME, summary)
    } else {
        Report::invalid(NAME, summary, anomalies)
    }
}

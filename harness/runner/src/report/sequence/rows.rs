//! Turns the selected entries of a trace into the rows of a diagram, with the clients, faults and leaders
//! between them.
//!
//! Equal rows are joined, so that a broadcast takes one row. A diagram that is longer than a screen is
//! shortened in up to three steps: Paxos ballots that proposed nothing are removed, then the least active
//! nodes that the anomaly does not involve (the *bystanders*), and at last the rows in the middle.

use super::subject::{Served, Subject};
use super::{CLIENTS, Row, RowKind};
use crate::check::fault_results::{FaultAttempt, FaultResult};
use crate::report::course::Sources;
use crate::report::fault_words;
use cluster::{Activity, Traced};
use history::wording::shortened;
use history::{Fault, FaultKind, NodeId, Time};
use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

/// The number of rows that fit on a screen.
const SCREEN: usize = 30;
/// The largest number of rows.
const MAX_ROWS: usize = 44;
/// The number of nodes that a long diagram keeps, unless the anomaly has more.
const KEPT_NODES: usize = 3;
/// The number of changes of leader up to which a diagram shows all.
const LEADER_CHANGES: usize = 6;
/// The number of faults up to which a diagram shows all.
const FEW_FAULTS: usize = 6;
/// Arrows are drawn at the time of sending, so a message that takes longer than this is labelled with its
/// arrival time. Rows that are further apart than this are not joined.
const LATE: Duration = Duration::from_millis(50);

/// Returns all rows of a diagram with these rows of the nodes, and what they leave out.
pub fn of(subject: &Subject<'_>, of_nodes: Vec<Row>, sources: Sources<'_>) -> (Vec<Row>, Vec<String>) {
    // A node sends what waited for a sync at the time of the sync, and the sort is stable.
    let mut rows: Vec<_> = subject.ops.iter().map(request).collect();
    rows.extend(of_nodes);
    rows.extend(subject.ops.iter().filter_map(response));
    if let Some(property) = subject.violation {
        rows.push(Row::new(subject.end, RowKind::Violation, Vec::new(), format!("violated: {property}")));
    }
    rows.sort_by_key(|row| row.time);

    let mut omitted = Vec::new();
    let mut shown = joined(with_surroundings(rows.clone(), subject, sources));
    if shown.len() > SCREEN && subject.violation.is_none() && remove_idle_ballots(&mut rows) {
        shown = joined(with_surroundings(rows.clone(), subject, sources));
        omitted.push("the ballots that have proposed nothing".to_owned());
    }
    let bystanders = bystanders(&rows, subject);
    if shown.len() > SCREEN && !bystanders.is_empty() {
        // Only whole nodes are removed. So if a node is shown without a record, it has not written that
        // record.
        rows.retain(|row| !row.columns().any(|node| bystanders.contains(node)));
        shown = joined(with_surroundings(rows, subject, sources));
        omitted.push(format!("the messages and records of {}", bystanders.join(", ")));
    }
    if shown.len() > MAX_ROWS {
        let gap = MAX_ROWS / 3..shown.len() - MAX_ROWS * 2 / 3;
        let note =
            Row::new(shown[gap.start].time, RowKind::Note, Vec::new(), format!("… {} rows …", gap.len()));
        shown.splice(gap, [note]);
    }
    (shown, omitted)
}

/// Removes the ballots of Paxos that have not got beyond their first phase. Returns whether there were any.
fn remove_idle_ballots(rows: &mut Vec<Row>) -> bool {
    let proposals = rows.iter().filter(|row| row.text.to_lowercase().starts_with("accept"));
    let used: BTreeSet<String> = proposals.filter_map(ballot_of).map(str::to_owned).collect();
    if used.is_empty() {
        return false;
    }

    let before = rows.len();
    rows.retain(|row| ballot_of(row).is_none_or(|ballot| used.contains(ballot)));
    rows.len() < before
}

/// Returns the first ballot that a row names, such as `3.n2`.
fn ballot_of(row: &Row) -> Option<&str> {
    row.text.split([' ', ',', ':']).find(|word| word.contains(".n"))
}

/// Returns the nodes that a long diagram can do without. It keeps the nodes of the anomaly, and at least one
/// of the most active others.
fn bystanders(rows: &[Row], subject: &Subject<'_>) -> Vec<String> {
    let all: BTreeSet<_> = rows.iter().flat_map(Row::columns).filter(|column| *column != CLIENTS).collect();
    let mut others: Vec<_> = all.into_iter().filter(|node| !subject.nodes.contains(*node)).cloned().collect();
    others.sort_by_key(|node| rows.iter().filter(|row| row.nodes.contains(node)).count());

    let kept = KEPT_NODES.saturating_sub(subject.nodes.len()).max(1);
    others.truncate(others.len().saturating_sub(kept));
    others.sort();
    others
}

fn message(time: Time, from: &str, to: &str, text: String) -> Row {
    Row { to: vec![to.to_owned()], ..Row::new(time, RowKind::Message, vec![from.to_owned()], text) }
}

fn request(Served { op, node, period }: &Served<'_>) -> Row {
    // Explanations name the node that the client has asked first.
    let first =
        if op.node.to_string() == *node { String::new() } else { format!(" (redirected by {})", op.node) };
    message(*period.start(), CLIENTS, node, format!("{}: {}{first}", op.process, shortened(op.call, 80)))
}

fn response(Served { op, node, period }: &Served<'_>) -> Option<Row> {
    op.completed?;
    let text = format!("{}: {}", op.process, shortened(op.outcome, 80));
    if op.outcome.is_unknown() {
        Some(Row::new(*period.end(), RowKind::Note, vec![CLIENTS.to_owned()], text))
    } else {
        Some(message(*period.end(), node, CLIENTS, text))
    }
}

fn record(time: Time, kind: RowKind, node: &str, text: String) -> Row {
    Row::new(time, kind, vec![node.to_owned()], text)
}

/// Returns the row of a message or a record.
pub fn of_entry(Traced { time, node, activity, text }: &Traced, subject: &Subject<'_>) -> Option<Row> {
    Some(match activity {
        Activity::Sent { to, arrives: None } => {
            Row { lost: vec![to.clone()], ..message(*time, node, to, text.clone()) }
        }
        Activity::Sent { to, arrives: Some(at) } if *at > subject.end => {
            message(*time, node, to, format!("{text} (still under way)"))
        }
        Activity::Sent { to, arrives: Some(at) } if at.since(*time) > LATE => {
            message(*time, node, to, format!("{text} (arrives at {at})"))
        }
        Activity::Sent { to, .. } => message(*time, node, to, text.clone()),
        Activity::Wrote { synced: Some(at) } => record(*at, RowKind::Synced, node, text.clone()),
        // A violation ends the run, and with it the syncs in progress.
        Activity::Wrote { .. } if subject.violation.is_some() && subject.end.since(*time) < LATE / 2 => {
            record(*time, RowKind::Note, node, format!("begins to write: {text}"))
        }
        Activity::Wrote { .. } => record(*time, RowKind::Unsynced, node, text.clone()),
        Activity::Served(_) => return None,
    })
}

/// Adds the faults and the new leaders that fall between the rows.
fn with_surroundings(mut rows: Vec<Row>, subject: &Subject<'_>, sources: Sources<'_>) -> Vec<Row> {
    let (Some(first), Some(last)) = (rows.first(), rows.last()) else { return rows };
    let period = first.time..=last.time;
    let faults = rows_of_faults(&rows, &period, subject, sources);

    let mut leaders: Vec<Row> = if subject.is_of_servers {
        let changes = sources.observations.leaders.iter().map(|(time, _)| *time);
        changes.filter(|time| period.contains(time)).filter_map(|time| leaders_at(time, sources)).collect()
    } else {
        let changes = sources.leaders().filter(|change| period.contains(&change.time));
        changes.map(|change| Row::new(change.time, RowKind::Note, Vec::new(), change.text)).collect()
    };
    // Of several changes of leader between two rows, only the last is kept: that leader acts in the next row.
    // A few changes are kept in any case, because a leader that has done nothing may have decided the next.
    leaders.reverse();
    if leaders.len() > LEADER_CHANGES {
        leaders.dedup_by_key(|change| gap_at(&rows, change.time));
    }
    if subject.is_of_servers {
        rows.splice(..0, leaders_at(*period.start(), sources));
    }

    rows.extend(faults);
    rows.extend(leaders);
    rows.sort_by_key(|row| (row.kind == RowKind::Violation, row.time));
    rows
}

/// Returns a row with the nodes that report to be leader at a time, unless none or most of them do.
fn leaders_at(time: Time, sources: Sources<'_>) -> Option<Row> {
    let (_, leaders) = sources.observations.leaders.iter().rfind(|(since, _)| *since <= time)?;
    let text = match leaders.len() {
        1 => "is the only leader",
        2 => "both report to be leader",
        _ => return None,
    };
    Some(Row::new(time, RowKind::Note, leaders.iter().map(NodeId::to_string).collect(), text.to_owned()))
}

/// Returns a number that is equal for all times between the same two rows.
fn gap_at(rows: &[Row], time: Time) -> usize {
    rows.partition_point(|row| row.time <= time)
}

/// Returns the rows of the faults that the anomaly needs, or that have affected the `rows` of this period.
fn rows_of_faults(
    rows: &[Row],
    period: &RangeInclusive<Time>,
    subject: &Subject<'_>,
    sources: Sources<'_>,
) -> Vec<Row> {
    let columns: BTreeSet<_> = rows.iter().flat_map(Row::columns).chain(&subject.nodes).collect();
    let needed = sources.needed_faults(subject.anomaly).map(|faults| faults.requested).unwrap_or_default();

    // A fault in which no row lies may still have decided an election.
    let beginning = sources.analysis.faults.iter().filter(|fault| period.contains(&fault.at));
    let are_few = beginning.count() <= FEW_FAULTS;

    let mut added = Vec::new();
    let mut stops = BTreeSet::new();
    for fault in &sources.analysis.faults {
        let until = fault.until.unwrap_or(Time::NEVER);
        let is_needed = needed.contains(&fault.at);
        let is_outside = until < *period.start() || fault.at > *period.end() && !is_needed;
        if fault.result == FaultResult::Skipped || fault.at > subject.end || is_outside {
            continue;
        }

        if let Some([stop, start]) = words_of_stop(fault, sources) {
            // Between two rows, only the first stop of each node can have changed what the diagram shows.
            let is_pause = fault.kind == FaultKind::Pause;
            let mut stopped = Vec::new();
            for (end, victims) in sources.ends_of_stop(fault) {
                let mut nodes: Vec<String> = victims.iter().map(NodeId::to_string).collect();
                nodes.retain(|node| {
                    let stop = (node.clone(), gap_at(rows, fault.at), gap_at(rows, end), is_pause);
                    columns.contains(node) && (stops.insert(stop) || is_needed)
                });
                stopped.extend(nodes.clone());
                added.push(Row::new(end, RowKind::Up, nodes, start.to_owned()));
            }
            stopped.sort();
            added.push(Row::new(fault.at, RowKind::Down, stopped, stop.to_owned()));
        } else if is_needed
            || are_few
            || fault.kind == FaultKind::Partition && has_loss(rows, &(fault.at..until))
            || subject.is_of_servers && rows.iter().any(|row| (fault.at..until).contains(&row.time))
        {
            let end = fault.until.map(|until| format!(", until {until}")).unwrap_or_default();
            let text = format!("{}{end}", shortened(fault_words::of_fault(&fault.fault), 110));
            added.push(Row::new(fault.at, RowKind::Fault, Vec::new(), text));
        }
    }
    added.retain(|row| row.kind == RowKind::Fault || !row.nodes.is_empty());
    added.retain(|row| row.kind != RowKind::Up || row.time <= *period.end());
    added.sort_by_key(|row| (row.time, row.kind != RowKind::Down));
    added
}

/// Returns whether a message of this period was lost.
fn has_loss(rows: &[Row], period: &Range<Time>) -> bool {
    rows.iter().any(|row| !row.lost.is_empty() && period.contains(&row.time))
}

/// Returns how a fault stops a node, and how that ends.
fn words_of_stop(fault: &FaultAttempt, sources: Sources<'_>) -> Option<[&'static str; 2]> {
    match fault.kind {
        _ if matches!(sources.fault_of(fault), Some(Fault::Terminate { .. })) => {
            Some(["SHUT DOWN", "restarts from its disk"])
        }
        FaultKind::Crash => Some(["CRASH: power is lost", "restarts from its disk"]),
        FaultKind::Kill => Some(["KILLED", "restarts from its disk"]),
        FaultKind::Pause => Some(["PAUSED", "resumes"]),
        _ => None,
    }
}

/// Joins each row with an equal one above it: a broadcast, equal replies, the same record on several nodes.
fn joined(rows: Vec<Row>) -> Vec<Row> {
    let mut kept: Vec<Row> = Vec::new();
    for row in rows {
        match kept.iter_mut().rfind(|above| can_join(above, &row) || must_precede(above, &row)) {
            Some(above) if can_join(above, &row) => {
                above.lost.retain(|receiver| !row.to.contains(receiver));
                add_names(&mut above.nodes, row.nodes);
                add_names(&mut above.to, row.to);
                add_names(&mut above.lost, row.lost);
            }
            _ => kept.push(row),
        }
    }
    kept
}

fn can_join(above: &Row, row: &Row) -> bool {
    let is_alike = above.nodes == row.nodes || above.to == row.to && above.lost == row.lost;
    above.kind == row.kind && above.text == row.text && is_alike && row.time.since(above.time) <= LATE
}

/// Returns whether `row` must stay below the row `above`. That is so if `above` applies to all nodes,
/// involves the clients or a node that acts in `row`, or is an action of a receiver of `row`.
fn must_precede(above: &Row, row: &Row) -> bool {
    above.nodes.is_empty()
        || above.columns().any(|column| row.nodes.contains(column) || column == CLIENTS)
        || above.nodes.iter().any(|node| row.to.contains(node))
}

fn add_names(names: &mut Vec<String>, more: Vec<String>) {
    names.extend(more);
    names.sort();
    names.dedup();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_that_comes_after_the_decision_is_not_joined_with_those_before_it() {
        let rows = [("n2", "n1", "Yes"), ("n3", "n1", "Yes"), ("n1", "n2", "Commit"), ("n4", "n1", "Yes")];
        let rows = joined(rows.map(|(from, to, text)| message(Time::ZERO, from, to, text.to_owned())).into());
        assert_eq!(Vec::from_iter(rows.iter().map(|row| row.nodes.join(" "))), ["n2 n3", "n1", "n4"]);
    }
}

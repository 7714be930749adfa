//! Turns the selected entries of a trace into the rows of a diagram, with the clients, faults and leaders
//! between them.

use super::subject::{Served, Subject};
use super::{CLIENTS, Row, RowKind, cut};
use crate::check::fault_results::FaultAttempt;
use crate::report::course::Sources;
use cluster::internal::{Activity, Traced};
use history::{FaultKind, NodeId, Time};
use std::collections::BTreeSet;
use std::time::Duration;

/// The number of rows that fit on a screen, and the largest number.
const SCREEN: usize = 30;
const MAX_ROWS: usize = 44;
/// A message that takes longer says when it arrives, since arrows are drawn where messages are sent.
const LATE: Duration = Duration::from_millis(50);

/// Returns the rows, and what they leave out.
pub fn of(subject: &Subject<'_>, selected: &[Traced], sources: Sources<'_>) -> (Vec<Row>, Vec<String>) {
    // A node sends what waited for a sync at the time of the sync, and the sort is stable.
    let mut rows: Vec<_> = subject.ops.iter().map(request).collect();
    rows.extend(selected.iter().filter_map(|it| of_entry(it, subject)));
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
        // Whole nodes go, so that a record which is missing in the diagram was not written.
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
    let ballot =
        |row: &Row| row.text.split([' ', ',', ':']).find(|word| word.contains(".n")).map(str::to_owned);
    let proposals = rows.iter().filter(|row| row.text.to_lowercase().starts_with("accept"));
    let used: BTreeSet<_> = proposals.filter_map(ballot).collect();
    let before = rows.len();
    rows.retain(|row| used.is_empty() || ballot(row).is_none_or(|it| used.contains(&it)));
    rows.len() < before
}

/// Returns the nodes that a long diagram can do without: all but those of the anomaly, and the most active
/// others up to three nodes.
fn bystanders(rows: &[Row], subject: &Subject<'_>) -> Vec<String> {
    let all: BTreeSet<_> = rows.iter().flat_map(Row::columns).filter(|it| *it != CLIENTS).collect();
    let mut others: Vec<_> = all.into_iter().filter(|it| !subject.nodes.contains(*it)).cloned().collect();
    others.sort_by_key(|node| rows.iter().filter(|row| row.nodes.contains(node)).count());
    others.truncate(others.len().saturating_sub(3_usize.saturating_sub(subject.nodes.len()).max(1)));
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
    message(*period.start(), CLIENTS, node, format!("{}: {}{first}", op.process, cut(op.call, 80)))
}

fn response(Served { op, node, period }: &Served<'_>) -> Option<Row> {
    let text = format!("{}: {}", op.process, cut(op.outcome, 80));
    op.completed.map(|_| match op.outcome.is_unknown() {
        true => Row::new(*period.end(), RowKind::Note, vec![CLIENTS.to_owned()], text),
        false => message(*period.end(), node, CLIENTS, text),
    })
}

fn of_entry(Traced { time, node, activity, text }: &Traced, subject: &Subject<'_>) -> Option<Row> {
    let record = |time, kind, text| Row::new(time, kind, vec![node.clone()], text);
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
        Activity::Wrote { synced: Some(at) } => record(*at, RowKind::Synced, text.clone()),
        // A violation ends the run, and with it the syncs in progress.
        Activity::Wrote { .. } if subject.violation.is_some() && subject.end.since(*time) < LATE / 2 => {
            record(*time, RowKind::Note, format!("begins to write: {text}"))
        }
        Activity::Wrote { .. } => record(*time, RowKind::Unsynced, text.clone()),
        Activity::Served(_) => return None,
    })
}

/// Adds the faults and the new leaders that fall between the rows.
fn with_surroundings(mut rows: Vec<Row>, subject: &Subject<'_>, sources: Sources<'_>) -> Vec<Row> {
    let (Some(first), Some(last)) = (rows.first().map(|it| it.time), rows.last().map(|it| it.time)) else {
        return rows;
    };
    let columns: BTreeSet<_> = rows.iter().flat_map(Row::columns).chain(&subject.nodes).cloned().collect();
    let times: Vec<_> = rows.iter().map(|row| row.time).collect();
    let gap = |time: Time| times.partition_point(|it| *it <= time);
    let needed = sources.needed_faults(subject.anomaly).map(|it| it.requested).unwrap_or_default();

    // Between two rows, only the first stop of each node can have changed what the diagram shows.
    let mut added = Vec::new();
    let mut stops = BTreeSet::new();
    for fault in sources.analysis.faults.iter().filter(|it| it.result != "skipped" && it.at <= subject.end) {
        let until = fault.until.unwrap_or(Time::NEVER);
        let is_needed = needed.contains(&fault.at);
        let mut nodes: Vec<_> =
            fault.victims.iter().map(NodeId::to_string).filter(|it| columns.contains(it)).collect();
        if until < first || fault.at > last && !is_needed {
            continue;
        }

        if let Some([stop, start]) = words_of_stop(fault) {
            let is_pause = fault.kind == FaultKind::Pause;
            nodes.retain(|node| {
                stops.insert((node.clone(), gap(fault.at), gap(until), is_pause)) || is_needed
            });
            if !nodes.is_empty() {
                added.push(Row::new(fault.at, RowKind::Down, nodes.clone(), stop.to_owned()));
                added.push(Row::new(until, RowKind::Up, nodes, start.to_owned()));
            }
        } else {
            let loses = |row: &Row| !row.lost.is_empty() && (fault.at..until).contains(&row.time);
            if is_needed || fault.kind == FaultKind::Partition && rows.iter().any(loses) {
                let end = fault.until.map(|it| format!(", until {it}")).unwrap_or_default();
                added.push(Row::new(
                    fault.at,
                    RowKind::Fault,
                    Vec::new(),
                    format!("{}{end}", cut(&fault.fault, 110)),
                ));
            }
        }
    }
    added.retain(|row| row.kind != RowKind::Up || row.time <= last);

    // Of the leaders between two rows, the last one acts in the next.
    let mut leaders = Vec::from_iter(sources.leaders().filter(|it| (first..=last).contains(&it.time)));
    leaders.reverse();
    leaders.dedup_by_key(|it| gap(it.time));
    added.extend(leaders.into_iter().map(|it| Row::new(it.time, RowKind::Note, Vec::new(), it.text)));

    rows.extend(added);
    rows.sort_by_key(|row| (row.kind == RowKind::Violation, row.time));
    rows
}

/// Returns how a fault stops a node, and how that ends.
fn words_of_stop(fault: &FaultAttempt) -> Option<[&'static str; 2]> {
    match fault.kind {
        FaultKind::Crash => Some(["CRASH: power is lost", "restarts from its disk"]),
        FaultKind::Kill => Some(["KILLED", "restarts from its disk"]),
        FaultKind::Pause => Some(["PAUSED", "resumes"]),
        _ => None,
    }
}

/// Joins each row with an equal one above it: a broadcast, equal replies, the same record on several nodes. A
/// row never moves past another of its node, or past what its receiver has done without it.
fn joined(rows: Vec<Row>) -> Vec<Row> {
    let mut kept: Vec<Row> = Vec::new();
    for row in rows {
        let fits = |above: &Row| {
            let is_alike = above.nodes == row.nodes || above.to == row.to && above.lost == row.lost;
            above.kind == row.kind && above.text == row.text && is_alike && row.time.since(above.time) <= LATE
        };
        let precedes = |above: &Row| {
            above.nodes.is_empty()
                || above.columns().any(|it| row.nodes.contains(it) || it == CLIENTS)
                || above.nodes.iter().any(|it| row.to.contains(it))
        };
        match kept.iter_mut().rev().find(|above| fits(above) || precedes(above)).filter(|above| fits(above)) {
            Some(above) => {
                above.lost.retain(|it| !row.to.contains(it));
                for (all, more) in
                    [(&mut above.nodes, row.nodes), (&mut above.to, row.to), (&mut above.lost, row.lost)]
                {
                    all.extend(more);
                    all.sort();
                    all.dedup();
                }
            }
            None => kept.push(row),
        }
    }
    kept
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

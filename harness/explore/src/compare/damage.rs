//! What a fault has done to the data of a run: the writes that were lost, and the locks that were held.

use super::measure::{Metric, time_of};
use checkers::Verdict;
use checkers::transactions::atomicity::longest_time_in_doubt;
use history::{Call, Fault, History, Key, NodeId, Op, Outcome, Reply};
use runner::run::RunResult;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a node may take to learn of a new leader after a partition.
const SETTLING: Duration = Duration::from_secs(1);

/// Returns the metrics of a run that concern blocked transactions and lost writes.
pub fn metrics(result: &RunResult, is_split: bool) -> Vec<(Metric, f64)> {
    let history = &result.history;
    let minority = if is_split { minority(history, result.file.nodes) } else { BTreeSet::new() };
    let in_minority = if minority.is_empty() {
        None
    } else {
        longest_time_in_doubt(history, |node| minority.contains(&node))
    };
    let times = [
        (
            Metric::BlockedMs,
            longest_time_in_doubt(history, |node| !minority.contains(&node)).or(result.longest_time_in_doubt),
        ),
        (Metric::BlockedInMinorityMs, in_minority),
    ];
    let mut metrics: Vec<_> =
        times.into_iter().filter_map(|(metric, time)| Some((metric, time?.as_secs_f64() * 1e3))).collect();
    let lost = lost(result);
    if lost > 0 {
        metrics.push((Metric::LostWrites, lost as f64));
    }
    metrics
}

/// Returns how many acknowledged writes an invalid run has provably lost.
pub fn lost(result: &RunResult) -> usize {
    if result.verdict() == Verdict::Invalid { lost_writes(&result.history) } else { 0 }
}

/// Returns the nodes that a partition of the run has cut off from a majority.
fn minority(history: &History, nodes: u16) -> BTreeSet<NodeId> {
    let mut unreachable: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
    for span in checkers::fault_spans(history) {
        let Fault::Cut { links, .. } = span.fault else { continue };
        for link in links {
            if let (Some(from), Some(to)) = (link.from.node(), link.to.node()) {
                unreachable.entry(from).or_default().insert(to);
            }
        }
    }
    unreachable.retain(|_, others| 2 * others.len() >= usize::from(nodes));
    unreachable.into_keys().collect()
}

/// Counts the acknowledged writes that the last read of their key has missed. A register shows a loss only
/// if no later write has succeeded.
fn lost_writes(history: &History) -> usize {
    let mut by_key: BTreeMap<Key, Vec<Op<'_>>> = BTreeMap::new();
    let mut cuts = checkers::fault_spans(history);
    cuts.retain(|span| matches!(span.fault, Fault::Cut { .. }));
    // Such a read may be stale although nothing is lost.
    let is_behind_cut = |op: &Op<'_>| {
        let is_soon_after = |end| time_of(history, op.invoked) < time_of(history, end) + SETTLING;
        cuts.iter()
            .any(|cut| cut.requested_at < op.invoked && cut.ended.is_none_or(|(_, end)| is_soon_after(end)))
    };
    for op in history.ops().filter(|op| !(op.call.is_read() && is_behind_cut(op))) {
        if let Some(key) = op.call.keys().next() {
            by_key.entry(key).or_default().push(op);
        }
    }
    by_key.values().map(|ops| lost_on_key(ops)).sum()
}

fn lost_on_key(ops: &[Op<'_>]) -> usize {
    let Some(read) = ops.iter().rfind(|op| op.call.is_read() && op.outcome.is_ok()) else { return 0 };
    let written = |op: &Op<'_>| match op.call {
        Call::Write { value, .. } | Call::Add { value, .. } | Call::Cas { new: value, .. } => Some(*value),
        _ => None,
    };
    let is_acknowledged = |op: &&Op<'_>| op.outcome.is_ok() && op.completed < Some(read.invoked);
    let earlier = ops.iter().filter(|op| written(op).is_some()).filter(is_acknowledged);

    match read.outcome {
        Outcome::Ok(Reply::Read(None)) => earlier.count(),
        Outcome::Ok(Reply::Read(seen)) => {
            let source = ops.iter().rfind(|op| written(op) == *seen).filter(|op| op.outcome.is_ok());
            let Some(ended) = source.and_then(|op| op.completed) else { return 0 };
            earlier.filter(|op| op.invoked > ended).count()
        }
        Outcome::Ok(Reply::List(seen)) if !ops.iter().any(|op| matches!(op.call, Call::Remove { .. })) => {
            let seen: BTreeSet<_> = seen.iter().copied().collect();
            earlier.filter_map(written).filter(|value| !seen.contains(value)).count()
        }
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Event, ProcessId, Time, Value};

    #[test]
    fn the_writes_after_the_one_that_the_last_read_sees_are_lost() {
        for (seen, lost) in [(None, 3), (Some(1), 2), (Some(3), 0)] {
            let (process, node, key) = (ProcessId(0), NodeId(1), Key(0));
            let writes = (1..=3).map(|value| (Call::Write { key, value: Value(value) }, Reply::Done));
            let mut history = History::new();
            for (call, reply) in writes.chain([(Call::Read { key }, Reply::Read(seen.map(Value)))]) {
                history.push(Time::ZERO, Event::Invoke { process, node, call }).unwrap();
                history.push(Time::ZERO, Event::Complete { process, outcome: Outcome::Ok(reply) }).unwrap();
            }
            assert_eq!(lost_writes(&history), lost);
        }
    }
}

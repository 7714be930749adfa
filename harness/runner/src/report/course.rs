//! Builds the *course* of an anomaly: a short timeline of its operations, with the faults and the changes of
//! leader around them. Each line of the timeline is a [`Moment`].
//!
//! If reruns with fewer faults have shown which faults the anomaly needs, the course has these faults.
//! Otherwise it has the faults that are nearest to the writes of the anomaly, and says so.
//!
//! A *hit* is a single network request that a fault has affected. A *hold* is a fault that stops a thread at
//! a place in its program for a while.

use super::fault_words;
use crate::check::analyze::Analysis;
use crate::check::fault_results::{FaultAttempt, FaultResult};
use crate::check::signs::shortened;
use crate::store::needed_faults::NeededFaults;
use crate::store::observations::Observations;
use crate::store::{evidence, node_logs};
use checkers::Anomaly;
use history::wording;
use history::{Call, Event, Fault, FaultKind, History, Mop, NodeId, Op, Outcome, Reply, Time};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{RangeBounds, RangeInclusive};
use std::path::Path;
use std::time::Duration;

/// How many operations are shown, and how many faults and changes of leader.
const SHOWN: usize = 3;
/// The largest time between related events. Anomalies that begin further apart are listed as separate spans,
/// and log lines that are older than this are not shown with a moment.
pub(super) const GAP: Duration = Duration::from_secs(2);
/// A fault that is this close to an operation or a period counts as one during it.
const NEAR: Duration = Duration::from_millis(200);
/// How long a hold counts as being in force.
const LENGTH_OF_HOLD: Duration = Duration::from_millis(400);

/// How long after a hit its evidence may be recorded.
const DELAY_OF_HITS: Duration = Duration::from_millis(25);
/// How long after a power cut an acknowledgement from before it may reach its client.
const DELAY_OF_ACKNOWLEDGEMENTS: Duration = Duration::from_millis(5);

/// What is known of a run.
#[derive(Clone, Copy)]
pub struct Sources<'s> {
    pub analysis: &'s Analysis,
    pub history: &'s History,
    pub observations: &'s Observations,
    pub run: Option<&'s Path>,
}

#[derive(Debug, Serialize)]
pub struct Course {
    /// How many anomalies of its kind there are, and when; empty if it is the only one.
    pub spans: String,
    pub moments: Vec<Moment>,
    /// The number of further faults in its period.
    pub others: usize,
    /// If the faults are the needed ones, the number of runs that have shown it.
    pub runs: Option<u32>,
    /// Otherwise, the faults that suffice for such an anomaly at another time or on other nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub elsewhere: Vec<String>,
}

/// One step of a course: an operation, a fault, an exit or a change of leader.
#[derive(Debug, Default, Serialize)]
pub struct Moment {
    pub time: Time,
    pub text: String,
    /// For a fault, what shows its effect.
    pub evidence: Option<String>,
    pub log: Vec<String>,
    /// Whether it is a power cut that has lost data.
    #[serde(skip)]
    pub(super) is_loss: bool,
    /// For a fault, the index of the event with its result.
    #[serde(skip)]
    pub(super) result: Option<usize>,
    /// Whether it is the successful completion of a write.
    #[serde(skip)]
    is_acknowledgement: bool,
    /// For a fault, when it ends; otherwise the same as `time`.
    #[serde(skip)]
    until: Time,
    /// The node whose log is shown.
    #[serde(skip)]
    node: Option<NodeId>,
}

/// A record of `evidence.jsonl` about a network request that a fault has hit.
#[derive(Deserialize)]
struct Hit {
    seen_ns: i64,
    caller: Option<NodeId>,
    server: NodeId,
    what: String,
    /// Whether the fault has only listed the request, as for `--step`, and has let it pass.
    listed: bool,
}

/// A fault or a hit request that a course may show.
struct Candidate {
    moment: Moment,
    /// Whether it is a request that an operation of the anomaly has probably caused.
    is_of_anomaly: bool,
}

impl Moment {
    fn new(time: Time, text: &str) -> Moment {
        Moment { time, until: time, text: shortened(text), ..Moment::default() }
    }

    pub fn line(&self) -> String {
        match &self.evidence {
            Some(evidence) if !evidence.is_empty() => format!("{} {} ({evidence})", self.time, self.text),
            _ => format!("{} {}", self.time, self.text),
        }
    }

    /// Returns the time between this moment and the nearest of these periods.
    fn distance_to(&self, periods: &[RangeInclusive<Time>]) -> Duration {
        let distances =
            periods.iter().map(|period| self.time.since(*period.end()).max(period.start().since(self.until)));
        distances.min().unwrap_or_default()
    }
}

impl Course {
    pub fn lines(&self) -> Vec<String> {
        self.moments.iter().map(Moment::line).collect()
    }

    /// Returns an acknowledged write, and the power cut that has lost data after it.
    pub fn unsynced_write(&self) -> Option<(&Moment, &Moment)> {
        let cut = self.moments.iter().find(|moment| moment.is_loss)?;
        let latest = cut.time + DELAY_OF_ACKNOWLEDGEMENTS;
        let write = self.moments.iter().rfind(|moment| moment.is_acknowledgement && moment.time <= latest)?;
        Some((write, cut))
    }
}

impl<'s> Sources<'s> {
    /// Returns the faults that an anomaly needs, if they are known.
    pub fn needed_faults(self, anomaly: &Anomaly) -> Option<NeededFaults> {
        self.fewest_faults(anomaly).filter(|faults| !faults.elsewhere)
    }

    /// Returns the fault that an attempt has requested.
    pub(super) fn fault_of(self, attempt: &FaultAttempt) -> Option<&'s Fault> {
        match &self.history.entries().get(attempt.index)?.event {
            Event::Injected { fault, .. } => Some(fault),
            _ => None,
        }
    }

    /// Returns the victims of a kill, a power cut or a pause by the time at which they were started or
    /// resumed. That is [`Time::NEVER`] if they were not.
    pub(super) fn ends_of_stop(self, attempt: &FaultAttempt) -> BTreeMap<Time, Vec<NodeId>> {
        let until = attempt.until.unwrap_or(Time::NEVER);
        let is_pause = attempt.kind == FaultKind::Pause;
        let mut ends: BTreeMap<NodeId, Time> = attempt.victims.iter().map(|node| (*node, until)).collect();
        let later = self.history.entries().iter().skip(attempt.index);
        for entry in later.take_while(|entry| attempt.victims.len() > 1 && entry.time < until) {
            let Event::Inject(fault) = &entry.event else { continue };
            let nodes = match &**fault {
                Fault::Start { nodes } if !is_pause => nodes,
                Fault::Resume { nodes } if is_pause => nodes,
                _ => continue,
            };
            for node in nodes {
                ends.entry(*node).and_modify(|end| *end = entry.time.min(*end));
            }
        }

        let mut by_time = BTreeMap::<Time, Vec<NodeId>>::new();
        for (node, end) in ends {
            by_time.entry(end).or_default().push(node);
        }
        by_time
    }

    /// Reads `needed-faults.json`, if the run has that file for this anomaly.
    fn fewest_faults(self, anomaly: &Anomaly) -> Option<NeededFaults> {
        NeededFaults::read(self.run?)
            .filter(|faults| faults.anomaly == anomaly.name && faults.events == anomaly.events)
    }

    /// Returns the course of an anomaly, with the log lines of its moments.
    pub fn course(self, anomaly: &Anomaly) -> Course {
        let mut course = self.course_without_logs(anomaly);
        for moment in &mut course.moments {
            moment.log = self.log(moment).unwrap_or_default();
        }
        course
    }

    pub(super) fn course_without_logs(self, anomaly: &Anomaly) -> Course {
        let ops = self.ops_of(&anomaly.events);
        let (from, to) = self.period_of_anomaly(anomaly, &ops).into_inner();

        // Choose the faults to show: the needed faults if they are known, and otherwise the nearest.
        let needed = self.needed_faults(anomaly);
        let (mut moments, others) = match &needed {
            Some(needed) => {
                let faults = self.analysis.faults.iter().filter_map(of_fault);
                let (shown, others): (Vec<_>, Vec<_>) =
                    faults.partition(|fault| needed.requested.contains(&fault.time));
                (shown, others.len())
            }
            None => self.nearby_faults(&ops, from, to),
        };

        // Add the changes of leader around these faults, and the events of the anomaly itself.
        let first = moments.iter().map(|fault| fault.time).min().unwrap_or(from);
        let last = moments.iter().map(|fault| fault.until + GAP).max().unwrap_or(to);
        let around_faults = first..=last.min(to);
        moments.extend(self.leaders().filter(|change| around_faults.contains(&change.time)).take(SHOWN));
        moments.extend(self.of_events(anomaly, &ops));
        moments.sort_by_key(|moment| moment.time);

        let elsewhere = self.faults_that_suffice_elsewhere(anomaly);
        Course {
            spans: self.spans(anomaly),
            moments,
            others,
            elsewhere,
            runs: needed.map(|needed| needed.runs),
        }
    }

    /// Returns the period in which faults may have caused an anomaly with these operations.
    pub(super) fn period_of_anomaly(self, anomaly: &Anomaly, ops: &[Op<'_>]) -> RangeInclusive<Time> {
        if ops.is_empty()
            && let Some(period) = stated_period(&anomaly.story)
        {
            return period;
        }

        let entries = self.history.entries();
        let times = anomaly.events.iter().filter_map(|event| Some(entries.get(*event)?.time));
        let from = if ops.is_empty() { Time::ZERO } else { times.clone().min().unwrap_or(Time::ZERO) };
        let end_of_history = entries.last().map_or(Time::ZERO, |entry| entry.time);
        from..=times.max().unwrap_or(end_of_history)
    }

    /// Describes the faults that have led to such an anomaly only at another time or on other nodes.
    fn faults_that_suffice_elsewhere(self, anomaly: &Anomaly) -> Vec<String> {
        let Some(NeededFaults { elsewhere: true, requested, .. }) = self.fewest_faults(anomaly) else {
            return Vec::new();
        };
        let faults = self.analysis.faults.iter().filter(|attempt| requested.contains(&attempt.at));
        faults
            .map(|attempt| format!("{:.110} (from {})", fault_words::of_fault(&attempt.fault), attempt.at))
            .collect()
    }

    /// Returns the faults and the hit requests of a period.
    fn candidates(self, ops: &[Op<'_>], from: Time, to: Time) -> Vec<Candidate> {
        let hits = self.hits(ops);
        let mut candidates = Vec::new();
        for moment in self.analysis.faults.iter().filter_map(of_fault) {
            // The hits say more than the faults of requests to which they belong.
            if hits.is_empty() || !moment.text.starts_with("request") {
                candidates.push(Candidate { moment, is_of_anomaly: false });
            }
        }
        candidates.extend(hits);
        candidates.retain(|Candidate { moment, .. }| moment.time <= to && from <= moment.until + NEAR);
        candidates
    }

    /// Returns the faults of a period that are nearest to these operations, and the number of the others.
    fn nearby_faults(self, ops: &[Op<'_>], from: Time, to: Time) -> (Vec<Moment>, usize) {
        // The fault that loses a write comes soon after the write. Without writes, the end of the period
        // counts, because the fault that makes a read stale is in force during the read.
        let mut focus: Vec<_> = ops.iter().filter(|op| is_write(op)).map(|op| self.period(op)).collect();
        if focus.is_empty() {
            focus.push(to..=to);
        }

        // First come the requests of the anomaly, then the nearest loss of data, then the nearest and
        // shortest faults.
        let mut candidates = self.candidates(ops, from, to);
        let losses =
            candidates.iter().filter(|Candidate { moment, .. }| moment.is_loss && moment.time >= from);
        let nearest_loss = losses.map(|loss| loss.moment.distance_to(&focus)).min();
        candidates.sort_by_cached_key(|Candidate { moment, is_of_anomaly }| {
            let distance = moment.distance_to(&focus);
            let is_nearest_loss = moment.is_loss && Some(distance) == nearest_loss;
            (!is_of_anomaly, !is_nearest_loss, distance, moment.until.since(moment.time))
        });
        let total = candidates.len();
        let of_anomaly = candidates.iter().filter(|candidate| candidate.is_of_anomaly).count();

        // Of each kind, only the nearest fault is shown, and those that have met a write.
        let mut kinds = BTreeSet::new();
        let mut shown = Vec::new();
        for Candidate { moment, .. } in candidates {
            let kind = moment.text.split([' ', ':']).next().map(str::to_owned);
            let is_first_of_kind = kinds.insert(kind);
            if is_first_of_kind || moment.distance_to(&focus) < NEAR || ops.is_empty() {
                shown.push(moment);
            }
        }
        shown.truncate(if of_anomaly > 0 { of_anomaly.min(SHOWN) } else { SHOWN });
        let others = total - shown.len();
        (shown, others)
    }

    /// Returns the operations that have one of these ascending events.
    pub(super) fn ops_of(self, events: &[usize]) -> Vec<Op<'s>> {
        let ops = self.history.ops().filter(|op| {
            events.binary_search(&op.invoked).is_ok()
                || op.completed.is_some_and(|completed| events.binary_search(&completed).is_ok())
        });
        ops.collect()
    }

    /// Returns when an operation was in progress. One that has never completed takes no time.
    pub(super) fn period(self, op: &Op<'_>) -> RangeInclusive<Time> {
        let entries = self.history.entries();
        entries[op.invoked].time..=entries[op.completed.unwrap_or(op.invoked)].time
    }

    /// Returns the first operations of an anomaly, its last one, and its exits.
    fn of_events(self, anomaly: &Anomaly, ops: &[Op<'_>]) -> Vec<Moment> {
        let (first_ops, later_ops) = ops.split_at(ops.len().min(SHOWN - 1));
        let mut moments: Vec<Moment> = first_ops.iter().map(|op| self.of_op(op)).collect();
        if let Some(last) = later_ops.last() {
            moments.push(self.of_op(last));
        }

        for entry in anomaly.events.iter().filter_map(|event| self.history.entries().get(*event)) {
            if let Event::Died { node, how } = &entry.event {
                moments.push(Moment::new(entry.time, &format!("{node} exits: {how}")));
            }
        }
        moments
    }

    fn of_op(self, op: &Op<'_>) -> Moment {
        let call = op.call.to_string();
        let outcome = wording::shortened(op.outcome, 60);
        let text = format!("{} → {}: {call:.120}: {outcome}", op.process, op.node);

        // A timeout says nothing about the moment of the effect. What matters is whether a fault came after
        // the call.
        let (invoked, completed) = self.period(op).into_inner();
        let time = if op.outcome.is_unknown() { invoked } else { completed };
        Moment { is_acknowledgement: op.outcome.is_ok() && is_write(op), ..Moment::new(time, &text) }
    }

    /// Returns the requests that faults have hit. `ops` are the operations of the anomaly.
    fn hits(self, ops: &[Op<'_>]) -> Vec<Candidate> {
        let Some(run) = self.run else { return Vec::new() };
        let facts = evidence::read_repairs(run, "hit");
        let hits = facts.iter().filter_map(|fact| Hit::deserialize(fact).ok());
        hits.filter(|hit| !hit.listed).map(|hit| self.of_hit(hit, ops)).collect()
    }

    fn of_hit(self, hit: Hit, ops: &[Op<'_>]) -> Candidate {
        let Hit { seen_ns, caller, server, what, .. } = hit;
        let epoch_ns = self.observations.epoch_ns.unwrap_or(seen_ns);
        let mut time = Time(seen_ns.saturating_sub(epoch_ns).max(0).cast_unsigned());

        let mut open = Vec::new();
        for op in ops {
            let (invoked, completed) = self.period(op).into_inner();
            if invoked <= time && time <= completed + DELAY_OF_HITS {
                open.push(op);
            }
        }

        // An operation has probably caused the request if the path of the request has one of its ids.
        let path = what.split(' ').find(|word| word.starts_with('/')).unwrap_or_default();
        let cause =
            open.iter().find(|op| ids(&op.call.to_string()).any(|id| ids(path).any(|other| other == id)));
        if let Some(op) = cause {
            time = time.min(*self.period(op).end());
        }

        let during = match cause.or(open.first()) {
            Some(op) => format!("during {} of {}", op.call, op.process),
            None => String::new(),
        };
        let caller = caller.map_or("clients".to_owned(), |node| node.to_string());
        let moment = Moment {
            evidence: Some(shortened(&during)),
            node: Some(server),
            ..Moment::new(time, &format!("{caller} → {server}: {what}"))
        };
        Candidate { moment, is_of_anomaly: cause.is_some() }
    }

    /// Returns the changes of leader; none if the protocol has no single leader.
    pub(super) fn leaders(self) -> impl Iterator<Item = Moment> {
        let changes = self.changes_of_leader();
        changes.windows(2).filter_map(|pair| {
            let (_, before) = &pair[0];
            let (time, now) = &pair[1];
            change_of_leader(*time, before, now)
        })
    }

    /// Returns the leaders after each change; none if the protocol has no single leader.
    pub(super) fn changes_of_leader(self) -> &'s [(Time, Vec<NodeId>)] {
        // A protocol has a single leader if it had one for longer than several, or if it has terms and never
        // three at once. Where every node coordinates, the first to start is alone only for a moment.
        let has_terms = !self.observations.terms.is_empty();
        let has_single_leader = self.time_with_leaders(1..=1) > self.time_with_leaders(2..)
            || has_terms && self.time_with_leaders(3..).is_zero();
        if has_single_leader { &self.observations.leaders } else { &[] }
    }

    /// Returns for how long the number of leaders was in this range.
    fn time_with_leaders(self, counts: impl RangeBounds<usize>) -> Duration {
        let changes = &self.observations.leaders;
        let end_of_history = self.history.entries().last().map(|entry| entry.time);
        let ends = changes.iter().skip(1).map(|(time, _)| *time).chain(end_of_history);

        let mut total = Duration::ZERO;
        for ((begin, leaders), end) in changes.iter().zip(ends) {
            if counts.contains(&leaders.len()) {
                total += end.since(*begin);
            }
        }
        total
    }

    /// Returns what the node of a moment has logged just before it.
    fn log(self, moment: &Moment) -> Option<Vec<String>> {
        const SHOWN_LINES: usize = 2;
        let until = moment.time + node_logs::delay(self.run?);
        let lines =
            node_logs::last_lines(self.run?, self.observations.epoch_ns?, moment.node?, &[until]).pop()?;
        let last = &lines[lines.len().saturating_sub(SHOWN_LINES)..];
        let recent = last.iter().filter(|line| moment.time.since(line.time) < GAP);
        Some(recent.map(|line| format!("{}: {:.160}", line.node, line.text)).collect())
    }

    /// Returns the text for [`Course::spans`].
    fn spans(self, anomaly: &Anomaly) -> String {
        let all = self.analysis.reports.iter().flat_map(|report| &report.anomalies);
        let mut times: Vec<Time> = all
            .filter(|other| other.name == anomaly.name)
            .filter_map(|other| self.beginning(other))
            .collect();
        if times.len() < 2 {
            return String::new();
        }

        times.sort();
        let mut spans = Vec::new();
        for span in times.chunk_by(|one, next| next.since(*one) < GAP) {
            spans.push(match span {
                [first, .., last] => format!("{} from {first} to {last}", span.len()),
                _ => format!("1 at {}", span[0]),
            });
        }
        shortened(&format!("Anomalies of this kind: {}.", spans.join(", ")))
    }

    /// Returns the time of the first event of an anomaly that is no fault.
    fn beginning(self, anomaly: &Anomaly) -> Option<Time> {
        let mut entries = anomaly.events.iter().filter_map(|event| self.history.entries().get(*event));
        let first =
            entries.find(|entry| !matches!(entry.event, Event::Inject(_) | Event::Injected { .. }))?;
        Some(first.time)
    }
}

/// Returns the words of a text that have a digit.
fn ids(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_alphanumeric()).filter(|word| word.contains(char::is_numeric))
}

/// Describes how the set of leaders has changed at this time. A change that leaves no leader is not shown.
fn change_of_leader(time: Time, before: &[NodeId], now: &[NodeId]) -> Option<Moment> {
    if now.is_empty() {
        return None;
    }

    let new = now.iter().find(|node| !before.contains(node));
    let remaining = before.iter().find(|node| now.contains(node));
    let (node, text) = match (new, remaining) {
        (Some(new), Some(old)) => (new, format!("{new} becomes leader, while {old} still reports to be one")),
        (Some(new), None) => (new, format!("{new} becomes leader")),
        (None, _) => {
            let gone = before.iter().find(|node| !now.contains(node))?;
            (gone, format!("{gone} steps down"))
        }
    };
    Some(Moment { node: Some(*node), ..Moment::new(time, &text) })
}

/// Returns whether a fault can lose the effect of an operation. A poll, or the call that finds the end of a
/// queue, only shows such a loss.
fn is_write(op: &Op<'_>) -> bool {
    match (op.call, op.outcome) {
        (Call::Drain { .. }, _) | (Call::Dequeue { .. }, Outcome::Ok(Reply::Read(None))) => false,
        (Call::Txn { mops }, _) if mops.iter().all(|mop| matches!(mop, Mop::Poll)) => false,
        (call, _) => !call.is_read(),
    }
}

/// Returns the moment of a fault; `None` if it was skipped.
fn of_fault(fault: &FaultAttempt) -> Option<Moment> {
    if fault.result == FaultResult::Skipped {
        return None;
    }

    let is_hold = fault.kind == FaultKind::Hold;
    let mut text = fault_words::of_fault(&fault.fault);
    if !is_hold && let Some(trigger) = &fault.moment {
        text += &format!(", at {}", trigger.trim_start_matches("received:"));
    }
    if !is_hold && let Some(until) = fault.until {
        text += &format!(", until {until}");
    }

    // The evidence of a power cut has counts of unsynced data. Data was lost if one of the counts is not 0.
    let has_lost_data =
        fault.evidence.matches(" unsynced ").count() > fault.evidence.matches(" 0 unsynced ").count();
    Some(Moment {
        evidence: Some(shortened(&fault.evidence)),
        result: Some(fault.index),
        is_loss: fault.kind == FaultKind::Crash && has_lost_data,
        until: if is_hold { fault.at + LENGTH_OF_HOLD } else { fault.until.unwrap_or(Time::NEVER) },
        node: if let [only] = fault.victims[..] { Some(only) } else { None },
        ..Moment::new(fault.at, &text)
    })
}

/// Parses the period from the first line of the explanation of a custom check, because the history has no
/// events for its command. Two ascending times are the period. With a single time, the period begins at zero.
fn stated_period(story: &str) -> Option<RangeInclusive<Time>> {
    let words = story.lines().next()?.split(' ').map(|word| word.trim_end_matches([',', '.']));
    let mut times = words
        .filter(|word| word.contains('.') && word.ends_with('s'))
        .filter_map(|word| Some(Time::ZERO + nemesis::duration(word).ok()?));
    let first = times.next()?;
    match times.next() {
        Some(end) if end > first => Some(first..=end),
        _ => Some(Time::ZERO..=first),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_that_only_show_a_loss_are_no_writes() {
        let history = history::text::parse("A:enq1; A:deq1; A:deqnil; B:[sx1 poll?]; C:[poll?]").unwrap();
        assert_eq!(Vec::from_iter(history.ops().map(|op| is_write(&op))), [true, true, false, true, false]);
    }
}

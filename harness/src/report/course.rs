//! The course of an anomaly: its operations in one order with the faults, the hit requests and the changes of
//! leader around them.
//!
//! If runs with fewer faults have shown which of them the anomaly needs, it has these. Otherwise it has the
//! faults that are nearest to the writes of the anomaly, and says so.

use crate::check::analyze::Analysis;
use crate::check::fault_results::FaultAttempt;
use crate::check::signs::shortened;
use crate::store::needed_faults::NeededFaults;
use crate::store::observations::Observations;
use crate::store::{evidence, node_logs};
use checkers::Anomaly;
use history::internal::HOLD;
use history::{Call, Event, History, Mop, NodeId, Op, Outcome, Reply, Time};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::Duration;

/// How many operations, faults and changes of leader are shown of each.
const SHOWN: usize = 3;
/// Anomalies whose writes are further apart belong to different spans, and older lines of a log to another
/// moment.
const GAP: Duration = Duration::from_secs(2);

/// How long after a hit its evidence may be recorded.
const DELAY_OF_HITS: Duration = Duration::from_millis(25);
/// The same for a line of a log that has no time.
const DELAY_OF_LOGS: Duration = Duration::from_millis(100);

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

#[derive(Debug, Default, Serialize)]
pub struct Moment {
    pub time: Time,
    pub text: String,
    /// For a fault, what shows its effect.
    pub evidence: Option<String>,
    pub log: Vec<String>,
    /// Whether it is a power cut that has lost data.
    #[serde(skip)]
    is_loss: bool,
    #[serde(skip)]
    is_acknowledgement: bool,
    #[serde(skip)]
    until: Time,
    #[serde(skip)]
    node: Option<NodeId>,
}

/// A fact of `evidence.jsonl`.
#[derive(Deserialize)]
struct Hit {
    seen_ns: i64,
    caller: Option<NodeId>,
    server: NodeId,
    what: String,
    listed: bool,
}

impl Moment {
    fn new(time: Time, text: &str) -> Moment {
        Moment { time, until: time, text: shortened(text), ..Moment::default() }
    }

    pub fn line(&self) -> String {
        let evidence = self.evidence.iter().filter(|it| !it.is_empty()).map(|it| format!(" ({it})"));
        format!("{} {}{}", self.time, self.text, evidence.collect::<String>())
    }
}

impl Course {
    pub fn lines(&self) -> Vec<String> {
        self.moments.iter().map(Moment::line).collect()
    }

    /// Returns an acknowledged write, and the power cut that has lost data after it.
    pub fn unsynced_write(&self) -> Option<(&Moment, &Moment)> {
        let cut = self.moments.iter().find(|it| it.is_loss)?;
        let is_before =
            |it: &&Moment| it.is_acknowledgement && it.time <= cut.time + Duration::from_millis(5);
        Some((self.moments.iter().rfind(is_before)?, cut))
    }
}

impl<'s> Sources<'s> {
    /// Returns the faults that an anomaly needs, if they are known.
    pub fn needed_faults(self, anomaly: &Anomaly) -> Option<NeededFaults> {
        self.fewest_faults(anomaly).filter(|it| !it.elsewhere)
    }

    fn fewest_faults(self, anomaly: &Anomaly) -> Option<NeededFaults> {
        NeededFaults::read(self.run?).filter(|it| it.anomaly == anomaly.name && it.events == anomaly.events)
    }

    pub fn course(self, anomaly: &Anomaly) -> Course {
        let ops = self.ops_of(&anomaly.events);
        let times = anomaly.events.iter().filter_map(|it| Some(self.history.entries().get(*it)?.time));
        let end = self.history.entries().last().map_or(Time::ZERO, |it| it.time);
        let from = times.clone().min().filter(|_| !ops.is_empty()).unwrap_or(Time::ZERO);
        let to = times.max().unwrap_or(end);
        let (from, to) = stated_period(&anomaly.story).filter(|_| ops.is_empty()).unwrap_or((from, to));

        let needed = self.needed_faults(anomaly);
        let (mut moments, others) = match &needed {
            Some(needed) => {
                let faults = self.analysis.faults.iter().filter_map(of_fault);
                let (own, others): (Vec<_>, Vec<_>) =
                    faults.partition(|it| needed.requested.contains(&it.time));
                (own, others.len())
            }
            None => self.nearby_faults(&ops, from, to),
        };

        let first = moments.iter().map(|it| it.time).min().unwrap_or(from);
        let last = moments.iter().map(|it| it.until + GAP).max().unwrap_or(to);
        moments.extend(self.leaders().filter(|it| first <= it.time && it.time <= last.min(to)).take(SHOWN));
        moments.extend(self.of_events(anomaly, &ops));
        moments.sort_by_key(|it| it.time);
        for moment in moments.iter_mut() {
            moment.log = self.log(moment).unwrap_or_default();
        }

        let sufficient =
            self.fewest_faults(anomaly).filter(|it| it.elsewhere).map(|it| it.requested).unwrap_or_default();
        let elsewhere = self.analysis.faults.iter().filter(|it| sufficient.contains(&it.at));
        let elsewhere = elsewhere.map(|it| format!("{:.110} (from {})", it.fault, it.at)).collect();
        Course { spans: self.spans(anomaly), moments, others, elsewhere, runs: needed.map(|it| it.runs) }
    }

    /// Returns the faults of a period that are nearest to these operations, and the number of the others.
    fn nearby_faults(self, ops: &[Op<'_>], from: Time, to: Time) -> (Vec<Moment>, usize) {
        // What loses a write follows it, and what makes a read stale is in force during it.
        let mut focus: Vec<_> = ops.iter().filter(|op| is_write(op)).map(|op| self.period(op)).collect();
        if focus.is_empty() {
            focus.push((to, to));
        }
        let distance = |it: &Moment| {
            focus.iter().map(|(begin, end)| it.time.since(*end).max(begin.since(it.until))).min()
        };
        let mut faults: Vec<_> = self.analysis.faults.iter().filter_map(of_fault).collect();
        let hits = self.hits(ops);
        faults.retain(|it| hits.is_empty() || !it.text.starts_with("request"));

        // Of each kind, only the nearest fault is shown, and those that have met a write.
        let mut faults: Vec<_> = faults
            .into_iter()
            .map(|it| (false, it))
            .chain(hits)
            .filter(|(_, it)| it.time <= to && from <= it.until + GAP / 10)
            .collect();
        let loss =
            faults.iter().filter(|(_, it)| it.is_loss && it.time >= from).map(|(_, it)| distance(it)).min();
        faults.sort_by_cached_key(|(is_its, it)| {
            (!is_its, !it.is_loss || Some(distance(it)) != loss, distance(it), it.until.since(it.time))
        });
        let own = faults.iter().filter(|(is_its, _)| *is_its).count();
        let all = faults.len();
        let mut kinds = std::collections::BTreeSet::new();
        faults.retain(|(_, it)| {
            kinds.insert(it.text.split(' ').next().map(str::to_owned))
                || distance(it) < Some(GAP / 10)
                || ops.is_empty()
        });
        faults.truncate(if own > 0 { own.min(SHOWN) } else { SHOWN });
        let others = all - faults.len();

        (faults.into_iter().map(|(_, it)| it).collect(), others)
    }

    /// Returns the operations that have one of these ascending events.
    pub(super) fn ops_of(self, events: &[usize]) -> Vec<Op<'s>> {
        self.history
            .ops()
            .filter(|op| op.completed.iter().chain([&op.invoked]).any(|it| events.binary_search(it).is_ok()))
            .collect()
    }

    pub(super) fn period(self, op: &Op<'_>) -> (Time, Time) {
        [op.invoked, op.completed.unwrap_or(op.invoked)]
            .map(|event| self.history.entries()[event].time)
            .into()
    }

    /// Returns the first operations of an anomaly, its last one, and its exits.
    fn of_events(self, anomaly: &Anomaly, ops: &[Op<'_>]) -> Vec<Moment> {
        let of_op = |op: &Op<'_>| {
            let call = op.call.to_string();
            let outcome = op.outcome.to_string();
            let text = format!(
                "{} → {}: {call:.120}: {outcome:.60}{}",
                op.process,
                op.node,
                if outcome.chars().count() > 60 { "…" } else { "" }
            );
            // A timeout says nothing about the moment of the effect. What matters is whether a fault came
            // after the call.
            let (invoked, completed) = self.period(op);
            Moment {
                is_acknowledgement: op.outcome.is_ok() && is_write(op),
                ..Moment::new(if op.outcome.is_unknown() { invoked } else { completed }, &text)
            }
        };
        let exits = anomaly.events.iter().filter_map(|event| self.history.entries().get(*event)).filter_map(
            |entry| {
                let Event::Died { node, how } = &entry.event else { return None };
                Some(Moment::new(entry.time, &format!("{node} exits: {how}")))
            },
        );
        ops.iter()
            .take(SHOWN - 1)
            .chain(ops.iter().skip(SHOWN - 1).next_back())
            .map(of_op)
            .chain(exits)
            .collect()
    }

    /// Returns the requests that faults have hit, each with whether one of these operations has probably
    /// caused it.
    fn hits(self, ops: &[Op<'_>]) -> Vec<(bool, Moment)> {
        let ids = |text: &str| {
            text.split(|it: char| !it.is_alphanumeric())
                .filter(|it| it.contains(char::is_numeric))
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        let of_hit = |Hit { seen_ns, caller, server, what, .. }| {
            let at = Time(
                seen_ns.saturating_sub(self.observations.epoch_ns.unwrap_or(seen_ns)).max(0).cast_unsigned(),
            );
            let named = ids(what.split(' ').find(|word: &&str| word.starts_with('/')).unwrap_or_default());
            let is_open = |op: &&Op<'_>| self.period(op).0 <= at && at <= self.period(op).1 + DELAY_OF_HITS;
            let of_id = ops
                .iter()
                .filter(is_open)
                .find(|op| ids(&op.call.to_string()).iter().any(|it| named.contains(it)));
            let during =
                of_id.or(ops.iter().find(is_open)).map(|op| format!("during {} of {}", op.call, op.process));

            let at = of_id.map_or(at, |op| at.min(self.period(op).1));
            let text = format!(
                "{} → {server}: {what}",
                caller.map_or("clients".to_owned(), |it: NodeId| it.to_string())
            );
            (
                of_id.is_some(),
                Moment {
                    evidence: Some(shortened(&during.unwrap_or_default())),
                    node: Some(server),
                    ..Moment::new(at, &text)
                },
            )
        };
        let facts = self.run.map(|run| evidence::read_repairs(run, "hit")).unwrap_or_default();
        facts
            .iter()
            .filter_map(|fact| Hit::deserialize(fact).ok())
            .filter(|hit| !hit.listed)
            .map(of_hit)
            .collect()
    }

    pub(super) fn leaders(self) -> impl Iterator<Item = Moment> {
        let all = &self.observations.leaders;
        // Where every node coordinates, the first to start is alone only for a moment.
        let time_with = |counts: std::ops::Range<usize>| {
            let ends =
                all.iter().skip(1).map(|it| it.0).chain(self.history.entries().last().map(|it| it.time));
            let periods = all.iter().zip(ends).filter(|((_, nodes), _)| counts.contains(&nodes.len()));
            periods.map(|((begin, _), end)| end.since(*begin)).sum::<Duration>()
        };
        let has_terms = !self.observations.terms.is_empty();
        let has_one =
            time_with(1..2) > time_with(2..usize::MAX) || has_terms && time_with(3..usize::MAX).is_zero();
        all.windows(2).filter(move |_| has_one).filter_map(|pair| {
            let (_, before) = &pair[0];
            let (time, now) = &pair[1];
            let (node, text) = match now.iter().find(|it| !before.contains(it)) {
                Some(new) => (
                    new,
                    before.iter().find(|it| now.contains(it)).map_or("becomes leader".to_owned(), |old| {
                        format!("becomes leader, while {old} still reports to be one")
                    }),
                ),
                None => {
                    (before.iter().find(|it| !now.contains(it) && !now.is_empty())?, "steps down".to_owned())
                }
            };
            Some(Moment { node: Some(*node), ..Moment::new(*time, &format!("{node} {text}")) })
        })
    }

    fn log(self, moment: &Moment) -> Option<Vec<String>> {
        let lines = node_logs::last_lines(
            self.run?,
            self.observations.epoch_ns?,
            moment.node?,
            &[moment.time + DELAY_OF_LOGS],
        )
        .pop()?;
        let recent = lines
            .iter()
            .skip(lines.len().saturating_sub(2))
            .filter(|line| moment.time.since(line.time) < GAP);
        Some(recent.map(|line| format!("{}: {:.160}", line.node, line.text)).collect())
    }

    fn spans(self, anomaly: &Anomaly) -> String {
        let same =
            self.analysis.reports.iter().flat_map(|it| &it.anomalies).filter(|it| it.name == anomaly.name);
        let first = |it: &Anomaly| {
            it.events
                .iter()
                .filter_map(|event| self.history.entries().get(*event))
                .find(|it| !matches!(it.event, Event::Inject(_) | Event::Injected { .. }))
        };
        let mut times: Vec<_> = same.filter_map(first).map(|entry| entry.time).collect();
        times.sort();

        let span = |times: &[Time]| {
            if let [first, .., last] = times {
                format!("{} from {first} to {last}", times.len())
            } else {
                format!("1 at {}", times[0])
            }
        };
        let spans = Vec::from_iter(times.chunk_by(|one, next| next.since(*one) < GAP).map(span));
        if times.len() > 1 {
            shortened(&format!("Anomalies of this kind: {}.", spans.join(", ")))
        } else {
            String::new()
        }
    }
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

fn of_fault(fault: &FaultAttempt) -> Option<Moment> {
    let is_hold = fault.label() == HOLD;
    let trigger = fault
        .moment
        .as_ref()
        .filter(|_| !is_hold)
        .map(|it| format!(", at {}", it.trim_start_matches("received:")))
        .unwrap_or_default();
    let end = fault.until.filter(|_| !is_hold).map(|until| format!(", until {until}")).unwrap_or_default();
    if fault.result == "skipped" {
        return None;
    }
    Some(Moment {
        evidence: Some(shortened(&fault.evidence)),
        is_loss: fault.kind == history::FaultKind::Crash
            && fault.evidence.matches(" unsynced ").count() > fault.evidence.matches(" 0 unsynced ").count(),
        until: if is_hold { fault.at + GAP / 5 } else { fault.until.unwrap_or(Time::NEVER) },
        node: fault.victims.first().copied().filter(|_| fault.victims.len() == 1),
        ..Moment::new(fault.at, &format!("{}{trigger}{end}", fault.fault))
    })
}

/// Returns the period that the explanation of a rule names. A command is no event of the history.
fn stated_period(story: &str) -> Option<(Time, Time)> {
    let is_time = |word: &&str| word.contains('.') && word.ends_with('s');
    let words =
        story.lines().next()?.split(' ').map(|word| word.trim_end_matches([',', '.'])).filter(is_time);
    let mut times = words.filter_map(|word| Some(Time::ZERO + nemesis::duration(word).ok()?));
    let first = times.next()?;
    Some(times.next().filter(|end| *end > first).map_or((Time::ZERO, first), |end| (first, end)))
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

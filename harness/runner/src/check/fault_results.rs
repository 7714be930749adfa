//! Lists every injected fault: nodes, start, end, result and evidence.
//!
//! A history has separate events for the request of a fault, its result and its repair. This file turns them
//! into one [`FaultAttempt`] per fault, for `verdict.json` and the reports.

use checkers::{FaultSpan, fault_spans};
use history::{Event, FaultKind, History, Injection, NodeId, Time, TimedEvent};
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;

/// A requested fault and its result, as in `verdict.json`.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct FaultAttempt {
    /// The index of the event that reports the result.
    pub index: usize,
    /// When the fault was requested, in nanoseconds since the start of the run. A skipped fault has the time
    /// at which it was due.
    pub at: Time,
    /// When the result was known, in nanoseconds since the start of the run.
    pub seen: Time,
    /// When the fault was repaired or replaced by another fault of its kind, in nanoseconds since the start
    /// of the run; `None` if it lasted until the end. For a skipped fault, the same as `at`.
    pub until: Option<Time>,
    /// The kind of fault.
    #[serde(serialize_with = "serialize_listed")]
    pub kind: FaultKind,
    /// The fault in words, such as `kill n2`.
    pub fault: String,
    /// The affected nodes; for a link, both ends.
    pub victims: Vec<NodeId>,
    /// The event in the cluster that triggered the fault, with its node, such as `new-leader n2`; `None` if
    /// the fault was injected at a planned time.
    pub moment: Option<String>,
    /// Whether it took effect.
    pub result: FaultResult,
    /// The evidence that the fault took effect, or the reason why it did not or may not have.
    pub evidence: String,
}

/// Whether a fault took effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FaultResult {
    /// It certainly took effect.
    Installed,
    /// It was not injected.
    Skipped,
    /// It may have taken effect.
    Doubtful,
}

/// The number of faults by result.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct FaultCounts {
    /// The number of faults that certainly took effect.
    pub installed: usize,
    /// The number of faults that were not injected.
    pub skipped: usize,
    /// The number of faults that may have taken effect.
    pub doubtful: usize,
}

impl FaultCounts {
    fn add(&mut self, result: FaultResult) {
        match result {
            FaultResult::Installed => self.installed += 1,
            FaultResult::Skipped => self.skipped += 1,
            FaultResult::Doubtful => self.doubtful += 1,
        }
    }
}

/// Returns the faults of a history in the order in which their results were reported. Those without a result
/// are left out.
pub fn fault_attempts(history: &History) -> Vec<FaultAttempt> {
    fault_spans(history).iter().filter_map(|span| FaultAttempt::of(span, history.entries())).collect()
}

/// Returns the kind under which `verdict.json` lists a fault. The manual promises only the basic kinds there,
/// and `damage` for all others.
fn listed_as(kind: FaultKind) -> FaultKind {
    if kind.is_basic() { kind } else { FaultKind::Damage }
}

fn serialize_listed<S: Serializer>(kind: &FaultKind, serializer: S) -> Result<S::Ok, S::Error> {
    listed_as(*kind).serialize(serializer)
}

/// Returns the number of installed, skipped and doubtful faults of each kind that `verdict.json` lists.
pub fn counts(fault_attempts: &[FaultAttempt]) -> BTreeMap<FaultKind, FaultCounts> {
    let mut counts: BTreeMap<FaultKind, FaultCounts> = BTreeMap::new();
    for attempt in fault_attempts {
        counts.entry(listed_as(attempt.kind)).or_default().add(attempt.result);
    }
    counts
}

/// Like [`counts`], but each fault of a definition is counted under its own name.
pub fn counts_by_label(attempts: &[FaultAttempt]) -> Vec<(&str, FaultCounts)> {
    let mut labelled: BTreeMap<(FaultKind, &str), FaultCounts> = BTreeMap::new();
    for attempt in attempts {
        labelled.entry((listed_as(attempt.kind), attempt.label())).or_default().add(attempt.result);
    }
    labelled.into_iter().map(|((_, label), counts)| (label, counts)).collect()
}

/// Serialises attempts as `verdict.json` has them: each with the `name` that its fault has in `--nemesis`.
pub(super) fn serialize_with_names<S: Serializer>(
    attempts: &[FaultAttempt],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Named<'a> {
        #[serde(flatten)]
        attempt: &'a FaultAttempt,
        name: &'a str,
    }
    serializer.collect_seq(attempts.iter().map(|attempt| Named { attempt, name: attempt.label() }))
}

impl FaultAttempt {
    /// Returns the word for the fault in `--nemesis`.
    pub fn label(&self) -> &'static str {
        self.kind.name()
    }

    /// Returns `None` if the history has no result for the fault.
    fn of(span: &FaultSpan<'_>, entries: &[TimedEvent]) -> Option<FaultAttempt> {
        let (index, result) = span.result?;
        let (result, evidence) = match result {
            Injection::Installed(evidence) => (FaultResult::Installed, &evidence.text),
            Injection::Skipped(why) => (FaultResult::Skipped, why),
            Injection::Doubtful(why) => (FaultResult::Doubtful, why),
        };

        // The event that triggered a fault is recorded immediately before the request.
        let mut moment = None;
        if span.requested_at < index
            && let Some(before) = entries[..span.requested_at].last()
            && let Event::Noticed { moment: trigger, node } = &before.event
        {
            moment = Some(format!("{trigger} {node}"));
        }
        let at = entries[span.requested_at].time;
        let until = span.ended.map(|(ordered, _)| entries[ordered].time);
        Some(FaultAttempt {
            index,
            at,
            seen: entries[index].time,
            until: if span.is_skipped() { Some(at) } else { until },
            kind: span.fault.kind(),
            fault: span.fault.to_string(),
            victims: span.fault.victims(),
            moment,
            result,
            evidence: evidence.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Evidence, Fault, Trigger};

    fn nodes(nodes: &[u16]) -> Vec<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    fn seen() -> Injection {
        Injection::Installed(Evidence::from("seen".to_owned()))
    }

    fn history(events: Vec<Event>) -> History {
        let mut history = History::new();
        for (at, event) in events.into_iter().enumerate() {
            history.push(Time(at as u64 * 10), event).unwrap();
        }
        history
    }

    fn inject(fault: &Fault) -> Event {
        Event::Inject(Box::new(fault.clone()))
    }

    fn injected(fault: &Fault, result: Injection) -> Event {
        Event::Injected { fault: Box::new(fault.clone()), result: Box::new(result) }
    }

    #[test]
    fn a_fault_is_listed_with_its_request_result_and_repair() {
        let kill = Fault::Kill { nodes: nodes(&[2]) };
        let pause = Fault::Pause { nodes: nodes(&[1, 3]) };
        let start = Fault::Start { nodes: nodes(&[1, 2]) };
        let no_nodes = Fault::Kill { nodes: vec![] };
        let listed = fault_attempts(&history(vec![
            Event::noticed(Trigger::NewLeader, NodeId(2)),
            inject(&kill),
            inject(&pause),
            injected(&kill, seen()),
            injected(&pause, Injection::Doubtful("no answer".to_owned())),
            injected(&no_nodes, Injection::Skipped("there is no leader".to_owned())),
            inject(&start),
            injected(&start, seen()),
        ]));
        let [killed, paused, skipped] = listed.as_slice() else { panic!("{listed:#?}") };
        assert_eq!((killed.at, killed.seen, killed.until), (Time(10), Time(30), Some(Time(60))));
        assert_eq!(killed.moment.as_deref(), Some("new-leader n2"));
        assert_eq!(
            (killed.index, killed.result, killed.evidence.as_str()),
            (3, FaultResult::Installed, "seen")
        );
        assert_eq!((paused.at, paused.until, paused.moment.as_deref()), (Time(20), None, None));
        assert_eq!((paused.result, paused.victims.clone()), (FaultResult::Doubtful, nodes(&[1, 3])));
        assert_eq!((skipped.result, skipped.evidence.as_str()), (FaultResult::Skipped, "there is no leader"));
        let kills = FaultCounts { installed: 1, skipped: 1, doubtful: 0 };
        let pauses = FaultCounts { doubtful: 1, ..FaultCounts::default() };
        assert_eq!(counts(&listed), BTreeMap::from([(FaultKind::Kill, kills), (FaultKind::Pause, pauses)]));
    }

    #[test]
    fn a_fault_ends_when_it_is_replaced_or_its_kind_is_repaired() {
        let skew = |jump_ms| Fault::Skew { nodes: nodes(&[1]), jump_ms, rate_ppm: 1 };
        let there = skew(5);
        let back = skew(-5);
        let other = Fault::Skew { nodes: nodes(&[2]), jump_ms: 1, rate_ppm: 1 };
        let repair = |kind| Fault::Repair { kind };
        let made = |fault: &Fault| [inject(fault), injected(fault, seen())];
        let events = [there, other, back, repair(FaultKind::Disk), repair(FaultKind::Clock)];
        let listed = fault_attempts(&history(events.iter().flat_map(made).collect()));
        let untils: Vec<Option<Time>> = listed.iter().map(|attempt| attempt.until).collect();
        assert_eq!(untils, [Some(Time(40)), Some(Time(80)), Some(Time(80))]);
    }

    #[test]
    fn a_fault_whose_result_arrives_after_the_repair_ended_with_the_repair() {
        let end = Fault::Terminate { nodes: nodes(&[1]) };
        let repair = Fault::Repair { kind: FaultKind::Kill };
        let events = vec![inject(&end), inject(&repair), injected(&repair, seen()), injected(&end, seen())];
        let listed = fault_attempts(&history(events));
        assert_eq!((listed.len(), listed[0].seen, listed[0].until), (1, Time(30), Some(Time(10))));
    }

    #[test]
    fn faults_have_no_end_if_the_controller_was_killed() {
        let cut = Fault::Cut { shape: "halves".to_owned(), links: vec![] };
        let listed = fault_attempts(&history(vec![inject(&cut), injected(&cut, seen()), inject(&cut)]));
        assert_eq!((listed.len(), listed[0].until), (1, None));
    }
}

//! The time span in which each fault was in force.
//!
//! The events of two faults may interleave. The exit of a node that received SIGTERM may be reported after
//! the repair that starts it again, and a new fault may be injected while an older one of its kind is being
//! repaired. So the order of the results does not matter: a fault is ended by a repair or a replacement that
//! was *requested* after it, and only for the nodes and links that this names.

use history::{
    DiskFault, Event, Fault, FaultKind, FileCorruption, History, Injection, Link, NodeId, Pressure, Time,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// A fault that was requested during a run, with the events that requested, confirmed and ended it, as event
/// indexes.
#[derive(Debug, Clone)]
pub struct FaultSpan<'h> {
    /// What was injected. Never a repair.
    pub fault: &'h Fault,
    /// The event that requested the fault; if the fault was skipped before it was requested, the event that
    /// reports this.
    pub requested_at: usize,
    /// The event that reports whether the fault was injected, and that result; `None` if the history ends
    /// before.
    pub result: Option<(usize, &'h Injection)>,
    /// The repair, or the fault of the same kind that replaced this one: the event that requested it, and the
    /// event that reported it done. `None` if this fault was neither repaired nor replaced.
    pub ended: Option<(usize, usize)>,
    /// The nodes and links that were neither repaired nor replaced. A node is stored as a link to itself.
    remaining: BTreeSet<Link>,
}

/// Returns every fault of a history with its beginning and end, in the order in which their results were
/// reported; those without a result come last.
pub fn fault_spans(history: &History) -> Vec<FaultSpan<'_>> {
    let requests = fault_requests(history);
    let faults = (0..requests.len()).filter(|at| !requests[*at].fault.is_repair());
    let mut spans: Vec<FaultSpan<'_>> =
        faults.map(|at| with_end(&requests[at], &requests[at + 1..])).collect();
    spans.sort_by_key(|span| span.result.map_or(usize::MAX, |(at, _)| at));
    spans
}

/// Returns the fault with its end, which is looked for in the `later` requests.
fn with_end<'h>(request: &FaultSpan<'h>, later: &[FaultSpan<'h>]) -> FaultSpan<'h> {
    let mut span = FaultSpan { remaining: parts(request.fault), ..request.clone() };
    span.ended = later.iter().find_map(|later| Some((later.requested_at, span.subtract(later)?)));
    span
}

/// Returns when the nodes have had time to recover: `grace` after the final phase began and everything was
/// repaired, and not before the last effect of a fault is over. [`Time::NEVER`] if a fault was not repaired,
/// `None` if there was no final phase.
pub(crate) fn settled(history: &History, grace: Duration) -> Option<Time> {
    let begin = history.began(history::Phase::Final)?;
    let spans = fault_spans(history);
    let made = spans.iter().filter(|span| !span.is_skipped());
    let times = made.map(|span| (span.repaired_at(history) + grace).max(span.effects_end(history)));
    Some(times.fold(begin + grace, Time::max))
}

/// Returns every requested fault and repair with its result, in the order of the requests, and without their
/// ends.
pub(crate) fn fault_requests(history: &History) -> Vec<FaultSpan<'_>> {
    let mut requests: Vec<FaultSpan<'_>> = Vec::new();
    // The indexes of the requests that lack a result.
    let mut open: Vec<usize> = Vec::new();
    for (index, entry) in history.entries().iter().enumerate() {
        match &entry.event {
            Event::Inject(fault) => {
                open.push(requests.len());
                requests.push(FaultSpan::requested(fault, index, None));
            }
            Event::Injected { fault, result } => {
                // A result belongs to the oldest open request for an equal fault. The exception is a skipped
                // custom fault: it is skipped at once while an equal one is in progress, so it is the newest.
                let answers_newest = fault.kind().is_custom() && matches!(**result, Injection::Skipped(_));
                let mut equal = (0..open.len()).filter(|at| requests[open[*at]].fault == fault.as_ref());
                let answered = if answers_newest { equal.next_back() } else { equal.next() };
                let result = Some((index, result.as_ref()));
                match answered {
                    Some(at) => requests[open.remove(at)].result = result,
                    None => requests.push(FaultSpan::requested(fault, index, result)),
                }
            }
            _ => {}
        }
    }
    requests
}

/// Returns the nodes and links that a fault affects.
fn parts(fault: &Fault) -> BTreeSet<Link> {
    match fault {
        Fault::Cut { links, .. } | Fault::Impair { links, .. } => links.iter().copied().collect(),
        nodes => nodes.victims().into_iter().map(self_link).collect(),
    }
}

fn self_link(node: NodeId) -> Link {
    Link::between(node, node)
}

/// Why a node may exit because of an injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExitCause {
    /// The disk of the node fails or is full. A disk that is only slow is no cause.
    FailingDisk,
    /// The data of the node is corrupted.
    CorruptedData,
    /// The memory of the node is limited, and the kernel kills a node that exceeds the limit.
    MemoryLimit,
}

/// Returns the nodes that may exit unexpectedly because of this fault, and why. Returns `None` if the fault
/// is no such cause.
pub(crate) fn expected_exits(fault: &Fault) -> Option<(ExitCause, &[NodeId])> {
    match fault {
        Fault::Sicken { nodes, illness } if illness.is_failure() => Some((ExitCause::FailingDisk, nodes)),
        Fault::Press { nodes, pressure: Pressure::Memory { .. } } => Some((ExitCause::MemoryLimit, nodes)),
        Fault::Damage { nodes, .. } => Some((ExitCause::CorruptedData, nodes)),
        _ => None,
    }
}

/// Returns whether a fault of this kind stops nodes. Starting a node ends a kill as well as a crash.
fn stops_nodes(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::Kill | FaultKind::Crash)
}

impl<'h> FaultSpan<'h> {
    /// Returns a request whose end is not known.
    fn requested(
        fault: &'h Fault,
        requested_at: usize,
        result: Option<(usize, &'h Injection)>,
    ) -> FaultSpan<'h> {
        FaultSpan { fault, requested_at, result, ended: None, remaining: BTreeSet::new() }
    }

    /// Returns whether the fault was certainly not injected.
    pub fn is_skipped(&self) -> bool {
        matches!(self.result, Some((_, Injection::Skipped(_))))
    }

    /// Returns whether the fault was certainly injected.
    pub fn is_installed(&self) -> bool {
        matches!(self.result, Some((_, Injection::Installed(_))))
    }

    /// Returns whether the fault is damage that its repair never undoes.
    pub(crate) fn is_rot(&self) -> bool {
        matches!(self.fault, Fault::Damage { damage: FileCorruption::Rot { .. }, .. })
    }

    /// Returns the nodes on which the fault was neither repaired nor replaced when the history ends.
    pub fn unrepaired_nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.remaining.iter().filter(|link| link.from == link.to).filter_map(|link| link.from.node())
    }

    /// Returns the time from which on the fault was certainly repaired or replaced; [`Time::NEVER`] if it was
    /// not.
    pub fn repaired_at(&self, history: &History) -> Time {
        let Some((_, ended)) = self.ended else { return Time::NEVER };
        let last = self.result.map_or(ended, |(reported, _)| reported.max(ended));
        history.entries()[last].time
    }

    /// Returns the time from which on the fault had no more effect. This may be after its repair: a request
    /// that a slow disk or link began to delay before still takes that delay. [`Time::NEVER`] if the fault
    /// was neither repaired nor replaced.
    pub fn effects_end(&self, history: &History) -> Time {
        let delay = match self.fault {
            Fault::Sicken { illness: DiskFault::SlowSyncs { delay_ms }, .. } => u64::from(*delay_ms),
            Fault::Impair { trouble, .. } => u64::from(trouble.delay_ms) + u64::from(trouble.jitter_ms),
            _ => 0,
        };
        self.repaired_at(history) + Duration::from_millis(delay)
    }

    /// Removes the nodes and links that `later`, which was requested after this fault, has repaired or
    /// replaced. Returns the event that reports it if nothing is left.
    fn subtract(&mut self, later: &FaultSpan<'h>) -> Option<usize> {
        let (reported, result) = later.result?;
        let done = match result {
            Injection::Installed(_) => true,
            // There was nothing left to repair, if this fault had come into force by then.
            Injection::Skipped(_) => {
                later.fault.is_repair() && self.result.is_some_and(|(at, _)| at < reported)
            }
            Injection::Doubtful(_) => false,
        };

        let kind = self.fault.kind();
        // `matters` says whether `later` can end this fault at all. `everywhere` says whether it then ends
        // the whole fault, or only the nodes and links that it names.
        let (matters, everywhere) = match later.fault {
            Fault::Repair { kind: repaired } => {
                (*repaired == kind || (stops_nodes(*repaired) && stops_nodes(kind)), true)
            }
            Fault::Members { .. } if kind == FaultKind::Members => (true, true),
            // A node that joins is started.
            Fault::Start { .. } | Fault::Members { .. } => (stops_nodes(kind), false),
            Fault::Resume { .. } => (kind == FaultKind::Pause, false),
            Fault::Skew { .. } | Fault::Sicken { .. } | Fault::Press { .. } | Fault::Impair { .. } => {
                (kind == later.fault.kind(), false)
            }
            Fault::RepairOne { fault } => (**fault == *self.fault, true),
            _ => return None,
        };
        if !done || !matters {
            return None;
        }

        let repaired_parts: BTreeSet<Link> = match later.fault {
            Fault::Members { join, .. } => join.iter().copied().map(self_link).collect(),
            other => parts(other),
        };
        self.remaining.retain(|part| !everywhere && !repaired_parts.contains(part));
        if self.remaining.is_empty() { Some(reported) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::installed;

    fn nodes(nodes: &[u16]) -> Vec<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    /// Returns a history with an event each millisecond: the request of a fault, or its result.
    fn history(events: &[(&Fault, Option<Injection>)]) -> History {
        let mut history = History::new();
        for (at, (fault, result)) in events.iter().enumerate() {
            let fault = Box::new((*fault).clone());
            let event = match result {
                None => Event::Inject(fault),
                Some(result) => Event::Injected { fault, result: Box::new(result.clone()) },
            };
            history.push(Time::from_millis(at as u64), event).unwrap();
        }
        history
    }

    const REPAIR: Fault = Fault::Repair { kind: FaultKind::Kill };

    #[test]
    fn a_fault_that_is_reported_after_its_repair_is_over() {
        let end = Fault::Terminate { nodes: nodes(&[1, 2]) };
        let done = || Some(installed());
        let both = history(&[(&end, None), (&REPAIR, None), (&REPAIR, done()), (&end, done())]);
        let spans = fault_spans(&both);
        assert_eq!((spans.len(), spans[0].ended), (1, Some((1, 2))));
        assert_eq!(
            spans[0].effects_end(&both),
            Time::from_millis(3),
            "its effects last until it is reported"
        );
        // A repair that was requested before the fault ends nothing, whenever it is reported.
        let both = history(&[(&REPAIR, None), (&end, None), (&REPAIR, done()), (&end, done())]);
        let spans = fault_spans(&both);
        assert_eq!((spans[0].ended, spans[0].effects_end(&both)), (None, Time::NEVER));
        assert_eq!(spans[0].unrepaired_nodes().collect::<Vec<_>>(), nodes(&[1, 2]));
        // Nor does a repair that found the nodes running, because they had not exited yet.
        let idle = Some(Injection::Skipped("n1 runs already".to_owned()));
        let both = history(&[(&end, None), (&REPAIR, None), (&REPAIR, idle), (&end, done())]);
        assert_eq!(fault_spans(&both)[0].ended, None);
    }

    #[test]
    fn a_repair_ends_a_fault_only_where_it_was_made() {
        let kill = Fault::Kill { nodes: nodes(&[1, 2]) };
        let [one, two] = [1, 2].map(|node| Fault::Start { nodes: nodes(&[node]) });
        let made = |fault| [(fault, None), (fault, Some(installed()))];
        let half = history(&[made(&kill), made(&one)].concat());
        assert_eq!(fault_spans(&half)[0].unrepaired_nodes().collect::<Vec<_>>(), nodes(&[2]));
        let all = history(&[made(&kill), made(&one), made(&two)].concat());
        assert_eq!(fault_spans(&all)[0].ended, Some((4, 5)));
        let crash = Fault::Repair { kind: FaultKind::Crash };
        let other = Fault::Repair { kind: FaultKind::Pause };
        let all = history(&[made(&kill), made(&other), made(&crash)].concat());
        assert_eq!(fault_spans(&all)[0].ended, Some((4, 5)), "a start of all nodes ends both kinds");
    }

    #[test]
    fn delayed_requests_outlast_the_repair() {
        let slow = Fault::Sicken { nodes: nodes(&[1]), illness: DiskFault::SlowSyncs { delay_ms: 700 } };
        let repair = Fault::Repair { kind: FaultKind::Disk };
        let made = |fault| [(fault, None), (fault, Some(installed()))];
        let mut history = history(&[made(&slow), made(&repair)].concat());
        assert_eq!(fault_spans(&history)[0].effects_end(&history), Time::from_millis(703));
        let settled = |history: &History, grace| settled(history, Duration::from_millis(grace));
        assert_eq!(settled(&history, 5), None);
        history.push(Time::from_millis(9), Event::Phase(history::Phase::Final)).unwrap();
        assert_eq!(settled(&history, 5), Some(Time::from_millis(703)));
        assert_eq!(
            settled(&history, 5_000),
            Some(Time::from_millis(5_009)),
            "the delay is a part of the grace"
        );
    }

    #[test]
    fn a_fault_of_the_user_is_ended_only_by_its_own_repair() {
        let own = Fault::custom("compact", nodes(&[1]));
        let other = Fault::Repair { kind: FaultKind::Custom("backup") };
        let damage = Fault::Repair { kind: FaultKind::Damage };
        let repair = own.repair();
        let made = |fault| [(fault, None), (fault, Some(installed()))];
        let all = history(&[made(&own), made(&damage), made(&other), made(&repair)].concat());
        assert_eq!(fault_spans(&all)[0].ended, Some((6, 7)));
    }
}

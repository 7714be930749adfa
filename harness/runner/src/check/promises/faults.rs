//! Finds the evidence that a run has tested a kind of fault.
//!
//! The fault must have taken effect. For a kill or a crash, the evidence is then data which was written
//! before the fault and read after it. For other faults, operations that were in progress during the fault
//! suffice.

use super::demands::{Choice, Demands};
use super::{DataAcross, measures};
use checkers::coverage::ended_early;
use checkers::{FaultSpan, Report, own_model};
use history::{CallName, DiskFault, Event, Fault, FaultKind, History, Injection, NodeId, Phase, Trigger};
use std::collections::{BTreeMap, BTreeSet};

const LUCKY: &str = "a torn power cut has kept the unsynced data by luck; use crash:lost, which keeps none";

/// Returns, for each kind of fault that took effect, the evidence that it was tested or what is missing.
/// `reports` are those of the run's checkers.
pub fn evidence(
    history: &History,
    spans: &[FaultSpan<'_>],
    reports: &[Report],
    demands: &Demands,
) -> BTreeMap<&'static str, Result<String, String>> {
    let mut kinds: BTreeMap<&'static str, Installed<'_, '_>> = BTreeMap::new();
    for span in spans.iter().filter(|span| span.is_installed()) {
        let installed =
            kinds.entry(span.fault.kind().name()).or_insert(Installed { history, spans: Vec::new() });
        installed.spans.push(span);
    }

    let of_api = reports.iter().find(|report| report.checker == own_model::NAME);
    let mut evidence = BTreeMap::new();
    for (kind, mut installed) in kinds {
        installed.spans.sort_by_key(|span| span.requested_at);
        let found = match (&demands.unreachable_file, of_api) {
            (Some(file), _) if misses_data(kind, demands) => Err(format!(
                "a node keeps data in {}, where {kind} does not act; keep it in {{{{ data }}}}",
                file.display()
            )),
            _ if installed.spans.iter().all(|span| is_lucky(span)) => Err(LUCKY.to_owned()),
            (_, Some(report)) => of_api_across(kind, &installed, report),
            (_, None) => of_operations(kind, &installed, demands),
        };
        evidence.insert(kind, found);
    }
    evidence
}

/// Returns whether a kind of fault that took effect could not have shown anything, whatever was read after
/// it.
pub fn is_hollow(kind: &str, spans: &[FaultSpan<'_>], demands: &Demands) -> bool {
    let mut installed = spans.iter().filter(|span| span.is_installed() && span.fault.kind().name() == kind);
    misses_data(kind, demands) || installed.all(is_lucky)
}

/// Returns the listed variants of faults of services that never took effect, such as `request:lose-reply`,
/// although another variant of their kind did. The evidence for the kind says nothing about them.
pub fn variants_without_effect(spans: &[FaultSpan<'_>], demands: &Demands) -> BTreeSet<String> {
    let mut installed: BTreeMap<FaultKind, BTreeSet<String>> = BTreeMap::new();
    for span in spans.iter().filter(|span| span.is_installed()) {
        if let Some(variant) = span.fault.variant() {
            installed.entry(span.fault.kind()).or_default().insert(variant);
        }
    }

    let mut lacking = BTreeSet::new();
    for fault in demands.list.split(',') {
        let mut words = fault.split([':', '=', '@', '*']);
        if let Some(kind) = words.next().and_then(FaultKind::named)
            && let Some(variant) = words.next().and_then(|word| nemesis::describe(kind).variant(word))
            && installed.get(&kind).is_some_and(|variants| !variants.contains(variant.name))
        {
            lacking.insert(format!("{kind}:{}", variant.name));
        }
    }
    lacking
}

/// Returns whether a scenario has slowed syncs only so that its kills or power cuts meet one. A system that
/// acknowledges writes without a sync needs no such help.
pub fn is_only_an_aid(kind: &str, history: &History, spans: &[FaultSpan<'_>], demands: &Demands) -> bool {
    let mut of_kind = spans.iter().filter(|span| span.fault.kind().name() == kind).peekable();
    demands.choice == Choice::Scenario
        && of_kind.peek().is_some()
        && of_kind.all(|span| slows_syncs_for_a_stop(span, history, spans))
}

fn slows_syncs_for_a_stop(span: &FaultSpan<'_>, history: &History, all: &[FaultSpan<'_>]) -> bool {
    let in_force = span.requested_at..span.ended.map_or(usize::MAX, |(repair, _)| repair);
    let slowed = span.fault.victims();
    let mut meanwhile = all
        .iter()
        .filter(|other| other.is_installed() && in_force.contains(&other.requested_at))
        .filter(|other| other.fault.victims().iter().any(|node| slowed.contains(node)));
    matches!(span.fault, Fault::Sicken { illness: DiskFault::SlowSyncs { .. }, .. })
        && history.ops().any(|op| op.outcome.is_ok() && !op.call.is_read() && in_force.contains(&op.invoked))
        && meanwhile.any(|other| matches!(other.fault.kind(), FaultKind::Kill | FaultKind::Crash))
}

fn is_lucky(span: &FaultSpan<'_>) -> bool {
    matches!(span.result, Some((_, Injection::Installed(evidence))) if evidence.is_of_lucky_cut())
}

/// Returns whether a kind of fault acts on disks, and a node keeps data where it cannot act.
fn misses_data(kind: &str, demands: &Demands) -> bool {
    let of_disks = [FaultKind::Crash, FaultKind::Disk, FaultKind::Damage];
    demands.unreachable_file.is_some() && of_disks.iter().any(|of_disk| of_disk.name() == kind)
}

/// Returns why a planned kind of fault never took effect, with the remedy.
pub fn why_without_effect(history: &History, spans: &[FaultSpan<'_>], kind: &str, choice: Choice) -> String {
    let mut attempts = spans.iter().filter(|span| span.fault.kind().name() == kind);
    let last_result = attempts.clone().rev().find_map(|span| span.result);
    match (last_result, choice) {
        (Some((_, result)), Choice::User) => format!(
            "{kind} never took effect ({result}); aim it at other nodes or moments, or choose the faults without it with --nemesis"
        ),
        (Some((_, result)), _) => format!("{kind} never took effect ({result})"),
        (None, _) if ended_early(history) => "the run ended early; let it finish".to_owned(),
        (None, Choice::Scenario) => "the scenario ended before this fault".to_owned(),
        (None, _) if attempts.next().is_some() => format!("{kind} did not end; raise --time-limit"),
        (None, _) => format!("{kind} was never attempted; a longer --time-limit leaves time for more faults"),
    }
}

/// Returns how the operations of the history have tested a kind of fault.
fn of_operations(kind: &str, installed: &Installed<'_, '_>, demands: &Demands) -> Result<String, String> {
    // The report of a test suite says whether it has tested anything.
    if demands.has_custom_operations && installed.history.ops().len() == 0 {
        return Ok(installed.count());
    }

    let stops_nodes = [FaultKind::Kill, FaultKind::Crash].iter().any(|stopping| stopping.name() == kind);
    if !stops_nodes || !has_writes(installed.history) {
        let count = installed.operations_during();
        if count > 0 {
            return Ok(format!("operations in progress during it: {count}"));
        }
    }
    let data = DataAcross::of(installed.history, kind);
    let has_followed_write = data.after_acknowledgement.iter().any(|other| other.name() == kind);
    match data.found(kind) {
        Some(_) if demands.recovery && !has_followed_write && has_missed_write(installed.history, kind) => {
            Err(format!(
                "no write was acknowledged while a {kind} waited for one; raise --rate or --time-limit"
            ))
        }
        Some(found) => Ok(found.clone()),
        None if data.has_lucky_cut() => Err(LUCKY.to_owned()),
        None => Err(format!(
            "no data that was written before a {kind} was read after it; let the fault come later, or raise --time-limit or --keys"
        )),
    }
}

/// Returns whether a fault of this kind has waited for an acknowledgement in vain.
fn has_missed_write(history: &History, kind: &str) -> bool {
    let beginning = format!("no {} event", Trigger::Acknowledged);
    history.entries().iter().any(|entry| {
        let Event::Injected { fault, result } = &entry.event else { return false };
        fault.kind().name() == kind
            && matches!(&**result, Injection::Skipped(why) if why.starts_with(&beginning))
    })
}

/// Returns how many spaces of an API were written right before a fault of this kind, and compared after it;
/// `None` if no such fault has followed the last writes.
fn written_before<'r>(kind: &str, report: &'r Report) -> Option<&'r str> {
    measures(report, own_model::WRITTEN_BEFORE).find_map(|count| count.strip_prefix(kind)?.strip_prefix(": "))
}

/// Returns how a kind of fault was tested, according to the measures in the `report` of the checker
/// `own_model`.
fn of_api_across(kind: &str, installed: &Installed<'_, '_>, report: &Report) -> Result<String, String> {
    let mut counts = measures(report, own_model::COMPARED_ACROSS);
    let Some(count) = counts.find_map(|count| count.strip_prefix(kind)?.strip_prefix(": ")) else {
        // The fault belongs to the experiments, and the report says whether these have tested anything.
        return Ok(installed.count());
    };
    if let Some(why) = measures(report, own_model::NOT_COMPARED).next() {
        return Err(why.to_owned());
    }
    match (written_before(kind, report), count) {
        (Some("0"), _) => Err(format!(
            "no write that was acknowledged right before the {kind} could be compared after it; see the nodes' logs"
        )),
        (Some(fresh), _) => {
            Ok(format!("spaces compared after it: {count} at rest, {fresh} written right before it"))
        }
        (None, "0") if installed.spans.iter().any(|span| is_lucky(span)) => Err(LUCKY.to_owned()),
        (None, "0") => Err(format!(
            "no data that was written before a {kind} was read after it; leave several times `settle` between faults, as with \
             --nemesis-interval 20s"
        )),
        (None, count) => Ok(format!("spaces compared after it: {count} at rest, all older than `settle`")),
    }
}

/// The faults of one kind that took effect, in the order of their requests.
struct Installed<'s, 'h> {
    history: &'h History,
    spans: Vec<&'s FaultSpan<'h>>,
}

impl Installed<'_, '_> {
    /// Says how often the fault took effect.
    fn count(&self) -> String {
        format!("faults that took effect: {}", self.spans.len())
    }

    /// Returns the number of operations that were in progress during one of these faults.
    fn operations_during(&self) -> usize {
        let mut count = 0;
        // Operations and faults are both in order, so one sweep suffices. `next` is the index of the first
        // fault that begins after the current invocation, and `end` is the event by which all earlier faults
        // have ended.
        let mut next = 0;
        let mut end = 0;
        for op in self.history.ops() {
            let completed = op.completed.unwrap_or(usize::MAX);
            while let Some(span) = self.spans.get(next)
                && span.requested_at < op.invoked
            {
                end = end.max(span.ended.map_or(usize::MAX, |(_, repaired)| repaired));
                next += 1;
            }
            let meets_next = self.spans.get(next).is_some_and(|span| span.requested_at < completed);
            if op.invoked < end || meets_next {
                count += 1;
            }
        }
        count
    }
}

/// Returns whether a history has any call that could store data. An election has none.
fn has_writes(history: &History) -> bool {
    history.ops().any(|op| !op.call.is_read())
}

/// The custom operations that have succeeded in a run.
#[derive(Default)]
pub struct CustomSuccesses {
    /// Their names in the main phase, and since the last fault.
    pub names: BTreeSet<String>,
    pub names_again: BTreeSet<String>,
    /// Their nodes before the first fault, and since the last one.
    nodes: BTreeSet<NodeId>,
    nodes_again: BTreeSet<NodeId>,
}

impl CustomSuccesses {
    pub fn of(history: &History, spans: &[FaultSpan<'_>]) -> CustomSuccesses {
        let final_phase = match history.began(Phase::Final) {
            Some(begin) => history.entries().partition_point(|entry| entry.time < begin),
            None => usize::MAX,
        };
        let faults: Vec<&FaultSpan<'_>> = spans.iter().filter(|span| !span.is_skipped()).collect();
        let first_fault = faults.iter().map(|span| span.requested_at).min().unwrap_or(0);
        let last_repair =
            faults.iter().map(|span| span.ended.map_or(final_phase, |(_, repaired)| repaired)).max();
        // The index of the event from which on no fault is in force.
        let calm = last_repair.unwrap_or(0).min(final_phase);

        let mut successes = CustomSuccesses::default();
        for op in history.ops().filter(|op| op.outcome.is_ok()) {
            let CallName::Own(name) = CallName::of(op.call) else { continue };
            if op.invoked > calm {
                successes.names_again.insert(name.clone());
                successes.nodes_again.insert(op.node);
            }
            if op.invoked < final_phase {
                successes.names.insert(name);
            }
            if op.completed.is_some_and(|completed| completed < first_fault) {
                successes.nodes.insert(op.node);
            }
        }

        // After these faults, a node may rightly stay away.
        if faults.iter().any(|span| ["damage", "disk", "members"].contains(&span.fault.kind().name())) {
            successes.nodes.clear();
        }
        successes
    }

    /// Returns a node that has not served again. If only one node served at first, another may have taken
    /// over.
    pub fn lacking_node(&self) -> Option<NodeId> {
        if self.nodes.len() < 2 {
            return None;
        }
        self.nodes.difference(&self.nodes_again).next().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Evidence, Time};
    use nemesis::Intent;

    #[test]
    fn a_listed_variant_is_named_if_only_others_of_its_kind_took_effect() {
        let fault = Box::new(Intent::new(FaultKind::Request).variant("lose").record(vec![NodeId(1)]));
        let result = Box::new(Injection::Installed(Evidence::from("POST /pay".to_owned())));
        let mut history = History::new();
        history.push(Time(0), Event::Inject(fault.clone())).unwrap();
        history.push(Time(1), Event::Injected { fault, result }).unwrap();

        let list =
            "kill:loop,request:lose:share=20%,request:lose-reply,request:status=429,request:n1,dns:fail";
        let demands = Demands { list: list.to_owned(), ..Demands::default() };
        let lacking = variants_without_effect(&checkers::fault_spans(&history), &demands);
        assert_eq!(Vec::from_iter(lacking), ["request:lose-reply", "request:status"]);
    }
}

use super::super::{Atomicity, BLOCKING_NOT_TESTED, Record, leave_out_blocking};
use super::*;
use crate::testing::{anomaly_names, at_millis, fault_events, installed};
use crate::{Checker, Verdict};
use history::{
    Call, DiskFault, Event, FailReason, Link, Mop, MopResult, Outcome, Phase, ProcessId, Reply, Rng,
    UnknownReason,
};

/// The coordinator, and the participant that stores the only key.
const COORDINATOR: NodeId = NodeId(1);
const PARTICIPANT: NodeId = NodeId(2);
const NODES: u16 = 5;
/// The second in which the participant votes. All faults begin half a second later, or whole seconds after
/// that.
const VOTE: u64 = 1;
const LENGTH: u64 = 100;

/// A run with one transaction in doubt. Each fault has the seconds in which it begins and is repaired, and no
/// two are of one kind.
#[derive(Debug)]
struct Run {
    faults: Vec<(u64, u64, Fault)>,
    /// The second in which the participant decides.
    decision: u64,
}

fn cut_off(nodes: &[NodeId]) -> Fault {
    let mut links = Vec::new();
    for inside in nodes {
        for outside in NodeId::all(NODES).into_iter().filter(|node| !nodes.contains(node)) {
            links.extend([Link::between(*inside, outside), Link::between(outside, *inside)]);
        }
    }
    Fault::Cut { shape: "sides".to_owned(), links }
}

fn write(value: i64) -> Call {
    Call::Txn { mops: vec![Mop::Write { key: Key(0), value: Value(value) }] }
}

impl Run {
    fn random(rng: &mut Rng) -> Run {
        let mut faults = Vec::new();
        for kind in 0..4 {
            let mut nodes = NodeId::all(NODES);
            nodes.retain(|node| rng.coin(if *node == COORDINATOR { 0.6 } else { 0.15 }));
            let began = if rng.coin(0.6) { VOTE } else { rng.between(VOTE, 40) };
            let ended = rng.between(began + 1, LENGTH - 10);
            if nodes.is_empty() || rng.coin(0.5) {
                continue;
            }
            let fault = match kind {
                0 => Fault::Kill { nodes },
                1 => Fault::Pause { nodes },
                2 => cut_off(&nodes),
                _ => Fault::Sicken { nodes, illness: DiskFault::WriteErrors },
            };
            faults.push((began, ended, fault));
        }
        Run { faults, decision: rng.between(VOTE + 1, LENGTH - 5) }
    }

    /// Returns the report on the run. Without `has_times`, a client writes the key ten times a second.
    fn report(&self, has_times: bool) -> crate::Report {
        let mut events = vec![(LENGTH * 1000, Event::Phase(Phase::Done))];
        for (began, ended, fault) in &self.faults {
            for (second, fault) in [(began, fault.clone()), (ended, fault.repair())] {
                events.extend(fault_events(fault, installed()).map(|event| (second * 1000 + 500, event)));
            }
        }
        let process = ProcessId(0);
        let outcome = Outcome::Unknown(UnknownReason::Timeout);
        events.push((VOTE * 1000, Event::Invoke { process, node: COORDINATOR, call: write(1) }));
        events.push((VOTE * 1000 + 900, Event::Complete { process, outcome }));

        let mut records = Vec::new();
        let mut log = |node, txn, step, millis: u64| {
            // The clocks of the nodes have another origin than the history.
            let time = has_times.then_some(Time::from_millis(millis + 777_000));
            records.push(Record { node, txn: Value(txn), attempt: 0, step, time });
        };
        log(COORDINATOR, 1, Step::Began(vec![PARTICIPANT]), VOTE * 1000);
        log(PARTICIPANT, 1, Step::VotedYes, VOTE * 1000);
        log(PARTICIPANT, 1, Step::Committed, self.decision * 1000);

        let process = ProcessId(1);
        let first_write = if has_times { LENGTH * 10 } else { VOTE * 10 + 1 };
        for tenth in first_write..LENGTH * 10 {
            let mut outcome = Outcome::Ok(Reply::Txn(vec![MopResult::Done]));
            if tenth < self.decision * 10 {
                outcome = Outcome::Fail(FailReason::Aborted);
                log(PARTICIPANT, tenth as i64, Step::VotedNo, 0);
            }
            let invocation = Event::Invoke { process, node: PARTICIPANT, call: write(tenth as i64) };
            events.extend([
                (tenth * 100 + 10, invocation),
                (tenth * 100 + 20, Event::Complete { process, outcome }),
            ]);
        }
        // Each node is known, because it has received a call.
        for node in NodeId::all(NODES) {
            let call = Call::Txn { mops: Vec::new() };
            events.push((0, Event::Invoke { process: ProcessId(u32::from(node.0) + 1), node, call }));
        }

        events.sort_by_key(|(millis, _)| *millis);
        Atomicity { records, nonblocking: true, may_abort: true, lacks_faults: false }
            .report(&at_millis(events))
    }

    /// Returns the nodes with which the participant can work from the middle of a second to the middle of the
    /// next one, if they are an undisturbed majority and not all nodes.
    fn majority(&self, second: u64) -> Option<Vec<NodeId>> {
        let mut nodes = NodeId::all(NODES);
        let mut sick = Vec::new();
        for (_, _, fault) in self.faults.iter().filter(|(began, ended, _)| (*began..*ended).contains(&second))
        {
            match fault {
                Fault::Cut { links, .. } => {
                    nodes.retain(|node| !links.contains(&Link::between(PARTICIPANT, *node)));
                }
                Fault::Sicken { .. } => sick = fault.victims(),
                _ => nodes.retain(|node| !fault.victims().contains(node)),
            }
        }
        let is_majority = nodes.contains(&PARTICIPANT) && (3..5).contains(&nodes.len());
        (is_majority && !sick.iter().any(|node| nodes.contains(node))).then_some(nodes)
    }

    /// Returns the most whole seconds in a row for which the participant was in doubt in one majority, before
    /// it was killed.
    fn longest_doubt(&self) -> u64 {
        let kills = self.faults.iter().filter(|(.., fault)| matches!(fault, Fault::Kill { .. }));
        let killed =
            kills.filter(|(.., fault)| fault.victims().contains(&PARTICIPANT)).map(|(began, ..)| *began);
        let end = killed.fold(self.decision - 1, u64::min);
        let mut longest = 0;
        for first in VOTE..end {
            let Some(majority) = self.majority(first) else { continue };
            let same = (first..end).take_while(|second| self.majority(*second).as_ref() == Some(&majority));
            longest = longest.max(same.count() as u64);
        }
        longest
    }
}

#[test]
fn blocking_is_found_exactly_where_a_count_of_the_seconds_finds_it() {
    let mut verdicts = BTreeMap::new();
    for seed in 0..tiers::scaled(120, 20_000) {
        let run = Run::random(&mut Rng::new(seed));
        let has_times = seed % 4 > 0;
        let report = run.report(has_times);
        *verdicts.entry(report.verdict).or_insert(0) += 1;

        // Writes show only a doubt that has begun with its outage, and miss its last tenth of a second.
        let longest = run.longest_doubt();
        let is_blocked = longest >= BLOCKED.as_secs();
        let must_be_found = is_blocked
            && (has_times
                || (VOTE..VOTE + 31).all(|second| {
                    second + 1 < run.decision
                        && run.majority(second).is_some()
                        && run.majority(second) == run.majority(VOTE)
                }));
        let is_found = anomaly_names(&report) == "NB";
        assert!(is_blocked || !is_found, "seed {seed}, {longest} s: {run:?}: {report}");
        assert!(is_found || !must_be_found, "seed {seed}, {longest} s: {run:?}: {report}");
        if report.verdict == Verdict::Valid {
            let at_decision = run.majority(run.decision - 1);
            assert!(at_decision.is_some_and(|nodes| !nodes.contains(&COORDINATOR)), "seed {seed}: {run:?}");
        }
    }
    assert_eq!(verdicts.len(), 3, "{verdicts:?}");
}

#[test]
fn only_a_decision_without_the_coordinator_is_evidence_against_blocking() {
    let kill = |node| Fault::Kill { nodes: vec![node] };
    for has_times in [true, false] {
        for (faults, decision, verdict, summary) in [
            (vec![(VOTE, 60, kill(COORDINATOR))], 61, Verdict::Invalid, "NB"),
            (vec![(VOTE, 60, cut_off(&[COORDINATOR]))], 61, Verdict::Invalid, "NB"),
            (vec![(VOTE, 60, kill(COORDINATOR))], 12, Verdict::Valid, "without their coordinator"),
            (vec![(VOTE, 10, kill(COORDINATOR))], 11, Verdict::Unknown, "last more than 30 s"),
            (vec![(VOTE, 60, kill(NodeId(3)))], 3, Verdict::Unknown, "no participants"),
            (vec![(VOTE, 60, cut_off(&[PARTICIPANT]))], 61, Verdict::Unknown, "no participants"),
            (Vec::new(), 2, Verdict::Unknown, "no participants"),
        ] {
            let run = Run { faults, decision };
            let mut report = run.report(has_times);
            assert!(report.verdict == verdict && report.summary.contains(summary), "{run:?}: {report}");

            leave_out_blocking(&mut report);
            let is_left_out = crate::testing::measure(&report, BLOCKING_NOT_TESTED).is_some();
            assert_eq!(is_left_out, verdict == Verdict::Unknown);
            assert_eq!(report.verdict, if is_left_out { Verdict::Valid } else { verdict });
        }
    }
}

#[test]
fn a_fast_clock_does_not_lengthen_a_doubt() {
    // The participant decides after 20 s, in which its clock counts 59 s.
    let skew = Fault::Skew { nodes: vec![PARTICIPANT], jump_ms: 0, rate_ppm: 3_000_000 };
    let faults = vec![(VOTE, 21, skew), (VOTE, 90, Fault::Kill { nodes: vec![COORDINATOR] })];
    assert_eq!(anomaly_names(&Run { faults, decision: 60 }.report(true)), "");
}

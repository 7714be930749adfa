//! Atomic commitment: every transaction commits on all participants or on none.
//!
//! Checks the properties of atomic commitment (Bernstein, Hadzilacos and Goodman, *Concurrency Control and
//! Recovery in Database Systems*, 1987, §7.3) against the logs of the nodes and the results that clients got.
//! The logs are given, or they are in the history: a client can read the ledger of a node ([`Call::Ledger`]),
//! which contains what the node logged. Takes O(n log n) time.
//!
//! * **AC1** all decisions on a transaction are equal, including the result that the client got;
//! * **AC2** a node never reverses its decision;
//! * **AC3** a transaction commits only if every participant had durably voted yes before;
//! * **AC4** if all vote yes and nothing fails, it commits; a fault counts until its repair and [`SETTLING`]
//!   after it;
//! * **AC5** once everything is repaired, every participant decides.
//!
//! A protocol that promises not to block must also satisfy **NB** (§7.4): no node aborts once another is past
//! the point from which it can only commit. Waiting for a crashed coordinator is no violation in two-phase
//! commit; the time in doubt is measured. Two more anomalies: a vote that another node received and that its
//! own node's log lacks (*forgotten prepare*), and a commit that was applied twice, or committed twice
//! because its client retried (*duplicate effect*).
//!
//! An *attempt* is one run of the commit protocol for a transaction; a retry is a new attempt. The checker
//! groups the records by attempt and checks each attempt separately. A transaction is identified by the first
//! value that it writes, and a record may name it by any of its values. A node is *in doubt* from its yes
//! vote until its decision.
//!
//! If the ledger of a node was not read to its end, a record that it lacks is no anomaly, and the verdict is
//! unknown. Wall clocks decide nothing: within one log, the order of the records counts.

mod ledger_gaps;

use crate::explanation::hints;
use crate::faults::{fault_spans, settled};
use crate::{Anomaly, Budget, Checker, Report};
pub use history::ledger::{Record, Step};
use history::wording::listed;
use history::{Call, Event, History, Key, Mop, NodeId, Outcome, Reply, Time, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Checks atomic commitment: every transaction commits on all participants or on none.
#[derive(Debug, Clone, Default)]
pub struct Atomicity {
    /// Votes and decisions that the nodes logged, in addition to the logs that clients read during the run.
    pub records: Vec<Record>,
    /// Whether to check also that no node aborts after another has pre-committed. Protocols that promise not
    /// to block when nodes crash, such as three-phase commit, must satisfy this.
    pub nonblocking: bool,
    /// The time that nodes have to decide on open transactions, counted from the start of the final phase and
    /// the repair of all faults. A node that is still undecided after it violates the property AC5: every
    /// participant decides.
    pub grace: Duration,
    /// Whether a transaction may abort without a reason, against AC4. That suits a network that delays
    /// messages beyond the timeouts without any fault.
    pub may_abort: bool,
}

/// Everything recorded about one attempt to commit a transaction: the records of the nodes, and the result
/// that the client got.
#[derive(Default)]
struct Attempt<'r> {
    /// The nodes that the coordinator named when it began the attempt.
    participants: BTreeSet<NodeId>,
    /// The records of all nodes. The records of each node are in the order of its log.
    steps: Vec<&'r Record>,
    /// The result that the client got: true for committed, false for aborted, `None` if it is unknown.
    client_saw_commit: Option<bool>,
    /// The events that an anomaly cites: the client's invocation and completion, and the last ledger read
    /// that returned a record of the transaction. The history shows the anomaly only from that read on.
    events: Vec<usize>,
    /// When the client invoked the transaction.
    began: Option<Time>,
    /// When the client's call ended.
    ended: Option<Time>,
    /// Whether another attempt at the same transaction committed.
    other_attempt_committed: bool,
}

/// A transaction and the number of the attempt.
type AttemptId = (Value, u64);

/// How long the effects of a fault may outlast its repair: nodes start, elect a leader, retry lost requests
/// and work off their backlog. A transaction that aborts in this time is no anomaly.
pub const SETTLING: Duration = Duration::from_secs(5);

/// A node that is in doubt for more than this many milliseconds counts as blocked in the measurements.
const BLOCKED_MS: u64 = 1000;

/// The records of the nodes, and which logs were read to their end.
struct NodeLogs<'r> {
    records: Vec<&'r Record>,
    /// For each node with a ledger that was read completely, when the last read of its end was invoked. This
    /// is `None` if the history has no ledger reads: then the given records count as complete logs.
    read_at: Option<BTreeMap<NodeId, Time>>,
    /// For each transaction, the event that completed the last ledger read with one of its records.
    last_reads: BTreeMap<Value, usize>,
    /// For each value that a client wrote in a transaction, the value that identifies this transaction.
    txn_ids: BTreeMap<Value, Value>,
}

/// The end of a ledger, as a read has reported it.
struct LedgerEnd {
    /// The number of records in the ledger.
    length: u64,
    read_at: Time,
}

impl<'r> NodeLogs<'r> {
    /// Combines the `given` records with the pages of ledgers that clients read in the `history`.
    fn collect(given: &'r [Record], history: &'r History) -> NodeLogs<'r> {
        // Pages may overlap, so the records of each node are stored by their position in its ledger.
        let mut ledgers: BTreeMap<NodeId, BTreeMap<u64, &Record>> = BTreeMap::new();
        let mut ends: BTreeMap<NodeId, LedgerEnd> = BTreeMap::new();
        let mut has_ledgers = false;
        let mut last_reads = BTreeMap::new();
        let txn_ids = txn_ids(history);
        for op in history.ops() {
            let Call::Ledger { after } = *op.call else { continue };
            has_ledgers = true;
            let Outcome::Ok(Reply::Ledger(page)) = op.outcome else { continue };
            let ledger = ledgers.entry(page.node).or_default();
            ledger.extend((after..).zip(&page.records));
            for record in &page.records {
                let txn = txn_ids.get(&record.txn).unwrap_or(&record.txn);
                last_reads.insert(*txn, op.completed.unwrap_or(op.invoked));
            }
            if !page.more {
                let length = after + page.records.len() as u64;
                ends.insert(page.node, LedgerEnd { length, read_at: history.entries()[op.invoked].time });
            }
        }

        // A ledger is complete if its end was read and no page before the end is missing.
        let mut read_at = BTreeMap::new();
        for (node, end) in ends {
            let known = ledgers.get(&node).map_or(0, BTreeMap::len) as u64;
            if known >= end.length {
                read_at.insert(node, end.read_at);
            }
        }
        let read_at = if has_ledgers { Some(read_at) } else { None };
        let records = given.iter().chain(ledgers.values().flat_map(|ledger| ledger.values().copied()));
        NodeLogs { records: records.collect(), read_at, last_reads, txn_ids }
    }

    /// Returns the value that identifies the transaction of a record.
    fn txn_of(&self, record: &Record) -> Value {
        self.txn_ids.get(&record.txn).copied().unwrap_or(record.txn)
    }

    /// Whether the complete log of this node is known.
    fn is_complete(&self, node: NodeId) -> bool {
        self.read_at.as_ref().is_none_or(|read_at| read_at.contains_key(&node))
    }
}

impl Checker for Atomicity {
    fn name(&self) -> &'static str {
        "atomicity"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        if !self.may_abort {
            return self.report_with(history, &disturbances(history, self.grace.max(SETTLING)));
        }

        let mut report = self.report_with(history, &[(Time::ZERO, Time::NEVER)]);
        if report.verdict == crate::Verdict::Valid {
            report.summary += "; whether each abort had a reason (AC4) is not checked at this level";
        }
        report
    }
}

impl Atomicity {
    /// Checks a history. AC4 is not checked for transactions that overlap one of the `disturbances`, which
    /// are time spans given by their start and end.
    fn report_with(&self, history: &History, disturbances: &[(Time, Time)]) -> Report {
        let logs = NodeLogs::collect(&self.records, history);
        let attempts = attempts(&logs, history);
        if let Some(why) = ledger_gaps::misnamed_transaction(&logs, &attempts) {
            return Report::unknown(self.name(), why);
        }

        let mut anomalies = lost_commits(&logs, &attempts, history);
        let settled = settled(history, self.grace);
        for ((txn, _), attempt) in &attempts {
            let mut report = |name: &str, explanation: String| {
                let events = attempt.events.iter().copied();
                let explanation = format!("Transaction {txn}: {explanation}{}", attempt.decisions(name));
                anomalies.push(Anomaly::new(name, None, explanation, events));
            };
            attempt.agreement(&logs, &mut report);
            attempt.stability(&mut report);
            attempt.validity(&logs, &mut report);
            attempt.durability(&logs, &mut report);
            if self.nonblocking {
                attempt.nonblocking(&mut report);
            }
            if attempt.is_undisturbed(disturbances) {
                attempt.nontriviality(&mut report);
            }
            attempt.termination(|node| had_time(&logs, history, settled, node), &mut report);
        }
        anomalies.extend(committed_twice(&attempts));

        // Without an anomaly, the verdict is still unknown if the logs show too little.
        let committed =
            attempts.values().filter(|attempt| !attempt.nodes(&Step::Committed).is_empty()).count();
        let undecided_votes: usize = attempts.values().map(|attempt| attempt.undecided().len()).sum();
        let unread: BTreeSet<NodeId> = attempts.values().flat_map(|attempt| attempt.unread(&logs)).collect();
        let gap = ledger_gaps::first_gap(&logs, &attempts, &unread, history);
        let unknown_reason = match (committed, undecided_votes) {
            _ if gap.is_some() => gap,
            (0, _) => Some(hints::too_little("no transaction was seen to commit")),
            _ if !unread.is_empty() => Some(hints::ends_early(format!(
                "the transaction log of {} was not read to its end",
                listed(&unread)
            ))),
            (_, 0) => None,
            (_, open) => Some(hints::ends_early(format!(
                "{open} votes are undecided, and the history does not show that all nodes had time to decide"
            ))),
        };
        let summary =
            format!("{} transactions, {committed} committed, each everywhere or nowhere", attempts.len());
        let report = Report::conclude(self.name(), anomalies, unknown_reason, summary)
            .measure("transactions", attempts.len())
            .measure("committed", committed)
            .measure("votes undecided at the end", undecided_votes)
            .with_results(history);

        let mut times_in_doubt: Vec<u64> = attempts.values().flat_map(Attempt::times_in_doubt).collect();
        times_in_doubt.sort_unstable();
        let [median, high, longest] =
            [0.5, 0.99, 1.0].map(|share| history::quantile(&times_in_doubt, share).unwrap_or(0));
        let blocked = times_in_doubt.iter().filter(|time_in_doubt| **time_in_doubt > BLOCKED_MS).count();
        let report = report.measure("votes that were in doubt for more than a second", blocked);
        report.measure("time in doubt, 50/99/100 %, in ms", format!("{median} {high} {longest}"))
    }
}

/// Returns the longest time for which a running node had voted yes and lacked the decision; `None` if the
/// history has no such votes.
pub fn longest_time_in_doubt(history: &History) -> Option<Duration> {
    let attempts = attempts(&NodeLogs::collect(&[], history), history);
    let decided = attempts.values().flat_map(Attempt::times_in_doubt).map(Duration::from_millis);
    let mut longest = decided.max();

    // A vote without a decision was in doubt at least until the last record of its node.
    let records = attempts.values().flat_map(|attempt| &attempt.steps);
    for attempt in attempts.values() {
        let undecided = attempt.undecided();
        for vote in &attempt.steps {
            if vote.step != Step::VotedYes || !undecided.contains(&vote.node) {
                continue;
            }
            let of_node = records.clone().filter(|record| record.node == vote.node);
            if let Some(last) = of_node.filter_map(|record| record.time).max()
                && let Some(voted) = vote.time
            {
                longest = longest.max(Some(last.since(voted)));
            }
        }
    }
    longest
}

/// Returns the values that a transaction writes, in order.
fn written_values(call: &Call) -> impl Iterator<Item = Value> {
    let mops = if let Call::Txn { mops } = call { mops.as_slice() } else { &[] };
    mops.iter().filter_map(|mop| match mop {
        Mop::Write { value, .. } | Mop::Append { value, .. } => Some(*value),
        _ => None,
    })
}

/// Returns the first value that a transaction writes, if any: it identifies the transaction.
pub(crate) fn txn_id(call: &Call) -> Option<Value> {
    written_values(call).next()
}

/// Maps each value that a transaction writes to the value that identifies the transaction. A participant may
/// know only its own writes.
fn txn_ids(history: &History) -> BTreeMap<Value, Value> {
    let mut ids = BTreeMap::new();
    for op in history.ops() {
        let Some(txn) = txn_id(op.call) else { continue };
        ids.insert(txn, txn);
        for value in written_values(op.call) {
            ids.entry(value).or_insert(txn);
        }
    }
    ids
}

/// Groups the records of the nodes by transaction and attempt, and adds what the client observed.
fn attempts<'r>(logs: &NodeLogs<'r>, history: &History) -> BTreeMap<AttemptId, Attempt<'r>> {
    let mut attempts: BTreeMap<AttemptId, Attempt<'r>> = BTreeMap::new();
    let mut committed: BTreeMap<Value, BTreeSet<u64>> = BTreeMap::new();
    for record in &logs.records {
        let txn = logs.txn_of(record);
        let attempt = attempts.entry((txn, record.attempt)).or_default();
        match &record.step {
            Step::Began(participants) => attempt.participants.extend(participants),
            Step::Committed => {
                committed.entry(txn).or_default().insert(record.attempt);
            }
            _ => {}
        }
        attempt.steps.push(record);
    }

    // The client does not know about attempts, so its call is added to every attempt at its transaction.
    let entries = history.entries();
    for op in history.ops() {
        let Some(txn) = txn_id(op.call) else { continue };
        for ((_, number), attempt) in attempts.range_mut((txn, 0)..=(txn, u64::MAX)) {
            attempt.began = Some(entries[op.invoked].time);
            attempt.ended = op.completed.map(|at| entries[at].time);
            attempt.client_saw_commit = match op.outcome {
                Outcome::Ok(_) => Some(true),
                Outcome::Fail(_) => Some(false),
                Outcome::Unknown(_) => None,
            };
            let events = [Some(op.invoked), op.completed, logs.last_reads.get(&txn).copied()];
            attempt.events = events.into_iter().flatten().collect();
            let mut committed_attempts = committed.get(&txn).into_iter().flatten();
            attempt.other_attempt_committed = committed_attempts.any(|other| other != number);
        }
    }
    attempts
}

/// Returns an AC1 anomaly for each transaction that was acknowledged as committed and is in no log. This is
/// checked only if the ledgers of all nodes that clients contacted were read completely.
fn lost_commits(
    logs: &NodeLogs<'_>,
    attempts: &BTreeMap<AttemptId, Attempt<'_>>,
    history: &History,
) -> Vec<Anomaly> {
    let Some(read_at) = &logs.read_at else { return Vec::new() };
    let nodes: BTreeSet<NodeId> = history.ops().map(|op| op.node).collect();
    if !nodes.iter().all(|node| read_at.contains_key(node)) {
        return Vec::new();
    }
    // The record may also be on a node that no client contacted and whose ledger was not read. So an object
    // counts only if some logged transaction on it names its participants, and the ledgers of all these
    // participants were read completely.
    let covered_objects: BTreeSet<Key> = history
        .ops()
        .filter(|op| {
            let Some(txn) = txn_id(op.call) else { return false };
            attempts
                .range((txn, 0)..=(txn, u64::MAX))
                .any(|(_, attempt)| !attempt.participants.is_empty() && attempt.unread(logs).is_empty())
        })
        .flat_map(|op| op.call.keys())
        .collect();
    let last_read = logs.last_reads.values().max().copied();

    let mut anomalies = Vec::new();
    for op in history.ops() {
        let Some(txn) = txn_id(op.call) else { continue };
        if !op.outcome.is_ok() || !op.call.keys().all(|key| covered_objects.contains(&key)) {
            continue;
        }
        // A transaction that began while the last ledgers were being read may be in none of them.
        let all_read_afterwards =
            read_at.values().all(|read_at| *read_at > history.entries()[op.completed.unwrap_or(0)].time);
        let is_logged = attempts.range((txn, 0)..=(txn, u64::MAX)).next().is_some();
        if all_read_afterwards && !is_logged {
            let explanation =
                format!("Transaction {txn}: its client got the result committed, but no log contains it.");
            anomalies.push(Anomaly::new("AC1", None, explanation, [op.invoked].into_iter().chain(last_read)));
        }
    }
    anomalies
}

/// Returns transactions of which two attempts committed.
fn committed_twice(attempts: &BTreeMap<AttemptId, Attempt<'_>>) -> Vec<Anomaly> {
    let committed = attempts.iter().filter(|(_, attempt)| !attempt.nodes(&Step::Committed).is_empty());
    let mut counts: BTreeMap<Value, usize> = BTreeMap::new();
    for ((txn, _), _) in committed {
        *counts.entry(*txn).or_default() += 1;
    }
    let committed_twice = counts.into_iter().filter(|(_, count)| *count > 1);
    committed_twice
        .map(|(txn, count)| {
            let explanation = format!("Transaction {txn}: {count} attempts at it committed.");
            let events = attempts.range((txn, 0)..).take(1).flat_map(|(_, attempt)| attempt.events.clone());
            Anomaly::new("duplicate effect", None, explanation, events)
        })
        .collect()
}

/// Whether the log of this node was read after all nodes had had time to decide (`settled`).
fn had_time(logs: &NodeLogs<'_>, history: &History, settled: Option<Time>, node: NodeId) -> bool {
    let last = match &logs.read_at {
        Some(read_at) => read_at.get(&node).copied(),
        None => history.entries().last().map(|entry| entry.time),
    };
    settled.is_some_and(|settled| last.is_some_and(|last| last >= settled))
}

/// Returns the time spans in which a fault was in force or its effects might have lasted.
fn disturbances(history: &History, settling: Duration) -> Vec<(Time, Time)> {
    let spans = fault_spans(history);
    // A fault that was skipped before it was requested was never attempted.
    let attempted = spans.iter().filter(|span| span.result.is_none_or(|(at, _)| at > span.requested_at));
    let faults = attempted
        .map(|span| (history.entries()[span.requested_at].time, span.effects_end(history) + settling));
    // An unexpected exit of a node disturbs the rest of the run.
    let exits = history.entries().iter().filter(|entry| matches!(entry.event, Event::Died { .. }));
    faults.chain(exits.map(|entry| (entry.time, Time::NEVER))).collect()
}

impl Attempt<'_> {
    /// Returns whether no disturbance overlaps the client's call.
    fn is_undisturbed(&self, disturbances: &[(Time, Time)]) -> bool {
        let (Some(began), Some(ended)) = (self.began, self.ended) else { return false };
        disturbances.iter().all(|(from, to)| *from > ended || *to < began)
    }

    /// Returns the index of the first record in which a node logged this step.
    fn position(&self, node: NodeId, step: &Step) -> Option<usize> {
        self.steps.iter().position(|record| record.node == node && record.step == *step)
    }

    /// Returns the first record in which a node committed or aborted.
    fn first_decision(&self, node: NodeId) -> Option<&Record> {
        let mut of_node = self.steps.iter().copied().filter(|record| record.node == node);
        of_node.find(|record| matches!(record.step, Step::Committed | Step::Aborted))
    }

    /// Returns the nodes that logged this step.
    fn nodes(&self, step: &Step) -> BTreeSet<NodeId> {
        self.steps.iter().filter(|record| record.step == *step).map(|record| record.node).collect()
    }

    /// Returns the participants with logs that were not read to their end.
    fn unread(&self, logs: &NodeLogs<'_>) -> BTreeSet<NodeId> {
        self.participants.iter().copied().filter(|node| !logs.is_complete(*node)).collect()
    }

    /// Returns a text that lists the steps of each node, to be appended to the explanation of a violation of
    /// `rule`. It is empty unless the rule is about decisions that contradict one another.
    fn decisions(&self, rule: &str) -> String {
        if !matches!(rule, "AC1" | "AC2" | "NB") {
            return String::new();
        }
        let mut parts: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
        for record in &self.steps {
            let steps = match &record.step {
                Step::Began(nodes) => {
                    format!("began it as coordinator of {}", listed(nodes.iter().collect::<BTreeSet<_>>()))
                }
                Step::VotedYes => "voted yes".to_owned(),
                Step::VotedNo => "voted no".to_owned(),
                Step::HeardYes(_) | Step::Applied => continue,
                Step::PreCommitted => "pre-committed".to_owned(),
                Step::Committed => "committed".to_owned(),
                Step::Aborted => "aborted".to_owned(),
            };
            // The times are left out: they come from the nodes' clocks, which restarts and clock faults
            // change.
            parts.entry(record.node).or_default().push(steps);
        }
        parts.into_iter().map(|(node, steps)| format!(" {node}: {}.", steps.join(", "))).collect()
    }

    /// Checks AC1: all decisions are equal, including the result that the client got.
    fn agreement(&self, logs: &NodeLogs<'_>, report: &mut impl FnMut(&str, String)) {
        let committed = self.nodes(&Step::Committed);
        let aborted = self.nodes(&Step::Aborted);
        if let (Some(yes), Some(no)) =
            (committed.iter().next(), aborted.iter().find(|node| !committed.contains(node)))
        {
            report("AC1", format!("{yes} committed and {no} aborted."));
        }
        match self.client_saw_commit {
            Some(true) if committed.is_empty() && !aborted.is_empty() && !self.other_attempt_committed => {
                report(
                    "AC1",
                    format!("its client got the result committed, but {} aborted.", listed(&aborted)),
                );
            }
            Some(false) if !committed.is_empty() => {
                report(
                    "AC1",
                    format!("its client got the result aborted, but {} committed.", listed(&committed)),
                );
            }
            _ => {}
        }
        // A participant that lost its yes vote, and has not committed, lacks a transaction that others have.
        let forgot: BTreeSet<NodeId> = self.forgotten(logs).difference(&committed).copied().collect();
        if !committed.is_empty() && !forgot.is_empty() {
            report(
                "AC1",
                format!(
                    "{} committed, and the log of {} does not contain it.",
                    listed(&committed),
                    listed(&forgot)
                ),
            );
        }
    }

    /// Checks AC2: no node reverses its decision.
    fn stability(&self, report: &mut impl FnMut(&str, String)) {
        for node in self.nodes(&Step::Committed).intersection(&self.nodes(&Step::Aborted)) {
            let (was, is) = match self.first_decision(*node).map(|record| &record.step) {
                Some(Step::Committed) => ("committed", "aborted"),
                _ => ("aborted", "committed"),
            };
            report("AC2", format!("{node} {was} and then {is}."));
        }
    }

    /// Checks AC3: all participants had logged a yes before any of them committed.
    fn validity(&self, logs: &NodeLogs<'_>, report: &mut impl FnMut(&str, String)) {
        let committed = self.nodes(&Step::Committed);
        if committed.is_empty() {
            return;
        }
        let voted = self.nodes(&Step::VotedYes);
        let missing = self.participants.difference(&voted).copied().filter(|node| logs.is_complete(*node));
        let missing: BTreeSet<NodeId> = missing.collect();
        if !missing.is_empty() {
            report(
                "AC3",
                format!("{} committed without a yes vote of {}.", listed(&committed), listed(&missing)),
            );
        }
        for node in committed.intersection(&voted) {
            if self.position(*node, &Step::Committed) < self.position(*node, &Step::VotedYes) {
                report("AC3", format!("{node} committed before it voted."));
            }
        }
    }

    /// Checks AC4 for a transaction without faults: if all participants voted yes, it commits.
    fn nontriviality(&self, report: &mut impl FnMut(&str, String)) {
        let voted = self.nodes(&Step::VotedYes);
        let aborted = self.nodes(&Step::Aborted);
        let all_yes = !self.participants.is_empty() && self.participants.is_subset(&voted);
        if all_yes && !aborted.is_empty() && self.nodes(&Step::Committed).is_empty() {
            let nodes = listed(&aborted);
            report("AC4", format!("every participant voted yes and nothing failed, but {nodes} aborted."));
        }
    }

    /// Returns the nodes that voted yes and have not decided.
    fn undecided(&self) -> BTreeSet<NodeId> {
        let decided = &self.nodes(&Step::Committed) | &self.nodes(&Step::Aborted);
        self.nodes(&Step::VotedYes).difference(&decided).copied().collect()
    }

    /// Checks AC5: every participant for which `had_time` returns true has decided.
    fn termination(&self, had_time: impl Fn(NodeId) -> bool, report: &mut impl FnMut(&str, String)) {
        let undecided: BTreeSet<NodeId> =
            self.undecided().into_iter().filter(|node| had_time(*node)).collect();
        if !undecided.is_empty() {
            let nodes = listed(&undecided);
            report(
                "AC5",
                format!("{nodes} voted yes and never decided, although all faults were repaired long ago."),
            );
        }
    }

    /// Checks NB: no node aborts once another has pre-committed.
    fn nonblocking(&self, report: &mut impl FnMut(&str, String)) {
        let pre_committed = self.nodes(&Step::PreCommitted);
        let aborted = self.nodes(&Step::Aborted);
        if let (Some(first), Some(other)) =
            (pre_committed.iter().find(|node| !aborted.contains(node)), aborted.iter().next())
        {
            report("NB", format!("{first} had pre-committed, and {other} aborted."));
        }
    }

    /// Returns the nodes that voted yes according to another node, but not according to their own logs.
    fn forgotten(&self, logs: &NodeLogs<'_>) -> BTreeSet<NodeId> {
        let received = self.steps.iter().filter_map(|record| match record.step {
            Step::HeardYes(node) => Some(node),
            _ => None,
        });
        let voted = self.nodes(&Step::VotedYes);
        received.filter(|node| !voted.contains(node) && logs.is_complete(*node)).collect()
    }

    /// Checks that no node lost its vote or applied the transaction twice.
    fn durability(&self, logs: &NodeLogs<'_>, report: &mut impl FnMut(&str, String)) {
        for node in self.forgotten(logs) {
            report(
                "forgotten prepare",
                format!("another node received a yes vote of {node}, but the log of {node} lacks it."),
            );
        }
        for node in self.nodes(&Step::Applied) {
            let times = self
                .steps
                .iter()
                .filter(|record| record.node == node && record.step == Step::Applied)
                .count();
            if times > 1 {
                report("duplicate effect", format!("{node} applied it {times} times."));
            }
        }
    }

    /// Returns how long each node that decided was in doubt, in milliseconds.
    fn times_in_doubt(&self) -> Vec<u64> {
        self.nodes(&Step::VotedYes).into_iter().filter_map(|node| self.time_in_doubt(node)).collect()
    }

    /// Returns the milliseconds from the yes vote of a node to its decision.
    fn time_in_doubt(&self, node: NodeId) -> Option<u64> {
        let voted = self.steps[self.position(node, &Step::VotedYes)?].time?;
        let decided = self.first_decision(node)?.time?;
        Some(decided.0.saturating_sub(voted.0) / 1_000_000)
    }
}

#[cfg(test)]
mod tests;

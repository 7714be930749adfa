//! One node as a participant, which the literature on atomic commitment calls a *site*: its keys, its votes,
//! the clients that wait for it, and its *ledger*, the list of its steps in each transaction, which a checker
//! reads.

use super::record::{Record, RecordKind};
use super::shard::{MopResults, Shard};
use super::txn::{Txn, TxnId, is_write, mops_of, name_of, participants};
use crate::journal::{SharedList, SharedMap};
use crate::{Bug, Effect, Options, RequestId};
use history::ledger::{self, LogPage, Step};
use history::{Call, CallId, FailReason, Mop, MopResult, NodeId, Outcome, Reply, Time, UnknownReason};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The state of a transaction at one participant, from its vote to the decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TxnState {
    /// The participant voted yes and has not received the decision.
    Uncertain,
    /// The participant has received the message that all voted yes (three-phase commit).
    PreCommitted,
    /// The participant has committed.
    Committed,
    /// The participant has aborted, or will never vote yes.
    Aborted,
}

impl TxnState {
    /// Returns the decision: `true` for commit, `false` for abort, `None` if the participant has not received
    /// it.
    pub fn decision(self) -> Option<bool> {
        match self {
            TxnState::Committed => Some(true),
            TxnState::Aborted => Some(false),
            TxnState::Uncertain | TxnState::PreCommitted => None,
        }
    }
}

/// What a participant has stored about one transaction: its state, and the results of the operations here.
#[derive(Debug, Clone)]
pub struct LocalTxn {
    /// The transaction, if the participant voted yes to it; otherwise `None`.
    pub txn: Option<Txn>,
    /// The state of the transaction here.
    pub state: TxnState,
    /// The results of the transaction's operations at this node.
    pub results: MopResults,
    /// When this node voted; the time of the last start if that was later. It gives the age of the
    /// transaction's locks.
    pub since: Time,
    /// Whether the transaction was undecided when the node last restarted. In three-phase commit, such a
    /// participant must not help to find the decision.
    pub recovered: bool,
}

/// The state of a client's call, by which the node answers retries.
#[derive(Debug, Clone)]
enum CallState {
    /// The call is being executed as this transaction, which has no decision yet.
    InProgress(TxnId),
    /// The call took effect, with this outcome.
    Done(Outcome),
    /// The call had no effect, so a retry starts a new attempt.
    Aborted,
}

/// One node as a participant in transactions: its keys, votes, decisions and waiting clients. All atomic
/// commitment protocols share this part.
#[derive(Debug, Clone)]
pub struct Participant {
    /// This node.
    pub me: NodeId,
    /// All nodes. The keys are divided among them, and this division never changes.
    pub nodes: Vec<NodeId>,
    /// The age up to which a lock makes other calls on its key fail as *aborted*. If the lock is older, the
    /// error says instead that the transaction holding it has no decision yet.
    pub lock_age_limit: Duration,
    /// Whether the participant with the lowest number coordinates a transaction.
    lowest_coordinates: bool,
    /// The node's keys, with their values and locks.
    pub shard: Shard,
    /// Whether a shutdown was requested: then clients' calls are rejected.
    pub stopping: bool,
    /// Planted bug reads-ignore-locks: whether reads ignore the locks of other transactions.
    pub reads_ignore_locks: bool,
    /// Planted bug locks-not-recovered: whether the locks of undecided transactions are lost in a restart.
    unlocked: bool,
    txns: SharedMap<TxnId, LocalTxn>,
    undecided: BTreeSet<TxnId>,
    /// The decisions since the boot, in order.
    decided: Vec<(TxnId, bool)>,
    committed: u64,
    call_ids: SharedMap<CallId, CallState>,
    waiting: BTreeMap<TxnId, Vec<RequestId>>,
    ledger: SharedList<ledger::Record>,
    incarnation: u32,
    number: u32,
    booted: Time,
    earlier_uptime: Time,
    boot_persisted: bool,
}

impl Participant {
    /// Returns the node `me` before its first record. The keys are divided among `nodes`.
    pub fn new((me, nodes): (NodeId, &[NodeId]), options: &Options) -> Participant {
        let unlocked = options.bug == Some(Bug::LocksNotRecovered);
        Participant {
            me,
            nodes: nodes.to_vec(),
            lock_age_limit: 4 * options.timing.election,
            lowest_coordinates: options.variant.lowest_coordinates,
            shard: Shard::with_bug(options.bug),
            stopping: false,
            reads_ignore_locks: options.bug == Some(Bug::ReadsIgnoreLocks),
            unlocked,
            txns: SharedMap::default(),
            undecided: BTreeSet::new(),
            decided: Vec::new(),
            committed: 0,
            call_ids: SharedMap::default(),
            waiting: BTreeMap::new(),
            ledger: SharedList::default(),
            incarnation: 1,
            number: 0,
            booted: Time::ZERO,
            earlier_uptime: Time::ZERO,
            boot_persisted: false,
        }
    }

    /// Returns the node as it starts, after all its records were replayed.
    pub fn started(mut self, now: Time) -> Participant {
        self.booted = now;
        for id in &self.undecided {
            if let Some(known) = self.txns.get_mut(id) {
                known.since = now;
                known.recovered = true;
            }
            // Planted bug locks-not-recovered: the vote is recovered, but not the locks.
            if self.unlocked {
                self.shard.abort(*id);
            }
        }
        self
    }

    /// Recovers the effect of a record of an earlier run.
    pub fn replay(&mut self, record: &Record) {
        self.earlier_uptime = record.at;
        match &record.kind {
            RecordKind::Booted => self.incarnation += 1,
            RecordKind::ExecutedLocally { id, call_id, mops, outcome, .. } => {
                if self.shard.lock(*id, mops, (self.me, &self.nodes)).is_ok() {
                    self.shard.commit(*id);
                }
                self.call_ids.insert(*call_id, CallState::Done(outcome.clone()));
            }
            RecordKind::Voted(txn) => {
                self.vote_yes(self.booted, txn);
            }
            RecordKind::Refused(id) => self.vote_no(self.booted, *id),
            RecordKind::PreCommitted(id) => {
                if let Some(known) = self.txns.get_mut(id) {
                    known.state = TxnState::PreCommitted;
                }
            }
            RecordKind::Decided(id, commit) => self.apply_decision(*id, *commit),
            RecordKind::Resolved(..) | RecordKind::Ended(_) => {}
            RecordKind::AppliedAgain(id) => self.apply_again(*id),
        }
        self.add_to_ledger(record);
        self.decided.clear();
    }

    /// Returns how long this node has been up, in all its incarnations together.
    fn uptime(&self, now: Time) -> Time {
        self.earlier_uptime + now.since(self.booted)
    }

    /// Persists an event, and adds it to the ledger, the list of votes and decisions that a checker reads.
    pub fn write<M, R: From<Record>>(&mut self, now: Time, kind: RecordKind, out: &mut Vec<Effect<M, R>>) {
        let record = Record { kind, at: self.uptime(now) };
        self.add_to_ledger(&record);
        out.push(Effect::Persist(record.into()));
    }

    /// Planted bugs: adds an event to the ledger, which a checker reads, without writing it to disk.
    pub fn add_unpersisted(&mut self, now: Time, kind: RecordKind) {
        let record = Record { kind, at: self.uptime(now) };
        self.add_to_ledger(&record);
    }

    /// Persists that the node has started, unless that has been done since the start. It must precede all
    /// other records: each [`TxnId`] includes the number of starts, so none is used again after a crash.
    pub fn persist_boot<M, R: From<Record>>(&mut self, now: Time, out: &mut Vec<Effect<M, R>>) {
        if !std::mem::replace(&mut self.boot_persisted, true) {
            self.write(now, RecordKind::Booted, out);
        }
    }

    /// Adds a record to the ledger, if it concerns a transaction that writes.
    fn add_to_ledger(&mut self, Record { kind, at }: &Record) {
        let (id, steps) = match kind {
            RecordKind::ExecutedLocally { id, txn: true, .. } => {
                let me = vec![self.me];
                (*id, vec![Step::Began(me), Step::VotedYes, Step::Committed, Step::Applied])
            }
            RecordKind::Voted(txn) if txn.id.coordinator == self.me => {
                (txn.id, vec![Step::Began(txn.nodes.clone()), Step::VotedYes])
            }
            RecordKind::Voted(txn) => (txn.id, vec![Step::VotedYes]),
            RecordKind::Refused(id) => (*id, vec![Step::VotedNo, Step::Aborted]),
            RecordKind::Resolved(id, _) => {
                let others = self.txns.get(id).and_then(|known| known.txn.as_ref());
                let others = others.map_or(&[][..], |txn| &txn.nodes).iter();
                (*id, others.map(|node| Step::HeardYes(*node)).collect())
            }
            RecordKind::PreCommitted(id) => (*id, vec![Step::PreCommitted]),
            RecordKind::Decided(id, true) => (*id, vec![Step::Committed, Step::Applied]),
            RecordKind::Decided(id, false) => (*id, vec![Step::Aborted]),
            RecordKind::AppliedAgain(id) => (*id, vec![Step::Applied]),
            RecordKind::Booted | RecordKind::Ended(_) | RecordKind::ExecutedLocally { .. } => return,
        };
        let Some(txn) = id.name else { return };
        let node = self.me;
        let attempt = id.attempt();
        let time = Some(*at);
        self.ledger.extend(steps.into_iter().map(|step| ledger::Record { node, txn, attempt, step, time }));
    }

    /// Returns what this node has stored about a transaction; `None` if it has not voted on it.
    pub fn local_txn(&self, id: TxnId) -> Option<&LocalTxn> {
        self.txns.get(&id)
    }

    /// Returns the transactions that are in doubt here: this node voted yes and has not received the
    /// decision.
    pub fn in_doubt(&self) -> &BTreeSet<TxnId> {
        &self.undecided
    }

    /// Returns how many transactions on keys of several nodes this node has committed, including those before
    /// restarts.
    pub fn committed(&self) -> u64 {
        self.committed
    }

    /// Returns the decisions since the boot, the earliest first; `true` stands for commit.
    pub fn decided(&self) -> &[(TxnId, bool)] {
        &self.decided
    }

    /// Handles a client's call. If it is a transaction on keys of several nodes, returns this transaction,
    /// and the protocol must coordinate it. Otherwise returns `None`: the call was answered, or it repeats
    /// one that is in progress.
    pub fn request<M, R: From<Record>>(
        &mut self,
        now: Time,
        id: RequestId,
        (call_id, call): (CallId, Call),
        out: &mut Vec<Effect<M, R>>,
    ) -> Option<Txn> {
        if let Call::Ledger { after } = call {
            let page = LogPage::of(self.me, self.ledger.iter(), after);
            out.push(Effect::Reply { id, outcome: Outcome::Ok(Reply::Ledger(page)) });
            return None;
        }
        let mops = match &call {
            Call::Cas { key, new, .. } => Some(vec![Mop::Write { key: *key, value: *new }]),
            call => mops_of(call),
        };
        let Some(mops) = mops else {
            out.push(Effect::Reply { id, outcome: Outcome::Fail(FailReason::Unserved) });
            return None;
        };
        let mut nodes = participants(&mops, &self.nodes);
        if self.lowest_coordinates {
            nodes.sort_unstable();
        }
        let Some(coordinator) = nodes.first().copied() else {
            out.push(Effect::Reply { id, outcome: Outcome::Ok(Reply::Txn(Vec::new())) });
            return None;
        };
        if coordinator != self.me || self.stopping {
            let hint = Some(coordinator);
            let reason = if self.stopping { FailReason::Stopping } else { FailReason::NotLeader { hint } };
            out.push(Effect::Reply { id, outcome: Outcome::Fail(reason) });
            return None;
        }
        match self.call_ids.get(&call_id) {
            Some(CallState::Done(outcome)) => {
                out.push(Effect::Reply { id, outcome: outcome.clone() });
                return None;
            }
            // A retry waits for the same attempt as the first call.
            Some(CallState::InProgress(txn)) => {
                self.waiting.entry(*txn).or_default().push(id);
                return None;
            }
            Some(CallState::Aborted) | None => {}
        }
        self.number += 1;
        let txn = TxnId {
            coordinator: self.me,
            incarnation: self.incarnation,
            number: self.number,
            name: name_of(&mops),
        };
        if nodes.len() > 1 {
            self.call_ids.insert(call_id, CallState::InProgress(txn));
            self.waiting.entry(txn).or_default().push(id);
            return Some(Txn { id: txn, call_id, mops, nodes });
        }
        let outcome = self.execute_locally(now, txn, (call_id, &call), mops, out);
        out.push(Effect::Reply { id, outcome });
        None
    }

    /// Executes a call that concerns only this node's keys, with a single record.
    fn execute_locally<M, R: From<Record>>(
        &mut self,
        now: Time,
        id: TxnId,
        (call_id, call): (CallId, &Call),
        mops: Vec<Mop>,
        out: &mut Vec<Effect<M, R>>,
    ) -> Outcome {
        let reads = !mops.iter().any(is_write);
        // Planted bug reads-ignore-locks: reads do not check the locks.
        let results = if self.reads_ignore_locks && reads {
            self.shard.read_without_locks(&mops)
        } else {
            match self.shard.lock(id, &mops, (self.me, &self.nodes)) {
                Ok(results) => results.into_iter().map(|(_, result)| result).collect(),
                Err((key, holder)) => return Outcome::Fail(self.lock_conflict(now, key, holder)),
            }
        };
        if let Call::Cas { key, expected, .. } = call {
            let found = self.shard.value(*key);
            if found != *expected {
                self.shard.abort(id);
                return Outcome::Fail(FailReason::Mismatch { found });
            }
        }
        let reply = match call {
            Call::Txn { .. } => Reply::Txn(results),
            Call::Read { .. } => match results.into_iter().next() {
                Some(MopResult::Value(value)) => Reply::Read(value),
                _ => Reply::Read(None),
            },
            _ => Reply::Done,
        };
        let outcome = Outcome::Ok(reply);
        self.shard.commit(id);
        if !reads {
            self.call_ids.insert(call_id, CallState::Done(outcome.clone()));
            let txn = matches!(call, Call::Txn { .. });
            self.write(
                now,
                RecordKind::ExecutedLocally { id, call_id, mops, outcome: outcome.clone(), txn },
                out,
            );
        }
        outcome
    }

    /// Returns why a call is rejected at a locked key.
    fn lock_conflict(&self, now: Time, key: history::Key, holder: TxnId) -> FailReason {
        let since = self.txns.get(&holder).map_or(now, |known| known.since);
        if now.since(since) > self.lock_age_limit {
            FailReason::Other(format!("{key} is locked by a transaction that has no decision yet"))
        } else {
            FailReason::Aborted
        }
    }

    /// Votes on a transaction. Returns the results of its operations at this node for a yes, `None` for a no.
    /// After a yes the keys are locked, and the vote is durable before any effect that follows in `out` is
    /// performed.
    pub fn vote<M, R: From<Record>>(
        &mut self,
        now: Time,
        txn: &Txn,
        out: &mut Vec<Effect<M, R>>,
    ) -> Option<MopResults> {
        if let Some(known) = self.txns.get(&txn.id) {
            return if known.state != TxnState::Aborted { Some(known.results.clone()) } else { None };
        }
        if self.vote_yes(now, txn).is_some() {
            self.write(now, RecordKind::Voted(txn.clone()), out);
            return self.txns.get(&txn.id).map(|known| known.results.clone());
        }
        self.vote_no(now, txn.id);
        self.write(now, RecordKind::Refused(txn.id), out);
        None
    }

    /// Ensures that this node will never vote yes on a transaction, and persists that. Does nothing if the
    /// node has already voted.
    pub fn refuse_to_vote<M, R: From<Record>>(&mut self, now: Time, id: TxnId, out: &mut Vec<Effect<M, R>>) {
        if self.txns.get(&id).is_none() {
            self.vote_no(now, id);
            self.write(now, RecordKind::Refused(id), out);
        }
    }

    fn vote_yes(&mut self, now: Time, txn: &Txn) -> Option<()> {
        let results = self.shard.lock(txn.id, &txn.mops, (self.me, &self.nodes)).ok()?;
        if txn.id.coordinator == self.me {
            self.call_ids.insert(txn.call_id, CallState::InProgress(txn.id));
        }
        let txn = txn.clone();
        let id = txn.id;
        let known =
            LocalTxn { txn: Some(txn), state: TxnState::Uncertain, results, since: now, recovered: false };
        self.txns.insert(id, known);
        self.undecided.insert(id);
        Some(())
    }

    fn vote_no(&mut self, now: Time, id: TxnId) {
        let state = TxnState::Aborted;
        let known = LocalTxn { txn: None, state, results: MopResults::new(), since: now, recovered: false };
        self.txns.insert(id, known);
        self.decided.push((id, false));
    }

    /// Persists that all participants voted yes (three-phase commit), if this node voted yes and has no
    /// decision.
    pub fn pre_commit<M, R: From<Record>>(&mut self, now: Time, id: TxnId, out: &mut Vec<Effect<M, R>>) {
        let uncertain = self.txns.get_mut(&id).filter(|known| known.state == TxnState::Uncertain);
        if let Some(known) = uncertain {
            known.state = TxnState::PreCommitted;
            self.write(now, RecordKind::PreCommitted(id), out);
        }
    }

    /// Applies the decision to commit a transaction, or to abort it if `commit` is false. A waiting client
    /// receives the outcome, with the results of all participants if `results` are known. The first decision
    /// is final; later ones are ignored.
    pub fn decide<M, R: From<Record>>(
        &mut self,
        now: Time,
        id: TxnId,
        commit: bool,
        results: Option<&MopResults>,
        out: &mut Vec<Effect<M, R>>,
    ) {
        let undecided = self.txns.get(&id).is_some_and(|known| known.state.decision().is_none());
        if undecided {
            self.apply_decision(id, commit);
            self.write(now, RecordKind::Decided(id, commit), out);
            let txn = self.txns.get(&id).and_then(|known| known.txn.clone());
            if let Some(txn) = txn
                && self.waiting.contains_key(&id)
            {
                self.respond(&txn, commit, results, out);
            }
        }
    }

    fn apply_decision(&mut self, id: TxnId, commit: bool) {
        let Some(known) = self.txns.get_mut(&id) else { return };
        self.undecided.remove(&id);
        self.decided.push((id, commit));
        known.state = if commit { TxnState::Committed } else { TxnState::Aborted };
        if commit {
            self.committed += 1;
            // Planted bug locks-not-recovered: the changes were lost together with the locks.
            if self.unlocked
                && known.recovered
                && let Some(txn) = &known.txn
            {
                self.shard.apply_without_locks(&txn.mops, (self.me, &self.nodes));
            }
            self.shard.commit(id);
        } else {
            self.shard.abort(id);
        }
        if id.coordinator != self.me {
            return;
        }
        // A retry of the client's call receives this outcome, but the values that it read are known only
        // until the next restart.
        let Some(txn) = known.txn.clone() else { return };
        if commit {
            if let Some(CallState::InProgress(_)) = self.call_ids.get(&txn.call_id) {
                self.call_ids.insert(txn.call_id, CallState::Done(committed_outcome(&txn.mops, None)));
            }
        } else {
            self.call_ids.insert(txn.call_id, CallState::Aborted);
        }
    }

    /// Planted bug commit-applied-twice: applies the transaction's changes once more.
    pub fn apply_again(&mut self, id: TxnId) {
        if let Some(txn) = self.txns.get(&id).and_then(|known| known.txn.as_ref()) {
            self.shard.apply_without_locks(&txn.mops, (self.me, &self.nodes));
        }
    }

    /// Sends the outcome of a decided transaction to all clients that wait for it. `results` are those of all
    /// participants, if this node has them.
    pub fn respond<M, R>(
        &mut self,
        txn: &Txn,
        commit: bool,
        results: Option<&MopResults>,
        out: &mut Vec<Effect<M, R>>,
    ) {
        let outcome =
            if commit { committed_outcome(&txn.mops, results) } else { Outcome::Fail(FailReason::Aborted) };
        if commit {
            self.call_ids.insert(txn.call_id, CallState::Done(outcome.clone()));
        } else {
            self.call_ids.insert(txn.call_id, CallState::Aborted);
        }
        let waiting = self.waiting.remove(&txn.id).into_iter().flatten();
        out.extend(waiting.map(|id| Effect::Reply { id, outcome: outcome.clone() }));
    }
}

/// Returns the outcome of a committed transaction for its client.
fn committed_outcome(mops: &[Mop], results: Option<&MopResults>) -> Outcome {
    let all: Option<Vec<MopResult>> = mops
        .iter()
        .enumerate()
        .map(|(place, mop)| {
            if is_write(mop) {
                return Some(MopResult::Done);
            }
            let (_, result) = results?.iter().find(|(at, _)| *at as usize == place)?;
            Some(result.clone())
        })
        .collect();
    match all {
        Some(all) => Outcome::Ok(Reply::Txn(all)),
        None => Outcome::Unknown(UnknownReason::Other(
            "the transaction committed, but the values that it read are no longer stored".to_owned(),
        )),
    }
}

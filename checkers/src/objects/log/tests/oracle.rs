//! Decides small histories of logs by brute force, and shares no code with the checker.
//!
//! A history is allowed if it obeys all rules for some choice of the unknown transactions that have
//! committed, and some order of all transactions. Each message must be sent only once.

use crate::Verdict;
use history::{Call, History, Key, Mop, MopResult, Op, Outcome, Reply, Resume, Value};

type Placed = (Key, u64, Value);

struct Txn<'h> {
    op: Op<'h>,
    sent: Vec<(Key, Option<u64>, Value)>,
    polled: Vec<Placed>,
    has_poll_without_result: bool,
    moved: Vec<Key>,
}

impl<'h> Txn<'h> {
    fn of(op: Op<'h>, history: &History) -> Txn<'h> {
        let (results, mut moved) = match (op.outcome, op.outcome.partial_results()) {
            (Outcome::Ok(Reply::Txn(results)), _) => (results.clone(), Vec::new()),
            (_, Some(received)) => (received.results.clone(), received.rebalanced.clone()),
            _ => (Vec::new(), Vec::new()),
        };
        if let Some(next) = history.ops().find(|next| next.process == op.process && next.invoked > op.invoked)
            && let Call::Assign { keys, .. } = next.call
            && *next.outcome == Outcome::Ok(Resume::Rebalanced.reply())
        {
            moved.extend(keys);
        }

        let mut txn = Txn { op, sent: Vec::new(), polled: Vec::new(), has_poll_without_result: false, moved };
        let Call::Txn { mops } = op.call else { return txn };
        for (place, mop) in mops.iter().enumerate() {
            match (mop, results.get(place)) {
                (Mop::Send { key, value }, Some(MopResult::Offset(offset))) => {
                    txn.sent.push((*key, *offset, *value))
                }
                (Mop::Send { key, value }, _) => txn.sent.push((*key, None, *value)),
                (_, Some(MopResult::Messages(messages))) => txn.polled.extend(messages),
                _ => txn.has_poll_without_result = true,
            }
        }
        txn
    }

    fn sends(&self, key: Key, value: Value) -> bool {
        self.sent.iter().any(|sent| (sent.0, sent.2) == (key, value))
    }

    fn polls(&self, key: Key, value: Value) -> bool {
        self.polled.iter().any(|polled| (polled.0, polled.2) == (key, value))
    }

    fn is_ok(&self) -> bool {
        self.op.outcome.is_ok()
    }
}

pub fn verdict(history: &History) -> Verdict {
    let txns: Vec<Txn<'_>> = history.ops().map(|op| Txn::of(op, history)).collect();
    let unknown: Vec<usize> = (0..txns.len()).filter(|at| txns[*at].op.outcome.is_unknown()).collect();
    let is_allowed = |choice: usize| {
        let is_chosen =
            |at| unknown.iter().position(|it| *it == at).is_some_and(|bit| choice >> bit & 1 == 1);
        let committed: Vec<bool> = (0..txns.len()).map(|at| txns[at].is_ok() || is_chosen(at)).collect();
        World::new(&txns, committed).is_allowed()
    };
    if !(0..1 << unknown.len()).any(is_allowed) || !has_order(&txns, 0, &mut vec![false; 1 << txns.len()]) {
        return Verdict::Invalid;
    }

    let successes = || txns.iter().filter(|txn| txn.is_ok());
    let is_polled =
        |(key, _, value): &(Key, Option<u64>, Value)| successes().any(|txn| txn.polls(*key, *value));
    let is_complete = successes().all(|txn| txn.sent.iter().all(is_polled));
    if is_complete && successes().any(|txn| !txn.polled.is_empty()) {
        Verdict::Valid
    } else {
        Verdict::Unknown
    }
}

/// Tries all orders of the operations that are not in the set `done`. Each must follow the senders of what it
/// polled, and what had ended before it began.
fn has_order(txns: &[Txn<'_>], done: usize, tried: &mut [bool]) -> bool {
    let left: Vec<usize> = (0..txns.len()).filter(|at| done >> at & 1 == 0).collect();
    let precedes = |first: &Txn<'_>, second: &Txn<'_>| {
        let may_commit = !first.op.outcome.is_fail() || first.op.invoked == second.op.invoked;
        first.op.completed.is_some_and(|end| end < second.op.invoked)
            || may_commit && second.polled.iter().any(|(key, _, value)| first.sends(*key, *value))
    };
    if std::mem::replace(&mut tried[done], true) {
        return false;
    }
    let mut next =
        left.iter().filter(|next| !left.iter().any(|other| precedes(&txns[*other], &txns[**next])));
    left.is_empty() || next.any(|next| has_order(txns, done | 1 << next, tried))
}

/// The logs, given which transactions have committed.
struct World<'t, 'h> {
    txns: &'t [Txn<'h>],
    committed: Vec<bool>,
    logs: Vec<Placed>,
}

/// What a consumer has done last in a log.
enum Last {
    Unknown,
    SoughtBeginning,
    Polled(u64),
}

impl<'t, 'h> World<'t, 'h> {
    fn new(txns: &'t [Txn<'h>], committed: Vec<bool>) -> World<'t, 'h> {
        let mut logs: Vec<Placed> = txns.iter().flat_map(|txn| txn.polled.clone()).collect();
        for (txn, _) in txns.iter().zip(&committed).filter(|(_, committed)| **committed) {
            logs.extend(txn.sent.iter().filter_map(|(key, offset, value)| Some((*key, (*offset)?, *value))));
        }
        World { txns, committed, logs }
    }

    fn is_allowed(&self) -> bool {
        let agree = |a: &Placed, b: &Placed| a.0 != b.0 || (a.1 == b.1) == (a.2 == b.2);
        self.logs.iter().all(|a| self.logs.iter().all(|b| agree(a, b)))
            && (0..self.txns.len()).all(|at| self.has_senders(at) && self.polls_in_order(at))
            && self.logs.iter().all(|message| self.is_in_order(*message) && !self.is_lost(*message))
    }

    fn sender(&self, key: Key, value: Value) -> Option<usize> {
        self.txns.iter().position(|txn| txn.sends(key, value))
    }

    fn has_senders(&self, reader: usize) -> bool {
        let is_visible = |sender: usize| match (self.txns[reader].is_ok(), self.committed[reader]) {
            (true, _) => self.committed[sender],
            (_, true) => !self.txns[sender].op.outcome.is_fail(),
            _ => true,
        };
        self.txns[reader]
            .polled
            .iter()
            .all(|(key, _, value)| self.sender(*key, *value).is_some_and(is_visible))
    }

    /// Whether all messages that the sender's process sent to the log earlier have lower offsets.
    fn is_in_order(&self, (key, offset, value): Placed) -> bool {
        let Some(sender) = self.sender(key, value).map(|at| self.txns[at].op) else { return true };
        let own =
            self.txns.iter().filter(|txn| txn.op.process == sender.process && !txn.op.outcome.is_fail());
        let mut earlier = own.flat_map(|txn| &txn.sent).take_while(|sent| sent.2 != value);
        sender.outcome.is_fail()
            || earlier.all(|sent| !self.logs.iter().any(|it| (it.0, it.2) == (key, sent.2) && it.1 >= offset))
    }

    /// Looks back from the message with this place in a transaction.
    fn last(&self, at: usize, place: usize) -> Last {
        let txn = &self.txns[at];
        let key = self.txns[at].polled[place].0;
        let last_of = |polled: &[Placed]| polled.iter().rfind(|it| it.0 == key).map(|it| Last::Polled(it.1));
        if txn.moved.contains(&key) {
            return Last::Unknown;
        }
        if let Some(last) = last_of(&txn.polled[..place]) {
            return last;
        }

        // A poll counts only if the process had no subscription at that time, which a later step of the walk
        // shows.
        let mut last = None;
        for earlier in self.txns[..at].iter().rev().filter(|it| it.op.process == txn.op.process) {
            match (earlier.op.call, earlier.op.outcome) {
                (Call::Assign { shared: true, .. }, Outcome::Ok(_)) => return Last::Unknown,
                (Call::Assign { .. }, Outcome::Ok(_)) if last.is_some() => break,
                (Call::Assign { keys, .. }, Outcome::Ok(reply)) => match Resume::of(reply) {
                    Resume::Kept if keys.contains(&key) => {}
                    Resume::Beginning if keys.contains(&key) => return Last::SoughtBeginning,
                    _ => return Last::Unknown,
                },
                _ if !earlier.moved.is_empty() => return Last::Unknown,
                (_, Outcome::Ok(_)) => last = last.or(last_of(&earlier.polled)),
                _ => {}
            }
        }
        last.unwrap_or(Last::Unknown)
    }

    fn polls_in_order(&self, at: usize) -> bool {
        self.txns[at].polled.iter().enumerate().all(|(place, (key, offset, _))| match self.last(at, place) {
            Last::Polled(last) => {
                last < *offset && !self.logs.iter().any(|it| it.0 == *key && last < it.1 && it.1 < *offset)
            }
            _ => true,
        })
    }

    fn is_lost(&self, (key, offset, value): Placed) -> bool {
        let is_behind = |it: &Placed| it.0 == key && it.1 > offset;
        let is_received = self.txns.iter().any(|txn| txn.is_ok() && txn.polls(key, value));
        if is_received || !self.sender(key, value).is_some_and(|sender| self.committed[sender]) {
            return false;
        }

        let is_passed = self.txns.iter().enumerate().any(|(at, txn)| {
            let mut behind = (0..txn.polled.len()).filter(|place| is_behind(&txn.polled[*place]));
            behind.any(|place| matches!(self.last(at, place), Last::SoughtBeginning))
        });
        let may_take = |txn: &&Txn<'_>| {
            txn.op.outcome.is_unknown() && (txn.has_poll_without_result || txn.polls(key, value))
        };
        self.txns.iter().filter(|txn| txn.is_ok() && txn.polled.iter().any(is_behind)).any(|reader| {
            is_passed
                || !self
                    .txns
                    .iter()
                    .filter(may_take)
                    .any(|taker| Some(taker.op.invoked) < reader.op.completed)
        })
    }
}

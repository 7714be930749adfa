//! The rule that each kind of anomaly breaks, in one sentence, for readers who do not know its name.

use crate::Anomaly;

/// Prefixes of anomaly names, each with its rule. The first prefix that matches is used.
const RULES: &[(&str, &str)] = &[
    // Checks that compare a system with its own behaviour, instead of with a given model.
    ("race of", "Two concurrent requests must have the outcome of one of their serial orders."),
    (
        "not all or nothing:",
        "A request that meets an error of the database must have its whole effect or, if it fails, none.",
    ),
    ("half-applied", "A request that is refused must change nothing."),
    ("changed at rest", "Without a write, a read must return the same after a fault as before it."),
    (
        "lost after acknowledgement",
        "A write that was acknowledged must survive a fault that follows at once.",
    ),
    ("replicas differ in", "Without a write, all nodes must eventually return the same."),
    // Registers and other single objects.
    ("stale read", "A read must return the latest value that was in place when it began, or a newer one."),
    ("future read", "A value cannot be read before its write has begun."),
    ("lost update", "Of two updates that are based on the same value, only one may succeed."),
    ("phantom value", "A read must return a value that was written."),
    ("aborted read", "What failed must never be visible."),
    ("circular updates", "An update must be based on a value that was written before it."),
    ("refused without cause", "A compare-and-set must succeed if it finds the value that it expects."),
    (
        "not linearizable",
        "Every operation must appear to take effect at one instant between its invocation and its return.",
    ),
    (
        "not sequentially consistent",
        "Some order of all operations that keeps the order of each process must explain all results.",
    ),
    ("read your writes", "A client must read its own last write, or a newer version."),
    ("monotonic reads", "A client must not read an older version than one that it read before."),
    ("monotonic writes", "The writes of a client must take effect in the order in which it made them."),
    ("writes follow reads", "A write must be newer than every version that its client had read before."),
    (
        "too stale",
        "The value that a read returns may have been replaced only a limited time or number of writes ago.",
    ),
    // Transactions.
    ("G1a", "What was aborted must never be visible."),
    ("G1b", "Only the last version that a transaction writes may be visible to others."),
    ("G0", "Two transactions must not overwrite each other's writes in opposite orders."),
    ("G1c", "Two transactions must not depend on each other's writes."),
    (
        "G-single-process",
        "A client must not go back in time: each of its transactions must see the state that its last one left, or a newer one.",
    ),
    (
        "G-single-realtime",
        "A transaction must see the state that was committed when it began, or a newer one.",
    ),
    (
        "G-single",
        "A transaction must see all effects of an earlier one, or none: here one missed something that it had to see.",
    ),
    ("G-nonadjacent", "Transactions must fit into one order: here no order explains what they read."),
    (
        "G2",
        "Transactions must have the same result as if they ran one after the other: here each missed what another one wrote (as in write skew).",
    ),
    ("lost-update", "Of two transactions that read the same version and replace it, only one may commit."),
    ("G-cursor", "No other write of an object may come between a read of it and the reader's own write."),
    (
        "G-monotonic",
        "After a transaction has seen an effect, it must not miss anything on which that depends.",
    ),
    (
        "G-MSR",
        "Each read must return a snapshot of one order of commits, and none an older one than the read before.",
    ),
    ("G-update", "The transactions that write, with any one that only reads, must fit into one order."),
    (
        "write-conflict",
        "Of two transactions that write the same object, one must see all effects of the other.",
    ),
    ("vanished-transaction", "After a transaction has seen one effect of another, it must see all of them."),
    ("missed-own-write", "A transaction must see its own writes."),
    ("fractured-read", "A transaction must see all effects of another one, or none."),
    (
        "causality-violation",
        "A transaction that sees an effect must also see everything on which it depends.",
    ),
    (
        "non-monotonic-read",
        "Within a transaction, no read may return an older state than an earlier read showed.",
    ),
    ("long fork", "Two readers must agree on which of two writes came first."),
    ("changed value", "What is written once must not change."),
    ("no-order", "Some order of all transactions must explain what each of them read."),
    (
        "no-snapshots",
        "Some order of commits must explain what each transaction read from its snapshot, and of two concurrent writers of an object only one may commit.",
    ),
    (
        "no-prefixes",
        "Some order of commits must explain all reads, if each transaction sees a beginning of that order.",
    ),
    ("incompatible-order", "Two reads of one list must agree on the order of its elements."),
    ("cyclic-versions", "What a transaction appends to a list must be there in the same order."),
    ("duplicate-elements", "What was appended once must be in the list once."),
    ("garbage-read", "A read must return what was written."),
    ("dirty-update", "No transaction may build on the writes of a failed one."),
    ("future-read", "A transaction must not read what it writes only later."),
    ("internal", "A transaction must see its own writes, and no changes by others in between."),
    (
        "insert seen without an earlier one",
        "A read that returns an insert must return the earlier ones, too.",
    ),
    ("torn commit", "The writes of a transaction must be visible all together, or not at all."),
    ("lost commit", "What was acknowledged must not be lost."),
    // Counters.
    ("out of bounds", "A counter must show all acknowledged increments, and none that was never requested."),
    (
        "impossible count",
        "A counter must show all acknowledged increments, and none that was never requested.",
    ),
    ("wrong count", "A counter must show all acknowledged increments, and none that was never requested."),
    ("missed increment", "An acknowledged increment must be in every later read."),
    ("counter went backwards", "A counter that is never decreased must not go back."),
    // Sets, lists and texts.
    ("incompatible orders", "Two reads of one list must agree on the order of its elements."),
    ("incomparable reads", "Of two reads, one must contain everything that the other does."),
    ("reordered", "Of two changes, the one that returned before the other began must take effect first."),
    ("surviving text", "What was replaced must not be visible any more."),
    ("duplicate element", "What was added once must not appear twice."),
    ("unexpected element", "Only what was added may be visible."),
    ("removed element", "What was removed must not be visible any more."),
    ("lost element", "What was acknowledged must be in every later read."),
    ("stale element", "What was acknowledged must be in every later read."),
    ("diverged", "Once there are no more changes, all reads must agree."),
    // Queues and logs.
    ("lost value", "What was acknowledged must not be lost."),
    ("unexpected value", "Only what was enqueued may be dequeued."),
    ("duplicate value", "What was enqueued once must be dequeued only once."),
    ("dequeued twice", "What was enqueued once must be dequeued only once."),
    ("not empty", "A queue may be reported as empty only if nothing is in it."),
    ("overtaken", "A queue must return the value that is next in its order."),
    ("not last in, first out", "A stack must return the value that was pushed last."),
    ("lost write", "What was acknowledged must not be lost."),
    ("unsent message", "Only messages that were sent may be received."),
    ("inconsistent offset", "An offset must always stand for the same message."),
    ("precommitted read", "A transaction must not receive messages that it sends itself."),
    (
        "sends out of order",
        "The messages of a producer must be in the log in the order in which it sent them.",
    ),
    ("skipped", "A consumer must not miss a message between two that it receives."),
    ("went back", "A consumer must receive messages in the order of the log, each once."),
    // Watches and timestamps.
    ("gap", "A watcher must receive every change, without a gap."),
    ("change out of order", "A watcher must receive changes in the order in which they were made."),
    ("duplicate change", "A watcher must receive each change once."),
    ("inconsistent revision", "A revision must have the same value for all watchers."),
    ("unwritten value", "A watcher must receive only values that were written."),
    ("stamps out of order", "A later write must not have an earlier timestamp."),
    ("lost row", "What was acknowledged must not be lost."),
    ("duplicate row", "What was added once must not appear twice."),
    // Identifiers, leaders and locks.
    ("duplicate id", "An id must be given out only once."),
    ("descending id", "An id must be greater than those that were given out before."),
    ("two leaders in one term", "A term must have at most one leader."),
    ("election safety", "A term must have at most one leader."),
    ("monotonic status", "The term and the indexes of a node must not go back while it runs."),
    ("state machine safety", "Nodes that have applied the same entries must have the same state."),
    ("term went backwards", "A node must never return to an older term."),
    ("two holders", "A lock must have at most one holder."),
    ("acquired twice", "A lock must have at most one holder."),
    ("released by another", "Only the holder of a lock may release it."),
    (
        "stale token accepted",
        "After a request with a newer fencing token, none with an older one may be accepted.",
    ),
    ("token given twice", "Each acquisition of a lock must get a newer fencing token."),
    ("falling token", "Each acquisition of a lock must get a newer fencing token."),
    // Bank accounts.
    ("negative balance", "An account must never be overdrawn."),
    ("wrong total", "Transfers must not change the sum of all balances."),
    ("missing account", "A read must return every account once, and nothing else."),
    ("unexpected account", "A read must return every account once, and nothing else."),
    // Atomic commitment.
    ("AC1", "All participants of a transaction must decide alike: commit or abort."),
    ("AC2", "A participant must never reverse its decision."),
    ("AC3", "A transaction may commit only if every participant voted yes before."),
    ("AC4", "A transaction must commit if every participant voted yes and nothing failed."),
    ("AC5", "Every participant must decide once all faults are repaired."),
    ("NB", "A running participant must decide also while other nodes are down or cut off."),
    ("duplicate effect", "A transaction must take effect only once."),
    // Nodes.
    (
        "unexpected exit after unsynced first start",
        "A node must sync the files of its first start that it needs to start again.",
    ),
    ("unexpected exit", "A node must not exit unless a fault stops it."),
    ("forbidden line", "No line in the logs of the nodes may match the forbidden pattern."),
    // Messages of a log.
    ("duplicate", "A message that was sent once must be in the log once."),
];

impl Anomaly {
    /// Returns the rule that the anomaly breaks, as a sentence. Returns `None` if the name of the anomaly is
    /// the rule itself, as for the invariants of protocols and the violations of your own
    /// [`Object`](crate::Object)s.
    pub fn rule(&self) -> Option<&'static str> {
        rule_of(&self.name)
    }
}

/// Returns the rule that anomalies of this name break.
pub(crate) fn rule_of(name: &str) -> Option<&'static str> {
    let (_, rule) = RULES.iter().find(|(beginning, _)| match *beginning {
        // Many other names begin with this word.
        "duplicate" => name == "duplicate",
        beginning => name.starts_with(beginning),
    })?;
    Some(rule)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transactions::Phenomenon::*;
    use crate::transactions::{Class, Order};

    #[test]
    fn no_rule_hides_a_later_one() {
        for (place, (name, _)) in RULES.iter().enumerate() {
            let first = RULES.iter().position(|(other, _)| name.starts_with(other));
            assert_eq!(first, Some(place), "{name} is hidden by an earlier rule");
        }
    }

    /// [`Anomaly::new`] checks the others: in unit tests, it panics if the anomaly has no rule.
    #[test]
    fn every_anomaly_of_transactions_has_a_rule() {
        let cycles = Class::ALL.into_iter().flat_map(|class| Order::ALL.map(|order| Cycle(class, order)));
        let searched = Order::ALL.into_iter().flat_map(|order| [NoSnapshots(order), NoOrder(order)]);
        let others = [
            DuplicateElements,
            GarbageRead,
            CyclicVersions,
            DirtyUpdate,
            IncompatibleOrder,
            AbortedRead,
            IntermediateRead,
            FutureRead,
            Internal,
            LostUpdate,
            NonMonotonicRead,
            FracturedRead,
            CausalityViolation,
            NoPrefixes,
            MissedOwnWrite,
            VanishedTransaction,
            GCursor,
            GMonotonic,
            GMsr,
            WriteConflict,
            GUpdate,
        ];
        for what in cycles.chain(searched).chain(others) {
            assert!(rule_of(&what.to_string()).is_some(), "{what} has no rule");
        }
        assert!(rule_of("G-single").is_some_and(|rule| rule.starts_with("A transaction must see all")));
    }
}

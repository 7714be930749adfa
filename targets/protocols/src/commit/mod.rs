//! # Atomic commitment: the common part of its protocols
//!
//! The keys are partitioned among the nodes ([`txn::owner`]), and each key is stored at one node only:
//! nothing is replicated. The effects of a transaction on keys of several nodes must happen at all of them or
//! at none, despite crashes and lost messages: *atomic commitment* (Bernstein, Hadzilacos and Goodman,
//! *Concurrency Control and Recovery in Database Systems*, 1987, chapter 7: "BHG"). The protocols differ in
//! how the decision is made and recovered: [`crate::two_phase`], [`crate::three_phase`],
//! [`crate::paxos_commit`]. This module has the rest.
//!
//! ## Roles
//!
//! The *coordinator* of a transaction is the node of its first key, just as the databases that followed
//! Spanner keep a transaction's record at the range of its first key. A client that contacts another node is
//! redirected there. So a retry of a call (recognised by its [`history::CallId`]) reaches the same
//! coordinator, which has the result of the first attempt: it is a participant itself, and nothing commits
//! without its own vote, which is on its disk. Without such a vote no earlier attempt can ever commit, and a
//! new one may start.
//!
//! Every *participant* votes. Before it votes yes, it locks the transaction's keys and persists the
//! transaction's operations ([`record::RecordKind::Voted`]). From then on it cannot abort unilaterally (it is
//! *uncertain*) until it learns the decision, which it persists and applies, and which releases the locks
//! ([`record::RecordKind::Decided`]).
//!
//! ## Isolation
//!
//! Every node uses strict two-phase locking (`shard.rs`). An operation on a locked key is rejected at once;
//! nothing waits for locks, so there are no deadlocks, and a rejection certainly had no effect. A client
//! receives the result of its transaction as soon as the commit is decided. Some of its keys may still be
//! locked then, so the intermediate state is invisible. Together: transactions are strictly serializable, and
//! single reads, writes and compare-and-sets, which are transactions of one node, are linearizable.
//!
//! ## The ledger
//!
//! A node returns on request ([`history::Call::Ledger`]) what it persisted about transactions that write.
//! From the ledgers of all nodes, a checker can decide whether each transaction was atomic, and how long
//! nodes were in doubt, measured by clocks that stop while their node is down (`participant.rs`).
//!
//! ## What we left out
//!
//! * Garbage collection: call ids, votes and decisions are kept for ever. A participant that had forgotten a
//!   commit would look like one that never voted.
//! * Waiting for locks, and so deadlocks; read-only participants that need no second phase (Mohan, Lindsay
//!   and Obermarck 1986); trees of coordinators.
//! * Membership changes: the assignment of keys is fixed.

mod invariants;
pub mod participant;
pub mod record;
pub mod shard;
pub mod txn;

pub use invariants::{HasParticipant, Invariants};
pub use participant::{LocalTxn, Participant, TxnState};
pub use record::{Record, RecordKind};
pub use shard::{MopResults, Shard};
pub use txn::{Txn, TxnId};

use history::CallKind;

/// The clients' calls that all atomic commitment protocols support.
pub const SERVES: [CallKind; 5] =
    [CallKind::Txn, CallKind::Read, CallKind::Write, CallKind::Cas, CallKind::Ledger];

/// The guarantees (names of consistency models) of an atomic commitment protocol that can block while a
/// coordinator is down.
pub const GUARANTEES: [&str; 3] = ["linearizable", "strict-serializable", "atomic"];

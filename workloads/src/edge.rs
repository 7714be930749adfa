//! Edge cases: inputs at the limit of what an operation allows, which implementations often treat wrongly.

use std::fmt;

/// An edge case of operations. Workloads declare those that they generate
/// ([`WorkloadInfo::edges`](crate::WorkloadInfo)).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Edge {
    /// A read of an object that was never changed.
    UnwrittenKey,
    /// A compare-and-set of a register that was never written.
    UnwrittenCas,
    /// A compare-and-set whose new value is the expected one.
    EqualCas,
    /// A write of a value that the register has already.
    EqualWrite,
    /// A transaction with several operations on one key.
    RepeatedKey,
    /// A transaction without operations.
    EmptyTransaction,
    /// A transfer from an account to itself.
    SameAccount,
    /// A transfer or an increment of zero.
    ZeroAmount,
    /// A transfer of a negative amount.
    NegativeAmount,
    /// An addition of an element that is in the set.
    RepeatedElement,
    /// A removal of an element that is not in the set.
    MissingElement,
    /// A dequeue from an empty queue.
    EmptyQueue,
    /// A release of a lock that another client holds.
    ForeignRelease,
    /// A release of a lock that the client has released already.
    RepeatedRelease,
}

impl fmt::Display for Edge {
    /// Writes what the operations have in common, in the plural.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Edge::UnwrittenKey => "reads of unwritten keys",
            Edge::UnwrittenCas => "compare-and-sets of unwritten keys",
            Edge::EqualCas => "compare-and-sets with equal values",
            Edge::EqualWrite => "writes of the current value",
            Edge::RepeatedKey => "several operations on a key in a transaction",
            Edge::EmptyTransaction => "empty transactions",
            Edge::SameAccount => "transfers from an account to itself",
            Edge::ZeroAmount => "amounts of zero",
            Edge::NegativeAmount => "negative amounts",
            Edge::RepeatedElement => "additions of present elements",
            Edge::MissingElement => "removals of missing elements",
            Edge::EmptyQueue => "dequeues from empty queues",
            Edge::ForeignRelease => "releases of locks of other clients",
            Edge::RepeatedRelease => "repeated releases",
        })
    }
}

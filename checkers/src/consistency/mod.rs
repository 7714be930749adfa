//! Consistency models: linearizability, sequential consistency, session guarantees and staleness.

pub(crate) mod linearizable;
pub(crate) mod sessions;
pub(crate) mod staleness;

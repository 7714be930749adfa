//! Checkers of one rule each, for the workloads that are made for it.

pub(crate) mod bank;
pub(crate) mod conditional_insert;
pub(crate) mod insert_order;
pub(crate) mod long_fork;
pub(crate) mod monotonic;
pub(crate) mod torn_commit;

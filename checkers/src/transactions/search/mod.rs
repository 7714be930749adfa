//! Searches for an order of versions where the history leaves it open.
//!
//! * `polygraph` leads the exact search. It uses `saturate` to derive orders that are forced, `order_chooser`
//!   to try the others with a SAT solver, and `refutation` to verify a negative answer.
//! * `schedule` and `heuristic_order` are heuristics that look for an order by running the transactions. They
//!   use the `version_index` of writers and readers.
//! * `snapshots` finds and verifies executions in which transactions read from snapshots.

pub(crate) mod heuristic_order;
pub(crate) mod order_chooser;
pub(crate) mod polygraph;
pub(crate) mod refutation;
pub(crate) mod saturate;
pub(crate) mod schedule;
pub(crate) mod snapshots;
pub(crate) mod version_index;

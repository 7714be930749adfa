//! From a history, of a run or of another tool, to its verdict and its numbers.

pub mod analyze;
pub mod check_file;
pub(crate) mod claims;
mod events;
pub mod extra_input;
pub mod fault_results;
pub(crate) mod limits;
pub mod original_names;
pub mod panic_places;
pub(crate) mod pipes;
pub(crate) mod reach;
pub mod read_ahead;
pub(crate) mod read_history;
pub mod readings;
pub(crate) mod rules;
pub(crate) mod scenario;
pub mod signs;
pub mod statistics;
mod statuses;
pub mod tally;

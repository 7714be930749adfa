//! From a history, of a run or of another tool, to its verdict and its numbers.

pub mod analyze;
pub mod check_file;
mod events;
pub mod extra_input;
pub mod fault_results;
pub mod limits;
pub mod original_names;
pub mod panic_places;
pub mod pipes;
pub mod promises;
pub mod reach;
pub mod read_ahead;
pub mod read_history;
pub mod readings;
pub mod rules;
pub mod scenario;
pub mod signs;
pub mod stalls;
pub mod statistics;
mod statuses;
pub mod tally;
mod unseen_syncs;

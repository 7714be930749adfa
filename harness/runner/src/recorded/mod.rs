//! Runs that were recorded earlier, perhaps by a stranger.

pub mod checks_again;
pub mod code;
pub mod run;
pub mod scenario_file;
pub mod trust;

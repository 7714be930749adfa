//! Runs that were recorded earlier, perhaps by a stranger.

pub mod checks_again;
pub mod run;
pub mod trust;

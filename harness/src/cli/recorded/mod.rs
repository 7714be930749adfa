//! Runs that were recorded earlier, perhaps by a stranger.

pub mod run;
pub mod trust;

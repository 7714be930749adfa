//! The results of a run as text, as a page and for CI systems. Nothing is printed here.

pub mod anomaly_plots;
mod cause_in_words;
pub mod count;
pub mod course;
mod failed_suite;
pub mod fault_words;
pub mod junit;
pub mod markup;
pub mod page;
mod panics;
pub mod promises;
pub mod results;
pub mod sequence;
pub mod text;

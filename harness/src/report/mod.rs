//! The results of a run as text, as a page and for CI systems. Nothing is printed here.

pub mod anomaly_plots;
pub mod count;
pub mod course;
mod failed_suite;
pub mod fault_coverage;
pub(crate) mod fault_words;
pub mod junit;
pub mod markup;
pub mod page;
pub mod results;
pub(crate) mod sequence;
pub mod text;

//! The files of runs.

pub(crate) mod cause;
pub mod clocks;
pub(crate) mod evidence;
pub(crate) mod files;
pub mod history_file;
pub(crate) mod history_sink;
pub(crate) mod in_use;
pub(crate) mod live_secrets;
pub(crate) mod masking;
pub(crate) mod needed_faults;
pub mod node_logs;
pub mod observations;
pub mod portable;
pub(crate) mod reserve;
pub(crate) mod result_folder;
pub mod run_directory;
pub mod runs;
pub(crate) mod scripts;
pub mod seal;
pub(crate) mod traffic;

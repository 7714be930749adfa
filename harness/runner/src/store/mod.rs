//! The files of runs.

pub mod cause;
pub mod clocks;
pub mod evidence;
pub mod files;
pub mod history_file;
pub mod history_sink;
pub mod in_use;
pub mod live_secrets;
pub mod masking;
pub mod needed_faults;
pub mod node_logs;
pub mod observations;
pub mod portable;
pub mod reserve;
pub mod result_folder;
pub mod run_directory;
pub mod runs;
pub mod scripts;
pub mod seal;
pub mod traffic;

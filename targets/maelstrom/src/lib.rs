//! # Programs that speak Maelstrom's protocol
//!
//! A node reads messages as lines of JSON from its standard input, and writes them to its standard output.
//! This crate is everything around such nodes: their network, their clients, and the services that they may
//! use. The same cluster runs them in virtual time, where a seed repeats a run exactly, or as ordinary
//! processes.

mod administration;
mod calls;
mod clients;
mod disks;
mod environment;
mod faults;
mod journal;
mod message;
mod nodes;
mod options;
mod processes;
mod program_file;
mod programs;
mod routing;
mod services;
mod topology;

pub use environment::{
    ENVIRONMENT_FILE, environment_changes, inherited as inherited_environment, record as record_environment,
};
pub use journal::{EPOCH_NS, JOURNAL, Record};
pub use message::relay;
pub use options::{Limits, Options};
pub use programs::{Config, Programs};

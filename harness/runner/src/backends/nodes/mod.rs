//! The ways to run nodes and clients that several targets share.

pub mod maelstrom_programs;
pub mod own_client;
pub mod processes;
pub mod program;

//! The ways to run nodes and clients that several targets share.

pub(crate) mod maelstrom_programs;
pub(crate) mod own_client;
pub(crate) mod processes;
pub(crate) mod program;

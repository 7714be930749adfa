//! The formats in which files and messages pass between the host and a machine.

pub mod archive;
pub mod shell_port;
pub mod zero_compression;

//! The calls on files. The files are the kernel's; the handlers record what changes, and hide what differs
//! between runs.

pub mod attributes;
pub mod changes;
mod constant_files;
pub mod listings;
pub mod mappings;
mod named_pipes;
pub mod names;
pub mod opening;
pub mod paths;
pub mod status;
pub mod syncs;

//! Cgroups: limits on CPU time and memory, and frozen processes.
//!
//! An [`AppliedLimit`] is a limit on some processes, applied in one of two ways: in a new group, into which
//! they are moved and from which they are moved back; or in an existing group, such as that of a container,
//! which gets its original settings back. The kernel's statistics of the group show whether the limit has an
//! effect ([`CgroupStats`]).
//!
//! Versions 1 and 2 of cgroups are supported, also side by side. Their mount points are read from
//! `/proc/self/mountinfo`.

mod attributes;
mod available_memory;
mod error;
mod hierarchy;
mod limit;
mod members;
mod place;
mod probe;
mod saved_settings;
#[cfg(test)]
mod tests;

pub use available_memory::{MemoryLimits, available_memory};
pub use error::CgroupError;
pub use hierarchy::{find, thaw};
pub use limit::{AppliedLimit, CgroupStats, Limit};
pub use members::remove_group;
pub use probe::check_support;
pub use saved_settings::SavedSettings;

//! Simulated disks that lose unsynced data, fail, fill up or get slow, and damage to files.
//!
//! A [`LossyDisk`] is a FUSE file system that is mounted over a node's data directory. It passes everything
//! through to that directory, the backing directory, but keeps in memory what a power cut would destroy:
//! whatever was not synced. On command it discards that, or writes parts of it (a torn write).
//!
//! What becomes durable when is decided in `durability`, by the model of ext4 or by the harsher one of POSIX.
//! The page `docs/reference/faults.md` describes both, and how they differ from real disks.
//! [`LossyDisk::mount`] begins with that of POSIX: a power cut destroys everything that was written,
//! truncated or extended since the file's last sync, and undoes the changes of names since the last sync that
//! concerns them ([`NameDurability::Journaled`]).
//!
//! Never map a file of a lossy disk into the memory of the process that serves the disk: unmapping it waits
//! for an answer, while every thread of the process that needs memory to answer is blocked.
//!
//! # How it ends
//!
//! The disk is unmounted on drop. If its process is killed, the mount stays without a server; [`leftovers`]
//! finds it by its source, which names that process, and [`force_unmount`] removes it. The backing directory
//! is then in the state after a power cut, except that all changes of names survive.

mod backlog;
mod corruption;
mod durability;
mod error;
#[cfg(test)]
mod ext4_tests;
mod extents;
mod faults;
mod filesystem;
mod handle;
mod inodes;
mod kernel;
mod leftovers;
mod lossy;
mod mappings;
#[cfg(target_arch = "x86_64")]
mod mirror;
mod names;
pub mod outside;
mod probe;
mod state;
#[cfg(test)]
mod tests;
mod unsynced;
mod volume;
mod whole_syncs;

pub use corruption::{FlippedBit, flip_bit, flip_bit_within, restore, snapshot, truncate};
pub use durability::DiskModel;
pub use error::DiskError;
pub use faults::{DiskCounters, DiskFaults, PowerCut, PowerCutLosses};
pub use leftovers::{force_unmount, is_visible_to, leftovers, remove_leftovers, unmount_leftover};
pub use lossy::LossyDisk;
#[cfg(target_arch = "x86_64")]
pub use mirror::PendingSync;
#[cfg(target_arch = "x86_64")]
pub(crate) use mirror::{Change, Dentry, FileId, Mirror, Occupied, id_of};
pub use names::NameDurability;
pub use probe::{check_support, check_support_at, remove_probes};
pub use whole_syncs::{sync_handler, sync_lossy_disk};

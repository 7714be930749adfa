//! Simulated disks that lose unsynced data, fail, fill up or get slow, and damage to files.
//!
//! A [`LossyDisk`] is a FUSE file system that is mounted over a node's data directory. It passes everything through to
//! that directory, the backing directory, but keeps in memory what a power cut would destroy: whatever was not synced.
//! On command it discards that, or writes parts of it (a torn write).
//!
//! # What a power cut destroys
//!
//! * **Data**: everything written, truncated or extended since the file's last `fsync`, `fdatasync`,
//!   `msync(MS_SYNC)`, or write with `O_SYNC` or `O_DSYNC`. A torn write leaves any part of it, in sectors of 512
//!   bytes and in any order, with or without the new length; where the file got its new length but not its data it
//!   contains zeros, as on XFS. Data that was synced, and not overwritten since, always survives.
//! * **Names** ([`NameDurability::Journaled`]): files created, linked, renamed or removed since the last sync that concerns
//!   them. These changes are undone in reverse order, so a prefix of all changes always survives, as on every
//!   journaling file system. Syncing a file makes its own name durable, too, as on ext4, XFS and btrfs; POSIX
//!   guarantees that only for a sync of the directory.
//!
//! # Differences from real disks
//!
//! * Permissions, owners and times are durable at once. Extended attributes are not supported.
//! * `sync()` and `syncfs()` do not reach a FUSE file system: data that only they were to make durable is lost. Real
//!   disks would keep it.
//! * Kernels write back after some seconds without a request, and ext4 also when one file replaces another. Here
//!   nothing becomes durable without a sync: a program that relies on luck has none.
//! * After a failed sync the data stays unsynced, and a second sync writes it. Linux's own file systems mark it as
//!   clean then, which is worse.
//! * `fallocate` only extends files; holes cannot be punched.
//!
//! Never map a file of a lossy disk into the memory of the process that serves the disk: unmapping it waits for an
//! answer, while every thread of the process that needs memory to answer is blocked.
//!
//! # How it ends
//!
//! The disk is unmounted on drop. If its process is killed, the mount stays without a server; [`leftovers`] finds it by
//! its source, which names that process, and [`force_unmount`] removes it. The backing directory is then in the state after a
//! power cut, except that all changes of names survive.

mod corruption;
mod error;
mod extents;
mod faults;
mod filesystem;
mod handle;
mod inodes;
mod kernel;
mod leftovers;
mod lossy;
mod names;
mod probe;
#[cfg(test)]
mod tests;
mod unsynced;
mod volume;

pub use corruption::{FlippedBit, flip_bit, flip_bit_within, restore, snapshot, truncate};
pub use error::DiskError;
pub use faults::{DiskCounters, DiskFaults, PowerCutLosses};
pub use leftovers::{force_unmount, is_visible_to, leftovers, remove_leftovers, unmount_leftover};
pub use lossy::LossyDisk;
pub use names::NameDurability;
pub use probe::{check_support, check_support_at, remove_probes};

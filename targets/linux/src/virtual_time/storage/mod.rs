//! What outlasts the programs that change files: disks that can lose data, the virtual times of files, and
//! crash points.
//!
//! A disk in a world repeats each change on the `Volume` of the FUSE disk, without mounting it. That writes
//! everything twice, but the rules of durability are implemented only once.
//!
//! While a sync is in progress, later changes wait in a backlog. Programs can read these changes, but the
//! sync does not make them durable.

mod appearances;
mod assertions;
mod crash_points;
mod files;
mod outside;

pub use appearances::{Sighting, Stamp, nanoseconds};
pub use crash_points::{CrashPoints, matches_pattern};
pub use files::Files;
pub use outside::{OutsideFiles, Writer};

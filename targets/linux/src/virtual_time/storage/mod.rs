//! What outlasts the programs that change files: disks that can lose data, the virtual times of files, and
//! crash points.

mod appearances;
mod assertions;
mod crash_points;
mod files;
mod outside;

pub use appearances::{Sighting, Stamp, nanoseconds};
pub use crash_points::{CrashPoints, matches_pattern};
pub use files::Files;
pub use outside::{OutsideFiles, Writer};

//! What the machines of a world see of this one. Their own paths are the same in every run, because programs depend on them.

use std::ffi::OsString;
use std::path::PathBuf;

/// The path of the run directory, which all machines share.
pub const RUN: &str = "/tmp/tribunal/run";
/// The path of the program `tribunal`.
pub const PROGRAM: &str = "/tmp/tribunal/tribunal";
/// The path of the directory of the user's project. The directories above it have links to what is above the real one.
pub const PROJECT: &str = "/tmp/tribunal/up/up/up/project";

/// What all machines of a world have in common. Apart from `/tmp`, they see the files of this machine.
#[derive(Debug, Clone, Default)]
pub struct Layout {
    /// The directory that appears as [`RUN`].
    pub run: PathBuf,
    /// The file that appears as [`PROGRAM`].
    pub program: PathBuf,
    /// The directory that appears as [`PROJECT`].
    pub project: Option<PathBuf>,
    /// The directory in which programs begin, as they see it; `None` for [`RUN`].
    pub directory: Option<PathBuf>,
    /// What keeps its path although it is in `/tmp`.
    pub visible: Vec<PathBuf>,
    /// The environment of the controller.
    pub controller_environment: Vec<(OsString, OsString)>,
    /// That of the other machines.
    pub environment: Vec<(OsString, OsString)>,
    /// The time of day at the beginning, in nanoseconds since 1970.
    pub epoch: u64,
    /// The port of nodes at which the controller reaches them despite all faults of links.
    pub control_port: u16,
}

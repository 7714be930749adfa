//! The files and the environment that the machines of a world (one simulated cluster) see of the host.
//!
//! Tribunal's directories appear at the same paths in every run, because the behaviour of programs depends on
//! paths, and a seed must repeat its run.

use super::containers::Containers;
use super::place_data::Watch;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// The revision of worlds, which runs record. It must grow when a seed gives another history than before.
pub const REVISION: u32 = 6;

/// The path of the run directory, which all machines share.
pub const RUN: &str = "/tmp/tribunal/run";
/// The directory with the hooks for interpreters, relative to the run directory.
pub const HOOKS: &str = ".hooks";
/// The home directory. Each machine has its own, which begins empty and outlasts power cuts.
pub const HOME: &str = "/tmp/tribunal/home";
/// The path of the program `tribunal`.
pub const PROGRAM: &str = "/tmp/tribunal/tribunal";
/// The path of the directory of the user's project. The directories above it have links to what is above the
/// real one.
pub const PROJECT: &str = "/tmp/tribunal/up/up/up/project";

/// What all machines of a world have in common. Apart from `/tmp`, they see the files of this machine. The
/// changes of a node stay in a layer of its own, except in its directory, in `project` and in `shared`.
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
    /// Further directories that nodes change for all to see. Their paths have no links.
    pub shared: Vec<PathBuf>,
    /// The paths that programs probably use. Each stays visible even in `/tmp` or `/run`, and nodes can
    /// create files below it.
    pub visible: Vec<PathBuf>,
    /// The environment of the controller.
    pub controller_environment: Vec<(OsString, OsString)>,
    /// The environment of the other machines.
    pub environment: Vec<(OsString, OsString)>,
    /// The time of day at the beginning, in nanoseconds since 1970.
    pub epoch: u64,
    /// The port of nodes at which the controller reaches them despite all faults of links.
    pub control_port: u16,
    /// How many processors a node sees; 0 counts as 1.
    pub processors: u32,
    /// Whether no fault will need disks that can lose data. Requests to mount them then do nothing, which
    /// saves time.
    pub has_plain_disks: bool,
    /// The file, empty at first, in which several worlds keep setups and patches of code for each other.
    pub setups: Option<PathBuf>,
    /// The places to watch; `None` if no fault will wait for one.
    pub watch: Option<Watch>,
    /// The requests that fail in the first list of them; `None` if no fault will concern requests.
    pub requests: Option<requests::Failures>,
    /// The machines that run images.
    pub containers: Containers,
}

impl Layout {
    /// Returns whether nodes can share a directory. They cannot if each node needs a private version of it,
    /// or of something below it.
    pub fn can_share(directory: &Path) -> bool {
        !["/", "/run", "/tmp"].map(Path::new).contains(&directory)
            && !["/dev", "/proc", "/sys", "/tmp/tribunal"].iter().any(|own| directory.starts_with(own))
    }
}

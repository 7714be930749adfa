//! Describes the simulated machines that run a container image.
//!
//! The world (the simulated cluster) makes the unpacked image and the user's files visible to such a machine.
//! The machine's first process reads its [`Container`] from an environment variable, and enters that file
//! system.

use super::requests::Host;
use crate::sys::checked;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// The variable from which the first process of such a machine reads its [`Container`], as JSON.
pub const VARIABLE: &str = "TRIBUNAL_CONTAINER";
/// The directory in which that process finds [`Container::sources`] by their numbers, for reading only.
pub const SOURCES: &str = "/tmp/tribunal/sources";
/// Where a container has the tests that were written for Antithesis.
pub const TEST_TEMPLATES: &str = "/opt/antithesis/test/v1";
/// The path of a mount with what the volumes of a container begin with, by the names of their directories.
pub const FIRST_VOLUMES: &str = "/.tribunal/volumes";

/// The source name of a container's overlayfs mounts.
pub const LAYER: &str = "tribunal-layer";
/// The file in a container's directory that exists once the restart policy has started the container again.
pub const RESTARTED: &str = "container.restarted";

/// The file in a container's directory that exists if the container is a job.
pub const JOB: &str = "container.job";
/// The file that exists once a node has turned out to be a job.
pub const COMPLETED: &str = "container.completed";
/// The suffix of the lines of `/etc/hosts` whose order changes with each lookup.
pub const REPLICA: &str = " # replica";

/// What a machine runs, with all that its image and its service say.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Container {
    /// The unpacked image, and then the files and directories of the user. The machine must not learn where
    /// they are.
    #[serde(skip)]
    pub sources: Vec<PathBuf>,
    /// Whether the container is a bystander and not a node: the world itself starts it, and no fault targets
    /// it.
    pub is_bystander: bool,
    /// Whether the container is a bystander whose requests are subject to the faults of clients.
    pub is_client: bool,
    /// Whether the container is a job, which the test waits for.
    pub is_job: bool,
    /// Whether the test suite runs in the container.
    pub runs_suite: bool,
    /// Whether nothing but the test suite runs in the container.
    pub is_idle: bool,
    /// The static IP addresses that the service declares.
    pub addresses: Vec<std::net::Ipv4Addr>,
    /// How many words of its command are the entry point.
    pub entry_point: usize,
    /// Whether the input of its entry point stays open.
    pub has_open_input: bool,
    /// What runs in it after its first start.
    pub hooks: Vec<Execution>,
    /// Its machine.
    pub host: Host,
    /// The name of its service.
    pub name: String,
    /// Its directory, relative to that of the run.
    pub directory: PathBuf,
    /// Its host name, unless that is the name of the machine.
    pub host_name: Option<String>,
    /// The text of its `/etc/hosts`.
    pub hosts: String,
    /// The entry point with its arguments; empty if it runs the processes of a definition.
    pub command: Vec<String>,
    /// Its variables.
    pub environment: BTreeMap<String, String>,
    /// `USER` or `USER:GROUP`, by names or numbers; empty for root.
    pub user: String,
    /// Its working directory.
    pub working_directory: PathBuf,
    /// What appears at each path, and whether that is read-only.
    pub mounts: BTreeMap<PathBuf, (Mount, bool)>,
    /// Whether its other files are read-only.
    pub is_read_only: bool,
    /// The ports of which one must be open before it is ready.
    pub ports: Vec<u16>,
    /// The ports that its image declares, which it may never open.
    pub ports_of_image: Vec<u16>,
    /// The command that must also succeed before the container is ready, with its time limit.
    pub health_check: Option<(Vec<String>, Duration)>,
    /// What its first start waits for: the name and the directory of each other container, its state, and
    /// whether that is required.
    pub dependencies: Vec<(String, PathBuf, Condition, bool)>,
    /// After which exits it starts again.
    pub restart: Restart,
    /// The signal that stops it, and the time after which it is killed.
    pub stop: (i32, Duration),
}

/// A further command in a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Execution {
    /// The program and its arguments.
    pub words: Vec<String>,
    /// Whether these follow the entry point, in place of its usual arguments.
    pub uses_entry_point: bool,
    /// The variables that differ from those of the entry point.
    pub environment: Vec<(String, String)>,
    /// The working directory, if it is not that of the entry point.
    pub directory: Option<PathBuf>,
    /// The user, if it is not that of the entry point.
    pub user: Option<String>,
}

impl Container {
    /// Returns whether its image or its mounts have something at or below a path.
    pub fn has(&self, path: &str) -> bool {
        let path = std::path::Path::new(path);
        if self.mounts.keys().any(|mount_point| mount_point.starts_with(path)) {
            return true;
        }
        for (mount_point, (mount, _)) in &self.mounts {
            if let Mount::Bind(source) = mount
                && let Ok(below) = path.strip_prefix(mount_point)
                && self.source_has(*source, below)
            {
                return true;
            }
        }
        // The first source is the image.
        path.strip_prefix("/").is_ok_and(|below| self.source_has(0, below))
    }

    fn source_has(&self, source: usize, path: &std::path::Path) -> bool {
        self.sources[source].join(path).symlink_metadata().is_ok()
    }
}

/// The containers of a world.
#[derive(Debug, Clone, Default)]
pub struct Containers {
    /// The container of each machine.
    pub machines: BTreeMap<Host, Container>,
    /// The machine and the port to which a TCP port of the controller's loopback address leads.
    pub published: BTreeMap<u16, (Host, u16)>,
}

/// Something that appears among the files of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mount {
    /// A directory of the run, and whether it begins with what the image has there.
    Volume(PathBuf, bool),
    /// One of the sources, by its number. Changes stay in the container.
    Bind(usize),
    /// A file with this text and this mode.
    Text(String, u32),
    /// A directory that is empty at each start of the container, with the options of its tmpfs.
    Memory(String),
}

/// A state of a container for which others can wait.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Condition {
    /// Its entry point has begun.
    Started,
    /// It is ready.
    Healthy,
    /// It has exited with 0.
    Completed,
}

/// A restart policy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restart {
    /// An exit is final.
    #[default]
    Never,
    /// An exit with 0 is final.
    OnFailure,
    /// No exit is final.
    Always,
}

/// Takes the right to mount from the programs that this thread starts, so that what is read-only stays so.
///
/// # Errors
/// If the thread is not root in its user namespace.
#[expect(unsafe_code, reason = "prctl(2)")]
pub fn forbid_mounts() -> io::Result<()> {
    const CAP_SYS_ADMIN: libc::c_ulong = 21;
    // SAFETY: no memory is involved.
    checked(unsafe { libc::prctl(libc::PR_CAPBSET_DROP, CAP_SYS_ADMIN) })
}

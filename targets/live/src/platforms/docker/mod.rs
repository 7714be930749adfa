//! Nodes in containers: those that a run creates (`platform.rs`), those of a Compose file (`compose/`), and
//! existing ones (`external.rs`).
//!
//! The engine creates and removes containers. Faults are injected from the host, through a container's
//! processes and its network namespace. For a Compose file, a helper container (`helper_container.rs`) can do
//! that in place of this process.

mod access;
mod compose;
mod container;
mod container_info;
mod engine;
mod engine_location;
mod external;
mod helper_container;
mod image;
mod leftovers;
mod platform;
mod published_ports;
mod resources;
mod selinux;
mod undo_log;
mod unpacked;

use super::containers::network::{Attachment, ContainerNetwork};
use super::containers::process::ContainerProcess;
use super::containers::tcp_sockets::{connections, listening, reaches};

pub use compose::file::{ComposeFile, ComposeService};
pub use compose::platform::ComposePlatform;
pub use compose::project::{FILE_FOR_SUITES, ServiceNode};
pub use compose::purposes::Purpose;
pub use compose::running::containers as compose_containers;
pub use compose::simulated::{SUITE_DIRECTORY, SimulatedProject};
pub use compose::sources::split as compose_files;
pub use container::{AttachedCommand, Container};
pub use container_info::ContainerInfo;
pub use engine::Engine;
pub use helper_container::{COMMAND as HELPER_COMMAND, serve as serve_as_helper};
pub use image::{program, pull_if_missing, unpack};
pub use leftovers::remove;
pub use platform::{ContainerizedSystem, DockerOptions, DockerPlatform};
pub use resources::DockerResources;
pub use selinux::selinux_args;
pub use undo_log::{ContainerChanges, UndoLog, revert_for};
pub use unpacked::cache::{cached_files, clean as clean_images};
pub use unpacked::unpack_any;

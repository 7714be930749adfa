//! Docker Compose: the running containers of a file, and projects that a run creates from one.

pub(crate) mod file;
pub(crate) mod project;
pub(crate) mod running;

//! The other processes of this program that a run needs.

pub(crate) mod program;
pub(crate) mod warden;

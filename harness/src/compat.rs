//! The paths of earlier versions, for programs that use them. Nothing in this crate imports them.

pub mod analyze {
    pub use crate::check::analyze::*;
}

pub mod clocks {
    pub use crate::store::clocks::*;
}

mod fault_attempt;

pub mod fault_results {
    pub use crate::check::fault_results::*;
}

pub mod observations {
    pub use crate::store::observations::*;
}

pub mod operations {
    pub use crate::spec::operations::*;
}

pub mod tally {
    pub use crate::check::tally::*;
}

pub mod trial {
    pub use crate::run::trial::*;
}

#[cfg(feature = "cli")]
pub mod args;

#[cfg(feature = "cli")]
pub mod exit {
    pub use crate::cli::exit::*;
}

#[cfg(feature = "cli")]
pub mod target;

#[cfg(feature = "cli")]
mod with_targets;

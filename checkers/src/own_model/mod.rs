//! Checks a system against itself, for interfaces without a model.
//!
//! Each experiment runs in a new name space of the running system, a [`Space`]. The *subject* gets two
//! requests at once. Its *twins* get the same requests one after the other, and one of them must end with the
//! same reads ([`pairs`]). A space that gets no more writes must also keep its reads across faults, and on
//! other nodes ([`rest`]).
//!
//! The workload and the checker build the same [`Evidence`] from the history. A difference is only a
//! suspicion as long as its [`Assessment`] names further requests, which the workload then makes.

mod effects;
mod evidence;
mod explanation;
mod fields;
mod noise;
pub mod pairs;
mod record;
pub mod recovery;
mod report;
pub mod rest;
mod space;

pub use effects::compared_fields;
pub use evidence::Evidence;
pub use record::{Answer, Interruption, Outline, Request, Role, SPACE, Sent, Step, Wait, replace_symbols};
pub use report::{COMPARED_ACROSS, NAME, NOT_COMPARED, NOT_RECOVERED, OwnModel, RECOVERED, REMARKS};
pub use space::{Space, Write};

use history::NodeId;

/// What is known about one space.
pub enum Assessment {
    /// The reads of the space are explained.
    Agrees,
    /// A fault, a timeout or noise leaves the space without a result.
    Undecided,
    /// These requests are missing. If the space differs so far, the text is the name that its anomaly would
    /// have.
    Open(Vec<Need>, Option<String>),
    /// The difference is confirmed.
    Differs(crate::Anomaly),
}

/// Requests that an assessment needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Need {
    /// A new twin that makes the requests of the pair at these places, and is read.
    Twin(Vec<usize>),
    /// All reads of a space on a node.
    Look { space: String, node: NodeId, wait: Wait },
}

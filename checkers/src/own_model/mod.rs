//! Checks a system against itself, for interfaces without a model.
//!
//! Each experiment runs in a new name space of the running system, a [`Space`]. The *subject* gets two
//! requests at once. Its *twins* get the same requests one after the other, and one of them must end with the
//! same reads ([`pairs`]) and allow its answers (`answers`). A space that gets no more writes must also keep
//! its reads across faults, and on other nodes ([`rest`]). So must the spaces that get their writes right
//! before the last fault ([`last_writes`]).
//!
//! The workload and the checker build the same [`Evidence`] from the history. A difference is only a
//! suspicion as long as its [`Assessment`] names further requests, which the workload then makes.
//!
//! The files of this module use these terms:
//!
//! * A *trial* consists of a subject and its twins. Each of these spaces first gets the same *setup*
//!   requests, and then its *pair*: the requests under test. A *serial* space is any space that is not a
//!   subject.
//! * A *look* is one round of all reads of a space on one node. It is *settled* if it waited for the
//!   background work of the system (see [`Wait`]).
//! * The *epoch* is a counter that grows when a fault that can affect data begins or ends, and when a node
//!   exits. A look is *calm* if it is in the epoch in which its space began.
//! * A space is *at rest* if it gets no more writes, and is only read again.
//! * *Noise* is the set of fields that differ even between equal executions, such as generated ids. A *mask*
//!   hides the values of such a field in comparisons.

mod answers;
mod coverage;
mod effects;
mod evidence;
mod explanation;
mod fields;
pub mod last_writes;
mod noise;
pub mod pairs;
mod record;
pub mod recovery;
mod report;
pub mod rest;
mod script;
mod shared;
mod space;
pub mod values;

pub use effects::compared_fields;
pub use evidence::Evidence;
pub use record::{
    Answer, BLANK, BODY, Interruption, Outline, Progress, Request, Role, SPACE, Sent, Step, Wait,
    is_header_name, replace_symbols,
};
pub use report::{
    COMPARED_ACROSS, NAME, NOT_COMPARED, NOT_RECOVERED, OwnModel, RECOVERED, REMARKS, WRITTEN_BEFORE,
};
pub use space::{Space, Write};

use history::NodeId;

/// What is known about one space.
pub enum Assessment {
    /// The reads of the space match a twin or, at rest, the earlier reads of the same space.
    Agrees,
    /// A fault, a timeout or noise leaves the space without a result.
    Undecided,
    /// The listed requests are needed for a result. If the space differs so far, the string is the name that
    /// its anomaly would have.
    Open(Vec<Need>, Option<String>),
    /// The difference is confirmed.
    Differs(crate::Anomaly),
}

/// Requests that an assessment needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Need {
    /// A new twin that sends the requests with these indexes in the subject's pair, in this order, and is
    /// then read.
    Twin(Vec<usize>),
    /// One round of all reads of a space on a node, after the given wait.
    Look {
        /// The name of the space.
        space: String,
        /// The node that gets the reads.
        node: NodeId,
        /// How long to wait before them.
        wait: Wait,
    },
}

//! The types with which Tribunal's crates describe faults and operations to each other. They may change in
//! any version.

mod call_name;
mod end;
mod place;
mod traffic;
mod trigger;

pub use super::evidence::{FIRST_START_LOSSES, Fact};
pub use super::outcome::PROGRAM_IS_STARTING;
pub use call_name::CallName;
pub use end::End;
pub use place::{ANY_PLACE, PLACES_IN_CODE, PLACES_OF_ROLES, PlaceTrigger, SYNC_BEGINS};
pub use traffic::ServiceTraffic;
pub use trigger::{Access, CallTrigger, CrashPoint, LogTrigger, Trigger};

/// What precedes the last line of its log in the account of the exit of a node.
pub const LAST_LOG_LINE: &str = "last log line: ";

//! Aliases for names of version 0.1 that were changed since.

#![allow(missing_docs)]

#[deprecated(note = "renamed to Rng")]
pub type Chance = crate::Rng;
#[deprecated(note = "renamed to TimedEvent")]
pub type Entry = crate::TimedEvent;
#[deprecated(note = "renamed to CallId")]
pub type Ticket = crate::CallId;
#[deprecated(note = "renamed to LinkFault")]
pub type Trouble = crate::LinkFault;
#[deprecated(note = "renamed to InvariantViolation")]
pub type Violation = crate::InvariantViolation;

// Enums are exported again instead of being aliased, so that `use Refusal::NotLeader` works.
pub use crate::{
    AwaitedEvent as Moment, DiskFault as Illness, FailReason as Refusal, FileCorruption as Damage,
    MembershipChange as Change, MopResult as Got, UnknownReason as Doubt,
};

impl crate::Call {
    #[deprecated(note = "renamed to Call::reads_node_state")]
    pub fn is_about_the_node(&self) -> bool {
        self.reads_node_state()
    }
}

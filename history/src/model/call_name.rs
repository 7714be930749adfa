//! The names by which operations are counted and reported.

use crate::{Call, CallKind};
use std::fmt;

/// What an operation is called, without its arguments.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallName {
    /// An operation of Tribunal's workloads.
    Basic(CallKind),
    /// An operation that the user has defined.
    Own(String),
}

impl CallName {
    /// Returns the name of a call.
    pub fn of(call: &Call) -> CallName {
        match call {
            Call::Custom(custom) => CallName::Own(custom.name.clone()),
            _ => CallName::Basic(call.kind()),
        }
    }
}

impl fmt::Display for CallName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallName::Basic(kind) => kind.fmt(f),
            CallName::Own(name) => f.write_str(name),
        }
    }
}

//! Faults of the resolution of names.

mod dns;
mod tap;

pub use dns::Query;
pub use tap::NameTap;

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// What happens to the lookup of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NameFault {
    /// The name server reports that it has failed (SERVFAIL).
    Fail,
    /// It reports that the name does not exist (NXDOMAIN).
    Unknown,
    /// It answers so much later.
    Delay(Duration),
}

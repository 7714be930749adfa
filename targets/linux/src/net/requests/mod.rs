//! Faults of single requests and connections.
//!
//! No proxy stands between the programs. While a fault lasts, a [`Tamperer`] sees each TCP segment of the servers, and decides what
//! becomes of it. So it also reaches connections that were opened before, and costs nothing at other times. A [`RequestTap`] feeds
//! it from the kernel, and the simulator from its own network.

mod protocols;
mod rule;
mod tamperer;
mod tap;
pub(super) mod tcp_packet;

pub use protocols::{Protocol, Request, recognise};
pub use rule::{Filter, Rule, Tampering};
pub use tamperer::{Hit, Tamperer};
#[cfg(target_arch = "x86_64")]
pub(crate) use tamperer::{Segment, SegmentKind, Verdict};
pub use tap::RequestTap;

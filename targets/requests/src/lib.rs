//! Faults of single requests and connections.
//!
//! No proxy stands between the programs. While a fault lasts, a [`Tamperer`] sees each TCP segment of the
//! servers, and decides what becomes of it. So it also reaches connections that were opened before, and costs
//! nothing at other times. The crate `linux` feeds it from the kernel, or from the network of the simulator.
//!
//! For each connection, `stream.rs` puts the bytes in order, and `conversation.rs` passes them to the module
//! in `protocols/` that understands them. That module reports where requests are, and which data shows that
//! one was executed.
//!
//! Request faults act on TCP segments, not in a proxy. A proxy would have to carry every connection from the
//! start of a run, cost time without any fault, and accept connections that the server refuses. One
//! `Tamperer` without I/O decides what happens to each segment, on real and on simulated networks. Only the
//! simulator has a `Witness`, which follows connections before a fault: in the kernel, that would slow down
//! every request.
//!
//! An [`Observer`] reads connections in the same way at the other end, to record what a test suite has got.

mod conversation;
mod observer;
mod protocols;
mod request;
mod rule;
mod selection;
mod status;
mod stream;
mod tamperer;
#[cfg(test)]
mod tests;
mod transcript;
mod witness;

pub use conversation::recognise;
pub use observer::{Exchange, Observer, Reception};
pub use request::{Doubt, Outcome, Protocol, Request};
pub use rule::{Failures, Filter, Rule, Tampering};
pub use status::Status;
pub use tamperer::{Hit, Segment, SegmentKind, Tamperer, Verdict};
pub use transcript::Transcript;
pub use witness::Witness;

//! A type-erased protocol. Sockets, tasks and the main loop use only this interface, so they are compiled
//! once and not once for each protocol.

use crate::driver::Driver;
use crate::log_writer::LogWriter;
use crate::outbox::{Outbox, ReplyTo};
use history::{Call, CallId, Membership, MembershipChange, NodeId, Rng, Time};
use protocols::rpc::Envelope;
use protocols::{Options, Protocol, Status, wire};
use std::any::Any;

/// A decoded message of the node's protocol.
pub type AnyMessage = Box<dyn Any + Send>;

/// Decodes the payload of a frame from a peer.
pub type Decoder = fn(&[u8]) -> Result<Envelope<AnyMessage>, String>;

/// The position of a record that the protocol cannot decode, and the reason.
pub type BadRecord = (usize, String);

/// The functions of a protocol that a node needs before it has a driver.
#[derive(Clone, Copy)]
pub struct AnyProtocol {
    /// Starts the protocol core from the records of its log, and returns its driver.
    pub boot: fn(Boot) -> Result<Box<dyn AnyDriver>, BadRecord>,
    /// Decodes the messages of peers.
    pub decode: Decoder,
}

/// The arguments of [`Protocol::boot`] and [`Driver::new`], with the records as they are in the log.
pub struct Boot {
    pub me: NodeId,
    pub founders: Vec<NodeId>,
    pub records: Vec<Vec<u8>>,
    pub options: Options,
    pub rng: Rng,
    pub outbox: Outbox,
    pub log_writer: LogWriter,
}

impl AnyProtocol {
    /// Returns the functions of the protocol `P`.
    pub fn of<P: Protocol>() -> AnyProtocol {
        AnyProtocol { boot: boot::<P>, decode: decode::<P> }
    }
}

fn boot<P: Protocol>(boot: Boot) -> Result<Box<dyn AnyDriver>, BadRecord> {
    let mut records = Vec::with_capacity(boot.records.len());
    for bytes in &boot.records {
        match wire::decode(bytes) {
            Ok(record) => records.push(record),
            Err(why) => return Err((records.len(), why)),
        }
    }
    let core = P::boot(boot.me, &boot.founders, records, boot.options, Time::ZERO, boot.rng);
    Ok(Box::new(Driver::new(core, boot.me, boot.outbox, boot.log_writer)))
}

fn decode<P: Protocol>(payload: &[u8]) -> Result<Envelope<AnyMessage>, String> {
    let Envelope::<P::Message> { from, sent, message } = wire::decode(payload)?;
    Ok(Envelope { from, sent, message: Box::new(message) })
}

/// A step of a [`Driver`].
pub enum Step {
    /// A message of a peer has arrived.
    Receive(Envelope<AnyMessage>),
    /// A client's request has arrived. Its id stays the same if the client sends it again.
    Request(ReplyTo, CallId, Call),
    /// The harness requests a membership change.
    Change(MembershipChange),
    /// The alarm of the core is due.
    Wake,
    /// The node is to shut down.
    Stop,
    /// The last write to the disk is complete, so the effects that waited for it are performed.
    CompleteWrite,
    /// The queued effects are performed in order, up to the first that must wait for a write to the disk.
    Perform,
}

/// The [`Driver`] of any protocol.
pub trait AnyDriver {
    /// Takes a step at the time `now` of the node's own clock.
    fn step(&mut self, now: Time, step: Step);
    /// Returns whether all effects that the core has requested are performed, and all its records are
    /// durable.
    fn is_idle(&self) -> bool;
    /// See [`Protocol::alarm`].
    fn alarm(&self) -> Option<Time>;
    /// See [`Protocol::status`].
    fn status(&self) -> Status;
    /// See [`Protocol::members`].
    fn members(&self) -> Option<Membership>;
}

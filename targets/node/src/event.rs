//! The events to which a node reacts: messages and requests from other processes.

use crate::any_protocol::Step;
use protocols::rpc::StatusReport;
use tokio::sync::{mpsc, oneshot};

/// An event to which the node reacts: a message or a request from another process.
pub enum Event {
    /// A message of a peer, a request of a client or a membership change, which the protocol core handles.
    Step(Step),
    /// A request for a status report, which is sent back through this channel.
    ReportStatus(oneshot::Sender<StatusReport>),
}

/// The sending end of a node's event queue, into which the tasks of all connections put what they receive.
/// Its length is limited, so that they wait while the protocol core is busy.
pub type EventSender = mpsc::Sender<Event>;

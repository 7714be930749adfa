//! Sends a core's messages to peers and its responses to clients.

use crate::message_log::MessageLog;
use history::{NodeId, Outcome};
use protocols::RequestId;
use protocols::rpc::{self, Envelope, Response};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Debug;
use tokio::sync::mpsc;

/// Where the response to a client's request is sent.
#[derive(Debug)]
pub struct ReplyTo {
    /// The queue of frames (encoded responses) that are written to the client's connection.
    pub connection: mpsc::UnboundedSender<Vec<u8>>,
    /// The number that the client gave to the request. The response repeats it.
    pub id: u64,
}

/// Sends the messages and responses of a node through queues, one for each peer and client. Sending never
/// blocks: a message that cannot be queued is lost, which protocols tolerate.
#[derive(Debug)]
pub struct Outbox {
    me: NodeId,
    peers: BTreeMap<NodeId, mpsc::Sender<Vec<u8>>>,
    reply_addresses: BTreeMap<RequestId, ReplyTo>,
    requests: u64,
    /// The log of messages to and from peers; `None` if the node keeps none.
    pub log: Option<MessageLog>,
}

impl Outbox {
    /// Creates the outbox of the node `me`. `peers` has a queue of frames (encoded messages) for each peer.
    pub fn new(me: NodeId, peers: BTreeMap<NodeId, mpsc::Sender<Vec<u8>>>) -> Outbox {
        Outbox { me, peers, reply_addresses: BTreeMap::new(), requests: 0, log: None }
    }

    /// Stores where the response to a request is to be sent. Returns the id by which the protocol core refers
    /// to the request.
    pub fn register(&mut self, reply_to: ReplyTo) -> RequestId {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.reply_addresses.insert(id, reply_to);
        id
    }

    /// Sends a message to the peer `to`. If the queue for this peer is full, the message is lost.
    pub fn send<M: Serialize + Debug + 'static>(&mut self, to: NodeId, message: M) {
        let Some(queue) = self.peers.get(&to) else {
            tracing::error!("the protocol sent a message to {to}, which is not a peer of this node");
            return;
        };
        let sent = self.log.as_mut().map_or(0, |log| log.sent(to, &message));
        match rpc::frame(&Envelope { from: self.me, sent, message }) {
            Ok(frame) => {
                let _lost_if_full = queue.try_send(frame);
            }
            Err(length) => {
                tracing::error!("a message of {length} bytes to {to} is too long and was not sent")
            }
        }
    }

    /// Sends the response to a request: the outcome of the client's call. Does nothing if the client has
    /// disconnected.
    pub fn reply(&mut self, id: RequestId, outcome: Outcome) {
        let Some(reply_to) = self.reply_addresses.remove(&id) else {
            tracing::error!("the protocol responded to request {}, which waits for no response", id.0);
            return;
        };
        if let Ok(frame) = rpc::frame(&Response { id: reply_to.id, outcome }) {
            let _hung_up = reply_to.connection.send(frame);
        }
    }
}

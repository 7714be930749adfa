//! The whole protocol between the controller and an agent. It may change in any release.
//!
//! The enums of [`crate::protocol`] are *released*: they are public API, and cannot get new variants. The
//! `Any…` enums here add the newer requests and answers. They wrap the released ones without a tag, so that
//! the JSON of those does not change.

pub use crate::ports::closed_ports;
use crate::protocol::{AgentMessage, Answer, Request};
use linux::disk::internal::{DiskModel, PowerCut};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// How long an agent that is removing the faults of a killed run may still hold its lock.
pub const LOCK_TIMEOUT: Duration = Duration::from_secs(3);

/// Any request of the controller.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AnyRequest {
    /// Make the node as silent as a machine without power, also after it is killed.
    Silence {
        /// The addresses of the other nodes.
        peers: Vec<IpAddr>,
    },
    /// Forget the connections of the silenced node, and end its silence.
    EndSilence,
    /// Change or inspect the lossy disk.
    LossyDisk(DiskRequest),
    /// Listen on these ports, until [`AnyRequest::StopListening`].
    Listen {
        /// The address of the node.
        address: IpAddr,
        /// The ports that the node will use.
        ports: Vec<u16>,
    },
    /// Close the ports of [`AnyRequest::Listen`].
    StopListening,
    /// Try a connection to each of these addresses.
    Connect {
        /// The address of the node, from which the connections leave.
        from: IpAddr,
        /// The addresses on which other agents listen.
        to: Vec<SocketAddr>,
    },
    /// A request of the released protocol.
    #[serde(untagged)]
    Released(Request),
}

/// Any result of a request.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AnyAnswer {
    /// The answer of the lossy disk.
    LossyDisk(DiskAnswer),
    /// The addresses on which the agent listens now.
    Listening(Vec<SocketAddr>),
    /// The agent's machine does not have the requested address, but these.
    OtherAddresses(Vec<IpAddr>),
    /// The connections that have failed.
    ClosedPorts(Vec<ClosedPort>),
    /// An answer of the released protocol.
    #[serde(untagged)]
    Released(Answer),
}

/// An address to which no connection could be made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedPort {
    /// The address with its port.
    pub address: SocketAddr,
    /// How the connection has failed.
    pub why: String,
}

/// A request to the lossy disk of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskRequest {
    /// Follow this model from now on.
    SetModel(DiskModel),
    /// Begin a power cut, before the node is killed, or call it off.
    SetOff(bool),
    /// Lose all unsynced data or, with a random seed, a random part of it.
    CutPower(Option<u64>),
    /// Return whether the disk itself has failed.
    Check,
    /// Return whether the disk has a regular file.
    HoldsFiles,
}

/// The result of a [`DiskRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskAnswer {
    /// The request was executed, or the disk works.
    Done,
    /// What the power cut has destroyed.
    Cut(PowerCut),
    /// Why the disk itself has failed.
    Failed(String),
    /// Whether the disk has a regular file.
    HoldsFiles(bool),
}

/// A request with the id that its answer repeats.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AnyNumberedRequest {
    /// The id of the request.
    pub id: u64,
    /// What the agent is to do.
    pub request: AnyRequest,
}

/// Any message from an agent to the controller.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AnyMessage {
    /// The result of a request.
    Answer {
        /// The id of the request.
        id: u64,
        /// Its result, or why it failed.
        answer: Result<AnyAnswer, String>,
    },
    /// A message that is no answer.
    #[serde(untagged)]
    Released(AgentMessage),
}

impl From<Request> for AnyRequest {
    fn from(request: Request) -> AnyRequest {
        AnyRequest::Released(request)
    }
}

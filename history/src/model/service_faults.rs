//! The details of the faults that act on parts of a service: its connections, requests, lookups, threads and
//! pods.
//!
//! Serde gives each variant and each field the name that it has in `--nemesis`. A field that is `None` was
//! not set, and the target uses its default.

use crate::{Fault, Link};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};
use std::fmt;

/// The connections of a server to which a fault applies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connections {
    /// The links from the callers to the servers; by default all.
    pub links: Option<Vec<Link>>,
    /// The port of the servers; by default all at which they listen.
    pub port: Option<u16>,
}

/// What a fault does to TCP connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "variant", rename_all = "kebab-case")]
pub enum ConnectionFault {
    /// Connections with other nodes are reset.
    Reset,
    /// Connections with clients are reset.
    ResetClients,
    /// New connections are refused, while open ones go on.
    Refuse,
    /// Connections are opened, but carry no data.
    Stall,
    /// The server forgets its connections, and its callers get no reset.
    HalfOpen,
}

/// The requests to which a fault applies, and which of them it hits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requests {
    /// The method of HTTP.
    pub method: Option<String>,
    /// The path of HTTP, in which `*` is any text.
    pub path: Option<String>,
    /// The command of SQL or Redis.
    pub command: Option<String>,
    /// Whether only requests that may change something count.
    pub writes: Option<bool>,
    /// How many bytes the caller must have sent on the connection before.
    pub bytes: Option<u64>,
    /// The first such request that is hit, from 1.
    pub nth: Option<u32>,
    /// How many are hit; by default one, unless there is a share.
    pub times: Option<u32>,
    /// The share of them that are hit, in thousandths.
    pub share: Option<u16>,
    /// What chooses the requests of a share, and their delays.
    pub seed: Option<u64>,
}

/// What a fault does to a request that it hits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "variant", rename_all = "kebab-case")]
pub enum RequestFault {
    /// The request arrives, and the connection is reset instead of the reply.
    LoseReply,
    /// The request arrives, and the reply is late.
    DelayReply {
        /// How late it is, in milliseconds; by default a random time.
        #[serde(rename = "delay")]
        delay_ms: Option<u32>,
    },
    /// The request arrives, and the connection ends within the reply.
    CutReply,
    /// The connection is reset before the request arrives.
    Lose,
    /// A request of HTTP or gRPC is answered with a status.
    Status(Box<StatusReply>),
    /// An HTTP request arrives twice.
    Twice,
    /// Nothing happens, and the evidence lists the request.
    List,
}

/// The reply with which a fault answers a request of HTTP or gRPC.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReply {
    /// The status of HTTP.
    pub code: Option<u16>,
    /// The name of the status of gRPC; by default that for the code.
    pub grpc: Option<String>,
    /// The headers, as in `Retry-After=2&Server=gateway`.
    pub headers: Option<String>,
    /// The body, or the message of gRPC.
    pub body: Option<String>,
    /// Whether the request arrives, so that this reply replaces that of the server.
    pub executed: Option<bool>,
}

/// What a fault does to the lookups of names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "variant", rename_all = "kebab-case")]
pub enum DnsFault {
    /// The name server reports a failure (SERVFAIL).
    Fail,
    /// The name server reports that the name does not exist (NXDOMAIN).
    Unknown,
    /// The name server answers late.
    Late {
        /// How late, in milliseconds.
        #[serde(rename = "delay")]
        delay_ms: Option<u32>,
    },
}

/// How Kubernetes ends a pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "variant", rename_all = "kebab-case")]
pub enum PodFault {
    /// The pod is deleted, and has its grace period to exit.
    Delete,
    /// The pod is deleted without waiting for its process.
    Force,
    /// The pod is evicted, unless a disruption budget forbids that.
    Evict,
    /// All pods of its StatefulSet or Deployment are replaced.
    Rollout,
    /// Its StatefulSet or Deployment has one replica less.
    Scale,
}

/// A strike that has hit. A strike is a fault that waits until a thread reaches a place in its program, such
/// as a function.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrikeHit {
    /// The exact place.
    #[serde(rename = "at")]
    pub place: String,
    /// The strike, as `--strike` has it.
    pub strike: String,
}

impl Fault {
    /// Returns the variant of a fault of a service, such as `lose-reply`; `None` for other faults.
    pub fn variant(&self) -> Option<String> {
        self.settings().0
    }

    /// Returns the variant of a fault of a service, and the parameters that are set, by name. Flags are 1 or
    /// 0. Other faults have neither.
    pub(crate) fn settings(&self) -> (Option<String>, Map<String, Json>) {
        let parts = match self {
            Fault::Connection { variant, connections, .. } => vec![json!(variant), json!(connections)],
            Fault::Request { variant, connections, requests, .. } => {
                vec![json!(variant), json!(connections), json!(requests)]
            }
            Fault::Dns { variant, .. } => vec![json!(variant)],
            Fault::Pod { variant, .. } => vec![json!(variant)],
            Fault::Hold { hit, .. } => vec![json!(hit)],
            _ => Vec::new(),
        };

        let mut variant = None;
        let mut parameters = Map::new();
        for (name, value) in parts.iter().filter_map(Json::as_object).flatten() {
            match value {
                Json::Null => {}
                Json::String(word) if name == "variant" => variant = Some(word.clone()),
                Json::Bool(flag) => drop(parameters.insert(name.clone(), u8::from(*flag).into())),
                value => drop(parameters.insert(name.clone(), value.clone())),
            }
        }
        (variant, parameters)
    }

    /// Writes the kind, the nodes and the settings, as in `request:lose n1 n2: nth 3, port 80`.
    pub(super) fn write_settings(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (variant, mut parameters) = self.settings();
        write!(f, "{}", self.kind())?;
        if let Some(variant) = variant {
            write!(f, ":{variant}")?;
        }
        write!(f, " {}", super::fault::names(self.nodes()))?;

        // The text of a strike is long, and repeats its place.
        parameters.remove("strike");
        for (index, (name, value)) in parameters.iter().enumerate() {
            let separator = if index == 0 { ":" } else { "," };
            write!(f, "{separator} {name} {}", show_parameter(name, value))?;
        }
        Ok(())
    }
}

/// Returns the value of a parameter as people read it.
fn show_parameter(name: &str, value: &Json) -> String {
    if let Ok(links) = Vec::<Link>::deserialize(value) {
        return super::fault::names(&links);
    }
    if let Some(text) = value.as_str() {
        return text.to_owned();
    }
    match (name, value.as_u64()) {
        ("share", Some(permille)) => format!("{} %", permille as f64 / 10.0),
        ("delay", Some(milliseconds)) => format!("{milliseconds} ms"),
        _ => value.to_string(),
    }
}

//! How clients communicate with each kind of system. One file per protocol, with the options that a
//! definition may set in `[client]` and the rules by which an error proves that an operation had no effect.
//!
//! All follow one rule: only a response that says "done" is a success, only one that says "certainly not
//! done" is a failure, and any other leaves the outcome unknown and is quoted in its reason. A driver never
//! sends a request again that may have been executed: that would hide an unknown outcome.

mod budget;
pub(crate) mod etcd;
mod generated;
mod http;
pub(crate) mod http_connection;
mod http_content;
mod http_framing;
mod limited_stream;
#[cfg(test)]
mod mock_server;
mod mysql;
mod nats;
mod postgres;
mod program;
mod redis;
mod sql;
mod tls;
mod value_size;
pub(crate) mod verbatim;
mod zookeeper;

pub use crate::variables::RESERVED_IN_URLS;
pub use http::escaping::ENCODED_IN_URLS;

use crate::application::Application;
use crate::definition::Definition;
use crate::definition::sections::ClientDefinition;
use crate::variables::{NodeVariables, Variables};
use cluster::{BoxFuture, Connecting};
use history::wording::shortened;
use history::{CallKind, FailReason, NodeId, Outcome, ProcessId, UnknownReason};
use nix::libc::POLLRDHUP;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::future::ready;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::TcpStream;

/// How many characters of a response or an error message are quoted.
const MAX_EXCERPT: usize = 300;

/// Connects clients to one kind of system, and translates their operations into requests of its client
/// protocol.
pub trait Driver: Send + Sync {
    /// Returns the kinds of operations that the driver can translate into requests to the system.
    fn serves(&self) -> Vec<CallKind>;

    /// Opens a connection of one client to this node.
    fn connect(&self, node: ClientEndpoint) -> Connecting;

    /// Prepares the cluster, which consists of these nodes, before the first client connects, for example by
    /// creating tables.
    ///
    /// # Errors
    /// If the system refuses: why.
    fn prepare(&self, _nodes: Vec<ClientEndpoint>) -> BoxFuture<Result<(), String>> {
        Box::pin(ready(Ok(())))
    }

    /// Gets this many clients of each node ready, if that takes longer than opening a connection.
    fn start_clients(&self, _nodes: Vec<(ClientEndpoint, usize)>) -> BoxFuture<()> {
        Box::pin(ready(()))
    }
}

/// What a client needs to connect to a node, and to recognise the other nodes of the cluster.
#[derive(Debug, Clone)]
pub struct ClientEndpoint {
    /// The client that connects; `None` for the connections that prepare the cluster.
    pub process: Option<ProcessId>,
    /// The id of the node.
    pub node: NodeId,
    /// The address at which the node serves clients.
    pub address: SocketAddr,
    /// The values of the definition's variables for this node.
    pub variables: Arc<Variables>,
    /// All nodes that an answer may name. Unlike the members in `variables`, they include those that join
    /// after this node has started.
    pub all_nodes: Arc<[NodeVariables]>,
    /// The directory on this machine for files that belong to the node, such as the log of client programs.
    pub directory: PathBuf,
}

impl ClientEndpoint {
    /// Returns the node with this IP address; `None` if there is none. Some systems report the leader by its
    /// address.
    pub fn node_at(&self, ip: IpAddr) -> Option<NodeId> {
        self.all_nodes.iter().find(|node| node.ip == ip).map(|node| NodeId(node.id))
    }
}

/// The names of all drivers, as definitions set them in `[client] driver`.
pub const DRIVERS: &[&str] = &["etcd", "http", "mysql", "nats", "postgres", "redis", "zookeeper"];

/// What client programs learn about a run.
#[derive(Debug, Clone, Default)]
pub struct RunFacts {
    /// The name of the workload.
    pub workload: Option<String>,
    /// The seed.
    pub seed: Option<u64>,
}

impl Definition {
    /// Returns the driver of the clients, which also executes the operations of `[workloads]`.
    ///
    /// # Errors
    /// If there is no such driver, an option is invalid, or the driver cannot execute these operations.
    pub fn driver(&self, program: &Path, run: &RunFacts) -> Result<Arc<dyn Driver>, String> {
        let application = self.application();
        let client = &self.client;

        let takes_any_operation = client.command.is_some() || client.driver.as_deref() == Some("http");
        if !application.operations.is_empty() && !takes_any_operation {
            return Err(
                "the operations of [workloads] need a [client] with `command`, or with driver = \"http\""
                    .to_owned(),
            );
        }

        if !application.has_client
            && !application.has_api
            && client.driver.is_none()
            && client.command.is_none()
        {
            return Ok(Arc::new(NoClient));
        }
        if application.has_api && !matches!(client.driver.as_deref(), Some("http" | "redis")) {
            return Err(
                "a workload without `operations` needs a [client] with driver = \"http\" or \"redis\""
                    .to_owned(),
            );
        }
        create(client, program, application, run)
    }
}

/// The driver of a definition without `[client]`.
struct NoClient;

impl Driver for NoClient {
    fn serves(&self) -> Vec<CallKind> {
        Vec::new()
    }

    fn connect(&self, _: ClientEndpoint) -> Connecting {
        Box::pin(ready(Err(io::Error::other("the definition has no [client]"))))
    }
}

fn create(
    client: &ClientDefinition,
    program: &Path,
    application: &Application,
    run: &RunFacts,
) -> Result<Arc<dyn Driver>, String> {
    let has_tls = matches!(client.driver.as_deref(), Some("etcd" | "http"));
    let mut keys = client.options.keys();
    if let Some(key) = keys.find(|key| is_about_tls(key) && !(has_tls && *key == "tls")) {
        return Err(format!(
            "[client] {key}: only the drivers http and etcd support TLS, by the option `tls`; for others, let the nodes also serve \
             clients without it, or use a client program (docs/reference/clients.md)"
        ));
    }
    match (client.driver.as_deref(), &client.command) {
        (None, Some(command)) if command.is_empty() => {
            Err("[client] command = [] names no program".to_owned())
        }
        (None, Some(command)) => match client.options.keys().next() {
            Some(key) => Err(format!(
                "[client] has an unknown field {key:?}; known are driver, command, port, role and balance"
            )),
            None => {
                Ok(Arc::new(program::ClientProgram::new(command.clone(), program.to_owned(), run.clone())))
            }
        },
        (Some("etcd"), None) => Ok(Arc::new(options::<etcd::Etcd>(client)?)),
        (Some("http"), None) => Ok(Arc::new(http::Http::new(options(client)?, application)?)),
        (Some("mysql"), None) => Ok(Arc::new(options::<mysql::MySql>(client)?)),
        (Some("nats"), None) => Ok(Arc::new(options::<nats::Nats>(client)?)),
        (Some("postgres"), None) => Ok(Arc::new(options::<postgres::Postgres>(client)?.checked()?)),
        (Some("redis"), None) => Ok(Arc::new(options::<redis::Redis>(client)?)),
        (Some("zookeeper"), None) => Ok(Arc::new(options::<zookeeper::ZooKeeper>(client)?)),
        (Some(name), None) => Err(format!("[client] driver = {name:?}: use one of {}", DRIVERS.join(", "))),
        _ => Err("[client] needs either `driver` or `command`".to_owned()),
    }
}

fn is_about_tls(option: &str) -> bool {
    ["tls", "ssl", "https"].iter().any(|word| option.to_ascii_lowercase().starts_with(word))
}

/// Opens a connection that sends each request at once.
pub(crate) async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Returns the outcome of a call that certainly had no effect.
pub(crate) fn failed(why: impl Display) -> Outcome {
    Outcome::Fail(FailReason::Other(why.to_string()))
}

/// Returns the outcome of a call that may have taken effect.
pub(crate) fn unknown(why: impl Display) -> Outcome {
    Outcome::Unknown(UnknownReason::Other(why.to_string()))
}

/// Returns whether the server has kept the connection open. The outcome of an operation on a closed one would
/// be unknown, although the server never received it.
pub(crate) fn is_open(stream: &impl AsFd) -> bool {
    // `POLLRDHUP` is set once the server has shut down its side, so no ready descriptor means "open".
    let closing = PollFlags::from_bits_retain(POLLRDHUP);
    poll(&mut [PollFd::new(stream.as_fd(), closing)], PollTimeout::ZERO) == Ok(0)
}

/// Returns why a call without effects, such as a read, failed because of this error on its connection.
fn connection_failure(error: &io::Error) -> FailReason {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::Other => FailReason::Other(error.to_string()),
        _ => FailReason::Unreachable,
    }
}

/// Returns the beginning of a response, for an error message.
pub(crate) fn excerpt(response: &str) -> String {
    shortened(response.trim(), MAX_EXCERPT)
}

/// Returns the error for a response that breaks the protocol.
fn unexpected(response: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("unexpected response {:?}", excerpt(response)))
}

/// Returns the error of a connection on which the server has refused the login. The history quotes it.
fn refused_login(why: &str) -> io::Error {
    let why = format!("the login was refused: {}; check `user` and `password` of [client]", excerpt(why));
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

/// Connects to the first node, so that a refused login ends the run before the first operation.
fn try_login(driver: &dyn Driver, nodes: Vec<ClientEndpoint>) -> BoxFuture<Result<(), String>> {
    let first = nodes.into_iter().next().map(|node| (node.node, driver.connect(node)));
    Box::pin(async move {
        let Some((node, connecting)) = first else { return Ok(()) };
        match connecting.await {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(format!("{node}: {error}")),
            _ => Ok(()),
        }
    })
}

/// Reads the options of a driver.
fn options<T: DeserializeOwned>(client: &ClientDefinition) -> Result<T, String> {
    let options = client.options.clone().try_into();
    options.map_err(|error: toml::de::Error| format!("[client] {}", error.message()))
}

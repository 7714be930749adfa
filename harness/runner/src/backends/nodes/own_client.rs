//! Replaces the client of a system by a blocking client that the user has written in Rust.
//!
//! The harness calls clients asynchronously. So each connection gets a thread that runs the user's function,
//! and exchanges calls and outcomes with the harness over channels. Everything else is delegated to the
//! original system.

use cluster::{
    Addresses, BoxFuture, Client, Connecting, Framing, MembershipInterface, NodeCommand, NodeConfig,
    NodeStatus, System,
};
use history::{
    Call, CallId, CallKind, Membership, MembershipChange, NodeId, Outcome, ProcessId, UnknownReason,
};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{io, thread};
use tokio::sync::oneshot;

type Execute = Box<dyn FnMut(&Call) -> io::Result<Outcome>>;

/// Opens a connection to an address.
pub type Connect = Arc<dyn Fn(SocketAddr) -> io::Result<Execute> + Send + Sync>;

/// Hides the types of the user's functions.
pub fn boxed<C>(connect: impl Fn(SocketAddr) -> io::Result<C> + Send + Sync + 'static) -> Connect
where
    C: FnMut(&Call) -> io::Result<Outcome> + 'static,
{
    Arc::new(move |address| Ok(Box::new(connect(address)?) as Execute))
}

/// A system whose nodes are those of `inner`, and whose clients are the user's.
pub struct WithOwnClient {
    pub inner: Arc<dyn System>,
    pub connect: Connect,
    /// The calls of the workload, which the client is taken to support.
    pub calls: Vec<CallKind>,
}

/// The channel to the thread of a connection. The thread ends when this is dropped and its call has returned.
struct Connection {
    calls: mpsc::Sender<(Call, oneshot::Sender<io::Result<Outcome>>)>,
}

impl Client for Connection {
    fn call(&mut self, _: CallId, call: &Call) -> BoxFuture<Outcome> {
        let (reply, replied) = oneshot::channel();
        let _ended = self.calls.send((call.clone(), reply));
        Box::pin(async move {
            let outcome = replied.await.unwrap_or_else(|_| Err(panicked()));
            outcome.unwrap_or_else(|error| Outcome::Unknown(UnknownReason::Other(error.to_string())))
        })
    }
}

fn panicked() -> io::Error {
    io::Error::other("the client panicked")
}

impl System for WithOwnClient {
    fn connect(&self, _: ProcessId, _: NodeId, address: SocketAddr) -> Connecting {
        let connect = Arc::clone(&self.connect);
        let (report, opened) = oneshot::channel();
        let started = thread::Builder::new().name("client".to_owned()).spawn(move || {
            let (calls, received) = mpsc::channel();
            let mut execute = match connect(address) {
                Ok(execute) => execute,
                Err(error) => {
                    let _ = report.send(Err(error));
                    return;
                }
            };
            // A send fails only if the harness has stopped waiting for it.
            let _ = report.send(Ok(Connection { calls }));
            for (call, reply) in received {
                let _ = reply.send(execute(&call));
            }
        });
        Box::pin(async move {
            started?;
            Ok(Box::new(opened.await.map_err(|_| panicked())??) as Box<dyn Client>)
        })
    }

    fn serves(&self) -> Vec<CallKind> {
        self.calls.clone()
    }

    fn name(&self) -> String {
        self.inner.name()
    }

    fn framing(&self) -> Framing {
        self.inner.framing()
    }

    fn node_command(&self, config: &NodeConfig) -> NodeCommand {
        self.inner.node_command(config)
    }

    fn addresses(&self, config: &NodeConfig) -> io::Result<Option<Addresses>> {
        self.inner.addresses(config)
    }

    fn serves_clients(&self, node: NodeId) -> bool {
        self.inner.serves_clients(node)
    }

    fn start_stage(&self, node: NodeId) -> usize {
        self.inner.start_stage(node)
    }

    fn initialize(&self) -> BoxFuture<Result<(), String>> {
        self.inner.initialize()
    }

    fn prepare(&self, nodes: Vec<(NodeId, SocketAddr)>) -> BoxFuture<Result<(), String>> {
        self.inner.prepare(nodes)
    }

    fn has_leader(&self) -> bool {
        self.inner.has_leader()
    }

    fn commands(&self) -> Option<&dyn cluster::Commands> {
        self.inner.commands()
    }

    fn uses_systemd(&self) -> bool {
        self.inner.uses_systemd()
    }

    fn start_timeout(&self) -> Duration {
        self.inner.start_timeout()
    }

    fn uses_given_peer_addresses(&self) -> bool {
        self.inner.uses_given_peer_addresses()
    }

    fn starts_other_programs(&self) -> bool {
        self.inner.starts_other_programs()
    }

    fn outside_files(&self, node: NodeId) -> Vec<PathBuf> {
        self.inner.outside_files(node)
    }

    fn report_outside_files(&self, has_disk_faults: bool, run: &Path) -> Vec<String> {
        self.inner.report_outside_files(has_disk_faults, run)
    }

    fn membership_interface(&self) -> Result<MembershipInterface, String> {
        self.inner.membership_interface()
    }

    fn request_change(&self, address: SocketAddr, change: MembershipChange) -> BoxFuture<Result<(), String>> {
        self.inner.request_change(address, change)
    }

    fn read_members(&self, address: SocketAddr) -> BoxFuture<Result<Membership, String>> {
        self.inner.read_members(address)
    }

    fn status(&self, address: SocketAddr) -> BoxFuture<Option<NodeStatus>> {
        self.inner.status(address)
    }
}

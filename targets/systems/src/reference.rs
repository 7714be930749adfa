//! The reference node, which is Tribunal's own implementation of the protocols: `tribunal node …`, one
//! process per member.

use crate::{drivers, frames};
use cluster::{
    Addresses, BoxFuture, Calling, Client, ClockTimes, Connecting, Framing, MembershipInterface, NodeCommand,
    NodeConfig, NodeStatus, Ports, System,
};
use history::{Call, CallId, CallKind, MembershipChange, NodeId, Outcome, ProcessId, UnknownReason};
use protocols::rpc::{self, NodeAddresses, Request, Response, StatusReport};
use protocols::{Timing, Variant, catalog};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// The system under test that consists of reference nodes, Tribunal's own implementation of the protocols.
/// All run the same protocol.
#[derive(Debug, Clone)]
pub struct ReferenceSystem {
    program: PathBuf,
    protocol: String,
    bug: Option<String>,
    timing: Timing,
    variant: Variant,
}

impl ReferenceSystem {
    /// Creates the system for the protocol with this name. `program` is the path of this program, which runs
    /// each node with its command `node`. `bug` is the name of the planted bug that the nodes have; `None`
    /// for the correct protocol.
    pub fn new(program: PathBuf, protocol: String, bug: Option<String>) -> ReferenceSystem {
        ReferenceSystem { program, protocol, bug, timing: Timing::default(), variant: Variant::default() }
    }

    /// Sets the interval of heartbeats and the election timeout of the nodes.
    #[must_use]
    pub fn with_timing(self, timing: Timing) -> ReferenceSystem {
        ReferenceSystem { timing, ..self }
    }

    /// Sets the optional parts of the protocol.
    #[must_use]
    pub fn with_variant(self, variant: Variant) -> ReferenceSystem {
        ReferenceSystem { variant, ..self }
    }
}

/// Reads the addresses that a node or its supervisor has announced; `None` while the node is not ready.
pub(crate) fn read_ready_file(path: &Path) -> io::Result<Option<Addresses>> {
    let text = match std::fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let NodeAddresses { peers, clients, control } =
        text.parse().map_err(|why: String| io::Error::new(io::ErrorKind::InvalidData, why))?;
    Ok(Some(Addresses { peers, clients, control }))
}

/// Returns the arguments of `tribunal node` that select a variant.
fn variant_arguments(variant: Variant) -> Vec<String> {
    let mut args = Vec::new();
    if !variant.pre_vote {
        args.push("--no-pre-vote".to_owned());
    }
    if !variant.check_quorum {
        args.push("--no-check-quorum".to_owned());
    }
    if variant.lowest_coordinates {
        args.push("--lowest-coordinates".to_owned());
    }
    if variant.lease_reads {
        args.push(format!("--lease-drift={}", variant.lease_drift));
    }
    if let Some(nodes) = variant.election_quorum {
        args.push(format!("--election-quorum={nodes}"));
    }
    if let Some(nodes) = variant.write_quorum {
        args.push(format!("--write-quorum={nodes}"));
    }
    args
}

impl System for ReferenceSystem {
    fn name(&self) -> String {
        self.protocol.clone()
    }

    fn serves(&self) -> Vec<CallKind> {
        catalog::lookup(&self.protocol).map_or_else(Vec::new, |info| info.serves.to_vec())
    }

    fn framing(&self) -> Framing {
        Framing::LengthPrefixed
    }

    fn node_command(&self, config: &NodeConfig) -> NodeCommand {
        let mut options = vec![
            ("id", config.node.to_string()),
            ("protocol", self.protocol.clone()),
            ("data", config.data.display().to_string()),
            ("ready", config.ready.display().to_string()),
            ("seed", config.seed.to_string()),
            ("parent", config.parent.to_string()),
            ("listen", config.listen.to_string()),
        ];
        if self.timing != Timing::default() {
            options.push(("heartbeat-ms", self.timing.heartbeat.as_millis().to_string()));
            options.push(("election-ms", self.timing.election.as_millis().to_string()));
        }
        let Ports { peers, clients, control } = config.ports;
        options.push(("ports", format!("{peers},{clients},{control}")));
        for (node, address) in &config.peers {
            options.push(("peer", format!("{node}={address}")));
        }
        if let Some(path) = &config.messages {
            options.push(("messages", path.display().to_string()));
        }
        for node in &config.spares {
            options.push(("spare", node.to_string()));
        }
        if let Some(bug) = &self.bug {
            options.push(("bug", bug.clone()));
        }

        let mut args = vec!["node".to_owned()];
        for (name, value) in options {
            args.extend([format!("--{name}"), value]);
        }
        args.extend(variant_arguments(self.variant));
        NodeCommand { program: self.program.clone(), args, env: Vec::new() }
    }

    fn addresses(&self, config: &NodeConfig) -> io::Result<Option<Addresses>> {
        read_ready_file(&config.ready)
    }

    fn connect(&self, _: ProcessId, _: NodeId, address: SocketAddr) -> Connecting {
        Box::pin(async move {
            let stream = drivers::connect(address).await?;
            Ok(Box::new(Connection { stream: BufReader::new(stream), requests: 0 }) as Box<dyn Client>)
        })
    }

    fn membership_interface(&self) -> Result<MembershipInterface, String> {
        Ok(MembershipInterface::Nodes)
    }

    fn request_change(&self, address: SocketAddr, change: MembershipChange) -> BoxFuture<Result<(), String>> {
        Box::pin(async move {
            let request = async {
                let mut stream = TcpStream::connect(address).await?;
                // A node sends a status report on every new control connection, and another after a change
                // request.
                let _before: StatusReport = frames::read(&mut stream).await?;
                let request = rpc::frame(&change)
                    .map_err(|_| io::Error::other("a membership change always fits in a frame"))?;
                stream.write_all(&request).await?;
                frames::read::<StatusReport>(&mut stream).await
            };
            request.await.map(drop).map_err(|error| error.to_string())
        })
    }

    fn status(&self, address: SocketAddr) -> BoxFuture<Option<NodeStatus>> {
        Box::pin(async move {
            let mut stream = TcpStream::connect(address).await.ok()?;
            let report: StatusReport = frames::read(&mut stream).await.ok()?;
            let monotonic_ns = i64::try_from(report.monotonic_ns).unwrap_or(i64::MAX);
            let clock = Some(ClockTimes { wall_ns: report.wall_ns, monotonic_ns });
            Some(NodeStatus {
                primary: report.leads,
                refusal_to_lead: None,
                numbers: cluster::Numbers::of_protocol(report.term, report.committed),
                clock,
                members: report.members,
            })
        })
    }
}

/// The connection of a client to a reference node.
struct Connection {
    stream: BufReader<TcpStream>,
    requests: u64,
}

impl Client for Connection {
    fn call<'c>(&'c mut self, call_id: CallId, call: &'c Call) -> Calling<'c> {
        self.requests += 1;
        let request = rpc::frame(&Request { id: self.requests, call_id, call: call.clone() });
        Box::pin(async move {
            let answer = match request {
                Ok(request) => self.exchange(&request).await,
                Err(length) => Err(io::Error::other(format!("the request of {length} bytes is too long"))),
            };
            // After anything may have been sent, an error does not prove that the call had no effect.
            answer.unwrap_or_else(|error| Outcome::Unknown(unknown_reason(&error)))
        })
    }
}

impl Connection {
    async fn exchange(&mut self, request: &[u8]) -> io::Result<Outcome> {
        self.stream.write_all(request).await?;
        let Response { id, outcome } = frames::read(&mut self.stream).await?;
        if id != self.requests {
            let why = format!("the node sent response {id} to request {}", self.requests);
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        Ok(outcome)
    }
}

fn unknown_reason(error: &io::Error) -> UnknownReason {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::Other => UnknownReason::Other(error.to_string()),
        _ => UnknownReason::Disconnected,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Key, Reply, Value};
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    fn reference() -> ReferenceSystem {
        ReferenceSystem::new("tribunal".into(), "raft".to_owned(), Some("double-vote".to_owned()))
    }

    #[test]
    #[cfg(feature = "clap")]
    fn a_real_node_gets_the_variant_of_its_test() {
        use clap::{Args, FromArgMatches};

        let unusual = Variant {
            pre_vote: false,
            check_quorum: false,
            lowest_coordinates: true,
            lease_reads: true,
            lease_drift: 0,
            election_quorum: Some(4),
            write_quorum: Some(2),
        };
        for variant in [Variant::default(), unusual] {
            let words = reference().with_variant(variant).node_command(&config()).args;
            let parser = node::NodeArgs::augment_args(clap::Command::new("node"));
            let args =
                node::NodeArgs::from_arg_matches(&parser.try_get_matches_from(words).unwrap()).unwrap();
            assert_eq!(args.options().unwrap().variant, variant);
        }
    }

    fn config() -> NodeConfig {
        NodeConfig {
            node: NodeId(1),
            peers: vec![(NodeId(2), "127.0.0.1:9".parse().unwrap())],
            spares: vec![NodeId(2)],
            members: vec![NodeId(1)],
            joins: 0,
            is_idle: false,
            data: "d".into(),
            ready: "r".into(),
            messages: None,
            seed: 7,
            listen: "10.0.0.1".parse().unwrap(),
            ports: Ports { peers: 1, clients: 2, control: 3 },
            parent: 4,
        }
    }

    /// Starts a server that reads one request, responds with `answer` and closes the connection.
    async fn server(answer: Vec<u8>) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let _request: Request = frames::read(&mut stream).await.unwrap();
            stream.write_all(&answer).await.unwrap();
            stream.shutdown().await.unwrap();
            let _rest = stream.read(&mut [0]).await;
        });
        address
    }

    async fn call_server(answer: Vec<u8>) -> Outcome {
        let mut client = reference().connect(ProcessId(0), NodeId(1), server(answer).await).await.unwrap();
        client.call(CallId { process: ProcessId(0), number: 1 }, &Call::Read { key: Key(1) }).await
    }

    #[tokio::test]
    async fn a_response_is_an_outcome_and_everything_else_is_unknown() {
        let outcome = Outcome::Ok(Reply::Read(Some(Value(4))));
        let answer = |id| rpc::frame(&Response { id, outcome: outcome.clone() }).unwrap();
        assert_eq!(call_server(answer(1)).await, outcome);
        assert_eq!(call_server(vec![]).await, Outcome::Unknown(UnknownReason::Disconnected));
        assert_eq!(call_server(answer(1)[..5].to_vec()).await, Outcome::Unknown(UnknownReason::Disconnected));
        assert!(matches!(call_server(answer(9)).await, Outcome::Unknown(UnknownReason::Other(_))));
        assert!(matches!(call_server(vec![0, 0, 0, 1, 99]).await, Outcome::Unknown(UnknownReason::Other(_))));
    }

    #[test]
    fn a_configuration_becomes_a_command_line() {
        let line = reference().node_command(&config()).args.join(" ");
        assert_eq!(
            line,
            "node --id n1 --protocol raft --data d --ready r --seed 7 --parent 4 --listen 10.0.0.1 \
             --ports 1,2,3 --peer n2=127.0.0.1:9 --spare n2 --bug double-vote"
        );
    }

    #[test]
    fn a_node_is_ready_when_its_ready_file_has_its_addresses() {
        let directory = tempfile::tempdir().unwrap();
        let ready = directory.path().join("ready");
        let config = NodeConfig { ready: ready.clone(), ..config() };
        assert_eq!(reference().addresses(&config).unwrap(), None);
        std::fs::write(&ready, "peers 127.0.0.1:1\nclients 127.0.0.1:2\ncontrol 127.0.0.1:3\n").unwrap();
        assert_eq!(reference().addresses(&config).unwrap().unwrap().clients.port(), 2);
        std::fs::write(&ready, "nonsense").unwrap();
        assert!(reference().addresses(&config).unwrap_err().to_string().contains("no line"));
    }
}

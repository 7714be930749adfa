//! A test cluster of the toy system in `examples/toy.rs`.

pub mod scenarios;

use cluster::{
    Addresses, BoxFuture, Client, Cluster, ClusterEvent, Connecting, Framing, NodeCommand, NodeConfig,
    NodeStatus, Ports, System,
};
use history::{
    Call, CallId, CallKind, FailReason, Fault, FaultKind, Injection, Key, Link, NodeId, Outcome, ProcessId,
    Reply, UnknownReason, Value,
};
use std::future::Future;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tribunal_live::{LiveCluster, Platform};

/// The timeout of a call that should be answered.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a call that cannot be answered.
pub const SHORT_TIMEOUT: Duration = Duration::from_millis(300);
/// How long a test waits for something that must happen.
const PATIENCE: Duration = Duration::from_secs(30);

/// The toy system: every node stores one number, and n1 is the leader.
pub struct Toy {
    /// The path of the toy's executable.
    pub program: PathBuf,
}

impl System for Toy {
    fn name(&self) -> String {
        "toy".to_owned()
    }

    fn serves(&self) -> Vec<CallKind> {
        vec![CallKind::Read, CallKind::Write]
    }

    fn framing(&self) -> Framing {
        Framing::LengthPrefixed
    }

    fn node_command(&self, config: &NodeConfig) -> NodeCommand {
        let mut args =
            vec![config.node.to_string(), config.ready.display().to_string(), config.parent.to_string()];
        let Ports { peers, clients, control } = config.ports;
        args.push(config.listen.to_string());
        args.extend([peers, clients, control].map(|port| port.to_string()));
        args.extend(config.peers.iter().map(|(_, address)| address.to_string()));
        NodeCommand { program: self.program.clone(), args, env: vec![] }
    }

    fn addresses(&self, config: &NodeConfig) -> std::io::Result<Option<Addresses>> {
        let Ok(text) = std::fs::read_to_string(&config.ready) else { return Ok(None) };
        let all: Result<Vec<SocketAddr>, _> = text.lines().map(str::parse).collect();
        let all = all.map_err(|why| std::io::Error::new(std::io::ErrorKind::InvalidData, why))?;
        Ok(Some(Addresses { peers: all[0], clients: all[1], control: all[2] }))
    }

    fn connect(&self, _: ProcessId, _: NodeId, address: SocketAddr) -> Connecting {
        Box::pin(async move {
            let stream = BufReader::new(TcpStream::connect(address).await?);
            Ok(Box::new(ToyClient { stream, is_writing: false }) as Box<dyn Client>)
        })
    }

    fn status(&self, address: SocketAddr) -> BoxFuture<Option<NodeStatus>> {
        Box::pin(async move {
            let leads = TcpStream::connect(address).await.ok()?.read_u8().await.ok()?;
            Some(NodeStatus {
                primary: leads == 1,
                numbers: cluster::Numbers::of_protocol(1, 0),
                ..NodeStatus::default()
            })
        })
    }
}

struct ToyClient {
    stream: BufReader<TcpStream>,
    /// Whether the last call was a write. A compare-and-set only reads, as the first step of real ones.
    is_writing: bool,
}

impl Client for ToyClient {
    fn call(&mut self, _: CallId, call: &Call) -> Pin<Box<dyn Future<Output = Outcome> + Send + '_>> {
        let line = match call {
            Call::Write { value, .. } => format!("write {value}\n"),
            _ => "read\n".to_owned(),
        };
        self.is_writing = matches!(call, Call::Write { .. });
        Box::pin(async move {
            let mut answer = String::new();
            let sent = self.stream.write_all(line.as_bytes()).await;
            if sent.is_err() || self.stream.read_line(&mut answer).await.unwrap_or(0) == 0 {
                return Outcome::Unknown(UnknownReason::Disconnected);
            }
            match answer.trim() {
                "done" => Outcome::Ok(Reply::Done),
                "redirect n1" => Outcome::Fail(FailReason::NotLeader { hint: Some(NodeId(1)) }),
                number => Outcome::Ok(Reply::Read(Some(Value(number.parse().unwrap())))),
            }
        })
    }

    fn may_have_effect(&self) -> bool {
        self.is_writing
    }
}

/// A running cluster and a client.
pub struct Bench<C> {
    pub cluster: C,
    pub directory: TempDir,
    process: u32,
}

/// Returns the path of the toy's executable.
pub fn toy() -> PathBuf {
    tiers::example("toy")
}

impl<G: Platform> Bench<LiveCluster<G>> {
    /// Creates a cluster of this many nodes that run `program`, without starting it.
    pub fn new(platform: G, program: PathBuf, nodes: u16, directory: TempDir) -> Bench<LiveCluster<G>> {
        let run = directory.path().join("run");
        let cluster = LiveCluster::with_platform(platform, Arc::new(Toy { program }), nodes, run, 7);
        Bench { cluster, directory, process: 0 }
    }
}

impl<G: Platform + Default> Bench<LiveCluster<G>> {
    /// Starts a cluster of this many nodes in a temporary directory.
    pub fn start(nodes: u16) -> Bench<LiveCluster<G>> {
        Bench::new(G::default(), toy(), nodes, TempDir::new().unwrap()).started()
    }

    /// Runs the controller that another test starts and kills.
    pub fn wait_to_be_killed(directory: &Path, nodes: u16) -> ! {
        let toy = Arc::new(Toy { program: toy() });
        let mut cluster = LiveCluster::<G>::new(toy, nodes, directory.join("run"), 7);
        cluster.start().unwrap();
        cluster.inject(Fault::Pause { nodes: self::nodes([2]) }).unwrap();
        cluster.next(cluster.now() + PATIENCE).unwrap();
        std::fs::write(directory.join("up"), "").unwrap();
        std::thread::sleep(Duration::from_secs(60));
        std::process::exit(1)
    }
}

impl<C: Cluster> Bench<C> {
    pub fn started(mut self) -> Bench<C> {
        self.cluster.start().unwrap();
        self
    }

    /// Waits for the next event of the cluster.
    pub fn next_event(&mut self) -> ClusterEvent {
        let limit = self.cluster.now() + PATIENCE;
        self.cluster.next(limit).unwrap().expect("an event should arrive")
    }

    /// Sends a call to a node and returns its outcome.
    pub fn call(&mut self, node: u16, call: Call, timeout: Duration) -> Outcome {
        let process = ProcessId(self.process);
        self.cluster.invoke(process, NodeId(node), call, timeout).unwrap();
        match self.next_event() {
            ClusterEvent::Completed { process: done, outcome } if done == process => {
                self.process += u32::from(outcome.is_unknown());
                outcome
            }
            other => panic!("{other:?}"),
        }
    }

    pub fn read(&mut self, node: u16) -> Outcome {
        self.call(node, Call::Read { key: Key(0) }, CALL_TIMEOUT)
    }

    pub fn write(&mut self, node: u16, value: i64) -> Outcome {
        self.call(node, Call::Write { key: Key(0), value: Value(value) }, CALL_TIMEOUT)
    }

    /// Connects the next clients to a node. A call that times out before its client is connected has
    /// certainly failed, so each call with [`SHORT_TIMEOUT`] needs such a client.
    pub fn connect_clients(&mut self, node: u16, clients: u32) {
        for _ in 0..clients {
            assert!(self.read(node).is_ok());
            self.process += 1;
        }
        self.process -= clients;
    }

    /// Injects a fault and returns its result, which must be the next event.
    pub fn inject(&mut self, fault: Fault) -> Injection {
        self.cluster.inject(fault.clone()).unwrap();
        match self.next_event() {
            ClusterEvent::Injected { fault: done, result } if done == fault => result,
            other => panic!("{other:?}"),
        }
    }

    /// Repairs all faults of this kind and returns the evidence.
    pub fn repair(&mut self, kind: FaultKind) -> String {
        installed(self.inject(Fault::Repair { kind }))
    }

    /// Returns the number of processes of this cluster. Their arguments contain its directory.
    pub fn processes(&self) -> usize {
        processes(self.directory.path())
    }
}

/// Returns the number of processes with this directory in their arguments.
pub fn processes(directory: &Path) -> usize {
    pids(directory).len()
}

/// Returns the PIDs of the processes with this directory in their arguments.
pub fn pids(directory: &Path) -> Vec<String> {
    let ours = |entry: &std::fs::DirEntry| {
        let line = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&line).contains(&directory.display().to_string())
    };
    let found = std::fs::read_dir("/proc").unwrap().flatten().filter(ours);
    found.map(|entry| entry.file_name().display().to_string()).collect()
}

/// Returns the evidence of a fault, which must be installed.
pub fn installed(result: Injection) -> String {
    match result {
        Injection::Installed(evidence) => evidence.text,
        other => panic!("{other}"),
    }
}

pub fn nodes<const N: usize>(nodes: [u16; N]) -> Vec<NodeId> {
    nodes.map(NodeId).to_vec()
}

pub fn link(from: u16, to: u16) -> Link {
    Link::between(NodeId(from), NodeId(to))
}

/// Returns the links between the first two and the other three of five nodes.
pub fn halves() -> Vec<Link> {
    [1, 2].into_iter().flat_map(|a| [3, 4, 5].map(|b| [link(a, b), link(b, a)])).flatten().collect()
}

pub fn kill(node: u16) -> Fault {
    Fault::Kill { nodes: nodes([node]) }
}

pub fn start(node: u16) -> Fault {
    Fault::Start { nodes: nodes([node]) }
}

pub fn cut(links: Vec<Link>) -> Fault {
    Fault::Cut { shape: "test".to_owned(), links }
}

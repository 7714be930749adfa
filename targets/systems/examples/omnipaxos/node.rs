//! `omnipaxos-node ID SNAPSHOTS IP...` serves sets of numbers. `POST /KEY/VALUE` adds one, and `GET /KEY`
//! reads a set.
//!
//! Reads go through the log too, and each request is answered when the node has applied its entry.

use omnipaxos::messages::Message;
use omnipaxos::storage::{Entry, Snapshot};
use omnipaxos::util::LogEntry;
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::error::Error;
use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::sync::OnceLock;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;
use tiny_http::{Request, Response, Server};

const CLIENT_PORT: u16 = 7000;
const PEER_PORT: u16 = 7001;
const TICK: Duration = Duration::from_millis(20);

static USES_SNAPSHOTS: OnceLock<bool> = OnceLock::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Command {
    Add { key: i64, value: i64 },
    Read { key: i64, node: u64, number: u64 },
}

/// The state is the set of all commands that were applied.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct State(BTreeSet<Command>);

impl Entry for Command {
    type Snapshot = State;
}

impl Snapshot<Command> for State {
    fn create(entries: &[Command]) -> State {
        State(entries.iter().copied().collect())
    }

    fn merge(&mut self, delta: State) {
        self.0.extend(delta.0);
    }

    fn use_snapshots() -> bool {
        USES_SNAPSHOTS.get() == Some(&true)
    }
}

impl State {
    fn response(&self, command: Command) -> String {
        let Command::Read { key: read, .. } = command else { return String::new() };
        let elements = self.0.iter().filter_map(|command| match command {
            Command::Add { key, value } if *key == read => Some(value),
            _ => None,
        });
        format!("{:?}", Vec::from_iter(elements))
    }
}

enum Input {
    Tick,
    Message(Message<Command>),
    Request(Request),
}

/// Starts the threads that receive requests and messages, and the one that ticks.
fn listen(ip: IpAddr) -> Result<Receiver<Input>, Box<dyn Error + Send + Sync>> {
    let (clients, peers) = (Server::http((ip, CLIENT_PORT))?, TcpListener::bind((ip, PEER_PORT))?);
    let (inputs, receiver) = mpsc::channel();
    let [of_clients, of_peers] = [inputs.clone(), inputs.clone()];

    thread::spawn(move || clients.incoming_requests().all(|it| of_clients.send(Input::Request(it)).is_ok()));
    thread::spawn(move || {
        for connection in peers.incoming().flatten() {
            let (inputs, lines) = (of_peers.clone(), BufReader::new(connection).lines());
            let mut messages = lines.map_while(|line| serde_json::from_str(&line.ok()?).ok());
            thread::spawn(move || messages.all(|message| inputs.send(Input::Message(message)).is_ok()));
        }
    });
    thread::spawn(move || {
        while inputs.send(Input::Tick).is_ok() {
            thread::sleep(TICK);
        }
    });
    Ok(receiver)
}

/// Starts a thread that sends lines to a peer in their order, as the library requires.
fn link(ip: IpAddr) -> Sender<String> {
    let (sender, lines) = mpsc::channel::<String>();
    thread::spawn(move || {
        let mut connection: Option<TcpStream> = None;
        for line in lines {
            connection = connection.or_else(|| TcpStream::connect((ip, PEER_PORT)).ok());
            connection.take_if(|it| it.set_nodelay(true).and(it.write_all(line.as_bytes())).is_err());
        }
    });
    sender
}

fn parse(path: &str, node: u64, number: u64) -> Option<Command> {
    let mut numbers = path.split('/').filter_map(|part| part.parse().ok());
    let key = numbers.next()?;
    Some(numbers.next().map_or(Command::Read { key, node, number }, |value| Command::Add { key, value }))
}

fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let [_, id, snapshots, ips @ ..] = &Vec::from_iter(std::env::args())[..] else {
        return Err("give the id of this node, true or false, and the addresses of all nodes".into());
    };
    let id: u64 = id.parse()?;
    let ips: Vec<IpAddr> = ips.iter().map(|ip| ip.parse()).collect::<Result<_, _>>()?;
    USES_SNAPSHOTS.get_or_init(|| snapshots == "true");

    let nodes = Vec::from_iter(1..=ips.len() as u64);
    let server = ServerConfig { pid: id, election_tick_timeout: 10, ..ServerConfig::default() };
    let mut paxos: OmniPaxos<Command, _> =
        ClusterConfig { configuration_id: 1, nodes, flexible_quorum: None }
            .build_for_server(server, MemoryStorage::default())?;
    let links = Vec::from_iter(ips.iter().copied().map(link));
    let (mut state, mut applied, mut waiting) = (State::default(), 0, Vec::new());

    for (number, input) in (0..).zip(listen(ips[id as usize - 1])?) {
        match input {
            Input::Tick => paxos.tick(),
            Input::Message(message) => paxos.handle_incoming(message),
            Input::Request(request) => {
                let command = parse(request.url(), id, number).filter(|it| paxos.append(*it).is_ok());
                waiting.extend(command.map(|command| (command, request)));
            }
        }

        let mut messages = Vec::new();
        paxos.take_outgoing_messages(&mut messages);
        for message in messages {
            links[message.get_receiver() as usize - 1].send(serde_json::to_string(&message)? + "\n")?;
        }

        for entry in paxos.read_decided_suffix(applied).unwrap_or_default() {
            match entry {
                LogEntry::Decided(command) => state.0.extend([command]),
                LogEntry::Snapshotted(entry) => state = entry.snapshot,
                other => return Err(format!("the decided log has {other:?}").into()),
            }
        }
        applied = paxos.get_decided_idx();

        for (command, request) in waiting.extract_if(.., |(command, _)| state.0.contains(command)) {
            // The client may have given up.
            let _ = request.respond(Response::from_string(state.response(command)));
        }
    }
    Ok(())
}

//! A Maelstrom node for the workload `lin-kv` around the crate `raft`. It keeps everything in memory.

use protobuf::Message as _;
use raft::prelude::{Config, Entry, Message, RawNode, Snapshot};
use raft::storage::MemStorage;
use raft::{GetEntriesContext, RaftState, StateRole, Storage};
use serde_json::{Map, Value, json};
use std::error::Error;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

const TICK: Duration = Duration::from_millis(50);

/// The log, with a snapshot that has the registers. That of `MemStorage` has no data.
struct Log {
    entries: MemStorage,
    snapshot: Snapshot,
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        self.entries.initial_state()
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        self.entries.entries(low, high, size, context)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        self.entries.term(index)
    }

    fn first_index(&self) -> raft::Result<u64> {
        self.entries.first_index()
    }

    fn last_index(&self) -> raft::Result<u64> {
        self.entries.last_index()
    }

    fn snapshot(&self, _index: u64, _to: u64) -> raft::Result<Snapshot> {
        Ok(self.snapshot.clone())
    }
}

struct Node {
    raft: RawNode<Log>,
    /// The names of all nodes. The id of each is its place here, from 1.
    names: Vec<Value>,
    registers: Map<String, Value>,
    applied: u64,
}

fn reply(request: &Value, mut body: Value) {
    body["in_reply_to"] = request["body"]["msg_id"].clone();
    println!("{}", json!({"src": request["dest"], "dest": request["src"], "body": body}));
}

fn id_of(names: &[Value], name: &Value) -> u64 {
    names.iter().position(|known| known == name).map_or(0, |place| place as u64 + 1)
}

impl Node {
    fn new(init: &Value) -> Result<Node> {
        let names = init["node_ids"].as_array().ok_or("`init` has no nodes")?.clone();
        let id = id_of(&names, &init["node_id"]);
        let config = Config {
            id,
            election_tick: 6,
            heartbeat_tick: 1,
            pre_vote: true,
            check_quorum: true,
            ..Config::default()
        };
        let entries = MemStorage::new_with_conf_state((1..=names.len() as u64, []));
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raft = RawNode::new(&config, Log { entries, snapshot: Snapshot::default() }, &logger)?;
        Ok(Node { raft, names, registers: Map::new(), applied: 0 })
    }

    fn receive(&mut self, request: &Value) -> Result {
        let body = &request["body"];
        let leads = self.raft.raft.state == StateRole::Leader;
        match body["type"].as_str().unwrap_or_default() {
            "raft" => {
                let bytes = hex::decode(body["bytes"].as_str().unwrap_or_default())?;
                let _stale = self.raft.step(Message::parse_from_bytes(&bytes)?);
            }
            "status" => {
                let mut digest = DefaultHasher::new();
                self.registers.hash(&mut digest);
                let raft = &self.raft.raft;
                let status = json!({"type": "status_ok", "leader": leads, "term": raft.term, "commit": raft.raft_log.committed,
                    "applied": self.applied, "digest": digest.finish()});
                reply(request, status);
            }
            "snapshot" => {
                self.take_snapshot()?;
                reply(request, json!({"type": "snapshot_ok"}));
            }
            "hand_over" => {
                self.raft.transfer_leader(id_of(&self.names, &body["node"]));
                reply(request, json!({"type": "hand_over_ok"}));
            }
            // Reads go through the log too.
            _ if leads && self.raft.propose(Vec::new(), serde_json::to_vec(request)?).is_ok() => {}
            _ => reply(request, json!({"type": "error", "code": 11})),
        }
        Ok(())
    }

    fn take_snapshot(&mut self) -> Result {
        let applied = self.applied;
        let log = self.raft.mut_store();
        // `MemStorage` knows no term before its first entry, so the snapshot's last entry stays.
        if applied >= log.first_index()? {
            let mut snapshot =
                Snapshot { data: serde_json::to_vec(&self.registers)?.into(), ..Snapshot::default() };
            let metadata = snapshot.mut_metadata();
            metadata.index = applied;
            metadata.term = log.term(applied)?;
            metadata.set_conf_state(log.initial_state()?.conf_state);
            log.snapshot = snapshot;
            log.entries.wl().compact(applied)?;
        }
        Ok(())
    }

    /// Stores, sends and applies what the library has ready.
    fn work(&mut self) -> Result {
        while self.raft.has_ready() {
            let mut ready = self.raft.ready();
            self.send(ready.take_messages())?;
            let snapshot = ready.snapshot().clone();
            if !snapshot.is_empty() {
                self.registers = serde_json::from_slice(&snapshot.data)?;
                self.applied = snapshot.get_metadata().index;
                self.raft.store().entries.wl().apply_snapshot(snapshot.clone())?;
                self.raft.mut_store().snapshot = snapshot;
            }
            self.apply(ready.take_committed_entries());
            self.raft.store().entries.wl().append(ready.entries())?;
            if let Some(state) = ready.hs() {
                self.raft.store().entries.wl().set_hardstate(state.clone());
            }
            self.send(ready.take_persisted_messages())?;

            let mut rest = self.raft.advance(ready);
            self.send(rest.take_messages())?;
            self.apply(rest.take_committed_entries());
            self.raft.advance_apply();
        }
        Ok(())
    }

    fn send(&mut self, messages: Vec<Message>) -> Result {
        for message in messages {
            let [from, to] = [message.from, message.to].map(|id| &self.names[id as usize - 1]);
            let body = json!({"type": "raft", "bytes": hex::encode(message.write_to_bytes()?)});
            println!("{}", json!({"src": from, "dest": to, "body": body}));
            // Without a report, the leader would wait for ever for a snapshot that was lost.
            if message.has_snapshot() {
                self.raft.report_snapshot(message.to, raft::SnapshotStatus::Finish);
            }
        }
        Ok(())
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            self.applied = entry.index;
            // The entry with which a leader begins its term is empty.
            let Ok(request) = serde_json::from_slice::<Value>(&entry.data) else { continue };
            let answer = self.execute(&request["body"]);
            if id_of(&self.names, &request["dest"]) == self.raft.raft.id {
                reply(&request, answer);
            }
        }
    }

    fn execute(&mut self, body: &Value) -> Value {
        let key = body["key"].to_string();
        match (body["type"].as_str(), self.registers.get_mut(&key)) {
            (Some("write"), _) => {
                self.registers.insert(key, body["value"].clone());
                json!({"type": "write_ok"})
            }
            (_, None) => json!({"type": "error", "code": 20}),
            (Some("read"), Some(value)) => json!({"type": "read_ok", "value": value}),
            (_, Some(value)) if *value == body["from"] => {
                *value = body["to"].clone();
                json!({"type": "cas_ok"})
            }
            _ => json!({"type": "error", "code": 22}),
        }
    }
}

fn main() -> Result {
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(|line| line.ok()).try_for_each(|line| sender.send(line))
    });
    let init: Value = serde_json::from_str(&lines.recv()?)?;
    let mut node = Node::new(&init["body"])?;
    reply(&init, json!({"type": "init_ok"}));

    let mut next_tick = Instant::now() + TICK;
    loop {
        match lines.recv_timeout(next_tick.saturating_duration_since(Instant::now())) {
            Ok(line) => node.receive(&serde_json::from_str(&line)?)?,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
        if Instant::now() >= next_tick {
            node.raft.tick();
            next_tick = Instant::now() + TICK;
        }
        node.work()?;
    }
}

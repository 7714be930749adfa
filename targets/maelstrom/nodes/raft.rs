//! A node for the workload lin-kv: Raft without snapshots. It has one bug, which the variable `MENDED`
//! removes.
//!
//! The bug is in `vote`: the node compares only the lengths of the logs, and not the terms of their last
//! entries, so a candidate that lacks committed entries can be elected.
//!
//! Positions in the log are given as lengths of prefixes: `after` is Raft's `prevLogIndex`, and `committed`
//! its `commitIndex`. Reads go through the log, like writes. The error codes are Maelstrom's: 11 (temporarily
//! unavailable), 20 (key does not exist) and 22 (precondition failed).

use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

const HEARTBEAT: Duration = Duration::from_millis(200);
/// The file to which each change of term, vote and log is appended, in the working directory.
const FILE: &str = "raft.log";

#[derive(Default)]
struct Node {
    name: String,
    peers: Vec<String>,
    term: u64,
    voted_for: Option<String>,
    /// Each entry has a `term`, and the `client` and the `request` unless it begins that term.
    log: Vec<Value>,
    committed: usize,
    state: BTreeMap<String, Value>,
    leader: Option<String>,
    /// Of a candidate: the nodes that have voted for it.
    votes: BTreeSet<String>,
    /// Of a leader: for each peer, how many entries it was sent and how many it has confirmed.
    progress: BTreeMap<String, (usize, usize)>,
    /// When a leader sends its next heartbeat, or another node starts an election. `None` before `init`.
    deadline: Option<Instant>,
}

fn number(value: &Value) -> usize {
    value.as_u64().unwrap_or(0) as usize
}

impl Node {
    fn send(&self, dest: &str, body: Value) {
        println!("{}", json!({"src": self.name, "dest": dest, "body": body}));
    }

    fn reply(&self, client: &str, request: &Value, mut body: Value) {
        body["in_reply_to"] = request["msg_id"].clone();
        self.send(client, body);
    }

    /// Stores term and vote, and the entries from the index `from` on.
    fn persist(&self, from: usize) {
        let record = json!([self.term, self.voted_for, from, self.log[from..]]);
        let file = std::fs::File::options().create(true).append(true).open(FILE);
        file.and_then(|mut file| file.write_all(format!("{record}\n").as_bytes()))
            .expect("the file can be written");
    }

    fn recover(&mut self) {
        for line in std::fs::read_to_string(FILE).unwrap_or_default().lines() {
            let Ok((term, voted_for, from, entries)) =
                serde_json::from_str::<(_, _, usize, Vec<Value>)>(line)
            else {
                continue;
            };
            (self.term, self.voted_for) = (term, voted_for);
            self.log.splice(from.., entries);
        }
    }

    /// Returns the term of the last of the first `length` entries.
    fn term_at(&self, length: usize) -> usize {
        length.checked_sub(1).map_or(0, |last| number(&self.log[last]["term"]))
    }

    fn is_leader(&self) -> bool {
        self.leader.as_ref() == Some(&self.name)
    }

    fn is_majority(&self, count: usize) -> bool {
        2 * count > self.peers.len() + 1
    }

    fn postpone_election(&mut self) {
        self.deadline =
            Some(Instant::now() + Duration::from_millis(500 + RandomState::new().hash_one(0) % 500));
    }

    /// Sends heartbeats if this node is the leader, and otherwise starts an election.
    fn time_out(&mut self) {
        if self.is_leader() {
            self.deadline = Some(Instant::now() + HEARTBEAT);
            return self.peers.clone().iter().for_each(|peer| self.replicate(peer));
        }
        (self.term, self.voted_for, self.leader) = (self.term + 1, Some(self.name.clone()), None);
        self.persist(self.log.len());
        self.postpone_election();
        let length = self.log.len();
        let last_term = self.term_at(self.log.len());
        let request =
            json!({"type": "request_vote", "term": self.term, "length": length, "last_term": last_term});
        for peer in self.peers.iter() {
            self.send(peer, request.clone());
        }
        self.votes.clear();
        self.count_vote(self.name.clone());
    }

    fn vote(&mut self, candidate: &str, request: &Value) {
        let theirs = number(&request["length"]);
        let ours = self.log.len();
        let is_up_to_date = match std::env::var_os("MENDED") {
            None => theirs >= ours,
            Some(_) => (number(&request["last_term"]), theirs) >= (self.term_at(ours), ours),
        };
        if is_up_to_date && self.voted_for.as_deref().is_none_or(|voted_for| voted_for == candidate) {
            self.voted_for = Some(candidate.to_owned());
            self.persist(self.log.len());
            self.postpone_election();
            self.send(candidate, json!({"type": "vote", "term": self.term}));
        }
    }

    fn count_vote(&mut self, voter: String) {
        self.votes.insert(voter);
        if self.leader.is_none() && self.is_majority(self.votes.len()) {
            eprintln!("leader in term {} with {} entries", self.term, self.log.len());
            (self.leader, self.deadline) = (Some(self.name.clone()), Some(Instant::now() + HEARTBEAT));
            self.progress = self.peers.iter().map(|peer| (peer.clone(), (self.log.len(), 0))).collect();
            self.append(json!({"term": self.term}));
        }
    }

    fn append(&mut self, entry: Value) {
        self.log.push(entry);
        self.persist(self.log.len() - 1);
        for peer in self.peers.clone().iter() {
            self.replicate(peer);
        }
        self.commit_confirmed();
    }

    /// Sends a peer the entries that it has not been sent yet (AppendEntries).
    fn replicate(&mut self, peer: &str) {
        let after =
            std::mem::replace(&mut self.progress.entry(peer.to_owned()).or_default().0, self.log.len());
        let term = self.term;
        let entries = &self.log[after..];
        let committed = self.committed;
        let body = json!({"type": "append", "term": term, "after": after, "after_term": self.term_at(after), "entries": entries, "committed": committed});
        self.send(peer, body);
    }

    /// Handles AppendEntries. A rejection names the log length from which the leader must send again.
    fn accept(&mut self, leader: &str, request: &Value) {
        self.leader = Some(leader.to_owned());
        self.postpone_election();
        let after = number(&request["after"]);
        let entries = request["entries"].as_array().map_or(&[][..], Vec::as_slice);
        if after > self.log.len() || self.term_at(after) != number(&request["after_term"]) {
            let length = self.committed.min(after.saturating_sub(1)).min(self.log.len());
            return self.send(leader, json!({"type": "rejected", "term": self.term, "length": length}));
        }
        if let Some(new) =
            (0..entries.len()).find(|place| self.log.get(after + place) != Some(&entries[*place]))
        {
            self.log.splice(after + new.., entries[new..].iter().cloned());
            self.persist(after + new);
        }
        self.commit(number(&request["committed"]).min(after + entries.len()));
        self.send(leader, json!({"type": "accepted", "term": self.term, "length": after + entries.len()}));
    }

    /// Commits the longest prefix that a majority has stored, if its last entry is from the current term.
    fn commit_confirmed(&mut self) {
        let is_stored = |length: &usize| {
            self.is_majority(1 + self.progress.values().filter(|(_, has)| has >= length).count())
        };
        let length = (self.committed..=self.log.len()).rev().find(is_stored);
        self.commit(length.filter(|length| self.term_at(*length) as u64 == self.term).unwrap_or(0));
    }

    /// Applies the entries up to this length. The leader answers their clients.
    fn commit(&mut self, length: usize) {
        while self.committed < length {
            let entry = self.log[self.committed].clone();
            self.committed += 1;
            let request = &entry["request"];
            let key = entry["request"]["key"].to_string();
            let reply = match (request["type"].as_str(), self.state.get(&key)) {
                (None, _) => continue,
                (Some("read" | "cas"), None) => json!({"type": "error", "code": 20}),
                (Some("read"), Some(value)) => json!({"type": "read_ok", "value": value}),
                (Some("cas"), Some(value)) if *value != request["from"] => {
                    json!({"type": "error", "code": 22})
                }
                (Some(kind), _) => {
                    self.state.insert(key, request[if kind == "cas" { "to" } else { "value" }].clone());
                    json!({"type": format!("{kind}_ok")})
                }
            };
            if self.is_leader() {
                self.reply(entry["client"].as_str().unwrap_or_default(), request, reply);
            }
        }
    }

    fn receive(&mut self, message: &Value) {
        let sender = message["src"].as_str().unwrap_or_default();
        let body = &message["body"];
        let term = body["term"].as_u64();
        if term > Some(self.term) {
            (self.term, self.voted_for, self.leader) = (term.unwrap_or(0), None, None);
            self.persist(self.log.len());
        }
        match body["type"].as_str().unwrap_or_default() {
            _ if term.is_some_and(|term| term < self.term) => {}
            "init" => {
                self.name = body["node_id"].as_str().unwrap_or_default().to_owned();
                self.peers = serde_json::from_value(body["node_ids"].clone()).unwrap_or_default();
                self.peers.retain(|peer| *peer != self.name);
                self.recover();
                self.postpone_election();
                self.reply(sender, body, json!({"type": "init_ok"}));
            }
            "request_vote" => self.vote(sender, body),
            "vote" => self.count_vote(sender.to_owned()),
            "append" => self.accept(sender, body),
            "accepted" if self.is_leader() => {
                self.progress
                    .entry(sender.to_owned())
                    .and_modify(|(_, has)| *has = number(&body["length"]).max(*has));
                self.commit_confirmed();
            }
            "rejected" if self.is_leader() => {
                _ = self
                    .progress
                    .entry(sender.to_owned())
                    .and_modify(|(sent, _)| *sent = number(&body["length"]))
            }
            "read" | "write" | "cas" if self.is_leader() => {
                self.append(json!({"term": self.term, "client": sender, "request": body}))
            }
            "read" | "write" | "cas" => {
                self.reply(sender, body, json!({"type": "error", "code": 11, "text": "not the leader"}))
            }
            _ => {}
        }
    }
}

fn main() {
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    let mut node = Node::default();
    loop {
        let wait = node
            .deadline
            .map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(Instant::now()));
        match lines.recv_timeout(wait) {
            Ok(line) => node.receive(&serde_json::from_str(&line).expect("each line is JSON")),
            Err(RecvTimeoutError::Timeout) => node.time_out(),
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

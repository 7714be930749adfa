//! Transcript tests of the protocols: `testscripts/NAME/` has one script for each scenario, with the expected
//! output.
//!
//! A script moves every message, clock and disk itself, and the runner drives the core through the same trait
//! as the simulator and the reference node. The invariants are checked after every step of every node; a
//! violation fails the command. `UPDATE_GOLDENFILES=1 cargo test -p tribunal-protocols --test golden`
//! rewrites the transcripts: review the changes before you commit them.
//!
//! ```text
//! cluster 3 [spares=1] [bug=NAME]    starts three nodes with empty disks; a spare is down and no member yet
//!   [snapshot=4 keep=1 chunk=20]     snapshot every 4 entries, keep 1 entry before it, send chunks of 20 bytes
//! disk n1 term=4 1 1 4       sets the disk of n1: its term, and the term of each entry of its log
//! boot n1 …   crash n1 …     a crash loses what the disk has not synced
//! wake n1                    advances the clock of n1 to its alarm: an election timeout, or a heartbeat
//! pass n1 … ms=300           advances clocks without an alarm
//! elect n1                   lets all election timeouts expire, that of n1 first, and delivers all messages
//! deliver [from=] [to=] [kind=] [count=]    delivers messages in flight, in order, but not the replies to
//! them drop, repeat, reverse      loses, duplicates or reorders such messages settle
//! delivers until no message is in flight cut n1 …   heal            isolates these nodes from all others:
//! messages between them are lost stall n1   sync n1         delays the disk writes of n1; completes them
//! write n1 x=5   read n1 x   cas n1 x=5 to=6   stop n1 txn n1 x=5 y               writes x and reads y call
//! n1 '{"increment":{"key":0,"by":1}}'     any other call, in the format of histories add n1 n4   remove n1
//! n3   requests a membership change from n1 log, status, disk, members [n1 …]   prints the state of nodes
//! invariants                 prints after how many steps the invariants held ```
//!
//! In transcripts, `7@2` is the entry at index 7 of term 2, and `n2 ← n1 …` is a step of n2. Its effects
//! follow: `→` is a message, `…` waits for the disk, and `*` is a change of the node's status.

#[path = "golden/cluster.rs"]
mod cluster;
#[path = "golden/notation.rs"]
mod notation;

use cluster::{Cluster, Filter};
use goldenscript::{Argument, Command, Context, Runner};
use history::{Call, Key, MembershipChange, Mop, NodeId, Value};
use std::error::Error;
use std::path::{Path, PathBuf};
use tribunal_protocols::catalog::{self, Visitor};
use tribunal_protocols::{Bug, Compaction, Protocol};

type Output = Result<String, Box<dyn Error>>;

#[test]
fn every_script_prints_its_transcript() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testscripts");
    let mut scripts = 0;
    let mut failures = Vec::new();
    for protocol in listed(&folder) {
        let name = protocol
            .file_name()
            .and_then(|name| name.to_str())
            .expect("the folder is named after a protocol");
        for script in listed(&protocol) {
            scripts += 1;
            let result = catalog::visit(name, RunScript(&script));
            if let Err(error) = result.unwrap_or_else(|| Err(format!("unknown protocol {name}"))) {
                failures.push(format!("{}: {error}", script.display()));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(scripts >= 70, "found only {scripts} scripts");
}

fn listed(folder: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(folder).expect("the folder can be read");
    let mut paths: Vec<_> = files.map(|file| file.expect("the folder can be read").path()).collect();
    paths.sort();
    paths
}

/// Runs a script with the protocol that it visits.
struct RunScript<'a>(&'a Path);

impl Visitor for RunScript<'_> {
    type Out = Result<(), String>;

    fn visit<P: Protocol>(self) -> Result<(), String> {
        let mut cluster = Cluster::<P>::new(0, 0, None, Compaction::default());
        goldenscript::run(&mut cluster, self.0).map_err(|error| error.to_string())
    }
}

impl<P: Protocol> Runner for Cluster<P> {
    type Command = Command;

    fn run(&mut self, command: &Command, _context: &Context) -> Output {
        self.clear();
        let name = command.name.as_str();
        match name {
            "cluster" => {
                let mut args = command.consume_args();
                let bug = args.take_key("bug").map(str::parse::<Bug>).transpose()?;
                let spares = args.take_key("spares").map(str::parse).transpose()?.unwrap_or(0);
                let default = Compaction::default();
                let compaction = Compaction {
                    every: args.take_key("snapshot").map(str::parse).transpose()?.unwrap_or(default.every),
                    keep: args.take_key("keep").map(str::parse).transpose()?.unwrap_or(0),
                    chunk: args.take_key("chunk").map(str::parse).transpose()?.unwrap_or(default.chunk),
                };
                let count = args.next_pos().ok_or("missing number of nodes")?.parse()?;
                args.reject_next()?;
                *self = Cluster::new(count, spares, bug, compaction);
            }
            "disk" if command.args.len() > 1 => set_disk(self, command)?,
            "log" | "status" | "disk" | "members" => {
                for node in nodes_or_all(self, command)? {
                    self.print_state(name, node);
                }
            }
            "boot" => each(command, |node| self.boot(node))?,
            "crash" => each(command, |node| self.crash(node))?,
            "wake" => each(command, |node| self.wake(node))?,
            "elect" => each(command, |node| self.elect(node))?,
            "stall" => each(command, |node| self.stall(node))?,
            "sync" => each(command, |node| self.sync(node))?,
            "stop" => each(command, |node| self.stop(node))?,
            "cut" => self.cut(&nodes(command)?),
            "heal" => self.cut(&[]),
            "pass" => {
                let nodes = nodes_or_all(self, command)?;
                let ms = command.consume_args().take_key("ms").ok_or("missing duration: ms=")?.parse()?;
                for node in nodes {
                    self.pass(node, ms);
                }
            }
            "deliver" => self.deliver(&filter(command)?)?,
            "drop" | "repeat" | "reverse" => self.disturb(name, &filter(command)?),
            "settle" => self.settle()?,
            "write" | "read" | "cas" => request(self, command)?,
            "txn" => transact(self, command)?,
            "call" => call(self, command)?,
            "add" | "remove" => change(self, command)?,
            "invariants" => self.print_invariants(),
            _ => return Err(format!("unknown command {name:?}").into()),
        }
        self.output()
    }
}

fn nodes(command: &Command) -> Result<Vec<NodeId>, Box<dyn Error>> {
    let names = command.args.iter().filter_map(|arg| match arg {
        Argument::Positional(name) => Some(name),
        _ => None,
    });
    Ok(names.map(|name| name.parse()).collect::<Result<_, _>>()?)
}

fn nodes_or_all<P: Protocol>(cluster: &Cluster<P>, command: &Command) -> Result<Vec<NodeId>, Box<dyn Error>> {
    let named = nodes(command)?;
    Ok(if named.is_empty() { cluster.nodes() } else { named })
}

fn each(command: &Command, mut act: impl FnMut(NodeId) -> Result<(), String>) -> Result<(), Box<dyn Error>> {
    for node in nodes(command)? {
        act(node)?;
    }
    Ok(())
}

fn filter(command: &Command) -> Result<Filter, Box<dyn Error>> {
    let mut args = command.consume_args();
    let filter = Filter {
        from: args.take_key("from").map(str::parse).transpose()?,
        to: args.take_key("to").map(str::parse).transpose()?,
        kind: args.take_key("kind").map(str::to_owned),
        count: args.take_key("count").map(str::parse).transpose()?.unwrap_or(usize::MAX),
    };
    args.reject_next()?;
    Ok(filter)
}

fn set_disk<P: Protocol>(cluster: &mut Cluster<P>, command: &Command) -> Result<(), Box<dyn Error>> {
    let mut args = command.consume_args();
    let term = args.take_key("term").ok_or("missing term: term=")?.parse()?;
    let node = args.next_pos().ok_or("missing node")?.parse()?;
    let mut terms = Vec::new();
    while let Some(term) = args.next_pos() {
        terms.push(term.parse()?);
    }
    Ok(cluster.set_disk(node, term, &terms)?)
}

fn request<P: Protocol>(cluster: &mut Cluster<P>, command: &Command) -> Result<(), Box<dyn Error>> {
    let mut args = command.consume_args();
    let node = args.next_pos().ok_or("missing node")?.parse()?;
    let call = if command.name == "read" {
        Call::Read { key: key(args.next_pos().ok_or("missing register")?)? }
    } else {
        let new = args.take_key("to").map(str::parse).transpose()?.map(Value);
        let (name, text) = args.next_key().ok_or("missing register")?;
        let value = if text == "nil" { None } else { Some(Value(text.parse()?)) };
        match (new, value) {
            (Some(new), expected) => Call::Cas { key: key(name)?, expected, new },
            (None, Some(value)) => Call::Write { key: key(name)?, value },
            (None, None) => return Err("nil cannot be written".into()),
        }
    };
    args.reject_next()?;
    Ok(cluster.request(node, call)?)
}

fn transact<P: Protocol>(cluster: &mut Cluster<P>, command: &Command) -> Result<(), Box<dyn Error>> {
    let arguments = command.args.get(1..).unwrap_or_default();
    let node = command.consume_args().next_pos().ok_or("missing node")?.parse()?;
    let mop = |argument: &Argument| -> Result<Mop, Box<dyn Error>> {
        Ok(match argument {
            Argument::Positional(name) => Mop::Read { key: key(name)? },
            Argument::KeyValue(name, text) => Mop::Write { key: key(name)?, value: Value(text.parse()?) },
            _ => return Err("a transaction consists of registers (reads) and REGISTER=VALUE (writes)".into()),
        })
    };
    let mops = arguments.iter().map(mop).collect::<Result<_, _>>()?;
    Ok(cluster.request(node, Call::Txn { mops })?)
}

fn call<P: Protocol>(cluster: &mut Cluster<P>, command: &Command) -> Result<(), Box<dyn Error>> {
    let mut args = command.consume_args();
    let node = args.next_pos().ok_or("missing node")?.parse()?;
    let call = serde_json::from_str(args.next_pos().ok_or("missing call")?)?;
    args.reject_next()?;
    Ok(cluster.request(node, call)?)
}

fn change<P: Protocol>(cluster: &mut Cluster<P>, command: &Command) -> Result<(), Box<dyn Error>> {
    let nodes = nodes(command)?;
    let [leader, node] = nodes[..] else {
        return Err(
            "expected two nodes: the one that receives the request, and the one to add or remove".into()
        );
    };
    let change =
        if command.name == "add" { MembershipChange::Add(node) } else { MembershipChange::Remove(node) };
    Ok(cluster.change(leader, change)?)
}

fn key(name: &str) -> Result<Key, String> {
    let place = ["x", "y", "z"].iter().position(|known| *known == name);
    place
        .map(|place| Key(place as u64))
        .ok_or_else(|| format!("unknown register {name:?}: the registers are x, y and z"))
}

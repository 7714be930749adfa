//! The messages between nodes on this machine, from the logs that the nodes write of them.
//!
//! A log has one event a line, with times in nanoseconds since 1970:
//!
//! ```text
//! sent TO TIME KIND [TEXT]
//! received FROM SENT_TIME TIME KIND
//! served TIME CLIENT
//! wrote TIME TEXT
//! synced TIME
//! booted TIME
//! ```
//!
//! A message is identified by its sender, its receiver and the time at which it was sent. That joins the
//! sender's line with the receiver's.

use cluster::{Activity, SentMessage, Traced, mark_synced};
use history::{NodeId, ProcessId, Time};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;

/// The name of a node's message log, in the node's directory. Its format is that of the reference node
/// (`message_log.rs`).
pub const FILE: &str = "messages";

/// The name of that file once its messages were taken.
pub const TRACE_FILE: &str = "trace";

/// Identifies a message. The order is that of sending.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Id {
    /// When it was sent, in nanoseconds since 1970.
    sent_ns: i64,
    from: NodeId,
    to: NodeId,
}

/// Reads the message logs of these nodes in the run directory `run`, and renames the files. Returns the
/// messages in the order in which they were sent. `epoch_ns` is the time at which the clock of the history
/// was at zero, in nanoseconds since 1970. A node without a readable log is skipped.
pub fn take(run: &Path, nodes: &[NodeId], epoch_ns: i64) -> Vec<SentMessage> {
    let mut messages = BTreeMap::new();
    for node in nodes {
        let path = run.join("nodes").join(node.to_string()).join(FILE);
        let Ok(file) = File::open(&path) else { continue };
        // A killed node may have left half a line.
        for line in BufReader::new(file).lines().map_while(Result::ok) {
            add(&mut messages, *node, &line, epoch_ns);
        }
        // If the file cannot be renamed, it is merely left unused.
        let _left = fs::rename(&path, path.with_file_name(TRACE_FILE));
    }
    messages.into_values().collect()
}

/// Adds the message in a line of `node`'s log, or only its arrival time if it is known already. Of a
/// duplicated message, the first arrival counts. Returns `None` for other lines.
fn add(messages: &mut BTreeMap<Id, SentMessage>, node: NodeId, line: &str, epoch_ns: i64) -> Option<()> {
    let words: Vec<&str> = line.splitn(5, ' ').collect();
    let (id, message) = match words[..] {
        ["sent", to, at, kind, ..] => {
            let from = node;
            let to = to.parse().ok()?;
            let message = SentMessage {
                sent: parse_time(at, epoch_ns)?,
                arrives: None,
                from,
                to,
                kind: kind.parse().ok()?,
            };
            (Id { sent_ns: at.parse().ok()?, from, to }, message)
        }
        ["received", from, sent, at, kind] => {
            let from = from.parse().ok()?;
            let to = node;
            let arrives = parse_time(at, epoch_ns);
            let message = SentMessage {
                sent: parse_time(sent, epoch_ns)?,
                arrives,
                from,
                to,
                kind: kind.parse().ok()?,
            };
            (Id { sent_ns: sent.parse().ok()?, from, to }, message)
        }
        _ => return None,
    };
    let known = messages.entry(id).or_insert(message);
    known.arrives = known.arrives.or(message.arrives);
    Some(())
}

/// Converts a time in a log, in nanoseconds since 1970, to one of the history.
fn parse_time(text: &str, epoch_ns: i64) -> Option<Time> {
    let since_epoch = text.parse::<i64>().ok()?.saturating_sub(epoch_ns);
    Some(Time(u64::try_from(since_epoch).unwrap_or(0)))
}

/// Returns what the nodes have done, in the order of time. Each node comes with the text of its
/// [`TRACE_FILE`].
pub fn read_traces(logs: &[(NodeId, String)], epoch_ns: i64) -> Vec<Traced> {
    let mut messages = BTreeMap::new();
    for (node, log) in logs {
        for line in log.lines().filter(|line| line.starts_with("received")) {
            add(&mut messages, *node, line, epoch_ns);
        }
    }

    let mut trace = Vec::new();
    for (node, log) in logs {
        let mut reader = TraceReader { node: *node, epoch_ns, messages: &messages, unsynced: Vec::new() };
        for line in log.lines() {
            if let Some(entry) = reader.read(line, &mut trace) {
                trace.push(entry);
            }
        }
    }
    trace.sort_by_key(|entry| entry.time);
    trace
}

/// Reads the [`TRACE_FILE`] of one node.
struct TraceReader<'m> {
    node: NodeId,
    epoch_ns: i64,
    /// The messages that any node has received.
    messages: &'m BTreeMap<Id, SentMessage>,
    /// The positions in the trace of the node's writes since its last sync or start.
    unsynced: Vec<usize>,
}

impl TraceReader<'_> {
    /// Returns the entry for a line, if it has one. The caller must append it to `trace`, in which a sync
    /// marks the earlier writes.
    fn read(&mut self, line: &str, trace: &mut [Traced]) -> Option<Traced> {
        let parts = if line.starts_with("sent") { 5 } else { 3 };
        let words: Vec<&str> = line.splitn(parts, ' ').collect();
        let (at, activity, text) = match words[..] {
            ["sent", to, at, _, text] if !text.is_empty() => {
                let id = Id { sent_ns: at.parse().ok()?, from: self.node, to: to.parse().ok()? };
                let arrives = self.messages.get(&id).and_then(|message| message.arrives);
                (at, Activity::Sent { to: to.to_owned(), arrives }, text)
            }
            ["served", at, client] => (at, Activity::Served(ProcessId(client.parse().ok()?)), ""),
            ["wrote", at, text] if at.parse::<i64>().is_ok() => {
                self.unsynced.push(trace.len());
                (at, Activity::Wrote { synced: None }, text)
            }
            ["synced", at] => {
                mark_synced(trace, self.unsynced.drain(..), parse_time(at, self.epoch_ns)?);
                return None;
            }
            ["booted", _] => {
                self.unsynced.clear();
                return None;
            }
            _ => return None,
        };
        Some(Traced {
            time: parse_time(at, self.epoch_ns)?,
            node: self.node.to_string(),
            activity,
            text: text.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_logs_of_all_nodes_are_combined() {
        let run = tempfile::tempdir().unwrap();
        let [one, two] = [NodeId(1), NodeId(2)];
        for (node, log) in [
            (one, "sent n2 1000 append\nsent n2 1500 append\nreceived n2 1100 1200 append-reply\nsent n2 16"),
            (two, "received n1 1000 1070 append\nreceived n1 1000 1090 append\nsent n1 1100 append-reply\n"),
        ] {
            let directory = run.path().join(format!("nodes/{node}"));
            fs::create_dir_all(&directory).unwrap();
            fs::write(directory.join(FILE), log).unwrap();
        }
        let found = take(run.path(), &[one, two, NodeId(3)], 1000);
        let message = |sent, arrives: Option<u64>, from, to, kind: &str| SentMessage {
            sent: Time(sent),
            arrives: arrives.map(Time),
            from,
            to,
            kind: kind.parse().unwrap(),
        };
        let expected = [
            message(0, Some(70), one, two, "append"),
            message(100, Some(200), two, one, "append-reply"),
            message(500, None, one, two, "append"),
        ];
        assert_eq!(found, expected);
        assert_eq!(take(run.path(), &[one, two], 1000), [], "the logs are renamed");
    }

    #[test]
    fn a_sync_after_a_restart_does_not_cover_earlier_records() {
        let log = "wrote 1 voted yes\nsent n2 2 yes Yes t5\n\nbooted 3\nwrote 4 aborted t5\nsynced 5\n";
        let trace = read_traces(&[(NodeId(1), log.to_owned())], 0);
        let expected = [
            (Activity::Wrote { synced: None }, "voted yes"),
            (Activity::Sent { to: "n2".to_owned(), arrives: None }, "Yes t5"),
            (Activity::Wrote { synced: Some(Time(5)) }, "aborted t5"),
        ];
        assert_eq!(Vec::from_iter(trace.iter().map(|it| (it.activity.clone(), &*it.text))), expected);
    }
}

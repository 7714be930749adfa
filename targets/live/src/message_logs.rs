//! The messages between nodes on this machine, from the logs that the nodes write of them.

use cluster::SentMessage;
use cluster::internal::{Activity, Traced, mark_synced};
use history::ProcessId;
use history::{NodeId, Time};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;

/// The name of a node's message log, in the node's directory. Its format is that of the reference node
/// (`message_log.rs`).
pub const FILE: &str = "messages";

/// The name of that file once its messages were taken.
pub const TRACE_FILE: &str = "trace";

/// Sender, receiver and time of sending, which identify a message.
type Id = (i64, NodeId, NodeId);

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
        // If it stays, it is only useless.
        let _left = fs::rename(&path, path.with_file_name(TRACE_FILE));
    }
    messages.into_values().collect()
}

/// Adds a message, or the time of its arrival if it was already added. A duplicate arrives once.
fn add(messages: &mut BTreeMap<Id, SentMessage>, node: NodeId, line: &str, epoch_ns: i64) -> Option<()> {
    let time = |text: &str| Some(Time(u64::try_from(text.parse::<i64>().ok()? - epoch_ns).unwrap_or(0)));
    let words: Vec<&str> = line.splitn(5, ' ').collect();
    let (id, message) = match words[..] {
        ["sent", to, at, kind, ..] => {
            let from = node;
            let to = to.parse().ok()?;
            let message = SentMessage { sent: time(at)?, arrives: None, from, to, kind: kind.parse().ok()? };
            ((at.parse().ok()?, from, to), message)
        }
        ["received", from, sent, at, kind] => {
            let from = from.parse().ok()?;
            let to = node;
            let arrives = time(at);
            let message = SentMessage { sent: time(sent)?, arrives, from, to, kind: kind.parse().ok()? };
            ((sent.parse().ok()?, from, to), message)
        }
        _ => return None,
    };
    let known = messages.entry(id).or_insert(message);
    known.arrives = known.arrives.or(message.arrives);
    Some(())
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

    let time = |at: i64| Time(u64::try_from(at.saturating_sub(epoch_ns)).unwrap_or(0));
    let mut trace = Vec::new();
    for (node, log) in logs {
        let mut unsynced = Vec::new();
        let mut read = |line: &str, trace: &mut Vec<Traced>| {
            let parts = if line.starts_with("sent") { 5 } else { 3 };
            let (at, activity, text) = match Vec::from_iter(line.splitn(parts, ' '))[..] {
                ["sent", to, at, _, text] if !text.is_empty() => {
                    let arrived = messages.get(&(at.parse().ok()?, *node, to.parse().ok()?));
                    (
                        at,
                        Activity::Sent { to: to.to_owned(), arrives: arrived.and_then(|it| it.arrives) },
                        text,
                    )
                }
                ["served", at, client] => (at, Activity::Served(ProcessId(client.parse().ok()?)), ""),
                ["wrote", at, text] if at.parse::<i64>().is_ok() => {
                    unsynced.push(trace.len());
                    (at, Activity::Wrote { synced: None }, text)
                }
                ["synced", at] => {
                    mark_synced(trace, unsynced.drain(..), time(at.parse().ok()?));
                    return None;
                }
                ["booted", _] => {
                    unsynced.clear();
                    return None;
                }
                _ => return None,
            };
            Some(Traced {
                time: time(at.parse().ok()?),
                node: node.to_string(),
                activity,
                text: text.to_owned(),
            })
        };
        for line in log.lines() {
            let entry = read(line, &mut trace);
            trace.extend(entry);
        }
    }
    trace.sort_by_key(|it| it.time);
    trace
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

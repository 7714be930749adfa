//! The sequence diagram of an anomaly: only the messages, records and faults that concern it.
//!
//! `subject` decides what the anomaly is about, `selection` finds that in the trace of the nodes,
//! `rows` adds clients and faults and joins equal rows, and `svg` draws them. Servers in the
//! simulator have no trace, so `servers` finds their rows in the bytes that they have sent and written.

mod rows;
mod selection;
mod servers;
mod subject;
mod svg;

pub use servers::{Traffic, is_about_nodes, readable};

use super::course::Sources;
use crate::check::scenario::Names;
use crate::store::files;
use checkers::Anomaly;
use cluster::Traced;
use history::Time;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};
use std::path::Path;
use subject::Subject;

/// The names of the files in a run directory: for the page, and for a bug report.
pub const FILE: &str = "sequence.json";
pub const TEXT_FILE: &str = "sequence.txt";

/// The name of the column of all clients.
const CLIENTS: &str = "clients";

#[derive(Debug, Serialize, Deserialize)]
pub struct Sequence {
    /// The events of its anomaly.
    pub events: Vec<usize>,
    pub rows: Vec<Row>,
    /// What is left out to keep it short.
    pub omitted: Vec<String>,
}

/// One thing that one or several nodes do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    pub time: Time,
    pub kind: RowKind,
    pub text: String,
    /// The nodes that act, or that a fault hits.
    pub nodes: Vec<String>,
    /// The receivers of a message.
    pub to: Vec<String>,
    /// The receivers that the message has not reached.
    pub lost: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RowKind {
    Message,
    /// A node writes a record and syncs it to disk.
    Synced,
    /// A node writes a record without syncing it.
    Unsynced,
    /// A node stops, or runs again.
    Down,
    Up,
    /// Any other fault, or its end.
    Fault,
    Note,
    Violation,
}

/// Returns the names of the nodes that an anomaly is about.
pub fn nodes_of(anomaly: &Anomaly, trace: &[Traced], sources: Sources<'_>) -> BTreeSet<String> {
    Subject::of(anomaly, sources, trace).map(|subject| subject.nodes).unwrap_or_default()
}

impl Sequence {
    /// Draws an anomaly from the trace of its run; `None` if there is no trace.
    pub fn of(anomaly: &Anomaly, trace: &[Traced], sources: Sources<'_>) -> Option<Sequence> {
        if trace.is_empty() {
            return None;
        }
        let subject = Subject::of(anomaly, sources, trace)?;
        let selected = selection::select(&subject, trace);
        let of_nodes = selected.iter().filter_map(|entry| rows::of_entry(entry, &subject)).collect();
        let (rows, omitted) = rows::of(&subject, of_nodes, sources);
        Some(Sequence { events: anomaly.events.clone(), rows, omitted })
    }

    /// Draws an anomaly from the bytes of servers. If there is only the reason why these are not known, the
    /// diagram has the clients, faults and leaders, and names that reason.
    pub fn of_servers(
        anomaly: &Anomaly,
        traffic: Result<Traffic, String>,
        sources: Sources<'_>,
    ) -> Option<Sequence> {
        let mut subject = Subject { is_of_servers: true, ..Subject::of(anomaly, sources, &[])? };
        subject.add_write_that_was_read(sources);
        let (of_nodes, mut omitted) = match traffic {
            Ok(traffic) => {
                servers::follow_redirects(&mut subject, &traffic);
                servers::rows(&subject, &traffic, sources)
            }
            Err(why) => (Vec::new(), vec![format!("what the nodes have sent and written, because {why}")]),
        };
        let (rows, shortened) = rows::of(&subject, of_nodes, sources);
        omitted.extend(shortened);
        Some(Sequence { events: anomaly.events.clone(), rows, omitted })
    }

    /// Calls nodes and keys by the names of a scenario. What is quoted from the bytes of a server stays.
    pub fn rename(&mut self, names: &Names) {
        for row in &mut self.rows {
            for node in row.nodes.iter_mut().chain(&mut row.to).chain(&mut row.lost) {
                *node = names.replace_in(node);
            }
            let (own, quoted) = row.text.split_at(row.text.find('“').unwrap_or(row.text.len()));
            row.text = names.replace_in(own) + quoted;
        }
        for what in &mut self.omitted {
            *what = names.replace_in(what);
        }
    }

    /// Returns the pairs of consecutive steps on each node, such as `gets prepare, syncs entry`. Steps are
    /// named only by their kinds, so runs with the same bug share many pairs.
    pub fn steps(&self) -> BTreeSet<String> {
        let mut steps_by_node = BTreeMap::<&str, Vec<String>>::new();
        for row in &self.rows {
            let kind = row.kind_of_content();
            let step = match row.kind {
                RowKind::Message => format!("sends {kind}"),
                RowKind::Synced => format!("syncs {kind}"),
                RowKind::Unsynced => format!("writes {kind}"),
                RowKind::Down => "stops".to_owned(),
                _ => continue,
            };
            for node in &row.nodes {
                steps_by_node.entry(node).or_default().push(step.clone());
            }
            for receiver in row.to.iter().filter(|receiver| !row.lost.contains(receiver)) {
                steps_by_node.entry(receiver).or_default().push(format!("gets {kind}"));
            }
        }
        steps_by_node.remove(CLIENTS);

        let mut pairs = BTreeSet::new();
        for steps in steps_by_node.values() {
            pairs.extend(steps.windows(2).map(|pair| pair.join(", ")));
        }
        pairs
    }

    /// Reads the diagram of a run, if it has one for this anomaly.
    pub fn read(run: &Path, anomaly: &Anomaly) -> Option<Sequence> {
        let stored: Sequence = files::optional_json(run, FILE)?;
        if stored.events == anomaly.events { Some(stored) } else { None }
    }
}

impl Row {
    fn new(time: Time, kind: RowKind, nodes: Vec<String>, text: String) -> Row {
        Row { time, kind, text, nodes, to: Vec::new(), lost: Vec::new() }
    }

    fn columns(&self) -> impl Iterator<Item = &String> {
        self.nodes.iter().chain(&self.to)
    }

    /// Returns the kind of the message or record, in a word without numbers.
    fn kind_of_content(&self) -> String {
        if self.nodes.iter().any(|node| node == CLIENTS) {
            return "request".to_owned();
        }
        if self.to.iter().any(|receiver| receiver == CLIENTS) {
            // The outcome in a response such as `p3: ok 5`.
            return self.text.split([' ', ':']).nth(2).unwrap_or_default().to_owned();
        }
        let first_word = self.text.split(' ').next().unwrap_or_default();
        if first_word.contains(char::is_numeric) { "entry".to_owned() } else { first_word.to_lowercase() }
    }

    /// Returns the nodes of the row as text, with the receivers of a message.
    fn actors(&self) -> String {
        match self.kind {
            RowKind::Message => format!("{} → {}", self.nodes.join(", "), self.to.join(", ")),
            _ => self.nodes.join(", "),
        }
    }

    fn label(&self) -> String {
        match self.kind {
            RowKind::Synced => format!("syncs to disk: {}", self.text),
            RowKind::Unsynced => format!("writes, NOT synced: {}", self.text),
            _ if self.lost.is_empty() => self.text.clone(),
            _ if self.lost.len() == self.to.len() => format!("{} (LOST)", self.text),
            _ => format!("{} (LOST for {})", self.text, self.lost.join(", ")),
        }
    }
}

impl Display for Sequence {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let width = self.rows.iter().map(|row| row.actors().chars().count()).max().unwrap_or(0);
        for row in &self.rows {
            writeln!(f, "{:>9}  {:width$}  {}", row.time.to_string(), row.actors(), row.label())?;
        }
        for what in &self.omitted {
            writeln!(f, "Not shown: {what}.")?;
        }
        Ok(())
    }
}

//! The results that a scenario has named, and the values that its commands take from them.

use super::names::Names;
use crate::spec::scenario::{COUNTER, Driver, Seen, fields};
use cluster::{Cluster, Session, SharedAnswer};
use history::NodeId;
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// The last call or command with a name.
#[derive(Default)]
pub struct Named {
    /// The number of its line, and how often that was taken.
    pub origin: (usize, u64),
    pub node: Option<NodeId>,
    pub state: Progress,
    /// The connection of a statement in the background, with its driver.
    pub session: Option<(Session, Option<Driver>)>,
    /// The events of its beginning and its end.
    pub events: Vec<usize>,
}

#[derive(Default)]
pub enum Progress {
    /// A call has no outcome yet.
    #[default]
    Calling,
    Running(SharedAnswer),
    Ended(Seen),
}

impl Named {
    /// Returns what it has returned so far.
    pub fn seen(&self) -> Seen {
        match &self.state {
            Progress::Calling => Seen::of_answer(&cluster::Answer::default()),
            Progress::Running(answer) => Seen::of_answer(&answer.lock()),
            Progress::Ended(seen) => seen.clone(),
        }
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.state, Progress::Ended(_))
    }
}

pub type Results = BTreeMap<String, Named>;

/// All that has a value in one command or expectation.
pub struct Values<'v> {
    pub results: &'v Results,
    pub names: &'v Names<'v>,
    pub cluster: &'v dyn Cluster,
    /// The node whose variables count.
    pub node: Option<NodeId>,
    /// How often the line was taken, with this time.
    pub count: u64,
}

impl Values<'_> {
    /// Returns the value of an expression such as `lease.ID`, `old.ip` or `port.client`.
    pub fn get(&self, expression: &str) -> Result<Json, String> {
        let (name, path) = expression.split_once('.').unwrap_or((expression, ""));
        if let Some(named) = self.results.get(name) {
            let seen = named.seen();
            if !seen.has_result() {
                return Err(format!("{name} has no result, because its outcome was `{}`", seen.summary));
            }
            return match path {
                "" => Ok(fields::single(&seen.value).clone()),
                _ => fields::field(&seen.value, path).ok_or_else(|| fields::missing(path, &seen.value)),
            };
        }
        if expression == COUNTER {
            return Ok(self.count.into());
        }

        let nodes = if path.is_empty() { self.names.get(name) } else { self.names.of_word(name) };
        let (node, variable) = match nodes.as_deref() {
            None => (self.node.or(self.cluster.nodes().first().copied()), expression),
            Some([node]) => (Some(*node), if path.is_empty() { "name" } else { path }),
            Some(_) => return Err(format!("{name} stands for several nodes; give one of them a name")),
        };
        let text = self.cluster.render(node.ok_or("there is no node")?, &format!("{{{{ {variable} }}}}"))?;
        Ok(text
            .parse::<i64>()
            .ok()
            .filter(|number| number.to_string() == text)
            .map_or(text.into(), Json::from))
    }
}

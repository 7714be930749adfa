//! What shows that a fault took effect: facts for programs, and the sentence in which a history records them.

use crate::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// A label in the evidence of a power cut. The paths that follow it have lost only changes that the node made
/// during its first start.
pub const FIRST_START_LOSSES: &str = "unsynced since the first start:";

/// One observation, such as the exit of a process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Fact {
    /// What was observed, such as `exited`.
    #[serde(rename = "fact")]
    pub name: &'static str,
    /// The nodes, counts and times of the observation.
    #[serde(flatten)]
    pub values: BTreeMap<&'static str, serde_json::Value>,
}

/// The observations that show the effect of a fault. [`fact!`](crate::fact) creates them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Evidence {
    /// The observations as data. A history does not have them.
    #[serde(skip)]
    pub facts: Vec<Fact>,
    /// The same observations as a sentence for people.
    pub text: String,
}

/// Creates the [`Evidence`] of one observation, from its name, its sentence and its values.
///
/// The sentence is a format string, which may use the values: `fact!("reset", "{node} lost {count}", node,
/// count = 2)`.
#[macro_export]
macro_rules! fact {
    ($name:literal, $text:literal $(, $key:ident $(= $value:expr)?)* $(,)?) => {{
        $($(let $key = $value;)?)*
        $crate::Evidence::of($name, format!($text))$(.with(stringify!($key), &$key))*
    }};
}

impl Evidence {
    /// The text of [`Evidence::of_unseen_syncs`].
    const UNSEEN_SYNCS: &str = "calls of sync() and syncfs() did not reach the disk, so data that only they made durable was lost; \
                                node.log has the cause";

    /// Creates the evidence of one observation without values.
    pub fn of(name: &'static str, text: String) -> Evidence {
        Evidence { facts: vec![Fact { name, values: BTreeMap::new() }], text }
    }

    /// Creates a remark that only people read, such as why one of the nodes was left out.
    pub fn note(text: String) -> Evidence {
        Evidence::of("note", text.clone()).with("text", &text)
    }

    /// Creates the remark of a power cut on a node whose calls of sync(2) and syncfs(2) were not intercepted.
    pub fn of_unseen_syncs() -> Evidence {
        Evidence::note(Evidence::UNSEEN_SYNCS.to_owned())
    }

    /// Adds a value to each fact.
    #[must_use]
    pub fn with(mut self, key: &'static str, value: &impl Serialize) -> Evidence {
        for fact in &mut self.facts {
            fact.values.insert(key, serde_json::to_value(value).unwrap_or_default());
        }
        self
    }

    /// Adds the value `node` to each fact, and begins the sentence with the name of the node.
    #[must_use]
    pub fn of_node(self, node: NodeId) -> Evidence {
        self.after(&format!("{node}: ")).with("node", &node)
    }

    /// Puts words before the sentence.
    #[must_use]
    pub fn after(mut self, words: &str) -> Evidence {
        self.text.insert_str(0, words);
        self
    }

    /// Appends further observations, with `separator` between the two sentences.
    #[must_use]
    pub fn and(mut self, separator: &str, more: Evidence) -> Evidence {
        self.text.extend([separator, &more.text]);
        self.facts.extend(more.facts);
        self
    }

    /// Returns whether it is that of a power cut that has discarded data of files.
    pub fn has_discarded_data(&self) -> bool {
        self.text.contains("data lost in ")
    }

    /// Returns whether it is that of a torn power cut, which has kept some of the unsynced changes.
    pub fn has_kept_data(&self) -> bool {
        self.text.contains(" reached the disk")
    }

    /// Returns whether it is that of a power cut that may have discarded data that the node had synced.
    pub fn has_unseen_syncs(&self) -> bool {
        self.text.contains(Evidence::UNSEEN_SYNCS)
    }

    /// Returns whether it is that of a power cut that has lost nothing, but only by luck.
    pub fn is_of_lucky_cut(&self) -> bool {
        self.has_kept_data() && !self.has_discarded_data()
    }

    /// Combines observations, with `separator` between their sentences.
    pub fn join(parts: impl IntoIterator<Item = Evidence>, separator: &str) -> Evidence {
        parts.into_iter().reduce(|all, next| all.and(separator, next)).unwrap_or_default()
    }
}

/// Creates evidence that is only a sentence, as a history has it.
impl From<String> for Evidence {
    fn from(text: String) -> Evidence {
        Evidence { facts: Vec::new(), text }
    }
}

impl fmt::Display for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The result of an attempt to inject or repair a fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Injection {
    /// The fault took effect. That a command was sent is no evidence.
    Installed(Evidence),
    /// The fault was not injected, for this reason.
    Skipped(String),
    /// It is unknown whether the fault took effect, for this reason.
    Doubtful(String),
}

impl Injection {
    /// Returns the result of a fault that was injected: doubtful if there are any `doubts`, else installed
    /// with what was `seen`.
    pub fn conclude(seen: Vec<Evidence>, mut doubts: Vec<String>, separator: &str) -> Injection {
        if doubts.is_empty() {
            return Injection::Installed(Evidence::join(seen, separator));
        }
        doubts.extend(seen.into_iter().map(|evidence| evidence.text));
        Injection::Doubtful(doubts.join(separator))
    }

    /// Returns the result of a fault that affected no node, given a reason for each node that it names.
    pub fn skipped(reasons: &[impl fmt::Display]) -> Injection {
        if reasons.is_empty() {
            return Injection::Skipped("the fault names no nodes".to_owned());
        }
        Injection::Skipped(crate::wording::joined(reasons, ", "))
    }
}

impl fmt::Display for Injection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Injection::Installed(seen) => write!(f, "installed: {seen}"),
            Injection::Skipped(why) => write!(f, "skipped: {why}"),
            Injection::Doubtful(why) => write!(f, "doubtful: {why}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn facts_keep_their_values_when_their_sentences_are_joined() {
        let pid = 7;
        let exited = fact!("exited", "process {pid} exited after {seconds:.1} s", pid, seconds = 0.26);
        let all = Evidence::join([exited.of_node(NodeId(2)), Evidence::note("n3 was down".to_owned())], "; ");

        assert_eq!(all.to_string(), "n2: process 7 exited after 0.3 s; n3 was down");
        assert_eq!(
            json!(all.facts),
            json!([{"fact": "exited", "node": 2, "pid": 7, "seconds": 0.26}, {"fact": "note", "text": "n3 was down"}])
        );
    }

    #[test]
    fn one_doubt_makes_a_result_doubtful_and_comes_first() {
        let conclude = |doubts| Injection::conclude(vec![fact!("paused", "n1 is paused")], doubts, ", ");

        assert!(matches!(conclude(Vec::new()), Injection::Installed(_)));
        assert_eq!(
            conclude(vec!["n2 has exited".to_owned()]),
            Injection::Doubtful("n2 has exited, n1 is paused".to_owned())
        );
    }
}

//! What shows that a fault took effect: facts for programs, and the sentence in which a history records them.

use crate::{Injection, NodeId};
use serde::Serialize;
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
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Evidence {
    /// The observations as data.
    pub facts: Vec<Fact>,
    /// The same observations as a sentence for people.
    text: String,
}

/// Creates the [`Evidence`] of one observation, from its name, its sentence and its values.
///
/// The sentence is a format string, which may use the values: `fact!("reset", "{node} lost {count}", node,
/// count = 2)`.
#[doc(hidden)]
#[macro_export]
macro_rules! fact {
    ($name:literal, $text:literal $(, $key:ident $(= $value:expr)?)* $(,)?) => {{
        $($(let $key = $value;)?)*
        $crate::internal::Evidence::of($name, format!($text))$(.with(stringify!($key), &$key))*
    }};
}

impl Evidence {
    /// Creates the evidence of one observation without values.
    pub fn of(name: &'static str, text: String) -> Evidence {
        Evidence { facts: vec![Fact { name, values: BTreeMap::new() }], text }
    }

    /// Creates a remark that only people read, such as why one of the nodes was left out.
    pub fn note(text: String) -> Evidence {
        Evidence::of("note", text.clone()).with("text", &text)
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

    /// Combines observations, with `separator` between their sentences.
    pub fn join(parts: impl IntoIterator<Item = Evidence>, separator: &str) -> Evidence {
        parts.into_iter().reduce(|all, next| all.and(separator, next)).unwrap_or_default()
    }
}

impl fmt::Display for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The result of an attempt to inject or repair a fault. A history records it as an [`Injection`], which has
/// only the words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FaultResult {
    /// The fault took effect. That a command was sent is no evidence.
    Installed(Evidence),
    /// The fault was not injected, for this reason.
    Skipped(String),
    /// It is unknown whether the fault took effect, for this reason.
    Doubtful(String),
}

impl FaultResult {
    /// Returns the result of a fault that was injected: doubtful if there are any `doubts`, else installed
    /// with what was `seen`.
    pub fn conclude(seen: Vec<Evidence>, mut doubts: Vec<String>, separator: &str) -> FaultResult {
        if doubts.is_empty() {
            return FaultResult::Installed(Evidence::join(seen, separator));
        }
        doubts.extend(seen.into_iter().map(|evidence| evidence.text));
        FaultResult::Doubtful(doubts.join(separator))
    }

    /// Returns the result of a fault that affected no node, given a reason for each node that it names.
    pub fn skipped(reasons: &[impl fmt::Display]) -> FaultResult {
        if reasons.is_empty() {
            return FaultResult::Skipped("the fault names no nodes".to_owned());
        }
        let reasons: Vec<String> = reasons.iter().map(ToString::to_string).collect();
        FaultResult::Skipped(reasons.join(", "))
    }
}

impl From<FaultResult> for Injection {
    fn from(result: FaultResult) -> Injection {
        match result {
            FaultResult::Installed(evidence) => Injection::Installed(crate::Evidence(evidence.text)),
            FaultResult::Skipped(why) => Injection::Skipped(why),
            FaultResult::Doubtful(why) => Injection::Doubtful(why),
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
        let conclude = |doubts| FaultResult::conclude(vec![fact!("paused", "n1 is paused")], doubts, ", ");

        assert!(matches!(conclude(Vec::new()), FaultResult::Installed(_)));
        assert_eq!(
            conclude(vec!["n2 has exited".to_owned()]),
            FaultResult::Doubtful("n2 has exited, n1 is paused".to_owned())
        );
    }
}

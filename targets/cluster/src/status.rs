//! The numbers that nodes report of themselves, and the rules of a replicated log that they must keep.

use history::{InvariantViolation, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The number of applied indexes whose digests and members are remembered.
const REMEMBERED: usize = 100_000;

/// One report of a node. What it does not report is `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Numbers {
    /// Whether it leads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<bool>,
    /// Its term, epoch or view.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,
    /// The last entry that it knows to be committed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<u64>,
    /// The last entry that it has applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied: Option<u64>,
    /// The last entry in its latest snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<u64>,
    /// The members after the applied entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<String>,
    /// A digest of its state after the applied entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

impl Numbers {
    /// The names of all fields.
    pub const FIELDS: [&str; 7] = ["leader", "term", "commit", "applied", "snapshot", "members", "digest"];

    /// Returns the numbers of a built-in protocol, which has the term 0 if it has no terms.
    pub fn of_protocol(term: u64, commit: u64) -> Numbers {
        Numbers { term: (term > 0).then_some(term), commit: Some(commit), ..Numbers::default() }
    }

    /// Sets the field with this name. A number may be written as a text, and in hexadecimal after `0x`.
    ///
    /// # Errors
    /// If the value does not suit the field.
    pub fn set(&mut self, field: &str, value: &serde_json::Value) -> Result<(), String> {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let number = || {
            let parsed = match text.trim().strip_prefix("0x") {
                Some(digits) => u64::from_str_radix(digits, 16),
                None => text.trim().parse(),
            };
            parsed.map(Some).map_err(|_| format!("`{field}` is {value}, which is no whole number"))
        };
        match field {
            "leader" => {
                let why = || format!("`leader` is {value}, but must be true or false");
                self.leader = Some(value.as_bool().ok_or_else(why)?);
            }
            "term" => self.term = number()?,
            "commit" => self.commit = number()?,
            "applied" => self.applied = number()?,
            "snapshot" => self.snapshot = number()?,
            "members" if let Some(members) = value.as_array() => {
                let mut members: Vec<String> = members.iter().map(ToString::to_string).collect();
                members.sort();
                self.members = Some(members.join(", "));
            }
            "members" => self.members = Some(text),
            "digest" => self.digest = Some(text),
            _ => {}
        }
        Ok(())
    }

    /// Takes the role and the indexes that it lacks from an earlier report.
    pub fn complete_from(&mut self, earlier: Numbers) {
        self.leader = self.leader.or(earlier.leader);
        self.term = self.term.or(earlier.term);
        self.commit = self.commit.or(earlier.commit);
        self.applied = self.applied.or(earlier.applied);
        self.snapshot = self.snapshot.or(earlier.snapshot);
    }

    /// Returns how far the node is in the log.
    pub fn progress(&self) -> Option<u64> {
        self.applied.or(self.commit)
    }
}

/// Checks the reports of all nodes, in the order in which each node has made them.
#[derive(Debug, Default)]
pub struct StatusRules {
    /// The fields whose rules are turned off.
    except: Vec<String>,
    /// The last value of each growing field in the present process of each node.
    last: BTreeMap<(NodeId, &'static str), u64>,
    leaders: BTreeMap<u64, NodeId>,
    /// The latest term that had a leader when the previous process of each node ended.
    terms_before: BTreeMap<NodeId, u64>,
    /// The first report of a digest or of the members, for each applied index.
    states: BTreeMap<(u64, &'static str), (NodeId, String)>,
}

impl StatusRules {
    /// Creates the rules of all fields but these.
    pub fn except(fields: Vec<String>) -> StatusRules {
        StatusRules { except: fields, ..StatusRules::default() }
    }

    /// Notes that the process of a node has ended. The next one may know less, because a commit index need
    /// not be durable, nor a term on which the node has not acted.
    pub fn end_process(&mut self, node: NodeId) {
        self.last.retain(|(of, _), _| *of != node);
        self.terms_before.extend(self.leaders.keys().next_back().map(|term| (node, *term)));
    }

    /// Forgets the leaders and states so far, because a node has lost its data on purpose.
    pub fn forget(&mut self) {
        self.leaders.clear();
        self.terms_before.clear();
        self.states.clear();
    }

    /// Checks a report of a node. `name` returns what the user calls a node.
    ///
    /// # Errors
    /// If it contradicts an earlier report.
    pub fn check(
        &mut self,
        node: NodeId,
        numbers: &Numbers,
        name: impl Fn(NodeId) -> String,
    ) -> Result<(), InvariantViolation> {
        let is_on = |field: &str| !self.except.iter().any(|off| off == field);
        for (field, words, value) in [
            ("term", "term", numbers.term),
            ("commit", "commit index", numbers.commit),
            ("applied", "applied index", numbers.applied),
        ] {
            if let Some(value) = value
                && is_on(field)
                && let Some(before) = self.last.insert((node, field), value).filter(|before| *before > value)
            {
                let story = format!("{} reported the {words} {before}, and then {value}", name(node));
                return Err(violation(
                    "monotonic status",
                    "never goes back while a process lives",
                    field,
                    story,
                ));
            }
        }

        // A majority has stored each term that had a leader, so no later election can be for an earlier one.
        if let (Some(true), Some(term), true) = (numbers.leader, numbers.term, is_on("term"))
            && let Some(before) = self.terms_before.get(&node).filter(|before| **before > term)
            && self.leaders.get(&term) != Some(&node)
        {
            let node = name(node);
            let story = format!("term {before} had a leader, and after a restart {node} won term {term}");
            return Err(violation("monotonic status", "is not forgotten in a restart", "term", story));
        }

        if let (Some(true), Some(term), true) = (numbers.leader, numbers.term, is_on("leader")) {
            let first = *self.leaders.entry(term).or_insert(node);
            if first != node {
                let story =
                    format!("{} and {} both reported to lead in term {term}", name(first), name(node));
                return Err(violation(
                    "election safety",
                    "holds for at most one node in a term",
                    "leader",
                    story,
                ));
            }
        }

        for (field, value) in [("digest", &numbers.digest), ("members", &numbers.members)] {
            let (Some(applied), Some(value), true) = (numbers.applied, value, is_on(field)) else { continue };
            let (first, known) = self.states.entry((applied, field)).or_insert_with(|| (node, value.clone()));
            if known != value {
                let story = format!(
                    "after entry {applied}, {} reported the {field} {known}, and {} reported {value}",
                    name(*first),
                    name(node)
                );
                return Err(violation(
                    "state machine safety",
                    "is equal at equal applied indexes",
                    field,
                    story,
                ));
            }
            if self.states.len() > REMEMBERED {
                self.states.pop_first();
            }
        }
        Ok(())
    }
}

fn violation(property: &str, rule: &str, field: &str, story: String) -> InvariantViolation {
    let source = format!("the rule that `{field}` in the status of a node {rule}");
    InvariantViolation { property: property.to_owned(), source, story }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns the property that these reports violate. A report of `null` ends the process.
    fn violated(except: &str, reports: serde_json::Value) -> Option<String> {
        let mut rules = StatusRules::except(vec![except.to_owned()]);
        for (node, fields) in serde_json::from_value::<Vec<(NodeId, serde_json::Value)>>(reports).unwrap() {
            let mut numbers = Numbers::default();
            match fields.as_object() {
                Some(fields) => fields.iter().for_each(|(field, value)| numbers.set(field, value).unwrap()),
                None => rules.end_process(node),
            }
            if let Err(violation) = rules.check(node, &numbers, |node| node.to_string()) {
                return Some(violation.property);
            }
        }
        None
    }

    #[test]
    fn each_rule_fires_unless_it_is_turned_off() {
        let leads = json!({"leader": true, "term": 2});
        for (field, property, reports) in [
            ("term", "monotonic status", json!([[1, {"term": "0x10"}], [1, {"term": 15}]])),
            ("commit", "monotonic status", json!([[1, {"commit": 2}], [1, {}], [1, {"commit": "1"}]])),
            ("applied", "monotonic status", json!([[1, {"applied": 2}], [1, {"applied": 1}]])),
            ("term", "monotonic status", json!([[1, leads], [2, null], [2, {"leader": true, "term": 1}]])),
            ("leader", "election safety", json!([[1, leads], [1, null], [2, leads]])),
            (
                "digest",
                "state machine safety",
                json!([[1, {"applied": 2, "digest": 7}], [2, {"applied": 2, "digest": 8}]]),
            ),
            (
                "members",
                "state machine safety",
                json!([[1, {"applied": 2, "members": [1]}], [2, {"applied": 2, "members": []}]]),
            ),
        ] {
            assert_eq!(violated("", reports.clone()).as_deref(), Some(property), "{field}");
            assert_eq!(violated(field, reports), None, "{field}");
        }
    }

    #[test]
    fn a_restart_may_lose_the_commit_index_or_resume_an_old_term_and_members_have_no_order() {
        let reports = json!([
            [1, {"leader": true, "term": 1}],
            [2, {"leader": true, "term": 2}],
            [1, {"commit": 5, "applied": 5, "members": [1, 2]}],
            [2, {"commit": 3, "applied": 3, "members": [1]}],
            [1, null],
            [1, {"commit": 0, "leader": true, "term": 1}],
            [2, {"commit": 5, "applied": 5, "members": [2, 1]}],
        ]);
        assert_eq!(violated("", reports), None);
    }
}

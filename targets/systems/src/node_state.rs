//! Reads what a node reports about itself: the records of its commit protocol, and the leader with its term.
//!
//! Client programs and the HTTP driver return both as JSON, which `docs/reference/clients.md`
//! describes. Users write the code that produces it, so each error says what is expected.

use crate::drivers::excerpt;
use crate::variables::NodeVariables;
use history::ledger::{LogPage, Record, Step};
use history::{Call, NodeId, Reply, Value};
use http::Uri;
use serde_json::Value as Json;

const STEPS: &str = "use \"voted_yes\", \"voted_no\", \"pre_committed\", \"committed\", \"aborted\", \
                     \"applied\", {\"began\": [NODE, …]} or {\"heard_yes\": NODE}";

/// The node that has answered, and all nodes that its answer may name.
#[derive(Clone, Copy)]
pub struct Reporter<'a> {
    pub node: NodeId,
    pub nodes: &'a [NodeVariables],
}

impl Reporter<'_> {
    /// Reads the result of a call for which [`Call::reads_node_state`] holds.
    ///
    /// # Errors
    /// If the result is malformed.
    pub fn reply(self, call: &Call, result: &Json) -> Result<Reply, String> {
        match call {
            Call::Ledger { after } => self.ledger(result, *after).map(Reply::Ledger),
            _ => self.leader(result),
        }
    }

    fn leader(self, result: &Json) -> Result<Reply, String> {
        let expected = r#"expected JSON such as {"leader": "n2", "term": 7}"#;
        let Some(leader) = result.get("leader") else {
            return Err(format!("{} has no `leader`; {expected}", quoted(result)));
        };
        let leader = match leader {
            Json::Null | Json::Bool(false) => None,
            Json::String(name) if name.is_empty() => None,
            Json::Bool(true) => Some(self.node),
            name => Some(self.named(name).map_err(|why| format!("{why}, or true if this node leads"))?),
        };
        match (leader, integer(&result["term"])) {
            (Some(leader), Some(term)) => Ok(Reply::Leader(Some((leader, term)))),
            (None, Some(term)) => Ok(Reply::Term(term)),
            (None, None) => Ok(Reply::Leader(None)),
            (Some(_), None) => {
                Err(format!("{} has no `term` that is an integer from 0; {expected}", quoted(result)))
            }
        }
    }

    /// Returns the records after the first `after` ones. A node always returns its whole log.
    fn ledger(self, result: &Json, after: u64) -> Result<LogPage, String> {
        let Some(list) = result.as_array() else {
            let example = r#"[{"txn": 7, "step": "voted_yes"}]"#;
            return Err(format!("{} is not a list of records, such as {example}", quoted(result)));
        };
        let mut records = Vec::new();
        for item in list {
            let record = self.record(item).map_err(|why| format!("the record {}: {why}", quoted(item)))?;
            records.extend(record);
        }

        // A node may join the logs of its coordinator and its participant, or read the records from a table.
        // So a decision before a vote means nothing.
        records.sort_by_key(|record| record.step != Step::VotedYes);
        let records = records.into_iter().skip(usize::try_from(after).unwrap_or(usize::MAX)).collect();
        Ok(LogPage { node: self.node, records, more: false })
    }

    /// Reads a record; `None` if its transaction writes nothing.
    fn record(self, item: &Json) -> Result<Option<Record>, String> {
        let txn = match item.get("txn") {
            Some(Json::Null) => return Ok(None),
            txn => {
                txn.and_then(integer).ok_or("`txn` must be a value that the transaction writes, or null")?
            }
        };
        let attempt = match &item["attempt"] {
            Json::Null => 0,
            attempt => integer(attempt).ok_or("`attempt` must be an integer from 0")?,
        };
        let step = self.step(&item["step"])?;
        Ok(Some(Record { node: self.node, txn: Value(txn), attempt, step, time: None }))
    }

    fn step(self, step: &Json) -> Result<Step, String> {
        if let Some(participants) = step["began"].as_array() {
            let participants: Result<Vec<NodeId>, String> =
                participants.iter().map(|name| self.named(name)).collect();
            return participants.map(Step::Began);
        }
        if let Some(voter) = step.get("heard_yes") {
            return self.named(voter).map(Step::HeardYes);
        }
        serde_json::from_value(step.clone()).map_err(|_| format!("it has no valid `step`; {STEPS}"))
    }

    /// Returns the node with this name or address. A number is refused, because some systems count their
    /// nodes from 0, and the wrong node would then be blamed.
    fn named(self, name: &Json) -> Result<NodeId, String> {
        name.as_str().and_then(|name| node_named(name, self.nodes)).ok_or_else(|| {
            let example = self.nodes.first().map_or("n1", |node| &node.name);
            format!("{} is no node; use a name such as {example:?} or an address", quoted(name))
        })
    }
}

/// Returns the node with this name or address, which may have a scheme and a port.
pub fn node_named(address: &str, nodes: &[NodeVariables]) -> Option<NodeId> {
    let address: Uri = address.parse().ok()?;
    let host = address.host()?;
    let node = nodes.iter().find(|node| node.name == host || node.ip.to_string() == host)?;
    Some(NodeId(node.id))
}

/// Reads an integer, which may be a string of digits.
fn integer<T: std::str::FromStr>(json: &Json) -> Option<T> {
    match json {
        Json::String(digits) => digits.parse().ok(),
        _ => json.to_string().parse().ok(),
    }
}

fn quoted(json: &Json) -> String {
    excerpt(&json.to_string())
}

/// Reads any text as both kinds of answers of the first of three nodes, for fuzzing. Returns the valid ones.
pub fn read_node_state(text: &str) -> Vec<Reply> {
    let Ok(result) = serde_json::from_str(text) else { return Vec::new() };
    let nodes = three_nodes();
    let reporter = Reporter { node: NodeId(1), nodes: &nodes };
    [Call::Leader, Call::Ledger { after: 0 }].iter().flat_map(|call| reporter.reply(call, &result)).collect()
}

fn three_nodes() -> [NodeVariables; 3] {
    [1, 2, 3].map(|id: u8| NodeVariables::at(id.into(), [10, 0, 0, id]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEGAN: &str = r#"{"txn": 7, "step": {"began": ["n1", "10.0.0.2:80"]}}"#;
    const VOTED: &str = r#"{"txn": "7", "step": "voted_yes", "keys": [1]}"#;
    const COMMITTED: &str = r#"{"txn": 7, "step": "committed"}"#;

    fn reply(call: &Call, text: &str) -> Result<Reply, String> {
        Reporter { node: NodeId(1), nodes: &three_nodes() }.reply(call, &serde_json::from_str(text).unwrap())
    }

    fn page(records: &[&str]) -> LogPage {
        match reply(&Call::Ledger { after: 0 }, &format!("[{}]", records.join(","))) {
            Ok(Reply::Ledger(page)) => page,
            other => panic!("{records:?}: {other:?}"),
        }
    }

    #[test]
    fn records_may_have_any_order_and_further_fields() {
        let page = page(&[BEGAN, COMMITTED, r#"{"txn": null, "step": "aborted"}"#, VOTED]);
        let steps: Vec<Step> = page.records.into_iter().map(|record| record.step).collect();
        assert_eq!(steps, [Step::VotedYes, Step::Began(vec![NodeId(1), NodeId(2)]), Step::Committed]);
    }

    #[test]
    fn a_malformed_log_is_refused_with_the_reason() {
        for (text, why) in [
            ("null", "not a list of records"),
            ("{}", "not a list of records"),
            ("[7]", "`txn` must be"),
            (r#"[{"txn": "a-1", "step": "committed"}]"#, "`txn` must be"),
            (r#"[{"txn": 7, "step": "prepared"}]"#, "use \"voted_yes\""),
            (r#"[{"txn": 7, "step": "aborted", "attempt": -1}]"#, "`attempt` must be"),
            (r#"[{"txn": 7, "step": {"began": [1, 2]}}]"#, "1 is no node; use a name such as \"n1\""),
            (r#"[{"txn": 7, "step": {"heard_yes": "n4"}}]"#, "\"n4\" is no node"),
        ] {
            let error = reply(&Call::Ledger { after: 0 }, text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }

    #[test]
    fn a_leader_needs_its_term() {
        for (text, expected) in [
            (r#"{"leader": "n2", "term": 7}"#, Reply::Leader(Some((NodeId(2), 7)))),
            (r#"{"leader": true, "term": "7"}"#, Reply::Leader(Some((NodeId(1), 7)))),
            (r#"{"leader": false, "term": 7}"#, Reply::Term(7)),
            (r#"{"leader": "", "term": 0}"#, Reply::Term(0)),
            (r#"{"leader": null, "term": -1}"#, Reply::Leader(None)),
            (r#"{"leader": null}"#, Reply::Leader(None)),
        ] {
            assert_eq!(reply(&Call::Leader, text), Ok(expected));
        }
        for text in ["null", "{}", r#"{"leader": "n2"}"#, r#"{"leader": 2, "term": 7}"#] {
            assert!(reply(&Call::Leader, text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_garbled_log_names_only_nodes_of_the_cluster() {
        let mut rng = history::Rng::new(1);
        let text = format!("[{BEGAN},{VOTED},{COMMITTED}]");
        let mut beginnings = 0;
        for _ in 0..10_000 {
            let mut bytes = text.clone().into_bytes();
            bytes[rng.below(text.len() as u64) as usize] = b"[]{}\",:049 n"[rng.below(12) as usize];
            for reply in read_node_state(&String::from_utf8(bytes).unwrap()) {
                let Reply::Ledger(page) = reply else { panic!("{reply:?}") };
                for record in page.records {
                    let Step::Began(nodes) = record.step else { continue };
                    assert!(nodes.iter().all(|node| (1..=3).contains(&node.0)), "{nodes:?}");
                    beginnings += 1;
                }
            }
        }
        assert!(beginnings > 100, "{beginnings}");
    }
}

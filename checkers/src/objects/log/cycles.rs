//! Finds transactions that have polled a message before it can have been committed.
//!
//! A message is visible only after its transaction has committed, and a transaction commits after its polls.
//! So the transactions must have an order in which each comes after those whose messages it polled, and after
//! those that ended before it began. These are the cycles that Elle finds in Jepsen's `kafka` workload: G1c,
//! also with edges of processes and of real time.

use super::contents::Logs;
use super::operations::Operation;
use crate::Anomaly;
use history::{Key, Value};
use petgraph::Direction::Incoming;
use petgraph::algo::kosaraju_scc;
use petgraph::graph::{DiGraph, EdgeReference, NodeIndex};
use petgraph::visit::EdgeRef;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Has a node for each operation, and an edge from the sender of a message to each operation that polled it.
type Graph = DiGraph<(), (Key, Value)>;
type Edge<'g> = EdgeReference<'g, (Key, Value)>;

/// The last invocation among an operation and the operations on which it depends.
struct Latest<'g> {
    invoked: usize,
    /// The last edge of the path from the operation with that invocation; `None` if the operation itself was
    /// invoked last.
    edge: Option<Edge<'g>>,
}

/// Returns the anomalies `precommitted read`, `G1c` and `future read` among the operations.
pub(super) fn find(ops: &[Operation<'_>], logs: &Logs) -> Vec<Anomaly> {
    let mut found = Vec::new();
    let graph = graph(ops, logs, &mut found);

    let mut latest: Vec<Latest<'_>> =
        ops.iter().map(|operation| Latest { invoked: operation.op.invoked, edge: None }).collect();
    // Visit the strongly connected components in topological order, so senders come before their readers.
    for component in kosaraju_scc(&graph).iter().rev() {
        let [node] = component[..] else {
            let ending = "So one of them polled a message that was not committed.";
            found.push(anomaly("G1c", &cycle(&graph, component), ending, ops));
            continue;
        };

        // The operation must not have completed before an operation on which it depends was invoked.
        let edges =
            graph.edges_directed(node, Incoming).map(|edge| (latest[edge.source().index()].invoked, edge));
        let Some((invoked, edge)) = edges.max_by_key(|(invoked, _)| *invoked) else { continue };
        let op = &ops[node.index()].op;
        if op.completed.is_some_and(|completed| completed < invoked) {
            let path: Vec<_> =
                std::iter::successors(Some(edge), |edge| latest[edge.source().index()].edge).collect();
            let ending = "But the first of these calls had ended before the last one began.";
            found.push(anomaly("future read", &path, ending, ops));
        } else if invoked > op.invoked {
            latest[node.index()] = Latest { invoked, edge: Some(edge) };
        }
    }
    found
}

/// Builds the graph, and adds the transactions that polled their own messages to `found`.
fn graph(ops: &[Operation<'_>], logs: &Logs, found: &mut Vec<Anomaly>) -> Graph {
    let mut graph = Graph::with_capacity(ops.len(), 0);
    let nodes: Vec<NodeIndex> = ops.iter().map(|_| graph.add_node(())).collect();
    for (reader, operation) in ops.iter().enumerate() {
        let sent: BTreeSet<(Key, Value)> = operation.sends().map(|(key, _, value)| (key, value)).collect();
        let mut senders = BTreeSet::new();
        for (key, _, value) in operation.polled() {
            let Some(message) = logs.get(&key).and_then(|log| log.messages.get(&value)) else { continue };
            if sent.contains(&(key, value)) && message.senders.iter().all(|sender| *sender == reader) {
                let explanation = format!("A transaction polled {value} from {key}, which it sent itself.");
                found.push(Anomaly::new("precommitted read", key, explanation, [operation.op.invoked]));
            } else if let Some(sender) = message.sender()
                && senders.insert(sender)
            {
                graph.add_edge(nodes[sender], nodes[reader], (key, value));
            }
        }
    }
    graph
}

/// Returns a shortest cycle through the first operation of a strongly connected component, against the edges.
fn cycle<'g>(graph: &'g Graph, component: &[NodeIndex]) -> Vec<Edge<'g>> {
    let members: BTreeSet<NodeIndex> = component.iter().copied().collect();
    let Some(&first) = members.first() else { return Vec::new() };

    // A breadth-first search records the edge by which it first reaches each node, including `first` itself.
    let mut reached_by = BTreeMap::new();
    let mut queue = VecDeque::from([first]);
    while let Some(node) = queue.pop_front() {
        for edge in graph.edges(node).filter(|edge| members.contains(&edge.target())) {
            reached_by.entry(edge.target()).or_insert_with(|| {
                queue.push_back(edge.target());
                edge
            });
        }
    }

    let mut cycle = Vec::new();
    let mut node = first;
    while let Some(&edge) = reached_by.get(&node) {
        cycle.push(edge);
        node = edge.source();
        if node == first {
            break;
        }
    }
    cycle
}

/// Explains a path, in which each edge leads to the source of the edge before it.
fn anomaly(name: &str, path: &[Edge<'_>], ending: &str, ops: &[Operation<'_>]) -> Anomaly {
    let mut explanation = String::new();
    let mut events = Vec::new();
    for edge in path {
        let (key, value) = edge.weight();
        let sender = &ops[edge.source().index()].op;
        let reader = &ops[edge.target().index()].op;
        explanation += &format!(
            "A call of {} polled {value} from {key}, which one of {} sent. ",
            reader.process, sender.process
        );
        events.extend([sender.invoked, reader.invoked]);
    }
    explanation += ending;
    Anomaly::new(name, None, explanation, events)
}

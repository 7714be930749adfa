//! The requests and connections that faults have hit, as the rows of a table.

use crate::store::evidence;
use history::{History, NodeId};
use linux::net::internal::Request;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

/// The largest number of rows.
const MAX_ROWS: usize = 2_000;

#[derive(Deserialize)]
struct Hit {
    /// The event with the result of the repair.
    index: usize,
    caller: Option<NodeId>,
    server: NodeId,
    port: u16,
    request: Option<Request>,
}

/// Returns a row for each request between two nodes that a fault has hit, with the time of its repair and the
/// number of hits.
pub fn rows(run: &Path, history: &History) -> Vec<Value> {
    let mut counts = BTreeMap::<_, usize>::new();
    for hit in evidence::read_repairs(run, "hit").iter().filter_map(|fact| Hit::deserialize(fact).ok()) {
        let request = hit.request.map_or_else(|| "a connection".to_owned(), |request| request.to_string());
        *counts.entry((hit.index, hit.caller, hit.server, hit.port, request)).or_default() += 1;
    }

    let row = |((index, caller, server, port, request), count): ((usize, _, _, _, _), _)| {
        let until = super::seconds(history.entries().get(index)?.time);
        Some(
            json!({"until": until, "caller": caller, "server": server, "port": port, "request": request, "count": count}),
        )
    };
    counts.into_iter().filter_map(row).take(MAX_ROWS).collect()
}

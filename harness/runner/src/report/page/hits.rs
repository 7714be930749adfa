//! The requests and connections that faults have hit, as the rows of a table.

use crate::store::evidence;
use history::{History, NodeId};
use linux::net::Request;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

/// The largest number of rows.
const MAX_ROWS: usize = 2_000;

/// A request or connection that a fault has hit, as the evidence of its repair records it.
#[derive(Deserialize)]
struct Hit {
    /// The index in the history of the event with the result of the repair.
    index: usize,
    caller: Option<NodeId>,
    server: NodeId,
    port: u16,
    request: Option<Request>,
}

/// What the hits in one row of the table have in common. The rows are sorted by these fields.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    index: usize,
    caller: Option<NodeId>,
    server: NodeId,
    port: u16,
    request: String,
}

/// Returns a row for each request between two nodes that a fault has hit, with the time of its repair and the
/// number of hits.
pub fn rows(run: &Path, history: &History) -> Vec<Value> {
    let mut counts = BTreeMap::<Group, usize>::new();
    for fact in evidence::read_repairs(run, "hit") {
        let Ok(Hit { index, caller, server, port, request }) = Hit::deserialize(&fact) else { continue };
        let request = match request {
            Some(request) => request.to_string(),
            None => "a connection".to_owned(),
        };
        *counts.entry(Group { index, caller, server, port, request }).or_default() += 1;
    }

    let mut rows = Vec::new();
    for (Group { index, caller, server, port, request }, count) in counts {
        if rows.len() < MAX_ROWS
            && let Some(repair) = history.entries().get(index)
        {
            rows.push(json!({
                "until": super::seconds(repair.time),
                "caller": caller,
                "server": server,
                "port": port,
                "request": request,
                "count": count,
            }));
        }
    }
    rows
}

//! The bodies of the messages between nodes, which the page shows at their arrows.

use super::columns::Columns;
use crate::store::files;
use maelstrom::{JOURNAL, Record};
use std::path::Path;

/// The largest number of bodies on a page, and of characters of each.
const MAX_BODIES: usize = 20_000;
const MAX_CHARACTERS: usize = 400;

/// Returns how many messages of the page precede the first one with a body, and the bodies of the messages
/// that are nearest to the first anomaly. `nodes` are the names of the nodes.
pub fn read(run: &Path, nodes: &[String], columns: &Columns) -> (usize, Vec<String>) {
    let shown = &columns.shown_messages;
    let near = columns.message_at_anomaly;
    // Centre the bodies on the anomaly, as far as they then stay among the messages of the page.
    let first =
        near.saturating_sub(MAX_BODIES / 2).min(shown.end.saturating_sub(MAX_BODIES)).max(shown.start);
    let mut bodies = Vec::new();
    if let Some(journal) = files::optional(files::open(run, JOURNAL)) {
        let all = files::lines(journal).map_while(Result::ok).filter_map(|line| body(&line, nodes));
        bodies = all.skip(first).take(MAX_BODIES.min(shown.len())).collect();
    }
    (first - shown.start, bodies)
}

/// Returns the beginning of the body in a line of the journal, if its message is between two of these nodes.
fn body(line: &[u8], nodes: &[String]) -> Option<String> {
    let record: Record<'_> = serde_json::from_slice(line).ok()?;
    let is_between_nodes = [record.src, record.dest].iter().all(|name| nodes.iter().any(|node| node == name));
    if is_between_nodes { Some(record.body.get().chars().take(MAX_CHARACTERS).collect()) } else { None }
}

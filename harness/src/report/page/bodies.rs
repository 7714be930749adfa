//! The bodies of the messages between nodes, which the page shows at their arrows.

use crate::store::files;
use maelstrom::{JOURNAL, Record};
use std::ops::Range;
use std::path::Path;

/// The largest number of bodies on a page, and of characters of each.
const MAX_BODIES: usize = 20_000;
const MAX_CHARACTERS: usize = 400;

/// Returns the bodies of the `shown` messages that are nearest to the one with the number `near`, and how
/// many precede them on the page. `nodes` are the names of the nodes.
pub fn read(run: &Path, nodes: &[String], shown: &Range<usize>, near: usize) -> (usize, Vec<String>) {
    let first =
        near.saturating_sub(MAX_BODIES / 2).min(shown.end.saturating_sub(MAX_BODIES)).max(shown.start);
    let lines =
        files::optional(files::open(run, JOURNAL)).into_iter().flat_map(files::lines).map_while(Result::ok);
    let body = |line: Vec<u8>| {
        let record: Record<'_> = serde_json::from_slice(&line).ok()?;
        let is_between_nodes =
            [record.src, record.dest].iter().all(|name| nodes.iter().any(|node| node == name));
        if is_between_nodes { Some(record.body.get().chars().take(MAX_CHARACTERS).collect()) } else { None }
    };
    (first - shown.start, lines.filter_map(body).skip(first).take(MAX_BODIES.min(shown.len())).collect())
}

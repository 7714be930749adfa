//! The bodies of the messages between nodes, which the page shows at their arrows.

use maelstrom::{JOURNAL, Record};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::path::Path;

/// The largest number of bodies on a page, and of characters of each.
const MAX_BODIES: usize = 20_000;
const MAX_CHARACTERS: usize = 400;

/// Returns the bodies of the `shown` messages that are nearest to the one with the number `near`, and how many precede them on
/// the page. `nodes` are the names of the nodes.
pub fn read(run: &Path, nodes: &[String], shown: &Range<usize>, near: usize) -> (usize, Vec<String>) {
    let first =
        near.saturating_sub(MAX_BODIES / 2).min(shown.end.saturating_sub(MAX_BODIES)).max(shown.start);
    // In a downloaded run, a link could put any file of this machine into the page.
    let file = Some(run.join(JOURNAL))
        .filter(|path| path.is_file() && !path.is_symlink())
        .and_then(|path| File::open(path).ok());
    let lines = file.into_iter().flat_map(|file| BufReader::new(file).lines().map_while(Result::ok));
    let body = |line: String| {
        let record: Record<'_> = serde_json::from_str(&line).ok()?;
        let is_between_nodes =
            [record.src, record.dest].iter().all(|name| nodes.iter().any(|node| node == name));
        is_between_nodes.then(|| record.body.get().chars().take(MAX_CHARACTERS).collect())
    };
    (first - shown.start, lines.filter_map(body).skip(first).take(MAX_BODIES.min(shown.len())).collect())
}

//! Draws a sequence diagram. Its colours are in the style sheet of the page.
//!
//! The lifelines are on the left and the labels in a column of their own, so that no label crosses a line,
//! however long it is.

use super::{CLIENTS, Row, RowKind, Sequence};
use crate::report::markup::escaped;
use std::collections::BTreeSet;

/// The sizes in pixels: the height of a row, the space for times, the distance of lifelines, and the space
/// for labels.
const ROW: usize = 18;
const TIMES: usize = 105;
const COLUMN: usize = 68;
const LABELS: usize = 800;

impl Sequence {
    pub fn svg(&self) -> String {
        let mut columns = Vec::from_iter(self.rows.iter().flat_map(Row::columns).collect::<BTreeSet<_>>());
        columns.sort_by_key(|name| (*name != CLIENTS, name.len()));
        let x = |name: &String| TIMES + COLUMN * columns.iter().position(|it| *it == name).unwrap_or(0);
        let left = TIMES + COLUMN * columns.len() - COLUMN / 2;
        let width = left + LABELS;
        let height = ROW * (self.rows.len() + 1) + 4;

        let mut parts = Vec::new();
        for name in &columns {
            parts.push(format!(r#"<text class="name" x="{}" y="13">{}</text>"#, x(name), escaped(name)));
        }
        let mut down = BTreeSet::new();
        for (number, row) in self.rows.iter().enumerate() {
            let top = ROW * (number + 1);
            let kind = format!("{:?}", row.kind).to_lowercase();
            parts.push(format!(r#"<g class="{kind}" transform="translate(0 {top})"><rect class="band" width="{width}" height="{ROW}"/>"#));
            match row.kind {
                RowKind::Down => down.extend(&row.nodes),
                _ => down.retain(|node| !row.nodes.contains(node)),
            }
            for name in &columns {
                let class = if down.contains(name) { "life dead" } else { "life" };
                parts.push(format!(r#"<path class="{class}" d="M{} 0v{ROW}"/>"#, x(name)));
            }
            parts.extend(marks(row, &x));

            let label = escaped(&row.label());
            let actors =
                if row.kind == RowKind::Message { String::new() } else { escaped(&row.nodes.join(", ")) };
            parts.push(format!(r#"<text class="time" x="62" y="13">{}</text>"#, row.time));
            parts.push(format!(r#"<text class="label" x="{left}" y="13">{actors} {label}</text></g>"#));
        }
        format!(
            r#"<svg role="img" aria-label="sequence diagram" width="{width}" viewBox="0 0 {width} {height}">{}</svg>"#,
            parts.concat()
        )
    }
}

/// Returns the arrows and symbols of a row. `x` is the position of a lifeline.
fn marks(row: &Row, x: &impl Fn(&String) -> usize) -> Vec<String> {
    let mut marks = Vec::new();
    for from in row.nodes.iter().map(x) {
        marks.push(match row.kind {
            RowKind::Synced | RowKind::Unsynced => {
                format!(r#"<path class="mark" d="M{from} 4h7v10h-14v-10z"/>"#)
            }
            RowKind::Down => format!(r#"<path class="mark" d="M{from} 16l7-14h-14z"/>"#),
            RowKind::Up => format!(r#"<path class="mark" d="M{from} 2l7 14h-14z"/>"#),
            _ => format!(r#"<circle class="mark" cx="{from}" cy="9" r="3.5"/>"#),
        });

        for receiver in &row.to {
            let back: isize = if x(receiver) > from { -9 } else { 9 };
            marks.push(if row.lost.contains(receiver) {
                let end = x(receiver).saturating_add_signed(back);
                format!(r#"<path class="lost" stroke-dasharray="3" d="M{from} 9H{end}"/><path class="lost" d="M{end} 9m-5-5l10 10m0-10l-10 10"/>"#)
            } else {
                format!(r#"<path class="mark" d="M{from} 9H{to}M{to} 9l{back}-4v8z"/>"#, to = x(receiver))
            });
        }
    }
    marks
}

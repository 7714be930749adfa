//! Draws a sequence diagram. Its colours are in the style sheet of the page.
//!
//! Each row has a picture of the lifelines, and beside it a label that the browser wraps. On a narrow screen
//! the label moves below its picture. So no label crosses a line, and no text is scaled down.

use super::{CLIENTS, Row, RowKind, Sequence};
use checkers::markup::escaped;
use std::collections::BTreeSet;

/// The height of a row, in pixels like all sizes here.
const ROW: usize = 18;
/// The space for times, left of the first lifeline.
const TIMES: usize = 94;
/// The least distance between two lifelines.
const COLUMN: usize = 60;
/// The space for each character of a name.
const CHARACTER: usize = 8;

impl Sequence {
    /// Returns the diagram, with an element for each row.
    pub fn html(&self) -> String {
        let names: BTreeSet<&String> = self.rows.iter().flat_map(Row::columns).collect();
        let mut columns: Vec<&String> = names.into_iter().collect();
        // The clients come first, and `n10` after `n9`.
        columns.sort_by_key(|name| (*name != CLIENTS, name.len()));
        let width = TIMES + distance(&columns) * columns.len() - distance(&columns) / 2;
        let svg = format!(r#"<svg width="{width}" height="{ROW}">"#);

        let mut parts = vec![format!("<div>{svg}")];
        for name in &columns {
            let x = lifeline(&columns, name);
            parts.push(format!(r#"<text class="name" x="{x}" y="13">{}</text>"#, escaped(name)));
        }
        parts.push("</svg></div>".to_owned());

        // Each row draws its piece of every lifeline. A node counts as down until it next acts in a row.
        let mut down = BTreeSet::new();
        for row in &self.rows {
            let kind = format!("{:?}", row.kind).to_lowercase();
            parts.push(format!(r#"<div class="{kind}">{svg}"#));
            match row.kind {
                RowKind::Down => down.extend(&row.nodes),
                _ => down.retain(|node| !row.nodes.contains(node)),
            }
            for name in &columns {
                let class = if down.contains(name) { "life dead" } else { "life" };
                let x = lifeline(&columns, name);
                parts.push(format!(r#"<line class="{class}" x1="{x}" x2="{x}" y2="100%"/>"#));
            }
            parts.extend(marks(row, &columns));

            let label = escaped(&row.label());
            let actors =
                if row.kind == RowKind::Message { String::new() } else { escaped(&row.nodes.join(", ")) };
            parts.push(format!(r#"<text class="time" x="62" y="13">{}</text></svg>"#, row.time));
            parts.push(format!("<span>{actors} {label}</span></div>"));
        }
        format!(r#"<figure aria-label="sequence diagram">{}</figure>"#, parts.concat())
    }
}

/// Returns the distance between two lifelines, which leaves room for their names.
fn distance(columns: &[&String]) -> usize {
    columns.iter().map(|name| CHARACTER * (name.chars().count() + 1)).fold(COLUMN, usize::max)
}

/// Returns the horizontal position of the lifeline with this name.
fn lifeline(columns: &[&String], name: &str) -> usize {
    TIMES + distance(columns) * columns.iter().position(|column| *column == name).unwrap_or(0)
}

/// Returns the arrows and symbols of a row.
fn marks(row: &Row, columns: &[&String]) -> Vec<String> {
    let mut marks = Vec::new();
    for node in &row.nodes {
        let from = lifeline(columns, node);
        // A box marks a write to disk, a triangle a stop or a restart, and a dot anything else.
        marks.push(match row.kind {
            RowKind::Synced | RowKind::Unsynced => {
                format!(r#"<path class="mark" d="M{from} 4h7v10h-14v-10z"/>"#)
            }
            RowKind::Down => format!(r#"<path class="mark" d="M{from} 16l7-14h-14z"/>"#),
            RowKind::Up => format!(r#"<path class="mark" d="M{from} 2l7 14h-14z"/>"#),
            _ => format!(r#"<circle class="mark" cx="{from}" cy="9" r="3.5"/>"#),
        });

        for receiver in &row.to {
            let to = lifeline(columns, receiver);
            // From the tip of the arrow to the base of its head.
            let back: isize = if to > from { -9 } else { 9 };
            // A lost message is dashed, and ends in a cross just before its receiver.
            marks.push(if row.lost.contains(receiver) {
                let end = to.saturating_add_signed(back);
                format!(r#"<path class="lost" stroke-dasharray="3" d="M{from} 9H{end}"/><path class="lost" d="M{end} 9m-5-5l10 10m0-10l-10 10"/>"#)
            } else {
                format!(r#"<path class="mark" d="M{from} 9H{to}M{to} 9l{back}-4v8z"/>"#)
            });
        }
    }
    marks
}

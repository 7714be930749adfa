//! Draws the operations of an anomaly: a row for each process, time from left to right.
//!
//! Each operation is a box from its invocation to its completion. The axis keeps the order of the events but
//! is not to scale: the gaps between events start equal, and are widened until the labels fit. The operations
//! that the anomaly cites (`named` in the code) are red and numbered, and a few neighbours are drawn for
//! context. All sizes are in pixels, unless they count letters.

use crate::Anomaly;
use crate::explanation::phrase;
use crate::explanation::picture::{LETTER, LINE, begin, fitted, folded, write_lines};
use crate::faults::fault_requests;
use crate::markup::escaped;
use history::{Call, EventNumber, FaultKind, History, Op, Outcome, ProcessId, Reply};
use std::collections::BTreeMap;
use std::fmt::Write;

/// The number of unrelated operations that are drawn on each side.
const NEIGHBOURS: usize = 3;
/// The largest number of operations that are drawn.
pub(crate) const MAX_OPS: usize = 60;
/// The largest number of faults that are listed.
const MAX_FAULTS: usize = 8;

/// The largest number of letters in a line below the picture.
const MAX_LINE_LETTERS: usize = 150;
/// The width up to which a picture grows for the labels of unrelated operations.
const PREFERRED_WIDTH: usize = 1_100;
/// The limits for the gap between two events, before it is widened for a label.
const GAP: std::ops::RangeInclusive<usize> = 6..=14;
/// The largest number of letters for which an operation of the anomaly is widened.
const MAX_LABEL: usize = 60;
/// The height of the row of a process.
const ROW: usize = 34;
/// The margins to the left of the rows and above them.
const LEFT: usize = 60;
const TOP: usize = 64;

/// The horizontal positions of the events.
struct Axis {
    /// The indexes of the drawn events, ascending.
    events: Vec<usize>,
    /// The x coordinate of each of these events, and of the end.
    places: Vec<usize>,
    width: usize,
}

impl Axis {
    /// Places the events on the axis. `wide` contains the operations with labels that must fit, each with its
    /// number of letters. The labels of the other successful operations fit as far as [`PREFERRED_WIDTH`]
    /// allows.
    fn new(ops: &[Op<'_>], wide: &[(&Op<'_>, usize)]) -> Axis {
        let mut events: Vec<usize> =
            ops.iter().flat_map(|op| [Some(op.invoked), ended(op)]).flatten().collect();
        events.sort_unstable();
        let gap = (PREFERRED_WIDTH / 3 / events.len().max(1)).clamp(*GAP.start(), *GAP.end());
        let mut gaps = vec![gap; events.len() + 1];
        let others =
            ops.iter().filter(|op| op.outcome.is_ok() && wide.iter().all(|(of, _)| of.invoked != op.invoked));
        let others = others.map(|op| (op, short(op).chars().count(), PREFERRED_WIDTH));
        for (op, letters, room) in wide.iter().map(|(op, letters)| (*op, *letters, usize::MAX)).chain(others)
        {
            // Spread the width that the label lacks over the gaps that the operation spans.
            let from = events.partition_point(|at| *at < op.invoked);
            let to =
                ended(op).map_or(events.len(), |end| events.partition_point(|at| *at < end)).max(from + 1);
            let missing_width = (LETTER * letters + 4).saturating_sub(gaps[from..to].iter().sum());
            if LEFT + gaps.iter().sum::<usize>() + missing_width <= room {
                for gap in &mut gaps[from..to] {
                    *gap += missing_width.div_ceil(to - from);
                }
            }
        }
        let mut x = LEFT + 8;
        let mut places = Vec::with_capacity(gaps.len());
        for gap in gaps {
            places.push(x);
            x += gap;
        }
        Axis { events, places, width: x + 8 }
    }

    fn x(&self, event: usize) -> usize {
        self.places[self.events.partition_point(|at| *at < event)]
    }
}

impl Anomaly {
    /// Draws the operations of the anomaly among those around them, and returns the text of an SVG file. The
    /// operations of the anomaly are numbered and listed below, with the faults of that time and, if
    /// `explained` is set, the explanation.
    pub(crate) fn timeline(&self, history: &History, explained: bool) -> String {
        let ops = self.ops_to_draw(history);
        let mut processes: Vec<ProcessId> = ops.iter().map(|op| op.process).collect();
        processes.sort_unstable();
        processes.dedup();
        let named: Vec<&Op<'_>> = ops.iter().filter(|op| self.involves(op)).collect();
        let mut wide = Vec::new();
        for op in &named {
            let letters = self.brief(op).chars().count() + "T10: ".len();
            wide.push((*op, letters.min(MAX_LABEL)));
        }
        let axis = Axis::new(&ops, &wide);

        // The text below the rows lists the operations of the anomaly, the faults and the explanation.
        let mut below: Vec<String> = named.iter().enumerate().map(|(at, op)| listed(at, op)).collect();
        below.extend(faults(history, &axis.events, &self.events));
        if explained {
            below.push(String::new());
            below.extend(self.story.lines().map(str::to_owned));
        }
        let below: Vec<String> = below
            .iter()
            .flat_map(
                |line| if line.is_empty() { vec![String::new()] } else { folded(line, MAX_LINE_LETTERS) },
            )
            .collect();

        let longest = below.iter().map(|line| line.chars().count()).max().unwrap_or(0);
        let width = axis.width.max(2 * 10 + LETTER * longest).max(480);
        let rows = TOP + ROW * processes.len();
        let mut svg = begin(width, rows + 12 + LINE * below.len() + 12, &self.title());
        svg.push_str(LEGEND);
        times(&mut svg, history, &axis, &named);
        for (row, process) in processes.iter().enumerate() {
            let y = TOP + ROW * row + ROW / 2;
            let _ = writeln!(
                svg,
                "<text x=\"10\" y=\"{}\">{}</text>\n<line x1=\"{LEFT}\" y1=\"{y}\" x2=\"{width}\" y2=\"{y}\" \
                 stroke=\"#ddd\"/>",
                y + 4,
                escaped(&fitted(&process.to_string(), (LEFT - 10) / LETTER))
            );
        }
        for op in &ops {
            let row = processes.binary_search(&op.process).unwrap_or(0);
            let number = named.iter().position(|other| other.invoked == op.invoked);
            let to = ended(op).map_or(width, |end| axis.x(end));
            let labels = match number.map(|number| numbered(number, op)) {
                Some(name) => {
                    vec![format!("{name}: {}", self.brief(op)), format!("{name}: {}", short(op)), name]
                }
                None => vec![short(op)],
            };
            draw(&mut svg, op, &labels, number.is_some(), TOP + ROW * row + 5, axis.x(op.invoked), to);
        }
        write_lines(&mut svg, &below, 10, rows + 12 + 12);
        svg.push_str("</svg>\n");
        svg
    }

    fn involves(&self, op: &Op<'_>) -> bool {
        self.events.binary_search(&op.invoked).is_ok()
            || op.completed.is_some_and(|completed| self.events.binary_search(&completed).is_ok())
    }

    /// Returns whether an operation is on another object than the anomaly, and is no part of the anomaly.
    fn is_unrelated(&self, op: &Op<'_>) -> bool {
        self.key.is_some() && !self.involves(op) && op.call.key().is_some_and(|key| Some(key) != self.key)
    }

    /// Returns the operations of the anomaly, and some before and after them on the same object. For an
    /// anomaly without operations, such as a violated invariant of a protocol, returns those before it.
    fn ops_to_draw<'h>(&self, history: &'h History) -> Vec<Op<'h>> {
        let ops: Vec<Op<'h>> = history.ops().filter(|op| !self.is_unrelated(op)).collect();
        let mut near = vec![false; ops.len()];
        for at in (0..ops.len()).filter(|at| self.involves(&ops[*at])) {
            let until = ops.len().min(at + NEIGHBOURS + 1);
            near[at.saturating_sub(NEIGHBOURS)..until].fill(true);
        }
        if !near.contains(&true) {
            let event = self.events.first().copied().unwrap_or(usize::MAX);
            let before = ops.partition_point(|op| op.invoked < event);
            near[before.saturating_sub(2 * NEIGHBOURS)..before].fill(true);
        }
        let mut drawn: Vec<Op<'h>> =
            ops.into_iter().zip(near).filter(|(_, near)| *near).map(|(op, _)| op).collect();
        while drawn.len() > MAX_OPS {
            match drawn.iter().rposition(|op| !self.involves(op)) {
                Some(at) => {
                    drawn.remove(at);
                }
                None => drawn.truncate(MAX_OPS),
            }
        }
        drawn
    }

    /// Names an operation, without the object if the title names it.
    fn brief(&self, op: &Op<'_>) -> String {
        let object = if self.key.is_none() { op.call.key().map(|key| key.to_string()) } else { None };
        match op.call {
            Call::Txn { mops } => phrase::list_mops(mops, op.outcome),
            _ => phrase::operation(op, object.as_deref()),
        }
    }
}

const LEGEND: &str = "<text x=\"10\" y=\"38\" fill=\"#555\"><tspan fill=\"#c00\">red: operations of the anomaly</tspan> · \
                      <tspan fill=\"#369\">blue: others</tspan> · grey: failed · dashed: outcome unknown · widths are not to scale</text>\n";

/// Writes the times at which the operations of the anomaly began and ended, where there is room.
fn times(svg: &mut String, history: &History, axis: &Axis, named: &[&Op<'_>]) {
    let mut events: Vec<usize> =
        named.iter().flat_map(|op| [Some(op.invoked), ended(op)]).flatten().collect();
    events.sort_unstable();
    // `free` is the x coordinate at which the previous time ends.
    let mut free = 0;
    for event in events {
        let Some(entry) = history.entries().get(event) else { continue };
        let x = axis.x(event);
        if x >= free {
            let time = entry.time.to_string();
            let _ = writeln!(svg, "<text x=\"{x}\" y=\"{}\" fill=\"#555\">{time}</text>", TOP - 6);
            free = x + LETTER * (time.chars().count() + 1);
        }
    }
}

/// Lists the last fault of each kind that was in force when the picture begins, and then the faults and
/// repairs up to the end of the anomaly. `drawn` are the events of the picture, `named` those of the anomaly.
fn faults(history: &History, drawn: &[usize], named: &[usize]) -> Vec<String> {
    let Some(&first) = drawn.iter().chain(named).min() else { return Vec::new() };
    let last = named.iter().max().or(drawn.iter().max()).copied().unwrap_or(first);
    let mut in_force: BTreeMap<FaultKind, String> = BTreeMap::new();
    let mut lines = Vec::new();
    // A fault is in force from its request on. Its evidence can come much later, even after the anomaly.
    for request in
        fault_requests(history).iter().filter(|request| request.requested_at <= last && !request.is_skipped())
    {
        let fault = request.fault;
        let begin = request.requested_at;
        let line = format!("{}  {fault}", history.entries()[begin].time);
        let is_pending_repair = fault.is_repair() && request.result.is_none_or(|(done, _)| done >= first);
        if begin >= first || is_pending_repair {
            lines.push(line);
        } else if fault.is_repair() {
            in_force.remove(&fault.kind());
        } else {
            in_force.insert(fault.kind(), line);
        }
    }
    let mut lines: Vec<String> = in_force.into_values().chain(lines).collect();
    let more = lines.len().saturating_sub(MAX_FAULTS);
    lines.truncate(MAX_FAULTS);
    if more > 0 {
        lines.push(format!("and {more} more"));
    }
    if !lines.is_empty() {
        lines.splice(0..0, [String::new(), "Faults and repairs before the end of the anomaly:".to_owned()]);
    }
    lines
}

/// Returns the call with its key and value, and its result if it has one: `read k3 41`.
fn short(op: &Op<'_>) -> String {
    match (op.call, op.outcome) {
        (Call::Txn { mops }, outcome) => phrase::list_mops(mops, outcome),
        (call, Outcome::Ok(reply)) if *reply != Reply::Done => format!("{call} {reply}"),
        (call, _) => call.to_string(),
    }
}

/// Draws an operation with the first of the labels that fits. A part of a label would not identify it.
fn draw(svg: &mut String, op: &Op<'_>, labels: &[String], named: bool, y: usize, from: usize, to: usize) {
    let (fill, stroke) = match (named, op.outcome.is_fail()) {
        (true, _) => ("#ffd9d9", "#c00"),
        (false, true) => ("#f4f4f4", "#bbb"),
        (false, false) => ("#e4eefc", "#69c"),
    };
    let dashes = if ended(op).is_none() { " stroke-dasharray=\"4 3\"" } else { "" };
    let width = to.saturating_sub(from);
    let label = labels.iter().find(|label| LETTER * label.chars().count() + 4 <= width);
    let _ = writeln!(
        svg,
        "<g data-event=\"{}\"><title>{}</title><rect x=\"{from}\" y=\"{y}\" width=\"{width}\" height=\"{}\" rx=\"3\" fill=\"{fill}\" \
         stroke=\"{stroke}\"{dashes}/><text x=\"{}\" y=\"{}\">{}</text></g>",
        EventNumber(op.invoked),
        escaped(&full(op)),
        ROW - 10,
        from + 4,
        y + 16,
        escaped(label.map_or("", String::as_str))
    );
}

/// Returns the event by which the operation had certainly ended, or `None` if it may take effect later.
fn ended(op: &Op<'_>) -> Option<usize> {
    if op.outcome.is_unknown() { None } else { op.completed }
}

/// Describes one operation of the anomaly, for the list below the picture.
fn listed(place: usize, op: &Op<'_>) -> String {
    let end = match op.completed {
        _ if ended(op).is_some() => "",
        Some(_) => ", outcome unknown",
        None => ", never completed",
    };
    format!("{}: {}{end}", numbered(place, op), full(op))
}

/// Returns the name of an operation of the anomaly: `T1` for a transaction, as in explanations, else `1`.
fn numbered(place: usize, op: &Op<'_>) -> String {
    let letter = if matches!(op.call, Call::Txn { .. }) { "T" } else { "" };
    format!("{letter}{}", place + 1)
}

/// Names an operation with its process, object, node and events.
fn full(op: &Op<'_>) -> String {
    let object = op.call.key().map(|key| key.to_string());
    let events = match op.completed {
        Some(end) => phrase::events(EventNumber(op.invoked), EventNumber(end)),
        None => format!("event {}", EventNumber(op.invoked)),
    };
    format!(
        "{}'s {}{} ({events})",
        op.process,
        phrase::operation(op, object.as_deref()),
        op.node.location_suffix()
    )
}

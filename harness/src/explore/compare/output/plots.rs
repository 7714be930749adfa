//! The plots of a comparison. Each is a complete SVG document, so that it can be saved.
//!
//! `over_time` plots one scenario in two panels, throughput and latency, with a curve for each system.
//! `recoveries` plots the recovery time after each fault. Coordinates are SVG user units, and y grows
//! downwards.

use crate::explore::compare::measure::{Spread, quantile};
use crate::explore::compare::timeline::{Period, Timeline};
use crate::explore::compare::{Cell, Comparison, Row};
use crate::report::markup::escaped;

/// The palette of Okabe and Ito, which readers with colour blindness can tell apart, with a darker yellow.
const COLOURS: [&str; 8] =
    ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#000000", "#8c8400"];

const WIDTH: f64 = 1200.0;
/// The top and the bottom of the panels over time.
const TOP: f64 = 48.0;
const BOTTOM: f64 = 218.0;
const PANEL_WIDTH: f64 = 525.0;
/// The colour of the periods in which a fault is in force.
const FAULT_COLOUR: &str = "#e9e9e9";

pub fn colour(column: usize) -> &'static str {
    COLOURS[column % COLOURS.len()]
}

/// Maps values to coordinates.
#[derive(Clone)]
pub struct Axis {
    pub ticks: Vec<f64>,
    is_logarithmic: bool,
}

impl Axis {
    /// Creates an axis from 0 to at least `most`. It has at most 7 steps, each of 1, 2 or 5 times a power of
    /// ten.
    pub fn linear(most: f64) -> Axis {
        let unit = 10_f64.powf((most.max(1.0) / 7.0).log10().floor());
        let step = [1.0, 2.0, 5.0]
            .into_iter()
            .map(|factor| factor * unit)
            .find(|step| 7.0 * step >= most)
            .unwrap_or(10.0 * unit);
        Axis {
            ticks: (0..=(most / step).ceil().max(1.0) as u32).map(|tick| f64::from(tick) * step).collect(),
            is_logarithmic: false,
        }
    }

    /// Creates an axis with a tick at each power of ten. It covers 1 to 10 and all values down to 0.1.
    fn logarithmic(values: impl Iterator<Item = f64>) -> Axis {
        let (least, most) = values
            .fold((1.0_f64, 10.0_f64), |(least, most), value| (least.min(value.max(0.1)), most.max(value)));
        Axis {
            ticks: (least.log10().floor() as i32..=most.log10().ceil() as i32)
                .map(|power| 10_f64.powi(power))
                .collect(),
            is_logarithmic: true,
        }
    }

    /// Returns the coordinate of a value, if the axis leads from the coordinate `from` to `to`.
    pub fn coordinate(&self, value: f64, from: f64, to: f64) -> f64 {
        let low = self.ticks[0];
        let high = self.ticks[self.ticks.len() - 1];
        let offset = self.scaled(value.clamp(low, high)) - self.scaled(low);
        from + (to - from) * offset / (self.scaled(high) - self.scaled(low))
    }

    fn scaled(&self, value: f64) -> f64 {
        if self.is_logarithmic { value.log10() } else { value }
    }
}

pub fn label(x: f64, y: f64, anchor: &str, text: &str) -> String {
    format!(r#"<text x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{}</text>"#, escaped(text))
}

/// Returns the label of a tick, rounded to three decimals to hide floating-point errors.
pub fn tick_text(value: f64) -> String {
    ((value * 1e3).round() / 1e3).to_string()
}

pub fn document(title: &str, height: f64, body: &str) -> String {
    let title = escaped(title);
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" role="img" aria-label="{title}" font-family="sans-serif" font-size="12"><rect width="{WIDTH}" height="{height}" fill="white"/><text x="10" y="18" font-weight="bold">{title}</text>{body}</svg>"#
    )
}

/// A quantity over time. Its axis is the same in all scenarios.
pub struct Panel {
    title: &'static str,
    left: f64,
    axis: Axis,
    /// Returns the quantity in the interval with an index.
    value: fn(&Timeline, usize) -> Option<f64>,
}

/// Returns the panels of throughput and latency.
pub fn panels(comparison: &Comparison) -> [Panel; 2] {
    let timelines: Vec<_> = comparison.cells().flat_map(|cell| &cell.timelines).collect();
    // The burst after an outage would flatten all other lines, so it is cut off.
    let usual =
        quantile(timelines.iter().flat_map(|run| run.throughput.clone()).collect(), 0.95).unwrap_or_default();
    let latency =
        Axis::logarithmic(timelines.iter().flat_map(|run| run.latency_ms.iter().flatten().copied()));
    [
        Panel {
            title: "successful operations per second",
            left: 50.0,
            axis: Axis::linear(1.3 * usual),
            value: |run, interval| run.throughput.get(interval).copied(),
        },
        Panel {
            title: "median latency, ms",
            left: 650.0,
            axis: latency,
            value: |run, interval| *run.latency_ms.get(interval)?,
        },
    ]
}

/// Returns the runs of a cell that are plotted.
fn plotted_runs(cell: &Cell, has_fixed_times: bool) -> &[Timeline] {
    if has_fixed_times || cell.timelines.is_empty() { &cell.timelines } else { &cell.timelines[..1] }
}

/// Plots a scenario. If its runs have their faults at different times, only the first run of each system is
/// shown.
pub fn over_time(row: &Row, panels: &[Panel], has_fixed_times: bool) -> Option<String> {
    let first = row.cells.iter().find_map(|cell| cell.timelines.first())?;
    let columns: Vec<_> = row.cells.iter().map(|cell| plotted_runs(cell, has_fixed_times)).collect();
    let ends = columns.iter().copied().flatten().map(|run| run.interval * run.throughput.len() as f64);
    let time = Axis::linear(ends.fold(0.0, f64::max));

    let mut body = String::new();
    for panel in panels {
        body += &panel.background(&time, &first.faults);
        for (column, runs) in columns.iter().enumerate() {
            body += &panel.curve(&time, runs, colour(column));
        }
    }

    let mut legend = Vec::new();
    for (column, cell) in row.cells.iter().enumerate() {
        if !cell.timelines.is_empty() {
            legend.push((colour(column), cell.measured.system.as_str()));
        }
    }
    if !first.faults.is_empty() {
        legend.push((FAULT_COLOUR, "fault in force"));
    }

    // Lay out the legend in rows below the panels. A character is estimated to be 7 units wide.
    let mut x = 50.0;
    let mut y = BOTTOM + 38.0;
    for (colour, name) in legend {
        let width = 40.0 + 7.0 * name.chars().count() as f64;
        if x + width > WIDTH {
            x = 50.0;
            y += 18.0;
        }
        body += &format!(r#"<path d="M{x} {y}h16v-9h-16z" fill="{colour}"/>"#);
        body += &label(x + 20.0, y, "start", name);
        x += width;
    }
    let shown = if has_fixed_times { "median and range of the runs" } else { "the first run" };
    Some(document(&format!("{}: {shown}", row.title), y + 10.0, &body))
}

impl Panel {
    fn x(&self, time: &Axis, seconds: f64) -> f64 {
        time.coordinate(seconds, self.left, self.left + PANEL_WIDTH)
    }

    fn y(&self, value: f64) -> f64 {
        self.axis.coordinate(value, BOTTOM, TOP)
    }

    /// Draws the periods of faults, the axes and the title.
    fn background(&self, time: &Axis, faults: &[Period]) -> String {
        let left = self.left;
        let right = self.left + PANEL_WIDTH;
        let mut svg = String::new();
        for fault in faults {
            let from = self.x(time, fault.from);
            let to = self.x(time, fault.to);
            svg += &format!(
                r#"<path class="fault" d="M{from:.1} {TOP}V{BOTTOM}H{to:.1}V{TOP}z" fill="{FAULT_COLOUR}"/>"#
            );
        }
        for tick in &self.axis.ticks {
            let y = self.y(*tick);
            svg += &format!(r##"<path d="M{left} {y:.1}H{right}" stroke="#ccc" stroke-width=".5"/>"##);
            svg += &label(left - 6.0, y + 4.0, "end", &tick_text(*tick));
        }
        for tick in &time.ticks {
            svg += &label(self.x(time, *tick), BOTTOM + 16.0, "middle", &format!("{} s", tick_text(*tick)));
        }
        svg + &label(left, TOP - 8.0, "start", self.title)
    }

    /// Draws the median of some runs as a line, and their range as a band. Both have gaps where no run has a
    /// value.
    fn curve(&self, time: &Axis, runs: &[Timeline], colour: &str) -> String {
        let Some(first) = runs.first() else { return String::new() };

        // For each interval with a value, its horizontal coordinate and the spread of the runs.
        let mut points = Vec::new();
        for interval in 0..first.throughput.len() {
            let values: Vec<_> = runs.iter().filter_map(|run| (self.value)(run, interval)).collect();
            let x = self.x(time, (interval as f64 + 0.5) * first.interval);
            points.push(Spread::of(&values).map(|spread| (x, spread)));
        }

        let mut band = String::new();
        let mut line = String::new();
        for piece in points.split(Option::is_none).filter(|piece| !piece.is_empty()) {
            let piece = piece.iter().flatten();
            let lower: String = piece.clone().map(|(x, spread)| self.point(*x, spread.least)).collect();
            let upper: String = piece.clone().rev().map(|(x, spread)| self.point(*x, spread.most)).collect();
            let middle: String = piece.map(|(x, spread)| self.point(*x, spread.median)).collect();
            band += &format!("M{lower}{upper}z");
            line += &format!("M{middle}h0");
        }
        format!(
            r#"<path d="{band}" fill="{colour}" opacity=".12"/><path d="{line}" fill="none" stroke="{colour}" stroke-width="1.6" stroke-linecap="round"/>"#
        )
    }

    /// Returns a point of a path.
    fn point(&self, x: f64, value: f64) -> String {
        format!("{x:.1},{:.1} ", self.y(value))
    }
}

/// Plots the recovery time of each fault as a dot, with a line for each system.
pub fn recoveries(comparison: &Comparison) -> Option<String> {
    const LEFT: f64 = 280.0;
    const RIGHT: f64 = WIDTH - 50.0;

    if comparison.cells().all(|cell| cell.recoveries_ms.is_empty()) {
        return None;
    }
    let axis = Axis::logarithmic(comparison.cells().flat_map(|cell| cell.recoveries_ms.iter().copied()));
    let columns = comparison.columns();
    let bottom = 36.0 + 34.0 * columns.len() as f64;

    let mut body = String::new();
    for tick in &axis.ticks {
        let x = axis.coordinate(*tick, LEFT, RIGHT);
        body += &format!(r##"<path d="M{x:.1} 30V{bottom}" stroke="#ccc" stroke-width=".5"/>"##);
        body += &label(x, bottom + 16.0, "middle", &format!("{} ms", tick_text(*tick)));
    }
    for (column, measured) in columns.iter().enumerate() {
        let y = 50.0 + 34.0 * column as f64;
        body += &label(265.0, y + 4.0, "end", &measured.system);

        let times: Vec<_> = comparison
            .scenarios
            .iter()
            .flat_map(|row| row.cells[column].recoveries_ms.iter().map(|ms| (*ms, &row.title)))
            .collect();
        for (number, (ms, title)) in times.iter().enumerate() {
            let x = axis.coordinate(*ms, LEFT, RIGHT);
            // The dots are scattered vertically, so that those of equal times do not hide each other.
            let y = y - 9.0 + (number * 7 % 19) as f64;
            let colour = colour(column);
            let title = escaped(title);
            body += &format!(
                r#"<circle cx="{x:.1}" cy="{y}" r="3" fill="{colour}" opacity=".55"><title>{title}: {ms:.0} ms</title></circle>"#
            );
        }
        if let Some(median) = quantile(times.iter().map(|(ms, _)| *ms).collect(), 0.5) {
            let x = axis.coordinate(median, LEFT, RIGHT);
            body += &format!(r#"<path d="M{x:.1} {}v28" stroke="black" stroke-width="2"/>"#, y - 14.0);
        }
    }
    Some(document(
        "Time from a fault to the next successful write: a dot for each fault of each run, and their median",
        bottom + 26.0,
        &body,
    ))
}

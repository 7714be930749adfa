//! Shows the results of a scenario against the values of an axis: as a table, and as plots.

use super::matrix::Summary;
use super::plots::{self, colour, document, label, tick_text};
use super::table;
use crate::explore::compare::axis::Axis;
use crate::explore::compare::measure::{Metric, Spread};
use crate::explore::compare::{Cell, Row};
use checkers::Verdict;

/// The width of a panel with its labels, and of its plot alone.
const PANEL_WIDTH: f64 = 600.0;
const PLOT_WIDTH: f64 = 510.0;
/// The same for the height.
const PANEL_HEIGHT: f64 = 240.0;
const PLOT_HEIGHT: f64 = 165.0;

/// One plot, with a line for each system.
struct Panel {
    title: &'static str,
    solid: fn(&Cell) -> Option<f64>,
    dashed: fn(&Cell) -> Option<f64>,
}

const PANELS: [Panel; 5] = [
    Panel {
        title: "latency of writes, ms (solid: median, dashed: 99th percentile)",
        solid: |cell| median(cell, Metric::WriteP50Ms),
        dashed: |cell| median(cell, Metric::WriteP99Ms),
    },
    Panel {
        title: "latency of reads, ms (solid: median, dashed: 99th percentile)",
        solid: |cell| median(cell, Metric::ReadP50Ms),
        dashed: |cell| median(cell, Metric::ReadP99Ms),
    },
    Panel {
        title: "successful operations per second",
        solid: |cell| median(cell, Metric::OkPerSecond),
        dashed: |_| None,
    },
    Panel {
        title: "messages per successful operation",
        solid: |cell| median(cell, Metric::MessagesPerOk),
        dashed: |_| None,
    },
    Panel {
        title: "time from the fault to a new leader, ms (solid: median, dashed: worst run)",
        solid: |cell| Some(Spread::of(&cell.failovers_ms)?.median),
        dashed: |cell| Some(Spread::of(&cell.failovers_ms)?.most),
    },
];

fn median(cell: &Cell, metric: Metric) -> Option<f64> {
    Some(cell.measured.spread(metric)?.median)
}

/// Returns the table of a scenario for a terminal, with a line for each system and value.
pub fn text(row: &Row) -> String {
    let metrics = [
        ("ok/s", Metric::OkPerSecond),
        ("write ms", Metric::WriteP50Ms),
        ("99 %", Metric::WriteP99Ms),
        ("read ms", Metric::ReadP50Ms),
        ("99 %", Metric::ReadP99Ms),
    ];
    let mut heads: Vec<String> = metrics.iter().map(|(head, _)| (*head).to_owned()).collect();
    heads.push("result".to_owned());

    let mut lines = vec![(row.name.clone(), heads)];
    for cell in &row.cells {
        let mut values = Vec::new();
        for (_, metric) in metrics {
            values.push(median(cell, metric).map_or("–".to_owned(), table::number));
        }
        values.push(Summary::of(cell).line());
        lines.push((cell.measured.system.clone(), values));
    }
    table::text(lines)
}

/// Plots a scenario, with two panels side by side; `None` if nothing was measured.
pub fn plot(row: &Row, axis: &Axis) -> Option<String> {
    let panels: Vec<&Panel> =
        PANELS.iter().filter(|panel| row.cells.iter().any(|cell| (panel.solid)(cell).is_some())).collect();
    if panels.is_empty() {
        return None;
    }

    let mut body = String::new();
    for (index, panel) in panels.iter().enumerate() {
        let left = 60.0 + PANEL_WIDTH * (index % 2) as f64;
        let top = 52.0 + PANEL_HEIGHT * (index / 2) as f64;
        body += &format!(r#"<g transform="translate({left} {top})">{}</g>"#, panel.draw(row, axis));
    }

    let mut y = 30.0 + PANEL_HEIGHT * panels.len().div_ceil(2) as f64;
    for (system, cells) in row.cells.chunks(axis.values.len()).enumerate() {
        body += &format!(r#"<path d="M60 {y}h16v-9h-16z" fill="{}"/>"#, colour(system));
        body += &label(80.0, y, "start", axis.system_of(&cells[0].measured.system));
        y += 18.0;
    }
    let title =
        format!("{}, by {}: medians of the runs. A red ring marks an unsafe result.", row.title, axis.name);
    Some(document(&title, y, &body))
}

/// Returns the coordinate of the value with this index. Values need not be numbers, so their gaps are equal.
fn x_of(index: usize, axis: &Axis) -> f64 {
    PLOT_WIDTH * (index as f64 + 0.5) / axis.values.len() as f64
}

impl Panel {
    fn draw(&self, row: &Row, axis: &Axis) -> String {
        let values = row.cells.iter().flat_map(|cell| [(self.solid)(cell), (self.dashed)(cell)]);
        let scale = plots::Axis::linear(values.flatten().fold(0.0, f64::max));

        let mut svg = label(0.0, -10.0, "start", self.title);
        for tick in &scale.ticks {
            let y = scale.coordinate(*tick, PLOT_HEIGHT, 0.0);
            svg += &format!(r##"<path d="M0 {y:.1}H{PLOT_WIDTH}" stroke="#ccc" stroke-width=".5"/>"##);
            svg += &label(-6.0, y + 4.0, "end", &tick_text(*tick));
        }
        for (index, value) in axis.values.iter().enumerate() {
            svg += &label(x_of(index, axis), PLOT_HEIGHT + 16.0, "middle", value);
        }
        svg += &label(PLOT_WIDTH / 2.0, PLOT_HEIGHT + 32.0, "middle", &axis.name);

        for (system, cells) in row.cells.chunks(axis.values.len()).enumerate() {
            svg += &line(cells, self.solid, "none", colour(system), &scale, axis);
            svg += &line(cells, self.dashed, "5 4", colour(system), &scale, axis);
        }
        svg
    }
}

/// Draws a dot for each cell of one system that has a value, and joins the dots of neighbours.
fn line(
    cells: &[Cell],
    value_of: fn(&Cell) -> Option<f64>,
    dashes: &str,
    colour: &str,
    scale: &plots::Axis,
    axis: &Axis,
) -> String {
    let mut dots = String::new();
    let mut path = String::new();
    let mut command = 'M';
    for (index, cell) in cells.iter().enumerate() {
        let Some(value) = value_of(cell) else {
            command = 'M';
            continue;
        };
        let x = x_of(index, axis);
        let y = scale.coordinate(value, PLOT_HEIGHT, 0.0);
        path += &format!("{command}{x:.1} {y:.1}");
        command = 'L';

        dots += &format!(r#"<circle cx="{x:.1}" cy="{y:.1}" r="3" fill="{colour}"/>"#);
        if cell.verdicts.contains(&Verdict::Invalid) {
            dots +=
                &format!(r#"<circle class="ring" cx="{x:.1}" cy="{y:.1}" r="7" fill="none" stroke="red"/>"#);
        }
    }
    format!(
        r#"<path d="{path}" fill="none" stroke="{colour}" stroke-width="1.6" stroke-dasharray="{dashes}"/>{dots}"#
    )
}

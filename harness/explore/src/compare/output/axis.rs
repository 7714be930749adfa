//! Shows the results of a scenario against the values of an axis: as a table, and as plots.

use super::chart::{Chart, Point, Scale, colour};
use super::matrix::Summary;
use super::table;
use crate::compare::axis::Axis;
use crate::compare::measure::{Metric, Spread};
use crate::compare::timeline::Timeline;
use crate::compare::{Cell, Row, count_invalid};
use checkers::Verdict;

/// Returns a quantity of a cell, if it was measured.
type Quantity = fn(&Cell) -> Option<f64>;

/// One plot, with a line for each system.
struct Panel {
    name: &'static str,
    solid: Quantity,
    dashed: Quantity,
    /// Whether it is plotted against the throughput that was reached, if the axis is the rate.
    is_latency: bool,
    /// Whether it is meaningless for a system that is down.
    needs_service: bool,
    /// Whether it is left out if all its values are zero.
    is_of_failures: bool,
}

const USUAL: Panel = Panel {
    name: "",
    solid: |_| None,
    dashed: |_| None,
    is_latency: false,
    needs_service: true,
    is_of_failures: false,
};

const PANELS: [Panel; 7] = [
    Panel {
        name: "unsafe runs, % (solid: under load, dashed: aimed at the fault)",
        solid: |cell| percent(cell.invalid_with_load()),
        dashed: unsafe_percent_if_aimed,
        needs_service: false,
        is_of_failures: true,
        ..USUAL
    },
    Panel {
        name: "time from the fault to a new leader, ms (solid: median, dashed: worst run)",
        solid: |cell| Some(Spread::of(&cell.failovers_ms)?.median),
        dashed: |cell| Some(Spread::of(&cell.failovers_ms)?.most),
        is_of_failures: true,
        ..USUAL
    },
    Panel {
        name: "latency of writes, ms (solid: median, dashed: 99th percentile)",
        solid: |cell| median(cell, Metric::WriteP50Ms),
        dashed: |cell| median(cell, Metric::WriteP99Ms),
        is_latency: true,
        ..USUAL
    },
    Panel {
        name: "aborted operations, %",
        solid: |cell| median(cell, Metric::AbortedPercent),
        is_of_failures: true,
        ..USUAL
    },
    Panel {
        name: "latency of reads, ms (solid: median, dashed: 99th percentile)",
        solid: |cell| median(cell, Metric::ReadP50Ms),
        dashed: |cell| median(cell, Metric::ReadP99Ms),
        is_latency: true,
        ..USUAL
    },
    Panel {
        name: THROUGHPUT,
        solid: |cell| median(cell, Metric::OkPerSecond),
        needs_service: false,
        ..USUAL
    },
    Panel {
        name: "messages per successful operation",
        solid: |cell| median(cell, Metric::MessagesPerOk),
        ..USUAL
    },
];

const THROUGHPUT: &str = "successful operations per second";

fn median(cell: &Cell, metric: Metric) -> Option<f64> {
    Some(cell.measured.spread(metric)?.median)
}

/// Returns the share of unsafe runs in the aimed scenario that has the most.
fn unsafe_percent_if_aimed(cell: &Cell) -> Option<f64> {
    let shares = cell.aimed_verdicts.values().filter_map(|runs| percent((count_invalid(runs), runs.len())));
    shares.reduce(f64::max)
}

fn percent((some, all): (usize, usize)) -> Option<f64> {
    if all == 0 { None } else { Some(100.0 * some as f64 / all as f64) }
}

/// Returns the table of a scenario for a terminal, with a line for each system and value. `differences` has
/// what sets each of these apart.
pub fn text(row: &Row, differences: &[String]) -> String {
    let metrics = [
        ("ok/s", Metric::OkPerSecond),
        ("median write ms", Metric::WriteP50Ms),
        ("99 %", Metric::WriteP99Ms),
        ("median read ms", Metric::ReadP50Ms),
        ("99 %", Metric::ReadP99Ms),
    ];
    let mut heads: Vec<String> = metrics.iter().map(|(head, _)| (*head).to_owned()).collect();
    heads.extend(["result".to_owned(), String::new()]);

    let mut lines = vec![(row.name.clone(), heads)];
    for (column, cell) in row.cells.iter().enumerate() {
        let mut values = Vec::new();
        for (_, metric) in metrics {
            values.push(median(cell, metric).map_or("–".to_owned(), table::number));
        }
        values.push(Summary::of(cell).line());
        values.push(differences.get(column).cloned().unwrap_or_default());
        lines.push((cell.measured.system.clone(), values));
    }
    table::text(lines)
}

/// Plots each quantity that a scenario has measured.
pub fn plots(row: &Row, axis: &Axis) -> Vec<String> {
    let is_shown = |panel: &&Panel| {
        let mut values =
            row.cells.iter().flat_map(|cell| [(panel.solid)(cell), (panel.dashed)(cell)]).flatten();
        values.any(|value| value > 0.0 || !panel.is_of_failures)
    };
    PANELS.iter().filter(is_shown).map(|panel| panel.draw(row, axis)).collect()
}

impl Panel {
    fn draw(&self, row: &Row, axis: &Axis) -> String {
        let values = row.cells.iter().flat_map(|cell| [(self.solid)(cell), (self.dashed)(cell)]).flatten();
        let y =
            if self.is_latency { Scale::fitting(values) } else { Scale::linear(values.fold(0.0, f64::max)) };

        // Values need not be numbers, so their gaps are equal.
        let is_by_throughput = self.is_latency && axis.name == "rate";
        let reached = |cell: &Cell| median(cell, Metric::OkPerSecond);
        let (x, x_name) = if is_by_throughput {
            (Scale::linear(row.cells.iter().filter_map(reached).fold(0.0, f64::max)), THROUGHPUT)
        } else {
            (Scale::of_labels(&axis.values), axis.name.as_str())
        };

        let mut chart = Chart::new(x, y);
        for (system, cells) in row.cells.chunks(axis.values.len()).enumerate() {
            // A later system has smaller dots, so that it does not hide an earlier one with the same values.
            let later_systems = row.cells.len() / axis.values.len() - 1 - system;
            let radius = 2.5 + 1.2 * later_systems.min(3) as f64;
            chart.name(colour(system), axis.system_of(&cells[0].measured.system));
            for (quantity, is_dashed) in [(self.solid, false), (self.dashed, true)] {
                let mut points = Vec::new();
                for (index, cell) in cells.iter().enumerate() {
                    let x = if is_by_throughput { reached(cell) } else { Some(index as f64) };
                    // The few operations and leaders of a system that stays down would make it look fast.
                    let is_down = cell.timelines.iter().any(Timeline::is_down_until_repair);
                    if is_down
                        && self.needs_service
                        && let Some(x) = x
                    {
                        chart.cross(x, colour(system));
                        points.push(None);
                        continue;
                    }
                    let point = x.zip(quantity(cell)).map(|(x, y)| Point { x, y });
                    if let Some(point) = point {
                        chart.dot(point, radius, colour(system), cell.verdicts.contains(&Verdict::Invalid));
                    }
                    points.push(point);
                }
                for piece in points.split(Option::is_none).filter(|piece| !piece.is_empty()) {
                    chart.line(
                        &piece.iter().flatten().copied().collect::<Vec<_>>(),
                        colour(system),
                        is_dashed,
                    );
                }
            }
        }
        chart.finish(&row.title, self.name, x_name)
    }
}

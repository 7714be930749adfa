//! The plots of one scenario: throughput and latency over time, and the distribution of latencies. Each has a
//! curve for each system.

use super::chart::{Chart, Point, Scale, colour};
use crate::compare::measure::{Spread, quantile};
use crate::compare::timeline::Timeline;
use crate::compare::{Cell, Comparison, Row};

/// Returns the scale of throughput, which is the same in all scenarios.
pub fn axis_of_throughput(comparison: &Comparison) -> Scale {
    // The burst after an outage would flatten all other lines, so it is cut off.
    let usual =
        |cell: &Cell| quantile(cell.timelines.iter().flat_map(|run| run.throughput.clone()).collect(), 0.9);
    Scale::linear(1.3 * comparison.cells().filter_map(usual).fold(0.0, f64::max))
}

/// Plots a scenario. If its runs have their faults at different times, only the first run of each system is
/// shown over time.
pub fn of_row(row: &Row, throughput: &Scale, has_fixed_times: bool) -> Vec<String> {
    let runs: Vec<&Timeline> = row.cells.iter().flat_map(|cell| &cell.timelines).collect();
    let Some(first) = runs.first() else { return Vec::new() };
    let time =
        Scale::linear(runs.iter().map(|run| run.interval * run.throughput.len() as f64).fold(0.0, f64::max));
    let latency = Scale::fitting(runs.iter().flat_map(|run| run.latency_ms.iter().flatten().copied()));

    let over_time = |scale: Scale, name: &str, value: fn(&Timeline, usize) -> Option<f64>| {
        let mut chart = Chart::new(time.clone(), scale);
        for fault in &first.faults {
            chart.fault(fault.from, fault.to);
        }
        for (column, cell) in row.cells.iter().enumerate().filter(|(_, cell)| !cell.timelines.is_empty()) {
            let shown = if has_fixed_times { &cell.timelines[..] } else { &cell.timelines[..1] };
            draw_runs(&mut chart, shown, value, colour(column));
            chart.name(colour(column), &cell.measured.system);
        }
        let shown = if has_fixed_times { "median and range of the runs" } else { "the first run" };
        chart.finish(&row.title, &format!("{name} ({shown})"), "seconds")
    };

    vec![
        over_time(throughput.clone(), "successes per second", |run, interval| {
            run.throughput.get(interval).copied()
        }),
        over_time(latency, "median latency, ms", |run, interval| *run.latency_ms.get(interval)?),
        distribution(row),
    ]
}

/// Draws the median of some runs as a line, and their range as a band. Both have gaps where no run has a
/// value. `value` returns the quantity in the interval with an index.
fn draw_runs(chart: &mut Chart, runs: &[Timeline], value: fn(&Timeline, usize) -> Option<f64>, colour: &str) {
    let mut spreads = Vec::new();
    for interval in 0..runs[0].throughput.len() {
        let values: Vec<_> = runs.iter().filter_map(|run| value(run, interval)).collect();
        let seconds = (interval as f64 + 0.5) * runs[0].interval;
        spreads.push(Spread::of(&values).map(|spread| (seconds, spread)));
    }

    for piece in spreads.split(Option::is_none).filter(|piece| !piece.is_empty()) {
        let mut lower = Vec::new();
        let mut middle = Vec::new();
        let mut upper = Vec::new();
        for (x, spread) in piece.iter().flatten().copied() {
            lower.push(Point { x, y: spread.least });
            middle.push(Point { x, y: spread.median });
            upper.push(Point { x, y: spread.most });
        }
        upper.reverse();
        chart.band(&[lower, upper].concat(), colour);
        chart.line(&middle, colour, false);
    }
}

/// Plots the share of successful operations that took at most each latency.
fn distribution(row: &Row) -> String {
    let mut curves = Vec::new();
    for cell in &row.cells {
        let mut points = Vec::new();
        for percent in 0..=100 {
            let latencies = cell.timelines.iter().filter_map(|run| run.percentiles_ms.get(percent).copied());
            points.extend(quantile(latencies.collect(), 0.5).map(|x| Point { x, y: percent as f64 }));
        }
        curves.push(points);
    }

    let mut chart =
        Chart::new(Scale::fitting(curves.iter().flatten().map(|point| point.x)), Scale::linear(100.0));
    for (column, points) in curves.iter().enumerate().filter(|(_, points)| !points.is_empty()) {
        chart.line(points, colour(column), false);
        chart.name(colour(column), &row.cells[column].measured.system);
    }
    chart.finish(&row.title, "% of the successful operations that were at least this fast", "latency, ms")
}

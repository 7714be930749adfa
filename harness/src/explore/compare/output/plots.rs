//! The plots of a comparison. Each is a complete SVG document, so that it can be saved.

use crate::explore::compare::measure::quantile;
use crate::explore::compare::timeline::Timeline;
use crate::explore::compare::{Cell, Comparison, Row};
use crate::report::markup::escaped;

/// The palette of Okabe and Ito, which readers with colour blindness can tell apart, with a darker yellow.
const COLOURS: [&str; 8] =
    ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#000000", "#8c8400"];

const WIDTH: f64 = 1200.0;
/// The top and the bottom of the panels over time.
const TOP: f64 = 48.0;
const BOTTOM: f64 = 218.0;

pub fn colour(column: usize) -> &'static str {
    COLOURS[column % COLOURS.len()]
}

/// Maps values to coordinates.
#[derive(Clone)]
struct Axis {
    ticks: Vec<f64>,
    is_logarithmic: bool,
}

impl Axis {
    fn linear(most: f64) -> Axis {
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

    fn place(&self, value: f64, from: f64, to: f64) -> f64 {
        let scaled = |value: f64| if self.is_logarithmic { value.log10() } else { value };
        let low = self.ticks[0];
        let high = self.ticks[self.ticks.len() - 1];
        from + (to - from) * (scaled(value.clamp(low, high)) - scaled(low)) / (scaled(high) - scaled(low))
    }
}

fn label(x: f64, y: f64, anchor: &str, text: &str) -> String {
    format!(r#"<text x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{}</text>"#, escaped(text))
}

fn tick_text(value: f64) -> String {
    ((value * 1e3).round() / 1e3).to_string()
}

fn document(title: &str, height: f64, body: &str) -> String {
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
    value: fn(&Timeline, usize) -> Option<f64>,
}

/// Returns the panels of throughput and latency.
pub fn panels(comparison: &Comparison) -> [Panel; 2] {
    let timelines = || comparison.cells().flat_map(|cell| &cell.timelines);
    // The burst after an outage would flatten all other lines, so it is cut off.
    let usual =
        quantile(timelines().flat_map(|it| it.throughput.clone()).collect(), 0.95).unwrap_or_default();
    let latency = Axis::logarithmic(timelines().flat_map(|it| it.latency_ms.iter().flatten().copied()));
    [
        Panel {
            title: "successful operations per second",
            left: 50.0,
            axis: Axis::linear(1.3 * usual),
            value: |it, at| it.throughput.get(at).copied(),
        },
        Panel {
            title: "median latency, ms",
            left: 650.0,
            axis: latency,
            value: |it, at| *it.latency_ms.get(at)?,
        },
    ]
}

/// Plots a scenario. If its runs have their faults at different times, only the first run of each system is
/// shown.
pub fn over_time(row: &Row, panels: &[Panel], has_fixed_times: bool) -> Option<String> {
    let runs = |cell: &'_ Cell| cell.timelines.len().min(if has_fixed_times { usize::MAX } else { 1 });
    let first = row.cells.iter().find_map(|cell| cell.timelines.first())?;
    let ends = row
        .cells
        .iter()
        .flat_map(|cell| &cell.timelines[..runs(cell)])
        .map(|it| it.interval * it.throughput.len() as f64);
    let time = Axis::linear(ends.fold(0.0, f64::max));
    let mut body = String::new();

    for panel in panels {
        let left = panel.left;
        let right = panel.left + 525.0;
        let x = |seconds: f64| time.place(seconds, left, right);
        for (from, to) in &first.faults {
            body += &format!(
                r##"<path class="fault" d="M{:.1} {TOP}V{BOTTOM}H{:.1}V{TOP}z" fill="#e9e9e9"/>"##,
                x(*from),
                x(*to)
            );
        }
        for tick in &panel.axis.ticks {
            let y = panel.axis.place(*tick, BOTTOM, TOP);
            body += &format!(
                r##"<path d="M{left} {y:.1}H{right}" stroke="#ccc" stroke-width=".5"/>{}"##,
                label(left - 6.0, y + 4.0, "end", &tick_text(*tick))
            );
        }
        body.extend(
            time.ticks
                .iter()
                .map(|tick| label(x(*tick), BOTTOM + 16.0, "middle", &format!("{} s", tick_text(*tick)))),
        );
        body += &label(left, TOP - 8.0, "start", panel.title);
        body.extend(
            row.cells
                .iter()
                .enumerate()
                .map(|(column, cell)| panel.curve(&cell.timelines[..runs(cell)], colour(column), &x)),
        );
    }

    let mut x = 50.0;
    let mut y = BOTTOM + 38.0;
    let systems = row
        .cells
        .iter()
        .enumerate()
        .filter(|(_, cell)| runs(cell) > 0)
        .map(|(column, cell)| (colour(column), &*cell.measured.system));
    for (colour, name) in systems.chain(first.faults.first().map(|_| ("#e9e9e9", "fault in force"))) {
        let width = 40.0 + 7.0 * name.chars().count() as f64;
        if x + width > WIDTH {
            (x, y) = (50.0, y + 18.0);
        }
        body += &format!(
            r#"<path d="M{x} {y}h16v-9h-16z" fill="{colour}"/>{}"#,
            label(x + 20.0, y, "start", name)
        );
        x += width;
    }
    let shown = if has_fixed_times { "median and range of the runs" } else { "the first run" };
    Some(document(&format!("{}: {shown}", row.title), y + 10.0, &body))
}

impl Panel {
    /// Draws the median of some runs as a line, and their range as a band. Both have gaps where no run has a
    /// value.
    fn curve(&self, runs: &[Timeline], colour: &str, x: &dyn Fn(f64) -> f64) -> String {
        let Some(first) = runs.first() else { return String::new() };
        let points = |at: usize| {
            let values: Vec<_> = runs.iter().filter_map(|run| (self.value)(run, at)).collect();
            let point = |share| {
                Some(format!(
                    "{:.1},{:.1} ",
                    x((at as f64 + 0.5) * first.interval),
                    self.axis.place(quantile(values.clone(), share)?, BOTTOM, TOP)
                ))
            };
            Some([point(0.0)?, point(0.5)?, point(1.0)?])
        };

        let mut band = String::new();
        let mut line = String::new();
        for piece in (0..first.throughput.len())
            .map(points)
            .collect::<Vec<_>>()
            .split(Option::is_none)
            .filter(|piece| !piece.is_empty())
        {
            let edge = |which: usize| piece.iter().flatten().map(move |points| points[which].as_str());
            band += &format!("M{}z", String::from_iter(edge(0).chain(edge(2).rev())));
            line += &format!("M{}h0", String::from_iter(edge(1)));
        }
        format!(
            r#"<path d="{band}" fill="{colour}" opacity=".12"/><path d="{line}" fill="none" stroke="{colour}" stroke-width="1.6" stroke-linecap="round"/>"#
        )
    }
}

/// Plots the recovery time of each fault as a dot, with a line for each system.
pub fn recoveries(comparison: &Comparison) -> Option<String> {
    let all = || comparison.cells().flat_map(|cell| cell.recoveries_ms.iter().copied());
    all().next()?;
    let axis = Axis::logarithmic(all());
    let columns = comparison.columns();
    let x = |ms: f64| axis.place(ms, 280.0, WIDTH - 50.0);
    let bottom = 36.0 + 34.0 * columns.len() as f64;

    let mut body = String::new();
    for tick in &axis.ticks {
        let text = label(x(*tick), bottom + 16.0, "middle", &format!("{} ms", tick_text(*tick)));
        body +=
            &format!(r##"<path d="M{:.1} 30V{bottom}" stroke="#ccc" stroke-width=".5"/>{text}"##, x(*tick));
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
            let x = x(*ms);
            let y = y - 9.0 + (number * 7 % 19) as f64;
            let colour = colour(column);
            let title = escaped(title);
            body += &format!(
                r#"<circle cx="{x:.1}" cy="{y}" r="3" fill="{colour}" opacity=".55"><title>{title}: {ms:.0} ms</title></circle>"#
            );
        }
        if let Some(median) = quantile(times.iter().map(|(ms, _)| *ms).collect(), 0.5) {
            body +=
                &format!(r#"<path d="M{:.1} {}v28" stroke="black" stroke-width="2"/>"#, x(median), y - 14.0);
        }
    }
    Some(document(
        "Time from a fault to the next successful write: a dot for each fault of each run, and their median",
        bottom + 26.0,
        &body,
    ))
}

//! Draws how the chance of an anomaly rises over the time of its run.
//!
//! `tribunal replay --cause` continues a run from several moments with other seeds. The share of these
//! branches that show the anomaly is its chance at that moment. A jump in the chance marks the period in
//! which the anomaly was caused.

use crate::store::cause::{Cause, Moment};
use history::Time;
use serde_json::{Value, json};
use std::fmt::Write;

/// The size of the plot without its margins, and the margins for the labels.
const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 120.0;
const LEFT: f64 = 48.0;
const TOP: f64 = 12.0;

/// Returns the horizontal position of a time, in a plot from the time `first` to the time `last`.
fn x_of(time: Time, first: Time, last: Time) -> f64 {
    LEFT + WIDTH * time.since(first).as_secs_f64() / last.since(first).as_secs_f64().max(1e-3)
}

/// Returns the vertical position of a probability.
fn y_of(chance: f64) -> f64 {
    TOP + HEIGHT * (1.0 - chance)
}

/// Returns what the page shows of a cause: a sentence, a picture, and the period of the jump in seconds.
pub fn shown(cause: &Cause) -> Option<Value> {
    let first = cause.moments.first()?.time;
    let last = cause.moments.last()?.time;

    let width = LEFT + WIDTH + TOP;
    let height = y_of(0.0) + 24.0;
    let right = LEFT + WIDTH;
    let mut svg = format!(
        r#"<svg viewBox="0 0 {width} {height}" width="{width}" role="img" font-size="12" fill="currentColor">"#
    );
    svg += "<title>The share of branches with the anomaly, by the time at which they begin</title>";
    // The grid lines and the labels of the axes.
    for percent in [0, 50, 100] {
        let level = y_of(f64::from(percent) / 100.0);
        let _ = write!(svg, r#"<path d="M{LEFT} {level}H{right}" stroke="var(--line)"/>"#);
        let _ = write!(
            svg,
            r#"<text x="{}" y="{}" text-anchor="end">{percent}%</text>"#,
            LEFT - 8.0,
            level + 4.0
        );
    }
    let below = height - 4.0;
    let _ = write!(
        svg,
        r#"<text x="{LEFT}" y="{below}">{first}</text><text x="{right}" y="{below}" text-anchor="end">{last}</text>"#
    );

    // The curve, with a dot and a tooltip for each moment.
    let points: Vec<String> = cause
        .moments
        .iter()
        .map(|moment| format!("{:.1},{:.1}", x_of(moment.time, first, last), y_of(moment.chance())))
        .collect();
    let _ = write!(
        svg,
        r#"<polyline points="{}" fill="none" stroke="var(--invalid)" stroke-width="2"/>"#,
        points.join(" ")
    );
    for moment in cause.moments.iter().copied() {
        let x = x_of(moment.time, first, last);
        let y = y_of(moment.chance());
        let Moment { time, branches, failed } = moment;
        let _ = write!(
            svg,
            r#"<circle cx="{x:.1}" cy="{y:.1}" r="3.5" fill="var(--invalid)"><title>{time}: {failed} of {branches}</title></circle>"#
        );
    }

    let jump = cause.jump().map(|pair| pair.map(|moment| super::seconds(moment.time)));
    Some(json!({"text": cause.conclusion(), "svg": svg + "</svg>", "jump": jump}))
}

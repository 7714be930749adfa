//! What each cell of the matrix says, and the costs below it.

use super::table;
use crate::explore::compare::measure::Metric;
use crate::explore::compare::scenario::{NO_FAULT, RANDOM};
use crate::explore::compare::timeline::Timeline;
use crate::explore::compare::{Cell, Comparison, Row};
use checkers::Verdict;
use serde::Serialize;

/// A time in doubt below this many milliseconds is ended by an ordinary timeout or a repeated message.
const BLOCKED_MS: f64 = 1000.0;
/// A system that serves a smaller share of its operations is degraded.
const HEALTHY_PERCENT: f64 = 90.0;
/// From this factor on, a higher latency under the fault is shown.
const SLOWER: f64 = 4.0;

/// The result of a cell in a few words.
#[derive(Serialize)]
pub struct Summary {
    /// The class of its colour.
    grade: &'static str,
    safety: String,
    availability: String,
    details: Vec<String>,
}

impl Summary {
    pub fn of(cell: &Cell) -> Summary {
        let mark = if cell.outside_guarantees { "†" } else { "" };
        let plain =
            |grade, safety: String, details| Summary { grade, safety, availability: String::new(), details };
        let Some(worst) = cell.verdicts.iter().copied().max() else {
            return plain("untested", "not tested".to_owned(), Vec::new());
        };
        if worst == Verdict::Invalid {
            let invalid = cell.verdicts.iter().filter(|it| **it == worst).count();
            return plain(
                "unsafe",
                format!("UNSAFE{mark}"),
                vec![format!("in {invalid} of {} runs", cell.verdicts.len())],
            );
        }

        let spread = |metric| cell.measured.spread(metric).unwrap_or_default();
        let down = spread(Metric::UnavailableMs);
        let blocked = spread(Metric::BlockedMs);
        let [_, served, _] = spread(Metric::ServedPercent);
        let all = |holds: fn(&Timeline) -> bool| cell.timelines.iter().all(holds);
        let is_stuck = all(Timeline::is_down_until_repair);
        let availability = match down[2] > 0.0 {
            true => format!("down {}", seconds(down)),
            false if served < HEALTHY_PERCENT => "partly up".to_owned(),
            false => "up".to_owned(),
        };

        let until = if all(Timeline::ends_in_outage) { "until the run ends" } else { "until the repair" };
        let mut details = vec![if is_stuck { until.to_owned() } else { format!("{served:.0} % ok") }];
        let slowdown = spread(Metric::FaultyP50Ms)[1] / spread(Metric::CalmP50Ms)[1];
        if blocked[2] >= BLOCKED_MS {
            details.push(format!("blocked {:.1} s", blocked[2] / 1e3));
        } else if slowdown >= SLOWER && slowdown.is_finite() && !is_stuck {
            details.push(format!("{slowdown:.0}× slower"));
        }

        let grade = match worst {
            _ if is_stuck => "stuck",
            Verdict::Unknown => "untested",
            _ if served < HEALTHY_PERCENT || details.len() > 1 => "degraded",
            _ => "good",
        };
        Summary {
            grade,
            safety: format!("{}{mark}", if worst == Verdict::Valid { "safe" } else { "undecided" }),
            availability,
            details,
        }
    }

    pub fn line(&self) -> String {
        let parts = [&self.safety, &self.availability]
            .into_iter()
            .chain(&self.details)
            .filter(|part| !part.is_empty());
        Vec::from_iter(parts.map(String::as_str)).join(", ")
    }
}

/// Returns the range of some milliseconds in seconds; only the median if the runs nearly agree.
fn seconds([least, median, most]: [f64; 3]) -> String {
    if most - least <= (0.15 * median).max(100.0) {
        format!("{:.1} s", median / 1e3)
    } else {
        format!("{:.1}–{:.1} s", least / 1e3, most / 1e3)
    }
}

/// Explains the words in the cells.
pub fn legend(comparison: &Comparison) -> String {
    let mut text = "Safe: these runs had no anomaly. Down: the total time without a successful write. Ok: the operations of the fault's period that succeeded.".to_owned();
    if comparison.cells().any(|cell| cell.measured.spread(Metric::BlockedMs).is_some()) {
        text += " Blocked: the longest time that a transaction held locks without a decision, if over 1 s.";
    }
    if comparison.cells().any(|cell| cell.outside_guarantees) {
        text += " †: the system does not promise to survive this fault.";
    }
    text
}

/// Returns why the cells of a row are not safe.
pub fn remarks(row: &Row) -> Vec<String> {
    let remark = |cell: &Cell| {
        let failed = cell.run.as_ref().filter(|_| cell.verdicts.iter().any(|it| *it != Verdict::Valid));
        let failed = failed.map(|run| format!("{} (the run {run})", cell.measured.verdict));
        let why = cell.untested.as_ref().map(|why| format!("not tested: {why}")).or(failed)?;
        Some(format!("{} in {} is {why}", cell.measured.system, row.name))
    };
    row.cells.iter().filter_map(remark).collect()
}

/// One cost of an operation, for each column.
#[derive(Serialize)]
pub struct Cost {
    pub name: String,
    pub cells: Vec<CostCell>,
}

#[derive(Serialize)]
pub struct CostCell {
    pub text: String,
    /// The median in percent of the largest in the row; `None` if the columns cannot be compared.
    share: Option<u32>,
    is_best: bool,
}

/// Returns the row in which costs are measured.
pub fn row_of_costs(comparison: &Comparison) -> Option<&Row> {
    comparison.row(NO_FAULT).or(comparison.row(RANDOM))
}

pub fn costs(comparison: &Comparison) -> Vec<Cost> {
    let Some(Row { cells, .. }) = row_of_costs(comparison) else { return Vec::new() };
    let is_comparable =
        cells.windows(2).all(|pair| pair[0].measured.workload() == pair[1].measured.workload());

    let cost = |(metric, name): (Metric, &str)| {
        let median = |cell: &Cell| Some(cell.measured.spread(metric)?[1]);
        let most = cells.iter().filter_map(median).reduce(f64::max)?;
        let best = clear_minimum(&cells.iter().map(|cell| cell.measured.values(metric)).collect::<Vec<_>>())
            .filter(|_| is_comparable);

        let cells = cells.iter().enumerate().map(|(column, cell)| CostCell {
            text: table::cell(cell.measured.values(metric)),
            share: median(cell)
                .filter(|_| is_comparable && most > 0.0)
                .map(|value| (100.0 * value / most).round() as u32),
            is_best: best == Some(column),
        });
        Some(Cost { name: name.to_owned(), cells: cells.collect() })
    };
    let names = [
        (Metric::CalmP50Ms, "median latency, ms"),
        (Metric::MessagesPerOk, "messages per operation"),
        (Metric::BytesPerOk, "bytes per operation"),
        (Metric::SyncsPerOk, "syncs per operation"),
    ];
    names.into_iter().filter_map(cost).collect()
}

/// Returns the column whose values lie below those of each other column, by more than the values of either
/// vary. Fewer than three runs do not show the noise.
fn clear_minimum(columns: &[&[f64]]) -> Option<usize> {
    let range = |values: &&[f64]| {
        if values.len() >= 3 {
            Some(values.iter().fold((f64::MAX, f64::MIN), |(low, high), it| (low.min(*it), high.max(*it))))
        } else {
            None
        }
    };
    let ranges = columns.iter().map(range).collect::<Option<Vec<_>>>().filter(|ranges| ranges.len() > 1)?;

    let beats = |(low, high): (f64, f64), other: (f64, f64)| {
        other.0 - high > (high - low).max(other.1 - other.0).max(0.05 * other.0)
    };
    ranges
        .iter()
        .position(|range| ranges.iter().filter(|other| beats(*range, **other)).count() == ranges.len() - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_column_wins_within_the_noise() {
        let low = &[10.0, 11.0, 12.0][..];
        let near = &[13.0, 14.0, 15.0][..];
        let far = &[20.0, 21.0, 22.0][..];
        assert_eq!(clear_minimum(&[far, low]), Some(1));
        for columns in [
            &[far, low, near][..],
            &[low],
            &[&far[..1], &low[..1]],
            &[far, low, &[]],
            &[&[100.0; 3], &[101.0; 3]],
        ] {
            assert_eq!(clear_minimum(columns), None, "{columns:?}");
        }
    }
}

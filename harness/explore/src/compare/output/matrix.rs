//! Summarises the cells of the comparison matrix, and computes the table of costs below it.
//!
//! A cell holds the runs of one system in one failure scenario. Its `Summary` states whether the system was
//! safe, and how available it was. A `Cost` is a row such as messages per operation. A column is marked as
//! the best only if its lead exceeds the variation between runs.

use super::table;
use crate::compare::measure::{Metric, Spread};
use crate::compare::scenario::{NO_FAULT, RANDOM};
use crate::compare::timeline::{Settled, Timeline};
use crate::compare::{Cell, Comparison, Row};
use checkers::Verdict;
use serde::Serialize;

/// A time in doubt below this many milliseconds is ended by an ordinary timeout or a repeated message.
const BLOCKED_MS: f64 = 1000.0;
/// A system that serves a smaller share of its operations is degraded.
pub const HEALTHY_PERCENT: f64 = 90.0;
/// By how many points that share must rise during a fault to show a recovery.
const RECOVERY_POINTS: f64 = 5.0;
/// From this factor on, a higher latency under the fault is shown.
const SLOWER: f64 = 4.0;
/// Fewer runs do not show the noise, so no column counts as the best.
const MIN_RUNS: usize = 3;
/// The share of the next lowest cost by which the best column must lead.
pub const MIN_LEAD: f64 = 0.05;

/// Durations nearly agree if their range is at most this share of their median, or at most `AGREEING_MS`.
const AGREEING_SHARE: f64 = 0.15;
const AGREEING_MS: f64 = 100.0;

/// The result of a cell in a few words.
#[derive(Serialize)]
pub struct Summary {
    /// The CSS class that colours the cell.
    grade: &'static str,
    safety: String,
    availability: String,
    details: Vec<String>,
}

impl Summary {
    /// Creates a summary that says nothing about availability.
    fn of_safety(grade: &'static str, safety: String, details: Vec<String>) -> Summary {
        Summary { grade, safety, availability: String::new(), details }
    }

    pub fn of(cell: &Cell) -> Summary {
        let mark = if cell.outside_guarantees { "†" } else { "" };
        let Some(worst) = cell.verdicts.iter().copied().max() else {
            return Summary::of_safety("untested", "not tested".to_owned(), Vec::new());
        };
        if worst == Verdict::Invalid {
            let (invalid, runs) = cell.invalid_with_load();
            let aimed = cell.aimed.iter().find(|(_, verdict)| **verdict == worst);
            let lost = lost_under_load(cell);
            let mut details = vec![match aimed {
                Some((name, _)) if invalid == 0 => format!("in the aimed scenario {name}"),
                _ => format!("in {invalid} of {runs} runs"),
            }];
            match (lost, cell.lost_in_aimed) {
                (Some(lost), _) => details.push(format!("lost writes: {lost}")),
                (None, 0) => {}
                (None, lost) => details.push(format!("lost writes: {lost} if aimed, none seen under load")),
            }
            return Summary::of_safety("unsafe", format!("UNSAFE{mark}"), details);
        }

        let [down, blocked, served, faulty, calm] = [
            Metric::UnavailableMs,
            Metric::BlockedMs,
            Metric::ServedPercent,
            Metric::FaultyP50Ms,
            Metric::CalmP50Ms,
        ]
        .map(|metric| cell.measured.spread(metric).unwrap_or_default());
        // Without a fault, a transaction aborts because of another one, and the system has answered it.
        let has_faults = cell.timelines.iter().any(|run| !run.faults.is_empty());
        let aborted =
            cell.measured.spread(Metric::AbortedPercent).filter(|_| !has_faults).unwrap_or_default();
        let succeeded = served.least;
        let served = succeeded + aborted.most;
        let is_contended = aborted.most > 0.0 && served >= HEALTHY_PERCENT;
        let recovered = recovered(cell).filter(|_| served < HEALTHY_PERCENT);
        // A longer failover shows as the time in which the system was down.
        let has_short_failover = down.most == 0.0 && !cell.failovers_ms.is_empty();
        let resumed = Spread::of(&cell.recoveries_ms).filter(|_| has_short_failover);
        let availability = if down.most > 0.0 && !is_contended {
            format!("down {}", seconds(down))
        } else if recovered.is_some() {
            "partly up at first".to_owned()
        } else if served < HEALTHY_PERCENT {
            "partly up".to_owned()
        } else if resumed.is_some() {
            "fails over".to_owned()
        } else {
            "up".to_owned()
        };

        let stuck_runs = cell.timelines.iter().filter(|run| run.is_down_until_repair()).count();
        let is_stuck = stuck_runs == cell.timelines.len();
        let until = if cell.timelines.iter().all(Timeline::ends_in_outage) {
            "until the run ends"
        } else {
            "until the repair"
        };
        let mut details = vec![if is_stuck {
            until.to_owned()
        } else if let Some(Settled { served, conflicts }) = recovered {
            let conflicts =
                if conflicts >= 1.0 { format!(" and {conflicts:.0} % conflicts") } else { String::new() };
            format!("{succeeded:.0} % ok, later {served:.0} % ok{conflicts}")
        } else if aborted.most >= 1.0 {
            format!("{succeeded:.0} % ok and {:.0} % aborted", aborted.most)
        } else {
            format!("{succeeded:.0} % ok")
        }];
        if stuck_runs > 0 && !is_stuck {
            details.push(format!("until the repair in {stuck_runs} of {} runs", cell.timelines.len()));
        }
        let shortfalls = cell.timelines.iter().filter_map(|run| run.shortfall);
        if let Some(rate) = shortfalls.min_by(|one, other| one.reached.total_cmp(&other.reached)) {
            details.push(format!("only {:.0} of {:.0} ops/s sent", rate.reached, rate.planned));
        }
        let slowdown = faulty.median / calm.median;
        if blocked.most >= BLOCKED_MS {
            let until = if cell.is_blocked_until_repair() { " (until the repair)" } else { "" };
            details.push(format!("blocked {:.1} s{until}", blocked.most / 1e3));
        } else if slowdown >= SLOWER && slowdown.is_finite() && !is_stuck {
            details.push(format!("{slowdown:.0}× slower"));
        }

        // A second detail means that the system was blocked, much slower, or short of the rate.
        let grade = match worst {
            _ if is_stuck || stuck_runs > 0 || cell.is_blocked_until_repair() => "stuck",
            Verdict::Unknown => "untested",
            _ if served < HEALTHY_PERCENT && recovered.is_none() || details.len() > 1 => "degraded",
            _ => "good",
        };
        let in_minority = cell.measured.spread(Metric::BlockedInMinorityMs).unwrap_or_default().most;
        if in_minority >= BLOCKED_MS {
            details.push(format!("the minority waits {:.1} s", in_minority / 1e3));
        } else if has_faults && blocked.most > 0.0 && blocked.most < BLOCKED_MS {
            details.push("no run blocked".to_owned());
        }
        if let Some(resumed) = resumed {
            details.push(format!("writes resume within {:.0} ms", resumed.most));
        }
        Summary {
            grade,
            safety: format!("{}{mark}", if worst == Verdict::Valid { "safe" } else { "safety not tested" }),
            availability,
            details,
        }
    }

    pub fn line(&self) -> String {
        let parts = [&self.safety, &self.availability]
            .into_iter()
            .chain(&self.details)
            .filter(|part| !part.is_empty());
        parts.map(String::as_str).collect::<Vec<_>>().join(", ")
    }
}

/// Returns how the worst run of a cell served in the second half of its fault, if all runs were healthy then,
/// and conflicts do not only hide that it goes on failing.
pub fn recovered(cell: &Cell) -> Option<Settled> {
    let all: Vec<Settled> = cell.timelines.iter().map(|run| run.settled).collect::<Option<_>>()?;
    let is_healthy = all.iter().all(|run| run.served + run.conflicts >= HEALTHY_PERCENT);
    if !is_healthy || cell.is_blocked_until_repair() {
        return None;
    }
    // Locks that a lasting fault holds cause conflicts too, but those do not become fewer.
    let overall = cell.measured.spread(Metric::ServedPercent)?.least;
    let worst = all.into_iter().min_by(|one, other| one.served.total_cmp(&other.served));
    worst.filter(|worst| worst.served >= HEALTHY_PERCENT.min(overall + RECOVERY_POINTS))
}

/// Says how many acknowledged writes the runs of a cell with load have lost, if any has lost some.
pub fn lost_under_load(cell: &Cell) -> Option<String> {
    let Spread { least, most, .. } = cell.measured.spread(Metric::LostWrites)?;
    let least =
        if cell.measured.values(Metric::LostWrites).len() < cell.timelines.len() { 0.0 } else { least };
    // Only a set shows each loss: a later write to a register hides an earlier one.
    Some(match cell.measured.workload() {
        "set" if least == most => most.to_string(),
        "set" => format!("{least} to {most}"),
        _ => format!("at least {most}"),
    })
}

/// Returns the range of some milliseconds in seconds; only the median if the runs nearly agree.
fn seconds(Spread { least, median, most }: Spread) -> String {
    if most - least <= (AGREEING_SHARE * median).max(AGREEING_MS) {
        format!("{:.1} s", median / 1e3)
    } else if least == 0.0 {
        format!("at most {:.1} s", most / 1e3)
    } else {
        format!("{:.1}–{:.1} s", least / 1e3, most / 1e3)
    }
}

/// Explains the words in the cells.
pub fn legend(comparison: &Comparison) -> String {
    let mut text = "Safe: these runs had no anomaly, nor had the scenarios that aim at their fault. Down: the total time without a successful write. Ok: the operations of the fault's period that succeeded, in the worst run.".to_owned();
    if comparison.cells().any(|cell| recovered(cell).is_some()) {
        text += " Later: in the second half of that period.";
    }
    if comparison.cells().any(|cell| cell.measured.spread(Metric::BlockedMs).is_some()) {
        text += " Blocked: the longest time that a transaction held locks without a decision, if over 1 s.";
    }
    if comparison.cells().any(|cell| cell.verdicts.contains(&Verdict::Unknown)) {
        text += " Safety not tested: a run had no anomaly, but too little evidence.";
    }
    if comparison.cells().any(|cell| cell.timelines.iter().any(|run| run.shortfall.is_some())) {
        text += " Only … ops/s sent: all clients waited for answers, so lower --rate or raise --concurrency.";
    }
    if comparison.cells().any(|cell| cell.outside_guarantees) {
        text += " †: the system does not promise to survive this fault, so other runs may be unsafe.";
    }
    text
}

/// Returns why the cells of a row are not safe.
pub fn remarks(row: &Row) -> Vec<String> {
    let mut remarks = Vec::new();
    for cell in &row.cells {
        let has_failed = cell.verdicts.iter().any(|verdict| *verdict != Verdict::Valid);
        let why = match (&cell.untested, &cell.run) {
            (Some(why), _) => format!("not tested: {why}"),
            (None, Some(run)) if has_failed => format!("{} (the run {run})", cell.measured.verdict),
            (None, _) => continue,
        };
        remarks.push(format!("{} in {} is {why}", cell.measured.system, row.name));
    }
    remarks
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
    let names = [
        (Metric::WriteP50Ms, "latency of a write, ms"),
        (Metric::ReadP50Ms, "latency of a read, ms"),
        (Metric::MessagesPerOk, "messages per operation"),
        (Metric::BytesPerOk, "bytes per operation"),
        (Metric::SyncsPerOk, "syncs per operation"),
    ];
    names.into_iter().filter_map(|(metric, name)| cost(cells, metric, name)).collect()
}

/// Returns one cost of the cells of a row; `None` if no cell has measured it.
fn cost(cells: &[Cell], metric: Metric, name: &str) -> Option<Cost> {
    let columns: Vec<_> = cells.iter().map(|cell| cell.measured.values(metric)).collect();
    let medians: Vec<_> =
        columns.iter().map(|values| Spread::of(values).map(|spread| spread.median)).collect();
    let most = medians.iter().flatten().copied().reduce(f64::max)?;

    let is_comparable =
        cells.windows(2).all(|pair| pair[0].measured.workload() == pair[1].measured.workload());
    let best = if is_comparable { clear_minimum(&columns) } else { None };

    let mut cells = Vec::new();
    for (column, values) in columns.iter().enumerate() {
        let share = match medians[column] {
            Some(median) if is_comparable && most > 0.0 => Some((100.0 * median / most).round() as u32),
            _ => None,
        };
        cells.push(CostCell { text: table::cell(values), share, is_best: best == Some(column) });
    }
    Some(Cost { name: name.to_owned(), cells })
}

/// Returns the column whose values are clearly below those of each other column.
fn clear_minimum(columns: &[&[f64]]) -> Option<usize> {
    if columns.len() < 2 || columns.iter().any(|values| values.len() < MIN_RUNS) {
        return None;
    }
    let spreads: Vec<_> = columns.iter().map(|values| Spread::of(values)).collect::<Option<_>>()?;
    spreads.iter().position(|spread| {
        spreads.iter().filter(|other| is_clearly_below(spread, other)).count() == spreads.len() - 1
    })
}

/// Returns whether the gap between two columns is larger than the variation of either.
fn is_clearly_below(lower: &Spread, higher: &Spread) -> bool {
    let noise = (lower.most - lower.least).max(higher.most - higher.least);
    higher.least - lower.most > noise.max(MIN_LEAD * higher.least)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_run_decides_the_colour() {
        for (served, grade, line) in [
            ([100.0, 95.0, 100.0], "good", "safe, up, 95 % ok"),
            ([100.0, 33.0, 100.0], "degraded", "safe, partly up, 33 % ok"),
        ] {
            let timeline = Timeline::of(&history::History::new(), &[], None, 0.0);
            let mut cell =
                Cell { verdicts: vec![Verdict::Valid; 3], timelines: vec![timeline; 3], ..Cell::default() };
            cell.measured.values.insert(Metric::ServedPercent, served.to_vec());
            let summary = Summary::of(&cell);
            assert_eq!((summary.grade, summary.line().as_str()), (grade, line));
        }
    }

    #[test]
    fn a_failover_that_is_too_short_to_count_as_down_is_not_called_up() {
        let timeline = Timeline::of(&history::History::new(), &[], None, 0.0);
        let mut cell = Cell { verdicts: vec![Verdict::Valid], timelines: vec![timeline], ..Cell::default() };
        cell.measured.values.insert(Metric::ServedPercent, vec![99.0]);
        (cell.failovers_ms, cell.recoveries_ms) = (vec![731.0], vec![180.0, 240.0]);
        assert_eq!(Summary::of(&cell).line(), "safe, fails over, 99 % ok, writes resume within 240 ms");
    }

    #[test]
    fn aimed_runs_are_not_counted_among_those_with_load() {
        let mut cell = Cell::default();
        cell.aimed_verdicts.insert("old-lease".to_owned(), vec![Verdict::Invalid; 3]);
        cell.aimed.insert("old-lease".to_owned(), Verdict::Invalid);
        for (with_load, line) in [
            (Verdict::Valid, "UNSAFE, in the aimed scenario old-lease"),
            (Verdict::Invalid, "UNSAFE, in 1 of 2 runs"),
        ] {
            cell.verdicts = [&[Verdict::Valid, with_load], &cell.aimed_verdicts["old-lease"][..]].concat();
            assert_eq!(Summary::of(&cell).line(), line);
        }
    }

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

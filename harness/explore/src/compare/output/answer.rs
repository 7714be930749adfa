//! The answer of a comparison: a few sentences that are computed from its cells.
//!
//! They say where safety ends, who stays down or blocks, and which column is best at what. A lead counts
//! only if each run of one column is better than each run of the other.

use super::matrix::{HEALTHY_PERCENT, MIN_LEAD, lost_under_load, recovered, row_of_costs};
use super::table::number;
use crate::compare::aimed::UNREPLICATED_WRITE;
use crate::compare::measure::{Metric, Spread};
use crate::compare::notes::CAVEATS;
use crate::compare::scenario::{NO_FAULT, RANDOM};
use crate::compare::timeline::Timeline;
use crate::compare::{Cell, Comparison, Row};
use checkers::Verdict;
use std::collections::{BTreeMap, BTreeSet};

/// The costs by which columns are ranked, each with its name and its unit.
const COSTS: [(Metric, &str, &str); 5] = [
    (Metric::WriteP50Ms, "The median write", " ms"),
    (Metric::WriteP99Ms, "The 99th percentile of writes", " ms"),
    (Metric::ReadP50Ms, "The median read", " ms"),
    (Metric::MessagesPerOk, "The number of messages for an operation", ""),
    (Metric::AbortedPercent, "The median share of aborts", " %"),
];

/// A wait of this length has outlasted all timeouts.
const LONG_WAIT_MS: f64 = 5000.0;

/// In a run with fewer operations, the 99th percentile is that of one or two of them.
const OPERATIONS_FOR_TAIL: f64 = 500.0;

/// The most rows whose failovers get a sentence each.
const MAX_FAILOVERS: usize = 3;
const MAX_NAMED_ROWS: usize = 4;

/// Returns the sentences, the most important first.
pub fn sentences(comparison: &Comparison) -> Vec<String> {
    if comparison.is_empty() {
        return Vec::new();
    }
    let answer = Answer { comparison, names: names(comparison) };
    let mut sentences = answer.safety();
    sentences.extend(answer.by_column(never_recovers, "does not recover", "do not recover"));
    sentences.extend(answer.by_column(
        |cell| is_stuck(cell) && !never_recovers(cell),
        "stays down until the repair",
        "stay down until the repair",
    ));
    sentences.extend(answer.blocking());
    sentences.extend(answer.by_column(
        |cell| is_partly_up(cell) && recovered(cell).is_none(),
        "serves only some operations",
        "serve only some operations",
    ));
    sentences.extend(answer.by_column(
        |cell| is_partly_up(cell) && recovered(cell).is_some(),
        "fails some operations at first, and recovers without the repair,",
        "fail some operations at first, and recover without the repair,",
    ));
    sentences.extend(answer.lasting_failures());
    sentences.extend(answer.saturation());
    sentences.extend(answer.best_by_zone());
    sentences.extend(answer.failovers());
    sentences.extend(answer.costs());
    sentences.extend(comparison.notes.iter().filter(|note| CAVEATS.contains(&note.as_str())).cloned());
    sentences
}

/// Returns the name of each column as a sentence has it.
fn names(comparison: &Comparison) -> Vec<String> {
    let columns = comparison.column_names();
    let Some(axis) = &comparison.axis else { return columns };
    let mut names = Vec::new();
    for (column, value) in columns.iter().zip(axis.values.iter().cycle()) {
        names.push(if columns.len() > axis.values.len() {
            format!("{} with {} {value}", axis.system_of(column), axis.name)
        } else {
            format!("{} {value}", axis.name)
        });
    }
    names
}

fn is_unsafe(cell: &Cell) -> bool {
    cell.verdicts.contains(&Verdict::Invalid)
}

fn is_stuck(cell: &Cell) -> bool {
    2 * cell.timelines.iter().filter(|run| run.is_down_until_repair()).count() > cell.timelines.len()
}

/// Returns whether the runs of a cell stay down after the repair too.
fn never_recovers(cell: &Cell) -> bool {
    is_stuck(cell) && cell.timelines.iter().all(Timeline::ends_in_outage)
}

fn is_partly_up(cell: &Cell) -> bool {
    let has_fault = cell.timelines.iter().any(|run| run.faults.len() == 1);
    let served = cell.measured.spread(Metric::ServedPercent).map_or(100.0, |spread| spread.median);
    has_fault && most(cell, Metric::UnavailableMs) == 0.0 && served < HEALTHY_PERCENT
}

/// Returns the worst run of a cell that is back from an outage before the repair, but goes on failing.
fn run_that_keeps_failing(cell: &Cell) -> Option<&Timeline> {
    if most(cell, Metric::UnavailableMs) == 0.0 || is_stuck(cell) || is_unsafe(cell) {
        return None;
    }
    let failing = cell.timelines.iter().filter(|run| keeps_failing(run));
    failing.max_by(|one, other| worst_late_share(one).total_cmp(&worst_late_share(other)))
}

fn keeps_failing(run: &Timeline) -> bool {
    worst_late_share(run) > 100.0 - HEALTHY_PERCENT
        && !run.is_down_until_repair()
        && run.settled.is_none_or(|settled| settled.served + settled.conflicts < HEALTHY_PERCENT)
}

fn worst_late_share(run: &Timeline) -> f64 {
    let [reads, writes] = run.late_failures;
    reads.max(writes)
}

fn most(cell: &Cell, metric: Metric) -> f64 {
    cell.measured.spread(metric).unwrap_or_default().most
}

fn listed(words: &[&str]) -> String {
    match words {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => words.concat(),
    }
}

struct Answer<'c> {
    comparison: &'c Comparison,
    names: Vec<String>,
}

impl Answer<'_> {
    fn listed(&self, columns: &[usize]) -> String {
        let Some(axis) = &self.comparison.axis else {
            return listed(&columns.iter().map(|column| self.names[*column].as_str()).collect::<Vec<_>>());
        };
        // Each system is named once, with its values unless it has all of them.
        let mut values: BTreeMap<usize, BTreeSet<usize>> = BTreeMap::new();
        for column in columns {
            values.entry(column / axis.values.len()).or_default().insert(column % axis.values.len());
        }
        let headings = self.comparison.column_names();
        let mut systems = Vec::new();
        for (system, indexes) in values {
            let name = axis.system_of(&headings[system * axis.values.len()]);
            let own = listed(&indexes.iter().map(|index| axis.values[*index].as_str()).collect::<Vec<_>>());
            systems.push(if indexes.len() == axis.values.len() {
                name.to_owned()
            } else if headings.len() == axis.values.len() {
                format!("{} {own}", axis.name)
            } else {
                format!("{name} with {} {own}", axis.name)
            });
        }
        systems.join(", and ")
    }

    /// Says which columns have a property in which rows. Columns with the same rows share a sentence.
    fn by_column(&self, has: fn(&Cell) -> bool, of_one: &str, of_several: &str) -> Vec<String> {
        let mut groups: BTreeMap<Vec<&str>, Vec<usize>> = BTreeMap::new();
        for column in 0..self.names.len() {
            // Any system is down while all of its nodes are.
            let is_telling = |row: &Row| row.name != "power-loss" || is_unsafe(&row.cells[column]);
            let rows =
                self.comparison.scenarios.iter().filter(|row| is_telling(row) && has(&row.cells[column]));
            groups.entry(rows.map(|row| row.name.as_str()).collect()).or_default().push(column);
        }
        groups.remove(&Vec::new());
        let sentence = |(rows, columns): (Vec<&str>, Vec<usize>)| {
            let verb = if columns.len() == 1 { of_one } else { of_several };
            match rows.len() {
                ..=MAX_NAMED_ROWS => format!("{} {verb} in {}.", self.listed(&columns), listed(&rows)),
                count => format!("{} {verb} in {count} scenarios.", self.listed(&columns)),
            }
        };
        groups.into_iter().map(sentence).collect()
    }

    fn safety(&self) -> Vec<String> {
        let mut sentences = self.by_column(is_unsafe, "is UNSAFE", "are UNSAFE");
        let rows = &self.comparison.scenarios;
        for (column, name) in self.names.iter().enumerate() {
            let mut losses = Vec::new();
            for Row { name: row, cells, .. } in rows {
                let cell = &cells[column];
                let is_unreplicated = cell.aimed.get(UNREPLICATED_WRITE) == Some(&Verdict::Invalid)
                    && cell.invalid_with_load().0 == 0;
                match (lost_under_load(cell), cell.lost_in_aimed) {
                    (Some(lost), _) => losses.push(format!("{lost} in a run of {row}")),
                    (None, 0) => {}
                    (None, _) if is_unreplicated => sentences.push(format!(
                        "In {row}, {name} loses each write that has not yet left the leader, as an aimed run \
                         shows. That is the rate times the lag of sending. The runs with load showed no loss: \
                         a write that is on its way outlives the crash."
                    )),
                    (None, lost) => losses.push(format!("{lost} in {row} if the fault is aimed at a write")),
                }
            }
            if !losses.is_empty() {
                losses.truncate(MAX_NAMED_ROWS);
                sentences.push(format!("{name} has lost acknowledged writes: {}.", losses.join("; ")));
            }
        }

        let is_safe = |column: &usize| {
            let mut verdicts = rows.iter().flat_map(|row| &row.cells[*column].verdicts).peekable();
            verdicts.peek().is_some() && verdicts.all(|verdict| *verdict == Verdict::Valid)
        };
        let safe: Vec<usize> = (0..self.names.len()).filter(is_safe).collect();
        if safe.len() == self.names.len() {
            sentences.push("No run had an anomaly.".to_owned());
        } else if !safe.is_empty() {
            sentences.push(format!("No anomaly has shown with {}.", self.listed(&safe)));
        }
        let is_lucky = |cell: &Cell| cell.outside_guarantees && !is_unsafe(cell);
        sentences.extend(self.by_column(is_lucky, "promises no safety", "promise no safety"));
        sentences
    }

    fn blocking(&self) -> Vec<String> {
        let mut sentences = self.by_column(
            Cell::is_blocked_until_repair,
            "blocks transactions until the repair",
            "block transactions until the repair",
        );
        if sentences.is_empty() {
            return sentences;
        }
        for (column, name) in self.names.iter().enumerate() {
            let cells = || self.comparison.scenarios.iter().map(|row| &row.cells[column]);
            let longest = cells().map(|cell| most(cell, Metric::BlockedMs)).fold(0.0, f64::max);
            if longest > 0.0 && !cells().any(Cell::is_blocked_until_repair) {
                let is_split = cells().any(|cell| most(cell, Metric::BlockedInMinorityMs) >= LONG_WAIT_MS);
                let side = if is_split { " Only the minority of a partition must wait." } else { "" };
                let price = if cells().any(is_unsafe) { ", but is UNSAFE" } else { "" };
                let seconds = longest / 1e3;
                sentences
                    .push(format!("{name} decides without the repair, within {seconds:.1} s{price}.{side}"));
            }
        }
        sentences
    }

    /// Says what the columns still fail after they have come back from an outage.
    fn lasting_failures(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        for row in &self.comparison.scenarios {
            for (name, cell) in self.names.iter().zip(&row.cells) {
                let Some(run) = run_that_keeps_failing(cell) else { continue };
                let [reads, writes] = run.late_failures;
                let reasons = cell.measured.reasons.iter().max_by_key(|(_, count)| **count);
                let mostly =
                    reasons.map(|(reason, _)| format!(", mostly with \"{reason}\"")).unwrap_or_default();
                sentences.push(format!(
                    "After its outage in {}, {name} goes on failing during the fault: in the worst run, \
                     {reads:.0} % of the reads and {writes:.0} % of the writes{mostly}.",
                    row.name
                ));
            }
        }
        sentences.truncate(MAX_FAILOVERS);
        sentences
    }

    /// Says at which rate each system no longer keeps up.
    fn saturation(&self) -> Vec<String> {
        let Some(axis) = self.comparison.axis.as_ref().filter(|axis| axis.name == "rate") else {
            return Vec::new();
        };
        let cells = row_of_costs(self.comparison).map_or(&[][..], |row| &row.cells);
        let sentence = |cells: &[Cell]| {
            let system = axis.system_of(&cells[0].measured.system);
            let rates = cells.iter().filter_map(|cell| cell.measured.spread(Metric::OkPerSecond));
            let reached = rates.map(|spread| spread.median).fold(0.0, f64::max);
            let is_short = |cell: &Cell| cell.timelines.iter().any(|run| run.shortfall.is_some());
            match cells.iter().position(is_short) {
                Some(first) => format!(
                    "{system} serves up to {reached:.0} operations per second, and falls behind at the rate {}.",
                    axis.values[first]
                ),
                None => format!("{system} keeps up with each rate."),
            }
        };
        cells.chunks(axis.values.len()).map(sentence).collect()
    }

    /// Says which column is quickest for the clients of each zone, if that is not the same for all.
    fn best_by_zone(&self) -> Option<String> {
        let cells = &self.comparison.row(NO_FAULT)?.cells;
        let mut best_columns = BTreeSet::new();
        let mut clauses = Vec::new();
        for zone in cells.first()?.write_ms_by_zone.keys() {
            let mut medians = Vec::new();
            for (column, cell) in cells.iter().enumerate() {
                medians.push((column, Spread::of(cell.write_ms_by_zone.get(zone)?)?.median));
            }
            medians.sort_by(|(_, one), (_, other)| one.total_cmp(other));
            let [(best, lowest), (_, next), ..] = medians[..] else { return None };
            if lowest < (1.0 - MIN_LEAD) * next {
                best_columns.insert(best);
                clauses.push(format!("in {zone} with {} ({} ms)", self.names[best], number(lowest)));
            }
        }
        (best_columns.len() > 1).then(|| format!("Writes are quickest for clients {}.", clauses.join("; ")))
    }

    /// Ranks the outages of the rows in which some columns recover by themselves.
    fn failovers(&self) -> Vec<String> {
        let rows = self.comparison.scenarios.iter().filter(|row| row.name != NO_FAULT);
        let mut rows: Vec<&Row> = rows.collect();
        if rows.len() > MAX_FAILOVERS {
            rows.retain(|row| row.name == "leader-crash");
        }
        let mut sentences = Vec::new();
        for row in rows {
            let subject = format!("In {}, the time without a write", row.name);
            sentences.extend(self.ranking(row, Metric::UnavailableMs, &subject, " ms"));
            if row.name == RANDOM || self.comparison.row(NO_FAULT).is_none() {
                let subject = format!("In {}, the median latency under the fault", row.name);
                sentences.extend(self.ranking(row, Metric::FaultyP50Ms, &subject, " ms"));
            }
        }
        sentences
    }

    fn costs(&self) -> Vec<String> {
        let Some(row) = self.comparison.row(NO_FAULT) else { return Vec::new() };
        if row.cells.windows(2).any(|pair| pair[0].measured.workload() != pair[1].measured.workload()) {
            return Vec::new();
        }
        // A large matrix has its own table of costs, which the plots of an axis push off the screen.
        let is_large = self.comparison.scenarios.len() > MAX_FAILOVERS && self.comparison.axis.is_none();
        let shown = if is_large { &COSTS[..1] } else { &COSTS[..] };
        let mut runs = row.cells.iter().flat_map(|cell| &cell.timelines);
        let has_tail = runs.all(|run| run.successes() >= OPERATIONS_FOR_TAIL);
        let mut sentences = Vec::new();
        for (metric, subject, unit) in shown {
            if has_tail || *metric != Metric::WriteP99Ms {
                sentences.extend(self.ranking(row, *metric, subject, unit));
            }
        }
        if self.comparison.scenarios.len() > 1
            && let Some(first) = sentences.first_mut()
        {
            *first = first.replacen("The", "Without faults, the", 1);
        }
        sentences.extend(self.guarantees(row));
        sentences
    }

    /// Says what each column guarantees for its costs, if they differ in that.
    fn guarantees(&self, row: &Row) -> Option<String> {
        let mut by_level: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (column, cell) in row.cells.iter().enumerate() {
            let (_, level) = cell.measured.level.split_once(": ")?;
            by_level.entry(level).or_default().push(column);
        }
        let levels: Vec<String> = by_level
            .iter()
            .map(|(level, columns)| format!("{level} with {}", self.listed(columns)))
            .collect();
        (levels.len() > 1).then(|| format!("The guarantees differ: {}.", levels.join("; ")))
    }

    /// Says which columns have the lowest and the highest value of a metric. Only those count that stay safe
    /// and go on to serve.
    fn ranking(&self, row: &Row, metric: Metric, subject: &str, unit: &str) -> Option<String> {
        let counts = |cell: &Cell| !(is_stuck(cell) || is_unsafe(cell) || is_partly_up(cell));
        let cells = row.cells.iter().enumerate().filter(|(_, cell)| counts(cell));
        let mut ranked: Vec<(usize, Spread)> =
            cells.filter_map(|(column, cell)| Some((column, cell.measured.spread(metric)?))).collect();
        ranked.sort_by(|(_, one), (_, other)| one.median.total_cmp(&other.median));
        let (_, lowest) = *ranked.first()?;
        let (worst, highest) = *ranked.last()?;
        if highest.median == 0.0 {
            return None;
        }

        let best = ranked.iter().filter(|(_, spread)| lowest.most >= (1.0 - MIN_LEAD) * spread.least);
        let last_of_best = best.clone().next_back().map_or(lowest.median, |(_, spread)| spread.median);
        let best: Vec<usize> = best.map(|(column, _)| *column).collect();
        let [low, high] = [lowest, highest].map(|spread| number(spread.median));
        if ranked.len() == 1 {
            return Some(format!("{subject} is {low}{unit} with {}.", self.listed(&best)));
        }
        if best.contains(&worst) {
            let range = if low == high { low } else { format!("{low} to {high}") };
            let named = if best.len() < self.names.len() {
                format!(" with {}", self.listed(&best))
            } else {
                String::new()
            };
            return Some(format!(
                "{subject} is {range}{unit}{named}, and no difference is beyond both the noise and 5 %."
            ));
        }
        let factor = highest.median / lowest.median;
        let times = if factor.is_finite() { format!(", {factor:.1} times as much") } else { String::new() };
        let low = match number(last_of_best) {
            _ if metric == Metric::UnavailableMs && last_of_best == 0.0 => {
                let gaps = best.iter().map(|column| most(&row.cells[*column], Metric::OutageMs));
                format!("no gap was longer than {}{unit}", number(gaps.fold(0.0, f64::max)))
            }
            last if last == low => format!("{low}{unit}"),
            last => format!("{low} to {last}{unit}"),
        };
        Some(format!(
            "{subject} is lowest with {}: {low}. It is highest with {}: {high}{unit}{times}.",
            self.listed(&best),
            self.names[worst]
        ))
    }
}

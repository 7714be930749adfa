//! The table that shows how many seeds a sweep needed to find each planted bug (`--bug`).
//!
//! The runs of one bug with the same options are ordered by seed. A *find* is a run with the verdict
//! `invalid`. Each find ends a sample: the number of runs since the previous find, the find itself included.
//! The table shows the median and the worst of these samples.
//!
//! For example, finds at the seeds 3, 4 and 11 of 20 give the samples 3, 1 and 7, so the median is 3. The
//! last nine runs found nothing, which is longer than any sample, so the worst is shown as `> 9`.

use super::results::{TestLine, combination};
use crate::Conclusion;
use protocols::Bug;
use runner::report::count::counted;
use runner::spec::command::{quote_for_shell, without_option};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// A row of the table: a bug in one test. Rows are sorted by these fields.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Subject {
    /// The index of the bug in `Bug::ALL`. A bug that is not listed there sorts last.
    index_in_catalogue: usize,
    bug: String,
    /// The other options of the test.
    options: String,
}

/// The search for one bug: the runs of a system with the bug, in the order of their seeds.
#[derive(Debug, Default, PartialEq)]
struct Search {
    /// The number of runs with a verdict.
    runs: usize,
    /// The number of runs without a verdict, because the harness failed. They say nothing about the bug.
    errors: usize,
    /// For each find, the number of runs since the previous find or the beginning, the find included.
    runs_per_find: Vec<usize>,
    /// The number of runs after the last find, or of all runs if there was no find.
    runs_since_find: usize,
    /// The first anomaly, with its checker.
    anomaly: String,
}

/// Returns a table of the bugs that were enabled in a sweep, with the number of seeds until each was found;
/// empty if there was none.
pub fn table(results: &[TestLine]) -> String {
    let searches = searches(results);
    if searches.is_empty() {
        return String::new();
    }
    let found = searches.values().filter(|search| !search.runs_per_find.is_empty()).count();
    let mut page = format!(
        "\n{found} of {} found. Seeds until each was found:\n\n",
        counted(searches.len(), "bug was", "bugs were")
    );
    let mut rows = vec![["bug", "test", "found", "median", "worst", "first anomaly"].map(str::to_owned)];
    for (Subject { bug, options, .. }, search) in &searches {
        let median = search
            .median()
            .map_or_else(|| format!("> {}", search.runs_since_find), |seeds| seeds.to_string());
        rows.push([
            bug.clone(),
            options.clone(),
            search.found(),
            median,
            search.worst(),
            search.anomaly.clone(),
        ]);
    }

    let mut widths = [0; 6];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    for row in &rows {
        let line: String = row.iter().zip(widths).map(|(cell, width)| format!("  {cell:width$}")).collect();
        let _ = writeln!(page, "{}", line.trim_end());
    }
    page
}

/// Groups the results by bug and options, and counts each group in the order of its seeds. Results without a
/// seed or a bug are left out.
fn searches(results: &[TestLine]) -> BTreeMap<Subject, Search> {
    let mut lines: Vec<(u64, &TestLine)> =
        results.iter().filter_map(|line| Some((line.subject.seed?, line))).collect();
    lines.sort_by_key(|(seed, _)| *seed);
    let mut searches: BTreeMap<_, Search> = BTreeMap::new();
    for (_, line) in lines {
        let Some(bug) = line.subject.bug.clone() else { continue };
        let index_in_catalogue = Bug::ALL.iter().position(|known| known.name() == bug).unwrap_or(usize::MAX);
        searches
            .entry(Subject { index_in_catalogue, bug, options: label(&line.test) })
            .or_default()
            .add(line);
    }
    searches
}

/// Returns the text of the column `test`, such as `raft --swarm`: the command line without the subcommand,
/// the seed, the bug, and the options `--on` and `--black-box`, for which a sweep has defaults.
fn label(test: &[String]) -> String {
    let command = without_option(combination(test), "--bug");
    let mut words = command.into_iter().skip(1);
    let mut others = Vec::new();
    while let Some(word) = words.next() {
        if word == "--on" {
            words.next();
        } else if word != "--black-box" && !word.starts_with("--on=") {
            others.push(word);
        }
    }
    quote_for_shell(&others)
}

impl Search {
    /// Counts the run with the next seed.
    fn add(&mut self, line: &TestLine) {
        if line.is_error() {
            self.errors += 1;
            return;
        }
        self.runs += 1;
        self.runs_since_find += 1;
        if line.verdict == Conclusion::Invalid {
            if self.runs_per_find.is_empty() {
                self.anomaly.clone_from(&line.what);
            }
            self.runs_per_find.push(std::mem::take(&mut self.runs_since_find));
        }
    }

    /// Returns the number of finds and of runs as text, such as `3 of 20`, and the number of errors if there
    /// were any.
    fn found(&self) -> String {
        let errors = if self.errors == 0 {
            String::new()
        } else {
            format!(" ({})", counted(self.errors, "error", "errors"))
        };
        format!("{} of {}{errors}", self.runs_per_find.len(), self.runs)
    }

    /// Returns the median number of seeds until a find; `None` if there was none.
    fn median(&self) -> Option<usize> {
        let mut samples = self.runs_per_find.clone();
        samples.sort_unstable();
        samples.get(samples.len() / 2).copied()
    }

    /// Returns the largest number of runs that a find has needed. If even more runs have followed the last
    /// find, or there was no find, returns the number of those runs as a lower bound, such as `> 9`.
    fn worst(&self) -> String {
        match self.runs_per_find.iter().max() {
            Some(worst) if *worst >= self.runs_since_find => worst.to_string(),
            _ => format!("> {}", self.runs_since_find),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(bug: &str, seed: u32, verdict: &str) -> TestLine {
        let test = ["test", "raft", "--on", "sim", "--bug", bug, "--swarm", "--seed", &seed.to_string()];
        TestLine::of(test.map(str::to_owned).to_vec(), verdict, &format!("linearizable: {seed}"))
    }

    /// Returns the rows of a table, with single spaces between their words.
    fn rows(table: &str) -> Vec<String> {
        table.lines().skip(4).map(|row| row.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    }

    #[test]
    fn seeds_are_counted_from_one_find_to_the_next() {
        let mut results: Vec<TestLine> = (1..=20)
            .map(|seed| {
                line("double-vote", seed, if [3, 4, 11].contains(&seed) { "invalid" } else { "valid" })
            })
            .collect();
        // Threads finish in any order.
        results.reverse();
        results.extend((1..=7).map(|seed| line("vote-not-persisted", seed, "unknown")));
        let table = table(&results);
        assert_eq!(
            rows(&table),
            [
                "vote-not-persisted raft --swarm 0 of 7 > 7 > 7",
                "double-vote raft --swarm 3 of 20 3 > 9 linearizable: 3"
            ]
        );
        assert!(table.starts_with("\n1 of 2 bugs"), "{table}");
        assert_eq!(super::table(&[]), "");
    }

    #[test]
    fn options_with_an_equals_sign_are_the_same_options() {
        let mut joined = line("double-vote", 1, "invalid");
        let separate = table(std::slice::from_ref(&joined));
        joined.test.splice(2..6, ["--on=sim", "--bug=double-vote"].map(str::to_owned));
        assert_eq!(table(&[joined]), separate);
        assert!(separate.contains("double-vote  raft --swarm  1 of 1"), "{separate}");
    }

    #[test]
    fn a_run_that_failed_is_no_seed_without_a_find() {
        let verdicts = ["error", "valid", "error", "error", "invalid", "error"];
        let found = (1..).zip(verdicts).map(|(seed, verdict)| line("double-vote", seed, verdict));
        let failed = (1..=3).map(|seed| line("vote-not-persisted", seed, "error"));
        let table = table(&found.chain(failed).collect::<Vec<_>>());
        assert_eq!(
            rows(&table),
            [
                "vote-not-persisted raft --swarm 0 of 0 (3 errors) > 0 > 0",
                "double-vote raft --swarm 1 of 2 (4 errors) 2 2 linearizable: 5"
            ]
        );
    }
}

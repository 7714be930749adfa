//! The steps of a scenario as the page lists them, each with what it has seen.

use super::seconds;
use crate::check::analyze::Analysis;
use crate::check::scenario::{Course, Remark, likely_mistake};
use crate::spec::scenario::FILE;
use crate::store::files;
use serde::Serialize;
use std::path::Path;

#[derive(Serialize)]
pub struct ShownScenario {
    title: Option<String>,
    /// The name and the text of the file that repeats the run.
    name: &'static str,
    file: String,
    steps: Vec<ShownStep>,
    mistake: Option<String>,
}

#[derive(Serialize)]
struct ShownStep {
    line: usize,
    text: String,
    /// When it was first reached, in seconds.
    at: Option<f64>,
    seen: Option<String>,
    mark: Option<Mark>,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
enum Mark {
    Violated,
    Stuck,
    /// Its call is part of the first anomaly.
    Involved,
}

/// Returns the scenario that a run has followed, if there is one.
pub fn of_scenario(run: &Path, analysis: &Analysis) -> Option<ShownScenario> {
    let course = Course::read(run).filter(|course| !course.lines.is_empty())?;
    let file = files::optional(files::read_text(run, FILE))?;
    let involved = analysis.first_anomaly().map(|anomaly| course.lines_of(anomaly)).unwrap_or_default();

    let mut steps = Vec::new();
    for line in &course.lines {
        let is_own = |remark: &&Remark| remark.line == line.number;
        let seen = course.seen.get(&line.number);
        let (mark, seen) = match (course.violated.iter().find(is_own), course.stuck.iter().find(is_own)) {
            (Some(remark), _) => (Some(Mark::Violated), Some(&remark.what)),
            (None, Some(remark)) => (Some(Mark::Stuck), Some(&remark.what)),
            (None, None) => (involved.contains(&line.number).then_some(Mark::Involved), seen),
        };
        steps.push(ShownStep {
            line: line.number,
            text: line.indent(&line.text),
            at: course.began.get(&line.number).copied().map(seconds),
            seen: seen.cloned(),
            mark,
        });
    }
    let mistake = likely_mistake(&analysis.reports).map(str::to_owned);
    Some(ShownScenario { title: course.title, name: FILE, file, steps, mistake })
}

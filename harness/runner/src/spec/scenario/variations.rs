//! Variations of the classic scenarios. Each has a name, from which its text follows, so a command line can
//! repeat it: `NAME:varied` lets the seed draw other waits, and `FIRST+SECOND` has two scenarios in a row.

use super::classics::{self, Classic};
use super::{Length, Scenario, Source, Step, Wait};
use std::fmt::Write;

/// How the name of a scenario with other waits ends.
const VARIED: &str = ":varied";
/// The wait that such a scenario gets before each fault.
const ADDED_WAIT: &str = "wait 0ms..100ms";
/// The steps between two scenarios.
const INTERLUDE: &str = "repair\nwait answers\nwait 2s\n";

/// Returns the classic scenario or the variation with this name.
pub fn find(name: &str) -> Option<Source> {
    if let Some(classic) = classics::find(name) {
        return Some(classic.source());
    }
    if name.contains('@') {
        return super::interruptions::find(name);
    }
    let text = match name.strip_suffix(VARIED) {
        Some(original) => with_other_waits(&parsed(original)?),
        None => {
            let (first, second) = name.split_once('+')?;
            in_a_row(&parsed(first)?, &parsed(second)?)?
        }
    };
    Some(Source { file: name.into(), text })
}

/// Returns the classic scenarios of which the scenario or the variation with this name consists.
pub fn originals(name: &str) -> impl Iterator<Item = &str> {
    super::interruptions::operation_of(name).trim_end_matches(VARIED).split('+')
}

/// Returns the names of the variations of these scenarios: each with other waits, and each before the next
/// one that can follow it.
pub fn names(originals: &[&Classic]) -> Vec<String> {
    // The variations of an operation are its interruptions.
    let mut originals = originals.to_vec();
    originals.retain(|classic| !classic.has_operation() && classic.family != classics::Family::LifeCycle);

    let mut names = Vec::new();
    for (index, first) in originals.iter().enumerate() {
        names.push(format!("{}{VARIED}", first.name));
        let others = originals[index + 1..].iter().chain(&originals[..index]);
        let mut pairs = others
            .filter(|second| second.family == first.family)
            .map(|second| format!("{}+{}", first.name, second.name));
        names.extend(pairs.find(|pair| find(pair).is_some()));
    }
    names
}

fn parsed(name: &str) -> Option<Scenario> {
    Scenario::parse(classics::find(name)?.text).ok()
}

/// Returns the lines before the steps of a scenario.
fn head(scenario: &Scenario) -> String {
    let mut text = format!("# {}\n", scenario.title.as_deref().unwrap_or_default());
    if let Some(nodes) = scenario.nodes {
        let _ = writeln!(text, "nodes {nodes}");
    }
    if scenario.begins_with_load {
        text.push_str("load\n");
    }
    text
}

/// Returns a scenario in which each wait takes from half to twice its time, and each fault may come later.
fn with_other_waits(scenario: &Scenario) -> String {
    let mut text = head(scenario);
    for line in &scenario.written {
        let step = scenario.lines.iter().find(|step| step.number == line.number).map(|step| &step.step);
        let _ = match step {
            Some(Step::Wait(Wait::Time { shortest, longest })) => {
                let wait = format!("wait {}..{}", scaled(*shortest, 0.5), scaled(*longest, 2.0));
                writeln!(text, "{}", line.indent(&wait))
            }
            Some(step) if step.is_fault() => {
                writeln!(text, "{}\n{}", line.indent(ADDED_WAIT), line.indent(&line.text))
            }
            _ => writeln!(text, "{}", line.indent(&line.text)),
        };
    }
    text
}

fn scaled(length: Length, factor: f64) -> String {
    match length {
        Length::Fixed(duration) => format!("{}ms", duration.mul_f64(factor).as_millis()),
        Length::Failovers(count) => format!("{} failovers", count * factor),
    }
}

/// Returns a scenario with the steps of both; `None` if the second cannot follow the first.
fn in_a_row(first: &Scenario, second: &Scenario) -> Option<String> {
    // A `must` of the second scenario may assume that a key is unwritten, but the first may have written it.
    let has_demand = second.lines.iter().any(|line| line.text.contains(" must "));
    if first.nodes != second.nodes || first.has_load != second.has_load || has_demand {
        return None;
    }

    let mut text =
        head(&Scenario { title: Some("Two classic scenarios in a row".to_owned()), ..first.clone() });
    for line in &first.written {
        let _ = writeln!(text, "{}", line.indent(&line.text));
    }
    text.push_str(INTERLUDE);
    for line in &second.written {
        let _ = writeln!(text, "{}", line.indent(&line.text));
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_variation_is_a_scenario_with_further_steps() {
        for name in names(&classics::ALL.iter().collect::<Vec<_>>()) {
            let variation = find(&name).unwrap().parse().unwrap();
            let original = parsed(name.split([':', '+']).next().unwrap()).unwrap();
            assert!(variation.lines.len() > original.lines.len(), "{name}");
        }
    }

    #[test]
    fn waits_become_ranges_and_only_scenarios_of_one_size_follow_each_other() {
        let three = Scenario::parse("# A\nnodes 3\nkill:n1\nwait 2s\nwait 1..3 failovers").unwrap();
        let expected =
            "# A\nnodes 3\nwait 0ms..100ms\nkill:n1\nwait 1000ms..4000ms\nwait 0.5 failovers..6 failovers\n";
        assert_eq!(with_other_waits(&three), expected);

        assert_eq!(Scenario::parse(&in_a_row(&three, &three).unwrap()).unwrap().lines.len(), 9);
        assert_eq!(in_a_row(&three, &Scenario { nodes: Some(5), ..three.clone() }), None);
    }
}

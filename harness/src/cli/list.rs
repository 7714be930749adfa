//! `tribunal list`: the available systems, workloads, faults, targets, bugs, models and scenarios.

use crate::cli::args::{TargetName, Topic};
use crate::cli::exit::Exit;
use crate::cli::terminal;
use clap::ValueEnum;
use nemesis::{AT_END, FaultType, Order, describe};
use protocols::Bug;
use protocols::catalog::PROTOCOLS;
use runner::spec::scenario::Scenario;
use runner::spec::scenario::classics::{self, Classic};
use serde_json::json;
use std::fmt::Write;

/// One line of a list.
struct Row {
    name: String,
    about: String,
}

impl Row {
    fn new(name: impl Into<String>, about: impl Into<String>) -> Row {
        Row { name: name.into(), about: about.into() }
    }
}

/// Prints the list of a topic, or all lists. Always returns `Exit::Valid`.
pub fn list(what: Option<Topic>) -> Exit {
    let topics = match what {
        Some(topic) => vec![topic],
        None => Topic::value_variants().to_vec(),
    };
    let mut page = String::new();
    for (at, topic) in topics.iter().enumerate() {
        if topics.len() > 1 {
            let _ = writeln!(page, "{}{topic:?}:", if at > 0 { "\n" } else { "" });
        }
        let rows = rows(*topic);
        let width = rows.iter().map(|row| row.name.len()).max().unwrap_or(0);
        for Row { name, about } in rows {
            let topic = format!("{topic:?}").to_lowercase();
            terminal::data(|| json!({"topic": topic, "name": name, "about": about}));
            let _ = writeln!(page, "  {name:width$}  {about}");
        }
    }
    terminal::print(&page);
    Exit::Valid
}

fn rows(topic: Topic) -> Vec<Row> {
    match topic {
        Topic::Systems => {
            PROTOCOLS.iter().map(protocol).chain(systems::shipped_definitions().map(defined)).collect()
        }
        Topic::Workloads => workloads::WORKLOADS.iter().map(workload).collect(),
        Topic::Nemeses => history::FaultKind::built_in()
            .map(describe)
            .flat_map(kind_rows)
            .chain(trigger_and_order_rows())
            .collect(),
        Topic::Targets => TargetName::value_variants().iter().filter_map(target).collect(),
        Topic::Models => checkers::catalog::MODELS.iter().map(model).collect(),
        Topic::Bugs => Bug::ALL.iter().map(bug).collect(),
        Topic::Scenarios => classics::ALL.iter().map(scenario).collect(),
    }
}

fn scenario(classic: &Classic) -> Row {
    let family = classic.family.name();
    let title = Scenario::parse(classic.text).ok().and_then(|parsed| parsed.title).unwrap_or_default();
    Row::new(classic.name, format!("{family}: {title}"))
}

fn target(target: &TargetName) -> Option<Row> {
    let value = target.to_possible_value()?;
    Some(Row::new(value.get_name(), value.get_help()?.to_string()))
}

fn bug(bug: &Bug) -> Row {
    let protocols = bug.protocols().join(", ");
    Row::new(bug.name(), format!("{protocols}: {} ({})", bug.about(), bug.cite()))
}

/// Returns the rows of a kind of fault and its variants.
fn kind_rows(kind: &FaultType) -> Vec<Row> {
    let mut rows = vec![Row::new(kind.kind.name(), with_parameters(kind.help, kind, ""))];
    for variant in kind.variants {
        let name = format!("{}:{}", kind.kind.name(), variant.name);
        rows.push(Row::new(name, with_parameters(variant.help, kind, variant.name)));
    }
    rows
}

/// Appends the parameters of a variant to its help. The empty variant stands for the kind as a whole.
fn with_parameters(help: &str, kind: &FaultType, variant: &str) -> String {
    let parameters = kind.parameters.iter().filter(|parameter| parameter.variants.contains(&variant));
    let names: Vec<String> = parameters.map(|parameter| format!("{}=", parameter.name)).collect();
    if names.is_empty() { help.to_owned() } else { format!("{help} [{}]", names.join(" ")) }
}

/// Returns the rows of the `--nemesis` keywords that control when and in which order faults are injected.
fn trigger_and_order_rows() -> Vec<Row> {
    let mut rows = vec![
        Row::new("…@new-leader", "as soon as a node becomes leader"),
        Row::new("…@started", "as soon as a node has started and accepts requests"),
        Row::new("…@received:KIND", "as soon as a node receives such a message, in the simulator"),
        Row::new(format!("…{AT_END}"), "once, shortly before the final reads"),
    ];
    for word in Order::WORDS {
        rows.push(Row::new(word.name, word.help));
    }
    rows
}

fn protocol(entry: &protocols::catalog::ProtocolInfo) -> Row {
    let claims = if entry.guarantees.is_empty() { "none".to_owned() } else { entry.guarantees.join(" and ") };
    let faults = under(&entry.tolerates.join(", "));
    Row::new(entry.name, format!("{}; documented guarantee: {claims}, {faults}", entry.about))
}

/// Returns the row of a system that has a definition.
fn defined(system: systems::Definition) -> Row {
    let guarantees: Vec<String> =
        system.guarantees.workloads.iter().map(|(workload, level)| format!("{workload}: {level}")).collect();
    let faults = under(&system.guarantees.faults.join(", "));
    let claims = if guarantees.is_empty() { "its checks".to_owned() } else { guarantees.join(", ") };
    let about = format!("{}; documented guarantees: {claims}, {faults}", system.about);
    Row::new(system.name, about)
}

fn under(faults: &str) -> String {
    if faults.is_empty() { "without faults".to_owned() } else { format!("under {faults}") }
}

fn workload(entry: &workloads::WorkloadInfo) -> Row {
    let edges: Vec<String> = entry.edges.iter().map(workloads::Edge::to_string).collect();
    let edges = if edges.is_empty() { String::new() } else { format!("; edge cases: {}", edges.join(", ")) };
    Row::new(entry.name, format!("{}{edges}{}", entry.about, expected(&entry.levels())))
}

fn model(entry: &checkers::catalog::ModelInfo) -> Row {
    Row::new(entry.name, format!("{}{}", entry.about, expected(&entry.levels(true))))
}

/// Returns the levels for `--expect`, if there is more than one.
fn expected(levels: &[&str]) -> String {
    if levels.len() < 2 { String::new() } else { format!("; --expect {}", levels.join(", ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_system_is_listed_with_the_faults_that_it_survives() {
        let about = |name: &str| {
            let found = rows(Topic::Systems).into_iter().find(|row| row.name == name);
            found.map(|row| row.about).unwrap_or_default()
        };
        assert!(
            about("raft").contains("strict-serializable, under partition, kill, crash"),
            "{}",
            about("raft")
        );
        assert!(about("primary-backup-async").ends_with("without faults"));
    }
}

//! `tribunal list`: the available systems, workloads, faults, targets, bugs and models.

use crate::cli::args::{ListArgs, TargetName, Topic};
use crate::cli::exit::Exit;
use clap::ValueEnum;
use history::AwaitedEvent;
use nemesis::internal::{AT_END, FAULT_TYPES, FaultType, Order};
use protocols::Bug;
use protocols::catalog::PROTOCOLS;
use serde_json::json;
use std::fmt::Write;

/// Prints the list that `args` selects: systems, workloads, faults, targets, bugs or models; without a
/// selection, all lists. Always returns `Exit::Valid`.
pub fn list(args: &ListArgs) -> Exit {
    let topics = match args.what {
        Some(topic) => vec![topic],
        None => Topic::value_variants().to_vec(),
    };
    let mut page = String::new();
    for (at, topic) in topics.iter().enumerate() {
        if topics.len() > 1 {
            let _ = writeln!(page, "{}{topic:?}:", if at > 0 { "\n" } else { "" });
        }
        let rows = rows(*topic);
        let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        for (name, about) in rows {
            let topic = format!("{topic:?}").to_lowercase();
            crate::cli::terminal::data(|| json!({"topic": topic, "name": name, "about": about}));
            let _ = writeln!(page, "  {name:width$}  {about}");
        }
    }
    crate::cli::terminal::print(&page);
    Exit::Valid
}

fn rows(topic: Topic) -> Vec<(String, String)> {
    match topic {
        Topic::Systems => PROTOCOLS
            .iter()
            .map(protocol)
            .chain(systems::internal::shipped_definitions().map(defined))
            .collect(),
        Topic::Workloads => workloads::WORKLOADS.iter().map(workload).collect(),
        Topic::Nemeses => FAULT_TYPES.iter().flat_map(kind_rows).chain(trigger_and_order_rows()).collect(),
        Topic::Targets => {
            let about = |target: &TargetName| {
                let value = target.to_possible_value()?;
                Some((value.get_name().to_owned(), value.get_help()?.to_string()))
            };
            TargetName::value_variants().iter().filter_map(about).collect()
        }
        Topic::Models => checkers::catalog::MODELS.iter().map(model).collect(),
        Topic::Bugs => {
            let about = |bug: &Bug| {
                let protocols = bug.protocols().join(", ");
                (bug.name().to_owned(), format!("{protocols}: {} ({})", bug.about(), bug.cite()))
            };
            Bug::ALL.iter().map(about).collect()
        }
    }
}

/// Returns the rows of a kind of fault and its variants.
fn kind_rows(kind: &FaultType) -> impl Iterator<Item = (String, String)> {
    let with_parameters = |help: &str, variant: &str| {
        let parameters = kind.parameters.iter().filter(|parameter| parameter.variants.contains(&variant));
        let names: Vec<String> = parameters.map(|parameter| format!("{}=", parameter.name)).collect();
        if names.is_empty() { help.to_owned() } else { format!("{help} [{}]", names.join(" ")) }
    };

    let whole = (kind.name.to_owned(), with_parameters(kind.help, ""));
    let variants = kind
        .variants
        .iter()
        .map(move |it| (format!("{}:{}", kind.name, it.name), with_parameters(it.help, it.name)));
    std::iter::once(whole).chain(variants)
}

/// Returns the rows of the words that say when faults come.
fn trigger_and_order_rows() -> impl Iterator<Item = (String, String)> {
    let events =
        AwaitedEvent::ALL.map(|event| (format!("…@{event}"), format!("as soon as {}", event.about())));
    let others = [
        (
            "…@received:KIND".to_owned(),
            "as soon as a node receives such a message, in the simulator".to_owned(),
        ),
        (format!("…{AT_END}"), "once, shortly before the final reads".to_owned()),
    ];
    events
        .into_iter()
        .chain(others)
        .chain(Order::WORDS.map(|word| (word.name.to_owned(), word.help.to_owned())))
}

fn protocol(entry: &protocols::catalog::ProtocolInfo) -> (String, String) {
    let claims = if entry.guarantees.is_empty() { "none".to_owned() } else { entry.guarantees.join(" and ") };
    let faults = under(&entry.tolerates.join(", "));
    (entry.name.to_owned(), format!("{}; documented guarantee: {claims}, {faults}", entry.about))
}

fn defined(system: systems::internal::Description) -> (String, String) {
    let guarantees =
        system.guarantees.workloads.iter().map(|(workload, level)| format!("{workload}: {level}"));
    let guarantees: Vec<String> = guarantees.collect();
    let faults = under(&system.guarantees.faults.join(", "));
    let claims = if guarantees.is_empty() { "its checks".to_owned() } else { guarantees.join(", ") };
    let about = format!("{}; documented guarantees: {claims}, {faults}", system.about);
    (system.name, about)
}

fn under(faults: &str) -> String {
    if faults.is_empty() { "without faults".to_owned() } else { format!("under {faults}") }
}

fn workload(entry: &workloads::WorkloadInfo) -> (String, String) {
    let edges: Vec<String> = entry.edges.iter().map(workloads::Edge::to_string).collect();
    let edges = if edges.is_empty() { String::new() } else { format!("; edge cases: {}", edges.join(", ")) };
    (entry.name.to_owned(), format!("{}{edges}{}", entry.about, expected(&entry.levels())))
}

fn model(entry: &checkers::catalog::ModelInfo) -> (String, String) {
    (entry.name.to_owned(), format!("{}{}", entry.about, expected(&entry.levels(true))))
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
            let found = rows(Topic::Systems).into_iter().find(|(system, _)| system == name);
            found.map(|(_, about)| about).unwrap_or_default()
        };
        assert!(
            about("raft").contains("strict-serializable, under partition, kill, crash"),
            "{}",
            about("raft")
        );
        assert!(about("primary-backup-async").ends_with("without faults"));
    }
}

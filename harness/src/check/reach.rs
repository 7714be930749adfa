//! What runs have reached: which faults met which nodes and events, and what happened in the cluster.
//!
//! A valid verdict says nothing about situations that never arose. A sweep adds up the counts of its runs and
//! names those.

use cluster::Roles;
use history::internal::CallTrigger;
use history::{AwaitedEvent, Event, Fault, History, Injection, NodeId, Time};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const LEADER_CHANGES: &str = "changes of leader";
const SEVERAL_LEADERS: &str = "several leaders at once";
const LATE_ANSWERS: &str = "late answers";

/// The counts of one run or of many. A count of zero stands for something that could have happened.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reach {
    /// For each fault as `--nemesis` calls it, how often it took effect on leaders, followers and each role,
    /// and at each event.
    pub faults: BTreeMap<String, BTreeMap<String, u64>>,
    /// How often other things happened, such as changes of leader.
    pub events: BTreeMap<String, u64>,
}

/// What is known of a run besides its history.
pub struct Setting<'s> {
    /// The names of the planned faults.
    pub planned: Vec<String>,
    /// For each fault of the definition, the words that choose its nodes.
    pub own: BTreeMap<String, String>,
    pub roles: &'s Roles,
    /// Each change of the nodes that report to be leader, with its time.
    pub leaders: &'s [(Time, Vec<NodeId>)],
    pub nodes: u16,
    /// The timeout of operations, if they stay open after it.
    pub late_after: Option<Duration>,
}

/// Returns the trigger that waits for an event, such as `@new-leader` or `@before-sync-2`.
fn trigger_of(event: &AwaitedEvent) -> String {
    match event {
        AwaitedEvent::Received(name) if CallTrigger::named(&name.to_string()).is_some() => format!("@{name}"),
        AwaitedEvent::Received(name) if name.to_string() == history::internal::ANY_PLACE => {
            "at a place".to_owned()
        }
        _ => format!("@{}", event.name()),
    }
}

/// Returns a count of zero for each of the `possible` kinds of nodes that a fault is meant for. A definition
/// may aim its own fault at some of them, or at single nodes such as `n1`. Then it is no gap that the fault
/// never met the others.
fn no_hits(possible: &[&str], words: Option<&String>) -> BTreeMap<String, u64> {
    let words = words.iter().flat_map(|words| words.split([':', '+']));
    let is_node = |word: &str| word.strip_prefix('n').is_some_and(|number| number.parse::<u16>().is_ok());
    if words.clone().any(is_node) {
        return BTreeMap::new();
    }

    let named = words.map(|word| if word == "primaries" { "leader" } else { word });
    let aims: Vec<&str> = named.filter(|word| possible.contains(word)).collect();

    let meant = if aims.is_empty() { possible } else { &aims };
    meant.iter().map(|name| ((*name).to_owned(), 0)).collect()
}

impl Reach {
    /// Counts what one run has reached.
    pub fn of(history: &History, setting: &Setting<'_>) -> Reach {
        let Setting { roles, leaders, nodes, .. } = *setting;
        // In a protocol without a leader, every node reports to be one, also when all faults are repaired.
        let has_leader = leaders
            .iter()
            .rfind(|(_, all)| !all.is_empty())
            .is_some_and(|(_, all)| all.len() == 1 && nodes > 1);
        let mut possible: Vec<&str> = roles.iter().map(|(role, _)| role).collect();
        possible.extend(["leader", "follower"].into_iter().filter(|_| has_leader));
        if possible.is_empty() {
            possible.push("node");
        }
        let none = |fault: &str| no_hits(&possible, setting.own.get(fault));
        let mut reach = Reach {
            faults: setting.planned.iter().map(|name| (name.clone(), none(name))).collect(),
            ..Reach::default()
        };
        let mut noticed = None;
        let mut begun = Vec::new();
        for entry in history.entries() {
            match &entry.event {
                Event::Noticed { moment, .. } => noticed = Some(trigger_of(moment)),
                Event::Inject(fault) if !fault.is_repair() => begun.push((fault, entry.time, noticed.take())),
                Event::Injected { fault, result } => {
                    let Some(place) = begun.iter().position(|(other, ..)| *other == fault) else {
                        noticed = None;
                        continue;
                    };
                    let (_, time, moment) = begun.remove(place);
                    let before = leaders.partition_point(|(since, _)| *since < time).checked_sub(1);
                    let is_leader = |node: &NodeId| before.is_some_and(|at| leaders[at].1.contains(node));
                    let kind = |node| {
                        if !has_leader {
                            "node"
                        } else if is_leader(node) {
                            "leader"
                        } else {
                            "follower"
                        }
                    };
                    let victims = victims(fault, nodes);
                    let met = victims.iter().flat_map(|node| [Some(kind(node)), roles.of(*node)]).flatten();
                    let met: BTreeSet<&str> =
                        met.filter(|name| possible.contains(name)).chain(moment.as_deref()).collect();
                    let label = fault.label();
                    let counts = reach.faults.entry(label.to_owned()).or_insert_with(|| none(label));
                    for name in met.into_iter().filter(|_| matches!(**result, Injection::Installed(_))) {
                        *counts.entry(name.to_owned()).or_default() += 1;
                    }
                }
                _ => {}
            }
        }
        if has_leader {
            let new =
                leaders.windows(2).flat_map(|pair| pair[1].1.iter().filter(|node| !pair[0].1.contains(node)));
            let mut in_turn: Vec<&NodeId> = leaders[0].1.iter().chain(new).collect();
            in_turn.dedup();
            reach.events.insert(LEADER_CHANGES.to_owned(), in_turn.len() as u64 - 1);
            reach.events.insert(
                SEVERAL_LEADERS.to_owned(),
                leaders.iter().filter(|(_, all)| all.len() > 1).count() as u64,
            );
        }
        if let Some(timeout) = setting.late_after {
            let time = |index: usize| history.entries()[index].time;
            let answered = history.ops().filter(|op| !op.outcome.is_unknown());
            let late = answered
                .filter(|op| op.completed.is_some_and(|end| time(end).since(time(op.invoked)) > timeout));
            reach.events.insert(LATE_ANSWERS.to_owned(), late.count() as u64);
        }
        reach
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Reach) {
        let add = |sum: &mut BTreeMap<String, u64>, counts: &BTreeMap<String, u64>| {
            for (name, count) in counts.iter() {
                *sum.entry(name.clone()).or_default() += count;
            }
        };
        add(&mut self.events, &other.events);
        for (fault, counts) in other.faults.iter() {
            add(self.faults.entry(fault.clone()).or_default(), counts);
        }
    }

    /// Returns whether nothing was counted, as in the results of older versions.
    pub fn is_empty(&self) -> bool {
        *self == Reach::default()
    }

    /// Returns a label and a text for each fault, for the other events, and for what never happened.
    pub fn rows(&self) -> Vec<(String, String)> {
        let mut never = Vec::new();
        let mut listed = |counts: &BTreeMap<String, u64>, prefix: &str| {
            let (none, some): (Vec<_>, Vec<_>) = counts.iter().partition(|(_, count)| **count == 0);
            never.extend(none.iter().map(|(name, _)| format!("{prefix}{name}")));
            let mut some: Vec<String> = some.iter().map(|(name, count)| format!("{name} {count}")).collect();
            some.sort_by_key(|text| text.starts_with('@'));
            some.join(", ")
        };
        let mut rows: Vec<(String, String)> = self
            .faults
            .iter()
            .map(|(fault, counts)| (fault.clone(), listed(counts, &format!("{fault} of a "))))
            .collect();
        rows.push(("events".to_owned(), listed(&self.events, "")));
        rows.push(("never".to_owned(), never.join(", ")));
        rows.retain(|(_, text)| !text.is_empty());
        rows
    }
}

/// Returns the nodes that a fault hits. A partition hits those that cannot exchange messages with a majority,
/// if there are any.
fn victims(fault: &Fault, nodes: u16) -> Vec<NodeId> {
    let (all, Fault::Cut { links, .. }) = (fault.victims(), fault) else { return fault.victims() };
    let is_cut_off = |node: &NodeId| {
        let ends = links
            .iter()
            .filter(|link| link.from == *node || link.to == *node)
            .flat_map(|link| [link.from, link.to]);
        2 * (ends.collect::<BTreeSet<_>>().len() - 1) >= usize::from(nodes)
    };
    Some(all.iter().copied().filter(is_cut_off).collect::<Vec<_>>())
        .filter(|some| !some.is_empty())
        .unwrap_or(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{AwaitedEvent, Evidence, Link};

    #[test]
    fn faults_count_for_the_nodes_that_they_met_and_the_rest_is_named() {
        let [n1, n2, n3] = [1, 2, 3].map(NodeId);
        let mut history = History::new();
        let isolated = [(n2, n1), (n2, n3)].map(|(from, to)| Link { from, to }).to_vec();
        let installed = Injection::Installed(Evidence(String::new()));
        let steps = [
            (Fault::Kill { nodes: vec![n1] }, None, installed.clone()),
            (
                Fault::Cut { shape: "mute".to_owned(), links: isolated },
                Some(AwaitedEvent::NewLeader),
                installed.clone(),
            ),
            (Fault::Kill { nodes: vec![n1] }, None, installed),
            (Fault::Pause { nodes: vec![n2] }, None, Injection::Skipped(String::new())),
        ];
        for (second, (fault, moment, result)) in (1..).zip(steps) {
            let noticed = moment.map(|moment| Event::Noticed { moment, node: n2 });
            let fault = Box::new(fault);
            let result = Box::new(result);
            let events =
                noticed.into_iter().chain([Event::Inject(fault.clone()), Event::Injected { fault, result }]);
            for (step, event) in (0..).zip(events) {
                history.push(Time::from_millis(1000 * second + step), event).unwrap();
            }
        }
        let leaders =
            [(Time::ZERO, vec![n1]), (Time::from_millis(1100), vec![]), (Time::from_millis(1500), vec![n2])];
        let setting = Setting {
            planned: ["compact", "step-down", "vacuum"].map(str::to_owned).to_vec(),
            own: [("compact", "one"), ("step-down", "primaries"), ("vacuum", "n1")]
                .map(|(fault, of)| (fault.to_owned(), of.to_owned()))
                .into(),
            roles: &Roles::default(),
            leaders: &leaders,
            nodes: 3,
            late_after: None,
        };
        let mut reach = Reach::of(&history, &setting);
        reach.add(&reach.clone());
        let rows: Vec<String> = reach.rows().iter().map(|(label, text)| format!("{label}: {text}")).collect();
        let never = "never: compact of a follower, compact of a leader, partition of a follower, pause of a follower, \
             pause of a leader, step-down of a leader, several leaders at once";
        assert_eq!(
            rows,
            [
                "kill: follower 2, leader 2",
                "partition: leader 2, @new-leader 2",
                "events: changes of leader 2",
                never
            ]
        );
    }
}

//! What runs have reached: which faults met which nodes and events, and what happened in the cluster.
//!
//! A valid verdict says nothing about situations that never arose. A sweep adds up the counts of its runs and
//! names the situations that are missing.

use cluster::Roles;
use history::{CallTrigger, End, Event, Fault, History, Injection, Link, NodeId, Time, Trigger};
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
    /// For each custom fault of the definition, the words that choose its nodes.
    pub own: BTreeMap<String, String>,
    pub roles: &'s Roles,
    /// Each change of the nodes that report to be leader, with its time.
    pub leaders: &'s [(Time, Vec<NodeId>)],
    pub nodes: u16,
    /// The timeout of operations, if they stay open after it.
    pub late_after: Option<Duration>,
}

/// Returns the trigger that waits for an event, such as `@new-leader` or `@before-sync-2`.
fn trigger_of(event: Trigger) -> String {
    match event.reported_as().map(|name| name.to_string()) {
        Some(name) if CallTrigger::named(&name).is_some() => format!("@{name}"),
        Some(name) if name == history::ANY_PLACE => "at a place".to_owned(),
        Some(_) => "@received".to_owned(),
        None => format!("@{event}"),
    }
}

/// Returns the initial counts of a fault: zero for each of the `possible` kinds of nodes that it is meant to
/// hit. `words` choose the nodes of a custom fault. If they name some kinds, or single nodes such as `n1`,
/// the other kinds are left out, so that they are not reported as missing.
fn no_hits(possible: &[&str], words: Option<&String>) -> BTreeMap<String, u64> {
    let words = words.iter().flat_map(|words| words.split([':', '+']));
    if words.clone().any(is_node) {
        return BTreeMap::new();
    }

    let named = words.map(|word| if word == "primaries" { "leader" } else { word });
    let aims: Vec<&str> = named.filter(|word| possible.contains(word)).collect();

    let meant = if aims.is_empty() { possible } else { &aims };
    meant.iter().map(|name| ((*name).to_owned(), 0)).collect()
}

/// Returns whether a word is the name of a node, such as `n1`.
fn is_node(word: &str) -> bool {
    word.strip_prefix('n').is_some_and(|number| number.parse::<u16>().is_ok())
}

/// A fault that has no result yet.
struct Requested<'h> {
    fault: &'h Fault,
    time: Time,
    /// The trigger at which it began, if it waited for an event.
    trigger: Option<String>,
}

impl Setting<'_> {
    /// Returns whether the protocol has a leader. If it has none, every node reports to be one, also when all
    /// faults are repaired.
    fn has_leader(&self) -> bool {
        let last = self.leaders.iter().rfind(|(_, leaders)| !leaders.is_empty());
        self.nodes > 1 && last.is_some_and(|(_, leaders)| leaders.len() == 1)
    }

    /// Returns the nodes that reported to be leader just before this time.
    fn leaders_before(&self, time: Time) -> &[NodeId] {
        let earlier = self.leaders.partition_point(|(since, _)| *since < time);
        match self.leaders[..earlier].last() {
            Some((_, leaders)) => leaders,
            None => &[],
        }
    }

    /// Returns the kinds of nodes that a fault can hit: the roles, and leaders and followers.
    fn kinds_of_nodes(&self) -> Vec<&str> {
        let mut kinds: Vec<&str> = self.roles.iter().map(|(role, _)| role).collect();
        if self.has_leader() {
            kinds.extend(["leader", "follower"]);
        }
        if kinds.is_empty() {
            kinds.push("node");
        }
        kinds
    }

    /// Returns the kinds of the nodes that a fault has hit.
    fn kinds_hit_by(&self, requested: &Requested<'_>) -> BTreeSet<&str> {
        let has_leader = self.has_leader();
        let leaders = self.leaders_before(requested.time);
        let mut kinds = BTreeSet::new();
        for node in victims(requested.fault, self.nodes) {
            kinds.insert(if !has_leader {
                "node"
            } else if leaders.contains(&node) {
                "leader"
            } else {
                "follower"
            });
            if let Some(role) = self.roles.of(node) {
                kinds.insert(role);
            }
        }
        kinds
    }
}

impl Reach {
    /// Counts what one run has reached.
    pub fn of(history: &History, setting: &Setting<'_>) -> Reach {
        let mut reach = Reach::default();
        reach.count_faults(history, setting);
        if setting.has_leader() {
            reach.count_leaders(setting.leaders);
        }
        if let Some(timeout) = setting.late_after {
            reach.count_late_answers(history, timeout);
        }
        reach
    }

    fn count_faults(&mut self, history: &History, setting: &Setting<'_>) {
        let possible = setting.kinds_of_nodes();
        for name in &setting.planned {
            self.faults.insert(name.clone(), no_hits(&possible, setting.own.get(name)));
        }

        // A trigger is recorded just before the request of its fault, and the result comes later. Only faults
        // that took effect are counted.
        let mut trigger = None;
        let mut pending = Vec::new();
        for entry in history.entries() {
            match &entry.event {
                Event::Noticed { moment, .. } => trigger = Some(trigger_of(**moment)),
                Event::Inject(fault) if !fault.is_repair() => {
                    pending.push(Requested { fault, time: entry.time, trigger: trigger.take() });
                }
                Event::Injected { fault, result } => {
                    let Some(index) = pending.iter().position(|requested| *requested.fault == **fault) else {
                        trigger = None;
                        continue;
                    };
                    let requested = pending.remove(index);
                    let label = fault.kind().name();
                    let counts = self
                        .faults
                        .entry(label.to_owned())
                        .or_insert_with(|| no_hits(&possible, setting.own.get(label)));
                    if !matches!(**result, Injection::Installed(_)) {
                        continue;
                    }

                    let mut met = setting.kinds_hit_by(&requested);
                    met.retain(|kind| possible.contains(kind));
                    if let Some(trigger) = &requested.trigger {
                        met.insert(trigger);
                    }
                    for name in met {
                        *counts.entry(name.to_owned()).or_default() += 1;
                    }
                }
                _ => {}
            }
        }
    }

    fn count_leaders(&mut self, changes: &[(Time, Vec<NodeId>)]) {
        let mut in_turn: Vec<NodeId> = Vec::new();
        let mut before: &[NodeId] = &[];
        for (_, leaders) in changes {
            in_turn.extend(leaders.iter().filter(|node| !before.contains(node)));
            before = leaders;
        }
        in_turn.dedup();
        // The first leader is no change.
        self.events.insert(LEADER_CHANGES.to_owned(), in_turn.len() as u64 - 1);

        let several = changes.iter().filter(|(_, leaders)| leaders.len() > 1).count();
        self.events.insert(SEVERAL_LEADERS.to_owned(), several as u64);
    }

    fn count_late_answers(&mut self, history: &History, timeout: Duration) {
        let entries = history.entries();
        let mut late = 0;
        for op in history.ops().filter(|op| !op.outcome.is_unknown()) {
            if let Some(end) = op.completed
                && entries[end].time.since(entries[op.invoked].time) > timeout
            {
                late += 1;
            }
        }
        self.events.insert(LATE_ANSWERS.to_owned(), late);
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Reach) {
        add_counts(&mut self.events, &other.events);
        for (fault, counts) in &other.faults {
            add_counts(self.faults.entry(fault.clone()).or_default(), counts);
        }
    }

    /// Returns whether nothing was counted.
    pub fn is_empty(&self) -> bool {
        *self == Reach::default()
    }

    /// Returns a label and a text for each fault, for the other events, and for the events that never
    /// happened.
    pub fn rows(&self) -> Vec<(String, String)> {
        let mut rows = Vec::new();
        for (fault, counts) in &self.faults {
            rows.push((fault.clone(), listed(counts)));
        }
        rows.push(("events".to_owned(), listed(&self.events)));
        let never: Vec<&str> = unreached(&self.events).collect();
        rows.push(("never".to_owned(), never.join(", ")));
        rows.retain(|(_, text)| !text.is_empty());
        rows
    }

    /// Says which faults never hit which kinds of nodes, and whether the leader never changed. Returns `None`
    /// if nothing of that is missing.
    pub fn gaps(&self) -> Option<String> {
        let mut faults_by_kinds = BTreeMap::<Vec<String>, Vec<&str>>::new();
        for (fault, counts) in &self.faults {
            let kinds: Vec<String> = unreached(counts).map(with_article).collect();
            if !kinds.is_empty() {
                faults_by_kinds.entry(kinds).or_default().push(fault);
            }
        }

        let mut gaps = Vec::new();
        for (kinds, faults) in faults_by_kinds {
            gaps.push(format!("{} never hit {}", faults.join(", "), kinds.join(" or ")));
        }
        if self.events.get(LEADER_CHANGES) == Some(&0) {
            gaps.push("the leader never changed".to_owned());
        }
        if gaps.is_empty() { None } else { Some(gaps.join("; ")) }
    }
}

/// Returns a kind of nodes as the object of a sentence. The name of a role needs no article.
fn with_article(kind: &str) -> String {
    if ["leader", "follower", "node"].contains(&kind) { format!("a {kind}") } else { kind.to_owned() }
}

fn add_counts(sum: &mut BTreeMap<String, u64>, counts: &BTreeMap<String, u64>) {
    for (name, count) in counts {
        *sum.entry(name.clone()).or_default() += count;
    }
}

/// Lists the counts that are not zero. Triggers come last.
fn listed(counts: &BTreeMap<String, u64>) -> String {
    let reached = counts.iter().filter(|(_, count)| **count > 0);
    let mut texts: Vec<String> = reached.map(|(name, count)| format!("{name} {count}")).collect();
    texts.sort_by_key(|text| text.starts_with('@'));
    texts.join(", ")
}

/// Returns the names whose count is zero.
fn unreached(counts: &BTreeMap<String, u64>) -> impl Iterator<Item = &str> {
    counts.iter().filter(|(_, count)| **count == 0).map(|(name, _)| name.as_str())
}

/// Returns the nodes that a fault hits. A partition hits those that cannot exchange messages with a majority,
/// if there are any.
fn victims(fault: &Fault, nodes: u16) -> Vec<NodeId> {
    let all = fault.victims();
    let Fault::Cut { links, .. } = fault else { return all };

    let mut cut_off = Vec::new();
    for &node in &all {
        let of_node = links.iter().filter(|link| link.ends().contains(&End::Node(node)));
        let ends: BTreeSet<End> = of_node.flat_map(Link::ends).collect();
        let lost_peers = ends.len() - 1;
        if 2 * lost_peers >= usize::from(nodes) {
            cut_off.push(node);
        }
    }
    if cut_off.is_empty() { all } else { cut_off }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Evidence;

    #[test]
    fn faults_count_for_the_nodes_that_they_met_and_the_rest_is_named() {
        let [n1, n2, n3] = [1, 2, 3].map(NodeId);
        let mut history = History::new();
        let isolated = [(n2, n1), (n2, n3)].map(|(from, to)| Link::between(from, to)).to_vec();
        let installed = Injection::Installed(Evidence::from(String::new()));
        let steps = [
            (Fault::Kill { nodes: vec![n1] }, None, installed.clone()),
            (
                Fault::Cut { shape: "mute".to_owned(), links: isolated },
                Some(Trigger::NewLeader),
                installed.clone(),
            ),
            (Fault::Kill { nodes: vec![n1] }, None, installed),
            (Fault::Pause { nodes: vec![n2] }, None, Injection::Skipped(String::new())),
        ];
        for (second, (fault, moment, result)) in (1..).zip(steps) {
            let noticed = moment.map(|moment| Event::noticed(moment, n2));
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
        let gaps = "partition never hit a follower; compact, pause never hit a follower or a leader; \
                    step-down never hit a leader";
        assert_eq!(reach.gaps().as_deref(), Some(gaps));
        assert_eq!(
            rows,
            [
                "kill: follower 2, leader 2",
                "partition: leader 2, @new-leader 2",
                "events: changes of leader 2",
                "never: several leaders at once"
            ]
        );
    }
}

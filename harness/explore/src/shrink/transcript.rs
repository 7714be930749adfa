//! Writes the calls, faults and pauses of a run as the steps of a scenario.
//!
//! The steps only approximate the run, because the notation of faults has fewer details than a history. So
//! `scenario.rs` runs them before it offers them.

use history::{
    Call, Event, Fault, FaultKind, Key, Link, LinkFault, Mop, NodeId, Phase, Time, Unsynced, Value,
};
use runner::run::RunResult;
use std::collections::{BTreeMap, BTreeSet};

/// The end of a step whose call must succeed.
pub const SUCCEEDS: &str = " -> ok";
/// The most calls and faults that are worth writing down for a reader.
const MAX_STEPS: usize = 100;
/// The names of the first leaders.
const LEADERS: [&str; 4] = ["first", "second", "third", "fourth"];

/// How the steps refer to nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Naming {
    /// By names such as `first = leader`, which fit every seed.
    Roles,
    /// As `n1`, `n2` and so on.
    Numbers,
}

/// Returns the steps of the main phase of a run, or why it has none.
pub fn steps(run: &RunResult, naming: Naming) -> Result<Vec<String>, String> {
    let history = &run.history;
    let entries = history.entries();
    let begin = history.began(Phase::Main).unwrap_or(Time::ZERO);
    let first = entries.iter().position(|entry| entry.event == Event::Phase(Phase::Main)).unwrap_or(0);
    let end = (first + 1..entries.len())
        .find(|index| matches!(entries[*index].event, Event::Phase(_)))
        .unwrap_or(entries.len());
    let indices: Vec<usize> = (first..end)
        .filter(|index| matches!(entries[*index].event, Event::Invoke { .. } | Event::Inject(_)))
        .collect();
    if indices.len() > MAX_STEPS {
        return Err(format!("it has more than {MAX_STEPS} calls and faults"));
    }

    let refers_to_values = history.ops().any(|op| matches!(op.call, Call::Cas { .. } | Call::Remove { .. }));
    let mut writer = Writer { run, naming, now: begin, steps: Vec::new(), cast: Cast::default() };

    for (number, &index) in indices.iter().enumerate() {
        let next = indices.get(number + 1).copied().unwrap_or(usize::MAX);
        let time = entries[index].time;
        writer.name_leader(time);
        match &entries[index].event {
            Event::Invoke { node, call, .. } => {
                let text = call_text(call, refers_to_values).ok_or("scenarios lack one of its calls")?;
                let op = history.ops().find(|op| op.invoked == index);
                let answer = op.and_then(|op| Some((op.completed?, op.outcome.is_ok())));
                let answer = answer.filter(|(completed, _)| *completed < next);
                writer.wait_until(time);
                writer.add_call(
                    *node,
                    &text,
                    answer.map(|(completed, is_ok)| (entries[completed].time, is_ok)),
                );
            }
            Event::Inject(fault) => {
                let fault = (**fault).clone();
                // A time is not exact enough to hit the same system call again.
                if let Some(Event::Noticed { moment, .. }) =
                    index.checked_sub(1).map(|before| &entries[before].event)
                    && let Some(name) = moment.reported_as()
                {
                    writer.add_fault(&fault, &format!("@{name}"))?;
                    writer.now = time;
                } else {
                    writer.wait_until(time);
                    writer.add_fault(&fault, "")?;
                }
            }
            _ => {}
        }
    }
    if let Some(last) = entries.get(end).or(entries.last()) {
        writer.wait_until(last.time);
    }
    Ok(writer.steps)
}

/// What the steps so far have done to the nodes.
#[derive(Default)]
struct Cast {
    names: BTreeMap<NodeId, String>,
    /// The last leader that got a name, and how many have.
    leader: Option<NodeId>,
    leaders: usize,
    /// The number of other nodes that got a name.
    others: usize,
    /// The leaders and the victims of faults. They keep their names after an election.
    known: BTreeSet<NodeId>,
    in_force: BTreeSet<FaultKind>,
    /// Whether the last leader was elected after the last fault.
    is_leader_fresh: bool,
}

struct Writer<'r> {
    run: &'r RunResult,
    naming: Naming,
    /// The time of the run at which the last step has ended.
    now: Time,
    steps: Vec<String>,
    cast: Cast,
}

impl Writer<'_> {
    fn wait_until(&mut self, time: Time) {
        let pause = time.since(self.now).as_millis();
        if pause > 0 {
            self.steps.push(format!("wait {pause}ms"));
        }
        self.now = self.now.max(time);
    }

    /// Gives a name to the newest leader at this time, if it has been elected since the last step.
    fn name_leader(&mut self, time: Time) {
        if self.naming == Naming::Numbers {
            return;
        }
        let mut elected: BTreeMap<NodeId, Time> = BTreeMap::new();
        for (at, leaders) in self.run.observations.leaders.iter().filter(|(at, _)| *at <= time) {
            elected = leaders.iter().map(|node| (*node, elected.get(node).copied().unwrap_or(*at))).collect();
        }
        let Some((leader, since)) = elected.into_iter().max_by_key(|(_, since)| *since) else { return };
        let cast = &mut self.cast;
        if cast.leader == Some(leader) {
            return;
        }

        let name = LEADERS
            .get(cast.leaders)
            .map_or(format!("leader{}", cast.leaders + 1), |name| (*name).to_owned());
        self.steps.push(match cast.leader.and_then(|previous| cast.names.get(&previous)) {
            Some(previous) => format!("{name} = leader except {previous}"),
            None => format!("{name} = leader"),
        });
        // With another seed, any of the other nodes may have become the leader.
        cast.names.retain(|node, _| cast.known.contains(node));
        cast.names.insert(leader, name);
        cast.known.insert(leader);
        cast.leader = Some(leader);
        cast.leaders += 1;
        cast.is_leader_fresh = true;
        self.now = self.now.max(since);
    }

    /// Returns the words for some nodes, after giving names to those without one.
    fn nodes<'n>(&mut self, nodes: impl IntoIterator<Item = &'n NodeId>) -> String {
        let nodes: BTreeSet<NodeId> = nodes.into_iter().copied().collect();
        if nodes.len() > 1 && nodes.len() == usize::from(self.run.file.nodes) {
            return "all".to_owned();
        }
        let words: Vec<String> = nodes.into_iter().map(|node| self.node(node)).collect();
        words.join("+")
    }

    fn node(&mut self, node: NodeId) -> String {
        if self.naming == Naming::Numbers {
            return format!("n{}", node.0);
        }
        if let Some(name) = self.cast.names.get(&node) {
            return name.clone();
        }
        self.cast.others += 1;
        let name = format!("other{}", self.cast.others);
        let named: Vec<&str> = self.cast.names.values().map(String::as_str).collect();
        self.steps.push(if named.is_empty() {
            format!("{name} = one")
        } else {
            format!("{name} = one except {}", named.join("+"))
        });
        self.cast.names.insert(node, name.clone());
        name
    }

    /// Adds a call. `answer` says when it has ended and whether it has succeeded, if that was before the next
    /// step.
    fn add_call(&mut self, node: NodeId, call: &str, answer: Option<(Time, bool)>) {
        // A fixed system may rightly refuse any other call, and the scenario must still come about.
        let is_unharmed = self.cast.leader == Some(node) || !self.cast.known.contains(&node);
        let must_succeed = self.cast.in_force.is_empty() || self.cast.is_leader_fresh && is_unharmed;
        let ending = match answer {
            None => " &",
            Some((_, true)) if must_succeed => SUCCEEDS,
            Some(_) => "",
        };
        let receiver = self.node(node);
        self.steps.push(format!("{receiver}: {call}{ending}"));
        if let Some((time, _)) = answer {
            self.now = time;
        }
    }

    /// Adds a fault or a repair, followed by the `event` for which it waits.
    fn add_fault(&mut self, fault: &Fault, event: &str) -> Result<(), String> {
        let text = self.fault_text(fault)?;
        self.steps.push(format!("{text}{event}"));
        if let Fault::Repair { kind } = fault {
            self.cast.in_force.remove(kind);
        } else if !fault.is_repair() {
            self.cast.in_force.insert(fault.kind());
            self.cast.is_leader_fresh = false;
            if fault.kind() != FaultKind::Partition {
                self.cast.known.extend(fault.victims());
            }
        }
        Ok(())
    }

    fn fault_text(&mut self, fault: &Fault) -> Result<String, String> {
        use history::Fault::{Crash, Cut, Impair, Resume, Skew, Start, Terminate};
        let kind = fault.kind();
        let words = match fault {
            Cut { links, .. } => return self.partition(links),
            Impair { links, trouble } => return Ok(self.packets(links, trouble)),
            Start { nodes } => return Ok(format!("start {}", self.nodes(nodes))),
            Resume { nodes } => return Ok(format!("resume {}", self.nodes(nodes))),
            _ if fault.is_repair() => return Ok(format!("repair:{}", kind.name())),
            Terminate { .. } => "kill:terminate".to_owned(),
            Crash { unsynced: Some(Unsynced::Lost), .. } => "crash:lost".to_owned(),
            Crash { unsynced: Some(Unsynced::Torn), .. } => "crash:torn".to_owned(),
            Skew { jump_ms, rate_ppm: 1_000_000, .. } => format!("clock:jump={jump_ms}ms"),
            Skew { jump_ms, rate_ppm, .. } => {
                format!("clock:skew:by={jump_ms}ms:rate={}", f64::from(*rate_ppm) / 1e6)
            }
            // The seed chooses the details of the other kinds.
            _ => kind.name().to_owned(),
        };
        let victims = fault.victims();
        Ok(if victims.is_empty() { words } else { format!("{words}:{}", self.nodes(&victims)) })
    }

    /// Returns the text of a partition. Senders that have lost the same receivers form one group.
    fn partition(&mut self, links: &[Link]) -> Result<String, String> {
        let mut receivers: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
        for link in links {
            let Some(Link { from, to }) = link.nodes() else {
                return Err("scenarios cannot cut single links to clients".to_owned());
            };
            receivers.entry(from).or_default().insert(to);
        }
        let mut senders: BTreeMap<BTreeSet<NodeId>, BTreeSet<NodeId>> = BTreeMap::new();
        for (from, to) in receivers {
            senders.entry(to).or_default().insert(from);
        }

        // Two groups that have lost exactly each other are two sides. Otherwise each group gets a `drop`.
        if senders.len() == 2
            && let Some((large, small)) = senders.iter().min_by_key(|(_, from)| from.len())
            && senders.get(small) == Some(large)
        {
            self.cast.known.extend(small);
            if small.len() == 1 && large.len() + 1 == usize::from(self.run.file.nodes) {
                return Ok(format!("partition:isolate:{}", self.nodes(small)));
            }
            return Ok(format!("partition:{}/{}", self.nodes(small), self.nodes(large)));
        }
        let mut text = "partition".to_owned();
        for (to, from) in &senders {
            self.cast.known.extend(from.iter().chain(to));
            text += &format!(":drop={}/{}", self.nodes(from), self.nodes(to));
        }
        Ok(text)
    }

    fn packets(&mut self, links: &[Link], fault: &LinkFault) -> String {
        let mut text = "packets".to_owned();
        for (name, time) in [("delay", fault.delay_ms), ("jitter", fault.jitter_ms)] {
            if time > 0 {
                text += &format!(":{name}={time}ms");
            }
        }
        let rates = [
            ("loss", fault.loss),
            ("duplicate", fault.duplicate),
            ("reorder", fault.reorder),
            ("corrupt", fault.corrupt),
        ];
        for (name, per_thousand) in rates.into_iter().filter(|(_, rate)| *rate > 0) {
            text += &format!(":{name}={}%", f64::from(per_thousand) / 10.0);
        }
        if fault.bytes_per_second > 0 {
            text += &format!(":bandwidth={}", fault.bytes_per_second);
        }
        if fault.hold {
            text += ":hold=true";
        }
        if let Some(kind) = &fault.only {
            text += &format!(":only={kind}");
        }

        // The notation names nodes, and affects all their links.
        let others = usize::from(self.run.file.nodes) - 1;
        let mut nodes: Vec<NodeId> = links.iter().filter_map(|link| link.from.node()).collect();
        nodes.retain(|node| links.iter().filter(|link| link.from.node() == Some(*node)).count() >= others);
        if nodes.is_empty() { text } else { format!("{text}:{}", self.nodes(&nodes)) }
    }
}

/// Returns a call as a scenario has it; `None` if scenarios lack it. Written values are left out unless the
/// run `refers_to_values`, so that the call can be tried again.
fn call_text(call: &Call, refers_to_values: bool) -> Option<String> {
    if let Call::Custom(custom) = call {
        return Some(format!("{} {}", custom.name, custom.arguments));
    }
    let (name, key, value) = match call {
        Call::Read { key } => ("read", key, None),
        Call::Elements { key } => ("elements", key, None),
        Call::Count { key } => ("count", key, None),
        Call::Dequeue { key } => ("dequeue", key, None),
        Call::Write { key, value } => ("write", key, Some(value)),
        Call::Add { key, value } => ("add", key, Some(value)),
        Call::Remove { key, value } => ("remove", key, Some(value)),
        Call::Append { key, value } => ("append", key, Some(value)),
        Call::Enqueue { key, value } => ("enqueue", key, Some(value)),
        Call::Increment { key, by } => return Some(format!("increment {} {by}", key_text(*key))),
        Call::Cas { key, expected, new } => {
            let expected = expected.map_or("nil".to_owned(), |value| value.0.to_string());
            return Some(format!("cas {} {expected} {}", key_text(*key), new.0));
        }
        Call::Txn { mops } => {
            let parts: Option<Vec<String>> = mops.iter().map(part_text).collect();
            return Some(format!("txn {}", parts?.join("; ")));
        }
        _ => return None,
    };
    Some(match value {
        Some(Value(value)) if refers_to_values => format!("{name} {} {value}", key_text(*key)),
        _ => format!("{name} {}", key_text(*key)),
    })
}

fn part_text(mop: &Mop) -> Option<String> {
    match mop {
        Mop::Read { key } => Some(format!("read {}", key_text(*key))),
        Mop::Write { key, .. } => Some(format!("write {}", key_text(*key))),
        Mop::Append { key, .. } => Some(format!("append {}", key_text(*key))),
        _ => None,
    }
}

fn key_text(Key(number): Key) -> String {
    match number {
        0 => "x".to_owned(),
        1 => "y".to_owned(),
        2 => "z".to_owned(),
        _ => format!("k{number}"),
    }
}

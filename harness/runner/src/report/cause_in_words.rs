//! Tells in one sentence which faults and changes of leader have preceded an anomaly.
//!
//! The sentence has the faults of the anomaly's [`Course`]. They are called its cause only if reruns have
//! shown that the anomaly needs them.

use super::count::counted;
use super::course::{Course, GAP, Moment, Sources};
use crate::check::fault_results::{FaultAttempt, FaultResult};
use checkers::Anomaly;
use history::wording::listed;
use history::{End, Fault, FaultKind, Link, NodeId, Time};
use serde::Serialize;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::time::Duration;

/// The largest number of faults in the sentence.
const MAX_FAULTS: usize = 4;
/// How old the last answer of a server may be, when Tribunal asks whether it leads.
const AGE_OF_ANSWERS: Duration = Duration::from_millis(500);
/// How long after a fault a change of leader may be recorded that came before it.
const SAME_MOMENT: Duration = Duration::from_millis(1);

/// What has preceded an anomaly.
#[derive(Debug, Serialize)]
pub struct CauseInWords {
    /// `cause` if the anomaly needs these faults, and otherwise `nearby`.
    pub label: &'static str,
    pub sentence: String,
    /// How certain it is that these faults are the cause.
    pub certainty: String,
}

/// A part of the sentence.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Clause {
    time: Time,
    text: String,
}

/// A run, up to the last event of an anomaly.
struct Past<'s> {
    sources: Sources<'s>,
    /// The leaders after each change.
    leaders: &'s [(Time, Vec<NodeId>)],
    end: Time,
}

impl CauseInWords {
    /// Returns `None` if the course has no faults, and reruns have not shown that the anomaly needs none.
    pub fn of(anomaly: &Anomaly, course: &Course, sources: Sources<'_>) -> Option<CauseInWords> {
        let end = *sources.period_of_anomaly(anomaly, &sources.ops_of(&anomaly.events)).end();
        let past = Past { sources, leaders: sources.changes_of_leader(), end };
        let faults: Vec<&Moment> = course.moments.iter().filter(|moment| moment.evidence.is_some()).collect();
        if faults.is_empty() {
            course.runs?;
            let sentence = "No fault is needed.".to_owned();
            let certainty = "The anomaly also occurs in a run without faults.".to_owned();
            return Some(CauseInWords { label: "cause", sentence, certainty });
        }

        // Several faults may precede the same election.
        let mut clauses = BTreeSet::new();
        let (earlier, last) = faults.split_at(faults.len().saturating_sub(MAX_FAULTS));
        for moment in last {
            clauses.extend(past.clauses(moment));
        }
        let mut texts: Vec<String> = clauses.into_iter().map(|clause| clause.text).collect();
        if !earlier.is_empty() {
            texts.insert(0, format!("{} came earlier", counted(earlier.len(), "fault", "faults")));
        }

        let label = if course.runs.is_some() { "cause" } else { "nearby" };
        Some(CauseInWords {
            label,
            sentence: texts.join("; ") + ".",
            certainty: certainty(course, faults.len()),
        })
    }
}

fn certainty(course: &Course, faults: usize) -> String {
    let these = if faults == 1 { "this fault" } else { "these faults" };
    match course.runs {
        Some(_) if course.others == 0 => format!("Reruns show that the anomaly needs {these}."),
        Some(_) if course.others == 1 => {
            format!("Reruns show that the anomaly needs {these}, and not the other one.")
        }
        Some(_) => {
            let others = counted(course.others, "other", "others");
            format!("Reruns show that the anomaly needs {these}, and not the {others}.")
        }
        None => format!("No rerun has shown that the anomaly needs {these}, so the cause may be another."),
    }
}

impl Past<'_> {
    /// Describes a fault, and the election that has followed it.
    fn clauses(&self, moment: &Moment) -> Vec<Clause> {
        let time = moment.time;
        let faults = &self.sources.analysis.faults;
        let Some(attempt) = faults.iter().find(|attempt| Some(attempt.index) == moment.result) else {
            return vec![Clause { time, text: format!("a fault hit a request at {time} ({})", moment.text) }];
        };

        let election = self.election(attempt);
        let mut text = self.of_fault(attempt, moment, election.map(|(time, _)| time));
        if attempt.result == FaultResult::Doubtful {
            text += " (its effect is doubtful)";
        }
        let mut clauses = vec![Clause { time, text }];
        if let Some((time, leader)) = election {
            let text = if self.are_leaders_polled() {
                format!("{leader} was leader by {time}")
            } else {
                format!("{leader} became leader at {time}")
            };
            clauses.push(Clause { time, text });
        }
        clauses
    }

    /// Returns whether leaders were asked from time to time. Only simulated protocols report each change.
    fn are_leaders_polled(&self) -> bool {
        self.sources.observations.epoch_ns.is_some()
    }

    fn leaders_before(&self, time: Time) -> &[NodeId] {
        self.leaders.iter().rfind(|(changed, _)| *changed < time).map_or(&[], |(_, leaders)| leaders)
    }

    /// Returns the first new leader during a fault or soon after it, with its time.
    fn election(&self, attempt: &FaultAttempt) -> Option<(Time, NodeId)> {
        let latest = attempt.until.map_or(self.end, |until| self.end.min(until + GAP));
        let changes =
            self.leaders.iter().filter(|(time, _)| attempt.at + SAME_MOMENT < *time && *time <= latest);
        for (time, leaders) in changes {
            let before = self.leaders_before(*time);
            if let Some(new) =
                leaders.iter().find(|node| !before.contains(node) && !self.resumes(**node, *time))
            {
                return Some((*time, *new));
            }
        }
        None
    }

    /// Returns whether a node led before a pause that ends at about this time. A paused node is not among the
    /// leaders, so its return would otherwise look like an election.
    fn resumes(&self, node: NodeId, time: Time) -> bool {
        let mut pauses =
            self.sources.analysis.faults.iter().filter(|attempt| attempt.kind == FaultKind::Pause);
        pauses.any(|pause| {
            let is_ending = pause.until.is_some_and(|until| until <= time && time <= until + AGE_OF_ANSWERS);
            is_ending && pause.victims.contains(&node) && self.has_led_until(node, pause.at)
        })
    }

    /// Returns whether a node has led when a fault came, which may be the moment of its election.
    fn has_led_until(&self, node: NodeId, time: Time) -> bool {
        let mut just_then =
            self.leaders.iter().filter(|(changed, _)| (time..=time + SAME_MOMENT).contains(changed));
        self.leaders_before(time).contains(&node) || just_then.any(|(_, leaders)| leaders.contains(&node))
    }

    /// Returns whether a node has led from the time `from` until after another was elected.
    fn still_led(&self, node: NodeId, from: Time, election: Time) -> bool {
        let until = if self.are_leaders_polled() { election + AGE_OF_ANSWERS } else { election };
        let mut changes = self.leaders.iter().filter(|(time, _)| (from..=until).contains(time));
        self.has_led_until(node, from) && changes.all(|(_, leaders)| leaders.contains(&node))
    }

    /// Names some nodes or the clients, and marks the nodes that led at this time.
    fn names(&self, ends: &[impl Into<End> + Copy], time: Time) -> String {
        let names = ends.iter().map(|end| match (*end).into() {
            End::Node(node) if self.has_led_until(node, time) => format!("the leader {node}"),
            other => other.to_string(),
        });
        listed(names)
    }

    fn of_fault(&self, attempt: &FaultAttempt, moment: &Moment, election: Option<Time>) -> String {
        let FaultAttempt { at, victims, .. } = attempt;
        let names = self.names(victims, *at);
        let were = was_or_were(victims);
        let until = attempt.until.filter(|until| *until < self.end);
        let period = until.map_or(format!("at {at}"), |until| format!("from {at} to {until}"));
        let restart = self.ends_of_stop(attempt, "restarted");

        match self.sources.fault_of(attempt) {
            Some(Fault::Cut { shape, links }) => match Sides::of(links) {
                Some(sides) => self.of_partition(&sides, shape, *at, &period, election),
                None => format!("{} came {period}", super::fault_words::of_fault(&attempt.fault)),
            },
            Some(Fault::Kill { .. }) => format!("{names} {were} killed at {at}{restart}"),
            Some(Fault::Terminate { .. }) => format!("{names} {were} shut down at {at}{restart}"),
            Some(Fault::Pause { .. }) if self.sources.ends_of_stop(attempt).len() > 1 => {
                format!("{names} {were} paused at {at}{}", self.ends_of_stop(attempt, "resumed"))
            }
            Some(Fault::Pause { .. }) => format!("{names} {were} paused {period}"),
            Some(Fault::Crash { .. }) => {
                let mut text = format!("{names} lost power at {at}");
                if let Some(call) = attempt.evidence.split("; ").find(|part| part.contains(" was about to "))
                {
                    let _ = write!(text, ", when {call}");
                }
                if moment.is_loss {
                    text += ", with a loss of unsynced data";
                }
                text + &restart
            }
            Some(Fault::Skew { jump_ms, rate_ppm, .. }) => {
                let rate = f64::from(*rate_ppm) / 1e6;
                format!(
                    "the time on {names} jumped by {jump_ms} ms and ran at {rate:.3} times its speed {period}"
                )
            }
            _ => format!("the fault \"{:.160}\" came {period}", super::fault_words::of_fault(&attempt.fault)),
        }
    }

    /// Tells when the victims of a fault ran again, as far as that was before the end.
    fn ends_of_stop(&self, attempt: &FaultAttempt, verb: &str) -> String {
        let mut text = String::new();
        for (time, nodes) in self.sources.ends_of_stop(attempt).range(..self.end) {
            let subject = if *nodes == attempt.victims { String::new() } else { listed(nodes) + " " };
            let _ = write!(text, ", and {subject}{} {verb} at {time}", was_or_were(nodes));
        }
        text
    }

    fn of_partition(
        &self,
        sides: &Sides,
        shape: &str,
        at: Time,
        period: &str,
        election: Option<Time>,
    ) -> String {
        let Sides { senders, receivers, is_mutual } = sides;
        let others = self.names(receivers, at);
        if !is_mutual {
            return format!("messages from {} to {others} were dropped {period}", self.names(senders, at));
        }

        let is_isolated = shape == "isolate" && receivers.len() > 1 && self.has_only(sides);
        let others = if is_isolated { "all others" } else { &others };
        let mut nodes = senders.iter().filter_map(|end| end.node());
        let stale = election.and_then(|election| nodes.find(|node| self.still_led(*node, at, election)));
        match (&senders[..], stale) {
            ([only], Some(_)) => format!("{only} was cut off from {others} {period} and still led"),
            (_, Some(leader)) => {
                let names = listed(senders);
                format!("{names} were cut off from {others} {period}, and {leader} still led")
            }
            (_, None) => {
                format!("{} {} cut off from {others} {period}", self.names(senders, at), was_or_were(senders))
            }
        }
    }

    /// Returns whether the run shows no node but those on the two sides of a partition.
    fn has_only(&self, sides: &Sides) -> bool {
        let Sources { analysis, history, observations, run } = self.sources;
        let mut nodes: BTreeSet<NodeId> = history.ops().map(|op| op.node).collect();
        nodes.extend(analysis.faults.iter().flat_map(|attempt| &attempt.victims));
        nodes.extend(observations.terms.iter().map(|(_, node, _)| node));
        nodes.extend(run.map(crate::store::node_logs::nodes).unwrap_or_default());
        nodes
            .into_iter()
            .map(End::Node)
            .all(|end| sides.senders.contains(&end) || sides.receivers.contains(&end))
    }
}

/// The two sides of a partition. If it is mutual, the senders are the smaller side.
struct Sides {
    senders: Vec<End>,
    receivers: Vec<End>,
    is_mutual: bool,
}

impl Sides {
    /// Returns `None` unless the links are all those from one group of nodes to another, or between them.
    fn of(links: &[Link]) -> Option<Sides> {
        let cut: BTreeSet<(End, End)> = links.iter().map(|link| (link.from, link.to)).collect();
        // Any one link gives both sides: all senders to its receiver, and all receivers of its sender.
        let (first_sender, first_receiver) = *cut.first()?;
        let mut senders: Vec<End> =
            cut.iter().filter(|(_, to)| *to == first_receiver).map(|(from, _)| *from).collect();
        let mut receivers: Vec<End> =
            cut.iter().filter(|(from, _)| *from == first_sender).map(|(_, to)| *to).collect();
        let is_mutual = cut.contains(&(first_receiver, first_sender));

        let mut expected = BTreeSet::new();
        for sender in &senders {
            for receiver in &receivers {
                expected.insert((*sender, *receiver));
                if is_mutual {
                    expected.insert((*receiver, *sender));
                }
            }
        }
        if expected != cut {
            return None;
        }
        if is_mutual && senders.len() > receivers.len() {
            std::mem::swap(&mut senders, &mut receivers);
        }
        Some(Sides { senders, receivers, is_mutual })
    }
}

fn was_or_were<T>(nodes: &[T]) -> &'static str {
    if nodes.len() == 1 { "was" } else { "were" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::analyze::Analysis;
    use crate::store::observations::Observations;
    use history::{Event, Evidence, History, Injection};

    fn cut(shape: &str, links: &[(u16, u16)]) -> Fault {
        let links = links.iter().map(|(from, to)| Link::between(NodeId(*from), NodeId(*to))).collect();
        Fault::Cut { shape: shape.to_owned(), links }
    }

    /// Returns the words for an exit at 9 s. n2 leads until `later_leaders` do, and the fault comes at 5 s.
    fn words(fault: Fault, later_leaders: &[u16], runs: Option<u32>) -> CauseInWords {
        let mut history = History::new();
        let fault = Box::new(fault);
        let result = Box::new(Injection::Installed(Evidence::from("seen".to_owned())));
        history.push(Time::from_secs(5), Event::Inject(fault.clone())).unwrap();
        history.push(Time::from_secs(5), Event::Injected { fault, result }).unwrap();
        history.push(Time::from_secs(9), Event::Died { node: NodeId(1), how: String::new() }).unwrap();
        let later = later_leaders.iter().copied().map(NodeId).collect();
        let leaders = vec![(Time::ZERO, vec![NodeId(2)]), (Time::from_secs(6), later)];

        let analysis = &Analysis::new(&history, Vec::new());
        let observations = &Observations { leaders, ..Observations::default() };
        let sources = Sources { analysis, history: &history, observations, run: None };
        let anomaly = Anomaly {
            name: "exit".to_owned(),
            key: None,
            story: String::new(),
            events: vec![2],
            circles: Vec::new(),
        };
        CauseInWords::of(&anomaly, &Course { runs, ..sources.course(&anomaly) }, sources).unwrap()
    }

    #[test]
    fn a_leader_has_still_led_only_if_it_did_after_the_election() {
        let isolated = cut("isolate", &[(1, 2), (2, 1), (2, 3), (3, 2)]);
        assert_eq!(
            words(isolated.clone(), &[2, 3], None).sentence,
            "n2 was cut off from all others at 5.000s and still led; n3 became leader at 6.000s."
        );
        assert_eq!(
            words(isolated, &[3], None).sentence,
            "the leader n2 was cut off from all others at 5.000s; n3 became leader at 6.000s."
        );
        assert_eq!(
            words(cut("deaf", &[(1, 2), (3, 2)]), &[2], None).sentence,
            "messages from n1 and n3 to the leader n2 were dropped at 5.000s."
        );
    }

    #[test]
    fn a_fault_is_called_the_cause_only_after_reruns() {
        let kill = Fault::Kill { nodes: vec![NodeId(3)] };
        assert_eq!([None, Some(9)].map(|runs| words(kill.clone(), &[2], runs).label), ["nearby", "cause"]);
    }
}

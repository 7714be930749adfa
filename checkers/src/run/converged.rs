//! Strong eventual consistency of counters and sets: in the end all nodes return the same state, and it is
//! the result of the acknowledged changes.
//!
//! After Shapiro, Preguiça, Baquero and Zawirski, *Conflict-free Replicated Data Types* (SSS 2011): nodes
//! that have received the same changes are in the same state, and in the end every node has received all of
//! them. So only the last successful read of each node counts. Takes O(n log n) time.
//!
//! * All last reads return the same state. Nodes may differ until [`Converged::grace`] is over, counted from
//!   when the final phase had begun and all faults were repaired; if the history ends before that, the
//!   verdict is unknown. Until then, counters that lack different changes may also agree by coincidence.
//! * The state is the result of the changes. Every acknowledged increment counts once, and every increment of
//!   unknown outcome at most once. An element is present if it was added and every removal had ended before
//!   that addition; it is absent if it was never added, or was added once and its removal was acknowledged.
//!
//! If a node acknowledged a change and is not read in the end, that change may be missing elsewhere: then
//! nothing is reported as lost.

use crate::checker::early_end::ended_early;
use crate::explanation::hints;
use crate::faults::settled;
use crate::{Anomaly, Budget, Checker, Report};
use history::wording::first_few;
use history::{Call, History, Key, NodeId, Op, Outcome, Reply, Time, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Checks that in the end all nodes return the same state of each counter or set, and that this state is the
/// result of the acknowledged changes.
#[derive(Debug, Clone, Copy)]
pub struct Converged {
    /// How long nodes may still differ after the final phase began and everything was repaired.
    pub grace: Duration,
}

impl Default for Converged {
    /// Returns a checker with five seconds of grace.
    fn default() -> Converged {
        Converged { grace: Duration::from_secs(5) }
    }
}

/// The last successful read of one node.
struct FinalRead {
    node: NodeId,
    invoked: usize,
    completed: usize,
    state: State,
}

impl FinalRead {
    fn began(&self, history: &History) -> Time {
        history.entries()[self.invoked].time
    }
}

/// The state that a read returned.
#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    Count(i64),
    /// The elements, ascending.
    Set(Vec<Value>),
}

/// The acknowledged changes that a node must have received when it is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Received {
    /// The acknowledged changes of all nodes, because the grace period was over before the read.
    All,
    /// Only the changes that the node itself acknowledged, because the grace period was not over. If all
    /// nodes return the same set, it must contain the changes of each. Counters may be equal by coincidence.
    OwnChanges,
    /// Not known, because a node that acknowledged changes was not read in the end. Then no change is
    /// reported as lost.
    Unknown,
}

/// One object with its operations.
struct ObjectCheck<'c, 'h> {
    key: Key,
    ops: &'c [Op<'h>],
    anomalies: &'c mut Vec<Anomaly>,
}

impl Checker for Converged {
    fn name(&self) -> &'static str {
        "converged"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        // The histories of other tools have no phases. A run that was interrupted before its final phase has
        // not settled.
        let otherwise = if ended_early(history) { Time::NEVER } else { Time::ZERO + self.grace };
        let settled_at = settled(history, self.grace).unwrap_or(otherwise);

        let mut anomalies = Vec::new();
        let mut unknown_reasons = Vec::new();
        let mut agreed = 0;
        let mut read_count = 0;
        for (key, ops) in &history.by_key() {
            let reads = last_reads(ops);
            let Some(first) = reads.first() else {
                unknown_reasons.push(hints::ends_early(format!("no read of {key} succeeded")));
                continue;
            };
            read_count += reads.len();
            let mut object = ObjectCheck { key: *key, ops, anomalies: &mut anomalies };
            // If the nodes agree, all last reads are checked. Otherwise only the reads after the grace period
            // are.
            let alike = reads.iter().all(|read| read.state == first.state);
            let mut settled: Vec<&FinalRead> = reads.iter().collect();
            if alike {
                agreed += 1;
            } else {
                settled.retain(|read| read.began(history) >= settled_at);
            }
            if settled.is_empty() {
                unknown_reasons.push(hints::ends_early(format!(
                    "the nodes differ about {key}, and the run ended before they had to agree"
                )));
            }
            object.compare(&settled);
            let missing = object.unread_node(&reads);
            for read in settled {
                let received = match missing {
                    Some(_) => Received::Unknown,
                    None if read.began(history) >= settled_at => Received::All,
                    None => Received::OwnChanges,
                };
                if object.check(read, received) {
                    unknown_reasons.push(hints::ends_early(format!(
                        "the nodes agree about {key} by coincidence, and the run ended before all changes had to arrive"
                    )));
                }
            }
            if let Some(node) = missing {
                unknown_reasons.push(hints::ends_early(format!(
                    "{node} acknowledged changes of {key}, but was not read afterwards"
                )));
            }
        }
        if read_count == 0 {
            unknown_reasons.push(hints::ends_early("there were no successful reads"));
        }
        let summary =
            format!("{agreed} objects are the same on all nodes and match the acknowledged changes");
        Report::conclude(self.name(), anomalies, unknown_reasons.into_iter().next(), summary)
            .measure("objects that are the same on all nodes", agreed)
            .measure("last reads", read_count)
    }
}

/// Returns the last successful read of each node, by node.
fn last_reads(ops: &[Op<'_>]) -> Vec<FinalRead> {
    let mut reads: BTreeMap<NodeId, FinalRead> = BTreeMap::new();
    for op in ops {
        let state = match (op.call, op.outcome) {
            (Call::Count { .. }, Outcome::Ok(Reply::Count(count))) => State::Count(*count),
            (Call::Elements { .. }, Outcome::Ok(Reply::List(list))) => {
                let mut list = list.clone();
                list.sort_unstable();
                State::Set(list)
            }
            _ => continue,
        };
        let Some(completed) = op.completed else { continue };
        reads.insert(op.node, FinalRead { node: op.node, invoked: op.invoked, completed, state });
    }
    reads.into_values().collect()
}

/// Names the elements that the second set does not contain, or the first ones if there are many. Both sets
/// are ascending.
fn only_in(one: &[Value], other: &[Value]) -> String {
    let only: Vec<&Value> = one.iter().filter(|value| other.binary_search(value).is_err()).collect();
    if only.is_empty() { "nothing".to_owned() } else { first_few(only, LISTED) }
}

impl ObjectCheck<'_, '_> {
    fn report(&mut self, name: &str, explanation: String, events: impl IntoIterator<Item = usize>) {
        self.anomalies.push(Anomaly::new(name, self.key, explanation, events));
    }

    /// Returns a node that acknowledged a change and was not read in the end.
    fn unread_node(&self, reads: &[FinalRead]) -> Option<NodeId> {
        let read: BTreeSet<NodeId> = reads.iter().map(|read| read.node).collect();
        let changed = self.ops.iter().filter(|op| !op.call.is_read() && op.outcome.is_ok());
        changed.map(|op| op.node).find(|node| !read.contains(node))
    }

    /// Reports the first two reads that differ.
    fn compare(&mut self, settled: &[&FinalRead]) {
        let Some(first) = settled.first() else { return };
        let Some(other) = settled.iter().find(|read| read.state != first.state) else { return };
        let key = self.key;
        let one = first.node;
        let two = other.node;
        let explanation = match (&first.state, &other.state) {
            (State::Count(a), State::Count(b)) => {
                format!("In the end {key} is {a} on {one} and {b} on {two}.")
            }
            (State::Set(a), State::Set(b)) => {
                let only_one = only_in(a, b);
                let only_two = only_in(b, a);
                format!("In the end {key} contains {only_one} only on {one}, and {only_two} only on {two}.")
            }
            _ => format!("In the end {key} is a counter on {one} or on {two}, and a set on the other."),
        };
        let change = self.missed_change(&first.state, &other.state);
        let events = change.iter().flat_map(|op| op.completed.into_iter().chain([op.invoked]));
        let reads = [first.invoked, first.completed, other.invoked, other.completed];
        self.report("diverged", explanation, events.chain(reads).collect::<Vec<_>>());
    }

    /// Returns the last change of the first element that only one of two sets has. The reads alone do not
    /// show when it was missed.
    fn missed_change(&self, one: &State, other: &State) -> Option<&Op<'_>> {
        let (State::Set(one), State::Set(other)) = (one, other) else { return None };
        let element = one
            .iter()
            .chain(other)
            .find(|value| one.binary_search(value).is_ok() != other.binary_search(value).is_ok())?;
        self.ops.iter().rfind(|op| {
            let changes_element =
                matches!(op.call, Call::Add { value, .. } | Call::Remove { value, .. } if value == element);
            changes_element && !op.outcome.is_fail()
        })
    }

    /// Checks a read against the changes that its node must have received. Returns whether the result is
    /// correct only if more changes are still to arrive.
    fn check(&mut self, read: &FinalRead, received: Received) -> bool {
        match &read.state {
            State::Count(count) => self.check_count(read, *count, received),
            State::Set(elements) => {
                self.check_set(read, elements, received != Received::Unknown);
                false
            }
        }
    }

    /// Checks the value of a counter. Returns whether it is possible so far, but outside the bounds that hold
    /// once the node has received all changes.
    fn check_count(&mut self, read: &FinalRead, count: i64, received: Received) -> bool {
        let count = i128::from(count);
        let (low, high) = self.bounds(read, received);
        if (low..=high).contains(&count) {
            let (low, high) = self.bounds(read, Received::All);
            return received == Received::OwnChanges && !(low..=high).contains(&count);
        }
        let key = self.key;
        let node = read.node;
        let explanation =
            format!("In the end {key} is {count} on {node}, but must be between {low} and {high}.");
        self.report("wrong count", explanation, [read.invoked, read.completed]);
        false
    }

    /// Returns the least and the greatest value that a counter may have.
    fn bounds(&self, read: &FinalRead, received: Received) -> (i128, i128) {
        let mut low = 0;
        let mut high = 0;
        for op in self.ops {
            let Call::Increment { by, .. } = op.call else { continue };
            if op.outcome.is_fail() || op.invoked > read.completed {
                continue;
            }
            let known = received == Received::All || received == Received::OwnChanges && op.node == read.node;
            let certain = known && op.outcome.is_ok() && op.completed.is_some_and(|at| at < read.invoked);
            if certain || *by < 0 {
                low += i128::from(*by);
            }
            if certain || *by > 0 {
                high += i128::from(*by);
            }
        }
        (low, high)
    }

    fn check_set(&mut self, read: &FinalRead, elements: &[Value], reports_losses: bool) {
        let events = [read.invoked, read.completed];
        let node = read.node;
        for pair in elements.windows(2).filter(|pair| pair[0] == pair[1]) {
            self.report("duplicate element", format!("{node} has {} more than once.", pair[0]), events);
        }
        let mut values: BTreeMap<Value, Element<'_>> = BTreeMap::new();
        for op in self.ops {
            match op.call {
                Call::Add { value, .. } => values.entry(*value).or_default().adds.push(*op),
                Call::Remove { value, .. } => values.entry(*value).or_default().removes.push(*op),
                _ => {}
            }
        }
        for value in elements.iter().filter(|value| !values.contains_key(value)) {
            self.report(
                "unexpected element",
                format!("{node} returned {value}, which was never added."),
                events,
            );
        }
        for (value, element) in values {
            let found = elements.binary_search(&value).is_ok();
            if let Some(name) = element.anomaly(found, read).filter(|name| reports_losses || *name != LOST) {
                let is = if found { "is still there" } else { "is not there" };
                let explanation = format!("In the end {value} {is} on {node}. {}", element.summary());
                self.report(name, explanation, events.into_iter().chain(element.events()));
            }
        }
    }
}

/// The additions and removals of one element.
#[derive(Default)]
struct Element<'h> {
    adds: Vec<Op<'h>>,
    removes: Vec<Op<'h>>,
}

const LOST: &str = "lost element";

/// The most elements that the explanation of a difference names.
const LISTED: usize = 8;

/// Returns whether a removal may have changed the set. One that found no such element changed nothing.
fn may_have_removed(remove: &Op<'_>) -> bool {
    !remove.outcome.is_fail() && *remove.outcome != Outcome::Ok(Reply::Is(false))
}

fn succeeded_before(op: &Op<'_>, event: usize) -> bool {
    op.outcome.is_ok() && op.completed.is_some_and(|at| at < event)
}

impl Element<'_> {
    /// Returns the name of the anomaly if the element was `found` although it must be absent, or the reverse.
    fn anomaly(&self, found: bool, read: &FinalRead) -> Option<&'static str> {
        let mut adds = self.adds.iter().filter(|add| !add.outcome.is_fail() && add.invoked < read.completed);
        let mut removes =
            self.removes.iter().filter(|remove| may_have_removed(remove) && remove.invoked < read.completed);
        if !found {
            // If all removals ended before some acknowledged addition, then also before the last one.
            let last = adds.rfind(|add| succeeded_before(add, read.invoked))?;
            return removes.all(|remove| succeeded_before(remove, last.invoked)).then_some(LOST);
        }

        let is_removed = removes.any(|remove| {
            *remove.outcome == Outcome::Ok(Reply::Is(true)) && succeeded_before(remove, read.invoked)
        });
        match adds.count() {
            0 => Some("aborted read"),
            1 if is_removed => Some("removed element"),
            _ => None,
        }
    }

    fn summary(&self) -> String {
        let adds = self.adds.iter().filter(|op| op.outcome.is_ok()).count();
        let removes = self.removes.iter().filter(|op| op.outcome.is_ok()).count();
        format!("Additions acknowledged: {adds}, removals: {removes}.")
    }

    fn events(&self) -> Vec<usize> {
        self.adds.iter().chain(&self.removes).map(|op| op.invoked).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::{anomaly_names, script::script};
    use history::Phase;

    fn checked(text: &str, grace: Duration) -> (Verdict, String) {
        let report = Converged { grace }.report(&script(text));
        (report.verdict, anomaly_names(&report))
    }

    #[test]
    fn the_last_reads_agree_and_match_the_changes() {
        for (text, verdict, names) in [
            // Counters: an acknowledged increment counts once, one of unknown outcome at most once.
            ("A#1 inc 2 ok; B#2 inc 3 ok; A#1 count 5; B#2 count 5", Verdict::Valid, ""),
            ("A#1 inc 2 ok; B#2 count 0; A#1 count 2; B#2 count 2", Verdict::Valid, ""),
            ("A#1 inc 2 ?; C#1 count 0; B#2 count 0", Verdict::Valid, ""),
            ("A#1 inc 2 ?; C#1 count 2; B#2 count 2", Verdict::Valid, ""),
            ("A#1 inc 2 ?; C#1 count 4; B#2 count 4", Verdict::Invalid, "wrong count,wrong count"),
            ("A#1 inc 2 fail; A#1 count 2", Verdict::Invalid, "wrong count"),
            ("A#1 inc 2 ok; A#1 count 0; B#2 count 0", Verdict::Invalid, "wrong count,wrong count"),
            ("A#1 inc -2 ok; A#1 inc 1 ?; C#1 count -1", Verdict::Valid, ""),
            ("A#1 inc 2 ?; C#1 count 2; B#2 count 0", Verdict::Invalid, "diverged"),
            // A change that is under way during the read may count or not.
            ("A#1 inc 2 ok (; B#1 count 0; A )", Verdict::Valid, ""),
            // Sets: an added element is present.
            ("A#1 add 1 ok; A#1 elements [1]; B#2 elements [1]", Verdict::Valid, ""),
            ("A#1 add 1 ok; A#1 elements []; B#2 elements []", Verdict::Invalid, "lost element,lost element"),
            ("A#1 add 1 ok; A#1 elements [1]; B#2 elements []", Verdict::Invalid, "diverged,lost element"),
            ("A#1 add 1 ?; C#1 elements []", Verdict::Valid, ""),
            ("A#1 add 1 fail; A#1 elements [1]", Verdict::Invalid, "aborted read"),
            ("A#1 elements [7]", Verdict::Invalid, "unexpected element"),
            ("A#1 add 1 ok; A#1 elements [1 1]", Verdict::Invalid, "duplicate element"),
            // A removed element is absent, unless it was added again meanwhile.
            ("A#1 add 1 ok; A#1 remove 1 yes; A#1 elements []", Verdict::Valid, ""),
            ("A#1 add 1 ok; A#1 remove 1 yes; A#1 elements [1]", Verdict::Invalid, "removed element"),
            ("A#1 add 1 ok; B#2 remove 1 no; A#1 elements [1]; B#2 elements [1]", Verdict::Valid, ""),
            (
                "A#1 add 1 ok; B#2 remove 1 no; A#1 elements []; B#2 elements []",
                Verdict::Invalid,
                "lost element,lost element",
            ),
            ("A#1 add 1 ok; A#1 remove 1 ?; C#1 elements []", Verdict::Valid, ""),
            (
                "A#1 add 1 ok; A#1 remove 1 yes; A#1 add 1 ok; A#1 elements []",
                Verdict::Invalid,
                "lost element",
            ),
            ("A#1 add 1 ok; A#1 remove 1 yes (; B#1 add 1 ok; A ); A#1 elements []", Verdict::Valid, ""),
            ("A#1 add 1 ok; A#1 remove 1 yes (; B#1 add 1 ok; A ); A#1 elements [1]", Verdict::Valid, ""),
            // A node that acknowledged a change must be read in the end.
            ("A#1 add 1 ok; B#2 elements []", Verdict::Unknown, ""),
            ("A#1 inc 1 ok; B#2 count 0", Verdict::Unknown, ""),
            ("A#1 inc 1 ok; B#2 count 2", Verdict::Invalid, "wrong count"),
            ("A#1 add 1 ok", Verdict::Unknown, ""),
            ("", Verdict::Unknown, ""),
        ] {
            assert_eq!(checked(text, Duration::ZERO), (verdict, names.to_owned()), "{text}");
        }
    }

    #[test]
    fn only_the_first_different_elements_are_named() {
        let names = |numbers: std::ops::Range<i64>| {
            let elements: Vec<String> = numbers.map(|number| number.to_string()).collect();
            format!("A#1 elements [{}]; B#2 elements [1 2]", elements.join(" "))
        };
        for (text, explanation) in [
            (names(2..5), "In the end k0 contains 3, 4 only on n1, and 1 only on n2."),
            (
                names(1..1_000),
                "In the end k0 contains 3, 4, 5, 6, 7, 8, 9, 10 and 989 more only on n1, and nothing only on n2.",
            ),
        ] {
            let report = Converged { grace: Duration::ZERO }.report(&script(&text));
            assert_eq!(report.anomalies[0].story, explanation);
        }
    }

    #[test]
    fn nodes_need_not_agree_in_a_run_that_was_interrupted_before_its_final_phase() {
        let verdict = |phases: &[Phase]| {
            let mut history = History::new();
            for phase in phases {
                history.push(Time::ZERO, history::Event::Phase(*phase)).unwrap();
            }
            for entry in script("A#1 add 1 ok; A#1 elements [1]; B#2 elements []").entries() {
                history.push(entry.time, entry.event.clone()).unwrap();
            }
            Converged { grace: Duration::ZERO }.report(&history).verdict
        };

        assert_eq!(verdict(&[Phase::Main]), Verdict::Unknown);
        assert_eq!(verdict(&[Phase::Main, Phase::Heal]), Verdict::Unknown);
        assert_eq!(verdict(&[Phase::Main, Phase::Heal, Phase::Final]), Verdict::Invalid);
    }

    #[test]
    fn nodes_that_differ_have_time_to_agree() {
        let text = "A#1 inc 2 ok; A#1 count 2; B#2 count 0";
        assert_eq!(checked(text, Duration::from_millis(4)), (Verdict::Invalid, "wrong count".to_owned()));
        assert_eq!(checked(text, Duration::from_secs(1)), (Verdict::Unknown, String::new()));
        // Nodes that agree need no time: each has the changes that it acknowledged itself.
        for text in
            ["A#1 inc 2 ok; A#1 count 0; B#2 count 0", "A#1 add 2 ok; A#1 elements []; B#2 elements []"]
        {
            assert_eq!(checked(text, Duration::from_secs(1)).0, Verdict::Invalid);
        }
        // Two nodes that have not received each other's increment both return two.
        let text = "A#1 inc 2 ok; B#2 inc 2 ok; A#1 count 2; B#2 count 2";
        assert_eq!(checked(text, Duration::from_secs(1)), (Verdict::Unknown, String::new()));
        assert_eq!(checked(text, Duration::ZERO).0, Verdict::Invalid);
        let text = "A#1 inc 2 ok; B#2 inc 2 ok; A#1 count 5; B#2 count 5";
        assert_eq!(checked(text, Duration::from_secs(1)).0, Verdict::Invalid, "the increments sum to less");
    }
}

//! Checks when each element of a set becomes visible, and whether it stays.
//!
//! The semantics are those of Jepsen's `set-full` checker. An element is *known* from its acknowledgement, or
//! from the end of the first read that returns it, whichever is first. Let *present* and *absent* be the
//! latest reads, by invocation, with and without it, among those that ended after it was added. The element
//! is *stable* if present is later than absent; *lost* if it was known before a read began that misses it and
//! no later read returns it; and *never read* otherwise. A stable element is *stale* if a read that began
//! after it was known missed it.
//!
//! In addition to Jepsen's checker, these are anomalies: an element that one read returns twice, that a read
//! returns before its addition began, or for which there is no addition or only one that certainly failed.
//! Takes time in the total size of all reads, of which only a bit for each element is kept.

use crate::explanation::{hints, phrase};
use crate::objects::set::additions::{Addition, SetRead, additions, impossible, is_impossible, set_reads};
use crate::objects::set::compact_reads::{CompactRead, CompactReads};
use crate::{Anomaly, Budget, Checker, OnlineChecker, Report};
use history::{Call, Event, History, Key, Malformed, Op, Outcome, ProcessId, Reply, TimedEvent, Value};
use rustc_hash::FxHashMap;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Checks all reads of a set for lost elements: those that were acknowledged or read, and that later reads
/// miss for good.
#[derive(Debug, Clone, Copy, Default)]
pub struct SetFull {
    /// Whether the set must be linearizable: then it is also an anomaly if a read misses an element that was
    /// acknowledged or read before, and a later read returns it.
    pub linearizable: bool,
}

/// An element that may have been added.
struct Element<'r> {
    value: Value,
    /// The first invocation that may have added it.
    added: usize,
    /// The event from which on it is known.
    known: Option<usize>,
    /// The latest read that returned it, among those that ended after it was added.
    present: Option<&'r CompactRead>,
    /// The latest read that missed it, among those that ended after it was added.
    absent: Option<&'r CompactRead>,
}

/// Returns the elements that may have been added, with the reads that decide about them.
fn elements<'r>(additions: &BTreeMap<Value, Addition<'_>>, reads: &'r CompactReads) -> Vec<Element<'r>> {
    let added: Vec<(Value, usize)> =
        additions.iter().filter_map(|(value, of)| Some((*value, of.possible?))).collect();
    // The reads are stored by completion, so the first search finds the first read that returned each
    // element. After the sort, the searches find the latest reads with and without it.
    let mut order: Vec<&CompactRead> = reads.reads.iter().collect();
    let first = reads.first_of(&order, true, &added);
    order.sort_unstable_by_key(|read| Reverse(read.invoked));
    let [present, absent] = [true, false].map(|contains| reads.first_of(&order, contains, &added));

    let mut elements = Vec::with_capacity(added.len());
    for (place, (value, added)) in added.into_iter().enumerate() {
        let acked = additions[&value].acked.map(|(acked, _)| acked);
        let first_seen = first[place].map(|read| read.completed);
        let known = [acked, first_seen].into_iter().flatten().min();
        elements.push(Element { value, added, known, present: present[place], absent: absent[place] });
    }
    elements
}

/// The number of elements that are stable, lost, never read and stale.
#[derive(Default)]
pub(crate) struct Tally {
    stable: usize,
    lost: usize,
    never_read: usize,
    stale: usize,
    /// For each stable element, the time in ms from when it was known to the end of the last read that began
    /// later and missed it.
    latencies: Vec<u64>,
}

impl Checker for SetFull {
    fn name(&self) -> &'static str {
        "set-full"
    }

    /// A missing element may be returned by a later read. For a linearizable set that is a violation all the
    /// same.
    fn supports_online(&self) -> bool {
        true
    }

    fn is_final(&self, anomaly: &str) -> bool {
        let missing = matches!(anomaly, "stale element" | "lost element");
        is_impossible(anomaly) || (self.linearizable && missing)
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let sets = history.by_key().into_iter().map(|(key, ops)| (key, CompactReads::of(set_reads(&ops))));
        self.check_reads(history, &sets.collect())
    }

    fn online(&self) -> Option<Box<dyn OnlineChecker + '_>> {
        Some(Box::new(OnlineSets {
            checker: *self,
            history: History::default(),
            malformed: None,
            open: FxHashMap::default(),
            sets: BTreeMap::new(),
        }))
    }
}

/// A check that keeps the results of reads only in compact form.
struct OnlineSets {
    checker: SetFull,
    /// All events, with empty results of reads.
    history: History,
    /// Why an event does not fit into the history, if one did not. Later events are ignored.
    malformed: Option<Malformed>,
    /// The key and the invocation of each open read.
    open: FxHashMap<ProcessId, (Key, usize)>,
    sets: BTreeMap<Key, CompactReads>,
}

impl OnlineChecker for OnlineSets {
    fn observe(&mut self, index: usize, entry: &TimedEvent) {
        if self.malformed.is_some() {
            return;
        }
        let event = match &entry.event {
            Event::Invoke { process, call: Call::Elements { key }, .. } => {
                self.open.insert(*process, (*key, index));
                entry.event.clone()
            }
            Event::Complete { process, outcome } => match (self.open.remove(process), outcome) {
                (Some((key, invoked)), Outcome::Ok(Reply::List(all))) => {
                    let read = SetRead { invoked, completed: index, returned_values: all };
                    self.sets.entry(key).or_default().push(&read);
                    Event::Complete { process: *process, outcome: Outcome::Ok(Reply::List(Vec::new())) }
                }
                _ => entry.event.clone(),
            },
            other => other.clone(),
        };
        self.malformed = self.history.push(entry.time, event).err();
    }

    fn violation(&mut self, _: &Budget) -> Option<String> {
        if self.malformed.is_some() {
            return None;
        }
        let report = self.checker.check_reads(&self.history, &self.sets);
        crate::checker::violation(&self.checker, report)
    }

    fn finish(self: Box<Self>, _: &Budget) -> Report {
        match &self.malformed {
            Some(malformed) => Report::unknown(self.checker.name(), malformed.to_string()),
            None => self.checker.check_reads(&self.history, &self.sets),
        }
    }
}

impl SetFull {
    /// Returns for each element that became visible and stayed how many milliseconds that took, ascending.
    pub fn stable_latencies(history: &History) -> Vec<u64> {
        let mut tally = Tally::default();
        for (key, ops) in &history.by_key() {
            SetFull::default().missing(*key, ops, history, &mut Vec::new(), &mut tally);
        }
        tally.latencies.sort_unstable();
        tally.latencies
    }

    /// Checks the additions of `history` against the reads of `sets`.
    fn check_reads(self, history: &History, sets: &BTreeMap<Key, CompactReads>) -> Report {
        let mut anomalies = Vec::new();
        let mut tally = Tally::default();
        let unread = CompactReads::default();
        let keys = history.by_key();
        for (key, ops) in &keys {
            if let Some(unknown_reason) = phrase::removals(*key, ops) {
                return Report::unknown(self.name(), unknown_reason);
            }
            let additions = additions(ops);
            let reads = sets.get(key).unwrap_or(&unread);
            anomalies.extend(impossible(*key, &additions, &reads.notable()));
            for element in elements(&additions, reads) {
                self.classify(*key, &element, history, &mut anomalies, &mut tally);
            }
        }

        let unknown_reason =
            (tally.stable == 0).then(|| hints::too_little("no element became visible and stayed"));
        let summary = format!("{} elements became visible and stayed, none was lost", tally.stable);
        tally.latencies.sort_unstable();
        let mut quantiles = Vec::new();
        if let Some(last) = tally.latencies.len().checked_sub(1) {
            for share in [0.0, 0.5, 0.95, 0.99, 1.0] {
                let index = ((tally.latencies.len() as f64 * share) as usize).min(last);
                quantiles.push(tally.latencies[index].to_string());
            }
        }
        Report::conclude(self.name(), anomalies, unknown_reason, summary)
            .measure("stable elements", tally.stable)
            .measure("lost elements", tally.lost)
            .measure("elements never read", tally.never_read)
            .measure("stale elements", tally.stale)
            .measure("time to stability, 0/50/95/99/100 %, in ms", quantiles.join(" "))
    }

    /// Looks for elements of the set `key` that reads lack although they should contain them. Adds these to
    /// `anomalies`, and counts all elements in `tally`.
    pub(crate) fn missing(
        &self,
        key: Key,
        ops: &[Op<'_>],
        history: &History,
        anomalies: &mut Vec<Anomaly>,
        tally: &mut Tally,
    ) {
        let reads = CompactReads::of(set_reads(ops));
        for element in elements(&additions(ops), &reads) {
            self.classify(key, &element, history, anomalies, tally);
        }
    }

    /// Counts an element in `tally` as stable, lost or never read, and adds its anomaly if it has one.
    fn classify(
        &self,
        key: Key,
        element: &Element<'_>,
        history: &History,
        anomalies: &mut Vec<Anomaly>,
        tally: &mut Tally,
    ) {
        let Element { value, added, present, absent, .. } = *element;
        // The last read that missed the element, if it began when the element was known.
        let missed = match (absent, element.known) {
            (Some(absent), Some(known)) if known < absent.invoked => Some((absent, known)),
            _ => None,
        };
        // `None` is less than every invocation.
        let last_present = present.map(|read| read.invoked);
        let last_absent = absent.map(|read| read.invoked);

        if last_absent < last_present {
            tally.stable += 1;
            let Some((absent, known)) = missed else {
                tally.latencies.push(0);
                return;
            };
            let [known_ms, missed_ms] =
                [known, absent.completed].map(|event| history.entries()[event].time.0 / 1_000_000);
            tally.latencies.push(1 + missed_ms.saturating_sub(known_ms));
            tally.stale += 1;
            if self.linearizable {
                let explanation = format!(
                    "{value} was acknowledged or read, but a read that began later missed it; a still later one returned it."
                );
                anomalies.push(Anomaly::new(
                    "stale element",
                    key,
                    explanation,
                    [known, absent.invoked, absent.completed],
                ));
            }
        } else if last_present < last_absent
            && let Some((absent, known)) = missed
        {
            tally.lost += 1;
            let explanation = format!(
                "{value} was acknowledged or read, but a read that began later missed it, and no later one returned it."
            );
            anomalies.push(Anomaly::new(
                "lost element",
                key,
                explanation,
                [added, known, absent.invoked, absent.completed],
            ));
        } else {
            tally.never_read += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::{assert_checked, observed, script::script};

    #[test]
    fn elements_are_stable_or_lost_or_never_read() {
        for (text, verdict, name) in [
            ("A add 1 ok; B elements [1]", Verdict::Valid, ""),
            ("A add 1 ok; B elements []", Verdict::Invalid, "lost element"),
            ("A add 1 ?; B elements []; B elements [1]; B elements []", Verdict::Invalid, "lost element"),
            // Jepsen's checker misses this.
            ("A add 0 ok; B elements [0 0]", Verdict::Invalid, "duplicate element"),
            // A read that overlaps the addition proves nothing.
            ("B elements [] (; A add 1 ok; B ); A add 2 ok; B elements [1 2]", Verdict::Valid, ""),
            ("A add 2 ok; B elements [2]; B elements [2] (; A add 1 ok; B )", Verdict::Valid, ""),
            ("B elements [] (; A add 1 ok; B )", Verdict::Unknown, ""),
            ("A add 1 ?; B elements []", Verdict::Unknown, ""),
            ("A add 1 fail; A add 2 ok; B elements [1 2]", Verdict::Invalid, "aborted read"),
            ("A add 2 ok; B elements [1 2]", Verdict::Invalid, "unexpected element"),
            ("A add 2 ok; B elements [1 2]; A add 1 ok; B elements [1 2]", Verdict::Invalid, "future read"),
            // Between a failed addition and one that succeeds, the element cannot be in the set.
            ("A add 1 fail; B elements [1]; A add 1 ok; B elements [1]", Verdict::Invalid, "aborted read"),
            ("A add 1 fail; B elements []; A add 1 ok; B elements [1]", Verdict::Valid, ""),
            // Reads before the addition do not count.
            ("B elements []; A add 1 ok; B elements [1]", Verdict::Valid, ""),
        ] {
            assert_checked(&SetFull { linearizable: true }, text, verdict, name);
        }
    }

    #[test]
    fn stale_elements_are_an_anomaly_only_of_a_linearizable_set() {
        let text = "A add 1 ok; B elements []; B elements [1]";
        assert_checked(&SetFull { linearizable: false }, text, Verdict::Valid, "");
        assert_checked(&SetFull { linearizable: true }, text, Verdict::Invalid, "stale element");
        let report = SetFull::default().report(&script(text));
        let latency = report.measures.iter().find(|(name, _)| name.starts_with("time to stability")).unwrap();
        // Known at event 1, missed until event 3, an event each millisecond.
        assert_eq!(latency.1, "3 3 3 3 3");
    }

    #[test]
    fn missing_elements_are_final_only_for_a_linearizable_set() {
        let violation = |text: &str, linearizable: bool| {
            let check = SetFull { linearizable };
            let history = script(text);
            observed(&check, &history).violation(&Budget::default())
        };
        let lost = "A add 1 ok; B elements []; C add 2 ok (";
        assert_eq!(violation(lost, true).as_deref(), Some("set-full: lost element on k0"));
        assert_eq!(violation(lost, false), None, "a later read may return it");
        assert_eq!(
            violation("A add 1 ok (; B elements []; C add 2 ok (", true),
            None,
            "it may take effect later"
        );
        let impossible = "A add 1 ok; B elements [1 2]; C add 2 ok (";
        assert_eq!(violation(impossible, false).as_deref(), Some("set-full: future read on k0"));
    }

    /// Classifies an element directly by the definition, from all reads.
    fn defined(ops: &[Op<'_>], value: Value) -> &'static str {
        let adds: Vec<_> =
            ops.iter().filter(|op| matches!(op.call, Call::Add { value: v, .. } if *v == value)).collect();
        let set_reads = set_reads(ops);
        let acked = adds.iter().filter(|op| op.outcome.is_ok()).filter_map(|op| op.completed).min();
        let added = adds.iter().map(|op| op.invoked).min().unwrap();
        let shown =
            set_reads.iter().filter(|read| read.returned_values.contains(&value) && read.completed > added);
        let shown = shown.map(|read| read.completed).min();
        let known = acked.into_iter().chain(shown).min();
        let latest = |with: bool| {
            let those = set_reads
                .iter()
                .filter(|read| read.returned_values.contains(&value) == with && read.completed > added);
            those.map(|read| read.invoked as i64).max().unwrap_or(-1)
        };
        let present = latest(true);
        let absent = latest(false);
        match known {
            _ if absent < present => "stable",
            Some(known) if present < absent && (known as i64) < absent => "lost",
            _ => "never read",
        }
    }

    #[test]
    fn the_counts_agree_with_the_definition() {
        let mut rng = history::Rng::new(7);
        for round in 0..crate::testing::cases::cases(3_000) {
            let mut text = String::new();
            let mut open: Vec<char> = Vec::new();
            for _ in 0..rng.below(12) {
                let process = ['A', 'B', 'C'][rng.below(3) as usize];
                let busy = open.iter().position(|other| *other == process);
                if let Some(busy) = busy {
                    open.remove(busy);
                    text += &format!("{process} ); ");
                    continue;
                }
                let tail = if rng.below(2) == 0 { "" } else { " (" };
                if !tail.is_empty() {
                    open.push(process);
                }
                let what = match rng.below(3) {
                    0 => format!("add {} ok", rng.below(2)),
                    _ => format!(
                        "elements {}",
                        ["[]", "[0]", "[1]", "[0 1]", "[1 0 1]"][rng.below(5) as usize]
                    ),
                };
                text += &format!("{process} {what}{tail}; ");
            }
            let history = script(&text);
            let ops: Vec<_> = history.ops().collect();
            let mut added: Vec<Value> = ops
                .iter()
                .filter_map(|op| if let Call::Add { value, .. } = op.call { Some(*value) } else { None })
                .collect();
            added.sort_unstable();
            added.dedup();
            let count =
                |what: &str| added.iter().filter(|value| defined(&ops, **value) == what).count().to_string();
            let report = SetFull::default().report(&history);
            let checker = SetFull::default();
            assert_eq!(observed(&checker, &history).finish(&Budget::default()), report, "{text}");
            let count_of =
                |all: &[Anomaly]| all.iter().filter(|anomaly| is_impossible(&anomaly.name)).count();
            let of_whole_reads = impossible(Key(0), &additions(&ops), &set_reads(&ops));
            assert_eq!(count_of(&report.anomalies), count_of(&of_whole_reads), "{text}");
            let measure = |name: &str| report.measures.iter().find(|(n, _)| n == name).unwrap().1.clone();
            let all = [measure("stable elements"), measure("lost elements"), measure("elements never read")];
            assert_eq!(all, [count("stable"), count("lost"), count("never read")], "round {round}: {text}");
        }
    }
}

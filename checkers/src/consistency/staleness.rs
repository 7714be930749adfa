//! Measures how stale reads are, in O(n log n).
//!
//! A read is stale if newer values had certainly been written before it was invoked. It is measured by the
//! number of such writes, each of which was invoked after the write of the returned value had returned, and
//! returned before the read was invoked; and by the time since the first of them returned. Both are lower
//! bounds (compare Golab, Hurwitz and Li, *On the k-Atomicity-Verification Problem*, ICDCS 2013). The only
//! assumption is that writes take effect in real time.

use crate::consistency::linearizable::OpExplainer;
use crate::explanation::hints;
use crate::{Anomaly, Budget, Checker, NEVER, Report};
use history::{Call, FailReason, History, Key, Outcome, Reply, Time, Value};
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use std::time::Duration;

/// Measures how many newer writes the reads of registers missed, and how old the returned values were. The
/// verdict is invalid only if a read exceeds one of the limits, which a value that was never written always
/// does. No value may be written to a register twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Staleness {
    /// The number of newer writes that a read may miss, or `None` for no limit.
    pub writes: Option<u64>,
    /// The longest time for which the value that a read returns may already have been replaced, or `None` for
    /// no limit.
    pub time: Option<Duration>,
}

/// A stale read.
#[derive(Debug, Clone, Copy)]
struct StaleRead {
    key: Key,
    /// The invocation of the read.
    read: u32,
    /// The number of newer writes that it missed.
    missed: u64,
    /// The invocation of the first of them.
    first: u32,
    /// How long before the read the returned value had been replaced.
    behind: Duration,
}

#[derive(Clone, Copy)]
struct Write {
    invoked: u32,
    returned: u32,
}

/// The operations on one register.
#[derive(Default)]
struct RegisterOps {
    /// The successful writes.
    writes: Vec<Write>,
    /// The write of each value, including writes of unknown outcome.
    by_value: FxHashMap<Value, Write>,
    /// Whether a value was written twice.
    repeated: bool,
    /// The value and the invocation of each read.
    reads: Vec<(Option<Value>, u32)>,
}

impl RegisterOps {
    /// Returns the registers of a history by key.
    fn registers_by_key(history: &History) -> BTreeMap<Key, RegisterOps> {
        let mut registers: BTreeMap<Key, RegisterOps> = BTreeMap::new();
        for op in history.ops() {
            let Some(key) = op.call.key() else { continue };
            let returned = match op.completed {
                Some(at) if op.outcome.is_ok() => at as u32,
                _ => NEVER,
            };
            let write = Write { invoked: op.invoked as u32, returned };
            match (op.call, op.outcome) {
                (Call::Read { .. }, Outcome::Ok(Reply::Read(value)))
                | (Call::Cas { .. }, Outcome::Fail(FailReason::Mismatch { found: value })) => {
                    registers.entry(key).or_default().reads.push((*value, write.invoked));
                }
                (Call::Write { value, .. } | Call::Cas { new: value, .. }, outcome) if !outcome.is_fail() => {
                    let register = registers.entry(key).or_default();
                    register.repeated |= register.by_value.insert(*value, write).is_some();
                    if outcome.is_ok() {
                        register.writes.push(write);
                    }
                }
                _ => {}
            }
        }
        registers
    }

    /// Finds the first read of a value that no call may have written.
    fn garbage_read(&self, key: Key) -> Option<Anomaly> {
        self.reads.iter().find_map(|(value, read)| {
            let value = value.filter(|value| !self.by_value.contains_key(value))?;
            let explanation = format!(
                "A read of {key} returned {value}, but each write of it has failed, or there was none."
            );
            Some(Anomaly::new("garbage-read", key, explanation, [*read as usize]))
        })
    }

    /// Finds the stale reads. For each read, counts the writes that were invoked after one event and returned
    /// before another.
    fn stale_reads(&mut self, key: Key, history: &History) -> Vec<StaleRead> {
        self.writes.sort_unstable_by_key(|write| write.invoked);
        // Each query is the event at which the write of the returned value completed, and the invocation of
        // the read. For a read of nil the first is 0, because every write is newer than nil.
        let mut queries: Vec<(u32, u32)> = Vec::new();
        for (value, read) in &self.reads {
            match value.map(|value| self.by_value.get(&value)) {
                None => queries.push((0, *read)),
                Some(Some(write)) if write.returned < *read => queries.push((write.returned, *read)),
                Some(_) => {}
            }
        }
        queries.sort_unstable_by_key(|(after, _)| std::cmp::Reverse(*after));

        // Sweep backwards through the history: before each query, add the writes that were invoked after the
        // event `after`. A Fenwick tree counts the added writes by the rank of their return. In such a tree,
        // `at & at.wrapping_neg()`, the lowest set bit of `at`, is the distance to the next node.
        let mut returns: Vec<u32> = self.writes.iter().map(|write| write.returned).collect();
        returns.sort_unstable();
        let mut counts = vec![0u64; returns.len() + 1];
        let mut left = self.writes.len();
        let mut earliest: Option<Write> = None;
        let mut stale = Vec::new();
        for (after, read) in queries {
            while left > 0 && (self.writes[left - 1].invoked > after || after == 0) {
                left -= 1;
                let write = self.writes[left];
                if earliest.is_none_or(|earliest| write.returned < earliest.returned) {
                    earliest = Some(write);
                }
                let mut at = returns.partition_point(|other| *other < write.returned) + 1;
                while at < counts.len() {
                    counts[at] += 1;
                    at += at.isolate_lowest_one();
                }
            }
            // Count the added writes that returned before the read was invoked.
            let mut at = returns.partition_point(|other| *other < read);
            let mut missed = 0;
            while at > 0 {
                missed += counts[at];
                at -= at.isolate_lowest_one();
            }
            if missed > 0
                && let Some(first) = earliest
            {
                let behind = time_of(history, read).since(time_of(history, first.returned));
                stale.push(StaleRead { key, read, missed, first: first.invoked, behind });
            }
        }
        stale
    }
}

fn time_of(history: &History, event: u32) -> Time {
    history.entries().get(event as usize).map_or(Time::ZERO, |entry| entry.time)
}

impl Staleness {
    fn is_exceeded_by(&self, read: &StaleRead) -> bool {
        self.writes.is_some_and(|most| read.missed > most) || self.time.is_some_and(|most| read.behind > most)
    }
}

impl Checker for Staleness {
    fn name(&self) -> &'static str {
        "staleness"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut stale = Vec::new();
        let mut reads = 0;
        let mut repeated = 0;
        let mut garbage = Vec::new();
        for (key, mut register) in RegisterOps::registers_by_key(history) {
            if self.writes.is_some() || self.time.is_some() {
                garbage.extend(register.garbage_read(key));
            }
            if register.repeated {
                repeated += 1;
            } else {
                reads += register.reads.len();
                stale.extend(register.stale_reads(key, history));
            }
        }

        let too_stale = stale.iter().filter(|read| self.is_exceeded_by(read));
        let worst = too_stale.max_by_key(|read| (read.missed, read.behind)).copied();
        let summary = format!("{} of {reads} reads were stale", stale.len());
        let report = match worst {
            Some(worst) => {
                let explainer = OpExplainer::new(history, worst.key, "nil".to_owned());
                let anomaly = explainer.listing("too stale", &[worst.first, worst.read], |_, list| {
                    format!(
                        "The returned value had been replaced {:.3} s before, by at least {} newer writes. The first of \
                         them and the read are {list}.",
                        worst.behind.as_secs_f64(),
                        worst.missed
                    )
                });
                Report::invalid(self.name(), summary, vec![anomaly])
            }
            None if !garbage.is_empty() => {
                Report::conclude(self.name(), garbage, None, "").with_results(history)
            }
            None if repeated > 0 => Report::unknown(
                self.name(),
                format!(
                    "{summary}; {repeated} registers were not checked, because a value was written twice; write each \
                     value only once"
                ),
            ),
            None if reads == 0 => {
                Report::unknown(self.name(), hints::too_little("vacuous: no read succeeded"))
            }
            None => Report::valid(self.name(), summary),
        };
        measured(report, &stale)
    }
}

/// Adds the quantiles of staleness to the report, in missed writes and in time.
fn measured(report: Report, stale: &[StaleRead]) -> Report {
    const SHARES: [f64; 3] = [0.5, 0.99, 1.0];

    let mut missed: Vec<_> = stale.iter().map(|read| read.missed).collect();
    missed.sort_unstable();
    let [median, p99, max] = SHARES.map(|share| history::quantile(&missed, share).unwrap_or(0));
    let report = report
        .measure("stale reads", stale.len())
        .measure("newer writes missed by them: median, p99, max", format!("{median}, {p99}, {max}"));

    let mut behind: Vec<_> = stale.iter().map(|read| read.behind).collect();
    behind.sort_unstable();
    let [median, p99, max] =
        SHARES.map(|share| history::quantile(&behind, share).unwrap_or_default().as_secs_f64());
    report.measure("staleness in time: median, p99, max", format!("{median:.3} s, {p99:.3} s, {max:.3} s"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use history::text;

    fn check(script: &str, writes: Option<u64>) -> Report {
        Staleness { writes, time: None }.report(&text::parse(script).unwrap())
    }

    #[test]
    fn a_read_is_as_stale_as_the_number_of_writes_that_it_missed() {
        let script = "A:w1[0,1]; A:w2[2,3]; A:w3[4,5]; B:r1[6,7]; C:r3[8,9]; D:rnil[10,11]";
        let report = check(script, None);
        assert_eq!((report.verdict, report.summary.as_str()), (Verdict::Valid, "2 of 3 reads were stale"));
        assert_eq!(report.measures[1].1, "2, 3, 3");
        assert_eq!(check(script, Some(3)).verdict, Verdict::Valid);
        let report = check(script, Some(2));
        assert_eq!(
            (report.verdict, report.anomalies[0].events.as_slice()),
            (Verdict::Invalid, &[0, 1, 10, 11][..])
        );
    }

    #[test]
    fn a_value_that_may_have_been_current_is_not_stale() {
        for script in
            ["A:w1[0,1]; A:w2[2,5]; B:r1[3,4]", "A:w1[0,3]; B:w2[1,2]; C:r1[4,5]", "A:w1[0,?]; B:rnil[1,2]"]
        {
            assert_eq!(check(script, Some(0)).verdict, Verdict::Valid, "{script}");
        }
        assert_eq!(check("A:w1[0,1]; B:w1[2,3]; C:r1[4,5]", None).verdict, Verdict::Unknown);
    }

    #[test]
    fn a_value_that_was_never_written_exceeds_each_limit() {
        for script in ["A:w1[0,1]; B:r7[2,3]", "A:w1[0,1]; A:w7[2,3]!; B:r7[4,5]"] {
            assert_eq!(check(script, Some(9)).anomalies[0].name, "garbage-read", "{script}");
            assert_eq!(check(script, None).verdict, Verdict::Valid, "{script}");
        }
    }

    #[test]
    fn the_value_that_a_failed_compare_and_set_has_found_is_a_read() {
        let history = text::parse("A:w1[0,1]; A:w2[2,3]; B:cas(2,3)[4,5]!").unwrap();
        for (found, verdict) in [(2, Verdict::Valid), (1, Verdict::Invalid)] {
            let history = crate::testing::edited(&history, |_, event| {
                if let history::Event::Complete { outcome: Outcome::Fail(reason), .. } = event {
                    *reason = FailReason::Mismatch { found: Some(Value(found)) };
                }
            });
            assert_eq!(Staleness { writes: Some(0), time: None }.report(&history).verdict, verdict);
        }
    }
}

//! Checks that a lock stays with its holder for the whole lease.
//!
//! A client that acquires a lock with a lease may rely on it from the response until the lease has passed
//! since the request: the server granted it after that (Gray and Cheriton, *Leases*, 1989). Without a lease,
//! the client may rely on the lock until it releases it. No other client may acquire the lock during that
//! time.
//!
//! This is a guarantee about time, and holds only as far as clocks are correct. So only nine tenths of each
//! lease count, and overlaps during a clock fault are no anomaly: then only fencing tokens separate the
//! holders, which the model [`Lock`](crate::objects::lock::Lock) checks.
//!
//! A *hold* is the time in which one client may rely on the lock. The check takes O(n log n) unless many
//! holds overlap.

use crate::explanation::hints;
use crate::faults::fault_spans;
use crate::objects::lock::clients::{Client, Clients};
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, Fault, History, Key, Outcome, ProcessId, Time};
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use std::time::Duration;

/// Checks that locks stay with their holders for the whole lease.
#[derive(Debug, Clone, Copy, Default)]
pub struct Leases;

/// An event and its time.
#[derive(Debug, Clone, Copy)]
struct At {
    event: usize,
    time: Time,
}

impl At {
    fn of(history: &History, event: usize) -> At {
        At { event, time: history.entries()[event].time }
    }
}

/// A time in which a client may rely on a lock.
#[derive(Debug, Clone, Copy)]
struct Hold {
    by: ProcessId,
    client: Client,
    /// The request.
    requested: At,
    /// The response.
    granted: At,
    /// The lease in milliseconds, if it was requested with one.
    lease: Option<u64>,
    /// The time until which the lease can be relied on.
    expires: Time,
    /// The request to release the lock, if there was one.
    released: Option<At>,
}

impl Hold {
    /// Returns the time until which the client may rely on the lock.
    fn until(&self) -> Time {
        self.released.map_or(self.expires, |released| released.time.min(self.expires))
    }

    /// Returns whether the client may still rely on the lock at this event.
    fn lasts_until(&self, at: At) -> bool {
        at.time < self.expires && self.released.is_none_or(|released| at.event < released.event)
    }
}

/// The calls on one lock.
#[derive(Default)]
struct LockCalls {
    holds: Vec<Hold>,
    /// The releases that may have taken effect, by event, each with its client.
    releases: Vec<(usize, Client)>,
}

/// Two clients that held a lock at once.
#[derive(Debug, Clone, Copy)]
struct Overlap {
    key: Key,
    first: Hold,
    second: Hold,
}

impl Overlap {
    fn length(&self) -> Duration {
        self.first.until().min(self.second.until()).since(self.second.granted.time)
    }

    /// Returns whether two clients held the lock whichever processes belong to one client.
    fn is_certain(&self, calls: &LockCalls) -> bool {
        let first = &self.first;
        let second = &self.second;
        let begin = calls.releases.partition_point(|(event, _)| *event < first.granted.event);
        let mut releases =
            calls.releases[begin..].iter().take_while(|(event, _)| *event < second.granted.event);
        !first.client.may_be(&second.client) && !releases.any(|(_, client)| client.may_be(&first.client))
    }
}

impl Checker for Leases {
    fn name(&self) -> &'static str {
        "leases"
    }

    /// Later events cannot change which process held the lock at that time.
    fn supports_online(&self) -> bool {
        true
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let skewed = skewed(history);
        let all = calls(history);
        let holds = all.values().flat_map(|calls| &calls.holds);
        let has_lease = holds.clone().any(|hold| hold.lease.is_some());
        // Without times no lease expires, so only an overlap leaves a doubt.
        if has_lease
            && history.entries().iter().all(|entry| entry.time == Time::ZERO)
            && all.iter().any(|(key, calls)| !overlaps(*key, calls).is_empty())
        {
            let why = "the history contains no times, so it is unknown when leases ended";
            return Report::unknown(self.name(), why);
        }

        let count = holds.clone().count();
        let checked = holds
            .filter(|hold| !is_during(&skewed, hold.requested.time, hold.granted.time.max(hold.until())))
            .count();
        // An overlap during a clock fault is excused. Any other is an anomaly, unless the two processes may
        // be the same client.
        let overlaps = all.iter().flat_map(|(key, calls)| overlaps(*key, calls));
        let (excused, others): (Vec<Overlap>, Vec<Overlap>) =
            overlaps.partition(|Overlap { first, second, .. }| {
                is_during(&skewed, first.requested.time.min(second.requested.time), second.granted.time)
            });
        let (invalid, uncertain): (Vec<Overlap>, Vec<Overlap>) =
            others.into_iter().partition(|overlap| overlap.is_certain(&all[&overlap.key]));

        let unknown_reason = match uncertain.first() {
            _ if count == 0 => Some(hints::too_little("no lock was acquired")),
            Some(Overlap { key, first, second }) => Some(format!(
                "{} acquired {key} while {} held it, unless a client kept its lock when it continued as a new process after \
                 a call of unknown outcome{}",
                second.by,
                first.by,
                hints::NAME_CLIENTS
            )),
            None => None,
        };
        let longest = excused.iter().chain(&invalid).map(Overlap::length).max().unwrap_or_default();
        let anomalies = invalid.iter().map(Overlap::anomaly).collect();
        let summary = format!(
            "{count} acquisitions, {checked} of them without clock faults: no other process acquired the lock while the \
                         holder could rely on it"
        );
        Report::conclude(self.name(), anomalies, unknown_reason, summary)
            .measure("overlapping holders during clock faults", excused.len())
            .measure("longest overlap", format!("{} ms", longest.as_millis()))
    }
}

impl Overlap {
    fn anomaly(&self) -> Anomaly {
        let Overlap { key, first, second } = self;
        let by = first.by;
        let requested = first.requested.time;
        let granted = first.granted.time;
        let lease = match (first.lease, first.until()) {
            (Some(lease), until) if until == first.expires => format!(
                "{by} requested the lock for {lease} ms at {requested}, got it at {granted} and did not release it. Counted \
                 from the request, and less 10 % because clocks differ, the lease ran until {until}."
            ),
            (_, Time::NEVER) => {
                format!("{by} got the lock at {granted}, without a lease, and never released it.")
            }
            (_, until) => format!("{by} got the lock at {granted} and did not release it before {until}."),
        };
        let explanation = format!(
            "{lease} But {} got it, too, at {}: both held it for {} ms.",
            second.by,
            second.granted.time,
            (self.length().as_micros() + 500) / 1000
        );
        let events = [first.requested, first.granted, second.requested, second.granted].map(|at| at.event);
        Anomaly::new("two holders", *key, explanation, events)
    }
}

/// Returns the times of clock faults, each from before the fault until after its repair.
fn skewed(history: &History) -> Vec<(Time, Time)> {
    let spans = fault_spans(history);
    let skews = spans.iter().filter(|span| !span.is_skipped() && matches!(span.fault, Fault::Skew { .. }));
    skews.map(|span| (history.entries()[span.requested_at].time, span.effects_end(history))).collect()
}

/// Returns whether the time between `from` and `to` overlaps one of these spans.
fn is_during(spans: &[(Time, Time)], from: Time, to: Time) -> bool {
    spans.iter().any(|(begin, end)| *begin < to && from < *end)
}

/// Returns the time until which a client may rely on a lease that it requested at this time.
fn relied_until(requested: Time, lease_ms: u64) -> Time {
    let lease = Duration::from_millis(lease_ms);
    requested + (lease - lease / 10)
}

/// Returns the calls on each lock.
fn calls(history: &History) -> BTreeMap<Key, LockCalls> {
    let clients = Clients::of(history);
    let mut all: BTreeMap<Key, LockCalls> = BTreeMap::new();
    // The holds of each client that it has not released yet, as indexes into `LockCalls::holds`.
    let mut open: FxHashMap<(Key, ProcessId), Vec<usize>> = FxHashMap::default();
    for op in history.ops() {
        match (op.call, op.outcome, op.completed) {
            (Call::Acquire { key, lease_ms }, Outcome::Ok(_), Some(completed)) => {
                let client = clients.client(&op);
                let requested = At::of(history, op.invoked);
                let lease = *lease_ms;
                let expires = lease.map_or(Time::NEVER, |lease| relied_until(requested.time, lease));
                let granted = At::of(history, completed);
                let holds = &mut all.entry(*key).or_default().holds;
                open.entry((*key, client.id)).or_default().push(holds.len());
                holds.push(Hold {
                    by: op.process,
                    client,
                    requested,
                    granted,
                    lease,
                    expires,
                    released: None,
                });
            }
            // A release that certainly failed did not release anything.
            (Call::Release { .. }, Outcome::Fail(_), _) => {}
            (Call::Release { key }, ..) => {
                let client = clients.client(&op);
                let calls = all.entry(*key).or_default();
                for index in open.remove(&(*key, client.id)).into_iter().flatten() {
                    calls.holds[index].released = Some(At::of(history, op.invoked));
                }
                calls.releases.push((op.invoked, client));
            }
            _ => {}
        }
    }
    all
}

/// Finds each hold that began while another client could rely on the lock.
fn overlaps(key: Key, calls: &LockCalls) -> Vec<Overlap> {
    let mut holds: Vec<Hold> =
        calls.holds.iter().filter(|hold| hold.lasts_until(hold.granted)).copied().collect();
    holds.sort_unstable_by_key(|hold| hold.granted.event);
    let mut open: Vec<Hold> = Vec::new();
    let mut found: Vec<Overlap> = Vec::new();
    for second in holds {
        open.retain(|hold| hold.lasts_until(second.granted));
        let others = open.iter().filter(|hold| hold.client.id != second.client.id);
        found.extend(others.map(|first| Overlap { key, first: *first, second }));
        // A client may acquire the lock again and again. Its earlier holds matter only if they expire later.
        open.retain(|hold| hold.client.id != second.client.id || hold.expires > second.expires);
        open.push(second);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::{cases::cases, fault_events, installed, script::script, spaced};
    use history::{Event, FailReason, FaultKind, Injection, NodeId, Reply, Rng};

    const KEY: Key = Key(3);

    fn request(process: u32, lease_ms: Option<u64>) -> Event {
        let call = Call::Acquire { key: KEY, lease_ms };
        Event::Invoke { process: ProcessId(process), node: NodeId(1), call }
    }

    fn acquired(process: u32) -> Event {
        Event::Complete { process: ProcessId(process), outcome: Outcome::Ok(Reply::Held(None)) }
    }

    fn release(process: u32) -> Event {
        Event::Invoke { process: ProcessId(process), node: NodeId(1), call: Call::Release { key: KEY } }
    }

    fn release_result(process: u32, gone: bool) -> Event {
        let outcome = if gone { Outcome::Ok(Reply::Done) } else { Outcome::Fail(FailReason::NotHeld) };
        Event::Complete { process: ProcessId(process), outcome }
    }

    fn fault(fault: Fault) -> [Event; 2] {
        fault_events(fault, installed())
    }

    /// A history of events, each with its time in milliseconds.
    fn history(events: impl IntoIterator<Item = (u64, Event)>) -> History {
        let mut history = History::new();
        for (millis, event) in events {
            let time = Time(Time::from_millis(millis).0 + history.len() as u64);
            history.push(time, event).unwrap();
        }
        history
    }

    fn verdict(history: &History) -> Verdict {
        Leases.report(history).verdict
    }

    #[test]
    fn no_other_process_acquires_a_lock_before_its_lease_has_passed() {
        let lease = Some(100);
        let second =
            |at| [(0, request(1, lease)), (9, acquired(1)), (at, request(2, lease)), (at, acquired(2))];
        assert_eq!(verdict(&history(second(50))), Verdict::Invalid);
        assert_eq!(verdict(&history(second(89))), Verdict::Invalid);
        // The lease counts from the request, and only nine tenths of it.
        assert_eq!(verdict(&history(second(91))), Verdict::Valid);
        let released = |gone, at| {
            let first =
                [(0, request(1, lease)), (9, acquired(1)), (20, release(1)), (20, release_result(1, gone))];
            history(first.into_iter().chain([(at, request(2, lease)), (at, acquired(2))]))
        };
        assert_eq!(verdict(&released(true, 21)), Verdict::Valid);
        assert_eq!(verdict(&released(false, 21)), Verdict::Invalid, "a failed release releases nothing");
        let unleased =
            [(0, request(1, None)), (1, acquired(1)), (90_000, request(2, lease)), (90_000, acquired(2))];
        assert_eq!(verdict(&history(unleased)), Verdict::Invalid);
        // The response came after the lease had passed.
        let late = [(0, request(1, lease)), (1, request(2, lease)), (95, acquired(1)), (96, acquired(2))];
        assert_eq!(verdict(&history(late)), Verdict::Valid);
        assert_eq!(
            verdict(&history([
                (0, request(1, lease)),
                (1, acquired(1)),
                (2, request(1, lease)),
                (3, acquired(1))
            ])),
            Verdict::Valid
        );
        assert_eq!(verdict(&history([(0, request(1, lease))])), Verdict::Unknown);
    }

    #[test]
    fn without_times_it_is_unknown_when_a_lease_ended() {
        for (lease, verdict) in [(Some(100), Verdict::Unknown), (None, Verdict::Invalid)] {
            let history = spaced(0, [request(1, lease), acquired(1), request(2, lease), acquired(2)]);
            assert_eq!(Leases.report(&history).verdict, verdict, "{lease:?}");
        }
    }

    #[test]
    fn without_times_the_order_of_the_events_counts() {
        let first = [request(1, None), acquired(1)];
        let second = [request(2, None), acquired(2)];
        let end = |process| [release(process), release_result(process, true)];
        for (events, expected) in [
            ([first.clone(), end(1), second.clone(), end(2)], Verdict::Valid),
            ([first, second, end(1), end(2)], Verdict::Invalid),
        ] {
            let history = spaced(0, events.into_iter().flatten());
            assert_eq!(verdict(&history), expected, "{history:#?}");
        }
    }

    #[test]
    fn a_client_may_keep_its_lock_when_it_continues_as_a_new_process() {
        use Verdict::{Invalid, Unknown, Valid};
        for (calls, expected) in [
            ("B acquire ok; B release ok; A acquire ok; A@1 release ?; C acquire ok", Unknown),
            ("B acquire ok; B release ok; A acquire ok; A@1 release ?; B acquire ok", Invalid),
            ("B acquire ok; B release ok; A acquire ok; A@1 release ?; C release ok; B acquire ok", Unknown),
            ("A acquire ok; A release ?; C acquire ok; C release ok; B acquire ok", Valid),
        ] {
            let imported = calls.replace(" acquire", "#0 acquire").replace(" release", "#0 release");
            assert_eq!(verdict(&script(&imported)), expected, "{calls}");
            let own = if expected == Unknown { Invalid } else { expected };
            assert_eq!(verdict(&script(calls)), own, "{calls}: each process is a client of its own");
        }
    }

    #[test]
    fn a_process_that_never_releases_a_lock_counts_once() {
        let mut events = Vec::new();
        for process in (0..1_000).map(|turn| turn % 2) {
            events.extend([(0, request(process, None)), (0, acquired(process))]);
        }
        let report = Leases.report(&history(events));
        assert_eq!(report.anomalies.len(), 999, "one for each acquisition but the first");
    }

    /// Tries each order of two acquisitions with up to four clock faults, skipped ones and repairs.
    #[test]
    fn an_overlap_is_excused_exactly_if_a_clock_was_wrong_while_the_first_lease_ran() {
        let skew = Fault::Skew { nodes: vec![NodeId(1)], jump_ms: 500, rate_ppm: 1_000_000 };
        let skipped = fault_events(skew.clone(), Injection::Skipped("no".to_owned()));
        let steps = [fault(skew.clone()), fault(skew.repair()), skipped];

        let orders = (0..4_usize.pow(6)).map(|it| [0, 2, 4, 6, 8, 10].map(|shift| it >> shift & 3));
        for order in orders.filter(|order| order.iter().filter(|it| **it == 3).count() == 2) {
            let mut events = Vec::new();
            let mut holders = 0;
            let mut is_wrong = false;
            let mut may_expire = false;
            for step in order {
                match step {
                    0 | 1 => is_wrong = step == 0,
                    3 => holders += 1,
                    _ => {}
                }
                events.extend(
                    steps.get(step).cloned().unwrap_or([request(holders, Some(100)), acquired(holders)]),
                );
                may_expire |= is_wrong && holders == 1;
            }
            let expected = if may_expire { Verdict::Valid } else { Verdict::Invalid };
            assert_eq!(verdict(&history((1..).zip(events))), expected, "{order:?}");
        }
    }

    #[test]
    fn overlaps_during_clock_faults_are_no_anomaly() {
        let skew = || fault(Fault::Skew { nodes: vec![NodeId(1)], jump_ms: 0, rate_ppm: 2_000_000 });
        let repair = || fault(Fault::Repair { kind: FaultKind::Clock });
        let checked = |from: u64, to: Option<u64>| {
            let lease = Some(100);
            let holds =
                [(10, request(1, lease)), (11, acquired(1)), (50, request(2, lease)), (51, acquired(2))];
            let skewed = skew().map(|event| (from, event)).into_iter();
            let repair = to.into_iter().flat_map(|to| repair().map(|event| (to, event)));
            let mut all: Vec<(u64, Event)> = holds.into_iter().chain(skewed).chain(repair).collect();
            all.sort_by_key(|(at, _)| *at);
            Leases.report(&history(all))
        };
        for (from, to, expected) in [
            (20, None, Verdict::Valid),
            (20, Some(30), Verdict::Valid),
            (0, Some(10), Verdict::Valid),
            (0, Some(9), Verdict::Invalid),
            (60, None, Verdict::Invalid),
            (51, Some(90), Verdict::Invalid),
        ] {
            let report = checked(from, to);
            assert_eq!(report.verdict, expected, "from {from} to {to:?}");
            let excused = if expected == Verdict::Valid { "1" } else { "0" };
            assert_eq!(report.measures[0].1, excused);
            assert_eq!(report.measures[1].1, "48 ms");
        }
    }

    /// Returns whether two processes may rely on the lock at any one time, directly by the definition.
    fn two_at_once(history: &History) -> bool {
        let ops: Vec<_> = history.ops().collect();
        let time = |at: usize| history.entries()[at].time;
        let relies_on_it = |process: ProcessId, now: Time| {
            ops.iter().filter(|op| op.process == process && op.outcome.is_ok()).any(|op| {
                let Call::Acquire { lease_ms, .. } = op.call else { return false };
                let in_time = lease_ms.is_none_or(|lease| now.0 < time(op.invoked).0 + lease * 900_000);
                let gone = ops.iter().any(|other| {
                    let releases = matches!(other.call, Call::Release { .. }) && !other.outcome.is_fail();
                    other.process == process
                        && releases
                        && other.invoked > op.invoked
                        && time(other.invoked) <= now
                });
                op.completed.is_some_and(|at| time(at) <= now) && in_time && !gone
            })
        };
        let processes: std::collections::BTreeSet<ProcessId> = ops.iter().map(|op| op.process).collect();
        history
            .entries()
            .iter()
            .any(|entry| processes.iter().filter(|process| relies_on_it(**process, entry.time)).count() > 1)
    }

    #[test]
    fn random_histories_get_the_verdict_of_the_definition() {
        let mut invalid = 0;
        for seed in 0..cases(4_000) {
            let mut rng = Rng::new(seed);
            let mut busy = [None::<bool>; 3];
            let mut at = 0;
            let mut events = Vec::new();
            for _ in 0..rng.between(6, 24) {
                at += rng.below(25);
                let process = rng.below(3) as u32;
                let event = match busy[process as usize].take() {
                    None => {
                        let is_request = rng.permille(600);
                        busy[process as usize] = Some(is_request);
                        let lease = if rng.permille(900) { Some(rng.between(10, 100)) } else { None };
                        if is_request { request(process, lease) } else { release(process) }
                    }
                    Some(true) if rng.permille(700) => acquired(process),
                    Some(true) => release_result(process, false),
                    Some(false) => release_result(process, rng.permille(700)),
                };
                events.push((at, event));
            }
            let history = history(events);
            let expected = two_at_once(&history);
            assert_eq!(verdict(&history) == Verdict::Invalid, expected, "seed {seed}: {history:#?}");
            invalid += u64::from(expected);
        }
        assert!(invalid * 10 > cases(4_000) && invalid * 10 < cases(4_000) * 9, "{invalid} were invalid");
    }
}

//! Spends the calls of simulated servers where they find bugs: few in quiet times, and bursts at faults and
//! elections. Each call costs CPU time, whereas a quiet virtual second costs little.
//!
//! The workload still draws the calls at its rate. This part only limits their number, and a burst is short
//! because the workload makes up for the calls that it could not make.

use crate::run::engine::{Notice, Part, State};
use cluster::HarnessError;
use history::{Event, NodeId, ProcessId, Rng, Time};
use nemesis::Executor;
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest pause between two calls in quiet times.
const LONGEST_PAUSE: Duration = Duration::from_millis(250);
/// The share of these pauses after which each client makes a call, so that calls overlap.
const SHARE_OF_OVERLAPS: f64 = 0.1;
/// Each client makes a call at most this long before a fault, which then finds calls in progress.
const LONGEST_LEAD: Duration = Duration::from_millis(4);
/// The number of calls for each client after a fault or a repair, and when a node begins to serve.
const CALLS_OF_BURST: u32 = 2;
/// Bursts have at most this many calls per second on average, and each client can save up for so many. So if
/// faults follow each other quickly, only some of them get a burst.
const RATE_OF_BURSTS: f64 = 12.0;
const SAVED_CALLS: u32 = 6;
/// A node begins to serve, as after an election, if a call succeeds after so many have not.
const FAILURES_OF_OUTAGE: u32 = 2;

pub struct AimedLoad {
    rng: Rng,
    /// When the current pause ends.
    next_call: Time,
    /// How long before the next step of the plan the clients make their calls; `None` if they have.
    lead: Option<Duration>,
    /// Whether a burst is to begin.
    is_burst_due: bool,
    /// The time until which bursts have used up their calls.
    spent_until: Time,
    /// The node of each open call.
    open: BTreeMap<ProcessId, NodeId>,
    /// The number of calls in a row that each node has not served since the last fault; `None` once it has
    /// had its burst.
    failures: BTreeMap<NodeId, Option<u32>>,
}

impl AimedLoad {
    pub fn new(rng: Rng) -> AimedLoad {
        AimedLoad {
            rng,
            next_call: Time::ZERO,
            lead: Some(Duration::ZERO),
            is_burst_due: true,
            spent_until: Time::ZERO,
            open: BTreeMap::new(),
            failures: BTreeMap::new(),
        }
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Inject(_) => {
                self.is_burst_due = true;
                self.lead = Some(self.rng.span(Duration::ZERO, LONGEST_LEAD));
                self.failures.clear();
            }
            Event::Invoke { process, node, .. } => {
                self.open.insert(*process, *node);
            }
            Event::Complete { process, outcome } => {
                let Some(node) = self.open.remove(process) else { return };
                let failures = self.failures.entry(node).or_insert(Some(0));
                *failures = match *failures {
                    Some(FAILURES_OF_OUTAGE..) if outcome.is_ok() => {
                        self.is_burst_due = true;
                        None
                    }
                    Some(count) => Some(if outcome.is_ok() { 0 } else { count + 1 }),
                    None => None,
                };
            }
            _ => {}
        }
    }

    /// Returns how many calls begin now. The next step of the plan is due at `next_step`.
    fn calls_at(&mut self, now: Time, next_step: Time, clients: u32) -> u32 {
        let mut calls = 0;
        if now >= self.next_call {
            self.next_call = now + self.rng.span(Duration::ZERO, LONGEST_PAUSE);
            calls = if self.rng.coin(SHARE_OF_OVERLAPS) { clients } else { 1 };
        }
        if self.lead.take_if(|lead| now + *lead >= next_step).is_some() {
            calls += self.burst(now, clients, clients);
        }
        if std::mem::take(&mut self.is_burst_due) {
            calls += self.burst(now, CALLS_OF_BURST * clients, clients);
        }
        calls
    }

    /// Returns the number of calls of a burst: the `wanted` one, or 0 if too few are saved up.
    fn burst(&mut self, now: Time, wanted: u32, clients: u32) -> u32 {
        let time_of = |calls: u32| Duration::from_secs_f64(f64::from(calls) / RATE_OF_BURSTS);
        let spent_until = self.spent_until.max(now) + time_of(wanted);
        if spent_until > now + time_of(SAVED_CALLS * clients) {
            return 0;
        }
        self.spent_until = spent_until;
        wanted
    }
}

impl Part for AimedLoad {
    fn notice(&mut self, notice: &Notice<'_>, _: &State<'_>) -> Result<(), HarnessError> {
        if let Notice::Recorded { event, .. } = notice {
            self.observe(event);
        }
        Ok(())
    }

    fn adjust_plan(&mut self, executor: &mut Executor, now: Time, state: &mut State<'_>) {
        // While the plan waits for the system, its next step is postponed again and again.
        let next_step = if state.service.is_awaited { Time::NEVER } else { executor.next_due() };
        let calls = self.calls_at(now, next_step, state.config.concurrency);
        let allowed = state.requests.allowed_calls.get_or_insert(0);
        *allowed = calls.max(*allowed);

        let before_step = self.lead.map_or(Time::NEVER, |lead| next_step - lead);
        state.requests.wake_up = self.next_call.min(before_step);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Call, FailReason, Fault, Key, Outcome, Reply};

    const CLIENTS: u32 = 6;

    fn complete(load: &mut AimedLoad, outcome: Outcome) {
        let process = ProcessId(0);
        load.observe(&Event::Invoke { process, node: NodeId(1), call: Call::Read { key: Key(0) } });
        load.observe(&Event::Complete { process, outcome });
    }

    #[test]
    fn a_run_has_few_calls_however_many_faults_it_has() {
        for (fault_interval, expected) in [(u64::MAX, 1_000..1_400), (50, 2_200..2_700)] {
            let mut load = AimedLoad::new(Rng::new(1));
            let mut calls = 0;
            for ms in 1..100_000 {
                load.is_burst_due |= ms % fault_interval == 0;
                calls += load.calls_at(Time::ZERO + Duration::from_millis(ms), Time::NEVER, CLIENTS);
            }
            assert!(expected.contains(&calls), "{calls}");
        }
    }

    #[test]
    fn there_is_a_burst_before_and_after_a_fault_and_one_when_a_node_begins_to_serve() {
        let mut load =
            AimedLoad { next_call: Time::NEVER, is_burst_due: false, ..AimedLoad::new(Rng::new(1)) };
        let now = Time::from_secs(1);
        let later = Time::from_secs(2);
        assert_eq!([later, now, now].map(|step| load.calls_at(now, step, CLIENTS)), [0, CLIENTS, 0]);

        load.observe(&Event::Inject(Box::new(Fault::Kill { nodes: vec![NodeId(2)] })));
        assert_eq!(load.calls_at(now, later, CLIENTS), 2 * CLIENTS);
        for expected in [2 * CLIENTS, 0] {
            complete(&mut load, Outcome::Fail(FailReason::Unreachable));
            complete(&mut load, Outcome::Fail(FailReason::Unreachable));
            assert_eq!(load.calls_at(now, later, CLIENTS), 0);
            complete(&mut load, Outcome::Ok(Reply::Done));
            assert_eq!(load.calls_at(now, later, CLIENTS), expected);
        }
    }
}

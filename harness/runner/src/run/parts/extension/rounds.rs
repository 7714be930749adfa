//! Draws the faults of the rounds by which a main phase is extended.

use crate::spec::faults::without_luck;
use history::{FaultKind, Rng, Time, Trigger};
use nemesis::{Order, Plan, Request, Schedule, Step, Timing};
use std::collections::BTreeSet;
use std::time::Duration;

/// The average duration of faults in each round.
const INTERVALS: [Duration; 3] = [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(4)];

/// What the faults of a run have tested so far.
pub struct Tested {
    /// The kinds of faults that took effect, except for those whose effect on the data no read can show.
    pub kinds: BTreeSet<FaultKind>,
    /// The kinds of faults that took effect right after an acknowledgement.
    pub after_acknowledgement: BTreeSet<FaultKind>,
    /// Whether a power cut has kept unsynced data by luck.
    pub has_lucky_cut: bool,
}

impl Tested {
    fn lacks(&self, fault: &Request) -> bool {
        let kind = &fault.intent.kind;
        !self.kinds.contains(kind)
            || fault.when == Some(Trigger::Acknowledged) && !self.after_acknowledgement.contains(kind)
    }
}

/// The rounds by which a main phase is extended.
#[derive(Debug)]
pub struct Rounds {
    schedule: Schedule,
    reports_leader: bool,
    rng: Rng,
    /// The number of rounds so far.
    rounds: usize,
    /// Whether the nodes are servers. The verdict is then unknown if a kind of operation is hardly ever
    /// answered.
    pub has_servers: bool,
    /// Whether each kind of fault must take effect. A search does not require that, and saves the time.
    pub needs_faults: bool,
    /// The plans of the last rounds that are still to come, with times from the beginning of each.
    pub situations: Vec<Plan>,
    /// The steps that were added to the plan.
    pub steps: Vec<Step>,
}

impl Rounds {
    /// Prepares the extension of a run whose plan was drawn from `schedule`.
    pub fn new(schedule: Schedule, reports_leader: bool, has_servers: bool, rng: Rng) -> Rounds {
        Rounds {
            schedule,
            reports_leader,
            rng,
            rounds: 0,
            has_servers,
            needs_faults: true,
            situations: Vec::new(),
            steps: Vec::new(),
        }
    }

    /// Returns the names of its kinds of faults that stop nodes.
    pub fn stopping_kinds(&self) -> Vec<String> {
        let kinds = self.schedule.faults.iter().map(|fault| &fault.intent.kind);
        kinds
            .filter(|kind| **kind == FaultKind::Kill || **kind == FaultKind::Crash)
            .map(FaultKind::to_string)
            .collect()
    }

    /// Returns whether another round should follow. `is_starved` is whether too few operations have succeeded
    /// under the faults.
    pub fn is_needed(&self, tested: &Tested, is_starved: bool) -> bool {
        self.is_incomplete(tested, is_starved) || !self.situations.is_empty()
    }

    fn is_incomplete(&self, tested: &Tested, is_starved: bool) -> bool {
        let lacks_fault = self.schedule.faults.iter().any(|fault| tested.lacks(fault));
        self.rounds < INTERVALS.len() && (self.needs_faults && lacks_fault || is_starved)
    }

    /// Returns the repairs with which a round begins. `at` is the time since the beginning of the main phase.
    pub fn repairs(&mut self, at: Time) -> Plan {
        let kinds: BTreeSet<&FaultKind> =
            self.schedule.faults.iter().map(|fault| &fault.intent.kind).collect();
        let repairs = kinds.into_iter().map(|kind| Step::repair(at, *kind)).collect();
        self.add(Plan(repairs))
    }

    /// Returns all faults again, for `duration` from the time `at` on, because a test suite has not ended.
    pub fn repetition(&mut self, at: Time, duration: Duration) -> Plan {
        let timing = Timing { start: Duration::ZERO, ..self.schedule.timing };
        let schedule = Schedule { timing, ..self.schedule.clone() };
        let plan = self.draw(&schedule, at, duration, &format!("repetition at {}", self.steps.len()));
        self.add(plan)
    }

    /// Returns the faults of a round from the time `at` on, and its duration. There are none if only
    /// successes are lacking.
    pub fn faults(&mut self, at: Time, tested: &Tested, is_starved: bool) -> (Plan, Duration) {
        if !self.is_incomplete(tested, is_starved)
            && let Some(situation) = self.situations.pop()
        {
            let length = situation.0.last().map_or(Duration::ZERO, |step| step.at.since(Time::ZERO));
            return (self.add(delayed(situation, at)), length + INTERVALS[0]);
        }

        let interval = INTERVALS[self.rounds];
        self.rounds += 1;

        // Keep the faults that never took effect. If one of them waits for a trigger, keep the custom faults
        // too, because they may be what sets it off.
        let mut lacking = self.schedule.faults.clone();
        let waits = lacking.iter().any(|fault| {
            fault.when.is_some_and(|when| when != Trigger::Acknowledged) && self.is_lacking(fault, tested)
        });
        lacking.retain(|fault| self.is_lacking(fault, tested) || waits && fault.intent.kind.is_custom());
        if tested.has_lucky_cut {
            for fault in &mut lacking {
                fault.intent = without_luck(fault.intent.clone());
            }
        }

        // The planner needs one and a half intervals for each fault.
        let duration = interval.mul_f64(1.5 * lacking.len() as f64 + 1.0);
        let timing = Timing { lasting: self.schedule.timing.lasting, ..Timing::default() };
        let order = Order { paced: self.schedule.order.paced, ..Order::default() };
        let schedule = Schedule { timing, order, ..Schedule::new(lacking, interval) };
        let mut plan = self.draw(&schedule, at, duration, &format!("round {}", self.rounds));
        if self.awaits_members(tested) {
            keep_first_change(&mut plan);
        }
        (self.add(plan), duration)
    }

    /// Returns whether servers have yet to complete a change of their members. That may take longer than a
    /// round, which then waits for it.
    pub fn awaits_members(&self, tested: &Tested) -> bool {
        let mut changes = self.schedule.faults.iter().filter(|fault| fault.intent.kind == FaultKind::Members);
        self.has_servers && changes.any(|fault| self.is_lacking(fault, tested))
    }

    fn is_lacking(&self, fault: &Request, tested: &Tested) -> bool {
        self.needs_faults && tested.lacks(fault)
    }

    fn draw(&self, schedule: &Schedule, at: Time, duration: Duration, stream: &str) -> Plan {
        let plan = delayed(schedule.draw_repeated(duration, self.rng.split(stream), usize::MAX), at);
        if self.reports_leader { plan } else { plan.without_leaders() }
    }

    fn add(&mut self, plan: Plan) -> Plan {
        self.steps.extend(plan.0.iter().cloned());
        plan
    }
}

fn delayed(mut plan: Plan, by: Time) -> Plan {
    for step in &mut plan.0 {
        step.at = Time(by.0 + step.at.0);
    }
    plan
}

/// Removes the repairs of the members and all their changes but the first, because each would cut it short.
fn keep_first_change(plan: &mut Plan) {
    let mut is_first = true;
    plan.0.retain(|step| step.action.kind() != FaultKind::Members || std::mem::take(&mut is_first));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_cuts_a_change_of_the_members_of_servers_short() {
        let tested =
            Tested { kinds: BTreeSet::new(), after_acknowledgement: BTreeSet::new(), has_lucky_cut: false };
        let steps = |has_servers| {
            let schedule = Schedule::new(vec![Request::any(FaultKind::Members)], Duration::from_secs(5));
            let mut rounds = Rounds::new(schedule, true, has_servers, Rng::new(1));
            rounds.faults(Time::ZERO, &tested, false).0.0
        };
        assert!(matches!(&steps(true)[..], [change] if !change.action.is_repair()));
        assert!(steps(false).iter().any(|step| step.action.is_repair()));
    }
}

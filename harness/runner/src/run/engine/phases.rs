//! The phases of a run, in order: the main phase under faults, the repairs, and the final reads.

use super::config::EndReason;
use super::main_loop::Engine;
use super::part::{Notice, Overtime};
use super::state::POLL_INTERVAL;
use cluster::HarnessError;
use history::{Event, Fault, Phase, Time};
use nemesis::{Executor, Plan, Strike};
use std::time::Duration;
use tracing::debug_span;

/// How many times `RunConfig::heal` a single fault or repair may take, such as a restart of all nodes one by
/// one.
const SLOWEST_INJECTION: u32 = 20;
/// How long the first final reads get before the pauses between attempts begin.
const FIRST_FINAL_ATTEMPT: Duration = Duration::from_secs(3);
/// How long after its timeout the outcome of a call may take to arrive.
const OUTCOME_DELAY: Duration = Duration::from_secs(1);

impl Engine<'_> {
    /// Runs all phases on a cluster that has been started. The events recorded so far are kept after any
    /// error.
    pub fn run(mut self, plan: Plan, strikes: Vec<Strike>) -> EndReason {
        let mut reason = match self.run_phases(plan, strikes) {
            Ok(reason) => reason,
            Err(error) => {
                // Repair as many faults as possible before returning the first error.
                let _later_error = self.heal(self.state.config.heal);
                EndReason::Failed(error)
            }
        };
        if let Err(error) = self.state.journal.events.flush()
            && !matches!(reason, EndReason::Failed(_))
        {
            reason = EndReason::Failed(error);
        }
        reason
    }

    fn run_phases(&mut self, plan: Plan, strikes: Vec<Strike>) -> Result<EndReason, HarnessError> {
        debug_span!("main phase").in_scope(|| self.main_phase(plan, strikes))?;
        debug_span!("repairs").in_scope(|| self.heal_phase())?;
        if self.goes_on(Phase::Final) {
            debug_span!("final reads").in_scope(|| self.final_phase())?;
        }
        debug_span!("last results").in_scope(|| self.await_last_results())?;

        if self.state.is_violated {
            return Ok(EndReason::Violated);
        }
        if self.state.is_interrupted() {
            return Ok(EndReason::Interrupted);
        }
        self.enter(Phase::Done)?;
        Ok(EndReason::Complete)
    }

    fn enter(&mut self, phase: Phase) -> Result<(), HarnessError> {
        self.record(Event::Phase(phase))?;
        self.state.journal.events.flush()
    }

    /// Runs the workload under the faults of the plan, for its time limit and for as much longer as parts
    /// need.
    fn main_phase(&mut self, plan: Plan, strikes: Vec<Strike>) -> Result<(), HarnessError> {
        self.enter(Phase::Main)?;
        self.notify(&Notice::MainPhaseBegins)?;

        let begin = self.state.now();
        let mut executor = Executor::new(plan, begin, self.rng.clone());
        executor.set_strikes(strikes);
        self.notify(&Notice::PlanBegins)?;
        self.run_until(begin + self.state.config.time, Phase::Main, Some(&mut executor))?;
        // The strikes end, so that the system can recover in overtime.
        executor.set_strikes(Vec::new());
        self.notify(&Notice::TimeIsUp)?;
        self.overtime(&mut executor)?;

        self.state.service.calls_left = None;
        self.state.requests.allowed_calls = None;
        self.notify(&Notice::PlanEnds)?;
        self.record_steps(executor.end())?;
        self.notify(&Notice::StepsTaken(&executor))?;
        self.state.cluster.watch(Vec::new());

        let needs_quiet_time = self.parts.iter().any(|part| part.needs_quiet_time());
        if needs_quiet_time && self.state.config.healing && self.goes_on(Phase::Main) {
            self.quiet_time()?;
        }
        self.notify(&Notice::MainPhaseEnds)
    }

    /// Lets each part in turn extend the main phase.
    fn overtime(&mut self, executor: &mut Executor) -> Result<(), HarnessError> {
        let _span = debug_span!("overtime").entered();
        for index in 0..self.parts.len() {
            loop {
                let goes_on = self.goes_on(Phase::Main);
                match self.parts[index].overtime(executor, goes_on, &mut self.state)? {
                    Overtime::Until(end) => self.run_until(end, Phase::Main, Some(executor))?,
                    Overtime::EndWaitingSteps => self.record_steps(executor.end())?,
                    Overtime::Over => break,
                }
            }
        }
        Ok(())
    }

    /// Repairs all faults, and lets the clients go on for as long as a part needs.
    fn quiet_time(&mut self) -> Result<(), HarnessError> {
        let _span = debug_span!("quiet time").entered();
        self.record_all_repairs()?;
        self.execute_outbox()?;

        let limit = self.state.now() + self.state.config.heal * SLOWEST_INJECTION;
        while self.goes_on(Phase::Main) {
            let now = self.state.now();
            let goes_on = match self.state.faults.in_progress {
                0 => self.parts.iter_mut().any(|part| part.extends_quiet_time(now)),
                _ => now < limit,
            };
            if !goes_on {
                break;
            }
            self.run_until(now + POLL_INTERVAL, Phase::Main, None)?;
        }
        Ok(())
    }

    fn record_all_repairs(&mut self) -> Result<(), HarnessError> {
        for kind in self.state.faults.injected.clone() {
            self.record_fault(Fault::Repair { kind })?;
        }
        Ok(())
    }

    /// Repairs all faults, unless they are to stay, and waits for everything that the final reads must
    /// follow.
    fn heal_phase(&mut self) -> Result<(), HarnessError> {
        if !self.state.is_violated && self.state.config.healing {
            self.enter(Phase::Heal)?;
            self.heal(self.state.config.heal * SLOWEST_INJECTION)?;
        }
        self.await_open_calls()?;
        self.await_last_faults()
    }

    /// Repairs every kind of fault that was injected, and waits until there is a leader, if the system has
    /// one. `patience` is how long to wait for the next result of a fault or repair.
    fn heal(&mut self, patience: Duration) -> Result<(), HarnessError> {
        self.state.faults.is_healing = true;
        self.record_all_repairs()?;
        // The repairs that have begun are awaited even if another one could not begin.
        let executed = self.execute_outbox();
        self.await_fault_results(patience)?;
        executed?;

        let limit = self.state.now() + self.state.config.heal;
        while self.state.is_leaderless() && self.state.now() < limit && !self.state.is_violated {
            self.receive_events(limit.min(self.state.now() + POLL_INTERVAL))?;
        }
        Ok(())
    }

    /// Waits until all faults and repairs have their results, or none has arrived for the time `patience`. A
    /// cluster injects them one after the other, so a long queue needs more than any fixed time.
    fn await_fault_results(&mut self, patience: Duration) -> Result<(), HarnessError> {
        let begin = self.state.now();
        let mut last_result = begin;
        while self.state.faults.in_progress > 0 && !self.state.is_violated {
            // After an interruption there are no final reads that would have to wait.
            let limit = if self.state.is_interrupted() {
                begin + self.state.config.heal
            } else {
                last_result + patience
            };
            if self.state.now() >= limit {
                break;
            }

            let before = self.state.faults.in_progress;
            self.receive_events(limit)?;
            if self.state.faults.in_progress < before {
                last_result = self.state.now();
            }
        }
        Ok(())
    }

    /// Waits for the calls that the final reads must follow.
    fn await_open_calls(&mut self) -> Result<(), HarnessError> {
        let limit =
            self.state.now() + self.state.config.timeout + self.state.clients.late.patience + OUTCOME_DELAY;
        while self.state.clients.must_finish_first() && self.state.now() < limit && self.goes_on(Phase::Heal)
        {
            self.receive_events(limit)?;
        }
        Ok(())
    }

    /// Keeps the final reads from beginning while a fault or a repair is in progress: they would blame the
    /// system for its effects.
    fn await_last_faults(&mut self) -> Result<(), HarnessError> {
        if !self.goes_on(Phase::Heal) {
            return Ok(());
        }
        self.await_fault_results(self.state.config.heal)?;

        // Without repairs, the user expects faults during the final reads.
        let in_progress = self.state.faults.in_progress;
        if in_progress == 0 || !self.state.config.healing || !self.goes_on(Phase::Heal) {
            return Ok(());
        }
        let why = format!("{in_progress} faults or repairs are still in progress, and make no headway");
        Err(HarnessError::new("begin the final reads", why).advise(
            "The end of history.jsonl shows which have no result. Look for a command or a host that hangs.",
        ))
    }

    /// Makes the final reads.
    fn final_phase(&mut self) -> Result<(), HarnessError> {
        self.enter(Phase::Final)?;
        let begin = self.state.now();

        let may_recover = !self.state.faults.injected.is_empty()
            && !self.state.faults.has_lost_node
            && !self.state.service.has_given_up;
        let limit_begins = match self.recovery {
            Some(recovery) if may_recover => self.await_first_success(begin, recovery)?,
            _ => begin,
        };
        self.run_until(limit_begins + self.state.config.finale, Phase::Final, None)
    }

    /// Makes final reads with growing pauses until one succeeds, so that their limited attempts outlast a
    /// slow recovery. Returns when the last pause has ended.
    fn await_first_success(&mut self, begin: Time, recovery: Duration) -> Result<Time, HarnessError> {
        let earlier_calls = self.state.journal.tally.calls;
        let earlier_successes = self.state.journal.tally.ok;
        let mut last_pause_end = begin;

        while self.state.now() < begin + recovery && self.goes_on(Phase::Final) {
            let calls = self.state.journal.tally.calls;
            let attempt = if calls == earlier_calls { FIRST_FINAL_ATTEMPT } else { POLL_INTERVAL };
            self.run_until(self.state.now() + attempt, Phase::Final, None)?;
            let has_called = self.state.journal.tally.calls > calls;

            // A pause lasts as long as the final phase has so far, but at most a fifth of `recovery`.
            let pause = self.state.now().since(begin).min(recovery / 5);
            let next_attempt = self.state.now() + pause;
            while has_called
                && self.state.journal.tally.ok == earlier_successes
                && self.state.now() < next_attempt
                && !self.state.is_interrupted()
            {
                self.receive_events(next_attempt)?;
                last_pause_end = self.state.now();
            }

            let has_no_reads_left = !has_called && self.state.clients.are_idle();
            if self.state.journal.tally.ok > earlier_successes || has_no_reads_left {
                break;
            }
        }
        Ok(last_pause_end)
    }

    /// Waits for open calls and faults.
    fn await_last_results(&mut self) -> Result<(), HarnessError> {
        // After an interruption, late answers are not worth the wait.
        let late =
            if self.state.is_interrupted() { Duration::ZERO } else { self.state.clients.late.patience };
        let limit = self.state.now() + self.state.config.timeout + late + OUTCOME_DELAY;
        while (!self.state.clients.are_idle() || self.state.faults.in_progress > 0)
            && self.state.now() < limit
            && !self.state.is_violated
        {
            self.receive_events(limit)?;
        }
        Ok(())
    }
}

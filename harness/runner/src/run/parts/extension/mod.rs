//! Extends a main phase that has not tested what was planned.
//!
//! Faults get in each other's way: a node that is down cannot be paused, and during a partition there may be
//! no leader to kill, and no operation may succeed. The system is not to blame for that. So all faults are
//! repaired, and those that never took effect are planned again, alone and for longer each time. Last come
//! the [`situations`] that the guarantee of the test needs.

mod jobs;
mod rounds;
pub mod situations;

pub use rounds::Rounds;

use crate::check::promises::DataAcross;
use crate::run::engine::{Notice, Overtime, POLL_INTERVAL, Part, State};
use checkers::coverage::{MIN_SUCCESSES, OutcomeCount};
use cluster::HarnessError;
use history::{CallKind, CallName, FaultKind, History, Injection, Phase, Time};
use jobs::Jobs;
use nemesis::Executor;
use rounds::Tested;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;
use workloads::Workload;

/// Follows what a run has tested, and extends its main phase while something is lacking.
pub struct Extension<'r> {
    rounds: &'r mut Rounds,
    jobs: Jobs,
    stage: Stage,
    /// Whether the workload makes calls. It makes none if a test suite is the only load.
    has_calls: bool,
    /// The kinds of faults that took effect.
    installed: BTreeSet<FaultKind>,
    /// Whether the faults that stop nodes have had data to act on.
    data: DataAcross,
    /// How the calls of each kind have ended.
    outcomes: BTreeMap<CallName, OutcomeCount>,
}

/// What comes next in the overtime. The last four stages make one round.
#[derive(Clone, Copy)]
enum Stage {
    /// The faults are repeated until each test suite has ended once.
    OutlastJobs,
    /// The overtime ends, unless the run still lacks faults or successes.
    DecideOnRound,
    /// All faults are repaired.
    Repair,
    /// The system gets time to recover, at most until `limit`. Then the lacking faults are planned again.
    AwaitRecovery { limit: Time },
    /// A change of the members gets time to complete, at most until `limit`.
    AwaitMembers { limit: Time },
}

impl<'r> Extension<'r> {
    /// `jobs` counts the test suites that have not ended once in the main phase.
    pub fn new(rounds: &'r mut Rounds, workload: &Workload, jobs: Arc<AtomicUsize>) -> Extension<'r> {
        let has_writes = workload.calls.iter().any(|kind| *kind != CallKind::Leader);
        let stopping_kinds = if has_writes { rounds.stopping_kinds() } else { Vec::new() };
        Extension {
            rounds,
            jobs: Jobs::new(jobs),
            stage: Stage::OutlastJobs,
            has_calls: workload.name != workloads::own::NONE,
            installed: BTreeSet::new(),
            data: DataAcross::new(stopping_kinds),
            outcomes: BTreeMap::new(),
        }
    }

    fn needs_round(&self, state: &State<'_>) -> bool {
        self.rounds.is_needed(&self.tested(), self.is_starved(state))
    }

    fn tested(&self) -> Tested {
        Tested {
            kinds: self
                .installed
                .iter()
                .copied()
                .filter(|kind| !self.data.is_hopeless(kind.name()))
                .collect(),
            after_acknowledgement: self.data.after_acknowledgement.clone(),
            has_lucky_cut: self.data.has_lucky_cut(),
        }
    }

    /// Returns whether too few operations have succeeded for a valid verdict.
    fn is_starved(&self, state: &State<'_>) -> bool {
        let tally = &state.journal.tally;
        if !tally.has_faults {
            // Without faults, more time would change nothing.
            return false;
        }
        if self.has_calls && tally.ok < MIN_SUCCESSES as u64 {
            return true;
        }
        self.outcomes
            .iter()
            .any(|(name, count)| !count.has_success() || self.rounds.has_servers && count.is_too_few(name))
    }
}

impl Part for Extension<'_> {
    fn notice(&mut self, notice: &Notice<'_>, _: &State<'_>) -> Result<(), HarnessError> {
        match notice {
            Notice::Recorded { now, event } => self.data.observe(*now, event),
            Notice::Completed { name, outcome } => {
                self.outcomes.entry((*name).clone()).or_default().count(outcome)
            }
            Notice::FaultResult { fault, result: Injection::Installed(_), .. } if !fault.is_repair() => {
                self.installed.insert(fault.kind());
            }
            _ => {}
        }
        Ok(())
    }

    fn overtime(
        &mut self,
        executor: &mut Executor,
        goes_on: bool,
        state: &mut State<'_>,
    ) -> Result<Overtime, HarnessError> {
        let can_be_valid = goes_on && !state.faults.has_lost_node;
        loop {
            match self.stage {
                Stage::OutlastJobs => {
                    if can_be_valid && let Some(end) = self.jobs.outlast(self.rounds, executor, state) {
                        return Ok(Overtime::Until(end));
                    }
                    self.stage = Stage::DecideOnRound;
                }
                Stage::DecideOnRound => {
                    if !can_be_valid || !self.needs_round(state) {
                        return Ok(Overtime::Over);
                    }
                    self.stage = Stage::Repair;
                    return Ok(Overtime::EndWaitingSteps);
                }
                Stage::Repair => {
                    executor.append(self.rounds.repairs(state.plan_time(executor)));
                    self.stage = Stage::AwaitRecovery { limit: state.now() + state.config.heal };
                    return Ok(Overtime::Until(state.now() + POLL_INTERVAL));
                }
                Stage::AwaitRecovery { limit } => {
                    let has_recovered = state.faults.in_progress == 0 && !state.is_leaderless();
                    if !has_recovered && state.now() < limit && goes_on {
                        return Ok(Overtime::Until(state.now() + POLL_INTERVAL));
                    }

                    self.stage = Stage::DecideOnRound;
                    // The result of the last fault may have arrived meanwhile.
                    if self.needs_round(state) {
                        let is_starved = self.is_starved(state);
                        let (plan, duration) =
                            self.rounds.faults(state.plan_time(executor), &self.tested(), is_starved);
                        executor.append(plan);
                        let end = state.now() + duration;
                        self.stage = Stage::AwaitMembers { limit: end + state.config.heal };
                        return Ok(Overtime::Until(end));
                    }
                }
                Stage::AwaitMembers { limit } => {
                    let is_changing =
                        state.faults.in_progress > 0 && self.rounds.awaits_members(&self.tested());
                    if is_changing && state.now() < limit && goes_on {
                        return Ok(Overtime::Until(state.now() + POLL_INTERVAL));
                    }
                    self.stage = Stage::DecideOnRound;
                }
            }
        }
    }
}

/// Returns the time limit with which a recorded run is repeated: the given one, or more if its main phase was
/// extended.
pub fn recorded_time_limit(given: Duration, history: &History) -> Duration {
    let Some(begin) = history.began(Phase::Main) else { return given };
    let next_phase = history.began(Phase::Heal).or(history.began(Phase::Final));
    let last_event = history.entries().last().map_or(begin, |entry| entry.time);
    let main = next_phase.unwrap_or(last_event).since(begin);
    if main > given { Duration::from_millis(main.as_millis() as u64 + 1) } else { given }
}

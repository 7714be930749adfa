//! The model of a lock without an owner, as Knossos defines it.

use crate::{Interpretation, Model, Object};
use history::{Call, Op, Outcome, Reply};

/// The model `mutex` of Knossos: a lock that is initially free, can be acquired only while it is free, and
/// can be released only while it is held, by any process. Fencing tokens are ignored.
///
/// [`Lock`](crate::objects::lock::Lock) also requires that the process that acquired the lock releases it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Mutex;

/// An operation that acquired or released a mutex.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MutexAction {
    /// Acquired the mutex.
    Acquire {
        /// Whether it was acquired with a lease, after which it may be free again.
        leased: bool,
    },
    /// Released the mutex.
    Release,
}

/// The state of a mutex.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MutexState {
    /// No process holds it.
    Free,
    /// A process acquired it and none has released it.
    Held,
    /// As [`MutexState::Held`], but it was acquired with a lease, which may have expired.
    Leased,
}

impl Model for Mutex {
    type State = MutexState;
    type Action = MutexAction;

    fn initial(&self) -> MutexState {
        MutexState::Free
    }

    fn step(&self, state: &MutexState, action: &MutexAction) -> Option<MutexState> {
        match (state, action) {
            (MutexState::Held, MutexAction::Acquire { .. }) | (MutexState::Free, MutexAction::Release) => {
                None
            }
            (_, MutexAction::Acquire { leased: true }) => Some(MutexState::Leased),
            (_, MutexAction::Acquire { leased: false }) => Some(MutexState::Held),
            (_, MutexAction::Release) => Some(MutexState::Free),
        }
    }

    fn observes(&self, _: &MutexAction) -> bool {
        false
    }

    fn bounded(&self) -> bool {
        true
    }
}

impl Object for Mutex {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<MutexAction> {
        match (op.call, op.outcome) {
            (Call::Acquire { .. } | Call::Release { .. }, Outcome::Fail(_)) => Interpretation::Nothing,
            // Any process may release the mutex, so an acquisition of unknown outcome may matter.
            (
                Call::Acquire { lease_ms, .. },
                Outcome::Ok(Reply::Held(_) | Reply::Done) | Outcome::Unknown(_),
            ) => Interpretation::Action(MutexAction::Acquire { leased: lease_ms.is_some() }),
            (Call::Release { .. }, Outcome::Ok(Reply::Done) | Outcome::Unknown(_)) => {
                Interpretation::Action(MutexAction::Release)
            }
            _ => Interpretation::Unsupported,
        }
    }

    fn beginning(&self) -> String {
        "free".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cases::cases;
    use crate::testing::shown;
    use crate::{Checker, Linearizable, Verdict};
    use history::{Event, History, Key, NodeId, ProcessId, Rng, Time, UnknownReason, text};

    fn verdict(history: &History) -> Verdict {
        Linearizable::new(Mutex).report(history).verdict
    }

    #[test]
    fn any_process_may_release_a_mutex_that_is_held() {
        use Verdict::{Invalid, Valid};
        for (script, expected) in [
            ("A:acq; B:rel; B:acq", Valid),
            ("A:acq; B:acq", Invalid),
            ("A:acq; A:acq", Invalid),
            ("A:rel", Invalid),
            ("A:acq; A:rel; B:rel", Invalid),
            ("A:acq@12; A:rel; B:acq@11", Valid),
            ("A:acq for 9; B:acq", Valid),
            // The first acquisition may have succeeded, but only once.
            ("A:acq[0,?]; B:rel[1,2]; C:acq[3,4]", Valid),
            ("A:acq[0,?]; B:rel[1,2]; C:rel[3,4]", Invalid),
            ("A:acq[0,1]; A:rel[2,?]; B:acq[3,4]; B:rel[5,6]; C:acq[7,8]", Valid),
            ("A:acq[0,1]; A:rel[2,?]; B:acq[3,4]; C:acq[5,6]", Invalid),
        ] {
            assert_eq!(verdict(&text::parse(script).unwrap()), expected, "{script}");
        }
    }

    /// An operation for the brute-force check.
    #[derive(Debug, Clone, Copy)]
    struct Step {
        acquires: bool,
        from: usize,
        /// The event with which it returned; `None` if its outcome is unknown.
        to: Option<usize>,
    }

    /// Returns whether a mutex allows some order of the steps, with or without those of unknown outcome.
    fn explains(steps: &[Step], held: bool) -> bool {
        let is_first =
            |next: usize| steps.iter().all(|other| other.to.is_none_or(|to| steps[next].from < to));
        let rest = |next: usize| [&steps[..next], &steps[next + 1..]].concat();
        steps.iter().all(|step| step.to.is_none())
            || (0..steps.len()).any(|next| {
                let acquires = steps[next].acquires;
                acquires != held && is_first(next) && explains(&rest(next), acquires)
            })
    }

    /// A history in which processes acquire and release at random, mostly in turn.
    fn random(rng: &mut Rng) -> (History, Vec<Step>) {
        let mut history = History::new();
        let mut steps = Vec::<Step>::new();
        let mut open = Vec::new();
        for _ in 0..rng.between(4, 14) {
            let time = Time(history.len() as u64);
            if open.is_empty() || rng.below(3) == 0 {
                let acquires = steps.len().is_multiple_of(2) != (rng.below(8) == 0);
                let key = Key(0);
                let call =
                    if acquires { Call::Acquire { key, lease_ms: None } } else { Call::Release { key } };
                // Each process makes a single call.
                let process = ProcessId(steps.len() as u32);
                open.push(steps.len());
                steps.push(Step { acquires, from: history.len(), to: None });
                history.push(time, Event::Invoke { process, node: NodeId(1), call }).unwrap();
                continue;
            }
            let step = open.swap_remove(rng.below(open.len() as u64) as usize);
            let outcome = match rng.below(5) {
                0 => Outcome::Unknown(UnknownReason::Timeout),
                _ => Outcome::Ok(Reply::Done),
            };
            steps[step].to = outcome.is_ok().then_some(history.len());
            history.push(time, Event::Complete { process: ProcessId(step as u32), outcome }).unwrap();
        }
        (history, steps)
    }

    #[test]
    fn the_verdict_agrees_with_brute_force() {
        let mut counts = [0; 2];
        for seed in 0..cases(6_000) {
            let (history, steps) = random(&mut Rng::new(seed));
            // Without a known outcome there is nothing to check.
            if steps.iter().all(|step| step.to.is_none()) {
                continue;
            }
            let expected = explains(&steps, false);
            assert_eq!(verdict(&history) == Verdict::Valid, expected, "seed {seed}: {}", shown(&history));
            counts[usize::from(expected)] += 1;
        }
        assert!(counts.iter().all(|count| *count > cases(6_000) / 20), "{counts:?}");
    }
}

//! Models of locks that the holder may acquire again, and of locks that can be lost.
//!
//! [`ReentrantLock`] counts the acquisitions of the holder. A lease may have expired unnoticed, so the state
//! has an upper bound (`depth`) and a lower bound (`certain`) for the releases that free the lock.
//! [`FencingTokens`] ignores the holder and checks only that tokens increase.

use crate::objects::lock::clients::{self, OwnedLock};
use crate::objects::lock::holders;
use crate::objects::lock::{Action, Lock};
use crate::{Budget, FastPath, Interpretation, Item, Model, Object};
use history::{History, IdInfo, Key, Op, ProcessId};
use std::collections::BTreeSet;

/// The model of a reentrant lock, initially free: the process that holds it may acquire it again, and must
/// release it as often as it acquired it.
///
/// A repeated acquisition may return the fencing token of the first one, or a larger one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReentrantLock;

/// The state of a reentrant lock: free, or held by a process that must release it `depth` times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ReentrantState {
    /// The process that acquired the lock last, unless it has released it; `None` if the lock is free. If
    /// `leased`, the process may have lost the lock since.
    pub by: Option<ProcessId>,
    /// How often the process must still release the lock until it is free; 0 if it is free.
    pub depth: u32,
    /// The least number of releases until the lock is free: less than `depth` if an earlier lease may have
    /// expired.
    pub certain: u32,
    /// Whether the last acquisition had a lease, which may have expired.
    pub leased: bool,
    /// The largest fencing token returned so far, if any.
    pub token: Option<u64>,
}

impl Model for ReentrantLock {
    type State = ReentrantState;
    type Action = Action;

    fn initial(&self) -> ReentrantState {
        ReentrantState { by: None, depth: 0, certain: 0, leased: false, token: None }
    }

    fn step(&self, state: &ReentrantState, action: &Action) -> Option<ReentrantState> {
        match action {
            Action::Acquire { by, token, leased } => {
                let again = state.by == Some(*by);
                let free = state.leased || state.certain == 0;
                let ascends = token.is_none() || *token > state.token || (again && *token == state.token);
                let depth = if again { state.depth + 1 } else { 1 };
                let token = (*token).max(state.token);
                // If an earlier lease of the process has expired, only this acquisition counts.
                let certain = if free { 1 } else { state.certain + 1 };
                let next = ReentrantState { by: Some(*by), depth, certain, leased: *leased, token };
                if (again || free) && ascends { Some(next) } else { None }
            }
            Action::Release { by } if state.by != Some(*by) => None,
            Action::Release { .. } if state.depth > 1 => {
                let certain = state.certain.saturating_sub(1);
                Some(ReentrantState { depth: state.depth - 1, certain, ..*state })
            }
            Action::Release { .. } => {
                Some(ReentrantState { by: None, depth: 0, certain: 0, leased: false, ..*state })
            }
        }
    }

    fn observes(&self, _: &Action) -> bool {
        false
    }
}

impl OwnedLock for ReentrantLock {
    fn holder(state: &ReentrantState) -> Option<ProcessId> {
        state.by
    }

    fn may_be_lost(state: &ReentrantState) -> bool {
        state.leased || state.certain == 0
    }
}

impl Object for ReentrantLock {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Action> {
        Lock.meaning(op)
    }

    fn meaning_with_ids(&self, op: &Op<'_>, ids: &IdInfo) -> Interpretation<Action> {
        Lock.meaning_with_ids(op, ids)
    }

    fn quick(&self, items: &[Item<Action>]) -> FastPath {
        if holders::any_overlaps(items) {
            return FastPath::Undecided;
        }
        let mut has_token = false;
        let mut lacks_token = false;
        let mut has_lease = false;
        for item in items.iter().filter(|item| !holders::is_unknown_acquisition(item)) {
            if let Action::Acquire { token, leased, .. } = item.action {
                has_token |= token.is_some();
                lacks_token |= token.is_none();
                has_lease |= leased;
            }
        }
        // Locks that can be lost, and histories in which some tokens are missing, need a search.
        if has_lease || (has_token && lacks_token) {
            return FastPath::Undecided;
        }

        FastPath::of("holders of a reentrant lock", Some(holders::check(items, true)))
    }

    fn certain_violations(&self, history: &History, budget: &Budget) -> Option<BTreeSet<Key>> {
        clients::certain_violations(*self, history, budget)
    }

    fn beginning(&self) -> String {
        "free".to_owned()
    }
}

/// The model of a lock that its holder can lose at any time, such as when a lease expires. Only the fencing
/// tokens that acquisitions return are checked: each must be larger than those before.
///
/// Releases are ignored, and so are acquisitions without a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FencingTokens;

impl Model for FencingTokens {
    /// The largest token so far.
    type State = Option<u64>;
    type Action = Action;

    fn initial(&self) -> Option<u64> {
        None
    }

    fn step(&self, state: &Option<u64>, action: &Action) -> Option<Option<u64>> {
        match action {
            Action::Acquire { token, .. } if token > state => Some(*token),
            Action::Acquire { .. } => None,
            Action::Release { .. } => Some(*state),
        }
    }

    fn observes(&self, action: &Action) -> bool {
        matches!(action, Action::Release { .. })
    }

    fn bounded(&self) -> bool {
        true
    }
}

impl Object for FencingTokens {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Action> {
        match Lock.meaning(op) {
            Interpretation::Action(Action::Acquire { by, token: Some(token), .. }) => {
                Interpretation::Action(Action::Acquire { by, token: Some(token), leased: true })
            }
            Interpretation::Action(_) => Interpretation::Nothing,
            other => other,
        }
    }

    fn quick(&self, items: &[Item<Action>]) -> FastPath {
        FastPath::of("tokens of a lock", Some(holders::by_tokens(items)))
    }

    fn beginning(&self) -> String {
        "free".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consistency::linearizable::{prepare::Prepared, search_finds_order};
    use crate::testing::shown;
    use crate::{Checker, Linearizable, Verdict};
    use history::{Call, Event, FailReason, History, Key, NodeId, Outcome, Reply, Rng, Time, text};

    fn checked(script: &str) -> (Verdict, String) {
        let report = Linearizable::new(ReentrantLock).report(&text::parse(script).unwrap());
        let explanation =
            report.anomalies.first().map(|anomaly| format!("{}: {}", anomaly.name, anomaly.story));
        (report.verdict, explanation.unwrap_or_default())
    }

    #[test]
    fn the_holder_may_acquire_again_and_must_release_as_often() {
        use Verdict::{Invalid, Valid};
        for (script, verdict, word) in [
            ("A:acq; A:acq; A:rel; A:rel; B:acq", Valid, ""),
            ("A:acq; A:acq; A:rel; B:acq", Invalid, "released as often"),
            ("A:acq; B:acq", Invalid, "two holders"),
            ("A:acq; A:rel; A:rel", Invalid, "released by another"),
            ("A:acq@3; A:acq@3; A:rel; A:rel; B:acq@4", Valid, ""),
            ("A:acq@3; A:acq@5; A:rel; A:rel; B:acq@6", Valid, ""),
            ("A:acq@3; A:acq@5; A:rel; A:rel; B:acq@4", Invalid, "token"),
            ("A:acq@3; A:acq@2; A:rel; A:rel", Invalid, "token"),
            ("A:acq@12; A:rel; B:acq@11", Invalid, "token"),
            ("A:acq@3; A:rel; A:acq@3", Invalid, "token"),
        ] {
            let (found, explanation) = checked(script);
            assert!(found == verdict && explanation.contains(word), "{script}: {found}: {explanation}");
        }
    }

    #[test]
    fn a_lock_may_be_free_early_if_one_of_its_leases_has_expired() {
        for (script, verdict) in [
            ("A:acq for 9; A:acq; A:rel; B:acq", Verdict::Valid),
            ("A:acq; A:acq; A:rel; B:acq for 9", Verdict::Invalid),
            ("A:acq for 9; A:acq; B:acq", Verdict::Invalid),
        ] {
            assert_eq!(checked(script).0, verdict, "{script}");
        }
    }

    #[test]
    fn only_tokens_count_if_a_lock_can_be_lost() {
        use Verdict::{Invalid, Unknown, Valid};
        for (script, verdict) in [
            ("A:acq@1; B:acq@2; A:rel; C:acq@3", Valid),
            ("A:acq@12; B:acq@11", Invalid),
            ("A:acq@12; A:rel; B:acq@11", Invalid),
            ("A:acq@12; A:rel; B:acq@12", Invalid),
            ("A:acq@12[0,3]; B:acq@11[1,2]", Valid),
            ("A:acq; B:acq", Unknown),
        ] {
            let report = Linearizable::new(FencingTokens).report(&text::parse(script).unwrap());
            assert_eq!(report.verdict, verdict, "{script}: {}", report.summary);
            assert!(report.anomalies.iter().all(|anomaly| anomaly.story.contains("token")), "{report:?}");
        }
    }

    /// One operation for the brute-force check: its process, whether it acquires, its token, and the events
    /// at which it begins and ends.
    #[derive(Debug, Clone, Copy)]
    struct Step {
        process: u32,
        acquires: bool,
        token: Option<u64>,
        from: usize,
        to: Option<usize>,
    }

    /// Returns whether a reentrant lock allows some order of the steps, with or without those of unknown
    /// outcome.
    fn explains(steps: &[Step], done: &mut Vec<usize>, holders: &[u32], largest: Option<u64>) -> bool {
        let rest: Vec<usize> = (0..steps.len()).filter(|i| !done.contains(i)).collect();
        if rest.iter().all(|i| steps[*i].to.is_none()) {
            return true;
        }
        rest.iter().any(|i| {
            let step = steps[*i];
            if rest.iter().any(|j| steps[*j].to.is_some_and(|to| to < step.from)) {
                return false;
            }
            let own = holders.iter().all(|holder| *holder == step.process);
            let mut after = holders.to_vec();
            let fits = if step.acquires {
                after.push(step.process);
                let same = !holders.is_empty() && step.token == largest;
                own && (step.token.is_none() || step.token > largest || same)
            } else {
                own && after.pop().is_some()
            };
            done.push(*i);
            let explained = fits && explains(steps, done, &after, step.token.max(largest));
            done.pop();
            explained
        })
    }

    /// A history in which two or three processes acquire and release at random, mostly as a lock allows.
    fn random(rng: &mut Rng) -> (History, Vec<Step>) {
        let mut history = History::new();
        let mut steps = Vec::<Step>::new();
        let mut open: Vec<Option<usize>> = vec![None; 2 + rng.below(2) as usize];
        let mut depth = vec![0; open.len()];
        let mut stopped = vec![false; open.len()];
        let tokens = rng.below(2) == 0;
        for _ in 0..rng.between(4, 14) {
            let process = rng.below(open.len() as u64) as usize;
            let by = ProcessId(process as u32);
            if stopped[process] {
                continue;
            }
            let Some(step) = open[process].take() else {
                let acquires = depth[process] == 0 || rng.below(3) == 0;
                depth[process] += if acquires { 1 } else { -1 };
                open[process] = Some(steps.len());
                let token = if tokens && acquires { Some(rng.between(1, 4)) } else { None };
                steps.push(Step { process: by.0, acquires, token, from: history.len(), to: None });
                let key = Key(0);
                let call =
                    if acquires { Call::Acquire { key, lease_ms: None } } else { Call::Release { key } };
                history.push(Time(0), Event::Invoke { process: by, node: NodeId(1), call }).unwrap();
                continue;
            };
            let outcome = match rng.below(8) {
                0 => Outcome::Fail(FailReason::NotHeld),
                1 => Outcome::Unknown(history::UnknownReason::Timeout),
                _ if steps[step].acquires => Outcome::Ok(Reply::Held(steps[step].token)),
                _ => Outcome::Ok(Reply::Done),
            };
            match outcome {
                Outcome::Ok(_) => steps[step].to = Some(history.len()),
                // A failed operation never took effect, so it is removed from the steps.
                Outcome::Fail(_) => depth[process] -= if steps[step].acquires { 1 } else { -1 },
                Outcome::Unknown(_) => stopped[process] = true,
            }
            if outcome.is_fail() {
                steps[step].process = u32::MAX;
            }
            history.push(Time(0), Event::Complete { process: by, outcome }).unwrap();
        }
        steps.retain(|step| step.process != u32::MAX);
        (history, steps)
    }

    #[test]
    fn the_verdict_agrees_with_brute_force() {
        let mut valid = 0;
        let mut invalid = 0;
        for seed in 0..crate::testing::cases::cases(6_000) {
            let (history, steps) = random(&mut Rng::new(seed));
            let expected = explains(&steps, &mut Vec::new(), &[], None);
            let prepared = Prepared::of(&ReentrantLock, &history).unwrap();
            for place in 0..prepared.objects.len() {
                let items = prepared.items(place);
                match ReentrantLock.quick(&items) {
                    FastPath::Valid(_) => assert!(expected, "seed {seed}: {}", shown(&history)),
                    FastPath::Invalid(..) => assert!(!expected, "seed {seed}: {}", shown(&history)),
                    FastPath::Undecided => {}
                }
                assert_eq!(
                    search_finds_order(&ReentrantLock, items),
                    expected,
                    "seed {seed}: {}",
                    shown(&history)
                );
            }
            *(if expected { &mut valid } else { &mut invalid }) += 1;
        }
        let some = crate::testing::cases::cases(6_000) / 12;
        assert!(valid > some && invalid > some, "{valid} valid, {invalid} invalid");
    }
}

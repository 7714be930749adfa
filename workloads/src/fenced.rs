//! A lock and the register of the same key that it protects with fencing tokens. The two objects are
//! independent, so each is checked by itself.

use checkers::objects::lock::{self, Lock};
use checkers::objects::register::fenced::{self, Guarded};
use checkers::{Budget, FastPath, Interpretation, Item, Model, Object};
use history::{Call, History, IdInfo, Key, Op, Value};
use std::collections::BTreeSet;

/// The model of a lock and the register that it protects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Fenced {
    lock: Lock,
    register: Guarded,
}

/// The effect of one operation on a lock or its register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    /// An operation on the lock.
    Lock(lock::Action),
    /// An operation on the register.
    Register(fenced::Action),
}

impl Model for Fenced {
    type State = (lock::LockState, <Guarded as Model>::State);
    type Action = Action;

    fn initial(&self) -> Self::State {
        (self.lock.initial(), self.register.initial())
    }

    fn step(&self, (lock_state, register_state): &Self::State, action: &Action) -> Option<Self::State> {
        Some(match action {
            Action::Lock(action) => (self.lock.step(lock_state, action)?, *register_state),
            Action::Register(action) => (*lock_state, self.register.step(register_state, action)?),
        })
    }

    fn observes(&self, action: &Action) -> bool {
        match action {
            Action::Lock(action) => self.lock.observes(action),
            Action::Register(action) => self.register.observes(action),
        }
    }

    fn bounded(&self) -> bool {
        true
    }
}

impl Object for Fenced {
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Action> {
        self.meaning_with_ids(op, &IdInfo::default())
    }

    fn meaning_with_ids(&self, op: &Op<'_>, ids: &IdInfo) -> Interpretation<Action> {
        fn of<A>(meaning: Interpretation<A>, wrap: fn(A) -> Action) -> Interpretation<Action> {
            match meaning {
                Interpretation::Action(action) => Interpretation::Action(wrap(action)),
                Interpretation::Nothing => Interpretation::Nothing,
                Interpretation::Impossible(violation) => Interpretation::Impossible(violation),
                Interpretation::Unsupported => Interpretation::Unsupported,
            }
        }
        match self.part(op.call) {
            Some(LOCK) => of(self.lock.meaning_with_ids(op, ids), Action::Lock),
            _ => of(self.register.meaning(op), Action::Register),
        }
    }

    fn part(&self, call: &Call) -> Option<Value> {
        let of_lock = matches!(call, Call::Acquire { .. } | Call::Release { .. });
        Some(if of_lock { LOCK } else { REGISTER })
    }

    fn in_parts(&self) -> bool {
        true
    }

    /// Delegates to the fast path of the lock or of the register. All items belong to the same one of the
    /// two.
    fn quick(&self, items: &[Item<Action>]) -> FastPath {
        let mut locks = Vec::new();
        let mut writes = Vec::new();
        for Item { action, invoked, returned } in items {
            let invoked = *invoked;
            let returned = *returned;
            match *action {
                Action::Lock(action) => locks.push(Item { action, invoked, returned }),
                Action::Register(action) => writes.push(Item { action, invoked, returned }),
            }
        }
        if writes.is_empty() { self.lock.quick(&locks) } else { self.register.quick(&writes) }
    }

    fn certain_violations(&self, history: &History, budget: &Budget) -> Option<BTreeSet<Key>> {
        // Other tools record locks without such registers. In histories of Tribunal, all clients are known.
        let has_only_locks = history.ops().all(|op| self.part(op.call) == Some(LOCK));
        if has_only_locks { self.lock.certain_violations(history, budget) } else { None }
    }

    fn beginning(&self) -> String {
        "a free lock, and nil".to_owned()
    }
}

/// The labels by which `part` splits the operations on a key into the lock's and the register's.
const LOCK: Value = Value(0);
const REGISTER: Value = Value(1);

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::{Checker, Linearizable, Verdict};
    use history::{Event, NodeId, Outcome, ProcessId, Reply, Time, UnknownReason};

    const KEY: Key = Key(4);

    #[test]
    fn both_objects_are_checked() {
        use Verdict::{Invalid, Valid};
        for (calls, expected) in [
            ("A:acq@1; A:guardk0 1@1; A:rel; B:acq@2; B:guardk0 2@2; C:rk0 2", Valid),
            ("A:acq@1; B:acq@2; A:rel; B:rel; A:guardk0 1@1; C:rk0 1", Invalid),
            ("A:acq@2; A:rel; B:acq@1; B:rel; A:guardk0 1@1; C:rk0 1", Invalid),
            ("A:acq@1; A:rel; B:acq@2; B:guardk0 2@2; A:guardk0 1@1; C:rk0 1", Invalid),
            ("A:acq@1; A:guardk0 1@1; A:rel; B:acq@2; B:guardk0 2@2; C:rk0 1", Invalid),
        ] {
            let report = Linearizable::new(Fenced::default()).report(&history::text::parse(calls).unwrap());
            assert_eq!(report.verdict, expected, "{calls}");
        }
    }

    #[test]
    fn a_client_of_another_tool_may_release_its_lock_as_another_process() {
        // Only histories of other tools have an unknown node.
        for (node, expected) in [(NodeId(0), Verdict::Unknown), (NodeId(1), Verdict::Invalid)] {
            let mut history = History::new();
            for (process, call, outcome) in [
                (0, Call::Acquire { key: KEY, lease_ms: None }, Outcome::Ok(Reply::Done)),
                (0, Call::Release { key: Key(5) }, Outcome::Unknown(UnknownReason::Timeout)),
                (1, Call::Release { key: KEY }, Outcome::Ok(Reply::Done)),
            ] {
                let process = ProcessId(process);
                for event in [Event::Invoke { process, node, call }, Event::Complete { process, outcome }] {
                    history.push(Time(history.len() as u64), event).unwrap();
                }
            }
            let report = Linearizable::new(Fenced::default()).check(&history, &Budget::default());
            assert_eq!(report.verdict, expected, "{report}");
        }
    }
}

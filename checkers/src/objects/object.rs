//! Translates the calls of a history to the actions of a model.
//!
//! A [`Model`] is a sequential state machine. An [`Object`] adds what a linearizability check needs: the
//! meaning of each recorded operation as an action of the model, and optional algorithms that avoid or
//! shorten the search. Only [`Object::meaning`] must be implemented.

use crate::{Budget, Model, Violation};
use history::{Call, History, IdInfo, Key, Op, Value};
use std::collections::BTreeSet;

/// The return index of an operation without a known return, such as one of unknown outcome: it may take
/// effect at any time after its invocation, or never.
pub const NEVER: u32 = u32::MAX;

/// One operation of a history, translated to an action of a [`Model`], with its invocation and return.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Item<A> {
    /// The operation with its result.
    pub action: A,
    /// The index of the event at which the operation was invoked.
    pub invoked: u32,
    /// The index of the event at which the operation returned, or [`NEVER`].
    pub returned: u32,
}

/// What an operation of a history means for the model of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Interpretation<A> {
    /// The operation requires nothing of the object's state and does not change it.
    Nothing,
    /// The operation took effect like this; or may have, if its outcome is unknown.
    Action(A),
    /// No object could return such a result, whatever else happened.
    Impossible(Violation),
    /// The call or its result does not belong to this kind of object: the history is for another checker.
    Unsupported,
}

impl<A> Interpretation<A> {
    /// Converts the action, if there is one.
    pub(crate) fn map<B>(self, convert: impl FnOnce(A) -> B) -> Interpretation<B> {
        match self {
            Interpretation::Nothing => Interpretation::Nothing,
            Interpretation::Action(action) => Interpretation::Action(convert(action)),
            Interpretation::Impossible(violation) => Interpretation::Impossible(violation),
            Interpretation::Unsupported => Interpretation::Unsupported,
        }
    }
}

/// The result of a fast algorithm that decides without a search whether operations are linearizable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FastPath {
    /// The operations are linearizable. The text is the name of the algorithm, for the report.
    Valid(&'static str),
    /// The operations are not linearizable, because of this violation. The text is the name of the algorithm,
    /// for the report.
    Invalid(&'static str, Violation),
    /// The algorithm cannot decide whether the operations are linearizable, so a search is needed.
    Undecided,
}

impl FastPath {
    /// Returns the `result` of the algorithm with this name. `None` means that it could not decide.
    pub(crate) fn of(algorithm: &'static str, result: Option<Result<(), impl Into<Violation>>>) -> FastPath {
        match result {
            None => FastPath::Undecided,
            Some(Ok(())) => FastPath::Valid(algorithm),
            Some(Err(violation)) => FastPath::Invalid(algorithm, violation.into()),
        }
    }
}

/// A [`Model`] that can interpret the calls of a history. Every type that implements both can be checked:
///
/// ```
/// # use tribunal_checkers as checkers;
/// use checkers::{Budget, Checker, Interpretation, Linearizable, Model, Object, Verdict};
/// use history::{Call, Op, Outcome, Reply, text};
///
/// /// A register that only ever grows: it keeps the largest value that was written.
/// struct Largest;
///
/// #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
/// enum Action {
///     Write(i64),
///     Read(i64),
/// }
///
/// impl Model for Largest {
///     type State = i64;
///     type Action = Action;
///
///     fn initial(&self) -> i64 {
///         0
///     }
///
///     fn step(&self, state: &i64, action: &Action) -> Option<i64> {
///         match action {
///             Action::Write(value) => Some(*state.max(value)),
///             Action::Read(seen) if seen == state => Some(*state),
///             Action::Read(_) => None,
///         }
///     }
///
///     fn observes(&self, action: &Action) -> bool {
///         matches!(action, Action::Read(_))
///     }
/// }
///
/// impl Object for Largest {
///     fn meaning(&self, op: &Op<'_>) -> Interpretation<Action> {
///         match (op.call, op.outcome) {
///             (Call::Read { .. }, Outcome::Ok(Reply::Read(seen))) => {
///                 Interpretation::Action(Action::Read(seen.map_or(0, |value| value.0)))
///             }
///             (Call::Read { .. }, _) | (_, Outcome::Fail(_)) => Interpretation::Nothing,
///             (Call::Write { value, .. }, _) => Interpretation::Action(Action::Write(value.0)),
///             _ => Interpretation::Unsupported,
///         }
///     }
/// }
///
/// let checker = Linearizable::new(Largest);
/// let valid = text::parse("A:w5[0,1]; B:w3[2,3]; C:r5[4,5]").unwrap();
/// assert_eq!(checker.check(&valid, &Budget::default()).verdict, Verdict::Valid);
/// let invalid = text::parse("A:w5[0,1]; B:w3[2,3]; C:r3[4,5]").unwrap();
/// assert_eq!(checker.check(&invalid, &Budget::default()).verdict, Verdict::Invalid);
/// ```
pub trait Object: Model + Send {
    /// Translates an operation of a history to an action of the model, or returns why there is none. Treat a
    /// change with an unknown outcome like any other: the caller takes into account that it may not have
    /// taken effect.
    fn meaning(&self, op: &Op<'_>) -> Interpretation<Self::Action>;

    /// Translates an operation like [`meaning`](Object::meaning), given what is known about the processes and
    /// values of the history. Only objects that a client holds, such as locks, and those that compare values
    /// need this.
    fn meaning_with_ids(&self, op: &Op<'_>, _: &IdInfo) -> Interpretation<Self::Action> {
        self.meaning(op)
    }

    /// Returns the key of the object that a call is about, or `None` if objects of this kind do not support
    /// the call.
    fn key(&self, call: &Call) -> Option<Key> {
        call.key()
    }

    /// Returns the part of the object that a call is about, such as an element of a set, or `None` if the
    /// call is about the whole object. If all calls on a key are about single parts, each part is checked as
    /// an object of its own.
    fn part(&self, _: &Call) -> Option<Value> {
        None
    }

    /// Returns whether [`part`](Object::part) returns parts for some calls. If not, the check saves a pass
    /// over the history.
    fn in_parts(&self) -> bool {
        false
    }

    /// Decides by a fast algorithm whether the operations on one object are linearizable, if that is
    /// possible. They are in the order of their invocation.
    fn quick(&self, _: &[Item<Self::Action>]) -> FastPath {
        FastPath::Undecided
    }

    /// Looks for a violation if [`quick`](Object::quick) is undecided and a short search found no order. This
    /// is cheaper than a full search, and the result is easier to explain. Returns the name of the algorithm
    /// and the violation, or `None` if none was found.
    fn refute(&self, _: &[Item<Self::Action>]) -> Option<(&'static str, Violation)> {
        None
    }

    /// Decides by an exact algorithm that may take long whether the operations on one object are
    /// linearizable, if neither `quick` nor `refute` has decided. Returns [`FastPath::Undecided`] when the
    /// budget is used up; then a full search begins.
    fn decide(&self, _: &[Item<Self::Action>], _: &Budget) -> FastPath {
        FastPath::Undecided
    }

    /// Returns the keys of the objects that have a violation whichever processes of the history belong to one
    /// client. `None` if that does not matter, as for most objects. Called after a violation was found; those
    /// of other keys are then reported as unknown.
    fn certain_violations(&self, _: &History, _: &Budget) -> Option<BTreeSet<Key>> {
        None
    }

    /// Removes changes with an unknown outcome that no operation can have observed, which makes a search
    /// faster. The remaining items must have an order exactly if all of them had one.
    fn prune(&self, items: Vec<Item<Self::Action>>) -> Vec<Item<Self::Action>> {
        items
    }

    /// Returns what remains of an action if its result is ignored, or `None` if nothing remains, as for a
    /// read. This is used to reduce a violation to the results that cause it. Every order that explains the
    /// original action must explain the returned one.
    fn relax(&self, action: &Self::Action) -> Option<Self::Action> {
        if self.observes(action) { None } else { Some(action.clone()) }
    }

    /// Returns the initial state as text, for explanations.
    fn beginning(&self) -> String {
        format!("{:?}", self.initial())
    }
}

//! Checks whether calls of any type are linearizable, against a specification of the user.

mod log;
mod object;
#[cfg(test)]
mod tests;

pub use log::{OpenCall, OperationLog};

use crate::consistency::linearizable::{Linearized, NoOrder, linearize};
use crate::{Anomaly, Budget, Item, Model, NEVER, Report};
use history::wording::shortened;
use log::LoggedOperation;
use object::SpecifiedObject;
use std::fmt::{self, Debug};
use std::hash::Hash;

/// The checker's name in reports.
const NAME: &str = "linearizable";

/// The most operations that an explanation lists.
const MAX_LISTED: usize = 12;

/// The most characters of a state in an explanation.
const MAX_STATE: usize = 300;

/// Returns the states that are possible after a call.
type StepFunction<S, I, O> = dyn Fn(&S, &I, Option<&O>) -> Vec<S> + Send + Sync;

/// Returns whether an input never changes the state.
type ReadFunction<I> = dyn Fn(&I) -> bool + Send + Sync;

/// What an object does if it serves one call at a time, for inputs and outputs of any type. Calls that
/// overlapped are linearizable if some order of them, which respects real time, has the same outputs.
///
/// The check may take time that is exponential in the number of calls that overlap. Parts that do not depend
/// on each other, such as the keys of a map, are checked much faster with a log for each.
///
/// [`Specification::new`] takes a plain implementation, [`Specification::nondeterministic`] a relation
/// between states, inputs and outputs. Explanations show inputs, outputs and states by their [`Debug`]
/// output.
///
/// ```
/// # use tribunal_checkers as checkers;
/// use checkers::{OperationLog, Specification, Verdict};
///
/// #[derive(Debug, PartialEq, Eq, Hash)]
/// enum Input {
///     Push(char),
///     Pop,
/// }
///
/// let stack = Specification::new(Vec::new(), |stack: &mut Vec<char>, input: &Input| match input {
///     Input::Push(value) => {
///         stack.push(*value);
///         None
///     }
///     Input::Pop => stack.pop(),
/// });
///
/// // Calls as another program logged them, with start and end.
/// let log = OperationLog::new();
/// log.add(Input::Push('a'), None, (0, 10));
/// log.add(Input::Push('b'), None, (5, 15));
/// log.add(Input::Pop, Some('a'), (20, 30));
/// assert_eq!(stack.report(&log).verdict, Verdict::Valid, "'b' may have been pushed first");
///
/// log.add(Input::Pop, Some('a'), (40, 50));
/// let report = stack.report(&log);
/// assert_eq!(report.verdict, Verdict::Invalid);
/// assert!(report.anomalies[0].story.contains("Pop cannot return Some('a')"), "{report}");
/// ```
pub struct Specification<S, I, O> {
    initial: S,
    step: Box<StepFunction<S, I, O>>,
    /// Whether a call never leaves a choice of several states.
    is_deterministic: bool,
    is_read: Box<ReadFunction<I>>,
}

impl<S: Clone, I, O: PartialEq> Specification<S, I, O> {
    /// A specification by a plain implementation: `apply` changes the state and returns the output of the
    /// call.
    pub fn new(
        initial: S,
        apply: impl Fn(&mut S, &I) -> O + Send + Sync + 'static,
    ) -> Specification<S, I, O> {
        let specification =
            Specification::nondeterministic(initial, move |state: &S, input: &I, output: Option<&O>| {
                let mut after = state.clone();
                let returned = apply(&mut after, input);
                if output.is_none_or(|output| *output == returned) { Some(after) } else { None }
            });
        Specification { is_deterministic: true, ..specification }
    }
}

impl<S, I, O> Specification<S, I, O> {
    /// A specification by a step function. It gets a state, an input and an output, and returns every state
    /// that is possible after such a call: none if the object cannot return that output. The output is `None`
    /// if the outcome of the call is unknown: then return every state that is possible with any output.
    ///
    /// ```
    /// # use tribunal_checkers as checkers;
    /// use checkers::{OperationLog, Specification, Verdict};
    ///
    /// // A clock returns any time that is later than the last one.
    /// let clock = Specification::nondeterministic(0, |last: &u64, _: &&str, now: Option<&u64>| match now {
    ///     Some(now) if now > last => Some(*now),
    ///     Some(_) => None,
    ///     // It may have returned any later time, but the earliest time allows the most later calls.
    ///     None => Some(*last),
    /// });
    /// let log = OperationLog::new();
    /// log.add("now", 7, (0, 1));
    /// log.add("now", 3, (2, 3));
    /// assert_eq!(clock.report(&log).verdict, Verdict::Invalid);
    /// ```
    pub fn nondeterministic<R: IntoIterator<Item = S>>(
        initial: S,
        step: impl Fn(&S, &I, Option<&O>) -> R + Send + Sync + 'static,
    ) -> Specification<S, I, O> {
        Specification {
            initial,
            step: Box::new(move |state, input, output| step(state, input, output).into_iter().collect()),
            is_deterministic: false,
            is_read: Box::new(|_| false),
        }
    }

    /// Declares which inputs never change the state. For such inputs, the check tries no different orders,
    /// which makes it much faster if many calls overlap. Only has an effect on a specification made by
    /// [`new`](Specification::new).
    ///
    /// ```
    /// # use tribunal_checkers as checkers;
    /// # use checkers::Specification;
    /// // `None` reads a register, `Some` writes it.
    /// let register = Specification::new(0, |value: &mut u8, input: &Option<u8>| {
    ///     *value = input.unwrap_or(*value);
    ///     *value
    /// });
    /// let register = register.reads(|input| input.is_none());
    /// ```
    #[must_use]
    pub fn reads(self, is_read: impl Fn(&I) -> bool + Send + Sync + 'static) -> Specification<S, I, O> {
        Specification { is_read: Box::new(is_read), ..self }
    }
}

impl<S, I, O> Specification<S, I, O>
where
    S: Clone + Eq + Hash + Debug + Send + Sync,
    I: Eq + Hash + Debug + Sync,
    O: Eq + Hash + Debug + Sync,
{
    /// Checks whether the calls are linearizable, within a minute and 2 GiB of memory. Threads that record a
    /// call in the log meanwhile have to wait.
    pub fn report(&self, log: &OperationLog<I, O>) -> Report {
        self.check(log, &Budget::default())
    }

    /// Checks whether the calls are linearizable, within `budget`. The `events` of an anomaly are not event
    /// indexes, but positions in the list of all calls, sorted by their start.
    pub fn check(&self, log: &OperationLog<I, O>, budget: &Budget) -> Report {
        log.read(|operations| self.check_operations(operations, budget))
    }

    fn check_operations(&self, operations: &[LoggedOperation<I, O>], budget: &Budget) -> Report {
        let mut operations: Vec<&LoggedOperation<I, O>> = operations.iter().collect();
        operations.sort_by_key(|operation| operation.start);
        for operation in &operations {
            if let Some((_, end)) = &operation.result
                && *end < operation.start
            {
                return Report::unknown(NAME, format!("a call ends before it starts: {operation}"));
            }
        }
        if operations.iter().all(|operation| operation.result.is_none()) {
            return Report::unknown(NAME, "vacuous: no call is known to have returned");
        }
        let count = operations.len();
        if count >= NEVER as usize / 2 {
            return Report::unknown(NAME, format!("the log has {count} calls, more than can be checked"));
        }

        let (object, items) = SpecifiedObject::new(self, &operations);
        let linearized = linearize(&object, &items, budget);
        if let Some(input) = object.wrong_read() {
            let why = format!("{input:?} is declared to be a read, but it changes the state");
            return Report::unknown(NAME, why);
        }
        let report = match linearized {
            Linearized::Valid if count == 1 => Report::valid(NAME, "1 call"),
            Linearized::Valid => Report::valid(NAME, format!("all {count} calls")),
            Linearized::Unknown(why) => Report::unknown(NAME, why),
            Linearized::Invalid(no_order) => {
                let anomaly = self.explain(&operations, &object, &items, &no_order);
                Report::invalid(NAME, anomaly.name.clone(), vec![anomaly])
            }
        };
        report.measure("operations", count)
    }

    /// Explains a violation by its *core*, the operations that alone rule out every order, and by the
    /// operation at whose return the search got stuck.
    fn explain(
        &self,
        operations: &[&LoggedOperation<I, O>],
        object: &SpecifiedObject<'_, S, I, O>,
        items: &[Item<u32>],
        no_order: &NoOrder,
    ) -> Anomaly {
        let core: Vec<usize> =
            no_order.core.iter().map(|event| items.partition_point(|item| item.invoked < *event)).collect();
        let mut list: Vec<String> =
            core.iter().take(MAX_LISTED).map(|at| operations[*at].to_string()).collect();
        if core.len() > MAX_LISTED {
            list.push(format!("and {} more", core.len() - MAX_LISTED));
        }
        let last = items.iter().position(|item| item.returned == no_order.stuck).unwrap_or(0);
        let call = operations[last];
        let LoggedOperation { input, result: Some((output, end)), .. } = call else {
            unreachable!("a call without a result rules nothing out: {call}")
        };
        let mut story = format!(
            "Everything before {end} can be explained. Then {input:?} returned {output:?}, and no order of the calls \
             explains it any more. These {} alone rule it out, whichever of the others took effect, given that the \
             state was initially {}: {}.",
            core.len(),
            short(&self.initial),
            list.join("; "),
        );
        let before = no_order.before.as_ref().and_then(|order| {
            order
                .iter()
                .try_fold(object.initial(), |states, at| object.step(&states, &items[*at as usize].action))
        });
        if let Some(states) = before {
            let states: Vec<String> = states.iter().take(MAX_LISTED).map(short).collect();
            story += &format!(
                " For example, the state could be {} after the calls before, but then {input:?} cannot return {output:?}.",
                states.join(" or ")
            );
        }
        Anomaly::new("not linearizable", None, story, core)
    }
}

impl<S: Debug, I, O> Debug for Specification<S, I, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Specification").field("initial", &self.initial).finish_non_exhaustive()
    }
}

impl<I: Debug, O: Debug> fmt::Display for LoggedOperation<I, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LoggedOperation { input, start, result } = self;
        match result {
            Some((output, end)) => write!(f, "{input:?} returned {output:?} [{start}, {end}]"),
            None => write!(f, "{input:?} did not return [{start}, ?]"),
        }
    }
}

/// Returns a state as text, without the end of a long one.
fn short(state: &impl Debug) -> String {
    shortened(format!("{state:?}"), MAX_STATE)
}

//! Decides sequential consistency.
//!
//! A history is sequentially consistent if some order of all operations explains them and keeps the order of
//! each process. It need not agree with real time (Lamport, *How to Make a Multiprocessor Computer That
//! Correctly Executes Multiprocess Programs*, IEEE ToC C-28(9), 1979). Unlike linearizability, this is not a
//! property of each object alone, so all objects are searched together. Long histories of registers or lists
//! in which no value was written twice need no search, see [`transactions`].
//!
//! A linearizable history is sequentially consistent as well, so that is checked first. If it is not
//! linearizable, each object is searched alone: if one is not sequentially consistent, neither is the whole.
//! Only then are all searched together. The search is exact, but the problem is NP-complete (Gibbons and
//! Korach, *Testing Shared Memories*, SIAM J. Comput. 26(4), 1997), so the search is limited by the budget.

mod transactions;

use crate::consistency::linearizable::{
    ConfigurationSet, IMPOSSIBLE_STEP, Interned, NumberedModel, OpExplainer, Prepared, SharedBudget,
    StateCache, StopReason,
};
use crate::explanation::{hints, phrase};
use crate::objects::{many::Many, register::Register};
use crate::{
    Anomaly, Budget, Checker, Interpretation, Item, Linearizable, Model, NEVER, Object, Report, Verdict,
};
use history::{History, Key, ProcessId};
use rustc_hash::FxHashMap;

/// Checks sequential consistency: some order of all operations keeps the order of each process and explains
/// all results.
#[derive(Debug, Clone, Copy)]
pub struct Sequential<O = Register> {
    /// The kind of object that every key identifies, such as a register or a queue.
    pub model: O,
}

impl Default for Sequential<Register> {
    fn default() -> Self {
        Sequential { model: Register::default() }
    }
}

/// The name of the anomaly.
const NAME: &str = "not sequentially consistent";

/// A history with more operations than this is first checked as transactions, and only then searched.
const LONG: usize = 200;

/// The memory limit of the first search of a short history. If that search runs out of memory, the history is
/// checked as transactions.
const BRIEF_BYTES: usize = 4 << 20;

/// The most operations for which an explanation is shortened by removing the needless ones.
const MAX_SHRUNK: usize = 200;

/// The memory of the searches for an explanation.
const EXPLANATION_BYTES: usize = 16 << 20;

/// The number of rounds after which a search checks its budget.
const ROUNDS_PER_CHECK: u32 = 1 << 10;

/// The operations of each process (a *thread*), in order. An operation of unknown outcome is the last of its
/// process.
type Threads<A> = Vec<Vec<Item<A>>>;

/// The result of the search for an order of all operations that keeps the order of each process.
enum SearchResult {
    /// An order that keeps the order of each process explains all results.
    Order,
    /// No order that keeps the order of each process explains all results.
    NoOrder,
    /// The search stopped for the reason `stop`, after it had entered this many configurations. A
    /// configuration is a state of the objects, with the number of operations of each process that took
    /// effect before.
    OutOfBudget { configurations: usize, stop: StopReason },
}

impl<O: Object + Clone> Sequential<O> {
    /// Returns a checker for objects of this kind.
    pub fn new(model: O) -> Sequential<O> {
        Sequential { model }
    }

    /// Returns the operations of all clients, on one object or on all.
    fn threads(&self, history: &History, only: Option<Key>) -> Threads<(Key, O::Action)> {
        let many = Many(self.model.clone());
        let mut threads = Vec::new();
        let mut known: FxHashMap<ProcessId, usize> = FxHashMap::default();
        let clients = history.ops().filter(|op| op.process != ProcessId::INITIAL_VALUES);
        for op in clients.filter(|op| only.is_none() || self.model.key(op.call) == only) {
            let meaning = many.meaning_with_ids(&op, history.id_info());
            let Interpretation::Action(action) = meaning else { continue };
            let returned = match op.completed {
                Some(at) if !op.outcome.is_unknown() => at as u32,
                _ => NEVER,
            };
            let place = *known.entry(op.process).or_insert(threads.len());
            if place == threads.len() {
                threads.push(Vec::new());
            }
            threads[place].push(Item { action, invoked: op.invoked as u32, returned });
        }
        threads
    }

    /// Returns all objects, with the initial values that the history contains.
    fn objects(&self, history: &History) -> InitializedObjects<O> {
        let objects = Many(self.model.clone());
        let mut written = Vec::new();
        for op in history.ops().filter(|op| op.process == ProcessId::INITIAL_VALUES) {
            if let Interpretation::Action(action) = objects.meaning(&op) {
                written.push(action);
            }
        }
        InitializedObjects { objects, written }
    }

    /// Removes observations as long as no order explains the rest.
    fn shrink(
        &self,
        objects: &InitializedObjects<O>,
        mut threads: Threads<(Key, O::Action)>,
        shared: &SharedBudget,
    ) -> Threads<(Key, O::Action)> {
        for thread in 0..threads.len() {
            let mut at = threads[thread].len();
            while at > 0 && shared.check_time().is_ok() {
                at -= 1;
                let (_, action) = &threads[thread][at].action;
                if self.model.observes(action) {
                    let mut fewer = threads.clone();
                    fewer[thread].remove(at);
                    if matches!(search(objects, &fewer, shared), SearchResult::NoOrder) {
                        threads = fewer;
                    }
                }
            }
        }
        threads
    }

    /// Checks the operations as transactions, with half of the time that is left. Returns `None` if that does
    /// not decide.
    fn check_as_transactions(
        &self,
        history: &History,
        prepared: &Prepared<O::Action>,
        budget: &Budget,
    ) -> Option<Report> {
        let half = budget.at_most(budget.left() / 2, budget.bytes);
        let report = transactions::check(history, &self.model.beginning(), &half)?;
        (report.verdict != Verdict::Unknown).then(|| self.report_on_operations(report, prepared))
    }

    /// Converts a report on the history as transactions to one on its operations.
    fn report_on_operations(&self, report: Report, prepared: &Prepared<O::Action>) -> Report {
        if report.verdict == Verdict::Valid {
            let keys = prepared.objects.len();
            let ops = prepared.ops;
            return Report::valid(self.name(), phrase::checked(keys, ops) + ", as transactions");
        }
        let mut anomalies = report.anomalies;
        for anomaly in &mut anomalies {
            anomaly.story = format!(
                "No order of all operations that keeps the order of each process explains what they returned, even if real \
                 time does not matter. As transactions of one operation each, they show {}: {}",
                anomaly.name, anomaly.story
            );
            anomaly.name = NAME.to_owned();
        }
        Report::invalid(self.name(), "no order agrees with the order of each process", anomalies)
    }

    fn explain(
        &self,
        history: &History,
        only: Option<Key>,
        threads: Threads<(Key, O::Action)>,
        budget: &Budget,
    ) -> Anomaly {
        let small = threads.iter().map(Vec::len).sum::<usize>() <= MAX_SHRUNK;
        let core = budget.for_explanation(|limit| {
            let shared = SharedBudget::new(&limit.at_most(limit.left(), EXPLANATION_BYTES));
            if small { self.shrink(&self.objects(history), threads, &shared) } else { threads }
        });
        let mut events: Vec<u32> = core.iter().flatten().map(|item| item.invoked).collect();
        events.sort_unstable();
        let explainer = OpExplainer {
            history,
            key: only.unwrap_or(Key(0)),
            beginning: self.model.beginning(),
            names_objects: only.is_none(),
        };
        let objects = only.map_or("all objects together".to_owned(), |key| key.to_string());
        let mut anomaly = explainer.listing(NAME, &events, |count, list| {
            format!(
                "No order of the operations on {objects} that keeps the order of each process explains what they \
                 returned, even if real time does not matter. These {count} rule it out: {list}."
            )
        });
        anomaly.key = only;
        if only.is_some() { explainer.hinted(anomaly) } else { anomaly }
    }
}

impl<O: Object + Clone> Checker for Sequential<O> {
    fn name(&self) -> &'static str {
        "sequential"
    }

    fn check(&self, history: &History, budget: &Budget) -> Report {
        let prepared = match Prepared::of(&self.model, history) {
            Ok(prepared) => prepared,
            Err(unsupported) => return Report::unknown(self.name(), unsupported),
        };
        if let Some((key, violation)) = prepared.impossible.first() {
            let explainer = OpExplainer::new(history, *key, self.model.beginning());
            let anomaly = explainer.hinted(explainer.violation(violation));
            return Report::invalid(self.name(), anomaly.name.clone(), vec![anomaly]);
        }
        if prepared.certain == 0 {
            return Report::unknown(
                self.name(),
                hints::too_little("vacuous: no operation is known to have had an effect or a result"),
            );
        }
        let is_long = prepared.ops > LONG;
        if is_long && let Some(report) = self.check_as_transactions(history, &prepared, budget) {
            return report;
        }
        let half = budget.at_most(budget.left() / 2, budget.bytes);
        if Linearizable::new(self.model.clone()).check(history, &half).verdict == Verdict::Valid {
            let summary = "linearizable, and so sequentially consistent";
            return Report::valid(self.name(), summary);
        }
        if !is_long {
            // A search explains violations best, but few operations can be too many for it.
            let report = self.search_all(history, &prepared, &budget.at_most(budget.left(), BRIEF_BYTES));
            if report.verdict != Verdict::Unknown || budget.is_over() {
                return report;
            }
            if let Some(report) = self.check_as_transactions(history, &prepared, budget) {
                return report;
            }
        }
        self.search_all(history, &prepared, budget)
    }
}

impl<O: Object + Clone> Sequential<O> {
    /// Searches each object alone, and then all together.
    fn search_all(&self, history: &History, prepared: &Prepared<O::Action>, budget: &Budget) -> Report {
        let shared = SharedBudget::new(budget);
        let mut keys: Vec<Key> = prepared.objects.iter().map(|(key, _)| *key).collect();
        keys.sort_unstable();
        keys.dedup();
        let objects = self.objects(history);
        let mut unknown_reason = None;
        let mut anomalies = Vec::new();
        // A single object is searched only once, as the whole history.
        let alone: &[Key] = if keys.len() > 1 { &keys } else { &[] };
        // `only` is each single key, and at last `None` for all objects together.
        for only in alone.iter().copied().map(Some).chain([None]) {
            if only.is_none() && (!anomalies.is_empty() || unknown_reason.is_some()) {
                break;
            }
            let threads = self.threads(history, only);
            match search(&objects, &threads, &shared) {
                SearchResult::Order => {}
                SearchResult::NoOrder => {
                    let only = if keys.len() == 1 { Some(keys[0]) } else { only };
                    anomalies.push(self.explain(history, only, threads, budget));
                }
                SearchResult::OutOfBudget { configurations, stop } => {
                    let name = only.map_or("the whole history".to_owned(), |key| key.to_string());
                    unknown_reason = Some(format!(
                        "the search on {name} entered {configurations} configurations, as many as --time-budget \
                         and --memory-budget allow: {stop}{}, or a history that writes no value twice",
                        stop.remedy()
                    ));
                }
            }
        }
        if !anomalies.is_empty() {
            return Report::invalid(self.name(), "no order agrees with the order of each process", anomalies);
        }
        match unknown_reason {
            Some(unknown_reason) => Report::unknown(self.name(), unknown_reason),
            None => Report::valid(self.name(), phrase::checked(keys.len(), prepared.ops)),
        }
    }
}

/// All objects of a history. Some do not begin in the initial state of their model, but after a write of
/// [`ProcessId::INITIAL_VALUES`], which precedes all operations of clients.
struct InitializedObjects<O: Object> {
    objects: Many<O>,
    written: Vec<(Key, O::Action)>,
}

impl<O: Object> Model for InitializedObjects<O> {
    type State = Vec<(Key, O::State)>;
    type Action = (Key, O::Action);

    fn initial(&self) -> Self::State {
        let mut state = self.objects.initial();
        for action in &self.written {
            state = self.objects.step(&state, action).unwrap_or(state);
        }
        state
    }

    fn step(&self, state: &Self::State, action: &Self::Action) -> Option<Self::State> {
        self.objects.step(state, action)
    }

    fn observes(&self, action: &Self::Action) -> bool {
        self.objects.observes(action)
    }

    fn weight(&self, state: &Self::State) -> usize {
        self.objects.weight(state)
    }
}

/// A choice that was made: the process that continued, the state before, and the alternatives.
struct Step {
    thread: u32,
    state: u32,
    /// The processes that are still to be tried instead; `None` if the operation only observes.
    choice: Option<Vec<u32>>,
}

/// A depth-first search for an order of the operations.
struct Search<'a> {
    states: StateCache<'a>,
    /// The operations of each process, with the numbers of their actions.
    threads: &'a Threads<u32>,
    /// The number of operations of each process that have taken effect.
    at: Vec<u32>,
    state: u32,
    /// The number of remaining operations that certainly took effect.
    left: usize,
    steps: Vec<Step>,
}

fn search<M: Model>(objects: &M, threads: &Threads<M::Action>, shared: &SharedBudget) -> SearchResult {
    let mut actions = Interned::new();
    let mut items: Threads<u32> = Vec::with_capacity(threads.len());
    for thread in threads {
        let mut numbered = Vec::with_capacity(thread.len());
        for item in thread {
            let (action, _) = actions.number(item.action.clone());
            numbered.push(Item { action, invoked: item.invoked, returned: item.returned });
        }
        items.push(numbered);
    }

    let (result, order) = search_numbered(&NumberedModel::new(objects, actions.values), &items, shared);
    if matches!(result, SearchResult::Order) {
        assert!(explains(objects, threads, &order), "the order that was found does not explain the history");
    }
    result
}

/// Searches for an order of operations that are given by the numbers of their actions. Returns it as the
/// process of each operation.
fn search_numbered(
    model: &NumberedModel<'_>,
    threads: &Threads<u32>,
    shared: &SharedBudget,
) -> (SearchResult, Vec<u32>) {
    let left = threads.iter().flatten().filter(|item| item.returned != NEVER).count();
    let states = StateCache::new(model, shared);
    let at = vec![0; threads.len()];
    let mut search = Search { states, threads, at, state: 0, left, steps: Vec::new() };
    let mut visited = ConfigurationSet::new(1 + threads.len().div_ceil(2), shared);
    let result = match search.run(&mut visited, shared) {
        Ok(true) => SearchResult::Order,
        Ok(false) => SearchResult::NoOrder,
        Err(stop) => SearchResult::OutOfBudget { configurations: visited.len(), stop },
    };
    (result, search.steps.iter().map(|step| step.thread).collect())
}

impl Search<'_> {
    /// Returns whether an order exists. If so, it is in `steps`.
    fn run(&mut self, visited: &mut ConfigurationSet<'_>, shared: &SharedBudget) -> Result<bool, StopReason> {
        let mut rounds: u32 = 0;
        loop {
            if rounds.is_multiple_of(ROUNDS_PER_CHECK) {
                shared.check_time()?;
                self.states.reserve()?;
            }
            rounds = rounds.wrapping_add(1);
            shared.budget.spend(1);
            // An operation that only observes is applied as soon as it can be, because waiting gains nothing.
            while let Some(thread) = self.observer() {
                self.apply(thread, self.state, None);
            }
            if self.left == 0 {
                return Ok(true);
            }
            let mut choices = if visited.insert(&self.key())? { self.choices() } else { Vec::new() };
            // Go back to the last choice that has an alternative.
            while choices.is_empty() {
                let Some(step) = self.undo() else { return Ok(false) };
                choices = step.choice.unwrap_or_default();
            }
            let thread = choices.pop().unwrap_or(0);
            let action = self.threads[thread as usize][self.at[thread as usize] as usize].action;
            let after = self.states.step(self.state, action);
            self.apply(thread, after, Some(choices));
        }
    }

    /// Returns the next operation of a process, if there is one.
    fn next(&self, thread: usize) -> Option<Item<u32>> {
        self.threads[thread].get(self.at[thread] as usize).copied()
    }

    /// Returns a process with a next operation that is possible and changes nothing.
    fn observer(&mut self) -> Option<u32> {
        (0..self.at.len() as u32).find(|thread| {
            let Some(Item { action, .. }) = self.next(*thread as usize) else { return false };
            self.states.observes(action) && self.states.step(self.state, action) != IMPOSSIBLE_STEP
        })
    }

    /// Returns the processes that can continue, the most promising last: operations with a known outcome are
    /// preferred, and then earlier invocations.
    fn choices(&mut self) -> Vec<u32> {
        let mut choices = Vec::new();
        for thread in 0..self.at.len() {
            let Some(Item { action, invoked, returned }) = self.next(thread) else { continue };
            let after = self.states.step(self.state, action);
            let unknown = returned == NEVER;
            if after != IMPOSSIBLE_STEP && !(unknown && after == self.state) {
                choices.push((unknown, invoked, thread as u32));
            }
        }
        choices.sort_unstable_by(|one, other| other.cmp(one));
        choices.into_iter().map(|(_, _, thread)| thread).collect()
    }

    /// Lets the next operation of a process take effect, which leads to the state `after`.
    fn apply(&mut self, thread: u32, after: u32, choice: Option<Vec<u32>>) {
        self.steps.push(Step { thread, state: self.state, choice });
        let at = &mut self.at[thread as usize];
        if self.threads[thread as usize][*at as usize].returned != NEVER {
            self.left -= 1;
        }
        *at += 1;
        self.state = after;
    }

    /// Undoes the last step and returns it.
    fn undo(&mut self) -> Option<Step> {
        let step = self.steps.pop()?;
        let at = &mut self.at[step.thread as usize];
        *at -= 1;
        if self.threads[step.thread as usize][*at as usize].returned != NEVER {
            self.left += 1;
        }
        self.state = step.state;
        Some(step)
    }

    /// Returns the current configuration: the state, and the positions of two processes in each further word.
    fn key(&self) -> Vec<u64> {
        let pairs =
            self.at.chunks(2).map(|two| u64::from(two[0]) | (u64::from(*two.get(1).unwrap_or(&0)) << 32));
        std::iter::once(u64::from(self.state)).chain(pairs).collect()
    }
}

/// Applies an order to the objects themselves, and returns whether it explains the whole history. The order
/// consists of the process of each operation.
fn explains<M: Model>(objects: &M, threads: &Threads<M::Action>, order: &[u32]) -> bool {
    let mut state = objects.initial();
    let mut at = vec![0; threads.len()];
    for thread in order {
        let thread = *thread as usize;
        let Some(item) = threads[thread].get(at[thread]) else { return false };
        let Some(after) = objects.step(&state, &item.action) else { return false };
        state = after;
        at[thread] += 1;
    }
    let mut rest = threads.iter().zip(at).flat_map(|(thread, at)| &thread[at..]);
    rest.all(|item| item.returned == NEVER)
}

#[cfg(test)]
mod tests;

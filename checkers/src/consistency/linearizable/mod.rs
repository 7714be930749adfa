//! Decides linearizability.
//!
//! A history is linearizable if every operation appears to take effect at one instant between its invocation
//! and its return (Herlihy and Wing, *Linearizability: A Correctness Condition for Concurrent Objects*,
//! TOPLAS 12(3), 1990). Operations that certainly failed had no effect. Those of unknown outcome may take
//! effect once, at any time after their invocation, or never. The property is local (§3.1 there), so every
//! object is checked separately, and objects are checked in parallel.
//!
//! For each object, the first of these steps that can decide does:
//! 1. a fast, exact algorithm for objects of its kind, in O(n log n), in [`objects`](crate::objects);
//! 2. a short attempt to find an order, which is enough for most valid histories: [`greedy`], then a
//!    [`search`] with few steps;
//! 3. fast necessary conditions, which can only find violations ([`Object::refute`]);
//! 4. the full [`search`], beside a [`plain`] one that is sometimes luckier: exact, but in the worst case
//!    exponential in the number of calls open at once, so it is limited by the budget. It begins when all
//!    objects are through the other steps, and is cut short if one of them has a violation.
//!
//! Separate code checks every result again: it follows an order that was found ([`verify_order`]). If there
//! is none, the history is reduced to a few operations that rule out every order ([`shrink`]), and these are
//! checked ([`recheck`]). If the two contradict each other, the verdict is unknown.
//!
//! An [`Item`] is an operation translated to an action of the object's model, with the event indexes of its
//! invocation and return. An *order* is a linearization: a list of indexes of items.

mod configuration_set;
mod explain;
mod frontier;
mod greedy;
mod interned;
mod linearize;
mod plain;
pub(crate) mod prepare;
mod recheck;
mod search;
mod search_input;
mod shared_budget;
mod shrink;
mod state_cache;
#[cfg(test)]
mod tests;
mod verify_order;

pub(crate) use configuration_set::ConfigurationSet;
pub(crate) use explain::OpExplainer;
pub(crate) use interned::Interned;
pub(crate) use linearize::{Linearized, NoOrder, linearize, linearize_reducing};
pub(crate) use prepare::Prepared;
pub(crate) use shared_budget::{SharedBudget, StopReason};
pub(crate) use state_cache::{IMPOSSIBLE_STEP, NumberedModel, StateCache};
#[cfg(test)]
pub(crate) use tests::shapes;

use crate::explanation::{hints, phrase};
use crate::objects::register::Register;
use crate::objects::violation::Violation;
use crate::{Anomaly, Budget, Checker, FastPath, Item, Object, Report, threads};
use history::{EventNumber, History, Key};
use prepare::Items;
use search::{PreparedSearch, SHORT, SearchResult};
use std::collections::{BTreeMap, BTreeSet};

/// The number of anomalies that are explained; further ones are only counted.
const MAX_EXPLAINED: usize = 20;

/// The number of operations that are reduced for all explanations after the first. Reducing takes many
/// searches.
const MAX_REDUCED: usize = 500;

/// The memory per operation: an item, its place, and the entry of the value that it wrote.
const BYTES_PER_OP: usize = 80;

/// For fewer operations, a second thread costs more time than it saves.
const FEW_OPS: usize = 64;

/// Checks whether every object is linearizable with respect to a model: a [`Register`], or any other
/// [`Object`].
///
/// An empty history has an unknown verdict. Whether enough happened in a run is a matter for
/// [`Coverage`](crate::Coverage).
#[derive(Debug, Clone, Copy)]
pub struct Linearizable<O = Register> {
    /// The kind of object that every key identifies, such as a register or a queue.
    pub model: O,
}

impl Default for Linearizable<Register> {
    fn default() -> Self {
        Linearizable { model: Register::default() }
    }
}

/// The result for one object, with its key and the algorithm that decided it.
struct Checked<A> {
    key: Key,
    by: &'static str,
    finding: Finding<A>,
}

/// Whether one object is linearizable.
enum Finding<A> {
    Valid,
    Invalid(Evidence<A>),
    /// The object has a violation only if certain processes are different clients, and the history does not
    /// show whether they are. The verdict is unknown.
    OneClient,
    Unknown {
        /// The event up to which a search explained the object.
        reached: u32,
        /// The number of configurations that the search entered.
        configurations: usize,
        stop: StopReason,
    },
}

/// An object that needs a long search: its key and its items.
type Undecided<A> = (Key, Vec<Item<A>>);

impl<A> Checked<A> {
    /// Returns the result of a fast algorithm, if it decided.
    fn decided(key: Key, decision: FastPath) -> Option<Checked<A>> {
        let (by, finding) = match decision {
            FastPath::Valid(by) => (by, Finding::Valid),
            FastPath::Invalid(by, violation) => (by, Finding::Invalid(Evidence::Violation(violation))),
            FastPath::Undecided => return None,
        };
        Some(Checked { key, by, finding })
    }

    /// Returns the key and the evidence, if the object is not linearizable.
    fn violation(&self) -> Option<(Key, &Evidence<A>)> {
        if let Finding::Invalid(evidence) = &self.finding { Some((self.key, evidence)) } else { None }
    }

    fn is_invalid(&self) -> bool {
        self.violation().is_some()
    }

    /// Tells the searches on other objects to stop soon, if this object has a violation.
    fn announced(self, shared: &SharedBudget) -> Checked<A> {
        if self.is_invalid() {
            shared.violated();
        }
        self
    }
}

/// Why an object is not linearizable.
enum Evidence<A> {
    /// A fast algorithm found this violation, or a result is impossible by itself.
    Violation(Violation),
    /// The search found no order of `items`. `stuck` is the event index of the first return that no order
    /// explains.
    NoOrder { items: Vec<Item<A>>, stuck: u32 },
}

impl<O: Object> Linearizable<O> {
    /// Returns a checker for objects of this kind.
    pub fn new(model: O) -> Linearizable<O> {
        Linearizable { model }
    }

    /// Checks an object by the steps that take little time. If they cannot decide, returns the items that
    /// matter.
    fn check_briefly(
        &self,
        key: Key,
        items: Vec<Item<O::Action>>,
        shared: &SharedBudget,
    ) -> Result<Checked<O::Action>, Undecided<O::Action>> {
        if let Some(checked) = Checked::decided(key, self.model.quick(&items)) {
            return Ok(checked);
        }
        let items = self.model.prune(items);
        // Every step copies the state, which may be large.
        if items.len() <= SHORT {
            if let Some(order) = greedy::order(&self.model, &items, shared) {
                return Ok(self.ordered(key, &items, "greedy order", &order));
            }
            if let Some(order) = PreparedSearch::new(&self.model, &items, shared).short_search() {
                return Ok(self.ordered(key, &items, "search", &order));
            }
        }
        match self.model.refute(&items) {
            Some((by, violation)) => {
                Ok(Checked { key, by, finding: Finding::Invalid(Evidence::Violation(violation)) })
            }
            None => Err((key, items)),
        }
    }

    /// Returns the result for an object with this order, after checking the order.
    fn ordered(
        &self,
        key: Key,
        items: &[Item<O::Action>],
        by: &'static str,
        order: &[u32],
    ) -> Checked<O::Action> {
        assert!(
            verify_order::explains(&self.model, items, order),
            "the order found for {key} does not explain it"
        );
        Checked { key, by, finding: Finding::Valid }
    }

    /// Checks an object by the steps that may take long.
    fn check_fully(&self, (key, items): Undecided<O::Action>, shared: &SharedBudget) -> Checked<O::Action> {
        let decision = shared.reserve_quarter().run(|budget| self.model.decide(&items, budget));
        if let Some(checked) = Checked::decided(key, decision) {
            return checked;
        }
        let prepared = PreparedSearch::new(&self.model, &items, shared);
        let finding = match prepared.search() {
            SearchResult::Order(order) => return self.ordered(key, &items, "search", &order),
            SearchResult::NoOrder { stuck } => Finding::Invalid(Evidence::NoOrder { items, stuck }),
            SearchResult::OutOfBudget { reached, configurations, stop } => {
                // The search stores every state that it reaches.
                let too_large = items.len() > SHORT && stop == StopReason::Memory;
                let order = if too_large { greedy::order(&self.model, &items, shared) } else { None };
                if let Some(order) = order {
                    return self.ordered(key, &items, "greedy order", &order);
                }
                Finding::Unknown { reached, configurations, stop }
            }
        };
        Checked { key, by: "search", finding }
    }

    /// Checks all objects, the largest first, because it takes longest.
    fn check_all_objects(
        &self,
        prepared: &mut Prepared<O::Action>,
        shared: &SharedBudget,
    ) -> Vec<Checked<O::Action>> {
        let keys = prepared.objects.iter().map(|(key, _)| *key);
        let mut objects: Vec<(Key, Items<O::Action>)> = keys.zip(prepared.items.drain(..)).collect();
        objects.sort_by_key(|(_, items)| std::cmp::Reverse(items.len()));
        let threads = if prepared.ops < FEW_OPS { 1 } else { threads::available_threads() };
        // No long search begins before it is known whether the verdict depends on it.
        let brief_results = threads::parallel_map(threads.min(objects.len()), objects, |(key, items)| {
            self.check_briefly(key, items.whole(), shared).map(|checked| checked.announced(shared))
        });
        let mut checked = Vec::new();
        let mut undecided = Vec::new();
        for result in brief_results {
            match result {
                Ok(one) => checked.push(one),
                Err(object) => undecided.push(object),
            }
        }
        if !prepared.impossible.is_empty() {
            shared.violated();
        }

        checked.extend(threads::parallel_map(threads.min(undecided.len()), undecided, |object| {
            self.check_fully(object, shared).announced(shared)
        }));
        for (key, violation) in &prepared.impossible {
            let finding = Finding::Invalid(Evidence::Violation(violation.clone()));
            checked.push(Checked { key: *key, by: "answers", finding });
        }
        checked.sort_by_key(|checked| checked.key);
        checked
    }

    /// Returns the keys of the objects that are certainly not linearizable.
    pub(crate) fn violated(&self, history: &History, budget: &Budget) -> BTreeSet<Key> {
        let Ok(mut prepared) = Prepared::of(&self.model, history) else { return BTreeSet::new() };
        let checked = self.check_all_objects(&mut prepared, &SharedBudget::new(budget));
        checked.iter().filter(|one| one.is_invalid()).map(|one| one.key).collect()
    }

    /// Changes a violation to [`Finding::OneClient`] if it would disappear when some processes belong to one
    /// client.
    fn excuse_one_client(&self, history: &History, checked: &mut [Checked<O::Action>], budget: &Budget) {
        if !checked.iter().any(Checked::is_invalid) {
            return;
        }
        if let Some(certain) = self.model.certain_violations(history, budget) {
            let excused = checked.iter_mut().filter(|one| one.is_invalid() && !certain.contains(&one.key));
            for one in excused {
                one.finding = Finding::OneClient;
            }
        }
    }

    /// Turns the violation of one object into an anomaly with an explanation. Fails if a second check
    /// contradicts the search.
    fn explain(
        &self,
        history: &History,
        key: Key,
        evidence: &Evidence<O::Action>,
        budget: &Budget,
    ) -> Result<Anomaly, String> {
        let explainer = OpExplainer::new(history, key, self.model.beginning());
        let anomaly = match evidence {
            Evidence::Violation(violation) => explainer.violation(violation),
            Evidence::NoOrder { items, stuck } => {
                // Reduce the items to a few that still have no order. A fast algorithm may find a violation
                // among these, which is easier to explain.
                let core = budget.for_explanation(|limit| shrink::shrink(&self.model, items, *stuck, limit));
                let quick = match self.model.quick(&core) {
                    FastPath::Invalid(_, violation) => Some(violation),
                    _ => self.model.refute(&core).map(|(_, violation)| violation),
                };
                let steps = if quick.is_some() { recheck::FEW } else { recheck::MANY };
                if recheck::rules_out(&self.model, &core, steps, budget.bytes) == Some(false) {
                    return Err(format!(
                        "the checker contradicts itself about {key}: please report this bug"
                    ));
                }
                match quick {
                    Some(violation) => explainer.violation(&violation),
                    None => explainer.no_order(&shrink::decisive(&self.model, &core), *stuck),
                }
            }
        };
        Ok(explainer.hinted(anomaly))
    }
}

impl<O: Object> Checker for Linearizable<O> {
    fn name(&self) -> &'static str {
        "linearizable"
    }

    /// Linearizability is closed under prefixes (Herlihy and Wing 1990, §3.3).
    fn supports_online(&self) -> bool {
        true
    }

    fn check(&self, history: &History, budget: &Budget) -> Report {
        let shared = SharedBudget::new(budget);
        let count = history.ops().len();
        if shared.reserve(count * BYTES_PER_OP).is_err() {
            let mib = budget.bytes >> 20;
            let why =
                format!("{count} operations do not fit in the memory budget of {mib} MiB (--memory-budget)");
            return Report::unknown(self.name(), why);
        }
        let mut prepared = match Prepared::of(&self.model, history) {
            Ok(prepared) => prepared,
            Err(unsupported) => return Report::unknown(self.name(), unsupported),
        };

        let largest = prepared.largest();
        let mut checked = self.check_all_objects(&mut prepared, &shared);
        self.excuse_one_client(history, &mut checked, budget);
        let invalid: Vec<_> = checked.iter().filter_map(Checked::violation).collect();
        let mut anomalies = Vec::new();
        for (key, evidence) in worth_explaining(&invalid) {
            match self.explain(history, key, evidence, budget) {
                Ok(anomaly) => anomalies.push(anomaly),
                Err(contradiction) => return Report::unknown(self.name(), contradiction),
            }
        }

        let ops = prepared.ops;
        let keys = prepared.keys;
        let unknown = summary_of_unknown(&checked);
        let report = match (anomalies.first(), unknown) {
            (Some(first), unknown) => {
                let mut bad: Vec<Key> = invalid.iter().map(|(key, _)| *key).collect();
                bad.dedup();
                let more = unknown.map_or_else(String::new, |unknown| format!("; {unknown}"));
                let summary = format!("{}, on {} of {keys} keys{more}", first.name, bad.len());
                Report::invalid(self.name(), summary, anomalies)
            }
            (None, Some(unknown)) => Report::unknown(self.name(), unknown),
            (None, None) if prepared.certain == 0 => Report::unknown(
                self.name(),
                hints::too_little("vacuous: no operation is known to have had an effect or a result"),
            ),
            (None, None) => Report::valid(self.name(), phrase::checked(keys, ops)),
        };
        measure(report, &prepared, &checked, largest)
    }
}

/// Returns whether a search finds an order, and checks that order.
#[cfg(test)]
pub(crate) fn search_finds_order<O: Object>(object: &O, items: Vec<Item<O::Action>>) -> bool {
    let items = object.prune(items);
    match search::search(object, &items, &SharedBudget::new(&Budget::default())) {
        SearchResult::Order(order) => {
            assert!(
                verify_order::explains(object, &items, &order),
                "the order does not explain the operations: {items:?}"
            );
            true
        }
        SearchResult::NoOrder { .. } => false,
        SearchResult::OutOfBudget { .. } => panic!("a minute was not enough"),
    }
}

/// Returns the first violation, and the further violations that are cheap to explain.
fn worth_explaining<'c, A>(invalid: &[(Key, &'c Evidence<A>)]) -> Vec<(Key, &'c Evidence<A>)> {
    let Some((first, others)) = invalid.split_first() else { return Vec::new() };
    let mut chosen = vec![*first];
    let mut left = MAX_REDUCED;
    for &(key, evidence) in others {
        if chosen.len() == MAX_EXPLAINED {
            break;
        }
        let cost = match evidence {
            Evidence::NoOrder { items, .. } => items.len(),
            Evidence::Violation(_) => 0,
        };
        if cost <= left {
            left -= cost;
            chosen.push((key, evidence));
        }
    }
    chosen
}

/// Returns why the verdict of some object is unknown, or `None` if all objects were decided.
fn summary_of_unknown<A>(checked: &[Checked<A>]) -> Option<String> {
    if let Some(one) = checked.iter().find(|one| matches!(one.finding, Finding::OneClient)) {
        return Some(format!(
            "{} has a violation, unless a client kept its lock when it continued as a new process after a call of \
             unknown outcome{}",
            one.key,
            hints::NAME_CLIENTS
        ));
    }
    let mut undecided = checked.iter().filter_map(|one| match one.finding {
        Finding::Unknown { reached, configurations, stop } => Some((one.key, reached, configurations, stop)),
        _ => None,
    });
    let (key, reached, configurations, stop) = undecided.next()?;
    let others = match undecided.count() {
        0 => String::new(),
        more => format!(", and {more} more keys were not decided"),
    };
    let remedy = stop.remedy();
    Some(format!(
        "{key} was explored up to event {}, through {configurations} configurations, when {stop}{others}{remedy}",
        EventNumber::from(reached)
    ))
}

/// Adds statistics to the report, such as how many objects each algorithm decided.
fn measure<A>(
    report: Report,
    prepared: &Prepared<A>,
    checked: &[Checked<A>],
    largest: Option<(Key, usize)>,
) -> Report {
    let ops = prepared.ops;
    let keys = prepared.keys;
    let share = 100.0 * prepared.unknown as f64 / ops.max(1) as f64;
    let largest = largest.map_or_else(|| "none".to_owned(), |(key, len)| format!("{key}, {len} operations"));
    let mut report = report
        .measure("operations", ops)
        .measure("unknown outcomes", format!("{} ({share:.1} %)", prepared.unknown))
        .measure("keys", keys)
        .measure("largest key", largest);
    if prepared.objects.len() > keys {
        report = report.measure("parts checked separately", prepared.objects.len());
    }
    let mut by: BTreeMap<&str, usize> = BTreeMap::new();
    for one in checked {
        *by.entry(one.by).or_default() += 1;
    }
    for (by, count) in by {
        report = report.measure(&format!("decided by {by}"), count);
    }
    let invalid = checked.iter().filter(|one| one.is_invalid()).count();
    report.measure("anomalies", invalid)
}

//! Decides the levels that are defined by what a transaction must see, for lists and registers alike.
//!
//! Each level is a [`Rule`]: which writes are visible to a read, and what follows from a write that the read
//! missed. For one order of the versions, the rule gives a graph ([`view_graph`]), and the violations are
//! cycles and paths in it ([`violations`]). They are found in about linear time, unless many reads miss
//! writes from long ago.
//!
//! Reads of lists show the order of all versions except those that were never read; reads of registers show
//! little of it. If the level depends on that order, it is guessed, and each violation then rules out the
//! choices on which it depends ([`evidence`]), until there is no violation or no order is left.

pub(crate) mod accesses;
mod evidence;
mod rule;
mod view_graph;
mod violations;

use super::Isolation;
use super::explainer::{self, Explainer};
use super::phenomenon::Failure;
use super::search::order_chooser::{OrderChooser, Searched};
use super::search::refutation;
use super::search::saturate::ForbiddenCycle;
use super::txn_report::checker_bug;
use crate::{Anomaly, Budget};
use accesses::{Accesses, VersionOrder};
use evidence::{Evidence, EvidenceExplainer};
use rule::Rule;
use view_graph::ViewGraph;

/// The most violations that are explained.
const EXPLAINED: usize = 20;

/// The most violations from which the search learns before it tries another order.
const PER_ROUND: usize = 20_000;

/// Returns whether [`decide`] is needed for a level.
pub(crate) fn has_rule(level: Isolation) -> bool {
    !rule::ladder(level).is_empty()
}

/// Decides whether a history satisfies a level. The history must be read committed, and its transactions must
/// read their own writes. `guess` returns the presumed position of a transaction in the commit order.
pub(crate) fn decide(
    level: Isolation,
    accesses: &Accesses<'_>,
    explainer: &dyn Explainer,
    guess: &dyn Fn(u32) -> u64,
    budget: &Budget,
) -> Result<(), Failure> {
    let Some((rule, weaker)) = rule::ladder(level).split_last() else { return Ok(()) };
    let Err(failure) = check(rule, accesses, explainer, guess, budget) else { return Ok(()) };

    // Report the violation of the weakest violated level, because that is the strongest statement. The weaker
    // rules apply only to lists.
    if accesses.are_lists {
        for rule in weaker {
            if let Err(violated @ Failure::Violated(..)) = check(rule, accesses, explainer, guess, budget) {
                return Err(violated);
            }
        }
    }
    Err(failure)
}

/// Looks for an order of the versions under which no read violates `rule`.
fn check(
    rule: &Rule,
    accesses: &Accesses<'_>,
    explainer: &dyn Explainer,
    guess: &dyn Fn(u32) -> u64,
    budget: &Budget,
) -> Result<(), Failure> {
    // If a write makes nothing visible, no order of the appends that were never read is better than another.
    let (keys, groups) = if rule.writes_see { accesses.groups(guess) } else { Default::default() };
    let mut chooser = OrderChooser::new(&groups);
    let mut all: Vec<Evidence> = Vec::new();
    let searched = chooser.search(budget, |orders| {
        let order = VersionOrder::new(accesses, &keys, orders);
        let Some(found) = evaluate(rule, accesses, &order, budget) else { return Err(Vec::new()) };
        let choices: Vec<_> = found.iter().map(|evidence| evidence.choices.clone()).collect();
        all.extend(found);
        if choices.is_empty() { Ok(()) } else { Err(choices) }
    });

    match searched {
        Searched::Found(()) => Ok(()),
        Searched::LimitReached => Err(Failure::Undecided(limit_message(accesses, chooser.choices()))),
        Searched::Contradiction => {
            // Prefer violations that depend on no choice, since they occur under every version order.
            let mut anomalies: Vec<Anomaly> = Vec::new();
            for evidence in all.iter().filter(|one| one.choices.is_empty()).take(EXPLAINED) {
                let explainer = EvidenceExplainer { explainer, accesses, evidence };
                anomalies.push(explainer::cycle(&explainer, rule.finding, &evidence.cycle()));
            }
            if !anomalies.is_empty() {
                return Err(Failure::Violated(rule.finding, anomalies));
            }

            // Otherwise report a set of cycles that together rule out every version order.
            let forbidden =
                all.iter().map(|one| ForbiddenCycle { cycle: one.cycle(), choices: one.choices.clone() });
            let cycles: Vec<ForbiddenCycle> = forbidden.chain(chooser.version_cycles).collect();
            let needed = refutation::needed(&groups, &cycles, 0).ok_or_else(checker_bug)?;
            let needed_evidence = needed.iter().filter_map(|at| all.get(*at));
            let explainers: Vec<_> =
                needed_evidence.map(|evidence| EvidenceExplainer { explainer, accesses, evidence }).collect();
            let explainers: Vec<&dyn Explainer> =
                explainers.iter().map(|one| one as &dyn Explainer).collect();
            let cycles: Vec<_> = needed.iter().map(|at| cycles[*at].cycle.clone()).collect();
            let anomaly = explainer::no_version_order(explainer, rule.finding, &cycles, &explainers);
            Err(Failure::Violated(rule.finding, vec![anomaly]))
        }
    }
}

/// Returns some violations of `rule` under one version order. The list is empty only if there is no
/// violation. Returns `None` if the budget runs out before that is known.
fn evaluate(
    rule: &Rule,
    accesses: &Accesses<'_>,
    order: &VersionOrder,
    budget: &Budget,
) -> Option<Vec<Evidence>> {
    let graph = ViewGraph::new(rule, accesses, order);
    let mut found = Vec::new();
    // The number of violations that depend on no choice of the version order.
    let mut certain = 0;
    let mut is_unexplained = false;
    let is_complete = violations::find(&graph, budget, &mut |walk| {
        match Evidence::of(&graph, order, walk) {
            Some(evidence) => {
                if evidence.choices.is_empty() {
                    certain += 1;
                }
                found.push(evidence);
            }
            None => is_unexplained = true,
        }
        certain < EXPLAINED && found.len() < PER_ROUND
    });
    debug_assert!(!is_unexplained, "a walk in the graph has no evidence in the history");
    (!found.is_empty() || (is_complete && !is_unexplained)).then_some(found)
}

fn limit_message(accesses: &Accesses<'_>, choices: usize) -> String {
    let remedy = if accesses.are_lists { ", or a last read of every key," } else { "" };
    format!(
        "the check of what each transaction had to see was abandoned after {choices} choices between two versions; a \
         larger --time-budget{remedy} may decide it"
    )
}

//! Finds the strongest level that holds for a history that violates the expected one.

use super::Isolation;
use super::phenomenon::Phenomenon;
use crate::{Budget, Report};
use std::collections::BTreeMap;

/// Adds to an invalid report the strongest level below `expect` that is proved to hold, if there is one.
/// `found` has the anomalies of the history. `proves` gets levels that allow all of them, and returns whether
/// it has a proof of the level.
pub(super) fn add_to(
    mut report: Report,
    expect: Isolation,
    found: &BTreeMap<Phenomenon, usize>,
    budget: &Budget,
    proves: impl Fn(Isolation, &Budget) -> bool,
) -> Report {
    let weaker = Isolation::ALL.into_iter().rev().filter(|level| *level != expect && expect.implies(*level));
    let mut left = weaker.filter(|level| !found.keys().any(|what| what.forbidden_by(*level)));
    // Read committed needs no proof: without its anomalies, the dependencies of reads on writes have no
    // cycle, and the versions can be in the order of these dependencies.
    let strongest = budget.for_explanation(|limit| {
        left.find(|level| *level == Isolation::ReadCommitted || (!limit.is_over() && proves(*level, limit)))
    });
    let Some(level) = strongest else { return report };
    report.summary += &format!("; {level} holds");
    report.measure("weaker level that holds", level)
}

//! Decides whether a serial order of its requests explains the reads of a subject.
//!
//! `answers` then checks the statuses. Here, a service may refuse a request because of the other one. A
//! refused request may have had no effect, or the effect that it has in a serial order. A
//! subject with a single refused request must show no effect, or its whole effect if the database has failed
//! meanwhile.
//!
//! The *subject* is the name space that got a *pair* of requests at once. A *twin* is a name space with the
//! same setup that got them one after the other. The subject agrees as soon as it reads the same as any twin.
//! A difference is reported only after every possible order has `TWINS` twins, and all of them and the
//! subject were read again after their background work had settled.

use super::fields::Difference;
use super::{Assessment, Evidence, Need, Space, Wait, answers, explanation};
use std::collections::BTreeSet;

/// The number of settled twins of each order before an alarm. Two executions do not reveal all noise.
pub(super) const TWINS: usize = 4;

/// The number of serial spaces after which a trial is given up, because they fail or differ in their setups.
pub(super) const MAX_SPACES: usize = 30;

/// A serial order of the pair, and what its twins show.
pub(super) struct Order<'e> {
    /// The indices of the requests in the pair, in the order in which they are sent.
    pub indexes: Vec<usize>,
    twins: Vec<&'e Space>,
    /// Where the subject differs from the nearest twin.
    pub differences: Vec<Difference>,
}

/// Returns the orders that may explain a subject, as indexes in its pair.
fn orders(subject: &Space) -> Vec<Vec<usize>> {
    let mut all = match subject.pair.len() {
        2 => vec![vec![0, 1], vec![1, 0], vec![0], vec![1]],
        1 if subject.is_interrupted => vec![vec![0]],
        _ => Vec::new(),
    };
    all.push(Vec::new());
    // An order may leave out only refused requests.
    all.retain(|order| {
        subject
            .pair
            .iter()
            .enumerate()
            .all(|(index, write)| order.contains(&index) || !write.answer.is_success())
    });

    // If the two requests are equal, some orders are the same.
    let mut seen = BTreeSet::new();
    all.retain(|order| {
        seen.insert(order.iter().map(|index| &subject.pair[*index].step.text).collect::<Vec<_>>())
    });
    all
}

/// Returns whether a twin has sent the requests of a subject in the order `indexes`.
pub(super) fn has_order(twin: &Space, subject: &Space, indexes: &[usize]) -> bool {
    let sent = twin.pair.iter().map(|write| &write.step.text);
    sent.eq(indexes.iter().map(|index| &subject.pair[*index].step.text))
}

/// Compares a subject with the twins of each serial order.
pub fn assess(evidence: &Evidence, subject: &Space) -> Assessment {
    let Some(look) = subject.look_after(Wait::None) else { return Assessment::Undecided };
    let mut tried = Vec::new();
    let mut missing = None;
    for indexes in orders(subject) {
        let mut twins: Vec<&Space> =
            evidence.twins(subject).filter(|twin| has_order(twin, subject, &indexes)).collect();
        let mut nearest = Vec::new();
        for &twin in &twins {
            for twin_look in twin.calm_looks().rev() {
                let mut differences = evidence.compare((subject, look), (twin, twin_look));
                if differences.is_empty() {
                    return answers::assess(evidence, subject);
                }
                differences.retain(|difference| !evidence.noise.may_explain(difference));
                nearest.push(differences);
            }
        }

        // After a fault, a twin can get no settled look any more.
        twins.retain(|twin| twin.epoch == evidence.epoch || twin.look_after(Wait::Settled).is_some());
        match nearest.into_iter().min_by_key(Vec::len) {
            Some(differences) => tried.push(Order { indexes, twins, differences }),
            None => missing = missing.or(Some(indexes)),
        }
    }

    // A fault that came before the last look of the subject prevents the confirmation.
    let is_cut_off = subject.epoch != evidence.epoch && subject.look_after(Wait::Again).is_none();
    if is_cut_off || evidence.serial_spaces(subject).count() > MAX_SPACES {
        return Assessment::Undecided;
    }
    if let Some(indexes) = missing {
        return Assessment::Open(vec![Need::Twin(indexes)], None);
    }

    tried.sort_by_key(|order| order.differences.len());
    let Some(first) = tried.first().and_then(|order| order.differences.first()) else {
        return Assessment::Undecided;
    };
    let name = explanation::name_of_pair(subject, first.path.trim_end());
    let needs = confirmation(subject, &tried, look.node);
    if needs.is_empty() {
        Assessment::Differs(explanation::of_pair(evidence, name, subject, look, &tried))
    } else {
        Assessment::Open(needs, Some(name))
    }
}

/// Returns the next requests that could still show that the subject agrees, the cheapest first. If there are
/// none, the difference is confirmed. `orders` begins with the order that has the fewest differences.
fn confirmation(subject: &Space, orders: &[Order<'_>], node: history::NodeId) -> Vec<Need> {
    let twins = orders.iter().flat_map(|order| &order.twins);
    let mut needs: Vec<_> = twins.filter_map(|twin| twin.missing_look(Wait::Settled, node)).collect();
    if needs.is_empty() && subject.look_after(Wait::Settled).is_some() {
        if orders[0].twins.len() < 2 {
            needs.push(Need::Twin(orders[0].indexes.clone()));
        } else {
            for order in orders {
                for _ in order.twins.len()..TWINS {
                    needs.push(Need::Twin(order.indexes.clone()));
                }
            }
        }
    }
    if let Some(look) = subject.missing_look(Wait::Again, node) {
        needs.push(look);
    }
    needs
}

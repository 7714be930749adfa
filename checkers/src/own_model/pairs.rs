//! Decides whether a serial order of its requests explains the reads of a subject.
//!
//! Only the state counts. A service may refuse a request because of the other one, or acknowledge two
//! deletions. A refused request may have had no effect, or that which it has in a serial order. A subject
//! with a single refused request must show no effect, or its whole effect if the database has failed
//! meanwhile.

use super::fields::Difference;
use super::{Assessment, Evidence, Need, Space, Wait, explanation};
use std::collections::BTreeSet;

/// The number of settled twins of each order before an alarm. Two executions do not reveal all noise.
const TWINS: usize = 4;

/// The number of serial spaces after which a trial is given up, because they fail or differ in their setups.
const MAX_SPACES: usize = 30;

/// A serial order of the pair, and what its twins show.
pub(super) struct Order<'e> {
    pub places: Vec<usize>,
    twins: Vec<&'e Space>,
    /// Where the subject differs from the nearest twin.
    pub differences: Vec<Difference>,
}

/// Returns the orders that may explain a subject, as places in its pair.
fn orders(subject: &Space) -> Vec<Vec<usize>> {
    let is_refused = |place: usize| !subject.pair[place].answer.is_success();
    let mut all = match subject.pair.len() {
        2 => vec![vec![0, 1], vec![1, 0], vec![0], vec![1]],
        1 if subject.is_interrupted => vec![vec![0]],
        _ => Vec::new(),
    };
    all.push(Vec::new());
    all.retain(|order| (0..subject.pair.len()).all(|place| order.contains(&place) || is_refused(place)));

    let mut seen = BTreeSet::new();
    all.retain(|order| {
        seen.insert(order.iter().map(|place| &subject.pair[*place].step.text).collect::<Vec<_>>())
    });
    all
}

pub fn assess(evidence: &Evidence, subject: &Space) -> Assessment {
    let Some(look) = subject.look_after(Wait::None) else { return Assessment::Undecided };
    let mut tried = Vec::new();
    let mut missing = None;
    for places in orders(subject) {
        let has_order = |twin: &&Space| {
            twin.pair
                .iter()
                .map(|it| &it.step.text)
                .eq(places.iter().map(|place| &subject.pair[*place].step.text))
        };
        // After a fault, a twin can get no settled look any more.
        let is_usable =
            |twin: &&Space| twin.epoch == evidence.epoch || twin.look_after(Wait::Settled).is_some();
        let mut twins = Vec::from_iter(evidence.twins(subject).filter(has_order));
        let mut nearest = Vec::new();
        for other in twins.iter().flat_map(|twin| twin.calm_looks().rev().map(move |it| (*twin, it))) {
            let mut differences = evidence.compare((subject, look), other);
            if differences.is_empty() {
                return Assessment::Agrees;
            }
            differences.retain(|it| !evidence.noise.may_explain(it));
            nearest.push(differences);
        }

        twins.retain(|it| is_usable(it));
        match nearest.into_iter().min_by_key(Vec::len) {
            Some(differences) => tried.push(Order { places, twins, differences }),
            None => missing = missing.or(Some(places)),
        }
    }

    let is_cut_off = subject.epoch != evidence.epoch && subject.look_after(Wait::Again).is_none();
    if is_cut_off || evidence.serial_spaces(subject).count() > MAX_SPACES {
        return Assessment::Undecided;
    }
    if let Some(places) = missing {
        return Assessment::Open(vec![Need::Twin(places)], None);
    }

    tried.sort_by_key(|it| it.differences.len());
    let Some(first) = tried.first().and_then(|it| it.differences.first()) else {
        return Assessment::Undecided;
    };
    let name = explanation::name_of_pair(subject, first);
    match confirmation(subject, &tried, look.node) {
        needs if needs.is_empty() => {
            Assessment::Differs(explanation::of_pair(evidence, name, (subject, look), &tried))
        }
        needs => Assessment::Open(needs, Some(name)),
    }
}

/// Returns the next requests that could clear a subject, the cheapest first. The nearest order is the first.
fn confirmation(subject: &Space, orders: &[Order<'_>], node: history::NodeId) -> Vec<Need> {
    let twins = orders.iter().flat_map(|it| &it.twins);
    let mut needs: Vec<_> = twins.filter_map(|it| it.missing_look(Wait::Settled, node)).collect();
    if needs.is_empty() && subject.look_after(Wait::Settled).is_some() {
        if orders[0].twins.len() < 2 {
            needs.push(Need::Twin(orders[0].places.clone()));
        } else {
            needs.extend(
                orders.iter().flat_map(|it| (it.twins.len()..TWINS).map(|_| Need::Twin(it.places.clone()))),
            );
        }
    }
    needs.extend(subject.missing_look(Wait::Again, node));
    needs
}

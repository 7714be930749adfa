//! Decides whether a serial order explains the statuses of a *pair*: two requests that one name space, the
//! *subject*, got at once. Its *twins* are name spaces that got them one after the other.
//!
//! If both requests succeed, although the second is refused in each serial order, something was used twice,
//! such as a coupon. Two acknowledged deletions, or creations that leave one object, are only noted, and so
//! is an internal error that no serial order has.

use super::pairs::{MAX_SPACES, TWINS, has_order};
use super::space::are_alike;
use super::{Assessment, Evidence, Need, Space, Write, explanation};

/// The status with which a service may refuse a request because another has its lock.
const SERVICE_UNAVAILABLE: u16 = 503;

/// The serial spaces that got the pair of a subject in one order.
pub(super) struct Order<'e> {
    /// The indices of the requests in the subject's pair, in the order in which they are sent.
    pub indexes: Vec<usize>,
    pub twins: Vec<&'e Space>,
}

/// What is unusual about the statuses of a subject.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Suspicion {
    UsedTwice,
    DeletedTwice,
    CreatedTwice,
    Error,
}

fn is_error(write: &Write) -> bool {
    write.answer.status >= 500 && write.answer.status != SERVICE_UNAVAILABLE
}

fn is_deletion(write: &Write) -> bool {
    let operation = write.step.operation.trim_end_matches('/');
    operation.starts_with("DELETE ")
        || ["/delete", "/remove", "/destroy"].iter().any(|end| operation.ends_with(end))
}

fn is_creation(evidence: &Evidence, write: &Write) -> bool {
    let operation = &write.step.operation;
    let may_create = !is_deletion(write) && !operation.starts_with("PATCH ");
    may_create && evidence.effects.get(operation).is_some_and(|effects| effects.creates)
}

/// Returns whether the first request of a twin has succeeded, and the second was refused. If the first is
/// refused too, the cause is not the pair.
fn refuses_second(twin: &Space) -> bool {
    matches!(&twin.pair[..], [first, second] if first.answer.is_success() && (400..500).contains(&second.answer.status))
}

/// Returns what is suspicious about the statuses of a subject, with the twins of each order. Returns `None`
/// if nothing is, or if a twin dismisses the suspicion: an internal error by having one too, and two
/// successes by any other result than a success followed by a refusal.
fn suspicion<'e>(evidence: &'e Evidence, subject: &'e Space) -> Option<(Suspicion, Vec<Order<'e>>)> {
    let [one, other] = &subject.pair[..] else { return None };
    let suspicion = if is_error(one) || is_error(other) {
        Suspicion::Error
    } else if !one.answer.is_success() || !other.answer.is_success() {
        return None;
    } else if is_deletion(one) && is_deletion(other) {
        Suspicion::DeletedTwice
    } else if is_creation(evidence, one) && is_creation(evidence, other) {
        Suspicion::CreatedTwice
    } else {
        Suspicion::UsedTwice
    };

    let mut orders = Vec::new();
    let mut permutations = vec![vec![0, 1]];
    if one.step.text != other.step.text {
        permutations.push(vec![1, 0]);
    }
    for indexes in permutations {
        let serial = evidence.serial_spaces(subject);
        let twins = serial
            .filter(|twin| are_alike(&twin.setup, &subject.setup) && has_order(twin, subject, &indexes));
        orders.push(Order { twins: twins.collect(), indexes });
    }

    let mut twins = orders.iter().flat_map(|order| &order.twins);
    let is_dismissed = match suspicion {
        Suspicion::Error => twins.any(|twin| twin.pair.iter().any(is_error)),
        _ => !twins.all(|twin| refuses_second(twin)),
    };
    if is_dismissed { None } else { Some((suspicion, orders)) }
}

/// Assesses the statuses of a subject whose reads agree with a twin. Only `UsedTwice` becomes an anomaly,
/// once each order has `TWINS` twins. Other suspicions need one twin of each order, for `note`.
pub(super) fn assess(evidence: &Evidence, subject: &Space) -> Assessment {
    let Some((suspicion, orders)) = suspicion(evidence, subject) else { return Assessment::Agrees };
    let can_go_on = subject.epoch == evidence.epoch && evidence.serial_spaces(subject).count() <= MAX_SPACES;
    if let Some(order) = orders.iter().find(|order| order.twins.is_empty()) {
        return match suspicion {
            _ if can_go_on => Assessment::Open(vec![Need::Twin(order.indexes.clone())], None),
            Suspicion::UsedTwice => Assessment::Undecided,
            _ => Assessment::Agrees,
        };
    }
    if suspicion != Suspicion::UsedTwice {
        return Assessment::Agrees;
    }

    let name = explanation::name_of_pair(subject, "the answers");
    match orders.iter().find(|order| order.twins.len() < TWINS) {
        None => Assessment::Differs(explanation::of_answers(evidence, &name, subject, &orders)),
        Some(order) if can_go_on => Assessment::Open(vec![Need::Twin(order.indexes.clone())], Some(name)),
        Some(_) => Assessment::Open(Vec::new(), Some(name)),
    }
}

/// Describes the statuses of a subject if no serial order has them, and they are no anomaly.
pub(super) fn note(evidence: &Evidence, subject: &Space) -> Option<String> {
    let (suspicion, orders) = suspicion(evidence, subject)?;
    if orders.iter().any(|order| order.twins.is_empty()) {
        return None;
    }
    let what = match suspicion {
        Suspicion::UsedTwice => return None,
        Suspicion::DeletedTwice => "both deletions were acknowledged".to_owned(),
        Suspicion::CreatedTwice => "both creations were acknowledged".to_owned(),
        Suspicion::Error => {
            format!("status {}", subject.pair.iter().find(|write| is_error(write))?.answer.status)
        }
    };
    Some(format!("{what}, unlike in any serial order"))
}

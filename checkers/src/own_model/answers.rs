//! Decides whether a serial order explains the answers to a *pair*: two requests that one name space, the
//! *subject*, got at once. Its *twins* are name spaces that got them one after the other.
//!
//! If each request is answered as if it came first, although the second gets another answer in each serial
//! order, something was used twice, such as a coupon. That other answer may be a refusal, or a success whose
//! body says no. Two deletions, or two creations of one and the same object, are only noted, and so is an
//! internal error that no serial order has. A request that is only queued has not succeeded yet.

use super::fields::leaves;
use super::pairs::{MAX_SPACES, TWINS, has_order};
use super::space::are_alike;
use super::{Assessment, Evidence, Need, Sent, Space, Write, explanation};
use std::collections::BTreeMap;

/// The status with which a service may refuse a request because another has its lock.
const SERVICE_UNAVAILABLE: u16 = 503;

/// The serial spaces that got the pair of a subject in one order.
pub(super) struct Order<'e> {
    /// The indices of the requests in the subject's pair, in the order in which they are sent.
    pub indexes: Vec<usize>,
    pub twins: Vec<&'e Space>,
}

/// What is unusual about the answers of a subject.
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

fn is_done(write: &Write) -> bool {
    write.answer.is_success() && !write.answer.is_queued()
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
    matches!(&twin.pair[..], [first, second] if first.answer.is_success() && !second.answer.is_success())
}

/// Returns the status, the target of a redirect and the fields of an answer in a space, by their paths.
fn parts_of(evidence: &Evidence, space: &Space, write: &Write) -> BTreeMap<String, String> {
    let mut parts = leaves(&space.with_symbols(&write.answer.body), &evidence.outline.ignore);
    parts.insert("status".to_owned(), write.answer.status.to_string());
    if let Some(location) = write.answer.headers.get("location") {
        parts.insert("location".to_owned(), space.with_symbols(location));
    }
    parts
}

/// Returns the parts of the answers that the twins of an order have got at this position of their pairs.
fn parts_at(evidence: &Evidence, order: &Order<'_>, position: usize) -> Vec<BTreeMap<String, String>> {
    order.twins.iter().map(|twin| parts_of(evidence, twin, &twin.pair[position])).collect()
}

/// Returns whether the second request of an order was answered in the subject as it is when it comes first,
/// in a part that has another value in each twin of that order. `reverse` is the order in which it is first.
fn is_answered_as_first(
    evidence: &Evidence,
    subject: &Space,
    order: &Order<'_>,
    reverse: &Order<'_>,
) -> bool {
    let observed = parts_of(evidence, subject, &subject.pair[order.indexes[1]]);
    let as_second = parts_at(evidence, order, 1);
    let as_first = parts_at(evidence, reverse, 0);
    let Some(usual) = as_second.first() else { return true };

    // Of two equal requests, either may have come second.
    let is_symmetric = order.indexes == reverse.indexes;
    let of_peer = parts_of(evidence, subject, &subject.pair[order.indexes[0]]);
    // A part that only names the answering node has one value on each node.
    let mut of_nodes = vec![(subject.pair[order.indexes[1]].node, &observed)];
    of_nodes.push((subject.pair[order.indexes[0]].node, &of_peer));
    of_nodes.extend(reverse.twins.iter().map(|twin| twin.pair[0].node).zip(&as_first));
    let differs_on_one_node = |path: &String| {
        let mut seconds = order.twins.iter().map(|twin| twin.pair[1].node).zip(&as_second);
        seconds.any(|(node, second)| {
            of_nodes.iter().any(|(same, parts)| *same == node && parts.get(path) != second.get(path))
        })
    };

    observed.keys().chain(usual.keys()).any(|path| {
        let [value, other] = [&observed, usual].map(|parts| parts.get(path));
        // A further twin is not worth a value that may be a generated id.
        let may_be_id = path != "status"
            && value.into_iter().chain(other).any(|text| text.len() > 1 && text.contains(char::is_numeric));
        value != other
            && (!is_symmetric || of_peer.get(path) == value)
            && differs_on_one_node(path)
            && as_second.iter().all(|parts| parts.get(path) == other)
            && as_first.iter().all(|parts| parts.get(path) == value)
            && !(as_first.is_empty() && may_be_id)
    })
}

/// Returns whether the two successes of a subject have provably made one and the same object.
fn makes_one_object(evidence: &Evidence, subject: &Space, orders: &[Order<'_>]) -> bool {
    let [one, other] = &subject.pair[..] else { return false };
    let are_equal = one.step.text == other.step.text
        && parts_of(evidence, subject, one) == parts_of(evidence, subject, other);
    // The second request of a serial order replaces what the first has put there.
    let replaces = one.step.operation.starts_with("PUT ")
        && Sent::of(&one.step.text).line == Sent::of(&other.step.text).line
        && !orders.iter().flat_map(|order| &order.twins).any(|twin| refuses_second(twin));
    replaces || are_equal && is_creation(evidence, one)
}

/// Returns the twins of each order of the pair of a subject.
fn orders_of<'e>(evidence: &'e Evidence, subject: &'e Space) -> Vec<Order<'e>> {
    let mut permutations = vec![vec![0, 1]];
    if subject.pair[0].step.text != subject.pair[1].step.text {
        permutations.push(vec![1, 0]);
    }
    let orders = permutations.into_iter().map(|indexes| {
        let serial = evidence.serial_spaces(subject);
        let twins = serial
            .filter(|twin| are_alike(&twin.setup, &subject.setup) && has_order(twin, subject, &indexes));
        Order { twins: twins.collect(), indexes }
    });
    orders.collect()
}

/// Returns what is suspicious about the answers of a subject, with the twins of each order. Returns `None`
/// if nothing is, or if the twins of an order explain them.
fn suspicion<'e>(evidence: &'e Evidence, subject: &'e Space) -> Option<(Suspicion, Vec<Order<'e>>)> {
    let [one, other] = &subject.pair[..] else { return None };
    let orders = orders_of(evidence, subject);
    if is_error(one) || is_error(other) {
        let mut twins = orders.iter().flat_map(|order| &order.twins);
        return (!twins.any(|twin| twin.pair.iter().any(is_error))).then_some((Suspicion::Error, orders));
    }

    let is_ruled_out = |(order, reverse): (&Order<'_>, &Order<'_>)| {
        order.twins.iter().all(|twin| refuses_second(twin))
            || order.twins.iter().all(|twin| twin.pair.iter().all(is_done))
                && is_answered_as_first(evidence, subject, order, reverse)
    };
    if !is_done(one) || !is_done(other) || !orders.iter().zip(orders.iter().rev()).all(is_ruled_out) {
        return None;
    }
    let suspicion = if is_deletion(one) && is_deletion(other) {
        Suspicion::DeletedTwice
    } else if makes_one_object(evidence, subject, &orders) {
        Suspicion::CreatedTwice
    } else {
        Suspicion::UsedTwice
    };
    Some((suspicion, orders))
}

/// Assesses the answers of a subject whose reads agree with a twin. Only `UsedTwice` becomes an anomaly,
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

/// Describes the answers of a subject if no serial order has them, and they are no anomaly.
pub(super) fn note(evidence: &Evidence, subject: &Space) -> Option<String> {
    let (suspicion, orders) = suspicion(evidence, subject)?;
    if orders.iter().any(|order| order.twins.is_empty()) {
        return None;
    }
    let what = match suspicion {
        Suspicion::UsedTwice => return None,
        Suspicion::DeletedTwice => "both deletions were acknowledged".to_owned(),
        Suspicion::CreatedTwice => "both creations of one object were acknowledged".to_owned(),
        Suspicion::Error => {
            format!("status {}", subject.pair.iter().find(|write| is_error(write))?.answer.status)
        }
    };
    Some(format!("{what}, unlike in any serial order"))
}

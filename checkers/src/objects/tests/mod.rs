//! Tests that compare the fast algorithms with brute force, with the search, and with a table of named
//! histories.

mod exhaustive;
mod oracle;
mod random;
mod table;
mod wide;

use crate::consistency::linearizable::{prepare::Prepared, search_finds_order};
use crate::objects::counter::Counter;
use crate::objects::list::List;
use crate::objects::lock::Lock;
use crate::objects::queue::Queue;
use crate::objects::set::Set;
use crate::objects::text::Text;
use crate::synthetic::objects::Kind;
use crate::testing::{is_accepted, shown};
use crate::{Budget, Checker, FastPath, Linearizable, Object, Sequential, Verdict};
use history::History;

/// The verdicts of the algorithms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct AlgorithmVerdicts {
    /// The verdict of the whole checker.
    valid: bool,
    /// The verdict of the fast algorithms alone, if they decided.
    quick: Option<bool>,
}

/// Runs every algorithm for this kind of object, and checks that they agree.
fn verdicts(kind: Kind, history: &History) -> AlgorithmVerdicts {
    match kind {
        Kind::Fifo => checked(Queue::FIFO, history),
        Kind::Stack => checked(Queue::STACK, history),
        Kind::PriorityQueue => checked(Queue::PRIORITY, history),
        Kind::Elements | Kind::GrowOnlySet => checked(Set, history),
        Kind::List => checked(List, history),
        Kind::Text => checked(Text, history),
        Kind::Counter | Kind::SignedCounter => checked(Counter::default(), history),
        Kind::Lock | Kind::Leased => checked(Lock, history),
    }
}

/// Returns whether the history is sequentially consistent.
fn is_sequential(kind: Kind, history: &History) -> bool {
    fn valid<O: Object + Clone>(object: O, history: &History) -> bool {
        let report = Sequential::new(object).report(history);
        assert_ne!(report.verdict, Verdict::Unknown, "{}", report.summary);
        report.verdict == Verdict::Valid
    }
    match kind {
        Kind::Fifo => valid(Queue::FIFO, history),
        Kind::Stack => valid(Queue::STACK, history),
        Kind::PriorityQueue => valid(Queue::PRIORITY, history),
        Kind::Elements | Kind::GrowOnlySet => valid(Set, history),
        Kind::List => valid(List, history),
        Kind::Text => valid(Text, history),
        Kind::Counter | Kind::SignedCounter => valid(Counter::default(), history),
        Kind::Lock | Kind::Leased => valid(Lock, history),
    }
}

fn checked<O: Object>(object: O, history: &History) -> AlgorithmVerdicts {
    let prepared = Prepared::of(&object, history).unwrap();
    let mut quick = Some(prepared.impossible.is_empty());
    for place in 0..prepared.objects.len() {
        let items = prepared.items(place);
        let found = match object.quick(&items) {
            FastPath::Valid(_) => Some(true),
            FastPath::Invalid(..) => Some(false),
            FastPath::Undecided => None,
        };
        let long = match object.decide(&items, &Budget::default()) {
            FastPath::Valid(_) => Some(true),
            FastPath::Invalid(..) => Some(false),
            FastPath::Undecided => None,
        };
        let searched = search_finds_order(&object, items);
        assert!(long.is_none_or(|long| long == searched), "{long:?}, search {searched}: {}", shown(history));
        assert!(
            found.is_none_or(|found| found == searched),
            "quick {found:?}, search {searched}: {}",
            shown(history)
        );
        quick = match (quick, found) {
            (Some(false), _) | (_, Some(false)) => Some(false),
            (Some(true), Some(true)) => Some(true),
            _ => None,
        };
    }
    let report = Linearizable::new(object).report(history);
    for anomaly in &report.anomalies {
        assert!(!anomaly.events.is_empty() && anomaly.events.is_sorted(), "{anomaly:?}");
    }
    AlgorithmVerdicts { valid: is_accepted(&report), quick }
}

/// Returns whether the fast algorithms alone decide that the history is valid.
fn decided_fast(kind: Kind, history: &History) -> bool {
    fn valid<O: Object>(object: &O, history: &History) -> bool {
        let prepared = Prepared::of(object, history).unwrap();
        let mut places = 0..prepared.objects.len();
        places.all(|place| matches!(object.quick(&prepared.items(place)), FastPath::Valid(_)))
    }
    match kind {
        Kind::Fifo => valid(&Queue::FIFO, history),
        Kind::Stack => valid(&Queue::STACK, history),
        Kind::PriorityQueue => valid(&Queue::PRIORITY, history),
        Kind::Elements | Kind::GrowOnlySet => valid(&Set, history),
        Kind::List => valid(&List, history),
        Kind::Text => valid(&Text, history),
        Kind::Counter | Kind::SignedCounter => valid(&Counter::default(), history),
        Kind::Lock | Kind::Leased => valid(&Lock, history),
    }
}

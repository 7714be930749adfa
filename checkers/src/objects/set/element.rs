//! Decides linearizability of a single element that is never removed, in O(n): from some instant on it is in
//! the set.
//!
//! That instant is after the first invocation of an addition, and after the invocation of every read that
//! missed the element. It is before the return of every *witness*: a successful addition, or a read that
//! found the element. The history is linearizable exactly if such an instant exists.

use crate::objects::set::Action;
use crate::{Item, NEVER, Violation};

/// An operation that shows the element in the set by the time of its return.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Witness {
    returned: u32,
    invoked: u32,
}

/// Makes an item the witness if it returned before the present one.
fn keep_earlier(witness: &mut Option<Witness>, item: &Item<Action>) {
    if witness.is_none_or(|witness| item.returned < witness.returned) {
        *witness = Some(Witness { returned: item.returned, invoked: item.invoked });
    }
}

/// Limits for the instant at which the element was added, with the events that set them.
#[derive(Default)]
struct Bounds {
    /// The first invocation of an addition: the element was not in the set before.
    begun: Option<u32>,
    /// The addition that returned first.
    added: Option<Witness>,
    /// The last invocation of a read without the element: the element was not in the set at that time.
    missing: Option<u32>,
    /// The read with the element that returned first.
    seen: Option<Witness>,
}

/// Decides whether the history of a set is linearizable. Returns `None` if it contains other operations than
/// `Add` and `Contains`, or several elements.
pub(crate) fn check(items: &[Item<Action>]) -> Option<Result<(), Violation>> {
    let mut bounds = Bounds::default();
    let mut element = None;
    for item in items {
        let value = match item.action {
            Action::Add(value) => {
                bounds.begun = Some(bounds.begun.map_or(item.invoked, |begun| begun.min(item.invoked)));
                if item.returned != NEVER {
                    keep_earlier(&mut bounds.added, item);
                }
                value
            }
            Action::Contains(value, true) => {
                keep_earlier(&mut bounds.seen, item);
                value
            }
            Action::Contains(value, false) => {
                bounds.missing = bounds.missing.max(Some(item.invoked));
                value
            }
            _ => return None,
        };
        if *element.get_or_insert(value) != value {
            return None;
        }
    }
    let value = element?;
    Some(match (bounds.begun, bounds.seen) {
        (None, Some(seen)) => Err(Violation::phantom(seen.invoked, value)),
        (Some(begun), Some(seen)) if seen.returned < begun => Err(too_soon(seen, begun)),
        _ => bounds.no_loss(),
    })
}

fn too_soon(seen: Witness, begun: u32) -> Violation {
    Violation::new("future read")
        .brief(seen.invoked)
        .with_text(" had returned by ")
        .at(seen.returned)
        .with_text(", although the element was not added before ")
        .op(begun)
        .with_text(" was invoked.")
}

impl Bounds {
    /// Checks that no read misses the element after it was in the set.
    fn no_loss(&self) -> Result<(), Violation> {
        let first = [self.added, self.seen].into_iter().flatten().min();
        let (Some(missing), Some(witness)) = (self.missing, first) else { return Ok(()) };
        if missing < witness.returned {
            return Ok(());
        }
        Err(Violation::new("stale read")
            .brief(witness.invoked)
            .with_text(" had returned by ")
            .at(witness.returned)
            .with_text(", so the element was in the set. Yet ")
            .op(missing)
            .with_text(", invoked after that, did not find it, although it was never removed."))
    }
}

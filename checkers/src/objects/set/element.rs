//! Decides linearizability of a single element that is never removed, in O(n): from some instant on it is in
//! the set.

use crate::objects::set::Action;
use crate::{Item, NEVER, Violation};

/// Limits for the instant at which the element was added, with the events that set them.
#[derive(Default)]
struct Bounds {
    /// The first invocation of an addition: it was not in the set before.
    begun: Option<u32>,
    /// The first return of an addition: it was in the set by then. With the invocation.
    there: Option<(u32, u32)>,
    /// The last invocation of a read without the element: it was not in the set at that time.
    missing: Option<u32>,
    /// The first return of a read with the element, and its invocation.
    seen: Option<(u32, u32)>,
}

/// Decides whether the history of a set is linearizable. Returns `None` if it contains other operations than
/// `Add` and `Contains`, or several elements.
pub(crate) fn check(items: &[Item<Action>]) -> Option<Result<(), Violation>> {
    let mut bounds = Bounds::default();
    let mut element = None;
    let sooner = |bound: &mut Option<(u32, u32)>, item: &Item<Action>| {
        if bound.is_none_or(|(returned, _)| item.returned < returned) {
            *bound = Some((item.returned, item.invoked));
        }
    };
    for item in items {
        let value = match item.action {
            Action::Add(value) => {
                bounds.begun = Some(bounds.begun.map_or(item.invoked, |begun| begun.min(item.invoked)));
                if item.returned != NEVER {
                    sooner(&mut bounds.there, item);
                }
                value
            }
            Action::Contains(value, true) => {
                sooner(&mut bounds.seen, item);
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
        (None, Some((_, seen_by))) => Err(Violation::phantom(seen_by, value)),
        (Some(begun), Some((returned, seen))) if returned < begun => Err(too_soon(seen, returned, begun)),
        _ => bounds.no_loss(),
    })
}

fn too_soon(seen: u32, returned: u32, begun: u32) -> Violation {
    Violation::new("future read")
        .brief(seen)
        .with_text(" had returned by ")
        .at(returned)
        .with_text(", although the element was not added before ")
        .op(begun)
        .with_text(" was invoked.")
}

impl Bounds {
    /// Checks that no read misses the element after it was in the set.
    fn no_loss(&self) -> Result<(), Violation> {
        let there = [self.there, self.seen].into_iter().flatten().min();
        let (Some(missing), Some((returned, by))) = (self.missing, there) else { return Ok(()) };
        if missing < returned {
            return Ok(());
        }
        Err(Violation::new("stale read")
            .brief(by)
            .with_text(" had returned by ")
            .at(returned)
            .with_text(", so the element was in the set. Yet ")
            .op(missing)
            .with_text(", invoked after that, did not find it, although it was never removed."))
    }
}

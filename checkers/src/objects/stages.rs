//! Checks operations with a known order: by version, revision, fencing token or offset.
//!
//! Each operation gets a stage. Those of a lower stage come first; those of the same stage may come in any
//! order. An order that respects real time exists exactly if no operation was invoked after one of a higher
//! stage had returned.

use super::sweep::with_greatest_before;

/// An operation with its place in an order that is known, such as from the revision or fencing token in its
/// result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Staged {
    /// The index of the event at which the operation was invoked.
    pub invoked: u32,
    /// The index of the event at which the operation returned, or [`NEVER`](crate::NEVER).
    pub returned: u32,
    /// The operation's place in the known order, such as its revision. Operations of the same stage may come
    /// in any order.
    pub stage: u64,
}

/// Two operations that contradict real time: the one that must come first was invoked only after the other
/// had returned. The fields are event indexes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OrderViolation {
    /// The invocation of the operation that must come second.
    pub later: u32,
    /// The return of the operation that must come second.
    pub returned: u32,
    /// The invocation of the operation that must come first. It is after `returned`.
    pub earlier: u32,
}

/// Checks whether operations can have taken effect in their known order, by [`Staged::stage`], between their
/// invocations and returns. Takes O(n log n).
///
/// # Errors
/// If an operation was invoked after one of a higher stage had returned. The error contains the first such
/// operation.
pub fn check_order(ops: &[Staged]) -> Result<(), OrderViolation> {
    let mut by_call = ops.to_vec();
    by_call.sort_unstable_by_key(|op| op.invoked);
    let pairs =
        with_greatest_before(&by_call, |op| [op.invoked as usize, op.returned as usize], |op| op.stage);
    for (op, highest) in pairs {
        if op.stage < highest.stage {
            let later = highest.invoked;
            let returned = highest.returned;
            return Err(OrderViolation { later, returned, earlier: op.invoked });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_after_the_return_of_a_higher_stage_is_late() {
        let op = |invoked, returned, stage| Staged { invoked, returned, stage };
        assert_eq!(check_order(&[op(0, 1, 1), op(2, 3, 1), op(4, 5, 2)]), Ok(()));
        assert_eq!(check_order(&[op(0, 3, 2), op(1, 2, 1)]), Ok(()));
        let late = OrderViolation { later: 0, returned: 1, earlier: 2 };
        assert_eq!(check_order(&[op(0, 1, 2), op(2, 3, 1)]), Err(late));
        assert_eq!(check_order(&[op(0, crate::NEVER, 2), op(2, 3, 1)]), Ok(()));
    }
}

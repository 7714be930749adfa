//! Views of calls and replies whose variants mean what they say.
//!
//! A custom operation is packed into [`Call::Assign`], and its result into [`Reply::Changes`]. A pattern for
//! one of these variants would match both meanings, so code outside this module matches on a view instead.

use crate::{Call, Key, Outcome, Reply, Value};

/// What a [`Call`] really is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallView<'c> {
    /// An operation that the user has defined. [`Call::as_own`] decodes its name and its arguments.
    Custom,
    /// A consumer selects the logs that it polls.
    Assign {
        /// The keys of the logs.
        keys: &'c [Key],
        /// Whether the system may reassign the logs, as in a subscription.
        shared: bool,
    },
    /// A call of any other variant. Those have only one meaning.
    Plain(&'c Call),
}

/// What a [`Reply`] really is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplyView<'r> {
    /// The result of an operation that the user has defined. [`Reply::as_own`] decodes it.
    Custom,
    /// The changes of a watched register: the revision and the new value of each.
    Changes(&'r [(u64, Value)]),
    /// A reply of any other variant. Those have only one meaning.
    Plain(&'r Reply),
}

impl Call {
    /// Returns what this call really is.
    #[doc(hidden)]
    pub fn view(&self) -> CallView<'_> {
        match self {
            Call::Assign { .. } if self.is_own() => CallView::Custom,
            Call::Assign { keys, shared } => CallView::Assign { keys, shared: *shared },
            plain => CallView::Plain(plain),
        }
    }

    /// Returns the keys of an assignment and whether it is shared, even if a custom operation is packed into
    /// them. Only a writer of text may use this, for an operation that it cannot write in another way.
    pub(crate) fn stored_assignment(&self) -> Option<(&[Key], bool)> {
        match self {
            Call::Assign { keys, shared } => Some((keys, *shared)),
            _ => None,
        }
    }
}

impl Reply {
    /// Returns what this reply really is.
    #[doc(hidden)]
    pub fn view(&self) -> ReplyView<'_> {
        match self {
            Reply::Changes(pairs) if super::own::is_packed_reply(pairs) => ReplyView::Custom,
            Reply::Changes(changes) => ReplyView::Changes(changes),
            plain => ReplyView::Plain(plain),
        }
    }

    /// Returns the changes in a reply, even if a custom result is packed into them. See
    /// [`Call::stored_assignment`].
    pub(crate) fn stored_changes(&self) -> Option<&[(u64, Value)]> {
        match self {
            Reply::Changes(changes) => Some(changes),
            _ => None,
        }
    }
}

impl Outcome {
    /// Returns the changes of a register that a successful watch has read.
    #[doc(hidden)]
    pub fn changes(&self) -> Option<&[(u64, Value)]> {
        let Outcome::Ok(reply) = self else { return None };
        match reply.view() {
            ReplyView::Changes(changes) => Some(changes),
            ReplyView::Custom | ReplyView::Plain(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_custom_operation_is_no_assignment_and_its_result_no_change() {
        assert_eq!(Call::own("buy", &json!({"seat": 3})).view(), CallView::Custom);
        assert_eq!(Reply::own(&json!(true)).view(), ReplyView::Custom);
        assert_eq!(Outcome::Ok(Reply::own(&json!(true))).changes(), None);
    }

    #[test]
    fn other_calls_and_replies_keep_their_meaning() {
        let subscription = Call::Assign { keys: vec![Key(1)], shared: true };
        assert_eq!(subscription.view(), CallView::Assign { keys: &[Key(1)], shared: true });
        assert_eq!(Call::Leader.view(), CallView::Plain(&Call::Leader));

        let changes = [(1, Value(2))];
        assert_eq!(Outcome::Ok(Reply::Changes(changes.to_vec())).changes(), Some(&changes[..]));
        assert_eq!(Reply::Changes(Vec::new()).view(), ReplyView::Changes(&[]));
    }
}

//! Makes the calls with which a system is tried again: copies of earlier calls, with new values.

use checkers::progress::Class;
use history::{Call, CallKind, History, Key, Mop, MopResult, Reply, Value};
use workloads::Workload;

/// Returns whether a call is a single write that a working system accepts.
pub fn is_simple_write(call: &Call) -> bool {
    Class::of(call) == Some(Class::Writes) && !matches!(call, Call::Txn { .. })
}

/// Returns a write that a workload could make on its first key; `None` if it has no such writes.
pub fn first_write(workload: &Workload) -> Option<Call> {
    let key = Key(0);
    let value = Value(0);
    workload.calls.iter().find_map(|kind| match (kind, workload.name) {
        (CallKind::Write, _) => Some(Call::Write { key, value }),
        (CallKind::Add, _) => Some(Call::Add { key, value }),
        (CallKind::Append, _) => Some(Call::Append { key, value }),
        (CallKind::Enqueue, _) => Some(Call::Enqueue { key, value }),
        (CallKind::Increment, _) => Some(Call::Increment { key, by: 1 }),
        (CallKind::Txn, "rw" | "commit") => Some(Call::Txn { mops: vec![Mop::Write { key, value }] }),
        (CallKind::Txn, "append") => Some(Call::Txn { mops: vec![Mop::Append { key, value }] }),
        _ => None,
    })
}

/// Returns the read that shows the value of a write; `None` if no read does.
pub(super) fn read_of(write: &Call) -> Option<Call> {
    match write {
        Call::Write { key, .. } => Some(Call::Read { key: *key }),
        Call::Add { key, .. } | Call::Append { key, .. } => Some(Call::Elements { key: *key }),
        Call::Txn { mops } => mops.iter().find_map(|mop| match mop {
            Mop::Write { key, .. } | Mop::Append { key, .. } => {
                Some(Call::Txn { mops: vec![Mop::Read { key: *key }] })
            }
            _ => None,
        }),
        _ => None,
    }
}

/// A source of values that are larger than all earlier ones.
#[derive(Debug, Clone, Copy)]
pub struct FreshValues(i64);

impl FreshValues {
    pub fn above(largest: i64) -> FreshValues {
        FreshValues(largest)
    }

    pub fn after(history: &History) -> FreshValues {
        let mut values = FreshValues(0);
        for op in history.ops() {
            values.avoid(op.call);
        }
        values
    }

    /// Makes all further values larger than those that this call writes.
    pub(super) fn avoid(&mut self, call: &Call) {
        each_value(&mut call.clone(), |written| self.0 = self.0.max(written.0));
    }

    /// Lets a call write new values, because a system may refuse a duplicate. Values that were equal stay
    /// equal.
    pub fn renew(&mut self, call: &mut Call) {
        let mut previous = None;
        each_value(call, |value| {
            if previous.replace(*value) != Some(*value) {
                self.0 = self.0.wrapping_add(1);
            }
            *value = Value(self.0);
        });
    }

    /// Gives these arguments of a custom operation new numbers.
    pub fn renew_arguments(&mut self, call: &mut Call, names: &[String]) {
        let Some(custom) = call.as_own() else { return };
        let mut arguments = custom.arguments.to_value();
        for name in names {
            if let Some(argument) = arguments.get_mut(name) {
                self.0 = self.0.wrapping_add(1);
                *argument = self.0.into();
            }
        }
        *call = Call::own(&custom.name, &arguments);
    }

    /// Returns whether the reply to a read has one of the values that are still to come from this source.
    pub(super) fn are_in(self, reply: &Reply) -> bool {
        let values = match reply {
            Reply::Read(value) => value.as_slice(),
            Reply::List(values) => values.as_slice(),
            Reply::Txn(results) => match results.first() {
                Some(MopResult::Value(value)) => value.as_slice(),
                Some(MopResult::List(values)) => values.as_slice(),
                _ => &[],
            },
            _ => &[],
        };
        values.iter().any(|value| value.0 > self.0)
    }
}

/// Visits the values that a call writes.
fn each_value(call: &mut Call, mut visit: impl FnMut(&mut Value)) {
    match call {
        Call::Write { value, .. }
        | Call::Add { value, .. }
        | Call::Append { value, .. }
        | Call::Enqueue { value, .. }
        | Call::Cas { new: value, .. } => visit(value),
        Call::Txn { mops } => {
            for mop in mops {
                if let Mop::Write { value, .. } | Mop::Append { value, .. } | Mop::Send { value, .. } = mop {
                    visit(value);
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewed_custom_operation_keeps_its_key() {
        let buy = |order: i64| Call::own("buy", &serde_json::json!({ "seat": 3, "order": order }));
        let mut call = buy(7);
        FreshValues::above(100).renew_arguments(&mut call, &["order".to_owned()]);
        assert_eq!(call, buy(101));
    }

    #[test]
    fn a_renewed_transaction_keeps_its_equal_values_and_only_new_ones_count_as_read_back() {
        let txn = |values: [i64; 3]| Call::Txn {
            mops: values.map(|value| Mop::Write { key: Key(1), value: Value(value) }).to_vec(),
        };
        let mut call = txn([7, 7, 3]);
        let mut values = FreshValues::above(0);
        values.avoid(&call);
        let fresh = values;
        values.renew(&mut call);
        assert_eq!(call, txn([8, 8, 9]));

        let is_read_back = |value| fresh.are_in(&Reply::Txn(vec![MopResult::Value(Some(Value(value)))]));
        assert!(is_read_back(8) && !is_read_back(7));
    }
}

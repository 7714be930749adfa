//! Checks that generated ids are unique.
//!
//! No id is returned twice (Jepsen's `unique-ids`). If the generator guarantees more, ids also ascend for
//! each client, or in real time: a call that begins after another ended gets a larger id. Takes O(n log n).

use crate::explanation::hints;
use crate::objects::sweep::with_greatest_before;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, History, Key, Op, Outcome, ProcessId, Reply, Value};
use std::collections::BTreeMap;

/// The order that an id generator guarantees.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Ascent {
    /// No order: ids only have to differ.
    #[default]
    Any,
    /// The ids of each client ascend.
    PerProcess,
    /// A call that begins after another ended gets a larger id.
    RealTime,
}

/// Checks that an id generator never returns an id twice, and that the ids ascend if it guarantees that.
#[derive(Debug, Clone, Copy, Default)]
pub struct UniqueIds {
    /// The order that the generator guarantees for its ids.
    pub ascent: Ascent,
}

/// A call that returned an id.
#[derive(Clone, Copy)]
struct Issued {
    process: ProcessId,
    id: Value,
    invoked: usize,
    completed: usize,
}

impl Issued {
    fn of(op: &Op<'_>) -> Option<Issued> {
        let (Call::NextId { .. }, Outcome::Ok(Reply::Read(Some(id)))) = (op.call, op.outcome) else {
            return None;
        };
        Some(Issued { process: op.process, id: *id, invoked: op.invoked, completed: op.completed? })
    }
}

impl Checker for UniqueIds {
    fn name(&self) -> &'static str {
        "unique-ids"
    }

    /// Later events cannot change which ids were returned.
    fn supports_online(&self) -> bool {
        true
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut anomalies = Vec::new();
        let mut count = 0;
        let mut range = None::<(Value, Value)>;
        // The first id that is not an integer, if the ids are expected to ascend.
        let mut unordered = None;
        for (key, ops) in history.by_key() {
            let calls: Vec<Issued> = ops.iter().filter_map(Issued::of).collect();
            count += calls.len();
            // An id with a name was no integer in the input file, so its order is unknown.
            let named = calls.iter().map(|call| call.id).find(|id| history.id_info().has_name(*id));
            if self.ascent != Ascent::Any {
                unordered = unordered.or(named);
            }
            let ascent = if named.is_some() { Ascent::Any } else { self.ascent };

            let mut completion_of_id: BTreeMap<Value, usize> = BTreeMap::new();
            let mut last_of_process: BTreeMap<ProcessId, Issued> = BTreeMap::new();
            for &call in &calls {
                let Issued { process, id, completed, .. } = call;
                range = Some(range.map_or((id, id), |(low, high)| (low.min(id), high.max(id))));
                if let Some(other) = completion_of_id.insert(id, completed) {
                    let explanation = format!("{key} returned {id} to two calls.");
                    anomalies.push(Anomaly::new("duplicate id", key, explanation, [other, completed]));
                }
                if let Some(before) = last_of_process.insert(process, call)
                    && ascent == Ascent::PerProcess
                    && before.id > id
                {
                    let explanation = format!("{process} received {id} from {key} after {}.", before.id);
                    anomalies.push(Anomaly::new(
                        "descending id",
                        key,
                        explanation,
                        [before.completed, completed],
                    ));
                }
            }
            if ascent == Ascent::RealTime {
                anomalies.extend(descents(key, &calls));
            }
        }

        let unknown_reason = match unordered {
            Some(id) => Some(format!(
                "{id} is no 64-bit integer, so it is unknown whether the ids ascend; use --expect all"
            )),
            None if count == 0 => Some(hints::too_little("no call returned an id")),
            None => None,
        };
        let report =
            Report::conclude(self.name(), anomalies, unknown_reason, format!("{count} ids, all different"));
        let range = range.map_or_else(|| "none".to_owned(), |(low, high)| format!("{low} to {high}"));
        report.measure("ids", count).measure("range", range)
    }
}

/// Finds the calls that returned a smaller id than a call that had ended before they began.
fn descents(key: Key, calls: &[Issued]) -> Vec<Anomaly> {
    let mut found = Vec::new();
    for (call, largest) in with_greatest_before(calls, |call| [call.invoked, call.completed], |call| call.id)
    {
        if largest.id > call.id {
            let explanation =
                format!("{key} returned {}, and then the smaller {} to a later call.", largest.id, call.id);
            found.push(Anomaly::new("descending id", key, explanation, [largest.completed, call.completed]));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::script::script;

    #[test]
    fn ids_are_unique_and_ascend_as_guaranteed() {
        use Ascent::{Any, PerProcess, RealTime};
        for (text, ascent, verdict) in [
            ("A id 1; B id 2; A id 3", RealTime, Verdict::Valid),
            ("A id 1; B id 1", Any, Verdict::Invalid),
            ("A@1 id 1; B@2 id 1", Any, Verdict::Valid),
            ("A id ?; B id 1", Any, Verdict::Valid),
            ("A id 2; B id 1", Any, Verdict::Valid),
            ("A id 2; B id 1", PerProcess, Verdict::Valid),
            ("A id 2; A id 1", PerProcess, Verdict::Invalid),
            ("A id 2; B id 1", RealTime, Verdict::Invalid),
            ("A id 2 (; B id 1; A )", RealTime, Verdict::Valid),
            ("A id 2 (; B id 1 (; A ); B )", RealTime, Verdict::Valid),
            ("A id fail", Any, Verdict::Unknown),
        ] {
            let report = UniqueIds { ascent }.report(&script(text));
            assert_eq!(report.verdict, verdict, "{text}");
        }
    }
}

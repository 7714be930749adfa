//! Checks that generated ids are unique.
//!
//! No id is returned twice (Jepsen's `unique-ids`). If the generator guarantees more, ids also ascend for
//! each client, or in real time: a call that begins after another ended gets a larger id. Takes O(n log n).

use crate::explanation::hints;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, History, Op, Outcome, ProcessId, Reply, Value};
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
        let mut unordered = None;
        for (key, ops) in history.by_key() {
            let id = |op: &Op<'_>| match (op.call, op.outcome, op.completed) {
                (Call::NextId { .. }, Outcome::Ok(Reply::Read(Some(value))), Some(end)) => {
                    Some((op.process, *value, op.invoked, end))
                }
                _ => None,
            };
            let ids: Vec<(ProcessId, Value, usize, usize)> = ops.iter().filter_map(id).collect();
            count += ids.len();
            let named =
                ids.iter().map(|(_, value, ..)| *value).find(|value| history.id_info().has_name(*value));
            unordered = unordered.or(named.filter(|_| self.ascent != Ascent::Any));
            let ascent = if named.is_some() { Ascent::Any } else { self.ascent };
            let mut first: BTreeMap<Value, usize> = BTreeMap::new();
            let mut last: BTreeMap<ProcessId, (Value, usize)> = BTreeMap::new();
            for (process, value, _, end) in &ids {
                range =
                    Some(range.map_or((*value, *value), |(low, high)| (low.min(*value), high.max(*value))));
                if let Some(other) = first.insert(*value, *end) {
                    let explanation = format!("{key} returned {value} to two calls.");
                    anomalies.push(Anomaly::new("duplicate id", key, explanation, [other, *end]));
                }
                let before = last.insert(*process, (*value, *end));
                if let (Ascent::PerProcess, Some((before, other))) = (ascent, before)
                    && before > *value
                {
                    let explanation = format!("{process} received {value} from {key} after {before}.");
                    anomalies.push(Anomaly::new("descending id", key, explanation, [other, *end]));
                }
            }
            if ascent == Ascent::RealTime {
                anomalies.extend(descents(&ids).map(|(small, large, events)| {
                    let explanation =
                        format!("{key} returned {large}, and then the smaller {small} to a later call.");
                    Anomaly::new("descending id", key, explanation, events)
                }));
            }
        }
        let unknown_reason = match unordered {
            Some(id) => Some(format!(
                "{id} is no 64-bit integer, so it is unknown whether the ids ascend; use --expect all"
            )),
            None => {
                if count == 0 {
                    Some(hints::too_little("no call returned an id"))
                } else {
                    None
                }
            }
        };
        let report =
            Report::conclude(self.name(), anomalies, unknown_reason, format!("{count} ids, all different"));
        let range = range.map_or_else(|| "none".to_owned(), |(low, high)| format!("{low} to {high}"));
        report.measure("ids", count).measure("range", range)
    }
}

/// Finds the calls that returned a smaller id than a call that had ended before they began.
fn descents(
    ids: &[(ProcessId, Value, usize, usize)],
) -> impl Iterator<Item = (Value, Value, [usize; 2])> + use<> {
    let mut ends: Vec<(usize, Value)> = ids.iter().map(|(_, value, _, end)| (*end, *value)).collect();
    ends.sort_unstable();
    let mut next = 0;
    let mut largest = None::<(Value, usize)>;
    let mut found = Vec::new();
    for (_, value, begin, end) in ids {
        while let Some((ended, other)) = ends.get(next).filter(|(ended, _)| ended < begin) {
            largest = largest.filter(|(large, _)| large >= other).or(Some((*other, *ended)));
            next += 1;
        }
        if let Some((large, ended)) = largest.filter(|(large, _)| large > value) {
            found.push((*value, large, [ended, *end]));
        }
    }
    found.into_iter()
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
            let report = UniqueIds { ascent }.check(&script(text), &Budget::default());
            assert_eq!(report.verdict, verdict, "{text}");
        }
    }
}

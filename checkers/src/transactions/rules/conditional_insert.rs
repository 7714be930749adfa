//! Conditional inserts: of several inserts for one key, only one may succeed.
//!
//! An insert is a compare-and-set from nil, or the addition of an element under a key, by a transaction that
//! inserts only if nothing exists for the key yet. If two succeed, each read before the other had written: an
//! anti-dependency cycle through a predicate, Adya's G2 (*Weak Consistency*, 1999, §3.2.4), which
//! serializability forbids. Semantics of Jepsen's `g2`. Takes linear time.

use crate::explanation::hints;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, History};

/// Checks that at most one conditional insert of each key succeeds. Such an insert is a compare-and-set from
/// nil, or an addition that requires that nothing exists for the key yet.
#[derive(Debug, Clone, Copy, Default)]
pub struct ConditionalInsert;

impl Checker for ConditionalInsert {
    fn name(&self) -> &'static str {
        "conditional-insert"
    }

    /// Two successful inserts remain two, whatever follows.
    fn supports_online(&self) -> bool {
        true
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut anomalies = Vec::new();
        let mut keys = 0;
        // A key is contested if it had several inserts and at least one of them succeeded.
        let mut contested = 0;
        let mut removed = None;
        for (key, ops) in history.by_key() {
            let inserts: Vec<_> = ops
                .iter()
                .filter(|op| matches!(op.call, Call::Cas { expected: None, .. } | Call::Add { .. }))
                .collect();
            let mut succeeded: Vec<_> = inserts.iter().filter(|op| op.outcome.is_ok()).collect();
            if !inserts.is_empty() {
                keys += 1;
            }
            if inserts.len() > 1 && !succeeded.is_empty() {
                contested += 1;
            }

            // After a removal, another insert may succeed.
            let removal =
                ops.iter().find(|op| matches!(op.call, Call::Remove { .. }) && !op.outcome.is_fail());
            if succeeded.len() > 1
                && let Some(removal) = removal
            {
                succeeded.retain(|op| op.completed < Some(removal.invoked));
                removed = Some(format!("{key} has removals, after which several inserts may succeed"));
            }
            if succeeded.len() > 1 {
                let explanation = format!(
                    "{} inserts for {key} succeeded, although each requires that there is no other.",
                    succeeded.len()
                );
                let events = succeeded.iter().flat_map(|op| [Some(op.invoked), op.completed]).flatten();
                anomalies.push(Anomaly::new("G2", key, explanation, events));
            }
        }

        let unknown_reason = match removed {
            None if contested == 0 => {
                Some(hints::too_little("no key had several inserts of which one succeeded"))
            }
            removed => removed,
        };
        let summary = format!("exactly one insert was acknowledged for each of {contested} contested keys");
        Report::conclude(self.name(), anomalies, unknown_reason, summary)
            .measure("keys", keys)
            .measure("contested keys", contested)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::testing::script::script;

    #[test]
    fn one_of_two_inserts_succeeds() {
        for (text, verdict) in [
            ("A insert 1 ok; B insert 2 fail", Verdict::Valid),
            ("A insert 1 ok (; B insert 2 ok; A )", Verdict::Invalid),
            ("A insert 1 ok; B insert 2 ?", Verdict::Valid),
            ("A add 1 ok (; B add 2 ok; A )", Verdict::Invalid),
            ("A add 1 ok; B add 2 fail", Verdict::Valid),
            // Nothing existed when the second element was added.
            ("A add 1 ok; A remove 1 ok; B add 2 ok", Verdict::Unknown),
            ("A add 1 ok; B add 2 ok; A remove 1 ok", Verdict::Invalid),
            ("A add 1 ok; A remove 1 fail; B add 2 ok", Verdict::Invalid),
            ("A@1 insert 1 ok; B@2 insert 2 ok", Verdict::Unknown),
            ("A insert 1 fail; B insert 2 fail", Verdict::Unknown),
        ] {
            let report = ConditionalInsert.report(&script(text));
            assert_eq!(report.verdict, verdict, "{text}");
        }
    }
}

//! Checks that there is at most one leader in each term.
//!
//! Clients request the current leader and its term from nodes. All responses about one term must name the
//! same leader (Raft §5.2, election safety). A node may still report the leader of an old term. A node that
//! has reported a term must not report an older one later, because terms are durable. Takes O(n log n).

use crate::explanation::hints;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, History, NodeId, Outcome, Reply};
use std::collections::BTreeMap;

/// Checks that nodes report at most one leader in each term.
#[derive(Debug, Clone, Copy, Default)]
pub struct Election;

impl Checker for Election {
    fn name(&self) -> &'static str {
        "election"
    }

    /// Later events cannot change what a node has reported about a term.
    fn supports_online(&self) -> bool {
        true
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut anomalies = Vec::new();
        let mut leaders: BTreeMap<u64, (NodeId, usize)> = BTreeMap::new();
        // For each node, the highest term that it reported, by the end of each call.
        let mut answers: BTreeMap<NodeId, Vec<(usize, usize, u64)>> = BTreeMap::new();
        for op in history.ops() {
            let (Call::Leader, Outcome::Ok(Reply::Leader(Some((leader, term)))), Some(end)) =
                (op.call, op.outcome, op.completed)
            else {
                continue;
            };
            let (first, at) = *leaders.entry(*term).or_insert((*leader, op.invoked));
            if first != *leader {
                let explanation = format!(
                    "In term {term}, one response names {first} as the leader, and another {leader}."
                );
                anomalies.push(Anomaly::new(
                    "two leaders in one term",
                    None,
                    explanation,
                    [at, op.invoked, end],
                ));
            }
            // Histories of other tools do not name the node that answered, and another node may report an old
            // term.
            if op.node != NodeId(0) {
                answers.entry(op.node).or_default().push((op.invoked, end, *term));
            }
        }
        for (node, answers) in &answers {
            anomalies.extend(regressions(*node, answers));
        }
        let unknown_reason =
            if leaders.is_empty() { Some(hints::too_little("no node reported a leader")) } else { None };
        Report::conclude(
            self.name(),
            anomalies,
            unknown_reason,
            format!("clients saw {} terms, and one leader in each", leaders.len()),
        )
        .measure("terms with a leader", leaders.len())
    }
}

fn regressions(node: NodeId, answers: &[(usize, usize, u64)]) -> Vec<Anomaly> {
    let mut ended: Vec<&(usize, usize, u64)> = answers.iter().collect();
    ended.sort_unstable_by_key(|(_, end, _)| *end);
    let mut ended = ended.into_iter().peekable();
    let mut highest = None::<(u64, usize)>;
    let mut found = Vec::new();
    for (invoked, end, term) in answers {
        while let Some((_, at, other)) = ended.next_if(|(_, at, _)| at < invoked) {
            highest = highest.max(Some((*other, *at)));
        }
        if let Some((high, at)) = highest.filter(|(high, _)| high > term) {
            let explanation = format!("{node} reported term {high}, and later the older term {term}.");
            found.push(Anomaly::new("term went backwards", None, explanation, [at, *invoked, *end]));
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
    fn there_is_one_leader_in_a_term() {
        for (text, verdict) in [
            ("A leader n1@1; B leader n2@2; A leader n2@2", Verdict::Valid),
            ("A leader n1@1; B leader n2@1", Verdict::Invalid),
            ("A leader n2@2; B leader n1@1", Verdict::Invalid),
            // Another node may still report an old term.
            ("A leader n2@2; B#2 leader n1@1", Verdict::Valid),
            ("A#1 leader n2@2; B#2 leader n3@2", Verdict::Invalid),
            // It is unknown whether the same node answered.
            ("A#0 leader n2@2; B#0 leader n1@1", Verdict::Valid),
            ("A#0 leader n2@2; B#0 leader n3@2", Verdict::Invalid),
            ("A leader n1@1 (; B leader n2@2; A )", Verdict::Valid),
            ("A leader nil", Verdict::Unknown),
            ("A leader ?", Verdict::Unknown),
        ] {
            let report = Election.check(&script(text), &Budget::default());
            assert_eq!(report.verdict, verdict, "{text}: {}", report.summary);
        }
    }
}

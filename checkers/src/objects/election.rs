//! Checks that there is at most one leader in each term.
//!
//! Clients request the current leader and its term from nodes. All responses about one term must name the
//! same leader (Raft §5.2, election safety). A node may still report the leader of an old term. A node that
//! has reported a term must not report an older one later, because terms are durable. Takes O(n log n).

use crate::explanation::hints;
use crate::objects::sweep::with_greatest_before;
use crate::{Anomaly, Budget, Checker, Report};
use history::{Call, History, NodeId, Outcome, Reply};
use std::collections::BTreeMap;

/// Checks that nodes report at most one leader in each term.
#[derive(Debug, Clone, Copy, Default)]
pub struct Election;

/// A call in which a node reported a term.
struct Response {
    invoked: usize,
    completed: usize,
    term: u64,
}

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
        // For each term, the first leader that was reported, and the invocation of that call.
        let mut leaders: BTreeMap<u64, (NodeId, usize)> = BTreeMap::new();
        let mut responses: BTreeMap<NodeId, Vec<Response>> = BTreeMap::new();
        for op in history.ops() {
            let (Call::Leader, Outcome::Ok(Reply::Leader(Some((leader, term))))) = (op.call, op.outcome)
            else {
                continue;
            };
            let Some(completed) = op.completed else { continue };
            let (first, at) = *leaders.entry(*term).or_insert((*leader, op.invoked));
            if first != *leader {
                let explanation = format!(
                    "In term {term}, one response names {first} as the leader, and another {leader}."
                );
                anomalies.push(Anomaly::new(
                    "two leaders in one term",
                    None,
                    explanation,
                    [at, op.invoked, completed],
                ));
            }
            // Node 0 means that the history does not name the node that answered, as in files of other tools.
            // Such responses are not compared, because another node may still report an old term.
            if op.node != NodeId(0) {
                responses.entry(op.node).or_default().push(Response {
                    invoked: op.invoked,
                    completed,
                    term: *term,
                });
            }
        }
        for (node, responses) in &responses {
            anomalies.extend(regressions(*node, responses));
        }
        let unknown_reason = leaders.is_empty().then(|| hints::too_little("no node reported a leader"));
        let summary = format!("clients saw {} terms, and one leader in each", leaders.len());
        Report::conclude(self.name(), anomalies, unknown_reason, summary)
            .measure("terms with a leader", leaders.len())
    }
}

/// Finds the responses of a node with an older term than one that it had reported before the call.
fn regressions(node: NodeId, responses: &[Response]) -> Vec<Anomaly> {
    // Of several responses with the highest term, the last one is cited.
    let pairs =
        with_greatest_before(responses, |one| [one.invoked, one.completed], |one| (one.term, one.completed));
    let mut found = Vec::new();
    for (&Response { invoked, completed, term }, highest) in pairs {
        if highest.term > term {
            let explanation =
                format!("{node} reported term {}, and later the older term {term}.", highest.term);
            let events = [highest.completed, invoked, completed];
            found.push(Anomaly::new("term went backwards", None, explanation, events));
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
            let report = Election.report(&script(text));
            assert_eq!(report.verdict, verdict, "{text}: {}", report.summary);
        }
    }
}

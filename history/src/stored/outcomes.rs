//! Outcomes as `history.jsonl` has them.
//!
//! | Value | In the file |
//! |---|---|
//! | a missing balance | the smallest 64-bit integer |
//! | a reason with [`PartialResults`] | an `other` reason: its text, a separator, and JSON |
//! | [`UnknownReason::AcquiredAs`] | an `other` reason with its text |
//! | [`Reply::Resumed`] | a custom result with its text, in the reply to an assignment |

use crate::model::outcome::ACQUIRED_AS;
use crate::{
    Call, Event, FailReason, Key, MopResult, Outcome, PartialResults, ProcessId, Reply, Resume, UnknownReason,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeSet;

const NO_BALANCE: i64 = i64::MIN;

/// Separates the text of a reason from the JSON of an [`Unfinished`] transaction.
const SEPARATOR: char = '\u{1f}';

/// A transaction that did not succeed, with what its client had received until then.
#[derive(Serialize, Deserialize)]
struct Unfinished {
    outcome: Outcome,
    results: Vec<MopResult>,
    rebalanced: Vec<Key>,
}

/// Serialises an outcome in its stored form.
pub(crate) fn write<S: Serializer>(outcome: &Outcome, output: S) -> Result<S::Ok, S::Error> {
    let stored = match outcome {
        Outcome::Ok(Reply::Balances(balances)) => {
            let numbers = balances.iter().map(|(key, balance)| (*key, balance.or(Some(NO_BALANCE))));
            Outcome::Ok(Reply::Balances(numbers.collect()))
        }
        Outcome::Ok(Reply::Resumed(Resume::Committed)) => Outcome::Ok(Reply::Done),
        Outcome::Ok(Reply::Resumed(resume)) => Outcome::Ok(Reply::own(&resume.text().into())),
        Outcome::Fail(FailReason::Partial { reason, received }) => {
            let json = unfinished_json(outcome, received);
            Outcome::Fail(FailReason::Other(format!("{reason}{SEPARATOR}{json}")))
        }
        Outcome::Unknown(UnknownReason::Partial { reason, received }) => {
            let json = unfinished_json(outcome, received);
            Outcome::Unknown(UnknownReason::Other(format!("{reason}{SEPARATOR}{json}")))
        }
        Outcome::Unknown(reason @ UnknownReason::AcquiredAs(_)) => {
            Outcome::Unknown(UnknownReason::Other(reason.to_string()))
        }
        _ => return outcome.serialize(output),
    };
    stored.serialize(output)
}

fn unfinished_json(outcome: &Outcome, received: &PartialResults) -> String {
    let PartialResults { results, rebalanced } = received.clone();
    let unfinished = Unfinished { outcome: outcome.without_partial_results(), results, rebalanced };
    serde_json::to_string(&unfinished).expect("an outcome is always writable as JSON")
}

/// Deserialises an outcome from its stored form. [`OpenAssignments`] completes the replies to assignments.
pub(crate) fn read<'de, D: Deserializer<'de>>(input: D) -> Result<Outcome, D::Error> {
    let mut outcome = Outcome::deserialize(input)?;
    if let Outcome::Ok(Reply::Balances(balances)) = &mut outcome {
        for (_, balance) in balances {
            balance.take_if(|number| *number == NO_BALANCE);
        }
    }

    let meant = match &outcome {
        Outcome::Fail(FailReason::Other(text)) => read_unfinished(text).filter(Outcome::is_fail),
        Outcome::Unknown(UnknownReason::Other(text)) => {
            read_unfinished(text).filter(Outcome::is_unknown).or_else(|| read_holder(text))
        }
        _ => None,
    };
    Ok(meant.unwrap_or(outcome))
}

fn read_unfinished(text: &str) -> Option<Outcome> {
    let (_, json) = text.rsplit_once(SEPARATOR)?;
    let Unfinished { outcome, results, rebalanced } = serde_json::from_str(json).ok()?;
    Some(outcome.with_partial_results(PartialResults { results, rebalanced }))
}

fn read_holder(text: &str) -> Option<Outcome> {
    let process = text.strip_prefix(ACQUIRED_AS)?.parse().ok()?;
    Some(Outcome::Unknown(UnknownReason::AcquiredAs(ProcessId(process))))
}

/// The processes that wait for the reply to an assignment. Only the call tells such a reply from the result
/// of a custom operation that has the same text.
#[derive(Default)]
pub(crate) struct OpenAssignments(BTreeSet<ProcessId>);

impl OpenAssignments {
    /// Follows the next event of a file, and gives the reply to an assignment its meaning.
    pub fn upgrade(&mut self, event: &mut Event) {
        match event {
            Event::Invoke { process, call: Call::Assign { .. }, .. } => {
                self.0.insert(*process);
            }
            Event::Complete { process, outcome } => {
                if self.0.remove(process)
                    && let Outcome::Ok(reply) = outcome
                    && let Some(resume) = read_resume(reply)
                {
                    *reply = Reply::Resumed(resume);
                }
            }
            _ => {}
        }
    }
}

fn read_resume(reply: &Reply) -> Option<Resume> {
    let text = reply.as_own()?;
    [Resume::Kept, Resume::Beginning, Resume::Rebalanced].into_iter().find(|resume| text == resume.text())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NodeId, Time, Value, jsonl};

    /// Writes an operation, and requires that both readers return its outcome.
    fn assert_is_read_back(call: Call, outcome: &Outcome) {
        let process = ProcessId(1);
        let mut writer = jsonl::Writer::new(Vec::new()).unwrap();
        writer.add(Time(1), Event::Invoke { process, node: NodeId(1), call }).unwrap();
        let completion = Event::Complete { process, outcome: outcome.clone() };
        writer.add(Time(2), completion.clone()).unwrap();
        let file = writer.finish().unwrap();

        assert_eq!(jsonl::read(&file[..]).unwrap().history.entries()[1].event, completion);
        let mut events = Vec::new();
        jsonl::scan_parallel(&file[..], |_, entry| {
            events.push(entry.event);
            Ok(())
        })
        .unwrap();
        assert_eq!(events[1], completion);
    }

    #[test]
    fn an_unfinished_transaction_keeps_its_kind_of_outcome_and_shows_its_results() {
        let results = vec![MopResult::Offset(Some(4)), MopResult::Messages(vec![(Key(1), 2, Value(3))])];
        let received = PartialResults { results, rebalanced: vec![Key(1)] };
        for (plain, text) in [
            (Outcome::Fail(FailReason::Aborted), "fail: aborted"),
            (Outcome::Unknown(UnknownReason::Timeout), "unknown: timeout"),
            (Outcome::Fail(FailReason::Other("a\u{1f}b".to_owned())), "fail: a\u{1f}b"),
        ] {
            assert_eq!((plain.partial_results(), plain.to_string().as_str()), (None, text));
            let partial = plain.clone().with_partial_results(received.clone());
            assert_eq!(partial.to_string(), format!("{text}, after [@4 [k1@2:3]]"));
            assert_eq!(partial.partial_results(), Some(&received));
            assert_eq!(partial.without_partial_results(), plain);

            assert_is_read_back(Call::Txn { mops: Vec::new() }, &plain);
            assert_is_read_back(Call::Txn { mops: Vec::new() }, &partial);
        }
    }

    #[test]
    fn missing_balances_and_holders_of_locks_are_read_back() {
        let balances = Reply::Balances(vec![(Key(0), Some(-1)), (Key(1), None)]);
        assert_is_read_back(Call::Balances, &Outcome::Ok(balances));
        let holder = UnknownReason::AcquiredAs(ProcessId(7));
        assert_is_read_back(Call::Release { key: Key(0) }, &Outcome::Unknown(holder));
    }

    #[test]
    fn only_the_reply_to_an_assignment_says_where_a_consumer_resumes() {
        for resume in [Resume::Committed, Resume::Kept, Resume::Beginning, Resume::Rebalanced] {
            let assignment = Call::Assign { keys: vec![Key(1)], shared: false };
            assert_is_read_back(assignment, &Outcome::Ok(resume.reply()));
            let text = resume.text().into();
            assert_is_read_back(Call::own("echo", &text), &Outcome::Ok(Reply::own(&text)));
        }
    }
}

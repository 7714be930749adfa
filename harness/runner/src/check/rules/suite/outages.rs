//! Decides whether a failed test has met an outage: an error, a reset or a timeout. Only that can excuse it.
//!
//! The requests of a test are those of the time in which it ran. Only the report of its runner can say when
//! that was. Without one, each test gets the requests of the whole pass.

use super::super::clock::Period;
use super::failures::Failure;
use history::Time;
use linux::net::{Exchange, Reception};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::time::Duration;
use systems::NodeVariables;

/// How many requests of a test are kept for its explanation.
const SHOWN_REQUESTS: usize = 12;
/// A test has given up waiting if it got the same answer so often, and for so long, and then no other one.
const POLLS: usize = 3;
const POLLING: Duration = Duration::from_millis(500);
/// The statuses in an error message that show an outage if the requests cannot be seen.
const STATUSES_OF_OUTAGE: [&str; 4] = ["500", "502", "503", "504"];

/// What a failed test has got from the system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Met {
    Outage,
    /// It has waited in vain, or has raised an exception while some test met an outage.
    LikelyOutage,
    /// Each of its requests was answered without an error.
    Answers,
    /// The same, but an earlier test of its pass has failed in an outage.
    AnswersAfterOutage,
    /// It has rejected a result, and the outages of its time may be those of other tests.
    Unclear,
    /// Its requests, or the answers to them, cannot be read.
    #[default]
    Unseen,
}

impl Met {
    pub fn is_excuse(self) -> bool {
        matches!(self, Met::Outage | Met::LikelyOutage)
    }
}

/// The requests of a pass.
pub struct Traffic<'t> {
    pub pass: Period,
    /// `None` if they cannot be observed.
    pub exchanges: Option<&'t [Exchange]>,
    pub nodes: &'t [NodeVariables],
    /// Whether the faults last, so that background work may be late.
    pub excuses_waiting: bool,
    /// Whether the pass has executed several tests.
    pub has_several_tests: bool,
}

impl Traffic<'_> {
    /// Fills in what each failed test of the pass has met, and its requests.
    pub fn assess(&self, failures: &mut [Failure]) {
        for index in 0..failures.len() {
            let own = self.of_test(&failures[index]);
            failures[index].met = self.met(index, failures, &own);
            failures[index].requests = self.last_requests(&own);
            let outage = own.iter().find(|exchange| exchange.reception.is_outage());
            failures[index].outage = outage.map(|exchange| self.described(exchange));
        }
    }

    fn period_of(&self, failure: &Failure) -> Period {
        failure.period.unwrap_or(self.pass)
    }

    fn of_test(&self, failure: &Failure) -> Vec<&Exchange> {
        let period = self.period_of(failure);
        let begin = self.pass.begin;
        let is_meanwhile = |exchange: &&Exchange| {
            period.overlaps(Period { begin: begin + exchange.begin, end: begin + exchange.end })
        };
        self.exchanges.unwrap_or_default().iter().filter(is_meanwhile).collect()
    }

    /// Returns what the failure with this index has met. The `failures` before it are assessed already.
    fn met(&self, index: usize, failures: &[Failure], own: &[&Exchange]) -> Met {
        let failure = &failures[index];
        if failure.is_of_connection() {
            return Met::Outage;
        }
        // A test that has got no answer at all has got no wrong one. Its fixture may have met the outage.
        if self.exchanges.is_some() && own.is_empty() {
            return Met::LikelyOutage;
        }

        let outages: Vec<Reception> =
            own.iter().map(|exchange| exchange.reception).filter(|got| got.is_outage()).collect();
        if !outages.is_empty() {
            return self.met_among(&outages, failure, failures);
        }
        if self.excuses_waiting && has_given_up(own) {
            return Met::LikelyOutage;
        }
        if self.exchanges.is_none() || own.iter().any(|exchange| exchange.reception == Reception::Unreadable)
        {
            let words = failure.message_words();
            let names_outage = STATUSES_OF_OUTAGE.iter().any(|status| words.contains(status));
            return if names_outage { Met::Outage } else { Met::Unseen };
        }
        let follows_outage = failures[..index].iter().any(|earlier| earlier.met.is_excuse());
        if follows_outage { Met::AnswersAfterOutage } else { Met::Answers }
    }

    /// Returns whether a test has met one of the `outages` of its time, which other tests may share.
    fn met_among(&self, outages: &[Reception], failure: &Failure, failures: &[Failure]) -> Met {
        let period = self.period_of(failure);
        let failed_meanwhile = failures.iter().filter(|other| self.period_of(other).overlaps(period)).count();
        let is_alone = !self.has_several_tests || failure.period.is_some() && failed_meanwhile == 1;
        let words = failure.message_words();
        let names_outage = outages.iter().any(|outage| words.contains(outage.to_string().as_str()));

        if is_alone || names_outage {
            Met::Outage
        } else if !failure.is_of_assertion() {
            Met::LikelyOutage
        } else {
            Met::Unclear
        }
    }

    fn described(&self, Exchange { server, request, reception, .. }: &Exchange) -> String {
        let node = self.nodes.iter().find(|node| node.ip == IpAddr::V4(*server.ip()));
        let to = node.map_or(server.to_string(), |node| node.name.clone());
        let what = request.as_ref().map_or("a connection".to_owned(), ToString::to_string);
        format!("{what} to {to}: {reception}")
    }

    /// Returns the time and a line for the last requests of a test. Repetitions share a line.
    fn last_requests(&self, own: &[&Exchange]) -> Vec<(Time, String)> {
        let groups =
            own.chunk_by(|one, other| one.request == other.request && one.reception == other.reception);
        let mut lines = Vec::new();
        for equal in groups.rev().take(SHOWN_REQUESTS) {
            let times = if equal.len() > 1 { format!(", {} times", equal.len()) } else { String::new() };
            lines.push((self.pass.begin + equal[0].begin, self.described(equal[0]) + &times));
        }
        lines.reverse();
        lines
    }
}

/// Returns whether a test has polled for a change that never came. That is a timeout, too.
fn has_given_up(own: &[&Exchange]) -> bool {
    let polls = own.chunk_by(|one, other| one.request == other.request);
    let mut last_answers =
        polls.filter_map(|polls| polls.chunk_by(|a, b| a.content == b.content).next_back());
    last_answers.any(|equal| equal.len() >= POLLS && equal[equal.len() - 1].end >= equal[0].begin + POLLING)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OK: Reception = Reception::Status(200);
    const BUSY: Reception = Reception::Status(503);

    /// Returns what tests have met that fail with these messages, each in the given seconds. There is one
    /// request in each second, with its reception and the content of its answer.
    fn met(tests: &[(&str, Option<(u64, u64)>)], got: Option<&[(Reception, u64)]>) -> Vec<Met> {
        let exchange = |(second, &(reception, content)): (u64, &(Reception, u64))| {
            let begin = Duration::from_millis(1_000 * second + 500);
            let server = "10.0.0.1:80".parse().unwrap();
            Exchange { begin, end: begin, server, request: None, reception, content }
        };
        let exchanges: Option<Vec<_>> = got.map(|got| (0..).zip(got).map(exchange).collect());
        let period = |(begin, end)| Period { begin: Time::from_secs(begin), end: Time::from_secs(end) };
        let mut failures: Vec<_> = tests
            .iter()
            .map(|(message, seconds)| Failure {
                period: seconds.map(period),
                ..Failure::named("t", "", message)
            })
            .collect();
        let traffic = Traffic {
            pass: period((0, 99)),
            exchanges: exchanges.as_deref(),
            nodes: &[],
            excuses_waiting: true,
            has_several_tests: tests.len() > 1,
        };
        traffic.assess(&mut failures);
        failures.iter().map(|failure| failure.met).collect()
    }

    #[test]
    fn only_an_error_a_reset_or_a_timeout_is_an_outage() {
        let twice = [("AssertionError: 2 != 1", None)];
        for (got, expected) in [
            (&[(OK, 1), (OK, 2)][..], Met::Answers),
            (&[(OK, 1), (Reception::Status(404), 2)], Met::Answers),
            (&[(BUSY, 1), (OK, 2)], Met::Outage),
            (&[(Reception::NoAnswer, 0)], Met::Outage),
            (&[(OK, 1), (OK, 1), (OK, 1)], Met::LikelyOutage),
            (&[(OK, 1), (OK, 1), (OK, 1), (OK, 2)], Met::Answers),
            (&[(Reception::Unreadable, 1)], Met::Unseen),
        ] {
            assert_eq!(met(&twice, Some(got)), [expected], "{got:?}");
        }
        assert_eq!(met(&twice, None), [Met::Unseen]);
        assert_eq!(met(&[("AssertionError: 503 != 200", None)], None), [Met::Outage]);
    }

    #[test]
    fn the_outage_of_one_test_does_not_excuse_another() {
        let [status, twice] = ["AssertionError: 503 != 200", "AssertionError: 2 != 1"];
        let [first, second] = [Some((0, 1)), Some((2, 3))];
        let got = [(OK, 1), (OK, 2), (BUSY, 3)];
        assert_eq!(met(&[(twice, first), (status, second)], Some(&got)), [Met::Answers, Met::Outage]);
        assert_eq!(met(&[(twice, None), (status, None)], Some(&got)), [Met::Unclear, Met::Outage]);
        let many = [(BUSY, 1), (BUSY, 2), (BUSY, 3), (OK, 4)];
        assert_eq!(met(&[(twice, None), (status, None)], Some(&many)), [Met::Unclear, Met::Outage]);

        let got = [(BUSY, 1), (OK, 2), (OK, 3)];
        assert_eq!(
            met(&[(status, first), (twice, second)], Some(&got)),
            [Met::Outage, Met::AnswersAfterOutage]
        );
    }
}

//! Decides whether a test suite that has exited with 0 has really tested the system under faults.
//!
//! One execution of the suite is a *pass*. A successful pass proves nothing in three cases:
//!
//! * It ran no test, because all tests were skipped or cached ([`ran_no_test`]).
//! * Tests have failed, but a pipe or a script has dropped the exit code ([`hides_failure`]).
//! * No pass was in contact with the nodes during a fault ([`missed_the_faults`]).
//!
//! The first two cases are recognised by the summary lines of common test runners.

pub mod ending;
pub mod excuses;
pub mod explanation;
pub mod failures;
pub mod in_service;
pub mod leftovers;
pub mod log;
mod names;
pub mod outages;
pub mod reports;

use super::answers::Answer;
use crate::check::fault_results::{FaultAttempt, FaultResult};
use history::{FaultKind, NodeId, Time};
use regex::{Captures, Match, Regex};
use std::sync::LazyLock;
use std::time::Duration;

/// How long after the last repair a run of a suite may begin, and still count as one under faults: some
/// faults take no time.
const AFTERMATH: Duration = Duration::from_secs(1);

/// Compiles the alternatives into one regex. `^` and `$` match at each line, and classes are ASCII only.
fn any_of(patterns: &[&str]) -> Regex {
    Regex::new(&format!("(?m-u){}", patterns.join("|"))).expect("the patterns are constant")
}

/// Returns the first capture group that has matched. It is for a regex with one group in each alternative.
pub fn first_group<'t>(captures: Captures<'t>) -> Option<Match<'t>> {
    captures.iter().skip(1).flatten().next()
}

/// Lines by which test runners report that they ran no test, in all or in one package.
static NO_TEST: LazyLock<Regex> = LazyLock::new(|| {
    any_of(&[
        // pytest
        r"^=* ?(no tests ran|\d+ (skipped|deselected)[ ,a-z0-9]*) in [\d.]+s",
        r"^collected 0 items",
        // unittest, Go and Cargo
        r"^Ran 0 tests",
        r"\[no test files\]|\[no tests to run\]|^ok\s+[!-~]+\s+\(cached\)",
        r"^test result: ok\. 0 passed",
        // Jest, Vitest, Mocha, Node and TAP
        r"^No tests? (files )?found|^Tests:\s+\d+ skipped",
        r"^\s*0 passing|^(#|(?u:ℹ)) pass 0$|^1\.\.0\b",
        // Maven, Gradle, RSpec, PHPUnit, CTest and .NET
        r"\] (No tests to run|Tests are skipped)",
        r"^> Task [!-~]*[tT]est (UP-TO-DATE|FROM-CACHE|NO-SOURCE|SKIPPED)",
        r"^0 examples,|^No tests executed|^No tests were found|^No test is available",
    ])
});

/// Lines by which test runners report that they ran some tests.
static SOME_TEST: LazyLock<Regex> = LazyLock::new(|| {
    any_of(&[
        r"\b[1-9]\d* (passed|failed|xfailed|errors?|passing|failing|examples?)\b",
        r"^(ok|FAIL)\s+[!-~]+\s+[\d.]+s(\s+coverage[ -~]*)?$",
        r"^(#|(?u:ℹ)) (pass|fail) [1-9]",
        r"^> Task [!-~]*[tT]est( FAILED)?$",
    ])
});

/// The summaries of unittest and Maven, which count skipped tests as run.
static COUNTS: LazyLock<Regex> = LazyLock::new(|| {
    any_of(&[
        r"^Ran (\d+) tests? in [\d.]+s\s+(?:OK \(skipped=(\d+))?",
        r"Tests run: (\d+), Failures: \d+, Errors: \d+, Skipped: (\d+)",
    ])
});

/// The summaries of pytest, unittest, Go and Cargo after a failure.
static FAILURE: LazyLock<Regex> = LazyLock::new(|| {
    any_of(&[
        r"^=* ?([ ,a-z0-9]*, )?[1-9]\d* (failed|errors?)[ ,a-z0-9]* in [\d.]+s",
        r"^FAILED \((failures|errors)=|^FAIL$|^test result: FAILED",
    ])
});

/// Returns the text without the codes for colours.
fn plain(output: &str) -> std::borrow::Cow<'_, str> {
    static COLOUR: LazyLock<Regex> = LazyLock::new(|| any_of(&[r"\x1b\[[0-9;?]*[A-Za-z]"]));
    COLOUR.replace_all(output, "")
}

/// Returns whether an output is that of a test runner, and not of a plain script.
pub fn is_of_runner(output: &str) -> bool {
    SOME_TEST.is_match(output) || COUNTS.is_match(output)
}

/// Returns whether a runner has run any test that has not failed.
fn has_successes(output: &str) -> bool {
    static PASSED: LazyLock<Regex> = LazyLock::new(|| {
        any_of(&[r"\b[1-9]\d* (passed|passing)\b", r"^ok\s|^ *--- PASS", r"^(#|(?u:ℹ)) pass [1-9]"])
    });
    let total: Option<usize> = COUNTS
        .captures_iter(output)
        .filter_map(first_group)
        .filter_map(|total| total.as_str().parse().ok())
        .max();
    PASSED.is_match(output) || total.is_some_and(|total| total > failures::read(output).len())
}

/// Returns why a run tested nothing, if its output shows that.
pub fn ran_no_test(output: &str) -> Option<String> {
    let output = plain(output);
    let mut empty_summary = None;
    for counts in COUNTS.captures_iter(&output) {
        let numbers: Vec<&str> = counts.iter().skip(1).flatten().map(|number| number.as_str()).collect();
        let total = numbers[0];
        let skipped = numbers.get(1).copied().unwrap_or("0");
        // Equal numbers usually mean that all tests were skipped. But unittest counts a skipped class as
        // skipped without adding its tests to the total, so a sign of an executed test overrules them.
        let has_success =
            ending::marks_of_executed_tests(&output) > 0 || !ending::passed_tests(&output).is_empty();
        if total != skipped || total != "0" && has_success {
            return None;
        }
        empty_summary = counts.get(0);
    }

    let evidence = empty_summary.or_else(|| NO_TEST.find(&output))?;
    if SOME_TEST.is_match(&output) {
        return None;
    }
    let shown = evidence.as_str().split_whitespace().collect::<Vec<_>>().join(" ");
    Some(format!(
        "it ran no test ({shown:?}); select tests that use the system, do not skip them while it is down, and turn off \
         cached results, as with `go test -count=1`"
    ))
}

/// Returns why a run with the exit code 0 has not passed, if one of its streams ends with a report of
/// failures.
pub fn hides_failure(stream: &str) -> Option<String> {
    let last = plain(stream.trim_end().lines().last()?);
    if !FAILURE.is_match(&last) {
        return None;
    }
    Some(format!(
        "it exited with 0, but printed {last:?}; pass on the exit code of the tests, in a pipe with `bash -o pipefail`"
    ))
}

/// A run of a suite that has passed.
#[derive(Debug, Clone, Copy)]
pub struct Pass {
    pub begin: Time,
    pub end: Time,
    /// When a node last sent data to the machine of the clients.
    pub answer: Answer<Time>,
}

impl Pass {
    /// Returns the latest time at which the pass may have been in contact with a node; `None` if it certainly
    /// had no contact.
    fn last_contact(&self, faults: &[&FaultAttempt], nodes: &[NodeId]) -> Option<Time> {
        match self.answer {
            Answer::At(time) => Some(time),
            Answer::None => None,
            Answer::Unobserved if nodes.iter().all(|node| self.was_down_throughout(*node, faults)) => None,
            Answer::Unobserved => Some(self.end),
        }
    }

    /// Returns whether one of the faults has stopped a node for the whole pass.
    fn was_down_throughout(&self, node: NodeId, faults: &[&FaultAttempt]) -> bool {
        faults.iter().any(|fault| {
            let stops = matches!(fault.kind, FaultKind::Kill | FaultKind::Crash | FaultKind::Pause);
            let lasts = fault.seen <= self.begin && fault.until.is_none_or(|until| self.end <= until);
            stops && lasts && fault.victims.contains(&node)
        })
    }

    /// Returns whether the pass was running in the middle of a fault.
    fn covers_middle_of(&self, fault: &FaultAttempt) -> bool {
        let middle = fault.until.map_or(self.end, |until| fault.seen + until.since(fault.seen) / 2);
        self.begin <= middle && middle <= self.end
    }
}

/// Returns a message if these passes show nothing about the system under faults. `is_shared` means that the
/// observed answers of nodes may have been meant for other clients or nodes.
pub fn missed_the_faults(
    passes: &[Pass],
    faults: &[FaultAttempt],
    nodes: &[NodeId],
    is_shared: bool,
) -> Option<String> {
    let faults: Vec<&FaultAttempt> =
        faults.iter().filter(|fault| fault.result == FaultResult::Installed).collect();
    let first = faults.iter().map(|fault| fault.at).min()?;
    let last = faults.iter().map(|fault| fault.until.map_or(Time::NEVER, |until| until + AFTERMATH)).max()?;

    // An idle pass has succeeded without any contact with the nodes.
    let idle = passes.iter().find(|pass| pass.last_contact(&faults, nodes).is_none());
    for pass in passes {
        let Some(contact) = pass.last_contact(&faults, nodes) else { continue };
        let has_met_fault = if idle.is_none() {
            pass.begin <= last && contact >= first
        } else {
            // An idle pass shows that the suite can succeed without the system. Then a pass counts only if it
            // ran in the middle of a fault, and got an answer after that fault had taken effect.
            !is_shared && faults.iter().any(|fault| pass.covers_middle_of(fault) && contact >= fault.seen)
        };
        if has_met_fault {
            return None;
        }
    }

    Some(match idle {
        Some(Pass { begin, end, .. }) => format!(
            "it passed from {begin} to {end} without an answer of any node; let it use the addresses in TRIBUNAL_HOST_… or TRIBUNAL_SERVICE_…, turn \
             off cached results, and let it wait while the system is down"
        ),
        None => "it did not work with the system during any fault; raise --time-limit".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_of_test_runners_show_whether_a_test_ran() {
        for output in [
            "sss\n3 skipped in 0.01s\n",
            "\x1b[33m===== \x1b[1m2 skipped\x1b[0m, 1 deselected, 1 warning in 0.12s =====\x1b[0m\n",
            "Ran 0 tests in 0.000s\n\nOK\n",
            "Ran 2 tests in 0.001s\n\nOK (skipped=2)\n",
            "?   \tshop/cmd\t[no test files]\nok  \tshop\t(cached)\n",
            "ok  \tshop\t0.002s [no tests to run]\n",
            "test result: ok. 0 passed; 0 failed; 4 ignored\n",
            "No tests found, exiting with code 0\n",
            "ℹ tests 0\nℹ pass 0\nℹ fail 0\n",
            "[WARNING] Tests run: 3, Failures: 0, Errors: 0, Skipped: 3\n",
            "> Task :app:test UP-TO-DATE\n",
        ] {
            assert!(ran_no_test(output).is_some(), "{output}");
        }
        for output in [
            "",
            "1 passed, 3 skipped in 0.01s\n",
            "3 skipped, 1 error in 0.01s\n",
            "Ran 20 tests in 0.001s\n\nOK (skipped=2)\n",
            "Ran 2 tests in 0.001s\n\nOK\n",
            "?   \tshop/cmd\t[no test files]\nok  \tshop\t0.210s\n",
            "test result: ok. 10 passed; 0 failed\ntest result: ok. 0 passed; 0 failed\n",
            "[INFO] No tests to run.\n[INFO] Tests run: 3, Failures: 0, Errors: 0, Skipped: 0\n",
            "Tests:       1 skipped, 2 passed, 3 total\n",
            "> Task :lib:test NO-SOURCE\n> Task :app:test\n",
        ] {
            assert_eq!(ran_no_test(output), None, "{output}");
        }
    }

    #[test]
    fn only_the_last_summary_can_contradict_the_exit_code() {
        assert!(hides_failure("F.\n1 failed, 1 passed in 0.1s\n").is_some());
        assert!(hides_failure("FAILED (errors=1)\n").is_some());
        assert_eq!(hides_failure("1 failed in 0.1s\n1 passed, 1 xfailed in 0.1s\n"), None);
    }

    #[test]
    fn a_suite_must_have_worked_with_the_nodes_under_faults() {
        let at = Time::from_secs;
        let nodes = NodeId::all(2);
        let missed = |victims: u16, is_shared, passes: &[(u64, u64, Answer<Time>)]| {
            let kill = FaultAttempt {
                index: 0,
                at: at(10),
                seen: at(10),
                until: Some(at(20)),
                kind: FaultKind::Kill,
                fault: String::new(),
                victims: NodeId::all(victims),
                moment: None,
                result: FaultResult::Installed,
                evidence: String::new(),
            };
            let pass = |&(begin, end, answer): &_| Pass { begin: at(begin), end: at(end), answer };
            missed_the_faults(&passes.iter().map(pass).collect::<Vec<_>>(), &[kill], &nodes, is_shared)
                .is_some()
        };
        let answered = |begin, end| (begin, end, Answer::At(at(end)));

        assert!(!missed(2, false, &[answered(9, 21)]), "it waited for the repair");
        assert!(!missed(1, true, &[answered(11, 12)]), "another node answered");
        assert!(missed(1, false, &[answered(1, 2), answered(30, 31)]), "before and after");
        assert!(missed(1, false, &[(1, 30, Answer::At(at(2)))]), "it only began with the system");

        let skips = [answered(9, 11), (12, 13, Answer::None), answered(19, 21)];
        assert!(missed(2, false, &skips));
        let tolerant = [(12, 13, Answer::None), answered(14, 16)];
        assert!(!missed(1, false, &tolerant) && missed(1, true, &tolerant));

        let unobserved = [(9, 11, Answer::Unobserved), (14, 16, Answer::Unobserved)];
        assert!(missed(2, false, &unobserved) && !missed(1, false, &unobserved));
    }
}

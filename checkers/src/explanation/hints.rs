//! Hints at the end of an explanation or of the reason for an unknown verdict, for histories that seem to be
//! recorded or read with wrong settings. They never change a verdict.

use history::{FailReason, Outcome, Value};

/// Substrings of failure reasons after which the operation may have taken effect.
const UNCLEAR: [&str; 16] = [
    "timeout",
    "timed-out",
    "timedout",
    "time-out",
    "deadline",
    "reset",
    "closed",
    "broken-pipe",
    "eof",
    "disconnect",
    "connection-lost",
    "socket",
    "no-response",
    "interrupt",
    "indeterminate",
    "unknown",
];

/// Substrings of failure reasons which show that the request was never sent. They override [`UNCLEAR`].
const NEVER_SENT: [&str; 3] = ["refused", "unknown-host", "connect-time"];

/// What to change if a violation depends on which processes are one client, to be appended to a sentence.
pub(crate) const NAME_CLIENTS: &str = "; name the client in the results of calls on locks: {:client \"a\"}";

/// Returns why a verdict is unknown if the history has too little to check: the `cause`, and what to change.
pub(crate) fn too_little(cause: impl std::fmt::Display) -> String {
    format!(
        "{cause}; see whether such operations are missing or failed (--model stats), and record more of them"
    )
}

/// Returns why a verdict is unknown if the history ends too early: the `cause`, and what to change.
pub(crate) fn ends_early(cause: impl std::fmt::Display) -> String {
    format!(
        "{cause}; repair all faults at the end, give the system more time to recover, and then read everything"
    )
}

/// Returns the reason of a failed operation, if the operation may have taken effect all the same.
pub(crate) fn ambiguous_failure(outcome: &Outcome) -> Option<&str> {
    let Outcome::Fail(FailReason::Other(reason)) = outcome else { return None };
    let plain = history::typed::name(reason);
    let is_unclear = UNCLEAR.iter().any(|part| plain.contains(part))
        && !NEVER_SENT.iter().any(|part| plain.contains(part));
    if is_unclear { Some(reason) } else { None }
}

/// Returns the hint that an operation which was recorded as failed may have taken effect. `reason` is the
/// result of [`ambiguous_failure`]. Begins with a space, and is empty if `reason` is `None`.
pub(crate) fn misrecorded(reason: Option<&str>) -> String {
    let Some(reason) = reason else { return String::new() };
    format!(
        " An operation failed with the reason \"{reason}\", after which it may have taken effect: record an \
         operation as :info (unknown) if its outcome is not known."
    )
}

/// Returns the hint to use `--initial`, for a value that was read before any write had completed. Begins with
/// a space.
pub(crate) fn initial(value: Value) -> String {
    format!(
        " {value} was read before any write had completed: if registers hold {value} in the beginning, use --initial {value}."
    )
}

/// Replaces the hint to use `--initial` in an explanation. In a run of Tribunal, each register begins empty.
pub fn blame_old_data(story: &mut String) {
    let Some(start) = story.find("if registers hold ") else { return };
    let Some(length) = story[start..].find('.') else { return };
    story.replace_range(start..start + length, "the nodes may have begun with the data of an earlier run");
}

/// Why a checker that only counts or measures calls has no verdict.
pub(crate) const NO_CALLS: &str = "the history contains no calls; record one with operations of clients";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_that_leave_the_outcome_open_are_recognised() {
        for (reason, open) in [
            ("timeout", true),
            ("Read timed out", true),
            ("java.net.SocketTimeoutException", true),
            ("connection reset by peer", true),
            ("connection refused", false),
            ("no-host-available", false),
            ("duplicate-key", false),
            ("aborted", false),
        ] {
            let failure = Outcome::Fail(FailReason::Other(reason.to_owned()));
            assert_eq!(ambiguous_failure(&failure).is_some(), open, "{reason}");
        }
        assert_eq!(ambiguous_failure(&Outcome::Fail(FailReason::Unreachable)), None);
        assert_eq!(misrecorded(None), "");
        assert!(misrecorded(Some("timeout")).contains(":info (unknown)"));
    }
}

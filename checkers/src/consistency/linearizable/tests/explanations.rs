//! Tests of the exact text of explanations.

use crate::testing::{events_of, failing_with, spaced};
use crate::{Checker, Linearizable};
use history::text;

/// Returns the explanation of the only anomaly, with a tenth of a second between events.
fn explanation(script: &str) -> String {
    let history = spaced(100_000_000, events_of(&text::parse(script).unwrap()));
    let report = Linearizable::default().report(&history);
    assert_eq!(report.anomalies.len(), 1, "{}", report.summary);
    format!("{}. {}", report.anomalies[0].name, report.anomalies[0].story)
}

#[test]
fn a_stale_read_is_explained_by_the_time_in_which_the_register_must_have_held_the_value() {
    assert_eq!(
        explanation("A:wk5 17[0,1]; C:wk5 9[2,3]; B:rk5 17[4,5]"),
        "stale read. p1 read 17 from k5, although 9 had replaced it. k5 must hold 17 from event 1 (0.100s), \
         when p0's write of 17 on n1 returned, until event 4 (0.400s), when p1's read of 17 on n1 was \
         invoked. Yet p2's write of 9 on n1 (events 2 and 3, 0.200s to 0.300s) took effect entirely in \
         between."
    );
}

#[test]
fn a_value_with_several_writers_may_have_replaced_another() {
    let story = explanation("A:w2[0,1]; A:w1[2,3]; B:r2[4,5]; C:r1[6,7]; A:w2[8,9]");
    assert!(story.starts_with("stale read. p2 read 1 from k0, although 2 had replaced it."), "{story}");
}

#[test]
fn a_value_may_be_held_by_several_operations_together() {
    assert_eq!(
        explanation("A:w1[0,?]; C:w2[1,5]; B:r2[2,4]; D:r2[3,6]; E:rnil[7,8]"),
        "stale read. p4 read nil from k0, although 2 had already replaced it. p1's read of 2 on n1 had returned by \
         event 4 (0.400s), before p4's read of nil on n1 was invoked at event 7 (0.700s)."
    );
}

#[test]
fn a_value_that_was_made_from_the_initial_one_is_not_called_replaced_by_an_older_write() {
    let story = explanation("A:w2[0,1]; B:cas(nil,1)[2,3]; C:r1[4,5]");
    assert!(!story.contains("already replaced") && story.contains("compare-and-set"), "{story}");
}

#[test]
fn a_failed_compare_and_set_counts_by_the_value_that_it_found() {
    assert_eq!(
        explanation("A:w2[0,?]; B:cas(7,9)[1,2]!2; C:rnil[3,4]"),
        "stale read. p2 read nil from k0, although 2 had already replaced it. p1's failed compare-and-set from 7 to 9 \
         (it found 2) on n1 had returned by event 2 (0.200s), before p2's read of nil on n1 was invoked at event 3 \
         (0.300s)."
    );
}

#[test]
fn a_value_that_was_never_written_differs_from_one_of_a_failed_write() {
    assert_eq!(
        explanation("A:w2[0,1]!; B:r1[2,3]"),
        "phantom value. p1 read 1 from k0, which was initially nil. But 1 was never written to it. 1 was read \
         before any write had completed: if registers hold 1 in the beginning, use --initial 1."
    );
    assert_eq!(
        explanation("A:w1[0,1]!; B:r1[2,3]"),
        "aborted read. p1 read 1 from k0. p0's failed write of 1 on n1 (events 0 and 1, 0.000s to 0.100s) was to \
         write that, and what failed must never be seen."
    );
}

#[test]
fn a_hint_is_added_if_the_history_may_be_recorded_or_read_with_wrong_settings() {
    // No write had completed before 0 was read, and the later write of 0 failed.
    let initial = "if registers hold 0 in the beginning, use --initial 0.";
    for (script, has_hint) in [
        ("A:r0[0,1]; A:w5[2,3]; B:w0[4,5]!", true),
        ("A:r0[0,1]; A:w0[2,3]", true),
        ("A:cas(0,1)[0,1]", true),
        ("A:r0[0,1]; A:w1[2,3]; A:w1[4,5]; A:r2[6,7]", true),
        ("A:w5[0,1]; A:r0[2,3]", false),
        ("A:w0[0,1]!; A:r0[2,3]", false),
        ("A:w0[0,1]; A:w5[2,3]; A:r0[4,5]", false),
        ("A:w0[0,1]; A:rnil[2,3]", false),
    ] {
        assert_eq!(explanation(script).contains(initial), has_hint, "{script}: {}", explanation(script));
    }
    let history = failing_with(&text::parse("A:w1[0,1]!; B:r1[2,3]").unwrap(), "timeout");
    let report = Linearizable::default().report(&history);
    assert!(report.anomalies[0].story.contains("record an operation as :info (unknown)"), "{report:?}");
}

#[test]
fn a_lost_update_names_both_updates_and_why_one_of_unknown_outcome_counts() {
    assert_eq!(
        explanation("A:cas(nil,1)[0,?]; B:cas(nil,2)[1,2]; C:r1[3,4]"),
        "lost update. k0 held nil for one stretch of time only. Yet both p0's compare-and-set from nil to 1 \
         on n1 (event 0, 0.000s, never completed), whose value was read, and p1's compare-and-set from nil to \
         2 on n1 (events 1 and 2, 0.100s to 0.200s) replaced it. The second of them should have found the \
         value of the first: one of the two updates is lost."
    );
}

#[test]
fn a_violation_found_by_a_search_lists_the_operations_that_rule_out_every_order() {
    assert_eq!(
        explanation("A:w1[0,1]; B:w2[2,3]; C:w1[4,5]; D:w2[6,7]; E:r1[8,9]"),
        "not linearizable. Everything on k0 before event 9 (0.900s) can be explained. Then p4's read of 1 on \
         n1 returned, and no order of the operations explains all results any more. These 4 operations alone rule \
         out every order, whether the other changes took effect or not, given that k0 was initially nil: p0's write \
         of 1 on n1 (events 0 and 1, 0.000s to 0.100s); p2's write of 1 on n1 (events 4 and 5, 0.400s to 0.500s); p3's \
         write of 2 on n1 (events 6 and 7, 0.600s to 0.700s); p4's read of 1 on n1 (events 8 and 9, 0.800s to \
         0.900s)."
    );
}

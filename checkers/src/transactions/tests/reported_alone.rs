//! One fault of a database is reported as one anomaly, without others that only follow from it.

use crate::{Checker, Isolation, ListAppend, RwRegister};
use history::text;

/// Returns the names of all anomalies, in the order of the report.
fn names(checker: &dyn Checker, text: &str) -> String {
    let history = text::parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    let report = checker.report(&history);
    report.anomalies.iter().map(|anomaly| anomaly.name.as_str()).collect::<Vec<_>>().join(", ")
}

#[test]
fn a_future_read_is_reported_alone() {
    for (text, strict, serializable) in [
        // The transaction's own later write, which another one replaced.
        ("A:[rx6 wx6][0,2]; B:[rx6 wx7][1,3]", "future-read", "future-read"),
        ("A:[rx6 wx6]; B:[rx6 wx7]; C:[rx7 wx8]", "future-read", "future-read"),
        ("A:[rx6 wx5 wx6]; B:[rx6 wx7]", "future-read", "future-read"),
        // Another transaction's write.
        ("A:[rx6]; B:[wx6]", "G1c-realtime", ""),
        ("A:[rx6 wx7]; B:[wx6]; C:[rx7]", "G1c-realtime", ""),
        ("A:[rx6]; B:[wx5]; C:[rx5 wx6]", "G1c-realtime", ""),
    ] {
        assert_eq!(names(&RwRegister::default(), text), strict, "{text}");
        assert_eq!(names(&RwRegister::new(Isolation::Serializable), text), serializable, "{text}");
    }
    for (text, strict) in [
        ("A:[rx6 ax6][0,2]; B:[rx6 ax7][1,3]; B:[rx6,7]", "future-read"),
        ("A:[ax5]; A:[rx5,6 ax6]; B:[rx5,6 ax7]; B:[rx5,6,7]", "future-read"),
        ("A:[rx6]; B:[ax6]", "G1c-realtime"),
    ] {
        assert_eq!(names(&ListAppend::default(), text), strict, "{text}");
    }
}

#[test]
fn an_intermediate_read_is_reported_alone() {
    for text in [
        "A:[ax1 ax2]; B:[rx1]",
        "A:[ax1 ax2]; B:[rx1]; B:[rx1,2]",
        "A:[ax1 ax2]; B:[ax3]; C:[rx1]; C:[rx1,2,3]",
    ] {
        assert_eq!(names(&ListAppend::default(), text), "G1b", "{text}");
    }
    for text in ["A:[wx1 wx2]; B:[rx1]", "A:[wx1 wx2]; B:[rx1 wx3]; C:[rx3]"] {
        assert_eq!(names(&RwRegister::default(), text), "G1b", "{text}");
    }
}

#[test]
fn reading_a_failed_write_is_no_lost_update() {
    let text = "A:[wx9]!; A:[rx9 wx1]; B:[rx9 wx2]; C:[rx2]";
    assert_eq!(names(&RwRegister::default(), text), "G1a, G1a");
    // Two transactions that certainly replaced one version did lose an update.
    let text = "A:[wx1]; B:[rx1 wx2][2,4]; C:[rx1 wx3][3,5]";
    assert!(names(&RwRegister::default(), text).contains("lost-update"));
    assert!(names(&RwRegister::new(Isolation::UpdateAtomic), text).contains("lost-update"));
    assert_eq!(names(&RwRegister::new(Isolation::ReadAtomic), text), "");
}

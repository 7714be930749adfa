mod broker;
mod oracle;

use super::*;
use crate::Verdict;
use crate::testing::anomaly_names;
use crate::testing::cases::cases;
use crate::testing::script::script;
use history::{Event, Outcome, Resume, Rng, TimedEvent};
use std::collections::BTreeMap;

fn shown(history: &History) -> String {
    history.entries().iter().map(|entry| format!("{}\n", entry.event)).collect()
}

#[test]
fn random_histories_get_the_verdict_of_the_oracle() {
    let mut verdicts = BTreeMap::new();
    let mut names = BTreeMap::new();
    for seed in 0..cases(100_000) {
        let mut rng = Rng::new(seed);
        let bug = rng.pick(&broker::BUGS).copied().filter(|_| seed % 5 != 0);
        let (history, _) = broker::history(&mut rng, bug);

        let report = Log.report(&history);
        assert_eq!(
            report.verdict,
            oracle::verdict(&history),
            "seed {seed}, {bug:?}: {report}\n{}",
            shown(&history)
        );
        *verdicts.entry(report.verdict).or_insert(0) += 1;
        let mut found: Vec<String> = report.anomalies.into_iter().map(|anomaly| anomaly.name).collect();
        found.sort_unstable();
        found.dedup();
        for name in found {
            *names.entry(name).or_insert(0) += 1;
        }
    }
    println!("{verdicts:?} {names:?}");
    assert_eq!(
        (verdicts.len(), names.len()),
        (3, 13),
        "each verdict and anomaly occurs: {verdicts:?} {names:?}"
    );
}

#[test]
fn a_sound_broker_is_accused_at_no_time_and_is_valid_once_it_was_read() {
    let rebalanced = Outcome::Ok(Resume::Rebalanced.reply());
    let is_rebalance = |entry: &TimedEvent| matches!(&entry.event, Event::Complete { outcome, .. } if *outcome == rebalanced);
    for seed in 0..cases(20_000) {
        let (history, is_complete) = broker::history(&mut Rng::new(seed), None);
        let mut prefix = History::new();
        for entry in history.entries() {
            prefix.push(entry.time, entry.event.clone()).unwrap();
            // A file has a rebalance in the record of its transaction, so it cannot end between the two.
            if history.entries()[prefix.len()..].iter().take(2).any(is_rebalance) {
                continue;
            }
            let report = Log.report(&prefix);
            assert_ne!(report.verdict, Verdict::Invalid, "seed {seed}: {report}\n{}", shown(&prefix));
        }

        let report = Log.report(&history);
        let is_empty = report.summary.starts_with("no poll returned a message");
        assert!(!is_complete || is_empty || report.verdict == Verdict::Valid, "seed {seed}: {report}");
    }
}

#[test]
fn a_transaction_polls_only_what_can_have_committed() {
    for (text, name, explanation) in [
        (
            "A txn s1=1@0 p2@0=2 (; B txn s2=2@0 p3@0=3 (; C txn s3=3@0 p1@0=1; A ); B )",
            "G1c",
            "A call of p0 polled 2 from k2, which one of p1 sent. A call of p1 polled 3 from k3, which one of p2 sent. A call \
             of p2 polled 1 from k1, which one of p0 sent. So one",
        ),
        (
            "B txn p1@0=1; A txn s1=1@0",
            "future read",
            "A call of p1 polled 1 from k1, which one of p0 sent. But",
        ),
        (
            "A txn s1=1@0 p2@0=2 (; B txn p1@0=1; C txn s2=2@0; A )",
            "future read",
            "which one of p2 sent. But",
        ),
        ("A txn p1@0=1 s1=1@0", "precommitted read", "which it sent itself"),
    ] {
        let report = Log.report(&script(text));
        let [anomaly] = &report.anomalies[..] else { panic!("{text}: {report}") };
        assert!(anomaly.name == name && anomaly.story.contains(explanation), "{text}: {report}");
    }
    // The sends of two transactions may interleave, and another call may have sent the same message.
    for text in [
        "A txn s1=1@0 s2=3@1 (; B txn s1=2@1 s2=4@0; A ); C txn p1@0=1,1@1=2,2@0=4,2@1=3",
        "A txn s1=1@0; B txn s1=1@1 p1@0=1; C txn p1@0=1,1@1=1",
    ] {
        assert_eq!(Log.report(&script(text)).verdict, Verdict::Valid, "{text}");
    }
}

#[test]
fn a_summary_says_what_was_not_seen_or_not_checked() {
    for (text, verdict, summary) in [
        (
            "A txn s1=1@0; A txn s2=2@0; B txn p1@0=1; B txn p",
            Verdict::Unknown,
            "(2 at offset 0 of k2), although 2 later",
        ),
        (
            "A txn s1=1@0; B txn p1@0=1; A txn s1=2",
            Verdict::Unknown,
            "(2 of k1), and no poll succeeded after",
        ),
        ("A txn s1=1@0; B subscribe 1 ok; B txn p1@0=1", Verdict::Valid, "only within transactions"),
        ("A txn s1=1 s2=2 ?; B txn p1@0=1", Verdict::Valid, "1 messages of committed transactions"),
    ] {
        let report = Log.report(&script(text));
        assert!(report.verdict == verdict && report.summary.contains(summary), "{text}: {report}");
    }
}

#[test]
fn rebalances_crashes_and_unknown_sends_are_allowed() {
    let sent = "A txn s1=10@0; A txn s1=20@1; ";
    for (text, verdict, name) in [
        // The log moved during the transaction.
        ("B subscribe 1 ok; B txn p1@0=10,1@1=20 p1@0=10,1@1=20; B subscribe 1 ok", Verdict::Valid, ""),
        ("B subscribe 1 ok; B txn p1@0=10,1@1=20 p1@0=10,1@1=20", Verdict::Invalid, "went back"),
        ("B subscribe 1 ok; B txn p1@0=10,1@1=20 p1@0=10; B subscribe 2 ok", Verdict::Invalid, "went back"),
        (
            "B subscribe 1 ok; B txn p1@0=10,1@1=20 p1@0=10; C txn s2=5; B subscribe 1 ok",
            Verdict::Invalid,
            "went back",
        ),
        // Positions may move between two transactions of a subscriber, and after a new assignment.
        ("B subscribe 1 ok; B txn p1@0=10,1@1=20; B txn p1@0=10", Verdict::Valid, ""),
        ("B assign 1 ok; B txn p1@0=10,1@1=20; B assign 1 ok; B txn p1@0=10", Verdict::Valid, ""),
        ("B assign 1 ok; B txn p1@0=10,1@1=20; B txn p1@0=10", Verdict::Invalid, "went back"),
        // The call with an unknown outcome may have taken the first message.
        ("B txn p ?; C txn p1@1=20", Verdict::Unknown, ""),
        ("C txn p1@1=20; B txn p ?", Verdict::Invalid, "lost write"),
        ("C txn p1@1=20", Verdict::Invalid, "lost write"),
        ("A txn s1=30@2; B txn p ?; C txn p1@0=10,1@2=30", Verdict::Invalid, "lost write,skipped"),
        // The message was sent again after an unknown outcome, so both may be there.
        ("C txn s1=30 ?; D txn s1=30@3; B txn p1@0=10,1@1=20,1@2=30,1@3=30", Verdict::Valid, ""),
        ("C txn s1=30 ?; B txn p1@0=10,1@1=20,1@2=30", Verdict::Valid, ""),
        ("D txn s1=30@3; B txn p1@0=10,1@1=20,1@2=30,1@3=30", Verdict::Invalid, "duplicate"),
    ] {
        let report = Log.report(&script(&format!("{sent}{text}")));
        let found = anomaly_names(&report);
        assert_eq!(report.verdict, verdict, "{text}: {found} {}", report.summary);
        assert!(name.split(',').all(|name| found.contains(name)), "{text}: {found}");
    }
}

#[test]
fn messages_keep_their_offset_and_are_read_in_order() {
    let sent = "A txn s1=10@0; A txn s1=20@1; A txn s1=30@2; ";
    for (text, verdict, name) in [
        ("B txn p1@0=10,1@1=20,1@2=30", Verdict::Valid, ""),
        ("B txn p1@0=10; B txn p1@1=20 p1@2=30", Verdict::Valid, ""),
        (
            "B txn p1@0=10; C txn p1@0=20",
            Verdict::Invalid,
            "inconsistent offset,inconsistent offset,duplicate",
        ),
        ("C txn p1@5=10", Verdict::Invalid, "duplicate,lost write,lost write"),
        ("C txn s1=9@3 !; B txn p1@3=9", Verdict::Invalid, "aborted read"),
        ("B txn p1@0=10,1@1=20,1@2=30,1@9=99", Verdict::Invalid, "unsent message"),
        ("B txn p1@0=10,1@2=30", Verdict::Invalid, "lost write,skipped"),
        ("B txn p1@0=10,1@2=30; C txn p1@1=20", Verdict::Invalid, "skipped"),
        ("B txn p1@0=10; B txn p1@2=30; C txn p1@1=20", Verdict::Invalid, "skipped"),
        ("B assign 1 ok; B txn p1@0=10; B assign 1 ok; B txn p1@2=30; C txn p1@1=20", Verdict::Valid, ""),
        ("B txn p1@0=10,1@1=20; B txn p1@1=20", Verdict::Invalid, "went back"),
        ("B txn p1@0=10", Verdict::Unknown, ""),
        ("B txn s1=40@3 p1@3=40; C txn p1@0=10,1@1=20,1@2=30", Verdict::Invalid, "precommitted read"),
        ("A txn s1=1@0 ?; B txn r1=nil", Verdict::Unknown, ""),
        ("B txn s1=7 ?; C txn p1@0=10,1@1=20,1@2=30,1@3=7", Verdict::Valid, ""),
    ] {
        let report = Log.report(&script(&format!("{sent}{text}")));
        let wanted = if verdict == Verdict::Invalid { name } else { "" };
        let found = anomaly_names(&report);
        assert_eq!(report.verdict, verdict, "{text}: {}", report.summary);
        assert!(wanted.split(',').all(|name| found.contains(name)), "{text}: {found}");
    }
    let report = Log.check(&script("A txn s1=10@4; A txn s1=20@3; B txn p1@3=20,1@4=10"), &Budget::default());
    assert_eq!(report.anomalies[0].name, "sends out of order");
}

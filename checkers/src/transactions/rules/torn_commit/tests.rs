use super::*;
use crate::Verdict;
use crate::testing::{anomaly_names, at_millis, events_of, fault_events, installed, script::script};
use history::{FaultKind, Link};

#[test]
fn the_summary_calls_no_transaction_whole_that_was_only_partly_read() {
    for (read, ending) in [("r1=7 r2=7", "each as a whole"), ("r1=7", "keys without a final read")] {
        let report = TornCommit.report(&script(&format!("A txn w1=7 w2=7; B txn {read}")));
        assert!(report.summary.ends_with(ending), "{report}");
    }
}

#[test]
fn a_transaction_is_visible_as_a_whole() {
    for (text, verdict, name) in [
        ("A txn w1=7 w2=7; B txn r1=7 r2=7", Verdict::Valid, ""),
        // D8
        ("A txn w1=7 w2=7 ?; B txn r1=7 r2=nil", Verdict::Invalid, "torn commit"),
        ("A txn w1=5 w2=5; A txn w1=7 w2=7 ?; B txn r1=7 r2=5", Verdict::Invalid, "torn commit"),
        ("A txn w1=7 w2=7; A txn w2=8; B txn r1=7 r2=8", Verdict::Valid, ""),
        ("C txn w2=8 (; A txn w1=7 w2=7; C ); B txn r1=7 r2=8", Verdict::Valid, ""),
        ("A txn w1=7 w2=7; B txn r1=nil r2=nil", Verdict::Invalid, "lost commit"),
        // The transaction of unknown outcome may take effect after the first read, but not before it and
        // after it.
        ("D txn w3=1; A txn w1=7 w2=7 ?; B txn r1=nil r3=1; C txn r2=7", Verdict::Valid, ""),
        ("D txn w3=1; A txn w1=7 w2=7 ?; B txn r1=nil r2=7 r3=1", Verdict::Valid, ""),
        ("D txn w3=1; A txn w1=7 w2=7 ?; B txn r1=7 r3=1; C txn r2=nil", Verdict::Invalid, "torn commit"),
        ("D txn w3=1; A txn w1=7 w2=7; B txn r1=nil r3=1; C txn r2=7", Verdict::Invalid, "torn commit"),
        ("A txn w1=7 w2=7 ?; C txn w3=1; B txn r1=nil r2=nil r3=1", Verdict::Valid, ""),
        ("A txn w1=7 w2=7 !; B txn r1=7 r2=7", Verdict::Invalid, "aborted read"),
        ("A txn w1=7 w1=8; B txn r1=8", Verdict::Valid, ""),
        ("A txn w1=7; A txn w1=7; B txn r1=7", Verdict::Unknown, ""),
        ("A txn w1=7", Verdict::Unknown, ""),
    ] {
        let text = text.replace("; B", "; F final; B");
        let (before, after) = text.split_once("F final;").unwrap_or((&text, ""));
        let mut history = script(before.trim().trim_end_matches(';'));
        let mut time = history.len() as u64 * 1_000_000;
        history.push(history::Time(time), Event::Phase(Phase::Final)).unwrap();
        for entry in script(after).entries() {
            time += 1;
            history.push(history::Time(time), entry.event.clone()).unwrap();
        }
        let report = TornCommit.report(&history);
        assert_eq!((report.verdict, anomaly_names(&report).as_str()), (verdict, name), "{text}: {report}");
    }
}

/// Returns the history of a script in which the lines `wait SECONDS`, `cut`, `begin repair`, `repair` and
/// `final` may occur.
fn run(text: &str) -> History {
    let cut = Fault::Cut { links: vec![Link::between(NodeId(1), NodeId(2))], shape: "a link".into() };
    let mut millis = 0;
    let mut timed = Vec::new();
    for line in text.split("; ") {
        let events = match line {
            "cut" => fault_events(cut.clone(), installed()).to_vec(),
            "repair" => fault_events(Fault::Repair { kind: FaultKind::Partition }, installed()).to_vec(),
            "begin repair" => vec![Event::Inject(Box::new(cut.repair()))],
            "final" => vec![Event::Phase(Phase::Final)],
            _ => match line.strip_prefix("wait ") {
                Some(seconds) => {
                    millis += 1_000 * seconds.parse::<u64>().unwrap();
                    Vec::new()
                }
                None => events_of(&script(&line.replace(", ", "; "))),
            },
        };
        millis += 1;
        timed.extend(events.into_iter().map(|event| (millis, event)));
    }
    at_millis(timed)
}

#[test]
fn a_read_before_the_end_counts_unless_the_missing_write_may_have_been_late() {
    for (middle, names) in [
        ("A txn w1=3 w2=4 ?; B txn r1=3 r2=2", "torn commit"),
        ("A txn w1=3 w2=4; B txn r1=3 r2=2", "torn commit"),
        ("A txn w1=3 w2=4 ?; B txn r1=3 r2=2; wait 10; B txn r2=4", ""),
        ("A txn w1=3 w2=4 (, B txn r1=3 r2=2, A )", ""),
        ("A txn w1=3 w2=4 ?; B txn r1=3 r2=2 w2=7", ""),
        ("cut; A txn w1=3 w2=4 ?; B txn r1=3 r2=2; repair", ""),
        // Separate reads need no common snapshot, so only time can tell a late write from a lost one.
        ("A txn w1=3 w2=4 ?; B txn r1=3; wait 10; B txn r2=2", ""),
        ("A txn w1=3 w2=4 ?; B txn r1=3; wait 60; B txn r2=2", "torn commit"),
        ("A txn w1=3 w2=4 ?; B txn r1=3; cut; wait 60; repair; wait 10; B txn r2=2", ""),
        ("A txn w1=3 w2=4; B txn r2=4; wait 60; B txn r1=1 r2=2", "lost commit"),
        // A read of uncommitted data is left to the isolation checkers.
        ("A txn w1=3 w2=4 ?; B txn r1=3 r2=2; B txn r1=1; wait 60; B txn r2=2", ""),
        ("A txn w1=3 w2=4 ! (, B txn r1=3, A )", ""),
        ("A txn w1=3 w2=4 !; B txn r1=3", "aborted read"),
        ("A txn w1=3 w2=4 !; A txn w1=3 w2=4; B txn r1=3", ""),
        ("B txn r1=2", "garbage-read"),
    ] {
        let text = format!("C txn w1=1 w2=2; {middle}; C txn w1=5 w2=6; final; B txn r1=5 r2=6");
        let report = TornCommit.report(&run(&text));
        assert_eq!(anomaly_names(&report), names, "{middle}: {report}");
        assert_eq!(report.verdict == Verdict::Valid, names.is_empty(), "{middle}: {report}");
    }
}

#[test]
fn keys_are_read_again_until_a_missing_write_has_arrived_or_is_certainly_lost() {
    for (rest, count) in [
        ("B txn r1=3 r2=4", 0),
        ("B txn r1=1 r2=2", 0),
        ("B txn r1=3 r2=2", 2),
        ("B txn r2=2 r1=3", 2),
        ("B txn r1=3; B txn r2=2", 2),
        ("B txn r1=3 r2=2; B txn r2=4", 0),
        ("B txn r1=3 r2=2; wait 60; B txn r2=2", 0),
        ("B txn r1=3 r2=2; C txn w2=5; B txn r2=5", 0),
        ("cut; B txn r1=3 r2=2", 0),
        ("cut; B txn r1=3 r2=2; repair", 2),
        ("cut; B txn r1=3 r2=2; begin repair", 2),
    ] {
        let history = run(&format!("C txn w1=1 w2=2; A txn w1=3 w2=4 ?; {rest}"));
        assert_eq!(TornCommit::keys_to_read_again(&history).len(), count, "{rest}");
    }
}

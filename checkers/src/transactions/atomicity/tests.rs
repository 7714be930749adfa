use super::*;
use crate::testing::{anomaly_names, at_millis, events_of, fault_events, installed, script::script, spaced};
use history::{DiskFault, Fault, Injection, NodeId, Outcome, Phase, Reply};

/// Parses `1:began(2,3) 2:yes 1:heard2 2:commit` into records of transaction 7.
fn records(text: &str) -> Vec<Record> {
    let record = |(place, word): (usize, &str)| {
        let (node, step) = word.split_once(':').unwrap();
        let list = |text: &str| text.split(',').map(|node| NodeId(node.parse().unwrap())).collect();
        let step = match step {
            "yes" => Step::VotedYes,
            "no" => Step::VotedNo,
            "pre" => Step::PreCommitted,
            "commit" => Step::Committed,
            "abort" => Step::Aborted,
            "applied" => Step::Applied,
            other => match other.strip_prefix("heard") {
                Some(node) => Step::HeardYes(NodeId(node.parse().unwrap())),
                None => Step::Began(list(&other[6..other.len() - 1])),
            },
        };
        let time = Some(Time::from_millis(place as u64 * 10));
        Record { node: NodeId(node.parse().unwrap()), txn: Value(7), attempt: 0, step, time }
    };
    text.split_whitespace().enumerate().map(record).collect()
}

#[test]
fn records_that_exist_prove_violations_and_missing_ones_prove_nothing() {
    use Verdict::{Invalid, Unknown, Valid};
    let sound = "1:began(2,3) 2:yes 3:yes 1:heard2 1:heard3 1:commit 2:commit 3:commit";
    let open = "1:began(2,3) 2:yes 3:yes 1:commit 3:commit";
    for (log, clients, verdict, names) in [
        (sound, "A txn w1=7 w2=7", Valid, ""),
        (sound, "A txn w1=7 w2=7 ?", Valid, ""),
        (sound, "A txn w1=7 w2=7 !", Invalid, "AC1"),
        ("1:began(2,3) 2:yes 3:yes 2:commit 3:abort", "A txn w1=7 ?", Invalid, "AC1"),
        ("1:began(2) 2:no 1:abort 2:abort", "A txn w1=7", Invalid, "AC1"),
        ("1:began(2) 2:yes 2:commit 2:abort", "A txn w1=7 ?", Invalid, "AC2"),
        ("1:began(2,3) 2:yes 3:no 1:commit 2:commit", "A txn w1=7 ?", Invalid, "AC3"),
        ("1:began(2) 2:commit 2:yes", "A txn w1=7 ?", Invalid, "AC3"),
        ("1:began(2) 2:yes 1:abort 2:abort", "A txn w1=7 !", Invalid, "AC4"),
        ("1:began(2) 2:yes", "A txn w1=7 !", Invalid, "AC4"),
        (&format!("{sound} 2:applied 2:applied"), "A txn w1=7", Invalid, "duplicate effect"),
        // Nothing has committed.
        ("1:began(2,3) 2:yes 3:no 1:abort 2:abort 3:abort", "A txn w1=7 !", Unknown, ""),
        // n3 has no record at all.
        ("1:began(2,3) 2:yes 1:heard3 1:commit 2:commit", "A txn w1=7 ?", Unknown, ""),
        // Only the key can show that n2 has decided.
        (open, "A txn w1=7", Unknown, ""),
        (open, "A txn w1=7; B txn w1=8 !", Unknown, ""),
        (open, "A txn w1=7; B txn w1=8", Valid, ""),
        (open, "A txn w1=7; B txn r1=7", Valid, ""),
        ("1:began(2,3) 2:yes 3:yes", "A txn w1=7; B txn r1=7", Valid, ""),
    ] {
        let report = Atomicity { records: records(log), ..Atomicity::default() }.report(&script(clients));
        let found = anomaly_names(&report);
        assert_eq!((report.verdict, found.as_str()), (verdict, names), "{log}; {clients}: {report}");
    }
}

#[test]
fn an_old_value_is_a_lost_write_unless_its_node_may_have_been_in_doubt() {
    let whole = "1:began(2) 2:yes 1:commit 2:commit";
    let stale = "A txn w1=6; A txn w1=7; B txn r1=6";
    let unlocked = &format!("{stale}; A txn w1=8");
    for (older, newer, clients, names) in [
        (whole, "1:began(2) 1:commit", stale, "AC3"),
        (whole, "1:began(2) 2:yes 1:commit", unlocked, "AC1"),
        // No read shows that the write is missing.
        (whole, "1:began(2) 1:commit", "A txn w1=6; A txn w1=7; A txn w1=8", ""),
        // n2 has committed after the read, or may still do so.
        (whole, whole, unlocked, ""),
        (whole, "1:began(2) 2:yes 1:commit", stale, ""),
        (whole, "1:began(2) 2:yes 1:commit", &format!("{stale}; B txn r1=7; A txn w1=8"), ""),
        // n2 prunes its ledger, or presumes commits.
        ("1:began(2) 1:commit", "1:began(2) 1:commit", unlocked, ""),
        ("1:began(2) 2:yes 1:commit", "1:began(2) 2:yes 1:commit", unlocked, ""),
        ("2:began(2) 2:yes 2:commit", "1:began(2) 2:yes 1:commit", unlocked, ""),
    ] {
        let of_older = records(older).into_iter().map(|record| Record { txn: Value(6), ..record });
        let checker = Atomicity { records: of_older.chain(records(newer)).collect(), ..Atomicity::default() };
        assert_eq!(anomaly_names(&checker.report(&script(clients))), names, "{older}; {newer}; {clients}");
    }
}

#[test]
fn a_vote_stays_open_for_ever_only_if_its_key_is_locked_until_the_patience_is_over() {
    let log = records("1:began(2) 2:yes 1:commit");
    let checker = Atomicity { records: log, ..Atomicity::default() };
    for (last_call, seconds, verdict) in [
        ("C txn w1=9 !", PATIENCE.as_secs() - 1, Verdict::Unknown),
        ("C txn w1=9 !", PATIENCE.as_secs(), Verdict::Invalid),
        ("C txn w1=9", PATIENCE.as_secs(), Verdict::Valid),
    ] {
        let mut events = events_of(&script("A txn w1=7 ?"));
        events.push(Event::Phase(Phase::Final));
        events.extend(events_of(&script("B txn w1=8 !")));
        let late = events_of(&script(last_call)).into_iter().map(|event| (seconds * 1000, event));
        let report = checker.report(&at_millis(events.into_iter().map(|event| (0, event)).chain(late)));
        assert_eq!(report.verdict, verdict, "{last_call} after {seconds} s: {report}");
    }
}

#[test]
fn an_abort_under_a_fault_is_no_violation() {
    let skipped = fault_events(Fault::Kill { nodes: vec![NodeId(1)] }, Injection::Skipped(String::new()));
    let history = spaced(1, skipped.into_iter().chain(events_of(&script("A txn w1=7 !"))));
    let log = records("1:began(2) 2:yes 1:abort 2:abort");
    let checker = Atomicity { records: log, ..Atomicity::default() };
    assert_eq!(checker.report(&history).anomalies, []);
}

#[test]
fn an_abort_soon_after_a_repair_is_no_violation_and_a_later_one_is() {
    let slow = Fault::Sicken { nodes: vec![NodeId(2)], illness: DiskFault::SlowSyncs { delay_ms: 1_000 } };
    let repair = Fault::Repair { kind: slow.kind() };
    let names = |after: Duration| {
        let mut history = History::new();
        for (at, fault) in [(1, &slow), (2, &repair)] {
            for event in fault_events(fault.clone(), installed()) {
                history.push(Time::from_secs(at), event).unwrap();
            }
        }
        for entry in script("A txn w1=7 !").entries() {
            history.push(Time::from_secs(2) + after, entry.event.clone()).unwrap();
        }
        let checker =
            Atomicity { records: records("1:began(2) 2:yes 1:abort 2:abort"), ..Atomicity::default() };
        anomaly_names(&checker.report(&history))
    };
    // A sync that had begun takes the disk's delay, and then the nodes need time as after any fault.
    assert_eq!(names(Duration::from_millis(10)), "");
    assert_eq!(names(SETTLING + Duration::from_millis(900)), "");
    assert_eq!(names(SETTLING + Duration::from_millis(1_100)), "AC4");
}

/// Returns a history in which a transaction is acknowledged, and then the ledger of every node is read.
fn with_ledgers(text: &str, all: &[Record], nodes: &[u16], more: &[u16]) -> History {
    use history::{ProcessId, ledger::LogPage};
    let mut history = script(text);
    let mut time = history.len() as u64 * 1_000_000_000;
    let mut push = |event| {
        time += 1_000_000_000;
        history.push(Time(time), event).unwrap();
    };
    push(Event::Phase(Phase::Final));
    for node in nodes.iter().copied().map(NodeId) {
        let process = ProcessId(u32::from(node.0) + 50);
        let records: Vec<Record> = all.iter().filter(|record| record.node == node).cloned().collect();
        push(Event::Invoke { process, node, call: Call::Ledger { after: 0 } });
        let page = LogPage { node, records, more: more.contains(&node.0) };
        push(Event::Complete { process, outcome: Outcome::Ok(Reply::Ledger(page)) });
    }
    history
}

#[test]
fn ledgers_in_the_history_count_as_far_as_they_were_read() {
    let torn = "2:began(2,3) 2:yes 3:yes 2:commit 3:abort";
    let whole = "2:began(2,3) 2:yes 3:yes 2:commit 3:commit";
    let half = "2:began(2,3) 2:yes 2:commit";
    for (log, nodes, more, verdict, name) in [
        (whole, &[1, 2, 3][..], &[][..], Verdict::Valid, ""),
        (torn, &[1, 2, 3], &[], Verdict::Invalid, "AC1"),
        (half, &[1, 2, 3], &[], Verdict::Unknown, ""),
        // The ledger of n3 was not read, or not to its end.
        (whole, &[1, 2], &[], Verdict::Unknown, ""),
        (whole, &[1, 2, 3], &[3], Verdict::Unknown, ""),
    ] {
        let history = with_ledgers("A txn w1=7", &records(log), nodes, more);
        let report = Atomicity::default().report(&history);
        assert_eq!((report.verdict, anomaly_names(&report).as_str()), (verdict, name), "{log}: {report:?}");
    }
}

#[test]
fn a_record_counts_once_if_any_reading_of_its_ledger_returns_it() {
    let first = records("2:began(2,3) 2:yes 3:yes 2:commit 2:applied");
    for (second, names) in [(first.clone(), ""), (records("3:abort"), "AC1")] {
        let mut events = events_of(&with_ledgers("A txn w1=7 ?", &first, &[2, 3], &[]));
        let again = events_of(&with_ledgers("", &second, &[2, 3], &[]));
        events.extend(again.into_iter().filter(|event| *event != Event::Phase(Phase::Final)));
        assert_eq!(anomaly_names(&Atomicity::default().report(&spaced(1, events))), names);
    }
}

#[test]
fn attempts_at_one_transaction_are_distinguished() {
    let attempt = |records: Vec<Record>, attempt| -> Vec<Record> {
        records.into_iter().map(|record| Record { attempt, ..record }).collect()
    };
    let aborted = || attempt(records("1:began(1,2) 1:yes 2:no 1:abort 2:abort"), 1);
    let committed = |number| attempt(records("1:began(1,2) 1:yes 2:yes 1:commit 2:commit"), number);
    for (log, name) in [
        ([aborted(), committed(2)].concat(), ""),
        ([committed(2), committed(3)].concat(), "duplicate effect"),
    ] {
        let history = with_ledgers("A txn w1=7", &log, &[1, 2, 3], &[]);
        let report = Atomicity::default().report(&history);
        assert_eq!(anomaly_names(&report), name, "{report:?}");
    }
}

#[test]
fn records_that_do_not_fit_the_clients_or_name_no_participants_allow_no_verdict() {
    let torn = "1:began(1,2) 1:yes 2:yes 1:commit 2:abort";
    for (clients, log, verdict, summary) in [
        ("A txn w1=6 w2=7", torn, Verdict::Invalid, "AC1"),
        ("A txn w1=8 w2=8", torn, Verdict::Unknown, "transaction 7, which no client sent"),
        ("A txn w1=7 w2=7", &format!("{torn} 2:began(2,3)"), Verdict::Unknown, "n1 and n2 each have"),
        ("A txn w1=7 w2=7", "1:yes 1:commit 2:yes 2:commit", Verdict::Unknown, "a record `began`"),
    ] {
        let history = with_ledgers(clients, &records(log), &[1, 2, 3], &[]);
        let report = Atomicity::default().report(&history);
        assert!(report.verdict == verdict && report.summary.contains(summary), "{log}: {report:?}");
    }
}

#[test]
fn an_abort_is_undecided_if_the_history_cannot_have_faults_but_disagreement_is_a_violation() {
    for (log, verdict) in [
        ("1:began(2) 2:yes 1:abort 2:abort", Verdict::Unknown),
        ("1:began(2) 2:yes 1:commit 2:abort", Verdict::Invalid),
    ] {
        let checker = Atomicity { records: records(log), lacks_faults: true, ..Atomicity::default() };
        assert_eq!(checker.report(&script("A txn w1=7 !")).verdict, verdict, "{log}");
    }
}

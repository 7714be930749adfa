use super::*;
use crate::Verdict;
use crate::testing::{anomaly_names, events_of, fault_events, installed, script::script, spaced};
use history::{DiskFault, Fault, Injection, Phase};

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

fn with_final(text: &str) -> History {
    let mut history = script(text);
    history.push(Time::from_secs(50), Event::Phase(Phase::Final)).unwrap();
    history.push(Time::from_secs(60), Event::Phase(Phase::Done)).unwrap();
    history
}

#[test]
fn the_rules_of_atomic_commitment() {
    let sound = "1:began(2,3) 2:yes 3:yes 1:heard2 1:heard3 1:commit 2:commit 3:commit";
    for (name, log, client, verdict, anomalies) in [
        ("sound", sound, "A txn w1=7 w2=7", Verdict::Valid, ""),
        ("D1", "1:began(2,3) 2:yes 3:yes 2:commit 3:abort", "A txn w1=7 ?", Verdict::Invalid, "AC1"),
        ("D2", "1:began(2) 2:yes 2:commit 2:abort", "A txn w1=7 ?", Verdict::Invalid, "AC2"),
        ("D3", "1:began(2,3) 2:yes 1:commit 2:commit", "A txn w1=7 ?", Verdict::Invalid, "AC3"),
        ("late yes", "1:began(2) 2:commit 2:yes", "A txn w1=7 ?", Verdict::Invalid, "AC3"),
        ("D4", "1:began(2) 2:yes 1:abort 2:abort", "A txn w1=7 !", Verdict::Invalid, "AC4"),
        ("a no", "1:began(2,3) 2:yes 3:no 1:abort 2:abort 3:abort", "A txn w1=7 !", Verdict::Unknown, ""),
        ("D5", "1:began(2,3) 2:yes 3:yes 1:commit 3:commit", "A txn w1=7 ?", Verdict::Invalid, "AC5"),
        ("D6", sound, "A txn w1=7 w2=7 ?", Verdict::Valid, ""),
        ("D7", "1:began(2) 2:no 1:abort 2:abort", "A txn w1=7", Verdict::Invalid, "AC1"),
        ("client got aborted", sound, "A txn w1=7 w2=7 !", Verdict::Invalid, "AC1"),
        (
            "D10",
            "1:began(2,3) 3:yes 1:heard2 1:abort 3:abort",
            "A txn w1=7 ?",
            Verdict::Invalid,
            "forgotten prepare",
        ),
        (
            "D10c",
            "1:began(2,3) 3:yes 1:heard2 1:commit 3:commit",
            "A txn w1=7 ?",
            Verdict::Invalid,
            "AC1,AC3,forgotten prepare",
        ),
        ("D11", "1:began(2,3) 2:yes 3:yes 2:pre 3:abort", "A txn w1=7 ?", Verdict::Invalid, "AC4,NB"),
        ("D12", &format!("{sound} 2:applied 2:applied"), "A txn w1=7", Verdict::Invalid, "duplicate effect"),
    ] {
        let checker = Atomicity {
            records: records(log),
            nonblocking: true,
            grace: Duration::from_secs(5),
            may_abort: false,
        };
        let report = checker.report(&with_final(client));
        let mut names: Vec<&str> = report.anomalies.iter().map(|anomaly| anomaly.name.as_str()).collect();
        names.sort_unstable();
        // The cases D4 to D12 leave votes undecided on purpose, which is not what they test.
        names.retain(|found| *found != "AC5" || anomalies == "AC5");
        assert_eq!(
            (report.verdict, names.join(",").as_str()),
            (verdict, anomalies),
            "{name}: {}",
            report.summary
        );
    }
}

#[test]
fn a_coordinator_that_is_down_blocks_and_violates_nothing() {
    // D5: in doubt while the coordinator is down, then decided.
    let log = records("1:began(2) 2:yes 1:heard2 1:commit 2:commit");
    let checker = Atomicity { records: log, ..Atomicity::default() };
    let report = checker.report(&with_final("A txn w1=7 ?"));
    assert_eq!(report.verdict, Verdict::Valid);
    assert_eq!(report.measures.last().unwrap().1, "30 30 30");
    // Without a final phase it is unknown whether there was time enough.
    let log = records("1:began(2,3) 2:yes 3:yes 1:commit 3:commit");
    let checker = Atomicity { records: log, ..Atomicity::default() };
    assert_eq!(checker.report(&script("A txn w1=7 ?")).verdict, Verdict::Unknown);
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
    let open = "2:began(2,3) 2:yes 3:yes 2:commit";
    for (log, nodes, more, verdict, name) in [
        (whole, &[1, 2, 3][..], &[][..], Verdict::Valid, ""),
        (torn, &[1, 2, 3], &[], Verdict::Invalid, "AC1"),
        (half, &[1, 2, 3], &[], Verdict::Invalid, "AC3"),
        // The ledger of n3 was not read, or not to its end.
        (half, &[1, 2], &[], Verdict::Unknown, ""),
        (half, &[1, 2, 3], &[3], Verdict::Unknown, ""),
        (open, &[1, 2, 3], &[], Verdict::Invalid, "AC5"),
    ] {
        let history = with_ledgers("A txn w1=7", &records(log), nodes, more);
        let report = Atomicity::default().report(&history);
        assert_eq!((report.verdict, anomaly_names(&report).as_str()), (verdict, name), "{log}: {report:?}");
    }
}

#[test]
fn an_acknowledged_transaction_that_no_ledger_contains_is_lost() {
    let log = "1:began(1) 1:yes 1:commit";
    let history = with_ledgers("A txn w1=7; A txn w1=8", &records(log), &[1, 2, 3], &[]);
    let report = Atomicity::default().report(&history);
    let nodes: BTreeSet<NodeId> = history.ops().map(|op| op.node).collect();
    assert!(nodes.iter().all(|node| node.0 <= 3), "{nodes:?}");
    assert_eq!(report.anomalies.len(), 1, "{report:?}");
    assert!(report.anomalies[0].story.contains("Transaction 8"), "{report:?}");
    // Another node may store k2, and its ledger was not read.
    let history = with_ledgers("A txn w1=7; A txn w2=8", &records(log), &[1, 2, 3], &[]);
    let report = Atomicity::default().report(&history);
    assert_eq!(report.anomalies, [], "{report:?}");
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

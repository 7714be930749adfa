//! The histories that the clients of well-known tests write, and the verdicts on them.
//!
//! Every workload has a valid and an invalid history: `process type function value`, and more fields after a
//! semicolon.

use formats::{Format, Naming, Options, Scanned};
use history::jsonl::ReadError;
use history::{Event, History, Rng};
use std::sync::Arc;
use tribunal_checkers::catalog::{self, Guess};
use tribunal_checkers::{Budget, Checker, Log, Verdict};

/// Reads a history as Jepsen writes it. Returns it with the guessed model and the names of the file.
fn read(text: &str) -> (History, Guess, Arc<Naming>) {
    let mut history = History::new();
    let mut guess = Guess::default();
    let read = formats::scan(Format::Edn, records(text).as_bytes(), &Options::default(), |line, entry| {
        guess.observe(&entry.event);
        history.push(entry.time, entry.event).map_err(|source| ReadError::Malformed { line, source })
    });
    let Scanned { names, labels: events, .. } = read.unwrap_or_else(|error| panic!("{text}: {error}"));
    history.set_id_info(names.id_info());
    (history, guess, Arc::new(Naming { names, events }))
}

/// Reads a history and checks it against a model, or against the guessed one if `model` is empty.
fn verdict(text: &str, model: &str) -> (Verdict, String) {
    let (history, guess, naming) = read(text);
    let (model, level) = model.split_once(' ').map_or((model, None), |(model, level)| (model, Some(level)));
    let model = if model.is_empty() { guess.models()[0] } else { model };
    let checker =
        catalog::lookup(model).and_then(|entry| entry.checker(level, true)).expect("there is such a checker");
    let report = naming.scope(|| checker.check(&history, &Budget::default()));
    let actual = report.anomalies.iter().map(|anomaly| anomaly.name.as_str()).collect::<Vec<_>>();
    let events = history.entries().iter().map(|entry| format!("{}\n", entry.event)).collect::<String>();
    (report.verdict, format!("{model}: {} {actual:?}\n{events}", report.summary))
}

fn records(text: &str) -> String {
    let record = |line: &str| {
        let (line, more) = line.split_once(';').unwrap_or((line, ""));
        let mut fields = line.trim().splitn(4, ' ');
        let mut field = || fields.next().unwrap_or("nil");
        format!("{{:process {}, :type :{}, :f :{}, :value {},{more}}}\n", field(), field(), field(), field())
    };
    text.lines().filter(|line| !line.trim().is_empty()).map(record).collect()
}

#[track_caller]
fn check(model: &str, valid: &str, invalid: &str) {
    for (text, expected) in [(valid, Verdict::Valid), (invalid, Verdict::Invalid)] {
        let (actual, why) = verdict(text, model);
        assert_eq!(actual, expected, "{text}\n{why}");
    }
}

#[test]
fn linearizable_register() {
    let start = "0 invoke write [7 2]\n0 ok write [7 2]\n1 invoke cas [7 [2 3]]\n1 ok cas [7 [2 3]]\n\
                 2 invoke read [7 nil]\n2 ok read [7 ";
    check("", &format!("{start}3]"), &format!("{start}2]"));
}

#[test]
fn etcd_versioned_register() {
    let start = "0 invoke write [7 [nil 2]]\n0 ok write [7 [1 2]]\n1 invoke cas [7 [nil [2 3]]]\n1 ok cas [7 [2 [2 3]]]\n\
                 2 invoke read [8 [nil nil]]\n2 ok read [8 [nil nil]]\n2 invoke read [7 [nil nil]]\n2 ok read [7 ";
    check("", &format!("{start}[2 3]]"), &format!("{start}[1 2]]"));
}

#[test]
fn registers_of_vectors_and_maps() {
    let start = "0 invoke write [7 2]\n0 ok write [7 2]\n0 invoke cas [[7 2] {:a 1 :b #{1 2}}]\n\
                 0 ok cas [[7 2] {:a 1 :b #{1 2}}]\n2 invoke read nil\n2 ok read ";
    check("register", &format!("{start}{{:b #{{2 1}} :a 1}}"), &format!("{start}[7 2]"));
}

#[test]
fn causal() {
    let start = "0 invoke read-init [1 nil]\n0 ok read-init [1 0]\n0 invoke write [1 1]\n0 ok write [1 1]\n\
                 0 invoke read [1 nil]\n0 ok read [1 ";
    check("", &format!("{start}1]"), &format!("{start}0]"));
    check("sessions", &format!("{start}1]"), &format!("{start}0]"));
}

#[test]
fn causal_reverse() {
    let start = "0 invoke write [4 1]\n0 ok write [4 1]\n0 invoke write [4 2]\n0 ok write [4 2]\n\
                 1 invoke read [4 nil]\n1 ok read [4 ";
    check("insert-order", &format!("{start}[1]]"), &format!("{start}[2]]"));
}

#[test]
fn adya_g2() {
    let start = "0 invoke insert [5 [nil 1]]\n1 invoke insert [5 [2 nil]]\n0 ok insert [5 [nil 1]]\n1 ";
    check(
        "conditional-insert",
        &format!("{start}fail insert [5 [2 nil]]"),
        &format!("{start}ok insert [5 [2 nil]]"),
    );
}

#[test]
fn bank() {
    let start = "0 invoke read\n0 ok read {0 10, 1 0}\n0 invoke transfer {:from 0, :to 1, :amount 5}\n\
                 0 ok transfer {:from 0, :to 1, :amount 5}\n1 invoke read\n1 ok read ";
    check("", &format!("{start}{{0 5, 1 5}}"), &format!("{start}{{0 5, 1 0}}"));
    let old = start.replace("{0 10, 1 0}", "[10 0]");
    check("", &format!("{old}[5 5]"), &format!("{old}[5 0]"));
}

#[test]
fn long_fork() {
    let start = "0 invoke write [[:w 4 1]]\n0 ok write [[:w 4 1]]\n1 invoke write [[:w 5 1]]\n1 ok write [[:w 5 1]]\n\
                 2 invoke read [[:r 4 nil] [:r 5 nil]]\n2 ok read [[:r 4 1] [:r 5 nil]]\n\
                 3 invoke read [[:r 5 nil] [:r 4 nil]]\n3 ok read ";
    check("long-fork", &format!("{start}[[:r 5 1] [:r 4 1]]"), &format!("{start}[[:r 5 1] [:r 4 nil]]"));
}

#[test]
fn cycle_append_and_wr() {
    let start = "0 invoke txn [[:append 3 1] [:r 3 nil]]\n0 ok txn [[:append 3 1] [:r 3 [1]]]\n\
                 1 invoke txn [[:r 3 nil]]\n1 ok txn [[:r 3 ";
    check("", &format!("{start}[1]]]"), &format!("{start}nil]]"));
    let start = "0 invoke txn [[:w 3 1] [:r 3 nil]]\n0 ok txn [[:w 3 1] [:r 3 1]]\n1 invoke txn [[:r 3 nil]]\n1 ok txn [[:r 3 ";
    check("", &format!("{start}1]]"), &format!("{start}nil]]"));
}

#[test]
fn knossos_multi_register() {
    let start = "0 invoke txn [[:write :x 1] [:write :y 2]]\n0 ok txn [[:write :x 1] [:write :y 2]]\n\
                 1 invoke txn [[:read :x nil]]\n1 ok txn [[:read :x ";
    check("", &format!("{start}1]]"), &format!("{start}2]]"));
}

#[test]
fn kafka() {
    let start = "0 invoke send [[:send \"a\" 1]]\n0 ok send [[:send \"a\" [0 1]]]\n0 invoke send [[:send \"a\" 2]]\n\
                 0 ok send [[:send \"a\" [1 2]]]\n1 invoke crash\n1 info crash\n2 invoke debug-topic-partitions [\"a\"]\n\
                 2 ok debug-topic-partitions {\"a\" {}}\n2 invoke assign [\"a\"]; :seek-to-beginning? true\n\
                 2 ok assign [\"a\"]; :seek-to-beginning? true\n2 invoke poll [[:poll]]\n2 ok poll ";
    check(
        "",
        &format!("{start}[[:poll {{\"a\" [[0 1] [1 2]]}}]]"),
        &format!("{start}[[:poll {{\"a\" [[1 2]]}}]]"),
    );
}

#[test]
fn kafka_with_rebalances() {
    let start = "1 invoke send [[:send 0 7]]\n1 ok send [[:send 0 [0 7]]]\n1 invoke send [[:send 0 8]]\n\
                 1 ok send [[:send 0 [1 8]]]\n0 invoke subscribe [0]\n0 ok subscribe [0]\n0 invoke txn [[:poll] [:poll]]\n\
                 0 ok txn [[:poll {0 [[0 7] [1 8]]}] [:poll {0 [[0 7] [1 8]]}]]";
    check(
        "",
        &format!("{start}; :rebalance-log [{{:keys [0]}}]"),
        &format!("{start}; :rebalance-log [{{:keys [1]}}]"),
    );
    // The messages polled must still be those that were sent.
    let wrong = start.replace("{0 [[0 7] [1 8]]}]]", "{0 [[0 7] [1 9]]}]]");
    let (actual, why) = verdict(&format!("{wrong}; :rebalance-log [{{:keys [0]}}]"), "");
    assert_eq!(actual, Verdict::Invalid, "{why}");
}

/// Returns records for transactions such as `1 info [:send 0 [3 7]] [:poll]`, and other calls such as
/// `1 ok assign [0]`. Each ends before the next begins.
fn log_calls(calls: &str) -> String {
    let records = |call: &str| {
        let [process, kind, rest] = call.trim().splitn(3, ' ').collect::<Vec<_>>()[..] else {
            panic!("{call}")
        };
        if !rest.starts_with('[') {
            return format!("{process} invoke {rest}\n{process} {kind} {rest}\n");
        }
        let (mops, more) = rest.split_once(';').unwrap_or((rest, ""));
        format!("{process} invoke txn [{mops}]\n{process} {kind} txn [{mops}];{more}\n")
    };
    calls.split('|').map(records).collect()
}

#[track_caller]
fn expect_all(model: &str, cases: &[(String, &str)]) {
    for (text, expected) in cases {
        let (actual, why) = verdict(text, model);
        let is_right = match *expected {
            "valid" | "unknown" => actual.to_string() == *expected,
            anomaly => why.contains(&format!("{anomaly:?}")),
        };
        assert!(is_right, "{expected}:\n{text}\n{why}");
    }
}

#[test]
fn a_log_is_not_valid_until_its_acknowledged_messages_were_polled() {
    let sent = "0 ok [:send 0 [0 7]] | 0 ok [:send 0 [1 8]] | 0 ok [:send 1 [0 9]] | ";
    let seek = "2 ok assign [0 1]; :seek-to-beginning? true";
    let cases = [
        (format!("{seek} | 2 ok [:poll {{0 [[0 7] [1 8]] 1 [[0 9]]}}]"), "valid"),
        // The end of a log, a whole log, and all logs.
        (format!("{seek} | 2 ok [:poll {{0 [[0 7]] 1 [[0 9]]}}] | 2 ok [:poll {{}}]"), "unknown"),
        (format!("{seek} | 2 ok [:poll {{0 [[0 7] [1 8]]}}] | 2 ok [:poll {{1 []}}]"), "unknown"),
        (format!("{seek} | 2 ok [:poll {{}}]"), "unknown"),
        ("1 fail [:poll {1 [[0 9]]}] | 2 ok [:poll {0 [[0 7] [1 8]]}]".to_owned(), "unknown"),
        // A consumer that crashed may have taken the first message, but not from one that reads from the
        // beginning.
        ("1 info [:poll] | 2 ok [:poll {0 [[1 8]] 1 [[0 9]]}]".to_owned(), "unknown"),
        ("1 info [:poll {}] | 2 ok [:poll {0 [[1 8]] 1 [[0 9]]}]".to_owned(), "lost write"),
        (format!("1 info [:poll] | {seek} | 2 ok [:poll {{0 [[1 8]] 1 [[0 9]]}}]"), "lost write"),
    ];
    expect_all("", &cases.map(|(calls, expected)| (log_calls(&format!("{sent}{calls}")), expected)));
}

#[test]
fn transactions_that_did_not_succeed_show_offsets_and_messages() {
    let sent = "0 ok [:send 0 [0 7]] | 0 ok [:send 0 [2 8]] | ";
    let read = " | 9 ok [:poll {0 [[0 7] [2 8]]}]";
    let proof = " | 2 ok [:poll {1 [[0 6]]}]";
    let cases = [
        // A send counts once a poll proves that its transaction has committed.
        ("1 info [:send 0 [2 5]] [:send 1 6]".to_owned(), "valid"),
        ("1 fail [:send 0 [2 5]]".to_owned(), "valid"),
        (format!("1 info [:send 0 [2 5]] [:send 1 6]{proof}"), "inconsistent offset"),
        (format!("1 info [:send 0 [1 5]] [:send 1 6]{proof}"), "lost write"),
        (format!("1 info [:send 1 [4 6]]{proof}"), "duplicate"),
        (format!("3 fail [:send 2 5] | 1 info [:poll {{2 [[0 5]]}}] [:send 1 6]{proof}"), "aborted read"),
        // A poll always counts.
        ("1 fail [:poll {0 [[0 8]]}]".to_owned(), "inconsistent offset"),
        ("1 info [:poll {0 [[3 8]]}]".to_owned(), "duplicate"),
        ("1 info [:poll {0 [[2 8] [0 7]]}]".to_owned(), "went back"),
        ("1 info [:poll {0 [[2 8]]}] [:poll {0 [[0 7]]}]; :rebalance-log [{:keys [0]}]".to_owned(), "valid"),
        ("1 fail [:poll {1 [[0 4]]}]".to_owned(), "unsent message"),
        ("1 fail [:send 1 [0 4]] [:poll {1 [[0 4]]}]".to_owned(), "precommitted read"),
        // After an abort the consumer gets the same messages again.
        (
            "1 ok [:poll {0 [[0 7]]}] | 1 fail [:poll {0 [[2 8]]}] | 1 ok [:poll {0 [[2 8]]}]".to_owned(),
            "valid",
        ),
    ];
    expect_all("", &cases.map(|(calls, expected)| (log_calls(&format!("{sent}{calls}{read}")), expected)));
}

#[test]
fn results_of_a_failed_transaction_that_cannot_be_read_are_named() {
    for (value, is_named) in [(":timeout", false), ("[[:poll {0 [[nil 1]]}]]", true), ("[[:send 0 1]]", true)]
    {
        let file = records(&format!("0 invoke poll [[:poll]]\n0 info poll {value}"));
        let scanned =
            formats::scan(Format::Edn, file.as_bytes(), &Options::default(), |_, _| Ok(())).unwrap();
        assert_eq!(scanned.warnings.join("").contains("the results of 1 transactions"), is_named, "{value}");
    }
}

/// Histories in which a consumer polls, selects logs, and polls again.
fn assignments() -> Vec<(String, &'static str)> {
    let start = "0 ok [:send 0 [0 7]] [:send 0 [1 8]] [:send 0 [2 9]] | 9 ok [:poll {0 [[0 7] [1 8] [2 9]]}] | \
                 1 ok assign [0] | 1 ok [:poll {0 [[0 7]]}]";
    let cases = [
        ("1 ok assign [0 1]", "[1 8]", "valid"),
        ("1 ok assign [0 1]", "[2 9]", "skipped"),
        ("1 ok assign [0]", "[0 7]", "went back"),
        ("1 fail assign [1]", "[2 9]", "skipped"),
        ("1 ok assign [1] | 1 ok assign [0]", "[2 9]", "valid"),
        ("1 ok assign [0]; :seek-to-beginning? true", "[0 7]", "valid"),
        ("1 ok subscribe [0]", "[2 9]", "valid"),
        // The result that Tribunal exports.
        (":nemesis info event \"phase heal\" | 1 ok assign [0]", "[0 7]", "valid"),
    ];
    let history = |(calls, message, expected)| {
        (log_calls(&format!("{start} | {calls} | 1 ok [:poll {{0 [{message}]}}]")), expected)
    };
    cases.map(history).into()
}

#[test]
fn a_consumer_keeps_its_position_in_a_log_that_it_keeps() {
    expect_all("", &assignments());
    // A subscription of the client itself is no rebalance.
    let calls =
        "0 ok [:send 0 [0 7]] | 1 ok subscribe [0] | 1 ok [:poll {0 [[0 7] [0 7]]}] | 1 ok subscribe [0]";
    expect_all("", &[(log_calls(calls), "went back in a transaction")]);
}

#[test]
fn a_history_of_logs_keeps_its_verdict_when_it_is_written_again() {
    let unfinished =
        log_calls("0 ok [:send 0 [0 7]] | 1 fail [:poll {0 [[1 7]]}] [:poll] | 2 ok [:poll {0 [[0 7]]}]");
    for text in assignments().into_iter().map(|(text, _)| text).chain([unfinished]) {
        let mut edn = formats::Edn::new(Vec::new());
        for entry in read(&text).0.entries().iter() {
            edn.add(entry).unwrap();
        }
        let mut again = History::new();
        formats::scan(Format::Edn, &edn.finish().unwrap()[..], &Options::default(), |line, entry| {
            again.push(entry.time, entry.event).map_err(|source| ReadError::Malformed { line, source })
        })
        .unwrap();
        assert_eq!(Log.report(&again).verdict, verdict(&text, "").0, "{text}");
    }
}

#[test]
fn polls_show_the_order_of_sends_without_offsets() {
    let cases = [
        ("0 ok [:send 0 7] | 0 ok [:send 0 8]", "valid"),
        ("0 ok [:send 0 8] | 0 ok [:send 0 7]", "sends out of order"),
        ("0 ok [:send 0 [1 8]] | 0 info [:send 0 7]", "sends out of order"),
        ("0 info [:send 0 [nil 8]] [:send 0 7]", "sends out of order"),
        // A send of unknown outcome may take effect after later ones.
        ("0 info [:send 0 8] | 0 ok [:send 0 [0 7]]", "valid"),
    ];
    expect_all(
        "",
        &cases.map(|(calls, it)| (log_calls(&format!("{calls} | 1 ok [:poll {{0 [[0 7] [1 8]]}}]")), it)),
    );
}

#[test]
fn transactions_that_poll_each_other_are_found_also_with_a_rebalance_or_a_crash() {
    let start = "0 invoke txn [[:send 0 7] [:poll]]\n1 invoke txn [[:send 1 8] [:poll]]\n\
                 0 ok txn [[:send 0 [0 7]] [:poll {1 [[0 8]]}]]; :rebalance-log [{:keys [1]}]\n";
    let history = |kind, polled| {
        format!(
            "{start}1 {kind} txn [[:send 1 [0 8]] [:poll {polled}]]\n{}",
            log_calls("2 ok [:poll {0 [[0 7]]}]")
        )
    };
    let cycle = "{0 [[0 7]]}";
    expect_all(
        "",
        &[(history("ok", "{}"), "valid"), (history("ok", cycle), "G1c"), (history("info", cycle), "G1c")],
    );
}

#[test]
fn an_account_may_exist_only_while_it_has_money() {
    let transfer = "transfer {:from :a, :to :b, :amount 9}";
    let history = |read| {
        format!(
            "0 invoke read\n0 ok read {{:a 9}}\n1 invoke {transfer}\n1 info {transfer}\n0 invoke read\n0 ok read {read}"
        )
    };
    let cases = [
        ("{:b 9}", "valid"),
        ("{:a 9, :b 0}", "valid"),
        ("{}", "wrong total"),
        ("{:a 9, :b 9}", "wrong total"),
        ("{:a nil, :b 9}", "missing account"),
        ("{:c 9}", "unexpected account"),
    ];
    expect_all("", &cases.map(|(read, expected)| (history(read), expected)));
}

#[test]
fn increments_may_return_the_new_sum() {
    let history = |calls: &str| {
        let records = |(process, call): (usize, &str)| {
            let (call, result) = call.split_once(" > ").unwrap();
            format!("{process} invoke {call}\n{process} ok {} {result}\n", call.split(' ').next().unwrap())
        };
        calls.split(", ").enumerate().map(records).collect::<String>()
    };
    let concurrent = "0 invoke inc\n0 ok inc 1\n0 invoke inc\n1 invoke inc\n0 ok inc 2\n1 ok inc";
    let cases = [
        (history("inc > 1, inc > 2, dec > 1, read > 1"), "valid"),
        (history("inc [:a nil] > [:a 1], inc [:b nil] > [:b 1], inc [:a nil] > [:a 2]"), "valid"),
        (history("add 5 > 5, add -2 > 3, add 3 > 6, read > 6"), "valid"),
        (history("dec > -1, dec 4 > -5"), "valid"),
        // These repeat the amount.
        (history("inc > 1, inc 5 > 5, dec 2 > 2, read > 4"), "valid"),
        (history("inc > 1, inc > 2, inc > 2"), "out of bounds"),
        (history("inc > 1, inc > 2, inc > 1"), "out of bounds"),
        (history("inc 5 > 5, inc 5 > 15"), "out of bounds"),
        (format!("{concurrent} 3"), "valid"),
        (format!("{concurrent} 2"), "lost update"),
    ];
    expect_all("", &cases);
}

#[test]
fn monotonic_rows_of_cockroachdb() {
    let row = |value: i64, stamp: &str| format!("{{:val {value}, :sts {stamp}, :node 1, :tb 0}}");
    let first = row(-1, "0N");
    let early = "14708334371234567890000000001N";
    let late = "14708334371234567890000000002N";
    // Both rows are added at the same time, but the second addition reads the row of the first.
    let start = format!(
        "0 invoke add 0\n1 invoke add 1\n1 ok add {first}\n0 ok add {}\n0 invoke read\n0 ok read ",
        row(0, late)
    );
    let read = |rows: &[String]| format!("{start}({first} {})", rows.join(" "));
    check("", &read(&[row(0, early), row(1, late)]), &read(&[row(1, early), row(0, late)]));
    check("", &read(&[row(0, late), row(1, late)]), &read(&[row(1, late)]));
    // In the test with several tables, each row names its client, and only the order of each client is known.
    let read = |client: i64, stamps: [&str; 2]| {
        let row =
            |value: i64, stamp, client| format!("{{:val {value}, :sts {stamp}, :proc {client}, :tb 0}}");
        let rows = [row(1, stamps[0], 0), row(2, stamps[1], client)];
        let [add, next] = [0, 1].map(|at| format!("0 invoke add {at}\n0 ok add {}\n", rows[at]));
        format!("{add}{next}1 invoke read\n1 ok read [{}]", rows.join(" "))
    };
    check("", &read(1, [late, early]), &read(0, [late, early]));
}

#[test]
fn sets_and_broadcast() {
    for add in ["add", "broadcast"] {
        let start = format!(
            ":nemesis info start\n:nemesis info start {{\"n1\" #{{\"n2\"}}}}\n1 invoke read\n1 ok read []\n\
             0 invoke {add} 8\n0 ok {add} 8\n1 invoke read; :final? true\n1 ok read "
        );
        check("", &format!("{start}#{{8}}; :final? true"), &format!("{start}#{{}}; :final? true"));
    }
}

#[test]
fn counters() {
    let start = ":nemesis info start {:a 1}\n1 invoke read\n1 ok read 0\n0 invoke add 5\n0 ok add 5\n0 invoke add -2\n\
                 0 ok add -2\n1 invoke read; :final? true\n1 ok read ";
    check("", &format!("{start}3"), &format!("{start}9"));
}

#[test]
fn echo() {
    let start = "0 invoke echo \"Please echo 5\"\n0 ok echo {:type \"echo_ok\", :echo \"Please echo 5\"}\n\
                 0 invoke echo \"Please echo 5\"\n0 ok echo {:type \"echo_ok\", :echo \"Please echo ";
    check("", &format!("{start}5\"}}"), &format!("{start}6\"}}"));
}

#[test]
fn unique_ids() {
    let start = "0 invoke generate\n0 ok generate [\"n1\" 0]\n0 invoke generate\n0 ok generate ";
    check("", &format!("{start}[\"n1\" 1]"), &format!("{start}[\"n1\" 0]"));
}

#[test]
fn the_order_of_values_is_known_only_for_integers() {
    let ids = |first: &str, second: &str| {
        format!("0 invoke generate\n0 ok generate {first}\n0 invoke generate\n0 ok generate {second}")
    };
    let queue = |first: &str, second: &str| {
        let put = |value: &str| format!("0 invoke enqueue {value}\n0 ok enqueue {value}\n");
        format!("{}{}1 invoke dequeue\n1 ok dequeue {first}", put(first), put(second))
    };
    for (model, text, expected) in [
        ("unique-ids ascending", ids("7", "8"), Verdict::Valid),
        ("unique-ids ascending", ids("8", "7"), Verdict::Invalid),
        ("unique-ids ascending", ids("\"8\"", "\"7\""), Verdict::Unknown),
        ("unique-ids ascending", ids("\"8\"", "\"8\""), Verdict::Invalid),
        ("unique-ids ascending", ids("9223372036854775807", "9223372036854775808"), Verdict::Unknown),
        ("priority-queue", queue("3", "2"), Verdict::Valid),
        ("priority-queue", queue("2", "3"), Verdict::Invalid),
        ("priority-queue", queue("2.5", "1.5"), Verdict::Unknown),
    ] {
        let (actual, why) = verdict(&text, model);
        assert_eq!(actual, expected, "{text}\n{why}");
    }
}

#[test]
fn the_names_in_use_do_not_decide_whether_values_have_an_order() {
    let put = |value: &str| format!("0 invoke enqueue {value}\n0 ok enqueue {value}\n");
    let queue = |first: &str, second: &str| {
        format!("{}{}1 invoke dequeue\n1 ok dequeue {second}", put(first), put(second))
    };
    let id = |value: &str| format!("0 invoke generate\n0 ok generate {value}\n");
    for (model, level, texts) in [
        ("priority-queue", None, [queue("1", "2"), queue("1.5", "2.5")]),
        ("unique-ids", Some("ascending"), [id("1") + &id("2"), id("\"a\"") + &id("\"b\"")]),
    ] {
        let [(integers, _, its_names), (named, _, other_names)] = texts.map(|text| read(&text));
        let checker = catalog::lookup(model).and_then(|entry| entry.checker(level, true)).unwrap();
        for names in [&Arc::<Naming>::default(), &its_names, &other_names] {
            let check =
                |history: &History| names.scope(|| checker.check(history, &Budget::default())).verdict;
            assert_eq!([&integers, &named].map(check), [Verdict::Valid, Verdict::Unknown], "{model}");
        }
    }
}

#[test]
fn elections() {
    let start = "0 invoke leader\n0 ok leader [\"n2\" 2]\n1 invoke leader\n1 ok leader ";
    // Another node may not know the new term yet.
    check("", &format!("{start}[\"n1\" 1]"), &format!("{start}[\"n1\" 2]"));
}

#[test]
fn nats_streams() {
    // Every consumer gets every message, in batches of any size.
    let start = "0 invoke publish \"0-0\"\n0 ok publish \"0-0\"\n0 invoke publish \"0-1\"\n0 ok publish \"0-1\"\n\
                 1 invoke fetch\n1 ok fetch [\"0-0\"]\n2 invoke next-message\n2 fail next-message; :error :caught-up\n\
                 2 invoke fetch\n2 ok fetch [\"0-0\"";
    check("", &format!("{start} \"0-1\"]"), &format!("{start}]"));
}

#[test]
fn a_consumer_of_a_whole_stream_skips_no_message() {
    use Verdict::{Invalid, Valid};
    let published: String = (1..=5).map(|at| format!("0 invoke publish {at}\n0 ok publish {at}\n")).collect();
    // Each call is a consumer with the messages that it got, or with `?` for an unknown outcome.
    for (calls, expected) in [
        ("1:1 2 3 4 5, 2:1 2 4 5", Invalid),
        ("2:1, 2:5, 1:1 2, 1:3 4 5", Invalid),
        ("1:1 3 4 5, 2:1 2 3 5", Invalid),
        ("1:1 2 3 4 5, 2:?, 3:1 2, 3:?, 3:3 5", Invalid),
        // A consumer may begin late, stop early, and get a message again.
        ("1:1 2 3 4 5, 2:3 4, 3:1 2, 3:1 3", Valid),
        // The call of unknown outcome may have taken the message.
        ("1:1 2 3 4 5, 2:1 2, 2:?, 2:4 5", Valid),
        // The client got it before it continued as a new process.
        ("1:1 2 3 4 5, 2:1 2 3, 2:?, 7:1 4 5", Valid),
        // The consumers share the messages, and one is delivered twice.
        ("1:1 3 5, 2:2 4", Valid),
        ("1:1 3 5, 2:1 2 4", Valid),
    ] {
        let call = |call: &str| match call.split_once(':').unwrap() {
            (process, "?") => format!("{process} invoke fetch\n{process} info fetch\n"),
            (process, all) => format!("{process} invoke fetch\n{process} ok fetch [{all}]\n"),
        };
        let (actual, why) =
            verdict(&format!("{published}{}", calls.split(", ").map(call).collect::<String>()), "");
        assert_eq!(actual, expected, "{calls}: {why}");
    }
    // A message that was published at the same time as the last one of a consumer may come after it.
    let start = "0 invoke publish 1\n0 ok publish 1\n0 invoke publish 2\n";
    let end = "3 ok publish 3\n1 invoke fetch\n1 ok fetch [1 2 3]\n2 invoke next-message\n2 ok next-message 1\n\
               2 invoke next-message\n2 ok next-message 3";
    let second = "0 ok publish 2\n";
    let third = "3 invoke publish 3\n";
    check("", &format!("{start}{third}{second}{end}"), &format!("{start}{second}{third}{end}"));
}

/// Returns whether some order of the messages that begins with `order` keeps real time, and leaves no hole
/// for any consumer. `calls` has the positions of the invocation and of the acknowledgement of each message.
fn has_order_without_holes(order: &[usize], calls: &[(usize, usize)], consumers: &[Vec<usize>]) -> bool {
    let left: Vec<usize> = (0..calls.len()).filter(|message| !order.contains(message)).collect();
    if left.is_empty() {
        return consumers.iter().all(|got| {
            order.windows(got.len()).any(|part| part.iter().all(|message| got.contains(message)))
        });
    }
    let mut next =
        left.iter().filter(|message| left.iter().all(|other| calls[*other].1 > calls[**message].0));
    next.any(|message| has_order_without_holes(&[order, &[*message]].concat(), calls, consumers))
}

#[test]
fn a_skipped_message_is_reported_only_if_no_order_of_the_stream_explains_it() {
    let mut rng = Rng::new(28);
    let mut seen = [0; 2];
    for round in 0..600 {
        let is_sequential = round % 3 == 0;
        let mut events: Vec<usize> = (0..10).map(|event| event / 2).collect();
        for _ in 0..if is_sequential { 0 } else { rng.below(12) } {
            let at = rng.below(9) as usize;
            events.swap(at, at + 1);
        }
        let mut text = String::new();
        let mut calls = [(usize::MAX, 0); 5];
        for (at, message) in events.into_iter().enumerate() {
            calls[message] = (calls[message].0.min(at), at);
            let kind = if calls[message].0 == at { "invoke" } else { "ok" };
            text += &format!("{message} {kind} publish {message}\n");
        }
        let mut consumers = vec![(0..5).collect::<Vec<usize>>()];
        consumers.extend((0..2).map(|_| (0..5).filter(|_| rng.coin(0.7)).collect()));
        consumers.retain(|got| !got.is_empty());
        for (process, got) in (10..).zip(&consumers) {
            text += &format!("{process} invoke fetch\n{process} ok fetch {got:?}\n");
        }
        let is_sound = has_order_without_holes(&[], &calls, &consumers);
        let (actual, why) = verdict(&text, "");
        // Holes among concurrent messages may be missed.
        if is_sound || is_sequential {
            assert_eq!(actual, if is_sound { Verdict::Valid } else { Verdict::Invalid }, "{text}{why}");
            seen[usize::from(is_sound)] += 1;
        }
    }
    assert!(seen.iter().all(|count| *count > 100), "{seen:?}");
}

#[test]
fn queues_of_rabbitmq_and_hazelcast() {
    let start = "0 invoke enqueue 1\n0 ok enqueue 1\n0 invoke enqueue 2\n0 ok enqueue 2\n1 invoke dequeue\n1 ok dequeue 1\n\
                 1 invoke dequeue\n1 fail dequeue; :error :empty\n1 invoke drain\n1 ok drain ";
    check("queue", &format!("{start}[2]"), &format!("{start}[1]"));
}

#[test]
fn locks() {
    let start = "0 invoke acquire\n0 ok acquire\n1 invoke acquire\n1 ";
    check("", &format!("{start}fail acquire; :error :held"), &format!("{start}ok acquire"));
    let fenced = "0 invoke acquire 900\n0 ok acquire {:client \"a\", :fence 12, :uid 900}\n0 invoke release 901\n\
                  0 ok release {:client \"a\", :fence 0, :uid 901}\n1 invoke acquire 902\n1 ok acquire {:fence ";
    check("", &format!("{fenced}13}}"), &format!("{fenced}11}}"));
    // A number that the system only returns unchanged is no token.
    let echoed =
        "0 invoke acquire 9\n0 ok acquire 9\n0 invoke release 9\n0 ok release 9\n1 invoke acquire 8\n1 ";
    check(
        "",
        &format!("{echoed}ok acquire 8\n1 invoke release 8\n1 ok release 8"),
        &format!("{echoed}ok acquire 7\n2 invoke acquire 9\n2 ok acquire 9"),
    );
}

#[test]
fn a_client_holds_its_lock_also_after_an_unknown_outcome() {
    let release = "0 invoke release\n0 info release; :error :timeout\n0 invoke release\n0 ok release\n";
    let next = "1 invoke acquire\n1 ok acquire\n";
    let start = format!("0 invoke acquire\n0 ok acquire\n{release}{next}");
    check("", &start, &format!("{start}0 invoke acquire\n0 ok acquire"));
    let start = format!("0 invoke acquire\n0 info acquire\n0 invoke release\n0 ok release\n{next}");
    check("", &start, &format!("{start}2 invoke release\n2 ok release"));
}

#[test]
fn a_client_can_release_a_lock_after_another_call_of_unknown_outcome() {
    let call = |process: u32, f: &str, end: &str| {
        format!(
            "{process} invoke {f} [1 nil]\n{}",
            if end.is_empty() { String::new() } else { format!("{process} {end} {f} [1 nil]\n") }
        )
    };
    let held = call(0, "acquire", "ok");
    let other_lock = "0 invoke acquire [2 nil]\n0 info acquire [2 nil]\n";
    let next = call(1, "acquire", "ok");
    let third = call(2, "acquire", "ok");
    for model in ["lock", "leases", "lock reentrant", "mutex"] {
        for unknown in [other_lock.to_owned(), call(0, "acquire", "info")] {
            // The release succeeds, may have succeeded, or is still open at the end.
            for end in ["ok", "info", ""] {
                let valid = format!("{held}{unknown}{}{next}", call(0, "release", end));
                check(model, &valid, &format!("{valid}{third}"));
            }
        }
    }
    // The lock was acquired twice.
    let start = format!("{held}{held}{other_lock}{}", call(0, "release", "ok"));
    check("lock reentrant", &format!("{start}{}{next}", call(0, "release", "ok")), &format!("{start}{next}"));
}

#[test]
fn a_client_can_acquire_a_reentrant_lock_again_after_another_call_of_unknown_outcome() {
    let call = |process: u32, f: &str, result: &str| {
        format!("{process} invoke {f} [1 nil]\n{process} ok {f} [1 {result}]\n")
    };
    let unknown = "0 invoke acquire [2 nil]\n0 info acquire [2 nil]\n";
    // The client has the same number as before, a new number and the same name, or only a new number.
    for (next, name, expected) in
        [(0, "nil", Verdict::Valid), (5, "{:client \"a\"}", Verdict::Valid), (5, "nil", Verdict::Unknown)]
    {
        let again = format!("{}{unknown}{}", call(0, "acquire", name), call(next, "acquire", name));
        let release = call(next, "release", name);
        let other = call(1, "acquire", "nil");
        let (found, why) = verdict(&format!("{again}{release}{release}{other}"), "lock reentrant");
        assert_eq!(found, expected, "{name}: {why}");
        for (model, text) in [("lock reentrant", format!("{again}{release}{other}")), ("lock", again)] {
            let (found, why) = verdict(&text, model);
            assert_eq!(found, Verdict::Invalid, "{name}: {why}");
        }
    }
}

#[test]
fn the_names_in_use_do_not_decide_which_client_holds_a_lock() {
    // The client continues with the same number, or with a new one.
    let [(same, _, its_names), (new, _, other_names)] = [0, 5].map(|next| {
        read(&format!(
            "0 invoke acquire [1 nil]\n0 ok acquire [1 nil]\n0 invoke acquire [2 nil]\n0 info acquire [2 nil]\n\
             {next} invoke acquire [1 nil]\n{next} ok acquire [1 nil]"
        ))
    });
    let checker = catalog::lookup("lock").and_then(|entry| entry.checker(Some("reentrant"), true)).unwrap();
    for (history, expected) in [(same, Verdict::Valid), (new, Verdict::Unknown)] {
        for names in [&Arc::<Naming>::default(), &its_names, &other_names] {
            let report = names.scope(|| checker.check(&history, &Budget::default()));
            assert_eq!(report.verdict, expected, "{report}");
        }
    }
}

#[test]
fn completions_without_invocations() {
    let start =
        "1 ok txn [[:append 2 8]]\n2 ok txn [[:r 2 [8 9]]]\n3 ok txn [[:append 2 9]]\n1 ok txn [[:r 2 ";
    check("", &format!("{start}[8]]]"), &format!("{start}[9]]]"));
}

#[test]
fn an_event_that_the_reader_adds_has_the_number_of_the_next() {
    let text = "0 invoke add 1\n0 ok add 1\n0 invoke read; :final? true\n0 ok read 1";
    let mut events = Vec::new();
    let scanned = formats::scan(Format::Edn, records(text).as_bytes(), &Options::default(), |_, entry| {
        events.push(entry.event);
        Ok(())
    });
    let labels = scanned.unwrap().labels;
    let actual: Vec<_> = (0..events.len()).map(|at| labels.of_event(at)).collect();
    assert_eq!(actual, [1, 2, 3, 3, 4]);
    assert!(matches!(events[2], Event::Phase(_)));
}

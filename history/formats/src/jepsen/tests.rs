//! Tests of single features of the record reader; `checkers/tests/jepsen_workloads.rs` covers whole
//! workloads.

use crate::tests::{read_as, read_valid, shown};
use crate::{Format, Options, Scanned};
use history::{Event, History, ProcessId};

fn edn(file: &str) -> (History, Scanned) {
    read_valid(Format::Edn, file.as_bytes())
}

fn json(file: &str) -> (History, Scanned) {
    read_valid(Format::Json, file.as_bytes())
}

fn error_of(file: &str) -> String {
    crate::tests::error_of(Format::Edn, file.as_bytes())
}

#[test]
fn processes_may_have_any_name() {
    let file = r#"{"process":0,"type":"invoke","f":"write","value":1}
        {"process":"0","type":"ok","f":"write","value":1}
        {"process":"reader","type":"invoke","f":"read","value":null}
        {"process":"Nemesis","type":"info","f":"kill","value":"n1"}
        {"process":"reader","type":"ok","f":"read","value":1}
        {"process":0.0,"type":"invoke","f":"read","value":null}
        {"process":1,"type":"invoke","f":"read","value":null}"#;
    let (history, scanned) = json(file);
    assert_eq!(shown(&history), "p0:w k0 1[0,1]; p1:r k0 1[2,3]; p0:r k0 ?[4,?]; p2:r k0 ?[5,?]");
    assert_eq!(scanned.skipped, 1);
    let names: Vec<_> = (0..3).map(|process| scanned.names.process(ProcessId(process))).collect();
    assert_eq!(names, [None, Some("reader"), Some("1")]);
}

#[test]
fn a_client_continues_after_an_unknown_outcome() {
    let file = "{:process 1, :type :invoke, :f :write, :value 1}{:process 1, :type :info, :f :write, :value 1}\n\
                {:process 1, :type :invoke, :f :write, :value 2}{:process 1, :type :info, :f :write, :value 2}\n\
                {:process 1, :type :invoke, :f :read}{:process 1, :type :ok, :f :read, :value 2}";
    let (history, scanned) = edn(file);
    assert_eq!(shown(&history), "p1:w k0 1[0,?]; p2:w k0 2[2,?]; p3:r k0 2[4,5]");
    assert_eq!(scanned.names.process(ProcessId(3)), Some("1"));
}

#[test]
fn events_have_the_numbers_of_the_file() {
    let record = |index: &str, process: &str, kind: &str| {
        format!("{{{index}:process {process}, :type :{kind}, :f :write, :value 1}}")
    };
    let four = |index: fn(usize) -> String, between: &str| {
        let records = [("1", "invoke"), (":nemesis", "info"), ("1", "ok"), ("2", "invoke")];
        let records = records.iter().enumerate();
        records
            .map(|(at, (process, kind))| record(&index(at), process, kind))
            .collect::<Vec<_>>()
            .join(between)
    };
    let labels = |file: &str, options: &Options| {
        let (history, scanned) = read_as(Format::Edn, file.as_bytes(), options).unwrap();
        let mut labels: Vec<u64> = (0..history.len()).map(|at| scanned.labels.of_event(at)).collect();
        // The write of the initial value has the number of the event after it.
        labels.dedup();
        labels
    };
    for options in [Options::default(), Options { initial: Some(4), ..Options::default() }] {
        assert_eq!(labels(&four(|at| format!(":index {}, ", 5 + at), " "), &options), [5, 7, 8]);
        assert_eq!(labels(&four(|_| String::new(), "\n"), &options), [1, 3, 4]);
        assert_eq!(labels(&four(|_| String::new(), " "), &options), [0, 2, 3]);
    }
}

#[test]
fn indexes_may_be_counted_per_process() {
    let file = "{:type :invoke, :f :txn, :value [[:w :a 1]], :process 1, :index 1}\n\
                {:type :ok, :f :txn, :value [[:w :a 1]], :process 1, :index 2}\n\
                {:type :invoke, :f :txn, :value [[:r :a nil]], :process 2, :index 1}";
    let (_, scanned) = edn(file);
    assert!(scanned.warnings[0].contains("counts its own :index"), "{:?}", scanned.warnings);
    assert_eq!(scanned.labels.of_event(2), 3);
    assert!(
        error_of(&file.replace(":index 1}\n{:type :ok", ":index 5}\n{:type :ok")).contains("does not ascend")
    );
}

#[test]
fn completions_alone_are_ordered_only_within_their_process() {
    let file = "{:type :ok, :process 1, :value [[:w 2 8]]}{:type :ok, :process 1, :value [[:r 2 8]]}\n\
                {:type :ok, :process 2, :value [[:r 2 nil]]}{:type :info, :process 2, :value [[:w 2 7]]}";
    let (history, scanned) = edn(file);
    let all = "p1:[wk2=8][0,2]; p2:[rk2=nil][1,5]; p1:[rk2=8][3,4]; p2:[wk2=7][6,?]";
    assert_eq!(shown(&history), all);
    assert_eq!((scanned.labels.of_event(1), scanned.labels.of_event(5)), (2, 2));
    assert_eq!(scanned.warnings.len(), 1);
    // Without processes, too, each is an operation of its own; with invocations, a single process made them
    // all.
    let anonymous = file.replace(", :process 1", "").replace(", :process 2", "");
    assert_eq!(edn(&anonymous).0.ops().len(), 4);
    let called = "{:index 0 :type :invoke :value [[:append 1 1]]}{:index 1 :type :ok :value [[:append 1 1]]}";
    assert_eq!(shown(&edn(called).0), "p0:[ak1=1][0,1]");
}

#[test]
fn keys_and_values_may_be_any_form() {
    let both = |f: &str, invocation: &str, result: &str| {
        format!(
            "{{:process 0 :type :invoke :f :{f} :value {invocation}}}{{:process 0 :type :ok :f :{f} :value {result}}}\n"
        )
    };
    let file = both("write", "[-3 [1 2]]", "[-3 [1 2]]")
        + &both("write", "[{:a 1} 2.5]", "[{:a 1} 2.50]")
        + &both("write", "[\"x\" 99999999999999999999]", "[\"x\" 99999999999999999999N]")
        + &both("read", "[-3 nil]", "[-3 (1 2)]");
    let (history, scanned) = edn(&file);
    let ops: Vec<_> = history.ops().map(|op| (op.call.key().unwrap(), op.outcome.clone())).collect();
    let keys: Vec<_> = ops.iter().map(|(key, _)| scanned.names.key(*key).unwrap()).collect();
    assert_eq!(keys, ["-3", "{:a 1}", "x", "-3"]);
    let Event::Complete { outcome, .. } = &history.entries()[7].event else { panic!("it completes") };
    assert_eq!(outcome.to_string(), "ok 0");
    assert_eq!(scanned.names.value(history::Value(0)), Some("[1 2]"));
}

#[test]
fn json_maps_have_string_keys_only() {
    let file = r#"[{"process":0,"type":"invoke","f":"send","value":[["send",0,7]]},
        {"process":0,"type":"ok","f":"send","value":[["send",0,[0,7]]]},
        {"process":0,"type":"invoke","f":"poll","value":[["poll"]]},
        {"process":0,"type":"ok","f":"poll","value":[["poll",{"0":[[0,7]]}]]}]"#;
    assert_eq!(shown(&json(file).0), "p0:[sk0=7@0][0,1]; p0:[poll{k0@0:7}][2,3]");
}

#[test]
fn the_reason_is_the_kind_of_the_error() {
    for (error, reason) in [
        ("{:type :no-host-available, :definite? true}", "no-host-available"),
        ("[:no-client \"Connection refused\"]", "no-client"),
        ("\"refused\"", "refused"),
        ("[{:code 5}]", "[{:code 5}]"),
        ("17", "17"),
        ("nil", "no reason was given"),
    ] {
        let file = format!(
            "{{:process 1 :type :invoke :f :write :value :x}}{{:process 1 :type :fail :f :write :value :x :error {error}}}"
        );
        let (history, _) = edn(&file);
        assert_eq!(history.ops().next().unwrap().outcome.to_string(), format!("fail: {reason}"));
    }
    let file = "{:process 1 :type :invoke :f :transfer :value {:from 1 :to 2 :amount 3}}\n\
                {:process 1 :type :fail :f :transfer :value [:negative 2 -1]}";
    assert_eq!(edn(file).0.ops().next().unwrap().outcome.to_string(), "fail: negative");
}

#[test]
fn calls_that_concern_no_object_are_counted() {
    let file = "{:process 0 :type :invoke :f :crash}{:process 0 :type :info :f :crash}\n\
                {:process 1 :type :invoke :f :create-accounts :value []}";
    assert!(error_of(file).contains("there is no function \"create-accounts\""));
    let (history, scanned) = edn(file.lines().next().unwrap());
    assert_eq!((history.len(), scanned.warnings.len()), (0, 1));
    assert!(scanned.warnings[0].contains("1 :crash"), "{:?}", scanned.warnings);
}

#[test]
fn all_operations_or_none_name_their_object() {
    let file =
        "{:process 0 :type :invoke :f :read :value [1 nil]}{:process 1 :type :invoke :f :write :value 5}";
    assert!(error_of(file).contains("does not name an object"));
}

//! Tests of the logs of all versions of Jepsen.

use super::*;

fn log(file: &str) -> Result<(String, Scanned), String> {
    assert_eq!(Format::detect(file.as_bytes()), Some(Format::Log), "{file}");
    read_as(Format::Log, file.as_bytes(), &Options::default())
        .map(|(history, scanned)| (shown(&history), scanned))
        .map_err(|error| error.to_string())
}

const OPERATIONS: [&str; 5] = [
    "0\t:invoke\t:write\t3",
    "0\t:ok\t:write\t3",
    ":nemesis\t:info\t:start\tnil",
    "1\t:invoke\t:read\tnil",
    "1\t:ok\t:read\t4",
];

/// The log of a run, with this text before each operation.
fn with(before: &str) -> String {
    OPERATIONS.iter().map(|operation| format!("{before}{operation}\n")).collect()
}

#[test]
fn every_log_pattern_is_read() {
    for before in [
        "INFO  jepsen.util - ",
        " INFO  jepsen.util - ",
        "INFO 22:38:51 jepsen.util - ",
        "INFO [2017-03-30 22:38:51,892] jepsen worker 0 - jepsen.util ",
        "INFO [2017-03-30 22:38:51,892] jepsen worker 0 - jepsen.util - ",
        "INFO\t[jepsen worker 0] jepsen.util: ",
        "2021-02-26 23:39:01,300{GMT}\tINFO\t[jepsen worker 0] jepsen.util: ",
        "2026-03-20 23:39:01,300{GMT}\tINFO\t[jepsen worker n1] jepsen.print: ",
        "2021-02-26T23:39:01.300+01:00 [jepsen worker 0] INFO jepsen.util:56 - ",
        "[2021-02-26 23:39:01] INFO jepsen.util [jepsen worker 0] ",
        "\u{1b}[34mINFO \u{1b}[0;39m [jepsen worker 0] \u{1b}[36mjepsen.util\u{1b}[0m: ",
        "control_1  | INFO [jepsen worker 0] jepsen.util: ",
        "",
        "  12 ",
        "     7\t",
        "129:",
    ] {
        for file in [with(before), with(before).replace('\t', "    ")] {
            let (parsed, scanned) = log(&file).unwrap();
            assert_eq!(parsed, "p0:w k0 3[0,1]; p1:r k0 4[2,3]", "{before:?}");
            assert_eq!((scanned.skipped, scanned.torn), (1, None), "{before:?}");
        }
    }
    let json: String = OPERATIONS
        .iter()
        .map(|operation| {
            let message = operation.replace('\t', "\\t");
            format!("{{\"@timestamp\":\"2020-02-25\",\"message\":\"{message}\",\"logger_name\":\"jepsen.util\",\"level\":\"INFO\"}}\n")
        })
        .collect();
    assert_eq!(log(&json).unwrap().0, "p0:w k0 3[0,1]; p1:r k0 4[2,3]");
}

#[test]
fn other_lines_and_errors_are_skipped() {
    let prefix = "2021-02-26 23:39:01,300{GMT}\tINFO\t[jepsen worker 0] jepsen.util: ";
    let file = format!(
        "2021-02-26 23:39:01,300{{GMT}}\tINFO\t[jepsen test runner] jepsen.core: Running test:\n{{:name \"x\"\n :f :read}}\n\
         {prefix}0\t:invoke\t:cas\t[1 [2 3]]\n\
         2021-02-26 23:39:01,300{{GMT}}\tWARN\t[jepsen worker 0] jepsen.core: Process 0 crashed\n\
         java.net.SocketTimeoutException: Read {{timed out\n\tat jepsen.util$log_op.invoke(util.clj:3) [jepsen-0.2.3.jar:na]\n\
         {prefix}0\t:info\t:cas\t[1 [2 3]]\tindeterminate: Read \"timed\" out }} ;\nsecond line of it\n\
         {prefix}1\t:invoke\t:cas\t[1 [2 3]]\n{prefix}1\t:fail\t:cas\t[1 [2 3]]\t[:no-client \"refused\"]\n\
         {prefix}2\t:invoke\t:write\t[1 5]\n{prefix}2\t:info\t:write\t[1 5]\t:timeout\n\
         {prefix}3\t:invoke\t:write\t[1\n  6]\n{prefix}3\t:info\t:write\t[1 5 and so\n"
    );
    let (history, _) = read_as(Format::Log, file.as_bytes(), &Options::default()).unwrap();
    assert_eq!(
        shown(&history),
        "p0:cas k1 (2,3)[0,?]; p1:cas k1 (2,3)[2,3]!; p2:w k1 5[4,?]; p3:w k1 6[6,?]"
    );
    let outcomes: Vec<String> = history.entries().iter().map(|entry| entry.event.to_string()).collect();
    assert!(outcomes[3].contains("no-client"), "{outcomes:?}");
}

#[test]
fn truncated_values_are_rejected() {
    for value in ["[[:r 1 [1 2 3 ...]]]", "[[:r 1 [1 2 3", "[[:r 1 [1 2 3...", "[[:r 1 \"abc"] {
        let file = format!(
            "0\t:invoke\t:txn\t[[:r 1 nil]]\n0\t:ok\t:txn\t{value}\n1\t:invoke\t:txn\t[[:r 1 nil]]\n"
        );
        let error = log(&file).unwrap_err();
        assert!(error.contains("line 2") && error.contains("history.edn"), "{value}: {error}");
    }
}

#[test]
fn repeated_operations_are_read_once() {
    let right = "p0:w k0 3[0,1]; p1:r k0 4[2,3]";
    let old = "INFO [2016-08-25 21:31:03,892] w - jepsen.util ";
    let new = "INFO\t[w] jepsen.util: ";
    // Two appenders in either order; the history printed after its log; the same by a logger.
    let each: String = OPERATIONS.iter().map(|op| format!("{old}{op}\n{new}{op}\n")).collect();
    let late = format!(
        "{old}0\t:invoke\t:write\t3\n{old}1\t:invoke\t:read\tnil\n{new}0\t:invoke\t:write\t3\n{new}1\t:invoke\t:read\tnil\n\
         {old}1\t:ok\t:read\t4\n{new}1\t:ok\t:read\t4\n{old}0\t:ok\t:write\t3\n{new}0\t:ok\t:write\t3\n"
    );
    let printed = with(new) + "INFO\t[w] jepsen.core: Run complete, writing\n" + &with("");
    let logged = with("INFO  jepsen.util - ")
        + "INFO  jepsen.core - Case complete: history was\n"
        + &with("INFO  jepsen.util - ");
    assert_eq!(log(&each).unwrap().0, right);
    assert_eq!(log(&late).unwrap().0, "p0:w k0 3[0,3]; p1:r k0 4[1,2]");
    assert_eq!(log(&printed).unwrap().0, right);
    assert_eq!(log(&logged).unwrap().0, right);
    let invalid = each.replacen(&format!("{new}1\t:invoke\t:read\tnil\n"), "", 1);
    assert!(log(&invalid).unwrap_err().contains("logged twice"));
    let both = with("") + &with(new);
    assert!(log(&both).unwrap_err().contains("check one of them"));
}

#[test]
fn two_runs_in_one_log_are_rejected() {
    let new = "INFO\t[w] jepsen.util: ";
    for between in [
        "INFO\t[w] jepsen.core: Run complete, writing\n",
        "INFO\t[w] jepsen.core: Analyzing...\n",
        "INFO\t[w] jepsen.util: Relative time begins now\n",
        "INFO\t[w] jepsen.core: Running test:\n{:name 1}\n",
    ] {
        let error = log(&(with(new) + between + &with(new))).unwrap_err();
        assert!(error.contains("another run begins") && error.contains("line 6"), "{error}");
        assert!(log(&(between.to_owned() + &with(new) + between)).is_ok());
    }
}

#[test]
fn a_last_line_without_a_newline_is_read_if_it_must_be_complete() {
    let start = "0\t:invoke\t:write\t3\n0\t:ok\t:write\t3\n1\t:invoke\t:read\tnil\n";
    let read = |before: &str, last: &str| {
        let (parsed, scanned) = log(&format!("{before}{start}{last}")).unwrap();
        (parsed.rsplit("; ").next().unwrap().to_owned(), scanned.torn.is_some())
    };
    let counted = |value: &str| (format!("p1:r k0 {value}[2,3]"), false);
    let left_out = ("p1:r k0 ?[2,?]".to_owned(), true);
    assert_eq!(read("", "1\t:ok\t:read\t3"), counted("3"));
    assert_eq!(read("", "1\t:ok\t:read\t4"), counted("4"), "no value continues it");
    assert_eq!(read("", "1\t:ok\t:read\tnil"), counted("nil"));
    assert_eq!(read("", "1\t:info\t:read\tni"), ("p1:r k0 ?[2,?]".to_owned(), false));
    let longer = "9\t:invoke\t:write\t42\n9\t:fail\t:write\t42\n";
    assert!(read(longer, "1\t:ok\t:read\t4").1, "it may be 42");
    assert!(!read(longer, "1\t:ok\t:read\t42").1);
    for torn in ["1\t:ok\t:read", "1\t:ok\t:re", "1\t:ok\t:read\t"] {
        assert_eq!(read("", torn), left_out, "{torn}");
    }
    // A counter returns values that nothing wrote: 5 may be the start of 57.
    let counter = "0\t:invoke\t:add\t57\n0\t:ok\t:add\t57\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\t5";
    assert!(log(counter).unwrap().1.torn.is_some());
    assert!(log(&format!("{counter}7\n")).unwrap().1.torn.is_none());
}

/// Truncates a correct log at random places: the operations that are read must agree with the whole log.
#[test]
fn a_truncated_log_never_shows_wrong_values() {
    for seed in 0..tiers::scaled(1, 40) {
        let mut rng = Rng::new(seed);
        let mut held = None::<u64>;
        let mut file = String::new();
        for _ in 0..20 {
            let process = rng.below(3);
            if rng.below(2) == 0 {
                let value = rng.below(300);
                held = Some(value);
                file += &format!("{process}\t:invoke\t:write\t{value}\n{process}\t:ok\t:write\t{value}\n");
            } else {
                let value = held.map_or("nil".to_owned(), |value| value.to_string());
                file += &format!("{process}\t:invoke\t:read\tnil\n{process}\t:ok\t:read\t{value}\n");
            }
        }
        for cut in 20..file.len() {
            let Ok((parsed, _)) = log(&file[..cut]) else { panic!("{}", &file[..cut]) };
            let mut held = "nil".to_owned();
            for op in parsed.split("; ").filter(|op| !op.is_empty() && !op.contains('?')) {
                let words: Vec<&str> = op.split(['[', ' ']).collect();
                match words[0].ends_with('w') {
                    true => held = words[2].to_owned(),
                    false => assert_eq!(words[2], held, "{seed} {cut}: {parsed}\n{}", &file[..cut]),
                }
            }
        }
    }
}

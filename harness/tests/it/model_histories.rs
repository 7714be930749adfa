//! Checks a valid and an invalid history with every model of `tribunal check --model`.

use crate::project::Project;
use std::collections::BTreeSet;

/// The model with further arguments, a valid history and an invalid one, in compact notation.
const HISTORIES: &[(&str, &str, &str)] = &[
    ("register", "A:w1; B:r1", "A:w1; B:rnil"),
    ("list-append", "A:[ax1]; B:[rx1]", "A:[ax1]; B:[rx]"),
    ("list-append --expect serializable", "A:[ax1]; B:[rx]", "A:[ax1]!; B:[rx1]"),
    ("rw-register", "A:[wx1]; B:[rx=1]", "A:[wx1]; B:[rx=nil]"),
    ("list", "A:appx1; B:rx{1}", "A:appx1; B:rx{}"),
    ("text", "A:wx1; A:appx2; B:rx{1,2}", "A:wx1; A:appx2; B:rx{2}"),
    ("lock", "A:acqx; A:relx; B:acqx; B:relx", "A:acqx; B:acqx"),
    ("leases", "A:acqx for 100; A:relx; B:acqx for 100", "A:acqx for 100; B:acqx for 100"),
    ("guarded", "A:guardx1@3; B:guardx2@4; A:rx2", "A:guardx1@3; B:guardx2@2"),
    ("fifo-queue", "A:enqx1; A:enqx2; B:deqx1; B:deqx2", "A:enqx1; A:enqx2; B:deqx2; B:deqx1"),
    ("stack", "A:enqx1; A:enqx2; B:deqx2; B:deqx1", "A:enqx1; A:enqx2; B:deqx1; B:deqx2"),
    ("priority-queue", "A:enqx2; A:enqx1; B:deqx2; B:deqx1", "A:enqx2; A:enqx1; B:deqx1; B:deqx2"),
    ("exact-set", "A:addx1; B:hasx1 yes; A:remx1; B:rx{}", "A:addx1; B:hasx1 no"),
    ("exact-counter", "A:incx; B:countx1", "A:incx; B:countx2"),
    ("sequential", "A:wx1; B:rxnil; B:rx1", "A:wx1; A:rxnil"),
    ("sessions", "A:wx1; B:rxnil; A:rx1", "A:wx1; A:rxnil"),
    ("staleness", "A:wx1; B:rx1", "A:wx1; A:wx2; B:rx1"),
    ("staleness --expect 2-atomic", "A:wx1; A:wx2; B:rx1", "A:wx1; A:wx2; A:wx3; B:rx1"),
    ("set", "A:addx1; B:rx{1}", "A:addx1; B:rx{}"),
    ("set-full", "A:addx1; B:rx{1}", "A:addx1; B:rx{1}; B:rx{}"),
    ("counter", "A:incx; B:countx1", "A:incx; B:countx5"),
    ("queue", "A:enqx1; B:deqx1", "A:enqx1; B:deqx2"),
    ("unique-ids", "A:idx7; B:idx8", "A:idx7; B:idx7"),
    ("bank", "A:balances{x:5,y:5}; A:balances{x:4,y:6}", "A:balances{x:5,y:5}; A:balances{x:5,y:6}"),
    ("log", "A:[sx=1@0]; B:[poll{x@0:1}]", "A:[sx=1@0]; B:[poll{x@0:2}]"),
    ("watch", "A:wx8; B:watchx@0{1:8}", "A:wx8; B:watchx@0{1:8,1:8}"),
    ("election", "A:leader n1@1; B:leader n2@2", "A:leader n1@1; B:leader n2@1"),
    (
        "long-fork",
        "A:[wx1]; B:[wy1]; C:[rx=1 ry=nil]; D:[rx=1 ry=1]",
        "A:[wx1]; B:[wy1]; C:[rx=1 ry=nil]; D:[rx=nil ry=1]",
    ),
    ("unordered-queue", "A:enqx1; A:enqx2; B:deqx2", "A:enqx1; B:deqx1; B:deqx1"),
    ("lock --expect reentrant", "A:acqx; A:acqx; A:relx; A:relx; B:acqx", "A:acqx; A:acqx; A:relx; B:acqx"),
    ("bank --expect total", "A:balances{x:5,y:-1}; A:balances{x:4}", "A:balances{x:5,y:-1}; A:balances{x:5}"),
    ("counter --expect eventual", "A:incx; B:countx0; B:countx1", "A:incx; B:countx1; B:countx2"),
    ("conditional-insert", "A:cas x(nil,1); B:cas x(nil,2)!", "A:cas x(nil,1); B:cas x(nil,2)"),
    ("insert-order", "A:addx1; B:addx2; C:rx{1}", "A:addx1; B:addx2; C:rx{2}"),
    ("insert-order --expect session", "A:addx1; B:addx2; C:rx{2}", "A:addx1; A:addx2; C:rx{2}"),
    ("monotonic", "A:addx1; A:addx2; B:watchx@0{10:1,20:2}", "A:addx1; A:addx2; B:watchx@0{10:2,20:1}"),
    ("torn-commit", "A:[wx1 wy1]; B:[rx=1 ry=1]", "A:[wx1 wy1][0,?]; B:[rx=1 ry=nil][2,3]"),
];

#[test]
fn every_model_accepts_a_valid_history_and_rejects_an_invalid_one() {
    let project = Project::empty();
    let mut reached: BTreeSet<&str> = BTreeSet::new();
    for (model, fine, wrong) in HISTORIES {
        reached.insert(model.split(' ').next().unwrap());
        for (history, code) in [(fine, 0), (wrong, 1)] {
            project.write("h.txt", history);
            let ended = project.run(&format!("check h.txt --format compact --model {model}"));
            assert_eq!(ended.code, Some(code), "{model}: {history}: {}", ended.transcript());
        }
    }
    // These check something other than a history, or never report a violation; they are tested below.
    reached.extend(["atomicity", "log-pattern", "stats", "errors"]);
    let known: BTreeSet<&str> = checkers::catalog::MODELS.iter().map(|entry| entry.name).collect();
    assert_eq!(reached, known);
    let list = project.run("list models").out;
    assert!(known.iter().all(|name| list.contains(&format!("  {name} "))), "{list}");
}

#[test]
fn statistics_are_unknown_if_there_is_nothing_to_count() {
    let project = Project::empty();
    for (model, history, code, what) in [
        ("stats", "A:w1; A:w2!; A:r1", 0, "3 calls"),
        ("stats", "A:w1; A:r1!", 2, "no call succeeded of: read"),
        ("errors", "A:w1", 0, "1 calls, no unrecognised errors"),
        ("errors", "(empty)", 2, "the history contains no calls"),
    ] {
        project.write("h.txt", history);
        project
            .run(&format!("check h.txt --format compact --model {model}"))
            .assert_transcript(code, &[what]);
    }
}

#[test]
fn commits_are_checked_against_the_records_of_the_nodes() {
    let project = Project::empty();
    let check = "check h.txt --format compact --model atomicity --records";
    project.write("h.txt", "A:[wx7][0,1]");
    let voted = "{\"node\":1,\"txn\":7,\"step\":{\"began\":[2,3]}}\n{\"node\":2,\"txn\":7,\"step\":\"voted_yes\"}\n\
                 {\"node\":3,\"txn\":7,\"step\":\"voted_yes\",\"time\":5000}\n{\"node\":1,\"txn\":7,\"step\":{\"heard_yes\":2}}\n\
                 {\"node\":1,\"txn\":7,\"step\":{\"heard_yes\":3}}\n{\"node\":1,\"txn\":7,\"step\":\"committed\"}\n\n\
                 {\"node\":2,\"txn\":7,\"step\":\"committed\"}\n";
    for (records, code, what) in [
        (
            format!("{voted}{{\"node\":3,\"txn\":7,\"step\":\"committed\"}}"),
            0,
            "1 committed, each everywhere",
        ),
        (format!("{voted}{{\"node\":3,\"txn\":7,\"step\":\"aborted\"}}"), 1, "AC1"),
        (String::new(), 2, "no transaction was seen to commit"),
        (format!("{voted}{{\"node\":3}}"), 254, "records.jsonl: line 9: missing field `txn`"),
    ] {
        project.write("records.jsonl", &records);
        project.run(&format!("{check} records.jsonl")).assert_transcript(code, &[what]);
    }
    project.run(&format!("{check} gone")).assert_transcript(254, &["gone"]);
}

#[test]
fn logs_are_checked_as_files_or_run_directories() {
    let project = Project::empty();
    project.shell("mkdir -p nodes/n1 nodes/n2 run/nodes/n3");
    project.write("nodes/n1/node.log", "started\nlistening");
    project.write("nodes/n2/node.log", "started\nthread 'x' panicked at y\n");
    project.write("empty.log", "");
    for (args, code, what) in [
        ("nodes/n1/node.log", 0, "none of 2 lines of 1 logs matches"),
        (".", 1, "Line 2 of the log of n2"),
        ("nodes/n1/node.log --pattern (?i)LISTEN\\w+", 1, "Line 2 of the log of n1"),
        (". --pattern (", 254, "is not a regular expression"),
        ("empty.log", 2, "the logs are empty"),
        ("run", 2, "the log of n3 is missing"),
        ("nodes", 254, "read the logs of nodes"),
        (". --memory-budget 20", 254, "larger than --memory-budget"),
    ] {
        project.run(&format!("check {args} --model log-pattern")).assert_transcript(code, &[what]);
    }
}

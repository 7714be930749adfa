//! Faults of single requests and of connections, `tribunal steps`, checks of progress, and faults from inside
//! a test.

mod effects;

use crate::project::Project;
use crate::test_program::{Finish, latest_digest};
use std::fs;
use std::path::Path;

const BINDINGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/bindings");

/// Returns a project with the bank.
fn bank() -> Project {
    let bank = Project::with(&[]);
    for name in ["bank.py", "bank.toml", "test_fixture.py", "lost_replies.py", "secure_ledger.py"] {
        let original = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/requests").join(name);
        fs::copy(original, bank.path(name)).expect("the directory is ours");
    }
    bank
}

/// Injects each fault of requests once. The front must see the same on every target.
fn each_fault_does_what_it_says(bank: &Project, target: &str) {
    let cases = [
        ("lose", "ConnectionResetError", 1),
        ("status=429", "429", 1),
        ("lose-reply", "ConnectionResetError", 2),
        ("cut-reply", "IncompleteRead", 2),
        ("delay-reply=500ms", "late", 1),
        ("twice", "200", 2),
    ];
    let faults = cases.map(|(variant, ..)| {
        format!("request:{variant}:front/ledger:method=post:path=/charges/*:lasting=2s")
    });
    let line = format!(
        "test bank.toml --on {target} --set bug=patient --seed 1 --time-limit 15s --rate 10 --concurrency 2 --nemesis-interval 1s --nemesis {}",
        faults.join(",")
    );
    bank.run(&line).assert_transcript(0, &["VALID under request"]);

    let history = bank.read("store/latest/history.jsonl");
    let front = bank.read("store/latest/nodes/n2/node.log");
    let ledger = bank.read("store/latest/nodes/n1/node.log");
    for (variant, outcome, deliveries) in cases {
        let name = format!("\"variant\":\"{}\"", variant.split('=').next().unwrap_or_default());
        let result = history.lines().find(|line| line.contains(&name) && line.contains("\"installed\""));
        let words = result
            .and_then(|line| line.split_once(" → ledger:7000: "))
            .map(|(_, words)| words)
            .expect(variant);
        let path = words
            .split([' ', '"'])
            .find(|word| word.starts_with("/charges/"))
            .expect("the evidence names the request");

        let mut attempts = front.lines().filter_map(|line| line.strip_prefix(&format!("front POST {path} ")));
        let first = attempts.next();
        let retry = attempts.next();
        let charged = ledger.lines().filter(|line| *line == format!("charged {path}")).count();
        // A busy machine can make any reply late.
        assert!(
            first == Some(outcome) || first == Some("late") && variant == "twice",
            "{variant} on {target}: {first:?}"
        );
        // The next fault may hit the retry, which then need not arrive.
        let is_retry_hit = retry.is_some_and(|outcome| !["200", "late"].contains(&outcome));
        assert!(
            charged == deliveries || is_retry_hit && charged + 1 == deliveries,
            "{variant} on {target}: charged {charged} times, retry: {retry:?}"
        );
    }
}

#[test]
#[ignore = "real: needs root, Python and curl"]
fn each_fault_of_requests_does_what_it_says_on_the_kernel() {
    each_fault_does_what_it_says(&bank(), "netns");
}

#[test]
#[ignore = "real: needs Python, curl and namespaces"]
fn each_fault_of_requests_does_the_same_in_the_simulator_and_repeats_exactly() {
    let bank = bank();
    each_fault_does_what_it_says(&bank, "sim");
    let digest = latest_digest(&bank.path("store"));
    bank.run("replay store/latest").assert_transcript(0, &["the same, event for event"]);
    assert_eq!(digest, latest_digest(&bank.path("store")));
}

#[test]
#[ignore = "real: needs root, Python and curl"]
fn faults_of_connections_reach_only_their_links() {
    let bank = bank();
    for target in ["netns", "sim"] {
        let faults = ["refuse:front/ledger", "stall:front/ledger:port=7000", "half-open:worker/ledger"];
        let faults = faults.map(|fault| format!("connection:{fault}:lasting=2500ms")).join(",");
        let line = format!(
            "test bank.toml --on {target} --seed 1 --time-limit 10s --rate 10 --concurrency 2 --nemesis {faults}"
        );
        bank.run(&line).assert_transcript(0, &["VALID"]);

        let front = bank.read("store/latest/nodes/n2/node.log");
        let worker = bank.read("store/latest/nodes/n3/node.log");
        assert!(
            front.contains("ConnectionRefusedError") && front.contains("TimeoutError"),
            "{target}: {front}"
        );
        // At the end, the ledger is killed before the worker, which may still be refused then.
        let (worker, _) = worker.rsplit_once("GET /jobs 200").expect("the worker has come back");
        assert!(worker.contains("TimeoutError") && !worker.contains("Refused"), "{target}: {worker}");
    }
}

#[test]
#[ignore = "real: needs root, Python and curl"]
fn names_fail_to_resolve_or_resolve_late_only_during_their_fault() {
    let bank = bank();
    bank.replace("bank.toml", "\"{{ roles.ledger[0].ip }}\"]\nports", "\"ledger\"]\nports");

    for target in ["netns", "sim"] {
        let faults = "dns:fail:front:lasting=1s,dns:late=400ms:front:lasting=2s";
        let line = format!(
            "test bank.toml --on {target} --seed 1 --time-limit 8s --rate 10 --concurrency 2 --nemesis {faults}"
        );
        bank.run(&line).assert_transcript(0, &["VALID under dns"]);

        let history = bank.read("store/latest/history.jsonl");
        let front = bank.read("store/latest/nodes/n2/node.log");
        assert!(
            history.contains("front: the lookup of ledger has failed")
                && history.contains("ledger was delayed"),
            "{target}"
        );
        let has_all = ["gaierror", "late", "200"]
            .iter()
            .all(|outcome| front.contains(&format!("GET /limit {outcome}")));
        assert!(has_all, "{target}: {front}");
        assert!(
            bank.read("store/latest/nodes/n2/etc-hosts").contains(" ledger"),
            "{target}: the file is restored"
        );
    }
}

#[test]
#[ignore = "soak: needs Python, curl and namespaces, and takes long"]
fn soak_the_default_faults_find_a_retry_that_is_not_idempotent_and_a_worker_that_gives_up() {
    let bank = bank();
    let line = "test bank.toml --on sim --seed 2 --time-limit 20s --rate 10 --concurrency 2";
    bank.run(line).assert_transcript(0, &["each node worked within"]);
    bank.run(&format!("{line} --set bug=charges-again"))
        .assert_transcript(1, &["nothing is charged twice\n"]);

    let stuck = format!("{line} --set worker=gives-up --nemesis connection:reset:worker/ledger");
    bank.run(&stuck).assert_transcript(1, &["worker is running, but has stopped working"]);
    bank.run("check store/latest").assert_transcript(1, &["the worker comes back"]);
    // A later kill would start the worker anew.
    bank.run(&format!("{stuck},kill:worker,sparse")).assert_transcript(1, &["has stopped working"]);
    bank.run(&stuck.replace("--rate 10", "--rate 2"))
        .assert_transcript(2, &["operations succeeded after the last repair"]);
    let idle = stuck.replace("gives-up", "no-work").replace("connection:reset:worker/ledger", "none");
    bank.run(&idle).assert_transcript(2, &["has ever matched"]);
}

#[test]
#[ignore = "real: needs root, Python and curl"]
fn steps_names_the_one_request_whose_retry_is_not_idempotent() {
    let bank = bank();
    let mut command = bank.command("steps bank.toml --on netns --set bug=charges-again --set worker=no-work --nemesis request:lose,request:lose-reply");
    command.args([
        "--",
        "sh",
        "-c",
        "echo given $0; curl -sf -X POST http://$TRIBUNAL_HOST_FRONT:7000/$$",
        "--api-token=open-sesame",
    ]);
    let ended = command.result();
    ended.assert_transcript(1, &["2 requests between nodes; 4 runs"]);
    let log = bank.shell("grep -rh --include=command.log given store");
    assert!(log.contains("given --api-token=") && !(log + &ended.out).contains("sesame"), "{}", ended.out);

    let broken: Vec<_> = ended.out.lines().filter(|line| line.contains("  INVALID: ")).collect();
    let is_charge = |line: &&str| {
        line.starts_with("front → ledger: POST /charges/")
            && line.ends_with("lose-reply  INVALID: nothing is charged twice")
    };
    assert!(
        matches!(&broken[..], [line] if is_charge(line)) && ended.out.matches("  valid").count() == 3,
        "{}",
        ended.transcript()
    );
    assert!(bank.read("store/latest/junit.xml").contains("<failure"), "`latest` is the broken run");
}

#[test]
#[ignore = "real: needs Python, curl and namespaces"]
fn steps_in_the_simulator_tries_pairs_and_statuses_that_follow_the_execution() {
    let bank = bank();
    let mut command = bank.command("steps bank.toml --on sim --pairs --set bug=charges-again --set worker=no-work --nemesis request:status:executed=true");
    command.args(["--", "sh", "-c", "curl -sf -X POST http://$TRIBUNAL_HOST_FRONT:7000/7"]);
    let ended = command.result();
    let pair =
        "; then front → ledger: POST /charges/7  status:executed=true  INVALID: nothing is charged twice";
    ended.assert_transcript(1, &[pair]);
    assert!(!ended.out.contains("unknown") && ended.out.contains("--step 3:request:status"), "{}", ended.out);
}

#[test]
#[ignore = "real: needs root, Python, pytest and curl"]
fn the_faults_of_a_test_in_python_end_with_it() {
    let bank = bank();
    let mut command =
        bank.command("up bank.toml --on netns -- pytest -q -p tribunal -p no:cacheprovider test_fixture.py");
    command.env("PYTHONPATH", format!("{BINDINGS}/python")).env("PYTHONDONTWRITEBYTECODE", "1");
    command.result().assert_transcript(0, &["5 passed"]);
}

#[test]
#[ignore = "soak: compiles programs in Go and Java"]
fn soak_the_examples_for_go_and_java_inject_and_repair_a_fault() {
    let bank = bank();
    let mut command = bank.command("up bank.toml --on netns -- sh -ec");
    let classes = bank.0.path().display();
    command.arg(format!(
        "cd {BINDINGS}/go; go test -count=1 .; cd ../junit; export CLASSPATH=/usr/share/java/junit4.jar:{classes}; \
         javac -d {classes} *.java; java org.junit.runner.JUnitCore LedgerTest"
    ));
    command.env("GOTOOLCHAIN", "local").env("GOPROXY", "off").result().assert_transcript(0, &["OK (1 test)"]);
}

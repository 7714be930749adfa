//! The files of the releases 5cec74d6, 4db06a49, 969d79cd, 417a6f0d, 0.2.0 and 0.3.0 are still read with
//! their meaning. The samples are in `harness/tests/released`, and never change.
//!
//! The program of 4db06a49 has written `bug.tribunal`, `compare.json`, `messages.jsonl`, `etcd-admin.toml`
//! and the directories. The other definitions are files of these commits. The remaining samples are the
//! examples of their manuals and tests; in `plan.json` of 4db06a49 and in the last two lines of
//! `events.jsonl`, such examples have been given times. The program of 969d79cd has written the run `kv`. The
//! corpus, the sweep and the known findings of 417a6f0d come from 0.2.0, without the fields that this version
//! has added. It has also written its own samples, but `stack.toml` is shortened and has got `services`
//! afterwards. The program of 0.3.0 has written its directories, except `jepsen`. Only its library can
//! convert Jepsen's histories, so the `.jsonl` files there follow its writer, and its program has given their
//! verdicts.

use crate::test_program::{data_of_page, meta_of_page, page_of_sweep, run};
use history::{Event, FaultKind, NodeId, TimedEvent};
use nemesis::{NemesisFile, Plan, Registry};
use runner::store::observations::Observations;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use systems::Definition;
use tempfile::TempDir;
use tribunal::spec::Operations;

fn sample(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(name)
}

fn text(name: &str) -> String {
    fs::read_to_string(sample(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// Copies a directory of samples, because commands write into it. Returns the path of the copy.
fn copied(name: &str, store: &TempDir) -> String {
    let copy = store.path().join(name);
    fs::create_dir_all(&copy).expect("the store can be written");
    for file in fs::read_dir(sample(name)).expect("the sample exists").flatten() {
        fs::copy(file.path(), copy.join(file.file_name())).expect("the file can be copied");
    }
    copy.display().to_string()
}

fn definition(name: &str) -> Definition {
    Definition::read(&sample(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

#[test]
fn definitions_are_read() {
    for name in ["etcd", "kv", "redis"] {
        assert_eq!(definition(&format!("5cec74d6/{name}.toml")).name, name);
    }

    let shop = definition("4db06a49/shop.toml").application().clone();
    assert_eq!(shop.roles.select("app").map(|nodes| nodes.len()), Some(2));
    assert!(shop.operations["buy"].contains("seat"));

    let etcd = definition("4db06a49/etcd-admin.toml").application().clone();
    assert_eq!(Vec::from_iter(etcd.own.faults().into_keys()), ["compact", "defrag", "restore", "roll"]);
    assert_eq!(etcd.own.triggers(), ["compacting"]);

    assert_eq!(definition("0.2.0/stack.toml").application().services, ["api"]);
}

#[test]
fn operations_and_observations_are_read() {
    let operations = Operations::read(&sample("5cec74d6/operations.json"), 8, 3).unwrap();
    assert_eq!(operations.main.len(), 1);

    let observations = Observations::read(&sample("5cec74d6"));
    assert_eq!(observations.leaders[2].1, [NodeId(3)]);
    assert_eq!(observations.messages.len(), 2);
}

#[test]
fn a_suite_is_run() {
    let store = TempDir::new().unwrap();
    let suite = store.path().join("suite.toml");
    fs::write(&suite, text("5cec74d6/suite.toml").replace("1-500", "3-3").replace("60s", "2s")).unwrap();

    let ended = run(&["sweep", "--combinations", suite.to_str().unwrap()], &store.path().join("results"));
    assert!(ended.out.contains("4 runs: ") && ended.out.contains(" 0 errors"), "{}", ended.transcript());
}

#[test]
fn events_keep_their_own_operations_and_faults() {
    let read = |line: &str| serde_json::from_str(line).unwrap_or_else(|error| panic!("{line}: {error}"));
    let entries: Vec<TimedEvent> = text("4db06a49/events.jsonl").lines().map(read).collect();

    let mut operations = Vec::new();
    let mut faults = Vec::new();
    for entry in &entries {
        match &entry.event {
            Event::Invoke { call, .. } => operations.extend(call.as_own().map(|custom| custom.name.as_str())),
            Event::Inject(fault) if fault.kind().is_custom() => {
                faults.push((fault.kind().name(), fault.is_repair()))
            }
            _ => {}
        }
    }
    assert_eq!(operations, ["buy"]);
    assert_eq!(faults, [("compact", false), ("compact", true)]);
}

#[test]
fn plans_keep_their_own_faults_triggers_and_flaps() {
    assert_eq!(Plan::read_stored(&text("5cec74d6/plan.json")).unwrap().0.len(), 28);

    let plan = Plan::read_stored(&text("4db06a49/plan.json")).unwrap();
    let [upgrade, repair, crash, flap, _] = &plan.0[..] else { panic!("{plan:?}") };
    assert_eq!((upgrade.action.kind(), upgrade.action.is_repair()), (FaultKind::Custom("upgrade"), false));
    assert_eq!((repair.action.kind(), repair.action.is_repair()), (FaultKind::Custom("upgrade"), true));
    assert_eq!(crash.when.unwrap().to_string(), "received:snapshotting");
    assert_eq!(flap.action.kind(), FaultKind::Partition);
    assert!(!flap.action.intent().unwrap().span().is_zero(), "a flap is a series of cuts");
}

#[test]
fn a_nemesis_file_keeps_its_flap() {
    let file = NemesisFile::read(&text("4db06a49/nemesis.toml"), &Registry::default()).unwrap();
    let faults = file.schedule(&[], Duration::from_secs(1)).faults;
    assert!(matches!(&faults[..], [only] if only.intent.variant_name() == "flap"), "{faults:?}");
}

#[test]
fn a_mapping_is_applied() {
    let store = TempDir::new().unwrap();
    let calls = sample("4db06a49/calls.csv");
    let mapping = sample("4db06a49/mapping.toml");
    let rest = "function=what,start=t0,end=t1,function.LEGE=write";

    let args = ["check", calls.to_str().unwrap(), "--map", rest, "--map-file", mapping.to_str().unwrap()];
    run(&args, store.path()).assert_out(1, &["bob"]);
}

#[test]
fn a_run_with_own_operations_checks_and_faults_is_checked_again() {
    let store = TempDir::new().unwrap();
    let checked = run(&["check", &copied("4db06a49/votes", &store)], store.path());

    checked.assert_out(
        2,
        &[
            "50 events, digest b1d99e61de30eaff14b7e53d72423700",
            "mark 3 installed, 1 skipped",
            "successes: 15 vote",
            "could not look: it printed \"ballot=1\"",
        ],
    );
}

#[test]
fn a_portable_run_shows_its_bug_again() {
    let store = TempDir::new().unwrap();
    let replayed = run(&["replay", sample("4db06a49/bug.tribunal").to_str().unwrap()], store.path());

    let is_same = replayed.out.contains("the history is the same");
    assert!(is_same && replayed.out.contains("stale read"), "{}", replayed.transcript());
}

#[test]
fn checking_a_portable_run_names_the_command_for_it() {
    let store = TempDir::new().unwrap();
    let checked = run(&["check", sample("4db06a49/bug.tribunal").to_str().unwrap()], store.path());
    checked.assert_err(254, &["`tribunal replay`"]);
}

#[test]
fn the_shards_of_a_sweep_are_merged() {
    let store = TempDir::new().unwrap();
    let [first, second] = ["4db06a49/sweep-1", "4db06a49/sweep-2"].map(|name| copied(name, &store));

    let merged = run(&["merge", &first, &second], store.path());
    merged.assert_out(0, &["4 runs: 4 valid"]);
    let page = page_of_sweep(&merged.out);
    assert!(page.contains("follower 31, leader 12"), "{page}");
}

#[test]
fn a_comparison_serves_as_a_baseline() {
    let store = TempDir::new().unwrap();
    let baseline = store.path().join("before.json");
    // No version of Raft needs only one message for an operation.
    fs::write(&baseline, text("4db06a49/compare.json").replace("12.0", "1.0")).unwrap();

    let mut args = vec!["compare", "raft", "--runs", "1", "--baseline", baseline.to_str().unwrap(), "--"];
    args.extend("--seed 1 --time-limit 1s --rate 10 --nodes 3 --nemesis none".split(' '));
    run(&args, store.path()).assert_out(1, &["instead of 1.00"]);
}

#[test]
fn the_messages_of_maelstrom_nodes_are_read() {
    let journal = text("4db06a49/messages.jsonl");
    let records: Vec<maelstrom::Record<'_>> =
        journal.lines().map(|line| serde_json::from_str(line).unwrap()).collect();

    assert_eq!((records[2].src, records[2].dest), ("c1", "n0"));
    assert!(records[2].body.get().contains("Please echo 1"));
}

#[test]
fn a_run_of_a_scenario_keeps_its_evidence_traffic_and_cause() {
    let store = TempDir::new().unwrap();
    let copy = copied("969d79cd/kv", &store);
    let checked = run(&["check", &copy], store.path());
    for part in [
        "digest bb528a0d515702594881abb63098d0b7",
        "kill 1 installed; request 1 installed",
        "stale read",
        "scenario=forgetful",
    ] {
        assert!(checked.out.contains(part), "{part}: {}", checked.transcript());
    }

    let shown = meta_of_page(&fs::read_to_string(Path::new(&copy).join("report.html")).unwrap());
    assert_eq!(
        (&shown["hits"][0]["request"], &shown["traffic"][0]["connects"]),
        (&"GET /0".into(), &17.into())
    );
    assert!(shown["cause"].to_string().contains("3.968"), "{}", shown["cause"]);

    // The run had only `PATH`.
    let changes = maelstrom::environment_changes(Path::new(&copy), false);
    assert!(changes.as_ref().is_some_and(|it| it.contains("new")), "{changes:?}");
}

#[test]
#[ignore = "real: needs Python and namespaces"]
fn a_run_of_an_older_simulator_is_repeated_with_one_processor_and_says_why_it_differs() {
    let store = TempDir::new().unwrap();
    let copy = copied("969d79cd/kv", &store);
    // The sample lacks its server, and the verdict with its digest.
    let server = "import http.server as h; h.test(h.SimpleHTTPRequestHandler, bind='0.0.0.0', port=7000)";
    fs::write(Path::new(&copy).join("server.py"), server).unwrap();
    run(&["check", &copy], store.path());

    let ended = run(&["replay", &copy, "--trust"], store.path());
    for part in ["processors: 1 on each node", "the simulator has changed (revision 0 ", "kill 1 installed"] {
        assert!(ended.transcript().contains(part), "{part}: {}", ended.transcript());
    }
}

#[test]
fn the_notation_of_faults_is_read_in_plans_and_nemesis_files() {
    let plan = Plan::read_stored(&text("969d79cd/kv/plan.json")).unwrap();
    assert_eq!(Vec::from_iter(plan.0.iter().map(|step| step.action.is_repair())), [false, true, false, true]);

    let store = TempDir::new().unwrap();
    let file = sample("969d79cd/nemesis.toml").display().to_string();
    let test = "test raft --on sim --seed 3 --rate 5 --time-limit 20s --nemesis-file";
    let ended = run(&[test.split(' ').collect(), vec![file.as_str()]].concat(), store.path());
    ended.assert_out(0, &["VALID under "]);
}

#[test]
fn a_search_keeps_its_triage_its_strikes_its_corpus_and_its_known_findings() {
    let store = TempDir::new().unwrap();
    let [sweep, corpus] = ["sweep", "corpus"].map(|it| copied(&format!("417a6f0d/{it}"), &store));
    run(&["merge", &sweep], store.path()).assert_out(1, &["2 operations, 1 fault"]);

    let known = sample("417a6f0d/known-findings.toml").display().to_string();
    run(&["merge", &sweep, "--known", &known], store.path()).assert_out(0, &["issue 7"]);

    let last: serde_json::Value =
        serde_json::from_str(text("417a6f0d/sweep/results.jsonl").lines().last().unwrap()).unwrap();
    let words =
        |key: &str| last[key].as_array().unwrap().iter().filter_map(|it| it.as_str()).collect::<Vec<_>>();
    let struck = run(&[words("test"), vec!["--strike", &words("strikes").join(",")]].concat(), store.path());
    struck.assert_code(1);

    let search = ["search", "raft", "--seeds", "1", "--no-shrink", "--corpus", &corpus, "--"];
    let searched = run(&[&search, &words("test")[5..15]].concat(), store.path()).transcript();
    let page = page_of_sweep(&searched);
    let strikes: u32 =
        page.split_once("an action, in ").unwrap().1.split(' ').next().unwrap().parse().unwrap();
    assert!(strikes >= 64 && !searched.contains("damaged"), "{searched}");
}

#[test]
fn a_page_keeps_the_needed_faults_and_the_sequence_diagram_of_its_run() {
    let store = TempDir::new().unwrap();
    let copy = copied("0.2.0/two-phase", &store);
    run(&["check", &copy], store.path()).assert_code(1);

    let data = data_of_page(&fs::read_to_string(Path::new(&copy).join("report.html")).unwrap());
    for part in [r#""runs":3882"#, "voted yes to t525"] {
        assert!(data.contains(part), "{part}: {data}");
    }
}

#[test]
fn a_known_finding_with_a_frequency_still_excuses_its_race() {
    let store = TempDir::new().unwrap();
    let known = sample("0.2.0/known-findings.toml").display().to_string();
    let excused = run(&["merge", &copied("0.2.0/sweep", &store), "--known", &known], store.path());
    excused.assert_out(0, &["issue 8: still there, in 1 run"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn the_stored_calls_to_an_api_repeat_their_race() {
    let store = TempDir::new().unwrap();
    let copy = PathBuf::from(copied("0.2.0/board", &store));
    for name in ["board.py", "openapi.yaml"] {
        let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../targets/systems/examples/board");
        fs::copy(example.join(name), copy.join(name)).unwrap();
    }

    let [definition, calls] =
        ["system.toml", "operations.json"].map(|it| copy.join(it).display().to_string());
    let options = "--on sim --seed 1 --set bug=unwatch --nemesis none --time-limit 11s --concurrency 2";
    let args = [vec!["test", &definition, "--operations", &calls], options.split(' ').collect()].concat();
    run(&args, store.path()).assert_out(1, &["race of DELETE /boards/{board}/watchers/{user} with itself"]);
}

#[test]
fn a_run_of_a_scenario_in_zones_is_checked_and_made_again_from_its_files() {
    let store = TempDir::new().unwrap();
    let copy = copied("0.3.0/old-leader", &store);
    let [scenario, environment] = ["0.3.0/old-leader/steps.scenario", "0.3.0/sites.environment"]
        .map(|it| sample(it).display().to_string());
    let options = "test raft --on sim --seed 1 --bug reads-without-quorum";
    let files = vec!["--scenario", &scenario, "--environment", &environment];

    for args in [vec!["check", &copy], [options.split(' ').collect(), files].concat()] {
        run(&args, store.path()).assert_out(1, &["stale read on ", "all 6 steps happened", "tokyo = n5"]);
    }
}

#[test]
fn a_history_of_an_api_keeps_its_race() {
    let store = TempDir::new().unwrap();
    let checked = run(&["check", &copied("0.3.0/board", &store)], store.path());
    checked.assert_out(1, &["race of DELETE /boards/{board}/watchers/{user} with itself"]);
}

/// Reads a history, and returns its events as text. Writing them must give the bytes of the file.
fn shown_events(name: &str) -> Vec<String> {
    let stored = text(name);
    let history = history::jsonl::read(stored.as_bytes()).expect("the sample is valid").history;

    let mut shown = Vec::new();
    for (entry, line) in history.entries().iter().zip(stored.lines().skip(1)) {
        assert_eq!(serde_json::to_string(entry).expect("an event is JSON"), line);
        shown.push(entry.event.to_string());
    }
    shown
}

fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn a_run_keeps_its_custom_operations_named_faults_links_of_clients_and_triggers() {
    let store = TempDir::new().unwrap();
    let copy = copied("0.3.0/shop", &store);
    let checked = run(&["check", &copy], store.path());
    checked.assert_code(2);
    assert_contains(
        &checked.out,
        &[
            "75 events, digest 5d6bc6dc4a99fdcb2704f0109567245b",
            "partition 2 doubtful; kill 1 installed; pause 1 installed; connection 1 skipped; mark 1 installed",
            "partition:grudge (n1 is cut off from clients)",
            "partition:grudge (messages from n2 to clients are dropped)",
            "successes: 18 buy",
            "not tested: tolerates partition: ",
            "not tested: tolerates connection: ",
            "UNKNOWN under kill, pause, mark\n",
        ],
    );

    assert_contains(
        &data_of_page(&fs::read_to_string(Path::new(&copy).join("report.html")).unwrap()),
        &[
            r#""fault":"mark n1","from":0.257701503,"kind":"mark","nodes":[1],"result":"installed","stops":[],"to":0.457701503"#,
            r#""fault":"connection:reset n1","from":0.557701503,"kind":"connection","nodes":[1]"#,
            r#"clients)","from":0.807701503,"kind":"partition","nodes":[1],"#,
            "recovery after repair of connection",
            "recovery after repair of mark",
        ],
    );

    assert_contains(
        &shown_events("0.3.0/shop/history.jsonl").join("\n"),
        &[
            r#"p0 → n1 buy {"seat":1}"#,
            r#"p0 ← ok {"note":"é\n","price":1.5,"seats":[1,null],"sold":true}"#,
            "serving: n2",
        ],
    );
}

#[test]
fn a_plan_keeps_the_leader_and_its_followers_as_ends_of_links() {
    let store = TempDir::new().unwrap();
    let copy = copied("0.3.0/relative-nodes", &store);
    let checked = run(&["check", &copy], store.path());
    assert_contains(&checked.out, &["53 events, digest 8c96ad1acca447273143be9c23ace22e"]);
    assert_contains(&shown_events("0.3.0/relative-nodes/history.jsonl").join("\n"), &["received:append: n1"]);

    let plan = format!("{copy}/plan.json");
    let test = "test raft --on sim --seed 1 --nodes 3 --rate 15 --concurrency 1 --time-limit 1s --plan";
    let repeated = run(&[test.split(' ').collect(), vec![plan.as_str()]].concat(), store.path());
    for ended in [checked, repeated] {
        ended.assert_code(0);
        assert_contains(&ended.out, &["partition 2 installed; kill 1 installed"]);
    }
    assert_eq!(
        fs::read_to_string(store.path().join("latest/plan.json")).unwrap(),
        text("0.3.0/relative-nodes/plan.json")
    );
}

/// Checks a history in Jepsen's format and in Tribunal's. Both must give this exit code and these texts.
fn assert_verdict_of_both_formats(model: &str, code: i32, parts: &[&str]) {
    let store = TempDir::new().expect("a directory can be made");
    for format in ["edn", "jsonl"] {
        let file = sample(&format!("0.3.0/jepsen/{model}.{format}")).display().to_string();
        let checked = run(&["check", &file, "--model", model], store.path());
        checked.assert_code(code);
        assert_contains(&checked.out, parts);
    }
}

#[test]
fn a_history_of_logs_keeps_its_unfinished_transactions_and_where_consumers_resume() {
    let aborted = "p0 ← fail: aborted by the broker, after [@0 done]";
    assert_verdict_of_both_formats("log", 1, &["log: 1 × aborted read, 1 × went back", aborted]);
    assert_contains(
        &shown_events("0.3.0/jepsen/log.jsonl").join("\n"),
        &[
            "p1 ← unknown: timeout, after [@1 done]",
            r#"p2 ← ok "from the beginning""#,
            r#"p2 ← ok "keeps its positions""#,
            r#"p3 ← ok "by a rebalance""#,
        ],
    );
}

#[test]
fn a_release_keeps_the_process_that_acquired_the_lock() {
    assert_verdict_of_both_formats("lock", 0, &["VALID", "8 events"]);
    assert_eq!(
        shown_events("0.3.0/jepsen/lock.jsonl")[5],
        "p2 ← unknown: the lock was acquired before another call of unknown outcome, as process 0"
    );
}

#[test]
fn a_read_of_balances_keeps_its_missing_account() {
    assert_verdict_of_both_formats("bank", 1, &["A read returned no balance for k1."]);
    assert_eq!(shown_events("0.3.0/jepsen/bank.jsonl")[5], "p0 ← ok [k0:3 k1:nil]");
}

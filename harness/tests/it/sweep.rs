//! Sweeps over many tests, and comparisons of systems.

use crate::project::Project;
use crate::stale_read;
use crate::test_program::{
    Finish, ProgramResult, processes_with, run, run_line, terminate, tribunal, wait_until,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// One second of a cluster that often returns stale reads.
const OPTIONS: [&str; 8] = [
    "--bug",
    "stale-local-reads",
    "--",
    "--time-limit=1s",
    "--rate=100",
    "--nodes=3",
    "--nemesis=partition",
    "--nemesis-interval=200ms",
];

/// Returns the arguments of a sweep with thirty seeds.
fn sweep<'w>(more: &[&'w str]) -> Vec<&'w str> {
    [&["sweep", "raft", "--seeds", "30"], more, &OPTIONS].concat()
}

/// Returns the verdicts of the only sweep in a store by test, and its directory.
fn verdicts(store: &Path) -> (BTreeMap<String, String>, PathBuf) {
    let sweep = fs::read_dir(store).expect("there is a store").flatten().map(|entry| entry.path());
    let sweep = sweep.into_iter().find(|path| path.is_dir()).expect("there is a sweep");
    let text = fs::read_to_string(sweep.join("results.jsonl")).unwrap_or_default();
    let lines: Vec<Value> = text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    let verdicts: BTreeMap<String, String> =
        lines.iter().map(|line| (line["test"].to_string(), line["verdict"].to_string())).collect();
    assert_eq!(verdicts.len(), lines.len(), "no test has two results");
    (verdicts, sweep)
}

fn wait_for_results(store: &Path) {
    wait_until("some tests ended", || {
        fs::read_dir(store).is_ok_and(|mut entries| entries.next().is_some()) && verdicts(store).0.len() > 3
    });
}

#[test]
fn a_sweep_fails_only_for_new_findings_and_tries_a_known_one_again() {
    let project = Project::empty();
    let sweep = |code, store: &str, more: &str| {
        project
            .expect(code, &format!("sweep raft --store {store} {more} {}", OPTIONS[2..].join(" ")))
            .transcript()
    };
    let file = |store: &str, name: &str| {
        fs::read_to_string(verdicts(&project.path(store)).1.join(name)).expect(name)
    };
    sweep(1, "first", "--bug stale-local-reads --seeds 3");
    project.write("known-findings.toml", &file("first", "new-findings.toml"));
    assert!(sweep(254, "refused", "--seeds 1").contains("line 1: give it a `reason`"));

    project.write("NAME.tribunal", &file("first", "smallest/latest/bug.tribunal"));
    project.write(
        "known-findings.toml",
        &file("first", "new-findings.toml").replace("\"\"", "'<b>'").replace("# run", "run"),
    );
    let known = sweep(0, "known", "--bug stale-local-reads --seeds 4-9 --fail-fast");
    assert!(file("first", "findings.xml").contains("The smallest run has "));
    assert!(
        known.contains("6 runs: 0 valid, 0 invalid, 0 not tested, 0 errors, 6 known\n")
            && known.contains("<b>: still there"),
        "{known}"
    );
    let related = sweep(0, "related", "--bug stale-local-reads --workload set-full --seeds 3");
    assert!(
        related.contains("; also as set-full: stale element") && !known.contains("also as"),
        "{related}{known}"
    );
    project.expect(0, &format!("merge {}", verdicts(&project.path("known")).1.display()));
    assert!(file("known", "findings.xml").contains("name=\"&lt;b&gt;\">\n      <skipped"));

    assert!(
        sweep(0, "unseen", "--bug stale-local-reads --workload set --seeds 1")
            .contains("still there, in its stored run")
    );
    assert!(sweep(1, "new", "--bug overdraws --workload bank --seeds 3 --no-shrink").contains("<b>: gone"));
    let page = file("new", "report.html");
    assert!(
        page.split_once("&lt;b&gt;").is_some_and(|(above, _)| above.contains("bank: negative balance")),
        "{page}"
    );
}

#[test]
fn a_run_is_shrunk_although_its_partitions_name_nodes_that_have_joined() {
    let project = Project::empty();
    let test = "test raft --on sim --bug stale-local-reads --seed 1 --nodes 3 --time-limit 3s --rate 50 --plan plan.json";
    project.write("plan.json", r#"[[1.5, "partition:isolate:n4"]]"#);
    assert!(project.expect(254, test).err.contains("n4 is not in a cluster of 3 nodes"));

    project.write("plan.json", r#"[[0.1, "members:grow"], [1.5, "partition:isolate:n4"]]"#);
    project.expect(1, test);
    project.expect(1, "shrink store/latest --tries 1");
}

#[test]
fn a_killed_sweep_is_resumed_and_shards_give_the_same_results() {
    let stores = [(); 4].map(|()| TempDir::new().expect("there is a temporary directory"));
    let [whole, killed, one, other] = &stores;
    let ended = run(&sweep(tiers::scaled(&["--no-shrink"][..], &[])), whole.path());
    ended.assert_out(1, &["× invalid  raft with stale-local-reads: linearizable: stale read"]);
    let is_shrunk = ended.out.lines().any(|line| line.contains("smallest:") && line.contains("bug.tribunal"));
    assert_eq!(is_shrunk, tiers::is_soak(), "{}", ended.out);
    let (expected, _) = verdicts(whole.path());
    assert_eq!(expected.len(), 30);
    let latest = run(&["shrink", whole.path().join("latest").to_str().expect("it is text")], whole.path());
    latest.assert_err(254, &["sets no `latest`"]);

    let mut command = tribunal(&sweep(&["--jobs", "1"]), killed.path());
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts");
    wait_for_results(killed.path());
    child.kill().expect("it is our child");
    child.wait().expect("it is our child");
    let (some, directory) = verdicts(killed.path());
    assert!(some.len() < 30, "it was killed in time");
    let resumed =
        run(&["sweep", "--no-shrink", "--resume", directory.to_str().expect("it is text")], killed.path());
    resumed.assert_code(1);
    assert_eq!(verdicts(killed.path()).0, expected);

    for (store, part) in [(one, "1/2"), (other, "2/2")] {
        run(&sweep(&["--no-shrink", "--shard", part]), store.path());
    }
    let parts = [one, other].map(|store| verdicts(store.path()).1.display().to_string());
    let merged = run(&["merge", &parts[0], &parts[1]], whole.path());
    merged.assert_code(1);
    assert_eq!(merged.out.lines().next(), ended.out.lines().find(|line| line.starts_with("30 runs")));
    let half = run(&["merge", &parts[0]], whole.path());
    assert!(half.err.contains("15 tests have no result"), "{}", half.transcript());
}

#[test]
fn a_password_is_never_stored_and_a_resumed_sweep_takes_it_from_the_environment() {
    let store = TempDir::new().expect("there is a temporary directory");
    // In the simulator, --password is accepted only if the environment has the same one.
    let start = |args: &[&str], password: &str| {
        let mut command = tribunal(args, store.path());
        command.env("GITHUB_ACTIONS", "true").env("TRIBUNAL_SSH_PASSWORD", password);
        let ended = command.result();
        assert!(!ended.transcript().contains("sesame"), "{}", ended.transcript());
        let found = Command::new("grep").args(["-r", "sesame"]).arg(store.path()).output();
        assert_eq!(ProgramResult::of(found.expect("there is grep")).transcript(), "exit Some(1)\n");
        ended
    };
    let password = ["--password", "sesame"];
    let ended = start(&[&stale_read::sweep()[..], &password].concat(), "sesame");
    ended.assert_out(1, &[&format!("--password '…' --seed {}", stale_read::SEED)]);

    let (expected, directory) = verdicts(store.path());
    fs::remove_file(directory.join("results.jsonl")).expect("it was written");
    let resume = ["sweep", "--no-shrink", "--resume", directory.to_str().expect("it is text")];
    let refused = start(&resume, "");
    let advice = "set the environment variable TRIBUNAL_SSH_PASSWORD";
    refused.assert_err(255, &[advice]);
    start(&resume, "sesame").assert_code(1);
    assert_eq!(verdicts(store.path()).0, expected);

    let compare = "compare raft --scenarios random --runs 1 -- --time-limit 10s --rate 40 --password sesame";
    start(&compare.split(' ').collect::<Vec<_>>(), "sesame").assert_code(0);
}

#[test]
fn the_combinations_in_the_documentation_run() {
    let store = TempDir::new().expect("there is a temporary directory");
    let page = include_str!("../../../docs/guides/sweeps.md");
    let suite = page.split("```toml nightly.toml\n").nth(1).and_then(|rest| rest.split("```").next());
    let suite = suite
        .expect("there is an example")
        .replace("1-500", "3-3")
        .replace("60s", tiers::scaled("6s", "60s"));
    let file = store.path().join("suite.toml");
    fs::write(&file, suite).expect("the store is ours");
    let ended =
        run(&["sweep", "--combinations", file.to_str().expect("it is text")], &store.path().join("results"));
    ended.assert_out(0, &["4 runs: 4 valid"]);
}

#[test]
fn shards_with_options_before_and_after_the_separator_are_parts_of_one_sweep() {
    let project = Project::empty();
    let options = "--nodes 3 --time-limit 1s --nemesis none";
    project.expect(0, &format!("sweep {options} raft --check-budget 9s --seeds 2 --shard 1/2 --store new"));
    project.expect(0, &format!("sweep raft --seeds 2 --shard 2/2 --store old -- {options} --time-budget 9s"));

    let (tests, new) = verdicts(&project.path("new"));
    let (_, old) = verdicts(&project.path("old"));
    assert!(tests.len() == 1 && tests.keys().all(|test| test.contains(r#""--nodes","3""#)), "{tests:?}");
    let merged = project.expect(0, &format!("merge {} {}", new.display(), old.display()));
    assert!(merged.out.contains("2 runs: 2 valid"), "{}", merged.transcript());
}

#[test]
fn a_sweep_of_a_scenario_draws_no_faults_of_its_own() {
    let project = Project::empty();
    project.write("one.scenario", "old = leader\nold: write x 1 -> ok\nold: read x\n");
    project.run("sweep raft --scenario one.scenario --seeds 2").assert_out(0, &["2 runs: 2 valid"]);
}

#[test]
fn a_sweep_adds_a_run_for_open_promises_unless_its_time_is_over() {
    let project = Project::empty();
    // Only the first test begins within this budget, on any machine.
    let short = "sweep raft --seeds 1 --time-budget 1ns --jobs 1 --nodes 3 --rate 20 --time-limit 4s";
    project.run(short).assert_out(2, &["not tested: raft keeps its guarantees under ", "--resume"]);
    let (_, directory) = verdicts(&project.path("store"));
    let merge = format!("merge {}", directory.display());
    project.expect(2, &merge);
    assert!(fs::read_to_string(directory.join("findings.xml")).unwrap().contains("<error message="));

    project.expect(0, &format!("sweep --resume {}", directory.display()));
    let (tests, _) = verdicts(&project.path("store"));
    assert!(tests.len() == 2 && tests.keys().any(|test| test.contains(r#""--nemesis","all""#)), "{tests:?}");
    project.expect(0, &merge);
}

/// A server in memory with registers and sets. Its sets forget all elements if it gets the argument `lossy`.
const TWO_WORKLOADS: &str = r#"
import http.server, json, sys
data = {}
class Handler(http.server.BaseHTTPRequestHandler):
    def answer(self, value):
        body = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
    def do_GET(self):
        self.answer(data.get(self.path, [] if self.path.startswith("/sets") else None))
    def do_PUT(self):
        key, value = self.path.rsplit("/", 1)
        if key.startswith("/registers"): data[key] = int(value)
        elif sys.argv[2] != "lossy": data.setdefault(key, []).append(int(value))
        self.answer(None)
http.server.HTTPServer((sys.argv[1], 8000), Handler).serve_forever()
"#;

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_sweep_covers_each_guarantee_of_a_definition() {
    let definition = r#"name = "two"
        nodes = 1
        settings.sets = "sound"
        process = [{ name = "two", start = ["python3", "-SB", "two.py", "{{ ip }}", "{{ settings.sets }}"], ports.client = 8000 }]
        guarantees = { atomic = "linearizable", set = "all", faults = ["pause"] }
        [client]
        driver = "http"
        read = { request = "GET /registers/{{ key }}" }
        write = { request = "PUT /registers/{{ key }}/{{ value }}" }
        add = { request = "PUT /sets/{{ key }}/{{ value }}" }
        elements = { request = "GET /sets/{{ key }}" }"#;
    let project = Project::with(&[("two.toml", definition), ("two.py", TWO_WORKLOADS)]);
    let sweep = "sweep two.toml --on sim --seeds 1 --no-shrink --rate 20 --time-limit 3s";
    let held =
        ["valid:      two.toml passes the workload atomic", "valid:      two.toml passes the workload set"];
    project.run(sweep).assert_out(0, &held);

    let lossy = format!("{sweep} --nemesis none --set sets=lossy");
    project.run(&lossy).assert_out(1, &["1 run: 1 valid", "lost element"]);
    project.run(&format!("{lossy} --workload atomic")).assert_out(0, &["left out:   set of two.toml"]);
}

#[test]
fn a_mistake_ends_a_sweep_at_once() {
    let store = TempDir::new().expect("there is a temporary directory");
    for (args, what) in [
        (&["sweep", "rafd"][..], "there is no such system"),
        (&["sweep", "raft", "--seeds", "many"], "use a number such as 100"),
        (&["sweep", "raft", "--shard", "6/5"], "part 6 of 5 does not exist"),
        (&["sweep", "--combinations", "/nonexistent.toml"], "No such file"),
        (&["sweep", "raft", "--", "--store", "elsewhere"], "the sweep sets it"),
        (&["sweep", "raft", "--", "--seed=7"], "Choose the seeds with --seeds"),
        (&["sweep", "raft", "--", "--time-limit", "soon"], "--time-limit"),
    ] {
        let ended = run(args, store.path());
        assert!(ended.code != Some(0) && ended.err.contains(what), "{args:?}: {}", ended.transcript());
    }
    assert_eq!(fs::read_dir(store.path()).expect("it is ours").count(), 0, "nothing is left behind");
}

#[test]
fn an_anomaly_is_reported_although_the_tests_are_quiet() {
    let store = TempDir::new().expect("there is a temporary directory");
    let ended = run(&[&stale_read::sweep()[..], &["--quiet"]].concat(), store.path());
    ended.assert_out(1, &["1 run: 0 valid, 1 invalid"]);
}

#[test]
fn the_runs_of_a_sweep_are_listed_on_request_and_deleted_without_its_results() {
    let store = TempDir::new().expect("there is a temporary directory");
    assert_eq!(run(&stale_read::sweep(), store.path()).code, Some(1));
    let (_, sweep) = verdicts(store.path());
    let name = sweep.to_str().expect("it is text");
    // They look like a run, but are none.
    let notes = sweep.join("runs/notes/today");
    let empty = sweep.join("runs/1/raft-register/mine");
    for directory in [&notes, &empty] {
        fs::create_dir_all(directory).expect("the store is ours");
        fs::write(directory.join("test.json"), "{}").expect("the store is ours");
    }
    let listed = |args: &[&str]| {
        let ended = run(&[&["runs"], args].concat(), store.path());
        ended.assert_code(0);
        ended.out
    };
    let all = listed(&[]);
    assert!(all.starts_with("0 runs, ") && all.ends_with(&format!("  {name}  1 invalid\n")), "{all}");
    assert!(listed(&["--verdict", "valid"]).lines().count() == 1, "no run of the sweep is selected");
    let runs = listed(&[name]);
    assert!(
        runs.starts_with("invalid ") && runs.contains(&format!("{name}/runs/1/raft-register/2")),
        "{runs}"
    );
    assert!(listed(&["--delete"]).starts_with("deleted 0 runs"), "they belong to the sweep");
    assert!(listed(&[name, "--delete"]).starts_with("deleted 1 run,"));
    assert!(listed(&[name]).starts_with("0 runs") && notes.exists() && empty.exists());
    assert_eq!(run(&["merge", name], store.path()).code, Some(1), "its results remain");
    let refused = run(&["runs", store.path().to_str().expect("it is text"), "--delete"], store.path());
    let why = "Name a directory that `tribunal sweep` created";
    refused.assert_err(254, &[why]);
}

#[test]
fn an_anomaly_is_reported_even_if_a_later_test_cannot_run() {
    let store = TempDir::new().expect("there is a temporary directory");
    let suite = store.path().join("suite.toml");
    let text = r#"
seeds = "SEEDS"
[[test]]
systems = ["raft"]
bugs = ["reads-without-quorum"]
options = OPTIONS
[[test]]
systems = ["raft"]
workloads = ["unheard-of"]
"#;
    let text =
        text.replace("SEEDS", &stale_read::SEEDS).replace("OPTIONS", &format!("{:?}", stale_read::OPTIONS));
    fs::write(&suite, text).expect("the store is ours");
    let suite = suite.to_str().expect("it is text");
    let ended = run(&["sweep", "--combinations", suite, "--jobs", "1", "--no-shrink"], store.path());
    ended.assert_out(1, &["1 run: 0 valid, 1 invalid"]);
    let missing = ended.err.contains("1 test was not run") && ended.err.contains("--workload unheard-of");
    assert!(missing, "{}", ended.transcript());
}

#[test]
fn an_interrupted_sweep_is_not_valid() {
    let store = TempDir::new().expect("there is a temporary directory");
    let mut command =
        tribunal(&["sweep", "raft", "--seeds", "100000", "--", "--time-limit", "2s"], store.path());
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    wait_for_results(store.path());
    terminate(&child);
    ProgramResult::of(child.wait_with_output().expect("it is our child")).assert_out(2, &[" 0 invalid, "]);
}

/// Starts a sweep with one test of ten minutes on real processes, and waits until its nodes run.
fn start_long_test(store: &TempDir) -> Child {
    let sweep = ["sweep", "raft", "--seeds", "1", "--", "--on", "local", "--nodes", "3"];
    let options = ["--nemesis", "none", "--time-limit", "10m"];
    let mut command = tribunal(&[&sweep[..], &options].concat(), store.path());
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    wait_until("the nodes of the test have started", || {
        let mut sweeps = fs::read_dir(store.path()).expect("there is a store").flatten();
        sweeps.any(|sweep| sweep.path().join("runs/1/latest").exists())
    });
    child
}

#[test]
#[ignore = "real: runs clusters of processes"]
fn a_test_ends_properly_when_its_sweep_is_killed() {
    let store = TempDir::new().expect("there is a temporary directory");
    let mut child = start_long_test(&store);
    assert_eq!(processes_with(store.path(), " execute ").len(), 1);
    child.kill().expect("it is our child");
    child.wait().expect("it is our child");
    wait_until("the test and its nodes end", || processes_with(store.path(), "").is_empty());
    let sweep =
        fs::read_dir(store.path()).expect("there is a store").flatten().find(|entry| entry.path().is_dir());
    let verdict = sweep.expect("there is a sweep").path().join("runs/1/latest/verdict.json");
    assert!(verdict.exists(), "it has checked its history, as after Ctrl-C");
}

#[test]
#[ignore = "real: runs clusters of processes"]
fn a_signal_to_a_sweep_ends_its_tests_on_real_processes() {
    let store = TempDir::new().expect("there is a temporary directory");
    let mut child = start_long_test(&store);
    // A terminal would send it to the test, too.
    terminate(&child);
    wait_until("the sweep ends", || child.try_wait().expect("it is our child").is_some());
    let ended = ProgramResult::of(child.wait_with_output().expect("it is our child"));
    ended.assert_err(2, &["1 test was not run; continue with --resume"]);
}

#[test]
fn systems_are_compared_under_the_same_faults() {
    let project = Project::empty();
    let compared =
        project.run("compare raft primary-backup --scenarios random -- --time-limit 10s --rate 40");
    compared.assert_out(
        0,
        &[
            "latency under faults, 99 %, ms",
            "messages per successful operation",
            "bytes between nodes per successful operation",
            "disk syncs per successful operation",
            "faults: partition",
        ],
    );
    let text = project.read("store/compare.json");
    let mut earlier: Value = serde_json::from_str(&text).expect("it is JSON");
    // Earlier versions recorded only the options after `--`.
    earlier["options"] = json!(["--time-limit", "10s", "--rate", "40"]);
    project.write("baseline.json", &earlier.to_string());
    let again = "compare raft --baseline baseline.json -- --time-limit 10s --rate 40 --workload register";
    let same = project.run(again);
    assert_eq!(same.code, Some(0), "the same seeds give the same values: {}", same.transcript());
    assert!(!same.err.contains("baseline"), "it had the same options: {}", same.transcript());
    // A baseline with much shorter outages.
    let mut better: Value = serde_json::from_str(&text).expect("it is JSON");
    better["systems"][0]["values"]["outage_ms"] = serde_json::json!([1.0, 2.0]);
    // An editor on Windows has added a byte order mark.
    project.write("baseline.json", &format!("\u{feff}{better}"));
    let worse = project.run(again);
    worse.assert_out(1, &["worse than the baseline: raft: longest outage"]);
}

#[test]
fn a_directory_is_refused_as_a_baseline() {
    let store = TempDir::new().expect("there is a temporary directory");
    let directory = store.path().to_str().expect("it is text");
    let refused = run(&["compare", "raft", "--runs", "1", "--baseline", directory], store.path());
    assert!(refused.err.contains("it is a directory: name the file itself"), "{}", refused.transcript());
}

#[test]
fn a_comparison_leaves_the_links_to_the_latest_run() {
    let store = TempDir::new().expect("there is a temporary directory");
    let line = "test raft --on sim --time-limit 3s --seed 1";
    assert_eq!(run_line(line, store.path()).code, Some(0));
    let latest = || {
        let links = ["latest", "raft-register/latest"].map(|link| store.path().join(link));
        links.map(|link| fs::canonicalize(link).expect("there is a run"))
    };
    let before = latest();
    let compared = run_line("compare raft --scenarios random --runs 1 -- --time-limit 3s", store.path());
    compared.assert_code(0);
    assert_eq!(latest(), before);
}

#[test]
fn a_sweep_prints_its_progress_into_a_file() {
    let store = TempDir::new().unwrap();
    let log = store.path().join("log");
    let line = "sweep raft --seeds 2 --no-shrink --bug stale-local-reads -- --time-limit=3s --nemesis=none";
    let mut command = tribunal(&line.split(' ').collect::<Vec<_>>(), store.path());
    command.stderr(fs::File::create(&log).unwrap()).output().unwrap();

    let printed = fs::read_to_string(log).unwrap();
    let (finding, count) = printed.split_once('\n').unwrap();
    let run = finding.strip_prefix("progress: found linearizable: stale read; see ").expect(&printed);
    assert!(std::path::Path::new(run).join("report.html").is_file(), "{printed}");
    assert!(
        count.starts_with("progress: 1 of 2 tests, 1 invalid, ") && !count.contains("found"),
        "{printed}"
    );
}

//! `sweep --kubernetes`: its manifest, and sweeps on a real API server, scheduler and kubelet
//! (`scripts/kubernetes-node`).

mod cluster;
mod copies;
mod pods;
mod tenants;

use self::cluster::Cluster;
use crate::test_program::{
    Finish, ProgramResult, page_of_sweep, run, run_line, terminate, tribunal, wait_at_most,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use tempfile::TempDir;

const IMAGE: &str = concat!("tribunal:", env!("CARGO_PKG_VERSION"));

impl Cluster {
    /// Returns the directory of the only sweep in a store, once it exists.
    fn sweep(&self, store: &str) -> Option<PathBuf> {
        let mut entries = fs::read_dir(self.path(store)).ok()?.flatten();
        Some(entries.find(|entry| entry.file_name().to_string_lossy().starts_with("sweep-"))?.path())
    }

    fn lines(&self, store: &str) -> Vec<Value> {
        let text = self
            .sweep(store)
            .and_then(|sweep| fs::read_to_string(sweep.join("results.jsonl")).ok())
            .unwrap_or_default();
        text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    }

    /// Returns the result of each seed, without what depends on the machine. Panics if one has several.
    fn results(&self, store: &str) -> BTreeMap<u64, Value> {
        let lines = self.lines(store);
        let result =
            |line: &Value| json!([line["test"], line["verdict"], line["what"], line["reach"], line["signs"]]);
        let results: BTreeMap<u64, Value> =
            lines.iter().map(|line| (line["seed"].as_u64().expect("it has a seed"), result(line))).collect();
        assert_eq!(results.len(), lines.len(), "a result is doubled");
        results
    }

    fn await_results(&self, store: &str, count: usize) {
        wait_at_most(600, "results arrive", || self.lines(store).len() >= count);
    }

    /// Returns the Jobs, pods and Secrets in the default namespace.
    fn objects(&self) -> String {
        self.kubectl("get jobs,pods,secrets --output=name")
    }
}

/// Returns the output of a sweep without its paths and its findings. How far shrinking gets in its time
/// decides how these are split.
fn summary(ended: &ProgramResult) -> Vec<&str> {
    let is_of_finding = |line: &str| [" × ", "  also:", "  reproduce:"].iter().any(|it| line.contains(it));
    ended
        .out
        .lines()
        .filter(|line| !line.is_empty() && !line.contains("/sweep-") && !is_of_finding(line))
        .collect()
}

#[test]
#[ignore = "soak: needs root, and runs Kubernetes"]
fn soak_a_sweep_in_pods_equals_a_local_one_also_if_a_pod_and_the_controller_are_killed() {
    let cluster = Cluster::start();
    cluster.kubectl("label namespace default pod-security.kubernetes.io/enforce=restricted");
    cluster.kubectl("create secret generic other");
    let sweep = "sweep raft --seeds 400 --bug reads-without-quorum";
    let [here, there] = [String::new(), format!(" --kubernetes {IMAGE} --parts 4")]
        .map(|it| format!("{sweep}{it} -- --time-limit 10s"));
    let local = cluster.run(&here, "local");
    let remote = cluster.run(&there, "remote");
    assert_eq!((local.code, remote.code), (Some(1), Some(1)), "{}", remote.transcript());
    assert_eq!((summary(&remote), cluster.results("remote").len()), (summary(&local), 400));
    assert_eq!(cluster.results("remote"), cluster.results("local"));
    assert_eq!(cluster.objects(), "secret/other\n");
    for label in ["stored in:", "smallest:"] {
        let line = remote.out.lines().find(|line| line.contains(label)).expect(&remote.out);
        cluster.run(&format!("replay {}", line.rsplit(' ').next().unwrap()), "replays").assert_code(1);
    }

    let mut first = cluster.command(&there, "disturbed").spawn().unwrap();
    cluster.await_results("disturbed", 100);
    let running = cluster.kubectl("get pods --field-selector=status.phase=Running --output=name");
    cluster.kubectl(&format!("delete {} --now", running.lines().next().unwrap()));
    cluster.await_results("disturbed", 200);
    first.kill().and_then(|()| first.wait()).unwrap();
    assert!(cluster.lines("disturbed").len() < 400);
    let resumed =
        cluster.run(&format!("sweep --resume {}", cluster.sweep("disturbed").unwrap().display()), "unused");
    resumed.assert_err(1, &["attached to the Job"]);
    assert_eq!(
        (summary(&resumed), cluster.results("disturbed")),
        (summary(&local), cluster.results("local"))
    );
    assert_eq!(cluster.objects(), "secret/other\n");
}

#[test]
#[ignore = "soak: needs root, and runs Kubernetes"]
fn soak_pods_divide_the_scenarios_the_interruptions_and_the_search_and_go_on_where_they_ended() {
    let cluster = Cluster::start();
    let sweep = format!("sweep raft --kubernetes {IMAGE} --parts 2 --time-budget 90s --nodes 3");
    cluster.run(&sweep, "sound").assert_out(0, &[" classic scenarios: ", "searched: "]);
    let first = cluster.lines("sound");

    let resume = format!("sweep --resume {} --time-budget 40s", cluster.sweep("sound").unwrap().display());
    cluster.run(&resume, "unused").assert_code(0);
    let all = cluster.lines("sound");
    let is_interruption = |line: &Value| line["classic"].as_str().is_some_and(|name| name.contains('@'));
    assert!(all[first.len()..].iter().any(is_interruption));
    assert_eq!(all.iter().map(|line| line["test"].to_string()).collect::<BTreeSet<_>>().len(), all.len());

    // A scenario shows that leases fail under a drift, and its run is brought back.
    let unsound = "--fail-fast --no-shrink --set lease_reads=true";
    let ended = cluster.run(&format!("{sweep} {unsound}"), "unsound");
    ended.assert_out(1, &["  scenario:  "]);
    let stored = ended.out.lines().find_map(|line| line.strip_prefix("  stored in:  ")).unwrap();
    cluster.run(&format!("replay {stored}"), "replays").assert_code(1);
    assert_eq!(cluster.objects(), "");
}

#[test]
#[ignore = "soak: needs root, and runs Kubernetes"]
fn soak_a_search_in_pods_brings_back_its_corpus() {
    let cluster = Cluster::start();
    let strikes = |store| -> u32 {
        let options = "--parts 2 --seeds 20 --corpus corpus -- --time-limit 4s";
        let ended = cluster.run(&format!("search raft --kubernetes {IMAGE} {options}"), store);
        ended.assert_out(0, &["20 runs: 20 valid"]);
        let page = page_of_sweep(&ended.out);
        page.split("an action, in ").nth(1).unwrap().split(' ').next().unwrap().parse().unwrap()
    };

    let first = strikes("first");
    let both = strikes("second");
    assert!(0 < first && first < both, "{first} {both}");
    assert_eq!(cluster.objects(), "");
}

#[test]
#[ignore = "soak: needs root, and runs Kubernetes"]
fn soak_a_definition_runs_in_pods_with_its_files_and_passwords() {
    let cluster = Cluster::start();
    assert_eq!(cluster.run("init kv", "unused").code, Some(0));
    let definition = cluster.path("project/kv/kv.toml");
    let client = cluster.path("project/kv/client.py");
    let text = fs::read_to_string(&definition).unwrap().replace(
        "[\"python3\", \"client.py\", ",
        "[\"python3\", \"login.py\", \"{{ settings.password }}\", ",
    );
    fs::write(&definition, text + "\n[settings]\npassword = \"\"\n").unwrap();
    let login = "import sys\nassert sys.argv.pop(1)[::-1] == 'emases'\n".to_owned()
        + &fs::read_to_string(&client).unwrap().replace("from __future__", "#");
    fs::write(client.with_file_name("login.py"), login).unwrap();
    let options = "--kubernetes with-python:1 --parts 2 -- --on netns --time-limit 8s --set password=sesame";
    let sweep = cluster
        .command(&format!("sweep kv/kv.toml --seeds 4 {options} --nemesis partition,kill,pause"), "kv")
        .spawn()
        .unwrap();
    wait_at_most(120, "the Secret exists", || cluster.objects().contains("secret/"));
    assert!(!cluster.kubectl("get jobs,pods --output=json").contains("sesame"));
    ProgramResult::of(sweep.wait_with_output().unwrap()).assert_out(0, &["4 runs: 4 valid", "partition 4"]);
    assert_eq!(cluster.objects(), "");
    for file in fs::read_dir(cluster.sweep("kv").unwrap()).unwrap() {
        assert!(!fs::read_to_string(file.unwrap().path()).unwrap_or_default().contains("sesame"));
    }

    let options = "--kubernetes with-python:1 --parts 2 --time-budget 90s --no-shrink --set password=sesame";
    let patch =
        json!({"spec": {"containers": [{"name": "tribunal", "securityContext": {"privileged": true}}]}});
    fs::write(cluster.path("project/privileged.json"), patch.to_string()).unwrap();
    let whole = cluster.run(&format!("sweep kv/kv.toml --on sim --pod privileged.json {options}"), "whole");
    assert!(whole.out.contains(" 0 errors\n"), "{}", whole.transcript());
    assert!(
        cluster.lines("whole").iter().any(|line| line["classic"].is_string() || line["is_added"] == true)
    );

    // Virtual time needs no privileges. The run is shrunk and repeated here without a question.
    cluster.kubectl("label namespace default pod-security.kubernetes.io/enforce=baseline");
    assert_eq!(cluster.run("init --example maelstrom nodes", "unused").code, Some(0));
    let node = cluster.path("project/nodes/echo.py");
    fs::write(&node, fs::read_to_string(&node).unwrap().replace("= body[\"echo\"]", "= 7")).unwrap();
    let ended = cluster.run("sweep nodes/echo.py --workload echo --seeds 1 --kubernetes with-python:1 --parts 1 -- --time-limit 3s", "echo");
    ended.assert_out(1, &["smallest:"]);
}

#[test]
#[ignore = "soak: needs root, and runs Kubernetes"]
fn soak_a_job_that_cannot_run_is_explained_and_removed() {
    let cluster = Cluster::start();
    cluster.kubectl("label namespace default pod-security.kubernetes.io/enforce=restricted");
    let command = |words: &str| json!({"spec": {"containers": [{"name": "tribunal", "command": Vec::from_iter(words.split(' '))}]}});
    for (name, patch) in [
        ("nowhere", json!({"spec": {"nodeSelector": {"disk": "none"}}})),
        ("other", command("tribunal sweep-part 9.9.9")),
        ("older", command("tribunal unknown")),
    ] {
        fs::write(cluster.path("project").join(name), patch.to_string()).unwrap();
    }
    for (options, cause) in [
        ("localhost/missing:1".to_owned(), "localhost/missing:1"),
        ("localhost/pause:1".to_owned(), "executable file not found"),
        (format!("{IMAGE} --pod nowhere"), "didn't match Pod's node affinity/selector"),
        (format!("{IMAGE} --pod other"), "not 9.9.9"),
        (format!("{IMAGE} --pod older"), "an older version of Tribunal"),
        (format!("{IMAGE} -- --on netns"), "violates PodSecurity"),
    ] {
        let ended = cluster.run(&format!("sweep raft --parts 1 --kubernetes {options}"), "failed");
        println!("{}", ended.err);
        ended.assert_err(255, &[cause]);
        assert_eq!(cluster.objects(), "");
    }

    let sweep = cluster
        .command(&format!("sweep raft --seeds 100000 --kubernetes {IMAGE}"), "stopped")
        .spawn()
        .unwrap();
    cluster.await_results("stopped", 1);
    terminate(&sweep);
    ProgramResult::of(sweep.wait_with_output().unwrap()).assert_err(2, &["--resume"]);
    assert_eq!(cluster.objects(), "");

    // The Role of the manual has all rights that are needed.
    cluster.create_role("guides/sweeps.md", "Role", "default");
    cluster.kubectl("config use-context user");
    let sweep = format!("sweep raft --seeds 2 --kubernetes {IMAGE}");
    cluster.run(&sweep, "refused").assert_err(255, &["you may not create jobs"]);
    cluster.kubectl("--context=admin create rolebinding tribunal --role=tribunal --user=user");
    let ended = cluster.run(&sweep, "permitted");
    assert!(ended.code == Some(0) && ended.err.lines().count() == 1, "{}", ended.transcript());
}

#[test]
fn a_dry_run_prints_the_manifest_without_passwords_and_creates_nothing() {
    let store = TempDir::new().unwrap();
    let manifest = |words: &str| {
        let ended = run_line(words, store.path());
        assert!(ended.code == Some(0) && !ended.out.contains("sesame"), "{}", ended.transcript());
        serde_json::from_str::<Value>(&ended.out).unwrap()["items"].clone()
    };
    let container = |items: &Value| items[0]["spec"]["template"]["spec"]["containers"][0].clone();
    let of_servers = container(&manifest("sweep etcd --on sim --kubernetes example/image:1 --dry-run"));
    assert_eq!(of_servers["securityContext"]["runAsUser"], 0);

    let items = manifest("sweep raft --kubernetes example/image:1 --parts 3.0 --jobs 2 --dry-run");
    assert_eq!(
        (&items[0]["spec"]["completions"], &items[0]["spec"]["completionMode"], &items[1]),
        (&json!(3), &json!("Indexed"), &Value::Null)
    );
    assert_eq!(container(&items)["securityContext"]["capabilities"], json!({"drop": ["ALL"]}));
    assert_eq!(container(&items)["resources"]["requests"]["cpu"], "2");
    let items = manifest("sweep postgres --kubernetes image --dry-run -- --client-option password=sesame");
    assert_eq!(items[1]["stringData"], json!({"TRIBUNAL_CLIENT_PASSWORD": "…"}));
    assert_eq!(container(&items)["securityContext"]["capabilities"]["add"][0], "NET_ADMIN");
    assert_eq!(fs::read_dir(store.path()).unwrap().count(), 0);
}

#[test]
fn a_pod_may_take_a_password_from_a_secret_but_not_have_it_in_env() {
    let place = TempDir::new().unwrap();
    let sweep = |source: &str| {
        let file = place.path().join("pod.yaml");
        let variable = format!("{{name: DB_PASSWORD, {source}}}");
        fs::write(&file, format!("spec:\n  containers: [{{name: tribunal, env: [{variable}]}}]\n")).unwrap();
        let mut command = tribunal(&["sweep", "raft"], &place.path().join("store"));
        command.args(["--kubernetes", "image", "--dry-run", "--pod"]).arg(file);
        command.env("PATH", place.path()).result()
    };

    let refused = sweep("value: tiger-lily");
    refused.assert_err(254, &["is a secret", "valueFrom"]);
    assert!(!refused.transcript().contains("tiger-lily"), "{}", refused.transcript());

    // Without `kubectl`, the sweep may still fail later.
    let accepted = sweep("valueFrom: {secretKeyRef: {name: db, key: password}}");
    assert!(!accepted.err.contains("is a secret"), "{}", accepted.transcript());
}

#[test]
fn a_sweep_names_the_files_that_its_pods_would_lack() {
    let project = TempDir::new().unwrap();
    let place = |name: &str| project.path().join(name).display().to_string();
    assert_eq!(run(&["init", &place("kv")], project.path()).code, Some(0));
    let sweep = || {
        run(
            &["sweep", &place("kv/kv.toml"), "--kubernetes", "image", "--dry-run"],
            &project.path().join("kv/store"),
        )
    };
    assert_eq!(sweep().err, "");

    fs::create_dir(place("kv/build")).and_then(|()| fs::write(place("kv/build/CACHEDIR.TAG"), "")).unwrap();
    sweep().assert_err(0, &["do not get build/"]);
}

#[test]
fn what_cannot_run_in_pods_is_refused_with_a_remedy() {
    let store = TempDir::new().unwrap();
    for (options, remedy) in [
        ("--parts 2", "--kubernetes"),
        ("--kubernetes image --parts 0", "1..=256"),
        ("--kubernetes image --shard 1/2", "cannot be used with"),
        ("--kubernetes tribunal-image.tar", "that the nodes can pull"),
        ("--kubernetes image --dry-run -- --on docker", "use --on netns"),
        ("--kubernetes image --dry-run --pod missing.yaml", "cannot read missing.yaml"),
        ("--kubernetes image", "kubectl: it is not in PATH"),
    ] {
        let mut command = tribunal(&["sweep", "raft"], store.path());
        command.args(options.split(' ')).env("PATH", store.path()).result().assert_err(254, &[remedy]);
    }
}

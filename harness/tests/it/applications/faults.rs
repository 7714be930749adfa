//! Faults of an application: those of its definition, triggers, links of clients, and faults by hand.

use super::{Project, QUIET, VOTES};
use crate::test_program::{json_file, terminate, wait_until};
use std::fs;
use std::process::Stdio;

const OWN: &str = r#"
[[fault]]
name = "mark"
of = "web:one"
inject = ["touch", "{{ name }}.mark"]
evidence = ["ls", "{{ name }}.mark"]
repair = ["rm", "{{ name }}.mark"]

[[fault]]
name = "broken"
inject = ["false"]

[[fault]]
name = "upgrade"
of = "store"
restart_with = { twice = true }
evidence = ["sh", "-c", "python3 votes.py request $0 open && python3 votes.py request $0 total", "{{ ip }}"]

[[fault]]
name = "restore"
of = "web1"
restore = ["touch", "{{ data }}/restored"]

[triggers]
voting = { log = "^voted" }
"#;

/// Returns the votes with these faults, and only with the check for duplicates: a store that is restarted
/// forgets its votes.
fn project() -> Project {
    Project::votes(&(VOTES.splitn(3, "[[check]]").take(2).collect::<Vec<_>>().join("[[check]]") + OWN))
}

/// Returns the faults of the latest run: each in words, with its result and evidence.
fn faults(project: &Project) -> Vec<String> {
    let verdict = json_file(&project.path("store/latest/verdict.json"));
    let words = |it: &serde_json::Value| {
        ["fault", "moment", "result", "evidence"].map(|key| it[key].as_str().unwrap_or("-")).join(", ")
    };
    verdict["faults"].as_array().into_iter().flatten().map(words).collect()
}

#[test]
#[ignore = "soak: needs Python, and takes long"]
fn soak_a_fault_of_the_definition_is_injected_observed_and_repaired_or_the_verdict_is_unknown() {
    let project = project();
    let test = |faults: &str| format!("test app.toml {}", QUIET.replace("--nemesis none", faults));
    let ended = project.expect(0, &test("--nemesis mark,pause@voting"));
    assert!(ended.out.contains("VALID under pause, mark") && !ended.out.contains("damage"), "{}", ended.out);
    let faults = faults(&project);
    assert!(
        faults.iter().any(|it| it.starts_with("mark web") && it.contains("`evidence` succeeded: web")),
        "{faults:?}"
    );
    assert!(
        faults.iter().any(|it| it.starts_with("pause store, received:voting store, installed")),
        "{faults:?}"
    );
    assert!(!project.path("web1.mark").exists() && !project.path("web2.mark").exists());
    project.expect(0, "check store/latest");

    project.expect(2, &test("--nemesis mark,broken"));
    let summary = project.reports()["evidence"]["summary"].to_string();
    assert!(summary.contains("broken never took effect") && summary.contains("`inject` failed"), "{summary}");

    for (misspelt, known) in [("mrak", "broken, mark, restore, upgrade"), ("pause@votng", ", voting")] {
        let refusal = project.expect(254, &test(&format!("--nemesis {misspelt}"))).err;
        assert!(refusal.contains(known), "{refusal}");
    }
}

#[test]
#[ignore = "real: needs Python"]
fn a_restart_has_the_new_settings_and_a_restore_only_the_new_data() {
    let project = project();
    let script = r#"set -e; touch $TRIBUNAL_RUN/nodes/n3/data/old
        vote() { for voter in 1 2 3 4 5 6; do python3 votes.py request $TRIBUNAL_HOST_WEB "vote 1 $voter"; done; }
        vote; test "$(python3 votes.py request $TRIBUNAL_HOST_STORE total)" = 6
        $1 fault restore; test "$(ls $TRIBUNAL_RUN/nodes/n3/data)" = restored
        $1 fault upgrade; vote; echo done"#;
    project.write("steps.sh", script);
    let ended = project
        .expect(1, &format!("up app.toml --on local -- sh steps.sh {}", env!("CARGO_BIN_EXE_tribunal")));
    assert!(ended.out.contains("\ndone\n"), "{}", ended.transcript());
    assert_eq!(project.reports()["no vote counts twice"]["verdict"], "invalid");
}

#[test]
#[ignore = "soak: needs namespaces and Python, and takes long"]
fn soak_faults_by_hand_cut_off_clients_and_leave_a_plan_that_repeats_them() {
    let project = project();
    let script = r#"set -e; reaches() { timeout $2 python3 votes.py request $1 total; }
        $1 fault partition:clients/web1 kill:web2
        if reaches $TRIBUNAL_HOST_WEB1 1; then exit 9; fi
        reaches $TRIBUNAL_HOST_STORE 60
        if $1 fault kil; then exit 9; fi
        # On a busy machine, nothing may have been sent over the cut link.
        $1 fault heal || test $? = 2; reaches $TRIBUNAL_HOST_WEB1 60; reaches $TRIBUNAL_HOST_WEB2 60"#;
    project.write("steps.sh", script);
    project.expect(0, &format!("up app.toml --on netns -- sh steps.sh {}", env!("CARGO_BIN_EXE_tribunal")));
    let kinds = || {
        let mut kinds: Vec<String> =
            faults(&project).iter().map(|it| it.split(", ").next().unwrap().to_owned()).collect();
        kinds.sort();
        kinds
    };
    let expected = ["cut grudge: web1→clients clients→web1", "kill web2"];
    assert_eq!(kinds(), expected);
    let _verdict = project.command("replay store/latest").output().unwrap();
    assert_eq!(kinds(), expected);
    assert_eq!(fs::read_dir(project.path("store/votes-none")).unwrap().count(), 3, "two runs and a link");
}

#[test]
#[ignore = "real: needs Python"]
fn a_cluster_is_up_until_a_signal_and_is_checked_then() {
    let project = project();
    assert!(project.expect(254, "fault heal").err.contains("tribunal up"));
    let mut up = project.command("up app.toml --on local").stdout(Stdio::null()).spawn().unwrap();
    wait_until("it listens", || project.path("store/latest/faults.socket").exists());
    assert!(project.expect(0, "fault Pause:web1").out.starts_with("pause web1: installed"));
    project.expect(2, "fault pause:web1");
    assert!(project.expect(254, "fault heal:web1").err.contains("`heal` repairs all faults"));
    terminate(&up);
    assert_eq!(up.wait().unwrap().code(), Some(0));
}

#[test]
#[ignore = "real: needs Python"]
fn faults_go_on_until_a_long_job_has_ended() {
    let project = Project::votes(VOTES.split("[client]").next().unwrap());
    // Its trials end at once. Then it waits for more faults than the time limit has room for.
    let job = r#"grep -q '"main"' store/latest/history.jsonl || exit 0
        until test "$(grep -c '{"inject":{"pause"' store/latest/history.jsonl)" -ge 6; do sleep 0.1; done
        until python3 votes.py request $TRIBUNAL_HOST_STORE total; do sleep 0.1; done"#;
    project.write("job.sh", job);
    project.expect(
        0,
        "test app.toml --on local --nemesis pause --nemesis-interval 300ms --time-limit 500ms -- sh job.sh",
    );
}

#[test]
#[ignore = "soak: runs a cluster for each balance"]
fn soak_clients_are_balanced_at_random_or_follow_the_leader() {
    let leader = "cluster.leader.command = ['test', '{{ name }}', '=', 'web2']\ncluster.init";
    for (balance, used) in [("random", [true, true]), ("leader", [false, true])] {
        let project = Project::votes(&VOTES.replace("round-robin", balance).replace("cluster.init", leader));
        project.expect(0, &format!("test app.toml {QUIET} --concurrency 1"));
        let history = project.read("store/latest/history.jsonl");
        assert_eq!(
            [2, 3].map(|node| history.contains(&format!("\"node\":{node},\"call\""))),
            used,
            "{balance}"
        );
    }
}

#[test]
fn an_orderly_stop_may_end_with_1_or_by_its_signal_but_not_with_the_code_of_a_panic() {
    for (code, expected) in [(1, 0), (130, 0), (2, 1)] {
        let project = Project::votes(&format!(
            r#"name = "stops"
            nodes = 1
            process = [{{ name = "idle", stop = "INT", start = ["sh", "-c", "trap 'exit {code}' TERM; sleep 600 & wait"] }}]"#
        ));
        let stop = format!("{} fault kill:terminate", env!("CARGO_BIN_EXE_tribunal"));
        project.expect(expected, &format!("up app.toml --on local -- {stop}"));
    }
}

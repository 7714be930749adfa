//! What a user meets with the first server: no root, files from Windows, coloured logs, elections, migrations
//! and shards.

use crate::project::Project;
use crate::test_program::{Finish, install, run};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;
use tempfile::TempDir;

pub const CLIENT: &str = r#"
    [client]
    driver = "http"
    read = { request = "GET /{{ key }}", missing = [404], fail = [503] }
    write = { request = "PUT /{{ key }}/{{ value }}", fail = [503] }
    [guarantees]
    atomic = "linearizable"
"#;
const SHORT: &str = "--seed 1 --nemesis none --time-limit 1s --rate 30 --timeout 30s";

/// Returns a project whose `app.toml` has this head, and a process for each role with these further keys and
/// arguments.
pub fn project(head: &str, processes: &[(&str, &str)]) -> Project {
    let process = |(keys, habit): &(&str, &str)| {
        let start = format!(
            "start = [\"sh\", \"-c\", \"\"\"\nset -e\nexec python3 server.py {{{{ ip }}}} {habit}\n\"\"\"]"
        );
        format!("[[process]]\nname = \"server\"\n{keys}\n{start}\nports = {{ client = 7000 }}\n")
    };
    let project = Project::with(&[]);
    project.write("server.py", include_str!("first_server/server.py"));
    project.write(
        "app.toml",
        &format!("name = \"kv\"\n{head}\n{}", String::from_iter(processes.iter().map(process))),
    );
    project
}

fn one_node(habit: &str) -> Project {
    project(&format!("nodes = 1\n{CLIENT}"), &[("", habit)])
}

#[test]
#[ignore = "real: needs root, namespaces and Python"]
fn names_resolve_for_an_ordinary_user() {
    let project = project("roles = { api = 2, db = 1 }", &[("", "resolves db api2 n1")]);
    fs::set_permissions(project.0.path(), fs::Permissions::from_mode(0o777)).unwrap();
    install(env!("CARGO_BIN_EXE_tribunal").as_ref(), &project.path("tribunal"));

    for target in ["netns", "sim"] {
        let mut command = Command::new(project.path("tribunal"));
        command.args(
            format!("test app.toml --on {target} --nemesis none --time-limit 1s -- sleep 0.3").split(' '),
        );
        command.current_dir(project.0.path()).env_clear().env("PATH", "/usr/bin:/bin").uid(65534).gid(65534);
        let ended = command.result();

        let log = fs::read_to_string(project.path("store/latest/nodes/n3/node.log")).unwrap_or_default();
        assert!(
            log.contains("db is db\napi2 is api2\nn1 is api1\n"),
            "{target}: {log}{}",
            ended.transcript()
        );
    }
}

#[test]
#[ignore = "real: needs Python"]
fn files_with_the_line_ends_of_windows_work_or_are_named() {
    let project = one_node("");
    let definition = project.read("app.toml");
    project.write("app.toml", &definition.replace('\n', "\r\n"));
    project.expect(0, &format!("test app.toml --on local {SHORT}"));

    // Tribunal does not change the user's scripts.
    project.write("setup.sh", "#!/bin/sh\r\ntrue\r\n");
    fs::set_permissions(project.path("setup.sh"), fs::Permissions::from_mode(0o755)).unwrap();
    for (old, new) in [
        ("nodes = 1", "nodes = 1\ncluster.init = [\"./setup.sh\"]"),
        ("ports =", "setup = [\"./setup.sh\"]\nports ="),
    ] {
        project.write("app.toml", &definition.replace(old, new));
        let ended = project.expect(255, &format!("test app.toml --on local {SHORT}"));
        assert!(ended.err.contains("its lines end with CRLF"), "{}", ended.transcript());
    }
}

#[test]
#[ignore = "real: needs Python and ptrace"]
fn the_last_line_of_a_coloured_log_is_quoted_as_text() {
    let ended = one_node("colours")
        .expect(1, "test app.toml --on sim --seed 1 --nemesis none --time-limit 1s --rate 30");
    assert!(ended.out.contains("last log line: FATAL wal: torn record"), "{}", ended.transcript());
}

#[test]
#[ignore = "real: needs Python"]
fn the_doctor_waits_for_an_election_and_names_the_remedy_for_a_long_one() {
    one_node("elects 1").expect(0, "doctor app.toml --on local");

    let ended = one_node("elects 1000").expect(2, "doctor app.toml --on local");
    assert!(ended.err.contains("503") && ended.err.contains("a probe `ready`"), "{}", ended.transcript());
}

#[test]
#[ignore = "real: needs Python"]
fn the_doctor_finds_the_leader_and_takes_only_its_answer_for_a_mismatch() {
    let cas = "cas = { request = \"PUT /{{ key }}/{{ expected }}/{{ value }}\", fail = [409] }\n[guarantees]";
    let unknown = format!("nodes = 3\n{}", CLIENT.replace("[guarantees]", cas).replace("atomic", "register"));
    let refused = unknown.replace("fail = [", "fail = [500, ");
    for head in [&unknown, &refused] {
        let ended = project(head, &[("", "follows {{ id }} 2")]).expect(0, "doctor app.toml --on local");
        assert!(ended.out.contains("9→3: fail: status 409"), "{}", ended.transcript());
        assert!(ended.out.contains("read k0: ok 2"), "the last printed write counts: {}", ended.transcript());
    }

    let ended = project(&unknown, &[("", "hides-mismatches")]).expect(2, "doctor app.toml --on local");
    assert!(ended.err.contains("must report `fail`"), "{}", ended.transcript());
}

#[test]
#[ignore = "real: needs Python"]
fn an_error_shows_the_command_as_it_was_run_without_secrets() {
    let project = one_node("");
    let definition = format!("{}[settings]\npassword = \"\"\n", project.read("app.toml"));
    let fails = r#"["false", "{{ name }}", "", "-p{{ settings.password }}"]"#;
    for (key, old, new) in [
        (
            "`start` of server2",
            "[settings]",
            format!("[[process]]\nname = \"server2\"\nstart = {fails}\n[settings]"),
        ),
        ("`setup` of server", "ports =", format!("setup = {fails}\nports =")),
        ("`ready` of server", "ports =", format!("ready.command = {fails}\nports =")),
        ("`init`", "[client]", format!("cluster.init = {fails}\n[client]")),
        (
            "`command` of [client]",
            &CLIENT[..CLIENT.find("[guarantees]").unwrap()],
            format!("[client]\ncommand = {fails}\n"),
        ),
    ] {
        let mut changed = definition.replace(old, &new);
        if key.contains("ready") || key.contains("init") {
            changed = changed.replace("nodes = 1", "nodes = 1\ncluster.start_seconds = 3");
        }
        project.write("app.toml", &changed);
        let ended = project.expect(255, &format!("test app.toml --on local --set password=o'sesame {SHORT}"));
        let is_shown = |line: &str| line.contains(key) && line.ends_with("&& false n1 '' \"-p********\"");
        assert!(ended.err.lines().any(is_shown) && !ended.err.contains("sesame"), "{}", ended.transcript());
    }
}

#[test]
#[ignore = "real: needs Python"]
fn a_role_can_wait_for_the_migration() {
    let head = format!(
        "roles = {{ db = 1, app = 1 }}\ncluster.init = [\"touch\", \"tables\"]\n{}",
        CLIENT.replace("driver", "role = \"app\"\ndriver")
    );
    for (after, code) in [("db", 255), ("init", 0)] {
        let app = format!("role = \"app\"\nafter = [\"{after}\"]");
        project(&head, &[("role = \"db\"", ""), (&app, "needs-tables")])
            .expect(code, &format!("test app.toml --on local {SHORT}"));
    }
}

#[test]
#[ignore = "real: needs Redis and ptrace"]
fn the_driver_for_redis_follows_the_redirections_of_a_cluster() {
    let project = project("", &[]);
    project.write(
        "app.toml",
        r#"name = "shards"
        nodes = 3
        client.driver = "redis"
        guarantees = { set = "all", register = "linearizable", append = "serializable" }
        cluster.init = ["sh", "-c", "redis-cli --cluster create {% for it in nodes %}{{ it.ip }}:6379 {% endfor %} --cluster-yes && sleep 3"]
        [[process]]
        name = "redis"
        start = ["redis-server", "--bind", "{{ ip }}", "--dir", "{{ data }}", "--protected-mode", "no", "--cluster-enabled", "yes"]
        ports = { client = 6379 }"#,
    );
    for workload in ["set", "register"] {
        project.expect(0, &format!("test app.toml --on sim --workload {workload} {SHORT}"));
        assert!(!project.read("store/latest/history.jsonl").contains("MOVED"));
    }

    let ended = project.expect(2, &format!("test app.toml --on sim --workload append {SHORT}"));
    assert!(ended.out.contains("in cluster mode"), "{}", ended.transcript());
}

#[test]
fn faults_are_listed_by_that_word() {
    let store = TempDir::new().unwrap();
    let [faults, nemeses] = ["faults", "nemeses"].map(|word| run(&["list", word], store.path()).out);
    assert!(faults.contains("partition") && faults == nemeses, "{faults}");
}

#[test]
fn the_picture_of_an_anomaly_dates_a_fault_by_its_beginning() {
    let kill = r#"{"kill":{"nodes":[3]}}"#;
    let at = |second: u32, event: &str| format!("{{\"time\":{second}000000000,\"event\":{event}}}\n");
    let anomaly = [
        at(3, r#"{"invoke":{"process":0,"node":1,"call":{"write":{"key":0,"value":7}}}}"#),
        at(4, r#"{"complete":{"process":0,"outcome":{"ok":"done"}}}"#),
        at(5, r#"{"invoke":{"process":1,"node":2,"call":{"read":{"key":0}}}}"#),
        at(6, r#"{"complete":{"process":1,"outcome":{"ok":{"read":null}}}}"#),
    ];

    // The evidence comes before, during or after the anomaly, or never.
    for (place, result, is_shown) in [
        (0, "installed", true),
        (2, "doubtful", true),
        (4, "installed", true),
        (5, "", true),
        (4, "skipped", false),
    ] {
        let mut lines = anomaly.to_vec();
        if place <= lines.len() {
            lines.insert(
                place,
                at(
                    2 + place as u32,
                    &format!("{{\"injected\":{{\"fault\":{kill},\"result\":{{\"{result}\":\"seen\"}}}}}}"),
                ),
            );
        }
        let project = project("", &[]);
        project.write(
            "h.jsonl",
            &format!(
                "{{\"tribunal_history\":1}}\n{}{}",
                at(1, &format!("{{\"inject\":{kill}}}")),
                lines.concat()
            ),
        );
        project.expect(1, "check h.jsonl --explain out");

        let files = fs::read_dir(project.path("out")).unwrap().map(|file| file.unwrap().path());
        let picture = String::from_iter(
            files
                .filter(|it| it.extension().is_some_and(|it| it == "svg"))
                .map(|it| fs::read_to_string(it).unwrap()),
        );
        let line = picture.lines().find(|line| line.contains("kill"));
        assert_eq!(
            line.map(|line| line.contains("1.000")),
            is_shown.then_some(true),
            "{place} {result}: {line:?}"
        );
    }
}

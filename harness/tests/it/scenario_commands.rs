//! Scenarios whose steps are commands of the system's own, conditions, and verbs for nodes.

use crate::containers::{docker, static_program};
use crate::project::Project;
use crate::saboteurs;
use crate::ssh_hosts::SshHosts;
use crate::test_program::{json_file, latest_digest};
use serde_json::Value;

/// It only starts the servers.
const REDIS: &str = r#"
name = "cache"
nodes = 2
settings = { logs = "yes" }
[[process]]
name = "redis"
start = ["redis-server", "--bind", "{{ ip }}", "--port", "{{ port.client }}", "--protected-mode", "no", "--dir", "{{ data }}",
    "--save", "", "--appendonly", "{{ settings.logs }}", "--appendfsync", "always"]
ports = { client = 6379 }
"#;

/// Has each kind of command and each verb. Its last line is violated if the server has no log.
const ALL_VERBS: &str = r#"
stopped n2
n1: $ redis-cli -h {{ ip }} -p {{ port.client }} SET odd "a 'b' \$c"
odd = n1: redis GET odd
start n2
n2: $ redis-cli -h {{ ip }} -p {{ port.client }} RPUSH list {{ odd }}, 3 times
n2: redis LRANGE list 0 0 must be ["a 'b' $c"]
waiter = n1: $ redis-cli -h {{ ip }} -p {{ port.client }} BLPOP jobs 0 &
waiter must be running, for 300ms
n1: redis RPUSH jobs first
waiter must contain "first"
stop n2
n2: $ cat {{ data }}/absent must have exit 1
start n2 with logs=yes
n2: redis LLEN list must be 3
wipe n2
start n2
n2: redis LLEN list must be 0
repeat 2:
    n1: redis SET round {{ i }}
    kill n1
    start n1
n1: redis GET round must be 2
"#;

fn project_with(definition: &str, steps: &str) -> Project {
    let project = Project::open_to_all();
    project.write("system.toml", definition);
    project.write("steps.scenario", steps);
    project
}

fn test(options: &str) -> String {
    format!("test system.toml --scenario steps.scenario --seed 1 {options}")
}

fn course(project: &Project) -> Value {
    json_file(&project.path("store/latest/scenario.json"))
}

#[track_caller]
fn check_all_verbs(options: &str) -> Project {
    let project = project_with(REDIS, ALL_VERBS);
    project.expect(0, &test(options));
    assert_eq!(course(&project)["taken"], 20);
    project
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Redis"]
fn commands_and_verbs_repeat_exactly_in_the_simulator() {
    let project = check_all_verbs("--on sim");
    let digest = latest_digest(&project.path("store"));
    project.expect(0, &test("--on sim"));
    assert_eq!(latest_digest(&project.path("store")), digest);

    project.replace("steps.scenario", "n2: redis LLEN list must be 3", "");
    project.run(&test("--on sim --set logs=no")).assert_out(1, &["line 23", "the outcome at n1 was `ok"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Redis"]
fn an_attempt_that_hangs_does_not_use_up_the_time() {
    let steps = r#"n1: $ mkdir {{ data }}/once && sleep 100; echo done must eventually contain "done""#;
    project_with(REDIS, steps).expect(0, &test("--on sim"));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Redis"]
fn a_node_may_exit_only_if_the_scenario_says_so() {
    let steps = "n1: redis SHUTDOWN -> any\nn1 must eventually not be ready\nstart n1\nn1: redis PING";
    project_with(REDIS, steps).run(&test("--on sim")).assert_out(1, &["n1 exited"]);
    project_with(REDIS, &format!("n1 may exit\n{steps}")).expect(0, &test("--on sim"));
    project_with(REDIS, "n1 may exit\nn1: redis SHUTDOWN -> any\nwait 1s\nall: redis PING must be ok")
        .expect(0, &test("--on sim"));
}

#[test]
#[ignore = "real: needs root and Redis"]
fn commands_and_verbs_work_on_processes() {
    check_all_verbs("--on local");
    check_all_verbs("--on netns");
}

#[test]
#[ignore = "soak: copies the program to SSH hosts"]
fn soak_commands_and_verbs_work_on_ssh_hosts() {
    let directory = tempfile::tempdir().unwrap();
    let hosts = SshHosts::up(directory.path());
    check_all_verbs(&format!("--on ssh --nodes 2 {}", hosts.args().join(" ")));
}

/// An image with Redis, which is removed on drop.
struct Image(String);

impl Image {
    fn make() -> Image {
        let name = format!("test-commands-{}", std::process::id());
        let import = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/images/import.sh");
        Project::empty().shell(&format!("{import} {name} /usr/bin/redis-server /usr/bin/redis-cli"));
        Image(name)
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        docker(&["rmi", "--force", &self.0]);
    }
}

#[test]
#[ignore = "soak: starts containers"]
fn soak_commands_work_in_containers_and_in_each_service_of_a_compose_file() {
    static_program();
    let image = Image::make();
    check_all_verbs(&format!("--on docker --image {}", image.0));

    let definition = r#"
        name = "cache"
        compose = "compose.yaml"
        roles = { kv1 = 1, kv2 = 1 }
        client = { driver = "redis", role = "kv", port = 6379 }"#;
    let steps =
        "kv2: $ redis-cli SET a 1\nkv2: GET a must be 1\nkv1: GET a must be nil\nrestart kv1\nkv: PING";
    let project = project_with(definition, steps);
    let service =
        format!("{{image: {}, command: redis-server --protected-mode no, expose: [6379]}}", image.0);
    project.write("compose.yaml", &format!("services: {{kv1: {service}, kv2: {service}}}"));
    for target in ["sim", "docker"] {
        project.expect(0, &test(&format!("--on {target}")));
    }
}

#[test]
#[ignore = "real: needs ptrace, namespaces and PostgreSQL"]
fn a_session_holds_its_lock_while_other_steps_happen() {
    let steps = "
        n1: CREATE TABLE seats AS SELECT 1 AS id, 0 AS sold
        first = n1: BEGIN &
        first: UPDATE seats SET sold = sold + 1
        second = n1: UPDATE seats SET sold = sold + 10 &
        second must be running, for 1s
        first: COMMIT
        wait second
        n1: SELECT * FROM seats must have 0.sold = 11";
    let project = project_with("", steps);
    project.expect(0, "test postgres --nodes 1 --on sim --seed 1 --scenario steps.scenario");
}

#[test]
#[ignore = "real: needs ptrace, namespaces and etcd"]
fn the_members_and_the_leader_are_asserted_beside_a_load() {
    let steps = "
        nodes 3
        start load
        old = leader
        members must be n1+n2+n3
        old: write x 1 -> ok
        stop load
        stop old
        leader must eventually not be old
        leader: read x must be 1
        members must not contain old, within 1s";
    let project = project_with("", steps);
    let ended = project.run("test etcd --on sim --seed 1 --rate 20 --scenario steps.scenario");
    ended.assert_out(1, &["line 11 is violated"]);
    assert_eq!(course(&project)["violated"].as_array().unwrap().len(), 1);
}

#[test]
fn a_condition_says_what_was_there_instead() {
    for (steps, code, said) in [
        ("leader except old must be any, within 5s", 0, "all 3 steps happened"),
        ("leader must be old, within 5s", 1, " led after 5.0s"),
        ("kill all\nleader must be any, within 1s", 1, "no node led"),
        ("leader except old must be none, for 5s", 1, " led"),
        ("leader: write x must be ok, within 5s", 0, "all 3 steps happened"),
        ("old: write x must be ok, within 2s", 1, "no attempt did better within 2.0s"),
        ("wait 1s", 2, "add one such as"),
    ] {
        let project = project_with("", &format!("old = leader\nkill old\n{steps}"));
        project.run("test raft --on sim --seed 1 --scenario steps.scenario").assert_out(code, &[said]);
    }
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_failure_in_the_background_is_named_if_no_step_asks_for_it() {
    let project = saboteurs::project();
    project.write(
        "steps",
        "lock = n1: $ sh -c 'echo held; exit 3' &\nlock must contain \"held\"\nwait 1s\nn1: $ true",
    );
    let ended = project.run("test service.toml --on sim --seed 1 --scenario steps");
    ended.assert_out(0, &["no step has asked how the command of line 1 ended: fail with exit code 3"]);
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Redis"]
fn commands_are_shrunk_keep_their_secrets_and_need_consent_elsewhere() {
    let steps = "
        n1: redis CONFIG SET masterauth tiger-lily-42
        n1: redis SET a 1
        n1: redis GET a must be 1
        kill n1
        start n1
        n1: redis GET a must be 1
        restart n2";
    let project = project_with(REDIS, steps);
    project.expect(1, &test("--on sim --set logs=no"));
    assert_eq!(project.shell("grep -rl tiger-lily-42 store || true"), "");

    // A command stays, because an expectation may rest on it.
    project.replace("steps.scenario", "n1: redis CONFIG SET masterauth tiger-lily-42", "");
    project.expect(1, &test("--on sim --set logs=no"));
    project.expect(1, "shrink store/latest");
    let smallest = project.read("store/latest/bug.scenario");
    assert!(
        smallest.contains("SET a 1") && smallest.contains("kill") && !smallest.contains("n2"),
        "{smallest}"
    );

    let other = Project::empty();
    other.write("bug.scenario", "test redis --nodes 1 --on local\nn1: $ touch ran");
    other.run("replay bug.scenario").assert_out(255, &["--trust"]);
    assert!(!other.path("ran").exists());
}

//! Ordinary test suites, which do not tolerate faults.

mod runners;

use crate::project::Project;
use crate::test_program::ProgramResult;
use std::os::unix::net::UnixListener;

const DEFINITION: &str = r#"name = "store"
    nodes = 1
    settings.sync = "always"
    guarantees.faults = ["kill", "crash"]
    [[process]]
    name = "redis"
    start = ["redis-server", "--protected-mode", "no", "--dir", "{{ data }}", "--appendonly", "yes", "--appendfsync", "{{ settings.sync }}"]
    ports.client = 6379"#;
const OPTIONS: &str = "--on sim --time-limit 2s --plan plan.json";
const SUITE: &str = "-- python3 -SB suite.py";

fn project() -> Project {
    let project = Project::votes(DEFINITION);
    project.write("suite.py", include_str!("suites/suite.py"));
    project.write("plan.json", r#"[["600ms", "kill"], ["1500ms", "repair:kill"]]"#);
    project
}

fn test(project: &Project, code: i32, options: &str, tests: &str) -> String {
    project.expect(code, &format!("test app.toml --seed 1 {OPTIONS}{options} {SUITE} {tests}")).transcript()
}

#[test]
#[ignore = "real: needs ptrace, namespaces, Python and Redis"]
fn a_failure_during_a_fault_is_told_from_lasting_damage() {
    let project = project();
    let strict = test(&project, 1, "", "Store.test_ping");
    assert!(strict.contains("then recovered") && strict.contains("use --expect recovery"), "{strict}");
    assert!(strict.contains("test_ping [a connection error; during a fault]"), "{strict}");

    let broken = test(&project, 1, " --expect recovery", "Store.test_ping Store.test_setting");
    assert!(
        broken.contains("still broken") && broken.contains("test_setting [AssertionError at suite.py:"),
        "{broken}"
    );
    assert!(!broken.contains("test_ping ["), "{broken}");
    assert!(project.shell("cat store/latest/suite/failed-at-*.log").contains("Ran 2 tests"));
}

#[test]
#[ignore = "real: needs ptrace, namespaces, Python and Redis"]
fn tests_that_always_fail_or_meet_leftovers_are_named_and_set_aside() {
    let said = test(&project(), 0, " --expect recovery", "Store.test_lock Store.test_never Store.test_ping");
    assert!(
        said.contains("failing without faults: __main__.Store.test_never")
            && said.contains("left behind: __main__.Store.test_lock"),
        "{said}"
    );
}

#[test]
#[ignore = "real: needs ptrace, namespaces, Python and Redis"]
fn a_suite_of_a_definition_gets_its_control_run_too() {
    let project = project();
    let check = "[[check]]\nname = 'tests'\nsuite = ['python3', '-SB', 'suite.py', 'Store.test_lock', 'Store.test_ping']";
    project.write("app.toml", &format!("{DEFINITION}\n{check}"));
    let said = project.expect(0, &format!("test app.toml --seed 1 {OPTIONS} --expect recovery")).out;
    assert!(said.contains("left behind: __main__.Store.test_lock"), "{said}");
}

#[test]
#[ignore = "real: needs ptrace, namespaces, Python and Redis"]
fn the_words_of_a_failure_excuse_nothing() {
    let said = test(&project(), 1, " --expect recovery", "Store.test_duplicate Store.test_ping");
    assert!(said.contains("still broken") && said.contains("duplicate key"), "{said}");
}

#[test]
#[ignore = "real: needs ptrace, namespaces, Python and Redis"]
fn a_test_that_is_set_aside_hides_no_other_step_of_a_script() {
    let project = project();
    let tests = "python3 -SB suite.py Store.test_never Store.test_ping";
    let smoke = "python3 -SB suite.py Store.test_setting 2>/dev/null";
    for (code, script) in [
        (0, format!("{tests}; status=$?; sleep 0.1; exit $status")),
        (1, format!("{tests}; status=$?; {smoke} || exit 3; exit $status")),
        (2, format!("{tests}; status=$?; {smoke} || echo no order >&2; exit $status")),
        (2, format!("{smoke} || echo no order; {tests}")),
        (2, "python3 -SB suite.py Store.test_setting 2>&1; echo done >&2".to_owned()),
    ] {
        project.write("suite.sh", &script);
        project.expect(code, &format!("test app.toml --seed 1 {OPTIONS} --expect recovery -- sh suite.sh"));
    }
}

#[test]
#[ignore = "real: needs ptrace, namespaces, Python and Redis"]
fn only_an_outage_excuses_a_failure() {
    let project = project();
    project.write("bug", "10");
    let wrong = test(&project, 1, " --expect recovery", "Store.test_bugs");
    for part in ["test_bugs [AssertionError at suite.py:", "SETNX to n1: ok", "control run"] {
        assert!(wrong.contains(part), "{part}: {wrong}");
    }

    let unreachable = test(&project, 0, " --expect recovery", "Store.test_ping");
    assert!(unreachable.contains("then recovered"), "{unreachable}");
}

#[test]
#[ignore = "real: needs ptrace, namespaces, Python and Redis"]
fn a_sweep_finds_a_wrong_answer_and_deletes_a_run_that_met_only_outages() {
    let project = project();
    project.write("bug", "10");
    let sweep = |code: i32, tests: &str| {
        let line =
            format!("sweep app.toml --seeds 1 --no-shrink --expect recovery -- {OPTIONS} {SUITE} {tests}");
        project.expect(code, &line).out
    };

    sweep(0, "Store.test_ping");
    assert_eq!(project.shell("find store -name history.jsonl"), "");
    assert!(sweep(1, "Store.test_bugs").contains("test_bugs [AssertionError"));
}

#[test]
fn init_takes_the_compose_file_the_document_and_the_runner_of_a_folder_and_overwrites_nothing() {
    let project = Project::empty();
    project.shell(concat!(
        "cp '",
        env!("CARGO_MANIFEST_DIR"),
        "'/tests/it/applications/tickets/* . && echo IMAGE=a >.env"
    ));
    project.run("init").assert_out(0, &["2 writes and 1 read", "to front, port 8000", "recovery -- pytest"]);
    let workflow = project.read(".github/workflows/tribunal.yml");
    assert!(workflow.contains("tribunal sweep tribunal.toml --on sim") && workflow.contains("replay bugs/"));

    project.write("tribunal.toml", "mine");
    project.expect(254, "init");
    assert_eq!(project.read("tribunal.toml"), "mine");
}

#[test]
#[ignore = "soak: twelve sweeps"]
fn soak_no_new_bug_in_an_accepted_test_is_excused() {
    let project = project();
    let sweep = |code, bug: u32| {
        project.write("bug", &bug.to_string());
        project.expect(
            code,
            &format!("sweep app.toml --seeds 1 --no-shrink -- {OPTIONS} {SUITE} Store.test_bugs"),
        );
    };
    sweep(1, 0);
    project.shell("sed -e '/^run =/d' -e 's/^reason.*/reason = \"known\"/' store/sweep-*/new-findings.toml >known-findings.toml");
    sweep(0, 0);
    for bug in 1..=10 {
        sweep(1, bug);
    }
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Redis"]
fn a_suite_reaches_a_socket_outside_the_test_only_if_it_is_named() {
    let project = project();
    let outside = UnixListener::bind(project.path("outside.sock")).unwrap();
    outside.set_nonblocking(true).unwrap();
    // A socket of the test is reached, also below a link such as /var/run.
    project.shell("ln -s $PWD link");
    project.write(
        "suite.sh",
        "redis-server --port 0 --unixsocket link/own.sock & redis-cli -s outside.sock ping & sleep 1; kill $!; \
         redis-cli -s link/own.sock shutdown nosave && wait",
    );
    let line = "test app.toml --on sim --time-limit 1s --nemesis none -- sh suite.sh";

    assert!(project.expect(0, line).transcript().contains("outside.sock was refused"));
    assert!(outside.accept().is_err());
    let allowed = project.command(line).env("TRIBUNAL_ALLOW_SOCKETS", project.path("outside.sock")).output();
    assert!(outside.accept().is_ok(), "{}", ProgramResult::of(allowed.unwrap()).transcript());
}

#[test]
fn oversized_known_findings_and_corpora_are_not_read() {
    let project = Project::empty();
    let options = "raft --seeds 1 --jobs 1";
    let search = format!("search {options} --corpus corpus -- --nodes 3 --rate 20 --time-limit 4s");
    project.expect(0, &search);
    project.shell("truncate -s 2G huge corpus/*");

    assert!(project.expect(254, &format!("sweep {options} --known huge")).err.contains("more than 16 MiB"));
    assert!(project.expect(0, &search).transcript().contains("more than 256 MiB"));
}

#[test]
#[ignore = "real: needs ptrace, namespaces and Python"]
fn a_lease_on_a_file_is_refused_and_reported() {
    let project = Project::votes(
        "name = 'a'\nnodes = 1\nprocess = [{ name = 'a', start = ['sh', '-c', 'python3 -S a.py; sleep 99'] }]",
    );
    project.write(
        "a.py",
        "import fcntl\nfcntl.fcntl(held := open('a.py'), fcntl.F_SETLEASE, fcntl.F_RDLCK)\nopen('a.py', 'a')",
    );
    let said = project.expect(0, "test app.toml --on sim --time-limit 1s --nemesis none -- sleep 1").err;
    assert!(said.contains("a lease on a file was refused"), "{said}");
}

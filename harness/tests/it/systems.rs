//! Systems with a definition: the example that `tribunal init` writes, those that are part of the program,
//! and mistakes.

use crate::fault_plan::one_at_a_time;
use crate::ssh_hosts::check_valid;
use crate::test_program::{Finish, ProgramResult, processes_with, run, run_line, tribunal};
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The example in a directory of its own, and a store beside it.
pub struct Example {
    directory: TempDir,
}

impl Example {
    /// Writes the example into a temporary directory.
    pub fn new() -> Example {
        Example::within(&std::env::temp_dir())
    }

    /// Writes the example into a new directory below `parent`.
    pub fn within(parent: &Path) -> Example {
        let directory = TempDir::new_in(parent).expect("there is a temporary directory");
        let example = Example { directory };
        let kv = example.path("kv").display().to_string();
        run(&["init", &kv], &example.store()).assert_code(0);
        example
    }

    /// Returns the path of a file in the temporary directory, such as `kv/kv.toml`.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns the directory for the runs of the example.
    pub fn store(&self) -> PathBuf {
        self.path("store")
    }

    /// Replaces the first `old` in the definition of the example by `new`.
    pub fn change(&self, old: &str, new: &str) {
        self.edit("kv.toml", old, new);
    }

    /// Plants a bug in the service: it compares and writes without holding its lock, so that an update can be
    /// lost.
    pub fn lose_updates(&self) {
        self.edit(
            "kv.py",
            "            return 409, {\"value\": found}\n",
            "            return 409, {\"value\": found}\n        lock.release()\n        time.sleep(0.002)\n        lock.acquire()\n",
        );
        self.edit("kv.py", "import threading\n", "import threading\nimport time\n");
    }

    fn edit(&self, name: &str, old: &str, new: &str) {
        let path = self.path("kv").join(name);
        let text = fs::read_to_string(&path).expect("it was written");
        assert!(text.contains(old), "{name} has no {old:?}");
        fs::write(path, text.replacen(old, new, 1)).expect("it can be changed");
    }

    /// Tests the example on this machine. The environment names an HTTP proxy, to which no request may go.
    fn test(&self, args: &[&str]) -> ProgramResult {
        self.test_for("8s", args)
    }

    fn test_for(&self, time: &str, args: &[&str]) -> ProgramResult {
        let proxy = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        let address = proxy.local_addr().expect("it listens");
        let definition = self.path("kv/kv.toml").display().to_string();
        let common = ["test", &definition, "--on", "local", "--time-limit", time, "--rate", "200"];
        let mut command = tribunal(&[&common, args].concat(), &self.store());
        command.env("http_proxy", format!("http://{address}")).env_remove("no_proxy").env_remove("NO_PROXY");
        let ended = command.result();
        proxy.set_nonblocking(true).expect("it is ours");
        assert!(proxy.accept().is_err(), "a request went to the proxy: {}", ended.transcript());
        assert_eq!(processes_with(self.directory.path(), ""), Vec::<String>::new(), "{}", ended.transcript());
        ended
    }
}

/// Checks that a run shows a lost update. Clients notice it as a second update of the same value, or as a
/// read of a value that had been replaced, whichever comes first.
pub fn assert_update_lost(ended: &ProgramResult) {
    ended.assert_code(1);
    let is_named = ["lost update", "stale read"].iter().any(|name| ended.out.contains(name));
    assert!(is_named, "{}", ended.transcript());
}

#[test]
#[ignore = "real: needs python3"]
fn the_example_is_linearizable_under_faults() {
    let example = Example::new();
    let [plan, _] = one_at_a_time(&["kill", "pause", "skew"], &example.path(""));
    let ended = example.test(&[&plan]);
    check_valid(&ended, &example.store(), &["kill", "pause", "skew"]);
    let latest = example.store().join("latest");
    let history = fs::read_to_string(latest.join("history.jsonl")).unwrap();
    // The example reports no leader, so the run must not wait for one.
    let began = |phase: &str| {
        let line = history.lines().find(|line| line.contains(&format!(r#"{{"phase":"{phase}"}}"#)));
        let line: serde_json::Value = serde_json::from_str(line.expect("the run has this phase")).unwrap();
        line["time"].as_u64().expect("a number")
    };
    let healing = began("final") - began("heal");
    assert!(healing < 15_000_000_000, "{healing} ns: as long as a run waits for a leader");
    let test = fs::read_to_string(latest.join("test.json")).unwrap();
    assert!(test.contains(r#""system":"kv""#) || test.contains(r#""system": "kv""#), "{test}");
    run(&["check", latest.to_str().unwrap()], &example.store()).assert_code(0);
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_the_commands_of_the_documentation_test_the_example() {
    let page = include_str!("../../../docs/guides/own-system.md");
    let commands =
        page.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next()).expect("there are commands");
    let directory = TempDir::new().expect("there is a temporary directory");
    let run_in_shell = |commands: &str| {
        let script =
            format!("set -e\ntribunal() {{ {} \"$@\"; }}\n{commands}", env!("CARGO_BIN_EXE_tribunal"));
        let ended =
            Command::new("sh").args(["-c", &script]).current_dir(&directory).env("CI", "false").result();
        ended.assert_code(0);
        ended.out
    };
    let printed = run_in_shell(&commands.replace("test kv/kv.toml", "test kv/kv.toml --seed 1"));
    assert!(
        printed.contains("\n  tribunal test kv/kv.toml\n") && printed.contains("\nVALID under "),
        "{printed}"
    );
    // The printed command can be pasted, whatever the name of the directory is.
    let printed = run_in_shell("tribunal init 'my service/'");
    let command =
        printed.lines().find(|line| line.starts_with("  tribunal test ")).expect("there is a command");
    run_in_shell(&format!("{command} --time-limit 3s --nemesis none"));
}

#[test]
#[ignore = "real: needs python3"]
fn a_bug_in_the_example_is_found() {
    let example = Example::new();
    example.lose_updates();
    let ended = example.test(&["--nemesis", "none"]);
    assert_update_lost(&ended);
}

#[test]
#[ignore = "real: needs python3"]
fn the_reason_is_printed_if_a_repeated_or_compared_cluster_does_not_start() {
    let example = Example::new();
    let definition = example.path("kv/kv.toml").display().to_string();
    let options = ["--on", "local", "--time-limit", "1s", "--nemesis", "none"];
    let ended = run(&[&["test", &definition], &options[..]].concat(), &example.store());
    assert!(matches!(ended.code, Some(0 | 2)), "{}", ended.transcript());
    let latest = fs::canonicalize(example.store().join("latest")).unwrap().display().to_string();
    example.change("\"python3\", \"kv.py\"", "\"python3\", \"gone.py\"");
    for args in
        [vec!["replay", &latest, "--times", "2"], [&["compare", &definition, "--"], &options[..]].concat()]
    {
        run(&args, &example.store()).assert_err(255, &["gone.py"]);
    }
}

#[test]
#[ignore = "real: needs python3"]
fn clients_may_start_slowly() {
    let example = Example::new();
    // Longer than the whole main phase.
    let slowly = "echo >> starts; sleep 3; exec python3 client.py $0";
    example.change("\"python3\", \"client.py\"", &format!("\"sh\", \"-c\", {slowly:?}"));
    example.change("[client]", "[cluster]\nstart_seconds = 300\n\n[client]");
    // Some operations have an unknown outcome.
    example.edit(
        "client.py",
        "    if f == \"cas\":",
        "    if f == \"cas\" and value[1] % 3 == 0:\n        raise OSError(\"lost\")\n    if f == \"cas\":",
    );
    let definition = example.path("kv/kv.toml").display().to_string();
    let options = "--on local --nemesis none --time-limit 2s --timeout 60s --concurrency 4".split(' ');
    let ended = run(&["test", &definition].into_iter().chain(options).collect::<Vec<_>>(), &example.store());
    assert!(matches!(ended.code, Some(0 | 2)), "{}", ended.transcript());
    let history = fs::read_to_string(example.store().join("latest/history.jsonl")).unwrap();
    assert!(
        history.contains("\"ok\"") && !history.contains("starting") && !history.contains("unreachable"),
        "{history}"
    );
    // Each client has one program, and a few new clients make the calls at the end of the run.
    let starts = fs::read(example.path("kv/starts")).unwrap().len();
    assert!((4..=12).contains(&starts), "{starts} programs: an unknown outcome must not start another one");
    assert_eq!(processes_with(&example.path(""), ""), Vec::<String>::new());
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_clients_can_be_written_in_other_languages() {
    for (interpreter, client, text) in [
        ("sh", "client.sh", include_str!("../../../targets/systems/examples/kv/client.sh")),
        ("perl", "client.pl", include_str!("../../../targets/systems/examples/kv/client.pl")),
    ] {
        let example = Example::new();
        fs::write(example.path("kv").join(client), text).expect("the directory is ours");
        example.change("\"python3\", \"client.py\"", &format!("{interpreter:?}, {client:?}"));
        // The shell starts several programs for each operation, which takes long on a busy machine.
        let ended = example.test_for("40s", &["--nemesis", "none", "--timeout", "5s"]);
        assert_eq!(ended.code, Some(0), "{client}: {}", ended.transcript());
    }
}

#[test]
#[ignore = "real: needs python3"]
fn a_mistake_in_a_definition_is_an_error_with_its_cause() {
    let start = "\"python3\", \"kv.py\",";
    for (old, new, code, expected) in [
        ("nodes = 3", "node = 3", 254, &["kv.toml", "line 3", "unknown field `node`"][..]),
        ("{{ ip }}:{{ port.client }}", "{{ ipp }}", 254, &["{{ ipp }}", "variables are"]),
        ("command = [\"python3\"", "port = \"web\"\ncommand = [\"python3\"", 254, &["port \"web\""]),
        ("register = \"linearizable\"", "register = \"linear\"", 254, &["linear", "linearizable"]),
        (start, "\"no-such-program\",", 255, &["no-such-program", "No such file"]),
        (start, "\"sh\", \"-c\", \"echo bad configuration; exit 3\",", 255, &["n1", "bad configuration"]),
        // It reads the request first. If it had exited before that was written, its exit would be the error.
        (
            "\"client.py\"",
            "\"-c\", \"input(); print('hello')\"",
            255,
            &["the client's setup failed", "hello"],
        ),
        ("\"client.py\"", "\"missing.py\"", 255, &["the client exited", "missing.py"]),
    ] {
        let example = Example::new();
        example.change(old, new);
        let ended = example.test(&["--nemesis", "none"]);
        assert_eq!(ended.code, Some(code), "{new}: {}", ended.transcript());
        for text in expected {
            assert!(ended.err.contains(text), "{new} should say {text:?}: {}", ended.transcript());
        }
    }
}

#[test]
#[ignore = "real: needs python3 and PostgreSQL"]
fn a_port_that_is_taken_and_a_user_that_is_refused_are_named() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let address = taken.local_addr().expect("it is bound").to_string();
    let example = Example::new();
    example.change("{{ ip }}:{{ port.client }}", &address);
    example.test(&["--nemesis", "none"]).assert_err(255, &["Address already in use"]);
    let line = "test postgres --nodes 1 --client-option user=nobody --time-limit 5s";
    run_line(line, &example.store()).assert_err(255, &["role \"nobody\" does not exist"]);
}

#[test]
#[ignore = "real: needs python3"]
fn a_node_that_never_gets_ready_ends_the_run_with_the_reason() {
    let example = Example::new();
    example.change("[client]", "[cluster]\nstart_seconds = 6\n\n[client]");
    example.change("\"python3\", \"kv.py\",", "\"sh\", \"-c\", \"echo loading; sleep 60\",");
    example.test(&["--nemesis", "none"]).assert_err(255, &["kv is not ready", "loading"]);
}

#[test]
#[ignore = "real: needs python3"]
fn the_first_rule_of_a_definition_applies_to_a_run_that_had_none() {
    let example = Example::new();
    example.change(
        r#""python3", "kv.py","#,
        r#""sh", "-c", 'echo PANIC; exec "$@"', "sh", "python3", "kv.py","#,
    );
    example.test(&["--nemesis", "none", "--timeout", "30s"]).assert_code(0);

    example.change("[client]", "[[check]]\nname = 'no panic'\nlog = 'PANIC'\n\n[client]");
    let checked = run(&["check", example.store().join("latest").to_str().unwrap()], &example.store());
    checked.assert_out(1, &["no panic"]);
}

#[test]
fn unsupported_faults_and_options_are_refused() {
    let example = Example::new();
    for (args, expected) in [
        (&["--nemesis", "partition"][..], "partition"),
        (&["--nemesis", "members"], "has no section [members]"),
        (&["--nemesis", "kill:primaries"], "do not report which of them is the leader"),
        (&["--client-option", "isolation=serializable"], "unknown field \"isolation\""),
        (&["--workload", "append"], "append"),
        (&["--bug", "lost-write"], "bug"),
    ] {
        let ended = example.test(args);
        assert_eq!(ended.code, Some(254), "{args:?}: {}", ended.transcript());
        assert!(ended.err.contains(expected), "{args:?} should say {expected:?}: {}", ended.transcript());
    }
}

#[test]
#[ignore = "real: needs etcd"]
fn etcd_keeps_its_guarantees_under_faults() {
    let store = TempDir::new().expect("there is a temporary directory");
    for workload in tiers::scaled(&["register"][..], &["register", "append"]) {
        let args = ["test", "etcd", "--on", "netns", "--nodes", "3", "--workload", workload, "--seed", "3"];
        let [plan, time] = one_at_a_time(&["cut", "kill", "pause", "skew"], store.path());
        run(&[&args[..], &[&plan, &time]].concat(), store.path()).assert_code(0);
    }
    assert_eq!(processes_with(store.path(), ""), Vec::<String>::new());
}

/// Runs the test of a shipped system, which must be valid and leave no process behind.
fn check_short_run(command: &str) {
    let store = TempDir::new().expect("there is a temporary directory");
    run_line(command, store.path()).assert_code(0);
    assert_eq!(processes_with(store.path(), ""), Vec::<String>::new());
}

#[test]
#[ignore = "real: needs root and PostgreSQL"]
fn postgresql_is_serializable() {
    check_short_run("test postgres --workload append --nemesis none --time-limit 4s --timeout 5s --seed 1");
}

#[test]
#[ignore = "real: needs root and PostgreSQL"]
fn postgresql_starts_after_a_kill_that_left_its_lock_file_unfinished() {
    // A kill leaves the file empty, as on the first node. A power cut may leave zeros, as on the second.
    let unfinished = "head -c {{ 40 * (id - 1) }} /dev/zero > {{ data }}/pg/postmaster.pid";
    let shipped = include_str!("../../../targets/systems/src/definitions/postgres.toml");
    let start = "\"start.sh\" = \"\"\"\n";
    assert!(shipped.contains(start));

    // The user postgres runs its commands in the directory of the definition, so that must be open to all.
    let file = tempfile::Builder::new().suffix(".toml").tempfile().expect("there is a temporary directory");
    fs::write(&file, shipped.replace(start, &format!("{start}{unfinished}\n"))).expect("it is ours");
    check_short_run(&format!(
        "test {} --nodes 2 --nemesis none --time-limit 2s --timeout 5s --seed 1",
        file.path().display()
    ));
}

#[test]
#[ignore = "real: needs Redis with Sentinel"]
fn redis_loses_nothing_without_faults() {
    // Otherwise Sentinel replaces a master that stalls for a second, and that failover does lose writes.
    let options = "--workload set --nemesis none --time-limit 4s --timeout 5s --seed 1";
    check_short_run(&format!("test redis --set down_after_ms=60000 {options}"));
}

#[test]
#[ignore = "soak: needs Consul"]
fn soak_consul_is_linearizable_with_consistent_reads() {
    let store = TempDir::new().expect("there is a temporary directory");
    let faults =
        ["--nemesis", "partition,kill", "--nemesis-interval", "3s", "--time-limit", "15s", "--seed", "4"];
    run(&[&["test", "consul"], &faults[..]].concat(), store.path()).assert_code(0);
}

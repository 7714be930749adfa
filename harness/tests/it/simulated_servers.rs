//! Systems with a definition on `--on sim`.

use crate::drivers::create_certificates;
use crate::project::Project;
use crate::test_program::{Finish, ProgramResult, install, json_file, latest_digest, run_line, tribunal};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// The user and the group `daemon`.
const ORDINARY_USER: u32 = 1;

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Writes the example of this name into a new directory.
fn example(name: &str) -> TempDir {
    let directory = TempDir::new().expect("there is a temporary directory");
    run_line(&format!("init --example {name} {}/{name}", directory.path().display()), directory.path())
        .assert_code(0);
    directory
}

/// Runs a test as root, and at the same time as another user, from another directory and with another
/// environment. Both must give the same history. Returns the output of the first.
fn twice(options: &str) -> ProgramResult {
    let [own, other] = [(); 2].map(|()| TempDir::new().expect("there is a temporary directory"));
    let program = other.path().join("another-name");
    install(Path::new(env!("CARGO_BIN_EXE_tribunal")), &program);
    fs::set_permissions(other.path(), fs::Permissions::from_mode(0o777)).expect("the directory is ours");

    let line = format!("test {options} --on sim");
    let path = "/usr/sbin:/usr/bin:/sbin:/bin";
    let mut second = Command::new(program);
    second.args(words(&line)).current_dir(&other).env_clear().env("PATH", path).env("UNRELATED", "value");
    second.uid(ORDINARY_USER).gid(ORDINARY_USER);

    let [first, second] = std::thread::scope(|scope| {
        let second = scope.spawn(|| second.output());
        let first = tribunal(&words(&line), own.path())
            .env_clear()
            .env("PATH", path)
            .env("TRIBUNAL_STORE", own.path())
            .output();
        [first, second.join().expect("it does not panic")]
            .map(|it| ProgramResult::of(it.expect("the program starts")))
    });
    let both = format!("{line}: {}{}", first.transcript(), second.transcript());
    assert!(matches!(first.code, Some(0..=2)) && first.code == second.code, "{both}");
    assert_eq!(latest_digest(own.path()), latest_digest(&other.path().join("store")), "{both}");
    first
}

#[test]
#[ignore = "real: needs root, Redis and namespaces"]
fn each_fault_has_its_effect_and_repeats_exactly_for_any_user() {
    let faults = "partition,partition:clients/n1,packets,kill,pause,crash,disk:slow,clock,connection,thread";
    let ended = twice(&format!(
        "redis --seed 1 --time-limit 20s --rate 10 --nemesis-interval 500ms --nemesis {faults}"
    ));

    let line = ended.out.lines().find_map(|line| line.strip_prefix("faults:")).unwrap_or_default();
    let installed = line.split(';').filter(|kind| kind.contains("installed")).count();
    assert_eq!(installed, 9, "{}", ended.transcript());
}

#[test]
#[ignore = "real: needs Python and namespaces"]
fn client_programs_and_a_suite_reach_the_nodes_and_a_suite_that_does_not_is_noticed() {
    let directory = example("kv");
    let store = directory.path().join("store");
    let line =
        "test kv.toml --on sim --nodes 2 --seed 1 --time-limit 1s --concurrency 1 --rate 20 --nemesis none";
    let with = |options: &str, suite: &str| {
        let arguments = [&words(line)[..], &words(options), &["--", "bash", "-ec", suite]].concat();
        let mut command = tribunal(&arguments, &store);
        command.current_dir(directory.path().join("kv")).env("OF_USER", "1");
        command.result()
    };

    let asks = "test $OF_USER -a -e kv.toml -a $(stat -fc %a .) = 33554432; exec 3<>/dev/tcp/10.77.0.2/7000; printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3; read -ru3; sleep 1";
    let ended = with("--workload register", asks);
    assert!(ended.code == Some(0) && !ended.out.contains("no node has answered"), "{}", ended.transcript());
    let traffic = json_file(&store.join("latest/traffic.json"));
    let is_suite =
        |it: &&serde_json::Value| it["caller"].is_null() && it["server"] == 2 && it["port"] == 7000;
    let of_clients =
        traffic.as_array().and_then(|all| all.iter().find(is_suite)).expect("the suite has connected");
    assert!(
        ["connects", "bytes", "bytes_back"].iter().all(|it| of_clients[it].as_u64() > Some(0)),
        "{traffic}"
    );
    assert!(!ended.err.contains("OF_USER"), "nodes do not get it: {}", ended.transcript());

    let ended = with("--workload none", "sleep 1");
    assert!(ended.out.contains("no node has answered it"), "{}", ended.transcript());
}

#[test]
#[ignore = "real: needs root, etcd, openssl and namespaces"]
fn a_run_with_tls_repeats_exactly() {
    let directory = TempDir::new().expect("there is a temporary directory");
    create_certificates(directory.path());
    let definition = "name = 'tls'\nnodes = 1\n[[process]]\nname = 'etcd'\nports.client = 7000\n\
        start = ['etcd', '--data-dir={{ data }}', '--listen-client-urls=https://{{ ip }}:7000', \
        '--advertise-client-urls=https://{{ ip }}:7000', '--cert-file={{ home }}/n1.pem', '--key-file={{ home }}/n1.key']\n\
        [client]\ndriver = 'etcd'\ntls = { ca = 'ca.pem', server_name = 'n1' }\n[guarantees]\nset = 'yes'";
    let file = directory.path().join("tls.toml");
    fs::write(&file, definition).expect("the directory is ours");
    Command::new("chmod").args(["-R", "a+rX"]).arg(directory.path()).result().assert_code(0);

    let ended = twice(&format!(
        "{} --seed 1 --time-limit 2s --rate 20 --concurrency 2 --nemesis none",
        file.display()
    ));
    ended.assert_code(0);
}

#[test]
#[ignore = "real: needs Python and namespaces"]
fn what_the_simulator_cannot_follow_is_named_and_is_no_verdict() {
    let directory = TempDir::new().expect("there is a temporary directory");
    let definition = "name = 'odd'\nnodes = 1\n[[process]]\nname = 'a'\nstart = ['./a.out']\nports.client = 1\n\
                      [client]\ndriver = 'redis'\n[guarantees]\nregister = 'linearizable'\nfaults = []";
    let file = directory.path().join("odd.toml");
    let code = "#include <unistd.h>\nint main(void) { return syscall(425, 0, 0); }";
    fs::write(&file, definition).expect("the directory is ours");
    fs::write(directory.path().join("a.c"), code).expect("the directory is ours");

    // The first program is where the simulator puts its clocks.
    for (options, why, further) in [
        ("a.c -no-pie -Wl,-Ttext-segment=0x70000000", "n1: its memory cannot be changed", "--on netns"),
        ("a.c", "cannot start node n1", "on n1, the system call io_uring_setup is absent"),
    ] {
        Command::new("cc").args(options.split(' ')).current_dir(&directory).result().assert_code(0);
        let ended = run_line(&format!("test {} --on sim", file.display()), directory.path());
        ended.assert_transcript(255, &[why]);
        assert!(ended.err.contains(further) && !ended.out.contains("INVALID"), "{}", ended.transcript());
    }
}

#[test]
fn crash_points_are_refused_where_they_cannot_be_reached() {
    let store = TempDir::new().expect("there is a temporary directory");
    for (line, why) in [
        (
            "test raft --on sim --nemesis kill@before-sync",
            "only with --on sim, and for a system with a definition",
        ),
        ("test redis --on local --nemesis kill@before-sync-2", "only with --on sim"),
        (
            "test raft --on sim --nemesis kill@before-sync-0",
            "before-write, before-sync, before-rename, before-send",
        ),
    ] {
        run_line(line, store.path()).assert_transcript(254, &[why]);
    }
}

#[test]
#[ignore = "soak: needs Redis and namespaces, and takes long"]
fn soak_shrinking_warns_if_the_message_of_a_check_has_changed() {
    let project = Project::votes(
        r#"name = "store"
        nodes = 1
        client.driver = "redis"
        guarantees = { set = "all", faults = [] }
        [[process]]
        name = "redis"
        start = ["redis-server", "--protected-mode", "no", "--dir", "{{ data }}"]
        ports.client = 6379
        [[check]]
        name = "is empty"
        command = ["sh", "-c", "redis-cli -h {{ first.ip }} dbsize | sed '/^0$/d; s/^1$/few/; s/^[0-9]*$/many/; s/^/the keys of the store are /'"]
        output = ""
        "#,
    );
    project.expect(1, "test app.toml --on sim --seed 1 --time-limit 1s --rate 10 --keys 3 --nemesis none");

    let warns = || project.expect(1, "shrink store/latest").err.contains("may show another bug");
    assert_eq!([warns(), warns()], [true, false]);
}

#[test]
fn the_cause_of_a_lost_write_is_found_long_before_the_read_that_shows_it() {
    let store = TempDir::new().expect("there is a temporary directory");
    let test = "test raft --on sim --nodes 3 --seed 3 --time-limit 5s --rate 20 --nemesis partition --nemesis-interval 1s";
    let replay = format!("replay {}/latest --cause=4", store.path().display());
    run_line(test, store.path()).assert_transcript(0, &["VALID"]);
    run_line(&replay, store.path()).assert_transcript(255, &["the run has no anomaly"]);

    run_line(&format!("{test} --bug acknowledged-before-commit"), store.path())
        .assert_transcript(1, &["5.412s  p12 ← ok 44"]);
    run_line(&replay, store.path()).assert_transcript(1, &["cause:      Between 4.209s and 4.210s"]);

    let cause = json_file(&store.path().join("latest/cause.json"));
    let moments = cause["moments"].as_array().expect("it is a list");
    assert_eq!(moments.last().map(|last| &last["failed"]), Some(&4.into()), "{cause}");
}

#[test]
#[ignore = "soak: runs six systems twice with each of several seeds"]
fn soak_real_systems_keep_their_guarantees_and_repeat_exactly() {
    let shop = example("shop");
    fs::set_permissions(shop.path(), fs::Permissions::from_mode(0o755)).expect("the directory is ours");
    let shop = format!("{}/shop/shop.toml --set mended=true", shop.path().display());
    let systems = ["etcd --nodes 3", "redis", "postgres", "nats", "zookeeper --nodes 3", &shop];

    for (system, seed) in systems.iter().flat_map(|system| (1..=2).map(move |seed| (system, seed))) {
        let ended = twice(&format!("{system} --seed {seed} --nemesis all --time-limit 15s --rate 20"));
        assert_ne!(ended.code, Some(1), "{system}, seed {seed}: {}", ended.transcript());
    }
}

#[test]
#[ignore = "soak: installs etcd 3.4.16 with micromamba, and sweeps its crash points"]
fn soak_a_sweep_over_crash_points_finds_the_lost_write_of_a_single_etcd_member() {
    let old = Path::new(env!("CARGO_TARGET_TMPDIR")).join("etcd-3.4.16");
    let store = TempDir::new().expect("there is one");
    if !old.join("bin/etcd").exists() {
        let mut install = Command::new("micromamba");
        install.args(["create", "-q", "-y", "-c", "conda-forge", "etcd=3.4.16", "-p"]).arg(&old);
        assert!(install.status().expect("there is micromamba").success());
    }
    let line = "sweep etcd --crash-points --seeds 10 --fail-fast -- --nodes 1";

    let path = format!("{}/bin:/usr/bin:/bin", old.display());
    tribunal(&words(line), store.path()).env("PATH", path).result().assert_out(1, &["operations, 1 fault"]);

    run_line(line, store.path()).assert_transcript(0, &["10 valid"]);
}

#[test]
#[ignore = "soak: runs three nodes of PostgreSQL"]
fn soak_a_standby_connects_again_if_its_primary_loses_power_during_the_handshake() {
    let line = "test postgres --on sim --seed 1 --set scenario=standbys --workload set --rate 10 --time-limit 10s --nemesis none \
                --strike 1s:kill:n3:lasting=50ms@sync:*,\
                1s:crash:n1:lasting=25ms:held=300ms:after=280ms@function:replication_scanner_is_replication_command";
    let ended = run_line(line, TempDir::new().unwrap().path());
    ended.assert_code(0);
    let tested = ended.out.lines().find_map(|line| line.strip_prefix("VALID under ")).unwrap_or_default();
    assert!(tested.contains("kill") && tested.contains("crash"), "{}", ended.transcript());
}

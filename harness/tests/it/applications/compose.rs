//! A Compose file as it is.

use super::Project;
use crate::containers::docker;
use crate::system_targets::PythonImage;
use crate::test_program::{history_so_far, json_file, wait_at_most};
use std::fs;
use std::process::Stdio;

const FILE: &str = include_str!("compose.yml");

fn project(image: &PythonImage, file: &str) -> Project {
    let project = Project::votes("");
    project.write("docker-compose.yml", file);
    project.write("Dockerfile", &format!("FROM {}\nCOPY votes.py /\n", image.0));
    project.write("test_votes.py", include_str!("test_votes.py"));
    project
}

/// Returns the containers, networks, volumes and images of the runs of a process.
fn objects_of(pid: u32) -> Vec<String> {
    let lists = [
        ["container", "ls", "--all"],
        ["network", "ls", "--no-trunc"],
        ["volume", "ls", "--quiet"],
        ["image", "ls", "--all"],
    ];
    let all = lists.map(|list| docker(&list)).join("\n");
    all.split_whitespace()
        .filter(|word| word.starts_with(&format!("tribunal-{pid}-")))
        .map(str::to_owned)
        .collect()
}

#[test]
#[ignore = "soak: runs a test suite against a Compose file for two minutes"]
fn soak_containers_of_a_compose_file_show_a_retry_that_is_not_idempotent() {
    let image = PythonImage::make();
    let project = project(&image, FILE);
    let pause =
        |at: u32| format!(r#"[{at}.5, {{"pause": {{"these": [1]}}}}], [{}, {{"repair": "pause"}}]"#, at + 4);
    project.write(
        "plan.json",
        &format!("[{}]", Vec::from_iter((0..10).map(|round| pause(5 * round))).join(",")),
    );
    let test = "test --compose docker-compose.yml --plan plan.json --time-limit 50s -- pytest";
    let mut test = project.command(test).stdout(Stdio::null()).spawn().unwrap();
    assert_eq!(test.wait().unwrap().code(), Some(1));
    let story = project.reports()["the command succeeds"]["anomalies"][0]["story"].to_string();
    assert!(story.contains("AssertionError: assert 3") && story.contains(" == 300"), "{story}");
    assert_eq!(
        json_file(&project.path("store/latest/test.json"))["application"]["nodes"].to_string(),
        r#"["store","web1","web2"]"#
    );
    assert_eq!(objects_of(test.id()), [""; 0]);
}

#[test]
#[ignore = "soak: starts a Compose file several times"]
fn soak_no_containers_of_a_compose_file_are_left_after_a_kill_and_no_volume_of_the_user_is_removed() {
    let image = PythonImage::make();
    let volume = format!("votes-data-{}", std::process::id());
    let project = project(&image, &FILE.replace("votes-data", &volume));
    docker(&["volume", "create", &volume]);
    // During the build, during the start, and under faults.
    for awaited in ["-default", "-n1", ""] {
        let mut test =
            project.command("test docker-compose.yml -- true").stdout(Stdio::null()).spawn().unwrap();
        wait_at_most(300, "it has come so far", || match awaited {
            "" => history_so_far(&project.path("store")).contains("injected"),
            name => objects_of(test.id()).iter().any(|it| it.ends_with(name)),
        });
        test.kill().unwrap();
        test.wait().unwrap();
        wait_at_most(60, "nothing is left", || objects_of(test.id()).is_empty());
        std::thread::sleep(std::time::Duration::from_secs(3));
        assert_eq!(objects_of(test.id()), [""; 0], "{awaited}");
    }
    assert_eq!(docker(&["volume", "rm", &volume]), volume);
}

#[test]
#[ignore = "soak: starts a Compose file several times"]
fn soak_containers_of_a_compose_file_get_operations_faults_by_hand_and_their_restart_policies() {
    let image = PythonImage::make();
    let project = project(&image, FILE);
    project.expect(0, "init --compose docker-compose.yml");
    let script = r#"set -e; reaches() { timeout $2 python3 votes.py request $1 total; }
        test "$(docker exec $(docker ps -qf name=tribunal-$PPID-.*-n1) python3 -c 'import os; print(os.environ["PRICE"])')" = '$5'
        $1 fault partition:clients/web3; if reaches $TRIBUNAL_HOST_WEB3 1; then exit 9; fi; $1 fault heal || test $? = 2
        $1 fault kill:web3; $1 fault heal; reaches $TRIBUNAL_HOST_WEB3 60
        kill -9 $(docker inspect -f '{{.State.Pid}}' $(docker ps -qf name=tribunal-$PPID-.*-n2))
        for attempt in $(seq 60); do sleep 1; reaches $TRIBUNAL_HOST_WEB1 5 && exit 0; done; exit 8"#;
    project.write("steps.sh", script);
    let ended = project.expect(
        0,
        &format!("up tribunal.toml --nodes web=3 -- sh steps.sh {}", env!("CARGO_BIN_EXE_tribunal")),
    );
    assert!(ended.err.contains("as its restart policy says"), "{}", ended.transcript());

    let written = project.read("tribunal.toml");
    let rest = super::VOTES.split_once("[client]").unwrap().1;
    let rest = rest.split("[[check]]\nname = \"no panic\"").next().unwrap();
    project.write("tribunal.toml", &format!("{written}[client]\nrole = 'web'\nport = 7000{rest}"));
    project.expect(0, "doctor tribunal.toml");
    project.expect(
        0,
        "test tribunal.toml --nemesis pause:web,partition:web/store --time-limit 8s --rate 40 --timeout 30s",
    );
    assert!(project.expect(254, "test tribunal.toml --on netns").err.contains("needs --on docker"));
}

/// A service that records its mode and its first signal in `seen`, and overwrites the data in its volume.
const LEDGER: &str = r#"
import os, signal, socket, sys, time
def stop(number, _):
    open("/seen/signal", "w").write(signal.Signals(number).name)
    time.sleep(6)
    sys.exit(0)
for number in signal.SIGINT, signal.SIGTERM, signal.SIGQUIT:
    signal.signal(number, stop)
open("/data/accounts", "w").write("test data")
open("/seen/mode", "w").write(os.environ["MODE"])
listener = socket.create_server(("", 80))
time.sleep(600)
"#;

#[test]
#[ignore = "soak: needs Docker with Compose, and takes long"]
fn soak_containers_of_compose_files_get_their_overrides_and_stop_signal_but_not_the_data_of_the_user() {
    let image = PythonImage::make();
    let project = Project::votes("");
    for name in ["ledger", "seen"].iter() {
        fs::create_dir(project.path(name)).unwrap();
    }
    project.write("ledger/accounts", "the only copy");
    project.write("seen/ledger.py", LEDGER);
    let file = "services:
  db:
    image: IMAGE
    command: [python3, /seen/ledger.py]
    environment: { MODE: production, TAG: $UNSET_TAG }
    expose: [80]
    volumes: [data:/data, ./seen:/seen]
  debugger: { image: IMAGE, profiles: [debug] }
volumes:
  data: { driver_opts: { type: none, o: bind, device: ./ledger } }";
    project.write("compose.yaml", &file.replace("IMAGE", &image.0));
    project.write("compose.override.yaml", "services: { db: { environment: { MODE: override } } }");
    project.write(
        "ci.yaml",
        "services: { db: { environment: { MODE: ci }, stop_signal: QUIT, stop_grace_period: 2m } }",
    );
    let read = |name: &str| project.read(name);

    let ended = project.expect(0, "up --compose compose.yaml -- true");
    assert_eq!([read("seen/mode"), read("ledger/accounts")], ["override", "the only copy"]);
    for named in [
        "compose.override.yaml is applied",
        "/seen on this machine",
        "the volume data",
        "=debug",
        "UNSET_TAG",
    ] {
        assert!(ended.err.contains(named), "{named}: {}", ended.err);
    }

    let stop = format!("{} fault kill:terminate", env!("CARGO_BIN_EXE_tribunal"));
    let ended = project.expect(0, &format!("up --compose compose.yaml --compose ci.yaml -- {stop}"));
    assert_eq!([read("seen/mode"), read("seen/signal")], ["ci", "SIGQUIT"]);
    assert!(ended.out.contains("after SIGQUIT"), "{}", ended.out);
}

#[test]
#[ignore = "real: needs Docker with Compose"]
fn containers_that_fail_at_the_start_leave_their_output() {
    let image = PythonImage::make();
    let project = Project::votes("");
    let file = "services:
  migrate: { image: IMAGE, command: [python3, -c, 'exit(f\"column {6 * 7} exists\")'] }
  app: { image: IMAGE, command: [python3], depends_on: { migrate: { condition: service_completed_successfully } } }";
    project.write("compose.yaml", &file.replace("IMAGE", &image.0));

    let ended = project.expect(255, "test compose.yaml --nemesis none -- true");
    assert!(ended.err.contains("migrate has exited with 1; its log ends: column 42 exists"), "{}", ended.err);
    let logs = ended.err.split("the output of all services is in ").nth(1).unwrap().lines().next().unwrap();
    assert_eq!(fs::read_to_string(project.path(logs).join("migrate.log")).unwrap(), "column 42 exists\n");
}

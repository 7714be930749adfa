//! Compose files without root, and with engines that are rootless or in a container. A helper container
//! injects the faults.

use crate::containers::static_program;
use crate::project::Project;
use crate::system_targets::PythonImage;
use crate::test_program::{Finish, ProgramResult, terminate, wait_at_most};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

const NOBODY: u32 = 65_534;
const SOCKET: &str = "/var/run/docker.sock";
const OVERRIDE: &str =
    "services: { ledger: { command: [python3, /bank.py, ledger, charges-again, 0.0.0.0, ledger] } }";

/// The bank as a project of an ordinary user, with an engine.
struct Stack {
    project: Project,
    socket: PathBuf,
    /// The engine that was started for it, and its directory.
    engine: Option<(Child, TempDir)>,
    _image: PythonImage,
}

impl Stack {
    /// Uses an engine of `scripts/engine`, or else that of this machine.
    fn new(kind: Option<&str>) -> Stack {
        let project = Project::empty();
        let image = PythonImage::make();
        project.write("compose.yaml", include_str!("engines/compose.yaml"));
        project.write("compose.override.yaml", OVERRIDE);
        project.write("Dockerfile", &format!("FROM {}\nCOPY bank.py /\n", image.0));
        project.write(".dockerignore", "*\n!bank.py\n");
        project.write("bank.py", include_str!("requests/bank.py"));
        project.write("test_bank.py", include_str!("engines/test_bank.py"));
        // The user may have no access to the directory of the build.
        fs::copy(static_program(), project.path("tribunal")).expect("the directory is ours");
        std::os::unix::fs::chown(project.0.path(), Some(NOBODY), None).expect("root can give it away");

        let engine = kind.map(|kind| {
            let directory = TempDir::new().expect("there is a temporary directory");
            let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/engine"));
            script.arg(kind).arg(directory.path()).stdout(Stdio::null()).stderr(Stdio::null());
            (script.spawn().expect("the script starts"), directory)
        });
        let socket =
            engine.as_ref().map_or(SOCKET.into(), |(_, directory)| directory.path().join("docker.sock"));
        let name = image.0.clone();
        let stack = Stack { project, socket, engine, _image: image };

        if kind.is_some() {
            wait_at_most(60, "the engine runs", || {
                stack.socket.exists() && stack.shell("docker version").code == Some(0)
            });
            stack
                .project
                .shell(&format!("docker save {name} | docker --host unix://{} load", stack.socket.display()));
        }
        stack
    }

    /// Returns a line for the shell as a command of the user, who belongs to the group of the socket.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("sh");
        let home = self.project.0.path();
        command.args(["-ec", line]).current_dir(home).env_clear().env("HOME", home);
        command.env("PATH", format!("{}:/usr/local/bin:/usr/bin", home.display()));
        command.env("DOCKER_HOST", format!("unix://{}", self.socket.display()));
        command.uid(NOBODY).gid(if self.engine.is_some() {
            NOBODY
        } else {
            fs::metadata(SOCKET).expect("Docker runs").gid()
        });
        command
    }

    fn shell(&self, line: &str) -> ProgramResult {
        self.command(line).result()
    }

    /// Returns what runs have in the engine.
    fn objects(&self) -> String {
        let listed = self.shell("for list in 'ps --all' 'network ls' 'volume ls' images; do docker $list --quiet --filter label=tribunal; done");
        listed.assert_code(0);
        listed.out
    }

    fn steps_names_the_request_whose_retry_is_not_idempotent(&self, ways: &str, held: usize) {
        let ended = self.shell(&format!(
            "tribunal steps --compose compose.yaml --nemesis {ways} -- pytest -q test_bank.py"
        ));
        let broken: Vec<_> = ended.out.lines().filter(|line| line.contains("  INVALID: ")).collect();
        let is_charge =
            |line: &str| line.starts_with("front → ledger: POST /charges/") && line.contains(" lose-reply ");
        assert!(matches!(broken[..], [line] if is_charge(line)), "{}", ended.transcript());
        assert_eq!(
            (ended.code, ended.out.matches("  valid").count()),
            (Some(1), held),
            "{}",
            ended.transcript()
        );
        assert_eq!(self.objects(), "");
    }

    /// Injects each of these faults during a payment, which may fail. Its result must show that it took
    /// effect.
    fn each_fault_takes_effect(&self, faults: &[&str]) {
        let pay = "curl -s -m 1 -X POST $TRIBUNAL_HOST_FRONT:7000/1 || true";
        let steps = faults.iter().map(|fault| format!("tribunal fault {fault} -- sh -c '{pay}'\n"));
        self.project.write(
            "steps.sh",
            &format!("{}curl -sf -m 30 -X POST $TRIBUNAL_HOST_FRONT:7000/2", String::from_iter(steps)),
        );

        let ended = self.shell("tribunal up --compose compose.yaml -- sh -e steps.sh");
        ended.assert_err(0, &["helper container"]);
        assert_eq!(self.objects(), "");
    }

    /// Kills Tribunal as soon as the engine has a container with such a name, or a file exists.
    fn nothing_is_left_after_a_kill(&self, faults: &str) {
        for moment in ["docker ps --all | grep -q -- -helper", "docker ps | grep -q -- -n1", "rm reached"] {
            let line = format!(
                "exec tribunal up --compose compose.yaml -- tribunal fault {faults} -- sh -c 'touch reached; sleep 600'"
            );
            let mut run = self
                .command(&line)
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .expect("there is a shell");
            wait_at_most(120, moment, || self.shell(moment).code == Some(0));
            run.kill().and_then(|()| run.wait()).expect("it is our child");

            wait_at_most(60, "nothing is left", || self.objects().is_empty());
            std::thread::sleep(std::time::Duration::from_secs(3));
            assert_eq!(self.objects(), "", "{moment}");
        }
    }
}

impl Drop for Stack {
    fn drop(&mut self) {
        if let Some((engine, _)) = &mut self.engine {
            terminate(engine);
            engine.wait().expect("it is our child");
        }
    }
}

const FAULTS: [&str; 11] = [
    "partition:front/ledger",
    "partition:clients/front",
    "packets:delay",
    "request:twice:front/ledger",
    "connection:refuse:front/ledger",
    "dns:fail:front",
    "dns:late=200ms:front",
    "clock:jump:front",
    "pause:ledger",
    "kill:ledger",
    "kill:front",
];

#[test]
#[ignore = "soak: needs root, Docker with Compose, rootlesskit, curl and .ci/static, and takes long"]
fn soak_each_fault_takes_effect_with_a_rootless_engine() {
    Stack::new(Some("rootless")).each_fault_takes_effect(&FAULTS);
}

#[test]
#[ignore = "soak: starts a Compose file many times"]
fn soak_a_user_of_a_rootless_engine_finds_a_wrong_retry_and_leaves_nothing() {
    let stack = Stack::new(Some("rootless"));
    stack.steps_names_the_request_whose_retry_is_not_idempotent(
        "request:lose,request:lose-reply,request:status",
        5,
    );
    stack.nothing_is_left_after_a_kill("pause:ledger partition:front/ledger");
}

#[test]
#[ignore = "soak: starts a Compose file many times"]
fn soak_a_user_of_an_engine_in_containers_finds_a_wrong_retry_and_leaves_nothing() {
    let stack = Stack::new(Some("nested"));
    stack.each_fault_takes_effect(&[&FAULTS[..], &["pressure:freeze:ledger"]].concat());
    stack.steps_names_the_request_whose_retry_is_not_idempotent("request:lose,request:lose-reply", 3);
    stack.nothing_is_left_after_a_kill("pressure:freeze:ledger");
}

#[test]
#[ignore = "soak: starts a Compose file several times"]
fn soak_containers_of_a_user_without_root_get_faults_and_the_loss_of_their_helper_is_no_anomaly() {
    let stack = Stack::new(None);
    stack.each_fault_takes_effect(&[&FAULTS[..], &["pressure:freeze:ledger"]].concat());

    let kill_helper = "docker kill $(docker ps --quiet --filter name=tribunal-$PPID-.*-helper); sleep 60";
    let ended = stack.shell(&format!("tribunal up --compose compose.yaml -- sh -c '{kill_helper}'"));
    ended.assert_err(255, &["the helper container has ended"]);
    assert_eq!(stack.objects(), "");
}

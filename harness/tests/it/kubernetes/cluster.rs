//! A real API server, scheduler and kubelet (`scripts/kubernetes-node`).

use crate::test_program::{Finish, ProgramResult, wait_at_most};
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;
use tempfile::TempDir;

/// A cluster, which ends with this value.
pub struct Cluster {
    node: Child,
    directory: TempDir,
}

impl Cluster {
    pub fn start() -> Cluster {
        Cluster::of_machines(1)
    }

    pub fn of_machines(count: u8) -> Cluster {
        let directory = TempDir::new_in("/var/tmp").expect("there is a temporary directory");
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts");
        let made = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/kubernetes/images.sh"))
            .arg(&scripts)
            .current_dir(&directory)
            .status();
        assert!(made.expect("the shell starts").success(), "TRIBUNAL_STATIC must be set: see .ci/static");
        let mut node = Command::new(scripts.join("kubernetes-node"));
        node.args([".", "tribunal.tar", "with-python.tar", "python.tar", "etcd.tar", "redis.tar"])
            .current_dir(&directory)
            .env("TRIBUNAL_MACHINES", count.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut cluster = Cluster { node: node.spawn().expect("the script starts"), directory };
        let first = BufReader::new(cluster.node.stdout.as_mut().expect("it is piped")).lines().next();
        assert_eq!(first.map(Result::unwrap).as_deref(), Some("ready"));
        fs::create_dir(cluster.path("project")).expect("it can be created");
        cluster
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn kubectl(&self, words: &str) -> String {
        let ended = Command::new(self.path("bin/kubectl"))
            .args(words.split(' '))
            .current_dir(&self.directory)
            .result();
        assert_eq!(ended.code, Some(0), "{words}: {}", ended.transcript());
        ended.out
    }

    /// Applies the Role or the ClusterRole of a page of the manual.
    pub fn create_role(&self, page: &str, kind: &str, namespace: &str) {
        let guide = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(page));
        let guide = guide.expect("the page exists");
        let role =
            guide.split("```").find(|block| block.contains(&format!("kind: {kind}\n"))).expect("it has that");
        fs::write(self.path("role.yaml"), role.trim_start_matches("yaml")).expect("it can be written");
        self.kubectl(&format!("create --filename=role.yaml --namespace={namespace}"));
    }

    /// Returns a command of Tribunal in the directory `project`, with a store of this name.
    pub fn command(&self, words: &str, store: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tribunal"));
        command
            .args(words.split(' '))
            .env("TRIBUNAL_STORE", self.path(store))
            .current_dir(self.path("project"));
        command.env("PATH", format!("{}:/usr/bin:/bin", self.path("bin").display()));
        command.env("XDG_STATE_HOME", self.path("state-of-user"));
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs a command that must have this exit code and print these texts.
    pub fn expect(&self, words: &str, code: i32, texts: &[&str]) -> ProgramResult {
        let ended = self.run(words, "store");
        let all = ended.transcript();
        println!("$ tribunal {words}\n{all}");
        assert!(
            ended.code == Some(code) && texts.iter().all(|text| all.contains(text)),
            "{words}: {texts:?}\n{all}"
        );
        ended
    }

    pub fn await_no_namespace_of_a_run(&self) {
        wait_at_most(60, "the namespaces are removed", || {
            sleep(Duration::from_millis(500));
            self.kubectl("get namespaces --selector=tribunal --output=name").is_empty()
        });
    }

    pub fn run(&self, words: &str, store: &str) -> ProgramResult {
        self.command(words, store).result()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // This closes its input.
        let _ended = self.node.wait();
    }
}

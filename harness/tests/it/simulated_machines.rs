//! On `--on sim`, each node of a definition is a machine of its own.

use crate::test_program::{ProgramResult, install, json_file, latest_digest};
use std::fs;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// Root, and the user `daemon`.
const USERS: [u32; 2] = [0, 1];

/// A directory of one user, with the directories `project`, `private` and `common`.
struct Site {
    directory: TempDir,
    user: u32,
}

impl Site {
    fn new(parent: &str, user: u32) -> Site {
        let site = Site { directory: TempDir::new_in(parent).expect("there is a temporary directory"), user };
        for name in ["", "project", "private", "common"] {
            fs::create_dir_all(site.path(name)).expect("the directory is ours");
            chown(site.path(name), Some(user), Some(user)).expect("the test runs as root");
        }
        install(Path::new(env!("CARGO_BIN_EXE_tribunal")), &site.path("tribunal"));
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        let text = text.replace("SITE", &self.directory.path().to_string_lossy());
        fs::write(self.path(name), text).expect("the directory is ours");
        chown(self.path(name), Some(self.user), Some(self.user)).expect("the test runs as root");
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// Defines a system whose nodes run `script` at each start. `more` continues the section of their process.
    fn define(&self, script: &str, more: &str) {
        let start = format!("start = ['sh', '-c', '''{script}\nexec sleep 999''']");
        let check = "[[check]]\nname = 'time passes'\nsuite = ['sleep', '1']";
        self.write(
            "project/a.toml",
            &format!("name = 'a'\n[[process]]\nname = 'a'\n{start}\n{more}\n{check}"),
        );
    }

    /// Runs a line of the shell in the project.
    fn run(&self, line: &str) -> ProgramResult {
        let mut command = Command::new("sh");
        command.args(["-ec", line]).current_dir(self.path("project")).uid(self.user).gid(self.user);
        command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", self.path("private"));

        let ended = ProgramResult::of(command.output().expect("there is a shell"));
        assert!(matches!(ended.code, Some(0..=2)), "{line}: {}", ended.transcript());
        ended
    }

    fn test(&self, options: &str) -> ProgramResult {
        self.run(&format!("../tribunal test a.toml --on sim --keep-data {options}"))
    }
}

#[test]
#[ignore = "real: needs root and namespaces"]
fn nodes_change_only_their_own_files_and_shared_ones() {
    let script = "exec >{{ name }}.out
        places=\"SITE/private/old SITE/private/new $HOME/new\"
        for file in $places ../common/all; do echo {{ name }} >>$file; done
        touch {{ dir }}/../{{ peers[0].name }}/data/new store/*/2*/nodes/{{ peers[0].name }}/data/../etc-hosts 2>&1 | grep -c Read-only
        sleep 0.5; cat $places; sort SITE/common/all; rm SITE/private/old";

    for (parent, user) in ["/tmp", "/var/tmp"].into_iter().flat_map(|it| USERS.map(|user| (it, user))) {
        let site = Site::new(parent, user);
        site.write("private/old", "old\n");
        site.define(script, "[cluster]\nshared = ['../common']");
        let ended = site.test("--nodes 2 --nemesis none --time-limit 1s");

        for node in ["n1", "n2"] {
            let expected = format!("2\nold\n{node}\n{node}\n{node}\nn1\nn2\n");
            assert_eq!(site.read(&format!("project/{node}.out")), expected, "{parent}, user {user}");
        }
        assert_eq!((site.read("private/old"), site.path("private/new").exists()), ("old\n".into(), false));
        assert_eq!(site.read("common/all").lines().count(), 2);
        assert!(!ended.err.contains("read-only"), "{}", ended.transcript());
    }
}

#[test]
#[ignore = "real: needs root and namespaces"]
fn a_kill_keeps_temporary_files_and_shared_memory_and_a_power_cut_does_not() {
    let script = "for place in /tmp /run /dev/shm $HOME SITE/private; do
            mkdir $place/$(basename SITE)-mark && printf 'new ' || printf 'kept '
        done >>out
        ipcmk -M 1 | grep -o '[0-9]*$' >>out";

    for user in USERS {
        let site = Site::new("/var/tmp", user);
        site.define(script, "");
        let plan =
            r#"[["1s", "kill:n1"], ["2s", "repair:kill"], ["4s", "crash:n1"], ["5s", "repair:crash"]]"#;
        site.write("project/plan.json", plan);
        site.test("--nodes 1 --plan plan.json --time-limit 7s");

        let expected = "new new new new new 0\nkept kept kept kept kept 1\nnew new new kept kept 0\n";
        assert_eq!(site.read("project/out"), expected, "user {user}");
    }
}

#[test]
#[ignore = "real: needs root and namespaces"]
fn a_mount_gets_a_layer_too_and_is_read_only_if_it_cannot_have_one() {
    let site = Site::new("/var/tmp", 0);
    site.define(
        "for it in SITE/private/memory SITE/private/top; do mkdir $it/new && echo yes || echo no; done >out",
        "",
    );

    // The kernel stacks at most two overlays.
    let ended = site.run(
        "unshare -m sh -ec 'cd ../private; mkdir memory a b middle top; mount -t tmpfs none memory
        mount -t overlay -o lowerdir=a:b none middle; mount -t overlay -o lowerdir=middle:memory none top
        ../tribunal test ../project/a.toml --on sim --nodes 1 --nemesis none --time-limit 1s || true
        ls memory >>../project/out'",
    );
    assert_eq!(site.read("project/out"), "yes\nno\n");
    assert!(
        ended.err.contains("read-only for the nodes") && ended.err.contains("private/top"),
        "{}",
        ended.err
    );
}

#[test]
#[ignore = "real: needs root and namespaces"]
fn the_seed_draws_the_processors_and_a_replay_keeps_them() {
    let site = Site::new("/tmp", 0);
    site.define("nproc >out", "");
    let recorded = || json_file(&site.path("project/store/latest/test.json"))["processors"].to_string();

    let drawn = std::collections::BTreeSet::from_iter((1..=6).map(|seed| {
        site.test(&format!("--nodes 1 --nemesis none --time-limit 1s --seed {seed}"));
        recorded()
    }));
    assert!(drawn.contains("1") && drawn.contains("2"), "{drawn:?}");

    site.test("--nodes 1 --nemesis none --time-limit 1s --processors 3");
    let digest = latest_digest(&site.path("project/store"));
    let ended = site.run("../tribunal replay store/latest");
    assert!(ended.err.contains("processors: 3 on each node"), "{}", ended.transcript());
    assert_eq!((recorded(), latest_digest(&site.path("project/store"))), ("3".to_owned(), digest));
}

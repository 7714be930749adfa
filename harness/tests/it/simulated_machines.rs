//! On `--on sim`, each node of a definition is a machine of its own.

use crate::test_program::{Finish, ProgramResult, install, json_file, latest_digest};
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

    /// Defines a system whose nodes run `script` at each start. `more` continues the section of their
    /// process.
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

        let ended = command.result();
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
#[ignore = "real: needs root, namespaces and Python"]
fn the_monotonic_clock_and_the_boot_id_begin_anew_after_a_power_cut_but_not_after_a_kill() {
    let site = Site::new("/var/tmp", 0);
    let script = "echo $(cat /proc/sys/kernel/random/boot_id; python3 -Sc 'import time; print(time.monotonic())') >>out";
    site.define(script, "");
    let plan = r#"[["1s", "kill:n1"], ["4s", "repair:kill"], ["6s", "crash:n1"], ["7s", "repair:crash"]]"#;
    site.write("project/plan.json", plan);
    site.test("--nodes 1 --plan plan.json --time-limit 9s");

    let out = site.read("project/out");
    let starts = out.lines().filter_map(|line| line.split_once(' '));
    let (ids, times): (Vec<&str>, Vec<f64>) =
        starts.map(|(id, time)| (id, time.parse::<f64>().unwrap())).unzip();
    assert!(ids[0] == ids[1] && ids[1] != ids[2], "{out}");
    assert!(times[0] + 3.0 < times[1] && times[2] < times[1], "{out}");
}

#[test]
#[ignore = "real: needs root, namespaces and Python"]
fn a_drift_slows_all_clocks_and_sleeps_and_its_repair_moves_only_the_time_of_day() {
    let site = Site::new("/var/tmp", 0);
    // The ids are those of CLOCK_REALTIME, CLOCK_MONOTONIC, its raw and coarse variants, and CLOCK_BOOTTIME.
    let program =
        "import time\nwhile True: print(*map(time.clock_gettime, [0, 1, 4, 6, 7])); time.sleep(0.25)";
    site.write("project/clocks.py", program);
    site.define("python3 -Su clocks.py >out &", "");
    site.write("project/plan.json", r#"[["1s", "clock:drift=0.25:n1"], ["5s", "repair:clock"]]"#);
    site.test("--nodes 1 --plan plan.json --time-limit 7s");

    let out = site.read("project/out");
    let rows: Vec<Vec<f64>> =
        out.lines().map(|line| line.split(' ').map(|time| time.parse().unwrap()).collect()).collect();
    let mut jumps = Vec::new();
    for pair in rows.windows(2) {
        let steps: Vec<f64> = pair[1].iter().zip(&pair[0]).map(|(later, earlier)| later - earlier).collect();
        assert!(steps[1..].iter().all(|step| (0.249..0.3).contains(step)), "{out}");
        if (steps[0] - steps[1]).abs() > 0.01 {
            jumps.push((steps[0] - steps[1]).round() as i64);
        }
    }
    assert_eq!(jumps, [3], "the repair makes up for three quarters of four seconds: {out}");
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
        assert_eq!(site.read("project/out").trim(), recorded());
        recorded()
    }));
    assert!(drawn.contains("1") && drawn.contains("2"), "{drawn:?}");

    site.test("--nodes 1 --nemesis none --time-limit 1s --processors 3");
    let digest = latest_digest(&site.path("project/store"));
    let ended = site.run("../tribunal replay store/latest");
    assert!(ended.err.contains("processors: 3 on each node"), "{}", ended.transcript());
    assert_eq!((recorded(), latest_digest(&site.path("project/store"))), ("3".to_owned(), digest));
}

/// Returns the key `setup` with a script.
fn setup(script: &str) -> String {
    format!("setup = ['sh', '-c', '''{script}''']")
}

/// Prints some random bytes.
const RANDOM: &str = "od -An -N8 -tx8 /dev/urandom";

/// Runs a command, and counts how often the file `long` is opened. Each time gives two events of 16 bytes,
/// with its closing.
const COUNT_OPENS: &str = "import ctypes, os, subprocess, sys
libc = ctypes.CDLL(None)
events = libc.inotify_init1(os.O_NONBLOCK)
libc.inotify_add_watch(events, b'long', 0x30)
subprocess.run(sys.argv[1:])
print(len(os.read(events, 4096)) // 32, file=open('opens', 'w'))";

#[test]
#[ignore = "real: needs root, Python and namespaces"]
fn a_sweep_runs_a_setup_once_for_each_input_and_its_runs_are_those_of_single_tests() {
    let site = Site::new("/tmp", USERS[1]);
    // Only the setup itself opens a file that is so long.
    site.write("project/long", &" ".repeat(2 << 20));
    site.write("count.py", COUNT_OPENS);

    let made = format!(
        ": <long; cp input {{{{ data }}}}; echo left >/tmp/left; cd {{{{ data }}}}; mkdir a; {RANDOM} >a/id
        chmod 500 a/id; ln -s a/id link; echo printed; sleep 0.3"
    );
    let start = format!(
        "echo second >input; exec >>out; cd {{{{ data }}}}
        echo $(cat input /tmp/left; stat -c %a a/id; grep printed ../node.log; cat link; stat -c '%y %z' a a/id; date +%s%N; {RANDOM})"
    );
    site.define(&start, &setup(&made));
    site.write("project/input", "first\n");
    site.write("project/plan.json", r#"[["0s", "crash:lost:n1"], ["100ms", "repair:crash"]]"#);

    let options = "--nodes 1 --plan plan.json --time-limit 2s";
    site.run(&format!(
        "python3 ../count.py ../tribunal sweep a.toml --seeds 4 --jobs 1 -- --on sim {options}"
    ));
    let out = site.read("project/out");
    let count = |text: &str| out.lines().filter(|line| line.starts_with(text)).count();
    let lines = ["first left 500 printed", "first 500", "second left 500 printed", "second 500"];
    assert_eq!(lines.map(count), [1, 1, 3, 3], "{out}");
    assert_eq!(site.read("project/opens"), "2\n");

    site.write("project/out", "");
    site.test(&format!("{options} --seed 3"));
    assert!(out.contains(&site.read("project/out")), "{out}{}", site.read("project/out"));
}

#[test]
#[ignore = "real: needs root, Perl and namespaces"]
fn a_setup_with_other_effects_than_files_of_its_node_has_them_once() {
    let listens = "perl -MIO::Socket -e 'print {IO::Socket::INET->new(LocalPort => 7000, Listen => 1)->accept} qq(yes\\n)'";
    let site = Site::new("/var/tmp", 0);

    // The setups of two nodes, and the start of the second.
    for (first, second, start) in [
        ("", "echo yes >>out", ""),
        ("", "ln -s $PWD/out {{ data }}/link; echo yes >>{{ data }}/link", ""),
        ("", "chmod +x token", "test -x token && echo yes"),
        ("", "echo yes >SITE/private/new", "cat SITE/private/new"),
        ("", "(sleep 0.2; echo yes >/tmp/late) &", "sleep 0.4; cat /tmp/late"),
        ("", "ipcmk -M 1", "ipcrm -m 0 && echo yes"),
        ("", "cd {{ data }}; touch a; ln a b", "cd {{ data }}; echo yes >a; cat b"),
        ("", "rmdir $TMPDIR", "test -d $TMPDIR || echo yes"),
        ("echo yes >{{ data }}/a", "sleep 1; cp {{ dir }}/../n1/data/a /tmp", "cat /tmp/a"),
        ("sleep 0.5; echo yes >token", "sleep 1; cp token /tmp", "cat /tmp/token"),
        (listens, "sleep 1; bash -c 'cat </dev/tcp/10.77.0.1/7000' >/tmp/a", "cat /tmp/a"),
    ] {
        let by_node = |first: &str, second: &str| {
            format!("if [ $HOSTNAME = n1 ]; then {first}\n:; else {second}\n:; fi")
        };
        site.define(&format!("{} >>out", by_node("", start)), &setup(&by_node(first, second)));
        site.write("project/token", "stale\n");
        site.write("project/out", "");

        site.test("--nodes 2 --nemesis none --time-limit 1s");
        assert_eq!(site.read("project/out"), "yes\n", "{second}");
    }
}

#[test]
#[ignore = "real: needs root, Redis and namespaces"]
fn the_end_of_a_plan_does_not_change_what_comes_before() {
    let site = Site::new("/tmp", 0);
    let beginning = |last: &str| {
        let plan = format!(r#"[["200ms", "kill:n2"], ["400ms", "repair:kill"], ["1500ms", "{last}"]]"#);
        site.write("project/plan.json", &plan);
        site.run(
            "../tribunal test redis --on sim --nodes 2 --seed 1 --rate 30 --time-limit 2s --plan plan.json",
        );
        site.read("project/store/latest/history.jsonl")
            .lines()
            .take(50)
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };

    let expected = beginning("pause:n1");
    for last in [
        "crash:n1",
        "disk:slow:n1",
        "clock:n1",
        "kill:n1@before-sync",
        "partition",
        "connection",
        "damage:n1",
    ] {
        assert_eq!(beginning(last), expected, "{last}");
    }
}

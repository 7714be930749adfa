//! Clusters on SSH hosts.

use crate::fault_plan::one_at_a_time;
use crate::test_program::{ProgramResult, run};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// Asserts that the run was valid and each of these faults took effect.
pub fn check_valid(ended: &ProgramResult, store: &Path, kinds: &[&str]) {
    ended.assert_code(0);
    for kind in kinds {
        assert!(!installed(store, kind).is_empty(), "{kind} was never installed\n{}", ended.transcript());
    }
}

/// Asserts that both kinds of power cuts took effect, with evidence of what happened to unsynced data.
pub fn check_both_power_cuts(store: &Path) {
    let cuts = installed(store, "crash");
    let so = |way: &str| {
        let way = format!(r#""unsynced":"{way}""#);
        cuts.iter()
            .filter(move |line| line.contains(&way))
            .map(|line| line.contains("torn: "))
            .collect::<Vec<_>>()
    };
    let lost = so("lost");
    let torn = so("torn");
    assert!(!lost.is_empty() && !lost.contains(&true), "{cuts:?}");
    assert!(!torn.is_empty() && !torn.contains(&false), "{cuts:?}");
}

/// Returns the lines of the latest history in `store` that report faults of this kind, such as `cut`, as
/// installed.
pub fn installed(store: &Path, kind: &str) -> Vec<String> {
    let history = fs::read_to_string(store.join("latest/history.jsonl")).expect("it was recorded");
    let of_kind = format!(r#""fault":{{"{kind}""#);
    let installed = |line: &&str| line.contains(&of_kind) && line.contains(r#""result":{"installed""#);
    history.lines().filter(installed).map(str::to_owned).collect()
}

/// A node joins, a node leaves, and a node is replaced. Each change may take five seconds.
const MEMBERSHIP_CHANGES: &str = r#"[
    ["1s", {"members": "grow"}],
    ["6s", {"members": {"shrink": "one"}}],
    ["11s", {"members": {"replace": "one"}}]
]"#;

/// Runs three nodes with these membership changes. All of them must take effect, and the run must be valid.
pub fn run_membership_changes(ssh_args: &[&str], store: &Path) {
    let plan = store.join("comings-and-goings.json");
    fs::write(&plan, MEMBERSHIP_CHANGES).expect("the store is ours");
    let plan = plan.to_str().expect("temporary paths are text");
    let args = ["test", "raft", "--nodes", "3", "--time-limit", "17s", "--seed", "5", "--plan", plan];
    let ended = run(&[&args[..], ssh_args].concat(), store);
    check_valid(&ended, store, &["members"]);
    let made = installed(store, "members");
    let changes = [r#""join":[4],"leave":[]"#, r#""join":[],"leave":["#, r#""join":[5],"leave":["#];
    assert_eq!(made.len(), changes.len(), "{made:?}\n{}", ended.transcript());
    assert!(made.iter().zip(changes).all(|(line, change)| line.contains(change)), "{made:?}");
}

/// Five SSH hosts in network namespaces of this machine, with their files in this directory. They are removed
/// on drop.
pub struct SshHosts {
    directory: PathBuf,
    options: Vec<String>,
}

impl Drop for SshHosts {
    fn drop(&mut self) {
        let _ = script("down", &[&self.directory]);
    }
}

impl SshHosts {
    /// Creates the hosts in this directory.
    pub fn up(directory: &Path) -> SshHosts {
        let directory = directory.join("machines");
        // After an error the script removes what it has created.
        script("up", &[&directory]).expect("the hosts can be created");
        SshHosts::within(directory)
    }

    /// Creates the hosts in this directory, with systemd and the units in the directory `units`.
    pub fn with_units(directory: &Path, units: &Path) -> SshHosts {
        let directory = directory.join("machines");
        script("up", &[&directory, units]).expect("the hosts can be created");
        SshHosts::within(directory)
    }

    fn within(directory: PathBuf) -> SshHosts {
        let [hosts, key, known] =
            ["hosts", "key", "known_hosts"].map(|name| directory.join(name).display().to_string());
        let options = ["--hosts", &hosts, "--key", &key, "--known-hosts", &known, "--ssh-user", "root"];
        SshHosts { directory, options: options.map(str::to_owned).to_vec() }
    }

    /// Returns the options of `tribunal` for connecting to the hosts.
    pub fn args(&self) -> Vec<&str> {
        self.options.iter().map(String::as_str).collect()
    }
}

fn script(verb: &str, directories: &[&Path]) -> Result<(), String> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/ssh-machines");
    let output = Command::new(script)
        .env("SSH_MACHINES_OWNER", std::process::id().to_string())
        .arg(verb)
        .args(directories)
        .output()
        .map_err(|error| error.to_string())?;
    output.status.success().then_some(()).ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
#[ignore = "real: needs root, FUSE and sshd"]
fn five_ssh_hosts_are_valid_under_every_fault() {
    let store = TempDir::new().expect("there is a temporary directory");
    let machines = SshHosts::up(store.path());
    let ssh_args = machines.args();
    let faults = ["cut", "kill", "terminate", "crash", "pause", "impair", "skew", "sicken"];
    let [plan, time] = one_at_a_time(&faults, store.path());
    let args = ["test", "raft", "--on", "ssh", "--rate", "100", "--seed", "3", &plan, &time];
    let ended = run(&[&args[..], &ssh_args].concat(), &store.path().join("runs"));
    check_valid(&ended, &store.path().join("runs"), &faults);
    check_both_power_cuts(&store.path().join("runs"));
    let doctor = run(&[&["doctor", "--on", "ssh"][..], &ssh_args].concat(), store.path());
    doctor.assert_out(0, &["m5         packets    yes", "members    no      needs spare hosts"]);
    run(&[&["clean"][..], &ssh_args].concat(), store.path()).assert_code(0);
}

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_spare_hosts_join_and_members_leave() {
    let store = TempDir::new().expect("there is a temporary directory");
    let machines = SshHosts::up(store.path());
    let ssh_args = [vec!["--on", "ssh"], machines.args()].concat();
    let doctor = run(&[&["doctor", "--nodes", "3"][..], &ssh_args].concat(), store.path());
    doctor.assert_out(0, &["m5         members    yes"]);
    run_membership_changes(&ssh_args, store.path());

    let none = run(&[&["test", "raft", "--nemesis", "members"][..], &ssh_args].concat(), store.path());
    none.assert_err(254, &["needs spare hosts"]);
    let many = run(&[&["test", "raft", "--nodes", "6"][..], &ssh_args].concat(), store.path());
    many.assert_err(254, &["6 nodes need 6 hosts, but there are 5"]);
}

/// One node loses recent data, one log is truncated, and one has a flipped bit.
const DAMAGE_PLAN: &str = r#"[
    ["2s", {"damage": {"of": {"these": [2]}, "damage": {"rollback": {"after_ms": 300}}}}],
    ["4s", {"damage": {"of": {"these": [3]}, "damage": {"truncate": {"permille": 20}}}}],
    ["6s", {"damage": {"of": {"these": [4]}, "damage": {"flip_bit": {"file": "wal"}}}}],
    ["8s", {"repair": "damage"}]
]"#;

#[test]
#[ignore = "soak: runs a real cluster for a long time"]
fn soak_data_on_ssh_hosts_is_damaged_and_restored() {
    let store = TempDir::new().expect("there is a temporary directory");
    let machines = SshHosts::up(store.path());
    let plan = store.path().join("damages.json");
    fs::write(&plan, DAMAGE_PLAN).expect("the store is ours");
    let ssh_args = machines.args();
    let args = ["test", "raft", "--on", "ssh", "--time-limit", "10s", "--seed", "6", "--plan"];
    let plan = [plan.to_str().expect("temporary paths are text")];
    let ended = run(&[&args[..], &plan, &ssh_args].concat(), store.path());
    // Raft does not guarantee to survive this, but with one damaged node at a time it usually does.
    assert!(matches!(ended.code, Some(0 | 1)), "{}", ended.transcript());
    let made = installed(store.path(), "damage");
    let [forgot, cut, flipped] = made.as_slice() else { panic!("{made:?}\n{}", ended.transcript()) };
    assert!(forgot.contains("300 ms before the node was killed") && forgot.contains("serves"), "{forgot}");
    assert!(cut.contains("wal is") && cut.contains("are gone") && cut.contains("serves"), "{cut}");
    assert!(flipped.contains("of wal is flipped"), "{flipped}");
    // If the bit is in the last entry, the log looks torn and is truncated.
    let repaired = installed(store.path(), "repair");
    let back = repaired.iter().any(|line| line.contains("n4's data was restored") && line.contains("serves"));
    assert!(back || flipped.contains("serves"), "{flipped}\n{repaired:?}");
}

#[test]
fn a_malformed_hosts_file_is_refused_before_anything_happens() {
    let store = TempDir::new().expect("there is a temporary directory");
    let file = |name: &str, text: &str| {
        let file = store.path().join(name);
        fs::write(&file, text).expect("the store is ours");
        file.to_str().expect("temporary paths are text").to_owned()
    };
    let names = file("names", "n1\nn2\nn3\n");
    let twice = file("twice", "n1\nn1\n");
    let proxy = file("config", "Host n2\n ProxyJump bastion\n");
    let nowhere = "/nowhere/hosts".to_owned();
    let on_ssh = ["test", "raft", "--on", "ssh"];
    for (args, why) in [
        (vec!["clean", "--hosts", &nowhere], "cannot read the hosts in /nowhere/hosts"),
        (vec!["doctor", "--hosts", &nowhere], "cannot read the hosts in /nowhere/hosts"),
        (vec!["clean", "--nodes-file", &twice], "line 2: the name n1 is already used in line 1"),
        (
            vec!["clean", "--hosts", &names, "--ssh-config", &proxy],
            "line 2 sets ProxyJump, which is not supported",
        ),
        ([&on_ssh[..], &["--hosts", &nowhere]].concat(), "cannot read the hosts in /nowhere/hosts"),
        ([&on_ssh[..], &["--hosts", &names, "--ssh-config", &proxy]].concat(), "sets ProxyJump"),
    ] {
        run(&args, &store.path().join("runs")).assert_err(254, &[why]);
        assert!(!store.path().join("runs").exists(), "{args:?}");
    }
}

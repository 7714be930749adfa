//! Power cuts under programs of a user.

use crate::project::Project;
use crate::test_program::{Finish, json_file};
use std::fs;
use std::process::Command;

const DEFINITION: &str = r#"
name = "files"
nodes = 1
[[process]]
name = "files"
setup = ["sh", "-c", "echo installed > {{ data }}/identity"]
start = ["python3", "node.py", "{{ ip }}", "{{ port.client }}", "{{ data }}"]
ports = { client = 7000 }
[client]
command = ["python3", "client.py"]
[guarantees]
register = "linearizable"
faults = ["crash", "disk"]
"#;

/// Runs `work.py` in its data directory before it is ready for the first time.
const NODE: &str = r#"
import os, socket, subprocess, sys, threading, time
def write(name, text):
    with open(name, "w") as file: file.write(text)
def sync(name): os.fsync(os.open(name, os.O_RDONLY))
work = open("work.py").read()
write("work.py", "")
os.chdir(sys.argv[3])
exec(work)
server = socket.create_server((sys.argv[1], int(sys.argv[2])))
while True: server.accept()
"#;

/// Only the files matter, so the client has the registers itself.
const CLIENT: &str = r#"
import json, sys
values = {}
for line in sys.stdin:
    call, result = json.loads(line), {"type": "ok"}
    f, key, value = call["f"], call.get("key"), call.get("value")
    if f == "read": result["value"] = values.get(key)
    elif f == "write": values[key] = value
    elif f == "cas": result = {"type": "fail", "error": "not supported"}
    print(json.dumps({**result, "id": call["id"]}), flush=True)
"#;

const POWER_CUT: &str = r#"["1s", {"power_cut": {"of": "all", "unsynced": "lost"}}]"#;
const TEST: &str =
    "test files.toml --on netns --plan plan.json --time-limit 2s --concurrency 1 --rate 20 --keep-data";

/// Replaces a file without a sync of its content, and commits the rename.
const REPLACE: &str =
    "write('state', 'old'); sync('state'); write('new', 'new'); os.rename('new', 'state'); sync('.')";

fn project(keys: &str, work: &str, steps: &str) -> Project {
    let project = Project::with(&[("node.py", NODE), ("client.py", CLIENT), ("work.py", work)]);
    project.write("files.toml", &format!("{DEFINITION}{keys}"));
    project.write("plan.json", &format!("[{steps}]"));
    project
}

/// Runs a command, and returns the history. The verdict says nothing, because the client does not use the
/// node.
fn history_of(project: &Project, line: &str) -> String {
    let ended = project.run(line);
    fs::read_to_string(project.path("store/latest/history.jsonl"))
        .unwrap_or_else(|_| panic!("{}", ended.transcript()))
}

fn content(project: &Project, name: &str) -> String {
    fs::read_to_string(project.path("store/latest/nodes/n1/data").join(name)).unwrap_or_default()
}

#[test]
#[ignore = "real: needs root, FUSE and Python"]
fn a_power_cut_keeps_what_ext4_keeps_and_names_the_files_that_lost_data() {
    let installed = project("", "write('forgotten', 'text')", POWER_CUT);
    let history = history_of(&installed, TEST);
    assert_eq!([content(&installed, "identity"), content(&installed, "forgotten")], ["installed\n", ""]);
    assert!(
        history.contains("disk model ext4, data lost in forgotten") && !history.contains("syncfs"),
        "{history}"
    );
    assert!(history.contains("unsynced since the first start: forgotten"), "{history}");

    let synced =
        project("", &format!("write('synced', 'text'); subprocess.run(['sync']); {REPLACE}"), POWER_CUT);
    history_of(&synced, TEST);
    assert_eq!([content(&synced, "synced"), content(&synced, "state")], ["text", "new"]);
}

#[test]
#[ignore = "real: needs root, FUSE and Python"]
fn a_power_cut_does_not_wait_for_a_slow_sync() {
    let work = "
def count():
    for number in range(10**6):
        write(f'{number}', 'text'); write('../begun', f'{number}'); sync(f'{number}'); time.sleep(0.02)
threading.Thread(target=count).start()";
    // If the power cut waited, it would be doubtful.
    let slow = r#"["0.1s", {"disk": {"of": "all", "disk": {"slow_syncs": {"delay_ms": 60000}}}}]"#;
    let project = project("", work, &format!("{slow}, {POWER_CUT}"));
    let history = history_of(&project, TEST);
    assert!(history.contains("was killed; ") && history.contains("(disk model ext4"), "{history}");
    if history.contains("syncs were slow") {
        let begun = project.read("store/latest/nodes/n1/begun");
        assert_eq!(content(&project, &begun), "", "{history}");
    }
}

#[test]
#[ignore = "real: needs root, FUSE and Python"]
fn a_definition_selects_the_harsher_model() {
    let project = project("[cluster]\ndisk_model = \"posix\"\n", REPLACE, POWER_CUT);
    assert!(history_of(&project, TEST).contains("disk model posix"));
    assert_eq!(content(&project, "state"), "");
}

#[test]
#[ignore = "soak: needs root, FUSE and Python, and takes long"]
fn soak_an_option_selects_the_model_and_runs_from_before_the_choice_are_repeated_with_the_harsher_one() {
    let project = project("[cluster]\ndisk_model = \"posix\"\n", "", POWER_CUT);
    assert!(history_of(&project, &format!("{TEST} --disk-model ext4")).contains("disk model ext4"));

    project.write("files.toml", DEFINITION);
    history_of(&project, TEST);
    let mut test = json_file(&project.path("store/latest/test.json"));
    assert_eq!(test.as_object_mut().and_then(|fields| fields.remove("disk_model")), Some("ext4".into()));
    project.write("store/latest/test.json", &test.to_string());
    assert!(history_of(&project, "replay store/latest").contains("disk model posix"));
}

#[test]
#[ignore = "real: needs root, FUSE and Python"]
fn a_full_store_below_a_lossy_disk_is_an_error_of_the_harness() {
    let project = project("", "write('large', 'x' * 20_000_000); sync('large')", POWER_CUT);
    let script =
        format!("mkdir small; mount -t tmpfs -o size=8M none small; exec \"$0\" {TEST} --store small");
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "sh", "-ec", &script, env!("CARGO_BIN_EXE_tribunal")])
        .current_dir(project.0.path());
    let ended = command.result();
    let text = ended.transcript();
    assert!(text.contains("cannot simulate the disk of n1: No space left"), "{text}");
    assert!(ended.code > Some(1) && !text.contains("INVALID"), "{text}");
}

#[test]
#[ignore = "real: needs root, FUSE, ptrace and Python"]
fn the_loss_of_the_first_start_is_an_anomaly_of_its_own_unless_that_is_synced() {
    const OWN_KIND: &str = "unexpected exit after unsynced first start";
    let work = "write('id', '7'); write('../needs-id', '')";
    let node = NODE
        .replace("write(\"work.py\", \"\")\n", "")
        .replace("exec(work)", "int(open('id').read()) if os.path.exists('../needs-id') else exec(work)");
    let project = project("", work, &format!(r#"{POWER_CUT}, ["1.2s", "repair:crash"]"#));
    project.write("node.py", &node);
    let verdict_of = |line: &str| {
        assert!(history_of(&project, line).contains("(disk model ext4"), "{line}");
        project.read("store/latest/verdict.json")
    };

    let simulated = TEST.replace("netns", "sim");
    for test in [TEST, &simulated] {
        assert!(verdict_of(&format!("{test} --first-start synced")).contains("no unexpected exits"));
    }
    assert!(verdict_of("replay store/latest").contains("no unexpected exits"));
    let verdict = verdict_of(&simulated);
    assert!(verdict.contains(OWN_KIND) && verdict.contains("since the first start: id"), "{verdict}");

    // A run from before there was a choice.
    let mut test = json_file(&project.path("store/latest/test.json"));
    test["again"].as_array_mut().unwrap().retain(|word| word != "--first-start" && word != "unsynced");
    project.write("store/latest/test.json", &test.to_string());
    let verdict = verdict_of("replay store/latest --trust");
    assert!(verdict.contains("data lost in id") && !verdict.contains(OWN_KIND), "{verdict}");
}

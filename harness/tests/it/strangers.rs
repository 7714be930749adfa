//! Downloaded runs start no programs without consent, and what a node prints stays text.

mod limits;
mod links;
mod tidy;

use crate::project::Project;
use crate::test_program::{Finish, ProgramResult, json_file};
use serde_json::json;
use std::fs;

/// A system whose node leaves the file `started` in the project, prints commands to terminals and to GitHub,
/// and exits.
const DEFINITION: &str = r#"name = "broken"
[[process]]
name = "broken"
start = ["sh", "-c", '''touch PROJECT/started; printf '\033[2J\n::warning::forged\n'; exit 3''']
ports = { client = 7000 }
[client]
command = ["true"]
[guarantees]
register = "linearizable"
faults = []
"#;

const TEST: &str = "test broken.toml --on local --nodes 1 --nemesis none";

impl Project {
    fn broken() -> Project {
        let project = Project::with(&[]);
        project.write(
            "broken.toml",
            &DEFINITION.replace("PROJECT", project.0.path().to_str().expect("it is text")),
        );
        project
    }

    fn run_in_ci(&self, line: &str) -> ProgramResult {
        let mut command = self.command(line);
        command.env("GITHUB_ACTIONS", "true").env("GITHUB_STEP_SUMMARY", "summary.md");
        command.env("TRIBUNAL_STORE", "store").result()
    }

    fn starts_node(&self, line: &str) {
        let ended = self.run_in_ci(line);
        assert!(fs::remove_file(self.path("started")).is_ok(), "{line}: {}", ended.transcript());
    }

    fn is_refused(&self, line: &str) {
        let ended = self.run_in_ci(line);
        let shows_command = ended.err.contains("/started; printf") && ended.err.contains("--trust");
        assert!(ended.code == Some(254) && shows_command, "{line}: {}", ended.transcript());
        assert!(!self.path("started").exists(), "{line}");
    }
}

#[test]
fn only_own_and_trusted_runs_start_their_programs() {
    let project = Project::broken();
    project.starts_node(TEST);
    // A history, since none is recorded without a node.
    project.run_in_ci("test raft --on sim --time-limit 100ms --nodes 1 --nemesis none --store simulated");
    project.shell("mv store/broken-register/2* own; cp simulated/latest/history.jsonl own; cp -a own copy");
    project.starts_node("replay own");
    for line in ["replay copy", "replay copy/history.jsonl --times 2", "shrink copy"] {
        project.is_refused(line);
    }
    project.starts_node("replay copy --trust");

    let text = |name: &str| project.read(&format!("own/{name}"));
    let files =
        ["test.json", "history.jsonl", "system.toml"].map(|name| (name.to_owned(), json!(text(name))));
    let portable = json!({"tribunal_run": 1, "files": serde_json::Map::from_iter(files)});
    project.write("bug.tribunal", &portable.to_string());
    project.shell("rm broken.toml; echo '# changed' >> own/system.toml");
    project.is_refused("replay own");
    project.is_refused("replay bug.tribunal");
    project.starts_node("replay bug.tribunal --trust");
}

#[test]
fn a_downloaded_swarm_of_a_protocol_is_replayed_without_consent() {
    let project = Project::broken();
    project.run_in_ci("test raft --on sim --swarm --seed 1 --time-limit 1s --set election_timeout=30ms");
    project.shell("cp -aL store/latest copy");

    let ended = project.run_in_ci("replay copy");

    assert!(matches!(ended.code, Some(0 | 2)) && !ended.err.contains("--trust"), "{}", ended.transcript());
}

#[test]
fn a_run_without_a_seal_is_own_if_its_directory_is_as_old() {
    let project = Project::broken();
    project.starts_node(TEST);
    project.run_in_ci("test raft --on sim --time-limit 100ms --nodes 1 --nemesis none --store simulated");
    project.shell("mv store/broken-register/2* old; cp simulated/latest/history.jsonl old");
    let directory = project.path("old");
    let file = project.path("old/test.json");
    let born = fs::metadata(directory).and_then(|found| found.created()).expect("the time of birth is known");
    let born = jiff::ZonedDateTime::try_from(born).expect("it is a usual time");
    let mut test = json_file(&file);
    test["seal"].take();
    let mut start_at = |time: &jiff::ZonedDateTime| {
        test["started"] = json!(time.strftime("%Y%m%dT%H%M%S%.3f").to_string());
        fs::write(&file, test.to_string()).expect("it can be written");
    };
    start_at(&born);
    project.starts_node("replay old");
    start_at(&born.saturating_sub(jiff::SignedDuration::from_secs(5)));
    project.is_refused("replay old");
}

#[test]
fn only_own_and_trusted_sweeps_are_resumed() {
    let project = Project::broken();
    project.starts_node("sweep broken.toml --seeds 1 -- --on local --nodes 1 --nemesis none");
    project.shell("mv store/sweep-* own; cp -a own copy");
    project.starts_node("sweep --resume own");
    project.is_refused("sweep --resume copy");
    project.starts_node("sweep --resume copy --trust");
}

#[test]
fn the_links_of_a_downloaded_sweep_are_not_followed() {
    let project = Project::broken();
    let ended =
        project.run_in_ci("sweep raft --seeds 1 --no-swarm -- --on sim --time-limit 2s --nemesis none");
    ended.assert_code(0);
    project.shell("mkdir -p mine/1; echo kept > mine/1/file");

    for (name, target) in
        [("runs", "mine"), ("results.jsonl", "mine/1/file"), ("smallest/raft-register", "mine")]
    {
        project.shell(&format!(
            "rm -rf copy; mkdir -p copy/smallest; cp store/sweep-*/sweep.json copy; ln -s \"$PWD/{target}\" copy/{name}"
        ));

        let ended = project.run_in_ci("sweep --resume copy");
        project.shell("test \"$(cat mine/1/file)\" = kept");
        ended.assert_err(254, &[&format!("{name} is a link")]);
    }
}

#[test]
fn a_system_that_does_not_start_is_reported_to_ci_as_text_and_can_be_deleted() {
    let project = Project::broken();
    let ended = project.run_in_ci(TEST);
    let output = ended.transcript();
    assert!(ended.code == Some(255) && output.contains("forged") && !output.contains('\x1b'), "{output}");
    let commands: Vec<&str> = output.lines().filter(|line| line.trim_start().starts_with("::")).collect();
    assert!(
        matches!(commands[..], [only] if only.starts_with("::error title=error%3A broken.toml::")),
        "{output}"
    );
    project.shell("grep -q 'cannot start node n1' summary.md");
    project.shell("grep -q '<error message=\"cannot start node n1' store/*/2*/junit.xml");

    let runs = fs::read_dir(project.path("store/broken-register")).expect("there is a run");
    let run = runs.flatten().next().expect("there is a run").path();
    let starting = fs::File::open(&run).expect("it is there");
    starting.lock_shared().expect("it can be locked, as by a test in progress");
    assert_eq!(project.run_in_ci("runs --delete").code, Some(255));
    starting.unlock().expect("it is locked");
    assert!(project.run_in_ci("runs --delete").code == Some(0) && !run.exists());
}

#[test]
fn the_scripts_of_a_portable_file_are_shown_and_kept_for_the_next_replay() {
    let project = Project::broken();
    project.starts_node(TEST);
    project.run_in_ci("test raft --on sim --time-limit 100ms --nodes 1 --nemesis none --store simulated");
    project.shell("mv store/broken-register/2* own; cp simulated/latest/history.jsonl own; rm broken.toml");
    let text = |name: &str| project.read(&format!("own/{name}"));
    let start = DEFINITION.lines().find(|line| line.starts_with("start")).expect("it starts a process");
    let definition = DEFINITION.replace(start, "start = ['sh', '{{ home }}/bin/node.sh']");
    let portable = json!({
        "tribunal_run": 1,
        "files": {"test.json": text("test.json"), "history.jsonl": text("history.jsonl"), "system.toml": definition},
        "scripts": {"bin/node.sh": format!("touch {}/started; printf x; exit 3", project.0.path().display())},
    });
    project.write("bug.tribunal", &portable.to_string());
    project.is_refused("replay bug.tribunal");
    project.starts_node("replay bug.tribunal --trust");

    // The unpacked files are gone by now, so the command that repeats the new run must not name them.
    project.shell("mv store/broken-register/2* again; cp simulated/latest/history.jsonl again");
    let named = json_file(&project.path("again/test.json"))["again"][1].to_string();
    assert!(named.contains("store/broken-register/2") && named.ends_with("/system.toml\""), "{named}");
    project.starts_node("replay again");

    let ended = project.run_in_ci("replay own");
    assert!(ended.err.contains("the definition broken.toml is not here"), "{}", ended.transcript());
}

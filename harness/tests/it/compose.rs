//! Containers that Docker Compose has started, as a mock container engine reports them.

use crate::test_program::{Finish, ProgramResult, install_script, tribunal};
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use tempfile::TempDir;

/// An engine with containers that were started from the file `compose.yaml` beside it.
struct MockEngine {
    place: TempDir,
}

impl MockEngine {
    /// Creates an engine whose containers belong to these projects, and run or do not.
    fn new(containers: &[(&str, &str, bool)]) -> MockEngine {
        let mock = MockEngine { place: TempDir::new().expect("there is a temporary directory") };
        let container = |(project, name, running): &(&str, &str, bool)| {
            json!({"Id": name, "Name": format!("/{name}"), "State": {"Running": running, "Pid": 0}, "Config": {"Labels": {
                "com.docker.compose.project": project, "com.docker.compose.service": name,
                "com.docker.compose.project.config_files": mock.file(),
            }}})
        };
        let list = Value::from_iter(containers.iter().map(container));
        fs::write(mock.place.path().join("containers"), list.to_string()).expect("it can be written");
        fs::write(mock.file(), "services: {}").expect("it can be written");
        let script = "#!/bin/sh\ncase $1 in ps) echo id ;; inspect) cat \"${0%engine}containers\" ;; esac\n";
        install_script(script, &mock.command());
        mock
    }

    fn command(&self) -> PathBuf {
        self.place.path().join("engine")
    }

    fn file(&self) -> PathBuf {
        self.place.path().join("compose.yaml")
    }

    /// Runs the program with the containers of the Compose file. `project` is the value of
    /// `COMPOSE_PROJECT_NAME`.
    fn run(&self, args: &[&str], project: &str) -> ProgramResult {
        let mut command = tribunal(args, self.place.path());
        command.arg("--docker-command").arg(self.command()).arg("--compose").arg(self.file());
        command.env("COMPOSE_PROJECT_NAME", project);
        command.result()
    }
}

#[test]
fn the_project_is_chosen_as_by_compose() {
    let mock = MockEngine::new(&[("ours", "ours-n1", false), ("theirs", "theirs-n1", false)]);
    let command = mock.command().display().to_string();
    let file = mock.file().display().to_string();
    for (project, reason) in [
        (
            "",
            "several projects were started from this file (ours, theirs); set COMPOSE_PROJECT_NAME"
                .to_owned(),
        ),
        (
            "theirs",
            format!("not running: theirs-n1; `{command} compose -p theirs -f {file} up -d` starts them"),
        ),
        ("other", format!("in the project other; `{command} compose -p other -f {file} up -d` starts them")),
    ] {
        mock.run(&["test", "raft", "--on", "docker"], project).assert_err(254, &[&reason]);
        mock.run(&["doctor", "--on", "docker"], project).assert_out(2, &[&reason]);
    }
}

#[test]
fn each_container_has_one_node() {
    let mock = MockEngine::new(&[("ours", "n1", true), ("ours", "n2", true)]);
    let refused = mock.run(&["test", "raft", "--on", "docker", "--nodes", "3"], "");
    let reason = "cannot use --nodes 3: there are 2 containers";
    refused.assert_err(254, &[reason]);
}

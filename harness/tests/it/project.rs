//! A temporary directory in which the program runs.

use crate::test_program::{Finish, ProgramResult, json_file, tribunal};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

/// A directory with the files of a test, and with its runs in `store`.
pub struct Project(pub TempDir);

impl Project {
    pub fn empty() -> Project {
        // SSH hosts have the files of this machine, except those in /tmp.
        Project(TempDir::new_in("/var/tmp").expect("there is a temporary directory"))
    }

    /// Returns a project with these files, in the usual place for temporary files.
    pub fn with(files: &[(&str, &str)]) -> Project {
        let project = Project(TempDir::new().expect("there is a temporary directory"));
        for (name, text) in files {
            project.write(name, text);
        }
        project
    }

    /// Returns an empty project in which the user of a server may run its commands.
    pub fn open_to_all() -> Project {
        let project = Project::empty();
        project.shell("chmod 755 .");
        project
    }

    /// Returns a project with `raft.toml` and its server in C, in which mistakes can be switched on.
    pub fn raft_in_c() -> Project {
        let project = Project::empty();
        let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/systems/examples/mistakes");
        project.shell(&format!(
            "cp {examples}/raft/raft.toml . && cc {examples}/raft/*.c {examples}/runtime/*.c -o server"
        ));
        project
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("the directory is ours");
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|why| panic!("{name}: {why}"))
    }

    /// Replaces each `old` in a file, which must have one.
    pub fn replace(&self, name: &str, old: &str, new: &str) {
        let text = self.read(name);
        assert!(text.contains(old), "{name} lacks {old}");
        self.write(name, &text.replace(old, new));
    }

    /// Runs a line that must succeed, and returns its output. `$0` is the program.
    #[track_caller]
    pub fn shell(&self, line: &str) -> String {
        let mut shell = Command::new("bash");
        shell.args(["-ec", line, env!("CARGO_BIN_EXE_tribunal")]).current_dir(self.path(""));
        let ended = shell.result();
        assert_eq!(ended.code, Some(0), "{line}: {}", ended.transcript());
        ended.out
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = tribunal(&line.split_whitespace().collect::<Vec<_>>(), &self.path("store"));
        command.current_dir(self.0.path());
        command
    }

    pub fn run(&self, line: &str) -> ProgramResult {
        self.command(line).result()
    }

    #[track_caller]
    pub fn expect(&self, code: i32, line: &str) -> ProgramResult {
        let ended = self.run(line);
        assert_eq!(ended.code, Some(code), "{line}: {}", ended.transcript());
        ended
    }

    /// Returns the reports of the latest run by their checkers.
    pub fn reports(&self) -> BTreeMap<String, Value> {
        let verdict = json_file(&self.path("store/latest/verdict.json"));
        let reports = verdict["reports"].as_array().into_iter().flatten();
        reports
            .map(|report| (report["checker"].as_str().unwrap_or_default().to_owned(), report.clone()))
            .collect()
    }
}

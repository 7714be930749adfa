//! A directory with canaries in its files, in which commands run and all their output is searched.

use super::search::{canaries_in, canary_of};
use crate::serve::Server;
use crate::test_program::{ProgramResult, tribunal};
use regex::{Captures, Regex};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;
use xxhash_rust::xxh3::xxh3_64;

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/canaries");

/// What a command has printed or written, by the name of the stream, file or page.
pub type Outputs = BTreeMap<String, Vec<u8>>;

/// In all texts that a project gets, `<name>` stands for the canary of the source with this name.
pub struct Project {
    place: TempDir,
    /// The variables of every command.
    environment: Vec<(String, String)>,
    /// The sources that every test in this directory has.
    common: BTreeSet<String>,
    /// The sources of the latest test.
    current: BTreeSet<String>,
    /// The sources of all tests so far.
    planted: BTreeSet<String>,
    /// The digests of the files that are inputs, or that were searched already.
    known_files: BTreeMap<PathBuf, u64>,
    /// The number of pairs of a source and a command so far.
    cells: usize,
    leaks: Vec<String>,
    other_failures: Vec<String>,
}

/// Returns a text with canaries in place of the names of sources, and adds these names to `sources`.
pub fn with_canaries(text: &str, sources: &mut BTreeSet<String>) -> String {
    let name = Regex::new("<([a-z_]+)>").expect("it is valid");
    let planted = name.replace_all(text, |found: &Captures<'_>| {
        sources.insert(found[1].to_owned());
        canary_of(&found[1])
    });
    planted.into_owned()
}

impl Project {
    /// Creates a project with these files of the folder `canaries`.
    pub fn with(files: &[&str]) -> Project {
        let mut project = Project {
            place: TempDir::new().expect("there is a temporary directory"),
            environment: Vec::new(),
            common: BTreeSet::new(),
            current: BTreeSet::new(),
            planted: BTreeSet::new(),
            known_files: BTreeMap::new(),
            cells: 0,
            leaks: Vec::new(),
            other_failures: Vec::new(),
        };
        fs::create_dir(project.path("tmp")).expect("the directory is ours");
        for name in files {
            project.plant(name, &fs::read_to_string(Path::new(FILES).join(name)).expect("the file exists"));
        }
        project
    }

    /// Creates an empty project, in which the latest test of another is repeated.
    pub fn knowing(other: &Project) -> Project {
        Project { current: other.current.clone(), planted: other.planted.clone(), ..Project::with(&[]) }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    /// Writes a file whose canaries every test has.
    pub fn plant(&mut self, name: &str, text: &str) {
        let text = with_canaries(text, &mut self.common);
        self.write(name, &text);
    }

    /// Sets a variable whose canaries every test has.
    pub fn export(&mut self, name: &str, text: &str) {
        self.environment.push((name.to_owned(), with_canaries(text, &mut self.common)));
    }

    /// Writes an input, which is not searched.
    pub fn write(&mut self, name: &str, text: &str) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("it is in the project")).expect("the directory is ours");
        fs::write(&path, text).expect("the directory is ours");
        self.known_files.insert(path, xxh3_64(text.as_bytes()));
    }

    /// Returns the command of a new test. It has the canaries in its line, and those that `others` names.
    pub fn new_test(&mut self, line: &str, others: &str) -> Command {
        self.current = self.common.clone();
        let line = with_canaries(line, &mut self.current);
        with_canaries(others, &mut self.current);
        self.planted.extend(self.current.clone());
        self.command(&line)
    }

    /// Returns a command that uses what earlier ones have stored.
    pub fn command(&self, line: &str) -> Command {
        let words = shlex::split(line).expect("its quotes are closed");
        let mut command = tribunal(&words.iter().map(String::as_str).collect::<Vec<_>>(), Path::new("store"));
        command.current_dir(self.place.path()).envs(self.environment.clone()).env_remove("CI");
        command.env("TMPDIR", self.path("tmp"));
        command.env("GITHUB_ACTIONS", "true").env("GITHUB_STEP_SUMMARY", self.path("summary.md"));
        command
    }

    /// Runs a new test, and searches its output. Each of its canaries must have reached a server.
    pub fn test(&mut self, name: &str, code: i32, line: &str) -> ProgramResult {
        let mut command = self.new_test(line, "");
        self.start_servers(name, code, &mut command)
    }

    /// Like [`Project::run`], for a command in whose output servers show that each canary has reached them.
    pub fn start_servers(&mut self, name: &str, code: i32, command: &mut Command) -> ProgramResult {
        let (ended, outputs) = self.execute(name, code, command);
        self.expect_arrival(name, &outputs);
        ended
    }

    /// Runs a command that must exit with `code`, and searches all that it has printed and written.
    pub fn run(&mut self, name: &str, code: i32, command: &mut Command) -> ProgramResult {
        self.execute(name, code, command).0
    }

    fn execute(&mut self, name: &str, code: i32, command: &mut Command) -> (ProgramResult, Outputs) {
        let output = command.output().expect("the program starts");
        let mut outputs = self.new_files();
        outputs.insert("stdout".to_owned(), output.stdout.clone());
        outputs.insert("stderr".to_owned(), output.stderr.clone());
        self.search(name, &outputs);

        let ended = ProgramResult::of(output);
        if ended.code != Some(code) {
            self.other_failures.push(format!("{name}: expected {code}, but {}", ended.transcript()));
        }
        (ended, outputs)
    }

    /// Returns the files that are new or have changed since the last call.
    pub fn new_files(&mut self) -> Outputs {
        let mut outputs = Outputs::new();
        let mut directories = vec![self.place.path().to_owned()];
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(directory).expect("the directory is ours").flatten() {
                let kind = entry.file_type().expect("the file is ours");
                if kind.is_dir() {
                    directories.push(entry.path());
                } else if kind.is_file() {
                    let bytes = fs::read(entry.path()).expect("the file is ours");
                    let digest = xxh3_64(&bytes);
                    if self.known_files.insert(entry.path(), digest) != Some(digest) {
                        outputs.insert(entry.path().display().to_string(), bytes);
                    }
                }
            }
        }
        // Each command would add to the summary, which would then repeat the leaks of earlier ones.
        let _absent = fs::remove_file(self.path("summary.md"));
        outputs
    }

    /// Returns all pages and files that the links of `tribunal serve` lead to.
    pub fn pages(&self) -> Outputs {
        let server = Server::of(self.command("serve --listen 127.0.0.1:0"));
        let link = Regex::new(r##"href="([^"#:]+)""##).expect("it is valid");
        let mut pages = Outputs::new();
        let mut paths = vec!["/".to_owned()];
        while let Some(path) = paths.pop() {
            if pages.contains_key(&path) || path.contains("..") {
                continue;
            }
            let (status, page) = server.get(&path);
            if status == 200 {
                let directory = &path[..=path.rfind('/').expect("the path is absolute")];
                for found in link.captures_iter(&page) {
                    paths.push(Path::new(directory).join(&found[1]).display().to_string());
                }
            }
            pages.insert(path, page.into_bytes());
            assert!(pages.len() < 2_000, "the links do not end");
        }
        pages
    }

    /// Records the canaries in the outputs of a command.
    pub fn search(&mut self, name: &str, outputs: &Outputs) {
        let mut places: BTreeMap<&String, BTreeSet<&str>> = BTreeMap::new();
        for (path, bytes) in outputs {
            let found = canaries_in(&[path.as_bytes(), b"\n", bytes].concat());
            for source in self.planted.iter().filter(|source| found.contains(&canary_of(source))) {
                places.entry(source).or_default().insert(path.rsplit('/').next().unwrap_or_default());
            }
        }
        self.cells += self.current.iter().chain(places.keys().copied()).collect::<BTreeSet<_>>().len();
        for (source, files) in places {
            self.leaks
                .push(format!("{name} × {source}: {}", files.into_iter().collect::<Vec<_>>().join(" ")));
        }
    }

    /// Records the canaries of the latest test that no server has confirmed in these outputs.
    pub fn expect_arrival(&mut self, name: &str, outputs: &Outputs) {
        for source in &self.current {
            let proof = format!("arrived:{}", canary_of(source).chars().rev().collect::<String>());
            if !outputs.values().any(|bytes| memchr::memmem::find(bytes, proof.as_bytes()).is_some()) {
                self.other_failures.push(format!("{name}: the canary of {source} has reached no server"));
            }
        }
    }

    /// Asserts that no command has leaked a canary, or failed in another way.
    pub fn assert_no_leak(self) {
        let count = format!("{} of {} cells leak", self.leaks.len(), self.cells);
        println!("{count}");
        let failures = [self.leaks, self.other_failures].concat();
        assert!(failures.is_empty(), "{count}\n{}", failures.join("\n"));
    }
}

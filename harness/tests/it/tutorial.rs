//! The commands of the README and of the manual print what these pages show.
//!
//! In a block `console`, each line that begins with `$ ` is run, and the lines after it must be in its
//! output, with any text in place of `…`. A command without such lines must succeed. A block that has a path
//! after its language is written to that file.

use crate::test_program::{Finish, ProgramResult, session};
use regex::Regex;
use std::fs;
use std::path::Path;
use tempfile::TempDir;

/// Returns whether `output` contains the lines that a page shows.
fn is_shown(shown: &str, output: &str) -> bool {
    let line = |line: &str| match line {
        "…" => "(?:.*\n)*".to_owned(),
        _ => regex::escape(line).replace('…', ".*") + "\n",
    };
    let pattern: String = shown.lines().map(line).collect();
    Regex::new(&format!("(?m)^{pattern}")).expect("it is escaped").is_match(output)
}

fn run_in_shell(line: &str, directory: &Path) -> ProgramResult {
    let mut shell = session(&line.replace("cargo run --", "tribunal"), directory);
    // Compilers need them.
    shell.envs(
        std::env::vars().filter(|(name, _)| ["HOME", "CARGO_HOME", "RUSTUP_HOME"].contains(&name.as_str())),
    );
    shell.result()
}

/// Follows pages, given by their paths in the repository, in one empty directory, and returns it.
fn follow(pages: &[&str]) -> TempDir {
    let directory = TempDir::new().expect("there is a temporary directory");
    for page in pages {
        let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page));
        let text = text.expect("the page exists");
        assert!(text.contains("```console\n$ "), "{page} has no commands");
        for block in text.split("```").skip(1).step_by(2) {
            let (kind, body) = block.split_once('\n').expect("a block has lines");
            if let Some((_, file)) = kind.split_once(' ') {
                let file = directory.path().join(file);
                fs::create_dir_all(file.parent().expect("it is in a folder")).expect("the directory is ours");
                fs::write(file, body).expect("the directory is ours");
            } else if kind == "console" {
                for command in format!("\n{body}").split("\n$ ").skip(1) {
                    let (line, shown) = command.split_once('\n').unwrap_or((command, ""));
                    let ended = run_in_shell(line, directory.path());
                    let is_right =
                        if shown.is_empty() { ended.code == Some(0) } else { is_shown(shown, &ended.out) };
                    assert!(is_right, "{page} shows\n$ {command}\nbut it ended with {}", ended.transcript());
                }
            }
        }
    }
    directory
}

#[test]
fn output_must_have_the_shown_lines_in_their_order() {
    let output = "seed 1\nlost element 7\n\nINVALID\nreport: a.html\n";
    for shown in ["…\nlost element …\n…\nINVALID\n", "seed 1\n…\nlost element 7\n", "…element…\n"]
    {
        assert!(is_shown(shown, output), "{shown}");
    }
    for shown in
        ["…\nVALID\n", "INVALID\n…\nseed 1\n", "seed 1\nINVALID\n", "lost element\n", "stale …\n…\nINVALID"]
    {
        assert!(!is_shown(shown, output), "{shown}");
    }
}

/// The operations of a seed change with the generators. Then the pages need the new output, and
/// `just pictures`.
#[test]
fn the_readme_shows_what_the_program_prints() {
    let directory = follow(&["README.md"]);
    systems::Definition::read(&directory.path().join("kv.toml")).expect("its definition is valid");
}

#[test]
#[ignore = "real: needs network namespaces"]
fn the_first_command_of_the_readme_injects_faults_into_real_processes_and_is_valid() {
    let readme = include_str!("../../../README.md");
    let first = readme.lines().find(|line| line.contains("cargo run --")).expect("it has a command");
    let directory = TempDir::new().expect("there is a temporary directory");

    let ended = run_in_shell(first, directory.path());

    let shown = "raft on netns: …\n…\nVALID under partition, kill, clock…\n";
    assert!(ended.code == Some(0) && is_shown(shown, &ended.out), "{first}: {}", ended.transcript());
}

/// The pages with commands, in groups. The pages of a group are followed in one directory.
const FIRST_CHAPTERS: [&str; 2] = ["docs/tutorial/first-verdict.md", "docs/tutorial/scenario.md"];
const OWN_SERVICE: [&str; 2] = ["docs/tutorial/server.md", "docs/tutorial/ci.md"];
/// The pages whose commands take long. Each is followed alone, as are all other pages.
const SLOW_PAGES: [&str; 3] =
    ["docs/tutorial/bug.md", "docs/guides/own-system.md", "docs/reference/simulator.md"];

#[test]
fn the_first_chapters_show_what_the_program_prints() {
    follow(&FIRST_CHAPTERS);
}

#[test]
#[ignore = "soak: needs python3, and takes long"]
fn soak_the_bug_of_the_tutorial_is_found_shrunk_reported_and_fixed() {
    follow(&OWN_SERVICE);
}

#[test]
#[ignore = "real: needs python3"]
fn the_other_pages_show_what_the_program_prints() {
    let root = crate::manual::root();
    let mut followed = 0;
    for (path, text) in crate::manual::texts(&root.join("docs")) {
        let page = path.strip_prefix(root).expect("it is below").to_str().expect("it is text");
        let has_own_test = [&FIRST_CHAPTERS[..], &OWN_SERVICE, &SLOW_PAGES].concat().contains(&page);
        if text.contains("```console\n$ ") && !has_own_test {
            follow(&[page]);
            followed += 1;
        }
    }
    assert!(followed >= 8, "only {followed} pages have commands");
}

#[test]
#[ignore = "soak: shrinks runs, and simulates Redis with each of its workloads"]
fn soak_the_slow_pages_show_what_the_program_prints() {
    for page in SLOW_PAGES {
        follow(&[page]);
    }
}

//! No command deletes or replaces what another has stored, and `runs` spares the commands in progress.

use crate::project::Project;
use crate::stale_read;
use crate::test_program::{json_file, wait_until};
use regex::Regex;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

const COMPARE: &str = "compare raft --scenarios no-fault --runs 1 --nodes 3 --rate 5";

/// The files of a store that are copies of the latest results.
const COPIES: [&str; 8] = [
    "compare.json",
    "compare.html",
    "compare.csv",
    "compare.xml",
    "regressions.xml",
    "regressions.html",
    "sweep.xml",
    "test.xml",
];

/// Returns the contents of all regular files below a directory.
fn files_below(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_symlink() {
            continue;
        }
        if path.is_dir() {
            files.extend(files_below(&path));
        } else if let Ok(bytes) = fs::read(&path) {
            files.insert(path, bytes);
        }
    }
    files
}

/// Returns the folders of the comparisons in the store, the oldest first.
fn comparisons(project: &Project) -> Vec<PathBuf> {
    let listed = project.shell("find store -maxdepth 1 -name 'compare-*' | sort");
    listed.lines().map(|name| project.path(name)).collect()
}

/// Returns the runs to which the page of the comparison in this directory links. All of them must exist.
#[track_caller]
fn linked_runs(directory: &Path) -> Vec<PathBuf> {
    let page = fs::read_to_string(directory.join("compare.html")).expect("there is a page");
    let link = Regex::new("href=\"([^\"#]*report.html)\"").expect("it is valid");
    let mut runs = Vec::new();
    for found in link.captures_iter(&page) {
        let report = directory.join(found[1].replace("&#x2f;", "/"));
        runs.push(report.canonicalize().unwrap_or_else(|why| panic!("{}: {why}", report.display())));
    }
    assert!(!runs.is_empty() && page.contains("href=\"#scenario-1\""), "{page}");
    runs
}

fn start(project: &Project, line: &str) -> Child {
    project.command(line).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the program starts")
}

#[test]
fn each_command_leaves_all_files_of_earlier_commands_unchanged() {
    let project = Project::empty();
    let failing = stale_read::SMALL.to_owned();
    // `check` and `shrink` complete the results of the run that they are given, so that run is elsewhere.
    project.shell(&format!("$0 {failing} --store given || test $? = 1"));
    project.write("short.scenario", "test raft --on sim\nnodes 3\nold = leader\nold: write x 1 -> ok\n");
    let short = "--nodes 3 --rate 10 --time-limit 1s --nemesis none";
    let commands = [
        (0, format!("test raft --on sim --seed 1 {short}")),
        (1, failing),
        (0, COMPARE.to_owned()),
        (0, format!("{COMPARE} --baseline store/compare.json")),
        (0, format!("sweep raft --seeds 2 -- {short}")),
        (0, format!("search raft --seeds 1 -- {short}")),
        (1, "replay given/latest".to_owned()),
        (0, "replay short.scenario".to_owned()),
        (1, "shrink given/latest --tries 1".to_owned()),
        (1, "check given/latest".to_owned()),
        (0, "runs".to_owned()),
    ];

    let store = project.path("store");
    let mut earlier: BTreeMap<PathBuf, Vec<u8>> = BTreeMap::new();
    // In the second round, the store has the results of all commands, with the same seeds.
    for (code, line) in commands.iter().chain(&commands) {
        project.expect(*code, line);
        let now = files_below(&store);
        for (path, bytes) in &earlier {
            if COPIES.iter().any(|name| *path == store.join(name)) {
                let is_kept = now.iter().any(|(other, kept)| other != path && kept == bytes);
                assert!(
                    is_kept || path.extension() == Some("html".as_ref()),
                    "`{line}` has lost {}",
                    path.display()
                );
            } else {
                assert!(now.get(path) == Some(bytes), "`{line}` has changed {}", path.display());
            }
        }
        earlier = now;
    }

    let folders = comparisons(&project);
    assert_eq!(folders.len(), 4);
    assert_ne!(linked_runs(&folders[0]), linked_runs(&store));
    assert_eq!(linked_runs(&folders[3]), linked_runs(&store));
}

/// Runs a command, and asserts that all that was stored is still there: in its file, or in one beside it.
#[track_caller]
fn expect_no_loss(project: &Project, code: i32, line: &str) {
    let mut earlier = files_below(&project.path("store"));
    earlier.retain(|path, _| COPIES.iter().all(|name| *path != project.path("store").join(name)));
    project.expect(code, line);
    let now = files_below(&project.path("store"));
    for (path, bytes) in &earlier {
        let is_kept = now.iter().any(|(other, kept)| other.parent() == path.parent() && kept == bytes);
        assert!(is_kept, "`{line}` has lost {}", path.display());
    }
}

#[test]
fn check_and_shrink_keep_the_results_that_they_replace() {
    let project = Project::empty();
    project.expect(1, stale_read::SMALL);
    let run = project.path("store/latest").canonicalize().unwrap();
    // Another release, or a check with another budget, has come to other results.
    fs::write(run.join("verdict.json"), r#"{"verdict": "unknown"}"#).unwrap();
    fs::write(run.join("junit.xml"), "an error of the harness").unwrap();

    expect_no_loss(&project, 1, "check store/latest");
    assert_eq!(json_file(&run.join("verdict.json"))["verdict"], "invalid");
    assert_eq!(json_file(&run.join("verdict.1.json"))["verdict"], "unknown");
    assert_eq!(project.read("store/latest/junit.1.xml"), "an error of the harness");

    expect_no_loss(&project, 1, "check store/latest");
    assert!(!run.join("junit.2.xml").exists(), "an unchanged file needs no copy");
    for _ in 0..2 {
        expect_no_loss(&project, 1, &format!("shrink {} --tries 1", run.display()));
    }
}

#[test]
fn merge_keeps_the_reports_of_the_first_part() {
    for command in ["sweep", "search"] {
        let project = Project::empty();
        for part in [1, 2] {
            let options = "--nodes 3 --rate 10 --time-limit 1s --nemesis none";
            project.expect(0, &format!("{command} raft --seeds 2 --shard {part}/2 -- {options}"));
        }
        let listed = project.shell("echo store/sweep-*");
        let parts: Vec<&str> = listed.split_whitespace().collect();
        let of_part = project.read(&format!("{}/report.html", parts[0]));

        expect_no_loss(&project, 0, &format!("merge {}", parts.join(" ")));
        assert_ne!(project.read(&format!("{}/report.html", parts[0])), of_part);
        assert_eq!(project.read(&format!("{}/report.1.html", parts[0])), of_part);
    }
}

#[test]
fn comparisons_that_run_at_the_same_time_each_keep_their_results() {
    let project = Project::empty();
    let started: Vec<Child> = (0..4).map(|_| start(&project, COMPARE)).collect();
    for mut child in started {
        assert!(child.wait().unwrap().success());
    }

    let mut runs: Vec<_> = comparisons(&project).iter().map(|folder| linked_runs(folder)).collect();
    runs.dedup();
    assert_eq!(runs.len(), 4);
    let latest = json_file(&project.path("store/compare.json"));
    let run = project.path("store").join(latest["scenarios"][0]["cells"][0]["run"].as_str().unwrap());
    assert_eq!(linked_runs(&project.path("store"))[0], run.join("report.html").canonicalize().unwrap());
}

#[test]
fn a_comparison_of_a_release_without_folders_gets_one() {
    let project = Project::empty();
    project.expect(0, COMPARE);
    project.shell("rm -r store/compare-*; truncate -s 0 store/*/2*/kept-for-comparison");
    let data = project.read("store/compare.json");
    let runs = linked_runs(&project.path("store"));

    project.expect(0, COMPARE);
    let folders = comparisons(&project);
    assert_eq!(folders.len(), 2);
    assert_eq!(fs::read_to_string(folders[0].join("compare.json")).unwrap(), data);
    assert_eq!(linked_runs(&folders[0]), runs);

    project.expect(0, &format!("runs {} --delete", folders[0].display()));
    assert!(!runs[0].exists() && !folders[0].exists());
    assert_eq!(linked_runs(&folders[1]), linked_runs(&project.path("store")));
}

#[test]
fn old_comparisons_are_deleted_with_their_runs() {
    let project = Project::empty();
    project.expect(0, COMPARE);
    project.shell("find store -type f -exec touch -d '3 days ago' {} +");
    project.expect(0, COMPARE);
    let folders = comparisons(&project);
    let old_runs = linked_runs(&folders[0]);
    assert_eq!(project.expect(0, "runs").out.matches("compare-").count(), 2);

    project.expect(0, "runs --verdict invalid --delete");
    assert_eq!(comparisons(&project), folders);
    project.expect(0, "runs --older-than 2d --delete");
    assert!(!old_runs[0].exists() && !folders[0].exists());
    assert_eq!(linked_runs(&folders[1]), linked_runs(&project.path("store")));

    project.expect(0, "runs --delete");
    assert_eq!(files_below(&project.path("store")).values().flatten().count(), 0);
}

#[test]
fn the_finished_runs_of_a_command_in_progress_are_not_deleted() {
    // The first seed of this sweep fails.
    let mut sweep = stale_read::sweep();
    let seeds = format!("{}-100000", sweep[3].split('-').next().unwrap());
    sweep[3] = &seeds;
    for (line, delete) in [
        ("compare raft --scenarios no-fault --runs 1000 --rate 5".to_owned(), "$0 runs --delete"),
        (sweep.join(" "), "$0 runs store/sweep-* --delete"),
    ] {
        let project = Project::empty();
        let mut command = start(&project, &line);
        let pages = || project.shell("find . -path '*/2*/report.html' 2>/dev/null || true");
        wait_until("a run is stored", || !pages().is_empty());

        let try_to_delete = || project.shell(&format!("unset TRIBUNAL_STORE; {delete} 2>&1 || true"));
        let refused = try_to_delete();
        command.kill().unwrap();
        command.wait().unwrap();
        assert!(refused.contains("its command is still running"), "{line}: {refused}");
        assert!(refused.contains("deleted 0 runs"), "{line}: {refused}");

        wait_until("a killed command holds nothing", || !try_to_delete().contains("its command"));
    }
}

//! Writes the results of a run into its directory: `verdict.json`, `junit.xml` and `report.html`.
//!
//! * `verdict.json` is the serialised [`Analysis`], for scripts.
//! * `junit.xml` is for CI systems. The run is a test suite, and each promise is a test case. A violated
//!   one is a failure; one that is not tested, or a harness error, is an error.
//! * `report.html` is the page that explains the history in a browser.
//!
//! The functions get the configuration of the run as a [`TestFile`], which is the content of `test.json`.
//! [`delete_node_data`] frees the disk space of a run once its data is no longer needed.

use crate::check::analyze::Analysis;
use crate::check::scenario::Names;
use crate::report::junit::{self, Case, Outcome, Suite};
use crate::report::page::ReportPage;
use crate::report::{promises, text};
use crate::spec::{command, scenario};
use crate::store::observations::Observations;
use crate::store::run_directory::{RunDirectory, TestFile};
use crate::store::{clocks, files, needed_faults};
use checkers::{Anomaly, Verdict};
use cluster::HarnessError;
use history::History;
use std::fs;
use std::path::{Path, PathBuf};

/// The name of the report page in the run directory.
pub const PAGE: &str = "report.html";
/// The name of the JUnit file in the run directory.
pub const JUNIT: &str = "junit.xml";

/// Writes the results of a run into its directory `run`: `verdict.json`, `junit.xml` and `report.html`.
///
/// # Errors
/// If a file cannot be written. The other files are written nevertheless.
pub fn write(
    run: &RunDirectory,
    test: &TestFile,
    analysis: &Analysis,
    history: &History,
) -> Result<(), HarnessError> {
    let verdict = run.write_json("verdict.json", analysis);
    let suite = Names::of(&run.path, test).apply(|| suite_of_promises(&suite_name(test), analysis));
    let junit = run.write(JUNIT, junit::document(&[suite]).as_bytes());
    verdict.and(junit).and(write_page(run, test, analysis, history))
}

/// Calls `write`, which replaces results that an earlier command has stored in `run`. These are kept under
/// numbered names.
///
/// # Errors
/// If they cannot be kept, and those of `write`.
pub fn revise(
    run: &RunDirectory,
    write: impl FnOnce() -> Result<(), HarnessError>,
) -> Result<(), HarnessError> {
    let names = ["verdict.json", JUNIT, PAGE, needed_faults::FILE];
    files::keeping_earlier(&run.path, &names, write)
        .map_err(|error| HarnessError::new(format!("write the results into {}", run.path.display()), error))?
}

/// Writes a `junit.xml` that has a harness error, and the promises if the run was checked. Without
/// this file, a CI system would show no test at all, or only passed tests. Does nothing if the run never
/// began.
pub fn write_error(run: &RunDirectory, analysis: Option<&Analysis>, error: &HarnessError) {
    let Ok(Some(test)) = run.read_test_file() else { return };
    let name = suite_name(&test);
    let mut suites = Vec::new();
    if let Some(analysis) = analysis {
        suites.push(Names::of(&run.path, &test).apply(|| suite_of_promises(&name, analysis)));
    }
    suites.push(suite_of_error(&name, error));

    // A failure to write is ignored, because the caller reports `error`, which came first.
    let _ignored = run.write(JUNIT, junit::document(&suites).as_bytes());
}

/// Returns the suite with a test case for each promise.
pub fn suite_of_promises(name: &str, analysis: &Analysis) -> Suite {
    let mut cases = promises::cases(name, &analysis.promises);
    for case in &mut cases {
        let report = analysis.reports.iter().find(|report| report.checker == case.name);
        match (&mut case.outcome, report) {
            (Outcome::Failure { details, .. }, Some(report)) => {
                *details = Some(explanations(&report.anomalies));
            }
            // A violation leaves the faults and the later steps open. As errors, they would hide it in the
            // list of a CI system.
            (Outcome::Error { message, .. }, None) if analysis.verdict == Verdict::Invalid => {
                case.outcome = Outcome::Skipped { message: message.clone() };
            }
            _ => {}
        }
    }
    Suite { name: name.to_owned(), seconds: Some(analysis.numbers.seconds), cases }
}

/// Returns the names and the explanations of anomalies, as the text of a failed test case.
pub fn explanations<'a>(anomalies: impl IntoIterator<Item = &'a Anomaly>) -> String {
    let mut explanations = Vec::new();
    for anomaly in anomalies {
        let key = anomaly.key.map(|key| format!(" on {key}")).unwrap_or_default();
        explanations.push(format!("{}{key}\n{}", anomaly.name, anomaly.story));
    }
    explanations.join("\n\n")
}

/// Returns the suite whose only test case is an error of the harness.
pub fn suite_of_error(name: &str, error: &HarnessError) -> Suite {
    let details = error.to_string();
    let message = details.split('\n').next().unwrap_or_default().to_owned();
    let case = Case::new(name, "harness", Outcome::Error { message, details: Some(details) });
    Suite { name: name.to_owned(), seconds: None, cases: vec![case] }
}

/// Returns the name of a run in `junit.xml`: its title, followed by the faults and the seed if the user has
/// given them.
///
/// Runs with different options need different names, because GitLab shows only the first test case of each
/// name. A random seed is left out, because it would change the names in each pipeline.
fn suite_name(test: &TestFile) -> String {
    test.title() + test.given.as_deref().unwrap_or_default()
}

/// Returns the suffix that distinguishes runs with the same title, such as `, faults kill,pause, seed 7`.
pub fn variant(faults: Option<String>, seed: Option<String>) -> String {
    let mut text = String::new();
    if let Some(faults) = faults {
        text += &format!(", faults {faults}");
    }
    if let Some(seed) = seed {
        text += &format!(", seed {seed}");
    }
    text
}

fn write_page(
    run: &RunDirectory,
    test: &TestFile,
    analysis: &Analysis,
    history: &History,
) -> Result<(), HarnessError> {
    let path = run.path.join(PAGE);
    let page = page(run, test).render(analysis, history);
    let page = page.map_err(|error| HarnessError::new(format!("write {}", path.display()), error))?;
    // Its data is masked before it is compressed.
    run.write_unmasked(PAGE, page.as_bytes())
}

/// Collects what the report page shows besides the history and the verdict. The sources are the run directory
/// and the configuration `test`.
pub fn page(run: &RunDirectory, test: &TestFile) -> ReportPage {
    // The page carries the scenario, so its command names no directory of this machine.
    let mut words = test.reproduce.clone();
    for word in words.iter_mut().filter(|word| Path::new(word).ends_with(scenario::FILE)) {
        scenario::FILE.clone_into(word);
    }
    let reproduce = (!words.is_empty()).then(|| format!("tribunal {}", command::quote_for_shell(&words)));
    let shown = Names::of(&run.path, test);
    // `expect` is the consistency model to check. A workload that supports only one model has no name for it.
    let level = test.expect.clone().filter(|level| level != workloads::SINGLE_LEVEL);
    ReportPage {
        title: test.title(),
        facts: vec![
            ("nodes", text::node_names(&shown.nodes).unwrap_or_else(|| test.nodes.to_string())),
            ("clients", test.concurrency.to_string()),
            ("seed", test.seed.to_string()),
            ("checked for", level.unwrap_or_else(|| "all rules of the workload".to_owned())),
            ("started", format_start_time(&test.started)),
            ("Tribunal", test.version.clone()),
        ],
        reproduce,
        names: test.application.nodes.clone(),
        shown,
        clients: Some(test.concurrency),
        retry: test.retry,
        leader_name: leader_name(&test.system),
        observations: Observations::read(&run.path),
        clocks: clocks::read(&run.path),
        run: Some(run.path.clone()),
    }
}

/// Returns the term that a system uses for a node that reports to be leader. In a leaderless protocol each
/// node coordinates the requests of its clients, so every node reports to be leader.
fn leader_name(system: &str) -> &'static str {
    match system {
        _ if protocols::is_leaderless(system) => "coordinator",
        "primary-backup" | "primary-backup-async" | "viewstamped" => "primary",
        "sharded" => "leader of a shard",
        _ => "leader",
    }
}

/// Formats a start time such as `20260314T092653.589` as `2026-03-14 09:26`. A text that is too short is
/// returned unchanged.
fn format_start_time(started: &str) -> String {
    match (started.get(..4), started.get(4..6), started.get(6..8), started.get(9..11), started.get(11..13)) {
        (Some(year), Some(month), Some(day), Some(hour), Some(minute)) => {
            format!("{year}-{month}-{day} {hour}:{minute}")
        }
        _ => started.to_owned(),
    }
}

/// Deletes the data directories of the nodes, their trace files, their shared volumes, and the snapshots that
/// faults have taken. The logs of the nodes remain.
///
/// # Errors
/// If a directory cannot be deleted.
pub fn delete_node_data(run: &RunDirectory) -> Result<(), HarnessError> {
    let mut names = Vec::new();
    for node in files::list(&run.path, "nodes").into_iter().flatten() {
        let trace = node.join(live::TRACE_FILE);
        if files::metadata(&run.path, &trace).is_ok() {
            // A trace file that cannot be deleted only wastes space.
            let _ignored = fs::remove_file(run.path.join(trace));
        }
        names.push(node.join("data"));
        names.extend(agent::DataDirectory::SNAPSHOTS.into_iter().map(|snapshot| node.join(snapshot)));
    }
    names.push(PathBuf::from("nodes/volumes"));

    for name in names {
        // A symbolic link is not followed, so that nothing outside the run directory is deleted.
        let is_directory_of_run = files::metadata(&run.path, &name).is_ok_and(|found| found.is_dir());
        let data = run.path.join(name);
        if is_directory_of_run && !data.is_symlink() {
            fs::remove_dir_all(&data)
                .map_err(|error| HarnessError::new(format!("delete {}", data.display()), error))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::Cluster;
    use history::{Rng, Time};
    use protocols::catalog::{PROTOCOLS, Visitor, visit};
    use protocols::{Options, Protocol};
    use sim::Simulation;

    #[test]
    fn snapshots_are_deleted_with_the_data_and_logs_remain() {
        let place = tempfile::tempdir().unwrap();
        let node = place.path().join("nodes/n1");
        fs::create_dir_all(node.join("data")).unwrap();
        fs::write(node.join("data/wal"), "record").unwrap();
        fs::write(node.join("node.log"), "started").unwrap();

        let data = agent::DataDirectory::at(node.join("data"));
        data.take_snapshot().unwrap();
        data.corrupt(&history::FileCorruption::FlipBit { file: None }, 1).unwrap();
        delete_node_data(&RunDirectory { path: place.path().to_owned() }).unwrap();

        let left: Vec<_> = fs::read_dir(node).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(left, ["node.log"]);
    }

    /// Returns the number of nodes that report to be leader after a while without faults.
    struct CountLeaders;

    impl Visitor for CountLeaders {
        type Out = usize;

        fn visit<P: Protocol>(self) -> usize {
            let mut cluster = Simulation::<P>::new(5, 0, Options::default(), &Rng::new(1));
            cluster.start().unwrap();
            while cluster.next(Time::from_secs(5)).unwrap().is_some() {}
            cluster.primaries().len()
        }
    }

    #[test]
    fn runs_with_other_faults_or_seeds_have_other_names_in_ci_systems() {
        let recorded = include_str!("../../../tests/version-0.1/valid/test.json");
        let mut file: serde_json::Value = serde_json::from_str(recorded).unwrap();
        for (words, more) in [
            ("tribunal test raft --on sim", ""),
            ("tribunal test raft --seed 7 --on sim --nemesis=kill,pause", ", faults kill,pause, seed 7"),
        ] {
            file["argv"] = words.split(' ').collect();
            let test = crate::stored::test_file(file.to_string().as_bytes()).unwrap();
            assert_eq!(suite_name(&test), format!("raft on sim, workload register{more}"));
        }
    }

    #[test]
    fn only_a_single_node_is_called_the_leader() {
        for entry in PROTOCOLS {
            let is_single = visit(entry.name, CountLeaders) == Some(1);
            assert_eq!(["leader", "primary"].contains(&leader_name(entry.name)), is_single, "{}", entry.name);
        }
    }
}

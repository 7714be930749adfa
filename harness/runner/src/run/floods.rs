//! Tells the user of logs and responses that have exceeded their limits.

use crate::store::files;
use cluster::TOO_LARGE;
use history::{Event, FailReason, History, Outcome, UnknownReason};
use linux::log_file;
use std::path::{Path, PathBuf};
use systems::supervisor::test_commands;

/// Returns a warning for each log of a run that was shortened, and one if responses were refused.
pub(super) fn warnings(run: &Path, history: &History) -> Vec<String> {
    let mut warnings = Vec::new();
    for log in logs(run) {
        if files::open(run, &log).is_ok_and(|file| log_file::was_shortened(&file)) {
            let limit = log_file::LIMIT >> 20;
            warnings.push(format!(
                "{} was flooded with more than {limit} MiB, so its middle is missing",
                log.display()
            ));
        }
    }

    let mut refusals = history.entries().iter().filter_map(|entry| refusal(&entry.event));
    if let Some(first) = refusals.next() {
        warnings.push(match refusals.count() {
            0 => format!("an operation has no result, because {first}"),
            others => format!("{} operations have no result, the first because {first}", others + 1),
        });
    }
    warnings
}

/// Returns the logs of nodes, client programs, services and the commands in containers.
fn logs(run: &Path) -> Vec<PathBuf> {
    let mut logs = Vec::new();
    for folder in files::list(run, "nodes").unwrap_or_default() {
        logs.extend(files::list(run, &folder).unwrap_or_default());
        logs.extend(files::list(run, folder.join(test_commands::FOLDER)).unwrap_or_default());
    }
    logs.retain(|file| file.extension().is_some_and(|extension| extension == "log"));
    logs.sort();
    logs
}

/// Returns why the response to an operation was too large, if it was.
fn refusal(event: &Event) -> Option<&str> {
    let Event::Complete { outcome, .. } = event else { return None };
    match outcome {
        Outcome::Fail(FailReason::Other(why)) | Outcome::Unknown(UnknownReason::Other(why)) => {
            Some(&why[why.find(TOO_LARGE)?..])
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File};
    use std::os::unix::fs::FileExt;

    #[test]
    fn the_shortened_logs_of_commands_and_services_are_named() {
        let run = tempfile::tempdir().unwrap();
        let flooded = ["nodes/n1/commands/1.log", "nodes/n1/node.log", "nodes/services/db.log"];
        for name in flooded {
            let log = run.path().join(name);
            fs::create_dir_all(log.parent().unwrap()).unwrap();
            File::create(log).unwrap().write_all_at(log_file::LOG_GAP.as_bytes(), log_file::HEAD).unwrap();
        }
        fs::write(run.path().join("nodes/n1/client.log"), "short").unwrap();

        let warnings = warnings(run.path(), &History::new());
        let named: Vec<&str> = warnings.iter().filter_map(|warning| warning.split(' ').next()).collect();
        assert_eq!(named, flooded);
    }
}

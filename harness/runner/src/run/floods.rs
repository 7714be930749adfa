//! Tells the user of logs and responses that have exceeded their limits.

use crate::store::files;
use crate::store::node_logs::{self, sizes};
use cluster::TOO_LARGE;
use history::{Event, FailReason, History, Outcome, UnknownReason};
use linux::log_file;
use std::path::Path;

/// Returns a warning for each log of a run that was shortened, and one if responses were refused.
pub(super) fn warnings(run: &Path, history: &History) -> Vec<String> {
    let mut warnings = Vec::new();
    for node in node_logs::nodes(run) {
        for name in ["node.log", cluster::CLIENT_LOG] {
            let path = sizes::folder(node).join(name);
            if files::open(run, &path).is_ok_and(|log| log_file::was_shortened(&log)) {
                let limit = log_file::LIMIT >> 20;
                warnings.push(format!(
                    "{} was flooded with more than {limit} MiB, so its middle is missing",
                    path.display()
                ));
            }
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

//! Commands for workloads that are derived from an OpenAPI document. `tribunal init --openapi` writes a first
//! definition, and `tribunal doctor` runs the workload with one client to find false alarms.

use super::{definitions, terminal};
use checkers::own_model::OwnModel;
use checkers::{Budget, Checker, Report};
use cluster::{Cluster, HarnessError};
use history::Rng;
use runner::report::count::counted;
use runner::run::{RunConfig, run_without_faults};
use runner::spec::command::quote_for_shell;
use runner::spec::{TestSpec, api};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use systems::Definition;
use workloads::api::{ApiWorkload, Summary};

/// The operations that may make a server contact other hosts.
const OUTWARD: &str = "(?i)hook|mail|sms|invit|notif|mirror|import|callback|oauth";
/// The comments that show how to log in.
const LOGIN: &str = "# login = ['POST /login {\"user\": \"ann\", \"password\": \"secret\"}']\n\
                     # headers = { Authorization = \"Bearer {{ token }}\" }\n";

/// Writes a first definition for the service that a document describes.
pub fn init(directory: &Path, document: &Path) -> Result<(), HarnessError> {
    let summary = summary_of(document)?;
    let text = definition(&summary, &path_in(directory, document));
    definitions::write(directory, &[(definitions::COMPOSED, &text)])?;

    let path = quote_for_shell(&[directory.join(definitions::COMPOSED).display().to_string()]);
    terminal::print(&format!(
        "wrote {path} for {}\n\nFill in `start` and `include`, and then run:\n\n  tribunal doctor {path}\n  tribunal test {path}\n",
        counts(&summary)
    ));
    Ok(())
}

/// Returns the section of a workload that needs no editing, for a definition in `directory`, and the numbers
/// of its operations as words.
pub fn workload_for_service(directory: &Path, document: &Path) -> Result<(String, String), HarnessError> {
    let summary = summary_of(document)?;
    let login = if summary.has_security { LOGIN } else { "" };
    let section = format!(
        "# docs/guides/any-api.md explains this section.\n[workloads.api]\nopenapi = {}\ninclude = \"/\"\n\
         # Add all endpoints that make the server contact other hosts.\nexclude = \"{OUTWARD}\"\n{login}",
        toml::Value::from(path_in(directory, document).display().to_string())
    );
    Ok((section, counts(&summary)))
}

/// Reads a document, and warns of the operations that cannot be generated.
fn summary_of(document: &Path) -> Result<Summary, HarnessError> {
    let summary = api::read_document(document)
        .and_then(|text| Summary::of(&text))
        .map_err(|why| HarnessError::new(format!("read the document {}", document.display()), why))?;
    for (operation, why) in &summary.skipped {
        terminal::warn(&format!("{operation} will be left out: {why}"));
    }
    Ok(summary)
}

fn counts(Summary { writes, reads, .. }: &Summary) -> String {
    format!("{} and {}", counted(writes.len(), "write", "writes"), counted(reads.len(), "read", "reads"))
}

/// Returns the path of a document, which is relative if the document is in `directory`.
fn path_in(directory: &Path, document: &Path) -> PathBuf {
    let absolute = document.canonicalize().unwrap_or_default();
    let relative = directory.canonicalize().ok().and_then(|directory| absolute.strip_prefix(directory).ok());
    relative.unwrap_or(&absolute).to_owned()
}

/// Returns the group of an operation such as `GET /api/v1/users/{id}`: the first part of its path that is
/// neither a parameter nor as short as `api` or `v1`.
fn group_of(operation: &str) -> String {
    let mut parts = operation.split('/').skip(1);
    let group = parts.find(|part| !part.starts_with('{') && part.len() > 3).unwrap_or_default();
    group.replace(|letter: char| !letter.is_ascii_alphanumeric() && !"{}_".contains(letter), "-")
}

/// Returns the text of a first definition for the document in `file`.
fn definition(summary: &Summary, file: &Path) -> String {
    let mut groups = BTreeMap::<String, usize>::new();
    for operation in summary.writes.iter().chain(&summary.reads) {
        *groups.entry(group_of(operation)).or_default() += 1;
    }

    let mut title_words = summary.title.split(|letter: char| !letter.is_ascii_alphabetic());
    let name = title_words.find(|word| !word.is_empty()).unwrap_or("api");
    let mut text = format!(
        "# docs/guides/any-api.md explains this file.\nname = {:?}\nnodes = 1\n\n[[process]]\nname = \"server\"\n\
         start = [\"./server\", \"--listen\", \"{{{{ ip }}}}:8080\", \"--data\", \"{{{{ data }}}}\"]\n\
         directory = \"{{{{ data }}}}\"\nports = {{ client = 8080 }}\n\n\
         [client]\ndriver = \"http\"\n\n[workloads.api]\nopenapi = {}\n",
        name.to_lowercase(),
        toml::Value::from(file.display().to_string())
    );
    if summary.has_security {
        text += LOGIN;
    }
    text += "# setup = ['POST /projects {\"name\": \"{{ space }}\"}']\n\n\
             # Choose the endpoints, and join several patterns with |. Leave out those that make the server contact other hosts.\n";
    for (group, count) in groups {
        let _ = writeln!(text, "# include = \"/{group}\"  # {count} operations");
    }
    text
}

/// Runs a workload with one client. No two requests are then concurrent, so any anomaly in the returned
/// report is a false alarm.
///
/// # Errors
/// If the run fails.
pub fn try_serially(
    cluster: &mut dyn Cluster,
    definition: &Definition,
    name: &String,
    api_workload: &ApiWorkload,
) -> Result<Report, HarnessError> {
    let settle = api::settle(api_workload).map_err(|why| workload_error(name, why))?;
    let time = (15 * settle).max(api::TIMEOUT);
    let spec = TestSpec { rate: 0.0, time_limit: time, ..TestSpec::new(&definition.name) };
    let mut workload = api::workload((name, api_workload), &spec, definition, None, Rng::new(1).split(name))
        .map_err(|why| workload_error(name, why))?;

    let config = RunConfig {
        concurrency: 1,
        time,
        timeout: api::TIMEOUT,
        heal: time,
        finale: 6 * api::TIMEOUT,
        healing: true,
    };
    let history = run_without_faults(cluster, &mut workload, config)?;
    Ok(OwnModel.check(&history, &Budget::new(spec.time_budget, usize::MAX)))
}

/// Returns the error for a workload that `tribunal doctor` could not execute.
pub(super) fn workload_error(name: &str, why: String) -> HarnessError {
    HarnessError::new(format!("execute the workload {name}"), why)
}

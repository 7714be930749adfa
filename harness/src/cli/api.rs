//! `tribunal init --openapi`, and the step of `tribunal doctor` for a workload for any API.

use super::args::InitArgs;
use super::exit::Exit;
use super::{definitions, terminal};
use crate::report::count::counted;
use crate::run::{EndReason, Run, RunConfig};
use crate::spec::command::quote_for_shell;
use crate::spec::{TestSpec, api};
use checkers::own_model::OwnModel;
use checkers::{Budget, Checker, Report};
use cluster::{Cluster, HarnessError};
use history::{History, Rng};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use systems::internal::Description;
use workloads::api::{ApiWorkload, Summary};

/// Writes a first definition for the service that a document describes.
pub fn init(args: &InitArgs, file: &Path) -> Exit {
    let summary = api::read_document(file).and_then(|text| Summary::of(&text));
    let written = summary
        .map_err(|why| HarnessError::new(format!("read the document {}", file.display()), why))
        .and_then(|summary| {
            let file = file.canonicalize().unwrap_or_default();
            let home = args.directory.canonicalize().ok();
            let file = home.and_then(|it| file.strip_prefix(it).ok()).unwrap_or(&file);
            definitions::write(&args.directory, &[(definitions::COMPOSED, &definition(&summary, file))])
                .map(|()| summary)
        });
    let Summary { writes, reads, skipped, .. } = match written {
        Ok(summary) => summary,
        Err(error) => return terminal::fail(&error, Exit::Usage),
    };

    for (operation, why) in &skipped {
        terminal::warn(&format!("{operation} will be left out: {why}"));
    }
    let path = quote_for_shell(&[args.directory.join(definitions::COMPOSED).display().to_string()]);
    terminal::print(&format!(
        "wrote {path} for {} and {}\n\nFill in `start` and `include`, and then run:\n\n  tribunal doctor {path}\n  tribunal test {path}\n",
        counted(writes.len(), "write", "writes"),
        counted(reads.len(), "read", "reads")
    ));
    Exit::Valid
}

fn definition(summary: &Summary, file: &Path) -> String {
    let plain = |text: &str| text.replace(|it: char| !it.is_ascii_alphanumeric() && !"{}_".contains(it), "-");
    let mut groups = BTreeMap::<String, usize>::new();
    for name in summary.writes.iter().chain(&summary.reads) {
        let is_general = |part: &&str| part.starts_with('{') || part.len() <= 3;
        *groups
            .entry(plain(name.split('/').skip(1).find(|it| !is_general(it)).unwrap_or_default()))
            .or_default() += 1;
    }

    let name =
        summary.title.split(|it: char| !it.is_ascii_alphabetic()).find(|it| !it.is_empty()).unwrap_or("api");
    let mut text = format!(
        "# docs/guides/any-api.md explains this file.\nname = {:?}\nnodes = 1\n\n[[process]]\nname = \"server\"\n\
         start = [\"./server\", \"--listen\", \"{{{{ ip }}}}:8080\", \"--data\", \"{{{{ data }}}}\"]\n\
         directory = \"{{{{ data }}}}\"\nports = {{ client = 8080 }}\n\n\
         [client]\ndriver = \"http\"\n\n[workloads.api]\nopenapi = {}\n",
        name.to_lowercase(),
        toml::Value::from(file.display().to_string())
    );
    if summary.has_security {
        text += "# login = ['POST /login {\"user\": \"ann\", \"password\": \"secret\"}']\n# headers = { Authorization = \"Bearer {{ token }}\" }\n";
    }
    text += "# setup = ['POST /projects {\"name\": \"{{ space }}\"}']\n\n\
             # Choose the endpoints, and join several patterns with |. Leave out those that make the server contact other hosts.\n";
    for (group, count) in groups {
        let _ = writeln!(text, "# include = \"/{group}\"  # {count} operations");
    }
    text
}

/// Runs a workload with one client. Its pairs are then serial, so each alarm is false.
///
/// # Errors
/// If the run fails.
pub fn try_serially(
    cluster: &mut dyn Cluster,
    definition: &Description,
    named: (&String, &ApiWorkload),
) -> Result<Report, HarnessError> {
    let failed = |why| HarnessError::new(format!("execute the workload {}", named.0), why);
    let time = (15 * api::settle(named.1).map_err(failed)?).max(api::TIMEOUT);
    let spec = TestSpec { rate: 0.0, time_limit: time, ..TestSpec::new(&definition.name) };
    let mut workload = api::workload(named, &spec, definition, Rng::new(1).split(named.0)).map_err(failed)?;

    let config = RunConfig {
        concurrency: 1,
        time,
        timeout: api::TIMEOUT,
        heal: time,
        finale: 6 * api::TIMEOUT,
        healing: true,
    };
    let mut history = History::new();
    let never = AtomicBool::new(false);
    let on_progress = &mut |_, _: &_| {};
    let run = Run::new(
        cluster,
        &mut workload,
        Default::default(),
        config,
        std::io::sink(),
        on_progress,
        &never,
        Rng::new(1),
    )?;
    match run.kept_in(Some(&mut history)).run().end_reason {
        EndReason::Failed(error) => Err(error),
        _ => Ok(OwnModel.check(&history, &Budget::new(spec.time_budget, usize::MAX))),
    }
}

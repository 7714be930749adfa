//! Renders the pages of `tribunal serve`: the list of runs, and the comparison of two runs side by side.

use super::admission::Keys;
use crate::cli::args::ServeArgs;
use crate::cli::runs::{count_states, megabytes};
use checkers::markup::escaped;
use explore::sweep::{directory, findings::Triage, promises::Evidence, report::Report, results};
use minijinja::context;
use percent_encoding::percent_decode_str;
use runner::report::markup::{self, page};
use runner::store::runs::ListedRun;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{self, Path, PathBuf};

/// The title of the list of runs.
const TITLE: &str = "Runs of Tribunal";
/// The fields of test.json that the comparison of two runs leaves out.
const UNCOMPARED_FIELDS: [&str; 4] = ["argv", "again", "spec", "started"];

/// What the pages for one client depend on.
pub struct Site<'s> {
    pub args: &'s ServeArgs,
    /// The keys that links must contain; `None` if the client was admitted without the key of the store.
    pub keys: Option<&'s Keys>,
    /// Whether the client may delete runs, if the server allows that at all.
    pub may_delete: bool,
}

impl Site<'_> {
    /// Returns the path prefix of all pages except the pages of runs: the key of the store, if links need it.
    fn base(&self) -> String {
        self.keys.map(|keys| format!("/{}", keys.of_store())).unwrap_or_default()
    }
}

/// Returns the path of a run or a sweep below the directory of all runs, such as
/// `raft-register/20260314T092653.589`. It stands for the run in the addresses of pages.
pub fn place(path: &Path, args: &ServeArgs) -> String {
    path.strip_prefix(&args.store).unwrap_or(path).display().to_string()
}

/// Returns the address of the page of the run at this [place]. Users may have renamed directories, also with
/// spaces or `%`.
pub fn run_address(place: &str, site: &Site<'_>) -> String {
    let key = site.keys.map(|keys| format!("/{}", keys.of_run(place))).unwrap_or_default();
    format!("{key}/run/{}", markup::address(place))
}

/// Returns the path of an address without percent-encoding.
pub fn decoded(path: &str) -> String {
    percent_decode_str(path).decode_utf8_lossy().into_owned()
}

/// Returns the address of the list with the runs in a directory: that of all runs, or that of a sweep.
pub fn list_address(directory: &Path, site: &Site<'_>) -> String {
    let base = site.base();
    match place(directory, site.args).as_str() {
        "" => format!("{base}/"),
        sweep => {
            let query = form_urlencoded::Serializer::new(String::new()).append_pair("sweep", sweep).finish();
            format!("{base}/?{query}")
        }
    }
}

/// Returns the web page for a store without runs, which may not exist yet.
pub fn no_runs(args: &ServeArgs) -> String {
    let store = path::absolute(&args.store).unwrap_or_else(|_| args.store.clone()).display().to_string();
    let body = "<p>There are no runs yet. They will appear here when <code>tribunal test</code> stores them in \
                <code>{{ store }}</code>.</p>";
    page(TITLE, body, context! { store })
}

/// Returns the web page with the list of runs, and of the sweeps that have kept other runs. `query`, the part
/// of its address after `?`, selects runs by `system`, `workload`, `verdict` and `since` (a date), such as
/// `system=raft&since=2026-03-14`, and names the sweep to which all runs belong, if any. The HTML `above`
/// precedes the list.
pub fn list(
    runs: &[ListedRun],
    sweeps: &[(PathBuf, Vec<ListedRun>)],
    query: &str,
    site: &Site<'_>,
    above: &str,
) -> String {
    let wanted: BTreeMap<String, String> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
    let since = wanted.get("since").map(|date| date.replace('-', "")).unwrap_or_default();
    let shown = runs.iter().filter(|run| {
        passes_filter(&wanted, "system", &run.test.system)
            && passes_filter(&wanted, "workload", &run.test.workload)
            && passes_filter(&wanted, "verdict", &run.state())
            && run.test.started >= since
    });
    let filters: [(&str, BTreeSet<String>); 3] = [
        ("system", runs.iter().map(|run| run.test.system.clone()).collect()),
        ("workload", runs.iter().map(|run| run.test.workload.clone()).collect()),
        ("verdict", runs.iter().map(ListedRun::state).collect()),
    ];

    let runs: Vec<_> = shown.map(|run| row(run, site)).collect();
    let sweeps: Vec<_> = sweeps.iter().map(|(directory, runs)| sweep_row(directory, runs, site)).collect();
    let list = markup::filled(
        include_str!("list.html"),
        context! { wanted, filters, runs, sweeps, base => site.base(), can_delete => site.args.allow_delete && site.may_delete },
    );
    markup::framed(TITLE, &format!("{above}{list}"))
}

/// Returns whether the fields of a query allow this value. A missing or empty field allows every value.
fn passes_filter(query: &BTreeMap<String, String>, field: &str, value: &str) -> bool {
    query.get(field).is_none_or(|wanted| wanted.is_empty() || wanted == value)
}

/// Returns what the list shows of the sweep in `directory`.
fn sweep_row(directory: &Path, runs: &[ListedRun], site: &Site<'_>) -> minijinja::Value {
    let size = megabytes(runs.iter().map(|run| run.bytes).sum());
    context! {
        size,
        states => count_states(runs),
        address => list_address(directory, site),
        place => place(directory, site.args),
    }
}

/// Returns the findings of a sweep, which may be in progress, as its own page has them.
pub fn findings(sweep: &Path, site: &Site<'_>) -> String {
    let mut triage = Triage::read(&[sweep.to_owned()]);
    let findings = match directory::read_plan(sweep).and_then(|plan| Ok((plan, results::read(sweep)?))) {
        Ok((plan, results)) => {
            triage.recognise(&results);
            let promises = Evidence::new(&plan, &results, &triage.known).promises(None);
            let report = Report::new(&results, &triage, promises);
            report.html(&|run: &Path| Some(run_address(&place(run, site.args), site)), &triage.places)
        }
        Err(error) => escaped(&error.to_string()),
    };
    findings + "<h2>Runs</h2>"
}

/// Returns what the templates show of a run.
fn row(run: &ListedRun, site: &Site<'_>) -> minijinja::Value {
    let place = place(&run.run_directory.path, site.args);
    let test = &run.test;
    let cells = (
        run.state(),
        &test.system,
        &test.target,
        &test.workload,
        test.seed,
        test.bug.as_deref().unwrap_or_default(),
    );
    context! { cells, anomaly => &run.anomaly, size => megabytes(run.bytes), address => run_address(&place, site), place }
}

/// Returns the web page with two runs side by side and the differences of their configurations; without two
/// runs, the page asks for them.
pub fn comparison(runs: &[ListedRun], site: &Site<'_>) -> String {
    let left = configuration(runs.first());
    let right = configuration(runs.get(1));
    let names: BTreeSet<&String> =
        [&left, &right].into_iter().filter_map(Value::as_object).flat_map(Map::keys).collect();

    let mut settings = Vec::new();
    for name in names {
        let left_text = cell_text(&left[name]);
        let right_text = cell_text(&right[name]);
        if left_text != right_text && !UNCOMPARED_FIELDS.contains(&name.as_str()) {
            settings.push((name.clone(), left_text, right_text));
        }
    }

    let runs: Vec<_> = runs.iter().map(|run| row(run, site)).collect();
    page(
        "Compare two runs",
        include_str!("comparison.html"),
        context! { settings, runs, base => site.base() },
    )
}

/// Returns the test.json of a run; `null` without a run.
fn configuration(run: Option<&ListedRun>) -> Value {
    let Some(run) = run else { return Value::Null };
    serde_json::to_value(&run.test).unwrap_or_default()
}

fn cell_text(value: &Value) -> String {
    if value.is_null() { String::new() } else { value.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::{Command, commands};
    use runner::store::run_directory::RunDirectory;
    use std::time::Duration;

    fn run(place: &str) -> ListedRun {
        let test = include_str!("../../../tests/version-0.1/valid/test.json");
        ListedRun {
            store: PathBuf::from("store"),
            run_directory: RunDirectory { path: Path::new("store").join(place) },
            test: serde_json::from_str(test).unwrap(),
            verdict: None,
            anomaly: String::new(),
            promises: Vec::new(),
            age: Duration::ZERO,
            bytes: 0,
        }
    }

    fn args() -> ServeArgs {
        let words = ["tribunal", "serve", "--store", "store"];
        let Command::Serve(args) = commands::parse(words).unwrap() else { unreachable!() };
        args
    }

    #[test]
    fn settings_of_either_run_are_compared() {
        let mut runs = [run("raft-register/1"), run("raft-register/2")];
        runs[1].test.black_box = true;
        runs[1].test.keys = Some(7);
        let rows = |runs: &[ListedRun]| {
            let page = comparison(runs, &Site { args: &args(), keys: None, may_delete: false });
            page.lines().filter_map(|line| line.split("<tr><td>").nth(1)).collect::<Vec<_>>().join("\n")
        };
        assert_eq!(
            rows(&runs),
            "black_box</td><td></td><td>true</td></tr>\nkeys</td><td></td><td>7</td></tr>"
        );
        runs.reverse();
        assert_eq!(
            rows(&runs),
            "black_box</td><td>true</td><td></td></tr>\nkeys</td><td>7</td><td></td></tr>"
        );
    }
}

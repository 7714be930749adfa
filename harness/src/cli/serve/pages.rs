//! The list of runs, and two runs side by side.

use crate::cli::args::ServeArgs;
use crate::cli::runs::{count_states, megabytes};
use crate::report::markup::escaped;
use crate::store::runs::ListedRun;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::{self, Path};

const STYLE: &str = include_str!("../../report/page/page.css");
/// The title of the list of runs.
const TITLE: &str = "Runs of Tribunal";

/// Returns the path of a run or a sweep below the directory of all runs, such as `raft-register/20260314T092653.589`. It stands
/// for the run in the addresses of pages.
pub fn place(path: &Path, args: &ServeArgs) -> String {
    path.strip_prefix(&args.store).unwrap_or(path).display().to_string()
}

/// Returns the address of the page of the run at this [place]. Users may have renamed directories, also with spaces or `%`.
fn run_address(place: &str) -> String {
    let part = |name: &str| form_urlencoded::byte_serialize(name.as_bytes()).collect::<String>();
    // Only in forms, `+` is a space.
    format!("/run/{}", place.split('/').map(part).collect::<Vec<_>>().join("/").replace('+', "%20"))
}

/// Returns the path of an address without percent-encoding.
pub fn decoded(path: &str) -> String {
    // These have a meaning only in forms.
    let field = path.replace('+', "%2B").replace('&', "%26").replace('=', "%3D");
    form_urlencoded::parse(field.as_bytes()).map(|(name, _)| name.into_owned()).collect()
}

/// Returns the address of the list with the runs in a directory: that of all runs, or that of a sweep.
pub fn list_address(directory: &Path, args: &ServeArgs) -> String {
    match place(directory, args).as_str() {
        "" => "/".to_owned(),
        sweep => {
            let query = form_urlencoded::Serializer::new(String::new()).append_pair("sweep", sweep).finish();
            format!("/?{query}")
        }
    }
}

fn page(title: &str, body: &str) -> String {
    format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><title>{title}</title>\
         <meta name=\"viewport\" content=\"width=device-width\"><style>{STYLE}</style></head><body><main>\
         <h1>{title}</h1>\n{body}</main></body></html>\n"
    )
}

/// Returns the web page for a store without runs, which may not exist yet.
pub fn no_runs(args: &ServeArgs) -> String {
    let store = path::absolute(&args.store).unwrap_or_else(|_| args.store.clone()).display().to_string();
    let body = format!(
        "<p>There are no runs yet. They will appear here when <code>tribunal test</code> stores them in \
         <code>{}</code>.</p>",
        escaped(&store)
    );
    page(TITLE, &body)
}

/// Returns the web page with the list of runs, and of the sweeps that have kept other runs. `query`, the part of its address
/// after `?`, selects runs by `system`, `workload`, `verdict` and `since` (a date), such as `system=raft&since=2026-03-14`, and
/// names the sweep to which all runs belong, if any.
pub fn list(runs: &[ListedRun], sweeps: &[Vec<ListedRun>], query: &str, args: &ServeArgs) -> String {
    let wanted: BTreeMap<String, String> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
    let wants = |field: &str, value: &str| {
        wanted.get(field).is_none_or(|wanted| wanted.is_empty() || wanted == value)
    };
    let since = wanted.get("since").map(|date| date.replace('-', "")).unwrap_or_default();
    let shown = runs.iter().filter(|run| {
        wants("system", &run.test.system)
            && wants("workload", &run.test.workload)
            && wants("verdict", &run.state())
            && run.test.started >= since
    });
    let mut body = String::new();
    if let Some(sweep) = wanted.get("sweep").map(|name| escaped(name)) {
        let _ = write!(
            body,
            "<p>Runs that the sweep {sweep} has kept. <a href=\"/\">Other runs</a></p><form class=\"row\">\
             <input type=\"hidden\" name=\"sweep\" value=\"{sweep}\">"
        );
    } else {
        body.push_str("<form class=\"row\">");
    }
    let values = |value: fn(&ListedRun) -> String| runs.iter().map(value).collect::<BTreeSet<String>>();
    for (field, values) in [
        ("system", values(|run| run.test.system.clone())),
        ("workload", values(|run| run.test.workload.clone())),
        ("verdict", values(ListedRun::state)),
    ] {
        let _ = write!(body, "<label>{field} <select name=\"{field}\"><option value=\"\">all</option>");
        for value in values {
            let selected = if wanted.get(field) == Some(&value) { " selected" } else { "" };
            let _ = write!(body, "<option{selected}>{}</option>", escaped(&value));
        }
        body.push_str("</select></label>");
    }
    let date = escaped(wanted.get("since").map_or("", String::as_str));
    let _ = write!(
        body,
        "<label>since <input type=\"date\" name=\"since\" value=\"{date}\"></label><button>show</button></form>\n\
         <form action=\"/compare\"><table><tr><th></th><th>verdict</th><th>system</th><th>on</th><th>workload</th>\
         <th>seed</th><th>bug</th><th class=\"number\">size</th><th>run</th></tr>\n"
    );
    shown.for_each(|run| push_row(&mut body, run, args));
    body.push_str("</table><p><button>compare two selected runs</button></p></form>\n");
    push_sweeps(&mut body, sweeps, args);
    page(TITLE, &body)
}

/// Adds a row for each sweep that has kept runs, with a link to their list.
fn push_sweeps(body: &mut String, sweeps: &[Vec<ListedRun>], args: &ServeArgs) {
    let mut rows = String::new();
    for (first, runs) in sweeps.iter().filter_map(|runs| Some((runs.first()?, runs))) {
        let _ = writeln!(
            rows,
            "<tr><td>{}</td><td class=\"number\">{}</td><td><a href=\"{}\">{}</a></td></tr>",
            count_states(runs),
            megabytes(runs.iter().map(|run| run.bytes).sum()),
            escaped(&list_address(&first.store, args)),
            escaped(&place(&first.store, args)),
        );
    }
    if !rows.is_empty() {
        let titles = "<tr><th>runs</th><th class=\"number\">size</th><th>sweep</th></tr>";
        let _ = write!(body, "<h2>Sweeps</h2><table>{titles}\n{rows}</table>\n");
    }
}

fn push_row(body: &mut String, run: &ListedRun, args: &ServeArgs) {
    let place = place(&run.run_directory.path, args);
    let (address, place, state, test) = (run_address(&place), escaped(&place), run.state(), &run.test);
    let delete = if args.allow_delete {
        format!(
            "<button formmethod=\"post\" formaction=\"/delete\" name=\"delete\" value=\"{place}\">delete</button> "
        )
    } else {
        String::new()
    };
    let _ = writeln!(
        body,
        "<tr><td><input type=\"checkbox\" name=\"run\" value=\"{place}\" aria-label=\"compare {place}\"></td>\
         <td>{state}</td><td>{}</td><td>{}</td><td>{}</td><td>{}</td><td>{}</td><td class=\"number\">{}</td>\
         <td>{delete}<a href=\"{address}\">{place}</a></td></tr>",
        escaped(&test.system),
        escaped(&test.target),
        escaped(&test.workload),
        test.seed,
        escaped(test.bug.as_deref().unwrap_or_default()),
        megabytes(run.bytes),
    );
}

/// Returns the web page with two runs side by side and the differences of their configurations; without two runs, the page asks
/// for them.
pub fn comparison(runs: &[ListedRun], args: &ServeArgs) -> String {
    let [one, other] = runs else {
        return page("Compare two runs", "<p>Select two runs in the <a href=\"/\">list</a>.</p>");
    };
    let fields = [one, other].map(|run| match serde_json::to_value(&run.test) {
        Ok(Value::Object(fields)) => fields,
        _ => Map::new(),
    });
    // Some settings are in the file only if they differ from their defaults.
    let names: BTreeSet<&String> = fields.iter().flat_map(Map::keys).collect();
    let mut body = String::from("<table><tr><th>setting</th><th>left</th><th>right</th></tr>");
    for name in names.into_iter().filter(|name| !["argv", "again", "started"].contains(&name.as_str())) {
        let [left, right] = fields.each_ref().map(|fields| fields.get(name).filter(|value| !value.is_null()));
        if left != right {
            let [left, right] =
                [left, right].map(|value| escaped(&value.map(Value::to_string).unwrap_or_default()));
            let _ = writeln!(body, "<tr><td>{}</td><td>{left}</td><td>{right}</td></tr>", escaped(name));
        }
    }
    body.push_str("</table><div style=\"display: flex; gap: 8px; margin-top: 12px\">");
    for run in [one, other] {
        let place = place(&run.run_directory.path, args);
        let (address, place) = (run_address(&place), escaped(&place));
        let _ = write!(
            body,
            "<iframe src=\"{address}\" title=\"{place}\" style=\"width: 50%; height: 80vh; border: 1px solid var(--line)\">\
             </iframe>"
        );
    }
    body.push_str("</div>");
    page("Compare two runs", &body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::{Args, Command};
    use crate::store::run_directory::RunDirectory;
    use clap::Parser;
    use std::path::PathBuf;
    use std::time::Duration;

    fn run(place: &str) -> ListedRun {
        let test = include_str!("../../../tests/version-0.1/valid/test.json");
        ListedRun {
            store: PathBuf::from("store"),
            run_directory: RunDirectory { path: Path::new("store").join(place) },
            test: serde_json::from_str(test).unwrap(),
            verdict: None,
            age: Duration::ZERO,
            bytes: 0,
        }
    }

    fn args() -> ServeArgs {
        let words = ["tribunal", "serve", "--store", "store"];
        let Command::Serve(args) = Args::try_parse_from(words).unwrap().command else { unreachable!() };
        args
    }

    #[test]
    fn settings_of_either_run_are_compared() {
        let mut runs = [run("raft-register/1"), run("raft-register/2")];
        runs[1].test.black_box = true;
        runs[1].test.keys = Some(7);
        let rows = |runs: &[ListedRun]| {
            let page = comparison(runs, &args());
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

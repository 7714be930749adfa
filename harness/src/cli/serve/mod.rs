//! `tribunal serve`: shows the runs of a store as web pages.
//!
//! Pages are meant for this machine's user. A page of another site must not read them, even if its name points to this
//! address (DNS rebinding), so requests must name an address or localhost as host, and their own site as origin. Runs are
//! looked up in the list of the store, so that no path leads out of it. Nor may a link: stores are downloaded from others.

mod pages;

use crate::check::analyze::{self, Analysis};
use crate::check::rules;
use crate::cli::args::ServeArgs;
use crate::cli::exit::Exit;
use crate::cli::terminal;
use crate::explore::sweep::kept_runs;
use crate::report::results;
use crate::store::runs::{self, ListedRun};
use bytes::Bytes;
use cluster::HarnessError;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, HeaderValue, LOCATION, ORIGIN, REFRESH,
};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Builder;

/// The largest request with the name of a run.
const MAX_FORM: usize = 64 << 10;
/// The time limit for checking a run in progress.
const LIVE_BUDGET: Duration = Duration::from_secs(5);
/// The pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);
/// How far below a run directory its pages read: `nodes/n1/node.log`.
const LOG_DEPTH: usize = 3;
/// The files of a run that can be read.
const FILES: [&str; 9] = [
    "test.json",
    "plan.json",
    "history.jsonl",
    "verdict.json",
    "junit.xml",
    "operations.json",
    "observations.json",
    "evidence.jsonl",
    "bug.tribunal",
];

/// Shows the runs of a store as web pages, until the program is ended. Returns only after an error: `Exit::Usage` if the server
/// cannot accept connections at the address of `--listen`, and `Exit::Harness` if it cannot start.
pub fn serve(args: &ServeArgs) -> Exit {
    let runtime = match Builder::new_multi_thread().worker_threads(2).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            return terminal::fail(&HarnessError::new("start the web server", error), Exit::Harness);
        }
    };
    match runtime.block_on(accept(Arc::new(args.clone()))) {
        Ok(()) => Exit::Valid,
        Err(error) => {
            let error = HarnessError::new(format!("listen on {}", args.listen), error);
            terminal::fail(&error.advise("Choose another address or port with --listen."), Exit::Usage)
        }
    }
}

async fn accept(args: Arc<ServeArgs>) -> io::Result<()> {
    let listener = TcpListener::bind(args.listen).await?;
    terminal::print(&format!(
        "http://{}/ shows the runs in {}\n",
        listener.local_addr()?,
        args.store.display()
    ));
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                // For example because too many files are open, until other connections end.
                terminal::warn(&format!("cannot accept a connection, will try again: {error}"));
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let args = Arc::clone(&args);
        let answer = service_fn(move |request| answer(Arc::clone(&args), request));
        // An error of one connection does not affect the others.
        tokio::spawn(
            async move { http1::Builder::new().serve_connection(TokioIo::new(stream), answer).await },
        );
    }
}

type PageResponse = Response<Full<Bytes>>;

async fn answer(args: Arc<ServeArgs>, request: Request<Incoming>) -> Result<PageResponse, Infallible> {
    let (head, body) = request.into_parts();
    if let Err(why) = check_site(&head.headers) {
        return Ok(text(StatusCode::FORBIDDEN, why));
    }
    let form = match head.method {
        Method::GET => None,
        Method::POST => match Limited::new(body, MAX_FORM).collect().await {
            Ok(body) => Some(body.to_bytes()),
            Err(_) => return Ok(text(StatusCode::BAD_REQUEST, "the request was cut off or is too large")),
        },
        _ => return Ok(not_allowed("only GET is supported, and POST to delete runs")),
    };
    let (path, query) = (head.uri.path().to_owned(), head.uri.query().unwrap_or_default().to_owned());
    // Reading a store and drawing a page would block other connections.
    let page = tokio::task::spawn_blocking(move || match &form {
        Some(form) => delete(&args, &path, form),
        None => page(&args, &path, &query),
    });
    let failed = "this page could not be created; `tribunal serve` has printed the error";
    Ok(page.await.unwrap_or_else(|_| text(StatusCode::INTERNAL_SERVER_ERROR, failed)))
}

/// Refuses requests on behalf of other sites.
fn check_site(headers: &HeaderMap) -> Result<(), &'static str> {
    let value = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let host = value(HOST).unwrap_or_default();
    let name = host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|c| c.is_ascii_digit()));
    let name = name.map_or(host, |(name, _)| name).trim_matches(['[', ']']);
    if name != "localhost" && name.parse::<IpAddr>().is_err() {
        return Err("open this page by its address, such as http://127.0.0.1:8474/, not by a name");
    }
    match value(ORIGIN) {
        Some(origin) if origin != format!("http://{host}") => Err("the request comes from another site"),
        _ => Ok(()),
    }
}

fn page(args: &ServeArgs, path: &str, query: &str) -> PageResponse {
    let path = pages::decoded(path);
    let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    let page = match parts.as_slice() {
        [] => list(args, query),
        ["compare"] => compare(args, query),
        ["run", place @ .., file] if FILES.contains(file) => {
            let run = find(args, &place.join("/"));
            run.map(|run| run.map_or_else(missing, |run| run_file(args, &run, file)))
        }
        ["run", place @ ..] => {
            let run = find(args, &place.join("/"));
            run.map(|run| run.map_or_else(missing, |run| run_page(args, &run)))
        }
        _ => Ok(missing()),
    };
    page.unwrap_or_else(|error| text(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()))
}

/// Returns the list of the runs of a sweep, if `query` names one, or else of all other runs and all sweeps.
fn list(args: &ServeArgs, query: &str) -> Result<PageResponse, HarnessError> {
    if let Some((_, name)) = form_urlencoded::parse(query.as_bytes()).find(|(field, _)| field == "sweep") {
        let Some(sweep) = find_sweep(args, &name)? else { return Ok(missing()) };
        return Ok(html(pages::list(&kept_runs::of_sweep(&sweep)?, &[], query, args)));
    }
    let (runs, sweeps) = (runs::all(&args.store)?, kept_runs::sweeps(&args.store)?);
    let sweeps = sweeps.iter().map(|sweep| kept_runs::of_sweep(sweep)).collect::<Result<Vec<_>, _>>()?;
    Ok(match runs.is_empty() && sweeps.iter().all(Vec::is_empty) {
        true => reloaded(html(pages::no_runs(args))),
        false => html(pages::list(&runs, &sweeps, query, args)),
    })
}

/// Returns the two runs that `query` names, side by side.
fn compare(args: &ServeArgs, query: &str) -> Result<PageResponse, HarnessError> {
    let chosen = form_urlencoded::parse(query.as_bytes()).filter(|(field, _)| field == "run").take(2);
    let runs = chosen.map(|(_, place)| find(args, &place)).collect::<Result<Vec<_>, _>>()?;
    let runs: Vec<ListedRun> = runs.into_iter().flatten().collect();
    if let Some(file) = runs.iter().find_map(|run| outside(args, &run.run_directory.path, LOG_DEPTH)) {
        return Ok(refused(&file));
    }
    Ok(html(pages::comparison(&runs, args)))
}

/// Finds a run by its place in the store, also one of a sweep.
fn find(args: &ServeArgs, place: &str) -> Result<Option<ListedRun>, HarnessError> {
    let runs = match find_sweep(args, place.split('/').next().unwrap_or_default())? {
        Some(sweep) => kept_runs::of_sweep(&sweep)?,
        None => runs::all(&args.store)?,
    };
    Ok(runs.into_iter().find(|run| pages::place(&run.run_directory.path, args) == place))
}

/// Finds the directory of a sweep by its name.
fn find_sweep(args: &ServeArgs, name: &str) -> Result<Option<PathBuf>, HarnessError> {
    Ok(kept_runs::sweeps(&args.store)?.into_iter().find(|sweep| pages::place(sweep, args) == name))
}

/// Returns a file of a run as text.
fn run_file(args: &ServeArgs, run: &ListedRun, name: &str) -> PageResponse {
    let path = run.run_directory.path.join(name);
    if let Some(file) = outside(args, &path, 0) {
        return refused(&file);
    }
    match fs::read(path) {
        Ok(bytes) => respond(StatusCode::OK, "text/plain; charset=utf-8", bytes),
        Err(_) => missing(),
    }
}

/// Returns the report of a run; of a run in progress, a new one that is loaded again every few seconds.
fn run_page(args: &ServeArgs, run: &ListedRun) -> PageResponse {
    let stored = run.run_directory.path.join(results::PAGE);
    if run.verdict.is_some()
        && outside(args, &stored, 0).is_none()
        && let Ok(bytes) = fs::read(stored)
    {
        // The file may be from a stranger. With an origin of its own, its scripts can neither read nor delete other runs.
        let mut response = respond(StatusCode::OK, "text/html; charset=utf-8", bytes);
        response
            .headers_mut()
            .append(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox allow-scripts"));
        return response;
    }
    if let Some(file) = outside(args, &run.run_directory.path, LOG_DEPTH) {
        return refused(&file);
    }
    let checked = analyze::read(&run.run_directory.history_path()).and_then(|(history, torn)| {
        let analysis = rules::analyze_run(&run.run_directory, &run.test, &history, LIVE_BUDGET)?;
        Ok((Analysis { torn, ..analysis }, history))
    });
    let page = checked.map_err(|error| error.to_string()).and_then(|(analysis, history)| {
        let page = results::page(&run.run_directory, &run.test).render(&analysis, &history);
        page.map_err(|error| error.to_string())
    });
    let response = match page {
        Ok(page) => html(page),
        Err(why) => text(StatusCode::OK, &format!("There is nothing to show yet: {why}")),
    };
    if run.verdict.is_none() { reloaded(response) } else { response }
}

/// Returns `path`, or a path up to `depth` levels below it, that leads out of the store or is no plain file, such as a pipe.
fn outside(args: &ServeArgs, path: &Path, depth: usize) -> Option<PathBuf> {
    let real = path.canonicalize().ok()?;
    let is_inside = args.store.canonicalize().is_ok_and(|store| real.starts_with(store));
    if !is_inside || real.metadata().is_ok_and(|file| !file.is_file() && !file.is_dir()) {
        return Some(path.to_owned());
    }
    let below = depth.checked_sub(1)?;
    // A node may keep sockets beside its log, and its disk may not answer.
    let is_read = |entry: &fs::DirEntry| below > 0 || entry.file_name() == "node.log";
    fs::read_dir(path).ok()?.flatten().filter(is_read).find_map(|entry| outside(args, &entry.path(), below))
}

fn refused(file: &Path) -> PageResponse {
    text(
        StatusCode::FORBIDDEN,
        &format!("{} is not shown: it is no plain file within the store", file.display()),
    )
}

/// Lets the browser load a page again every few seconds.
fn reloaded(mut response: PageResponse) -> PageResponse {
    response.headers_mut().insert(REFRESH, HeaderValue::from_static("5"));
    response
}

/// Deletes the run that a form names.
fn delete(args: &ServeArgs, path: &str, form: &[u8]) -> PageResponse {
    if path != "/delete" {
        return not_allowed("only /delete accepts POST; open other pages with GET");
    }
    if !args.allow_delete {
        return text(StatusCode::FORBIDDEN, "start `tribunal serve` with --allow-delete to delete runs");
    }
    // Runs that are selected for comparison are in the form too, under another name.
    let name = form_urlencoded::parse(form).find(|(field, _)| field == "delete").map(|(_, name)| name);
    let Ok(Some(run)) = find(args, &name.unwrap_or_default()) else { return missing() };
    if let Err(error) = run.delete() {
        return text(StatusCode::CONFLICT, &error.to_string());
    }
    let mut response = text(StatusCode::SEE_OTHER, "deleted");
    let list = HeaderValue::from_str(&pages::list_address(&run.store, args));
    response.headers_mut().insert(LOCATION, list.unwrap_or(HeaderValue::from_static("/")));
    response
}

/// Refuses the method of a request.
fn not_allowed(why: &str) -> PageResponse {
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, why);
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
    response
}

fn missing() -> PageResponse {
    text(StatusCode::NOT_FOUND, "there is no such run or page")
}

fn text(status: StatusCode, text: &str) -> PageResponse {
    respond(status, "text/plain; charset=utf-8", text.as_bytes().to_vec())
}

fn html(page: String) -> PageResponse {
    respond(StatusCode::OK, "text/html; charset=utf-8", page.into_bytes())
}

fn respond(status: StatusCode, kind: &'static str, bytes: Vec<u8>) -> PageResponse {
    // Report pages have their style and script in themselves and unpack their data from an address of the kind `data:`.
    let policy = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src data:; \
                  frame-src 'self'; frame-ancestors 'self'; form-action 'self'";
    let mut response = Response::new(Full::new(Bytes::from(bytes)));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    for (name, value) in [
        (CONTENT_TYPE, kind),
        (CONTENT_SECURITY_POLICY, policy),
        (CACHE_CONTROL, "no-store"),
        (hyper::header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (hyper::header::HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_sites_are_refused() {
        for (host, origin, allowed) in [
            ("127.0.0.1:8474", None, true),
            ("localhost:8474", Some("http://localhost:8474"), true),
            ("[::1]:8474", None, true),
            ("192.168.0.7", None, true),
            ("rebound.example:8474", None, false),
            ("localhost.example", None, false),
            ("127.0.0.1:8474", Some("http://evil.example"), false),
            ("127.0.0.1:8474", Some("null"), false),
            ("", None, false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(HOST, HeaderValue::from_static(host));
            origin.map(|origin| headers.insert(ORIGIN, HeaderValue::from_static(origin)));
            assert_eq!(check_site(&headers).is_ok(), allowed, "{host} {origin:?}");
        }
    }
}

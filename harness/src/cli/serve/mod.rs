//! `tribunal serve`: shows the runs of a store as web pages.
//!
//! A *store* is the directory of recorded runs, and the *place* of a run is its path in the store, such as
//! `raft-register/20260314T092653.589`. Three checks protect the store:
//!
//! * [`admission`] decides which clients get an answer.
//! * The `Host` header must be an IP address or localhost, and an `Origin` header must match it. Otherwise
//!   another site could read pages through an admitted browser, for example by DNS rebinding.
//! * Runs are looked up in the listing of the store, so that no requested path leads out of the store.

mod admission;
mod overview;
mod pages;
mod peer;

use crate::cli::args::ServeArgs;
use crate::cli::exit::{Exit, Failure};
use crate::cli::terminal;
use admission::{Admission, Keys};
use bytes::Bytes;
use cluster::HarnessError;
use explore::sweep::kept_runs;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, HeaderName, HeaderValue, LOCATION,
    ORIGIN, REFRESH,
};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use pages::Site;
use peer::Connection;
use runner::check::analyze::{self, Analysis};
use runner::check::rules;
use runner::report::results;
use runner::spec::secrets;
use runner::store::files;
use runner::store::live_secrets;
use runner::store::run_directory::{CHECKS_FILE, HISTORY_FILE};
use runner::store::runs::{self, ListedRun};
use std::convert::Infallible;
use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Builder;

/// The size limit in bytes for the body of a POST, which names the run to delete.
const MAX_FORM: usize = 64 << 10;
/// The time limit for checking a run in progress.
const LIVE_BUDGET: Duration = Duration::from_secs(5);
/// The pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);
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

/// Shows the runs of a store as web pages, until the program is ended. Returns only after an error:
/// `Exit::Usage` if the server cannot accept connections at the address of `--listen`, and `Exit::Harness` if
/// it cannot start.
pub fn serve(args: &ServeArgs) -> Result<Exit, Failure> {
    terminal::start_logging();
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let (runtime, keys) = runtime
        .and_then(|runtime| Ok((runtime, Keys::new()?)))
        .map_err(|error| Failure::harness(HarnessError::new("start the web server", error)))?;

    runtime.block_on(accept(Arc::new(Server { args: args.clone(), keys }))).map_err(|error| {
        let error = HarnessError::new(format!("listen on {}", args.listen), error);
        Failure::usage(error.advise("Choose another address or port with --listen."))
    })?;
    Ok(Exit::Valid)
}

/// What all connections share.
struct Server {
    args: ServeArgs,
    keys: Keys,
}

async fn accept(server: Arc<Server>) -> io::Result<()> {
    let listener = TcpListener::bind(server.args.listen).await?;
    let address = listener.local_addr()?;
    let key = server.keys.of_store();
    terminal::print(&format!("http://{address}/{key}/ shows the runs in {}\n", server.args.store.display()));

    loop {
        let (stream, client) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // For example because too many files are open, until other connections end.
                terminal::warn(&format!("cannot accept a connection, will try again: {error}"));
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let connection = Connection { client, server: stream.local_addr().unwrap_or(address) };
        let server = Arc::clone(&server);
        let answer = service_fn(move |request| answer(Arc::clone(&server), connection, request));
        // An error of one connection does not affect the others.
        tokio::spawn(
            async move { http1::Builder::new().serve_connection(TokioIo::new(stream), answer).await },
        );
    }
}

type PageResponse = Response<Full<Bytes>>;

async fn answer(
    server: Arc<Server>,
    connection: Connection,
    request: Request<Incoming>,
) -> Result<PageResponse, Infallible> {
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
    let path = head.uri.path().to_owned();
    let query = head.uri.query().unwrap_or_default().to_owned();
    // Reading a store and drawing a page would block other connections.
    let page =
        tokio::task::spawn_blocking(move || admit(&server, connection, &path, &query, form.as_deref()));
    let failed = "this page could not be created; `tribunal serve` has printed the error";
    Ok(page.await.unwrap_or_else(|_| text(StatusCode::INTERNAL_SERVER_ERROR, failed)))
}

/// Refuses requests on behalf of other sites.
fn check_site(headers: &HeaderMap) -> Result<(), &'static str> {
    let host = header_text(headers, HOST).unwrap_or_default();
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let name = name.trim_matches(['[', ']']);
    if name != "localhost" && name.parse::<IpAddr>().is_err() {
        return Err("open this page by its address, such as http://127.0.0.1:8474/, not by a name");
    }
    match header_text(headers, ORIGIN) {
        Some(origin) if origin != format!("http://{host}") => Err("the request comes from another site"),
        _ => Ok(()),
    }
}

fn header_text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// What a path requests.
enum Route<'p> {
    List,
    Compare,
    Delete,
    /// The page of the run at a place, or one of its files.
    Run {
        place: String,
        file: Option<&'p str>,
    },
    Unknown,
}

/// Splits a path into its key, which is empty if it has none, and its route.
fn route(path: &str) -> (&str, Route<'_>) {
    let mut parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    let key = if parts.first().is_some_and(|first| admission::is_key(first)) { parts.remove(0) } else { "" };

    let route = match parts.as_slice() {
        [] => Route::List,
        ["compare"] => Route::Compare,
        ["delete"] => Route::Delete,
        ["run", place @ .., file] if FILES.contains(file) => {
            Route::Run { place: place.join("/"), file: Some(file) }
        }
        ["run", place @ ..] => Route::Run { place: place.join("/"), file: None },
        _ => Route::Unknown,
    };
    (key, route)
}

/// Answers a request if its client is admitted. Only a POST has a `form`.
fn admit(
    server: &Server,
    connection: Connection,
    path: &str,
    query: &str,
    form: Option<&[u8]>,
) -> PageResponse {
    let Server { args, keys } = server;
    let path = pages::decoded(path);
    let (key, route) = route(&path);
    let place = if let Route::Run { place, .. } = &route { Some(place.as_str()) } else { None };
    let Some(admission) = Admission::of(keys, key, place, connection, &args.store) else {
        return text(StatusCode::FORBIDDEN, "open the whole address that `tribunal serve` has printed");
    };

    let keys = if admission == Admission::Key { Some(keys) } else { None };
    let site = Site { args, keys, may_delete: admission != Admission::Reader };
    let page = match (route, form) {
        (Route::Delete, Some(form)) => Ok(delete(&site, form)),
        (_, Some(_)) => Ok(not_allowed("only /delete accepts POST; open other pages with GET")),
        (Route::List, None) => list(&site, query),
        (Route::Compare, None) => compare(&site, query),
        (Route::Run { place, file }, None) => {
            find(args, &place).map(|run| match (run.inspect(remember_secrets), file) {
                (Some(run), Some(file)) => run_file(&run, file),
                (Some(run), None) => run_page(&run),
                (None, _) => missing(),
            })
        }
        (Route::Delete | Route::Unknown, None) => Ok(missing()),
    };
    page.unwrap_or_else(|error| text(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()))
}

/// Returns the list of the runs of a sweep, if `query` names one, or else of all other runs and all sweeps.
fn list(site: &Site<'_>, query: &str) -> Result<PageResponse, HarnessError> {
    let args = site.args;
    if let Some((_, name)) = form_urlencoded::parse(query.as_bytes()).find(|(field, _)| field == "sweep") {
        let Some(sweep) = find_sweep(args, &name)? else { return Ok(missing()) };
        let runs = kept_runs::of_sweep(&sweep)?;
        let findings = pages::findings(&sweep, site);
        return Ok(html(pages::list(&runs, &[], query, site, &findings)));
    }

    let runs = runs::all(&args.store)?;
    let mut sweeps = Vec::new();
    for directory in kept_runs::sweeps(&args.store)? {
        let runs = kept_runs::of_sweep(&directory)?;
        sweeps.push((directory, runs));
    }
    if runs.is_empty() && sweeps.is_empty() {
        return Ok(reloaded(html(pages::no_runs(args))));
    }
    Ok(html(pages::list(&runs, &sweeps, query, site, &overview::html(&runs, &sweeps, site))))
}

/// Returns the two runs that `query` names, side by side.
fn compare(site: &Site<'_>, query: &str) -> Result<PageResponse, HarnessError> {
    let chosen = form_urlencoded::parse(query.as_bytes()).filter(|(field, _)| field == "run").take(2);
    let mut runs = Vec::new();
    for (_, place) in chosen {
        if let Some(run) = find(site.args, &place)? {
            runs.push(run);
        }
    }
    Ok(html(pages::comparison(&runs, site)))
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

/// Keeps the secrets of a run in progress out of all pages. The files of other runs are masked already.
fn remember_secrets(run: &ListedRun) {
    let Some(of_test) = live_secrets::of(&run.run_directory) else { return };
    secrets::remember(&match analyze::read_recorded(&run.run_directory) {
        Ok((history, _)) => of_test.with_tokens(&history),
        Err(_) => of_test,
    });
}

/// Returns a file of a run as text.
fn run_file(run: &ListedRun, name: &str) -> PageResponse {
    match files::open_large(&run.run_directory.path, name).and_then(|file| files::read_all(&file)) {
        Ok(bytes) => respond(
            StatusCode::OK,
            "text/plain; charset=utf-8",
            secrets::known().masked_bytes(&bytes).into_owned(),
        ),
        Err(error) if error.kind() == io::ErrorKind::NotFound => missing(),
        Err(error) => refused(&error),
    }
}

/// Returns the report page of a run. For a run in progress, the page is rendered anew and reloads every few
/// seconds.
fn run_page(run: &ListedRun) -> PageResponse {
    let directory = &run.run_directory.path;
    if run.verdict.is_some() {
        match files::read(directory, results::PAGE) {
            Ok(bytes) => return stored_page(bytes),
            Err(error) if files::is_refusal(&error) => return refused(&error),
            Err(_) => {}
        }
    }

    if let Err(error) = files::open_large(directory, HISTORY_FILE)
        && files::is_refusal(&error)
    {
        return refused(&error);
    }
    if let Err(error) = files::vet(directory, CHECKS_FILE) {
        return refused(&error);
    }
    let response = match check_and_render(run) {
        Ok(page) => html(page),
        Err(why) => text(StatusCode::OK, &format!("There is nothing to show yet: {why}")),
    };
    if run.verdict.is_none() { reloaded(response) } else { response }
}

/// Returns a report page from a run directory. The file may be from a stranger, so it gets an origin of its
/// own, from which its scripts can neither read nor delete other runs.
fn stored_page(bytes: Vec<u8>) -> PageResponse {
    let mut response = respond(StatusCode::OK, "text/html; charset=utf-8", bytes);
    let sandbox = HeaderValue::from_static("sandbox allow-scripts");
    response.headers_mut().append(CONTENT_SECURITY_POLICY, sandbox);
    response
}

/// Checks the history that a run has recorded so far, and returns a new report page.
fn check_and_render(run: &ListedRun) -> Result<String, Box<dyn Error>> {
    let (history, torn) = analyze::read_recorded(&run.run_directory)?;
    let analysis = rules::analyze_run(&run.run_directory, &run.test, &history, LIVE_BUDGET)?;
    let analysis = Analysis { torn, ..analysis };
    Ok(results::page(&run.run_directory, &run.test).render(&analysis, &history)?)
}

fn refused(error: &io::Error) -> PageResponse {
    text(StatusCode::FORBIDDEN, &format!("this is not shown: {error}"))
}

/// Lets the browser load a page again every few seconds.
fn reloaded(mut response: PageResponse) -> PageResponse {
    response.headers_mut().insert(REFRESH, HeaderValue::from_static("5"));
    response
}

/// Deletes the run that a form names.
fn delete(site: &Site<'_>, form: &[u8]) -> PageResponse {
    let args = site.args;
    if !site.may_delete {
        return text(
            StatusCode::FORBIDDEN,
            "to delete runs, open the whole address that `tribunal serve` has printed",
        );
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
    let list = HeaderValue::from_str(&pages::list_address(&run.store, site));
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
    // Report pages have inline styles and scripts, and load their data from a `data:` URL.
    let policy = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src data:; \
                  frame-src 'self'; frame-ancestors 'self'; form-action 'self'";
    let mut response = Response::new(Full::new(Bytes::from(bytes)));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    for (name, value) in [
        (CONTENT_TYPE, kind),
        (CONTENT_SECURITY_POLICY, policy),
        (CACHE_CONTROL, "no-store"),
        // The address of the list may have the key, which the page of a run must not learn.
        (hyper::header::REFERRER_POLICY, "strict-origin"),
        (hyper::header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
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

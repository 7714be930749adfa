//! The pages of `tribunal serve`.

use crate::stale_read;
use crate::test_program::{Finish, run, run_line, tribunal};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// Records a valid run in a store.
fn record(store: &Path) {
    run_line("test raft --on sim --time-limit 3s --seed 1", store).assert_code(0);
}

/// Returns the rest of the first link in a page that begins so.
fn link_in<'p>(page: &'p str, beginning: &str) -> &'p str {
    let rest = page.split(&format!("<a href=\"{beginning}")).nth(1);
    rest.and_then(|rest| rest.split('"').next()).unwrap_or_else(|| panic!("{page}"))
}

/// A server that ends with the test.
pub struct Server {
    child: Child,
    address: String,
    /// The path of the printed address.
    path: String,
}

impl Server {
    fn start(store: &TempDir, options: &[&str]) -> Server {
        Server::of(tribunal(&[&["serve", "--listen", "127.0.0.1:0"], options].concat(), store.path()))
    }

    /// Starts a server with this command, and reads its address.
    pub fn of(mut command: Command) -> Server {
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the program starts");
        let mut line = String::new();
        let output = child.stdout.take().expect("it is piped");
        BufReader::new(output).read_line(&mut line).expect("it prints its address");
        let printed = line.trim_start_matches("http://").split(' ').next().expect("it has an address");
        let (address, path) = printed.split_at(printed.find('/').expect("it has a path"));
        Server { child, address: address.to_owned(), path: path.to_owned() }
    }

    /// Sends a request with these additional headers. Returns the status and the whole response.
    fn request(&self, line: &str, headers: &str, body: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(&self.address).expect("it listens");
        let host =
            if headers.contains("Host:") { String::new() } else { format!("Host: {}\r\n", self.address) };
        let length = body.len();
        write!(
            stream,
            "{line} HTTP/1.1\r\n{host}{headers}Connection: close\r\nContent-Length: {length}\r\n\r\n{body}"
        )
        .expect("it reads");
        let mut response = Vec::new();
        stream.read_to_end(&mut response).expect("it answers");
        let response = String::from_utf8_lossy(&response).into_owned();
        let status = response.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("it has a status");
        (status, response)
    }

    pub fn get(&self, path: &str) -> (u16, String) {
        self.request(&format!("GET {path}"), "", "")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

#[test]
fn runs_are_listed_shown_and_deleted_only_if_allowed() {
    let store = TempDir::new().expect("there is a temporary directory");
    for seed in ["1", "2"] {
        let args = ["test", "raft", "--on", "sim", "--time-limit", "3s", "--seed", seed];
        assert_eq!(run(&args, store.path()).code, Some(0));
    }
    let latest = fs::canonicalize(store.path().join("latest")).expect("there is a run");
    let place =
        format!("raft-register/{}", latest.file_name().and_then(|name| name.to_str()).expect("it is text"));
    let server = Server::start(&store, &[]);
    let (status, list) = server.get("/");
    assert!(status == 200 && list.contains(&place) && !list.contains("/delete"), "{list}");
    assert!(!server.get("/?verdict=invalid").1.contains(&place));
    let (status, page) = server.get(&format!("/run/{place}"));
    assert!(status == 200 && page.contains("valid: raft on sim"), "{}", &page[..500]);
    assert!(page.contains("content-security-policy: sandbox allow-scripts\r\n"), "{}", &page[..500]);
    assert!(server.get(&format!("/run/{place}/history.jsonl")).1.contains("tribunal_history"));
    for path in
        ["/run/../../etc/passwd", "/run/raft-register/..", &format!("/run/{place}/..%2f..%2fsecret"), "/x"]
    {
        assert_eq!(server.get(path).0, 404, "{path}");
    }
    assert_eq!(server.request("GET /", "Host: rebound.example\r\n", "").0, 403);
    assert_eq!(server.request("GET /", "Origin: http://other.example\r\n", "").0, 403);
    let form = format!("delete={place}");
    assert_eq!(server.request("POST /delete", "", &form).0, 403, "it is not allowed");
    let (status, response) = server.request("POST /compare", "", &form);
    assert!(status == 405 && response.contains("only /delete accepts POST"), "{response}");
    drop(server);

    let server = Server::start(&store, &["--allow-delete"]);
    assert_eq!(server.request("POST /delete", "Origin: http://other.example\r\n", &form).0, 403);
    assert!(latest.exists());
    // A run that is only selected for comparison stays.
    let other = fs::read_dir(store.path().join("raft-register")).expect("there are runs").flatten();
    let other = other.map(|entry| entry.path()).find(|path| !path.is_symlink() && *path != latest);
    let other = other.expect("there are two runs");
    let selected = other.strip_prefix(store.path()).expect("it is in the store").display().to_string();
    assert_eq!(server.request("POST /delete", "", &format!("run={selected}&{form}")).0, 303);
    assert!(!latest.exists() && other.exists());
}

#[test]
fn a_run_in_a_renamed_directory_is_shown() {
    let store = TempDir::new().expect("there is a temporary directory");
    record(store.path());
    let latest = fs::canonicalize(store.path().join("latest")).expect("there is a run");
    fs::rename(&latest, latest.with_file_name("50 % slower + #7")).expect("the store is ours");
    let server = Server::start(&store, &[]);
    let (_, list) = server.get("/");
    let address = link_in(&list, "");
    let (status, page) = server.get(address);
    assert!(status == 200 && page.contains("valid: raft on sim"), "{address}");
}

#[test]
fn a_server_shows_runs_as_soon_as_there_is_a_store() {
    let directory = TempDir::new().expect("there is a temporary directory");
    let store = directory.path().join("store");
    let server = Server::of(tribunal(&["serve", "--listen", "127.0.0.1:0"], &store));
    let is_empty = || {
        let (status, page) = server.get("/");
        let hint = format!("stores them in <code>{}</code>", store.display());
        assert!(status == 200 && page.contains("refresh: 5") == page.contains(&hint), "{page}");
        page.contains(&hint)
    };
    assert!(is_empty(), "there is no store");
    record(&store);
    assert!(!is_empty() && server.get("/").1.contains("raft-register/"));
    fs::remove_dir_all(&store).expect("it is ours");
    assert!(is_empty(), "the store was removed");
    // For a command, a store that does not exist is misspelt.
    run(&["runs"], &store).assert_err(254, &["--store DIR"]);
}

#[test]
fn the_first_page_begins_with_the_findings_and_promises_of_all_runs() {
    let store = TempDir::new().expect("there is a temporary directory");
    for _ in 0..2 {
        stale_read::record(store.path());
    }
    assert_eq!(run(&stale_read::valid_twin(), store.path()).code, Some(0));

    let (_, page) = Server::start(&store, &[]).get("/");

    let (findings, rest) = page.split_once("<h2>Promises</h2>").expect("it has promises");
    assert!(findings.contains(">2 runs<") && findings.contains("stale read</a>"), "{findings}");
    let row = |label: &str, system: &str| {
        let mut rows = rest.lines().filter(|row| row.contains(&format!(">{label}</span>")));
        rows.find(|row| row.contains(system)).unwrap_or_default()
    };
    assert!(row("invalid", "<b>raft with the bug").contains("linearizable (2 of 2)"), "{rest}");
    assert!(row("valid", "<b>raft</b>").contains("linearizable (1 of 1)"), "{rest}");
    assert_eq!(row("invalid", "<b>raft</b>"), "");
}

#[test]
fn the_runs_of_a_sweep_have_a_list_of_their_own() {
    let store = TempDir::new().expect("there is a temporary directory");
    assert_eq!(run(&stale_read::sweep(), store.path()).code, Some(1));
    let server = Server::start(&store, &["--allow-delete"]);
    let (_, all) = server.get("/");
    let sweep = link_in(&all, "/?sweep=");
    assert!(all.contains("<td>1 invalid</td>") && !all.contains("/run/"), "{all}");
    let (_, runs) = server.get(&format!("/?sweep={sweep}"));
    let run = link_in(&runs, "/run/");
    assert!(run.starts_with(&format!("{sweep}/runs/1/raft-register/")), "{run}");
    let (status, page) = server.get(&format!("/run/{run}"));
    assert!(status == 200 && page.contains("invalid: raft with the bug"), "{}", &page[..500]);
    assert!(server.get(&format!("/run/{run}/history.jsonl")).1.contains("tribunal_history"));
    for path in ["/run/../runs/1", "/?sweep=..", "/?sweep=", &format!("/run/{sweep}")] {
        assert_eq!(server.get(path).0, 404, "{path}");
    }
    let (status, response) = server.request("POST /delete", "", &format!("delete={run}"));
    assert!(status == 303 && response.contains(&format!("location: /?sweep={sweep}\r\n")), "{response}");
    assert!(!store.path().join(run).exists() && store.path().join(sweep).join("results.jsonl").exists());
}

#[test]
fn an_unfinished_run_is_shown_and_loaded_again() {
    let store = TempDir::new().expect("there is a temporary directory");
    record(store.path());
    // As it is while the run is in progress.
    let latest = fs::canonicalize(store.path().join("latest")).expect("there is a run");
    for file in ["verdict.json", "report.html"] {
        fs::remove_file(latest.join(file)).expect("it was written");
    }
    let history = fs::read(latest.join("history.jsonl")).expect("there is a history");
    fs::write(latest.join("history.jsonl"), &history[..history.len() / 2]).expect("the store is ours");
    let server = Server::start(&store, &[]);
    let name = latest.file_name().and_then(|name| name.to_str()).expect("it is text");
    let (status, page) = server.get(&format!("/run/raft-register/{name}"));
    assert!(
        status == 200 && page.contains("refresh: 5") && page.contains("unknown: raft on sim"),
        "{}",
        &page[..500]
    );
}

#[test]
fn a_server_with_too_many_connections_accepts_others_later() {
    let store = TempDir::new().expect("there is a temporary directory");
    let script = "ulimit -n 64; exec \"$0\" serve --listen 127.0.0.1:0";
    let mut command = Command::new("bash");
    command.args(["-c", script, env!("CARGO_BIN_EXE_tribunal")]).env("TRIBUNAL_STORE", store.path());
    command.stderr(Stdio::piped());
    let mut server = Server::of(command);
    let connect = |_| TcpStream::connect(&server.address).expect("it listens");
    let connections: Vec<TcpStream> = (0..80).map(connect).collect();
    let mut errors = BufReader::new(server.child.stderr.take().expect("it is piped"));
    let mut warning = String::new();
    errors.read_line(&mut warning).expect("it prints a warning");
    assert!(warning.contains("Too many open files"), "{warning}");
    drop(connections);
    assert_eq!(server.get("/").0, 200);
}

#[test]
fn links_do_not_lead_out_of_the_store() {
    let [store, outside] = [(); 2].map(|()| TempDir::new().expect("there is a temporary directory"));
    assert_eq!(run(&stale_read::valid_twin(), store.path()).code, Some(0));
    let place = fs::read_link(store.path().join("latest")).expect("there is a run");
    let directory = store.path().join(&place);
    let secret = outside.path().join("node.log");
    fs::write(&secret, "sesame").expect("it can be written");
    let link = |to: &Path, name: &str| {
        let _missing = fs::remove_file(directory.join(name));
        std::os::unix::fs::symlink(to, directory.join(name)).expect("the store is ours");
    };
    let server = Server::start(&store, &[]);
    let status = |file: &str| server.get(&format!("/run/{}/{file}", place.display())).0;
    link(&secret, "operations.json");
    link(&directory.join("plan.json"), "bug.tribunal");
    assert_eq!([status("operations.json"), status("bug.tribunal"), status("")], [403, 200, 200]);
    fs::remove_file(directory.join("operations.json")).expect("it is there");
    link(&secret, "report.html");
    assert_eq!(status(""), 403);
    fs::remove_file(directory.join("report.html")).expect("it is there");
    assert_eq!(status(""), 200);
    link(&secret, "history.jsonl");
    assert_eq!([status(""), status("history.jsonl")], [403, 403]);
}

#[test]
fn the_links_behind_the_printed_address_have_keys() {
    let store = TempDir::new().expect("there is a temporary directory");
    run_line("test raft --on sim --time-limit 1s --seed 1", store.path());
    let server = Server::start(&store, &["--allow-delete"]);

    let (_, list) = server.get(&server.path);
    assert!(list.contains(&format!("formaction=\"{}delete\"", server.path)), "{list}");
    let address = link_in(&list, "");
    let (key, place) = address.split_once("/run/").expect("it is the address of a run");
    assert!(!key.is_empty() && !server.path.starts_with(key), "scripts of the page can read {address}");
    assert_eq!(server.get(address).0, 200);

    let (status, response) =
        server.request(&format!("POST {}delete", server.path), "", &format!("delete={place}"));
    assert!(status == 303 && response.contains(&format!("location: {}\r\n", server.path)), "{response}");
}

#[test]
#[ignore = "real: needs root"]
fn another_user_needs_the_printed_address_or_the_right_to_read_the_store() {
    let store = TempDir::new_in("/tmp").expect("there is a temporary directory");
    run_line("test raft --on sim --time-limit 1s --seed 1", store.path());
    let place = fs::read_link(store.path().join("latest")).expect("there is a run").display().to_string();
    let server = Server::start(&store, &["--allow-delete"]);

    let status = |path: &str, options: &[&str]| {
        let mut curl = Command::new("curl");
        curl.args(["-q", "-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}"]).args(options);
        let output = curl.arg(format!("http://{}{path}", server.address)).uid(65534).gid(65534).output();
        String::from_utf8(output.expect("there is curl").stdout).expect("it is a number")
    };
    let statuses = |base: &str| {
        let page = format!("{base}run/{place}");
        let form = format!("delete={place}");
        [status(base, &[]), status(&page, &[]), status(&format!("{base}delete"), &["-d", &form])]
    };
    let change_mode = |mode: &[&str]| {
        Command::new("chmod").args(mode).arg(store.path()).result().assert_code(0);
    };

    change_mode(&["-R", "a+rX"]);
    assert_eq!(statuses("/"), ["200", "200", "403"]);
    change_mode(&["700"]);
    assert_eq!(statuses("/"), ["403", "403", "403"]);
    assert_eq!(statuses(&format!("/{}/", "0".repeat(32))), ["403", "403", "403"]);
    assert_eq!(statuses(&server.path), ["200", "200", "303"]);
}

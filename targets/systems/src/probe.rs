//! Probes: checks of a running node, for example whether it is ready or whether it is the leader.
//!
//! A probe connects to a TCP port, requests a URL, or runs a command, and may require a text in the answer.

use crate::variables::Variables;
use crate::{command, typed};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use history::wording::joined;
use serde::{Deserialize, Deserializer, Serialize};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long a connection or a response may take.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The error message for a probe that has none or several of the three kinds.
const KINDS: &str = "a probe in the definition needs either tcp, http or command";
/// Reading stops once a response is longer than this many bytes.
const MAX_ANSWER: usize = 1 << 20;
/// How long a server has to close the connection after a whole HTTP response. Hand-written servers often keep
/// it open, even for HTTP/1.0.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(1);
/// The most headers of a response whose end is recognised before the server closes the connection.
const MAX_HEADERS: usize = 64;
/// The HTTP statuses that a probe accepts by default.
const USUAL_STATUSES: &[u16] = &[200, 204];
/// How long a command may take. On a busy machine, the start of an interpreter alone can take more than a
/// second.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// A check of a running node, such as whether it is ready or the leader. It succeeds or fails. Exactly one of
/// `tcp`, `http` and `command` is set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Probe {
    /// A port that must accept a connection: its name, its number, or an address with it.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "typed::optional_text")]
    pub tcp: Option<String>,
    /// A text to send to the port `tcp`, which must respond; `None` to connect only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub send: Option<String>,
    /// A URL that begins with `http://`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<String>,
    /// The statuses with which the server of `http` may respond; empty for 200 and 204.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "typed::statuses")]
    pub status: Vec<u16>,
    /// A command that must exit with code 0. It runs in the directory of the definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
    /// A text that the response, or the output of the command, must contain; `None` if any will do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contains: Option<String>,
}

/// Returns the address that the field `tcp` of a probe stands for.
fn port_address(port: &str, variables: &Variables) -> Result<SocketAddr, String> {
    let text = variables.render(port)?;
    let number = history::typed::whole_number(&text).and_then(|number| u16::try_from(number).ok());
    let by_number = number.map(|number| SocketAddr::new(variables.node.ip, number));
    variables.address(&text).or(by_number).or(text.parse().ok()).ok_or_else(|| {
        let known: Vec<&str> = variables.node.port.keys().map(String::as_str).collect();
        format!("tcp = {port:?}: no process has this port; ports: {}", known.join(", "))
    })
}

impl Probe {
    /// Reads a probe of a definition.
    pub(crate) fn read<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Probe>, D::Error> {
        let probe = Probe::deserialize(input)?;
        if !probe.status.is_empty() && probe.http.is_none() {
            return Err(serde::de::Error::custom("`status` needs `http`, the URL to request"));
        }
        Ok(Some(probe))
    }

    /// Returns a probe that succeeds if the port with this name accepts a connection.
    pub fn port(name: &str) -> Probe {
        Probe { tcp: Some(name.to_owned()), ..Probe::default() }
    }

    /// Checks before a test that the probe can succeed, with the variables of an imaginary node.
    ///
    /// # Errors
    /// If it can never succeed, or has an unknown variable.
    pub fn validate(&self, variables: &Variables) -> Result<(), String> {
        let Probe { tcp, send, http, command, contains, .. } = self;
        if let Some(port) = tcp {
            port_address(port, variables)?;
        }

        match (tcp, http, command) {
            (Some(_), None, None) if contains.is_some() && send.is_none() => {
                return Err("`contains` also needs `send`, the text to which the port responds".to_owned());
            }
            (None, Some(_), None) | (None, None, Some(_)) if send.is_some() => {
                return Err("`send` needs `tcp`, the port that receives the text".to_owned());
            }
            (None, Some(url), None) if !variables.render(url)?.starts_with("http://") => {
                return Err(format!(
                    "http = {url:?} does not begin with http://; for TLS, use a `command` such as curl"
                ));
            }
            (None, None, Some(command))
                if command.first().is_none_or(|program| program.trim().is_empty()) =>
            {
                return Err("the program in `command` is empty".to_owned());
            }
            (Some(_), None, None) | (None, Some(_), None) | (None, None, Some(_)) => {}
            _ => return Err(KINDS.to_owned()),
        }

        for text in [send, contains].into_iter().flatten().chain(command.iter().flatten()) {
            variables.render(text)?;
        }
        Ok(())
    }

    /// Makes the check once. `variables` are those of the node, which also have its address.
    ///
    /// # Errors
    /// If the check fails: the reason.
    pub fn check(&self, variables: &Variables) -> Result<(), String> {
        self.for_node(variables)?.answer().map(drop)
    }

    /// Returns the probe of the node with these variables.
    pub(crate) fn for_node(&self, variables: &Variables) -> Result<NodeProbe, String> {
        let send = self.send.as_ref().map(|text| variables.render(text)).transpose()?;
        let expected = self.contains.as_ref().map(|text| variables.render(text)).transpose()?;
        let source = match (&self.tcp, &self.http, &self.command) {
            (Some(port), None, None) => Source::Port(port_address(port, variables)?, send),
            (None, Some(url), None) => Source::Page(variables.render(url)?, self.status.clone()),
            (None, None, Some(command)) => {
                Source::Command(variables.render_all(command)?, variables.home.clone())
            }
            _ => return Err(KINDS.to_owned()),
        };
        Ok(NodeProbe { source, expected })
    }

    /// Returns the command or the URL with the variables of a node, for an error; `None` for a TCP probe.
    pub(crate) fn shown(&self, variables: &Variables) -> Option<String> {
        if let Some(url) = &self.http {
            return Some(format!("GET {}", variables.render(url).ok()?));
        }
        let words = variables.render_all(self.command.as_ref()?).ok()?;
        Some(command::shown(&words, &variables.home))
    }
}

/// A [`Probe`] with the values of one node in place of its variables.
pub(crate) struct NodeProbe {
    source: Source,
    expected: Option<String>,
}

enum Source {
    /// An address, and the text to send there.
    Port(SocketAddr, Option<String>),
    /// A URL, and the statuses that are accepted.
    Page(String, Vec<u16>),
    /// The words of a command, and its directory.
    Command(Vec<String>, PathBuf),
}

impl NodeProbe {
    /// Returns the response, or the output of the command, if that has the expected text.
    pub fn answer(&self) -> Result<String, String> {
        let answer = match &self.source {
            Source::Port(address, request) => self.query_port(address, request.as_deref())?,
            Source::Page(url, statuses) => fetch_page(url, statuses)?,
            Source::Command(words, directory) => run(words, directory, COMMAND_TIMEOUT)?,
        };
        match &self.expected {
            Some(expected) if !answer.contains(expected) => {
                let answer: String = answer.trim().chars().take(200).collect();
                Err(format!("the response does not contain {expected:?}: {answer:?}"))
            }
            _ => Ok(answer),
        }
    }

    /// Connects to a port, and sends the request, if there is one. Returns the response, which is complete as
    /// soon as it contains the expected text.
    fn query_port(&self, address: &SocketAddr, request: Option<&str>) -> Result<String, String> {
        let stream = connect(address)?;
        let Some(request) = request else { return Ok(String::new()) };
        let expected = self.expected.as_deref().unwrap_or_default();
        let answer = exchange(stream, request, |answer| answer.contains(expected))?;
        if answer.is_empty() { Err(format!("{address} did not respond")) } else { Ok(answer) }
    }
}

fn connect(address: &SocketAddr) -> Result<TcpStream, String> {
    let stream =
        TcpStream::connect_timeout(address, TIMEOUT).map_err(|error| format!("{address}: {error}"))?;
    stream.set_write_timeout(Some(TIMEOUT)).map_err(|error| format!("{address}: {error}"))?;
    Ok(stream)
}

/// Sends a request, and reads until the server closes the connection, the response is complete, or the time
/// is over.
fn exchange(
    mut stream: TcpStream,
    request: &str,
    is_complete: impl Fn(&str) -> bool,
) -> Result<String, String> {
    stream.write_all(request.as_bytes()).map_err(|error| error.to_string())?;
    let mut answer = Vec::new();
    let mut chunk = vec![0; 64 << 10];
    let mut deadline = Instant::now() + TIMEOUT;
    while let Some(left) = deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
        && stream.set_read_timeout(Some(left)).is_ok()
        && let Ok(length @ 1..) = stream.read(&mut chunk)
    {
        answer.extend_from_slice(&chunk[..length]);
        if answer.len() > MAX_ANSWER || is_complete(&String::from_utf8_lossy(&answer)) {
            break;
        }
        if is_whole_http_response(&answer) {
            deadline = Instant::now() + CLOSE_TIMEOUT;
        }
    }
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Returns whether these bytes are an HTTP response that has announced its end, and reached it.
fn is_whole_http_response(response: &[u8]) -> bool {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut head = httparse::Response::new(&mut headers);
    let Ok(httparse::Status::Complete(head_length)) = head.parse(response) else { return false };
    let body = &response[head_length..];

    for header in head.headers.iter() {
        let value = String::from_utf8_lossy(header.value);
        if header.name.eq_ignore_ascii_case("content-length") {
            return value.trim().parse().is_ok_and(|length: usize| body.len() >= length);
        }
        if header.name.eq_ignore_ascii_case("transfer-encoding") {
            return body == b"0\r\n\r\n" || body.ends_with(b"\r\n0\r\n\r\n");
        }
    }
    head.code == Some(204)
}

/// Adds the port of HTTP to a host without a port.
fn with_port(host: &str) -> String {
    let has_port = host.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    if has_port { host.to_owned() } else { format!("{host}:80") }
}

/// Requests a page, and returns its body if it has a status that [`Probe::status`] accepts.
fn fetch_page(url: &str, statuses: &[u16]) -> Result<String, String> {
    let statuses = if statuses.is_empty() { USUAL_STATUSES } else { statuses };
    let rest = url.strip_prefix("http://").ok_or("the URL does not begin with http://")?;
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let (login, host) = match authority.rsplit_once('@') {
        Some((login, host)) => (format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(login)), host),
        None => (String::new(), authority),
    };
    let host = with_port(host);
    let mut addresses = host.to_socket_addrs().map_err(|error| format!("{host}: {error}"))?;
    let address = addresses.next().ok_or_else(|| format!("{host} has no address"))?;
    let request = format!("GET /{path} HTTP/1.0\r\nHost: {host}\r\n{login}\r\n");
    let response = exchange(connect(&address)?, &request, |_| false)?;
    accepted_body(&response, statuses).map_err(|why| format!("http://{host}/{path}: {why}"))
}

/// Returns the body of a response with one of these statuses. A server may end the connection before it has
/// ended its headers.
fn accepted_body(response: &str, statuses: &[u16]) -> Result<String, String> {
    let mut headers = vec![httparse::EMPTY_HEADER; response.lines().count()];
    let mut head = httparse::Response::new(&mut headers);
    let parsed = httparse::ParserConfig::default()
        .allow_multiple_spaces_in_response_status_delimiters(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .ignore_invalid_headers_in_responses(true)
        .parse_response(&mut head, response.as_bytes());

    let line: String = response.lines().next().unwrap_or_default().chars().take(200).collect();
    match (head.code, parsed) {
        (None, _) if response.is_empty() => Err("it did not respond".to_owned()),
        (None, _) => Err(format!("{line:?} is not HTTP/1; use `tcp` or `command` for other protocols")),
        (Some(code), _) if !statuses.contains(&code) => {
            Err(format!("{line:?}, but the probe's `status` is [{}]", joined(statuses, ",")))
        }
        (_, Ok(httparse::Status::Complete(length))) => Ok(response[length..].to_owned()),
        _ => Ok(String::new()),
    }
}

/// Runs a command in this directory, and returns its output if it succeeds within `limit`.
pub(crate) fn run(words: &[String], directory: &Path, limit: Duration) -> Result<String, String> {
    let command::Finished { status, output, errors } =
        command::run(command::prepare(words, directory)?, limit, None)?;
    if status.success() { Ok(output) } else { Err(format!("{}: {status}: {}", words[0], errors.trim())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::supervisor::POLL_INTERVAL;
    use crate::variables::NodeVariables;
    use crate::{Definition, SHIPPED_DEFINITIONS};
    use linux::process;
    use std::collections::BTreeMap;
    use std::net::TcpListener;
    use std::thread;
    use std::thread::sleep;

    /// Starts a server that answers one request, and returns the variables of a node that has its port.
    fn node_with(answer: &'static str) -> Variables {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = BTreeMap::from([("client".to_owned(), listener.local_addr().unwrap().port())]);
        thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let _request = stream.read(&mut [0; 1024]).unwrap();
            stream.write_all(answer.as_bytes()).unwrap();
        });
        Variables::of_first(vec![NodeVariables { port, ..NodeVariables::at(1, [127, 0, 0, 1]) }])
    }

    fn probe(toml: &str) -> Probe {
        toml::from_str(toml).unwrap()
    }

    #[test]
    fn a_probe_that_can_never_succeed_is_refused_before_a_test() {
        let node = node_with("");
        for (toml, expected) in [
            ("tcp = \"client\"", None),
            ("tcp = \"client\"\nsend = \"role\"\ncontains = \"{{name}}\"", None),
            ("http = \"http://{{ip}}:{{port.client}}/\"", None),
            ("tcp = \"{{ port.client }}\"", None),
            ("tcp = \"{{ ip }}:{{ port.client }}\"", None),
            ("tcp = 7000", None),
            ("command = [\"true\"]", None),
            ("", Some("needs either tcp, http or command")),
            ("tcp = \"client\"\ncommand = [\"true\"]", Some("needs either tcp, http or command")),
            ("tcp = \"peer\"", Some("no process has this port; ports: client")),
            ("tcp = \"client\"\ncontains = \"x\"", Some("`contains` also needs `send`")),
            ("command = [\"true\"]\nsend = \"x\"", Some("`send` needs `tcp`")),
            ("http = \"{{ip}}:{{port.client}}/\"", Some("does not begin with http://")),
            ("command = []", Some("the program in `command` is empty")),
            ("command = [\"sh\", \"{{ipp}}\"]", Some("{{ipp}}")),
        ] {
            let result = probe(toml).validate(&node);
            let is_as_expected = match expected {
                None => result.is_ok(),
                Some(why) => result.as_ref().is_err_and(|error| error.contains(why)),
            };
            assert!(is_as_expected, "{toml}: {result:?}");
        }
    }

    #[test]
    fn a_response_is_whole_once_its_announced_body_has_arrived() {
        for (response, is_whole) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue", true),
            ("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nfals", false),
            ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\ntrue\r\n0\r\n\r\n", true),
            ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\ntrue\r\n", false),
            ("HTTP/1.1 204 No Content\r\n\r\n", true),
            ("HTTP/1.0 200 OK\r\n\r\ntrue", false),
            ("+PONG\r\n", false),
        ] {
            assert_eq!(is_whole_http_response(response.as_bytes()), is_whole, "{response}");
        }
    }

    #[test]
    fn a_page_must_exist_and_contain_the_text() {
        let page = probe("http = \"http://{{ip}}:{{port.client}}/health\"\ncontains = \"is_leader 1\"");
        let check = |answer| page.check(&node_with(answer));
        assert_eq!(check("HTTP/1.1 200 OK\r\n\r\nis_leader 1\n"), Ok(()));
        assert!(check("HTTP/1.1 200 OK\r\n\r\nis_leader 0\n").unwrap_err().contains("is_leader 0"));
        assert!(check("HTTP/1.1 503 Unavailable\r\n\r\nis_leader 1").unwrap_err().contains("503"));
        assert_eq!(check("HTTP/1.0  200\nodd header\n\nis_leader 1"), Ok(()));
        assert!(check("-ERR 200 is_leader 1\r\n").unwrap_err().contains("is not HTTP/1"));
        assert!(check("").unwrap_err().contains("did not respond"));
    }

    #[test]
    fn a_probe_can_name_the_statuses_and_a_login() {
        let check = |status: &str, answer| {
            let page =
                probe(&format!("http = 'http://ann:sesame@{{{{ip}}}}:{{{{port.client}}}}/'\n{status}"));
            // The supervisor gets it as JSON.
            let page: Probe = serde_json::from_str(&serde_json::to_string(&page).unwrap()).unwrap();
            page.check(&node_with(answer))
        };
        assert_eq!(check("", "HTTP/1.1 204 No Content\r\n\r\n"), Ok(()));
        assert_eq!(check("status = [200, 429]", "HTTP/1.1 429 Standby\r\n\r\n"), Ok(()));
        let refused = check("status = 429", "HTTP/1.1 200 OK\r\n\r\n").unwrap_err();
        assert!(refused.contains("`status` is [429]") && !refused.contains("sesame"), "{refused}");
        assert_eq!(probe("tcp = '{{ port.client }}'").check(&node_with("")), Ok(()));
    }

    #[test]
    fn a_url_without_a_port_means_port_80() {
        for (host, expected) in [
            ("10.0.0.1", "10.0.0.1:80"),
            ("10.0.0.1:2379", "10.0.0.1:2379"),
            ("[fd00::1]", "[fd00::1]:80"),
            ("[fd00::1]:2379", "[fd00::1]:2379"),
        ] {
            assert_eq!(with_port(host), expected);
        }
    }

    #[test]
    fn the_response_of_a_port_must_contain_the_text() {
        let role = probe("tcp = \"client\"\nsend = \"role\"\ncontains = \"master\"");
        assert_eq!(role.check(&node_with("$6\r\nmaster\r\n")), Ok(()));
        assert!(role.check(&node_with("$5\r\nslave\r\n")).is_err());
        assert!(Probe::port("peer").check(&node_with("")).unwrap_err().contains("no process has this port"));
    }

    #[test]
    fn a_port_that_is_sent_a_text_must_respond() {
        let any = probe("tcp = \"client\"\nsend = \"role\"");
        assert!(any.check(&node_with("")).unwrap_err().contains("did not respond"));
        assert_eq!(any.check(&node_that_repeats("anything")), Ok(()));
    }

    #[test]
    fn postgresql_is_ready_as_soon_as_it_accepts_logins() {
        let (_, text) = SHIPPED_DEFINITIONS.iter().find(|(name, _)| *name == "postgres").unwrap();
        let definition = Definition::parse(text, None).unwrap();
        let ready = definition.processes[0].ready.clone().unwrap_or_else(|| Probe::port("client"));
        let starting = "E\0\0\0\x37SFATAL\0C57P03\0Mthe database system is starting up\0\0";
        assert!(
            ready.check(&node_with(starting)).unwrap_err().contains("the database system is starting up")
        );
        let accepted = "R\0\0\0\x08\0\0\0\0S\0\0\0\x18server_version\x0015.8\0Z\0\0\0\x05I";
        assert_eq!(ready.check(&node_with(accepted)), Ok(()));
        // The message begins with its length.
        let login = ready.send.unwrap();
        assert_eq!(login.as_bytes()[..4], (login.len() as u32).to_be_bytes());
    }

    /// Starts a server that sends a text again and again and never closes the connection.
    fn node_that_repeats(text: &'static str) -> Variables {
        let mut variables = node_with("");
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        variables.node.port.insert("client".to_owned(), listener.local_addr().unwrap().port());
        thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            while stream.write_all(text.as_bytes()).is_ok() {
                thread::sleep(Duration::from_millis(20));
            }
        });
        variables
    }

    #[test]
    fn a_response_is_complete_as_soon_as_it_contains_the_text_with_its_variables() {
        let role = probe("tcp = \"client\"\nsend = \"role\"\ncontains = \"leader={{ name }}\"");
        assert_eq!(role.check(&node_that_repeats("leader=n1\n")), Ok(()));
        assert!(role.check(&node_that_repeats("leader=n2\n")).unwrap_err().contains("leader=n1"));
    }

    #[test]
    fn nothing_is_read_after_a_complete_response() {
        let stream = connect(&node_that_repeats("more").address("client").unwrap()).unwrap();
        let reads = std::cell::Cell::new(0);
        let is_complete = |_: &str| reads.replace(reads.get() + 1) == 0;
        assert!(exchange(stream, "role", is_complete).unwrap().starts_with("more"));
        assert_eq!(reads.get(), 1);
    }

    #[test]
    fn a_command_must_succeed() {
        let run = |script: &str| {
            let command = ["sh", "-c", script].map(str::to_owned).to_vec();
            let probe = Probe { command: Some(command), contains: Some("f".to_owned()), ..Probe::default() };
            probe.check(&node_with(""))
        };
        assert_eq!(run("echo f"), Ok(()));
        assert!(run("echo f; echo broken >&2; exit 3").unwrap_err().contains("broken"));
        assert!(run("echo t").is_err());
        // The process in the background ends only after the probe, so the probe cannot wait for it.
        let directory = tempfile::tempdir().unwrap();
        let waiting = format!("while test -d {}; do sleep 0.1; done & echo f", directory.path().display());
        assert_eq!(run(&waiting), Ok(()));
    }

    #[test]
    fn a_command_runs_in_the_directory_of_the_definition() {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join("role"), "leader").unwrap();
        let check = probe("command = [\"cat\", \"role\"]\ncontains = \"leader\"");
        assert_eq!(check.check(&Variables { home: home.path().to_owned(), ..node_with("") }), Ok(()));
        assert!(check.check(&node_with("")).unwrap_err().contains("role"));
    }

    #[test]
    fn a_command_that_hangs_is_killed_with_its_children() {
        let directory = tempfile::tempdir().unwrap();
        let begin = Instant::now();
        let command = ["sh", "-c", "sleep 600 & echo $! > child; wait"].map(str::to_owned);
        let why = run(&command, directory.path(), Duration::from_secs(2)).unwrap_err();
        assert_eq!(why, "sh did not exit within 2 s");
        let child = std::fs::read_to_string(directory.path().join("child")).unwrap().trim().parse().unwrap();
        while process::Process::of(child).is_some() {
            assert!(begin.elapsed() < Duration::from_secs(60), "process {child} is still running");
            sleep(POLL_INTERVAL);
        }
    }
}

//! Any HTTP API whose operations are single requests, as a definition describes them.
//!
//! A section such as `[client.read]` has the templates of the request (`operation.rs`), and says how a
//! response becomes an outcome (`response.rs`). A redirect within the node is followed. A redirect to another
//! node fails the call with that node as the hint at the leader. If the connection breaks after a change was
//! sent, the outcome is unknown.

pub(crate) mod escaping;
mod operation;
mod response;

use super::generated::{self, Generated};
use super::http_connection::{HttpConnection, Request, Response};
use super::tls::Tls;
use super::value_size::{self, ValueSize};
use super::{ClientEndpoint, Driver, excerpt, failed, try_login, unknown};
use crate::application::Application;
use crate::definition::sections::ClientDefinition;
use crate::node_state::Reporter;
use crate::typed;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cluster::{BoxFuture, Calling, Client, Connecting};
use history::wording::joined;
use history::{Call, CallId, CallKind, FailReason, Key, Mop, MopResult, NodeId, Outcome, Reply, Value};
use hyper::Uri;
use hyper::header::{HeaderMap, HeaderName};
use operation::{Operation, TemplateValues};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// The calls that one request can express.
const CALLS: [CallKind; 17] = [
    CallKind::Read,
    CallKind::Write,
    CallKind::Cas,
    CallKind::Add,
    CallKind::Remove,
    CallKind::Contains,
    CallKind::Elements,
    CallKind::Append,
    CallKind::Increment,
    CallKind::Count,
    CallKind::Enqueue,
    CallKind::Dequeue,
    CallKind::Drain,
    CallKind::NextId,
    CallKind::Txn,
    CallKind::Leader,
    CallKind::Ledger,
];

/// The calls with a result for an object that does not exist.
const CAN_BE_MISSING: [CallKind; 6] = [
    CallKind::Read,
    CallKind::Contains,
    CallKind::Elements,
    CallKind::Count,
    CallKind::Dequeue,
    CallKind::Drain,
];

/// The statuses of redirects that say that the request was not executed.
const MOVED: [u16; 3] = [301, 307, 308];
/// How many redirects within one node are followed.
const MAX_REDIRECTS: usize = 3;

/// The section `[client]` of a definition with this driver.
#[derive(Deserialize)]
pub struct Options {
    /// The headers of all requests, by name.
    #[serde(default)]
    headers: BTreeMap<String, String>,
    /// The user for basic authentication.
    user: Option<String>,
    /// The password of `user`, and the variable `password` of templates.
    #[serde(default, deserialize_with = "typed::optional_text")]
    password: Option<String>,
    /// How clients use TLS; `None` if they do not.
    #[serde(default, deserialize_with = "Tls::read")]
    tls: Option<Tls>,
    /// The size of the text that stands for `value` in a body.
    #[serde(default)]
    value_bytes: ValueSize,
    /// The section for each kind of operation.
    #[serde(flatten)]
    operations: toml::Table,
}

impl Options {
    /// Returns the headers of all requests, with that of the login.
    fn all_headers(&self) -> BTreeMap<String, String> {
        let mut headers = self.headers.clone();
        if let Some(user) = &self.user {
            let secret =
                BASE64_STANDARD.encode(format!("{user}:{}", self.password.as_deref().unwrap_or_default()));
            headers.insert("Authorization".to_owned(), format!("Basic {secret}"));
        }
        headers
    }
}

/// Returns the headers and the options for TLS that a section `[client]` gives to all HTTP requests.
pub fn headers_and_tls(client: &ClientDefinition) -> Result<(HeaderMap, Option<Tls>), String> {
    match client.driver.as_deref() {
        Some("http") => {
            let options: Options = super::options(client)?;
            let blank = blank_request(options.all_headers(), options.password.as_deref())?;
            Ok((blank.headers.clone(), options.tls))
        }
        Some("etcd") => Ok((HeaderMap::new(), super::options::<super::etcd::Etcd>(client)?.tls)),
        _ => Ok((HeaderMap::new(), None)),
    }
}

/// The driver for HTTP APIs: the request for each kind of operation that the definition describes.
#[derive(Clone)]
pub struct Http {
    operations: Arc<BTreeMap<CallKind, Operation>>,
    /// The requests for the custom operations of the definition's workloads.
    custom: Arc<BTreeMap<String, Operation>>,
    /// A request with the headers of `[client]`, if a workload generates its requests.
    blank: Option<Arc<Request>>,
    password: Option<String>,
    tls: Option<Tls>,
    value_bytes: ValueSize,
}

impl Http {
    /// Creates the driver after checking the operations.
    ///
    /// # Errors
    /// If there is no operation, one needs more than a single request, or one has invalid templates or
    /// statuses.
    pub fn new(options: Options, application: &Application) -> Result<Http, String> {
        let headers = options.all_headers();
        let Options { user, password, tls, value_bytes, operations: mut sections, .. } = options;

        let mut operations = BTreeMap::new();
        let mut custom = BTreeMap::new();
        for (name, arguments) in &application.operations {
            let call = Call::own(name, &arguments.iter().map(|argument| (argument, 1)).collect());
            let operation = read_custom_section(name, sections.remove(name))?;
            let sample = TemplateValues::of(&call).with(password.as_deref(), None);
            custom.insert(name.clone(), complete(name, operation, &headers, &sample)?);
        }
        for (name, section) in sections {
            let (kind, operation) = read_section(&name, section)?;
            let sample = sample_values(kind).with(password.as_deref(), None);
            let operation = complete(&name, operation, &headers, &sample)?;
            if operations.insert(kind, operation).is_some() {
                return Err(format!("[client.{name}] is there twice, in different spellings: remove one"));
            }
        }
        let blank =
            if application.has_api { Some(blank_request(headers, password.as_deref())?) } else { None };

        // Without a workload, the section has only the options for the requests of scenarios.
        if operations.is_empty() && custom.is_empty() && blank.is_none() && application.has_workload {
            return Err("[client] has no operation such as [client.read]".to_owned());
        }
        if value_bytes.text(0).len() > 1 && !operations.values().any(Operation::sends_only_value) {
            return Err("[client] value_bytes needs an operation with body = \"{{ value }}\"".to_owned());
        }
        for (kind, operation) in &operations {
            if operation.read_first && (*kind != CallKind::Cas || !operations.contains_key(&CallKind::Read)) {
                return Err("`read_first` is only for [client.cas], and needs [client.read]".to_owned());
            }
        }
        if let Some(txn) = operations.get(&CallKind::Txn)
            && !txn.uses("mops")
            && !(txn.uses("writes") && operations.contains_key(&CallKind::Read))
        {
            return Err("[client.txn] must send `mops`, as with body = \"{{ mops | tojson }}\"; or else it \
                        must send `writes`, and [client.read] must read a key"
                .to_owned());
        }
        if password.is_some()
            && user.is_none()
            && blank.is_none()
            && !operations.values().chain(custom.values()).any(|operation| operation.uses("password"))
        {
            let header = "headers = { Authorization = \"Bearer {{ password }}\" }";
            return Err(format!("[client] has a password that nothing sends: add `user`, or {header}"));
        }
        Ok(Http {
            operations: Arc::new(operations),
            custom: Arc::new(custom),
            blank,
            password,
            tls,
            value_bytes,
        })
    }
}

/// Returns the values with which the templates for this kind of call are checked.
fn sample_values(kind: CallKind) -> TemplateValues<'static> {
    if kind != CallKind::Txn {
        return TemplateValues::default();
    }
    TemplateValues::of(&Call::Txn { mops: vec![Mop::Write { key: Key(0), value: Value(1) }] })
}

/// Adds the headers of `[client]` that an operation does not set itself, and checks it with sample values.
fn complete(
    name: &str,
    mut operation: Operation,
    headers: &BTreeMap<String, String>,
    sample: &TemplateValues<'_>,
) -> Result<Operation, String> {
    for (header, value) in headers {
        if !operation.headers.keys().any(|present| present.eq_ignore_ascii_case(header)) {
            operation.headers.insert(header.clone(), value.clone());
        }
    }
    operation.check(sample).map_err(|why| format!("[client.{name}] {why}"))?;
    Ok(operation)
}

fn blank_request(headers: BTreeMap<String, String>, password: Option<&str>) -> Result<Arc<Request>, String> {
    let mut operation = read_custom_section("", Some(BTreeMap::from([("request", "GET /")]).into()))?;
    operation.headers = headers;
    let request = operation.request(&TemplateValues::default().with(password, None));
    request
        .map(Arc::new)
        .map_err(|why| format!("[client] {why}; a header with a token of `login` belongs into the workload"))
}

fn read_custom_section(name: &str, section: Option<toml::Value>) -> Result<Operation, String> {
    let section =
        section.ok_or_else(|| format!("the operation {name} has no request: add [client.{name}]"))?;
    let operation: Operation =
        section.try_into().map_err(|error| format!("[client.{name}] {}", error.message()))?;
    if operation.knows_absence() || operation.read_first {
        return Err(format!("[client.{name}] cannot have `missing` or `read_first`: use `fail` or `ok_if`"));
    }
    Ok(operation)
}

fn names(kinds: &[CallKind]) -> String {
    joined(kinds.iter().map(|kind| kind.name()), ", ")
}

fn read_section(name: &str, section: toml::Value) -> Result<(CallKind, Operation), String> {
    let wanted = history::typed::name(name);
    let Some(kind) = CALLS.iter().find(|kind| history::typed::name(kind.name()) == wanted) else {
        return Err(format!(
            "[client] has an unknown field {name:?}; this driver has headers, user, password, tls and value_bytes, and makes one request for \
             each of {}; other operations need a client program, or a place in [workloads]",
            names(&CALLS)
        ));
    };
    let operation: Operation =
        section.try_into().map_err(|error| format!("[client.{name}] {}", error.message()))?;
    if operation.knows_absence() && !CAN_BE_MISSING.contains(kind) {
        let known = names(&CAN_BE_MISSING);
        return Err(format!(
            "[client.{name}] cannot have `missing`, only {known} can: list its statuses in `fail`"
        ));
    }
    Ok((*kind, operation))
}

impl Driver for Http {
    fn serves(&self) -> Vec<CallKind> {
        self.operations.keys().copied().collect()
    }

    fn connect(&self, endpoint: ClientEndpoint) -> Connecting {
        let driver = self.clone();
        Box::pin(async move {
            let http = HttpConnection::to_node(&endpoint, driver.tls.as_ref()).await?;
            Ok(Box::new(Connection { http, driver, endpoint, is_reading_first: false }) as Box<dyn Client>)
        })
    }

    fn prepare(&self, nodes: Vec<ClientEndpoint>) -> BoxFuture<Result<(), String>> {
        try_login(self, if self.tls.is_some() { nodes } else { Vec::new() })
    }
}

struct Connection {
    http: HttpConnection,
    driver: Http,
    endpoint: ClientEndpoint,
    /// Whether the last call is a compare-and-set that has only read so far.
    is_reading_first: bool,
}

impl Client for Connection {
    fn call<'c>(&'c mut self, id: CallId, call: &'c Call) -> Calling<'c> {
        Box::pin(async move { self.execute(id, call).await.unwrap_or_else(|outcome| outcome) })
    }

    fn may_have_effect(&self) -> bool {
        !self.is_reading_first
    }

    fn is_usable(&self) -> bool {
        self.http.is_open()
    }
}

impl Connection {
    /// Executes a call. The error is the outcome if there was no response to interpret.
    async fn execute(&mut self, id: CallId, call: &Call) -> Result<Outcome, Outcome> {
        let operations = Arc::clone(&self.driver.operations);
        let custom = Arc::clone(&self.driver.custom);
        let operation = match call.as_own() {
            Some(own) => custom.get(&own.name),
            None => operations.get(&call.kind()),
        };
        let Some(operation) = operation else { return self.execute_generated(call).await };

        if let Call::Txn { mops } = call
            && !operation.uses("mops")
            && !mops.iter().all(|mop| matches!(mop, Mop::Write { .. }))
        {
            return self.execute_as_read(id, mops).await;
        }

        let mut read = None;
        self.is_reading_first = operation.read_first;
        if operation.read_first
            && let Call::Cas { key, expected, .. } = call
        {
            let first = Call::Read { key: *key };
            let operation = &operations[&CallKind::Read];
            let response = self.request(operation, id, &first, None).await?;
            match response::outcome(operation, &first, &response, self.reporter()) {
                Outcome::Ok(Reply::Read(found)) if found == *expected => read = Some(response),
                Outcome::Ok(_) => return Ok(failed(cluster::CAS_MISMATCH)),
                other => return Ok(failed(format!("the read before it ended with {other}"))),
            }
            self.is_reading_first = false;
            self.reopen().await?;
        }
        let response = self.request(operation, id, call, read.as_ref()).await?;
        Ok(response::outcome(operation, call, &response, self.reporter()))
    }

    /// Executes a transaction of one read with `[client.read]`, for a service whose transactions only write.
    async fn execute_as_read(&mut self, id: CallId, mops: &[Mop]) -> Result<Outcome, Outcome> {
        let operations = Arc::clone(&self.driver.operations);
        let ([Mop::Read { key }], Some(operation)) = (mops, operations.get(&CallKind::Read)) else {
            let why = "without `mops` in [client.txn], a transaction can only write, or read one key";
            return Err(failed(why));
        };
        let read = Call::Read { key: *key };
        let response = self.request(operation, id, &read, None).await?;
        Ok(match response::outcome(operation, &read, &response, self.reporter()) {
            Outcome::Ok(Reply::Read(value)) => Outcome::Ok(Reply::Txn(vec![MopResult::Value(value)])),
            other => other,
        })
    }

    fn reporter(&self) -> Reporter<'_> {
        Reporter { node: self.endpoint.node, nodes: &self.endpoint.all_nodes }
    }

    /// Sends the request that a call contains. No redirect is followed, since it could lead to an endpoint
    /// that is not included.
    async fn execute_generated(&mut self, call: &Call) -> Result<Outcome, Outcome> {
        let blank = match &self.driver.blank {
            Some(blank) if call.is_own() => blank,
            _ => return Err(Outcome::Fail(FailReason::Unserved)),
        };
        let Generated { line, headers: generated_headers, body } =
            Generated::of(call, &self.endpoint, self.driver.password.as_deref())?;
        let (method, path) = match line.split_once(' ') {
            Some((method, path)) if path.starts_with('/') => (method, path),
            _ => return Err(invalid("path")),
        };

        let mut headers = blank.headers.clone();
        for (name, value) in generated_headers {
            let name = HeaderName::try_from(name).map_err(|_| invalid("header"))?;
            headers.insert(name, value.try_into().map_err(|_| invalid("header"))?);
        }
        let method = method.parse().map_err(|_| invalid("method"))?;
        let request = Request { method, path: path.to_owned(), headers, body: body.into() };
        let Response { status, text, headers, is_binary, .. } =
            self.http.send(request).await.map_err(unknown)?;
        let body = if is_binary { generated::BINARY } else { &text };
        Ok(generated::answered(&self.endpoint, status, body, &headers))
    }

    /// Opens a new connection if the server has closed this one after a response. No change is open at that
    /// time.
    async fn reopen(&mut self) -> Result<(), Outcome> {
        if !self.http.is_open() {
            let opened = HttpConnection::to_node(&self.endpoint, self.driver.tls.as_ref()).await;
            self.http = opened.map_err(|_| Outcome::Fail(FailReason::Unreachable))?;
        }
        Ok(())
    }

    /// Sends the request of a call, and follows redirects within the node.
    async fn request(
        &mut self,
        operation: &Operation,
        id: CallId,
        call: &Call,
        read: Option<&Response>,
    ) -> Result<Response, Outcome> {
        let values = TemplateValues::of(call).numbered(id).with(self.driver.password.as_deref(), read);
        let mut request = operation.request(&values).map_err(failed)?;
        if operation.sends_only_value() && !call.is_own() && !matches!(call, Call::Increment { .. }) {
            request.body = self.driver.value_bytes.text(values.value).into();
        }
        for _ in 0..=MAX_REDIRECTS {
            let mut response = match self.http.send(request.clone()).await {
                Ok(response) => response,
                Err(error) if call.is_read() && error.kind() == io::ErrorKind::InvalidData => {
                    return Err(failed(error));
                }
                Err(error) if call.is_read() || error.kind() == io::ErrorKind::NotConnected => {
                    return Err(Outcome::Fail(FailReason::Unreachable));
                }
                Err(error) => return Err(unknown(error)),
            };
            if response.is_whole
                && !call.is_own()
                && let Some(value) = value_size::large_value(&response.text)
            {
                response.text = value.to_string();
                response.json = Some(value.into());
            }

            let Some((node, location)) = self.redirect(&request, &response) else { return Ok(response) };
            match node {
                Some(node) if node != self.endpoint.node && call.reads_node_state() => {
                    return Err(failed(format!(
                        "it was redirected to {node}, but each node must answer itself"
                    )));
                }
                Some(node) if node != self.endpoint.node => {
                    return Err(Outcome::Fail(FailReason::NotLeader { hint: Some(node) }));
                }
                Some(_) => request.path = path_of(&location).to_owned(),
                None => {
                    let status = response.status;
                    let host = excerpt(location.host().unwrap_or_default());
                    let scheme = self.scheme();
                    let place = format!("{}://{host}", location.scheme_str().unwrap_or(scheme));
                    return Err(failed(format!(
                        "status {status}: {place} is not a node that serves {scheme}"
                    )));
                }
            }
            self.reopen().await?;
        }
        Err(failed(format!("more than {MAX_REDIRECTS} redirects")))
    }

    fn scheme(&self) -> &'static str {
        if self.driver.tls.is_some() { "https" } else { "http" }
    }

    /// Returns the target of a redirect that shows that the request was not executed: the node, or `None` if
    /// the target is no node, and the URL. Returns `None` for any other response.
    fn redirect(&self, request: &Request, response: &Response) -> Option<(Option<NodeId>, Uri)> {
        let location: Uri = response.headers.get("location")?.parse().ok()?;
        // 302 may also lead to the result of a request that was executed.
        let is_repeated = response.status == 302 && path_of(&location) == request.path;
        let node = match location.host().map(|host| host.trim_matches(['[', ']'])) {
            _ if location.scheme_str().is_some_and(|scheme| scheme != self.scheme()) => None,
            None => Some(self.endpoint.node),
            Some(host) if host == self.endpoint.address.ip().to_string() => Some(self.endpoint.node),
            Some(host) => {
                let mut nodes = self.endpoint.all_nodes.iter();
                nodes
                    .find(|node| node.name == host || node.ip.to_string() == host)
                    .map(|node| NodeId(node.id))
            }
        };
        let is_elsewhere = node != Some(self.endpoint.node);
        let is_unexecuted = MOVED.contains(&response.status) || (is_repeated && is_elsewhere);
        is_unexecuted.then_some((node, location))
    }
}

/// Returns the outcome of a generated request with an invalid part.
fn invalid(part: &str) -> Outcome {
    failed(format!("HTTP does not allow its {part}"))
}

fn path_of(location: &Uri) -> &str {
    location.path_and_query().map_or("/", |path| path.as_str())
}

#[cfg(test)]
mod tests {
    use super::super::mock_server;
    use super::*;
    use history::ProcessId;

    const KEY: Key = Key(3);
    const WRITE: Call = Call::Write { key: KEY, value: Value(1) };

    fn http(toml: &str) -> Result<Http, String> {
        Http::new(toml::from_str(toml).map_err(|error| error.to_string())?, &Application::default())
    }

    fn response(head: &str, body: &str) -> Vec<u8> {
        format!("HTTP/1.1 {head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).into_bytes()
    }

    #[test]
    fn requests_contain_the_values_of_the_call_and_the_headers() {
        let http = http(
            "user = 'ann'\npassword = 1234\nheaders = { X-Tenant = 'a', X-Token = '{{ password }}' }\n\
             CAS = { request = \"put /kv/k{{ key }}?old={{ expected }}\", body = '{\"new\": {{ value }}}' }\n\
             next-id = { request = \"POST /ids\", headers = { x-tenant = 't{{ key }}' } }",
        );
        let http = http.unwrap();
        assert_eq!(http.serves(), [CallKind::Cas, CallKind::NextId]);
        let request = |call: Call| {
            let values = TemplateValues::of(&call).with(http.password.as_deref(), None);
            http.operations[&call.kind()].request(&values).unwrap()
        };
        let cas = request(Call::Cas { key: KEY, expected: None, new: Value(5) });
        assert_eq!(
            (cas.method.as_str(), &*cas.path, &*cas.body),
            ("PUT", "/kv/k3?old=null", &b"{\"new\": 5}"[..])
        );
        let header = |name: &str| cas.headers[name].to_str().unwrap();
        assert_eq!(["authorization", "x-tenant", "x-token"].map(header), ["Basic YW5uOjEyMzQ=", "a", "1234"]);
        assert_eq!(request(Call::NextId { key: KEY }).headers["x-tenant"], "t3");
    }

    #[test]
    fn a_transaction_is_sent_with_the_numbers_of_its_client_and_request() {
        let http = http(
            "txn = { request = 'PUT /{{ value }}?c={{ client }}&r={{ request }}', \
                     body = '[{{ mops | tojson }}, {{ writes | tojson }}]' }",
        );
        let call = Call::Txn { mops: vec![Mop::Read { key: KEY }, Mop::Write { key: KEY, value: Value(5) }] };
        let values = TemplateValues::of(&call).numbered(CallId { process: ProcessId(2), number: 9 });
        let request = http.unwrap().operations[&CallKind::Txn].request(&values).unwrap();
        assert_eq!(request.path, "/5?c=2&r=9");
        assert_eq!(&*request.body, br#"[[["r",3,null],["w",3,5]], [{"key":3,"value":5}]]"#);
    }

    #[tokio::test]
    async fn a_service_whose_transactions_only_write_reads_one_key_at_a_time() {
        let driver =
            http("txn = { request = 'PUT /', body = '{{ writes | tojson }}' }\nread.request = 'GET /'");
        let driver = driver.unwrap();
        for (reads, expected) in [(1, "ok [41]"), (2, "fail: without `mops`")] {
            let call = Call::Txn { mops: vec![Mop::Read { key: KEY }; reads] };
            let outcome = mock_server::call(&driver, b"", &[response("200 OK", "41")], &call).await;
            assert!(outcome.to_string().starts_with(expected), "{outcome}");
        }
    }

    #[test]
    fn invalid_operations_are_refused_with_the_reason() {
        for (toml, why) in [
            ("tls = 'on'", "write true, or a table"),
            ("tls = { cert = 'a.pem' }", "unknown field `cert`, expected one of `ca`"),
            ("tls = { key = 'a.pem' }", "but no `certificate`"),
            ("reed = { request = \"GET /\" }", "unknown field \"reed\""),
            ("acquire = { request = \"GET /\" }", "other operations need a client program"),
            ("txn = { request = \"GET /\" }", "must send `mops`"),
            ("txn = { request = 'PUT /', body = '{{ writes | tojson }}' }", "[client.read] must read a key"),
            ("txn = { request = 'PUT /{{ key }}' }", "variables are mops, writes"),
            ("leader = { request = 'GET /', result = '{{ json. }}' }", "syntax error"),
            ("read = { request = \"/kv\" }", "is not like \"GET /kv/{{ key }}\""),
            ("read = { request = \"GET /{{ keys }}\" }", "variables are key, value and expected"),
            ("read = { request = \"GET /kv/k#{{ key }}\" }", "such as %23 for #"),
            ("read = { request = \"GET /kv/<{{ key }}>\" }", "a character that URLs cannot contain"),
            ("write = { request = \"PUT /\", missing = [404] }", "list its statuses in `fail`"),
            ("write = { request = \"PUT /\", fail = [4040] }", "4040 is not a status"),
            ("write = { request = \"PUT /\", ok_if = \"rows == 1\" }", "rows is none of status, body, json"),
            ("write = { request = \"PUT /\", ok_if = \"json.rows = 1\" }", "is not like \"json.rows == 1\""),
            ("write = { request = \"PUT /\", headers = { \"a b\" = \"c\" } }", "the header \"a b\""),
            ("password = \"a\"\nwrite = { request = \"PUT /\" }", "a password that nothing sends"),
            ("write = { request = \"PUT /?{{ password }}\" }", "password, if [client] has one"),
            ("cas = { request = \"PUT /\", read_first = true }", "needs [client.read]"),
            ("read = { request = \"GET /\", result = \"v\" }", "write it with a slash as \"/v\""),
            ("read = { request = \"GET /\", results = \"/v\" }", "unknown field `results`"),
        ] {
            let error = http(toml).err().unwrap();
            assert!(error.contains(why), "{toml}: {error}");
        }
    }

    #[tokio::test]
    async fn a_body_without_a_length_counts_only_if_its_end_is_visible() {
        let driver = http("write = { request = 'PUT /' }\nread = { request = 'GET /' }").unwrap();
        let read = Call::Read { key: KEY };
        for (call, rest, expected) in [
            (
                &read,
                "200 OK\r\n\r\n4",
                "unknown: status 200: 4 (it has no Content-Length, and may be cut short)",
            ),
            (&read, "200 OK\r\n\r\n41\n", "ok 41"),
            (&read, "200 OK\r\n\r\n\"41\"", "ok 41"),
            (&WRITE, "200 OK\r\n\r\n", "unknown"),
            (&WRITE, "200 OK\r\n\r\n{\"err", "unknown"),
            (&WRITE, "200 OK\r\nContent-Length: 9\r\n\r\nok", "unknown"),
            (&WRITE, "200 OK\r\n\r\n{}", "ok"),
            (&WRITE, "204 No Content\r\n\r\n", "ok"),
        ] {
            let outcome =
                mock_server::call(&driver, b"", &[format!("HTTP/1.0 {rest}").into_bytes()], call).await;
            assert!(outcome.to_string().starts_with(expected), "{rest:?}: {outcome}");
        }
    }

    #[tokio::test]
    async fn redirects_are_followed_only_to_nodes_and_only_if_nothing_was_executed() {
        let driver = http("write = { request = 'PUT /k' }").unwrap();
        for (status, location, expected) in [
            (308, "/k/", "ok"),
            (307, "http://127.0.0.2:7000/k", "fail: not the leader, try n2"),
            (307, "http://127.0.0.3:7000/k", "fail: not the leader, try n3"),
            (302, "http://n2:7000/k", "fail: not the leader, try n2"),
            (307, "https://n2/k", "fail: status 307: https://n2 is not a node that serves http"),
            (301, "http://other.invalid/k", "fail: status 301: http://other.invalid is not a node"),
            (302, "/k", "unknown: status 302"),
            (303, "http://n2:7000/k", "unknown: status 303"),
        ] {
            let responses =
                [response(&format!("{status} X\r\nLocation: {location}"), ""), response("200 OK", "")];
            let outcome = mock_server::call(&driver, b"", &responses, &WRITE).await;
            assert!(outcome.to_string().starts_with(expected), "{status} {location}: {outcome}");
        }
    }

    #[tokio::test]
    async fn a_compare_and_set_can_read_the_version_first() {
        let driver = http(
            "read = { request = 'GET /' }\n\
             cas = { request = 'PUT /', read_first = true, headers = { If-Match = '{{ read.headers.etag }}' } }",
        );
        let driver = driver.unwrap();
        let cas = Call::Cas { key: KEY, expected: Some(Value(1)), new: Value(2) };
        for (head, found, expected) in [
            ("200 OK\r\nETag: 7", "1", "ok"),
            ("200 OK\r\nETag: 7", "5", "fail: the register has another value"),
            ("200 OK", "1", "fail: \"{{ read.headers.etag }}\": undefined value"),
            ("200 OK\r\nETag: 7", "?", "fail: the read before it ended with unknown"),
        ] {
            let responses = [response(head, found), response("200 OK", "")];
            let outcome = mock_server::call(&driver, b"", &responses, &cas).await;
            assert!(outcome.to_string().starts_with(expected), "{found}: {outcome}");
        }
        let read = [response("200 OK\r\nETag: 7", "1")];
        assert!(!mock_server::abandon(&driver, b"", &[], &cas).await.may_have_effect());
        assert!(mock_server::abandon(&driver, b"", &read, &cas).await.may_have_effect());
    }

    #[tokio::test]
    async fn a_response_that_contains_the_password_is_interpreted_as_it_was_sent() {
        let driver = http("password = 'sesame'\nwrite = { request = 'PUT /?t={{ password }}' }").unwrap();
        let outcome = mock_server::call(&driver, b"", &[response("200 OK", "sesame is wrong")], &WRITE).await;
        assert!(outcome.to_string().starts_with("unknown: status 200: sesame is wrong"), "{outcome}");
    }

    #[tokio::test]
    async fn a_server_may_close_the_connection_after_each_response() {
        let driver = http("write = { request = \"PUT /\" }").unwrap();
        let done = Outcome::Ok(Reply::Done);
        let not_sent = Outcome::Fail(FailReason::Unreachable);
        for (head, is_open, second) in [
            ("HTTP/1.1 200 OK", true, &done),
            ("HTTP/1.1 200 OK\r\nConnection: close", false, &not_sent),
            ("HTTP/1.0 200 OK", false, &not_sent),
        ] {
            // The server would answer two requests.
            let responses = vec![format!("{head}\r\nContent-Length: 2\r\n\r\nok").into_bytes(); 2];
            let (outcome, mut client) = mock_server::call_and_keep(&driver, b"", &responses, &WRITE).await;
            assert_eq!((&outcome, client.is_usable()), (&done, is_open), "{head}");
            let id = CallId { process: ProcessId(0), number: 2 };
            assert_eq!(client.call(id, &WRITE).await, *second, "{head}");
        }
    }
}

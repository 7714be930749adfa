//! etcd, by the JSON gateway of its API v3.
//!
//! | Object | In etcd |
//! |---|---|
//! | register, counter | one key with a number |
//! | list | one key with a JSON array |
//! | set, queue | one key for each element, below a common prefix |
//! | lock | one key with a lease |
//!
//! Transactions read all their keys in one snapshot, and then write in a second request on the condition that
//! none of these keys has changed since.

mod lock;
pub(crate) mod members;

use super::http_connection::{HttpConnection, Request};
use super::tls::Tls;
use super::value_size::{self, ValueSize};
use super::{ClientEndpoint, Driver, excerpt, refused_login, try_login, unknown};
use crate::typed;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cluster::{BoxFuture, Calling, Client, Connecting};
use history::{Call, CallId, CallKind, FailReason, Key, Mop, MopResult, Outcome, ProcessId, Reply, Value};
use hyper::Method;
use hyper::header::{AUTHORIZATION, HeaderMap};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::io;

/// gRPC's codes for an invalid argument and for an exhausted resource.
const INVALID_ARGUMENT: u64 = 3;
const RESOURCE_EXHAUSTED: u64 = 8;

/// How often a change of a value is tried again after another client has changed it in the meantime.
const ATTEMPTS: usize = 10;

/// The driver for etcd, with the options that a definition can set in `[client]`.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Etcd {
    /// Lets each node answer reads from its own state (etcd's serializable reads).
    pub serializable_reads: bool,
    /// Makes the holder of a lock write only on the condition that it still holds the lock.
    pub fencing: bool,
    /// The user that clients log in as, if they have a password.
    pub user: String,
    /// The password of the user; `None` if authentication is not enabled.
    #[serde(deserialize_with = "typed::optional_text")]
    pub password: Option<String>,
    /// How clients use TLS; `None` if they do not.
    #[serde(deserialize_with = "Tls::read")]
    pub tls: Option<Tls>,
    /// The size of the text that stands for a value.
    value_bytes: ValueSize,
}

impl Default for Etcd {
    fn default() -> Etcd {
        Etcd {
            serializable_reads: false,
            fencing: true,
            user: "root".to_owned(),
            password: None,
            tls: None,
            value_bytes: ValueSize::default(),
        }
    }
}

impl Driver for Etcd {
    fn serves(&self) -> Vec<CallKind> {
        use CallKind::{
            Acquire, Add, Append, Cas, Count, Dequeue, Drain, Elements, Enqueue, Guarded, Increment, NextId,
            Read, Release, Remove, Txn, Write,
        };
        vec![
            Read, Write, Cas, Txn, Add, Remove, Elements, Append, Increment, Count, Enqueue, Dequeue, Drain,
            NextId, Acquire, Release, Guarded,
        ]
    }

    fn connect(&self, endpoint: ClientEndpoint) -> Connecting {
        let options = self.clone();
        Box::pin(async move {
            let http = HttpConnection::to_node(&endpoint, options.tls.as_ref()).await?;
            let mut connection = Connection::new(http, options);
            connection.log_in().await?;
            Ok(Box::new(connection) as Box<dyn Client>)
        })
    }

    fn prepare(&self, nodes: Vec<ClientEndpoint>) -> BoxFuture<std::result::Result<(), String>> {
        try_login(self, nodes)
    }
}

struct Connection {
    http: HttpConnection,
    options: Etcd,
    /// The headers of all requests: the token of the login, if there is one.
    headers: HeaderMap,
    /// Whether the last request can change keys.
    is_changing: bool,
}

/// Why a call has no result.
enum Failure {
    /// The call certainly had no effect, for this reason.
    Definite(FailReason),
    /// The call may have taken effect. The text says what went wrong.
    Unknown(String),
    /// The connection is broken, and the call may have taken effect. The text says what went wrong.
    Disconnected(String),
}

/// A key with its value and the revision of its last change.
#[derive(Debug, Clone)]
struct Entry {
    key: String,
    value: String,
    revision: String,
    /// The revision at which the key was created.
    created: i64,
}

type Result<T> = std::result::Result<T, Failure>;

/// What etcd did in a transaction.
struct TxnResponse {
    /// Whether all conditions were met, so that the requests were executed.
    is_met: bool,
    /// The results of the requests. If a condition was not met: the result of a read of the first condition's
    /// key.
    results: Vec<Json>,
    /// The revision of the cluster's state after the transaction.
    revision: Json,
}

impl Client for Connection {
    fn call<'c>(&'c mut self, id: CallId, call: &'c Call) -> Calling<'c> {
        Box::pin(async move {
            match self.execute(id.process, call).await {
                Ok(reply) => Outcome::Ok(reply),
                Err(Failure::Definite(reason)) => Outcome::Fail(reason),
                // A read has no effect, whatever went wrong.
                Err(failure) if call.is_read() => Outcome::Fail(failure.without_effect()),
                Err(Failure::Unknown(why) | Failure::Disconnected(why)) => unknown(why),
            }
        })
    }

    fn may_have_effect(&self) -> bool {
        self.is_changing
    }

    fn is_usable(&self) -> bool {
        self.http.is_open()
    }
}

impl Connection {
    fn new(http: HttpConnection, options: Etcd) -> Connection {
        Connection { http, options, headers: HeaderMap::new(), is_changing: false }
    }

    /// Gets the token for further requests, if there is a password.
    async fn log_in(&mut self) -> io::Result<()> {
        let Some(password) = &self.options.password else { return Ok(()) };
        let login = json!({"name": self.options.user, "password": password});
        match self.post("auth/authenticate", &login).await {
            Ok(response) => {
                let token = response["token"].as_str().and_then(|token| token.parse().ok());
                self.headers.insert(AUTHORIZATION, token.ok_or_else(|| refused_login("there is no token"))?);
                Ok(())
            }
            Err(failure) => match failure.without_effect().to_string() {
                why if why.contains("authentication") => Err(refused_login(&why)),
                why => Err(io::Error::other(why)),
            },
        }
    }

    async fn execute(&mut self, process: ProcessId, call: &Call) -> Result<Reply> {
        Ok(match call {
            Call::Read { key } => {
                Reply::Read(self.read(&register(*key)).await?.map(|entry| entry.number()).transpose()?)
            }
            Call::Write { key, value } => {
                self.post("kv/put", &self.put_value(&register(*key), *value)).await?;
                Reply::Done
            }
            Call::Cas { key, expected, new } => return self.compare_and_set(*key, *expected, *new).await,
            Call::Txn { mops } => Reply::Txn(self.transaction(mops).await?),
            Call::Add { key, value } | Call::Enqueue { key, value } => {
                self.post("kv/put", &self.put_value(&element(*key, *value), *value)).await?;
                Reply::Done
            }
            Call::Remove { key, value } => {
                self.post("kv/deleterange", &json!({"key": encode(&element(*key, *value))})).await?;
                Reply::Done
            }
            Call::Elements { key } => Reply::List(self.elements(*key).await?),
            Call::Append { key, value } => {
                self.transaction(&[Mop::Append { key: *key, value: *value }]).await?;
                Reply::Done
            }
            Call::Increment { key, by } => {
                self.change(&register(*key), *by).await?;
                Reply::Done
            }
            Call::Count { key } => {
                Reply::Count(self.read(&register(*key)).await?.as_ref().map_or(Ok(0), Entry::integer)?)
            }
            Call::Dequeue { key } => Reply::Read(self.dequeue(*key).await?),
            Call::Drain { key } => {
                let range =
                    json!({"key": encode(&prefix(*key)), "range_end": encode(&end(*key)), "prev_kv": true});
                let response = self.post("kv/deleterange", &range).await?;
                let mut removed = entries(&response["prev_kvs"])?;
                removed.sort_by_key(|entry| entry.created);
                Reply::List(removed.iter().map(Entry::number).collect::<Result<_>>()?)
            }
            Call::NextId { key } => {
                let response = self.post("kv/put", &put(&register(*key), &0)).await?;
                Reply::Read(Some(Value(integer(&response["header"]["revision"])?)))
            }
            Call::Acquire { key, lease_ms } => return self.acquire(process, *key, *lease_ms).await,
            Call::Release { key } => return self.release(process, *key).await,
            Call::Guarded { key, value, token } => return self.write_guarded(*key, *value, *token).await,
            _ => return Err(Failure::Definite(FailReason::Unserved)),
        })
    }

    /// Sends a request, and returns the response of a successful one.
    async fn post(&mut self, path: &str, request: &Json) -> Result<Json> {
        self.is_changing = is_change(path, request);
        let path = format!("/v3/{path}");
        let is_hand_over = request.get("targetID").is_some();
        let body = request.to_string().into();
        let sent =
            self.http.send(Request { method: Method::POST, path, headers: self.headers.clone(), body }).await;
        let received = sent.map_err(|error| match error.kind() {
            io::ErrorKind::NotConnected => Failure::Definite(FailReason::Unreachable),
            _ => Failure::Disconnected(error.to_string()),
        })?;
        let status = received.status;
        let response = received.json.unwrap_or_default();
        if status == 200 {
            // Every response of etcd but one has a header. Other fields are left out if they are false or
            // empty.
            if !response["header"].is_object() && !is_hand_over {
                return Err(Failure::Unknown(excerpt(&format!("not a response of etcd: {}", received.text))));
            }
            return Ok(response);
        }

        let message = response["message"].as_str().or(response["error"].as_str()).unwrap_or(&received.text);
        let why = format!("status {status}: {}", excerpt(message));
        let is_definite = match response["code"].as_u64() {
            Some(INVALID_ARGUMENT) => true,
            // If the exhausted resource is the space for data, etcd may have executed the request all the
            // same.
            Some(RESOURCE_EXHAUSTED) => message.contains("too many requests"),
            _ => false,
        };
        Err(if is_definite { Failure::Definite(FailReason::Other(why)) } else { Failure::Unknown(why) })
    }

    fn put_value(&self, key: &str, value: Value) -> Json {
        json!({"key": encode(key), "value": encode(&self.options.value_bytes.text(value.0))})
    }

    fn range(&self, key: &str) -> Json {
        json!({"key": encode(key), "serializable": self.options.serializable_reads})
    }

    async fn read(&mut self, key: &str) -> Result<Option<Entry>> {
        let response = self.post("kv/range", &self.range(key)).await?;
        Ok(entries(&response["kvs"])?.pop())
    }

    /// Executes `requests`, at least one, at the same time, on the condition that all of `conditions` are
    /// met.
    async fn execute_if(&mut self, conditions: Vec<Json>, requests: Vec<Json>) -> Result<TxnResponse> {
        // etcd leaves out what is false or empty. So the failure branch also gets a request, a read, and the
        // results show which branch was executed.
        let otherwise = match conditions.first() {
            Some(condition) => vec![json!({"requestRange": {"key": condition["key"]}})],
            None => Vec::new(),
        };
        let txn = json!({"compare": conditions, "success": requests, "failure": otherwise});
        let mut response = self.post("kv/txn", &txn).await?;
        let is_met = response["succeeded"] == true;
        let expected = if is_met { requests.len() } else { otherwise.len() };
        match response["responses"].take() {
            Json::Array(results) if results.len() == expected && expected > 0 => {
                Ok(TxnResponse { is_met, results, revision: response["header"]["revision"].take() })
            }
            other => {
                let why = format!("a transaction of {expected} requests has the results {other}");
                Err(Failure::Unknown(excerpt(&why)))
            }
        }
    }

    async fn compare_and_set(&mut self, key: Key, expected: Option<Value>, new: Value) -> Result<Reply> {
        let key = register(key);
        let compare = match expected {
            Some(value) => {
                json!({"key": encode(&key), "target": "VALUE", "result": "EQUAL", "value": encode(&self.options.value_bytes.text(value.0))})
            }
            None => unchanged(&key, "0"),
        };
        let response =
            self.execute_if(vec![compare], vec![json!({"requestPut": self.put_value(&key, new)})]).await?;
        if response.is_met {
            return Ok(Reply::Done);
        }
        let found = found(&response.results[0])?.first().map(Entry::number).transpose()?;
        Err(Failure::Definite(FailReason::Mismatch { found }))
    }

    async fn transaction(&mut self, mops: &[Mop]) -> Result<Vec<MopResult>> {
        let mut keys: Vec<String> = mops.iter().filter_map(|mop| Some(register(key(mop)?))).collect();
        keys.sort_unstable();
        keys.dedup();
        // So far the transaction has no effect, whatever goes wrong.
        let state = self.snapshot(&keys).await.map_err(Failure::definite)?;
        let mut written = BTreeMap::new();
        let results = mops.iter().map(|mop| apply(mop, &state, &mut written)).collect::<Result<Vec<_>>>()?;
        if written.is_empty() {
            return Ok(results);
        }

        let compare: Vec<Json> =
            state.iter().map(|(key, entry)| unchanged(key, revision_of(entry.as_ref()))).collect();
        let puts: Vec<Json> =
            written.iter().map(|(key, value)| json!({"requestPut": put(key, &content(value))})).collect();
        let is_met = self.execute_if(compare, puts).await?.is_met;
        if is_met { Ok(results) } else { Err(Failure::Definite(FailReason::Aborted)) }
    }

    /// Reads these keys at the same time.
    async fn snapshot(&mut self, keys: &[String]) -> Result<BTreeMap<String, Option<Entry>>> {
        if keys.is_empty() {
            return Ok(BTreeMap::new());
        }
        let reads: Vec<Json> = keys.iter().map(|key| json!({"requestRange": self.range(key)})).collect();
        let results = self.execute_if(Vec::new(), reads).await?.results;
        let mut state = BTreeMap::new();
        for (key, result) in keys.iter().zip(&results) {
            state.insert(key.clone(), found(result)?.pop());
        }
        Ok(state)
    }

    /// Increases the value of a key by `by`, on the condition that no other client has changed it since it
    /// was read.
    async fn change(&mut self, key: &str, by: i64) -> Result<()> {
        for _ in 0..ATTEMPTS {
            let old = self.read(key).await.map_err(Failure::definite)?;
            let number = old.as_ref().map_or(Ok(0), Entry::integer).map_err(Failure::definite)?;
            let Some(sum) = number.checked_add(by) else {
                return Err(Failure::Definite(FailReason::Other("the counter would overflow".to_owned())));
            };

            let condition = unchanged(key, revision_of(old.as_ref()));
            let put = json!({"requestPut": put(key, &sum)});
            if self.execute_if(vec![condition], vec![put]).await?.is_met {
                return Ok(());
            }
        }
        Err(Failure::Definite(FailReason::Aborted))
    }

    /// Reads the elements of a list and of a set with the same key.
    async fn elements(&mut self, key: Key) -> Result<Vec<Value>> {
        let mut set = self.range(&prefix(key));
        set["range_end"] = json!(encode(&end(key)));
        let reads = vec![json!({"requestRange": self.range(&register(key))}), json!({"requestRange": set})];
        let results = self.execute_if(Vec::new(), reads).await?.results;
        let list = found(&results[0])?.last().map(Entry::object).transpose()?;
        let set: Vec<Value> = found(&results[1])?.iter().map(Entry::number).collect::<Result<_>>()?;
        Ok(if let Some(MopResult::List(list)) = list { [list, set].concat() } else { set })
    }

    /// Removes the element that was added first.
    async fn dequeue(&mut self, key: Key) -> Result<Option<Value>> {
        let first = json!({
            "key": encode(&prefix(key)), "range_end": encode(&end(key)),
            "sort_order": "ASCEND", "sort_target": "CREATE", "limit": 1,
        });
        for _ in 0..ATTEMPTS {
            let response = self.post("kv/range", &first).await.map_err(Failure::definite)?;
            let found = entries(&response["kvs"]).map_err(Failure::definite)?.pop();
            let Some(entry) = found else { return Ok(None) };
            let remove = json!({"requestDeleteRange": {"key": encode(&entry.key)}});
            let condition = unchanged(&entry.key, &entry.revision);
            if self.execute_if(vec![condition], vec![remove]).await?.is_met {
                return entry.number().map(Some);
            }
        }
        Err(Failure::Definite(FailReason::Aborted))
    }
}

impl Failure {
    /// Returns the reason to report if the failed request cannot have had an effect, such as a read.
    fn without_effect(self) -> FailReason {
        match self {
            Failure::Definite(reason) => reason,
            Failure::Unknown(why) => FailReason::Other(why),
            Failure::Disconnected(_) => FailReason::Unreachable,
        }
    }

    /// Turns the failure of a request that cannot have had an effect into a definite failure.
    fn definite(self) -> Failure {
        Failure::Definite(self.without_effect())
    }
}

/// Executes a micro-operation on the snapshot and on what the transaction has written so far.
fn apply(
    mop: &Mop,
    state: &BTreeMap<String, Option<Entry>>,
    written: &mut BTreeMap<String, MopResult>,
) -> Result<MopResult> {
    let name = register(key(mop).ok_or(Failure::Definite(FailReason::Unserved))?);
    let current = match (written.get(&name), state.get(&name)) {
        (Some(value), _) => value.clone(),
        (None, Some(Some(entry))) => entry.object().map_err(Failure::definite)?,
        (None, _) => MopResult::Value(None),
    };
    let new = match mop {
        Mop::Write { value, .. } => MopResult::Value(Some(*value)),
        Mop::Append { value, .. } => {
            let mut list = if let MopResult::List(list) = current { list } else { Vec::new() };
            list.push(*value);
            MopResult::List(list)
        }
        _ => return Ok(current),
    };
    written.insert(name, new);
    Ok(MopResult::Done)
}

/// Returns whether a request can change keys.
fn is_change(path: &str, request: &Json) -> bool {
    match path {
        "kv/range" | "lease/grant" => false,
        "kv/txn" => {
            let mut steps = request["success"].as_array().into_iter().flatten();
            steps.any(|step| !step["requestRange"].is_object())
        }
        _ => true,
    }
}

fn key(mop: &Mop) -> Option<Key> {
    match mop {
        Mop::Read { key } | Mop::Write { key, .. } | Mop::Append { key, .. } => Some(*key),
        Mop::Send { .. } | Mop::Poll => None,
    }
}

impl Entry {
    fn integer(&self) -> Result<i64> {
        value_size::value(&self.value).ok_or_else(|| {
            Failure::Unknown(format!("{} holds {:?}, which is no number", self.key, self.value))
        })
    }

    fn number(&self) -> Result<Value> {
        self.integer().map(Value)
    }

    /// Returns the content of a key as a read in a transaction returns it.
    fn object(&self) -> Result<MopResult> {
        let list = serde_json::from_str(&self.value).map(MopResult::List);
        list.or_else(|_| self.number().map(|value| MopResult::Value(Some(value))))
    }
}

/// Returns the JSON that a key holds if a read of it returns `object`.
fn content(object: &MopResult) -> Json {
    match object {
        MopResult::List(list) => json!(list),
        MopResult::Value(value) => json!(value),
        // Neither a read nor a write of a key has another result.
        _ => Json::Null,
    }
}

/// Returns the etcd key of a register, counter or list.
fn register(key: Key) -> String {
    format!("object/{}", key.0)
}

/// Returns the common prefix of the etcd keys of the elements of a set or queue.
fn prefix(key: Key) -> String {
    format!("element/{}/", key.0)
}

/// Returns the exclusive end of the range of all etcd keys that begin with [`prefix`]. In ASCII, `0` follows
/// `/`.
fn end(key: Key) -> String {
    format!("element/{}0", key.0)
}

fn element(key: Key, value: Value) -> String {
    format!("{}{}", prefix(key), value.0)
}

fn encode(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}

fn put(key: &str, value: &impl serde::Serialize) -> Json {
    json!({"key": encode(key), "value": encode(&json!(value).to_string())})
}

/// The condition that a key was last changed at this revision. Revision 0 means that it does not exist.
fn unchanged(key: &str, revision: &str) -> Json {
    json!({"key": encode(key), "target": "MOD", "result": "EQUAL", "mod_revision": revision})
}

/// Returns the revision of the last change of a key, as [`unchanged`] needs it.
fn revision_of(entry: Option<&Entry>) -> &str {
    entry.map_or("0", |entry| &entry.revision)
}

/// Reads the keys that a read in a transaction has found.
fn found(result: &Json) -> Result<Vec<Entry>> {
    let range = &result["response_range"];
    if !range.is_object() {
        return Err(Failure::Unknown(excerpt(&format!("a read in a transaction has the result {result}"))));
    }
    entries(&range["kvs"])
}

/// Reads a list of keys. An empty list is left out of responses, and so are empty values.
fn entries(list: &Json) -> Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for entry in list.as_array().into_iter().flatten() {
        entries.push(Entry {
            created: integer(&entry["create_revision"])?,
            key: decoded(entry, "key")?,
            value: decoded(entry, "value")?,
            revision: entry["mod_revision"].as_str().unwrap_or_default().to_owned(),
        });
    }
    Ok(entries)
}

/// Reads a field that is encoded in Base64.
fn decoded(entry: &Json, name: &str) -> Result<String> {
    let bytes = BASE64_STANDARD.decode(entry[name].as_str().unwrap_or_default()).ok();
    let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    text.ok_or_else(|| Failure::Unknown(format!("a response has an invalid {name}: {entry}")))
}

/// Reads a 64-bit number, which JSON responses contain as text.
fn integer(number: &Json) -> Result<i64> {
    let parsed = number.as_str().and_then(|text| text.parse().ok());
    parsed.ok_or_else(|| Failure::Unknown(format!("a response has {number} in place of a number")))
}

#[cfg(test)]
mod tests {
    use super::super::mock_server;
    use super::*;

    const KEY: Key = Key(1);

    fn http(response: &Json) -> Vec<u8> {
        let body = response.to_string();
        format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).into_bytes()
    }

    /// Returns the outcome of a call to a server with these responses.
    async fn outcome(call: &Call, responses: &[Json]) -> String {
        let responses: Vec<Vec<u8>> = responses.iter().map(http).collect();
        mock_server::call(&Etcd::default(), b"", &responses, call).await.to_string()
    }

    fn entry(value: &str) -> Json {
        json!({"key": encode(&register(KEY)), "value": encode(value), "create_revision": "1", "mod_revision": "2"})
    }

    #[tokio::test]
    async fn an_increment_of_a_value_that_is_no_number_had_no_effect() {
        let increment = Call::Increment { key: KEY, by: 1 };
        let found = |value: &str| json!({"header": {}, "kvs": [entry(value)]});
        let text = outcome(&increment, &[found("\"x\"")]).await;
        assert!(text.starts_with("fail: ") && text.contains("is no number"), "{text}");
        let text = outcome(&increment, &[found(&i64::MAX.to_string())]).await;
        assert_eq!(text, "fail: the counter would overflow");
        let done = json!({"header": {}, "succeeded": true, "responses": [{"response_put": {}}]});
        assert_eq!(outcome(&increment, &[found("4"), done]).await, "ok");
    }

    #[tokio::test]
    async fn a_response_of_another_server_proves_nothing() {
        let cas = Call::Cas { key: KEY, expected: Some(Value(1)), new: Value(2) };
        assert_eq!(outcome(&cas, &[json!({})]).await, "unknown: not a response of etcd: {}");
        let txn = Call::Txn { mops: vec![Mop::Write { key: KEY, value: Value(2) }] };
        let text = outcome(&txn, &[json!({"header": {}})]).await;
        assert!(text.starts_with("fail: "), "nothing was written yet: {text}");
    }

    #[tokio::test]
    async fn only_the_results_of_a_transaction_show_what_it_did() {
        let cas = Call::Cas { key: KEY, expected: Some(Value(1)), new: Value(2) };
        let read = json!({"response_range": {"kvs": [entry("5")]}});
        for (response, expected) in [
            (json!({"header": {}}), "unknown: "),
            (json!({"header": {}, "succeeded": true}), "unknown: "),
            (json!({"header": {}, "responses": []}), "unknown: "),
            (json!({"header": {}, "responses": [{"response_put": {}}]}), "unknown: "),
            (json!({"header": {}, "responses": [read]}), "fail: "),
            (json!({"header": {}, "succeeded": true, "responses": [{"response_put": {}}]}), "ok"),
        ] {
            let text = outcome(&cas, std::slice::from_ref(&response)).await;
            assert!(text.starts_with(expected), "{response}: {text}");
        }
        let found = json!({"header": {}, "succeeded": true, "responses": [read]});
        let append = Call::Append { key: KEY, value: Value(2) };
        let text = outcome(&append, &[found, json!({"header": {}})]).await;
        assert!(text.starts_with("unknown: "), "{text}");
        let acquire = Call::Acquire { key: KEY, lease_ms: Some(1) };
        let text = outcome(&acquire, &[json!({"header": {}})]).await;
        assert!(text.starts_with("fail: ") && text.contains("lease"), "{text}");
    }

    #[tokio::test]
    async fn a_call_has_no_effect_while_it_reads() {
        let append = Call::Append { key: KEY, value: Value(2) };
        let read = json!({"response_range": {"kvs": [entry("[1]")]}});
        let found = http(&json!({"header": {}, "succeeded": true, "responses": [read]}));
        for (responses, may_have_effect) in [(Vec::new(), false), (vec![found], true)] {
            let client = mock_server::abandon(&Etcd::default(), b"", &responses, &append).await;
            assert_eq!(client.may_have_effect(), may_have_effect);
        }
    }

    #[tokio::test]
    async fn a_list_does_not_hide_a_set() {
        let range = |value: &str| json!({"response_range": {"kvs": [entry(value)]}});
        let found =
            |object: &str| json!({"header": {}, "succeeded": true, "responses": [range(object), range("2")]});
        assert_eq!(outcome(&Call::Elements { key: KEY }, &[found("[3,1]")]).await, "ok [3 1 2]");
        assert_eq!(outcome(&Call::Elements { key: KEY }, &[found("7")]).await, "ok [2]", "7 is a register");
    }
}

//! ZooKeeper, by its own protocol.
//!
//! | Object | In ZooKeeper |
//! |---|---|
//! | register | the data of a node |
//! | set | the children of a node |
//! | id generator | the version of a node |
//!
//! In this file, a node is a znode. A client that reconnects sends the last transaction id (zxid) that it has
//! seen, as ZooKeeper's own clients do, so that it never reads an older state.

use super::budget::Budget;
use super::value_size::{self, ValueSize};
use super::{ClientEndpoint, Driver, connect, connection_failure, is_open, unknown};
use cluster::{Calling, Client, Connecting};
use history::{Call, CallId, CallKind, FailReason, Key, Outcome, ProcessId, Reply, Value};
use parking_lot::Mutex;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// How long a server should keep the session of a silent client.
const SESSION: Duration = Duration::from_secs(10);
/// How often a node is created or changed if the server reports in turn that it exists and that it does not.
const ATTEMPTS: usize = 10;
/// The version that stands for any version.
const ANY: i32 = -1;

/// The numbers of the requests.
mod request {
    pub const CREATE: i32 = 1;
    pub const GET_DATA: i32 = 4;
    pub const SET_DATA: i32 = 5;
    pub const GET_CHILDREN: i32 = 8;
    pub const SYNC: i32 = 9;
}

/// The numbers of the errors after which a request had no effect.
mod error {
    pub const NO_NODE: i32 = -101;
    pub const BAD_VERSION: i32 = -103;
    pub const NODE_EXISTS: i32 = -110;
}

/// The driver for ZooKeeper, with the options that a definition can set in `[client]`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ZooKeeper {
    /// Sends a sync before each read of a register, so that the server first catches up with the leader.
    pub sync: bool,
    /// The size of the text that stands for a value.
    value_bytes: ValueSize,
    /// The id of the last transaction (zxid) that each client has seen.
    #[serde(skip)]
    seen: Arc<Mutex<BTreeMap<ProcessId, i64>>>,
}

impl Driver for ZooKeeper {
    fn serves(&self) -> Vec<CallKind> {
        use CallKind::{Add, Cas, Elements, NextId, Read, Write};
        vec![Read, Write, Cas, Add, Elements, NextId]
    }

    fn connect(&self, endpoint: ClientEndpoint) -> Connecting {
        let options = self.clone();
        Box::pin(async move { Ok(Box::new(Connection::open(options, &endpoint).await?) as Box<dyn Client>) })
    }
}

/// A connection with a session.
struct Connection {
    stream: TcpStream,
    options: ZooKeeper,
    /// The client of the session.
    process: Option<ProcessId>,
    /// How long the server keeps the session of a silent client.
    session: Duration,
    /// The number of the last request.
    number: i32,
    /// Whether the last request can change nodes.
    is_changing: bool,
    /// When the last response arrived.
    last: Instant,
    /// Whether every request has got its own response. If not, the next response may belong to an earlier
    /// request.
    in_step: bool,
}

/// Why a request has no result.
#[derive(Debug)]
enum Failure {
    /// The call certainly had no effect, for this reason.
    Definite(FailReason),
    /// The server has reported the error with this number.
    Refused(i32),
    /// The connection is broken, or the response malformed.
    Broken(io::Error),
}

type Result<T> = std::result::Result<T, Failure>;

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Broken(error)
    }
}

impl Failure {
    /// Returns the reason of the failure of something that certainly had no effect.
    fn without_effect(self) -> FailReason {
        match self {
            Failure::Definite(reason) => reason,
            Failure::Refused(error::NO_NODE | error::BAD_VERSION | error::NODE_EXISTS) => {
                FailReason::Other(cluster::CAS_MISMATCH.to_owned())
            }
            Failure::Refused(code) => {
                FailReason::Other(format!("the server reported ZooKeeper's error {code}"))
            }
            Failure::Broken(error) => connection_failure(&error),
        }
    }

    /// Marks this as the failure of something that certainly had no effect.
    fn definite(self) -> Failure {
        Failure::Definite(self.without_effect())
    }

    /// Whether the request had no effect.
    fn is_definite(&self) -> bool {
        matches!(
            self,
            Failure::Definite(_) | Failure::Refused(error::NO_NODE | error::BAD_VERSION | error::NODE_EXISTS)
        )
    }
}

impl Client for Connection {
    fn call<'c>(&'c mut self, _: CallId, call: &'c Call) -> Calling<'c> {
        Box::pin(async move {
            match self.execute(call).await {
                Ok(reply) => Outcome::Ok(reply),
                // A read has no effect, whatever went wrong.
                Err(failure) if call.is_read() || failure.is_definite() => {
                    Outcome::Fail(failure.without_effect())
                }
                Err(Failure::Broken(error)) => unknown(error),
                Err(failure) => unknown(failure.without_effect()),
            }
        })
    }

    fn may_have_effect(&self) -> bool {
        self.is_changing
    }

    fn is_usable(&self) -> bool {
        // A server that has ended a session does not respond to its requests. This client sends no pings, so
        // it gives up an idle connection well before the session can expire.
        let has_session = self.last.elapsed() < self.session / 3;
        self.in_step && has_session && is_open(&self.stream)
    }
}

impl Connection {
    /// Connects to a server, and starts a session. A server that lacks what the client has already seen
    /// refuses it.
    async fn open(options: ZooKeeper, endpoint: &ClientEndpoint) -> io::Result<Connection> {
        let process = endpoint.process;
        let mut connection = Connection {
            stream: connect(endpoint.address).await?,
            options,
            process,
            session: SESSION,
            number: 0,
            is_changing: false,
            last: Instant::now(),
            in_step: true,
        };

        let seen =
            process.and_then(|process| connection.options.seen.lock().get(&process).copied()).unwrap_or(0);
        let timeout = SESSION.as_millis() as i32;
        // A ConnectRequest: protocol version, last zxid seen, timeout, session id (0 for a new one),
        // password.
        let hello = Message::default().int(0).long(seen).int(timeout).long(0).bytes(&[0; 16]);
        connection.write(&hello).await?;
        let mut response = connection.read().await?;
        let _protocol = response.int()?;
        let timeout = response.int()?;
        if timeout <= 0 {
            return Err(io::Error::other("the server refused the session"));
        }
        connection.session = Duration::from_millis(u64::from(timeout.unsigned_abs()));
        connection.last = Instant::now();
        Ok(connection)
    }

    async fn execute(&mut self, call: &Call) -> Result<Reply> {
        match call {
            Call::Read { key } => {
                let path = register(*key);
                if self.options.sync {
                    self.sync(&path).await?;
                }
                Ok(Reply::Read(self.get(&path).await?.map(|(value, _)| value)))
            }
            Call::Write { key, value } => {
                let path = register(*key);
                let data = self.options.value_bytes.text(value.0);
                for _ in 0..ATTEMPTS {
                    match self.set(&path, &data, ANY).await {
                        Err(Failure::Refused(error::NO_NODE)) => {}
                        other => return other.map(|_| Reply::Done),
                    }
                    match self.create(&path, &data).await {
                        Err(Failure::Refused(error::NODE_EXISTS)) => {}
                        other => return other.map(|()| Reply::Done),
                    }
                }
                Err(contradiction(&path))
            }
            Call::Cas { key, expected, new } => {
                let path = register(*key);
                let data = self.options.value_bytes.text(new.0);
                let Some(expected) = expected else {
                    return self.create(&path, &data).await.map(|()| Reply::Done);
                };
                let found = self.get(&path).await;
                // The value that was read may be stale. Then its version is stale too, and the write fails.
                match found.map_err(Failure::definite)? {
                    Some((found, version)) if found == *expected => {
                        self.set(&path, &data, version).await.map(|_| Reply::Done)
                    }
                    _ => Err(Failure::Refused(error::BAD_VERSION)),
                }
            }
            Call::Add { key, value } => {
                let set = set(*key);
                let path = format!("{set}/{value}");
                for _ in 0..ATTEMPTS {
                    match self.create(&path, "").await {
                        Err(Failure::Refused(error::NODE_EXISTS)) => return Ok(Reply::Done),
                        Err(Failure::Refused(error::NO_NODE)) => {
                            self.ensure(&set).await.map_err(Failure::definite)?;
                        }
                        other => return other.map(|()| Reply::Done),
                    }
                }
                Err(contradiction(&set))
            }
            Call::Elements { key } => {
                let path = set(*key);
                self.sync(&path).await?;
                self.children(&path).await.map(Reply::List)
            }
            Call::NextId { key } => {
                let path = format!("/id-{}", key.0);
                for _ in 0..ATTEMPTS {
                    match self.set(&path, "", ANY).await {
                        Err(Failure::Refused(error::NO_NODE)) => {
                            self.ensure(&path).await.map_err(Failure::definite)?;
                        }
                        other => return other.map(|version| Reply::Read(Some(Value(i64::from(version))))),
                    }
                }
                Err(contradiction(&path))
            }
            _ => Err(Failure::Definite(FailReason::Unserved)),
        }
    }

    async fn sync(&mut self, path: &str) -> Result<()> {
        self.send(request::SYNC, &Message::default().text(path)).await.map(drop)
    }

    /// Returns the value and the version of a node; `None` if it does not exist.
    async fn get(&mut self, path: &str) -> Result<Option<(Value, i32)>> {
        match self.send(request::GET_DATA, &Message::default().text(path).flag(false)).await {
            Err(Failure::Refused(error::NO_NODE)) => Ok(None),
            Err(failure) => Err(failure),
            Ok(mut fields) => {
                let text = fields.text()?;
                let value =
                    value_size::value(&text).ok_or_else(|| invalid(&format!("{text:?} is not a number")))?;
                Ok(Some((Value(value), fields.version()?)))
            }
        }
    }

    /// Sets the data of a node, and returns its new version.
    async fn set(&mut self, path: &str, data: &str, version: i32) -> Result<i32> {
        let message = Message::default().text(path).bytes(data.as_bytes()).int(version);
        Ok(self.send(request::SET_DATA, &message).await?.version()?)
    }

    async fn create(&mut self, path: &str, data: &str) -> Result<()> {
        let message = Message::default().text(path).bytes(data.as_bytes());
        // An ACL with one entry, which grants all five permissions (31) to everyone. The flags 0 make the
        // node persistent.
        let message = message.int(1).int(31).text("world").text("anyone").int(0);
        self.send(request::CREATE, &message).await.map(drop)
    }

    /// Creates a node unless it exists.
    async fn ensure(&mut self, path: &str) -> Result<()> {
        match self.create(path, "").await {
            Err(Failure::Refused(error::NODE_EXISTS)) => Ok(()),
            created => created,
        }
    }

    async fn children(&mut self, path: &str) -> Result<Vec<Value>> {
        match self.send(request::GET_CHILDREN, &Message::default().text(path).flag(false)).await {
            Err(Failure::Refused(error::NO_NODE)) => Ok(Vec::new()),
            Err(failure) => Err(failure),
            Ok(mut fields) => {
                let mut values = Vec::new();
                for _ in 0..fields.int()? {
                    let name = fields.text()?;
                    let value = name.parse().map_err(|_| invalid(&format!("unexpected node {name:?}")))?;
                    values.push(Value(value));
                }
                Ok(values)
            }
        }
    }

    /// Sends a request, and returns its response without the header.
    async fn send(&mut self, kind: i32, message: &Message) -> Result<Fields> {
        self.number += 1;
        let number = self.number;
        let head = Message::default().int(number).int(kind);
        self.is_changing = matches!(kind, request::CREATE | request::SET_DATA);
        self.in_step = false;
        self.write(&Message([head.0, message.0.clone()].concat())).await?;
        let mut fields = self.read().await?;
        // The reply header: the number of the request (xid), the server's last zxid, and the error code.
        let answered = fields.int()?;
        let seen = fields.long()?;
        let code = fields.int()?;
        if answered != number {
            let why = format!("the server sent response {answered} to request {number}");
            return Err(invalid(&why).into());
        }
        self.in_step = true;
        if let Some(process) = self.process {
            let mut all = self.options.seen.lock();
            let last = all.entry(process).or_default();
            *last = seen.max(*last);
        }
        self.last = Instant::now();
        if code == 0 { Ok(fields) } else { Err(Failure::Refused(code)) }
    }

    async fn write(&mut self, message: &Message) -> io::Result<()> {
        let length = (message.0.len() as i32).to_be_bytes();
        self.stream.write_all(&[&length[..], &message.0].concat()).await
    }

    async fn read(&mut self) -> io::Result<Fields> {
        let length = self.stream.read_i32().await?;
        if length < 0 {
            return Err(invalid(&format!("the server sent a response with the invalid length {length}")));
        }
        let mut budget = Budget::default();
        budget.take(length as usize)?;
        let mut bytes = vec![0; length as usize];
        self.stream.read_exact(&mut bytes).await?;
        Ok(Fields { bytes, at: 0 })
    }
}

fn register(key: Key) -> String {
    format!("/register-{}", key.0)
}

fn set(key: Key) -> String {
    format!("/set-{}", key.0)
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_owned())
}

/// The failure of a call for which a node would have to exist and to be missing at the same time.
fn contradiction(path: &str) -> Failure {
    let why =
        format!("the server reported {ATTEMPTS} times that {path} does not exist, and then that it does");
    Failure::Definite(FailReason::Other(why))
}

/// The fields of a request.
#[derive(Debug, Clone, Default)]
struct Message(Vec<u8>);

impl Message {
    fn push(mut self, bytes: &[u8]) -> Message {
        self.0.extend_from_slice(bytes);
        self
    }

    fn int(self, value: i32) -> Message {
        self.push(&value.to_be_bytes())
    }

    fn long(self, value: i64) -> Message {
        self.push(&value.to_be_bytes())
    }

    fn flag(self, value: bool) -> Message {
        self.push(&[u8::from(value)])
    }

    fn bytes(self, bytes: &[u8]) -> Message {
        self.int(bytes.len() as i32).push(bytes)
    }

    fn text(self, text: &str) -> Message {
        self.bytes(text.as_bytes())
    }
}

/// The fields of a response that were not read yet.
#[derive(Debug)]
struct Fields {
    bytes: Vec<u8>,
    at: usize,
}

impl Fields {
    fn take(&mut self, count: usize) -> io::Result<&[u8]> {
        let end = self.at.checked_add(count).filter(|end| *end <= self.bytes.len());
        let end = end.ok_or_else(|| invalid("the response is too short"))?;
        let taken = &self.bytes[self.at..end];
        self.at = end;
        Ok(taken)
    }

    fn int(&mut self) -> io::Result<i32> {
        Ok(self.take(4)?.iter().fold(0, |number, byte| (number << 8) | i32::from(*byte)))
    }

    fn long(&mut self) -> io::Result<i64> {
        Ok(self.take(8)?.iter().fold(0, |number, byte| (number << 8) | i64::from(*byte)))
    }

    fn text(&mut self) -> io::Result<String> {
        let length = usize::try_from(self.int()?).unwrap_or(0);
        Ok(String::from_utf8_lossy(self.take(length)?).into_owned())
    }

    /// Reads the version from the `Stat` of a node. It follows czxid, mzxid, ctime and mtime, of 8 bytes
    /// each.
    fn version(&mut self) -> io::Result<i32> {
        self.take(32)?;
        self.int()
    }
}

#[cfg(test)]
mod tests {
    use super::super::mock_server::{self, READ, WRITE};
    use super::*;
    use tokio::net::TcpListener;

    #[test]
    fn fields_are_read_as_they_are_written() {
        let message = Message::default().int(-7).long(1 << 40).text("/a").flag(true);
        assert_eq!(message.0.len(), 4 + 8 + 4 + 2 + 1);
        let mut fields = Fields { bytes: message.0, at: 0 };
        assert_eq!((fields.int().unwrap(), fields.long().unwrap()), (-7, 1 << 40));
        assert_eq!(fields.text().unwrap(), "/a");
        assert!(fields.int().is_err(), "one byte is left");
    }

    #[test]
    fn a_text_longer_than_its_response_is_an_error() {
        for length in [1, i32::MAX] {
            let mut fields = Fields { bytes: Message::default().int(length).0, at: 0 };
            assert!(fields.text().is_err());
        }
    }

    /// The response to a request with this number, and with this error.
    fn response(number: i32, error: i32) -> Vec<u8> {
        let message = Message::default().int(number).long(1).int(error);
        Message::default().bytes(&message.0).0
    }

    /// The response that starts a session, which the server keeps for this number of milliseconds.
    fn session_of(timeout: i32) -> Vec<u8> {
        let session = Message::default().int(0).int(timeout).long(1).bytes(&[0; 16]);
        Message::default().bytes(&session.0).0
    }

    /// The response that starts a session, which does not end during a test.
    fn session() -> Vec<u8> {
        session_of(i32::MAX)
    }

    /// Returns the outcome of a call to a server that starts a session and then sends these responses.
    async fn outcome(call: &Call, responses: Vec<Vec<u8>>) -> String {
        let responses = [vec![session()], responses].concat();
        mock_server::call(&ZooKeeper::default(), b"", &responses, call).await.to_string()
    }

    #[tokio::test]
    async fn a_client_is_connected_when_it_has_a_session() {
        // Without a quorum, servers close the connection.
        for responses in [Vec::new(), vec![session_of(0)]] {
            assert!(mock_server::connect(&ZooKeeper::default(), b"", &responses).await.is_err());
        }
        // The last response is never sent: the server waits for another request.
        let responses = [session_of(1), session()];
        let client = mock_server::connect(&ZooKeeper::default(), b"", &responses).await.unwrap();
        mock_server::wait_until_unusable(&*client).await;
    }

    #[tokio::test]
    async fn a_client_that_connects_again_has_seen_its_last_state() {
        let driver = ZooKeeper::default();
        driver.seen.lock().insert(mock_server::PROCESS, 7);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = mock_server::endpoint(listener.local_addr().unwrap());
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut hello = [0; 48];
            stream.read_exact(&mut hello).await.unwrap();
            stream.write_all(&session()).await.unwrap();
            hello
        };
        let (client, hello) = tokio::join!(driver.connect(endpoint), server);
        assert!(client.is_ok());
        assert_eq!(hello[8..16], 7i64.to_be_bytes());
    }

    #[tokio::test]
    async fn a_compare_and_set_has_no_effect_while_it_reads() {
        for (expected, may_have_effect) in [(Some(Value(1)), false), (None, true)] {
            let cas = Call::Cas { key: Key(1), expected, new: Value(2) };
            let client = mock_server::abandon(&ZooKeeper::default(), b"", &[session()], &cas).await;
            assert_eq!(client.may_have_effect(), may_have_effect);
        }
    }

    #[tokio::test]
    async fn an_element_without_a_set_was_not_added() {
        let add = Call::Add { key: Key(1), value: Value(2) };
        assert_eq!(outcome(&add, vec![response(1, error::NO_NODE)]).await, "fail: unreachable");
    }

    #[tokio::test]
    async fn a_compare_and_set_that_cannot_read_the_value_had_no_effect() {
        let cas = Call::Cas { key: Key(1), expected: Some(Value(1)), new: Value(2) };
        assert_eq!(outcome(&cas, Vec::new()).await, Outcome::Fail(FailReason::Unreachable).to_string());
        let refused = outcome(&cas, vec![response(1, -4)]).await;
        assert_eq!(refused, "fail: the server reported ZooKeeper's error -4");
        assert_eq!(
            outcome(&WRITE, vec![response(1, -4)]).await,
            "unknown: the server reported ZooKeeper's error -4"
        );
    }

    #[tokio::test]
    async fn a_connection_on_which_a_response_belongs_to_another_request_is_not_used_again() {
        for (number, is_usable) in [(1, true), (7, false)] {
            // The last response is never sent: the server waits for another request.
            let responses = [session(), response(number, error::NO_NODE), session()];
            let (outcome, client) =
                mock_server::call_and_keep(&ZooKeeper::default(), b"", &responses, &READ).await;
            assert_eq!((outcome.is_ok(), client.is_usable()), (is_usable, is_usable), "{outcome}");
        }
    }

    #[tokio::test]
    async fn a_connection_that_the_server_has_closed_is_not_used_again() {
        let responses = [session(), response(1, error::NO_NODE)];
        let (outcome, client) =
            mock_server::call_and_keep(&ZooKeeper::default(), b"", &responses, &READ).await;
        assert_eq!(outcome, Outcome::Ok(Reply::Read(None)));
        mock_server::wait_until_unusable(&*client).await;
    }

    #[tokio::test]
    async fn contradictory_responses_end_a_call() {
        let errors = [error::NO_NODE, error::NODE_EXISTS].into_iter().cycle();
        let responses: Vec<Vec<u8>> =
            (1..=100).zip(errors).map(|(number, error)| response(number, error)).collect();
        for call in [WRITE, Call::Add { key: Key(1), value: Value(2) }, Call::NextId { key: Key(1) }] {
            let text = outcome(&call, responses.clone()).await;
            assert!(text.starts_with("fail: the server reported 10 times"), "{call}: {text}");
        }
    }
}

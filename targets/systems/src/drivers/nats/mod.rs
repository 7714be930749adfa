//! NATS JetStream, by the protocol of its clients.
//!
//! All elements are messages of one stream with a replica on every node. The subject of a message is its set.
//!
//! A consumer without a name reads from one replica, which the server chooses at random and which may lack
//! the latest messages. So each read first requests the number of messages from the leader of the stream, and
//! waits until the replica has as many.

mod verbatim;

pub use verbatim::Verbatim;

use super::budget::{Budget, ITEM, check_tree};
use super::{
    ClientEndpoint, Driver, connect, connection_failure, excerpt, failed, is_open, refused_login, unexpected,
    unknown,
};
use crate::typed;
use cluster::{BoxFuture, Calling, Client, Connecting};
use history::{Call, CallId, CallKind, FailReason, Key, Outcome, Reply, Value};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::io;
use std::process;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// The name of the stream.
const STREAM: &str = "tribunal";
/// The length of the longest line that is accepted from a server. The longest one lists the nodes of the
/// cluster.
const MAX_LINE: u64 = 1 << 20;
/// How long the nodes may take to create the stream after they are ready.
const CREATE_TIMEOUT: Duration = Duration::from_secs(20);

/// The error of a request for a stream that does not exist.
const NOT_FOUND: &str = "stream not found";
/// How often in a row the cluster must report that the stream does not exist, until the stream counts as
/// lost.
const CONFIRMATIONS: usize = 4;
/// The time between two of these reports.
const CONFIRMATION_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait before the messages are counted again if the stream had no leader.
const ELECTION_INTERVAL: Duration = Duration::from_millis(100);
/// How long a replica may take to receive the messages that the leader has, in nanoseconds.
const CATCH_UP_NS: u64 = 5_000_000_000;

/// How many connections were opened so far.
static CONNECTIONS: AtomicU64 = AtomicU64::new(0);

/// The driver for NATS JetStream, with the options that a definition can set in `[client]`.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Nats {
    /// The user that clients log in as.
    pub user: Option<String>,
    /// The password of the user; without a user, the token of the server.
    #[serde(deserialize_with = "typed::optional_text")]
    pub password: Option<String>,
    /// Gives each element a `Nats-Msg-Id`, so that the stream stores it only once, however often it arrives.
    pub message_ids: bool,
}

impl Driver for Nats {
    fn serves(&self) -> Vec<CallKind> {
        vec![CallKind::Add, CallKind::Elements]
    }

    fn connect(&self, endpoint: ClientEndpoint) -> Connecting {
        let options = self.clone();
        Box::pin(async move { Ok(Box::new(Connection::open(&options, &endpoint).await?) as Box<dyn Client>) })
    }

    fn prepare(&self, nodes: Vec<ClientEndpoint>) -> BoxFuture<Result<(), String>> {
        let options = self.clone();
        Box::pin(async move {
            let first = nodes.first().ok_or("there is no node")?;
            let stream = json!({
                // JetStream allows at most five replicas.
                "name": STREAM, "subjects": ["set.*"], "num_replicas": nodes.len().min(5), "storage": "file",
            });
            let deadline = Instant::now() + CREATE_TIMEOUT;
            loop {
                let created = timeout(Duration::from_secs(3), create(&options, first, &stream)).await;
                match created.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                    Ok(()) => return Ok(()),
                    // The nodes have yet to elect a leader.
                    Err(error)
                        if error.kind() != io::ErrorKind::PermissionDenied && Instant::now() < deadline =>
                    {
                        sleep(Duration::from_millis(200)).await
                    }
                    Err(error) => {
                        return Err(format!("cannot create a JetStream stream on {}: {error}", first.node));
                    }
                }
            }
        })
    }
}

async fn create(options: &Nats, node: &ClientEndpoint, stream: &Json) -> io::Result<()> {
    let mut connection = Connection::open(options, node).await?;
    let subject = format!("$JS.API.STREAM.CREATE.{STREAM}");
    connection.request(&subject, stream.to_string().as_bytes()).await?.json().map(drop)
}

/// Returns a subject for the responses to one connection. The local port would not make it unique:
/// connections to different nodes can have the same one, and would take each other's responses for their own.
fn new_inbox() -> String {
    format!("_INBOX.{}-{}", process::id(), CONNECTIONS.fetch_add(1, Ordering::Relaxed))
}

struct Connection {
    stream: BufReader<TcpStream>,
    /// The subject of the responses to this client; each request adds its number.
    inbox: String,
    requests: u64,
    /// Whether a read failed, so that the rest of its messages may still arrive.
    is_broken: bool,
    /// See [`Nats::message_ids`].
    message_ids: bool,
}

/// A message from the server.
#[derive(Debug, PartialEq, Eq)]
struct Message {
    subject: String,
    /// The status of a message without content, such as 503 if a subject has no listener.
    status: Option<u16>,
    payload: Vec<u8>,
}

impl Client for Connection {
    fn call<'c>(&'c mut self, _: CallId, call: &'c Call) -> Calling<'c> {
        Box::pin(async move {
            match *call {
                // After an error, the message may have been stored.
                Call::Add { key, value } => self.add(key, value).await.unwrap_or_else(unknown),
                Call::Elements { key } => match self.elements_or_none(key).await {
                    Ok(elements) => Outcome::Ok(Reply::List(elements)),
                    Err(error) => {
                        self.is_broken = true;
                        Outcome::Fail(connection_failure(&error))
                    }
                },
                _ => Outcome::Fail(FailReason::Unserved),
            }
        })
    }

    fn is_usable(&self) -> bool {
        !self.is_broken && is_open(self.stream.get_ref())
    }
}

impl Connection {
    fn new(stream: TcpStream, message_ids: bool) -> Connection {
        Connection {
            stream: BufReader::new(stream),
            inbox: new_inbox(),
            requests: 0,
            is_broken: false,
            message_ids,
        }
    }

    async fn open(login: &Nats, endpoint: &ClientEndpoint) -> io::Result<Connection> {
        let mut connection = Connection::new(connect(endpoint.address).await?, login.message_ids);
        let mut options =
            json!({"verbose": false, "pedantic": false, "headers": true, "no_responders": true});
        let secret = if login.user.is_some() { "pass" } else { "auth_token" };
        for (name, value) in [("user", &login.user), (secret, &login.password)] {
            if let Some(value) = value {
                options[name] = json!(value);
            }
        }
        let begin = format!("CONNECT {options}\r\nSUB {}.* 1\r\n", connection.inbox);
        connection.stream.write_all(begin.as_bytes()).await?;
        Ok(connection)
    }

    async fn add(&mut self, key: Key, value: Value) -> io::Result<Outcome> {
        let id = if self.message_ids { Some(format!("{}.{}", key.0, value.0)) } else { None };
        self.publish(&format!("set.{}", key.0), id.as_deref(), value.0.to_string().as_bytes()).await?;
        let stored = self.response(&mut Budget::default()).await?;
        if stored.status == Some(503) {
            return Ok(failed("no node accepts messages"));
        }
        match stored.json()? {
            receipt if receipt["seq"].as_u64().is_some_and(|position| position > 0) => {
                Ok(Outcome::Ok(Reply::Done))
            }
            other => Err(unexpected(&other.to_string())),
        }
    }

    /// Reads all messages of a subject. If the cluster has lost the whole stream, there are none.
    async fn elements_or_none(&mut self, key: Key) -> io::Result<Vec<Value>> {
        for _ in 0..CONFIRMATIONS {
            match self.elements(key).await {
                Err(error) if error.to_string() == NOT_FOUND => {}
                result => return result,
            }
            // While the stream has no leader, a replica that lacks it reports the same. Only the leader of
            // the cluster lists streams.
            let names = self.request("$JS.API.STREAM.NAMES", b"").await?.json()?;
            let is_listed = names["streams"].as_array().is_some_and(|names| names.contains(&json!(STREAM)));
            if is_listed || !names["total"].is_u64() {
                return Err(io::Error::other(format!("{NOT_FOUND} on one replica")));
            }
            // A leader that was just elected may not have applied its whole log yet.
            sleep(CONFIRMATION_INTERVAL).await;
        }
        Ok(Vec::new())
    }

    /// Returns the number of messages with this subject that the leader of the stream has.
    async fn count_on_leader(&mut self, subject: &str) -> io::Result<u64> {
        let filter = json!({"subjects_filter": subject}).to_string();
        loop {
            let info = self.request(&format!("$JS.API.STREAM.INFO.{STREAM}"), filter.as_bytes()).await?;
            let info = info.json()?;
            // If there is no leader, other nodes respond, which may lack messages. A server without a cluster
            // reports none.
            if info["cluster"].is_null() || info["cluster"]["leader"].is_string() {
                return Ok(info["state"]["subjects"][subject].as_u64().unwrap_or(0));
            }
            sleep(ELECTION_INTERVAL).await;
        }
    }

    /// Reads all messages of a subject by means of a consumer that the server removes later.
    async fn elements(&mut self, key: Key) -> io::Result<Vec<Value>> {
        let set = format!("set.{}", key.0);
        let count = self.count_on_leader(&set).await?;
        let consumer = json!({"stream_name": STREAM, "config": {
            "filter_subject": set, "deliver_policy": "all", "ack_policy": "explicit",
            "max_ack_pending": -1, "inactive_threshold": 5_000_000_000u64,
        }});
        let subject = format!("$JS.API.CONSUMER.CREATE.{STREAM}");
        let created = self.request(&subject, consumer.to_string().as_bytes()).await?.json()?;
        let name = created["name"].as_str().ok_or_else(|| missing_field("name", &created))?;
        let pending =
            created["num_pending"].as_u64().ok_or_else(|| missing_field("num_pending", &created))?;

        let count = count.max(pending);
        let mut elements = Vec::new();
        if count == 0 {
            return Ok(elements);
        }
        let mut budget = Budget::default();
        let batch = json!({"batch": count, "expires": CATCH_UP_NS}).to_string();
        let mut message =
            self.request(&format!("$JS.API.CONSUMER.MSG.NEXT.{STREAM}.{name}"), batch.as_bytes()).await?;
        loop {
            let text = String::from_utf8_lossy(&message.payload);
            let element = text.parse().map_err(|_| {
                let text = excerpt(&text);
                io::Error::other(format!("a message has the status {:?} and holds {text:?}", message.status))
            })?;
            elements.push(Value(element));
            if elements.len() as u64 == count {
                return Ok(elements);
            }
            message = self.response(&mut budget).await?;
        }
    }

    /// Publishes a message and returns the first response.
    async fn request(&mut self, subject: &str, payload: &[u8]) -> io::Result<Message> {
        self.publish(subject, None, payload).await?;
        self.response(&mut Budget::default()).await
    }

    /// Publishes a message as the next request.
    async fn publish(&mut self, subject: &str, id: Option<&str>, payload: &[u8]) -> io::Result<()> {
        self.requests += 1;
        let inbox = format!("{}.{}", self.inbox, self.requests);
        self.stream.write_all(&publication(subject, &inbox, id, payload)).await
    }

    /// Reads the next message of the response to the last request.
    async fn response(&mut self, budget: &mut Budget) -> io::Result<Message> {
        let inbox = format!("{}.{}", self.inbox, self.requests);
        loop {
            let message = self.next(budget).await?;
            // The rest of an earlier request's response is of no interest. Messages of the stream keep their
            // subject.
            if !message.subject.starts_with(&self.inbox) || message.subject == inbox {
                return Ok(message);
            }
        }
    }

    /// Reads the next message.
    async fn next(&mut self, budget: &mut Budget) -> io::Result<Message> {
        loop {
            let mut line = String::new();
            (&mut self.stream).take(MAX_LINE).read_line(&mut line).await?;
            if !line.is_empty() && !line.ends_with('\n') {
                return Err(unexpected(&line));
            }
            budget.take(ITEM + line.len())?;
            let words: Vec<&str> = line.split_whitespace().collect();
            match words.first() {
                None => return Err(io::ErrorKind::UnexpectedEof.into()),
                Some(&"PING") => self.stream.write_all(b"PONG\r\n").await?,
                Some(&("INFO" | "PONG" | "+OK")) => {}
                Some(&"MSG") => return self.message(&words, 0, budget).await,
                Some(&"HMSG") => {
                    // The line ends with the length of the headers and the total length.
                    let headers = words.iter().nth_back(1).and_then(|length| length.parse().ok());
                    return self.message(&words, headers.ok_or_else(|| unexpected(&line))?, budget).await;
                }
                Some(&"-ERR") if line.contains("Authorization Violation") => {
                    return Err(refused_login(&line));
                }
                Some(_) => return Err(unexpected(&line)),
            }
        }
    }

    /// Reads the content of a message, which begins with this many bytes of headers.
    async fn message(&mut self, words: &[&str], headers: usize, budget: &mut Budget) -> io::Result<Message> {
        let length = words.last().and_then(|length| length.parse::<usize>().ok());
        let length = length.filter(|length| *length >= headers);
        let length = length.ok_or_else(|| unexpected(&words.join(" ")))?;
        budget.take(length)?;
        // The content is followed by CR LF.
        let mut payload = vec![0; length + 2];
        self.stream.read_exact(&mut payload).await?;
        payload.truncate(length);
        // The first line of the headers may have a status, as in `NATS/1.0 503`.
        let status = String::from_utf8_lossy(&payload[..headers]);
        let status = status.lines().next().and_then(|line| line.split(' ').nth(1)?.parse().ok());
        Ok(Message { subject: words[1].to_owned(), status, payload: payload.split_off(headers) })
    }
}

/// Returns the bytes that publish a message, with this `Nats-Msg-Id`.
fn publication(subject: &str, inbox: &str, id: Option<&str>, payload: &[u8]) -> Vec<u8> {
    let length = payload.len();
    let head = match id.map(|id| format!("NATS/1.0\r\nNats-Msg-Id: {id}\r\n\r\n")) {
        Some(headers) => {
            format!("HPUB {subject} {inbox} {} {}\r\n{headers}", headers.len(), headers.len() + length)
        }
        None => format!("PUB {subject} {inbox} {length}\r\n"),
    };
    [head.as_bytes(), payload, b"\r\n"].concat()
}

fn missing_field(field: &str, response: &Json) -> io::Error {
    io::Error::other(format!("the response has no {field}: {}", excerpt(&response.to_string())))
}

impl Message {
    /// Reads the response of JetStream. A response that reports an error becomes that error.
    fn json(&self) -> io::Result<Json> {
        check_tree(&self.payload)?;
        let json: Json = serde_json::from_slice(&self.payload).unwrap_or_default();
        match &json["error"]["description"] {
            Json::String(why) => Err(io::Error::other(excerpt(why))),
            _ if json.is_object() => Ok(json),
            _ => Err(io::Error::other(match self.status {
                Some(status) => format!("status {status}: JetStream is not enabled or not ready"),
                None => format!("unexpected response {:?}", excerpt(&String::from_utf8_lossy(&self.payload))),
            })),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::mock_server;
    use super::*;
    use tokio::net::TcpListener;

    const READ: Call = Call::Elements { key: Key(1) };
    const ADD: Call = Call::Add { key: Key(1), value: Value(2) };

    fn response(content: &str) -> Vec<u8> {
        format!("MSG set.1 1 {}\r\n{content}\r\n", content.len()).into_bytes()
    }

    /// Returns the result of reading this output of a server.
    async fn read(output: &'static [u8]) -> io::Result<Message> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        server.write_all(output).await.unwrap();
        drop(server);
        Connection::new(client, false).next(&mut Budget::default()).await
    }

    #[tokio::test]
    async fn messages_with_and_without_headers_are_read() {
        let message = read(b"INFO {}\r\nPING\r\nMSG _INBOX.a.1 1 5\r\n{\"a\"}\r\n").await.unwrap();
        assert_eq!((message.subject.as_str(), message.status), ("_INBOX.a.1", None));
        assert_eq!(message.payload, b"{\"a\"}");
        let message = read(b"HMSG _INBOX.a.1 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n").await.unwrap();
        assert_eq!((message.status, message.payload.len()), (Some(503), 0));
        assert!(message.json().unwrap_err().to_string().contains("503"));
    }

    #[test]
    fn the_id_of_a_message_is_a_header_that_counts_towards_its_length() {
        assert_eq!(publication("set.1", "a", None, b"23"), b"PUB set.1 a 2\r\n23\r\n");
        assert_eq!(
            publication("set.1", "a", Some("1.23"), b"23"),
            b"HPUB set.1 a 31 33\r\nNATS/1.0\r\nNats-Msg-Id: 1.23\r\n\r\n23\r\n"
        );
    }

    #[test]
    fn connections_do_not_share_their_responses() {
        assert_ne!(new_inbox(), new_inbox());
    }

    #[tokio::test]
    async fn a_failed_read_names_what_failed() {
        let refusal = r#"{"error": {"description": "insufficient resources"}}"#;
        let outcome = mock_server::call(&Nats::default(), b"INFO {}\r\n", &[response(refusal)], &READ).await;
        assert_eq!(outcome.to_string(), "fail: insufficient resources");
        let outcome = mock_server::call(&Nats::default(), b"INFO {}\r\n", &[], &READ).await;
        assert_eq!(outcome, Outcome::Fail(FailReason::Unreachable));
    }

    #[tokio::test]
    async fn a_read_waits_for_the_messages_that_the_leader_has() {
        let responses = [
            response(r#"{"cluster": {"name": "c"}, "state": {"subjects": {"set.1": 1}}}"#),
            response(r#"{"cluster": {"name": "c", "leader": "n2"}, "state": {"subjects": {"set.1": 2}}}"#),
            response(r#"{"name": "consumer", "num_pending": 1}"#),
            [response("7"), response("8")].concat(),
        ];
        let outcome = mock_server::call(&Nats::default(), b"INFO {}\r\n", &responses, &READ).await;
        assert_eq!(outcome, Outcome::Ok(Reply::List(vec![Value(7), Value(8)])));
    }

    #[tokio::test]
    async fn a_stream_is_lost_only_if_the_leader_of_the_cluster_does_not_list_it() {
        for (names, expected) in [
            (r#"{"total": 0, "streams": null}"#, "ok []"),
            (r#"{"total": 1, "streams": ["tribunal"]}"#, "fail: stream not found on one replica"),
            (r#"{"total": 0, "error": {"description": "no leader"}}"#, "fail: no leader"),
        ] {
            let pair = [response(r#"{"error": {"description": "stream not found"}}"#), response(names)];
            let responses = vec![pair; CONFIRMATIONS].concat();
            assert_eq!(
                mock_server::call(&Nats::default(), b"", &responses, &READ).await.to_string(),
                expected
            );
        }
    }

    #[tokio::test]
    async fn a_message_is_stored_only_if_the_response_has_its_position() {
        let outcome =
            mock_server::call(&Nats::default(), b"", &[b"MSG a 1 2\r\n{}\r\n".to_vec()], &ADD).await;
        assert_eq!(outcome.to_string(), "unknown: unexpected response \"{}\"");
    }

    #[tokio::test]
    async fn a_connection_that_the_server_has_closed_is_not_used_again() {
        // The server sends more than the response before it closes the connection.
        let response = b"MSG set.1 1 9\r\n{\"seq\":1}\r\nPING\r\n".to_vec();
        let (outcome, client) =
            mock_server::call_and_keep(&Nats::default(), b"INFO {}\r\n", &[response], &ADD).await;
        assert_eq!(outcome, Outcome::Ok(Reply::Done));
        mock_server::wait_until_unusable(&*client).await;
    }

    #[tokio::test]
    async fn a_broken_response_is_an_error() {
        for output in [
            &b"-ERR 'Authorization Violation'\r\n"[..],
            b"MSG a 1 x\r\n",
            b"HMSG a 1 9 3\r\nabc\r\n",
            b"",
            b"HMSG\r\n",
            b"HMSG 3\r\nabc\r\n",
            b"MSG\r\n",
            b"MSG a 1 3",
        ] {
            assert!(read(output).await.is_err(), "{output:?}");
        }
        let endless: &[u8] = vec![b'x'; 2 << 20].leak();
        assert!(read(endless).await.unwrap_err().to_string().contains("unexpected response"));
    }
}

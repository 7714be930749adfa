//! Redis and Valkey, by the protocol RESP2.
//!
//! Every call is one `MULTI … EXEC` that begins with `ROLE`: so a replica, which may lag behind, never
//! answers a read for the master. A change that a writable replica has executed counts as on a master. In
//! cluster mode, each call goes to the node of its client first, and from there to the node that has its key.

mod verbatim;

pub use verbatim::Verbatim;

use super::budget::{Budget, ITEM, too_large};
use super::generated::{self, Generated};
use super::value_size::{self, ValueSize};
use super::{
    ClientEndpoint, Driver, connect, connection_failure, excerpt, failed, is_open, refused_login, try_login,
    unexpected, unknown,
};
use crate::typed;
use cluster::{BoxFuture, Calling, Client, Connecting};
use history::{Call, CallId, CallKind, FailReason, Key, Mop, MopResult, NodeId, Outcome, Reply, Value};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// Sets a register if it holds the expected value; an empty one stands for a register that was never written.
const COMPARE_AND_SET: &str = "local found = redis.call('GET', KEYS[1]) or '' \
    if found == ARGV[1] then redis.call('SET', KEYS[1], ARGV[2]) return 1 else return 0 end";

/// How deeply lists may be nested in a response. `COMMAND DOCS` nests them most.
const MAX_DEPTH: u32 = 24;
/// The size of the longest line, in bytes. Long texts are bulk strings, which are no lines.
const MAX_LINE: u64 = 1 << 20;

/// The errors with which a cluster discards a transaction before it executes any of its commands.
const CLUSTER_REFUSALS: [&str; 5] = ["MOVED ", "ASK ", "CROSSSLOT ", "TRYAGAIN ", "CLUSTERDOWN "];

/// How often a call follows a redirection. Nodes that disagree about a slot redirect to each other.
const MAX_REDIRECTIONS: usize = 3;

/// The driver for Redis, with the options that a definition can set in `[client]`.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Redis {
    /// Lets replicas answer reads, which may then be stale.
    pub replica_reads: bool,
    /// The user that clients log in as; `None` for the default user.
    pub user: Option<String>,
    /// The password of the user; `None` if the server does not require one.
    #[serde(deserialize_with = "typed::optional_text")]
    pub password: Option<String>,
    /// The size of the text that stands for a value.
    value_bytes: ValueSize,
}

impl Driver for Redis {
    fn serves(&self) -> Vec<CallKind> {
        use CallKind::{
            Add, Append, Cas, Contains, Count, Dequeue, Drain, Elements, Enqueue, Increment, NextId, Read,
            Remove, Txn, Write,
        };
        vec![
            Read, Write, Cas, Txn, Add, Remove, Contains, Elements, Append, Increment, Count, Enqueue,
            Dequeue, Drain, NextId,
        ]
    }

    fn connect(&self, endpoint: ClientEndpoint) -> Connecting {
        let options = self.clone();
        Box::pin(async move {
            let first = Connection::open(endpoint, options).await?;
            Ok(Box::new(Connections { first, others: BTreeMap::new() }) as Box<dyn Client>)
        })
    }

    fn prepare(&self, nodes: Vec<ClientEndpoint>) -> BoxFuture<Result<(), String>> {
        try_login(self, nodes)
    }
}

/// The connections of one client.
struct Connections {
    /// The connection to the node of the client, to which each call goes first.
    first: Connection,
    /// The connections to the nodes to which a cluster has redirected the client.
    others: BTreeMap<SocketAddr, Connection>,
}

/// The results of a transaction. The inner error means that none of its commands took effect.
type Executed = io::Result<Result<Vec<Resp>, FailReason>>;

struct Connection {
    stream: BufReader<TcpStream>,
    endpoint: ClientEndpoint,
    options: Redis,
    /// Whether a response was missing or unexpected, so that the next one may belong to an earlier request.
    is_broken: bool,
}

/// A value of the protocol RESP.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Resp {
    Text(String),
    Integer(i64),
    Nil,
    List(Vec<Resp>),
    /// Keys and values in turn, in RESP3.
    Map(Vec<Resp>),
    Error(String),
}

impl Resp {
    fn json(&self) -> serde_json::Value {
        match self {
            Resp::Text(text) | Resp::Error(text) => text.as_str().into(),
            Resp::Integer(number) => (*number).into(),
            Resp::Nil => serde_json::Value::Null,
            Resp::List(all) => all.iter().map(Resp::json).collect(),
            Resp::Map(all) => {
                all.as_chunks().0.iter().map(|[key, value]| (key.json_key(), value.json())).collect()
            }
        }
    }

    /// Returns this value as the name of a field in JSON.
    fn json_key(&self) -> String {
        if let Resp::Text(text) = self { text.clone() } else { self.json().to_string() }
    }
}

type Command = Vec<String>;

impl Client for Connections {
    fn call<'c>(&'c mut self, _: CallId, call: &'c Call) -> Calling<'c> {
        Box::pin(async move {
            if call.is_own() {
                return self.execute_generated(call).await.unwrap_or_else(|outcome| outcome);
            }
            let Some(commands) = commands(call, self.first.options.value_bytes) else {
                return Outcome::Fail(FailReason::Unserved);
            };
            let mut result = self.follow(&commands).await;
            // If the slots are on several nodes, each of these redirects to another.
            let is_refused = ["CROSSSLOT ", "MOVED "].iter().any(|word| refusal(&result, word).is_some());
            if is_refused && matches!(call, Call::Elements { .. } | Call::Txn { .. }) {
                result = self.across_slots(call, &commands).await;
            }
            match result {
                Ok(Ok(results)) => interpret(call, &results),
                Ok(Err(reason)) => Outcome::Fail(reason),
                // A read has no effect, whatever went wrong.
                Err(error) if call.is_read() => Outcome::Fail(connection_failure(&error)),
                Err(error) => unknown(error),
            }
        })
    }

    fn is_usable(&self) -> bool {
        self.first.is_usable()
    }
}

impl Connections {
    /// Sends the command that a call contains. Replicas answer reads too, since they are to be compared.
    async fn execute_generated(&mut self, call: &Call) -> Result<Outcome, Outcome> {
        let generated = Generated::of(call, &self.first.endpoint, None)?;
        let words = generated.line.split_whitespace().map(str::to_owned).collect();

        let replica_reads = std::mem::replace(&mut self.first.options.replica_reads, true);
        // Only RESP3 has the names of fields. The last command shows if the server has answered twice.
        let result = self.follow(&[command(["HELLO", "3"]), words, command(["HELLO", "2"])]).await;
        self.first.options.replica_reads = replica_reads;

        let result = result.map_err(unknown)?;
        let (status, body) = match result.as_deref() {
            Ok([_, result, Resp::List(hello)]) if hello.first() == Some(&Resp::Text("server".to_owned())) => {
                match result {
                    Resp::Error(why) => (400, why.clone()),
                    _ => (200, result.json().to_string()),
                }
            }
            Ok(_) => {
                self.first.is_broken = true;
                self.others.clear();
                return Err(unknown("the server has sent more than one reply"));
            }
            Err(FailReason::Other(why)) if why.starts_with("ERR") => (400, why.clone()),
            Err(reason) => return Err(Outcome::Fail(reason.clone())),
        };
        Ok(generated::answered(&self.first.endpoint, status, &body, &BTreeMap::new()))
    }

    /// Executes a transaction on the node that has its keys.
    async fn follow(&mut self, commands: &[Command]) -> Executed {
        let mut result = self.first.execute(commands).await;
        for _ in 0..MAX_REDIRECTIONS {
            let Some(address) = moved_to(&result) else { break };
            // A server must not make clients connect to machines that are no part of the test.
            if self.first.endpoint.node_at(address.ip()).is_none() {
                break;
            }

            // The connection leaves the map during the call, so that it is not used again if the call is
            // abandoned.
            let mut connection = match self.others.remove(&address).filter(Connection::is_usable) {
                Some(open) => open,
                None => {
                    let endpoint = ClientEndpoint { address, ..self.first.endpoint.clone() };
                    match Connection::open(endpoint, self.first.options.clone()).await {
                        Ok(new) => new,
                        Err(error) => return Ok(Err(connection_failure(&error))),
                    }
                }
            };
            result = connection.execute(commands).await;
            self.others.insert(address, connection);
        }
        result
    }

    /// Executes a call whose keys a cluster does not accept in one transaction.
    async fn across_slots(&mut self, call: &Call, commands: &[Command]) -> Executed {
        // `Elements` reads a list and a set, of which a workload uses only one. So it needs no transaction.
        if !matches!(call, Call::Elements { .. }) {
            return Ok(Err(FailReason::Other(
                "in cluster mode, the driver supports no transactions: their keys are in several slots"
                    .to_owned(),
            )));
        }

        let mut all = Vec::new();
        for command in commands.chunks(1) {
            match self.follow(command).await? {
                Ok(results) => all.extend(results),
                refused => return Ok(refused),
            }
        }
        Ok(Ok(all))
    }
}

/// Returns the error with which a transaction was refused, if it begins with this word.
fn refusal<'a>(result: &'a Executed, word: &str) -> Option<&'a str> {
    match result {
        Ok(Err(FailReason::Other(why))) if why.starts_with(word) => Some(why),
        _ => None,
    }
}

/// Returns the address in a refusal such as `MOVED 3999 10.0.0.2:6379`.
fn moved_to(result: &Executed) -> Option<SocketAddr> {
    refusal(result, "MOVED ")?.rsplit(' ').next()?.parse().ok()
}

impl Connection {
    async fn open(endpoint: ClientEndpoint, options: Redis) -> io::Result<Connection> {
        let stream = BufReader::new(connect(endpoint.address).await?);
        let mut connection = Connection { stream, endpoint, options, is_broken: false };
        connection.log_in().await?;
        Ok(connection)
    }

    fn is_usable(&self) -> bool {
        !self.is_broken && is_open(self.stream.get_ref())
    }

    async fn execute(&mut self, commands: &[Command]) -> Executed {
        let result = self.transaction(commands).await;
        self.is_broken |= result.is_err();
        result
    }

    async fn log_in(&mut self) -> io::Result<()> {
        let login = match (&self.options.user, self.options.password.as_deref()) {
            (None, None) => return Ok(()),
            (None, Some(password)) => command(["AUTH", password]),
            (Some(user), password) => command(["AUTH", user, password.unwrap_or_default()]),
        };
        self.stream.write_all(encode(&login).as_bytes()).await?;
        match self.receive().await? {
            // The error about an unknown command quotes the arguments.
            Resp::Error(why) => Err(refused_login(why.split(", with args").next().unwrap_or_default())),
            _ => Ok(()),
        }
    }

    /// Executes commands as one transaction.
    async fn transaction(&mut self, commands: &[Command]) -> Executed {
        let begin = command(["MULTI"]);
        let role = command(["ROLE"]);
        let end = command(["EXEC"]);
        let all = [&begin, &role].into_iter().chain(commands).chain([&end]);
        let request: String = all.map(encode).collect();
        self.stream.write_all(request.as_bytes()).await?;
        // Without a transaction, a server executes each command at once.
        if let Resp::Error(why) = self.receive().await? {
            return Err(io::Error::other(why));
        }
        // The server answers `ROLE` and each command with `QUEUED` or an error, and then answers `EXEC`.
        let mut refused = None;
        for _ in 0..=commands.len() {
            if let Resp::Error(why) = self.receive().await? {
                refused.get_or_insert(why);
            }
        }
        let executed = self.receive().await?;
        if let Resp::Error(why) = &executed
            && CLUSTER_REFUSALS.iter().any(|word| why.starts_with(word))
        {
            refused.get_or_insert_with(|| why.clone());
        }
        // The server discards a transaction with a refused command, which EXEC reports as an error.
        if let (Some(why), Resp::Error(_)) = (refused, &executed) {
            return Ok(Err(if why.starts_with("READONLY") {
                FailReason::NotLeader { hint: self.find_master().await }
            } else {
                FailReason::Other(why)
            }));
        }
        // The first result is the role, and each command has one.
        let mut results = match executed {
            Resp::List(results) if results.len() == commands.len() + 1 => results,
            other => return Err(io::Error::other(excerpt(&format!("EXEC returned {other:?}")))),
        };
        let role = results.remove(0);
        // Before Redis 7, the error of a script begins with other words.
        let is_read_only =
            results.iter().any(|result| matches!(result, Resp::Error(why) if why.contains("READONLY ")));
        let has_changed = commands.iter().zip(&results).any(|(command, result)| is_change(command, result));
        let is_accepted = !is_read_only && (has_changed || self.options.replica_reads);
        if is_replica(&role) && !is_accepted {
            return Ok(Err(FailReason::NotLeader { hint: self.master(&role) }));
        }
        Ok(Ok(results))
    }

    /// Returns the master that a replica reports; `None` if it does not respond.
    async fn find_master(&mut self) -> Option<NodeId> {
        let sent = self.stream.write_all(encode(&command(["ROLE"])).as_bytes()).await;
        let role = if sent.is_ok() { self.receive().await.ok() } else { None };
        self.is_broken |= role.is_none();
        self.master(&role?)
    }

    /// Reads the next value from the server.
    async fn receive(&mut self) -> io::Result<Resp> {
        read(&mut self.stream, &mut Budget::default(), MAX_DEPTH).await
    }

    fn master(&self, role: &Resp) -> Option<NodeId> {
        if !is_replica(role) {
            return None;
        }
        let Resp::List(parts) = role else { return None };
        let Some(Resp::Text(ip)) = parts.get(1) else { return None };
        self.endpoint.node_at(ip.parse().ok()?)
    }
}

fn is_replica(role: &Resp) -> bool {
    matches!(role, Resp::List(parts) if parts.first() == Some(&Resp::Text("slave".to_owned())))
}

/// Returns whether a command with this result may have changed data.
fn is_change(command: &Command, result: &Resp) -> bool {
    match command.first().map(String::as_str) {
        Some("GET" | "LRANGE" | "SISMEMBER" | "SMEMBERS") => false,
        // The script has found another value than the expected one.
        Some("EVAL") => *result != Resp::Integer(0),
        _ => true,
    }
}

fn command<const N: usize>(words: [&str; N]) -> Command {
    words.map(str::to_owned).to_vec()
}

fn encode(command: &Command) -> String {
    let words = command.iter().map(|word| format!("${}\r\n{word}\r\n", word.len()));
    format!("*{}\r\n", command.len()) + &words.collect::<String>()
}

/// Reads one value, in which lists may be nested as often as `depth` says.
fn read<'a, S: AsyncBufRead + Unpin + Send>(
    stream: &'a mut S,
    budget: &'a mut Budget,
    depth: u32,
) -> Pin<Box<dyn Future<Output = io::Result<Resp>> + Send + 'a>> {
    Box::pin(async move {
        let mut line = String::new();
        if (&mut *stream).take(MAX_LINE).read_line(&mut line).await? as u64 == MAX_LINE {
            return Err(too_large("it has a line of more than 1 MiB"));
        }
        budget.take(ITEM + line.len())?;
        if line.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let Some(rest) = line.strip_suffix("\r\n").and_then(|line| line.get(1..)) else {
            return Err(unexpected(&line));
        };

        let kind = line.as_bytes()[0];
        match kind {
            // A simple string, or one of RESP3's double, boolean and big number.
            b'+' | b',' | b'#' | b'(' => return Ok(Resp::Text(rest.to_owned())),
            b'_' => return Ok(Resp::Nil),
            b'-' => return Ok(Resp::Error(rest.to_owned())),
            _ => {}
        }

        // The other kinds have a number: their value, or their length.
        let number: i64 = rest.parse().map_err(|_| unexpected(&line))?;
        match kind {
            b':' => Ok(Resp::Integer(number)),
            b'$' | b'*' if number < 0 => Ok(Resp::Nil),
            // A bulk string, which is followed by CR LF.
            b'$' => {
                budget.take(number as usize)?;
                let mut text = vec![0; number as usize + 2];
                stream.read_exact(&mut text).await?;
                text.truncate(text.len() - 2);
                Ok(Resp::Text(String::from_utf8_lossy(&text).into_owned()))
            }
            // An array, or one of RESP3's set and map.
            b'*' | b'~' | b'%' if depth > 0 => {
                let is_map = kind == b'%';
                let length = if is_map { number.saturating_mul(2) } else { number };
                let mut list = Vec::new();
                for _ in 0..length {
                    list.push(read(stream, budget, depth - 1).await?);
                }
                Ok(if is_map { Resp::Map(list) } else { Resp::List(list) })
            }
            _ => Err(unexpected(&line)),
        }
    })
}

fn register(key: &Key) -> String {
    format!("register:{}", key.0)
}

fn list(key: &Key) -> String {
    format!("list:{}", key.0)
}

fn set(key: &Key) -> String {
    format!("set:{}", key.0)
}

fn read_list(key: &Key) -> Command {
    command(["LRANGE", &list(key), "0", "-1"])
}

/// Returns the commands for a call; `None` if it is not supported.
fn commands(call: &Call, size: ValueSize) -> Option<Vec<Command>> {
    Some(match call {
        Call::Read { key } | Call::Count { key } => vec![command(["GET", &register(key)])],
        Call::Write { key, value } => vec![command(["SET", &register(key), &size.text(value.0)])],
        Call::Cas { key, expected, new } => {
            let expected = expected.map(|value| size.text(value.0)).unwrap_or_default();
            vec![command(["EVAL", COMPARE_AND_SET, "1", &register(key), &expected, &size.text(new.0)])]
        }
        Call::Txn { mops } => {
            let mut all = Vec::new();
            for mop in mops {
                all.extend(match *mop {
                    // Whether the key is a register or a list depends on the workload.
                    Mop::Read { key } => vec![command(["GET", &register(&key)]), read_list(&key)],
                    Mop::Write { key, value } => commands(&Call::Write { key, value }, size)?,
                    Mop::Append { key, value } => commands(&Call::Append { key, value }, size)?,
                    Mop::Send { .. } | Mop::Poll => return None,
                });
            }
            all
        }
        Call::Add { key, value } => vec![command(["SADD", &set(key), &size.text(value.0)])],
        Call::Remove { key, value } => vec![command(["SREM", &set(key), &size.text(value.0)])],
        Call::Contains { key, value } => vec![command(["SISMEMBER", &set(key), &size.text(value.0)])],
        Call::Elements { key } => vec![read_list(key), command(["SMEMBERS", &set(key)])],
        Call::Append { key, value } | Call::Enqueue { key, value } => {
            vec![command(["RPUSH", &list(key), &size.text(value.0)])]
        }
        Call::Increment { key, by } => vec![command(["INCRBY", &register(key), &by.to_string()])],
        Call::Dequeue { key } => vec![command(["LPOP", &list(key)])],
        Call::Drain { key } => vec![read_list(key), command(["DEL", &list(key)])],
        Call::NextId { key } => vec![command(["INCR", &register(key)])],
        _ => return None,
    })
}

/// Returns the outcome of a call whose commands had these results.
fn interpret(call: &Call, results: &[Resp]) -> Outcome {
    if let Some(Resp::Error(why)) = results.iter().find(|result| matches!(result, Resp::Error(_))) {
        // The server executes the other commands of the transaction all the same.
        return unknown(why);
    }
    if let (Call::Cas { .. }, Some(Resp::Integer(0))) = (call, results.first()) {
        return failed(cluster::CAS_MISMATCH);
    }
    match reply(call, results) {
        Some(reply) => Outcome::Ok(reply),
        None => unknown(excerpt(&format!("{call} returned {results:?}"))),
    }
}

fn reply(call: &Call, results: &[Resp]) -> Option<Reply> {
    // A transaction without operations has no result.
    let first = results.first().unwrap_or(&Resp::Nil);
    Some(match call {
        Call::Read { .. } | Call::Dequeue { .. } | Call::NextId { .. } => Reply::Read(value(first)?),
        Call::Count { .. } => Reply::Count(value(first)?.map_or(0, |value| value.0)),
        Call::Contains { .. } => match first {
            Resp::Integer(count @ (0 | 1)) => Reply::Is(*count == 1),
            _ => return None,
        },
        Call::Drain { .. } => Reply::List(values(first)?),
        Call::Elements { .. } => Reply::List([values(first)?, values(results.get(1)?)?].concat()),
        Call::Txn { mops } => {
            let mut results = results.iter();
            Reply::Txn(mops.iter().map(|mop| mop_result(mop, &mut results)).collect::<Option<_>>()?)
        }
        _ if is_done(first) => Reply::Done,
        _ => return None,
    })
}

/// Takes the results of one micro-operation. A read has two: the key as a register, and as a list.
fn mop_result(mop: &Mop, results: &mut std::slice::Iter<'_, Resp>) -> Option<MopResult> {
    let first = results.next()?;
    let Mop::Read { .. } = mop else { return is_done(first).then_some(MopResult::Done) };
    let list = values(results.next()?)?;
    Some(if list.is_empty() { MopResult::Value(value(first)?) } else { MopResult::List(list) })
}

/// Returns whether a result is that of a command that was executed: `OK`, or a number such as the new length
/// of a list.
fn is_done(result: &Resp) -> bool {
    matches!(result, Resp::Integer(_)) || matches!(result, Resp::Text(text) if text == "OK")
}

/// Reads a number. The outer `None` means that it is not one.
fn value(resp: &Resp) -> Option<Option<Value>> {
    Some(match resp {
        Resp::Nil => None,
        Resp::Integer(number) => Some(Value(*number)),
        Resp::Text(text) => Some(Value(value_size::value(text)?)),
        _ => return None,
    })
}

fn values(resp: &Resp) -> Option<Vec<Value>> {
    let Resp::List(list) = resp else { return None };
    list.iter().map(|element| value(element).flatten()).collect()
}

#[cfg(test)]
mod tests {
    use super::super::mock_server::{self, READ, WRITE};
    use super::*;
    use history::Rng;

    fn parse(mut bytes: &[u8]) -> io::Result<Resp> {
        let runtime = tokio::runtime::Builder::new_current_thread().build()?;
        runtime.block_on(read(&mut bytes, &mut Budget::default(), MAX_DEPTH))
    }

    #[test]
    fn responses_are_parsed() {
        let text = |text: &str| Resp::Text(text.to_owned());
        let list = Resp::List(vec![text("master"), Resp::Integer(-7), Resp::Nil, Resp::List(Vec::new())]);
        assert_eq!(parse(b"*4\r\n$6\r\nmaster\r\n:-7\r\n$-1\r\n*0\r\n").unwrap(), list);
        assert_eq!(parse(b"+OK\r\n").unwrap(), text("OK"));
        assert_eq!(parse(b"-ERR no\r\n").unwrap(), Resp::Error("ERR no".to_owned()));
        for invalid in ["", "OK\r\n", ":x\r\n", "$9223372036854775807\r\n", "$5\r\nab\r\n", "*2\r\n:1\r\n"] {
            assert!(parse(invalid.as_bytes()).is_err(), "{invalid:?}");
        }
        assert!(parse("*1\r\n".repeat(1_000_000).as_bytes()).is_err(), "nested too deeply");
    }

    #[test]
    fn garbled_responses_are_errors() {
        let mut rng = Rng::new(1);
        for _ in 0..20_000 {
            let mut bytes = b"*3\r\n$6\r\nmaster\r\n:-7\r\n*1\r\n+a\r\n".to_vec();
            for _ in 0..=rng.below(3) {
                let at = rng.below(bytes.len() as u64) as usize;
                bytes[at] = b"$*:+-0129\r\n\xff"[rng.below(12) as usize];
            }
            // Either a value or an error, without a panic.
            let _any = parse(&bytes);
        }
    }

    #[test]
    fn an_unexpected_result_is_neither_a_success_nor_an_absence() {
        let key = Key(1);
        let value = Value(2);
        for call in [Call::Write { key, value }, Call::Contains { key, value }] {
            for result in [Resp::Nil, Resp::Text("QUEUED".to_owned())] {
                assert!(interpret(&call, &[result]).is_unknown(), "{call}");
            }
        }
    }

    #[test]
    fn an_error_within_a_transaction_leaves_the_outcome_unknown() {
        assert_eq!(interpret(&WRITE, &[Resp::Text("OK".to_owned())]), Outcome::Ok(Reply::Done));
        assert!(interpret(&WRITE, &[Resp::Error("OOM".to_owned())]).is_unknown());
        assert_eq!(interpret(&READ, &[Resp::Nil]), Outcome::Ok(Reply::Read(None)));
        assert!(interpret(&READ, &[Resp::Text("no number".to_owned())]).is_unknown());
    }

    #[test]
    fn the_elements_of_a_list_and_a_set_are_returned_together() {
        let numbers =
            |numbers: &[i64]| Resp::List(numbers.iter().map(|number| Resp::Integer(*number)).collect());
        let outcome = interpret(&Call::Elements { key: Key(1) }, &[numbers(&[3, 1]), numbers(&[2])]);
        assert_eq!(outcome, Outcome::Ok(Reply::List([3, 1, 2].map(Value).to_vec())));
    }

    #[tokio::test]
    async fn a_transaction_without_all_its_results_leaves_the_outcome_unknown() {
        for (executed, expected) in [
            ("*2\r\n*1\r\n+master\r\n+OK\r\n", "ok"),
            ("*0\r\n", "unknown: EXEC returned List([])"),
            ("*1\r\n*1\r\n+master\r\n", "unknown: EXEC returned List([List([Text(\"master\")])])"),
            ("$-1\r\n", "unknown: EXEC returned Nil"),
        ] {
            let response = format!("+OK\r\n+QUEUED\r\n+QUEUED\r\n{executed}").into_bytes();
            let outcome = mock_server::call(&Redis::default(), b"", &[response], &WRITE).await;
            assert_eq!(outcome.to_string(), expected, "{executed:?}");
        }
    }

    #[tokio::test]
    async fn a_replica_refuses_a_call_only_if_it_has_changed_nothing() {
        let key = Key(1);
        let value = Value(2);
        let cas = Call::Cas { key, expected: None, new: value };
        let refused = "fail: not the leader, try n2";
        for (call, results, expected) in [
            (Call::Write { key, value }, &["+OK"][..], "ok"),
            (Call::Add { key, value }, &[":1"], "ok"),
            (Call::Remove { key, value }, &[":1"], "ok"),
            (Call::Enqueue { key, value }, &[":1"], "ok"),
            (Call::Increment { key, by: 1 }, &[":1"], "ok"),
            (Call::Dequeue { key }, &["+2"], "ok"),
            (Call::NextId { key }, &[":1"], "ok"),
            (Call::Drain { key }, &["*1\r\n+2", ":1"], "ok"),
            (
                Call::Txn { mops: vec![Mop::Read { key }, Mop::Append { key, value }] },
                &["$-1", "*0", ":1"],
                "ok",
            ),
            (cas.clone(), &[":1"], "ok"),
            (cas.clone(), &[":0"], refused),
            (cas.clone(), &["-READONLY a replica"], refused),
            (cas, &["-ERR Error running script: -READONLY a replica"], refused),
            (Call::Read { key }, &["+2"], refused),
            (Call::Contains { key, value }, &[":1"], refused),
            (Call::Elements { key }, &["*0", "*0"], refused),
            (Call::Txn { mops: vec![Mop::Read { key }] }, &["$-1", "*0"], refused),
        ] {
            let count = results.len() + 1;
            let queued = "+QUEUED\r\n".repeat(count);
            let results = results.join("\r\n");
            let response = format!("+OK\r\n{queued}*{count}\r\n*2\r\n+slave\r\n+127.0.0.2\r\n{results}\r\n");
            let outcome = mock_server::call(&Redis::default(), b"", &[response.into_bytes()], &call).await;
            assert!(outcome.to_string().starts_with(expected), "{call} with {results:?}: {outcome}");
        }
    }

    #[tokio::test]
    async fn a_connection_that_the_server_has_closed_is_not_used_again() {
        let response = b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n*1\r\n+master\r\n+OK\r\n".to_vec();
        let (outcome, client) = mock_server::call_and_keep(&Redis::default(), b"", &[response], &WRITE).await;
        assert_eq!(outcome, Outcome::Ok(Reply::Done));
        mock_server::wait_until_unusable(&*client).await;
    }

    #[tokio::test]
    async fn only_a_refused_command_of_a_transaction_had_no_effect() {
        for (response, expected) in [
            ("+OK\r\n+QUEUED\r\n-OOM no memory\r\n-EXECABORT\r\n", "fail: OOM no memory"),
            // Then the connection is closed, so the replica cannot report its master.
            (
                "+OK\r\n+QUEUED\r\n-READONLY a replica\r\n-EXECABORT\r\n",
                "fail: not the leader, and no leader is known",
            ),
            ("+OK\r\n+QUEUED\r\n+QUEUED\r\n-CLUSTERDOWN no quorum\r\n", "fail: CLUSTERDOWN no quorum"),
            // No node has this address.
            ("+OK\r\n+QUEUED\r\n-MOVED 7 127.0.0.9:1\r\n-EXECABORT\r\n", "fail: MOVED 7 127.0.0.9:1"),
            ("-ERR no MULTI\r\n-ERR no ROLE\r\n+OK\r\n-ERR no EXEC\r\n", "unknown: ERR no MULTI"),
        ] {
            let response = response.as_bytes().to_vec();
            let outcome = mock_server::call(&Redis::default(), b"", &[response], &WRITE).await;
            assert_eq!(outcome.to_string(), expected);
        }
    }
}

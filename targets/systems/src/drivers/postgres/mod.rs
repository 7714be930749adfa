//! PostgreSQL, by its own protocol.
//!
//! Registers, counters and lists are rows of the table `objects`, with the value as text. A list begins with
//! `[` and has no closing bracket, so that an append is a concatenation: `[1,2,3`. The elements of sets and
//! queues are rows of the table `elements`. A standby rejects calls with a hint at its primary, except for
//! reads with `standby_reads`.
//!
//! A pooler may run each transaction in another session of the server. So the driver keeps no settings and no
//! prepared statements in a session, and each transaction names its isolation level.

mod verbatim;

pub use verbatim::Verbatim;

use super::limited_stream::LimitedStream;
use super::sql::{Isolation, Rows, cas_outcome, elements_outcome, read_in_transaction, register_outcome};
use super::{ClientEndpoint, Driver, connect, failed, unknown};
use crate::typed;
use cluster::{BoxFuture, Calling, Client, Connecting};
use history::{Call, CallId, CallKind, FailReason, Key, Mop, MopResult, NodeId, Outcome, Reply, Value};
use serde::Deserialize;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Config, Error, NoTls, SimpleQueryMessage};

/// The tables of all objects.
const SCHEMA: &str = "CREATE TABLE IF NOT EXISTS objects (key bigint PRIMARY KEY, value text NOT NULL);
CREATE TABLE IF NOT EXISTS elements (id bigserial, key bigint, value bigint, PRIMARY KEY (key, value));
CREATE SEQUENCE IF NOT EXISTS ids";

/// How long clients treat a server as a standby. Then they connect again, because it may have been promoted.
const STANDBY_CHECK: Duration = Duration::from_secs(1);

/// The driver for PostgreSQL, with the options that a definition can set in `[client]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Postgres {
    /// The isolation level of every transaction.
    #[serde(deserialize_with = "typed::variant")]
    pub isolation: Isolation,
    /// Lets standbys answer reads, which may then be stale.
    pub standby_reads: bool,
    /// The database user that clients log in as.
    pub user: String,
    /// The password of the user; `None` if the server does not require one.
    #[serde(deserialize_with = "typed::optional_text")]
    pub password: Option<String>,
    /// The name of the database that clients use.
    pub database: String,
    /// The query for the value of the object `:key`.
    read: String,
    /// The statement that creates the object `:key` with the value `:first`, or else gives it the value
    /// `:next`.
    upsert: String,
}

impl Default for Postgres {
    fn default() -> Postgres {
        Postgres {
            isolation: Isolation::Serializable,
            standby_reads: false,
            user: "postgres".to_owned(),
            password: None,
            database: "postgres".to_owned(),
            read: "SELECT value FROM objects WHERE key = :key".to_owned(),
            upsert: "INSERT INTO objects VALUES (:key, :first) ON CONFLICT (key) DO UPDATE SET value = :next"
                .to_owned(),
        }
    }
}

impl Driver for Postgres {
    fn serves(&self) -> Vec<CallKind> {
        use CallKind::{
            Add, Append, Cas, Count, Dequeue, Elements, Enqueue, Increment, NextId, Read, Remove, Txn, Write,
        };
        vec![Read, Write, Cas, Txn, Add, Remove, Elements, Append, Increment, Count, Enqueue, Dequeue, NextId]
    }

    fn connect(&self, endpoint: ClientEndpoint) -> Connecting {
        let options = self.clone();
        Box::pin(async move { Ok(Box::new(Connection::open(options, endpoint).await?) as Box<dyn Client>) })
    }

    fn prepare(&self, nodes: Vec<ClientEndpoint>) -> BoxFuture<Result<(), String>> {
        let options = self.clone();
        Box::pin(async move {
            for endpoint in nodes {
                let node = endpoint.node;
                match create_tables(options.clone(), endpoint).await {
                    Ok(true) => return Ok(()),
                    Ok(false) => {}
                    Err(error) => return Err(format!("{node}: {error}")),
                }
            }
            Err("no node is the primary: all are standbys, which refuse changes".to_owned())
        })
    }
}

/// Creates the tables if the node is the primary, and returns whether it is.
async fn create_tables(options: Postgres, endpoint: ClientEndpoint) -> io::Result<bool> {
    let mut connection = Connection::open(options, endpoint).await?;
    if connection.standby.is_some() {
        return Ok(false);
    }
    connection.query(SCHEMA).await.map_err(described)?;
    Ok(true)
}

fn described(error: Error) -> io::Error {
    io::Error::other(describe(&error))
}

struct Connection {
    client: tokio_postgres::Client,
    options: Postgres,
    /// The isolation level of the next transactions.
    isolation: Isolation,
    /// `None` if the server is the primary.
    standby: Option<Standby>,
    /// Whether the last call has begun a transaction, and not yet sent `COMMIT`.
    is_uncommitted: bool,
    /// Why the connection was closed, if a response was too large.
    refusal: Arc<OnceLock<String>>,
}

/// What a standby reported when the client connected. It is not queried again before each change: if it did
/// not respond, the outcome would be unknown, although nothing was sent to the primary.
struct Standby {
    /// The node from which the standby received its data, if it was connected to one.
    primary: Option<NodeId>,
    connected: Instant,
}

impl Client for Connection {
    fn call<'c>(&'c mut self, _: CallId, call: &'c Call) -> Calling<'c> {
        Box::pin(async move {
            let outcome = self.execute(call).await.unwrap_or_else(|error| failure(call, &error));
            match (outcome, self.refusal.get()) {
                (Outcome::Fail(_), Some(why)) => failed(why),
                (Outcome::Unknown(_), Some(why)) => unknown(why),
                (outcome, _) => outcome,
            }
        })
    }

    fn may_have_effect(&self) -> bool {
        !self.is_uncommitted
    }

    fn is_usable(&self) -> bool {
        if self.client.is_closed() {
            return false;
        }
        let Some(standby) = &self.standby else { return true };
        // A standby that has just started may soon be connected to the primary.
        standby.primary.is_some() && standby.connected.elapsed() < STANDBY_CHECK
    }
}

impl Connection {
    async fn open(options: Postgres, endpoint: ClientEndpoint) -> io::Result<Connection> {
        let stream = connect(endpoint.address).await?;
        Connection::log_in(options, &endpoint, LimitedStream::new(stream)).await.map_err(described)
    }

    async fn log_in(
        options: Postgres,
        endpoint: &ClientEndpoint,
        stream: LimitedStream,
    ) -> Result<Connection, Error> {
        let refusal = Arc::clone(&stream.refusal);
        let (client, connection) = options.config().connect_raw(stream, NoTls).await?;
        // It ends when the connection is closed or dropped; queries report its errors.
        tokio::spawn(connection);
        // Standbys do not support the level SERIALIZABLE, which may be the default of the server.
        let isolation = Isolation::ReadCommitted;
        let mut connection =
            Connection { client, options, isolation, standby: None, is_uncommitted: false, refusal };
        let is_standby = connection.commit("SELECT pg_is_in_recovery()").await?.values == ["t"];
        connection.isolation = match connection.options.isolation {
            Isolation::Serializable if is_standby => Isolation::RepeatableRead,
            chosen => chosen,
        };
        if is_standby {
            let sender =
                connection.commit("SELECT sender_host FROM pg_stat_wal_receiver").await?.values.pop();
            let primary = sender.and_then(|ip| endpoint.node_at(ip.parse().ok()?));
            connection.standby = Some(Standby { primary, connected: Instant::now() });
        }
        Ok(connection)
    }

    /// Executes statements as a transaction of their own.
    async fn commit(&mut self, sql: &str) -> Result<Rows, Error> {
        // The statements of one message are one transaction. Unlike one with BEGIN, it also ends at an error.
        self.query(&format!("SET TRANSACTION {}; {sql}", self.isolation.sql())).await
    }

    async fn query(&mut self, sql: &str) -> Result<Rows, Error> {
        let mut rows = Rows::default();
        for message in self.client.simple_query(sql).await? {
            match message {
                SimpleQueryMessage::Row(row) => {
                    rows.values.push(row.try_get(0)?.unwrap_or_default().to_owned())
                }
                SimpleQueryMessage::CommandComplete(changed) => rows.changed = changed,
                _ => {}
            }
        }
        Ok(rows)
    }

    async fn execute(&mut self, call: &Call) -> Result<Outcome, Error> {
        if let Some(Standby { primary, .. }) = self.standby
            && !(self.options.standby_reads && call.is_read())
        {
            return Ok(Outcome::Fail(FailReason::NotLeader { hint: primary }));
        }
        self.is_uncommitted = matches!(call, Call::Txn { .. });
        Ok(match call {
            Call::Read { key } => {
                register_outcome(&self.commit(&self.options.read(*key)).await?, Reply::Read)
            }
            Call::Count { key } => {
                let rows = self.commit(&self.options.read(*key)).await?;
                register_outcome(&rows, |value| Reply::Count(value.map_or(0, |value| value.0)))
            }
            Call::Cas { key: Key(key), expected: Some(Value(old)), new: Value(new) } => {
                let sql = format!("UPDATE objects SET value = '{new}' WHERE key = {key} AND value = '{old}'");
                cas_outcome(&self.commit(&sql).await?)
            }
            Call::Cas { key: Key(key), expected: None, new: Value(new) } => {
                let sql = format!("INSERT INTO objects VALUES ({key}, '{new}') ON CONFLICT DO NOTHING");
                cas_outcome(&self.commit(&sql).await?)
            }
            Call::Txn { mops } => return self.transaction(mops).await,
            Call::Elements { key: Key(key) } => {
                let sql = format!(
                    "SELECT value FROM (SELECT 0 AS id, value FROM objects WHERE key = {key} AND value LIKE '[%' \
                     UNION ALL SELECT id, value::text FROM elements WHERE key = {key}) AS found ORDER BY id"
                );
                elements_outcome(&self.commit(&sql).await?)
            }
            Call::Dequeue { key } => {
                let first = format!("SELECT id FROM elements WHERE key = {} ORDER BY id LIMIT 1", key.0);
                let sql = format!(
                    "DELETE FROM elements WHERE id = ({first} FOR UPDATE SKIP LOCKED) RETURNING value"
                );
                register_outcome(&self.commit(&sql).await?, Reply::Read)
            }
            Call::NextId { .. } => {
                register_outcome(&self.commit("SELECT nextval('ids')").await?, Reply::Read)
            }
            other => match self.options.change(other) {
                Some(sql) => self.commit(&sql).await.map(|_| Outcome::Ok(Reply::Done))?,
                None => Outcome::Fail(FailReason::Unserved),
            },
        })
    }

    async fn transaction(&mut self, mops: &[Mop]) -> Result<Outcome, Error> {
        let failure = match self.uncommitted(mops).await {
            Ok(Ok(results)) => {
                self.is_uncommitted = false;
                return self.query("COMMIT").await.map(|_| Outcome::Ok(Reply::Txn(results)));
            }
            Ok(Err(refusal)) => refusal,
            Err(error) => reason(&error),
        };
        // Without COMMIT it has no effect, whatever went wrong.
        let _closed = self.query("ROLLBACK").await;
        Ok(Outcome::Fail(failure))
    }

    /// Executes a transaction up to its commit. The inner error is the reason why it cannot be committed.
    async fn uncommitted(&mut self, mops: &[Mop]) -> Result<Result<Vec<MopResult>, FailReason>, Error> {
        self.query(&format!("BEGIN {}", self.isolation.sql())).await?;
        let mut results = Vec::new();
        for mop in mops {
            results.push(match mop {
                Mop::Read { key } => {
                    let found = self.query(&self.options.read(*key)).await?;
                    match read_in_transaction(&found) {
                        Ok(found) => found,
                        Err(refusal) => return Ok(Err(refusal)),
                    }
                }
                Mop::Write { key, value } => {
                    self.query(&self.options.write(*key, *value)).await?;
                    MopResult::Done
                }
                Mop::Append { key, value } => {
                    self.query(&self.options.append(*key, *value)).await?;
                    MopResult::Done
                }
                Mop::Send { .. } | Mop::Poll => return Ok(Err(FailReason::Unserved)),
            });
        }
        Ok(Ok(results))
    }
}

/// Returns the outcome of a single statement, or of a `COMMIT`, that failed.
fn failure(call: &Call, error: &Error) -> Outcome {
    if error.code() == Some(&SqlState::READ_ONLY_SQL_TRANSACTION) {
        return Outcome::Fail(FailReason::NotLeader { hint: None });
    }
    let refused = error.code().is_some_and(|code| had_no_effect(code.code()));
    if refused || call.is_read() { Outcome::Fail(reason(error)) } else { unknown(describe(error)) }
}

impl Postgres {
    /// Returns the options of a login.
    fn config(&self) -> Config {
        let mut config = Config::new();
        config.user(&self.user).dbname(&self.database);
        if let Some(password) = &self.password {
            config.password(password);
        }
        config
    }

    /// Returns the driver, unless a statement lacks one of its placeholders. That would look like a bug of
    /// the database.
    pub fn checked(self) -> Result<Postgres, String> {
        for (option, sql, placeholder) in [
            ("upsert", &self.upsert, ":key"),
            ("upsert", &self.upsert, ":first"),
            ("upsert", &self.upsert, ":next"),
            ("read", &self.read, ":key"),
        ] {
            if !sql.contains(placeholder) {
                return Err(format!("[client] {option} must use {placeholder} (docs/reference/clients.md)"));
            }
        }
        Ok(self)
    }

    fn read(&self, Key(key): Key) -> String {
        self.read.replace(":key", &key.to_string())
    }

    fn upsert(&self, Key(key): Key, first: &str, next: &str) -> String {
        self.upsert
            .replace(":key", &key.to_string())
            .replace(":first", &format!("'{first}'"))
            .replace(":next", next)
    }

    fn write(&self, key: Key, Value(value): Value) -> String {
        self.upsert(key, &value.to_string(), &format!("'{value}'"))
    }

    fn append(&self, key: Key, Value(value): Value) -> String {
        self.upsert(key, &format!("[{value}"), &format!("objects.value || ',{value}'"))
    }

    /// Returns the statement for a call without a result; `None` if it is not supported.
    fn change(&self, call: &Call) -> Option<String> {
        Some(match call {
            Call::Write { key, value } => self.write(*key, *value),
            Call::Append { key, value } => self.append(*key, *value),
            Call::Increment { key, by } => {
                self.upsert(*key, &by.to_string(), &format!("(objects.value::bigint + {by})::text"))
            }
            Call::Add { key: Key(key), value: Value(value) }
            | Call::Enqueue { key: Key(key), value: Value(value) } => {
                format!("INSERT INTO elements (key, value) VALUES ({key}, {value}) ON CONFLICT DO NOTHING")
            }
            Call::Remove { key, value } => {
                format!("DELETE FROM elements WHERE key = {} AND value = {}", key.0, value.0)
            }
            _ => return None,
        })
    }
}

/// Whether nothing was committed after an error with this code: invalid data, violated constraints, conflicts
/// between transactions, invalid or unsupported statements. Not among them: a shutdown, which may come after
/// a local commit, and 40003, by which other databases with this protocol report an unknown outcome.
fn had_no_effect(code: &str) -> bool {
    code != "40003" && ["0A", "22", "23", "25", "40", "42"].iter().any(|class| code.starts_with(class))
}

fn reason(error: &Error) -> FailReason {
    match error.code() {
        Some(code) if code.code().starts_with("40") => FailReason::Aborted,
        Some(_) => FailReason::Other(describe(error)),
        // The server did not send this error: the connection is broken.
        None => FailReason::Unreachable,
    }
}

/// Describes an error with its cause, which its own text leaves out.
fn describe(error: &Error) -> String {
    match std::error::Error::source(error) {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::mock_server::{self, READ, WRITE};
    use super::*;

    /// A message of the server: its type, its length and its content.
    fn message(kind: u8, content: &[u8]) -> Vec<u8> {
        [&[kind], &(content.len() as u32 + 4).to_be_bytes()[..], content].concat()
    }

    fn login() -> Vec<u8> {
        [message(b'R', &[0; 4]), message(b'Z', b"I")].concat()
    }

    fn done() -> Vec<u8> {
        [message(b'C', b"SET\0"), message(b'Z', b"I")].concat()
    }

    /// The response to a query whose result is one row with these columns.
    fn row(columns: &[&str]) -> Vec<u8> {
        let count = (columns.len() as u16).to_be_bytes();
        // The name of each column, and 18 bytes about its table and type.
        let description: Vec<u8> = columns.iter().flat_map(|_| [&b"c\0"[..], &[0; 18]].concat()).collect();
        let values = columns
            .iter()
            .flat_map(|value| [&(value.len() as u32).to_be_bytes()[..], value.as_bytes()].concat());
        let values: Vec<u8> = values.collect();
        [
            message(b'T', &[&count[..], &description].concat()),
            message(b'D', &[&count[..], &values].concat()),
            message(b'C', b"SELECT 1\0"),
            message(b'Z', b"I"),
        ]
        .concat()
    }

    #[tokio::test]
    async fn a_row_without_columns_is_an_error() {
        for (answer, expected) in [
            (row(&["7"]), Outcome::Ok(Reply::Read(Some(Value(7))))),
            (row(&[]), Outcome::Fail(FailReason::Unreachable)),
        ] {
            let responses = [login(), row(&["f"]), answer];
            assert_eq!(mock_server::call(&Postgres::default(), b"", &responses, &READ).await, expected);
        }
    }

    #[tokio::test]
    async fn a_connection_that_the_server_has_closed_is_not_used_again() {
        let terminated = message(b'E', b"SFATAL\0C57P01\0Mterminating connection\0\0");
        let responses = [login(), row(&["f"]), terminated];
        let (outcome, client) =
            mock_server::call_and_keep(&Postgres::default(), b"", &responses, &READ).await;
        assert!(outcome.is_fail(), "{outcome}");
        mock_server::wait_until_unusable(&*client).await;
    }

    #[tokio::test]
    async fn a_standby_refuses_changes_without_another_query() {
        // The last response is never sent: the server waits for another query.
        let responses = [login(), row(&["t"]), row(&["127.0.0.1"]), done()];
        let (outcome, client) =
            mock_server::call_and_keep(&Postgres::default(), b"", &responses, &WRITE).await;
        assert_eq!(outcome, Outcome::Fail(FailReason::NotLeader { hint: Some(NodeId(1)) }));
        // It may be promoted later.
        mock_server::wait_until_unusable(&*client).await;
    }

    #[tokio::test]
    async fn a_transaction_has_no_effect_before_its_commit() {
        let txn = Call::Txn { mops: vec![Mop::Write { key: Key(1), value: Value(2) }] };
        // The server answers none of the statements, or BEGIN and the write.
        for (answered, may_have_effect) in [(0, false), (2, true)] {
            let mut responses = vec![login(), row(&["f"])];
            responses.extend(vec![done(); answered]);
            let client = mock_server::abandon(&Postgres::default(), b"", &responses, &txn).await;
            assert_eq!(client.may_have_effect(), may_have_effect);
        }
    }

    #[test]
    fn own_statements_get_keys_and_values_and_must_use_them() {
        let with = |upsert: &str| Postgres { upsert: upsert.to_owned(), ..Postgres::default() }.checked();
        let append = with("put(:key::int, :first, :next, :key)").unwrap().append(Key(3), Value(7));
        assert_eq!(append, "put(3::int, '[7', objects.value || ',7', 3)");
        assert!(with("put(:key, :first)").unwrap_err().contains("upsert must use :next"));
    }

    #[test]
    fn only_refused_statements_had_no_effect() {
        assert!(["40001", "40P01", "23505", "25006", "0A000"].into_iter().all(had_no_effect));
        assert!(!["40003", "57P01", "08006", "XX000"].into_iter().any(had_no_effect));
    }
}

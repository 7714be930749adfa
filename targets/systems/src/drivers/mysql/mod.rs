//! MySQL and MariaDB, by their own protocol.
//!
//! Registers, counters and lists are rows of the table `objects`, with the value as text. A list begins with
//! `[` and has no closing bracket, so that an append is a concatenation. The elements of sets are rows of the
//! table `elements`.
//!
//! An error of a commit counts as a definite failure only if its code is in [`NO_EFFECT`]. On Galera, a
//! conflict also requires that the cluster's membership has not changed since the connection was opened.

mod protocol;
mod verbatim;

pub use verbatim::Verbatim;

use super::sql::{Isolation, Rows, cas_outcome, elements_outcome, read_in_transaction, register_outcome};
use super::{ClientEndpoint, Driver, connection_failure, unknown};
use crate::typed;
use cluster::{BoxFuture, Calling, Client, Connecting};
use history::{Call, CallId, CallKind, FailReason, Key, Mop, MopResult, Outcome, Reply, Value};
use protocol::{Error, Session};
use serde::Deserialize;
use std::io;

/// The tables of all objects.
const SCHEMA: [&str; 3] = [
    "CREATE DATABASE IF NOT EXISTS tribunal",
    "CREATE TABLE IF NOT EXISTS tribunal.objects (id bigint PRIMARY KEY, value longtext NOT NULL)",
    "CREATE TABLE IF NOT EXISTS tribunal.elements (id bigint, value bigint, PRIMARY KEY (id, value))",
];

/// Errors after which nothing was committed: duplicate keys, invalid statements, a table that is missing, a
/// node that is not part of the cluster, a lock that was not granted in time, and a conflict between
/// transactions.
const NO_EFFECT: [u16; 8] = [1022, 1047, 1062, 1064, 1146, LOCK_TIMEOUT, CONFLICT, 1290];

/// The error of a lock that was not granted in time.
const LOCK_TIMEOUT: u16 = 1205;
/// The error of a conflict between transactions. Galera also reports it if the node loses its cluster during
/// a commit, which the other nodes may have received.
const CONFLICT: u16 = 1213;
/// Requests the number of the current membership of a Galera cluster, and the name of the replication
/// library.
const MEMBERSHIP: &str =
    "SHOW STATUS WHERE Variable_name IN ('wsrep_cluster_conf_id', 'wsrep_provider_name')";

/// The driver for MySQL and MariaDB, with the options that a definition can set in `[client]`.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MySql {
    /// The isolation level of every transaction.
    #[serde(deserialize_with = "typed::variant")]
    pub isolation: Isolation,
    /// Makes each statement wait until its node has applied everything that the Galera cluster committed
    /// before.
    pub sync_wait: bool,
    /// The database user that clients log in as.
    pub user: String,
    /// The password of the user; `None` if it has none.
    #[serde(deserialize_with = "typed::optional_text")]
    pub password: Option<String>,
}

impl Default for MySql {
    fn default() -> MySql {
        let isolation = Isolation::RepeatableRead;
        MySql { isolation, sync_wait: false, user: "root".to_owned(), password: None }
    }
}

impl Driver for MySql {
    fn serves(&self) -> Vec<CallKind> {
        use CallKind::{Add, Append, Cas, Count, Elements, Increment, Read, Remove, Txn, Write};
        vec![Read, Write, Cas, Txn, Add, Remove, Elements, Append, Increment, Count]
    }

    fn connect(&self, endpoint: ClientEndpoint) -> Connecting {
        let options = self.clone();
        Box::pin(async move {
            let connection = Connection::open(&options, &endpoint).await.map_err(io::Error::other)?;
            Ok(Box::new(connection) as Box<dyn Client>)
        })
    }

    fn prepare(&self, nodes: Vec<ClientEndpoint>) -> BoxFuture<Result<(), String>> {
        let options = self.clone();
        Box::pin(async move {
            let first = nodes.first().ok_or("there is no node")?;
            let prepared = async {
                let mut connection = Connection::open(&options, first).await?;
                for statement in SCHEMA {
                    connection.query(statement).await?;
                }
                Ok::<(), Error>(())
            };
            prepared.await.map_err(|error| format!("{}: {error}", first.node))
        })
    }
}

struct Connection {
    session: Session,
    /// Whether a response was missing or malformed, so that the next one may belong to an earlier statement,
    /// or a failed transaction is still open.
    is_broken: bool,
    /// Whether the last call has begun a transaction, and not yet sent `COMMIT`.
    is_uncommitted: bool,
    /// The result of [`MEMBERSHIP`] when the connection was opened; `None` if the server is no node of
    /// Galera.
    membership: Option<Vec<String>>,
    /// Whether every statement waits for earlier commits of the cluster.
    sync_wait: bool,
}

impl Client for Connection {
    fn call<'c>(&'c mut self, _: CallId, call: &'c Call) -> Calling<'c> {
        Box::pin(async move {
            match self.execute(call).await {
                Ok(outcome) => outcome,
                Err(error) if call.is_read() => Outcome::Fail(reason(&error)),
                Err(error) => self.failed_commit(&error).await,
            }
        })
    }

    fn may_have_effect(&self) -> bool {
        !self.is_uncommitted
    }

    fn is_usable(&self) -> bool {
        !self.is_broken && self.session.is_open()
    }
}

impl Connection {
    async fn open(options: &MySql, endpoint: &ClientEndpoint) -> Result<Connection, Error> {
        let password = options.password.as_deref().unwrap_or_default();
        let mut session = Session::open(endpoint.address, &options.user, password).await?;
        let membership = match session.query(MEMBERSHIP).await {
            Ok(rows) if rows.values.iter().any(|value| value == "Galera") => Some(rows.values),
            Ok(_) => None,
            // Other databases with this protocol may lack the statement.
            Err(Error::Refused { code: 1064 | 1105 | 1235, .. }) => None,
            Err(error) => return Err(error),
        };
        if membership.is_some() {
            // Otherwise the node itself repeats a statement after a conflict, even if the first attempt has
            // reached the others.
            session.query("SET SESSION wsrep_retry_autocommit = 0").await?;
        }
        // With a server that turns it off by default, single statements would never be committed.
        session.query("SET autocommit = 1").await?;
        let sync_wait = options.sync_wait;
        let mut connection =
            Connection { session, is_broken: false, is_uncommitted: false, membership, sync_wait };
        // START TRANSACTION cannot name a level, so a proxy must keep this variable of the session.
        connection.query(&format!("SET SESSION TRANSACTION {}", options.isolation.sql())).await?;
        if options.sync_wait {
            // The bit mask 15 selects all kinds of statements.
            connection.query("SET SESSION wsrep_sync_wait = 15").await?;
        }
        Ok(connection)
    }

    /// Returns the outcome of a single statement, or of a `COMMIT`, that failed.
    async fn failed_commit(&mut self, error: &Error) -> Outcome {
        let is_conflict = matches!(error, Error::Refused { code: CONFLICT, .. });
        if !matches!(error, Error::Refused { code, .. } if NO_EFFECT.contains(code)) {
            return unknown(error);
        }
        if is_conflict && !self.has_kept_cluster().await.unwrap_or(false) {
            return unknown(format!("{error}, and the node may have lost its cluster during the commit"));
        }
        Outcome::Fail(reason(error))
    }

    /// Returns whether the membership of Galera is the same as when the connection was opened; true for other
    /// servers.
    async fn has_kept_cluster(&mut self) -> Result<bool, Error> {
        let Some(before) = self.membership.clone() else { return Ok(true) };
        // The status is current only after the node has applied all that the cluster has ordered.
        if !self.sync_wait {
            self.query("SET SESSION wsrep_sync_wait = 15").await?;
        }
        let now = self.query(MEMBERSHIP).await?.values;
        if !self.sync_wait {
            self.query("SET SESSION wsrep_sync_wait = DEFAULT").await?;
        }
        Ok(now == before)
    }

    async fn query(&mut self, sql: &str) -> Result<Rows, Error> {
        let result = self.session.query(sql).await;
        self.is_broken |= matches!(result, Err(Error::Broken(_)));
        result
    }

    async fn execute(&mut self, call: &Call) -> Result<Outcome, Error> {
        self.is_uncommitted = matches!(call, Call::Txn { .. });
        Ok(match call {
            Call::Read { key } => register_outcome(&self.query(&read(*key)).await?, Reply::Read),
            Call::Count { key } => {
                let rows = self.query(&read(*key)).await?;
                register_outcome(&rows, |value| Reply::Count(value.map_or(0, |value| value.0)))
            }
            Call::Cas { key: Key(key), expected: Some(Value(old)), new: Value(new) } => {
                let update = format!("UPDATE tribunal.objects SET value = '{new}'");
                cas_outcome(&self.query(&format!("{update} WHERE id = {key} AND value = '{old}'")).await?)
            }
            Call::Cas { key, expected: None, new } => {
                let insert = format!("INSERT IGNORE INTO tribunal.objects VALUES ({}, '{}')", key.0, new.0);
                cas_outcome(&self.query(&insert).await?)
            }
            Call::Txn { mops } => return self.transaction(mops).await,
            Call::Elements { key: Key(key) } => {
                let sql = format!(
                    "SELECT value FROM tribunal.objects WHERE id = {key} AND value LIKE '[%' \
                     UNION ALL SELECT value FROM tribunal.elements WHERE id = {key}"
                );
                elements_outcome(&self.query(&sql).await?)
            }
            other => match change(other) {
                Some(sql) => self.query(&sql).await.map(|_| Outcome::Ok(Reply::Done))?,
                None => Outcome::Fail(FailReason::Unserved),
            },
        })
    }

    async fn transaction(&mut self, mops: &[Mop]) -> Result<Outcome, Error> {
        let failure = match self.uncommitted(mops).await {
            Ok(Ok(results)) => {
                self.is_uncommitted = false;
                match self.query("COMMIT").await {
                    Ok(_) => return Ok(Outcome::Ok(Reply::Txn(results))),
                    Err(error) => match self.failed_commit(&error).await {
                        Outcome::Fail(reason) => reason,
                        outcome => return Ok(outcome),
                    },
                }
            }
            Ok(Err(refusal)) => refusal,
            Err(error) => reason(&error),
        };
        // A Galera node without a quorum refuses COMMIT and ROLLBACK alike, and the transaction stays open.
        // Then the next START TRANSACTION on this connection would commit it, so only the end of the
        // connection makes sure that it has no effect.
        let is_open = self.query("ROLLBACK").await.is_err();
        self.is_broken |= is_open;
        Ok(Outcome::Fail(failure))
    }

    /// Executes a transaction up to its commit. The inner error is the reason why it cannot be committed.
    async fn uncommitted(&mut self, mops: &[Mop]) -> Result<Result<Vec<MopResult>, FailReason>, Error> {
        self.query("START TRANSACTION").await?;
        let mut results = Vec::new();
        for mop in mops {
            let change = match mop {
                Mop::Read { key } => {
                    match read_in_transaction(&self.query(&read(*key)).await?) {
                        Ok(found) => results.push(found),
                        Err(refusal) => return Ok(Err(refusal)),
                    }
                    continue;
                }
                Mop::Write { key, value } => write(*key, *value),
                Mop::Append { key, value } => append(*key, *value),
                Mop::Send { .. } | Mop::Poll => return Ok(Err(FailReason::Unserved)),
            };
            self.query(&change).await?;
            results.push(MopResult::Done);
        }
        Ok(Ok(results))
    }
}

fn read(key: Key) -> String {
    format!("SELECT value FROM tribunal.objects WHERE id = {}", key.0)
}

fn write(Key(key): Key, Value(value): Value) -> String {
    format!("REPLACE INTO tribunal.objects VALUES ({key}, '{value}')")
}

fn append(Key(key): Key, Value(value): Value) -> String {
    let insert = format!("INSERT INTO tribunal.objects VALUES ({key}, '[{value}')");
    format!("{insert} ON DUPLICATE KEY UPDATE value = CONCAT(value, ',{value}')")
}

/// Returns the statement for a call without a result; `None` if it is not supported.
fn change(call: &Call) -> Option<String> {
    Some(match call {
        Call::Write { key, value } => write(*key, *value),
        Call::Append { key, value } => append(*key, *value),
        Call::Increment { key, by } => {
            let insert = format!("INSERT INTO tribunal.objects VALUES ({}, '{by}')", key.0);
            format!("{insert} ON DUPLICATE KEY UPDATE value = value + {by}")
        }
        Call::Add { key, value } => {
            format!("INSERT IGNORE INTO tribunal.elements VALUES ({}, {})", key.0, value.0)
        }
        Call::Remove { key, value } => {
            format!("DELETE FROM tribunal.elements WHERE id = {} AND value = {}", key.0, value.0)
        }
        _ => return None,
    })
}

fn reason(error: &Error) -> FailReason {
    match error {
        Error::Refused { code: LOCK_TIMEOUT | CONFLICT, .. } => FailReason::Aborted,
        Error::Refused { .. } => FailReason::Other(error.to_string()),
        Error::Broken(error) => connection_failure(error),
    }
}

#[cfg(test)]
mod tests {
    use super::super::mock_server::{self, WRITE};
    use super::*;

    /// The packet of a server with the version 5.7.
    const GREETING: &[u8] = b"\x05\0\0\0\x0a5.7\0";
    const OK: &[u8] = &[0, 1, 0, 2, 0];

    fn packet(content: &[u8]) -> Vec<u8> {
        [&(content.len() as u32).to_le_bytes()[..3], &[0], content].concat()
    }

    #[tokio::test]
    async fn a_malformed_response_leaves_the_outcome_of_a_write_unknown() {
        let done = packet(OK);
        for (response, expected) in [
            (OK, "ok"),
            (b"\xff\xbd\x04#40001Deadlock found", "fail: aborted"),
            (b"\xff", "unknown: the server sent a short error"),
            // The request for a file, which this client does not support.
            (b"\xfb/etc/hostname", "unknown: the server sent an invalid number"),
            (b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff", "unknown: the server sent too many columns"),
        ] {
            let responses = [done.clone(), done.clone(), done.clone(), done.clone(), packet(response)];
            let outcome = mock_server::call(&MySql::default(), GREETING, &responses, &WRITE).await;
            assert_eq!(outcome.to_string(), expected, "{response:?}");
        }
    }

    #[tokio::test]
    async fn a_conflict_in_galera_is_a_failure_only_if_the_node_has_kept_its_cluster() {
        let done = packet(OK);
        let membership = |number: u8| {
            let rows: [&[u8]; 7] =
                [&[2], b"name", b"value", b"\xfe", &[1, b'a', 1, b'0' + number], b"\x01b\x06Galera", b"\xfe"];
            rows.map(packet).concat()
        };
        let conflict = packet(b"\xff\xbd\x04#40001Deadlock found");
        for (later, expected) in [
            (membership(3), "fail: aborted"),
            (membership(4), "unknown: error 1213: Deadlock found, and the node may have lost its cluster"),
            (packet(b"\xff\xb5\x04#HY000Lock wait timeout"), "unknown: error 1213"),
        ] {
            let responses =
                [&done, &membership(3), &done, &done, &done, &conflict, &done, &later, &done].map(Vec::clone);
            let outcome = mock_server::call(&MySql::default(), GREETING, &responses, &WRITE).await;
            assert!(outcome.to_string().starts_with(expected), "{outcome}");
        }
    }

    #[tokio::test]
    async fn a_connection_that_the_server_has_closed_is_not_used_again() {
        let responses = vec![packet(OK); 5];
        let (outcome, client) =
            mock_server::call_and_keep(&MySql::default(), GREETING, &responses, &WRITE).await;
        assert_eq!(outcome, Outcome::Ok(Reply::Done));
        mock_server::wait_until_unusable(&*client).await;
    }

    #[tokio::test]
    async fn a_transaction_has_no_effect_before_its_commit() {
        let done = packet(OK);
        let txn = Call::Txn { mops: vec![Mop::Write { key: Key(1), value: Value(2) }] };
        // The server answers the four requests of a new connection, and then nothing, or START TRANSACTION
        // and the write.
        for (answered, may_have_effect) in [(4, false), (6, true)] {
            let responses = vec![done.clone(); answered];
            let client = mock_server::abandon(&MySql::default(), GREETING, &responses, &txn).await;
            assert_eq!(client.may_have_effect(), may_have_effect);
        }
    }

    #[tokio::test]
    async fn a_connection_with_an_open_transaction_is_not_used_again() {
        let done = packet(OK);
        let not_ready = packet(b"\xff\x17\x04#08S01WSREP has not yet prepared node for application use");
        let txn = Call::Txn { mops: vec![Mop::Write { key: Key(1), value: Value(2) }] };
        for (rollback, is_usable) in [(&done, true), (&not_ready, false)] {
            // The requests of a new connection, START TRANSACTION and the write succeed, but not COMMIT.
            let mut responses = vec![done.clone(); 6];
            // The last response is never sent: the server waits for another statement.
            responses.extend([&not_ready, rollback, &done].map(Vec::clone));
            let (outcome, client) =
                mock_server::call_and_keep(&MySql::default(), GREETING, &responses, &txn).await;
            assert!(outcome.to_string().starts_with("fail: error 1047: WSREP"), "{outcome}");
            assert_eq!(client.is_usable(), is_usable);
        }
    }
}

//! Sends a request of a scenario as its author has written it, and returns the answer as text.
//!
//! The login, the headers and the options for TLS are those of `[client]`, if that has a driver for the same
//! protocol.

use super::http_connection::{HttpConnection, Request};
use super::{ClientEndpoint, http, mysql, nats, options, postgres, redis};
use crate::definition::sections::ClientDefinition;
use cluster::{Content, Ending, Session, SharedAnswer};
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use std::fmt::Display;
use std::io;

/// A connection on which the statements of a scenario are executed.
pub(super) trait Statements: Sized + Send + 'static {
    /// The options of its driver.
    type Options: Default + DeserializeOwned;
    type Statement;
    /// The name of its driver.
    const DRIVER: &str;

    async fn open(options: Self::Options, node: ClientEndpoint) -> io::Result<Self>;

    fn is_open(&self) -> bool;

    /// Executes a statement, and writes its result or its error to the answer. The error is the ending of a
    /// statement after which the connection is of no use.
    async fn execute(&mut self, statement: Self::Statement, answer: &SharedAnswer) -> Result<Ending, Ending>;
}

/// Sends a request to a node, and returns how it has ended.
pub async fn send(
    client: ClientDefinition,
    node: ClientEndpoint,
    content: Content,
    answer: SharedAnswer,
) -> Ending {
    let ended = match content {
        Content::Http { method, path, headers, body } => {
            send_http(&client, &node, (&method, path), headers, body, &answer).await
        }
        Content::Redis(words, session) => {
            execute::<redis::Verbatim>(&client, node, words, &session, &answer).await
        }
        Content::Nats(subject, payload, session) => {
            execute::<nats::Verbatim>(&client, node, (subject, payload), &session, &answer).await
        }
        Content::Postgres(sql, session) => {
            execute::<postgres::Verbatim>(&client, node, sql, &session, &answer).await
        }
        Content::MySql(sql, session) => {
            execute::<mysql::Verbatim>(&client, node, sql, &session, &answer).await
        }
    };
    ended.unwrap_or_else(|ending| ending)
}

async fn execute<C: Statements>(
    client: &ClientDefinition,
    node: ClientEndpoint,
    statement: C::Statement,
    session: &Session,
    answer: &SharedAnswer,
) -> Result<Ending, Ending> {
    // The connection leaves its session meanwhile, so that it is closed if the statement is abandoned.
    let kept = session.connection.lock().take();
    let kept = kept.and_then(|kept| kept.downcast::<C>().ok()).filter(|kept| kept.is_open());
    let mut connection = match kept {
        Some(kept) => *kept,
        None if session.continues => {
            return Err(Ending::Unreachable("the connection of its session was closed".to_owned()));
        }
        None => {
            let is_of_clients = client.driver.as_deref() == Some(C::DRIVER);
            let options =
                if is_of_clients { options(client).map_err(Ending::Impossible)? } else { Default::default() };
            C::open(options, node).await.map_err(not_connected)?
        }
    };
    let ending = connection.execute(statement, answer).await?;
    *session.connection.lock() = Some(Box::new(connection));
    Ok(ending)
}

async fn send_http(
    client: &ClientDefinition,
    node: &ClientEndpoint,
    (method, path): (&str, String),
    own_headers: Vec<(String, String)>,
    body: String,
    answer: &SharedAnswer,
) -> Result<Ending, Ending> {
    let (mut headers, tls) = http::headers_and_tls(client).map_err(Ending::Impossible)?;
    if !body.is_empty() && serde_json::from_str::<serde::de::IgnoredAny>(&body).is_err() {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    }
    for (name, value) in own_headers {
        headers.insert(HeaderName::try_from(name).map_err(invalid)?, value.try_into().map_err(invalid)?);
    }
    path.parse::<hyper::Uri>().map_err(invalid)?;
    let request = Request { method: method.parse().map_err(invalid)?, path, headers, body: body.into() };

    let mut connection = HttpConnection::to_node(node, tls.as_ref()).await.map_err(not_connected)?;
    let mut response = connection.begin(request).await.map_err(no_answer)?;
    let status = response.head.status;
    answer.lock().status = Some(status.as_u16());
    // A character may be split between two parts of the body.
    let mut unread = Vec::new();
    while let Some(part) = connection.next_part(&mut response).await.map_err(no_answer)? {
        unread.extend_from_slice(&part);
        let complete = match str::from_utf8(&unread) {
            Err(error) if error.error_len().is_none() => error.valid_up_to(),
            _ => unread.len(),
        };
        answer.append(&String::from_utf8_lossy(unread.drain(..complete).as_slice()), "")?;
    }
    answer.append(&String::from_utf8_lossy(&unread), "")?;
    Ok(if status.is_success() { Ending::Success } else { Ending::Failure })
}

fn invalid(why: impl Display) -> Ending {
    Ending::Impossible(format!("HTTP does not allow this request: {why}"))
}

fn not_connected(error: io::Error) -> Ending {
    match error.kind() {
        io::ErrorKind::PermissionDenied => Ending::Impossible(error.to_string()),
        _ => Ending::Unreachable(error.to_string()),
    }
}

pub(super) fn no_answer(why: impl Display) -> Ending {
    Ending::Unknown(why.to_string())
}

/// Writes a result to an answer: a text as it is, and all else as JSON.
pub(super) fn succeed(answer: &SharedAnswer, result: &Json) -> Result<Ending, Ending> {
    let text = result.as_str().map_or_else(|| result.to_string(), str::to_owned);
    answer.append(&format!("{text}\n"), "")?;
    Ok(Ending::Success)
}

/// Writes the error with which a server has refused a statement to an answer.
pub(super) fn refuse(answer: &SharedAnswer, why: &str) -> Result<Ending, Ending> {
    answer.append("", why)?;
    Ok(Ending::Failure)
}

/// The result of an SQL statement.
#[derive(Debug, Default)]
pub struct Table {
    /// The names of the columns; none if the statement is no query.
    pub columns: Vec<String>,
    /// The fields of each row, with `None` for NULL.
    pub rows: Vec<Vec<Option<String>>>,
    /// How many rows the statement has changed.
    pub changed: u64,
}

impl Table {
    /// Returns a list with an object for each row, or the number of changed rows.
    pub fn json(self) -> Json {
        if self.columns.is_empty() {
            return self.changed.into();
        }
        let mut objects = Vec::new();
        for row in self.rows {
            objects.push(self.columns.iter().cloned().zip(row).collect::<Json>());
        }
        objects.into()
    }
}

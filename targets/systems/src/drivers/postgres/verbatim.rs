//! SQL as a scenario has it, on a primary or a standby, and at the isolation level of the server.

use super::{Postgres, describe};
use crate::drivers::limited_stream::LimitedStream;
use crate::drivers::verbatim::{Statements, Table, no_answer, refuse, succeed};
use crate::drivers::{ClientEndpoint, connect, refused_login};
use cluster::{Ending, SharedAnswer};
use std::io;
use tokio::task::JoinSet;
use tokio_postgres::{Client, Error, NoTls, SimpleQueryMessage};

/// The classes of errors for a wrong login and for a database that does not exist.
const WRONG_LOGIN: [&str; 2] = ["28", "3D"];

pub struct Verbatim {
    client: Client,
    /// The task with the socket, which must be closed even while a statement waits for a lock.
    _connection: JoinSet<Result<(), Error>>,
}

impl Statements for Verbatim {
    type Options = Postgres;
    type Statement = String;
    const DRIVER: &str = "postgres";

    async fn open(options: Postgres, node: ClientEndpoint) -> io::Result<Verbatim> {
        let stream = LimitedStream::new(connect(node.address).await?);
        let (client, socket) = options.config().connect_raw(stream, NoTls).await.map_err(|error| {
            let class = error.code().map(|code| &code.code()[..2]);
            match class.is_some_and(|class| WRONG_LOGIN.contains(&class)) {
                true => refused_login(&describe(&error)),
                false => io::Error::other(describe(&error)),
            }
        })?;
        let mut connection = JoinSet::new();
        connection.spawn(socket);
        Ok(Verbatim { client, _connection: connection })
    }

    fn is_open(&self) -> bool {
        !self.client.is_closed()
    }

    async fn execute(&mut self, sql: String, answer: &SharedAnswer) -> Result<Ending, Ending> {
        match self.client.simple_query(&sql).await {
            Ok(messages) => succeed(answer, &last_result(messages).json()),
            Err(error) => match error.as_db_error() {
                // After a fatal error, such as that of a shutdown, a commit may have taken effect.
                Some(refusal) if refusal.severity() != "FATAL" => {
                    refuse(answer, &format!("{} {}", refusal.code().code(), refusal.message()))
                }
                _ => Err(no_answer(describe(&error))),
            },
        }
    }
}

/// Returns the result of the last of the statements that these messages answer.
fn last_result(messages: Vec<SimpleQueryMessage>) -> Table {
    let mut last = Table::default();
    let mut open = Table::default();
    for message in messages {
        match message {
            SimpleQueryMessage::RowDescription(columns) => {
                open.columns = columns.iter().map(|column| column.name().to_owned()).collect();
            }
            SimpleQueryMessage::Row(row) => {
                let fields = (0..row.len()).map(|index| row.try_get(index).ok().flatten());
                open.rows.push(fields.map(|field| field.map(str::to_owned)).collect());
            }
            SimpleQueryMessage::CommandComplete(changed) => {
                last = Table { changed, ..std::mem::take(&mut open) };
            }
            _ => {}
        }
    }
    last
}

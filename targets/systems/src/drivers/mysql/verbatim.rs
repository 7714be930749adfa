//! SQL as a scenario has it, with the settings of the server.

use super::MySql;
use super::protocol::{Error, Session};
use crate::drivers::verbatim::{Statements, no_answer, refuse, succeed};
use crate::drivers::{ClientEndpoint, refused_login};
use cluster::{Ending, SharedAnswer};
use std::io;

/// The errors for a wrong password, and for a host from which the user may not log in.
const WRONG_LOGIN: [u16; 2] = [1045, 1130];

pub struct Verbatim(Session);

impl Statements for Verbatim {
    type Options = MySql;
    type Statement = String;
    const DRIVER: &str = "mysql";

    async fn open(options: MySql, node: ClientEndpoint) -> io::Result<Verbatim> {
        let password = options.password.as_deref().unwrap_or_default();
        match Session::open(node.address, &options.user, password).await {
            Ok(session) => Ok(Verbatim(session)),
            Err(Error::Refused { code, message }) if WRONG_LOGIN.contains(&code) => {
                Err(refused_login(&message))
            }
            Err(Error::Broken(error)) => Err(error),
            Err(refusal) => Err(io::Error::other(refusal)),
        }
    }

    fn is_open(&self) -> bool {
        self.0.is_open()
    }

    async fn execute(&mut self, sql: String, answer: &SharedAnswer) -> Result<Ending, Ending> {
        match self.0.table(&sql).await {
            Ok(table) => succeed(answer, &table.json()),
            Err(Error::Broken(error)) => Err(no_answer(error)),
            Err(refusal) => refuse(answer, &refusal.to_string()),
        }
    }
}

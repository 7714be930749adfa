//! Requests to NATS as a scenario has them: a subject and a payload, and the first reply.

use super::{Connection, Nats};
use crate::drivers::ClientEndpoint;
use crate::drivers::verbatim::{Statements, no_answer, refuse};
use cluster::{Client, Ending, SharedAnswer};
use serde_json::Value as Json;
use std::io;

/// The status of a request for a subject on which nothing listens.
const NO_RESPONDERS: u16 = 503;

pub struct Verbatim(Connection);

impl Statements for Verbatim {
    type Options = Nats;
    type Statement = (String, String);
    const DRIVER: &str = "nats";

    async fn open(options: Nats, node: ClientEndpoint) -> io::Result<Verbatim> {
        Connection::open(&options, &node).await.map(Verbatim)
    }

    fn is_open(&self) -> bool {
        self.0.is_usable()
    }

    async fn execute(
        &mut self,
        (subject, payload): (String, String),
        answer: &SharedAnswer,
    ) -> Result<Ending, Ending> {
        let reply = self.0.request(&subject, payload.as_bytes()).await.map_err(no_answer)?;
        let text = String::from_utf8_lossy(&reply.payload);
        answer.append(&text, "")?;

        let error = serde_json::from_str::<Json>(&text).ok().and_then(|reply| reply.get("error").cloned());
        match (reply.status, error) {
            (Some(NO_RESPONDERS), _) => Ok(Ending::Unreachable("nothing listens on this subject".to_owned())),
            (Some(status @ 400..), _) => refuse(answer, &format!("status {status}")),
            (_, Some(error)) => refuse(answer, &error.to_string()),
            _ => Ok(Ending::Success),
        }
    }
}

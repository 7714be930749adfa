//! Commands of Redis as a scenario has them, without a transaction around them.

use super::{Connection, Redis, Resp, encode};
use crate::drivers::ClientEndpoint;
use crate::drivers::verbatim::{Statements, no_answer, refuse, succeed};
use cluster::{Ending, SharedAnswer};
use std::io;
use tokio::io::AsyncWriteExt;

/// The commands after which the server keeps sending messages.
const STREAMS: [&str; 4] = ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "MONITOR"];

pub struct Verbatim(Connection);

impl Statements for Verbatim {
    type Options = Redis;
    type Statement = Vec<String>;
    const DRIVER: &str = "redis";

    async fn open(options: Redis, node: ClientEndpoint) -> io::Result<Verbatim> {
        Connection::open(node, options).await.map(Verbatim)
    }

    fn is_open(&self) -> bool {
        self.0.is_usable()
    }

    async fn execute(&mut self, words: Vec<String>, answer: &SharedAnswer) -> Result<Ending, Ending> {
        let name = words.first().map(|name| name.to_ascii_uppercase()).unwrap_or_default();
        self.0.stream.write_all(encode(&words).as_bytes()).await.map_err(no_answer)?;
        loop {
            let ending = match self.0.receive().await.map_err(no_answer)? {
                Resp::Error(why) => return refuse(answer, &why),
                reply => succeed(answer, &reply.json())?,
            };
            if !STREAMS.contains(&name.as_str()) {
                return Ok(ending);
            }
        }
    }
}

//! Connections from clients.

use super::{frames, listeners};
use crate::any_protocol::Step;
use crate::event::{Event, EventSender};
use crate::outbox::ReplyTo;
use protocols::rpc::Request;
use std::io;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

/// Accepts connections from clients and puts their requests into `inbox`, the event queue of the node; never
/// returns.
pub async fn accept(listener: TcpListener, inbox: EventSender) {
    loop {
        let (stream, address) = listeners::accept(&listener).await;
        let inbox = inbox.clone();
        tokio::spawn(async move {
            if let Err(error) = serve(stream, inbox).await {
                tracing::debug!("closed the connection of the client at {address}: {error}");
            }
        });
    }
}

/// Reads requests from a client until it disconnects or the node stops.
async fn serve(stream: TcpStream, inbox: EventSender) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let (from_client, to_client) = stream.into_split();
    let (connection, responses) = mpsc::unbounded_channel();
    tokio::spawn(write_responses(to_client, responses));
    let mut from_client = BufReader::new(from_client);
    while let Some(Request { id, call_id, call }) = frames::read(&mut from_client).await? {
        let reply_to = ReplyTo { connection: connection.clone(), id };
        if inbox.send(Event::Step(Step::Request(reply_to, call_id, call))).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// Writes responses until no more can come or the client has disconnected.
async fn write_responses(mut to_client: OwnedWriteHalf, mut responses: mpsc::UnboundedReceiver<Vec<u8>>) {
    let mut batch = Vec::new();
    let mut bytes = Vec::new();
    while responses.recv_many(&mut batch, 64).await > 0 {
        bytes.clear();
        for frame in batch.drain(..) {
            bytes.extend_from_slice(&frame);
        }
        if to_client.write_all(&bytes).await.is_err() {
            return;
        }
    }
}

//! Splits a stream into messages or, if that is not possible, into chunks.

use bytes::{Buf, Bytes, BytesMut};
use cluster::Framing;
use std::io;
use tokio::io::AsyncReadExt;
use tokio::net::tcp::OwnedReadHalf;

/// The longest possible message. A longer one means that the stream was misinterpreted.
const LONGEST: usize = 64 << 20;
/// The size of a message's length prefix, a big-endian `u32` that does not count itself.
const PREFIX_SIZE: usize = 4;
/// How many bytes are read at a time.
const READ: usize = 64 << 10;

/// Reads a connection between nodes, and splits the stream into the system's messages or, if that is not
/// possible, into chunks.
#[derive(Debug)]
pub struct MessageReader {
    stream: OwnedReadHalf,
    framing: Framing,
    buffer: BytesMut,
}

impl MessageReader {
    /// Creates a reader of `stream`. `framing` says whether and how the stream can be split into messages.
    pub fn new(stream: OwnedReadHalf, framing: Framing) -> MessageReader {
        MessageReader { stream, framing, buffer: BytesMut::new() }
    }

    /// Returns the next message with its length prefix, or the next chunk; `None` at the end of the stream.
    /// Dropping the future loses no data.
    ///
    /// # Errors
    /// If the connection fails, or a length prefix is invalid.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            if let Some(message) = self.ready()? {
                return Ok(Some(message));
            }
            self.buffer.reserve(READ);
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Ok(None);
            }
        }
    }

    /// Returns the next message or chunk if all of it has already been read from the connection; otherwise
    /// `None`.
    ///
    /// # Errors
    /// If a length prefix is invalid.
    pub fn ready(&mut self) -> io::Result<Option<Bytes>> {
        let length = match self.framing {
            Framing::Opaque => self.buffer.len(),
            Framing::LengthPrefixed => match self.buffer.first_chunk::<PREFIX_SIZE>() {
                Some(prefix) => PREFIX_SIZE + u32::from_be_bytes(*prefix) as usize,
                None => return Ok(None),
            },
        };
        if length > LONGEST {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("invalid message length: {length} bytes"),
            ));
        }
        if length == 0 || self.buffer.remaining() < length {
            return Ok(None);
        }
        Ok(Some(self.buffer.split_to(length).freeze()))
    }
}

//! The messages between the host and the shell in a stopped virtual machine. They go through a virtual serial
//! port.
//!
//! A message consists of one byte for its [`Kind`], the length of its contents as a little-endian `u32`, and
//! the contents.

use linux::terminal::Size;
use serde::{Deserialize, Serialize};
use std::io::{self, Write};

/// The most bytes of input or output in a message.
pub const CHUNK: usize = 4096;
/// The length of a message without its contents: the kind, and the number of bytes.
const HEADER: usize = 5;

/// The shell that the host asks for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShellRequest {
    /// The rows and columns of the user's terminal; `None` if the shell reads commands from a file or pipe.
    pub terminal: Option<(u16, u16)>,
    /// The environment variables of the shell.
    pub env: Vec<(String, String)>,
}

/// The kind of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// From the host: a [`ShellRequest`] in JSON.
    Start,
    /// From the host: input for the shell. Without contents: the end of the input.
    Input,
    /// From the host: the rows and columns of the terminal changed.
    Resize,
    /// From the machine: the test was stopped, and its history has been sent through the other port.
    Stopped,
    /// From the machine: the shell took the last input, so that the host may send more.
    Taken,
    /// From the machine: standard output of the shell, or the output to its terminal.
    Output,
    /// From the machine: standard error of the shell.
    Errors,
    /// From the machine: the shell ended.
    Exited,
}

/// All kinds in the order of their declaration, so that the first byte of a message is an index into them.
const KINDS: [Kind; 8] = [
    Kind::Start,
    Kind::Input,
    Kind::Resize,
    Kind::Stopped,
    Kind::Taken,
    Kind::Output,
    Kind::Errors,
    Kind::Exited,
];

/// Sends a message.
///
/// # Errors
/// If it cannot be written.
pub fn send(to: &mut impl Write, kind: Kind, contents: &[u8]) -> io::Result<()> {
    let length = u32::try_from(contents.len()).map_err(io::Error::other)?;
    let message = [&[kind as u8], &length.to_le_bytes()[..], contents].concat();
    to.write_all(&message)
}

/// Encodes the size of a terminal as the contents of [`Kind::Resize`].
pub fn encode_size(size: Size) -> [u8; 4] {
    let [a, b] = size.rows.to_le_bytes();
    let [c, d] = size.columns.to_le_bytes();
    [a, b, c, d]
}

/// Decodes what [`encode_size`] returned; `None` if it is malformed.
pub fn decode_size(contents: &[u8]) -> Option<Size> {
    let [a, b, c, d] = contents.try_into().ok()?;
    Some(Size { rows: u16::from_le_bytes([a, b]), columns: u16::from_le_bytes([c, d]) })
}

/// Splits received bytes into messages.
#[derive(Debug, Default)]
pub struct MessageBuffer(Vec<u8>);

impl MessageBuffer {
    /// Adds received bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    /// Removes the next complete message; `None` if there is none yet.
    ///
    /// # Errors
    /// If the bytes are no message.
    pub fn next(&mut self) -> io::Result<Option<(Kind, Vec<u8>)>> {
        let Some((&[kind, a, b, c, d], rest)) = self.0.split_first_chunk::<HEADER>() else {
            return Ok(None);
        };
        let kind = KINDS.get(usize::from(kind)).copied();
        let kind = kind.ok_or_else(|| io::Error::other("the port sent something else than a message"))?;
        let Some(contents) = rest.get(..u32::from_le_bytes([a, b, c, d]) as usize).map(<[u8]>::to_vec) else {
            return Ok(None);
        };
        self.0.drain(..HEADER + contents.len());
        Ok(Some((kind, contents)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_arrive_in_whatever_parts() {
        let mut sent = Vec::new();
        for kind in KINDS {
            send(&mut sent, kind, &vec![7; kind as usize * 100]).unwrap();
        }
        for part in [1, 3, sent.len()] {
            let mut buffer = MessageBuffer::default();
            let mut received = Vec::new();
            for bytes in sent.chunks(part) {
                buffer.add(bytes);
                while let Some((kind, contents)) = buffer.next().unwrap() {
                    assert_eq!(contents.len(), kind as usize * 100);
                    received.push(kind);
                }
            }
            assert_eq!(received, KINDS);
        }
        let mut buffer = MessageBuffer::default();
        buffer.add(b"login: ");
        assert!(buffer.next().is_err());
        let size = Size { rows: 24, columns: 300 };
        assert_eq!(decode_size(&encode_size(size)), Some(size));
    }
}

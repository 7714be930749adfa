//! Reads frames, which are messages with a length prefix, from a socket.

use protocols::{rpc, wire};
use serde::de::DeserializeOwned;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Reads the next message from a connection and decodes it; `None` if the other end has closed the
/// connection.
///
/// # Errors
/// If the connection fails or the data cannot be decoded.
pub async fn read<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<T>> {
    read_with(stream, wire::decode).await
}

/// Reads the next message like [`read`], and decodes it with this function.
///
/// # Errors
/// If the connection fails or the data cannot be decoded.
pub async fn read_with<T>(
    stream: &mut (impl AsyncRead + Unpin),
    decode: fn(&[u8]) -> Result<T, String>,
) -> io::Result<Option<T>> {
    let length = match stream.read_u32().await {
        Ok(length) => length as usize,
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    };
    if length > rpc::MAX_PAYLOAD {
        return Err(invalid_data(format!("a frame of {length} bytes, so the sender uses another protocol")));
    }
    let mut payload = vec![0; length];
    stream.read_exact(&mut payload).await?;
    decode(&payload).map(Some).map_err(invalid_data)
}

fn invalid_data(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read_number(mut bytes: &[u8]) -> Result<Option<u32>, String> {
        read(&mut bytes).await.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_frame_is_read_and_anything_else_is_an_error() {
        assert_eq!(read_number(&rpc::frame(&7u32).unwrap()).await, Ok(Some(7)));
        assert_eq!(read_number(&[]).await, Ok(None));
        assert!(read_number(&[0, 0, 0, 9, 1]).await.unwrap_err().contains("early eof"));
        assert!(read_number(&[0, 0, 0, 2, 1, 1]).await.unwrap_err().contains("unexpected bytes"));
        assert!(read_number(&[9, 0, 0, 0]).await.unwrap_err().contains("another protocol"));
    }
}

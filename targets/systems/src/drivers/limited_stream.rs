//! Limits the responses on a connection that a library reads.

use super::budget::Budget;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Each byte counts so many times, because the library keeps both the bytes and what it has parsed.
const WEIGHT: usize = 4;

/// A connection on which all bytes between two requests count as one response.
pub struct LimitedStream {
    stream: TcpStream,
    budget: Budget,
    /// Why a response was refused, once one was. The library reports only a closed connection.
    pub refusal: Arc<OnceLock<String>>,
}

impl LimitedStream {
    pub fn new(stream: TcpStream) -> LimitedStream {
        LimitedStream { stream, budget: Budget::default(), refusal: Arc::default() }
    }
}

impl AsyncRead for LimitedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;

        let taken = self.budget.take(WEIGHT * (buffer.filled().len() - before));
        if let Err(error) = &taken {
            self.refusal.get_or_init(|| error.to_string());
            buffer.set_filled(before);
        }
        Poll::Ready(taken)
    }
}

impl AsyncWrite for LimitedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.budget = Budget::default();
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

//! Limits the bytes of an HTTP response that are not its body.
//!
//! `hyper` skips interim responses and the sizes of chunks without a bound. So a server could keep a client
//! busy for ever, with a body that hardly grows.

use super::budget::too_large;
use parking_lot::Mutex;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// How far the received bytes may be ahead of the body. This includes the buffer of `hyper`, of 408 KiB.
const MAX_FRAMING: usize = 2 << 20;
/// The largest number of interim responses, such as `100 Continue`, before one response.
const MAX_INTERIM: usize = 100;
/// A piece of a body with fewer bytes is tiny. A body may have [`MAX_TINY`] of them.
const TINY: usize = 16;
const MAX_TINY: usize = 100_000;

/// What the current response of a connection has had besides its body. Clones share it.
#[derive(Clone, Default)]
pub struct Framing(Arc<Mutex<Counts>>);

#[derive(Default)]
struct Counts {
    /// The received bytes that have not turned out to be the body.
    bytes: usize,
    interim_responses: usize,
    tiny_chunks: usize,
}

impl Framing {
    /// Begins to count for the response to a request that is about to be sent.
    pub fn follow<B>(&self, request: &mut hyper::Request<B>) {
        *self.0.lock() = Counts::default();
        let framing = self.clone();
        hyper::ext::on_informational(request, move |_| framing.0.lock().interim_responses += 1);
    }

    /// Records that so many bytes were a piece of the body.
    pub fn note_body(&self, bytes: usize) {
        let mut counts = self.0.lock();
        counts.bytes = counts.bytes.saturating_sub(bytes);
        counts.tiny_chunks += usize::from(bytes < TINY);
    }

    /// Fails if the response has exceeded a limit.
    pub fn check(&self) -> io::Result<()> {
        let counts = self.0.lock();
        let excess = if counts.interim_responses > MAX_INTERIM {
            format!("{MAX_INTERIM} interim responses, such as `100 Continue`")
        } else if counts.tiny_chunks > MAX_TINY {
            format!("{MAX_TINY} tiny chunks")
        } else if counts.bytes > MAX_FRAMING {
            format!("{} MiB besides its body", MAX_FRAMING >> 20)
        } else {
            return Ok(());
        };
        Err(too_large(format!("it has more than {excess}")))
    }
}

/// A stream whose reads fail once a response has too much framing.
pub struct Counted<S> {
    pub stream: S,
    pub framing: Framing,
}

impl<S: AsyncRead + Unpin> AsyncRead for Counted<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.framing.check()?;
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.framing.0.lock().bytes += buffer.filled().len() - before;
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Counted<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

//! One HTTP connection, which is never opened again on its own.

use super::budget::{Budget, check_tree, too_large};
use super::http_content::{decoded, headers_by_name, is_binary};
use super::http_framing::{Counted, Framing};
use super::tls::Tls;
use super::{ClientEndpoint, connect};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Method;
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, HOST, HeaderMap, TRANSFER_ENCODING};
use hyper_util::rt::TokioIo;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use tokio::io::{AsyncRead, AsyncWrite};

/// An HTTP request.
#[derive(Clone)]
pub struct Request {
    /// The method, such as `GET`.
    pub method: Method,
    /// The path and the query.
    pub path: String,
    /// The headers. `Host`, and for a body the `Content-Type` of JSON, are added unless they are among them.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

/// An HTTP response.
pub struct Response {
    /// The status, such as 200.
    pub status: u16,
    /// The headers, by their names in lower case. `cookie` has all cookies that it sets, as a request would
    /// return them, and an empty value for those that it deletes. `cookie-paths` has their paths, and
    /// `retry-after` is in seconds.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub text: String,
    /// The body as JSON; `None` if it is something else.
    pub json: Option<Json>,
    /// Whether the body is no text.
    pub is_binary: bool,
    /// Whether the body is certainly complete.
    pub is_whole: bool,
}

impl Response {
    /// Creates a response. Unless `has_length`, the end of the connection ended the body, as it also does if
    /// the server is killed. Then only the body itself can show that it is complete: `4` may be the beginning
    /// of `41`.
    pub fn new(status: u16, headers: BTreeMap<String, String>, body: &[u8], has_length: bool) -> Response {
        let text = String::from_utf8_lossy(body).into_owned();
        let json = serde_json::from_slice::<Json>(body).ok();
        let has_end = match &json {
            Some(Json::Number(_)) => text.ends_with('\n'),
            Some(_) => true,
            None => text.trim().eq_ignore_ascii_case("ok"),
        };
        Response {
            status,
            is_binary: is_binary(body, &headers),
            headers,
            text,
            json,
            is_whole: has_length || has_end,
        }
    }
}

/// A response of which only the head was read.
pub struct OpenResponse {
    /// The status and the headers.
    pub head: http::response::Parts,
    body: Incoming,
    has_length: bool,
}

/// An open HTTP connection. If it fails, it is not opened again, because that would hide an unknown outcome.
pub struct HttpConnection {
    address: SocketAddr,
    requests: SendRequest<Full<Bytes>>,
    framing: Framing,
    /// Whether a response was not read to its end.
    is_broken: bool,
}

impl HttpConnection {
    /// Connects to a server.
    ///
    /// # Errors
    /// If it does not accept the connection.
    pub async fn open(address: SocketAddr) -> io::Result<HttpConnection> {
        HttpConnection::over(Box::new(connect(address).await?), address).await
    }

    /// Connects to a node, with TLS if there are options for it.
    ///
    /// # Errors
    /// If it does not accept the connection, or the handshake fails.
    pub async fn to_node(node: &ClientEndpoint, tls: Option<&Tls>) -> io::Result<HttpConnection> {
        let Some(tls) = tls else { return HttpConnection::open(node.address).await };
        let stream = tls.connect(connect(node.address).await?, &node.variables).await?;
        HttpConnection::over(Box::new(stream), node.address).await
    }

    async fn over(stream: Box<dyn Stream>, address: SocketAddr) -> io::Result<HttpConnection> {
        let framing = Framing::default();
        let stream = Counted { stream, framing: framing.clone() };
        let (requests, connection) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        // The task ends when the connection is closed or dropped; requests report its errors.
        tokio::spawn(connection);
        Ok(HttpConnection { address, requests, framing, is_broken: false })
    }

    /// Sends a request, and returns the response.
    ///
    /// # Errors
    /// `NotConnected` if the connection was closed before: then nothing was sent. If the connection fails
    /// later, the server may have executed the request. So it may with `InvalidData`, which means that the
    /// response exceeds a limit.
    pub async fn send(&mut self, request: Request) -> io::Result<Response> {
        let mut response = self.begin(request).await?;
        let mut budget = Budget::default();
        let mut body = Vec::new();
        while let Some(part) = self.next_part(&mut response).await? {
            budget.take(part.len())?;
            body.extend_from_slice(&part);
        }
        self.is_broken = false;
        // Some servers close the connection after each response. Then `is_open` must not return true any
        // more.
        let _closed = self.requests.ready().await;
        let OpenResponse { head, has_length, .. } = response;
        let body = decoded(body, &head.headers, &mut budget)?;
        check_tree(&body)?;
        Ok(Response::new(head.status.as_u16(), headers_by_name(&head.headers), &body, has_length))
    }

    /// Like [`HttpConnection::send`], but returns before the body of the response has arrived.
    pub async fn begin(&mut self, request: Request) -> io::Result<OpenResponse> {
        self.requests.ready().await.map_err(|error| io::Error::new(io::ErrorKind::NotConnected, error))?;
        let Request { method, path, headers, body } = request;
        let expects_content = [Method::POST, Method::PUT, Method::PATCH].contains(&method);
        let mut request =
            hyper::Request::builder().method(method).uri(path).header(HOST, self.address.to_string());
        if !body.is_empty() {
            request = request.header(CONTENT_TYPE, "application/json");
        } else if expects_content {
            request = request.header(CONTENT_LENGTH, 0);
        }
        let mut request = request.body(Full::new(body)).map_err(io::Error::other)?;
        request.headers_mut().extend(headers);

        self.is_broken = true;
        self.framing.follow(&mut request);
        let response = self.requests.send_request(request).await;
        let (head, body) = response.map_err(|error| self.failure(error))?.into_parts();
        let has_length = body.size_hint().exact().is_some() || head.headers.contains_key(TRANSFER_ENCODING);
        Ok(OpenResponse { head, body, has_length })
    }

    /// Returns whether the server has kept the connection open for another request.
    pub fn is_open(&self) -> bool {
        !self.is_broken && !self.requests.is_closed()
    }

    /// Reads the next part of a body; `None` at its end. A body without a length ends with the connection,
    /// even if the server does not end TLS first.
    pub async fn next_part(&self, response: &mut OpenResponse) -> io::Result<Option<Bytes>> {
        let data = match response.body.frame().await {
            None => return Ok(None),
            Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
            Some(Err(error)) if !response.has_length && is_end_of_connection(&error) => return Ok(None),
            Some(Err(error)) => return Err(self.failure(error)),
        };
        self.framing.note_body(data.len());
        self.framing.check()?;
        Ok(Some(data))
    }

    /// Converts an error of `hyper`, and names the limit if the response has exceeded one.
    fn failure(&self, error: hyper::Error) -> io::Error {
        if let Err(exceeded) = self.framing.check() {
            return exceeded;
        }
        if error.is_parse_too_large() {
            return too_large("it has more than 100 headers, or 408 KiB of them");
        }
        // The limits of trailers and of the extensions of chunks have no kinds of their own.
        match error.source().map(ToString::to_string) {
            Some(cause) if cause.ends_with("over limit") || cause.ends_with("overflow") => too_large(cause),
            _ => io::Error::other(error),
        }
    }
}

/// A connection with or without TLS. With a trait object, the code of `hyper` is compiled only once.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

fn is_end_of_connection(error: &(dyn Error + 'static)) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    cause.is_some_and(|cause| cause.kind() == io::ErrorKind::UnexpectedEof)
}

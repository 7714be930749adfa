//! One HTTP connection, which is never opened again on its own.

use super::MAX_RESPONSE;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::Method;
use hyper::body::Body;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONTENT_TYPE, HOST, HeaderMap, TRANSFER_ENCODING};
use hyper_util::rt::TokioIo;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use tokio::net::TcpStream;

/// An HTTP request.
#[derive(Clone)]
pub struct Request {
    /// The method, such as `GET`.
    pub method: Method,
    /// The path and the query.
    pub path: String,
    /// The headers. `Host` and a `Content-Type` for JSON are added unless they are among them.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

/// An HTTP response.
pub struct Response {
    /// The status, such as 200.
    pub status: u16,
    /// The headers, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub text: String,
    /// The body as JSON; `None` if it is something else.
    pub json: Option<Json>,
    /// Whether the body is certainly complete.
    pub is_whole: bool,
}

impl Response {
    /// Creates a response. Unless `has_length`, the end of the connection ended the body, as it also does if the server is killed.
    /// Then only the body itself can show that it is complete: `4` may be the beginning of `41`.
    pub fn new(status: u16, headers: BTreeMap<String, String>, body: &[u8], has_length: bool) -> Response {
        let (text, json) =
            (String::from_utf8_lossy(body).into_owned(), serde_json::from_slice::<Json>(body).ok());
        let has_end = match &json {
            Some(Json::Number(_)) => text.ends_with('\n'),
            Some(_) => true,
            None => text.trim().eq_ignore_ascii_case("ok"),
        };
        Response { status, headers, text, json, is_whole: has_length || has_end }
    }
}

/// An open HTTP connection. If it fails, it is not opened again, because that would hide an unknown outcome.
pub struct HttpConnection {
    address: SocketAddr,
    requests: SendRequest<Full<Bytes>>,
}

impl HttpConnection {
    /// Connects to a server.
    ///
    /// # Errors
    /// If it does not accept the connection.
    pub async fn open(address: SocketAddr) -> io::Result<HttpConnection> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (requests, connection) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        // It ends when the connection is closed or dropped; requests report its errors.
        tokio::spawn(connection);
        Ok(HttpConnection { address, requests })
    }

    /// Sends a request, and returns the response.
    ///
    /// # Errors
    /// `NotConnected` if the connection was closed before: then nothing was sent. If the connection fails later, or the
    /// response is longer than 64 MiB, the server may have executed the request.
    pub async fn send(&mut self, request: Request) -> io::Result<Response> {
        self.requests.ready().await.map_err(|error| io::Error::new(io::ErrorKind::NotConnected, error))?;
        let Request { method, path, headers, body } = request;
        let request =
            hyper::Request::builder().method(method).uri(path).header(HOST, self.address.to_string());
        let request = request.header(CONTENT_TYPE, "application/json").body(Full::new(body));
        let mut request = request.map_err(io::Error::other)?;
        request.headers_mut().extend(headers);
        let (head, body) = self.requests.send_request(request).await.map_err(io::Error::other)?.into_parts();
        let has_length = body.size_hint().exact().is_some() || head.headers.contains_key(TRANSFER_ENCODING);
        let body = Limited::new(body, MAX_RESPONSE).collect().await.map_err(io::Error::other)?.to_bytes();
        // Some servers close the connection after each response. Then `is_open` must not return true any more.
        let _closed = self.requests.ready().await;
        let headers = head.headers.iter();
        let headers =
            headers.map(|(name, value)| (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into()));
        Ok(Response::new(head.status.as_u16(), headers.collect(), &body, has_length))
    }

    /// Returns whether the server has kept the connection open for another request.
    pub fn is_open(&self) -> bool {
        !self.requests.is_closed()
    }
}

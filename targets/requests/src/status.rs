//! The response that a caller gets in place of the server's. It ends its connection, as a gateway may.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::{Deserialize, Serialize};

const REASON: &str = "Injected by Tribunal";

/// The kinds of frames of HTTP/2, and their flags.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;

/// What a status has besides its code.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The gRPC status code; `None` for the code to which gRPC clients map the HTTP status.
    pub grpc: Option<u8>,
    /// Further headers, with their values.
    pub headers: Vec<(String, String)>,
    /// The body, or the message of gRPC.
    pub body: String,
}

/// The form that a forged response must have. `has_body` is false for `HEAD`. `has_head` is whether the
/// server has already sent the response headers, so that only the trailers are missing.
#[derive(Debug, Clone, Copy)]
pub(super) enum Form {
    Http1 { has_body: bool },
    Http2 { stream: u32, has_body: bool },
    Grpc { stream: u32, has_head: bool },
}

impl Status {
    /// Returns the code of gRPC, if the caller gets one.
    pub(super) fn grpc_code(&self, code: u16, form: Form) -> Option<u8> {
        if !matches!(form, Form::Grpc { .. }) {
            return None;
        }
        let usual = match code {
            400 => 13,             // INTERNAL
            401 => 16,             // UNAUTHENTICATED
            403 => 7,              // PERMISSION_DENIED
            404 => 12,             // UNIMPLEMENTED
            429 | 502..=504 => 14, // UNAVAILABLE
            _ => 2,                // UNKNOWN
        };
        Some(self.grpc.unwrap_or(usual))
    }

    pub(super) fn bytes(&self, code: u16, form: Form) -> Vec<u8> {
        match form {
            Form::Http1 { has_body } => {
                let headers: String =
                    self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
                let length = self.body.len();
                let body = if has_body { &*self.body } else { "" };
                format!("HTTP/1.1 {code} {REASON}\r\n{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}").into_bytes()
            }
            Form::Http2 { stream, has_body } => {
                let body = if has_body { &*self.body } else { "" };
                self.frames(stream, &[(":status", &code.to_string())], body)
            }
            Form::Grpc { stream, has_head } => {
                let message = percent_encoded(if self.body.is_empty() { REASON } else { &self.body });
                let code = self.grpc_code(code, form).unwrap_or_default().to_string();
                let mut headers = Vec::new();
                if !has_head {
                    headers.extend([(":status", "200"), ("content-type", "application/grpc")]);
                }
                headers.extend([("grpc-status", code.as_str()), ("grpc-message", message.as_str())]);
                self.frames(stream, &headers, "")
            }
        }
    }

    /// Returns the HTTP/2 frames of a response on `stream`. The headers `first` precede those of the user.
    fn frames(&self, stream: u32, first: &[(&str, &str)], body: &str) -> Vec<u8> {
        // The HPACK block begins by setting the size of the dynamic table to 0, which is within any limit of
        // the caller. Each header is then a literal that is not indexed, which the byte 0 announces.
        let mut block = vec![0x20];
        for (name, value) in
            first.iter().copied().chain(self.headers.iter().map(|(name, value)| (&**name, &**value)))
        {
            block.extend([vec![0], text(&name.to_lowercase()), text(value)].concat());
        }

        // SETTINGS must be the first frame of a server. GOAWAY sends retries to a new connection, and
        // promises nothing about other streams.
        let settings = frame(SETTINGS, 0, 0, &[]);
        let go_away = frame(GOAWAY, 0, 0, &[0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0]);
        if body.is_empty() {
            return [settings, go_away, frame(HEADERS, END_HEADERS | END_STREAM, stream, &block)].concat();
        }
        let headers = frame(HEADERS, END_HEADERS, stream, &block);
        let data = frame(DATA, END_STREAM, stream, body.as_bytes());
        [settings, go_away, headers, data].concat()
    }
}

/// Encodes a text as the header `grpc-message` needs it.
fn percent_encoded(text: &str) -> String {
    const ENCODED: &AsciiSet = &CONTROLS.add(b'%');
    utf8_percent_encode(text, ENCODED).to_string()
}

/// Returns a frame of HTTP/2.
pub(super) fn frame(kind: u8, flags: u8, stream: u32, content: &[u8]) -> Vec<u8> {
    [&(content.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), content].concat()
}

/// Returns a text of less than 16 KiB as HPACK has it.
fn text(text: &str) -> Vec<u8> {
    // A length of 127 or more continues in further bytes, seven bits in each.
    let length = match text.len().checked_sub(0x7f) {
        None => vec![text.len() as u8],
        Some(more) => vec![0x7f, more as u8 | 0x80, (more >> 7) as u8],
    };
    [length, text.into()].concat()
}

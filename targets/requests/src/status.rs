//! The response that a caller gets in place of the server's. It ends its connection, as a gateway may.

use serde::{Deserialize, Serialize};

const REASON: &str = "Injected by Tribunal";

/// What a status has besides its code.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The code for a call of gRPC; `None` for the one that its clients take that of HTTP for.
    pub grpc: Option<u8>,
    /// Further headers, with their values.
    pub headers: Vec<(String, String)>,
    /// The body, or the message of gRPC.
    pub body: String,
}

/// What a caller expects next.
#[derive(Debug, Clone, Copy)]
pub(super) enum Form {
    Http1 { has_body: bool },
    Http2 { stream: u32, has_body: bool },
    Grpc { stream: u32, has_head: bool },
}

impl Status {
    /// Returns the code of gRPC, if the caller gets one.
    pub(super) fn grpc_code(&self, code: u16, form: Form) -> Option<u8> {
        let usual = match code {
            400 => 13,
            401 => 16,
            403 => 7,
            404 => 12,
            429 | 502..=504 => 14,
            _ => 2,
        };
        matches!(form, Form::Grpc { .. }).then_some(self.grpc.unwrap_or(usual))
    }

    pub(super) fn bytes(&self, code: u16, form: Form) -> Vec<u8> {
        let body = |has_body| if has_body { &*self.body } else { "" };
        match form {
            Form::Http1 { has_body } => {
                let headers: String =
                    self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
                let length = self.body.len();
                let body = body(has_body);
                format!("HTTP/1.1 {code} {REASON}\r\n{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}").into_bytes()
            }
            Form::Http2 { stream, has_body } => {
                self.frames(stream, &[(":status", &code.to_string())], body(has_body))
            }
            Form::Grpc { stream, has_head } => {
                let escaped = |byte: u8| {
                    if matches!(byte, b' '..=b'~') && byte != b'%' {
                        char::from(byte).to_string()
                    } else {
                        format!("%{byte:02X}")
                    }
                };
                let message: String =
                    if self.body.is_empty() { REASON } else { &self.body }.bytes().map(escaped).collect();
                let code = self.grpc_code(code, form).unwrap_or_default().to_string();
                let all = [
                    (":status", "200"),
                    ("content-type", "application/grpc"),
                    ("grpc-status", &code),
                    ("grpc-message", &message),
                ];
                self.frames(stream, &all[2 * usize::from(has_head)..], "")
            }
        }
    }

    fn frames(&self, stream: u32, first: &[(&str, &str)], body: &str) -> Vec<u8> {
        // The size 0 for the table suits any that the caller has requested.
        let mut block = vec![0x20];
        for (name, value) in
            first.iter().copied().chain(self.headers.iter().map(|(name, value)| (&**name, &**value)))
        {
            block.extend([vec![0], text(&name.to_lowercase()), text(value)].concat());
        }

        // SETTINGS must be the first frame of a server. GOAWAY sends retries to a new connection, and
        // promises nothing about other streams.
        let settings = frame(4, 0, 0, &[]);
        let go_away = frame(7, 0, 0, &[0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0]);
        let headers = frame(1, 4 | u8::from(body.is_empty()), stream, &block);
        let data = if body.is_empty() { Vec::new() } else { frame(0, 1, stream, body.as_bytes()) };
        [settings, go_away, headers, data].concat()
    }
}

/// Returns a frame of HTTP/2.
pub(super) fn frame(kind: u8, flags: u8, stream: u32, content: &[u8]) -> Vec<u8> {
    [&(content.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), content].concat()
}

/// Returns a text of less than 16 KiB as HPACK has it.
fn text(text: &str) -> Vec<u8> {
    let long = |more: usize| vec![0x7f, more as u8 | 0x80, (more >> 7) as u8];
    [text.len().checked_sub(0x7f).map_or(vec![text.len() as u8], long), text.into()].concat()
}

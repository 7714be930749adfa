//! The calls of a workload that generates its own requests, for an API without declared operations.
//!
//! Such a call contains its whole request, with the placeholders `${node}`, `${ip}` and `${password}`. The
//! driver does not interpret the answer: its status, its body and a few headers become the call's result.

use super::{ClientEndpoint, unknown};
use base64::prelude::{BASE64_STANDARD, Engine};
use history::{Call, Outcome, Reply};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;

/// The size of the longest answer that fits into a line of a history.
const MAX_ANSWER: usize = 6 << 20;

/// The headers of an answer that later requests depend on.
const KEPT_HEADERS: [&str; 4] = ["etag", "location", "retry-after", "cookie-paths"];

/// Stands for a body that is no text. It has no fields, and equal data need not give equal bytes.
pub const BINARY: &str = "(binary data)";

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Generated {
    /// The method and the path, or the words of a command.
    pub line: String,
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

impl Generated {
    /// Returns the request of a call. The error is the outcome of a call that only records something.
    pub fn of(call: &Call, node: &ClientEndpoint, password: Option<&str>) -> Result<Generated, Outcome> {
        #[derive(Deserialize)]
        struct Arguments {
            request: Generated,
        }
        let arguments = call.as_own().and_then(|custom| custom.arguments.parse());
        let Arguments { mut request } = arguments.ok_or_else(|| Outcome::Ok(Reply::own(&json!(null))))?;

        let texts = [&mut request.line, &mut request.body].into_iter().chain(request.headers.values_mut());
        for text in texts.filter(|text| text.contains("${")) {
            let password = password.unwrap_or_default();
            let quoted = json!(password).to_string();
            *text = text
                .replace("${node}", &node.address.to_string())
                .replace("${ip}", &node.address.ip().to_string());
            *text = text.replace("\"${password}\"", &quoted).replace("${password}", password);
        }

        // Base64 has no colon, so these credentials are not encoded yet.
        if let Some(value) = request.headers.get_mut("authorization")
            && let Some(credentials) = value.strip_prefix("Basic ").filter(|text| text.contains(':'))
        {
            *value = format!("Basic {}", BASE64_STANDARD.encode(credentials));
        }
        Ok(request)
    }
}

/// Returns the outcome for an answer. Links in it get a symbol for the node, so that replicas can be
/// compared.
pub fn answered(
    node: &ClientEndpoint,
    status: u16,
    body: &str,
    headers: &BTreeMap<String, String>,
) -> Outcome {
    if body.len() > MAX_ANSWER {
        return unknown(format!("the answer has more than {} MiB", MAX_ANSWER >> 20));
    }
    let mut answer = json!({"status": status, "body": body.replace(&node.address.to_string(), "${node}")});
    if let Some(cookie) = headers.get("cookie") {
        answer["cookie"] = json!(cookie);
    }
    for name in KEPT_HEADERS {
        if let Some(value) = headers.get(name) {
            answer["headers"][name] = json!(value.replace(&node.address.to_string(), "${node}"));
        }
    }
    Outcome::Ok(Reply::own(&answer))
}

//! The gRPC statuses and HTTP headers with which a fault answers requests, and failure reasons that the
//! drivers of systems share.

/// The statuses by which gRPC reports a failure, from the code 1 on.
pub const GRPC_FAILURES: &str = "cancelled unknown invalid-argument deadline-exceeded not-found already-exists permission-denied \
    resource-exhausted failed-precondition aborted out-of-range unimplemented internal unavailable data-loss unauthenticated";

/// Returns the code of such a status, from its name or its number.
pub fn grpc_code(text: &str) -> Option<u8> {
    let text = history::typed::name(text);
    GRPC_FAILURES
        .split(' ')
        .zip(1..=16_u8)
        .find(|(name, code)| *name == text || code.to_string() == text)
        .map(|(_, code)| code)
}

/// The headers that delimit a response or control its connection. A fault must not set them.
const FRAMING_HEADERS: [&str; 5] =
    ["connection", "content-length", "keep-alive", "transfer-encoding", "upgrade"];

/// Returns the names and values in a text such as `Retry-After=2&Server=gateway`; `None` unless HTTP allows
/// all of them.
pub fn http_headers(text: &str) -> Option<Vec<(String, String)>> {
    text.split('&').map(http_header).collect()
}

fn http_header(pair: &str) -> Option<(String, String)> {
    let (name, value) = pair.split_once('=')?;
    let is_name = !name.is_empty()
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter));
    if !is_name || FRAMING_HEADERS.contains(&name.to_lowercase().as_str()) || value.contains(char::is_control)
    {
        return None;
    }
    Some((name.to_owned(), value.trim().to_owned()))
}

/// Why a compare-and-set has failed, if its driver cannot vouch for the value that it has found.
pub const CAS_MISMATCH: &str = "the register has another value";

/// How the reason begins for which a response was refused, if it has exceeded a limit.
pub const TOO_LARGE: &str = "the response is too large";

//! The *spellings* of a secret: the texts as which programs print it.

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use percent_encoding::{AsciiSet, percent_decode_str, utf8_percent_encode};
use systems::drivers::{ENCODED_IN_URLS, RESERVED_IN_URLS};

/// The length of the shortest spelling in base64. Shorter ones occur by chance.
const SHORTEST_BASE64: usize = 7;

/// The characters that programs encode in the path of a URL.
const ENCODED_IN_PATHS: &AsciiSet = &RESERVED_IN_URLS.remove(b'/');

/// Returns what a secret may stand for where it was found: itself, and the text without the escapes of URLs,
/// of libpq and `.env`, or of ODBC.
pub fn readings(secret: &str) -> Vec<String> {
    let mut readings = vec![secret.to_owned()];
    for reading in [
        url_decoded(secret),
        url_decoded(&secret.replace('+', " ")),
        secret.replace("\\'", "'").replace("\\\"", "\"").replace("\\\\", "\\"),
        secret.replace("}}", "}").replace("\"\"", "\"").replace("''", "'"),
    ] {
        if !readings.contains(&reading) && !reading.contains(char::REPLACEMENT_CHARACTER) {
            readings.push(reading);
        }
    }
    readings
}

fn url_decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Returns a secret as it is, and as it stands in JSON, in markup, in a shell's quotes and in URLs.
pub fn in_text(secret: &str) -> Vec<String> {
    let json = in_json(secret);
    // Python writes JSON in ASCII, and Go escapes what HTML would read.
    let ascii_json = with_unicode_escapes(&json);
    let go_json = json.replace('&', "\\u0026").replace('<', "\\u003c").replace('>', "\\u003e");
    let markup = secret.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");

    let mut all = vec![secret.to_owned()];
    for escaped in [json, ascii_json, go_json] {
        // A history has the JSON of a body in the JSON of a result, which is a string itself.
        let twice = in_json(&escaped);
        let thrice = in_json(&twice);
        all.extend([escaped, twice, thrice]);
    }
    all.extend([
        markup.replace('"', "&quot;"),
        markup.replace('"', "&quot;").replace('\'', "&#39;"),
        markup,
        secret.replace('\'', "'\\''"),
        utf8_percent_encode(secret, RESERVED_IN_URLS).to_string(),
        utf8_percent_encode(secret, ENCODED_IN_PATHS).to_string(),
        utf8_percent_encode(secret, RESERVED_IN_URLS).to_string().replace("%20", "+"),
        utf8_percent_encode(secret, ENCODED_IN_URLS).to_string(),
    ]);
    all
}

/// Returns a secret as it stands in base64, as in `Authorization: Basic`.
pub fn in_base64(secret: &str) -> Vec<String> {
    // Base64 encodes groups of 3 bytes, so a secret has three encodings: one for each number of bytes
    // `before` it in its first group. The first `edge` characters and an incomplete last character also
    // depend on the neighbouring bytes, so they are left out.
    let mut all = Vec::new();
    for (before, edge) in [(0, 0), (1, 2), (2, 3)] {
        let bytes = [&[0; 2][..before], secret.as_bytes()].concat();
        let encoded = BASE64_STANDARD_NO_PAD.encode(&bytes);
        let stable = encoded.get(edge..bytes.len() * 4 / 3).unwrap_or_default();
        if stable.len() >= SHORTEST_BASE64 {
            all.push(stable.to_owned());
        }
    }
    all
}

/// Returns a text as it stands between the quotation marks of a string in JSON.
pub fn in_json(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}

/// Replaces all characters beyond ASCII by escapes of JSON.
fn with_unicode_escapes(text: &str) -> String {
    let mut ascii = String::new();
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => ascii.push(char::from(byte)),
            _ => ascii += &format!("\\u{unit:04x}"),
        }
    }
    ascii
}

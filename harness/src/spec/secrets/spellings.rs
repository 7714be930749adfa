//! The *spellings* of a secret: the texts as which programs print it.

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;

/// The length of the shortest spelling in base64. Shorter ones occur by chance.
const SHORTEST_BASE64: usize = 7;

/// Returns what a secret may stand for where it was found: itself, and the text without the escapes of URLs,
/// of libpq and `.env`, or of ODBC.
pub fn readings(secret: &str) -> Vec<String> {
    let mut readings = vec![secret.to_owned()];
    for reading in [
        url_decoded(&secret.replace('+', "%2B")),
        url_decoded(secret),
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
    // A form gives these characters other meanings.
    let text = text.replace('=', "%3D").replace('&', "%26");
    form_urlencoded::parse(text.as_bytes()).map(|(text, _)| text).collect()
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
        in_url(secret, "-._~"),
        in_url(secret, "-._~/"),
        in_url(secret, "-._~ ").replace(' ', "+"),
        in_url(secret, systems::drivers::KEPT_IN_URLS),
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

/// Percent-encodes all of a text but letters, digits and the `kept` characters.
fn in_url(text: &str, kept: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || kept.as_bytes().contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded += &format!("%{byte:02X}");
        }
    }
    encoded
}

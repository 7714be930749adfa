//! Finds the readable text in bytes of any protocol.

use crate::spec::secrets::MASK;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use memchr::memmem;
use std::ops::Range;

/// How many bytes before a value, and how many after it, are shown.
const BEFORE: usize = 44;
const AFTER: usize = 16;
/// How many of the first bytes of a message without a value are searched for text.
const BEGINNING: usize = 400;
/// The shortest run of printable bytes that counts as text among binary bytes. Shorter ones occur by chance.
const SHORTEST_WORD: usize = 5;
/// The length from which a string without padding can be told to be binary data in base64.
const LONG_BASE64: usize = 16;

/// Returns the bytes with each JSON string decoded that is evidently base64, as Go writes byte slices.
pub fn with_base64_decoded(bytes: &[u8]) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(bytes.len());
    let mut parts = bytes.split(|byte| *byte == b'"');
    let mut previous = parts.next().unwrap_or_default();
    decoded.extend_from_slice(previous);
    while let Some(part) = parts.next() {
        let is_value = matches!(previous.trim_ascii_end().last(), Some(b':' | b'[' | b','));
        let is_name = parts.clone().next().is_none_or(|next| next.starts_with(b":"));
        let plain = if is_value && !is_name { from_base64(part) } else { None };
        decoded.push(b'"');
        decoded.extend_from_slice(plain.as_deref().unwrap_or(part));
        previous = part;
    }
    decoded
}

/// Decodes base64, unless the text may as well be a word or a number. It is evidently base64 if it has
/// padding, if it decodes to plain text, or if it is long, in mixed case, and no name such as
/// `AppendEntriesReq`. A name has only letters, and no `AAA`, which encodes zero bytes.
fn from_base64(text: &[u8]) -> Option<Vec<u8>> {
    let plain = BASE64_STANDARD.decode(text).ok()?;
    let has_both_cases = text.iter().any(u8::is_ascii_uppercase) && text.iter().any(u8::is_ascii_lowercase);
    let is_no_name =
        text.iter().any(|byte| !byte.is_ascii_alphabetic()) || text.windows(3).any(|three| three == b"AAA");
    let is_evident = text.ends_with(b"=")
        || plain.iter().all(|byte| byte.is_ascii_alphanumeric() || b" {}[]\":,./_-".contains(byte))
        || text.len() >= LONG_BASE64 && has_both_cases && is_no_name;
    if is_evident { Some(plain) } else { None }
}

/// Returns the text around a value at `place`. `shown` stands for the value if it is binary.
pub fn around(bytes: &[u8], place: &Range<usize>, shown: Option<&str>) -> String {
    let body = body_start(bytes).filter(|body| *body <= place.start).unwrap_or(0);
    let start = place.start.saturating_sub(BEFORE).max(body);
    let end = (place.end + AFTER).min(bytes.len());
    let text = match shown {
        Some(shown) => {
            let before = words(&bytes[start..place.start], None);
            let after = words(&bytes[place.end..end], None);
            return format!("{before} {shown} {after}").trim().to_owned();
        }
        None => words(&bytes[start..end], Some(place.start - start)),
    };
    let is_cut_before = start > body && is_printable(bytes[start - 1]) && is_printable(bytes[start]);
    let is_cut_after = bytes.get(end).is_some_and(|next| is_printable(*next) && is_printable(bytes[end - 1]));
    format!("{}{text}{}", if is_cut_before { "…" } else { "" }, if is_cut_after { "…" } else { "" })
}

/// Returns the text at the beginning of a message. Of the head of an HTTP message, only a status is kept.
pub fn beginning(bytes: &[u8]) -> String {
    let body = body_start(bytes);
    let rest = &bytes[body.unwrap_or(0)..];
    let text = words(&rest[..rest.len().min(BEGINNING)], None);
    match bytes.get("HTTP/1.1 ".len().."HTTP/1.1 200".len()) {
        Some(status) if body.is_some() && bytes.starts_with(b"HTTP/") => {
            format!("{} {text}", words(status, None)).trim_end().to_owned()
        }
        _ => text,
    }
}

/// Returns the texts at the beginning of any bytes and around their middle. It exists for the fuzzer.
pub fn readable(bytes: &[u8]) -> String {
    let bytes = with_base64_decoded(bytes);
    if bytes.is_empty() {
        return String::new();
    }
    let middle = bytes.len() / 2;
    beginning(&bytes) + &around(&bytes, &(middle..middle + 1), None)
}

/// Returns where the body begins, if the bytes begin with the head of an HTTP message.
fn body_start(bytes: &[u8]) -> Option<usize> {
    let first_line = &bytes[..memmem::find(bytes, b"\r\n")?];
    memmem::find(first_line, b"HTTP/1.")?;
    Some(memmem::find(bytes, b"\r\n\r\n")? + 4)
}

fn is_printable(byte: u8) -> bool {
    byte.is_ascii_graphic() || byte == b' '
}

/// Joins the runs of printable bytes that are text, and the run that has the offset `kept`.
fn words(bytes: &[u8], kept: Option<usize>) -> String {
    let is_all_text = bytes.iter().all(|byte| is_printable(*byte) || byte.is_ascii_whitespace());
    let mut words = Vec::new();
    let mut start = 0;
    for run in bytes.split(|byte| !is_printable(*byte)) {
        let is_kept = kept.is_some_and(|offset| (start..start + run.len()).contains(&offset));
        start += run.len() + 1;

        let has_letters =
            run.windows(3).any(|three| three.iter().all(|byte| byte.is_ascii_alphabetic() || *byte == MASK));
        let is_word = run.len() >= SHORTEST_WORD && has_letters;
        // Redis puts a line with the length before each array and string.
        let is_length = matches!(run, [b'*' | b'$', digits @ ..] if digits.iter().all(u8::is_ascii_digit));
        if is_kept || !run.is_empty() && !is_length && (is_all_text || is_word) {
            words.push(String::from_utf8_lossy(run.trim_ascii()));
        }
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    #[test]
    fn only_evident_base64_is_decoded() {
        let json = br#"{"Term":"1234","op":"read","v":"MTc=","keys":["azEx","AppendEntriesReq"]}"#;
        let decoded = r#"{"Term":"1234","op":"read","v":"17","keys":["k11","AppendEntriesReq"]}"#;
        assert_eq!(String::from_utf8_lossy(&with_base64_decoded(json)), decoded);
    }

    #[test]
    fn framing_headers_and_binary_bytes_are_left_out() {
        assert_eq!(beginning(b"*3\r\n$4\r\nSADD\r\n$5\r\nset:0\r\n$2\r\n17\r\n"), "SADD set:0 17");
        assert_eq!(beginning(b"HTTP/1.1 409 Conflict\r\nServer: x\r\n\r\nlocked"), "409 locked");
        let entry = b"\x08k\x10\x0aregister/3\x12\x0217\xa2\x06z";
        assert_eq!(around(entry, &(16..18), None), "register/3 17");
        assert_eq!(around(entry, &(18..19), Some("‹5›")), "register/3 ‹5›");
    }

    #[test]
    fn any_bytes_give_one_line_of_text() {
        let parts: [&[u8]; 10] =
            [b"\"", b":", b"MTc=", b"HTTP/1.1 ", b"\r\n", b"\r\n\r\n", b"\x1b", b"\xff", b"$1", b"words"];
        for seed in 0..2_000 {
            let mut rng = Rng::new(seed);
            let bytes: Vec<u8> =
                (0..=rng.below(30)).flat_map(|_| parts[rng.below(10) as usize]).copied().collect();
            let bytes = with_base64_decoded(&bytes);
            let start = rng.below(bytes.len() as u64) as usize;
            let place = start..start + 1;
            for text in [beginning(&bytes), around(&bytes, &place, None), around(&bytes, &place, Some("5"))] {
                assert!(!text.contains(char::is_control), "seed {seed}: {text:?}");
            }
        }
    }
}

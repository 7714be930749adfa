//! Recognises files that are not histories by their first bytes, and suggests what to do.

use super::log::find;

/// The offset and the bytes that identify a file type, and its description with a suggestion.
type Signature = (usize, &'static [u8], &'static str);

/// File types with a signature.
const SIGNATURES: [Signature; 20] = [
    (0, b"JEPSEN", "Jepsen's test.jepsen: check the history.edn beside it"),
    (257, b"ustar", "a tar archive: unpack it with tar -xf, and check the history in it"),
    (0, b"PK\x03\x04", "a zip archive (or a spreadsheet): unpack it, and check the history in it"),
    (0, b"PK\x05\x06", "an empty zip archive"),
    (0, b"7z\xbc\xaf\x27\x1c", "a 7z archive: unpack it, and check the history in it"),
    (0, b"Rar!", "a rar archive: unpack it, and check the history in it"),
    (0, b"\xfd7zXZ\0", "packed by xz: unpack it with xz -d (gzip and zstd are read as they are)"),
    (0, b"BZh", "packed by bzip2: unpack it with bzip2 -d (gzip and zstd are read as they are)"),
    (0, b"\x04\x22\x4d\x18", "packed by lz4: unpack it with lz4 -d (gzip and zstd are read as they are)"),
    (0, b"%PDF", "a PDF document: save the history itself as text"),
    (0, b"{\\rtf", "a rich text document: save it as plain text"),
    (0, b"\x89PNG", "a picture: check the history from which it was drawn"),
    (0, b"\x7fELF", "a program"),
    (0, b"SQLite format 3\0", "an SQLite database"),
    (0, b"<!DOCTYPE", HTML),
    (0, b"<!doctype", HTML),
    (0, b"<html", HTML),
    (0, b"<svg", "a picture: check the history from which it was drawn"),
    (0, b"<?xml", "an XML document"),
    (0, b"version https://git-lfs", "a pointer of Git LFS: fetch the file with git lfs pull"),
];

const HTML: &str = "a web page: download the file itself (the raw file, not the page that shows it)";

/// Describes a file that is not a history, and suggests what to do. Returns `None` if it may be a history.
pub(super) fn describe(head: &[u8]) -> Option<&'static str> {
    let text = head.trim_ascii_start();
    let marked = SIGNATURES.iter().find(|(at, mark, _)| {
        head.get(*at..).is_some_and(|rest| rest.starts_with(mark)) || *at == 0 && text.starts_with(mark)
    });
    if let Some((_, _, what)) = marked {
        return Some(what);
    }
    if text.first() != Some(&b'{') {
        return describe_binary(head);
    }

    let keys = first_keys(text);
    if has(&keys, "type") || has(&keys, "process") {
        return None;
    }
    if has(&keys, "valid?") {
        return Some("the results of a checker (results.edn): check the history.edn beside it");
    }
    let ours = has(&keys, "verdict") && has(&keys, "reports") || has(&keys, "seed") && has(&keys, "workload");
    if !ours {
        return None;
    }
    Some("another file of a Tribunal run: check its folder, or the history.jsonl in it")
}

/// Describes a file that is no text. Returns `None` for a text.
fn describe_binary(head: &[u8]) -> Option<&'static str> {
    let sample = &head[..head.len().min(512)];
    // A text may contain some damaged bytes, or use a legacy code page.
    let strange =
        sample.iter().filter(|byte| matches!(byte, 0..8 | 14..26 | 28..32 | 0xc0 | 0xc1 | 0xf5..)).count();
    // It is a text if at most one byte in 16 is an unusual control character or impossible in UTF-8.
    if strange * 16 <= sample.len() {
        return None;
    }

    if find(head, b"history").is_some() || find(head, b"jepsen").is_some() {
        return Some("a binary file; of a Jepsen test (test.fressian), check the history.edn beside it");
    }
    Some("a binary file; if it is a text, save it as UTF-8")
}

fn has(keys: &[&[u8]], key: &str) -> bool {
    keys.contains(&key.as_bytes())
}

/// Returns the keys of the first map of a text, as far as the text goes.
fn first_keys(text: &[u8]) -> Vec<&[u8]> {
    let mut keys = Vec::new();
    let mut depth = 0usize;
    let mut at = 0;
    while let Some(byte) = text.get(at) {
        let rest = &text[at + 1..];
        match byte {
            b'{' | b'[' | b'(' => depth += 1,
            b'}' | b']' | b')' if depth <= 1 => break,
            b'}' | b']' | b')' => depth -= 1,
            b'"' => {
                let Some(length) = string(rest) else { break };
                // In JSON a colon follows each key.
                if depth == 1 && rest[length + 1..].trim_ascii_start().starts_with(b":") {
                    keys.push(&rest[..length]);
                }
                at += length + 1;
            }
            b':' if depth == 1 => {
                let end =
                    rest.iter().position(|byte| byte.is_ascii_whitespace() || b",{}[]()\"".contains(byte));
                let length = end.unwrap_or(rest.len());
                keys.push(&rest[..length]);
                at += length;
            }
            _ => {}
        }
        at += 1;
    }
    keys
}

/// Returns the length of a string after its opening quote.
fn string(text: &[u8]) -> Option<usize> {
    let mut escaped = false;
    text.iter().position(|byte| {
        let end = *byte == b'"' && !escaped;
        escaped = *byte == b'\\' && !escaped;
        end
    })
}

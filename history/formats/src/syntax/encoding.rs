//! Decodes text files from editors, shells and other systems into UTF-8 with lines that end in `\n`.
//!
//! A byte order mark decides the encoding, and is dropped. Without one, a text is UTF-8. A lone `\r` ends a
//! line, and the `^Z` at the end of DOS files is dropped. `\r\n` stays, because every reader treats `\r` as
//! white space.

use super::compressed::{CHUNK, buffer_head};
use encoding_rs_io::DecodeReaderBytesBuilder;
use std::fs;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

/// The end-of-file character of DOS and old Windows editors.
const END_OF_TEXT: u8 = 0x1a;

/// The error for text in a legacy code page.
pub(crate) const NOT_UTF8: &str = "not UTF-8: save the file as UTF-8 (iconv -f WINDOWS-1252 -t UTF-8)";

/// The length of the longest text that [`read_text`] takes from a pipe, in bytes.
const MAX_PIPED_TEXT: u64 = 64 << 20;

/// Reads a small text file that a user has named, and decodes it like [`decode_text`].
///
/// # Errors
/// If it is a directory, cannot be read, or has another encoding. The caller adds the name of the file.
pub fn read_text(path: &Path) -> Result<String, String> {
    if path.is_dir() {
        return Err("it is a directory: name the file itself".to_owned());
    }

    let mut bytes = Vec::new();
    let is_whole = fs::File::open(path).and_then(|file| {
        // A pipe or a device has no length, and may never end.
        let mut limited = (&file).take(file.metadata()?.len().max(MAX_PIPED_TEXT) + 1);
        limited.read_to_end(&mut bytes).map(|_| limited.limit() > 0)
    });
    if !is_whole.map_err(|error| error.to_string())? {
        return Err(format!("it goes on after {} MiB: save it, and name that file", MAX_PIPED_TEXT >> 20));
    }
    decode_text(&bytes)
}

/// Decodes a small text file, such as a plan, a hosts file or a list of records: UTF-8 with or without a byte
/// order mark, or UTF-16 with one. Lines of the result end in `\n` or `\r\n`.
///
/// # Errors
/// If the text has another encoding, with the line and what to do.
pub fn decode_text(bytes: &[u8]) -> Result<String, String> {
    let mut decoded = Vec::with_capacity(bytes.len());
    let read = decode(bytes).and_then(|mut source| source.read_to_end(&mut decoded));
    read.map_err(|error| error.to_string())?;
    String::from_utf8(decoded).map_err(|error| {
        let before = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        format!("line {}: {NOT_UTF8}", 1 + before.iter().filter(|byte| **byte == b'\n').count())
    })
}

/// Decodes a source into UTF-8 with lines that end in `\n` or `\r\n`. A binary history is passed on
/// unchanged.
pub(crate) fn decode<'s>(source: impl Read + Send + 's) -> io::Result<Box<dyn BufRead + Send + 's>> {
    let decoder = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(source);
    let mut source = buffer_head(decoder)?;
    let head = source.fill_buf()?;
    if has_wide_characters(head) {
        let why = "the text is UTF-32, or UTF-16 without a byte order mark: save the file as UTF-8";
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }

    // A binary format contains zeros, and has no lines.
    let ends_lines_with_cr = head.contains(&b'\r') && !head.contains(&b'\n') && !head.contains(&0);
    Ok(Box::new(BufReader::with_capacity(CHUNK, Lines { source, ends_lines_with_cr })))
}

/// Whether a text begins with four ASCII characters that have zeros between them, or with the big-endian byte
/// order mark of UTF-32. Readers would report such a text as invalid without naming the cause.
fn has_wide_characters(head: &[u8]) -> bool {
    matches!(
        head,
        [1..=127, 0, 1..=127, 0, 1..=127, 0, 1..=127, 0, ..]
            | [0, 1..=127, 0, 1..=127, 0, 1..=127, 0, 1..=127, ..]
            | [0, 0, 0xfe, 0xff, ..]
    )
}

/// A source with `\n` in place of the `\r` of classic Mac OS and some spreadsheets, and without an
/// end-of-file character as its last byte.
struct Lines<S> {
    source: S,
    ends_lines_with_cr: bool,
}

impl<S: BufRead> Read for Lines<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(into)?;
        let bytes = &mut into[..count];
        if self.ends_lines_with_cr {
            for byte in bytes.iter_mut().filter(|byte| **byte == b'\r') {
                *byte = b'\n';
            }
        }
        let ends_with_marker = bytes.last() == Some(&END_OF_TEXT) && self.source.fill_buf()?.is_empty();
        Ok(count - usize::from(ends_with_marker))
    }
}

//! Decodes text files from editors, shells and other systems into UTF-8 with lines that end in `\n`.
//!
//! A byte order mark is dropped, UTF-16 is decoded, a lone `\r` ends a line, and the `^Z` at the end of DOS
//! files is dropped. `\r\n` stays, because every reader treats `\r` as white space. The beginning of the file
//! decides what is necessary, so that a plain UTF-8 file is passed on without inspecting its bytes.

use super::compressed::{CHUNK, buffer_head};
use std::fs;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

/// The end-of-file character of DOS and old Windows editors.
const END_OF_TEXT: u8 = 0x1a;

/// The UTF-8 byte order mark.
pub(crate) const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The error for text in a legacy code page.
pub(crate) const NOT_UTF8: &str = "not UTF-8: save the file as UTF-8 (iconv -f WINDOWS-1252 -t UTF-8)";

/// The length of the longest text that [`read_text`] takes from a pipe, in bytes.
const MAX_PIPED_TEXT: u64 = 64 << 20;

/// Reads a small text file that a user has named, and decodes it like [`decode_text`].
///
/// # Errors
/// If it is a directory, cannot be read, or has another encoding. The caller adds the name of the file.
#[doc(hidden)]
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
/// order mark, or UTF-16. Lines of the result end in `\n` or `\r\n`.
///
/// # Errors
/// If the text has another encoding, with the line and what to do.
pub fn decode_text(bytes: &[u8]) -> Result<String, String> {
    let mut decoded = Vec::with_capacity(bytes.len());
    let read = buffer_head(bytes).and_then(decode).and_then(|mut source| source.read_to_end(&mut decoded));
    read.map_err(|error| error.to_string())?;
    String::from_utf8(decoded).map_err(|error| {
        let before = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        format!("line {}: {NOT_UTF8}", 1 + before.iter().filter(|byte| **byte == b'\n').count())
    })
}

/// Decodes a source into UTF-8 with lines that end in `\n` or `\r\n`. A binary history is passed on
/// unchanged.
pub(crate) fn decode<'s>(mut source: impl BufRead + Send + 's) -> io::Result<Box<dyn BufRead + Send + 's>> {
    let head = source.fill_buf()?;
    // These are the byte order marks of UTF-32, little-endian and big-endian.
    if head.starts_with(&[0xff, 0xfe, 0, 0]) || head.starts_with(&[0, 0, 0xfe, 0xff]) {
        return Err(invalid("the text is UTF-32: save the file as UTF-8"));
    }
    if let Some(order) = utf16(head) {
        // The buffer always offers the room that the decoder needs.
        return lines(buffer_head(BufReader::with_capacity(CHUNK, Utf16 { source, order, offset: 0 }))?);
    }
    if head.starts_with(BYTE_ORDER_MARK) {
        source.consume(BYTE_ORDER_MARK.len());
    }
    lines(source)
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_owned())
}

/// The two byte orders of UTF-16.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ByteOrder {
    Little,
    Big,
}

/// Returns the byte order of a UTF-16 text: from its byte order mark, or because its first four characters
/// are ASCII.
fn utf16(head: &[u8]) -> Option<ByteOrder> {
    match head {
        [0xff, 0xfe, ..] => Some(ByteOrder::Little),
        [0xfe, 0xff, ..] => Some(ByteOrder::Big),
        [1..=127, 0, 1..=127, 0, 1..=127, 0, 1..=127, 0, ..] => Some(ByteOrder::Little),
        [0, 1..=127, 0, 1..=127, 0, 1..=127, 0, 1..=127, ..] => Some(ByteOrder::Big),
        _ => None,
    }
}

/// Decodes UTF-16 to UTF-8.
struct Utf16<S> {
    source: S,
    order: ByteOrder,
    /// The number of bytes that were read from the source.
    offset: u64,
}

impl<S: BufRead> Utf16<S> {
    /// Returns the next UTF-16 code unit; `None` at the end.
    fn unit(&mut self) -> io::Result<Option<u16>> {
        if self.source.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut bytes = [0; 2];
        self.source.read_exact(&mut bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => invalid("the UTF-16 text ends inside a character"),
            _ => error,
        })?;
        self.offset += 2;
        Ok(Some(match self.order {
            ByteOrder::Little => u16::from_le_bytes(bytes),
            ByteOrder::Big => u16::from_be_bytes(bytes),
        }))
    }

    fn character(&mut self) -> io::Result<Option<char>> {
        let Some(unit) = self.unit()? else { return Ok(None) };
        if let Some(character) = char::from_u32(u32::from(unit)) {
            return Ok(Some(character));
        }
        let pair = [unit, self.unit()?.unwrap_or_default()];
        match char::decode_utf16(pair).next() {
            Some(Ok(character)) => Ok(Some(character)),
            _ => Err(invalid(&format!("unpaired surrogate before byte {} of the UTF-16 text", self.offset))),
        }
    }
}

impl<S: BufRead> Read for Utf16<S> {
    /// Needs room for four bytes, which every buffer here has.
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut length = 0;
        while into.len() - length >= 4 {
            match self.character()? {
                // Drop the byte order mark at the beginning.
                Some('\u{feff}') if self.offset == 2 => {}
                Some(character) => length += character.encode_utf8(&mut into[length..]).len(),
                None => break,
            }
        }
        Ok(length)
    }
}

/// Converts lone `\r` into `\n`, and drops the end-of-file character.
fn lines<'s>(mut source: impl BufRead + Send + 's) -> io::Result<Box<dyn BufRead + Send + 's>> {
    let head = source.fill_buf()?;
    // A binary format contains zeros, and has no lines.
    let classic = head.contains(&b'\r') && !head.contains(&b'\n') && !head.contains(&0);
    let source = WithoutEndOfFile { source, pending: false };
    Ok(if classic { Box::new(BufReader::with_capacity(CHUNK, Classic(source))) } else { Box::new(source) })
}

/// Converts the `\r` line ends of classic Mac OS and some spreadsheets.
struct Classic<S>(S);

impl<S: Read> Read for Classic<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(into)?;
        for byte in into[..count].iter_mut().filter(|byte| **byte == b'\r') {
            *byte = b'\n';
        }
        Ok(count)
    }
}

/// Drops an end-of-file character that is the last byte of a source.
struct WithoutEndOfFile<S> {
    source: S,
    /// Whether an end-of-file character was read that is passed on if more data follows.
    pending: bool,
}

impl<S: BufRead> Read for WithoutEndOfFile<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.pending && !into.is_empty() {
            self.pending = false;
            into[0] = END_OF_TEXT;
            return Ok(1);
        }
        let count = self.source.read(into)?;
        let last = into[..count].last() == Some(&END_OF_TEXT) && self.source.fill_buf()?.is_empty();
        Ok(count - usize::from(last))
    }
}

impl<S: BufRead> BufRead for WithoutEndOfFile<S> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if !self.pending && self.source.fill_buf()? == [END_OF_TEXT] {
            self.source.consume(1);
            self.pending = !self.source.fill_buf()?.is_empty();
        }
        if self.pending {
            return Ok(&[END_OF_TEXT]);
        }
        let chunk = self.source.fill_buf()?;
        Ok(chunk.strip_suffix(&[END_OF_TEXT]).unwrap_or(chunk))
    }

    fn consume(&mut self, count: usize) {
        if self.pending {
            self.pending = count == 0;
        } else {
            self.source.consume(count);
        }
    }
}

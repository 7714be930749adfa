//! Reads formats whose lines can be parsed independently of each other.

use crate::formats::ReadError;
use crate::jsonl::{MAX_LINE_BYTES, Stop, TOO_LONG};
use crate::pieces::{self, PieceSource};

/// Reads a file line by line. `parse` gets a line with its line end and returns its content; `None` if it has
/// none. `receive` gets the content of each line in order, with its number.
pub(crate) fn scan<T: Send>(
    source: impl PieceSource,
    parse: impl Fn(&[u8]) -> Result<Option<T>, String> + Sync,
    receive: impl FnMut(usize, T) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    let parse = |(): &mut (), text: &mut &[u8]| {
        let length = text.iter().position(|byte| *byte == b'\n').map_or(text.len(), |end| end + 1);
        let (line, rest) = text.split_at(length);
        *text = rest;
        match length as u64 >= MAX_LINE_BYTES {
            true => Err(Stop::Invalid { why: TOO_LONG.to_owned() }),
            false => parse(line).map_err(|why| Stop::Invalid { why }),
        }
    };
    pieces::scan_lines(source, 0, parse, receive).map(drop)
}

//! Reads formats whose lines can be parsed independently of each other.

use crate::ReadError;
use history::jsonl::{MAX_LINE_BYTES, Stop, TOO_LONG};
use history::pieces::{self, PieceSource};

/// Reads a file line by line. `parse` gets a line with its line end and returns its content; `None` if it has
/// none. `receive` gets the content of each line in order, with its number.
pub(crate) fn scan<T: Send>(
    source: impl PieceSource,
    parse: impl Fn(&[u8]) -> Result<Option<T>, String> + Sync,
    receive: impl FnMut(usize, T) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    pieces::scan_lines(
        source,
        0,
        |(): &mut (), text: &mut &[u8]| parse(take_line(text)?).map_err(|why| Stop::Invalid { why }),
        receive,
    )?;
    Ok(())
}

/// Removes the first line from a text, and returns it with its line end.
fn take_line<'t>(text: &mut &'t [u8]) -> Result<&'t [u8], Stop> {
    let length = text.iter().position(|byte| *byte == b'\n').map_or(text.len(), |end| end + 1);
    let (line, rest) = text.split_at(length);
    *text = rest;
    if length as u64 >= MAX_LINE_BYTES {
        return Err(Stop::Invalid { why: TOO_LONG.to_owned() });
    }
    Ok(line)
}

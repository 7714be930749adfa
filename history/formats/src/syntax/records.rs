//! Finds the records of an EDN or JSON file: maps, one after the other or all in one vector or list.
//!
//! The file is split into pieces, so that several threads can parse it. A piece may begin and end anywhere,
//! so its parser cannot determine whether a brace begins a record, begins a nested map, or is part of a
//! string. It therefore parses speculatively, from every offset that looks like the beginning of a record.
//! [`Records`] then walks through the file in order, and uses a speculative result if it begins where a
//! record really does. It parses the remaining records itself, such as a record that spans two pieces.

use super::lexer::{LexError, Node, Place, Syntax, Tape};
use crate::ReadError;
use crate::numbering::in_record;
use history::jsonl::{MAX_LINE_BYTES, Torn};
use history::pieces::{ParsedPieces, PieceSource};
use std::io;

/// Passes each record of a file to `receive`, with the line on which it begins. Returns the incomplete last
/// record, if there is one.
pub(crate) fn each(
    source: impl PieceSource,
    syntax: Syntax,
    receive: impl FnMut(usize, &Tape) -> Result<(), ReadError>,
) -> Result<Option<Torn>, ReadError> {
    source.parse(
        false,
        |(): &mut (), text| Piece::parse(text, syntax),
        |pieces| pass_on(Records::new(pieces, syntax), receive),
    )
}

/// Passes all records to `receive`. Returns the incomplete last record, if there is one.
fn pass_on(
    mut records: Records<'_, '_>,
    mut receive: impl FnMut(usize, &Tape) -> Result<(), ReadError>,
) -> Result<Option<Torn>, ReadError> {
    let mut count = 0;
    let mut last_line = 0;
    loop {
        let line = match records.select_next() {
            Ok(Some(line)) => line,
            Ok(None) => break,
            // Where records share a line, the line alone does not show which one is invalid.
            Err(error @ ReadError::Garbled { line, .. }) if line == last_line => {
                return Err(in_record(count, error));
            }
            Err(error) => return Err(error),
        };
        receive(line, &records.piece.tape)?;
        last_line = line;
        count += 1;
    }

    if count == 0 && records.torn.is_none() {
        return Err(ReadError::Alien { found: "the file has no records".to_owned() });
    }
    Ok(records.torn)
}

/// A piece of a file, with the maps in it that are probably records.
#[derive(Default)]
struct Piece {
    tape: Tape,
    parsed: Vec<Place>,
}

impl Piece {
    /// Parses a piece of a file.
    fn parse(text: Vec<u8>, syntax: Syntax) -> Piece {
        let mut piece = Piece { parsed: Vec::with_capacity(text.len() / 64), tape: Tape::new(text) };
        let mut at = 0;
        while let Some(start) = next_map(piece.tape.all_text(), at) {
            at = match piece.tape.parse(start, syntax, false) {
                Ok(place) => {
                    piece.parsed.push(place);
                    place.end
                }
                Err((LexError::Incomplete, _)) => break,
                Err((LexError::Invalid(_), end)) => end.max(start + 1),
            };
        }
        piece
    }

    /// Inserts the text that precedes the piece in the file, without parsing it.
    fn after(mut self, before: &[u8]) -> Piece {
        self.tape.insert_before(before);
        for place in &mut self.parsed {
            place.start += before.len();
            place.end += before.len();
        }
        self
    }
}

/// Returns the next place from `at` on at which a record may begin: after the end of a map, or at the
/// beginning of the text.
fn next_map(text: &[u8], mut at: usize) -> Option<usize> {
    loop {
        at += text.get(at..)?.iter().position(|byte| !is_blank(*byte))?;
        if matches!(text[at], b'{' | b'#') {
            return Some(at);
        }
        at += text[at..].iter().position(|byte| *byte == b'}')? + 1;
    }
}

/// Whether a byte between two records has no meaning.
fn is_blank(byte: u8) -> bool {
    byte == b',' || byte.is_ascii_whitespace()
}

/// The records of a file, in order.
struct Records<'r, 'p> {
    pieces: &'r mut ParsedPieces<'p, Piece>,
    syntax: Syntax,
    /// The current piece, after the rest of the one before it.
    piece: Piece,
    /// The offset of the next unread byte in the text of the piece.
    at: usize,
    /// The number of maps in the piece that begin before `at`.
    passed: usize,
    /// The read error that follows this piece, if there is one.
    failed: Option<io::Error>,
    eof: bool,
    /// The line number at `at`, from 1.
    line: usize,
    /// The closing bracket of the vector around the records, if there is one.
    close: Option<u8>,
    /// Whether the first record or the opening bracket around the records was read.
    begun: bool,
    /// The form inside which the file has ended.
    torn: Option<Torn>,
}

impl<'r, 'p> Records<'r, 'p> {
    fn new(pieces: &'r mut ParsedPieces<'p, Piece>, syntax: Syntax) -> Records<'r, 'p> {
        Records {
            pieces,
            syntax,
            piece: Piece::default(),
            at: 0,
            passed: 0,
            failed: None,
            eof: false,
            line: 1,
            close: None,
            begun: false,
            torn: None,
        }
    }

    /// Returns the next byte of the file without consuming it; `None` at the end of the piece.
    fn peek(&self) -> Option<u8> {
        self.piece.tape.all_text().get(self.at).copied()
    }

    /// Selects the next record on the tape of `piece`, and returns its first line; `None` after the last one.
    fn select_next(&mut self) -> Result<Option<usize>, ReadError> {
        loop {
            self.skip_blank()?;
            let Some(byte) = self.peek() else {
                // The file ends. If the vector around the records is still open, it was cut off.
                self.torn = self.close.is_some().then_some(Torn { line: self.line, bytes: 0 });
                return Ok(None);
            };
            match byte {
                b'[' | b'(' if !self.begun => {
                    self.close = Some(if byte == b'[' { b']' } else { b')' });
                    self.begun = true;
                    self.at += 1;
                }
                b'{' | b'#' => {
                    self.begun = true;
                    return self.record();
                }
                byte if self.close == Some(byte) => {
                    self.at += 1;
                    self.close = None;
                    self.skip_blank()?;
                    return match self.peek() {
                        None => Ok(None),
                        Some(_) => Err(self.garbled("unexpected data after the end of the records")),
                    };
                }
                other => {
                    let why = format!("a record is a map and begins with {{, not '{}'", other.escape_ascii());
                    return Err(self.garbled(&why));
                }
            }
        }
    }

    /// Selects the record that begins here, and returns its line; `None` if the file ends inside it.
    fn record(&mut self) -> Result<Option<usize>, ReadError> {
        loop {
            let place = match self.parsed() {
                Some(place) => Ok(place),
                None => self.piece.tape.parse(self.at, self.syntax, self.eof),
            };
            let available = self.piece.tape.all_text().len() - self.at;
            let length = place.as_ref().map_or(available, |place| place.end - place.start);
            match place {
                Err((LexError::Invalid(why), _)) => return Err(self.garbled(&why)),
                _ if length as u64 >= MAX_LINE_BYTES => {
                    return Err(self.garbled("a record is longer than 16 MiB"));
                }
                Ok(place) => return self.select(place).map(Some),
                Err((LexError::Incomplete, _)) if self.eof => {
                    self.torn = Some(Torn { line: self.line, bytes: available });
                    return Ok(None);
                }
                Err((LexError::Incomplete, _)) => self.read_on()?,
            }
        }
    }

    /// Returns the map that the parser of the piece found here, if it did.
    fn parsed(&mut self) -> Option<Place> {
        let rest = &self.piece.parsed[self.passed..];
        self.passed += rest.iter().take_while(|place| place.start < self.at).count();
        self.piece.parsed.get(self.passed).filter(|place| place.start == self.at).copied()
    }

    /// Consumes and selects a record, and returns its line.
    fn select(&mut self, place: Place) -> Result<usize, ReadError> {
        self.piece.tape.select(place);
        let Node::Map { .. } = self.piece.tape.node(self.piece.tape.root()) else {
            return Err(self.garbled("a record is a map {…}, but this is another value"));
        };
        let line = self.line;
        self.line += self.piece.tape.bytes().iter().filter(|byte| **byte == b'\n').count();
        self.at = place.end;
        Ok(line)
    }

    fn skip_blank(&mut self) -> Result<(), ReadError> {
        let mut comment = false;
        loop {
            while let Some(byte) = self.peek() {
                match byte {
                    b'\n' => {
                        self.line += 1;
                        comment = false;
                    }
                    _ if comment => {}
                    b';' if self.syntax == Syntax::Edn => comment = true,
                    byte if is_blank(byte) => {}
                    _ => return Ok(()),
                }
                self.at += 1;
            }
            if self.eof {
                return Ok(());
            }
            self.read_on()?;
        }
    }

    /// Reads more of the file: the current piece becomes its unread rest, followed by the next pieces.
    fn read_on(&mut self) -> Result<(), ReadError> {
        if let Some(source) = self.failed.take() {
            return Err(ReadError::Io { line: self.line, source });
        }
        let rest = self.piece.tape.all_text()[self.at..].to_vec();
        // Doubles the text, so that a long record is parsed at most twice over.
        let enough = (2 * rest.len()).max(1);
        self.piece = Piece { tape: Tape::new(rest), parsed: Vec::new() };
        self.at = 0;
        self.passed = 0;
        while self.piece.tape.all_text().len() < enough && !self.eof && self.failed.is_none() {
            match self.pieces.next() {
                // Moving a long text for each of many short pieces would take quadratic time.
                Some(Ok(next)) if next.tape.all_text().len() < self.piece.tape.all_text().len() => {
                    self.piece.tape.append(next.tape.all_text());
                }
                Some(Ok(next)) => self.piece = next.after(self.piece.tape.all_text()),
                Some(Err(error)) => self.failed = Some(error),
                None => self.eof = true,
            }
        }
        Ok(())
    }

    fn garbled(&self, why: &str) -> ReadError {
        ReadError::Garbled { line: self.line, why: why.to_owned() }
    }
}

//! Parses a file in pieces, on one thread or on several, and delivers the results in the order of the file.
//!
//! A reader of a format has two parts. One parses a piece without knowing what precedes it. The other
//! receives the parsed pieces in order, and keeps all state that crosses them. So every format is read by the
//! same code on any number of threads.

use crate::jsonl::{MAX_LINE_BYTES, ReadError, Stop, Torn};
use std::io::{self, BufRead, Read};
use std::iter;
use std::panic::resume_unwind;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{Scope, available_parallelism, scope};

/// The length of a piece in bytes, without the rest of its last line.
const PIECE: usize = 256 << 10;

/// The maximum number of parser threads. More would only wait for the thread that receives their results.
const MAX_PARSERS: usize = 4;

/// The parsed pieces of a file, in order. After the last one, or after a read error, there are no more.
pub type ParsedPieces<'p, P> = dyn Iterator<Item = io::Result<P>> + 'p;

/// A source that can be parsed in pieces.
pub trait PieceSource {
    /// Returns the source itself, to read its beginning, or all of it if it cannot be parsed in pieces.
    fn reader(&mut self) -> &mut impl BufRead;

    /// Parses the source in pieces and passes them to `receive` in order. If `whole_lines` is set, a piece
    /// ends at the end of a line, or else anywhere. Each thread has a `Parser`, which `parse` may use for its
    /// buffers.
    fn parse<Parser: Default, P: Send, R>(
        self,
        whole_lines: bool,
        parse: impl Fn(&mut Parser, Vec<u8>) -> P + Sync,
        receive: impl FnOnce(&mut ParsedPieces<'_, P>) -> R,
    ) -> R;
}

/// A source that the calling thread parses.
pub struct Sequential<S>(pub S);

impl<S: BufRead> PieceSource for Sequential<S> {
    fn reader(&mut self) -> &mut impl BufRead {
        &mut self.0
    }

    fn parse<Parser: Default, P: Send, R>(
        self,
        whole_lines: bool,
        parse: impl Fn(&mut Parser, Vec<u8>) -> P + Sync,
        receive: impl FnOnce(&mut ParsedPieces<'_, P>) -> R,
    ) -> R {
        let mut parser = Parser::default();
        // Smaller pieces keep the parsed results in the CPU cache.
        let texts = Texts { source: self.0, whole_lines, size: PIECE / 8, waits: false, failed: None };
        receive(&mut texts.map(|text| text.map(|text| parse(&mut parser, text))))
    }
}

/// A source that other threads parse.
pub struct Parallel<S> {
    /// The text to parse.
    pub source: S,
    /// The number of threads that parse.
    pub parsers: usize,
    /// The approximate length of a piece, in bytes.
    pub size: usize,
}

impl<S> Parallel<S> {
    /// Divides the work among the cores of this machine.
    pub fn new(source: S) -> Parallel<S> {
        let cores = available_parallelism().map_or(1, usize::from);
        Parallel { source, parsers: cores.min(MAX_PARSERS), size: PIECE }
    }
}

impl<S: BufRead + Send> PieceSource for Parallel<S> {
    fn reader(&mut self) -> &mut impl BufRead {
        &mut self.source
    }

    /// One thread reads the pieces and sends them to the parsers round-robin. The calling thread receives the
    /// results in the same rotation, which keeps them in the order of the file.
    fn parse<Parser: Default, P: Send, R>(
        self,
        whole_lines: bool,
        parse: impl Fn(&mut Parser, Vec<u8>) -> P + Sync,
        receive: impl FnOnce(&mut ParsedPieces<'_, P>) -> R,
    ) -> R {
        let Parallel { source, parsers, size } = self;
        scope(|scope| {
            let (texts, parsed): (Vec<_>, Vec<_>) = (0..parsers).map(|_| start_parser(scope, &parse)).unzip();
            let pieces = Texts { source, whole_lines, size, waits: true, failed: None };
            let reader = scope.spawn(move || send(pieces, &texts));
            // The first parser without a next piece marks the end of the file.
            let pieces = parsed.iter().cycle().map_while(|parser| parser.recv().ok()).map(Ok);
            // If the reading thread has failed, its error becomes the last item.
            let end = iter::once_with(|| reader.join().unwrap_or_else(|panic| resume_unwind(panic)));
            receive(&mut pieces.chain(end.filter_map(Result::err).map(Err)))
        })
    }
}

/// Starts a thread that parses pieces. Returns the channels for their text and for the results.
fn start_parser<'s, Parser: Default, P: Send + 's>(
    scope: &'s Scope<'s, '_>,
    parse: &'s (impl Fn(&mut Parser, Vec<u8>) -> P + Sync),
) -> (SyncSender<Vec<u8>>, Receiver<P>) {
    let (sender, texts) = sync_channel::<Vec<u8>>(1);
    let (results, parsed) = sync_channel(1);
    scope.spawn(move || {
        let mut parser = Parser::default();
        for text in texts {
            if results.send(parse(&mut parser, text)).is_err() {
                break;
            }
        }
    });
    (sender, parsed)
}

/// Sends the pieces to the parsers in turn, up to a read error.
fn send(texts: Texts<impl BufRead>, parsers: &[SyncSender<Vec<u8>>]) -> io::Result<()> {
    for (parser, text) in parsers.iter().cycle().zip(texts) {
        if parser.send(text?).is_err() {
            // The calling thread has stopped early.
            break;
        }
    }
    Ok(())
}

/// Divides a source into pieces.
struct Texts<S> {
    source: S,
    whole_lines: bool,
    /// The length of a piece, without the rest of its last line.
    size: usize,
    /// Whether to wait for a whole piece. Otherwise a piece may be shorter, so that the events of a pipe are
    /// delivered as they come.
    waits: bool,
    /// The error that follows the last piece.
    failed: Option<io::Error>,
}

impl<S: BufRead> Texts<S> {
    /// Returns the number of bytes that can be read without waiting; 0 at the end of the source.
    fn available(&mut self) -> io::Result<usize> {
        loop {
            match self.source.fill_buf() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                buffer => return buffer.map(<[u8]>::len),
            }
        }
    }

    /// Reads `size` bytes and the rest of the last line, or up to the end of the source. A line that is too
    /// long is cut off, but remains too long.
    fn read(&mut self, text: &mut Vec<u8>) -> io::Result<()> {
        let size = if self.waits { self.size } else { self.available()?.min(self.size) };
        self.source.by_ref().take(size as u64).read_to_end(text)?;
        if self.whole_lines && text.last().is_some_and(|last| *last != b'\n') {
            self.source.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', text)?;
        }
        Ok(())
    }
}

impl<S: BufRead> Iterator for Texts<S> {
    type Item = io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<io::Result<Vec<u8>>> {
        if let Some(error) = self.failed.take() {
            return Some(Err(error));
        }
        let mut text = Vec::with_capacity(self.size);
        if let Err(error) = self.read(&mut text) {
            // What precedes the error is delivered first.
            if self.whole_lines {
                text.truncate(text.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1));
            }
            if text.is_empty() {
                return Some(Err(error));
            }
            self.failed = Some(error);
        }
        if text.is_empty() { None } else { Some(Ok(text)) }
    }
}

/// The parsed lines of a piece.
struct Lines<T> {
    /// The results, each with the number of its line in the piece, from 1.
    parsed: Vec<(usize, T)>,
    /// The number of parsed lines.
    count: usize,
    /// Why reading ends at the last parsed line, if it does.
    stop: Option<Stop>,
}

impl<T> Lines<T> {
    /// Parses the lines of a text, up to the first one that ends the reading.
    fn parse(text: &[u8], mut parse: impl FnMut(&mut &[u8]) -> Result<Option<T>, Stop>) -> Lines<T> {
        let mut rest = text;
        // Reserves one result for every 64 bytes of text. Most lines are longer, so the vector rarely grows.
        let mut lines = Lines { parsed: Vec::with_capacity(text.len() / 64), count: 0, stop: None };
        while !rest.is_empty() && lines.stop.is_none() {
            lines.count += 1;
            match parse(&mut rest) {
                Ok(Some(content)) => lines.parsed.push((lines.count, content)),
                Ok(None) => {}
                Err(stop) => lines.stop = Some(stop),
            }
        }
        lines
    }
}

/// Parses a file line by line. `parse` removes the first line from a text and returns its content; `None` if
/// the line has none. `receive` gets the content of each line in order, with its number. `line` is the number
/// of lines that were already read. Returns the incomplete last line, if `parse` found one.
pub fn scan_lines<Parser: Default, T: Send>(
    source: impl PieceSource,
    line: usize,
    parse: impl Fn(&mut Parser, &mut &[u8]) -> Result<Option<T>, Stop> + Sync,
    receive: impl FnMut(usize, T) -> Result<(), ReadError>,
) -> Result<Option<Torn>, ReadError> {
    source.parse(
        true,
        |parser: &mut Parser, text: Vec<u8>| Lines::parse(&text, |rest| parse(parser, rest)),
        |pieces| pass_on(pieces, line, receive),
    )
}

/// Passes the content of each parsed line to `receive`. `line` is the number of lines before the first piece.
fn pass_on<T>(
    pieces: &mut ParsedPieces<'_, Lines<T>>,
    mut line: usize,
    mut receive: impl FnMut(usize, T) -> Result<(), ReadError>,
) -> Result<Option<Torn>, ReadError> {
    for piece in pieces {
        let piece = piece.map_err(|source| ReadError::Io { line: line + 1, source })?;
        for (at, content) in piece.parsed {
            receive(line + at, content)?;
        }
        line += piece.count;
        if let Some(stop) = piece.stop {
            return stop.at(line);
        }
    }
    Ok(None)
}

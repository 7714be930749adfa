//! dbcop's JSON: sessions of transactions, alone or as the `data` of an object with the generator's
//! parameters.
//!
//! An event is `{"Read":{"variable":0,"version":1}}`, `["r",0,1]`, or in files converted from the format of
//! 2019 `{"write":false,"variable":0,"value":1,"success":true}`.
//!
//! The file is streamed: `Level` visits the nested arrays, and only one transaction at a time is
//! deserialised.

use crate::ReadError;
use crate::sessions::{RegisterMop, Sessions};
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::cell::Cell;
use std::fmt;
use std::io::{self, BufRead, Read};

#[derive(Deserialize)]
struct Transaction {
    events: Vec<Event>,
    #[serde(alias = "success")]
    committed: bool,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = r#"an event is {"Read":{"variable":0,"version":1}}, {"Write":…}, ["r",0,1] or ["w",0,1]"#
)]
enum Event {
    Tagged(Tagged),
    Short(Kind, i64, Option<i64>),
    Old { write: bool, variable: i64, value: i64, success: bool },
}

#[derive(Deserialize)]
enum Tagged {
    Read { variable: i64, version: Option<i64> },
    Write { variable: i64, version: i64 },
}

#[derive(Deserialize, PartialEq)]
enum Kind {
    #[serde(rename = "r")]
    Read,
    #[serde(rename = "w")]
    Write,
}

impl Event {
    /// Returns the read or write; `None` if it failed.
    fn mop(self) -> Result<Option<RegisterMop>, String> {
        let (write, key, value) = match self {
            Event::Tagged(Tagged::Read { variable, version }) => (false, variable, version),
            Event::Tagged(Tagged::Write { variable, version }) => (true, variable, Some(version)),
            Event::Short(kind, variable, version) => (kind == Kind::Write, variable, version),
            Event::Old { success: false, .. } => return Ok(None),
            Event::Old { write, variable, value, .. } => (write, variable, Some(value)),
        };
        match value {
            Some(value) => RegisterMop::new(write, key, value).map(Some),
            None if write => Err("a write has no version".to_owned()),
            None => RegisterMop::unwritten(key).map(Some),
        }
    }
}

/// Reads a history and adds each of its transactions to `sessions`.
pub(super) fn scan(source: impl BufRead, sessions: &mut Sessions<'_>) -> Result<(), ReadError> {
    let line = Cell::new(1);
    let mut reader = Reader { sessions, session: 0, transaction: 0, line: &line, failed: None };
    let mut json = serde_json::Deserializer::from_reader(LineCounter { source, line: &line });
    let read = Level { depth: 0, reader: &mut reader }.deserialize(&mut json).and_then(|()| json.end());
    match (reader.failed, read) {
        (Some(failed), _) => Err(failed),
        (None, Err(error)) => {
            let line = error.line();
            let why = error.to_string().replace(&format!(" at line {line} column "), " at column ");
            Err(ReadError::Garbled { line, why })
        }
        (None, Ok(())) => Ok(()),
    }
}

/// Counts the lines of a source while it is read.
struct LineCounter<'c, S> {
    source: S,
    line: &'c Cell<usize>,
}

impl<S: Read> Read for LineCounter<'_, S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let length = self.source.read(into)?;
        let ends = into[..length].iter().filter(|byte| **byte == b'\n').count();
        self.line.set(self.line.get() + ends);
        Ok(length)
    }
}

struct Reader<'r, 'v> {
    sessions: &'r mut Sessions<'v>,
    session: i64,
    /// The number of transactions that were read. Errors name it too, because many files have a single line.
    transaction: usize,
    /// The current line: the parser reads the source byte by byte.
    line: &'r Cell<usize>,
    /// The error that ended reading, if it was not one of the JSON.
    failed: Option<ReadError>,
}

impl Reader<'_, '_> {
    /// Adds a transaction that begins on this line.
    fn transaction(&mut self, line: usize, transaction: Transaction) -> Result<(), ReadError> {
        self.transaction += 1;
        let mops = transaction.events.into_iter().filter_map(|event| event.mop().transpose());
        let mops = mops.collect::<Result<Vec<RegisterMop>, String>>();
        let mops = mops.map_err(|why| {
            let why = format!("transaction {} of the file: {why}", self.transaction);
            ReadError::Garbled { line, why }
        })?;
        self.sessions.transaction(line, self.session, &mops, transaction.committed)
    }
}

/// A Serde visitor for one level of the nested arrays.
struct Level<'l, 'r, 'v> {
    /// The nesting depth: 0 for the history, 1 for a session, and 2 for a transaction.
    depth: u8,
    reader: &'l mut Reader<'r, 'v>,
}

impl<'de> DeserializeSeed<'de> for Level<'_, '_, '_> {
    type Value = ();
    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        if self.depth < 2 {
            return json.deserialize_any(self);
        }
        // The parser has read the first byte of the transaction.
        let line = self.reader.line.get();
        let transaction = Transaction::deserialize(json)?;
        self.reader.transaction(line, transaction).map_err(|error| {
            self.reader.failed = Some(error);
            D::Error::custom("invalid transaction")
        })
    }
}

impl<'de> Visitor<'de> for Level<'_, '_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.depth == 0 {
            "the sessions of a dbcop history"
        } else {
            "a session of transactions"
        })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let depth = self.depth + 1;
        while items.next_element_seed(Level { depth, reader: &mut *self.reader })?.is_some() {
            if depth == 1 {
                self.reader.session += 1;
            }
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut any = false;
        while let Some(key) = map.next_key::<String>()? {
            if self.depth == 0 && key == "data" {
                map.next_value_seed(Level { depth: 0, reader: &mut *self.reader })?;
                any = true;
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        if any { Ok(()) } else { Err(A::Error::missing_field("data")) }
    }
}

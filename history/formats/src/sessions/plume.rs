//! The text format of Plume (Liu et al., OOPSLA 2024), IsoVista, PolySI and AWDIT:
//! `r(key,value,session,transaction)` a line.
//!
//! The lines of different sessions may be interleaved. Within a session, the transactions are in the order in
//! which they ran, and a line with another transaction number ends the open transaction. The number -1 marks
//! an aborted operation: each such line becomes an aborted transaction of its own, and leaves the open
//! transaction open. An unwritten register holds 0.

use super::{RegisterMop, Sessions};
use crate::syntax::lines;
use crate::{ReadError, Scanned, forms, shown};
use history::TimedEvent;
use history::pieces::PieceSource;
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;

/// The content of a line.
struct Line {
    write: bool,
    key: i64,
    value: i64,
    session: i64,
    /// The number of the transaction.
    number: i64,
}

/// The current transaction of a session.
struct OpenTransaction {
    line: usize,
    number: i64,
    mops: Vec<RegisterMop>,
}

/// The numbers of the started transactions of one session, as a sparse bit set, because they are mostly
/// close together. The map has one 64-bit word for each block of 64 numbers.
#[derive(Default)]
struct Begun(FxHashMap<i64, u64>);

impl Begun {
    /// Adds a number; returns whether it is new.
    fn add(&mut self, number: i64) -> bool {
        let word = self.0.entry(number / 64).or_default();
        let bit = 1 << (number % 64);
        let new = *word & bit == 0;
        *word |= bit;
        new
    }
}

/// Reads a history in this format. `visit` receives each event with the line on which its transaction begins.
pub(crate) fn scan(
    source: impl PieceSource,
    visit: &mut dyn FnMut(usize, TimedEvent) -> Result<(), ReadError>,
) -> Result<Scanned, ReadError> {
    let mut sessions = Sessions::new(true, visit);
    let mut open: BTreeMap<i64, OpenTransaction> = BTreeMap::new();
    // Sessions may share one count or each have their own, so a number is unique only within its session.
    let mut begun: FxHashMap<i64, Begun> = FxHashMap::default();
    lines::scan(source, parse, |line, Line { write, key, value, session, number }| {
        let mop = RegisterMop::new(write, key, value).map_err(ReadError::garbled_at(line))?;
        let before = open.get_mut(&session);
        // An aborted line is passed on at once, ahead of the open transaction. The order does not matter,
        // because the line had no effect.
        if number < 0 && before.is_some() {
            return sessions.transaction(line, session, &[mop], false);
        }
        if let Some(now) = before.filter(|now| now.number == number && number >= 0) {
            now.mops.push(mop);
            return Ok(());
        }
        // The line begins another transaction, which ends the open transaction of its session.
        if number >= 0 && !begun.entry(session).or_default().add(number) {
            let why = format!("transaction {number} of session {session} continues after another one began");
            return Err(ReadError::Garbled { line, why });
        }
        match open.insert(session, OpenTransaction { line, number, mops: vec![mop] }) {
            Some(done) => sessions.transaction(done.line, session, &done.mops, done.number >= 0),
            None => Ok(()),
        }
    })?;
    for (session, done) in open {
        sessions.transaction(done.line, session, &done.mops, done.number >= 0)?;
    }
    sessions.finish()?;
    Ok(Scanned::default())
}

/// Parses a line. Returns `None` for a comment or a blank line.
fn parse(line: &[u8]) -> Result<Option<Line>, String> {
    let text = line.trim_ascii();
    if text.is_empty() || text.starts_with(b"#") || text.starts_with(b"//") {
        return Ok(None);
    }

    let (write, arguments) = split_call(text).ok_or_else(|| unexpected(text))?;
    let mut words = arguments.split(',').map(str::trim);
    let mut numbers = [0; 4];
    for number in &mut numbers {
        let word = words.next().ok_or_else(|| unexpected(text))?;
        *number = word.parse().map_err(|_| {
            if forms::is_digits(word) {
                format!("{word} is larger than {}", i64::MAX)
            } else {
                unexpected(text)
            }
        })?;
    }
    if words.next().is_some() {
        return Err(unexpected(text));
    }

    let [key, value, session, number] = numbers;
    Ok(Some(Line { write, key, value, session, number }))
}

/// Returns whether a line is a write, and the text between its brackets.
fn split_call(text: &[u8]) -> Option<(bool, &str)> {
    let (kind, rest) = str::from_utf8(text).ok()?.split_once('(')?;
    let write = match kind.trim() {
        "w" => true,
        "r" => false,
        _ => return None,
    };
    Some((write, rest.strip_suffix(')')?))
}

fn unexpected(text: &[u8]) -> String {
    format!("{:?} is not r(key,value,session,transaction) or w(…)", shown(text))
}

#[cfg(test)]
mod tests {
    use crate::{Format, Options, ReadError, scan};

    fn count_events(text: &str) -> Result<usize, ReadError> {
        let mut events = 0;
        scan(Format::Plume, text.as_bytes(), &Options::default(), |_, _| {
            events += 1;
            Ok(())
        })?;
        Ok(events)
    }

    #[test]
    fn a_session_may_use_numbers_in_any_order_but_each_only_once() {
        let descending = "w(0,1,0,1)\nw(0,2,0,0)\nw(0,3,1,1)\nw(0,4,1,0)\n";
        assert_eq!(count_events(descending).unwrap(), 8);

        let repeated = count_events(&format!("{descending}w(0,5,1,1)\n"));
        assert!(matches!(repeated, Err(ReadError::Garbled { line: 5, .. })), "{repeated:?}");
    }
}

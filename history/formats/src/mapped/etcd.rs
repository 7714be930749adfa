//! The preset for `operations.json` of etcd's robustness tests: Porcupine's operations, with requests of etcd
//! inside.
//!
//! Each request becomes the reads, writes and deletions of single keys that it shows. They are checked as
//! registers. That finds fewer anomalies than etcd's own model, which also knows revisions, but none that is
//! not there.

use super::Notes;
use super::envelopes::field;
use crate::syntax::lexer::{Node, Tape};
use std::collections::BTreeSet;

/// Converts the requests of etcd in a file, and remembers which clients made them.
#[derive(Debug, Default)]
pub(super) struct Etcd {
    clients: BTreeSet<Vec<u8>>,
}

/// The operations of one request, as flat records.
struct Request<'t> {
    tape: &'t Tape,
    start: Vec<u8>,
    end: Vec<u8>,
    /// Whether the outcome of the request is unknown.
    is_unknown: bool,
    operations: Vec<Vec<u8>>,
}

/// Returns the position of the nested field with a path such as `Put.Key`, starting from the map at `at`.
fn path(tape: &Tape, at: usize, path: &str) -> Option<usize> {
    path.split('.').try_fold(at, |at, name| field(tape, at, name))
}

fn text(tape: &Tape, at: Option<usize>) -> Vec<u8> {
    let mut text = Vec::new();
    match at {
        Some(at) => tape.write(at, &mut text, &|_, _| None),
        None => text.extend(b"nil"),
    }
    text
}

/// Whether a field has another value than the zero of its type in Go.
fn is_set(tape: &Tape, at: usize, name: &str) -> bool {
    let Some(value) = path(tape, at, name) else { return false };
    let is_zero =
        matches!(tape.node(value), Node::Int(0) | Node::Bool(false)) || tape.word(value) == Some(b"");
    !is_zero
}

/// Returns the positions of the items of the list with this path; none if the list is missing.
fn items(tape: &Tape, at: usize, name: &str) -> Vec<usize> {
    path(tape, at, name).into_iter().flat_map(|list| tape.inside(list)).collect()
}

impl Etcd {
    /// Returns the operations in the record at `at`; `None` if it is no request of etcd.
    pub fn operations(&mut self, tape: &Tape, at: usize) -> Option<Vec<Vec<u8>>> {
        let input = field(tape, at, "Input")?;
        let output = field(tape, at, "Output")?;
        // A request of etcd is recognised by its field `LeaseGrant`, which may be null.
        tape.field(input, b"LeaseGrant")?;

        self.clients.insert(text(tape, field(tape, at, "ClientId")));
        let start = text(tape, field(tape, at, "Call"));
        let end = text(tape, field(tape, at, "Return"));
        let is_unknown = ["Error", "ClientError", "Persisted", "PartialResponse"]
            .iter()
            .any(|name| is_set(tape, output, name));
        let mut request = Request { tape, start, end, is_unknown, operations: Vec::new() };
        if let Some(range) = field(tape, input, "Range") {
            request.range(range, field(tape, output, "Range"));
        }
        // A transaction executes one of its two branches. If its outcome is unknown, either may have run.
        let results = items(tape, output, "Txn.Results");
        for (branch, is_failure) in [("Txn.OperationsOnSuccess", false), ("Txn.OperationsOnFailure", true)] {
            if is_unknown || is_failure == is_set(tape, output, "Txn.Failure") {
                for (number, part) in items(tape, input, branch).into_iter().enumerate() {
                    request.part(part, results.get(number).copied());
                }
            }
        }
        Some(request.operations)
    }

    /// Says what is not checked, if the file is one of etcd.
    pub fn report(&self, notes: &mut Notes) {
        if !self.clients.is_empty() {
            let why = "requests of etcd are checked as reads, writes and deletions of single keys; revisions, conditions, \
                       leases and the atomicity of transactions are not checked";
            notes.warnings.push(why.to_owned());
        }
        if self.clients.len() == 1 {
            let why = "the file has the requests of only one client of etcd: check those of all clients together, with \
                       `cat client-*/operations.json | tribunal check -`";
            notes.guesses.push(why.to_owned());
        }
    }
}

impl Request<'_> {
    /// Adds the operations for one range, put or delete in a transaction.
    fn part(&mut self, part: usize, result: Option<usize>) {
        let tape = self.tape;
        let kind = path(tape, part, "Type").and_then(|kind| tape.word(kind));
        match (kind, path(tape, part, "Range")) {
            (Some(b"range-operation"), Some(range)) => self.range(range, result),
            (Some(b"put-operation"), _) => {
                let key = path(tape, part, "Put.Key");
                self.add("write", key, path(tape, part, "Put.Value"), self.is_unknown);
                // The end of the lease deletes the key, at any later time.
                if is_set(tape, part, "Put.LeaseID") {
                    self.add("delete", key, None, true);
                }
            }
            (Some(b"delete-operation"), _) => {
                self.add("delete", path(tape, part, "Delete.Key"), None, self.is_unknown)
            }
            _ => {}
        }
    }

    /// Adds a read for each key that a range request returned, or a read of nil if the request named a single
    /// key and did not find it.
    fn range(&mut self, range: usize, result: Option<usize>) {
        let tape = self.tape;
        let Some(result) = result else { return };
        // A read of an old revision says nothing about the present value.
        if self.is_unknown || is_set(tape, range, "Revision") {
            return;
        }

        let found = items(tape, result, "KVs");
        if found.is_empty() && !is_set(tape, range, "End") && is_set(tape, range, "Start") {
            self.add("read", field(tape, range, "Start"), None, false);
        }
        for pair in found {
            self.add("read", field(tape, pair, "Key"), field(tape, pair, "Value"), false);
        }
    }

    /// Adds one operation as the text of a flat record.
    fn add(&mut self, function: &str, key: Option<usize>, value: Option<usize>, is_unknown: bool) {
        let tape = self.tape;
        // A long value is recorded as its hash.
        let value = value.map(|value| {
            if is_set(tape, value, "Hash") { value } else { field(tape, value, "Value").unwrap_or(value) }
        });
        let kind = if is_unknown { "info" } else { "ok" };
        let head = format!(r#"{{"type" "{kind}" "f" "{function}" "key" "#);
        let key = text(tape, key);
        let value = text(tape, value);
        let parts = [
            head.as_bytes(),
            &key,
            b" \"value\" ",
            &value,
            b" \"start\" ",
            &self.start,
            b" \"end\" ",
            &self.end,
            b"}",
        ];
        self.operations.push(parts.concat());
    }
}

//! Composes the argument, the outcome and the result of an operation from its fields.
//!
//! Jepsen has one `:value` and one `:type` in a record. Other files spread the same facts over several
//! fields, such as `from`, `to`, `result`, `error` and `found`. [`Values`] joins them: for example, a cas
//! with `from` 1 and `to` 2 gets the value `[1 2]`.
//!
//! A cell is the text of one field of one record. A change is an operation that modifies its object, such as
//! a write. The verdict of a change is its result field, such as `"OK"` or `false`. A file is keyed if its
//! values name their object, as in `[key value]`.

use super::super::mapping::{option, quoted};
use super::super::vocabulary::{self, Kind, Role};
use super::super::{Mapping, ReadError};
use super::fields::Fields;
use super::notation::Results;
use super::sheet::word;
use super::timeline::Operation;
use super::{Notes, envelopes, flags, unclear};
use crate::syntax::lexer::Tape;
use rustc_hash::FxHashMap;
use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

/// How the values of one file are written.
pub(super) struct Values<'f> {
    pub fields: &'f Fields<'f>,
    /// Whether values name their object, as in `[key value]`.
    pub is_keyed: bool,
    /// Whether values name objects even if there is also a field for the key. Transactions show this, and so
    /// do reads with the argument `[key nil]`.
    pub name_objects: bool,
    /// The results of reads that mean that the object does not exist.
    pub absent: BTreeSet<String>,
    /// The parts of results that show that a read failed, in lower case.
    error_texts: Vec<String>,
    /// The errors of reads that were guessed to mean that the object does not exist.
    pub absent_errors: Vec<String>,
    /// The written value for each result that wraps one.
    pub unwrapped: FxHashMap<String, String>,
    /// How the results of reads relate to the written values, once that was needed.
    pub results: OnceCell<Results>,
    /// Whether the type of a record alone decides its outcome: the file has no field for an error, a result
    /// or a flag, and the mapping has no error texts.
    has_only_types: bool,
    /// What the user said about the results of changes.
    kinds: BTreeMap<String, Kind>,
    /// What the user said about the values of flags.
    applied: BTreeMap<String, bool>,
}

pub(super) type Cell<'c> = Option<Cow<'c, str>>;

/// Whether a cell reports an error. Programs without null write the zero of a type if there is no error.
pub(super) fn is_error(cell: &str) -> bool {
    let is_success = cell != "true" && vocabulary::kind(word(cell)) == Some(Kind::Ok);
    !is_success
        && !matches!(word(cell), "" | "0" | "false" | "no" | "{}" | "[]")
        && !vocabulary::means_null(word(cell))
}

/// Whether a cell is the boolean false, as JSON, PostgreSQL or MySQL writes it.
fn is_false(cell: &str) -> bool {
    matches!(word(cell), "false" | "f" | "0")
}

/// Whether a cell is a list, a set or a map.
pub(super) fn is_collection(cell: &str) -> bool {
    matches!(cell.as_bytes(), [b'[' | b'{' | b'#', ..])
}

impl<'f> Values<'f> {
    /// Examines the values of all operations.
    ///
    /// # Errors
    /// If reads have no results, but a field without a role may hold them.
    pub fn new(
        fields: &'f Fields<'f>,
        operations: &[Operation<'_>],
        mapping: &Mapping,
        notes: &mut Notes,
    ) -> Result<Values<'f>, ReadError> {
        let mut values = Values::as_mapped(fields, mapping);
        values.name_objects = operations.iter().any(|operation| {
            let function = operation.first.function;
            let value = fields.cell(operation.first.row, Role::Value);
            function == "txn"
                || vocabulary::has_no_argument(function)
                    && operation.has_call()
                    && value.is_some_and(|value| value.ends_with(" nil]") && value != "[nil nil]")
        });
        let mut written = operations
            .iter()
            .filter(|operation| matches!(operation.first.function, "write" | "put" | "add" | "append"))
            .filter_map(|write| write.cell(fields, Role::Value))
            .peekable();
        values.is_keyed = (!fields.has(Role::Key) || values.is_inside_key())
            && written.peek().is_some()
            && written.all(|value| values.pair(value).is_some());

        values.check_reads_have_results(operations)?;
        values.note_results_beside_values(operations, notes);
        values.note_results_of_changes(operations, notes);
        values.guess_absent(operations, mapping, notes);
        if mapping.unwraps == Some(true) {
            values.unwrapped = values.wrapped(operations);
        }
        Ok(values)
    }

    /// Returns the reads that succeeded.
    fn reads<'o, 'c>(&self, operations: &'o [Operation<'c>]) -> impl Iterator<Item = &'o Operation<'c>> {
        operations.iter().filter(|operation| {
            vocabulary::has_no_argument(operation.first.function) && self.kind(operation) == Kind::Ok
        })
    }

    /// Fails if all reads return nil, while their completions alone have a field without a role.
    fn check_reads_have_results(&self, operations: &[Operation<'_>]) -> Result<(), ReadError> {
        let are_all_nil = self
            .reads(operations)
            .all(|read| self.result(read).is_none_or(|result| result.ends_with(" nil]")));
        if !are_all_nil {
            return Ok(());
        }

        let fields = self.fields;
        for column in fields.unused() {
            let is_in_completions = self
                .reads(operations)
                .any(|read| read.done.is_some_and(|done| done.row.cell(column).is_some()));
            if is_in_completions
                && !self
                    .reads(operations)
                    .any(|read| read.has_call() && read.first.row.cell(column).is_some())
            {
                let name = quoted(&fields.sheet.columns[column]);
                let result = option(&[fields.entry(Role::Result, column)]);
                let ignore = option(&[format!("ignore={name}")]);
                return Err(unclear(format!(
                    "no read has a value, but reads have the field {name:?}: add {result} if it is their result, or else {ignore}"
                )));
            }
        }
        Ok(())
    }

    /// Notes a guess if a read returns one thing as its value and another in the field guessed for results.
    fn note_results_beside_values(&self, operations: &[Operation<'_>], notes: &mut Notes) {
        let fields = self.fields;
        let Some(path) = fields.path(Role::Result) else { return };
        if fields.is_given(Role::Result) {
            return;
        }

        let differs = self.reads(operations).any(|read| {
            match (read.completion_cell(fields, Role::Result), self.returned(read)) {
                (Some(result), Some(value)) => result != value,
                _ => false,
            }
        });
        if differs {
            let result = option(&[format!("result={}", quoted(path))]);
            let ignore = option(&[format!("ignore={}", quoted(path))]);
            notes.guesses.push(format!("reads have both a value and a different {path:?}, and the value counts: add {result} or {ignore}"));
        }
    }

    /// Returns what the mapping alone says about values.
    fn as_mapped(fields: &'f Fields<'f>, mapping: &Mapping) -> Values<'f> {
        // A word that is the type of some record is not meant as the result of a change.
        let mut kinds = mapping.kinds.clone();
        kinds.retain(|name, _| {
            !fields.sheet.rows.iter().any(|row| fields.cell(row, Role::Type).map(word) == Some(name.as_str()))
        });

        Values {
            fields,
            is_keyed: false,
            name_objects: false,
            absent: mapping.absent.iter().cloned().collect(),
            error_texts: mapping.error_texts.clone().unwrap_or_default(),
            absent_errors: Vec::new(),
            unwrapped: FxHashMap::default(),
            results: OnceCell::new(),
            has_only_types: mapping.error_texts.is_none()
                && ![Role::Error, Role::Result, Role::Found, Role::Applied]
                    .iter()
                    .any(|role| fields.has(*role)),
            kinds,
            applied: mapping.applied.clone(),
        }
    }

    /// Whether the user named a key, inside of which values name objects.
    pub fn is_inside_key(&self) -> bool {
        self.name_objects && self.fields.is_given(Role::Key)
    }

    /// Returns the object that the argument of an operation names.
    pub fn named_object(&self, operation: &Operation<'_>) -> Option<String> {
        if !self.is_keyed {
            return None;
        }
        self.items(&self.argument(operation)?)?.into_iter().next()
    }

    /// Returns what the result of a change says about its outcome.
    pub fn said(&self, result: &str) -> Option<Kind> {
        self.kinds.get(word(result)).copied().or_else(|| vocabulary::kind(word(result)))
    }

    fn note_results_of_changes(&self, operations: &[Operation<'_>], notes: &mut Notes) {
        if !self.fields.has(Role::Result) {
            return;
        }

        let unclear = operations.iter().filter(|operation| self.has_unclear_result(operation)).count();
        if unclear > 0 {
            notes.warnings.push(format!("{unclear} changes have a result that does not say whether they succeeded, and count as unknown"));
        }

        let unchecked: BTreeSet<&str> = operations
            .iter()
            .filter(|operation| self.returns_unchecked_data(operation))
            .map(|operation| operation.first.function)
            .collect();
        for function in unchecked {
            notes
                .warnings
                .push(format!("not checked: what {function} returned, such as an old or a new value"));
        }
    }

    /// Whether a successful change returned something other than its outcome, such as the old value.
    fn returns_unchecked_data(&self, operation: &Operation<'_>) -> bool {
        let is_lock = matches!(operation.first.function, "acquire" | "lock" | "");
        !is_lock
            && self.kind(operation) == Kind::Ok
            && self.verdict(operation).is_some_and(|result| self.said(result).is_none() && result != "0")
    }

    /// Returns the items of a cell, if it is a list.
    pub fn items(&self, cell: &str) -> Option<Vec<String>> {
        let [b'[', ..] = cell.as_bytes() else { return None };
        let mut tape = Tape::default();
        tape.parse_form(cell.as_bytes(), self.fields.sheet.syntax).ok()?;
        Some(tape.inside(tape.root()).map(|item| envelopes::text(&tape, item)).collect())
    }

    pub fn pair(&self, cell: &str) -> Option<[String; 2]> {
        self.items(cell)?.try_into().ok()
    }

    /// Returns the object that the argument of a read names: `[key nil]`, or the key alone if writes have
    /// pairs.
    fn read_key(&self, operation: &Operation<'_>) -> Option<String> {
        let argument = self.fields.cell(operation.first.row, Role::Value)?;
        if !self.is_keyed && !is_collection(argument) {
            return None;
        }
        match self.pair(argument) {
            Some([key, value]) if value == "nil" || self.is_keyed && !operation.has_call() => Some(key),
            None if self.is_keyed => Some(argument.to_owned()),
            _ => None,
        }
    }

    /// Returns the value of the invocation.
    pub fn argument<'c>(&self, operation: &Operation<'c>) -> Cell<'c> {
        let row = operation.first.row;
        let value = self.fields.cell(row, Role::Value);
        let from = self.fields.cell(row, Role::From);
        let to = self.fields.cell(row, Role::To);
        let function = operation.first.function;
        let is_atom = !value.is_some_and(is_collection);
        match function.as_bytes() {
            // A shortcut for the most common cases of the match below.
            b"write" | b"put" if value.is_some() => return value.map(Cow::Borrowed),
            b"read" | b"get" if is_atom && !self.is_keyed => return None,
            _ => {}
        }

        match (function, from, to) {
            ("cas", from, to)
                if from.is_some()
                    || to.is_some()
                    || value.is_some_and(|value| !value.starts_with('[')) && self.fields.has(Role::From) =>
            {
                // Beside a field for the new value alone, the value of the record is the expected one.
                let expected =
                    if to.is_some() && !self.fields.has(Role::From) { from.or(value) } else { from };
                let expected = expected.filter(|expected| *expected != "\"\"").unwrap_or("nil");
                let new = to.or(value)?;
                Some(format!("[{expected} {new}]").into())
            }
            ("transfer", Some(from), Some(to)) => {
                Some(format!(r#"{{"from" {from} "to" {to} "amount" {}}}"#, value?).into())
            }
            ("delete", ..) if self.fields.has(Role::Key) && value == Some("\"\"") => None,
            (function, ..)
                if vocabulary::has_no_argument(function)
                    && !value.is_some_and(|value| value.contains("[[")) =>
            {
                // A register with versions is read as `[key [nil nil]]`.
                if let Some(value) = value
                    && (value.ends_with("nil nil]") || value.ends_with("nil nil]]"))
                {
                    return Some(Cow::Borrowed(value));
                }
                Some(format!("[{} nil]", self.read_key(operation)?).into())
            }
            ("txn", ..) => value.or(self.fields.cell(row, Role::Result)).map(Cow::Borrowed),
            _ => value.or(to).map(Cow::Borrowed),
        }
    }

    /// Returns the value of a completion, unless it only repeats that of the invocation.
    fn returned<'c>(&self, operation: &Operation<'c>) -> Option<&'c str> {
        let value = operation.completion_cell(self.fields, Role::Value);
        if value == self.fields.cell(operation.first.row, Role::Value) { None } else { value }
    }

    /// Returns the result of an operation that has one. `None` stands for nil. The field of results counts if
    /// the user named it, or if the completion has no value other than the argument. Otherwise the value of
    /// the completion counts, as in Jepsen.
    pub fn result<'c>(&self, operation: &Operation<'c>) -> Cell<'c> {
        let value = operation.completion_cell(self.fields, Role::Value);
        if self.has_only_types {
            return value.map(Cow::Borrowed);
        }

        let is_missing = operation.completion_cell(self.fields, Role::Found).is_some_and(is_false);
        // Where one record has both, its value is the argument.
        let is_argument =
            !operation.has_call() && self.fields.has(Role::Result) && operation.first.function != "txn";
        let result = match operation.completion_cell(self.fields, Role::Result) {
            _ if is_missing || self.found_nothing(operation) => None,
            Some(result) if self.fields.is_given(Role::Result) || self.returned(operation).is_none() => {
                Some(result)
            }
            // A 0 or "" without a result is the unused argument of a read, from a program without null.
            None if is_argument
                && !self.is_keyed
                && self.fields.has(Role::Start)
                && matches!(value, Some("0" | "\"\"")) =>
            {
                None
            }
            _ => return value.map(Cow::Borrowed),
        };

        // If the argument of a read names its object, then the result must name that object, too.
        if vocabulary::has_no_argument(operation.first.function)
            && let Some(key) = self.read_key(operation)
            && result.and_then(|result| self.pair(result)).is_none_or(|[first, _]| first != key)
        {
            return Some(format!("[{key} {}]", result.unwrap_or("nil")).into());
        }
        result.map(Cow::Borrowed)
    }

    /// Returns the result of a change, which says at most whether it succeeded.
    pub fn verdict<'c>(&self, operation: &Operation<'c>) -> Option<&'c str> {
        let row = operation.done?.row;
        let (path, result) = self.fields.named_cell(row, Role::Result)?;
        // A map whose fields have roles of their own is no verdict as a whole.
        if result.starts_with('{')
            && Role::DETAILS.into_iter().any(|role| {
                self.fields.named_cell(row, role).is_some_and(|(inner, _)| inner.starts_with(path))
            })
        {
            return None;
        }
        if vocabulary::has_result(operation.first.function) || word(result).is_empty() {
            return None;
        }

        let is_echo =
            operation.cell(self.fields, Role::Value) == Some(result) && operation.first.function != "cas";
        if is_echo { None } else { Some(result) }
    }

    /// Whether a change has a result that is not known to mean success, and no type that says so.
    fn has_unclear_result(&self, operation: &Operation<'_>) -> bool {
        operation.done.is_some_and(|done| done.kind == Kind::Return)
            && self.unclear_result(operation).is_some()
    }

    /// Returns the result of a change if it is not known to mean success.
    pub fn unclear_result<'c>(&self, operation: &Operation<'c>) -> Option<&'c str> {
        let result = self.verdict(operation)?;
        let could_deny =
            result.starts_with(['"', ':']) || result.contains("false") || operation.first.function == "cas";
        if could_deny && self.said(result).is_none() { Some(result) } else { None }
    }

    fn has_error_text(&self, operation: &Operation<'_>) -> bool {
        if self.error_texts.is_empty() || !vocabulary::has_result(operation.first.function) {
            return false;
        }
        let Some(result) = self.result(operation) else { return false };
        let lower = result.to_lowercase();
        self.error_texts.iter().any(|text| lower.contains(text)) && !self.absent.contains(&self.bare(&result))
    }

    /// Returns how an operation ended. It is ok only if the record clearly reports success, and a failure
    /// only if the record rules out any effect. In all other cases, the outcome is unknown (`Kind::Info`).
    pub fn kind(&self, operation: &Operation<'_>) -> Kind {
        let Some(done) = operation.done else { return Kind::Info };
        if self.has_only_types && matches!(done.kind, Kind::Ok | Kind::Return) {
            return Kind::Ok;
        }

        let has_error = self.fields.cell(done.row, Role::Error).is_some_and(is_error);
        let said = self.verdict(operation).and_then(|result| self.said(result));
        let is_missing = self.fields.cell(done.row, Role::Found).is_some_and(is_false);
        // The first arm that fits decides. `Return` is a type that only says that the call ended, and
        // `Refused` one such as `false`. `said` is the outcome that the result of a change reports.
        let kind = match (done.kind, said) {
            _ if self.found_nothing(operation) => Kind::Ok,
            (Kind::Ok | Kind::Return, _) if self.has_error_text(operation) => Kind::Info,
            (Kind::Return | Kind::Refused, _) if has_error => Kind::Info,
            (Kind::Return, _) if self.has_unclear_result(operation) => Kind::Info,
            (Kind::Ok | Kind::Return, Some(kind @ (Kind::Fail | Kind::Info | Kind::Refused))) => kind,
            (Kind::Return, _) if is_missing && operation.first.function == "cas" => Kind::Info,
            (Kind::Return, _) => Kind::Ok,
            (kind, _) => kind,
        };
        match flags::outcome(self.fields, &self.applied, operation, kind) {
            Kind::Refused if vocabulary::is_conditional(operation.first.function) => Kind::Fail,
            Kind::Refused => Kind::Info,
            kind => kind,
        }
    }

    /// Returns the type and the value of the completion.
    pub fn outcome<'c>(&self, operation: &Operation<'c>) -> (&'static str, Cell<'c>) {
        let function = operation.first.function;
        match self.kind(operation) {
            Kind::Ok if vocabulary::has_result(function) => {
                ("ok", self.result(operation).and_then(|result| self.as_written(result)))
            }
            Kind::Ok if matches!(function.as_bytes(), b"acquire" | b"lock") => {
                let token = operation.completion_cell(self.fields, Role::Result);
                match token {
                    Some(token) if !self.is_flag(word(token)) => ("ok", Some(Cow::Borrowed(token))),
                    _ => ("ok", self.completion_value(operation)),
                }
            }
            Kind::Ok => ("ok", self.completion_value(operation)),
            Kind::Fail => ("fail", self.completion_value(operation)),
            _ => ("info", self.completion_value(operation)),
        }
    }

    /// Whether the mapping makes this result of an acquisition a report of its outcome, and so no token.
    fn is_flag(&self, result: &str) -> bool {
        self.kinds.contains_key(result) || !self.kinds.is_empty() && matches!(result, "0" | "1")
    }

    /// Returns the value of the completion, unless the argument was composed from several fields.
    fn completion_value<'c>(&self, operation: &Operation<'c>) -> Cell<'c> {
        let is_composed =
            self.argument(operation).as_deref() != self.fields.cell(operation.first.row, Role::Value);
        if is_composed {
            return None;
        }
        operation.completion_cell(self.fields, Role::Value).map(Cow::Borrowed)
    }
}

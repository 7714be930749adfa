//! Decides whether the last operation of a log is complete.
//!
//! A value that ends in a bracket or a quote is complete. `4` without a newline could be the beginning of
//! `42`, unless no written value starts with `4` and continues. Then the read returned either `4` or a value
//! that was never written, and the verdict is the same.

use super::line::LoggedOperation;
use crate::syntax::prefixes::Prefixes;

/// The functions that write the values that reads return.
const WRITES: [&[u8]; 3] = [b":write", b":cas", b":enqueue"];

/// The results that no write precedes.
const WORDS: [&[u8]; 3] = [b"nil", b"true", b"false"];

/// The values that the operations of a log have written so far.
#[derive(Debug, Default)]
pub(super) struct WrittenValues {
    values: Prefixes,
    /// The functions that were invoked with a value.
    functions: Vec<Box<[u8]>>,
}

impl WrittenValues {
    /// Adds the initial value of registers, which reads can return although no operation writes it.
    pub fn initial(&mut self, value: i64) {
        self.values.add(value.to_string().as_bytes(), 1);
    }

    /// Adds the values that an operation writes, if it is an invocation.
    pub fn note(&mut self, line: &LoggedOperation<'_>) {
        if line.kind != b":invoke" || matches!(line.value, b"" | b"nil") || line.f == b":txn" {
            return;
        }
        if !self.functions.iter().any(|f| **f == *line.f) {
            self.functions.push(line.f.into());
        }
        let words = line.value.split(|byte| byte.is_ascii_whitespace() || b"[](){},\"".contains(byte));
        for word in words {
            self.values.add(word, 1);
        }
    }

    /// Whether the last operation of a log is complete, although no newline ends its `line`: its value cannot
    /// be the beginning of a longer one that was written.
    pub fn completes(&self, line: &LoggedOperation<'_>) -> bool {
        let value = line.value;
        match value {
            b"" => false,
            _ if WORDS.contains(&value) => true,
            _ if line.has_no_result() => true,
            // The value ends in a bracket or quote, or an error follows it.
            _ if value.iter().any(u8::is_ascii_whitespace) => true,
            [.., b']' | b')' | b'}' | b'"'] => true,
            _ if WORDS.iter().any(|word| word.starts_with(value)) => false,
            _ => line.kind == b":ok" && self.comes_from_a_write(line.f) && !self.values.continues(value),
        }
    }

    /// Whether the completions of a function have only values that invocations had. That holds if the
    /// function is invoked with a value itself, or if all functions with values are `WRITES`. It does not
    /// hold for the reads of a counter, which return sums.
    fn comes_from_a_write(&self, f: &[u8]) -> bool {
        let written = self.functions.iter().any(|known| **known == *f);
        written || self.functions.iter().all(|known| WRITES.contains(&&**known))
    }
}

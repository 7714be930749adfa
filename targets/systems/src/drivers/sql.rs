//! What databases with SQL have in common: the results of statements, and objects in the rows of a table.
//!
//! Registers, counters and lists are rows of the table `objects`; a list is a text such as `[1,2`. The
//! elements of sets and queues are rows of the table `elements`.

use super::{failed, unknown};
use history::{FailReason, MopResult, Outcome, Reply, Value};
use serde::Deserialize;

/// An isolation level of SQL.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Isolation {
    /// Each statement sees what was committed before it.
    ReadCommitted,
    /// All reads of a transaction see one snapshot. In PostgreSQL its writes do too, which is snapshot
    /// isolation; in MySQL they see the latest state.
    RepeatableRead,
    /// Transactions have the same results as if they were executed one after the other.
    Serializable,
}

impl Isolation {
    pub fn sql(self) -> &'static str {
        match self {
            Isolation::ReadCommitted => "ISOLATION LEVEL READ COMMITTED",
            Isolation::RepeatableRead => "ISOLATION LEVEL REPEATABLE READ",
            Isolation::Serializable => "ISOLATION LEVEL SERIALIZABLE",
        }
    }
}

/// The result of an SQL statement: the rows, each with one column, and the number of changed rows.
#[derive(Debug, Default)]
pub struct Rows {
    /// The value of the column in each row, as text. Empty if the statement returned no rows.
    pub values: Vec<String>,
    /// How many rows the statement changed.
    pub changed: u64,
}

/// Parses a number, or a list such as `[3,1`.
fn numbers(text: &str) -> Option<Vec<Value>> {
    match text.strip_prefix('[') {
        Some(list) => list.split(',').map(|value| value.parse().ok().map(Value)).collect(),
        None => Some(vec![Value(text.parse().ok()?)]),
    }
}

/// Returns the outcome of reading a register or counter. `rows` has one row with its number, or none if it
/// does not exist. `reply` creates the reply from the number; it receives `None` if there is no row.
pub fn register_outcome(rows: &Rows, reply: impl Fn(Option<Value>) -> Reply) -> Outcome {
    let Some(text) = rows.values.first() else { return Outcome::Ok(reply(None)) };
    match text.parse() {
        Ok(value) => Outcome::Ok(reply(Some(Value(value)))),
        Err(_) => unknown(format!("{text:?} is not a number")),
    }
}

/// Returns the outcome of a compare-and-set with this result: its statement has changed one row if the
/// register had the expected value, and otherwise none.
pub fn cas_outcome(rows: &Rows) -> Outcome {
    if rows.changed == 1 { Outcome::Ok(Reply::Done) } else { failed(cluster::CAS_MISMATCH) }
}

/// Returns the outcome of reading a set or a list with these rows. A row is one element (`3`) or a list
/// (`[3,1`).
pub fn elements_outcome(rows: &Rows) -> Outcome {
    let mut elements = Vec::new();
    for text in &rows.values {
        match numbers(text) {
            Some(values) => elements.extend(values),
            None => return unknown(format!("the element {text:?} is not a number")),
        }
    }
    Outcome::Ok(Reply::List(elements))
}

/// Returns the result of a read within a transaction. `rows` has one row with the value, or none if the
/// object does not exist.
///
/// # Errors
/// If the value is neither a number nor a list.
pub fn read_in_transaction(rows: &Rows) -> Result<MopResult, FailReason> {
    let Some(text) = rows.values.first() else { return Ok(MopResult::Value(None)) };
    match numbers(text) {
        Some(values) if text.starts_with('[') => Ok(MopResult::List(values)),
        Some(values) => Ok(MopResult::Value(Some(values[0]))),
        None => Err(FailReason::Other(format!("{text:?} is neither a number nor a list"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_and_a_set_are_read_together_and_nothing_is_left_out() {
        let outcome = |values: &[&str]| {
            let values = values.iter().map(|value| (*value).to_owned()).collect();
            elements_outcome(&Rows { values, changed: 0 })
        };
        assert_eq!(outcome(&["[3,1", "2"]), Outcome::Ok(Reply::List([3, 1, 2].map(Value).to_vec())));
        assert!(outcome(&["1", "x"]).is_unknown() && outcome(&["[1,x"]).is_unknown());
    }
}

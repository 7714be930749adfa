//! What databases with SQL have in common: the results of statements, and objects in the rows of a table.
//!
//! Registers, counters and lists are rows of the table `objects`; a list is a text such as `[1,2`. The
//! elements of sets and queues are rows of the table `elements`.

use history::{FailReason, MopResult, Outcome, Reply, UnknownReason, Value};

/// The result of an SQL statement: the rows, each with one column, and the number of changed rows.
#[derive(Debug, Default)]
pub struct Rows {
    /// The value of the column in each row, as text. Empty if the statement returned no rows.
    pub values: Vec<String>,
    /// How many rows the statement changed.
    pub changed: u64,
}

/// The value of a row in the table `objects`.
enum Object {
    /// The number in a register or counter.
    Register(Value),
    /// The elements of a list, in order.
    List(Vec<Value>),
}

/// Parses the value of a row in the table `objects`; `None` if it is neither a number nor a list.
fn parse_object(text: &str) -> Option<Object> {
    match text.strip_prefix('[') {
        None => Some(Object::Register(Value(text.parse().ok()?))),
        Some(list) => {
            let values: Option<_> = list.split(',').map(|value| value.parse().ok().map(Value)).collect();
            values.map(Object::List)
        }
    }
}

/// Returns the outcome of reading a register or counter. `rows` has one row with its number, or none if it
/// does not exist. `reply` creates the reply from the number; it receives `None` if there is no row.
pub fn register_outcome(rows: &Rows, reply: impl Fn(Option<Value>) -> Reply) -> Outcome {
    let Some(text) = rows.values.first() else { return Outcome::Ok(reply(None)) };
    match text.parse() {
        Ok(value) => Outcome::Ok(reply(Some(Value(value)))),
        Err(_) => Outcome::Unknown(UnknownReason::Other(format!("{text:?} is not a number"))),
    }
}

/// Returns the outcome of a compare-and-set with this result: its statement has changed one row if the
/// register had the expected value, and otherwise none.
pub fn cas_outcome(rows: &Rows) -> Outcome {
    if rows.changed == 1 {
        Outcome::Ok(Reply::Done)
    } else {
        Outcome::Fail(FailReason::Other(cluster::CAS_MISMATCH.to_owned()))
    }
}

/// Returns the outcome of reading a set or a list with these rows. A row is one element (`3`) or a list
/// (`[3,1`).
pub fn elements_outcome(rows: &Rows) -> Outcome {
    let mut elements = Vec::new();
    for text in &rows.values {
        match parse_object(text) {
            Some(Object::Register(value)) => elements.push(value),
            Some(Object::List(values)) => elements.extend(values),
            None => {
                let why = format!("the element {text:?} is not a number");
                return Outcome::Unknown(UnknownReason::Other(why));
            }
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
    match parse_object(text) {
        Some(Object::Register(value)) => Ok(MopResult::Value(Some(value))),
        Some(Object::List(values)) => Ok(MopResult::List(values)),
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

//! How an argument of a custom operation gets its value.

use serde_json::Value as Json;

/// The size of the longest text, which leaves room in a line of a history for a result of the same size.
const MAX_BYTES: i64 = 8 << 20;

/// The error for an invalid argument, which lists the valid forms.
const KINDS: &str = "use \"key\", \"unique\", a list of choices, { min = 1, max = 9 }, { bytes = 100 }, { from = \"OPERATION\" }, \
                     or { value = … } for a constant";

#[derive(Debug, Clone, PartialEq)]
pub enum Argument {
    /// One of the few numbers that all clients use at a time.
    Key,
    /// A number that never occurs again.
    Unique,
    /// A number between a minimum and a maximum.
    Range(i64, i64),
    Choice(Vec<Json>),
    /// A text of this many letters.
    Bytes(usize),
    /// An argument or a field of the result of a recent success of another operation.
    From {
        operation: String,
        field: String,
    },
    Constant(Json),
}

/// Reads a whole number, which may also be written as `3.0` or `"3"`.
pub fn whole(json: &Json) -> Option<i64> {
    match json {
        Json::String(text) => i64::try_from(history::typed::whole_number(text)?).ok(),
        _ => json.as_i64().or_else(|| history::typed::whole_float(json.as_f64()?)),
    }
}

fn number(table: &Json, key: &str) -> Result<i64, String> {
    whole(&table[key]).ok_or_else(|| format!("`{key}` must be a whole number"))
}

fn text(table: &Json, key: &str) -> Result<String, String> {
    table[key].as_str().map(str::to_owned).ok_or_else(|| format!("`{key}` must be a name"))
}

impl Argument {
    /// Reads the description of the argument with this name.
    pub fn new(name: &str, written: &Json) -> Result<Argument, String> {
        let fields = match written {
            Json::Object(fields) => fields,
            Json::Array(choices) if choices.is_empty() => {
                return Err("the list of choices is empty".to_owned());
            }
            Json::Array(choices) => return Ok(Argument::Choice(choices.clone())),
            Json::String(word) => {
                return match history::typed::name(word).as_str() {
                    "key" => Ok(Argument::Key),
                    "unique" => Ok(Argument::Unique),
                    _ => Err(KINDS.to_owned()),
                };
            }
            constant => return Ok(Argument::Constant(constant.clone())),
        };
        let mut keys: Vec<&str> = fields.keys().map(String::as_str).collect();
        keys.sort_unstable();
        match keys[..] {
            ["value"] => Ok(Argument::Constant(written["value"].clone())),
            ["max", "min"] => {
                let min = number(written, "min")?;
                let max = number(written, "max")?;
                if min > max { Err("`min` is above `max`".to_owned()) } else { Ok(Argument::Range(min, max)) }
            }
            ["bytes"] => match number(written, "bytes")? {
                bytes @ 0..=MAX_BYTES => Ok(Argument::Bytes(bytes as usize)),
                _ => Err(format!("use at most {MAX_BYTES} bytes")),
            },
            ["from"] => Ok(Argument::From { operation: text(written, "from")?, field: name.to_owned() }),
            ["field", "from"] => {
                Ok(Argument::From { operation: text(written, "from")?, field: text(written, "field")? })
            }
            _ => Err(KINDS.to_owned()),
        }
    }

    /// Returns whether the final phase can use all its values.
    pub fn fits_final_phase(&self) -> bool {
        matches!(self, Argument::Key | Argument::Constant(_))
    }
}

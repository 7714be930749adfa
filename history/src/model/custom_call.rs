//! Operations that a user defines, with any name, and any JSON as arguments and result.

use super::exchange;
use crate::{Call, Reply};
use serde::de::DeserializeOwned;
use serde::ser::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value as Json;
use std::fmt;

/// An operation that a user has defined.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CustomCall {
    /// The name of the operation, such as `buy`.
    #[serde(rename = "f")]
    pub name: String,
    /// The arguments of the operation.
    #[serde(rename = "value", default)]
    pub arguments: JsonText,
}

impl fmt::Display for CustomCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match exchange::request_text(&self.arguments) {
            Some(request) => f.write_str(&request),
            None if self.arguments.as_str() == "{}" => f.write_str(&self.name),
            None => write!(f, "{} {}", self.name, self.arguments),
        }
    }
}

/// A JSON value as compact text, which takes a fraction of the memory of a [`serde_json::Value`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct JsonText(Box<str>);

impl JsonText {
    /// Creates the text of a value.
    pub fn of(value: &Json) -> JsonText {
        JsonText(value.to_string().into())
    }

    /// Returns the text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the value.
    pub fn to_value(&self) -> Json {
        self.parse().unwrap_or_default()
    }

    /// Returns the value as a `T`; `None` if it has another shape.
    pub fn parse<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(&self.0).ok()
    }
}

impl Default for JsonText {
    fn default() -> JsonText {
        JsonText::of(&Json::Null)
    }
}

impl fmt::Display for JsonText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Text formats get the value. Binary formats get its text, because they cannot read a value of unknown
/// shape.
impl Serialize for JsonText {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        if output.is_human_readable() {
            serde_json::from_str::<Json>(&self.0).map_err(S::Error::custom)?.serialize(output)
        } else {
            output.serialize_str(&self.0)
        }
    }
}

impl<'de> Deserialize<'de> for JsonText {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<JsonText, D::Error> {
        if input.is_human_readable() {
            Ok(JsonText::of(&Json::deserialize(input)?))
        } else {
            Ok(JsonText(String::deserialize(input)?.into()))
        }
    }
}

impl Call {
    /// Creates a call of an operation that the user has defined.
    pub fn own(name: &str, arguments: &Json) -> Call {
        Call::Custom(Box::new(CustomCall { name: name.to_owned(), arguments: JsonText::of(arguments) }))
    }

    /// Returns whether the user has defined this operation.
    pub fn is_own(&self) -> bool {
        matches!(self, Call::Custom(_))
    }

    /// Returns the name and the arguments of an operation that the user has defined; `None` for others.
    pub fn as_own(&self) -> Option<&CustomCall> {
        if let Call::Custom(custom) = self { Some(custom) } else { None }
    }
}

impl Reply {
    /// Creates the result of an operation that the user has defined.
    pub fn own(result: &Json) -> Reply {
        Reply::Custom { value: JsonText::of(result) }
    }

    /// Returns the result of an operation that the user has defined; `None` for others.
    pub fn as_own(&self) -> Option<Json> {
        if let Reply::Custom { value } = self { Some(value.to_value()) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Event, NodeId, Outcome, ProcessId, Rng, Time, TimedEvent, jsonl};
    use serde_json::json;

    fn line(event: Event) -> String {
        serde_json::to_string(&TimedEvent { time: Time(1), event }).unwrap()
    }

    #[test]
    fn files_and_explanations_have_the_text() {
        let process = ProcessId(0);
        let call = Call::own("buy", &json!({"seat": 3, "row": "A"}));
        assert_eq!(call.to_string(), r#"buy {"row":"A","seat":3}"#);
        let invoke = line(Event::Invoke { process, node: NodeId(1), call });
        assert!(invoke.contains(r#""call":{"own":{"f":"buy","value":{"row":"A","seat":3}}}"#), "{invoke}");
        let outcome = Outcome::Ok(Reply::own(&json!([1, null])));
        assert_eq!(outcome.to_string(), "ok [1,null]");
        let complete = line(Event::Complete { process, outcome });
        assert!(complete.contains(r#""outcome":{"ok":{"own":{"value":[1,null]}}}"#), "{complete}");
    }

    #[test]
    fn any_name_and_any_json_are_read_back() {
        let mut rng = Rng::new(1);
        let process = ProcessId(0);
        for length in 0..200 {
            let mut text =
                || (0..length % 40).map(|_| *rng.pick(&['a', '\n', '\0', '"', 'é', '🙂']).unwrap()).collect();
            let name: String = text();
            let text: String = text();
            let value = [json!(text), json!({"value": [text, 1.5]}), json!(null), json!(u64::MAX)]
                [length % 4]
                .clone();
            let call = Call::own(&name, &value);
            let reply = Reply::own(&value);
            let custom = call.as_own().unwrap();
            assert_eq!((&custom.name, &custom.arguments.to_value()), (&name, &value));
            assert_eq!(reply.as_own(), Some(value));
            for event in [
                Event::Invoke { process, node: NodeId(1), call },
                Event::Complete { process, outcome: Outcome::Ok(reply) },
            ] {
                assert_eq!(jsonl::entry(line(event.clone()).as_bytes()).unwrap().event, event);
            }
        }
    }
}

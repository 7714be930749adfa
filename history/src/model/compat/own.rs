//! Operations that a user defines, with any name, and any JSON as arguments and result.
//!
//! [`Call`] and [`Reply`] cannot get another variant: that would break the `match` of every program that uses
//! them. So the text of such an operation is packed into the numbers of a rare variant, after a tag. It
//! passes through generators, clients and histories like any other call, and costs the others nothing. Files
//! have it as text: `{"own": {"f": …, "value": …}}`.

use crate::{Call, Key, Outcome, Reply, Value};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value as Json;

/// Marks packed text. No workload has such a key or revision.
const TAG: u64 = 0xf0f1_6f77_6e2d_6f70;

/// An operation that a user has defined, as [`Call::as_own`] returns it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct OwnCall {
    /// The name of the operation, such as `buy`.
    #[serde(rename = "f")]
    pub name: String,
    /// Its arguments.
    #[serde(rename = "value")]
    pub arguments: Json,
}

/// Returns the text as numbers of eight bytes each. The last one is filled with zeros, which JSON does not
/// contain.
fn pack(text: &[u8]) -> impl ExactSizeIterator<Item = u64> {
    text.chunks(8).map(|chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        u64::from_le_bytes(word)
    })
}

fn unpack(words: impl Iterator<Item = u64>) -> Option<String> {
    let mut text: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
    text.truncate(text.iter().rposition(|byte| *byte != 0)? + 1);
    String::from_utf8(text).ok()
}

impl Call {
    /// Creates a call of an operation that the user has defined. Its [`Call::kind`] has no meaning.
    pub fn own(name: &str, arguments: &Json) -> Call {
        Call::Assign { keys: packed_call(name, arguments), shared: false }
    }

    /// Returns whether [`Call::own`] has created this call.
    pub fn is_own(&self) -> bool {
        matches!(self, Call::Assign { keys, .. } if keys.first() == Some(&Key(TAG)))
    }

    /// Returns the name and the arguments of a call that [`Call::own`] has created; `None` for others.
    pub fn as_own(&self) -> Option<OwnCall> {
        let (name, arguments) = self.own_text()?;
        Some(OwnCall { name, arguments: serde_json::from_str(&arguments).ok()? })
    }

    /// Like [`Call::as_own`], but returns the arguments as the text of their JSON, which is faster.
    pub fn own_text(&self) -> Option<(String, String)> {
        let Call::Assign { keys, .. } = self else { return None };
        let mut text = unpack(keys.strip_prefix(&[Key(TAG)])?.iter().map(|key| key.0))?;
        let arguments = text.split_off(text.rfind('\n')? + 1);
        text.pop();
        Some((text, arguments))
    }
}

fn packed_call(name: &str, arguments: &Json) -> Vec<Key> {
    std::iter::once(TAG).chain(pack(format!("{name}\n{arguments}").as_bytes())).map(Key).collect()
}

impl Reply {
    /// Creates the result of an operation that the user has defined.
    pub fn own(result: &Json) -> Reply {
        Reply::Changes(packed_reply(result))
    }

    /// Returns a result that [`Reply::own`] has created; `None` for others.
    pub fn as_own(&self) -> Option<Json> {
        serde_json::from_str(&self.own_text()?).ok()
    }

    /// Like [`Reply::as_own`], but returns the text of the JSON, which is faster.
    pub fn own_text(&self) -> Option<String> {
        let Reply::Changes(pairs) = self else { return None };
        if !is_packed_reply(pairs) {
            return None;
        }
        let words = pairs.iter().flat_map(|(first, Value(second))| [*first, second.cast_unsigned()]);
        // The first word is the tag.
        unpack(words.skip(1))
    }
}

/// Returns whether the field of a [`Reply::Changes`] holds the result of a custom operation.
pub(super) fn is_packed_reply(pairs: &[(u64, Value)]) -> bool {
    pairs.first().is_some_and(|(tag, _)| *tag == TAG)
}

fn packed_reply(result: &Json) -> Vec<(u64, Value)> {
    let words: Vec<u64> = std::iter::once(TAG).chain(pack(result.to_string().as_bytes())).collect();
    words.chunks(2).map(|pair| (pair[0], Value(pair.get(1).map_or(0, |word| word.cast_signed())))).collect()
}

/// A call or a reply of the user, as files have it.
#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Written<T> {
    Own(T),
    Ok(T),
}

/// The result of an operation of the user, as files have it.
#[derive(Serialize)]
struct OwnReply {
    value: Json,
}

/// Serialises a call as files have it, for `#[serde(serialize_with)]`.
///
/// # Errors
/// Those of the serialiser.
pub fn write_call<S: Serializer>(call: &Call, output: S) -> Result<S::Ok, S::Error> {
    match call.as_own() {
        Some(custom) if output.is_human_readable() => Written::Own(custom).serialize(output),
        _ => call.serialize(output),
    }
}

pub(crate) fn write_outcome<S: Serializer>(outcome: &Outcome, output: S) -> Result<S::Ok, S::Error> {
    if let Outcome::Ok(reply) = outcome
        && let Some(value) = reply.as_own()
        && output.is_human_readable()
    {
        return Written::Ok(Written::Own(OwnReply { value })).serialize(output);
    }
    outcome.serialize(output)
}

/// Reads the fields of [`Call::Assign`], or a call of the user.
pub(crate) fn read_call<'de, D: Deserializer<'de>>(input: D) -> Result<(Vec<Key>, bool), D::Error> {
    #[derive(Deserialize)]
    struct Fields {
        keys: Option<Vec<Key>>,
        shared: Option<bool>,
        f: Option<String>,
        #[serde(default)]
        value: Json,
    }
    if !input.is_human_readable() {
        return Deserialize::deserialize(input);
    }
    match Fields::deserialize(input)? {
        Fields { keys: Some(keys), shared: Some(shared), .. } => Ok((keys, shared)),
        Fields { f: Some(name), value, .. } => Ok((packed_call(&name, &value), false)),
        _ => Err(D::Error::custom("`assign` needs the fields `keys` and `shared`, and `own` the field `f`")),
    }
}

/// Reads the field of [`Reply::Changes`], or a result of the user.
pub(crate) fn read_reply<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<(u64, Value)>, D::Error> {
    if !input.is_human_readable() {
        return Deserialize::deserialize(input);
    }
    let json = Json::deserialize(input)?;
    match json.get("value") {
        Some(value) => Ok(packed_reply(value)),
        None => Vec::deserialize(&json).map_err(D::Error::custom),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Event, NodeId, ProcessId, Rng, Time, TimedEvent, jsonl};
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
            assert_eq!(call.as_own(), Some(OwnCall { name, arguments: value.clone() }));
            assert_eq!(reply.as_own(), Some(value));
            for event in [
                Event::Invoke { process, node: NodeId(1), call },
                Event::Complete { process, outcome: Outcome::Ok(reply) },
            ] {
                assert_eq!(jsonl::entry(line(event.clone()).as_bytes()).unwrap().event, event);
            }
        }
    }

    #[test]
    fn the_variants_that_carry_them_keep_their_meaning() {
        let call = Call::Assign { keys: vec![Key(1)], shared: true };
        let reply = Reply::Changes(vec![(1, Value(2))]);
        assert!(!call.is_own() && call.as_own().is_none() && reply.as_own().is_none());
        assert_eq!(serde_json::from_str::<Call>(r#"{"assign":{"keys":[1],"shared":true}}"#).unwrap(), call);
        assert_eq!(serde_json::from_str::<Reply>(r#"{"changes":[[1,2]]}"#).unwrap(), reply);
    }
}

//! Names and numbers in definitions, read by the rules of [`history::typed`].

use history::typed::{name, whole_float, whole_number};
use serde::de::{DeserializeOwned, Error, IntoDeserializer};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;

/// A whole number that may also be written as `3.0` or `"3"`.
#[derive(Debug, Clone)]
pub struct Whole<T>(pub T);

impl<'de, T: TryFrom<i128>> Deserialize<'de> for Whole<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Whole<T>, D::Error> {
        let written = toml::Value::deserialize(input)?;
        let number = match &written {
            toml::Value::Integer(number) => Some(i128::from(*number)),
            toml::Value::Float(number) => whole_float(*number).map(i128::from),
            toml::Value::String(text) => whole_number(text),
            _ => None,
        };
        let number = number.ok_or_else(|| D::Error::custom(format!("{written} is not a whole number")))?;
        let why = if number < 0 { "negative" } else { "too large" };
        T::try_from(number).map(Whole).map_err(|_| D::Error::custom(format!("{written} is {why}")))
    }
}

/// Reads a whole number.
pub fn number<'de, D: Deserializer<'de>, T: TryFrom<i128>>(input: D) -> Result<T, D::Error> {
    Ok(Whole::deserialize(input)?.0)
}

/// Reads a whole number that may be left out.
pub fn optional_number<'de, D: Deserializer<'de>>(input: D) -> Result<Option<u64>, D::Error> {
    Ok(Option::<Whole<u64>>::deserialize(input)?.map(|number| number.0))
}

/// Reads ports by their names.
pub fn ports<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, u16>, D::Error> {
    let ports = BTreeMap::<String, Whole<u16>>::deserialize(input)?;
    Ok(ports.into_iter().map(|(name, port)| (name, port.0)).collect())
}

/// Reads one HTTP status, or a list of them.
pub fn statuses<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<u16>, D::Error> {
    let list = match toml::Value::deserialize(input)? {
        toml::Value::Array(list) => list,
        one => vec![one],
    };
    let mut statuses = Vec::new();
    for written in list {
        let Ok(status @ 100..=599) = number(written.clone()) else {
            return Err(D::Error::custom(format!("{written} is not a status of HTTP, such as 404")));
        };
        statuses.push(status);
    }
    Ok(statuses)
}

/// Reads a text that may also be written as a number, and may be left out.
pub fn optional_text<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    match Option::<toml::Value>::deserialize(input)? {
        None => Ok(None),
        Some(toml::Value::String(text)) => Ok(Some(text)),
        Some(number @ (toml::Value::Integer(_) | toml::Value::Float(_))) => Ok(Some(number.to_string())),
        Some(other) => Err(D::Error::custom(format!("expected a text, not a {}", other.type_str()))),
    }
}

/// Reads a text that may also be written as a number.
pub fn text<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    Ok(optional_text(input)?.unwrap_or_default())
}

/// Reads a variant of an enumeration with names in kebab case.
pub fn variant<'de, D: Deserializer<'de>, T: DeserializeOwned>(input: D) -> Result<T, D::Error> {
    T::deserialize(name(&String::deserialize(input)?).into_deserializer())
}

/// Reads a variant of an enumeration, or any other name, that may be left out.
pub fn optional_name<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    input: D,
) -> Result<Option<T>, D::Error> {
    Option::<String>::deserialize(input)?
        .map(|text| T::deserialize(name(&text).into_deserializer()))
        .transpose()
}

/// Reads the name of a signal, with or without `SIG`, and returns it in upper case without `SIG`.
pub fn signal<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    let signal = Option::<String>::deserialize(input)?.map(|text| text.trim().to_ascii_uppercase());
    Ok(signal.map(|signal| signal.strip_prefix("SIG").unwrap_or(&signal).to_owned()))
}

/// Reads the consistency level of each workload. `true` stands for `"yes"`.
pub fn levels<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, String>, D::Error> {
    let mut levels = BTreeMap::new();
    for (workload, written) in BTreeMap::<String, toml::Value>::deserialize(input)? {
        let level = match written {
            toml::Value::String(level) => level,
            toml::Value::Boolean(true) => "yes".to_owned(),
            other => {
                return Err(D::Error::custom(format!(
                    "{workload} = {other}: [guarantees] has `faults`, and a consistency level in quotes for each workload"
                )));
            }
        };
        levels.insert(workload, level);
    }
    Ok(levels)
}

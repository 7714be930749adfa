//! Parses a document in JSON or YAML, within limits.

use serde_json::{Map, Value as Json};
use std::collections::BTreeMap;
use yaml_rust2::Yaml;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

/// The size of the largest document in bytes, with the files that it refers to.
pub const MAX_DOCUMENT: usize = 64 << 20;

/// The most memory that a parsed document may need, also with its aliases written out, in bytes.
pub const MAX_MEMORY: usize = 512 << 20;
/// The memory of the smallest object that has a field.
const OBJECT: usize = 640;

/// The deepest nesting of YAML. `serde_json` has the same limit for JSON.
const MAX_DEPTH: usize = 128;

pub fn parse(text: &str) -> Result<Json, String> {
    // A document that a server sends has not been decoded like a file.
    let text = text.trim_start_matches('\u{feff}');
    match text.trim_start().chars().next() {
        Some('{') if memory_of_json(text) > MAX_MEMORY => {
            Err(format!("it has too many objects for {} MiB of memory", MAX_MEMORY >> 20))
        }
        Some('{') => serde_json::from_str(text).map_err(|why| format!("it is no JSON: {why}")),
        Some('<') => Err("it is a web page; name the JSON or YAML that the page loads".to_owned()),
        _ => {
            let mut reader = Reader { parser: Parser::new_from_str(text), anchors: BTreeMap::new(), size: 0 };
            Ok(reader.value(0).map_err(|why| format!("it is no YAML: {why}"))?.unwrap_or_default())
        }
    }
}

/// Estimates the memory of the values in a JSON text from its punctuation.
pub fn memory_of_json(text: &str) -> usize {
    let memory = text.bytes().map(|byte| match byte {
        b'{' => OBJECT,
        b'[' => 4 * size_of::<Json>(),
        b',' => 2 * size_of::<Json>(),
        _ => 1,
    });
    memory.sum()
}

/// Converts YAML events to JSON. The loader of `yaml_rust2` is not used, because it would copy aliases
/// without a limit.
struct Reader<'t> {
    parser: Parser<std::str::Chars<'t>>,
    /// The values with anchors, and their sizes.
    anchors: BTreeMap<usize, (Json, usize)>,
    /// The estimated memory of all values so far, in bytes.
    size: usize,
}

impl Reader<'_> {
    /// Returns the next value; `None` at the end of a list or a mapping.
    fn value(&mut self, depth: usize) -> Result<Option<Json>, String> {
        let (event, mark) = self.parser.next_token().map_err(|why| why.to_string())?;
        let begin = self.size;
        self.size += size_of::<Json>();
        if depth > MAX_DEPTH || self.size > MAX_MEMORY {
            return Err(format!("its nesting or its aliases make it too large in line {}", mark.line()));
        }

        let (anchor, value) = match event {
            Event::StreamStart | Event::DocumentStart => return self.value(depth),
            Event::Alias(anchor) => {
                let Some((value, size)) = self.anchors.get(&anchor) else {
                    return Err(format!("an alias is part of itself in line {}", mark.line()));
                };
                self.size += size;
                if self.size > MAX_MEMORY {
                    return Err(format!("its aliases make it too large in line {}", mark.line()));
                }
                (0, value.clone())
            }
            Event::Scalar(text, style, anchor, _) => {
                self.size += text.len();
                (anchor, if style == TScalarStyle::Plain { scalar(text) } else { text.into() })
            }
            Event::SequenceStart(anchor, _) => (anchor, self.sequence(depth + 1)?.into()),
            Event::MappingStart(anchor, _) => (anchor, self.mapping(depth + 1)?.into()),
            _ => return Ok(None),
        };
        // The parser numbers anchors from 1. The stored copy counts towards the size, too.
        if anchor > 0 {
            let size = self.size - begin;
            self.size += size;
            if self.size > MAX_MEMORY {
                return Err(format!("its anchors make it too large in line {}", mark.line()));
            }
            self.anchors.insert(anchor, (value.clone(), size));
        }
        Ok(Some(value))
    }

    fn sequence(&mut self, depth: usize) -> Result<Vec<Json>, String> {
        let mut elements = Vec::new();
        while let Some(element) = self.value(depth)? {
            elements.push(element);
        }
        Ok(elements)
    }

    /// Reads a mapping. Its direct entries replace those that the merge key `<<` brings in.
    fn mapping(&mut self, depth: usize) -> Result<Map<String, Json>, String> {
        let mut merged = Map::new();
        let mut direct = Map::new();
        self.size += OBJECT;
        while let Some(key) = self.value(depth)? {
            if key.is_object() || key.is_array() {
                return Err("a key is a list or a mapping, which OpenAPI does not allow".to_owned());
            }
            match self.value(depth)?.unwrap_or_default() {
                Json::Object(fields) if key == "<<" => merged.extend(fields),
                Json::Array(all) if key == "<<" => {
                    merged.extend(all.iter().rev().filter_map(Json::as_object).flat_map(Map::clone))
                }
                value => {
                    direct.insert(super::ids::plain(&key), value);
                }
            }
        }
        merged.append(&mut direct);
        Ok(merged)
    }
}

fn scalar(text: String) -> Json {
    match Yaml::from_str(&text) {
        Yaml::Null => Json::Null,
        Yaml::Boolean(flag) => flag.into(),
        Yaml::Integer(number) => number.into(),
        real @ Yaml::Real(_) => real.as_f64().into(),
        _ => text.into(),
    }
}

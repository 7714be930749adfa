//! Compares the answers to reads, field by field.
//!
//! The path of a field is its operation, a space, and its place as jq writes it: `GET /issues .[].title`. A
//! list has its length as its own value. The order of a list is never compared, because ties and hash tables
//! make it random too often.
//!
//! A *look* is one round of all reads of a name space (a [`Space`]). Two answers are first compared by a hash
//! that ignores the order of lists and the values of *masked* fields, which differ even between equal
//! executions. Only if the hashes differ are the values collected for each path, to name the fields.

use super::space::{Look, Read};
use super::{SPACE, Space};
use regex::Regex;
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::LazyLock;

/// The number of characters at the end of the name of a space that count the spaces of a run.
const SERIAL_DIGITS: usize = 5;

/// A field that has different values in two looks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub path: String,
    /// The index of the read in the first look.
    pub read: usize,
    /// The sorted values in each look.
    pub values: [Vec<String>; 2],
}

impl Difference {
    /// Returns whether only times differ. Two spaces never have the same times.
    pub fn is_of_times(&self) -> bool {
        self.values.iter().flatten().all(|value| value == "null" || is_time(value))
    }

    /// Returns whether the first look has an object that the second lacks.
    pub fn is_creation(&self) -> bool {
        let lengths = self.values.each_ref().map(|values| {
            values
                .iter()
                .filter_map(|value| value.strip_prefix("a list of ")?.parse::<usize>().ok())
                .sum::<usize>()
        });
        lengths[0] > lengths[1] || self.values[1] == ["status 404"]
    }

    /// Returns whether the field is one number, or one list, that is larger in the first look.
    pub fn is_growth(&self) -> bool {
        let [later, earlier] = self.values.each_ref().map(|values| match &values[..] {
            [value] => value.trim_start_matches("a list of ").parse::<f64>().ok(),
            _ => None,
        });
        earlier.is_some() && later > earlier
    }

    /// Returns whether the field is one flag or word in both looks, such as `true` and `false`.
    pub fn is_of_flag(&self) -> bool {
        let is_flag = |value: &String| value != "null" && value.chars().all(char::is_alphabetic);
        self.values.iter().all(|values| matches!(&values[..], [value] if is_flag(value)))
    }

    /// Returns whether a number has grown or shrunk by one.
    pub fn is_step(&self) -> bool {
        let [one, other] = self
            .values
            .each_ref()
            .map(|all| all.iter().map(|value| value.parse::<i32>().map(i64::from)).sum::<Result<i64, _>>());
        self.values[0].len() == self.values[1].len()
            && matches!((one, other), (Ok(one), Ok(other)) if one.abs_diff(other) == 1)
    }
}

/// What a comparison leaves out.
pub struct Comparison<'c> {
    /// The paths whose values count only if a request has supplied them.
    pub masks: &'c BTreeSet<String>,
    /// The ends of the paths that do not count at all.
    pub ignored: &'c [String],
    /// The spaces of the two looks. Between different ones, times do not count.
    pub spaces: [&'c Space; 2],
    /// All spaces. Elements of lists do not count if they name another space.
    pub all: &'c BTreeMap<String, Space>,
}

/// The values of each field, by its path.
type Values = BTreeMap<String, Vec<String>>;

fn sorted_values(fields: &Values, path: &str) -> Vec<String> {
    let mut values = fields.get(path).cloned().unwrap_or_default();
    values.sort();
    values
}

/// Returns whether a key of an object is data, and not the name of a field.
pub fn is_generated(key: &str) -> bool {
    let digits = key.bytes().filter(u8::is_ascii_digit).count();
    digits == key.len() || digits >= 4 || key.contains("${")
}

/// Returns whether a text is a time, but none of those that requests supply.
fn is_time(text: &str) -> bool {
    static TIME: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = r"(?-u)^(20[0-8]\d-\d\d-\d\d[T ][\d:.]+(Z|[+-]\d\d:?\d\d)?|\w{3}, \d\d \w{3} 20[0-8]\d [\d:]+ GMT)$";
        Regex::new(pattern).expect("the pattern is constant")
    });
    // A number counts as a Unix time if it is in the years 2023 to 2039, in seconds (10 digits), milliseconds
    // (13), microseconds (16) or nanoseconds (19).
    let whole = text.split('.').next().unwrap_or(text);
    let is_unix_time = [10, 13, 16, 19].contains(&whole.len())
        && ("17".."22").contains(&whole)
        && text.parse::<f64>().is_ok();
    is_unix_time || (text.starts_with("20") || text.ends_with("GMT")) && TIME.is_match(text)
}

/// Returns the numbers in a text that is no JSON, each under the word before it, as in `count='2'`.
fn labelled_numbers(text: &str) -> BTreeMap<&str, Vec<&str>> {
    let mut numbers: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut label = "number";
    for word in text.split(|character: char| !character.is_alphanumeric() && !"-_.:".contains(character)) {
        let word = word.trim_matches(['.', ':']);
        let is_label = word.chars().all(|character| character.is_alphabetic() || character == '_');
        if is_label && !word.is_empty() {
            label = word;
        } else if word.parse::<f64>().is_ok() {
            numbers.entry(label).or_default().push(word);
        }
    }
    numbers
}

fn body_of(read: &Read) -> Json {
    serde_json::from_str(&read.answer.body).unwrap_or_else(|_| Json::from(&*read.answer.body))
}

/// Returns the values in the answer to a write by their paths, without times and `ignored` fields. A list
/// has only its length, because its order may vary.
pub fn leaves(body: &str, ignored: &[String]) -> BTreeMap<String, String> {
    let mut leaves = BTreeMap::new();
    let mut open = vec![(String::new(), serde_json::from_str(body).unwrap_or_else(|_| Json::from(body)))];
    while let Some((path, value)) = open.pop() {
        let text = match value {
            _ if is_ignored(ignored, &path) => continue,
            Json::Object(fields) => {
                open.extend(fields.into_iter().map(|(key, field)| (format!("{path}.{key}"), field)));
                continue;
            }
            Json::Array(elements) => format!("a list of {}", elements.len()),
            Json::String(text) => text,
            other => other.to_string(),
        };
        let text = if is_time(&text) { "(a time)".to_owned() } else { text };
        leaves.insert(path, text);
    }
    leaves
}

fn is_ignored(ignored: &[String], path: &str) -> bool {
    ignored
        .iter()
        .any(|end| path.strip_suffix(end).is_some_and(|start| start.is_empty() || start.ends_with('.')))
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// Returns whether `paths` contains `path`, or the path of an object or list around it.
pub fn is_within(paths: &BTreeSet<String>, path: &str) -> bool {
    paths.contains(path) || path.match_indices(['.', '[']).any(|(end, _)| paths.contains(&path[..end]))
}

impl Comparison<'_> {
    /// Returns the differences in the reads that both looks have, the shortest path first.
    pub fn of(&self, one: &Look, other: &Look) -> Vec<Difference> {
        let mut all = Vec::new();
        for (index, read) in one.reads.iter().enumerate() {
            let counterpart = other.reads.iter().find(|candidate| candidate.step.text == read.step.text);
            if let Some(counterpart) = counterpart
                && counterpart.answer != read.answer
            {
                for (path, values) in self.of_reads([read, counterpart]) {
                    all.push(Difference { path, read: index, values });
                }
            }
        }
        all.sort_by(|a, b| (a.path.len(), &a.path).cmp(&(b.path.len(), &b.path)));
        all
    }

    /// Returns the fields in the answer to a read, except for the ignored ones, each with its sorted values.
    pub fn fields(&self, read: &Read) -> BTreeMap<String, Vec<String>> {
        let mut values = Some(Values::new());
        self.walk(&body_of(read), &mut format!("{} ", read.step.operation), &mut values);
        let mut fields = values.unwrap_or_default();
        for values in fields.values_mut() {
            // Times differ from run to run.
            values.retain(|value| !is_time(value));
            values.sort();
        }
        fields
    }

    /// Returns the paths in which the answers to two equal reads differ, each with the values on both sides.
    fn of_reads(&self, reads: [&Read; 2]) -> Vec<(String, [Vec<String>; 2])> {
        let mut root = format!("{} ", reads[0].step.operation);
        if reads[0].answer.status != reads[1].answer.status {
            return vec![(root, reads.map(|read| vec![format!("status {}", read.answer.status)]))];
        }
        if !reads[0].answer.is_success() {
            return Vec::new();
        }

        let bodies = reads.map(body_of);
        if self.walk(&bodies[0], &mut root, &mut None) == self.walk(&bodies[1], &mut root, &mut None) {
            return Vec::new();
        }

        let values = bodies.map(|body| {
            let mut values = Some(Values::new());
            self.walk(&body, &mut root, &mut values);
            values.unwrap_or_default()
        });
        let paths: BTreeSet<&String> = values.iter().flat_map(Values::keys).collect();
        let mut differences = Vec::new();
        for path in paths {
            let one = sorted_values(&values[0], path);
            let other = sorted_values(&values[1], path);
            if one != other {
                differences.push((path.clone(), [one, other]));
            }
        }
        if differences.is_empty() {
            // The same values belong to different elements.
            differences.push((root + ".(whole)", reads.map(|read| vec![read.answer.body.clone()])));
        }
        differences
    }

    /// Returns a hash of all that counts in a value, and adds its fields to `values` if these are wanted.
    fn walk(&self, value: &Json, path: &mut String, values: &mut Option<Values>) -> u64 {
        // A path that ends with a space is that of a whole answer.
        let is_masked_answer = path.ends_with(' ') && self.masks.contains(path);
        // A sum does not depend on the order of the parts.
        let mut sum = 0_u64;
        let text = match value {
            Json::Array(elements) => {
                let mut length = 0_usize;
                for element in elements.iter().filter(|element| !self.is_foreign(element)) {
                    sum = sum.wrapping_add(self.walk_part(["[]", ""], element, path, values));
                    length += 1;
                }
                format!("a list of {length}")
            }
            Json::Object(fields) => {
                for (key, field) in fields {
                    if !is_generated(key) && !self.names_other_space(key) {
                        sum = sum.wrapping_add(self.walk_part([".", key], field, path, values));
                    } else if !self.is_foreign(field) && !self.names_other_space(key) {
                        let entry = serde_json::json!({"key": key, "value": field});
                        sum = sum.wrapping_add(self.walk_part(["[]", ""], &entry, path, values));
                    }
                }
                "an object".to_owned()
            }
            // One generated id must not hide all numbers of an answer that is no JSON.
            Json::String(whole) if is_masked_answer => {
                for (label, numbers) in labelled_numbers(whole) {
                    for number in numbers {
                        sum =
                            sum.wrapping_add(self.walk_part([".", label], &Json::from(number), path, values));
                    }
                }
                self.leaf(value, path)
            }
            leaf => self.leaf(leaf, path),
        };

        let hashed = hash((sum, &text));
        if let Some(values) = values {
            values.entry(path.clone()).or_default().push(text);
        }
        hashed
    }

    /// Walks a part of a value, which has the path of that value followed by `suffix`. Returns the hash of
    /// the part, or 0 if the part is ignored.
    fn walk_part(
        &self,
        suffix: [&str; 2],
        part: &Json,
        path: &mut String,
        values: &mut Option<Values>,
    ) -> u64 {
        let length = path.len();
        path.extend(suffix);
        let hashed =
            if is_ignored(self.ignored, path) { 0 } else { hash((suffix, self.walk(part, path, values))) };
        path.truncate(length);
        hashed
    }

    /// Returns the text by which a value without parts is compared. Noise is replaced by a placeholder.
    fn leaf(&self, leaf: &Json, path: &str) -> String {
        let text = leaf.as_str().map_or_else(|| leaf.to_string(), str::to_owned);
        let field = path.rsplit_once('.').map_or("", |(_, field)| field.trim_end_matches("[]"));
        let is_time = self.spaces[0].name != self.spaces[1].name && is_time(&text);
        let is_noise = !leaf.is_null() && (is_time || self.masks.contains(path));

        if !is_noise || self.spaces.iter().any(|space| space.has_supplied(field, &text)) {
            text
        } else if is_time && !self.masks.contains(path) {
            // The mask comes first, because a random number may look like a time.
            "(a time)".to_owned()
        } else if path.ends_with(' ') {
            // The whole answer is masked, as for one that is no JSON. Generated requests write the texts
            // `${space}a` and `${space}b`, so how often each occurs still shows their effects.
            let counts = ["a", "b"].map(|suffix| text.matches(&format!("{SPACE}{suffix}")).count());
            format!("(masked) {counts:?}")
        } else {
            "(masked)".to_owned()
        }
    }

    /// Returns whether an element of a list belongs to another space.
    fn is_foreign(&self, element: &Json) -> bool {
        has_text(element, &|text| self.names_other_space(text))
            && !has_text(element, &|text| text.contains(SPACE))
    }

    fn names_other_space(&self, text: &str) -> bool {
        let name = &self.spaces[0].name;
        let prefix = name.get(..name.len().saturating_sub(SERIAL_DIGITS)).unwrap_or(name);
        if text.len() < name.len() {
            return false;
        }
        let mut candidates = text.match_indices(prefix).filter_map(|(at, _)| text.get(at..at + name.len()));
        candidates.any(|candidate| self.all.contains_key(candidate))
    }
}

/// Returns whether a value contains a string that satisfies `is_wanted`.
fn has_text(value: &Json, is_wanted: &dyn Fn(&str) -> bool) -> bool {
    match value {
        Json::String(text) => is_wanted(text),
        Json::Array(elements) => elements.iter().any(|element| has_text(element, is_wanted)),
        Json::Object(fields) => fields.values().any(|field| has_text(field, is_wanted)),
        _ => false,
    }
}

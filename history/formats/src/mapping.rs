//! What the user says about the records of a file: which field and which function means what.

use super::vocabulary::{self, Kind, Role};
use std::collections::BTreeMap;

/// The meaning of the fields, types and functions in a file of records. What it leaves open is guessed from
/// the whole file.
///
/// It consists of entries such as `process=ClientId`, `function.Fetch=read` and `order=time`, which
/// `docs/guides/check.md` lists.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mapping {
    /// The fields of each role. If a record has several of them, the first in this list is used.
    pub(super) fields: BTreeMap<Role, Vec<String>>,
    /// The fields that are not read.
    pub(super) ignored: Vec<String>,
    /// The meaning of each record type in the file, such as invocation or success.
    pub(super) kinds: BTreeMap<String, Kind>,
    /// The function of Jepsen for each name in the file; `None` to leave its operations out.
    pub(super) functions: BTreeMap<String, Option<&'static str>>,
    pub(super) order: Option<Order>,
    /// The unit of the times or durations that do not show theirs, in nanoseconds.
    pub(super) unit: Option<i128>,
    /// The results of reads that mean that the object does not exist.
    pub(super) absent: Vec<String>,
    /// The parts of results that show that a read failed, in lower case; `None` if the user did not say.
    pub(super) error_texts: Option<Vec<String>>,
    /// Whether a result such as `Some(1)` stands for the written value inside it; `None` if the user did not
    /// say.
    pub(super) unwraps: Option<bool>,
    /// Whether a string of digits equals the integer.
    pub(super) digits_are_numbers: Option<bool>,
    /// Whether each of these values in the field of [`Role::Applied`] says that a change had its effect.
    pub(super) applied: BTreeMap<String, bool>,
    /// The unit of the leases that do not show theirs, in nanoseconds.
    pub(super) lease_unit: Option<i128>,
    /// The character before the fraction of a number in a table.
    pub(super) decimal_mark: Option<char>,
    /// Whether the last line of a table, which has no newline, was cut off.
    pub(super) is_last_line_cut: Option<bool>,
}

/// What decides the order of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    File,
    Time,
}

impl Mapping {
    /// Whether the mapping has no entries.
    pub fn is_empty(&self) -> bool {
        *self == Mapping::default()
    }

    /// Whether the mapping says that the order of the file is the order of events.
    pub fn keeps_order_of_file(&self) -> bool {
        self.order == Some(Order::File)
    }

    /// Returns the fields, types and functions that the mapping names.
    pub(super) fn names(&self) -> Vec<String> {
        let fields = self.fields.values().flatten().chain(&self.ignored);
        fields.chain(self.kinds.keys()).chain(self.functions.keys()).cloned().collect()
    }

    /// Adds entries that are separated by commas or line ends. `#` begins a comment, names may be quoted, and
    /// a line `[function]` or `[type]` stands before the names of all following entries, as in TOML.
    ///
    /// # Errors
    /// If an entry is invalid, with the entry and what is allowed.
    pub fn add(&mut self, text: &str) -> Result<(), String> {
        let mut section = String::new();
        for line in text.lines() {
            let line = split(line, '#').next().unwrap_or_default();
            if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
                section = format!("{}.", name.trim());
                continue;
            }
            for entry in split(line, ',').filter(|entry| !entry.is_empty()) {
                let added = match split(entry, '=').collect::<Vec<_>>()[..] {
                    [name, value] if !unquoted(value).is_empty() => {
                        self.add_entry(&format!("{section}{name}"), unquoted(value))
                    }
                    _ => Err("write NAME=VALUE, such as process=ClientId".to_owned()),
                };
                added.map_err(|why| format!("{entry:?} is no entry of a mapping: {why}"))?;
            }
        }
        Ok(())
    }

    fn add_entry(&mut self, name: &str, value: &str) -> Result<(), String> {
        let (name, word) =
            name.split_once('.').map_or((name, None), |(name, word)| (name, Some(unquoted(word))));
        let name = vocabulary::plain(name);
        let choice = vocabulary::plain(value);
        match (name.as_str(), word, choice.as_str()) {
            ("function" | "f", Some(word), "ignore") => {
                self.functions.insert(word.to_owned(), None);
            }
            ("function" | "f", Some(word), _) => {
                let why = "use a function such as read, write, cas, delete, add, append or txn, or ignore";
                self.functions.insert(word.to_owned(), Some(vocabulary::function(value).ok_or(why)?));
            }
            ("type", Some(word), _) => {
                let kind = if choice == "ignore" { Some(Kind::Ignore) } else { vocabulary::kind(value) };
                self.kinds.insert(word.to_owned(), kind.ok_or("use invoke, ok, fail, info or ignore")?);
            }
            ("order", None, "file") => self.order = Some(Order::File),
            ("order", None, "time") => self.order = Some(Order::Time),
            ("order", None, _) => return Err("the order is file or time".to_owned()),
            ("digits", None, "numbers" | "strings") => self.digits_are_numbers = Some(choice == "numbers"),
            ("digits", None, _) => return Err("digits are numbers or strings".to_owned()),
            ("unwrap", None, "yes" | "no") => self.unwraps = Some(choice == "yes"),
            ("unwrap", None, _) => return Err("unwrap is yes or no".to_owned()),
            ("applied", Some(word), "yes" | "no") => {
                self.applied.insert(word.to_owned(), choice == "yes");
            }
            ("applied", Some(_), _) => return Err("a change was applied (yes) or not (no)".to_owned()),
            ("decimal", None, "point") => self.decimal_mark = Some('.'),
            ("decimal", None, "comma") => self.decimal_mark = Some(','),
            ("decimal", None, _) => return Err("the decimal mark is point or comma".to_owned()),
            ("lastline", None, "cut" | "whole") => self.is_last_line_cut = Some(choice == "cut"),
            ("lastline", None, _) => return Err("the last line is cut or whole".to_owned()),
            ("unit" | "leaseunit", None, _) => {
                let unit = vocabulary::split_unit(&choice).filter(|(rest, _)| rest.is_empty());
                let (_, unit) = unit.ok_or("the unit is s, ms, us or ns")?;
                if name == "unit" {
                    self.unit = Some(unit);
                } else {
                    self.lease_unit = Some(unit);
                }
            }
            ("nil", None, _) => self.absent.push(value.to_owned()),
            ("errortext", None, _) => {
                let texts = self.error_texts.get_or_insert_default();
                if choice != "none" {
                    texts.push(value.to_lowercase());
                }
            }
            ("ignore", None, _) => self.ignored.push(value.to_owned()),
            _ => {
                let all = Role::ALL.into_iter().chain(Role::DETAILS);
                let named =
                    all.clone().find(|role| word.is_none() && (role.name() == name || role.field() == name));
                let role = named.ok_or_else(|| {
                    let roles = all.map(Role::name).collect::<Vec<_>>().join(", ");
                    format!("before the = stands one of {roles}, ignore, nil, error-text, unwrap, order, unit, lease-unit, digits, decimal, last-line, function.NAME, applied.NAME and type.NAME")
                })?;
                self.fields.entry(role).or_default().push(value.to_owned());
            }
        }
        Ok(())
    }
}

/// Splits a text at a character, except inside quotes, and trims the parts.
fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    text.split(move |c: char| {
        is_quoted ^= c == '"';
        c == separator && !is_quoted
    })
    .map(str::trim)
}

fn unquoted(text: &str) -> &str {
    let text = text.trim().trim_matches(['"', '\'']);
    text.strip_prefix(':').unwrap_or(text)
}

/// Returns `--map` with these entries, as it is typed in a shell.
pub(super) fn option(entries: &[String]) -> String {
    format!("--map {}", history::typed::shell_word(&entries.join(",")))
}

/// Returns a name of the file as it is written in an entry.
pub(super) fn quoted(name: &str) -> String {
    let name: String = name.chars().filter(|c| !c.is_control()).take(60).collect();
    if name.contains([',', '=', '#']) { format!("\"{name}\"") } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Mapping, String> {
        let mut mapping = Mapping::default();
        mapping.add(text).map(|()| mapping)
    }

    #[test]
    fn an_option_and_a_file_say_the_same() {
        let option = parse("process=who,Order=TIME, function.\"a,b\"=READ,f.gc=ignore,").unwrap();
        let file = "# of the proxy\r\nprocess = \"who\"\norder = 'time' # one clock\n\n[function]\n\"a,b\" = \"read\"\ngc = ignore";
        assert_eq!(parse(file), Ok(option));
        for (wrong, advice) in [
            ("who", "NAME=VALUE"),
            ("client=who", "one of type"),
            ("f.gc=collect", "such as read"),
            ("order=x", "file or"),
        ] {
            assert!(parse(wrong).unwrap_err().contains(advice), "{wrong}");
        }
    }
}

//! Reads the items of an environment from the command line and from files.

use super::refused;
use cluster::HarnessError;
use formats::decode_text;
use history::suggest;
use history::typed;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// The environment that a comparison has by default.
pub const ONE_ZONE: &str = "one-zone";
/// The environment that the seed draws, as in a test that states none.
pub const DRAWN: &str = "drawn";
pub(super) const THREE_REGIONS: &str = "three-regions";
const READY: [&str; 3] = [ONE_ZONE, THREE_REGIONS, DRAWN];

/// The largest size of all items together, in bytes.
const MAX_BYTES: usize = 16 << 10;
/// The largest size of a file with its comments, in bytes.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Returns the items in a text, in which commas or line breaks separate them and `#` begins a comment.
pub(super) fn split(text: &str) -> impl Iterator<Item = String> {
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
    let items = lines.flat_map(|line| line.split(','));
    // A file may look like TOML.
    items.map(|item| item.replace(['"', '\''], "").trim().to_owned()).filter(|item| !item.is_empty())
}

fn is_ready(item: &str) -> bool {
    READY.contains(&typed::name(item).as_str())
}

/// Replaces each path among the values of `--environment` by the items in its file.
///
/// # Errors
/// If an item is neither a setting, nor a ready environment, nor a file with such items.
pub fn with_files_read(values: &str) -> Result<String, HarnessError> {
    let mut items: Vec<String> = Vec::new();
    for value in values.split(',').map(str::trim).filter(|value| !value.is_empty()) {
        let path = Path::new(value);
        if is_ready(value) || (value.contains('=') && !path.is_file()) {
            items.extend(split(value));
        } else if path.is_file() {
            items.extend(items_of_file(path)?);
        } else if let Some(why) = items.last().and_then(|before| misplaced_comma(before, value)) {
            return Err(refused(why));
        } else {
            let hint = suggest::hint(value, READY);
            let ready = READY.join(", ");
            return Err(refused(format!("{value:?} is no file, no NAME=VALUE, and none of {ready}{hint}")));
        }
    }

    let line = without_replaced(&items.join(","));
    match line.len() {
        0 => Err(refused("it states nothing".to_owned())),
        1..=MAX_BYTES => Ok(line),
        _ => Err(too_large()),
    }
}

fn too_large() -> HarnessError {
    refused(format!("its items are larger than {} KiB", MAX_BYTES >> 10))
}

fn is_digit(letter: char) -> bool {
    letter.is_ascii_digit()
}

/// Explains why `rest` is no item, if a comma has cut it from the value of the item `before`.
fn misplaced_comma(before: &str, rest: &str) -> Option<String> {
    let (name, value) = before.split_once('=')?;
    if ["nodes", "clients"].contains(&key(name).as_str()) {
        return Some(format!(
            "{rest:?} is no file and no NAME=VALUE; a comma ends an item, so join zones with +, as in a+b"
        ));
    }
    if value.ends_with(is_digit) && rest.starts_with(is_digit) {
        return Some(format!(
            "{before},{rest} has a comma in its number; write decimals with a point, as in 9.5ms, and \
             thousands without a separator"
        ));
    }
    None
}

/// Returns the name of an item in one spelling. A pair of zones has the same key in both orders.
pub(super) fn key(name: &str) -> String {
    match name.split_once('/') {
        Some((one, other)) => {
            let mut zones = [one.trim(), other.trim()];
            zones.sort_unstable();
            zones.join("/")
        }
        None => typed::name(name.trim()).replace('_', "-"),
    }
}

/// Returns the positions of each item that gives a name again, and of the first item with that name.
fn repetitions(items: &[String]) -> Vec<Repetition> {
    let mut positions: BTreeMap<String, usize> = BTreeMap::new();
    let mut repetitions = Vec::new();
    for (again, item) in items.iter().enumerate() {
        let Some((name, _)) = item.split_once('=') else {
            // A ready environment such as `three-regions` sets round trips itself. So a pair of zones after
            // it does not repeat one before it.
            if is_ready(item) {
                positions.retain(|key, _| !key.contains('/'));
            }
            continue;
        };
        let first = *positions.entry(key(name)).or_insert(again);
        if first != again {
            repetitions.push(Repetition { first, again });
        }
    }
    repetitions
}

/// The positions of two items with the same name.
struct Repetition {
    first: usize,
    again: usize,
}

fn value_of(item: &str) -> &str {
    item.split_once('=').map_or("", |(_, value)| value)
}

/// Returns the first two items that give one name different values.
fn contradiction(items: &[String]) -> Option<Repetition> {
    let values: Vec<String> = items.iter().map(|item| value_of(item).replace(' ', "")).collect();
    repetitions(items).into_iter().find(|found| values[found.first] != values[found.again])
}

/// Returns the same environment with each name only once, so that it can be given as one option.
pub fn without_replaced(text: &str) -> String {
    let mut items: Vec<String> = split(text).collect();
    for Repetition { first, again } in repetitions(&items) {
        // The first item stays in its place, because the order of the zones places the nodes.
        let later = std::mem::take(&mut items[again]);
        let name = items[first].split('=').next().unwrap_or_default();
        items[first] = format!("{name}={}", value_of(&later));
    }
    items.retain(|item| !item.is_empty());
    items.join(",")
}

/// Checks the items that one `--environment` has besides its files.
///
/// # Errors
/// If two of them give one name different values.
pub fn refuse_repeated(values: &str) -> Result<(), HarnessError> {
    let items: Vec<String> = split(values).collect();
    match contradiction(&items) {
        Some(Repetition { first, again }) => {
            Err(refused(given_twice(&items[first], &items[again], "the option")))
        }
        None => Ok(()),
    }
}

fn given_twice(first: &str, again: &str, place: &str) -> String {
    let is_pair = first.split('=').next().is_some_and(|name| name.contains('/'));
    let what = if is_pair { "the round trip of one pair" } else { "one item" };
    format!("{what} is given twice in {place}, as {first} and as {again}; keep one of them")
}

fn read_file(path: &Path) -> Result<String, HarnessError> {
    let doing = format!("read {}", path.display());
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|why| HarnessError::new(&doing, why))?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(refused(format!(
            "{} is larger than {} MiB; name a file with lines such as a/b = 70ms",
            path.display(),
            MAX_FILE_BYTES >> 20
        )));
    }
    decode_text(&bytes).map_err(|why| HarnessError::new(doing, why))
}

fn items_of_file(path: &Path) -> Result<Vec<String>, HarnessError> {
    let file = path.display();
    let mut items: Vec<String> = Vec::new();
    let mut lines = Vec::new();
    let mut bytes = 0;
    for (line, number) in read_file(path)?.lines().zip(1..) {
        for item in split(line) {
            let item = match item.split_once('=') {
                Some((name, value)) => format!("{}={}", name.trim(), value.trim()),
                None => item,
            };
            bytes += item.len();
            if bytes > MAX_BYTES {
                return Err(too_large());
            }
            if !item.contains('=') && !is_ready(&item) {
                let before = if lines.last() == Some(&number) { items.last() } else { None };
                return Err(refused(match before.and_then(|before| misplaced_comma(before, &item)) {
                    Some(why) => format!("line {number} of {file}: {why}"),
                    None => format!(
                        "line {number} of {file} is not NAME = VALUE; join zones with +, as in a+b, and begin a \
                         comment with #"
                    ),
                }));
            }
            items.push(item);
            lines.push(number);
        }
    }

    if let Some(Repetition { first, again }) = contradiction(&items) {
        let place = format!("lines {} and {} of {file}", lines[first], lines[again]);
        return Err(refused(given_twice(&items[first], &items[again], &place)));
    }
    Ok(items)
}

//! Reads the items of an environment from the command line and from files.

use super::refused;
use crate::spec::{read_faults, suggest};
use cluster::HarnessError;
use history::typed;
use std::path::Path;

/// The environment that a comparison has by default.
pub const ONE_ZONE: &str = "one-zone";
/// The environment that the seed draws, as in a test that states none.
pub const DRAWN: &str = "drawn";
pub(super) const THREE_REGIONS: &str = "three-regions";
const READY: [&str; 3] = [ONE_ZONE, THREE_REGIONS, DRAWN];

/// The largest size of all items together, in bytes.
const MAX_BYTES: usize = 16 << 10;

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
    let mut items = Vec::new();
    for value in values.split(',').map(str::trim).filter(|value| !value.is_empty()) {
        let path = Path::new(value);
        if is_ready(value) || (value.contains('=') && !path.is_file()) {
            items.extend(split(value));
        } else if path.is_file() {
            items.extend(items_of_file(path)?);
        } else {
            let hint = suggest::hint(value, READY);
            let ready = READY.join(", ");
            return Err(refused(format!("{value:?} is no file, no NAME=VALUE, and none of {ready}{hint}")));
        }
    }

    let line = items.join(",");
    match line.len() {
        0 => Err(refused("it states nothing".to_owned())),
        1..=MAX_BYTES => Ok(line),
        _ => Err(refused(format!("it is larger than {} KiB", MAX_BYTES >> 10))),
    }
}

fn items_of_file(path: &Path) -> Result<Vec<String>, HarnessError> {
    let mut items = Vec::new();
    for (index, line) in read_faults(path)?.lines().enumerate() {
        for item in split(line) {
            match item.split_once('=') {
                Some((name, value)) => items.push(format!("{}={}", name.trim(), value.trim())),
                None if is_ready(&item) => items.push(item),
                None => {
                    let place = format!("line {} of {}", index + 1, path.display());
                    return Err(refused(format!(
                        "{place} is not NAME = VALUE; join zones with +, as in a+b"
                    )));
                }
            }
        }
    }
    Ok(items)
}

//! An option or a setting whose values are compared, as in `--axis nodes=3,5,7`.
//!
//! Each system gets a column for each value, so the runs, the matrix and baselines need nothing new.

use cluster::HarnessError;
use runner::spec::passwords;
use serde::{Deserialize, Serialize};

/// The largest number of values of an axis.
const MAX_VALUES: usize = 20;
/// The largest number of values that a range stands for.
const VALUES_OF_RANGE: u32 = 8;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Axis {
    pub name: String,
    /// The columns of a comparison have these values in turn, first for one system and then for the next.
    pub values: Vec<String>,
}

impl Axis {
    /// Reads `NAME=VALUE,VALUE,…`, in which a value may also be a range such as `100ms..800ms`.
    ///
    /// # Errors
    /// If the text has another form, or too few or too many values.
    pub fn parse(text: &str) -> Result<Axis, HarnessError> {
        read(text).map_err(|why| {
            HarnessError::new("use --axis", why)
                .advise("Write it as --axis nodes=3,5,7 or as --axis election_timeout=200ms..900ms.")
        })
    }

    /// Returns the columns for these systems, as `tribunal compare` takes them.
    pub fn columns(&self, systems: &[String]) -> Vec<String> {
        let mut columns = Vec::new();
        for system in systems {
            let separator = if system.contains(':') { ',' } else { ':' };
            for value in &self.values {
                columns.push(format!("{system}{separator}{}={value}", self.name));
            }
        }
        columns
    }

    /// Returns the name of a column without the value of this axis.
    pub fn system_of<'c>(&self, column: &'c str) -> &'c str {
        let before = column.rsplit_once(&format!("{}=", self.name)).map_or(column, |(before, _)| before);
        before.trim_end_matches([':', ','])
    }
}

fn read(text: &str) -> Result<Axis, String> {
    let (name, list) = text.split_once('=').ok_or("it has no `=`")?;
    let name = name.trim().trim_start_matches('-');
    if name.is_empty() || name.contains([',', ':']) {
        return Err("it must begin with the name of one option or setting".to_owned());
    }
    let mut settings = list.split(',').map(|value| ["--set".to_owned(), format!("{name}={}", value.trim())]);
    if settings.any(|setting| passwords::hide(&setting) != setting) {
        return Err(format!("{name} has a secret, and the page would show its values"));
    }

    let mut values: Vec<String> = Vec::new();
    for part in list.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let of_part = match part.split_once("..") {
            // A path such as `../old/etcd` is no range.
            Some((from, to)) if !part.contains('/') => range(from.trim(), to.trim())?,
            _ => vec![part.to_owned()],
        };
        for value in of_part {
            if values.contains(&value) {
                return Err(format!("it has the value {value} twice"));
            }
            values.push(value);
        }
        if values.len() > MAX_VALUES {
            return Err(format!("it has more than {MAX_VALUES} values"));
        }
    }
    if values.len() < 2 {
        return Err("it needs at least two values".to_owned());
    }
    Ok(Axis { name: name.to_owned(), values })
}

/// Returns evenly spaced whole numbers from one end of a range to the other, with their unit.
fn range(from: &str, to: &str) -> Result<Vec<String>, String> {
    match (number_and_unit(from), number_and_unit(to)) {
        (Some((least, unit)), Some((most, other_unit))) if unit == other_unit && least < most => {
            let width = u64::from(most - least);
            let steps = width.min(u64::from(VALUES_OF_RANGE - 1));
            Ok((0..=steps).map(|step| format!("{}{unit}", u64::from(least) + width * step / steps)).collect())
        }
        _ => Err(format!("the range {from}..{to} needs two rising whole numbers with the same unit")),
    }
}

fn number_and_unit(text: &str) -> Option<(u32, &str)> {
    let number = text.trim_end_matches(|character: char| character.is_ascii_alphabetic() || character == '%');
    Some((number.parse().ok()?, &text[number.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    #[test]
    fn lists_and_ranges_give_their_values() {
        for (text, values) in [
            ("--nodes = 3, 5,7", "3 5 7"),
            ("nodes=1,3..5", "1 3 4 5"),
            ("timeout=100ms..800ms", "100ms 200ms 300ms 400ms 500ms 600ms 700ms 800ms"),
            ("program=../old,../new", "../old ../new"),
        ] {
            assert_eq!(read(text).unwrap().values.join(" "), values);
        }
        for (text, why) in [
            ("nodes", "no `=`"),
            ("nodes=3", "at least two"),
            ("nodes=3,3", "twice"),
            ("timeout=100ms..2s", "same unit"),
            ("rate=1..8,11..18,21..28", "more than 20"),
            ("password=a,b", "secret"),
            ("db=pg://db/a,pg://db/b?password=open", "secret"),
        ] {
            assert!(read(text).unwrap_err().contains(why), "{text}");
        }
    }

    #[test]
    fn any_text_gives_an_error_or_columns_that_name_their_system() {
        let pieces = ["=", ",", "..", "1", "9", "4294967295", "ms", "é", " ", "/", "-"];
        let mut rng = Rng::new(1);
        for _ in 0..tiers::scaled(5_000, 500_000) {
            let values: String = (0..rng.below(8)).map(|_| *rng.pick(&pieces).unwrap()).collect();
            let Ok(axis) = read(&format!("rate={values}")) else { continue };
            for column in axis.columns(&["raft:nodes=3".to_owned()]) {
                assert_eq!(axis.system_of(&column), "raft:nodes=3");
            }
        }
    }
}

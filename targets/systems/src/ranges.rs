//! The section `[swarm]` of a definition: the values of its settings from which `--swarm` draws.

use history::Rng;
use serde::Deserialize;
use toml::Value;

/// The values that a setting may have in a run with `--swarm`.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(try_from = "Value")]
pub enum SettingRange {
    /// One of these.
    Choices(Vec<Value>),
    /// A whole number from the first to the second.
    Numbers(u64, u64),
}

impl TryFrom<Value> for SettingRange {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<SettingRange, &'static str> {
        if let Some((low, high)) = bounds(&value) {
            return Ok(SettingRange::Numbers(low, high));
        }
        match value {
            Value::Array(choices) if !choices.is_empty() => Ok(SettingRange::Choices(choices)),
            Value::String(_) | Value::Integer(_) | Value::Float(_) | Value::Boolean(_) => {
                Ok(SettingRange::Choices(vec![value]))
            }
            _ => Err(
                "write choices, such as [\"always\", \"never\"], or ascending whole numbers from 0 on, such as { from = 10, to = 5000 }",
            ),
        }
    }
}

/// Reads a table such as `{ from = 10, to = 5000 }`.
fn bounds(value: &Value) -> Option<(u64, u64)> {
    let keys = value.as_table()?;
    let low = u64::try_from(keys.get("from")?.as_integer()?).ok()?;
    let high = u64::try_from(keys.get("to")?.as_integer()?).ok()?;
    if keys.len() == 2 && low <= high { Some((low, high)) } else { None }
}

impl SettingRange {
    /// Returns whether [`SettingRange::draw`] could return this text.
    pub fn contains(&self, text: &str) -> bool {
        match self {
            SettingRange::Choices(choices) => {
                choices.iter().map(Value::to_string).any(|choice| choice == text)
            }
            SettingRange::Numbers(low, high) => {
                text.parse().is_ok_and(|number: u64| (*low..=*high).contains(&number))
            }
        }
    }

    /// Draws a value, as `--set` accepts it. Bugs are at the extremes, so each end of a range has a third of
    /// the runs. Between them, each power of two is as likely as the others.
    pub fn draw(&self, rng: &mut Rng) -> String {
        match *self {
            SettingRange::Choices(ref choices) => rng.pick(choices).map(Value::to_string).unwrap_or_default(),
            SettingRange::Numbers(low, high) => {
                // Draw a power of two within the range, and then a number from it up to the next power.
                let power = 1 << rng.between(low.max(1).ilog2().into(), high.max(1).ilog2().into());
                let inner = rng.between(power, 2 * power - 1).clamp(low, high);
                [low, high, inner][rng.below(3) as usize].to_string()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::Definition;
    use std::collections::BTreeSet;

    fn drawn(range: &str) -> Result<BTreeSet<String>, String> {
        let text =
            format!("name = 'a'\nsettings.v = 1\nswarm.{range}\n[[process]]\nname = 'a'\nstart = ['a']\n");
        let range = Definition::parse(&text, None)?.application().swarm["v"].clone();
        Ok((0..500).map(|seed| range.draw(&mut Rng::new(seed))).collect())
    }

    #[test]
    fn every_value_of_a_range_is_drawn_and_no_other() {
        assert_eq!(drawn("v = { from = 0, to = 9 }"), Ok((0..=9).map(|it| it.to_string()).collect()));
        assert_eq!(drawn("v = [true, 'a b']"), Ok(["true", "\"a b\""].map(str::to_owned).into()));
        assert_eq!(drawn("v = 3"), Ok(["3".to_owned()].into()));
        assert!(drawn("v = { from = 1, to = 9223372036854775807 }").unwrap().len() > 100);
    }

    #[test]
    fn mistakes_are_refused_with_a_remedy() {
        for range in [
            "v = []",
            "v = { from = 2, to = 1 }",
            "v = { from = -1, to = 1 }",
            "v = { from = 1, to = 2, by = 1 }",
        ] {
            assert!(drawn(range).unwrap_err().contains("write choices"), "{range}");
        }
        assert!(drawn("w = [1]").unwrap_err().contains("give it a default"));
    }
}

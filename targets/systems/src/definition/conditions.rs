//! Which settings the templates of a definition use as conditions.
//!
//! In a template, every non-empty string is true, even `"no"`. So a boolean setting that a condition tests
//! must not be changed to a string. These settings are found by a scan of the words in template tags, without
//! parsing: `{% if settings.sync %}` tests the setting `sync`.

use super::Definition;
use std::collections::BTreeSet;
use toml::de::DeValue;

/// Returns the settings whose truth is tested by a template in this value, or below it.
pub(super) fn tested_settings(value: &DeValue<'_>) -> BTreeSet<String> {
    match value {
        DeValue::String(template) => expressions(template).flat_map(tested_by).collect(),
        DeValue::Array(items) => items.iter().flat_map(|item| tested_settings(item.get_ref())).collect(),
        DeValue::Table(keys) => keys.values().flat_map(|item| tested_settings(item.get_ref())).collect(),
        _ => BTreeSet::new(),
    }
}

/// Returns what stands between `{{` and `}}`, or between `{%` and `%}`. The text around it may be a script
/// with conditions of its own.
fn expressions(template: &str) -> impl Iterator<Item = &str> {
    [("{{", "}}"), ("{%", "%}")].into_iter().flat_map(|(open, close)| {
        template.split(open).skip(1).filter_map(move |rest| Some(rest.split_once(close)?.0))
    })
}

/// Returns the settings that are operands of `if`, `not`, `and` or `or` in an expression.
fn tested_by(expression: &str) -> Vec<String> {
    let words: Vec<&str> = expression
        .split(|c: char| c.is_whitespace() || "()-".contains(c))
        .filter(|word| !word.is_empty())
        .collect();

    let mut settings = Vec::new();
    for pair in words.windows(2) {
        if let ["if" | "elif" | "not" | "and" | "or", operand] | [operand, "and" | "or"] = *pair
            && let Some(setting) = operand.strip_prefix("settings.")
        {
            settings.push(setting.to_owned());
        }
    }
    settings
}

impl Definition {
    /// Returns the value to store for a changed setting. If the setting is a boolean that a condition tests,
    /// a string is converted to a boolean or refused, because any non-empty string would count as true.
    pub(crate) fn for_condition(
        &self,
        key: &str,
        value: serde_json::Value,
    ) -> Result<serde_json::Value, String> {
        let is_boolean = self.settings.get(key).is_some_and(serde_json::Value::is_boolean);
        if !is_boolean || !self.tested_settings.contains(key) {
            return Ok(value);
        }
        let Some(word) = value.as_str() else { return Ok(value) };
        word.to_ascii_lowercase().parse::<bool>().map(Into::into).map_err(|_| "use true or false".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use toml::de::DeTable;

    fn tested(toml: &str) -> Vec<String> {
        let table = DeTable::parse(toml).unwrap().into_inner();
        tested_settings(&DeValue::Table(table)).into_iter().collect()
    }

    #[test]
    fn conditions_are_found_however_they_are_spaced() {
        for template in [
            "{{ 1 if settings.sync else 0 }}",
            "{%if  settings.sync%}x{% endif %}",
            "{%- if not (settings.sync) -%}x{% endif %}",
            "{% if id == 1 %}x{% elif\nsettings.sync %}y{% endif %}",
            "{{ settings.sync and 1 }}",
        ] {
            assert_eq!(tested(&format!("[[process]]\nstart = ['''{template}''']")), ["sync"], "{template}");
        }
    }

    #[test]
    fn comments_scripts_and_longer_names_are_no_conditions_of_a_setting() {
        assert_eq!(
            tested("# {{ 1 if settings.sync }}\nstart = 'if settings.sync: {{ settings.sync }}'"),
            [""; 0]
        );
        assert_eq!(tested("start = '{{ 1 if settings.sync_all }}'"), ["sync_all"]);
    }
}

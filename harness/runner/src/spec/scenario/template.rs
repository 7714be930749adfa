//! Fills in the values of a command, such as `{{ lease.ID }}`. Each is quoted for the language around it, so
//! that it stays one argument, one part of a path, or one literal.

use super::text::Quotes;
use history::typed::shell_word;
use percent_encoding::utf8_percent_encode;
use serde_json::Value as Json;
use systems::drivers::RESERVED_IN_URLS;

/// Returns the value of an expression, or why it has none.
pub type Lookup<'l> = dyn FnMut(&str) -> Result<Json, String> + 'l;

/// The language of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Language {
    Plain,
    Shell,
    Url,
    Json,
    Postgres,
    MySql,
}

/// Returns whether a text has a value to fill in.
pub fn has_values(text: &str) -> bool {
    text.contains("{{")
}

/// Returns a text with its values filled in.
pub fn fill(text: &str, language: Language, lookup: &mut Lookup<'_>) -> Result<String, String> {
    let mut filled = String::new();
    let mut quotes = Quotes::default();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("{{") {
        let (expression, after) = after.split_once("}}").ok_or("a `{{` is not closed")?;
        for letter in before.chars() {
            quotes.take(letter);
        }
        filled += before;
        filled += &quoted(&lookup(expression.trim())?, language, quotes.open);
        rest = after;
    }
    Ok(filled + rest)
}

/// Returns a value as a text, which has no quotation marks if it is a string.
pub fn plain(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Writes a value at a place where the quotation with the mark `open` has begun, if any has.
fn quoted(value: &Json, language: Language, open: Option<char>) -> String {
    let mut text = plain(value);
    if language == Language::MySql {
        text = text.replace('\\', "\\\\");
    }
    match (language, open) {
        (Language::Plain, _) => text,
        (Language::Url, _) => utf8_percent_encode(&text, RESERVED_IN_URLS).to_string(),
        (Language::Shell, None) => shell_word(&text),
        (Language::Shell, Some('\'')) => text.replace('\'', r"'\''"),
        (Language::Shell, Some(_)) => format!("\"{}\"", shell_word(&text)),
        (Language::Json, None) => value.to_string(),
        (Language::Json, Some(_)) => {
            let string = Json::from(text).to_string();
            string[1..string.len() - 1].to_owned()
        }
        (Language::Postgres | Language::MySql, None) if value.is_number() || value.is_null() => {
            // A minus before a negative number would begin a comment.
            if text.starts_with('-') { format!("({text})") } else { text }
        }
        (Language::Postgres | Language::MySql, None) => format!("'{}'", text.replace('\'', "''")),
        (Language::Postgres | Language::MySql, Some(mark)) => text.replace(mark, &format!("{mark}{mark}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "a b'; \"$(c)\" `d` \\ {{ e }}\n#&|é";

    fn filled(text: &str, language: Language) -> String {
        fill(text, language, &mut |_| Ok(HOSTILE.into())).unwrap()
    }

    #[test]
    fn a_value_stays_one_argument_within_any_quotation_marks() {
        let line = filled(r#"printf '<%s>' {{ v }} '-{{ v }}-' "-{{v}}-""#, Language::Shell);
        let words = [HOSTILE.to_owned(), format!("-{HOSTILE}-"), format!("-{HOSTILE}-")];
        assert_eq!(shlex::split(&line).unwrap()[2..], words);

        let output = std::process::Command::new("sh").args(["-c", &line]).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), words.map(|word| format!("<{word}>")).concat());
    }

    #[test]
    fn a_value_stays_one_literal_or_one_part_of_a_path() {
        let body: Json =
            serde_json::from_str(&filled(r#"[{{ v }}, "it's {{ v }}"]"#, Language::Json)).unwrap();
        assert_eq!(body, serde_json::json!([HOSTILE, format!("it's {HOSTILE}")]));

        let sql = |language| fill("{{ v }}, '{{ v }}'", language, &mut |_| Ok("it's \\".into())).unwrap();
        assert_eq!(sql(Language::Postgres), r"'it''s \', 'it''s \'");
        assert_eq!(sql(Language::MySql), r"'it''s \\', 'it''s \\'");
        assert_eq!(fill("/a/{{ v }}", Language::Url, &mut |_| Ok("../b?c".into())).unwrap(), "/a/..%2Fb%3Fc");
    }
}

//! Names what a program prints, without the parts that change from one time to the next.
//!
//! The name is a *place*, a point in a program for which a fault can wait. For example, the log line
//! `8e9e05c5 became leader at term 2` is the place `log:became-leader-at-term`.

use history::internal::Access;
use serde_json::Value;

/// How much of a write is looked at.
pub const LONGEST_TEXT: usize = 4096;
const WORDS: usize = 8;
/// The words of dates. They are left out of names, because a clock fault changes them.
const DATES: &str =
    "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec Mon Tue Wed Thu Fri Sat Sun AM PM UTC GMT";

/// Joins the first words of a text. What has a digit, or stands in quotes, is data.
fn words(text: &str) -> Option<String> {
    let words = text.split('"').step_by(2).flat_map(|part| part.split([' ', '\t', '=', ',']));
    let words =
        words.map(|word| word.trim_matches(|letter: char| !letter.is_alphanumeric())).filter(|word| {
            (2..=30).contains(&word.len())
                && word.chars().all(|letter| letter.is_alphabetic() || "_-.".contains(letter))
                && !DATES.split(' ').any(|date| date == *word)
        });
    let name = words.take(WORDS).collect::<Vec<_>>().join("-");
    if name.is_empty() { None } else { Some(name) }
}

/// Returns the place of a write that reports an assertion or, if it goes to a log, that of its first line.
pub fn of_write(bytes: &[u8], is_log: bool) -> Option<String> {
    let line = bytes.utf8_chunks().next()?.valid().lines().next()?;
    let object: Value =
        if line.starts_with('{') { serde_json::from_str(line).unwrap_or_default() } else { Value::Null };
    if let Some(assertion) = object.get("antithesis_assert") {
        if assertion["hit"] != true {
            return None;
        }
        let message = assertion["message"].as_str()?;
        let words = message.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());
        return Some(format!("assertion:{}", words.collect::<Vec<_>>().join("-")));
    }
    if !is_log {
        return None;
    }

    let of_pairs = line.split_once("msg=\"").and_then(|(_, rest)| rest.split('"').next());
    let message = object["msg"].as_str().or(object["message"].as_str()).or(of_pairs).unwrap_or(line);
    Some(format!("log:{}", words(message)?))
}

/// Names the file of a call without its numbers, or its receiver by the port of a service.
pub fn of_subject(access: Access, subject: &str) -> String {
    const FIRST_EPHEMERAL_PORT: u16 = 32768;
    if access == Access::Send {
        let port = subject.rsplit(':').next().and_then(|port| port.parse::<u16>().ok());
        return match port {
            Some(port) if port < FIRST_EPHEMERAL_PORT => format!("port-{port}"),
            _ => "reply".to_owned(),
        };
    }

    let parts = subject.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    let parts = parts.map(|part| if part.starts_with("tmp") { "tmp" } else { part });
    let parts: Vec<&str> =
        parts.filter(|part| !part.is_empty() && !part.contains(char::is_numeric)).collect();
    let name = parts.join(".");
    if name.is_empty() { "data".to_owned() } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_named_without_its_dates_numbers_and_data() {
        for (line, place) in [
            (
                "7:M 03 Feb 2030 10:00:00.1 * Background saving by pid 12\nnext",
                Some("log:Background-saving-by-pid"),
            ),
            (
                r#"{"level":"info","msg":"8e9e05c5 became leader at term 2"}"#,
                Some("log:became-leader-at-term"),
            ),
            (r#"time=10:00 msg="saved snapshot" file=abc"#, Some("log:saved-snapshot")),
            (r#"ERROR: table "abc" is missing"#, Some("log:ERROR-table-is-missing")),
            (
                r#"{"antithesis_assert":{"hit":true,"message":"2 leaders, @once"}}"#,
                Some("assertion:2-leaders-once"),
            ),
            (r#"{"antithesis_assert":{"hit":false,"message":"declared"}}"#, None),
            ("12 34", None),
        ] {
            assert_eq!(of_write(line.as_bytes(), true).as_deref(), place);
        }
        assert_eq!(of_write(b"some data", false), None);
        assert_eq!(of_subject(Access::Sync, "version-2/log.1a0"), "version.log");
    }
}

//! Names what a program prints, without the parts that change from one time to the next.
//!
//! The name is a *place*, a point in a program for which a fault can wait. For example, the log line
//! `8e9e05c5 became leader at term 2` is the place `log:became-leader-at-term`.
//!
//! Earlier versions also took words from the payload of a line. Stored strikes have these *former* names.

use history::Access;
use serde_json::Value;

/// How much of a write is looked at.
pub const LONGEST_TEXT: usize = 4096;
const WORDS: usize = 8;
/// The words of dates. They are left out of names, because a clock fault changes them.
const DATES: &str =
    "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec Mon Tue Wed Thu Fri Sat Sun AM PM UTC GMT";

/// The names of a write that is a place.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Names {
    /// `None` for a line that has nothing but payload.
    pub place: Option<String>,
    /// The name that earlier versions gave to it, if that differs.
    pub former: Option<String>,
}

/// Returns a message without its payload: text in brackets or quotes, and the values of `name=value`. A
/// bracket that stays open hides the rest, because a long line is cut off.
fn without_payload(message: &str) -> String {
    let mut kept = String::new();
    let mut depth = 0_usize;
    let mut quote = None;
    let mut is_value = false;
    let mut previous = ' ';
    let mut letters = message.chars();
    while let Some(letter) = letters.next() {
        let mut is_kept = false;
        match letter {
            '\\' if quote.is_some() => {
                letters.next();
            }
            _ if quote == Some(letter) => quote = None,
            _ if quote.is_some() => {}
            '"' | '`' => quote = Some(letter),
            // An apostrophe within a word opens nothing.
            '\'' if !previous.is_alphanumeric() => quote = Some(letter),
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            _ if depth > 0 => {}
            '=' => is_value = true,
            ' ' | '\t' => is_value = false,
            _ => is_kept = !is_value,
        }
        kept.push(if is_kept { letter } else { ' ' });
        previous = letter;
    }
    kept
}

/// Removes the escape sequences that colour a line. Each has a bracket that is never closed.
fn without_colours(line: &str) -> String {
    let mut parts = line.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        plain += part.split_once(|letter: char| letter.is_ascii_alphabetic()).map_or("", |(_, rest)| rest);
    }
    plain
}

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

/// Names a write that reports an assertion or, if it goes to a log, its first line.
pub fn of_write(bytes: &[u8], is_log: bool) -> Option<Names> {
    let line = bytes.utf8_chunks().next()?.valid().lines().next()?;
    let object: Value =
        if line.starts_with('{') { serde_json::from_str(line).unwrap_or_default() } else { Value::Null };
    if let Some(assertion) = object.get("antithesis_assert") {
        if assertion["hit"] != true {
            return None;
        }
        let message = assertion["message"].as_str()?;
        let words = message.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());
        let place = format!("assertion:{}", words.collect::<Vec<_>>().join("-"));
        return Some(Names { place: Some(place), former: None });
    }
    if !is_log {
        return None;
    }

    let of_pairs = line.split_once("msg=\"").and_then(|(_, rest)| rest.split('"').next());
    let message = object["msg"].as_str().or(object["message"].as_str()).or(of_pairs).unwrap_or(line);
    let place = words(&without_payload(&without_colours(message))).map(|name| format!("log:{name}"));
    let former = words(message).map(|name| format!("log:{name}"));
    Some(if former == place { Names { place, former: None } } else { Names { place, former } })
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
            ("[2] Submit received by Leader: {1 apple [pear] false}", Some("log:Submit-received-by-Leader")),
            (
                "timer stopped, state=Leader peers=[a b] at last",
                Some("log:timer-stopped-state-peers-at-last"),
            ),
            (r#"can't put 'red apple' or "a \" pear" (twice) now"#, Some("log:put-or-now")),
            ("log is now [{put apple} {put pe", Some("log:log-is-now")),
            ("\x1b[1;32mINFO\x1b[0m saved snapshot", Some("log:INFO-saved-snapshot")),
            ("{put apple}", None),
        ] {
            assert_eq!(of_write(line.as_bytes(), true).unwrap_or_default().place.as_deref(), place);
        }
        assert_eq!(of_write(b"some data", false), None);
        assert_eq!(of_write(b"got {put apple}", true).unwrap().former.unwrap(), "log:got-put-apple");
        assert_eq!(of_subject(Access::Sync, "version-2/log.1a0"), "version.log");
    }
}

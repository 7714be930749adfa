//! Escapes text for terminals and for the logs of CI systems. Messages quote logs of nodes, responses and
//! files of strangers, none of which may move the cursor or issue a command. The escapes are those of JSON,
//! so a result in JSON keeps its meaning. Secrets are masked here too.

use runner::spec::secrets;
use std::fmt::Write as _;
use std::io::{self, Write};

/// The ANSI sequences that colour verdicts: bold red, bold green, bold yellow, and reset.
const COLOURS: [&str; 4] = ["\x1b[1;31m", "\x1b[1;32m", "\x1b[1;33m", "\x1b[0m"];

/// Returns text without control characters, and without commands of GitHub Actions or Azure Pipelines. With
/// `colours`, the colours of verdicts remain.
pub fn escaped(text: &str, colours: bool) -> String {
    let text = escape_controls(text, if colours { &COLOURS } else { &[] });
    let text: String = text.split_inclusive('\n').map(escape_github_command).collect();
    // These prefixes begin a command anywhere in a line.
    text.replace("##[", "#\\u0023[").replace("##vso[", "#\\u0023vso[")
}

/// Escapes the first colon of a line that GitHub Actions would take for a command, such as `::error::text`.
fn escape_github_command(line: &str) -> String {
    let rest = line.trim_start().strip_prefix("::").unwrap_or_default();
    // A digit after `::` begins an IPv6 address such as `::1`, not the name of a command.
    let is_command = rest.contains("::") && !rest.starts_with(|first: char| first.is_ascii_digit());
    if is_command { line.replacen(':', "\\u003a", 1) } else { line.to_owned() }
}

/// Returns text in which line feeds and tabs are the only control characters.
pub fn without_controls(text: &str) -> String {
    escape_controls(text, &[])
}

/// Masks secrets, and escapes control characters, except line feeds, tabs, and the `allowed` escape
/// sequences.
fn escape_controls(text: &str, allowed: &[&str]) -> String {
    let text = secrets::known().masked(text);
    let mut safe = String::with_capacity(text.len());
    for (at, letter) in text.char_indices() {
        // The bidirectional embeddings, overrides and isolates of Unicode reorder the text around them.
        let is_bidirectional = matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        match letter {
            '\n' | '\t' => safe.push(letter),
            '\r' if text[at..].starts_with("\r\n") => {}
            '\x1b' if allowed.iter().any(|sequence| text[at..].starts_with(sequence)) => safe.push(letter),
            _ if letter.is_control() || is_bidirectional => {
                let _ = write!(safe, "\\u{:04x}", u32::from(letter));
            }
            _ => safe.push(letter),
        }
    }
    safe
}

/// Standard error for log lines, each of which is written at once.
pub struct EscapedStderr;

impl Write for EscapedStderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let line = String::from_utf8_lossy(bytes);
        io::stderr().write_all(escaped(&line, false).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_and_commands_become_text() {
        for (text, shown) in [
            ("\x1b]0;title\x07", r"\u001b]0;title\u0007"),
            ("a\u{9b}2J\x08\u{202e}", r"a\u009b2J\u0008\u202e"),
            ("ok\r::add-mask::a\r\n", "ok\\u000d::add-mask::a\n"),
            ("log:\n \t::error title=x::y", "log:\n \t\\u003a:error title=x::y"),
            ("at ##[error]x ##vso[task.complete]", r"at #\u0023[error]x #\u0023vso[task.complete]"),
            ("\x1b[1;31mred", r"\u001b[1;31mred"),
        ] {
            assert_eq!(escaped(text, false), shown);
        }
        assert_eq!(escaped("\x1b[1;31mINVALID\x1b[0m\x1b[8m", true), "\x1b[1;31mINVALID\x1b[0m\\u001b[8m");
    }

    #[test]
    fn ordinary_text_and_the_meaning_of_json_stay() {
        let text = "  ::1 is up\tstd::fs → größer\n";
        assert_eq!(escaped(text, false), text);
        let value = serde_json::json!("\u{7f}\u{9b} ##[a] \x1b");
        assert_eq!(
            serde_json::from_str::<serde_json::Value>(&escaped(&value.to_string(), false)).unwrap(),
            value
        );
    }
}

//! Shell scripts, whose text shows which programs they need.
//!
//! The search is a heuristic, not a parser: it splits each line at the shell's operators, and takes the first
//! words of each part. It may return words that are no programs.

use crate::image::programs;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Words before the name of a program: those of the shell, and programs that start another one.
const BEFORE_PROGRAMS: &[&str] = &[
    "!", ".", "{", "bash", "command", "do", "elif", "else", "env", "eval", "exec", "if", "nice", "nohup",
    "setsid", "sh", "source", "sudo", "then", "time", "timeout", "until", "while", "xargs",
];
const QUOTES: [char; 2] = ['"', '\''];

/// Returns the text of a shell script without its comments; `None` for other files.
pub fn shell_script(path: &Path) -> Option<String> {
    // Reading anything but a regular file, such as a FIFO, may block.
    if !path.is_file() {
        return None;
    }

    let interpreters = programs::interpreters(path).ok()?;
    let is_shell = if interpreters.is_empty() {
        // Scripts that others include may not name an interpreter.
        path.extension().is_some_and(|extension| extension == "sh")
            || (programs::is_executable(path) && !programs::is_binary(path).ok()?)
    } else {
        interpreters.iter().any(|program| program.to_str().is_some_and(|path| path.ends_with("sh")))
    };
    if !is_shell {
        return None;
    }

    let text = fs::read_to_string(path).ok()?;
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    Some(lines.collect::<Vec<_>>().join("\n"))
}

/// Returns the words of a shell script that are where the shell starts a program, and the values of
/// assignments, such as `JAVA=java`. Not all of them name a program.
pub fn started_programs(script: &str) -> BTreeSet<&str> {
    let mut found = BTreeSet::new();
    let mut lines = script.lines();
    while let Some(line) = lines.next() {
        for command in line.split([';', '&', '|', '(', ')', '`']) {
            add_started(command, &mut found);
        }
        // The text of a here-document is no code.
        let mut rest = lines.clone();
        if let Some(end) = end_of_here_document(line)
            && rest.any(|line| line.trim() == end)
        {
            lines = rest;
        }
    }
    found
}

/// Returns the word that ends the here-document which begins in this line.
fn end_of_here_document(line: &str) -> Option<&str> {
    let (_, after) = line.split_once("<<")?;
    after.split(|c: char| !c.is_alphanumeric() && c != '_').find(|word| !word.is_empty())
}

/// Adds what [`started_programs`] returns for one command.
fn add_started<'a>(command: &'a str, found: &mut BTreeSet<&'a str>) {
    for word in command.split_whitespace() {
        // Options and numbers may precede a program, as in `timeout 5 java`.
        if word.starts_with(|c: char| c == '-' || c.is_ascii_digit()) {
            continue;
        }
        let value = word.split_once('=').map(|(_, value)| value);
        // An unclosed quote, as in `MESSAGE="starting java"`, means that the following words are text.
        if value.is_some_and(|value| value.matches(QUOTES).count() == 1) {
            break;
        }
        let name = value.unwrap_or(word).trim_matches(QUOTES);
        found.insert(name);
        if value.is_none() && !BEFORE_PROGRAMS.contains(&name) {
            break;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_found_where_a_shell_starts_them() {
        let started = [
            "java -jar kv.jar",
            "cd data && java",
            "if ! java; then exit; fi",
            "start) java ;;",
            "version=$(java -version)",
            "A=b C='d' java",
            "JAVA=\"java\"",
            "sh -c 'cd data; exec java'",
            "nohup timeout 5 java &",
            "cat <<END\nnode\nEND\njava",
        ];
        let mentioned = [
            "echo \"starting java\"",
            "echo retry if java fails",
            "MESSAGE='starting java'",
            "test $1 = java",
            "kv --with=java # java",
            "# java",
            "cat <<'END'\njava\nEND",
        ];
        for (scripts, expected) in [(&started[..], true), (&mentioned[..], false)] {
            for script in scripts {
                assert_eq!(started_programs(script).contains("java"), expected, "{script}");
            }
        }
    }
}

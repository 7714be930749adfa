//! Finds queries that have failed although the command of their check exits with 0.
//!
//! A shell drops the exit codes within a pipe, and those of most substitutions. `pipefail` is no remedy: `sh`
//! may lack it, and it takes `grep` without a match for a failure. So the programs that a script names are
//! started through a wrapper in `PATH`, which records their exit codes.

use regex::Regex;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;
use std::{env, fs};
use tempfile::TempDir;

const SHELLS: [&str; 6] = ["sh", "bash", "dash", "ash", "ksh", "zsh"];
/// Programs whose exit code 1 is a result, such as "no match".
const COMPARISONS: [&str; 13] =
    ["grep", "egrep", "fgrep", "zgrep", "rg", "diff", "cmp", "test", "expr", "pgrep", "pidof", "which", "jq"];
/// The size of the largest script that is read, in bytes.
const MAX_SCRIPT: u64 = 256 << 10;

/// The wrapper script. It is started through a symbolic link that has the name of the real program, so
/// `${0##*/}` is that name, and `${0%/*}` is the directory of the wrappers. The script does this:
///
/// * It removes its directory from `PATH`, so that the name finds the real program.
/// * If stdout is no pipe, it only executes the program. The stdout of a check is a file, so a pipe means
///   that the program runs in a pipeline or a substitution.
/// * Otherwise it runs the program, appends `CODE NAME ARGUMENTS` and a NUL byte to the file `.exits`, and
///   exits with the same code.
const WRAPPER: &str = r#"#!/bin/sh
PATH=${PATH%%"${0%/*}:"*}${PATH#*"${0%/*}:"}
[ -p /dev/stdout ] || exec "${0##*/}" "$@"
(exec "${0##*/}" "$@")
set -- $? "${0##*/}" "$@"
printf '%s\000' "$*" >>"${0%/*}/.exits"
exit "$1"
"#;

/// The wrappers of one run of a script. They are removed when this is dropped.
pub struct Wrappers(TempDir);

impl Wrappers {
    /// Makes a command use wrappers; `None` if it is no script of a shell, or they cannot be created.
    pub fn install(command: &mut Command) -> Option<Wrappers> {
        let script = script_of(command)?;
        let path = env::var("PATH").ok()?;
        let directory = TempDir::with_prefix("tribunal-check-").ok()?;

        // A shell writes the file, and not this process. If another thread forked meanwhile, its child would
        // inherit the open file, and Linux refuses to execute a file that is open for writing (`ETXTBSY`).
        let wrapper = directory.path().join(".wrapper");
        Command::new("/bin/sh")
            .args(["-c", r#"printf %s "$1" >"$0""#])
            .arg(&wrapper)
            .arg(WRAPPER)
            .status()
            .ok()?;
        fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o700)).ok()?;

        // Each word of the script that names a program in `PATH` gets a link to the wrapper.
        let words = script
            .split(|character: char| !character.is_ascii_alphanumeric() && !"_-+./".contains(character));
        let names: BTreeSet<&str> = words.filter(|word| !word.contains('/')).collect();
        for name in names {
            // The wrapper takes itself out of `PATH`, so what starts the script must not be wrapped. `ls`
            // fails if there is nothing to list.
            if SHELLS.contains(&name) || name == "ls" || command.get_program() == name {
                continue;
            }
            if which::which(name).is_ok() {
                symlink(&wrapper, directory.path().join(name)).ok()?;
            }
        }

        command.env("PATH", format!("{}:{path}", directory.path().display()));
        Some(Wrappers(directory))
    }

    /// Describes a program that has failed, and was not repeated with success.
    pub fn failure(&self) -> Option<String> {
        let exits = fs::read(self.0.path().join(".exits")).ok()?;
        let exits = String::from_utf8_lossy(&exits);

        // Only the last exit of each query counts. A query that differs only in numbers may be the same one
        // at the next node.
        let mut last_exits = BTreeMap::new();
        for exit in exits.split_terminator('\0') {
            if let Some((code, call)) = exit.split_once(' ') {
                let query = call.replace(|character: char| character.is_ascii_digit(), "");
                last_exits.insert(query, Exit { code, call });
            }
        }

        let exit = last_exits.into_values().find(Exit::is_failure)?;
        Some(format!("{} exited with {} in a pipe or a substitution", exit.program(), exit.code))
    }
}

/// What a wrapper has recorded of one run of a program.
struct Exit<'e> {
    code: &'e str,
    /// The name of the program and its arguments.
    call: &'e str,
}

impl Exit<'_> {
    fn program(&self) -> &str {
        self.call.split(' ').next().unwrap_or_default()
    }

    fn is_failure(&self) -> bool {
        // `xargs` exits with 123 if its command has exited with 1.
        let is_result =
            ["1", "123"].contains(&self.code) && self.call.split(' ').any(|word| COMPARISONS.contains(&word));
        // A reader such as `head` has closed the pipe: 141 is 128 + SIGPIPE, and curl exits with 23 after a
        // failed write.
        let is_cut_off = self.code == "141" || self.program() == "curl" && self.code == "23";
        self.code != "0" && !is_result && !is_cut_off
    }
}

/// Returns the words of a command and the files that they name, if a shell runs it.
fn script_of(command: &Command) -> Option<String> {
    let directory = command.get_current_dir().unwrap_or(Path::new("."));
    let words: Vec<&str> = [command.get_program()]
        .into_iter()
        .chain(command.get_args())
        .filter_map(|word| word.to_str())
        .collect();

    let program = read_script(&directory.join(words.first()?)).unwrap_or_default();
    let interpreter = program.lines().next().and_then(|line| line.strip_prefix("#!")).unwrap_or_default();
    if !words.iter().copied().chain(interpreter.split(' ')).any(is_shell) {
        return None;
    }

    let mut script = words.join("\n");
    for word in words {
        if let Some(text) = read_script(&directory.join(word)) {
            script.push('\n');
            script.push_str(&text);
        }
    }
    Some(script)
}

/// Returns the text of a file, if it is small enough to be a script.
fn read_script(path: &Path) -> Option<String> {
    let metadata = fs::metadata(path).ok()?;
    if !metadata.is_file() || metadata.len() > MAX_SCRIPT {
        return None;
    }
    fs::read_to_string(path).ok()
}

fn is_shell(word: &str) -> bool {
    word.rsplit('/').next().is_some_and(|name| SHELLS.contains(&name))
}

fn pattern(text: &str) -> Regex {
    Regex::new(&format!("(?i-u){text}")).expect("the pattern is constant")
}

/// Returns whether a program reports that its reader, such as `head`, has ended before it. Its other errors
/// follow from that.
pub fn has_broken_pipe(errors: &str) -> bool {
    static BROKEN_PIPE: LazyLock<Regex> = LazyLock::new(|| pattern(r"broken ?pipe|\bEPIPE\b|curl: \(23\)"));
    BROKEN_PIPE.is_match(errors)
}

/// Returns the last line of a standard error that reports an error, and not a warning or a count of zero.
pub fn error_line(errors: &str) -> Option<&str> {
    static ERROR: LazyLock<Regex> = LazyLock::new(|| {
        pattern(concat!(
            r"(error|exception)\b|^curl: \(|\b(status|http)[ :=]*[45]\d\d\b|",
            r"\b(err|fatal|panic|failed|refused|denied|unreachable|timed out|not found|no such|(not|doesn't) exist|",
            r"cannot|can't|could not|couldn't|unable to)\b",
        ))
    });
    static HARMLESS: LazyLock<Regex> = LazyLock::new(|| {
        pattern(concat!(
            r"warn|deprecat|\b(notice|note|info|debug|hint|ignored|ignoring|retrying)\b|",
            r"\b(0|no|without) (error|failed)|(error|failed)[:=] ?0\b|",
            // Quoted source code, the trace of a shell, and well-known complaints of Java, Perl and psql.
            r"^[\s+]|^slf4j|locale|could not change directory",
        ))
    });
    errors.lines().rfind(|line| ERROR.is_match(line) && !HARMLESS.is_match(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_told_from_warnings() {
        for line in [
            "ERROR:  relation \"ordres\" does not exist",
            "curl: (52) Empty reply from server",
            "sh: 1: psqll: not found",
            "KeyError: 'orders'",
            "the table ordres does not exist",
            "unexpected status 404",
            "Could not connect to Redis at 10.0.0.1:6379: Connection refused",
        ] {
            assert_eq!(error_line(&format!("first\n{line}\nlast\n")), Some(line));
        }
        for text in [
            "mysql: [Warning] Using a password on the command line interface can be insecure.",
            "q.py:3: DeprecationWarning: this will be an error\n  raise_error(1)",
            "WARNING: could not load the history file",
            "could not change directory to \"/root\": Permission denied",
            "checked 12 rows, 0 failed, 0 errors",
            "+ grep error",
        ] {
            assert_eq!(error_line(text), None, "{text}");
        }
    }
}

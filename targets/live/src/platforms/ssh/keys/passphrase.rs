//! Passphrases of private keys: from the environment, or prompted for as ssh(1) does, once for each key.

use nix::sys::signal::{Signal, raise};
use nix::sys::termios::{LocalFlags, SetArg, tcgetattr, tcsetattr};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// How many wrong passphrases are accepted, as in ssh.
const ATTEMPTS: usize = 3;

/// What a terminal sends for the keys that end or edit a line.
const CTRL_C: u8 = 3;
const CTRL_D: u8 = 4;
const BACKSPACE: u8 = 8;
const CTRL_U: u8 = 21;
const DELETE: u8 = 127;

/// For each key file, the passphrase that decrypted it; `None` if the user was prompted in vain. The lock is
/// held during a prompt, so that other threads wait for its result.
static ACCEPTED_PHRASES: Mutex<BTreeMap<PathBuf, Option<String>>> = Mutex::new(BTreeMap::new());

/// The error of an attempt to use a key ([`with_passphrase`]) with a passphrase that does not decrypt it.
#[derive(Debug, PartialEq, Eq)]
pub struct WrongPassphrase;

/// Calls `attempt` with passphrases for a key until one decrypts it, and returns the result. `given` is tried
/// first. Then the user is prompted, if `may_ask` is set.
///
/// # Errors
/// If none decrypts it: how to provide one.
pub fn with_passphrase<T>(
    key: &Path,
    given: Option<&str>,
    may_ask: bool,
    mut attempt: impl FnMut(&str) -> Result<T, WrongPassphrase>,
) -> Result<T, String> {
    let mut known = ACCEPTED_PHRASES.lock();
    let before = known.get(key).cloned();
    let first =
        before.iter().flatten().map(String::as_str).chain(given).find_map(|phrase| attempt(phrase).ok());
    if let Some(done) = first {
        return Ok(done);
    }
    let mut why =
        if given.is_some() { "the given passphrase does not decrypt it" } else { "it needs a passphrase" };
    if may_ask && before != Some(None) {
        let prompt = format!("Enter passphrase for key '{}': ", key.display());
        for _ in 0..ATTEMPTS {
            let Some(phrase) = prompt_user(&prompt).filter(|phrase| !phrase.is_empty()) else { break };
            if let Ok(done) = attempt(&phrase) {
                known.insert(key.to_owned(), Some(phrase));
                return Ok(done);
            }
            why = "the given passphrase does not decrypt it";
        }
        known.insert(key.to_owned(), None);
    }
    Err(format!("{why}: run ssh-add {}, or set TRIBUNAL_SSH_PASSPHRASE", key.display()))
}

/// Prompts for a secret with the program in `SSH_ASKPASS` or on the terminal, under the same conditions as
/// ssh.
fn prompt_user(prompt: &str) -> Option<String> {
    let has_display = variable("DISPLAY").or(variable("WAYLAND_DISPLAY")).is_some();
    let (program_first, may_use_program) = match variable("SSH_ASKPASS_REQUIRE").as_deref() {
        Some("force") => (true, true),
        Some("prefer") => (has_display, has_display),
        Some("never") => (false, false),
        _ => (false, has_display),
    };
    if !program_first && let Ok(terminal) = OpenOptions::new().read(true).write(true).open("/dev/tty") {
        return prompt_on_terminal(terminal, prompt);
    }
    if !may_use_program {
        return None;
    }
    prompt_by_program(&variable("SSH_ASKPASS")?, prompt)
}

/// Returns an environment variable, unless it is empty.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn prompt_by_program(program: &str, prompt: &str) -> Option<String> {
    let output = Command::new(program).arg(prompt).stdin(Stdio::null()).stderr(Stdio::inherit()).output();
    let output = output.ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim_end_matches(['\r', '\n']).to_owned())
}

/// Reads a line from the terminal without echo.
fn prompt_on_terminal(mut terminal: File, prompt: &str) -> Option<String> {
    let before = tcgetattr(&terminal).ok()?;
    let mut silent = before.clone();
    // Read byte by byte, including Ctrl-C, so that the terminal's echo is restored in every case.
    silent.local_flags.remove(LocalFlags::ECHO | LocalFlags::ICANON | LocalFlags::ISIG);
    tcsetattr(&terminal, SetArg::TCSAFLUSH, &silent).ok()?;
    let _shown = terminal.write_all(prompt.as_bytes());

    let mut phrase = Vec::new();
    let mut byte = [0];
    let is_complete = loop {
        match terminal.read(&mut byte) {
            Ok(1) => match byte[0] {
                b'\r' | b'\n' => break true,
                CTRL_C => break false,
                CTRL_D if phrase.is_empty() => break false,
                BACKSPACE | DELETE => {
                    phrase.pop();
                }
                CTRL_U => phrase.clear(),
                letter => phrase.push(letter),
            },
            Err(why) if why.kind() == std::io::ErrorKind::Interrupted => {}
            _ => break false,
        }
    };

    let _shown = terminal.write_all(b"\n");
    let _restored = tcsetattr(&terminal, SetArg::TCSAFLUSH, &before);
    // The terminal did not turn Ctrl-C into a signal, so raise it now that the terminal is restored.
    if byte[0] == CTRL_C {
        let _ends = raise(Signal::SIGINT);
    }
    if is_complete { String::from_utf8(phrase).ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_passphrase_is_used_if_it_decrypts_the_key() {
        let key = Path::new("/nowhere/key");
        let open = |phrase: &str| if phrase == "sesame" { Ok(()) } else { Err(WrongPassphrase) };
        let why = with_passphrase(key, None, false, open).unwrap_err();
        assert!(why.contains("needs a passphrase") && why.contains("ssh-add /nowhere/key"), "{why}");
        let why = with_passphrase(key, Some("other"), false, open).unwrap_err();
        assert!(why.contains("does not decrypt it") && why.contains("TRIBUNAL_SSH_PASSPHRASE"), "{why}");
        assert_eq!(with_passphrase(key, Some("sesame"), false, open), Ok(()));
    }
}

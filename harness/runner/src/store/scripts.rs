//! The copies of the files that a definition names. Portable files have them, and so do the runs that repeat
//! such a file.
//!
//! A copy has a placeholder such as `…DB_PASSWORD…` for each secret, so programs cannot use it as it is. A
//! replay [restores](restore) the files in a temporary directory, with the secrets from the environment.

use super::files;
use super::portable::{UNPACKED, is_file_of_run, is_unpacked};
use super::run_directory::DEFINITION_FILE;
use crate::spec::named_files::{self, NamedFile};
use crate::spec::secret_forms::is_secret;
use crate::spec::secrets::{self, has_placeholder};
use cluster::HarnessError;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use systems::Definition;
use tempfile::TempDir;

/// The texts of files, by their paths below the directory of their definition.
pub type Scripts = BTreeMap<String, String>;

/// The file beside a restored definition that has its scripts with their placeholders.
const HIDDEN_FILE: &str = "hidden-scripts.json";

/// The prefix of the variables that supply the whole text of a file.
const FILE_PREFIX: &str = "TRIBUNAL_FILE_";

/// Returns the files that the definition at this path names, without their secrets. `text` is its text.
pub fn without_secrets(definition: &Path, text: &str) -> Scripts {
    if is_copy(definition) {
        let secrets = secrets::known();
        let copies = of_copy(definition, text).into_iter();
        return copies.map(|(name, text)| (name, secrets.hidden(&text))).collect();
    }

    let Ok(definition) = definition.canonicalize() else { return Scripts::new() };
    named(&definition, text).map(|(name, file)| (name.clone(), hidden(&name, &file))).collect()
}

/// Returns the files that a definition names if it is the copy in a recorded run; otherwise none. `text` is
/// its text.
pub fn of_copy(definition: &Path, text: &str) -> Scripts {
    if !is_copy(definition) {
        return Scripts::new();
    }
    before_restoring(definition)
        .unwrap_or_else(|| named(definition, text).map(|(name, file)| (name, file.text)).collect())
}

/// Copies the files of a definition into the directory of a new run, if the definition is a copy itself. The
/// directory of a portable file that is being repeated will be removed.
///
/// # Errors
/// If they cannot be written, or if the programs of the run would read placeholders in them.
pub fn copy_into_run(definition: &Path, text: &str, run: &Path) -> Result<(), HarnessError> {
    if !is_copy(definition) {
        return Ok(());
    }
    if before_restoring(definition).is_none()
        && let Some((name, _)) = of_copy(definition, text).iter().find(|(_, text)| has_placeholder(text))
    {
        let why = format!("the copy of {name} beside it lacks its secrets");
        return Err(HarnessError::new(format!("test {}", definition.display()), why)
            .advise("Give its directory to `tribunal replay`, which takes them from the environment."));
    }
    write(&without_secrets(definition, text), run)
        .map_err(|error| HarnessError::new(format!("copy the scripts to {}", run.display()), error))
}

/// Writes a definition and its files into a temporary directory, with the secrets for their placeholders.
/// Returns `None` if the files can be used where they are.
///
/// # Errors
/// If the environment lacks a secret, or the files cannot be written.
pub fn restore(definition: &Path) -> Result<Option<TempDir>, String> {
    if !is_copy(definition) {
        return Ok(None);
    }
    let text = files::read_text(&definition.with_file_name("."), DEFINITION_FILE);
    let text = text.map_err(|error| error.to_string())?;
    let copies = of_copy(definition, &text);
    if !copies.values().any(|text| has_placeholder(text)) {
        return Ok(None);
    }

    // One error names the variables of all files.
    let all: Vec<&str> = copies.values().chain([&text]).map(String::as_str).collect();
    secrets::revealed(&all.join("\n"))?;

    let mut whole = Scripts::new();
    for (name, text) in &copies {
        whole.insert(name.clone(), secrets::revealed(text)?);
    }
    write_restored(&text, &whole, &copies).map(Some).map_err(|error| error.to_string())
}

fn write_restored(definition: &str, whole: &Scripts, copies: &Scripts) -> io::Result<TempDir> {
    // Other users may read the secrets only if a process runs as another user.
    let has_user = Definition::parse(definition, None)
        .is_ok_and(|parsed| parsed.processes.iter().any(|process| process.user.is_some()));
    let permissions = Permissions::from_mode(if has_user { 0o755 } else { 0o700 });
    let directory = tempfile::Builder::new().prefix(UNPACKED).permissions(permissions).tempdir()?;

    files::replace_unmasked(directory.path(), DEFINITION_FILE, definition)?;
    files::replace_unmasked(directory.path(), HIDDEN_FILE, serde_json::to_vec(copies)?)?;
    write(whole, directory.path())?;
    Ok(directory)
}

/// Writes the files that a definition names into a directory.
///
/// # Errors
/// If they cannot be written.
pub fn write(scripts: &Scripts, directory: &Path) -> io::Result<()> {
    for (name, text) in scripts.iter().filter(|(name, _)| can_be_script(name)) {
        files::create_directory(directory, Path::new(name).parent().unwrap_or(Path::new("")))?;
        files::replace_unmasked(directory, name, text)?;
        if text.starts_with("#!") {
            fs::set_permissions(directory.join(name), Permissions::from_mode(0o755))?;
        }
    }
    Ok(())
}

/// Returns whether a definition is the copy in a run or in a portable file.
pub fn is_copy(definition: &Path) -> bool {
    is_unpacked(definition)
        || (definition.ends_with(DEFINITION_FILE) && definition.with_file_name("test.json").is_file())
}

/// Returns the files of a restored definition as they were stored; `None` for any other definition.
fn before_restoring(definition: &Path) -> Option<Scripts> {
    if !is_unpacked(definition) {
        return None;
    }
    serde_json::from_slice(&files::read(definition.parent()?, HIDDEN_FILE).ok()?).ok()
}

/// Returns the files beside a definition that its text names.
fn named(definition: &Path, text: &str) -> impl Iterator<Item = (String, NamedFile)> {
    let home = definition.with_file_name(".").canonicalize();
    let files = home.map(|home| named_files::of(text, &home)).unwrap_or_default();
    files.into_iter().filter(|(name, _)| can_be_script(name))
}

/// Returns whether a path stays below its directory, and is not that of a file of the run.
fn can_be_script(name: &str) -> bool {
    named_files::is_below(name) && !is_file_of_run(name) && name != HIDDEN_FILE
}

/// Returns the text of a file with placeholders for its secrets. All of a private file counts as secret.
fn hidden(name: &str, file: &NamedFile) -> String {
    if file.is_private {
        return with_hidden_values(&file.text).unwrap_or_else(|| hidden_as_a_whole(name, &file.text));
    }

    let text = secrets::known().hidden(&file.text);
    if !name.ends_with(".env") && !name.contains(".env.") {
        return text;
    }

    // A password that is a common word cannot be searched for, but here its name shows it.
    let mut hidden = String::new();
    for line in text.split_inclusive('\n') {
        match Assignment::of(line) {
            Some(found) if is_secret(found.name, found.value) && !found.value.contains(['…', '$']) => {
                hidden += &found.hidden();
            }
            _ => hidden += line,
        }
    }
    hidden
}

/// Returns one placeholder for the text of a file. The line end stays, because `$(cat FILE)` removes it.
fn hidden_as_a_whole(name: &str, text: &str) -> String {
    let name = crate::spec::passwords::variable("", name);
    let content = text.trim_end_matches('\n');
    if content.is_empty() {
        return text.to_owned();
    }
    format!("…{FILE_PREFIX}{}…{}", name.trim_start_matches('_'), &text[content.len()..])
}

/// Returns the assignments of a file such as `.env`, with a placeholder for each value; `None` if the file
/// has other lines than assignments and comments.
fn with_hidden_values(text: &str) -> Option<String> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| Some(Assignment::of(line)?.hidden())).collect()
}

/// A line such as `export NAME="value" # comment`.
struct Assignment<'l> {
    /// All that precedes `=`.
    left: &'l str,
    name: &'l str,
    /// The quotation mark around the value; empty if it has none.
    quote: &'l str,
    value: &'l str,
}

impl Assignment<'_> {
    /// Reads a line; `None` unless it assigns a whole value to a name that a placeholder can have.
    fn of(line: &str) -> Option<Assignment<'_>> {
        let (left, right) = line.trim().split_once('=')?;
        let name = left.strip_prefix("export ").unwrap_or(left);
        // A key in Base32 or Base64 looks like a name without a value.
        if right.trim_matches('=').is_empty() || !has_placeholder(&format!("…{name}…")) {
            return None;
        }

        Some(match ["\"", "'"].into_iter().find(|quote| right.starts_with(quote)) {
            Some(quote) => Assignment { left, name, quote, value: right[1..].split_once(quote)?.0 },
            None => Assignment { left, name, quote: "", value: right.split(" #").next()? },
        })
    }

    /// Returns the line with a placeholder for its value.
    fn hidden(&self) -> String {
        let Assignment { left, name, quote, .. } = self;
        format!("{left}={quote}…{name}…{quote}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn private(name: &str, text: &str) -> String {
        hidden(name, &NamedFile { text: text.to_owned(), is_private: true })
    }

    fn public(name: &str, text: &str) -> String {
        hidden(name, &NamedFile { text: text.to_owned(), is_private: false })
    }

    #[test]
    fn a_script_stays_in_its_directory_and_replaces_no_file_of_the_run() {
        for name in ["../x", "/etc/x", "a/../../x", "test.json", "./test.json", "", HIDDEN_FILE] {
            assert!(!can_be_script(name), "{name}");
        }
    }

    #[test]
    fn no_value_of_a_private_file_is_kept() {
        assert_eq!(
            private(".env", "# was: old\r\nexport STRIPE='sk 1' # live\r\n\r\nPORT=7000"),
            "export STRIPE='…STRIPE…'\nPORT=…PORT…\n"
        );
        for text in ["MZXW6YTB====\n", "KEY=\"first\nSECOND=line\"\n", "user = ann\n", "word\n"] {
            assert_eq!(private("keys/.login", text), "…TRIBUNAL_FILE_KEYS__LOGIN…\n", "{text}");
        }
    }

    #[test]
    fn a_common_password_is_hidden_where_its_name_shows_it() {
        let others = "# The login\nDB_USER=postgres\nOLD_PASSWORD=${DB_PASSWORD}\nUSE_TOKEN=off # for now\n";
        let text = format!("DB_PASSWORD=postgres\n{others}");
        assert_eq!(public("deploy/.env", &text), format!("DB_PASSWORD=…DB_PASSWORD…\n{others}"));
        assert_eq!(public("server.py", &text), text);
    }
}

//! The working directory of a process, and the paths by which it still finds its program and its scripts.

use crate::definition::sections::Process;
use crate::variables::Variables;
use std::borrow::Cow;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The extensions of files that an interpreter runs.
const SCRIPTS: [&str; 15] =
    ["bash", "cjs", "dll", "exs", "jar", "java", "js", "lua", "mjs", "php", "pl", "py", "rb", "sh", "ts"];

/// Returns the directory in which the commands of a process run.
///
/// # Errors
/// If `directory` is not a valid template.
pub fn of<'v>(process: &Process, variables: &'v Variables) -> Result<Cow<'v, Path>, String> {
    match &process.directory {
        Some(directory) => Ok(Cow::Owned(variables.home.join(variables.render(directory)?))),
        None => Ok(Cow::Borrowed(&variables.home)),
    }
}

/// Returns the program and the arguments of a command of a process.
///
/// # Errors
/// If the command is not a valid template.
pub fn words(process: &Process, command: &[String], variables: &Variables) -> Result<Vec<String>, String> {
    let words = variables.render_all(command)?;
    match process.directory {
        Some(_) => Ok(with_programs_of(&variables.home, words)),
        None => Ok(words),
    }
}

/// Returns the words of a command with absolute paths for the programs and scripts that are in `home`, the
/// directory of the definition.
///
/// Other files keep their relative paths. An earlier run may have left a data file in `home`, and the
/// process must not get that one.
fn with_programs_of(home: &Path, mut words: Vec<String>) -> Vec<String> {
    for word in &mut words {
        let path = home.join(word.trim_start_matches("./"));
        if Path::new(word).is_relative() && is_program(word, &path) {
            *word = path.display().to_string();
        }
    }
    words
}

/// Returns whether a word names the program or script at `path`. A plain word such as `server` may mean
/// anything, even if a program has that name.
fn is_program(word: &str, path: &Path) -> bool {
    let Ok(file) = path.metadata() else { return false };
    let is_script = path.extension().is_some_and(|ending| SCRIPTS.iter().any(|known| ending == *known));
    let is_executable = file.permissions().mode() & 0o111 != 0;
    file.is_file() && (is_script || (is_executable && word.contains('/')))
}

/// Returns the advice for a command that has failed outside `home`. It names a file there that the command
/// may have missed.
pub fn advice(process: &str, home: &Path, words: &[String]) -> String {
    let mut names = words.iter().flat_map(|word| word.split([' ', '\n', '=', ';']));
    let missed = names.find(|name| {
        let is_name = name.contains(char::is_alphanumeric) && Path::new(name).is_relative();
        is_name && home.join(name).exists()
    });
    let name = missed.map_or("FILE", |name| name.trim_start_matches("./"));
    format!(
        "{process} runs in its `directory`, not beside the definition; for a file there, write \
         {{{{ home }}}}/{name}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    fn project() -> tempfile::TempDir {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("bin")).unwrap();
        for name in ["server", "bin/tool", "server.py", "state.log", "kv.conf"] {
            fs::write(home.path().join(name), "").unwrap();
        }
        for name in ["server", "bin/tool"] {
            fs::set_permissions(home.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
        home
    }

    #[test]
    fn only_programs_and_scripts_are_taken_from_beside_the_definition() {
        let home = project();
        for (written, expected) in [
            ("./server --role server --log ./state.log .", "HOME/server --role server --log ./state.log ."),
            ("python3 -u server.py state.log other.py", "python3 -u HOME/server.py state.log other.py"),
            ("env A=b bin/tool ./bin /bin/sh", "env A=b HOME/bin/tool ./bin /bin/sh"),
        ] {
            let found = with_programs_of(home.path(), words(written)).join(" ");
            assert_eq!(found.replace(home.path().to_str().unwrap(), "HOME"), expected);
        }
    }

    #[test]
    fn the_advice_names_a_file_that_is_beside_the_definition() {
        let home = project();
        assert!(advice("kv", home.path(), &words("kv . --config=./kv.conf")).ends_with("{{ home }}/kv.conf"));
        assert!(advice("kv", home.path(), &words("python3 -m kv")).ends_with("{{ home }}/FILE"));
    }
}

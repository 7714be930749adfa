//! The environment of servers in virtual time.
//!
//! Even the length of a variable that a program never reads moves its garbage collections, and so changes the
//! run. Programs therefore get only the variables that they probably need.

use super::paths::is_of_path;
use linux::virtual_time::HOME;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::path::Path;

/// The names of the variables through which programs and their libraries are found.
const NAMES: [&str; 7] =
    ["PATH", "CLASSPATH", "JAVA_HOME", "NODE_PATH", "PERL5LIB", "RUBYLIB", "VIRTUAL_ENV"];
/// The name prefixes of further such variables.
const PREFIXES: [&str; 4] = ["GEM_", "LD_", "PYTHON", "ERL_"];

/// The values that programs get in place of the user's.
const FIXED: [(&str, &str); 4] = [
    ("HOME", HOME),
    ("LANG", "C.UTF-8"),
    ("TZ", "UTC"),
    // Otherwise the first run would change what later ones read.
    ("PYTHONDONTWRITEBYTECODE", "1"),
];

pub type Variables = BTreeMap<OsString, OsString>;

/// Returns the variables of `all` that nodes inherit: search paths, and variables that `text` names. `text`
/// is the definition with its scripts. `HOME` is inherited only if `text` names an existing path below it.
pub fn inherited(all: &Variables, text: &str) -> Variables {
    let words: BTreeSet<&str> =
        text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_').collect();
    let mut needed = all.clone();
    needed.retain(|name, _| name.to_str().is_some_and(|name| is_search_path(name) || words.contains(name)));
    needed.retain(|name, value| name != "HOME" || needs_files_in(Path::new(value), text));

    // Python looks for the packages of `pip install --user` below the home directory.
    if let Some(home) = all.get(OsStr::new("HOME")) {
        let base = Path::new(home).join(".local");
        if base.join("lib").is_dir() && text.contains("python") {
            needed.entry("PYTHONUSERBASE".into()).or_insert(base.into());
        }
    }
    needed
}

/// Returns whether programs or their libraries are found by this variable.
fn is_search_path(name: &str) -> bool {
    NAMES.contains(&name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns whether a text names something that is in the user's home directory, such as `$HOME/bin/server`.
fn needs_files_in(home: &Path, text: &str) -> bool {
    for prefix in ["$HOME/", "${HOME}/", "$HOME\"/", "${HOME}\"/"] {
        for rest in text.split(prefix).skip(1) {
            let path = rest.split(|letter| !is_of_path(letter)).next().unwrap_or_default();
            if path.contains(char::is_alphanumeric) && home.join(path).exists() {
                return true;
            }
        }
    }
    false
}

/// Returns whether a variable passes a password to a repeated run. The controller needs such variables.
pub fn has_password(name: &OsStr) -> bool {
    ["TRIBUNAL_SET_", "TRIBUNAL_CLIENT_", "TRIBUNAL_SECRET_"]
        .iter()
        .any(|prefix| name.to_string_lossy().starts_with(prefix))
}

/// Returns `variables`, plus each variable of [`FIXED`] that is not among them.
pub fn completed(variables: Variables) -> Vec<(OsString, OsString)> {
    let fixed = FIXED.into_iter().map(|(name, value)| (name.into(), value.into()));
    fixed.chain(variables).collect::<Variables>().into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_home_directory_is_the_real_one_only_if_something_in_it_is_named() {
        let all = Variables::from([("HOME".into(), "/usr".into())]);
        for text in ["# HOME", "cd $HOME", "touch $HOME/new $HOME/$name", "$JAVA_HOME/bin HOME"] {
            assert!(inherited(&all, text).is_empty(), "{text}");
        }
        for text in ["$HOME/bin/env a", "PATH=${HOME}/bin:$PATH", "\"$HOME\"/bin/env"] {
            assert_eq!(inherited(&all, text), all, "{text}");
        }
    }

    #[test]
    fn nodes_inherit_search_paths_and_what_their_definition_names() {
        let names = ["DATABASE_URL", "DATABASE", "GITHUB_RUN_ID", "LD_LIBRARY_PATH", "PATH", "USER"];
        let all = names.into_iter().map(|name| (name.into(), "value".into())).collect();
        let kept = inherited(&all, "start = ['sh', '-c', 'serve $DATABASE_URL']");
        assert_eq!(kept.into_keys().collect::<Vec<_>>(), ["DATABASE_URL", "LD_LIBRARY_PATH", "PATH"]);
    }
}

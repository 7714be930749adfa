//! Which code a recorded run is repeated with: today's files of the user, or the copies in the run.

use crate::spec::TestSpec;
use crate::store::portable;
use std::fmt::{self, Display, Formatter};
use std::path::{Path, PathBuf};

/// The code with which a recorded run is repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Code {
    /// A system that Tribunal describes itself, with its planted bug.
    BuiltIn(String, Option<String>),
    /// The definition at this path, with the files beside it.
    Today(PathBuf),
    /// The copies in the run, because the definition is not at its `original` path. The first of the `files`
    /// is always the definition, and the others are its scripts.
    Packed { original: String, files: Vec<String> },
}

impl Code {
    /// Returns the code of a test whose system is on this machine.
    pub fn of(spec: &TestSpec) -> Code {
        let system = Path::new(&spec.system);
        if portable::is_path(&spec.system) {
            Code::Today(system.canonicalize().unwrap_or_else(|_| system.to_owned()))
        } else {
            Code::BuiltIn(spec.system.clone(), spec.bug.clone())
        }
    }

    /// Returns whether old copies of programs run. A definition alone starts the programs that are installed
    /// today.
    pub fn is_outdated(&self) -> bool {
        matches!(self, Code::Packed { files, .. } if files.len() > 1)
    }
}

impl Display for Code {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Code::BuiltIn(name, None) => write!(f, "today's {name}, as it is on this machine"),
            Code::BuiltIn(name, Some(bug)) => {
                write!(f, "today's {name} with the planted bug {bug} (--no-bug leaves it out)")
            }
            Code::Today(path) => write!(f, "today's files of {}", path.display()),
            Code::Packed { original, files } => write!(
                f,
                "the packed copy of {}, NOT today's files: {original} is not here; run this command in its repository",
                files.join(", ")
            ),
        }
    }
}

/// Finds today's version of a definition that the run at `run` has recorded with this path.
///
/// The test may have been started in another directory of the repository, or in another checkout. Directories
/// above the repository are not searched, since others may write to them.
pub fn find(recorded: &Path, run: &Path) -> Option<PathBuf> {
    if recorded.is_relative() && recorded.exists() {
        return Some(recorded.to_owned());
    }
    let working_directory = std::env::current_dir().ok();
    let beside_run = run.canonicalize().ok().and_then(|run| Some(run.parent()?.to_owned()));

    let mut candidates = Vec::new();
    for start in [working_directory, beside_run].into_iter().flatten() {
        candidates.extend(candidates_from(&start, recorded));
    }
    candidates.push(recorded.to_owned());
    candidates.into_iter().find(|path| path.exists())
}

/// Returns the paths that a recorded one may stand for in the repository of the directory `start`.
fn candidates_from(start: &Path, recorded: &Path) -> Vec<PathBuf> {
    let root = start.ancestors().find(|directory| directory.join(".git").exists());
    if recorded.is_relative() {
        let top = root.unwrap_or(start);
        let directories = start.ancestors().take_while(|directory| directory.starts_with(top));
        return directories.map(|directory| directory.join(recorded)).collect();
    }

    // The path from the root of the original checkout is a suffix of the absolute path, so try each suffix.
    let Some(root) = root else { return Vec::new() };
    let parts: Vec<_> = recorded.iter().collect();
    (0..parts.len()).map(|skipped| root.join(parts[skipped..].iter().collect::<PathBuf>())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_definition_is_found_in_the_repository_of_the_file_and_not_above_it() {
        let home = tempfile::tempdir().unwrap();
        let root = home.path().canonicalize().unwrap().join("repository");
        for file in [".git/HEAD", "app/shop-1.toml", "bugs/lost.tribunal", "../shop-2.toml"] {
            fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
            fs::write(root.join(file), "").unwrap();
        }
        let found = |path: &str| find(Path::new(path), &root.join("bugs/lost.tribunal"));
        assert_eq!(found("app/shop-1.toml"), Some(root.join("app/shop-1.toml")));
        assert_eq!(found("/builds/17/app/shop-1.toml"), Some(root.join("app/shop-1.toml")));
        assert_eq!(found("shop-2.toml"), None);
    }
}

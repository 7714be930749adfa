//! Finds the text files that a definition names, such as its scripts, its `.env` and its Compose file.
//!
//! A command may name a file in any of its words, so each word that is the path of a file counts.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path};

/// The size of the largest file that is read, in bytes.
const MAX_SIZE: u64 = 1 << 20;

/// The permission bit that lets every user read a file.
const READABLE_BY_ALL: u32 = 0o004;

/// A text file below the directory of a definition.
pub struct NamedFile {
    /// Its contents.
    pub text: String,
    /// Whether some users may not read it, as is usual for keys.
    pub is_private: bool,
}

/// Returns the files below the directory `home` that the text of a definition names, with the scripts that
/// these import and the files of their Compose projects. The keys are their paths below `home`.
pub fn of(definition: &str, home: &Path) -> BTreeMap<String, NamedFile> {
    collect(definition, home, |path, text| [imports(path, text), of_compose_file(path, text)].concat())
}

/// Returns the names of the files that every user may read, and that a definition names or its scripts
/// import.
pub fn scripts(definition: &str, home: &Path) -> Vec<String> {
    let files = collect(definition, home, imports);
    files.into_iter().filter(|(_, file)| !file.is_private).map(|(name, _)| name).collect()
}

/// Returns whether a path stays below its directory.
pub fn is_below(name: &str) -> bool {
    !name.is_empty() && Path::new(name).components().all(|part| matches!(part, Component::Normal(_)))
}

/// Reads the files that a definition names, and those that each of them `refers_to`.
fn collect(
    definition: &str,
    home: &Path,
    refers_to: fn(&Path, &str) -> Vec<String>,
) -> BTreeMap<String, NamedFile> {
    let mut files = BTreeMap::new();
    let mut names: Vec<String> = names_in(definition).map(str::to_owned).collect();
    while let Some(name) = names.pop() {
        if is_below(&name)
            && !files.contains_key(&name)
            && let Some(file) = read(&home.join(&name))
        {
            names.extend(refers_to(Path::new(&name), &file.text));
            files.insert(name, file);
        }
    }
    files
}

/// Returns the words of a text that may be relative paths.
fn names_in(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words = lines.flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && !"._-+/".contains(c)));
    // `./kv.py`, and the end of `{{ home }}/kv.py`.
    words.map(|word| word.trim_start_matches("./").trim_start_matches('/'))
}

/// Reads a small text file, if no link leads to it.
fn read(path: &Path) -> Option<NamedFile> {
    let file = fs::metadata(path).ok()?;
    let has_no_link = path.canonicalize().is_ok_and(|real| real == path);
    if !has_no_link || !file.is_file() || file.len() > MAX_SIZE {
        return None;
    }
    let is_private = file.permissions().mode() & READABLE_BY_ALL == 0;
    Some(NamedFile { text: fs::read_to_string(path).ok()?, is_private })
}

/// Returns the paths of the files beside a script that it may import. They have the same extension.
fn imports(script: &Path, text: &str) -> Vec<String> {
    let Some(extension) = script.extension() else { return Vec::new() };
    let lines =
        text.lines().filter(|line| ["import", "require", "from "].iter().any(|word| line.contains(word)));
    let modules = lines.flat_map(names_in).filter(|module| !module.is_empty());
    modules
        .map(|module| script.with_file_name(module).with_extension(extension).display().to_string())
        .collect()
}

/// Returns the paths that a file may refer to if it is a Compose file, as in `env_file` and `secrets`.
fn of_compose_file(path: &Path, text: &str) -> Vec<String> {
    if !text.lines().any(|line| line.starts_with("services:") || line.starts_with("include:")) {
        return Vec::new();
    }
    let names = names_in(text).filter(|name| !name.is_empty()).chain([".env"]);
    names.map(|name| path.with_file_name(name).display().to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::Permissions;
    use tempfile::TempDir;

    #[test]
    fn only_text_files_below_the_definition_are_found() {
        let place = TempDir::new().unwrap();
        let home = place.path().canonicalize().unwrap().join("project");
        fs::create_dir_all(home.join("bin")).unwrap();
        for name in ["kv.py", "bin/client", "run.sh", "key.pem", "notes.md", "../outside.py"] {
            fs::write(home.join(name), "text").unwrap();
            let mode = if name == "key.pem" { 0o600 } else { 0o644 };
            fs::set_permissions(home.join(name), Permissions::from_mode(mode)).unwrap();
        }
        fs::write(home.join("server"), b"\x7fELF\xff").unwrap();
        std::os::unix::fs::symlink("../outside.py", home.join("link.py")).unwrap();
        let definition = "# See notes.md\nstart = ['kv.py', '{{ home }}/bin/client', './run.sh', '--key=key.pem', \
                          'server', '../outside.py', 'link.py']";
        assert_eq!(scripts(definition, &home), ["bin/client", "kv.py", "run.sh"]);
        assert!(of(definition, &home)["key.pem"].is_private);

        fs::write(home.join("kv.py"), "import lib\nprint('unused')").unwrap();
        fs::write(home.join("lib.py"), "from kv import unknown").unwrap();
        fs::write(home.join("unused.py"), "").unwrap();
        assert_eq!(scripts("start = ['kv.py']", &home), ["kv.py", "lib.py"]);
    }

    #[test]
    fn a_compose_file_brings_the_files_of_its_project() {
        let place = TempDir::new().unwrap();
        let home = place.path().canonicalize().unwrap();
        fs::create_dir(home.join("deploy")).unwrap();
        for name in [".env", "app.env", "login.txt", "unused.env"] {
            fs::write(home.join("deploy").join(name), "").unwrap();
        }
        let compose = "services:\n  app:\n    env_file: app.env\nsecrets:\n  login: { file: ./login.txt }\n";
        fs::write(home.join("deploy/compose.yaml"), compose).unwrap();

        let names: Vec<_> = of("compose = 'deploy/compose.yaml'", &home).into_keys().collect();
        assert_eq!(names, ["deploy/.env", "deploy/app.env", "deploy/compose.yaml", "deploy/login.txt"]);
    }
}

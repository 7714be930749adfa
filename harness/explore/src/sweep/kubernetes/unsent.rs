//! Names the files beside a definition that its tests have here and lack in a pod. A test without them may
//! fail, or test something else.

use history::wording::first_few;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Directories that are not worth a warning: no test reads them, or they are regenerated when needed.
const NEEDLESS: [&str; 2] = [".git", "__pycache__"];
/// The number of names in a remark.
const SHOWN: usize = 8;

/// Returns up to two warnings: one for the files below `home` that are not in `sent`, and one for the
/// symbolic links that are sent without their targets.
pub fn remarks(home: &Path, sent: &BTreeSet<PathBuf>, store: &Path) -> Vec<String> {
    let store = store.canonicalize().unwrap_or_default();

    let mut missing = BTreeSet::new();
    let mut links = BTreeSet::new();
    let mut left = vec![home.to_owned()];
    while let Some(directory) = left.pop() {
        for path in fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()) {
            let name = path.strip_prefix(home).unwrap_or(&path).display().to_string();
            if !is_partly_sent(&path, sent) {
                let is_needless =
                    store.starts_with(&path) || NEEDLESS.iter().any(|name| path.ends_with(name));
                if !is_needless {
                    missing.insert(name + if path.is_dir() { "/" } else { "" });
                }
            } else if path.is_symlink() {
                if let Ok(target) = path.canonicalize()
                    && !is_partly_sent(&target, sent)
                {
                    links.insert(format!("{name} to {}", target.display()));
                }
            } else if path.is_dir() {
                left.push(path);
            }
        }
    }

    let home = home.display();
    let mut remarks = Vec::new();
    if !missing.is_empty() {
        let names = first_few(&missing, SHOWN);
        remarks.push(format!(
            "from {home}, the pods do not get {names}; docs/guides/sweeps.md says what is sent"
        ));
    }
    if !links.is_empty() {
        let links = first_few(&links, SHOWN);
        remarks.push(format!(
            "these links in {home} work in the pods only if the image has their targets: {links}"
        ));
    }
    remarks
}

/// Returns whether a path or anything below it is sent.
fn is_partly_sent(path: &Path, sent: &BTreeSet<PathBuf>) -> bool {
    // Paths are ordered by their components, so what is below a path follows it directly.
    sent.range(path.to_owned()..).next().is_some_and(|next| next.starts_with(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn what_is_not_sent_and_the_links_that_lead_to_it_are_named() {
        let project = tempfile::tempdir().unwrap();
        let home = project.path().canonicalize().unwrap();
        for file in
            ["kv.toml", "src/a.py", "src/b.py", "src.old/a.py", "target/server", ".git/HEAD", "store/run"]
                .map(|it| home.join(it))
        {
            fs::create_dir_all(file.parent().unwrap()).and_then(|()| fs::write(file, "")).unwrap();
        }
        symlink("src", home.join("inner"))
            .and_then(|()| symlink("target/server", home.join("outer")))
            .unwrap();
        let remarks = |sent: &str| {
            remarks(&home, &sent.split(' ').map(|it| home.join(it)).collect(), &home.join("store"))
        };

        let some = remarks("kv.toml src/a.py inner outer");
        assert!(some[0].contains("do not get src.old/, src/b.py, target/;"), "{some:?}");
        assert!(
            some[1].ends_with(&format!("targets: outer to {}/target/server", home.display())),
            "{some:?}"
        );
        assert!(remarks("kv.toml src/a.py src/b.py src.old/a.py target/server inner outer").is_empty());
    }
}

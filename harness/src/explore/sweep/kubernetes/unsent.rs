//! Names the files beside a definition that its tests have here and lack in a pod. A test without them may
//! fail, or test something else.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// What no test reads, or what is made again where it is needed.
const NEEDLESS: [&str; 2] = [".git", "__pycache__"];
/// The number of names in a remark.
const SHOWN: usize = 8;

/// Returns a sentence for what is not `sent` of the directory `home`, and one for the links that lead to
/// nothing that is sent.
pub fn remarks(home: &Path, sent: &BTreeSet<PathBuf>, store: &Path) -> Vec<String> {
    let store = store.canonicalize().unwrap_or_default();
    // Paths are ordered by their components, so what is below one follows it directly.
    let has_part = |path: &Path| sent.range(path.to_owned()..).next().is_some_and(|it| it.starts_with(path));
    let name = |path: &Path| path.strip_prefix(home).unwrap_or(path).display().to_string();

    let mut missing = BTreeSet::new();
    let mut links = BTreeSet::new();
    let mut left = vec![home.to_owned()];
    while let Some(directory) = left.pop() {
        for path in fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()) {
            if !has_part(&path) {
                let is_needless =
                    store.starts_with(&path) || NEEDLESS.iter().any(|name| path.ends_with(name));
                if !is_needless {
                    missing.insert(name(&path) + if path.is_dir() { "/" } else { "" });
                }
            } else if path.is_symlink() {
                let target = path.canonicalize().ok().filter(|target| !has_part(target));
                links.extend(target.map(|target| format!("{} to {}", name(&path), target.display())));
            } else if path.is_dir() {
                left.push(path);
            }
        }
    }

    let home = home.display();
    let missing = listed(missing).map(|names| {
        format!("from {home}, the pods do not get {names}; docs/guides/kubernetes.md says what is sent")
    });
    let links = listed(links).map(|links| {
        format!("these links in {home} work in the pods only if the image has their targets: {links}")
    });
    missing.into_iter().chain(links).collect()
}

fn listed(names: BTreeSet<String>) -> Option<String> {
    let more = if names.len() > SHOWN { Some(format!("and {} more", names.len() - SHOWN)) } else { None };
    if names.is_empty() {
        return None;
    }
    Some(names.into_iter().take(SHOWN).chain(more).collect::<Vec<_>>().join(", "))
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

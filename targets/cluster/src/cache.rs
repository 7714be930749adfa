//! The folders in which Tribunal keeps what later runs can reuse.

use std::path::PathBuf;

/// Returns a folder of Tribunal in the user's cache; `None` if the user has no home directory.
pub fn cache_folder(name: &str) -> Option<PathBuf> {
    let cache = match absolute_path_in("XDG_CACHE_HOME") {
        Some(cache) => cache,
        None => absolute_path_in("HOME")?.join(".cache"),
    };
    Some(cache.join("tribunal").join(name))
}

fn absolute_path_in(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute())
}

//! Directories with files of several programs, projects or users.

use std::path::{Path, PathBuf};

/// The shared directories of every Linux system.
const OF_SYSTEM: &[&str] = &[
    "/",
    "/bin",
    "/boot",
    "/dev",
    "/dev/shm",
    "/etc",
    "/home",
    "/lib",
    "/lib64",
    "/media",
    "/opt",
    "/proc",
    "/root",
    "/run",
    "/sbin",
    "/sys",
    "/tmp",
    "/usr",
    "/usr/bin",
    "/usr/lib",
    "/usr/lib64",
    "/usr/local",
    "/usr/local/bin",
    "/usr/local/lib",
    "/usr/local/sbin",
    "/usr/local/share",
    "/usr/sbin",
    "/usr/share",
    "/usr/src",
    "/var",
    "/var/lib",
    "/var/log",
    "/var/tmp",
];
/// The shared directories relative to a user's home directory. The empty path is the home directory itself.
const OF_USER: &[&str] = &["", ".config", ".local", ".local/bin", "Desktop", "Documents", "Downloads", "bin"];

/// Returns whether several programs, projects or users have files in this directory, so that it must not be
/// copied as a whole. Only its path decides, which must have no links.
pub fn is_shared(directory: &Path) -> bool {
    let home = std::env::var_os("HOME").map(PathBuf::from).filter(|home| home.is_absolute());
    is_shared_with_home(directory, home.and_then(|home| home.canonicalize().ok()).as_deref())
}

/// As [`is_shared`], for a user with this home directory.
fn is_shared_with_home(directory: &Path, home: Option<&Path>) -> bool {
    // With sudo, the definition may be in the home directory of another user.
    let other_home = directory.ancestors().find(|path| path.parent() == Some(Path::new("/home")));
    let homes = [home, other_home].into_iter().flatten();
    let mut in_homes = homes.filter_map(|home| directory.strip_prefix(home).ok());
    OF_SYSTEM.iter().any(|shared| directory == Path::new(shared))
        || in_homes.any(|path| OF_USER.iter().any(|shared| path == Path::new(shared)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_shows_whether_a_directory_is_shared() {
        let is_shared = |path: &str| is_shared_with_home(Path::new(path), Some(Path::new("/users/ann")));
        let shared = "/ /tmp /root /home /users/ann /users/ann/Downloads /home/bob /home/bob/.local/bin";
        assert_eq!(shared.split(' ').find(|path| !is_shared(path)), None);
        let projects = "/srv/kv /tmp/kv /users /users/ann/kv /users/ann/kv/bin /home/bob/kv /home/bob/kv/bin";
        assert_eq!(projects.split(' ').find(|path| is_shared(path)), None);
        assert!(is_shared_with_home(Path::new("/home/bob"), None));
    }
}

//! Decides what the client of a request may do.
//!
//! The address that the server prints has a secret key as the first segment of its path. The key is not kept
//! in a cookie, because browsers send cookies to all ports of a host, including the servers of other users.
//!
//! The key of the store gives access to everything, and the key of a run lets a client read that run. Without
//! a key, a client must be on this machine. Root and the server's user then have full access. Other users may
//! read the store if its file permissions already allow everyone to.

use super::peer::Connection;
use hmac::{Hmac, KeyInit, Mac};
use runner::store::files;
use sha1::Sha1;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The number of hexadecimal digits of a key.
const KEY_LENGTH: usize = 32;
/// The permissions with which the group and all others may read a file.
const READ: u32 = 0o044;
/// The permissions with which the group and all others may enter a directory.
const ENTER: u32 = 0o011;

/// The keys of one server: one for all pages, and one for each run.
///
/// A stored page is untrusted, and its scripts can read the page's address. So a link to a run has a key for
/// that run alone. Each key is an HMAC of its scope, under a random secret.
pub struct Keys(Hmac<Sha1>);

impl Keys {
    /// Draws new keys.
    pub fn new() -> io::Result<Keys> {
        let mut secret = [0; 32];
        files::open_named(Path::new("/dev/urandom"))?.read_exact(&mut secret)?;
        Hmac::new_from_slice(&secret).map(Keys).map_err(|error| io::Error::other(error.to_string()))
    }

    /// Returns the key for all pages.
    pub fn of_store(&self) -> String {
        self.key("store")
    }

    /// Returns the key for the page and the files of a run. `place` is the path of the run in the store.
    pub fn of_run(&self, place: &str) -> String {
        self.key(&format!("run {place}"))
    }

    fn key(&self, scope: &str) -> String {
        let digest = self.0.clone().chain_update(scope).finalize().into_bytes();
        digest.iter().take(KEY_LENGTH / 2).map(|byte| format!("{byte:02x}")).collect()
    }
}

/// Returns whether a part of a path has the form of a key.
pub fn is_key(part: &str) -> bool {
    part.len() == KEY_LENGTH && part.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Compares two keys in a time that does not show where they differ.
fn are_equal(one: &str, other: &str) -> bool {
    one.len() == other.len() && one.bytes().zip(other.bytes()).fold(0, |sum, (a, b)| sum | (a ^ b)) == 0
}

/// Why a client is admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// The client has the key of the store.
    Key,
    /// The client runs as the same user as the server, or as root.
    Owner,
    /// The client may read what it has requested, but delete nothing.
    Reader,
}

impl Admission {
    /// Decides on a request that has this `key`. If the request is for a run, `place` is the path of the run
    /// in the store. Returns `None` to refuse the request.
    pub fn of(
        keys: &Keys,
        key: &str,
        place: Option<&str>,
        connection: Connection,
        store: &Path,
    ) -> Option<Admission> {
        if are_equal(key, &keys.of_store()) {
            return Some(Admission::Key);
        }
        if place.is_some_and(|place| are_equal(key, &keys.of_run(place))) {
            return Some(Admission::Reader);
        }

        let user = connection.user()?;
        if user == 0 || user == nix::unistd::geteuid().as_raw() {
            return Some(Admission::Owner);
        }
        if is_public(store) { Some(Admission::Reader) } else { None }
    }
}

/// Returns whether every user of this machine may read all that the pages show of a store.
fn is_public(store: &Path) -> bool {
    let Ok(store) = store.canonicalize() else { return false };
    store.ancestors().all(may_be_entered) && is_readable(&store)
}

fn may_be_entered(directory: &Path) -> bool {
    directory.metadata().is_ok_and(|found| found.mode() & ENTER == ENTER)
}

/// Returns whether every user may read all at and below `path`, apart from the data of nodes.
fn is_readable(path: &Path) -> bool {
    // A running test deletes files.
    let Ok(found) = path.symlink_metadata() else { return true };
    if !found.is_dir() {
        // A link other than `latest` may lead into a directory that is not examined.
        return if found.is_symlink() { path.ends_with("latest") } else { found.mode() & READ == READ };
    }

    // Of a node's directory, pages show only the logs. Databases keep their data private.
    let run = path.parent().filter(|above| above.ends_with("nodes")).and_then(Path::parent);
    let is_of_node = run.is_some_and(|run| files::metadata(run, "test.json").is_ok());
    if found.mode() & (READ | ENTER) != READ | ENTER {
        return false;
    }

    let Ok(names) = files::list(path, "") else { return false };
    let mut shown = names.iter().filter(|name| !is_of_node || name.to_string_lossy().contains("log"));
    shown.all(|name| is_readable(&path.join(name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_client_on_another_machine_needs_a_key_of_this_server() {
        let keys = Keys::new().unwrap();
        let others = Keys::new().unwrap();
        let end = |text: &str| text.parse().unwrap();
        let connection = Connection { client: end("192.0.2.1:40000"), server: end("192.0.2.2:8474") };
        let judge = |key: &str, place| Admission::of(&keys, key, place, connection, Path::new("store"));

        assert!(is_key(&keys.of_store()));
        assert_eq!(judge(&keys.of_store(), Some("a/1")), Some(Admission::Key));
        assert_eq!(judge(&keys.of_run("a/1"), Some("a/1")), Some(Admission::Reader));
        for place in [None, Some("a/2")] {
            for key in [String::new(), others.of_store(), keys.of_run("a/1")] {
                assert_eq!(judge(&key, place), None, "{key} {place:?}");
            }
        }
    }

    #[test]
    fn one_private_file_makes_a_store_private_unless_it_is_data_of_a_node() {
        let store = tempfile::tempdir().unwrap();
        let set =
            |name: &str, mode| fs::set_permissions(store.path().join(name), Permissions::from_mode(mode));
        fs::create_dir_all(store.path().join("run/nodes/n1/data")).unwrap();
        let shown = ["", "run", "run/nodes", "run/nodes/n1", "run/test.json", "run/nodes/n1/node.log"];
        for file in shown[4..].iter() {
            fs::write(store.path().join(file), "").unwrap();
        }
        for name in shown.iter() {
            set(name, 0o755).unwrap();
        }
        set("run/nodes/n1/data", 0o700).unwrap();
        assert!(is_readable(store.path()));

        for (name, mode) in shown.iter().flat_map(|name| [(name, 0o750), (name, 0o705), (name, 0o711)]) {
            set(name, mode).unwrap();
            assert!(!is_readable(store.path()), "{name} {mode:o}");
            set(name, 0o755).unwrap();
        }
        set("", 0o700).unwrap();
        assert!(is_readable(&store.path().join("run")) && !is_public(&store.path().join("run")));
    }
}

//! Reads and extends `known_hosts` files as ssh(1) does.
//!
//! A line is `[MARKER] HOSTNAMES KEYTYPE KEY [COMMENT]`. `@revoked` rejects a key, whatever other lines say.
//! `@cert-authority` marks a key that signs host certificates; it is never a host's own key.

use super::{base64, name_hash};
use crate::platforms::ssh::pattern;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The marker of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Marker {
    /// The key is the host's key.
    None,
    /// The key signs host certificates.
    Authority,
    /// The key must not be trusted.
    Revoked,
}

/// A line of a `known_hosts` file that applies to the host in question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownHostsEntry {
    /// The path of the `known_hosts` file.
    pub file: PathBuf,
    /// The number of the line in the file, from 1.
    pub line: usize,
    marker: Marker,
    /// The index of the host's name that the line contains: 0 is the one that ssh looks up first.
    name: usize,
    key: Vec<u8>,
}

/// All lines of the `known_hosts` files that apply to one host.
#[derive(Debug, Default)]
pub struct KnownHost {
    entries: Vec<KnownHostsEntry>,
}

/// Whether the key that a host presents can be trusted, according to the `known_hosts` files.
#[derive(Debug, PartialEq, Eq)]
pub enum Trust<'a> {
    /// The files list this key for the host, so it can be trusted.
    Known,
    /// The host is unknown. The entry, if there is one, is a certificate authority for the host; it does not
    /// make a plain key trusted.
    New(Option<&'a KnownHostsEntry>),
    /// The host's key differs from the known one, which this entry contains.
    Changed(&'a KnownHostsEntry),
    /// This entry revokes the host's key.
    Revoked(&'a KnownHostsEntry),
}

impl KnownHost {
    /// Reads the lines of `known_hosts` files that apply to a host with these names. The first name takes
    /// precedence: lines for other names can only confirm a key or revoke it. A missing file counts as empty.
    ///
    /// # Errors
    /// If a file cannot be read, because it could revoke a key.
    pub fn read(files: &[PathBuf], names: &[String]) -> Result<KnownHost, String> {
        let mut entries = Vec::new();
        for file in files {
            let text = read(file).map_err(|why| format!("{}: {why}", file.display()))?;
            let lines = String::from_utf8_lossy(&text);
            entries.extend(lines.lines().enumerate().filter_map(|(index, line)| {
                let (marker, name, key) = entry(line, names)?;
                Some(KnownHostsEntry { file: file.clone(), line: index + 1, marker, name, key })
            }));
        }
        Ok(KnownHost { entries })
    }

    /// Returns `true` and the keys that are listed under the host's first name. If there are none, returns
    /// `false` and the keys under its other names.
    fn keys(&self) -> (bool, Vec<&KnownHostsEntry>) {
        let plain = self.entries.iter().filter(|entry| entry.marker == Marker::None);
        let first: Vec<&KnownHostsEntry> = plain.clone().filter(|entry| entry.name == 0).collect();
        if first.is_empty() { (false, plain.collect()) } else { (true, first) }
    }

    /// Returns whether `key`, the key that the host presents, can be trusted. It is in SSH's binary format.
    pub fn check(&self, key: &[u8]) -> Trust<'_> {
        let mut revoked = self.entries.iter().filter(|entry| entry.marker == Marker::Revoked);
        if let Some(entry) = revoked.find(|entry| entry.key == key) {
            return Trust::Revoked(entry);
        }
        let (by_first_name, keys) = self.keys();
        match keys.first() {
            Some(_) if keys.iter().any(|entry| entry.key == key) => Trust::Known,
            Some(entry) if by_first_name => Trust::Changed(entry),
            _ => Trust::New(self.entries.iter().find(|entry| entry.marker == Marker::Authority)),
        }
    }

    /// Sorts host key algorithms: those with a known key come first, because a host presents only one of its
    /// keys, the one for the first algorithm in the client's list. Certificate algorithms are left out,
    /// because certificates are not checked here.
    pub fn order<'a>(&self, algorithms: &[&'a str]) -> Vec<&'a str> {
        let (_, keys) = self.keys();
        let types: Vec<&str> = keys.iter().filter_map(|entry| key_type(&entry.key)).collect();
        let plain = algorithms.iter().copied().filter(|name| !name.contains("-cert-"));
        let (mut first, last): (Vec<&str>, Vec<&str>) =
            plain.partition(|algorithm| types.contains(&key_type_of(algorithm)));
        first.extend(last);
        first
    }
}

/// Returns the type of the keys that a host key algorithm uses.
fn key_type_of(algorithm: &str) -> &str {
    if algorithm.starts_with("rsa-sha2-") { "ssh-rsa" } else { algorithm }
}

/// Appends the key of the host `name`, in SSH's binary format, to a `known_hosts` file in one write, without
/// changing existing lines. The name is hashed if other names in the file are (`HashKnownHosts`).
///
/// # Errors
/// If the file cannot be written, or the name has characters with a special meaning in this format.
pub fn append(file: &Path, name: &str, key: &[u8]) -> io::Result<()> {
    let kind = key_type(key).ok_or_else(|| io::Error::other("the host's key is malformed"))?;
    let host = name.strip_prefix('[').and_then(|name| name.split_once("]:")).map_or(name, |(host, _)| host);
    if host.is_empty()
        || host.contains(|letter: char| letter.is_whitespace() || "@?*#[]|,!'\"\\".contains(letter))
    {
        return Err(io::Error::other(format!(
            "{host:?} contains characters with a special meaning in known_hosts files"
        )));
    }

    let name = name.to_lowercase();
    let text = read(file)?;
    let hashed = text.split(|byte| *byte == b'\n').any(|line| line.trim_ascii_start().starts_with(b"|1|"));
    let name = if hashed { name_hash::hash(&name)? } else { name };
    let end = if text.last().is_some_and(|byte| *byte != b'\n') { "\n" } else { "" };
    if let Some(parent) = file.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    }
    let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(file)?;
    file.write_all(format!("{end}{name} {kind} {}\n", base64::encode(key)).as_bytes())
}

fn read(file: &Path) -> io::Result<Vec<u8>> {
    match fs::read(file) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read,
    }
}

/// Returns whether the host names of a line, which are patterns or a hash, include this name.
fn includes(hosts: &str, name: &str) -> bool {
    let name = name.to_lowercase();
    if hosts.starts_with('|') {
        name_hash::is_hash_of(hosts, &name)
    } else {
        pattern::matches_any(&name, hosts.to_lowercase().split(','))
    }
}

/// Parses a line into its marker, the index of the first of `names` that it matches, and its key. Returns
/// `None` if the line is malformed or matches none of the names.
fn entry(line: &str, names: &[String]) -> Option<(Marker, usize, Vec<u8>)> {
    let line = line.trim_start();
    let mut words = line.split_ascii_whitespace();
    let mut hosts = words.next().filter(|word| !word.starts_with('#'))?;
    let marker = match hosts {
        "@revoked" => Marker::Revoked,
        "@cert-authority" => Marker::Authority,
        // An unknown marker never marks a host's own key.
        marker if marker.starts_with('@') => return None,
        _ => Marker::None,
    };
    if marker != Marker::None {
        hosts = words.next()?;
    }

    let name = names.iter().position(|name| includes(hosts, name))?;
    let kind = words.next()?;
    let key = base64::decode(words.next()?)?;
    if key_type(&key) != Some(kind) {
        return None;
    }
    Some((marker, name, key))
}

/// Returns the type of a public key in SSH's binary format, such as `ssh-ed25519`; `None` if the key is
/// malformed.
pub fn key_type(key: &[u8]) -> Option<&str> {
    // The key begins with its type as an SSH string: a 32-bit big-endian length, and then the bytes.
    let length = u32::from_be_bytes(key.get(..4)?.try_into().ok()?) as usize;
    std::str::from_utf8(key.get(4..)?.get(..length)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;
    use std::process::Command;
    use tempfile::TempDir;

    /// Returns a key of this type; different numbers give different keys.
    fn key(kind: &str, number: u8) -> Vec<u8> {
        let mut key = u32::try_from(kind.len()).unwrap().to_be_bytes().to_vec();
        key.extend(kind.as_bytes());
        key.extend([0, 0, 0, 1, number]);
        key
    }

    fn line(names: &str, kind: &str, number: u8) -> String {
        format!("{names} {kind} {}\n", base64::encode(&key(kind, number)))
    }

    fn known(text: &str, names: &[&str]) -> KnownHost {
        let directory = TempDir::new().unwrap();
        let file = directory.path().join("known_hosts");
        fs::write(&file, text).unwrap();
        KnownHost::read(&[file], &names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()).unwrap()
    }

    const ED: &str = "ssh-ed25519";
    const EC: &str = "ecdsa-sha2-nistp256";
    const ALL: [&str; 5] = ["ssh-ed25519-cert-v01@openssh.com", ED, EC, "rsa-sha2-512", "rsa-sha2-256"];

    #[test]
    fn a_revoked_key_is_refused_whatever_other_lines_say() {
        let accepts = line("db1", ED, 1);
        for revoked in ["@revoked db1", "@revoked *", "@revoked\tdb*,x"] {
            for text in [line(revoked, ED, 1) + &accepts, accepts.clone() + &line(revoked, ED, 1)] {
                assert!(matches!(known(&text, &["db1"]).check(&key(ED, 1)), Trust::Revoked(_)), "{text}");
                assert!(
                    matches!(known(&text, &["[db1]:22", "db1"]).check(&key(ED, 1)), Trust::Revoked(_)),
                    "{text}"
                );
            }
        }
        let other = line("@revoked *", ED, 2) + &accepts;
        assert_eq!(known(&other, &["db1"]).check(&key(ED, 1)), Trust::Known, "another key is revoked");
    }

    #[test]
    fn the_key_of_a_certificate_authority_is_not_a_host_key() {
        let host = known(&line("@cert-authority *", ED, 1), &["db1"]);
        assert!(matches!(host.check(&key(ED, 1)), Trust::New(Some(KnownHostsEntry { line: 1, .. }))));
        assert_eq!(host.order(&ALL), ALL[1..], "no certificate is requested");
        assert_eq!(known(&line("@future db1", ED, 1), &["db1"]).check(&key(ED, 1)), Trust::New(None));
    }

    #[test]
    fn the_name_with_the_port_comes_first() {
        let names = ["[db1]:2222", "db1"];
        let both = line("db1", ED, 1) + &line("[db1]:2222", ED, 2);
        assert!(matches!(
            known(&both, &names).check(&key(ED, 1)),
            Trust::Changed(KnownHostsEntry { line: 2, .. })
        ));
        assert_eq!(known(&both, &names).check(&key(ED, 2)), Trust::Known);
        assert_eq!(known(&both, &["db1"]).check(&key(ED, 1)), Trust::Known);
        let plain = line("db1", ED, 1);
        assert_eq!(
            known(&plain, &names).check(&key(ED, 1)),
            Trust::Known,
            "as in ssh, the name without the port confirms the key"
        );
        assert_eq!(
            known(&plain, &names).check(&key(ED, 2)),
            Trust::New(None),
            "but it does not make another key a changed one"
        );
    }

    #[test]
    fn algorithms_with_a_known_key_are_requested_first() {
        assert_eq!(
            known(&line("db1", EC, 1), &["db1"]).order(&ALL),
            [EC, ED, "rsa-sha2-512", "rsa-sha2-256"]
        );
        let rsa = known(&line("DB1,10.0.0.1", "ssh-rsa", 1), &["db1"]);
        assert_eq!(rsa.order(&ALL), ["rsa-sha2-512", "rsa-sha2-256", ED, EC]);
        assert_eq!(known("", &["db1"]).order(&ALL), ALL[1..]);
    }

    #[test]
    fn malformed_lines_are_ignored() {
        let wrong_type = format!("db1 {ED} {}\n", base64::encode(&key(EC, 1)));
        for text in ["# db1\n", "db1\n", "db1 ssh-ed25519\n", "db1 ssh-ed25519 !!\n", "\n", &wrong_type] {
            assert_eq!(known(text, &["db1"]).check(&key(ED, 1)), Trust::New(None), "{text}");
        }
        let crlf = line("db1", ED, 1).replace('\n', "\r\n");
        assert_eq!(known(&crlf, &["db1"]).check(&key(ED, 1)), Trust::Known);
        let directory = TempDir::new().unwrap();
        assert!(
            KnownHost::read(&[directory.path().to_owned()], &[]).is_err(),
            "an unreadable file may revoke the key"
        );
    }

    #[test]
    fn one_line_is_appended_and_nothing_else_changes() {
        let directory = TempDir::new().unwrap();
        let file = directory.path().join("new/known_hosts");
        append(&file, "Db1", &key(ED, 1)).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), line("db1", ED, 1));
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        let old = format!("# mine\n\n@revoked * nonsense\n{}# no newline at the end", line("z", EC, 3));
        fs::write(&file, &old).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
        append(&file, "[db1]:2222", &key(ED, 1)).unwrap();
        let expected = format!("{old}\n{}", line("[db1]:2222", ED, 1));
        assert_eq!(fs::read_to_string(&file).unwrap(), expected);
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o644);
        for name in ["*", "a,b", "!a", "a b", "", "[a*]:1"] {
            assert!(append(&file, name, &key(ED, 1)).is_err(), "{name}");
        }
        assert_eq!(fs::read_to_string(&file).unwrap(), expected);
    }

    #[test]
    #[ignore = "real: needs ssh-keygen"]
    fn new_names_are_hashed_if_the_file_has_hashed_names() {
        let directory = TempDir::new().unwrap();
        let file = directory.path().join("known_hosts");
        let mut make = Command::new("ssh-keygen");
        make.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(directory.path().join("key"));
        assert!(make.status().expect("there is ssh-keygen").success());
        let public = fs::read_to_string(directory.path().join("key.pub")).unwrap();
        let public: Vec<&str> = public.split(' ').collect();
        fs::write(&file, format!("db1,10.0.0.1 {} {}\n", public[0], public[1])).unwrap();
        let hash = Command::new("ssh-keygen").args(["-q", "-H", "-f"]).arg(&file).output().unwrap();
        assert!(hash.status.success() && !fs::read_to_string(&file).unwrap().contains("db1"));
        let key = base64::decode(public[1]).unwrap();
        for name in ["db1", "10.0.0.1"] {
            let host = KnownHost::read(std::slice::from_ref(&file), &[name.to_owned()]).unwrap();
            assert_eq!(host.check(&key), Trust::Known);
        }
        append(&file, "[db2]:2222", &key).unwrap();
        assert!(!fs::read_to_string(&file).unwrap().contains("db2"));
        let found = Command::new("ssh-keygen").args(["-F", "[db2]:2222", "-f"]).arg(&file).output().unwrap();
        assert!(found.status.success(), "ssh-keygen finds the new line: {found:?}");
    }
}

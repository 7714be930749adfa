//! Private key files, as far as they can be read without a passphrase.

use super::base64;
use super::known_hosts::key_type;
use std::fs;
use std::path::{Path, PathBuf};

/// Why a FIDO key cannot be used: libssh2 does not support its signatures.
pub const IN_HARDWARE: &str = "it is on a FIDO security key, which is not supported";

const PUBLIC: &str = "it is a public key, and the ssh-agent does not have its private key";

/// Whether a key file contains a private key that can be used for a login.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyStatus {
    /// A private key that is not encrypted.
    Plain,
    /// A private key that needs a passphrase.
    Encrypted,
    /// No usable private key, and why.
    Unusable(&'static str),
}

/// A file that should contain a private key for logins, as far as it can be read without a passphrase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyFile {
    /// The path of the file.
    pub path: PathBuf,
    /// Whether the file contains a private key, and whether it is encrypted.
    pub status: KeyStatus,
    /// The public key in SSH's binary format, by which the same key is found in an ssh-agent; `None` if
    /// neither this file nor the one beside it (`.pub`) contains it.
    pub public: Option<Vec<u8>>,
}

impl KeyFile {
    /// Reads a key file.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn read(path: &Path) -> std::io::Result<KeyFile> {
        let text = String::from_utf8_lossy(&fs::read(path)?).into_owned();
        let (mut status, public) = match openssh(&text) {
            Some((cipher, public)) if cipher == "none" => (KeyStatus::Plain, Some(public)),
            Some((_, public)) => (KeyStatus::Encrypted, Some(public)),
            None => (form(&text), public(&text).or_else(|| public_beside(path))),
        };
        if public.as_deref().is_some_and(in_hardware) {
            status = KeyStatus::Unusable(IN_HARDWARE);
        }
        Ok(KeyFile { path: path.to_owned(), status, public })
    }
}

/// Returns whether the private key that belongs to `public`, a public key in SSH's binary format, is on a
/// FIDO security key.
pub fn in_hardware(public: &[u8]) -> bool {
    key_type(public).is_some_and(|kind| kind.starts_with("sk-"))
}

/// Classifies a file that is not in OpenSSH's private key format, by the markers in its text.
fn form(text: &str) -> KeyStatus {
    if text.contains("-----BEGIN ENCRYPTED PRIVATE KEY-----") || text.contains("Proc-Type: 4,ENCRYPTED") {
        KeyStatus::Encrypted
    } else if text.contains("PRIVATE KEY-----") {
        KeyStatus::Plain
    } else if text.starts_with("PuTTY-User-Key-File") {
        KeyStatus::Unusable("it is in PuTTY's format; convert it: puttygen KEY -O private-openssh -o NEW")
    } else if public(text).is_some() {
        KeyStatus::Unusable(PUBLIC)
    } else {
        KeyStatus::Unusable("it is not a private key")
    }
}

/// Parses a public key file.
fn public(text: &str) -> Option<Vec<u8>> {
    let mut words = text.split_ascii_whitespace();
    let kind = words.next()?;
    base64::decode(words.next()?).filter(|key| key_type(key) == Some(kind))
}

/// Reads the public key in the file `.pub` beside a private one.
fn public_beside(path: &Path) -> Option<Vec<u8>> {
    public(&fs::read_to_string(format!("{}.pub", path.display())).ok()?)
}

/// Parses the header of OpenSSH's private key format: the cipher, and the public key, which is never
/// encrypted.
fn openssh(text: &str) -> Option<(String, Vec<u8>)> {
    let (_, body) = text.split_once("-----BEGIN OPENSSH PRIVATE KEY-----")?;
    let body: String = body.split("-----END").next()?.split_ascii_whitespace().collect();
    let body = base64::decode(&body)?;
    let mut rest = body.strip_prefix(b"openssh-key-v1\0")?;

    let cipher = String::from_utf8_lossy(take_field(&mut rest)?).into_owned();
    let _kdf_name = take_field(&mut rest)?;
    let _kdf_options = take_field(&mut rest)?;
    // Skip the number of keys (four bytes), which is always 1.
    rest = rest.get(4..)?;
    Some((cipher, take_field(&mut rest)?.to_vec()))
}

/// Removes the first field of SSH's binary format: a length of four bytes, and so many bytes.
fn take_field<'b>(rest: &mut &'b [u8]) -> Option<&'b [u8]> {
    let (length, after_length) = rest.split_first_chunk()?;
    let (field, after_field) = after_length.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *rest = after_field;
    Some(field)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;
    use tempfile::TempDir;

    #[test]
    #[ignore = "real: needs ssh-keygen"]
    fn encryption_is_detected_in_every_format_of_ssh_keygen() {
        let directory = TempDir::new().unwrap();
        for (kind, format, phrase) in [
            ("ed25519", "RFC4716", ""),
            ("ed25519", "RFC4716", "sesame"),
            ("rsa", "PEM", ""),
            ("rsa", "PEM", "sesame"),
            ("ecdsa", "PKCS8", ""),
            ("ecdsa", "PKCS8", "sesame"),
        ] {
            let path = directory.path().join(format!("{kind}{format}{phrase}"));
            let mut make = Command::new("ssh-keygen");
            make.args(["-q", "-t", kind, "-m", format, "-N", phrase, "-f"]).arg(&path);
            assert!(make.status().expect("there is ssh-keygen").success());
            let file = KeyFile::read(&path).unwrap();
            let expected = if phrase.is_empty() { KeyStatus::Plain } else { KeyStatus::Encrypted };
            assert_eq!(file.status, expected, "{kind} {format}");
            let public_file = PathBuf::from(format!("{}.pub", path.display()));
            let public = KeyFile::read(&public_file).unwrap();
            assert_eq!(public.status, KeyStatus::Unusable(PUBLIC));
            assert!(file.public.is_some() && file.public == public.public, "{kind} {format}");
            fs::remove_file(public_file).unwrap();
            assert_eq!(KeyFile::read(&path).unwrap().public.is_some(), format == "RFC4716");
        }
    }

    #[test]
    fn files_without_a_private_key_are_refused_with_the_reason() {
        let directory = TempDir::new().unwrap();
        let path = directory.path().join("key");
        for (text, why) in [
            ("PuTTY-User-Key-File-3: ssh-ed25519\n", "puttygen"),
            ("", "not a private key"),
            ("-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA", ""),
        ] {
            fs::write(&path, text).unwrap();
            match KeyFile::read(&path).unwrap().status {
                KeyStatus::Unusable(reason) => assert!(!why.is_empty() && reason.contains(why), "{reason}"),
                form => assert!(why.is_empty() && form == KeyStatus::Plain, "libssh2 reports what is wrong"),
            }
        }
    }
}

//! Hashed host names in `known_hosts`: `|1|SALT|HASH`, where the hash is HMAC-SHA1 of the name with the salt
//! as key.
//!
//! The hash only hides names from readers of the file; no trust depends on its strength.

use super::base64;
use hmac::{Hmac, KeyInit, Mac};
use sha1::Sha1;
use std::io::{self, Read};

/// The length of a salt and of a hash.
const LENGTH: usize = 20;

/// Returns whether `hashed`, a hashed name in a `known_hosts` file, stands for the name `host`.
pub fn is_hash_of(hashed: &str, host: &str) -> bool {
    let Some((salt, hash)) = hashed.strip_prefix("|1|").and_then(|rest| rest.split_once('|')) else {
        return false;
    };
    let (Some(salt), Some(hash)) = (base64::decode(salt), base64::decode(hash)) else { return false };
    salt.len() == LENGTH && hmac_sha1(&salt, host.as_bytes()).as_slice() == hash
}

/// Hashes a host's name with a random salt, in the form that `known_hosts` files use.
///
/// # Errors
/// If the system's random number generator cannot be read.
pub fn hash(host: &str) -> io::Result<String> {
    let mut salt = [0; LENGTH];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut salt)?;
    let hash = hmac_sha1(&salt, host.as_bytes());
    Ok(format!("|1|{}|{}", base64::encode(&salt), base64::encode(&hash)))
}

fn hmac_sha1(key: &[u8], text: &[u8]) -> Vec<u8> {
    let hmac = Hmac::<Sha1>::new_from_slice(key).expect("HMAC accepts keys of any length");
    hmac.chain_update(text).finalize().into_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn a_hash_is_that_of_the_example_in_the_rfc() {
        let hash = hmac_sha1(b"Jefe", b"what do ya want for nothing?");
        assert_eq!(hex(&hash), "effcdf6ae5eb2fa2d27416d5f184df9c259a7c79");
    }

    #[test]
    fn a_hash_matches_only_its_own_name() {
        let hashed = hash("[db1.example]:2222").unwrap();
        assert!(is_hash_of(&hashed, "[db1.example]:2222"));
        assert!(!is_hash_of(&hashed, "db1.example"));
        assert_ne!(hash("db1").unwrap(), hash("db1").unwrap(), "the salt is random");
        for malformed in ["|1|", "|1|AAAA|AAAA", "|2|AAAA|AAAA", "db1", "|1|no base64|AAAA"] {
            assert!(!is_hash_of(malformed, "db1"), "{malformed}");
        }
    }
}

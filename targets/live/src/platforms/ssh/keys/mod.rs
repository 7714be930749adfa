//! Keys of users and of hosts, and their files.

pub(crate) mod base64;
pub(crate) mod key_file;
pub(crate) mod known_hosts;
pub(crate) mod name_hash;
pub(crate) mod passphrase;

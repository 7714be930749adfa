//! The options of nodes on other hosts.

use crate::backends::interface::secret::HIDDEN;
use serde::{Deserialize, Serialize, Serializer};
use std::fmt::{self, Debug, Formatter};
use std::path::PathBuf;

/// The default of `--remote-dir`.
pub const REMOTE_DIR: &str = "/var/tmp/tribunal";

/// The environment variable for `--password`.
pub const SSH_PASSWORD_VARIABLE: &str = "TRIBUNAL_SSH_PASSWORD";

/// The options of nodes on other hosts. What is `None` comes from the configuration of OpenSSH.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostOptions {
    /// The file that lists the hosts.
    pub hosts: Option<PathBuf>,
    /// The login name for hosts without one in the file.
    pub user: Option<String>,
    /// The port for hosts without one in the file.
    pub port: Option<u16>,
    /// The configuration of OpenSSH; `none` for no file.
    pub config: Option<PathBuf>,
    /// The private key to try first.
    pub key: Option<PathBuf>,
    /// The password to try if no key is accepted.
    pub password: Option<Secret>,
    /// The file of known host keys.
    pub known_hosts: Option<PathBuf>,
    /// Whether unknown host keys are accepted and added to the file of known host keys.
    pub accept_new_hosts: bool,
    /// Whether the agent becomes root with `sudo -n`.
    pub sudo: bool,
    /// The directory for Tribunal's files on each host, as an absolute path.
    pub remote_dir: String,
    /// The build of the program `tribunal` to copy to the hosts, instead of the one in use.
    pub program: Option<PathBuf>,
}

impl Default for HostOptions {
    fn default() -> HostOptions {
        HostOptions {
            hosts: None,
            user: None,
            port: None,
            config: None,
            key: None,
            password: None,
            known_hosts: None,
            accept_new_hosts: false,
            sudo: false,
            remote_dir: REMOTE_DIR.to_owned(),
            program: None,
        }
    }
}

/// The password of hosts. It is printed and serialised as `…`, which stands for the value of
/// `TRIBUNAL_SSH_PASSWORD`.
#[derive(Clone, PartialEq, Eq, Deserialize)]
pub struct Secret(pub(super) String);

impl Secret {
    /// Wraps a password.
    pub fn new(password: impl Into<String>) -> Secret {
        Secret(password.into())
    }
}

impl Debug for Secret {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(HIDDEN)
    }
}

/// Reads the value of `--password`. The placeholder `…` is replaced by the value of `TRIBUNAL_SSH_PASSWORD`.
///
/// # Errors
/// If the value is the placeholder, and the variable is not set.
#[cfg(feature = "ssh")]
pub fn ssh_password(text: &str) -> Result<String, String> {
    crate::backends::interface::secret::reveal(text, SSH_PASSWORD_VARIABLE)
}

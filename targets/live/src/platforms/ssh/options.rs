//! Options for connecting to hosts.

use cluster::Ports;
use std::path::PathBuf;
use std::time::Duration;

/// Options for connecting to the hosts of a cluster and for using them. "Line" means a host's line in the
/// hosts file.
#[derive(Debug, Clone)]
pub struct SshOptions {
    /// The login name for hosts without one in their line. If not set, it is the one in `ssh_config`, or else
    /// the name of the local user.
    pub user: Option<String>,
    /// The port of sshd for hosts without one in their line. If not set, `ssh_config` decides, and the
    /// default is 22.
    pub port: Option<u16>,
    /// The file to read instead of `~/.ssh/config` and `/etc/ssh/ssh_config`; `none` for no file.
    pub config: Option<PathBuf>,
    /// A private key that is tried first. If not set, the keys in `ssh_config` or the default ones in
    /// `~/.ssh` are tried.
    pub key: Option<PathBuf>,
    /// The passphrase of encrypted keys. If it is not set or wrong, the user is prompted for it.
    pub passphrase: Option<String>,
    /// Whether to use the keys of the user's ssh-agent, if there is one.
    pub agent: bool,
    /// The password to try when no key was accepted; if not set, only keys are tried.
    pub password: Option<String>,
    /// The `known_hosts` file; if not set, those that `ssh_config` names.
    pub known_hosts: Option<PathBuf>,
    /// Whether to accept the key of an unknown host and add it to the `known_hosts` file. A changed key is
    /// refused in any case.
    pub accept_new_hosts: bool,
    /// Whether this program runs as root on the hosts, by `sudo -n`.
    pub sudo: bool,
    /// The directory that this program uses on each host, as an absolute path. It contains the program and a
    /// directory for each run.
    pub remote_dir: String,
    /// The program to deploy, which must have the command `agent` and the option `--version`; if not set,
    /// this program.
    pub program: Option<PathBuf>,
    /// The ports on which every node listens.
    pub ports: Ports,
    /// The timeout for establishing a connection.
    pub connect_timeout: Duration,
    /// How long a host may be silent before its connection counts as lost. This is also the timeout for
    /// operations on a connection.
    pub silence_timeout: Duration,
    /// How long to try to reconnect after a connection was lost.
    pub reconnect_timeout: Duration,
}

impl Default for SshOptions {
    fn default() -> SshOptions {
        SshOptions {
            user: None,
            port: None,
            config: None,
            key: None,
            passphrase: None,
            agent: true,
            password: None,
            known_hosts: None,
            accept_new_hosts: false,
            sudo: false,
            remote_dir: "/var/tmp/tribunal".to_owned(),
            program: None,
            ports: Ports { peers: 7001, clients: 7002, control: 7003 },
            connect_timeout: Duration::from_secs(5),
            silence_timeout: Duration::from_secs(5),
            reconnect_timeout: Duration::from_secs(30),
        }
    }
}

//! `--on ssh`: processes on hosts of the user.

#[cfg(not(feature = "ssh"))]
mod disabled;
#[cfg(feature = "ssh")]
mod hosts;
mod options;

#[cfg(feature = "ssh")]
pub use options::ssh_password;
pub use options::{HostOptions, REMOTE_DIR, SSH_PASSWORD_VARIABLE, Secret};

use super::interface::{Cleaned, SecretOption, Support, Words};
use super::nodes::program;
use super::{Backend, Created, Disks, Form, Properties, Request};
use cluster::HarnessError;
#[cfg(not(feature = "ssh"))]
use disabled as hosts;
use std::env;

impl Backend for HostOptions {
    fn name(&self) -> &'static str {
        "ssh"
    }

    fn properties(&self) -> Properties {
        Properties {
            disks: Disks::Remote,
            has_live_logs: false,
            uses_infrastructure: true,
            has_given_nodes: true,
            copies_program: true,
            ..Properties::PROCESSES
        }
    }

    fn create(&self, request: &Request<'_>) -> Result<Created, HarnessError> {
        hosts::cluster(self, request).map(Created::Cluster)
    }

    fn forms(&self) -> &'static [Form] {
        &[Form::Systemd]
    }

    fn default_nodes(&self) -> Result<Option<u16>, HarnessError> {
        Ok(Some(hosts::count(self)? as u16))
    }

    /// Returns the number of hosts that remain.
    fn spares(&self, nodes: u16) -> Result<u16, HarnessError> {
        let count = hosts::count(self)?;
        let left = count.checked_sub(usize::from(nodes)).and_then(|left| u16::try_from(left).ok());
        left.ok_or_else(|| {
            let why = format!("{nodes} nodes need {nodes} hosts, but there are {count}");
            HarnessError::new("place the nodes", why)
                .advise("Add hosts to the file of --hosts, or reduce --nodes.")
        })
    }

    fn add_words(&self, words: &mut Words) {
        let HostOptions {
            hosts,
            user,
            port,
            config,
            key,
            password: _,
            known_hosts,
            accept_new_hosts,
            sudo,
            remote_dir,
            program,
        } = self;

        words.path("--static-binary", program.as_ref());
        words.path("--hosts", hosts.as_ref());
        words.if_some("--ssh-user", user.as_deref());
        words.if_some("--ssh-port", *port);
        words.path("--ssh-config", config.as_ref());
        words.path("--key", key.as_ref());
        words.path("--known-hosts", known_hosts.as_ref());
        words.flag("--accept-new-hosts", *accept_new_hosts);
        words.flag("--sudo", *sudo);
        words.unless("--remote-dir", remote_dir.as_str(), REMOTE_DIR);
    }

    fn secrets(&self) -> Vec<SecretOption<'_>> {
        let Some(Secret(text)) = &self.password else { return Vec::new() };
        vec![SecretOption { field: "password", variable: SSH_PASSWORD_VARIABLE, text }]
    }

    fn needs_trust(&self) -> Option<&'static str> {
        Some("containers or hosts")
    }

    fn complete_from_environment(&mut self) {
        self.password = self.password.take().or(env::var(SSH_PASSWORD_VARIABLE).ok().map(Secret::new));
        self.program = self.program.take().or_else(program::static_of_environment);
    }

    fn examine(&self, _: &Request<'_>, given_nodes: Option<u16>) -> Result<Vec<Support>, String> {
        hosts::probe(self, given_nodes).map_err(|error| error.to_string())
    }

    fn clean(&self) -> Vec<Cleaned> {
        vec![match hosts::clean(self) {
            Ok(()) => Cleaned::Done("removed Tribunal's files and processes from the hosts".to_owned()),
            Err(error) => Cleaned::Failed(error.to_string()),
        }]
    }
}

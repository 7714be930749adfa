//! Makes the names of nodes and roles resolve for the processes of a node.

use crate::variables::Variables;
use cluster::Roles;
use std::fmt::Write;
use std::{env, fs, io};

const HOSTS: &str = "/etc/hosts";

/// Gives this process and its children a hosts file with the names, if nodes have roles. The file of a shared machine stays as it is.
pub fn resolve(variables: &Variables) -> io::Result<()> {
    if Roles::in_name(&variables.node.name) == "n" {
        return Ok(());
    }
    let mut text = String::new();
    for node in &variables.nodes {
        let role = Roles::in_name(&node.name);
        let _ = writeln!(text, "{} {} {}", node.ip, node.name, if role == node.name { "" } else { role });
    }
    text += &fs::read_to_string(HOSTS).unwrap_or_default();
    if env::var_os(cluster::OWN_HOSTS_FILE).is_some() {
        return fs::write(HOSTS, text);
    }
    let file = variables.dir.join("hosts");
    fs::write(&file, text)?;
    linux::net::use_hosts_file(&file)
}

//! Makes the names of nodes and roles resolve for the processes of a node, as hosts(5) does on an installed
//! machine.
//!
//! In a container, `/etc/hosts` is overwritten. Elsewhere, a copy in the node's directory is mounted over it,
//! which only the node's processes see. Without roles, nodes are called `n1`, `n2` and so on, so the role `n`
//! means that there are no roles.

use crate::variables::{NodeVariables, Variables};
use cluster::Roles;
use history::NodeId;
use linux::net::replace_file;
use std::collections::BTreeMap;
use std::ffi::CStr;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::{env, fs, io};

const HOSTS: &str = "/etc/hosts";

/// Gives this process and its children a hosts file with the names, if the node has a host name of its own or
/// nodes have roles. `spares` may contain further nodes. The files of a shared machine stay as they are.
pub fn resolve(variables: &Variables, spares: &[NodeVariables]) -> io::Result<()> {
    let host_name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let is_container = env::var_os(cluster::OWN_HOSTS_FILE).is_some();
    // The first process of a namespace is the parent. A host that is reached over SSH may be called n1, too.
    let is_namespace =
        std::os::unix::process::parent_id() == 1 && host_name.trim() == NodeId(variables.node.id).to_string();
    let has_roles = Roles::in_name(&variables.node.name) != "n";
    if !(is_container || is_namespace || has_roles) {
        return Ok(());
    }

    let nodes = variables.nodes.iter().chain(spares).chain([&variables.node]);
    let nodes: BTreeMap<u16, &NodeVariables> = nodes.map(|node| (node.id, node)).collect();
    let has_host_names = is_container || is_namespace;
    let nodes: Vec<_> = nodes.into_values().map(|node| (node.ip, names_of(node, has_host_names))).collect();
    let text = hosts_file(&nodes, &fs::read_to_string(HOSTS).unwrap_or_default());
    if is_container {
        return fs::write(HOSTS, text);
    }

    if is_namespace {
        linux::net::gain_right_to_mount()?;
    }
    replace(c"/etc/hosts", &variables.dir.join(cluster::HOSTS_FILE), &text)?;
    if is_namespace {
        // DNS faults change this copy of `/etc/resolv.conf`.
        let copy = variables.dir.join(cluster::RESOLVER_FILE);
        let text = fs::read_to_string("/etc/resolv.conf");
        if text.and_then(|text| replace(c"/etc/resolv.conf", &copy, &text)).is_err() {
            let _missing = fs::remove_file(copy);
        }
    }
    if is_namespace && Path::new("/etc/hostname").exists() {
        replace(c"/etc/hostname", &variables.dir.join("etc-hostname"), &host_name)?;
    }
    Ok(())
}

/// Writes a file that the node's processes see in place of `original`.
fn replace(original: &CStr, file: &Path, text: &str) -> io::Result<()> {
    fs::write(file, text)?;
    // Processes may run as other users.
    fs::set_permissions(file, fs::Permissions::from_mode(0o644))?;
    replace_file(original, file)
}

/// Returns the names of a node. Reverse lookups find the first.
fn names_of(node: &NodeVariables, has_host_name: bool) -> Vec<String> {
    let mut names = vec![node.name.clone()];
    let role = Roles::in_name(&node.name);
    if role != "n" && role != node.name {
        names.push(role.to_owned());
    }
    let host_name = NodeId(node.id).to_string();
    if has_host_name && host_name != node.name {
        names.push(host_name);
    }
    names
}

/// Returns a hosts file with these addresses and their names, and with what does not contradict them in the
/// file of the machine.
fn hosts_file(nodes: &[(IpAddr, Vec<String>)], of_machine: &str) -> String {
    let mut lines: Vec<String> =
        nodes.iter().map(|(ip, names)| format!("{ip} {}", names.join(" "))).collect();
    let taken: Vec<&String> = nodes.iter().flat_map(|(_, names)| names).collect();

    let mut loopbacks = vec![
        (IpAddr::from(Ipv4Addr::LOCALHOST), "localhost"),
        (IpAddr::from(Ipv6Addr::LOCALHOST), "localhost ip6-localhost ip6-loopback"),
    ];
    for line in of_machine.lines() {
        let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
        let Some(address) = words.next() else { continue };
        // Resolvers return the addresses of all lines with a name.
        let names: Vec<&str> =
            words.filter(|name| !taken.iter().any(|taken| taken.eq_ignore_ascii_case(name))).collect();
        if !names.is_empty() {
            lines.push(format!("{address} {}", names.join(" ")));
            loopbacks.retain(|(ip, _)| address.parse() != Ok(*ip));
        }
    }

    lines.extend(loopbacks.iter().map(|(ip, names)| format!("{ip} {names}")));
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(id: u8, name: &str) -> (IpAddr, Vec<String>) {
        let ip = [10, 77, 0, id].into();
        (
            ip,
            names_of(
                &NodeVariables { id: id.into(), name: name.to_owned(), ip, port: BTreeMap::new() },
                true,
            ),
        )
    }

    #[test]
    fn a_node_has_its_name_its_role_and_its_host_name() {
        assert_eq!(
            hosts_file(&[line(1, "db"), line(2, "app1")], ""),
            "10.77.0.1 db n1\n10.77.0.2 app1 app n2\n127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n"
        );
    }

    #[test]
    fn the_file_of_the_machine_does_not_give_a_node_a_second_address() {
        let of_machine =
            "127.0.0.1\tlocalhost\n# n2\n127.0.1.1 N1\n192.0.2.7 n2 mirror # old\n::1 ip6-localhost";
        assert_eq!(
            hosts_file(&[line(1, "n1"), line(2, "n2")], of_machine),
            "10.77.0.1 n1\n10.77.0.2 n2\n127.0.0.1 localhost\n192.0.2.7 mirror\n::1 ip6-localhost\n"
        );
    }
}

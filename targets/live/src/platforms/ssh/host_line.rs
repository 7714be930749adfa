//! Reads the hosts of a cluster from a file.
//!
//! The file has one host per line; `#` begins a comment. A line is a name alone, as in Jepsen's
//! `--nodes-file`; a name and an address; or an address and a name, as in `/etc/hosts`. Settings follow.
//!
//! ```text
//! n1
//! admin@n2.example:2222
//! n3      10.55.0.3     data=10.56.0.3 user=admin port=2222
//! 10.55.0.4  n4.example n4
//! ```

use super::SshOptions;
use super::route::{NO_ADDRESS, Route};
use cluster::HarnessError;
use std::net::{IpAddr, Ipv6Addr};
use std::path::Path;

/// One host, as a line of the hosts file describes it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostLine {
    /// The name in messages and results.
    pub name: String,
    /// The address or name of the host's sshd. Faults never affect this connection.
    pub control: String,
    /// The name to look up in `ssh_config` and `known_hosts`, if the line has the address first, as in
    /// `/etc/hosts`.
    pub alias: Option<String>,
    /// The address at which clients and other nodes reach the node on this host; link faults affect this one.
    /// If not set, it is the address of `control`.
    pub data: Option<IpAddr>,
    /// The login name, if this line sets it.
    pub user: Option<String>,
    /// The port of the host's sshd, if this line sets it.
    pub port: Option<u16>,
}

impl HostLine {
    /// Reads a hosts file.
    ///
    /// # Errors
    /// If it cannot be read, or a line is invalid: which one, and why.
    pub fn read(file: &Path) -> Result<Vec<HostLine>, HarnessError> {
        let doing = format!("read the hosts in {}", file.display());
        let text = formats::read_text(file).map_err(|why| HarnessError::new(&doing, why))?;
        HostLine::parse(&text).map_err(|(line, why)| {
            HarnessError::new(doing, format!("line {line}: {why}")).advise(
                "a line is: NAME, NAME ADDRESS or ADDRESS NAME, then [data=IP] [user=USER] [port=PORT]",
            )
        })
    }

    /// Parses the lines of a hosts file.
    ///
    /// # Errors
    /// The number of the first invalid line, and why it is invalid.
    pub fn parse(text: &str) -> Result<Vec<HostLine>, (usize, String)> {
        let mut hosts: Vec<(usize, HostLine)> = Vec::new();
        for (index, line) in text.lines().enumerate() {
            let line = line.split('#').next().unwrap_or_default();
            if line.trim().is_empty() {
                continue;
            }
            let host = host(line).map_err(|why| (index + 1, why))?;
            for (number, other) in &hosts {
                if let Some(what) = shared_value(other, &host) {
                    return Err((index + 1, format!("{what} is already used in line {number}")));
                }
            }
            hosts.push((index + 1, host));
        }
        let hosts: Vec<HostLine> = hosts.into_iter().map(|(_, host)| host).collect();
        if hosts.is_empty() {
            Err((text.lines().count(), "the file contains no host".to_owned()))
        } else {
            Ok(hosts)
        }
    }

    /// Returns the address at which clients and other nodes reach the node on this host.
    ///
    /// # Errors
    /// If its name cannot be resolved.
    pub fn data(&self, options: &SshOptions) -> Result<IpAddr, HarnessError> {
        if let Some(address) = self.data {
            return Ok(address);
        }
        let found = Route::find(self, options)?.address();
        found.map_err(|why| {
            HarnessError::new(format!("find the address of {}", self.name), why).advise(NO_ADDRESS)
        })
    }
}

/// Returns what two hosts have in common, if that must be unique.
fn shared_value(one: &HostLine, other: &HostLine) -> Option<String> {
    if one.name == other.name {
        Some(format!("the name {}", other.name))
    } else if one.control == other.control && one.port == other.port {
        Some(format!("the address {}", other.control))
    } else {
        other.data.filter(|data| one.data == Some(*data)).map(|data| format!("the address data={data}"))
    }
}

/// Parses a line without its comment: first the name and the address, then the `KEY=VALUE` settings.
fn host(line: &str) -> Result<HostLine, String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let plain = words.iter().position(|word| word.contains('=')).unwrap_or(words.len());
    let (names, settings) = words.split_at(plain);
    let mut host = match names {
        [] => return Err(format!("the name of the host is missing before {:?}", words[0])),
        [destination] => alone(destination)?,
        [address, name, ..] if is_address(address) && !is_address(name) => {
            if *name == "localhost" || name.starts_with("ip6-") {
                return Err(format!("{name} is this machine and not a host of the cluster: delete the line"));
            }
            HostLine {
                name: (*name).to_owned(),
                alias: Some((*name).to_owned()),
                ..parse_destination(address)?
            }
        }
        [name, address] => HostLine { name: (*name).to_owned(), ..parse_destination(address)? },
        [_, _, other, ..] => {
            return Err(format!("{other:?} is one word too many; write each host on its own line"));
        }
    };
    for word in settings {
        match word.split_once('=') {
            Some(("data", ip)) => {
                host.data = Some(ip.parse().map_err(|_| format!("{ip:?} is not an IP address"))?);
            }
            Some(("user", user)) if !user.is_empty() => host.user = Some(user.to_owned()),
            Some(("port", number)) => host.port = Some(port(number)?),
            _ => return Err(format!("{word:?} is none of data=IP, user=USER, port=PORT")),
        }
    }
    Ok(host)
}

/// Parses a host that is given only by its address, which is also its name.
fn alone(word: &str) -> Result<HostLine, String> {
    if word.contains([',', ';']) {
        return Err(format!("{word:?} is not a host name; write each host on its own line"));
    }
    let host = parse_destination(word)?;
    // Containers and virtual machines are often published as several ports of one address.
    let name = match host.port {
        Some(port) => format!("{}:{port}", host.control),
        None => host.control.clone(),
    };
    Ok(HostLine { name, ..host })
}

/// Parses `[USER@]HOST[:PORT]`, where an IPv6 address with a port is in brackets.
fn parse_destination(word: &str) -> Result<HostLine, String> {
    let (user, rest) = match word.rsplit_once('@') {
        Some((user, rest)) => (Some(user.to_owned()), rest),
        None => (None, word),
    };
    if user.as_deref() == Some("") {
        return Err(format!("the user is missing in {word:?}"));
    }
    let bracketed = rest.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    let (control, port) = match bracketed {
        Some((inside, after)) if is_ipv6(inside) => match after.strip_prefix(':') {
            Some(number) => (inside, Some(port(number)?)),
            None if after.is_empty() => (inside, None),
            None => return Err(format!("{after:?} is not a port; IPv6 with a port is [ADDRESS]:PORT")),
        },
        _ if is_ipv6(rest) => (rest, None),
        _ => match rest.split_once(':') {
            Some((_, after)) if after.contains(':') => {
                return Err(format!("{rest:?} is not an address; IPv6 with a port is [ADDRESS]:PORT"));
            }
            Some((before, after)) => (before, Some(port(after)?)),
            None => (rest, None),
        },
    };
    // The resolver would treat a plain number as an IPv4 address.
    if control.is_empty() || control.contains(['[', ']']) || control.bytes().all(|byte| byte.is_ascii_digit())
    {
        return Err(format!("{word:?} is neither an address nor a host name"));
    }
    Ok(HostLine { control: control.to_owned(), user, port, ..HostLine::default() })
}

fn port(text: &str) -> Result<u16, String> {
    let port: Option<u16> = text.parse().ok().filter(|port| *port > 0);
    port.ok_or_else(|| format!("{text:?} is not a port, which is a number from 1 to 65535"))
}

fn is_ipv6(text: &str) -> bool {
    // A link-local address may have a zone (`%eth0`).
    text.split('%').next().is_some_and(|address| address.parse::<Ipv6Addr>().is_ok())
}

fn is_address(word: &str) -> bool {
    parse_destination(word).is_ok_and(|host| is_ipv6(&host.control) || host.control.parse::<IpAddr>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(line: &str) -> HostLine {
        HostLine::parse(line).unwrap().remove(0)
    }

    #[test]
    fn a_line_of_version_0_1_means_the_same() {
        let text = "# machines\n\nm1 10.55.0.1 data=10.56.0.1 # the first\n\
                    m2 fd00::2 user=admin port=2222\nm3 db3.example\n";
        let hosts = HostLine::parse(text).unwrap();
        let options = SshOptions { config: Some("none".into()), ..SshOptions::default() };
        assert_eq!(hosts.len(), 3);
        assert_eq!(hosts[0].data(&options).unwrap().to_string(), "10.56.0.1");
        assert_eq!(hosts[1].data(&options).unwrap().to_string(), "fd00::2");
        assert_eq!((hosts[1].user.as_deref(), hosts[1].port), (Some("admin"), Some(2222)));
        let place = |host: &HostLine| (host.name.clone(), host.control.clone(), host.alias.clone());
        assert_eq!(place(&hosts[2]), ("m3".to_owned(), "db3.example".to_owned(), None));
        // Names may look like addresses.
        assert_eq!(place(&one("10.0.0.1 10.1.0.1")), ("10.0.0.1".to_owned(), "10.1.0.1".to_owned(), None));
    }

    #[test]
    fn a_line_may_be_a_name_alone() {
        for text in ["n1\nn2.example\n10.0.0.3\n", "n1\r\nn2.example\r\n\r\n\t10.0.0.3 # three\r\n"] {
            let hosts = HostLine::parse(text).unwrap();
            let places: Vec<_> =
                hosts.iter().map(|host| (host.name.as_str(), host.control.as_str())).collect();
            assert_eq!(places, [("n1", "n1"), ("n2.example", "n2.example"), ("10.0.0.3", "10.0.0.3")]);
        }
        assert_eq!(one("n1 data=10.0.0.1").data, Some([10, 0, 0, 1].into()));
    }

    #[test]
    fn an_address_may_have_a_user_and_a_port() {
        for (line, name, control, user, port) in [
            ("admin@n1:2222", "n1:2222", "n1", Some("admin"), Some(2222)),
            ("admin@n1", "n1", "n1", Some("admin"), None),
            ("[fd00::1]:2222", "fd00::1:2222", "fd00::1", None, Some(2222)),
            ("[fd00::1]", "fd00::1", "fd00::1", None, None),
            ("m1 a@b@[fd00::1]:2222", "m1", "fd00::1", Some("a@b"), Some(2222)),
            ("m1 fe80::1%eth0", "m1", "fe80::1%eth0", None, None),
            ("m1 10.0.0.1:2222 user=admin", "m1", "10.0.0.1", Some("admin"), Some(2222)),
        ] {
            let host = one(line);
            let found = (host.name.as_str(), host.control.as_str(), host.user.as_deref(), host.port);
            assert_eq!(found, (name, control, user, port), "{line}");
        }
    }

    #[test]
    fn a_line_of_etc_hosts_has_the_address_first() {
        for line in ["10.0.0.1 m1", "10.0.0.1\tm1 m1.example\tdb", "10.0.0.1 m1 data=10.1.0.1"] {
            let host = one(line);
            let found = (host.name.as_str(), host.control.as_str(), host.alias.as_deref());
            assert_eq!(found, ("m1", "10.0.0.1", Some("m1")), "{line}");
        }
        assert_eq!(one("fd00::1 m1").control, "fd00::1");
    }

    #[test]
    fn an_invalid_line_is_refused_with_its_number() {
        for (text, line, why) in [
            ("", 0, "no host"),
            ("# empty\n", 1, "no host"),
            ("m1 10.0.0.1\ndata=10.0.0.1", 2, "name of the host is missing"),
            ("m1 10.0.0.1 data=ten", 1, "\"ten\" is not an IP"),
            ("m1 10.0.0.1 port=0", 1, "\"0\" is not a port"),
            ("m1 10.0.0.1 user=", 1, "none of"),
            ("m1 10.0.0.1 colour=red", 1, "none of"),
            ("m1 10.0.0.1 user=a b", 1, "none of"),
            ("m1 10.0.0.1\nm1 10.0.0.2", 2, "the name m1 is already used in line 1"),
            ("m1 10.0.0.1\nm2 10.0.0.1", 2, "the address 10.0.0.1 is already used in line 1"),
            (
                "m1 10.0.0.1 data=10.1.0.1\nm2 10.0.0.2 data=10.1.0.1",
                2,
                "data=10.1.0.1 is already used in line 1",
            ),
            ("m1 m2 m3", 1, "each host on its own line"),
            ("m1,m2,m3", 1, "each host on its own line"),
            ("m1 2222", 1, "neither an address nor a host name"),
            ("m1:ssh", 1, "\"ssh\" is not a port"),
            ("@m1", 1, "the user is missing"),
            ("[m1]:22", 1, "neither an address nor a host name"),
            ("2001:db8:0:0:0:0:0:0:1:22", 1, "[ADDRESS]:PORT"),
            ("127.0.0.1 localhost", 1, "delete the line"),
            ("::1 ip6-localhost", 1, "delete the line"),
        ] {
            let (at, reason) = HostLine::parse(text).unwrap_err();
            assert!(at == line && reason.contains(why), "{text:?}: line {at}: {reason}");
        }
    }

    #[test]
    fn an_error_names_the_file_and_the_line() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("hosts");
        std::fs::write(&file, "m1 10.0.0.1\nm2 m3 m4").unwrap();
        let error = HostLine::read(&file).unwrap_err().to_string();
        assert!(error.contains("hosts: line 2: \"m4\" is one word too many"), "{error}");
        assert!(error.contains("NAME ADDRESS"), "{error}");
        assert!(HostLine::read(directory.path()).is_err());
    }
}

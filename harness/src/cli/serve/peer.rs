//! Finds the user on this machine from which a TCP connection comes.
//!
//! The kernel lists each TCP socket with its owner's user ID in `/proc/net/tcp` and `tcp6`. The client's
//! socket is the entry that has the client as its local address and the server as its remote address.

use runner::store::files;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

/// The kernel's lists of the TCP sockets in this network namespace (`proc_net(5)`).
const TABLES: [&str; 2] = ["/proc/self/net/tcp", "/proc/self/net/tcp6"];
/// How often the tables are read. A reading can miss a socket if others are closed meanwhile.
const READINGS: usize = 3;

/// The two ends of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Connection {
    pub client: SocketAddr,
    pub server: SocketAddr,
}

impl Connection {
    /// Returns the user that has created the client's socket; `None` if it is on another machine, or was
    /// closed.
    pub fn user(self) -> Option<u32> {
        let tables = TABLES.iter().cycle().take(READINGS * TABLES.len());
        let mut lines = tables
            .filter_map(|table| files::open_named(Path::new(table)).ok())
            .flat_map(|table| files::lines(table).map_while(Result::ok));
        lines.find_map(|line| self.user_in(str::from_utf8(&line).ok()?))
    }

    /// Returns the user in a line of a table, if the line describes the client's socket.
    fn user_in(self, line: &str) -> Option<u32> {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, local, remote, _, _, _, _, user, _, inode, ..] = fields[..] else { return None };
        if !is_address(local, self.client) || !is_address(remote, self.server) {
            return None;
        }
        // A socket that its process has closed has no inode, and is listed as one of root.
        if inode == "0" {
            return None;
        }
        user.parse().ok()
    }
}

/// Returns whether a field of a table is the address `expected`.
fn is_address(field: &str, expected: SocketAddr) -> bool {
    address(field) == Some((expected.ip().to_canonical(), expected.port()))
}

/// Parses an address such as `0100007F:211A`, which consists of words of 32 bits in the byte order of this
/// machine.
fn address(text: &str) -> Option<(IpAddr, u16)> {
    let (host, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for start in (0..host.len()).step_by(8) {
        let word = u32::from_str_radix(host.get(start..start + 8)?, 16).ok()?;
        bytes.extend(word.to_ne_bytes());
    }

    let host = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(ipv4) => IpAddr::from(ipv4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?),
    };
    Some((host.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn a_client_has_a_user_until_it_closes_its_socket() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let connection =
            Connection { client: client.local_addr().unwrap(), server: client.peer_addr().unwrap() };
        assert_eq!(connection.user(), Some(nix::unistd::geteuid().as_raw()));

        let elsewhere = SocketAddr::from(([192, 0, 2, 1], connection.client.port()));
        assert_eq!(Connection { client: elsewhere, ..connection }.user(), None);
    }

    #[test]
    fn only_the_open_socket_of_the_client_counts() {
        let end = |text: &str| text.parse().unwrap();
        let connection =
            Connection { client: end("127.0.0.1:40000"), server: end("[::ffff:127.0.0.1]:8474") };
        let user = |ends: &str, owner: &str| {
            connection.user_in(&format!("7: {ends} 01 00000000:00000000 00:00000000 00000000 {owner} 1"))
        };

        assert_eq!(user("0100007F:9C40 0100007F:211A", "1000 0 5521"), Some(1000));
        let mapped = "0000000000000000FFFF00000100007F";
        assert_eq!(user(&format!("{mapped}:9C40 {mapped}:211A"), "1000 0 5521"), Some(1000));
        assert_eq!(user("0100007F:211A 0100007F:9C40", "0 0 5522"), None, "it is the server's");
        assert_eq!(user("0100007F:9C40 0100007F:211A", "0 0 0"), None, "it was closed");
    }
}

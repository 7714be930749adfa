//! Finds the user on this machine from which a TCP connection comes.
//!
//! The kernel lists each TCP socket with its owner's user ID in `/proc/net/tcp` and `tcp6`. The client's
//! socket is the entry that has the client as its local address and the server as its remote address.

use linux::proc::{self, TcpNetEntry};
use std::net::SocketAddr;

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
        let mut sockets = (0..READINGS).flat_map(|_| proc::tcp_sockets("self").unwrap_or_default());
        sockets.find_map(|socket| self.user_of(&socket))
    }

    /// Returns the owner of a socket, if it is the client's.
    fn user_of(self, socket: &TcpNetEntry) -> Option<u32> {
        let is_of_client =
            is_same(socket.local_address, self.client) && is_same(socket.remote_address, self.server);
        // A socket that its process has closed has no inode, and is listed as one of root.
        (is_of_client && socket.inode != 0).then_some(socket.uid)
    }
}

/// Returns whether the address of a listed socket is `expected`, which may be an IPv4 address within IPv6.
fn is_same(listed: SocketAddr, expected: SocketAddr) -> bool {
    listed.ip() == expected.ip().to_canonical() && listed.port() == expected.port()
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
            let table = format!("header\n7: {ends} 01 00000000:00000000 00:00000000 00000000 {owner} 1");
            connection.user_of(&proc::parse_tcp_sockets(table.as_bytes()).unwrap()[0])
        };

        assert_eq!(user("0100007F:9C40 0100007F:211A", "1000 0 5521"), Some(1000));
        let mapped = "0000000000000000FFFF00000100007F";
        assert_eq!(user(&format!("{mapped}:9C40 {mapped}:211A"), "1000 0 5521"), Some(1000));
        assert_eq!(user("0100007F:211A 0100007F:9C40", "0 0 5522"), None, "it is the server's");
        assert_eq!(user("0100007F:9C40 0100007F:211A", "0 0 0"), None, "it was closed");
    }
}

//! Finds the TCP sockets of the programs in a container.
//!
//! It reads `/proc/PID/net/tcp` and `tcp6` of the container's init process, which list the sockets of its
//! network namespace. A line begins with an index, the local address, the remote address and the state, all
//! but the index in hexadecimal.

use super::process::ContainerProcess;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The state of an open connection in `/proc/net/tcp`.
const ESTABLISHED: &str = "01";
/// The state of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

/// Returns the addresses on which programs in a container listen for TCP connections. `process` is the
/// container's init process.
///
/// # Errors
/// If the container's process has ended, or `/proc` cannot be read.
pub fn listening(process: &ContainerProcess) -> Result<Vec<SocketAddr>, String> {
    Ok(sockets(process)?.lines().filter_map(listener).collect())
}

/// Returns the remote ends of the TCP connections that programs in a container have open. `process` is the
/// container's init process.
///
/// # Errors
/// If the container's process has ended, or `/proc` cannot be read.
pub fn connections(process: &ContainerProcess) -> Result<Vec<SocketAddr>, String> {
    Ok(sockets(process)?.lines().filter_map(remote_end).collect())
}

/// Returns the kernel's lists of the TCP sockets in a container, one socket a line. The format is described
/// in proc_net_tcp of the kernel's documentation.
fn sockets(process: &ContainerProcess) -> Result<String, String> {
    let pid = process.pid();
    let ipv4 = fs::read_to_string(format!("/proc/{pid}/net/tcp"))
        .map_err(|why| format!("cannot list its TCP sockets: {why}"))?;
    // The file is missing where IPv6 is disabled.
    let ipv6 = fs::read_to_string(format!("/proc/{pid}/net/tcp6")).unwrap_or_default();
    if process.is_alive() { Ok(ipv4 + &ipv6) } else { Err("its process has just ended".to_owned()) }
}

/// Whether one of these listening sockets accepts connections to this address and port, perhaps because it
/// listens on all addresses.
pub fn reaches(listeners: &[SocketAddr], address: IpAddr, port: u16) -> bool {
    let mut bound = listeners.iter().filter(|listener| listener.port() == port).map(SocketAddr::ip);
    bound.any(|ip| {
        ip == address || ip == Ipv6Addr::UNSPECIFIED || (address.is_ipv4() && ip == Ipv4Addr::UNSPECIFIED)
    })
}

/// Returns the local address of a socket, given its line; `None` if it does not listen.
fn listener(line: &str) -> Option<SocketAddr> {
    let mut fields = line.split_whitespace().skip(1);
    let local = fields.next()?;
    let state = fields.nth(1)?;
    if state == LISTEN { address(local) } else { None }
}

/// Returns the remote address of a socket, given its line; `None` if it is not connected.
fn remote_end(line: &str) -> Option<SocketAddr> {
    let mut fields = line.split_whitespace().skip(2);
    let remote = fields.next()?;
    let state = fields.next()?;
    if state == ESTABLISHED { address(remote) } else { None }
}

/// Parses an address and a port, such as `0100007F:1F90`.
fn address(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.split_once(':')?;
    // Each 32-bit word of an address is printed as a number in native byte order.
    let words = address.as_bytes().chunks(8).map(|word| {
        let word = u32::from_str_radix(std::str::from_utf8(word).ok()?, 16).ok()?;
        Some(word.to_ne_bytes())
    });
    let bytes = words.collect::<Option<Vec<[u8; 4]>>>()?.concat();
    let address = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(ipv4) => IpAddr::from(ipv4),
        // Java opens IPv6 sockets also for IPv4 addresses.
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes.as_slice()).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn listening_sockets_are_found_in_the_kernels_lists() {
        let sockets = ["127.0.0.1:0", "[::1]:0"].map(|address| TcpListener::bind(address).ok());
        let lists = ["tcp", "tcp6"]
            .map(|file| fs::read_to_string(format!("/proc/self/net/{file}")).unwrap_or_default());
        let listeners: Vec<SocketAddr> =
            lists.iter().flat_map(|list| list.lines()).filter_map(listener).collect();
        assert!(sockets[0].is_some());
        for socket in sockets.iter().flatten() {
            let address = socket.local_addr().unwrap();
            assert!(listeners.contains(&address), "{address}: {listeners:?}");
        }
        let header = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode";
        assert_eq!(listener(header), None);
        let connected = "   1: 0B004E0A:1B59 0C004E0A:8000 01 00000000:00000000 00:00000000 00000000";
        assert_eq!(listener(connected), None, "the socket is connected");
    }

    #[test]
    fn connections_are_found_by_their_remote_ends() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let count = || {
            let list = fs::read_to_string("/proc/self/net/tcp").unwrap();
            list.lines().filter_map(remote_end).filter(|remote| *remote == address).count()
        };
        assert_eq!(count(), 0, "the listening socket has no remote end");
        let _open = TcpStream::connect(address).unwrap();
        assert_eq!(count(), 1);
    }

    #[test]
    fn an_ipv6_socket_with_an_ipv4_address_is_reached_at_that_address() {
        let address = [[0; 4], [0; 4], [0, 0, 0xff, 0xff], [10, 1, 0, 2]];
        let address = address.map(|word| format!("{:08X}", u32::from_ne_bytes(word))).concat();
        let line = format!("   0: {address}:1B59 {}:0000 0A 00000000:00000000", "0".repeat(32));
        let found = listener(&line).unwrap();
        assert!(reaches(&[found], [10, 1, 0, 2].into(), 7001), "{found}");
    }

    #[test]
    fn a_socket_on_all_addresses_is_reached_at_each() {
        let at = |text: &str| text.parse::<SocketAddr>().unwrap();
        let four = "10.1.0.2".parse().unwrap();
        let six = "fd00::2".parse().unwrap();
        assert!(reaches(&[at("0.0.0.0:7001")], four, 7001) && !reaches(&[at("0.0.0.0:7001")], six, 7001));
        assert!(reaches(&[at("[::]:7001")], four, 7001) && reaches(&[at("[::]:7001")], six, 7001));
        assert!(!reaches(&[at("10.2.0.2:7001")], four, 7001) && !reaches(&[at("10.1.0.2:80")], four, 7001));
    }
}

//! Opens and tries TCP ports before a run, to find firewalls and translated addresses.

use crate::protocol::ClosedPort;
use nix::errno::Errno;
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrStorage, sockopt};
use nix::sys::time::TimeVal;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::fd::AsRawFd;
use std::panic::resume_unwind;
use std::thread;

/// How many seconds a connection may take. Linux repeats its first packet after 1 and after 3 seconds.
const CONNECT_SECONDS: i32 = 4;

/// Listens on those of the ports that this process can open.
///
/// No connection is ever accepted. So none stays in `TIME_WAIT`, which would keep a server without
/// `SO_REUSEADDR` from its port.
///
/// # Errors
/// If this machine does not have the address: the addresses that it has.
pub fn listen(address: IpAddr, ports: &[u16]) -> Result<Vec<TcpListener>, Vec<IpAddr>> {
    if TcpListener::bind((address, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable) {
        return Err(own_addresses());
    }
    // If a port is taken or privileged, the node reports that itself, or has more rights than this process.
    Ok(ports.iter().filter_map(|port| TcpListener::bind((address, *port)).ok()).collect())
}

/// Returns the addresses at which other machines may reach this one.
fn own_addresses() -> Vec<IpAddr> {
    let mut addresses = Vec::new();
    for address in getifaddrs().into_iter().flatten().filter_map(|interface| interface.address) {
        if let Some(v4) = address.as_sockaddr_in() {
            addresses.push(IpAddr::V4(v4.ip()));
        } else if let Some(v6) = address.as_sockaddr_in6()
            && !v6.ip().is_unicast_link_local()
        {
            addresses.push(IpAddr::V6(v6.ip()));
        }
    }
    addresses.retain(|address| !address.is_loopback());
    addresses
}

/// Connects to all of these addresses at once, and returns the ones that fail. The connections leave from the
/// address `from`, if there is one.
pub fn closed_ports(from: Option<IpAddr>, addresses: &[SocketAddr]) -> Vec<ClosedPort> {
    thread::scope(|scope| {
        let attempts: Vec<_> =
            addresses.iter().map(|to| (*to, scope.spawn(move || connect(from, *to)))).collect();
        let mut closed = Vec::new();
        for (address, attempt) in attempts {
            let why = match attempt.join().unwrap_or_else(|panic| resume_unwind(panic)) {
                Ok(()) => continue,
                Err(Errno::EINPROGRESS) => format!("no answer within {CONNECT_SECONDS} s"),
                Err(error) => error.desc().to_owned(),
            };
            closed.push(ClosedPort { address, why });
        }
        closed
    })
}

fn connect(from: Option<IpAddr>, to: SocketAddr) -> nix::Result<()> {
    let family = if to.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let stream = socket::socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?;
    // This also limits `connect`, which then fails with EINPROGRESS.
    socket::setsockopt(&stream, sockopt::SendTimeout, &TimeVal::new(CONNECT_SECONDS.into(), 0))?;
    if let Some(from) = from {
        socket::bind(stream.as_raw_fd(), &SockaddrStorage::from(SocketAddr::new(from, 0)))?;
    }
    socket::connect(stream.as_raw_fd(), &SockaddrStorage::from(to))
}

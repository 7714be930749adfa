//! Finds the TCP sockets of the programs in a container.

use super::process::ContainerProcess;
use linux::proc::{self, TcpNetEntry, TcpState};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Returns the addresses on which programs in a container listen for TCP connections. `process` is the
/// container's init process.
///
/// # Errors
/// If the container's process has ended, or `/proc` cannot be read.
pub fn listening(process: &ContainerProcess) -> Result<Vec<SocketAddr>, String> {
    Ok(sockets(process, TcpState::Listen)?.iter().map(|socket| socket.local_address).collect())
}

/// Returns the remote ends of the TCP connections that programs in a container have open. `process` is the
/// container's init process.
///
/// # Errors
/// If the container's process has ended, or `/proc` cannot be read.
pub fn connections(process: &ContainerProcess) -> Result<Vec<SocketAddr>, String> {
    Ok(sockets(process, TcpState::Established)?.iter().map(|socket| socket.remote_address).collect())
}

/// Returns the TCP sockets in a container that are in this state.
fn sockets(process: &ContainerProcess, state: TcpState) -> Result<Vec<TcpNetEntry>, String> {
    let mut sockets =
        proc::tcp_sockets(process.pid()).map_err(|why| format!("cannot list its TCP sockets: {why}"))?;
    sockets.retain(|socket| socket.state == state);
    if process.is_alive() { Ok(sockets) } else { Err("its process has just ended".to_owned()) }
}

/// Whether one of these listening sockets accepts connections to this address and port, perhaps because it
/// listens on all addresses.
pub fn reaches(listeners: &[SocketAddr], address: IpAddr, port: u16) -> bool {
    let mut bound = listeners.iter().filter(|listener| listener.port() == port).map(SocketAddr::ip);
    bound.any(|ip| {
        ip == address || ip == Ipv6Addr::UNSPECIFIED || (address.is_ipv4() && ip == Ipv4Addr::UNSPECIFIED)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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

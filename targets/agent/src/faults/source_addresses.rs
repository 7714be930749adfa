//! Checks from which of this machine's addresses connections to other nodes leave.
//!
//! A cut drops packets by their source address. A machine with several addresses sends from the one that the
//! kernel prefers, unless a program binds its socket first. So a cut works for a program only if its
//! connections leave from the address that the other nodes have for this machine.

use linux::proc::{self, TcpState};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// How long it may take until a node reopens a connection that it has lost.
const RECONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// A TCP connection: the local and the remote end.
type Connection = (SocketAddr, SocketAddr);

/// The source address of the packets to one peer, as far as it is known.
#[derive(Debug, PartialEq, Eq)]
enum Source {
    /// Connections leave from the expected address; or there are none, and the kernel would not choose
    /// another one.
    Right,
    /// Connections leave from this address instead of the expected one.
    Wrong(IpAddr),
    /// There are no connections, and the kernel would choose this address instead of the expected one.
    Unknown(IpAddr),
}

/// Checks that this machine's connections to `port` of these peers leave from the address `from`. The peers
/// drop the packets of a cut link by that address. If there is no connection to a peer, and the kernel would
/// choose another address for one, this waits up to 500 ms for a connection; without a running node
/// (`node_runs` is false) it returns `Ok`.
///
/// # Errors
/// If connections leave from another address, or may do so; the text names that address.
pub fn check_source(from: IpAddr, peers: &[IpAddr], port: u16, node_runs: bool) -> Result<(), String> {
    let deadline = Instant::now() + RECONNECT_TIMEOUT;
    loop {
        let open = connections().map_err(|why| format!("cannot read the list of TCP connections: {why}"))?;
        let found = peers.iter().map(|peer| {
            let to = SocketAddr::new(*peer, port);
            (to, source(from, to, &open, || preferred_source(to)))
        });
        let found: Vec<(SocketAddr, Source)> = found.collect();
        if let Some((to, other)) = found.iter().find_map(|(to, source)| match source {
            Source::Wrong(other) => Some((to, other)),
            _ => None,
        }) {
            return Err(format!(
                "connections to {to} leave from {other} and not from {from}, so faults of the network do not \
                 affect them: make the node bind its connections to {from}, or remove {other} from this host"
            ));
        }
        let unseen = found.iter().find_map(|(to, source)| match source {
            Source::Unknown(other) if node_runs => Some((to, other)),
            _ => None,
        });
        match unseen {
            None => return Ok(()),
            Some((to, other)) if Instant::now() >= deadline => {
                return Err(format!(
                    "it is unknown whether connections to {to} leave from {from}, as network faults require \
                     (none is open, and the kernel prefers {other}): make the node bind its connections to \
                     {from}, or remove {other} from this host"
                ));
            }
            Some(_) => sleep(Duration::from_millis(5)),
        }
    }
}

/// Determines the source address of the packets to the peer at `to`. `open` are the open connections of this
/// machine; `preferred` returns the address that the kernel would choose for a new one.
fn source(
    from: IpAddr,
    to: SocketAddr,
    open: &[Connection],
    preferred: impl Fn() -> Option<IpAddr>,
) -> Source {
    let locals: Vec<IpAddr> =
        open.iter().filter(|(_, remote)| *remote == to).map(|(local, _)| local.ip()).collect();
    if let Some(other) = locals.iter().find(|local| **local != from) {
        return Source::Wrong(*other);
    }
    if !locals.is_empty() {
        return Source::Right;
    }
    match preferred() {
        Some(other) if other != from => Source::Unknown(other),
        // Without a route to the peer nothing is sent.
        _ => Source::Right,
    }
}

/// Returns the source address that the kernel gives to connections of a program that does not choose one.
/// Nothing is sent.
pub fn preferred_source(to: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(to).ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}

/// Returns the TCP connections of this machine that are open or being opened.
fn connections() -> io::Result<Vec<Connection>> {
    let mut sockets = proc::tcp_sockets("thread-self")?;
    sockets.retain(|socket| matches!(socket.state, TcpState::Established | TcpState::SynSent));
    Ok(sockets.iter().map(|socket| (socket.local_address, socket.remote_address)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use linux::net::{End, InputFilter, Links, Namespace, is_privileged};
    use std::net::{TcpListener, TcpStream};

    const PORT: u16 = 7001;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn the_source_is_that_of_open_connections_or_the_kernels_choice() {
        let from = ip("10.0.0.1");
        let other = ip("10.0.0.9");
        let to = SocketAddr::new(ip("10.0.0.2"), PORT);
        let open = |local: IpAddr| vec![(SocketAddr::new(local, 40000), to)];
        assert_eq!(source(from, to, &open(from), || Some(other)), Source::Right, "the socket was bound");
        assert_eq!(source(from, to, &open(other), || Some(from)), Source::Wrong(other));
        assert_eq!(source(from, to, &[open(from), open(other)].concat(), || None), Source::Wrong(other));
        assert_eq!(source(from, to, &[], || Some(other)), Source::Unknown(other));
        assert_eq!(source(from, to, &[], || Some(from)), Source::Right);
        assert_eq!(source(from, to, &[], || None), Source::Right);
        let elsewhere = SocketAddr::new(to.ip(), PORT + 1);
        assert_eq!(source(from, elsewhere, &open(other), || Some(from)), Source::Right, "another service");
    }

    /// Returns a machine with two addresses on one interface, and another machine that is connected to it.
    fn machines() -> (Namespace, Namespace) {
        let here = Namespace::create().unwrap();
        let there = Namespace::create().unwrap();
        let lay = || {
            let mut links = Links::here().unwrap();
            links.create_bridge("b0", [2, 0, 0, 0, 0, 1]).unwrap();
            let bridge = links.index("b0").unwrap();
            let ends = ["c0", "e0"].map(|name| (name, name.as_bytes()[0]));
            let end = |at: usize| End { name: ends[at].0, mac: [2, 0, 0, 0, 1, ends[at].1] };
            links.create_veth_pair(end(0), bridge, end(1), &there).unwrap();
            // The kernel prefers the address that was added first.
            links.add_address("b0", ip("10.99.0.9"), 24).unwrap();
            links.add_address("b0", ip("10.99.0.1"), 24).unwrap();
            for name in ["b0", "c0", "lo"] {
                links.up(name).unwrap();
            }
        };
        here.inside(lay).unwrap();
        let answer = || {
            let mut links = Links::here().unwrap();
            links.add_address("e0", ip("10.99.0.2"), 24).unwrap();
            links.up("e0").unwrap();
        };
        there.inside(answer).unwrap();
        (here, there)
    }

    #[test]
    #[ignore = "real: needs root"]
    fn a_node_that_bypasses_a_cut_by_a_second_address_is_reported() {
        assert!(is_privileged(), "only root can create network namespaces");
        let known = ip("10.99.0.1");
        let other = ip("10.99.0.9");
        let peer = ip("10.99.0.2");
        let (here, there) = machines();
        let listener = there.inside(|| TcpListener::bind((peer, PORT)).unwrap()).unwrap();
        let mut gate = InputFilter::open(&there, "tribunal-test").unwrap();
        gate.cut(&[known]).unwrap();
        let check = |runs: bool| here.inside(|| check_source(known, &[peer], PORT, runs)).unwrap();

        assert_eq!(check(false), Ok(()), "no node runs, so nothing is sent");
        let why = check(true).unwrap_err();
        assert!(why.contains("it is unknown") && why.contains("prefers 10.99.0.9"), "{why}");

        let unbound = here.inside(|| TcpStream::connect((peer, PORT)).unwrap()).unwrap();
        // Kept open, because a connection that the other end has closed is no longer listed as open.
        let accepted = listener.accept().unwrap();
        assert_eq!(accepted.1.ip(), other, "the connection was not cut");
        let why = check(true).unwrap_err();
        assert!(why.contains("leave from 10.99.0.9 and not from 10.99.0.1"), "{why}");
        drop((unbound, accepted));
    }
}

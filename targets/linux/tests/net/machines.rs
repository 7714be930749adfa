//! What programs see of the network, with real sockets: routes, power cuts and lost replies.

use crate::wires::PATIENCE;
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;
use tribunal_linux::net::{ClientFilter, Namespace, Silence, VirtualNetwork};

/// How long nothing must arrive. A closed socket has sent its FIN again by then.
const QUIET: Duration = Duration::from_millis(700);

pub fn listen(network: &Namespace, address: IpAddr) -> TcpListener {
    network.inside(|| TcpListener::bind((address, 0)).unwrap()).unwrap()
}

/// Returns the client's and the server's end of a new connection.
pub fn connect(from: &Namespace, to: &TcpListener) -> (TcpStream, TcpStream) {
    let address = to.local_addr().unwrap();
    let client = from.inside(|| TcpStream::connect_timeout(&address, PATIENCE).unwrap()).unwrap();
    (client, to.accept().unwrap().0)
}

fn try_connect(from: &Namespace, to: SocketAddr, limit: Duration) -> Result<(), ErrorKind> {
    from.inside(|| TcpStream::connect_timeout(&to, limit)).unwrap().map(drop).map_err(|error| error.kind())
}

fn read(mut stream: &TcpStream, limit: Duration) -> Result<usize, ErrorKind> {
    stream.set_read_timeout(Some(limit)).unwrap();
    stream.read(&mut [0]).map_err(|error| error.kind())
}

fn datagram_socket(network: &Namespace, port: u16) -> UdpSocket {
    network.inside(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).unwrap()).unwrap()
}

fn receives(socket: &UdpSocket, limit: Duration) -> bool {
    socket.set_read_timeout(Some(limit)).unwrap();
    socket.recv(&mut [0]).is_ok()
}

pub fn silence() {
    let network = VirtualNetwork::build(2, 7).unwrap();
    let machine = &network.machines()[0];
    let peer = &*network.machines()[1].network;
    let listeners: Vec<_> = machine.addresses().map(|address| listen(&machine.network, address)).collect();
    let address = listeners[0].local_addr().unwrap();
    let (closed, _) = connect(peer, &listeners[0]);
    assert_eq!(read(&closed, PATIENCE), Ok(0), "with power, the end of a process closes its connections");

    let ends = [(peer, 0), (peer, 1), (network.hub(), 0)].map(|(from, to)| connect(from, &listeners[to]));
    let silence = Silence::of_machine(&machine.network).unwrap();
    let clients = ends.map(|(client, _closed)| client);
    drop(listeners);
    assert_eq!(try_connect(peer, address, QUIET), Err(ErrorKind::TimedOut));

    silence.end().unwrap();
    assert_eq!(try_connect(peer, address, PATIENCE), Err(ErrorKind::ConnectionRefused));
    for mut client in &clients {
        assert_eq!(read(client, QUIET), Err(ErrorKind::WouldBlock), "an idle connection stays half-open");
        client.write_all(b"?").unwrap();
        assert_eq!(read(client, PATIENCE), Err(ErrorKind::ConnectionReset));
    }
}

pub fn silence_of_a_process() {
    let network = VirtualNetwork::build(2, 7).unwrap();
    let host = &network.machines()[0];
    let peer = &network.machines()[1];
    let hub = network.hub();
    let [listener, other] = [(); 2].map(|()| listen(&host.network, host.ipv4.into()));
    let address = listener.local_addr().unwrap();
    let ends = [hub, &peer.network].map(|at| connect(at, &listener));
    let (bystander, mut its_server) = connect(hub, &other);

    // The node is a process that has nothing but the listener.
    let mut node = std::process::Command::new("sleep");
    let mut node = node.arg("60").stdin(std::os::fd::OwnedFd::from(listener)).spawn().unwrap();
    let silence = Silence::of_process(&host.network, node.id(), &[peer.ipv4.into()]).unwrap();
    node.kill().unwrap();
    node.wait().unwrap();
    let clients = ends.map(|(client, _closed)| client);
    assert_eq!(try_connect(hub, address, QUIET), Err(ErrorKind::TimedOut));
    assert_eq!(try_connect(hub, other.local_addr().unwrap(), PATIENCE), Ok(()), "other programs go on");

    silence.end().unwrap();
    for client in &clients {
        assert_eq!(read(client, QUIET), Err(ErrorKind::WouldBlock));
    }
    its_server.write_all(b"!").unwrap();
    assert_eq!(read(&bystander, PATIENCE), Ok(1));
}

pub fn lost_replies() {
    let network = VirtualNetwork::build(1, 7).unwrap();
    let node = &network.machines()[0];
    let hub = network.hub();
    let listener = listen(&node.network, node.ipv4.into());
    let client = datagram_socket(hub, 0);
    let server = datagram_socket(&node.network, 4000);
    client.connect((node.ipv4, 4000)).unwrap();
    let IpAddr::V4(clients) = client.local_addr().unwrap().ip() else { panic!("it has IPv4") };
    let mut filter = ClientFilter::install(&node.network, &[clients], [false, true], 1).unwrap();

    // The request is far larger than what TCP sends without acknowledgements.
    let (mut sender, mut receiver) = connect(hub, &listener);
    let mut request = vec![0; 4 << 20];
    sender.set_write_timeout(Some(PATIENCE)).unwrap();
    receiver.set_read_timeout(Some(PATIENCE)).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| sender.write_all(&vec![7; 4 << 20]).unwrap());
        receiver.read_exact(&mut request).unwrap();
    });
    receiver.write_all(b"!").unwrap();
    assert_eq!(read(&sender, QUIET), Err(ErrorKind::WouldBlock), "even one byte is a reply");

    client.send(b"?").unwrap();
    assert!(receives(&server, PATIENCE));
    server.send_to(b"!", client.local_addr().unwrap()).expect("a sender does not notice the loss");
    assert!(!receives(&client, QUIET));
    let [requests, replies] = filter.dropped().unwrap();
    assert!(requests == 0 && replies >= 2, "{requests} {replies}");

    drop(filter);
    assert_eq!(read(&sender, PATIENCE), Ok(1), "TCP sends the reply again");
}

pub fn multicast_and_broadcast() {
    let mut network = VirtualNetwork::build(3, 7).unwrap();
    let group = Ipv4Addr::new(239, 1, 2, 3);
    let [sender, cut_off, reached] =
        [0, 1, 2].map(|at| datagram_socket(&network.machines()[at].network, 4000));
    sender.set_broadcast(true).unwrap();
    for receiver in [&cut_off, &reached] {
        receiver.join_multicast_v4(&group, &Ipv4Addr::UNSPECIFIED).unwrap();
    }

    network.cut(&[(0, 1)]).unwrap();
    for to in [group, Ipv4Addr::BROADCAST, Ipv4Addr::new(10, 77, 255, 255)] {
        sender.send_to(b"?", (to, 4000)).unwrap();
        assert!(receives(&reached, PATIENCE), "{to}");
    }
    assert!(!receives(&cut_off, QUIET));
}

pub fn default_route() {
    let network = VirtualNetwork::build(1, 7).unwrap();
    // The namespaces have no link to any other network, and nothing is sent.
    let machine = &network.machines()[0];
    let elsewhere = SocketAddr::from(([192, 0, 2, 1], 53));
    let socket = datagram_socket(&machine.network, 0);
    socket.connect(elsewhere).unwrap();
    assert_eq!(socket.local_addr().unwrap().ip(), machine.ipv4);
    assert_eq!(try_connect(&machine.network, elsewhere, PATIENCE), Err(ErrorKind::NetworkUnreachable));
}

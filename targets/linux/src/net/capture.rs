//! Lets an [`Observer`] follow the connections from this network namespace to some servers.
//!
//! A packet socket gets a copy of the packets on all interfaces (packet(7)), which needs `CAP_NET_RAW`. A
//! filter in the kernel passes on only those that name one of the servers.

use super::raw_socket::RawSocket;
use super::tcp_packet::TcpPacket;
use requests::{Exchange, Observer};
use std::collections::{BTreeSet, VecDeque};
use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

/// The size of the longest IP packet.
const LONGEST_PACKET: usize = 1 << 16;
/// How many bytes of packets may wait in the kernel.
const BUFFER: i32 = 16 << 20;
/// How long a read waits for a packet, before the end of a capture is looked for.
const PATIENCE: libc::timeval = libc::timeval { tv_sec: 0, tv_usec: 5_000 };
/// The offsets of the source and the destination in an IPv4 header.
const ADDRESSES: [u32; 2] = [12, 16];

/// The packets of some servers, from its opening on.
#[derive(Debug)]
pub struct Capture {
    socket: RawSocket,
    servers: BTreeSet<Ipv4Addr>,
    begun: Instant,
}

impl Capture {
    /// Begins to collect packets.
    ///
    /// # Errors
    /// If this process lacks the right.
    pub fn open(servers: BTreeSet<Ipv4Addr>) -> io::Result<Capture> {
        // The socket gets nothing until it is bound, so no other packet slips past the filter.
        let socket = RawSocket::for_ip_packets()?;
        let mut filter = filter_for(&servers);
        let length = u16::try_from(filter.len()).map_err(io::Error::other)?;
        let program = libc::sock_fprog { len: length, filter: filter.as_mut_ptr() };
        socket.set_option(libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, &program)?;
        socket.set_option(libc::SOL_SOCKET, libc::SO_RCVTIMEO, &PATIENCE)?;
        socket.set_receive_buffer(BUFFER)?;
        socket.bind(&libc::sockaddr_ll {
            sll_family: libc::AF_PACKET as u16,
            sll_protocol: (libc::ETH_P_ALL as u16).to_be(),
            sll_ifindex: 0,
            sll_hatype: 0,
            sll_pkttype: 0,
            sll_halen: 0,
            sll_addr: [0; 8],
        })?;
        Ok(Capture { socket, servers, begun: Instant::now() })
    }

    /// Reads packets until `has_ended` is true. Returns the exchanges of all callers but the servers.
    ///
    /// # Errors
    /// If the socket cannot be read.
    pub fn observe(&self, has_ended: &AtomicBool) -> io::Result<VecDeque<Exchange>> {
        let mut observer = Observer::default();
        let mut buffer = vec![0; LONGEST_PACKET];
        loop {
            let flags = if has_ended.load(Ordering::Relaxed) { libc::MSG_DONTWAIT } else { 0 };
            let length = match self.socket.receive(&mut buffer, flags) {
                Ok(length) => length,
                Err(error) if ![ErrorKind::WouldBlock, ErrorKind::Interrupted].contains(&error.kind()) => {
                    return Err(error);
                }
                Err(_) if flags == 0 => continue,
                Err(_) => return Ok(observer.finish(self.begun.elapsed())),
            };
            let Some(packet) = TcpPacket::parse(&buffer[..length]) else { continue };
            let is_for_server = self.servers.contains(packet.to.ip());
            if is_for_server != self.servers.contains(packet.from.ip()) {
                observer.observe(packet.segment(is_for_server), self.begun.elapsed());
            }
        }
    }
}

/// Returns a program in classic BPF that accepts the packets from and to these addresses.
fn filter_for(servers: &BTreeSet<Ipv4Addr>) -> Vec<libc::sock_filter> {
    let instruction = |code: u32, k: u32| libc::sock_filter { code: code as u16, jt: 0, jf: 0, k };
    let mut program = Vec::new();
    for offset in ADDRESSES {
        program.push(instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset));
        for server in servers {
            let comparison = instruction(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, server.to_bits());
            program.push(libc::sock_filter { jf: 1, ..comparison });
            program.push(instruction(libc::BPF_RET | libc::BPF_K, u32::MAX));
        }
    }
    program.push(instruction(libc::BPF_RET | libc::BPF_K, 0));
    program
}

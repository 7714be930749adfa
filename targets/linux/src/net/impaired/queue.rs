//! A packet queue (nfnetlink_queue): packets wait in the kernel until this process accepts or drops them.
//!
//! An nftables rule puts packets into the queue. The kernel sends a copy of each packet with an id over a
//! netlink socket, and keeps the packet until it gets a verdict for that id. A verdict can carry new bytes
//! for the packet. The kernel cannot duplicate a queued packet, so this process sends duplicates itself.

use super::impaired_link::Frame;
use super::packet::Injector;
use crate::net::message::{ACKNOWLEDGE, Message, answers, attribute};
use crate::net::namespace::Namespace;
use crate::net::netlink::{NetError, Socket};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

/// A packet queue (nfnetlink_queue), in which packets wait until this process delivers or drops them. When it
/// is closed, or this process ends, the kernel drops the packets in it.
#[derive(Debug)]
pub struct Queue {
    socket: Socket,
    injector: Injector,
    /// The number of the queue in its network namespace, which nftables rules refer to.
    pub number: u16,
}

/// A packet that waits in the kernel, or a duplicate of it. A packet that is dropped without being delivered
/// is lost.
#[derive(Debug)]
pub struct Packet {
    queue: Arc<Queue>,
    /// The kernel's id of the waiting packet; `None` for a duplicate, which this process sends itself.
    kernel_id: Option<u32>,
    bytes: Vec<u8>,
    is_changed: bool,
}

/// `NFNL_SUBSYS_QUEUE`, followed by its message types in `linux/netfilter/nfnetlink_queue.h`.
const SUBSYSTEM: u16 = 3;
const PACKET: u16 = 0;
const VERDICT: u16 = 1;
const CONFIGURE: u16 = 2;
/// The length of the fixed part of its messages (`struct nfgenmsg`).
const FIXED: usize = 4;
/// `NFQA_CFG_CMD`, and its value `NFQNL_CFG_CMD_BIND`.
const COMMAND: u16 = 1;
const BIND: u8 = 1;
/// `NFQA_CFG_PARAMS`, and its copy mode `NFQNL_COPY_PACKET`.
const PARAMETERS: u16 = 2;
const WHOLE_PACKETS: u8 = 2;
/// `NFQA_CFG_QUEUE_MAXLEN`
const LONGEST_QUEUE: u16 = 3;
/// The attributes `NFQA_PACKET_HDR`, `NFQA_VERDICT_HDR` and `NFQA_PAYLOAD`.
const PACKET_HEADER: u16 = 1;
const VERDICT_HEADER: u16 = 2;
const PAYLOAD: u16 = 10;
/// The verdicts `NF_DROP` and `NF_ACCEPT`.
const DROP: u32 = 0;
const ACCEPT: u32 = 1;

/// The queue numbers that are tried: other programs may have queues as well.
const NUMBERS: std::ops::Range<u16> = 7077..7087;
/// How many packets may wait; more are lost, as in a switch with a full buffer. The
/// [`ImpairedLink`](super::impaired_link::ImpairedLink) is full before.
const MAX_WAITING_PACKETS: u32 = 100_000;
/// The size of the socket's receive buffer in bytes.
const BUFFER: i32 = 16 << 20;

impl Queue {
    /// Opens a packet queue in this network namespace. It gets no packets until an nftables rule sends some
    /// to its number.
    ///
    /// # Errors
    /// If the kernel refuses: it has no nfnetlink_queue, or this process has no CAP_NET_ADMIN there.
    pub fn open(network: &Namespace) -> Result<Queue, NetError> {
        let operation = "open a packet queue";
        let opened = network
            .inside(|| Ok((Socket::open(libc::NETLINK_NETFILTER)?, Injector::open()?)))
            .and_then(|opened| opened);
        let (mut socket, injector) = opened.map_err(NetError::of(operation))?;
        socket.raw.set_receive_buffer(BUFFER).map_err(NetError::of(operation))?;

        let mut why = NetError::new(operation, io::ErrorKind::AddrInUse.into());
        for number in NUMBERS {
            match socket.request_all(vec![configuration(number, operation)]) {
                Ok(()) => return Ok(Queue { socket, injector, number }),
                Err(refused) => why = refused,
            }
            // A queue of another socket gives `EPERM`.
            if !matches!(why.source.raw_os_error(), Some(libc::EBUSY | libc::EPERM)) {
                break;
            }
        }
        Err(why)
    }

    /// Returns the next packet in the queue; `None` if none waits. `buffer` must have room for [`LONGEST`]
    /// bytes; its content does not matter.
    ///
    /// # Errors
    /// If some packets were lost because this process read too slowly.
    pub fn next(self: &Arc<Queue>, buffer: &mut [u8]) -> io::Result<Option<Packet>> {
        let Some(length) = self.socket.raw.try_receive(buffer)? else { return Ok(None) };
        let kind = SUBSYSTEM << 8 | PACKET;
        // Other messages of the kernel are ignored.
        let packet = answers(&buffer[..length]).find(|answer| answer.kind == kind).and_then(|answer| {
            let attributes = answer.body.get(FIXED..)?;
            let kernel_id = u32::from_be_bytes(*attribute(attributes, PACKET_HEADER)?.first_chunk()?);
            let bytes = attribute(attributes, PAYLOAD).unwrap_or_default().to_vec();
            Some(Packet { queue: Arc::clone(self), kernel_id: Some(kernel_id), bytes, is_changed: false })
        });
        match packet {
            Some(packet) => Ok(Some(packet)),
            None => self.next(buffer),
        }
    }

    /// Sends an IP packet from the queue's network namespace, whatever sender it names.
    pub(crate) fn send(&self, packet: &[u8]) -> io::Result<()> {
        self.injector.inject(packet)
    }

    /// Sends the verdict on a packet, and its new content if that has changed.
    fn decide(&self, kernel_id: u32, verdict: u32, payload: Option<&[u8]>) -> io::Result<()> {
        let mut message = request(VERDICT, libc::NLM_F_REQUEST as u16, self.number, "");
        message.put(VERDICT_HEADER, &[verdict.to_be_bytes(), kernel_id.to_be_bytes()].concat());
        if let Some(payload) = payload {
            message.put(PAYLOAD, payload);
        }
        // The kernel does not answer a verdict.
        self.socket.raw.send(&message.finish(0))
    }
}

impl AsFd for Queue {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.raw.as_fd()
    }
}

/// The length in bytes of the longest message by which the kernel passes a queued packet to this process.
pub const LONGEST: usize = (64 << 10) + 1024;

fn request(kind: u16, flags: u16, number: u16, operation: &str) -> Message {
    let [high, low] = number.to_be_bytes();
    Message::new(SUBSYSTEM << 8 | kind, flags, &[0, 0, high, low], operation)
}

/// Returns the request that binds a socket to the queue `number`, with copies of up to 65,535 bytes a packet.
fn configuration(number: u16, operation: &str) -> Message {
    let mut message = request(CONFIGURE, ACKNOWLEDGE, number, operation);
    message.put(COMMAND, &[BIND, 0, 0, 0]);
    let [a, b, c, d] = 0xffff_u32.to_be_bytes();
    message.put(PARAMETERS, &[a, b, c, d, WHOLE_PACKETS]).big_endian(LONGEST_QUEUE, MAX_WAITING_PACKETS);
    message
}

impl Packet {
    /// Returns the IP address from which the packet was sent; `None` if it is not an IP packet.
    pub fn source(&self) -> Option<IpAddr> {
        // The first four bits are the IP version. The source address is at offset 12 in IPv4, and 8 in IPv6.
        match self.bytes.first()? >> 4 {
            4 => Some(Ipv4Addr::from(*self.bytes.get(12..)?.first_chunk::<4>()?).into()),
            6 => Some(Ipv6Addr::from(*self.bytes.get(8..)?.first_chunk::<16>()?).into()),
            _ => None,
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Gives the packet other bytes, with their own headers.
    pub(crate) fn replace(&mut self, bytes: Vec<u8>) {
        self.bytes = bytes;
        self.is_changed = true;
    }

    /// Delivers the packet: the kernel accepts it. A duplicate is sent again.
    ///
    /// # Errors
    /// If that fails; then the packet is lost.
    pub fn deliver(mut self) -> io::Result<()> {
        match self.kernel_id.take() {
            Some(kernel_id) => {
                let changed = if self.is_changed { Some(&self.bytes[..]) } else { None };
                self.queue.decide(kernel_id, ACCEPT, changed)
            }
            None => self.queue.injector.inject(&self.bytes),
        }
    }
}

impl Drop for Packet {
    fn drop(&mut self) {
        if let Some(kernel_id) = self.kernel_id.take() {
            // If the queue is closed, the kernel has dropped the packet.
            let _gone = self.queue.decide(kernel_id, DROP, None);
        }
    }
}

impl Frame for Packet {
    fn length(&self) -> usize {
        self.bytes.len()
    }

    /// The network header is never corrupted: without it the packet would not arrive here.
    fn header_length(&self) -> usize {
        // An IPv4 header gives its length in 32-bit words. An IPv6 header always has 40 bytes.
        match self.bytes.first() {
            Some(first) if first >> 4 == 4 => usize::from(first & 0xf) * 4,
            _ => 40,
        }
    }

    fn flip(&mut self, byte: usize, bits: u8) {
        self.is_changed = true;
        if let Some(byte) = self.bytes.get_mut(byte) {
            *byte ^= bits;
        }
    }

    fn copy(&self) -> Packet {
        let queue = Arc::clone(&self.queue);
        let bytes = self.bytes.clone();
        Packet { queue, kernel_id: None, bytes, is_changed: self.is_changed }
    }
}

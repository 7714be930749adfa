//! The control messages of datagrams (cmsg(3), ip(7), ipv6(7)).
//!
//! UDP is simulated, so the kernel never sees this ancillary data. This module builds the messages that
//! `recvmsg` returns, and parses those that a program passes to `sendmsg`. Each message is a `cmsghdr` (8
//! bytes of length, 4 of level, 4 of type) and its data, padded to a multiple of 8 bytes.

use super::addresses;
use crate::virtual_time::calls::{Call, require};
use crate::virtual_time::network::{Datagram, Envelope, Socket};
use crate::virtual_time::schedule::clock::SECOND;
use libc::{EINVAL, IPPROTO_IP, IPPROTO_IPV6, SOL_SOCKET};
use std::net::IpAddr;

/// A control message, with the fields of its `cmsghdr`.
pub struct Message {
    level: i32,
    kind: i32,
    data: Vec<u8>,
}

/// Collects the messages that a socket has requested.
struct Requested<'s> {
    socket: &'s Socket,
    messages: Vec<Message>,
}

impl Requested<'_> {
    /// Adds a message of this `kind` if the socket has set `option`.
    fn offer(&mut self, level: i32, option: i32, kind: i32, parts: &[&[u8]]) {
        if self.socket.option(level, option) != 0 {
            self.messages.push(Message { level, kind, data: parts.concat() });
        }
    }
}

/// The size of `cmsghdr`.
const HEADER_SIZE: usize = 16;
/// The offset of `msg_controllen` in `msghdr`.
const CONTROLLEN_OFFSET: u64 = 40;
/// The default of `optmem_max`.
const MAX_CONTROL_BYTES: u64 = 128 << 10;
/// The index of the loopback device, which has all addresses of a machine.
const DEVICE: [u8; 4] = 1i32.to_ne_bytes();

/// Returns the messages that the options of a socket request, in the order of Linux. `arrived` is a time of
/// day.
pub fn requested(socket: &Socket, datagram: &Datagram, arrived: u64) -> Vec<Message> {
    let mut all = Requested { socket, messages: Vec::new() };
    for (name, unit) in [(libc::SO_TIMESTAMP, 1_000), (libc::SO_TIMESTAMPNS, 1)] {
        all.offer(
            SOL_SOCKET,
            name,
            name,
            &[&(arrived / SECOND).to_ne_bytes(), &(arrived % SECOND / unit).to_ne_bytes()],
        );
    }

    let hops = i32::from(datagram.hop_limit).to_ne_bytes();
    let class = i32::from(datagram.traffic_class).to_ne_bytes();
    let receiver = addresses::encode(datagram.to, false);
    match datagram.to.ip() {
        IpAddr::V4(ip) => {
            all.offer(
                IPPROTO_IPV6,
                libc::IPV6_RECVPKTINFO,
                libc::IPV6_PKTINFO,
                &[&ip.to_ipv6_mapped().octets(), &DEVICE],
            );
            all.offer(IPPROTO_IP, libc::IP_PKTINFO, libc::IP_PKTINFO, &[&DEVICE, &ip.octets(), &ip.octets()]);
            all.offer(IPPROTO_IP, libc::IP_RECVTTL, libc::IP_TTL, &[&hops]);
            all.offer(IPPROTO_IP, libc::IP_RECVTOS, libc::IP_TOS, &[&[datagram.traffic_class]]);
            all.offer(IPPROTO_IP, libc::IP_RECVORIGDSTADDR, libc::IP_ORIGDSTADDR, &[&receiver]);
        }
        IpAddr::V6(ip) => {
            all.offer(IPPROTO_IPV6, libc::IPV6_RECVPKTINFO, libc::IPV6_PKTINFO, &[&ip.octets(), &DEVICE]);
            all.offer(IPPROTO_IPV6, libc::IPV6_RECVHOPLIMIT, libc::IPV6_HOPLIMIT, &[&hops]);
            all.offer(IPPROTO_IPV6, libc::IPV6_RECVTCLASS, libc::IPV6_TCLASS, &[&class]);
            all.offer(IPPROTO_IPV6, libc::IPV6_RECVORIGDSTADDR, libc::IPV6_ORIGDSTADDR, &[&receiver]);
        }
    }
    all.messages
}

/// Writes as much of the messages as fits into the buffer of the `msghdr` at `header`. Returns `MSG_CTRUNC`
/// or 0.
pub fn write(
    call: &Call<'_>,
    header: u64,
    [address, room]: [u64; 2],
    messages: &[Message],
) -> Result<i32, i32> {
    let mut bytes = Vec::new();
    let mut flags = 0;
    let room = if address == 0 { 0 } else { room as usize };
    for Message { level, kind, data } in messages {
        let length = (HEADER_SIZE + data.len()).min(room - bytes.len());
        if length < HEADER_SIZE + data.len() {
            flags = libc::MSG_CTRUNC;
        }
        if let Some(fitting) = length.checked_sub(HEADER_SIZE) {
            bytes.extend(
                [&length.to_ne_bytes()[..], &level.to_ne_bytes(), &kind.to_ne_bytes(), &data[..fitting]]
                    .concat(),
            );
            bytes.resize(bytes.len().next_multiple_of(8).min(room), 0);
        }
    }

    if !bytes.is_empty() {
        call.write(address, &bytes)?;
    }
    call.write_words(header + CONTROLLEN_OFFSET, [bytes.len() as u64]).map(|()| flags)
}

/// Returns what the messages in a buffer choose for a datagram that is sent.
pub fn read(call: &Call<'_>, [address, length]: [u64; 2]) -> Result<Envelope, i32> {
    require(length <= MAX_CONTROL_BYTES, libc::ENOBUFS)?;
    let bytes = if length == 0 {
        Vec::new()
    } else {
        call.tracee.bytes(address, length as usize).ok_or(libc::EFAULT)?
    };

    let mut envelope = Envelope::default();
    let mut rest = &bytes[..];
    while rest.len() >= HEADER_SIZE {
        let length = usize::from_ne_bytes(field(rest, 0)?);
        let data = rest.get(HEADER_SIZE..length).ok_or(EINVAL)?;
        match (i32::from_ne_bytes(field(rest, 8)?), i32::from_ne_bytes(field(rest, 12)?)) {
            (IPPROTO_IP, libc::IP_PKTINFO) => envelope.from = Some(field::<4>(data, 4)?.into()),
            (IPPROTO_IP, libc::IP_TTL) => envelope.hop_limit = byte(data, 1)?,
            (IPPROTO_IP, libc::IP_TOS) if data.len() == 1 => envelope.traffic_class = Some(data[0]),
            (IPPROTO_IP, libc::IP_TOS) => envelope.traffic_class = byte(data, 0)?,
            (IPPROTO_IPV6, libc::IPV6_PKTINFO) => {
                envelope.from = Some(IpAddr::from(field::<16>(data, 0)?).to_canonical())
            }
            (IPPROTO_IPV6, libc::IPV6_HOPLIMIT) => envelope.hop_limit = byte(data, -1)?,
            (IPPROTO_IPV6, libc::IPV6_TCLASS) => envelope.traffic_class = byte(data, -1)?,
            (IPPROTO_IPV6, libc::IPV6_DONTFRAG) => {}
            (IPPROTO_IP | IPPROTO_IPV6 | libc::IPPROTO_UDP, _) => return Err(EINVAL),
            _ => {}
        }
        rest = rest.get(length.next_multiple_of(8)..).unwrap_or_default();
    }
    Ok(envelope)
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> Result<[u8; N], i32> {
    bytes.get(offset..).and_then(<[u8]>::first_chunk).copied().ok_or(EINVAL)
}

/// Reads an `int` that must lie between `least` and 255. Returns `None` for -1, which means that the option
/// of the socket applies.
fn byte(data: &[u8], least: i32) -> Result<Option<u8>, i32> {
    let value = i32::from_ne_bytes(data.try_into().map_err(|_| EINVAL)?);
    require((least..=255).contains(&value), EINVAL).map(|()| u8::try_from(value).ok())
}

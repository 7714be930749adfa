//! Reads and writes TCP segments in IPv4 packets (RFC 791, RFC 9293).

use requests::{Segment, SegmentKind};
use std::net::{Ipv4Addr, SocketAddrV4};

pub const FIN: u8 = 0x01;
pub const SYN: u8 = 0x02;
pub const RST: u8 = 0x04;
pub const ACK: u8 = 0x10;

/// The length of an IPv4 header, and also of a TCP header, without options.
const HEADER: usize = 20;
/// The IP protocol number of TCP.
const TCP: u8 = 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TcpPacket<'p> {
    pub from: SocketAddrV4,
    pub to: SocketAddrV4,
    pub sequence: u32,
    pub acknowledged: u32,
    pub flags: u8,
    pub data: &'p [u8],
}

impl<'p> TcpPacket<'p> {
    /// Parses an IP packet. Returns `None` unless it is a complete TCP segment in IPv4.
    pub fn parse(packet: &'p [u8]) -> Option<TcpPacket<'p>> {
        // Byte 0 has the IP version and the header length in 32-bit words, bytes 2 and 3 the total length,
        // and byte 9 the protocol.
        let ip: &[u8; HEADER] =
            packet.first_chunk().filter(|ip: &&[u8; HEADER]| ip[0] >> 4 == 4 && ip[9] == TCP)?;
        let segment =
            packet.get(4 * usize::from(ip[0] & 0xf)..usize::from(u16::from_be_bytes([ip[2], ip[3]])))?;
        let tcp: &[u8; HEADER] = segment.first_chunk()?;

        Some(TcpPacket {
            from: SocketAddrV4::new(Ipv4Addr::from(word(ip, 12)), u16::from_be_bytes([tcp[0], tcp[1]])),
            to: SocketAddrV4::new(Ipv4Addr::from(word(ip, 16)), u16::from_be_bytes([tcp[2], tcp[3]])),
            sequence: word(tcp, 4),
            acknowledged: word(tcp, 8),
            flags: tcp[13],
            // The high half of byte 12 is the length of the TCP header in 32-bit words.
            data: segment.get(4 * usize::from(tcp[12] >> 4)..)?,
        })
    }

    /// Returns it as a segment of a connection. The server is its receiver if it `is_for_server`.
    pub fn segment(&self, is_for_server: bool) -> Segment<'p> {
        let (caller, server) = if is_for_server { (self.from, self.to) } else { (self.to, self.from) };
        // If several of these flags are set, the first in the list decides.
        let kinds = [(RST, SegmentKind::Reset), (SYN, SegmentKind::Connect), (FIN, SegmentKind::End)];
        let kind = kinds
            .into_iter()
            .find(|(flag, _)| self.flags & flag != 0)
            .map_or(SegmentKind::Other, |(_, kind)| kind);
        // A SYN takes up one sequence number, so the data begins one later.
        let position = self.sequence.wrapping_add(u32::from(kind == SegmentKind::Connect));
        Segment { caller, server, is_for_server, kind, position, data: self.data }
    }

    /// Returns a packet that its receiver could have sent in response.
    pub fn response<'d>(&self, flags: u8, data: &'d [u8]) -> TcpPacket<'d> {
        // A SYN or FIN takes up one sequence number.
        let length = self.data.len() as u32 + u32::from(self.flags & (SYN | FIN) != 0);
        let sequence = self.acknowledged;
        let acknowledged = self.sequence.wrapping_add(length);
        TcpPacket { from: self.to, to: self.from, sequence, acknowledged, flags, data }
    }

    /// Returns its bytes, with no options and the largest window.
    pub fn to_bytes(self) -> Vec<u8> {
        let length = HEADER + self.data.len();
        let addresses = [self.from.ip().octets(), self.to.ip().octets()].concat();
        // The IPv4 header: version 4 with five words, the total length, id 0, "don't fragment", a TTL of 64,
        // the protocol, a checksum that is filled in below, and the addresses.
        let mut ip = [
            &[0x45, 0][..],
            &((HEADER + length) as u16).to_be_bytes(),
            &[0, 0, 0x40, 0, 64, TCP, 0, 0],
            &addresses,
        ]
        .concat();
        let sum = checksum(&ip);
        ip[10..12].copy_from_slice(&sum);

        // The TCP header: ports, sequence numbers, a length of five words, flags, window, checksum and urgent
        // pointer. The checksum also covers a pseudo-header with the addresses, protocol and length.
        let ports = [self.from.port().to_be_bytes(), self.to.port().to_be_bytes()].concat();
        let numbers = [self.sequence.to_be_bytes(), self.acknowledged.to_be_bytes()].concat();
        let mut tcp =
            [&ports[..], &numbers, &[5 << 4, self.flags, 0xff, 0xff, 0, 0, 0, 0], self.data].concat();
        let sum = checksum(&[&addresses[..], &[0, TCP], &(length as u16).to_be_bytes(), &tcp].concat());
        tcp[16..18].copy_from_slice(&sum);

        [ip, tcp].concat()
    }
}

/// Reads the four bytes at this offset of a header.
fn word(header: &[u8; HEADER], at: usize) -> u32 {
    u32::from_be_bytes(std::array::from_fn(|index| header[at + index]))
}

/// Returns the checksum of RFC 1071.
pub fn checksum(bytes: &[u8]) -> [u8; 2] {
    let mut sum = 0;
    for pair in bytes.chunks(2) {
        sum += u32::from(u16::from_be_bytes([pair[0], pair.get(1).copied().unwrap_or(0)]));
    }
    // In one's complement addition, the carries are added back to the low 16 bits.
    let folded = (sum & 0xffff) + (sum >> 16);
    (!((folded + (folded >> 16)) as u16)).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packet_is_read_as_it_was_written_and_no_part_of_it_is() {
        let from = "10.0.0.1:40000".parse().unwrap();
        let to = "10.0.0.2:80".parse().unwrap();
        let packet =
            TcpPacket { from, to, sequence: u32::MAX, acknowledged: 7, flags: ACK | FIN, data: b"abc" };
        let bytes = packet.to_bytes();

        assert_eq!((TcpPacket::parse(&bytes), checksum(&bytes[..HEADER])), (Some(packet), [0, 0]));
        assert!((0..bytes.len()).all(|length| TcpPacket::parse(&bytes[..length]).is_none()));
        assert_eq!(packet.response(ACK, b"").acknowledged, 3);
    }
}

//! Addresses of sockets in the memory of a program: `sockaddr_in` and `sockaddr_in6`.
//!
//! Both begin with the family (2 bytes) and the port (2 bytes, big-endian). An IPv4 address follows at offset
//! 4, and then 8 bytes of padding. An IPv6 address is at offset 8, between the flow label and the scope id.

use crate::virtual_time::trace::tracee::Tracee;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

const IPV4_LENGTH: usize = 16;
const IPV6_LENGTH: usize = 28;
/// `sockaddr_in6` of RFC 2133, which has no scope.
const OLD_IPV6_LENGTH: usize = 24;

/// Reads an address as it is written; `None` for `AF_UNSPEC`.
pub fn read(tracee: Tracee, address: u64, length: u64) -> Result<Option<SocketAddr>, i32> {
    let mut bytes = [0; IPV6_LENGTH];
    let length = (length as u32 as usize).min(IPV6_LENGTH);
    if !tracee.read(address, &mut bytes[..length]) {
        return Err(libc::EFAULT);
    }

    let ip = match i32::from(u16::from_ne_bytes([bytes[0], bytes[1]])) {
        libc::AF_INET if length >= IPV4_LENGTH => {
            IpAddr::from(Ipv4Addr::new(bytes[4], bytes[5], bytes[6], bytes[7]))
        }
        libc::AF_INET6 if length >= OLD_IPV6_LENGTH => {
            Ipv6Addr::from(std::array::from_fn::<u8, 16, _>(|place| bytes[8 + place])).into()
        }
        libc::AF_UNSPEC if length >= 2 => return Ok(None),
        libc::AF_UNSPEC | libc::AF_INET | libc::AF_INET6 => return Err(libc::EINVAL),
        _ => return Err(libc::EAFNOSUPPORT),
    };
    Ok(Some(SocketAddr::new(ip, u16::from_be_bytes([bytes[2], bytes[3]]))))
}

/// Returns the bytes of an address, as a socket of this family reports it.
pub fn encode(address: SocketAddr, is_ipv6: bool) -> Vec<u8> {
    let (family, rest) = match address.ip() {
        IpAddr::V4(ip) if !is_ipv6 => (libc::AF_INET, [&ip.octets()[..], &[0; 8]].concat()),
        IpAddr::V4(ip) => (libc::AF_INET6, [&[0; 4], &ip.to_ipv6_mapped().octets()[..], &[0; 4]].concat()),
        IpAddr::V6(ip) => (libc::AF_INET6, [&[0; 4], &ip.octets()[..], &[0; 4]].concat()),
    };
    [&(family as u16).to_ne_bytes()[..], &address.port().to_be_bytes(), &rest].concat()
}

/// Writes as much of a value as fits at `address`, unless that is null. The room is at `length`, which gets
/// the whole length.
pub fn write(tracee: Tracee, value: &[u8], address: u64, length: u64) -> Result<(), i32> {
    if address == 0 {
        return Ok(());
    }
    let room = tracee.integer(length).ok_or(libc::EFAULT)? as usize;
    let is_written = tracee.write(address, &value[..value.len().min(room)])
        && tracee.write(length, &(value.len() as u32).to_ne_bytes());
    if is_written { Ok(()) } else { Err(libc::EFAULT) }
}

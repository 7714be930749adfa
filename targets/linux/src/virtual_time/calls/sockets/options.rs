//! The options of sockets. Most have no effect on the network, and are only remembered.

use super::addresses;
use crate::virtual_time::calls::{Call, Outcome, Step, require};
use crate::virtual_time::network::Role;
use libc::{IPPROTO_TCP, SOL_SOCKET};

/// The options that mean the same for the Unix socket which the program really has.
const OF_KERNEL: [i32; 2] = [libc::SO_RCVTIMEO, libc::SO_SNDTIMEO];
/// The options that promise something which the network does not do. A program that gets an error does without them.
const REFUSED: [(i32, i32); 5] = [
    (SOL_SOCKET, libc::SO_ZEROCOPY),
    (IPPROTO_TCP, libc::TCP_ULP),
    (IPPROTO_TCP, libc::TCP_INQ),
    (libc::IPPROTO_UDP, libc::UDP_SEGMENT),
    (libc::IPPROTO_UDP, libc::UDP_GRO),
];
const LONGEST_OPTION: u64 = 256;
/// The default of `wmem_max` and `rmem_max`.
const LARGEST_BUFFER: i32 = 212_992;
/// The length of `tcp_info` in the C library, and the states in its first byte.
const INFO_LENGTH: usize = 104;
const ESTABLISHED: u8 = 1;
const SYN_SENT: u8 = 2;
const CLOSED: u8 = 7;
const CLOSE_WAIT: u8 = 8;
const LISTEN: u8 = 10;

pub fn setsockopt(
    call: &mut Call<'_>,
    number: i32,
    level: i32,
    name: i32,
    address: u64,
    length: u32,
) -> Outcome {
    let (_, id) = call.socket(number)?;
    let Some(id) = id.filter(|_| level != SOL_SOCKET || !OF_KERNEL.contains(&name)) else {
        return Ok(Step::Execute);
    };
    let option = (level, name);
    require(!REFUSED.contains(&option), libc::ENOPROTOOPT)?;
    let mut value =
        call.tracee.bytes(address, u64::from(length).min(LONGEST_OPTION) as usize).ok_or(libc::EFAULT)?;

    if let (SOL_SOCKET, libc::SO_SNDBUF | libc::SO_RCVBUF) = option
        && let Some(size) = value.first_chunk_mut()
    {
        *size = (2 * i32::from_ne_bytes(*size).clamp(0, LARGEST_BUFFER)).to_ne_bytes();
    }
    call.shared.network.set_option(id, option, value);
    Ok(Step::Return(0))
}

pub fn getsockopt(
    call: &mut Call<'_>,
    number: i32,
    level: i32,
    name: i32,
    address: u64,
    length: u64,
) -> Outcome {
    let (end, id) = call.socket(number)?;
    let Some(id) = id.filter(|_| level != SOL_SOCKET || !OF_KERNEL.contains(&name)) else {
        return Ok(Step::Execute);
    };
    let option = (level, name);
    require(!REFUSED.contains(&option), libc::ENOPROTOOPT)?;
    let error = if option == (SOL_SOCKET, libc::SO_ERROR) { call.take_error(id, &end) } else { 0 };
    let Some(socket) = call.shared.network.get(id) else { return Ok(Step::Execute) };

    let number = |number: i32| number.to_ne_bytes().to_vec();
    let either = |condition, yes, no| number(if condition { yes } else { no });
    let mut value = match option {
        (SOL_SOCKET, libc::SO_ERROR) => number(error),
        (SOL_SOCKET, libc::SO_TYPE) => either(socket.is_datagram(), libc::SOCK_DGRAM, libc::SOCK_STREAM),
        (SOL_SOCKET, libc::SO_PROTOCOL) => either(socket.is_datagram(), libc::IPPROTO_UDP, IPPROTO_TCP),
        (SOL_SOCKET, libc::SO_DOMAIN) => either(socket.is_ipv6, libc::AF_INET6, libc::AF_INET),
        (SOL_SOCKET, libc::SO_ACCEPTCONN) => either(matches!(socket.role, Role::Listening { .. }), 1, 0),
        (IPPROTO_TCP, libc::TCP_INFO) => [vec![state(&socket.role)], vec![0; INFO_LENGTH - 1]].concat(),
        _ if socket.options.contains_key(&option) => socket.options[&option].clone(),
        (SOL_SOCKET, libc::SO_LINGER) => vec![0; 8],
        (libc::IPPROTO_IP, libc::IP_OPTIONS) => Vec::new(),
        (level, name) => number(socket.option(level, name)),
    };

    value.truncate(call.tracee.integer(length).unwrap_or(0) as usize);
    addresses::write(call.tracee, &value, address, length).map(|()| Step::Return(0))
}

fn state(role: &Role) -> u8 {
    match role {
        Role::Listening { .. } => LISTEN,
        Role::Stream(stream) if stream.connection.has_peer_ended => CLOSE_WAIT,
        Role::Stream(stream) if stream.connection.is_open() => ESTABLISHED,
        Role::Stream(_) => SYN_SENT,
        _ => CLOSED,
    }
}

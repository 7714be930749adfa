//! The options of sockets, and their requests of `ioctl`. Most options have no effect on the network, and are
//! only remembered.

use super::addresses;
use crate::virtual_time::calls::{Call, Outcome, Step, require, result_of};
use crate::virtual_time::network::{Role, Socket};
use crate::virtual_time::trace::channel::{self, Channel};
use crate::virtual_time::trace::streams;
use libc::{EINVAL, ENOPROTOOPT, IPPROTO_IP, IPPROTO_IPV6, IPPROTO_TCP, IPPROTO_UDP, SOL_SOCKET};
use std::ops::RangeInclusive;

/// The options that mean the same for the Unix socket which the program really has.
pub(super) const OF_KERNEL: [i32; 3] = [libc::SO_RCVTIMEO, libc::SO_SNDTIMEO, libc::SO_OOBINLINE];
/// The options that promise something which the network does not do. A program that gets an error does
/// without them.
const REFUSED: [(i32, i32); 7] = [
    (SOL_SOCKET, libc::SO_ZEROCOPY),
    (SOL_SOCKET, libc::SO_TIMESTAMPING),
    (IPPROTO_TCP, libc::TCP_ULP),
    (IPPROTO_TCP, libc::TCP_INQ),
    (IPPROTO_UDP, libc::UDP_CORK),
    (IPPROTO_UDP, libc::UDP_SEGMENT),
    (IPPROTO_UDP, libc::UDP_GRO),
];
const LONGEST_OPTION: u32 = 256;
/// The default of `wmem_max` and `rmem_max`, and the smallest buffers for sending and for receiving.
const LARGEST_BUFFER: u32 = 212_992;
const SMALLEST_BUFFERS: [u32; 2] = [4_608, 2_304];
/// The length of `tcp_info` in the C library, and the states in its first byte.
const INFO_LENGTH: usize = 104;
const ESTABLISHED: u8 = 1;
const SYN_SENT: u8 = 2;
const FIN_WAIT: u8 = 5;
const CLOSED: u8 = 7;
const CLOSE_WAIT: u8 = 8;
const LISTEN: u8 = 10;

/// Returns whether a socket has options at this level.
fn has_level(socket: &Socket, level: i32) -> bool {
    let protocol = if socket.is_datagram() { IPPROTO_UDP } else { IPPROTO_TCP };
    [SOL_SOCKET, IPPROTO_IP, protocol].contains(&level) || level == IPPROTO_IPV6 && socket.is_ipv6
}

/// Returns the value of an option, or fails if it is outside `allowed`.
fn within(number: i32, allowed: RangeInclusive<i32>) -> Result<i32, i32> {
    if allowed.contains(&number) { Ok(number) } else { Err(EINVAL) }
}

/// Returns the bytes of an option that is an integer.
fn integer(value: i32) -> Vec<u8> {
    value.to_ne_bytes().to_vec()
}

/// Returns the value that Linux keeps when an option is set to this one.
fn kept(option: (i32, i32), value: Vec<u8>) -> Result<Vec<u8>, i32> {
    let number = match value[..] {
        [a, b, c, d, ..] => Ok(i32::from_ne_bytes([a, b, c, d])),
        [byte, ..] if option.0 == IPPROTO_IP => Ok(byte.into()),
        _ => Err(EINVAL),
    };

    let number = match option {
        (SOL_SOCKET, libc::SO_TYPE | libc::SO_PROTOCOL | libc::SO_DOMAIN | libc::SO_ERROR)
        | (SOL_SOCKET, libc::SO_ACCEPTCONN | libc::SO_SNDLOWAT) => return Err(ENOPROTOOPT),
        (SOL_SOCKET, libc::SO_REUSEADDR | libc::SO_REUSEPORT | libc::SO_KEEPALIVE | libc::SO_BROADCAST)
        | (IPPROTO_TCP, libc::TCP_NODELAY | libc::TCP_CORK)
        | (IPPROTO_IP, libc::IP_PKTINFO | libc::IP_RECVTTL | libc::IP_RECVTOS)
        | (IPPROTO_IPV6, libc::IPV6_V6ONLY) => i32::from(number? != 0),
        (SOL_SOCKET, name @ (libc::SO_SNDBUF | libc::SO_RCVBUF)) => {
            let smallest = SMALLEST_BUFFERS[usize::from(name == libc::SO_RCVBUF)];
            // Linux doubles the requested size (socket(7)).
            (2 * LARGEST_BUFFER.min(number? as u32)).max(smallest) as i32
        }
        (SOL_SOCKET, libc::SO_RCVLOWAT) => (number? as u32).clamp(1, i32::MAX as u32) as i32,
        (SOL_SOCKET, libc::SO_LINGER) if value.len() < 8 => return Err(EINVAL),
        (IPPROTO_TCP, libc::TCP_KEEPIDLE | libc::TCP_KEEPINTVL) => within(number?, 1..=32_767)?,
        (IPPROTO_TCP, libc::TCP_KEEPCNT | libc::TCP_SYNCNT) => within(number?, 1..=127)?,
        (IPPROTO_TCP, libc::TCP_USER_TIMEOUT) => within(number?, 0..=i32::MAX)?,
        (IPPROTO_IP, libc::IP_TTL) | (IPPROTO_IPV6, libc::IPV6_UNICAST_HOPS) if number == Ok(-1) => 64,
        (IPPROTO_IP, libc::IP_TTL) => within(number?, 1..=255)?,
        (IPPROTO_IP, libc::IP_TOS) => number? & 0xff,
        (IPPROTO_IPV6, libc::IPV6_UNICAST_HOPS | libc::IPV6_TCLASS) => within(number?, -1..=255)?.max(0),
        _ => return Ok(value),
    };
    Ok(number.to_ne_bytes().into())
}

pub fn setsockopt(
    call: &mut Call<'_>,
    number: i32,
    level: i32,
    name: i32,
    address: u64,
    length: u32,
) -> Outcome {
    let (end, Some(id)) = call.socket(number)? else { return Ok(Step::Execute) };
    let option = (level, name);
    require(has_level(call.shared.network.existing(id)?, level) && !REFUSED.contains(&option), ENOPROTOOPT)?;
    let value =
        kept(option, call.tracee.bytes(address, length.min(LONGEST_OPTION) as usize).ok_or(libc::EFAULT)?)?;

    match option {
        (SOL_SOCKET, name) if OF_KERNEL.contains(&name) => {
            channel::set_option(&end.descriptor.file, name, &value)?
        }
        (SOL_SOCKET, libc::SO_RCVLOWAT) => {
            call.shared.network.take_back_output(id, &end.descriptor.file);
        }
        (IPPROTO_IPV6, libc::IPV6_V6ONLY) => require(!call.shared.network.has_port(id), EINVAL)?,
        (IPPROTO_IP, libc::IP_ADD_MEMBERSHIP) | (IPPROTO_IPV6, libc::IPV6_ADD_MEMBERSHIP) => {
            call.note_difference("a socket has joined a group, but the simulated network has no multicast");
        }
        _ => {}
    }
    call.shared.network.set_option(id, option, value);
    if option == (SOL_SOCKET, libc::SO_SNDBUF) {
        channel::set_buffer(&end.descriptor.file, call.shared.network.existing(id)?.settings().send_buffer);
    }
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
    if id.is_none() && (level, name) == (SOL_SOCKET, libc::SO_PEERCRED) && call.machine.profile.has_users {
        return crate::virtual_time::calls::users::of_peer(call, address, length);
    }
    let Some(id) = id else { return Ok(Step::Execute) };
    if level == SOL_SOCKET && OF_KERNEL.contains(&name) {
        return Ok(Step::Execute);
    }

    let option = (level, name);
    let error = if option == (SOL_SOCKET, libc::SO_ERROR) { call.take_error(id, &end) } else { 0 };
    let socket = call.shared.network.existing(id)?;
    require(has_level(socket, level), if socket.is_ipv6 { ENOPROTOOPT } else { libc::EOPNOTSUPP })?;
    require(!REFUSED.contains(&option), ENOPROTOOPT)?;

    let mut value = match option {
        (SOL_SOCKET, libc::SO_ERROR) => integer(error),
        (SOL_SOCKET, libc::SO_TYPE) => {
            integer(if socket.is_datagram() { libc::SOCK_DGRAM } else { libc::SOCK_STREAM })
        }
        (SOL_SOCKET, libc::SO_PROTOCOL) => {
            integer(if socket.is_datagram() { IPPROTO_UDP } else { IPPROTO_TCP })
        }
        (SOL_SOCKET, libc::SO_DOMAIN) => integer(if socket.is_ipv6 { libc::AF_INET6 } else { libc::AF_INET }),
        (SOL_SOCKET, libc::SO_ACCEPTCONN) => integer(matches!(socket.role, Role::Listening { .. }).into()),
        (SOL_SOCKET, libc::SO_PEERCRED) => [0, -1, -1].map(integer).concat(),
        (IPPROTO_TCP, libc::TCP_INFO) => [vec![state(socket)], vec![0; INFO_LENGTH - 1]].concat(),
        _ if socket.options.contains_key(&option) => socket.options[&option].clone(),
        (SOL_SOCKET, libc::SO_LINGER) => vec![0; 8],
        (IPPROTO_TCP, libc::TCP_CONGESTION) => format!("{:\0<16}", "cubic").into(),
        (IPPROTO_IP, libc::IP_OPTIONS) | (SOL_SOCKET, libc::SO_BINDTODEVICE) => Vec::new(),
        (level, name) => integer(socket.option(level, name)),
    };

    value.truncate(call.tracee.integer(length).unwrap_or(0) as usize);
    addresses::write(call.tracee, &value, address, length).map(|()| Step::Return(0))
}

fn state(socket: &Socket) -> u8 {
    match &socket.role {
        Role::Listening { .. } => LISTEN,
        Role::Stream(stream) if !stream.connection.is_open() => SYN_SENT,
        Role::Stream(stream) if stream.connection.has_peer_ended => CLOSE_WAIT,
        Role::Stream(_) if socket.has_ended_writing() => FIN_WAIT,
        Role::Stream(_) => ESTABLISHED,
        _ => CLOSED,
    }
}

/// Handles `FIONREAD` (`is_input`) and `SIOCOUTQ`: the number of bytes that wait to be read, or to be
/// acknowledged.
pub fn count_queued(call: &mut Call<'_>, number: i32, is_input: bool, address: u64) -> Outcome {
    let Ok((end, Some(id))) = call.socket(number) else { return Ok(Step::Execute) };
    let socket = call.shared.network.existing(id)?;
    let count = match &socket.role {
        Role::Listening { .. } => return Err(EINVAL),
        Role::Datagrams(queue) if is_input => queue.front().map_or(0, |datagram| datagram.bytes.len()),
        Role::Stream(stream) | Role::Ended(stream) if is_input => {
            streams::unread(&end.descriptor.file) + stream.connection.unread.len()
        }
        Role::Stream(stream) => {
            stream.connection.unacknowledged() + socket.channel.as_ref().map_or(0, Channel::written)
        }
        _ => 0,
    };
    call.write(address, &(count as u32).to_ne_bytes()).map(|()| Step::Return(0))
}

/// Handles the requests for the addresses of a device, which the kernel answers only on a socket of IPv4.
pub fn describe_device(call: &mut Call<'_>, number: i32, request: i32, address: u64) -> Outcome {
    let Ok((_, Some(_))) = call.socket(number) else { return Ok(Step::Execute) };
    let system_call = call.system_call;

    let real = result_of(
        system_call.precede_with(libc::SYS_socket, &[libc::AF_INET as u64, libc::SOCK_DGRAM as u64, 0]),
    )?;
    let result = system_call.precede_with(libc::SYS_ioctl, &[real, request as u64, address]);
    system_call.precede_with(libc::SYS_close, &[real]);
    Ok(Step::Return(result))
}

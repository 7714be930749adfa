//! Switches off the offloads by which network cards and the kernel change frames in order to be faster.
#![expect(unsafe_code, reason = "the ioctl of ethtool takes a pointer to a structure with a pointer in it")]

use super::netlink::NetError;
use crate::sys::checked;
use std::io;
use std::net::UdpSocket;
use std::os::fd::AsRawFd;
use std::ptr::from_mut;

/// `linux/sockios.h`
const SIOCETHTOOL: libc::Ioctl = 0x8946;
/// The commands `ETHTOOL_STXCSUM`, `ETHTOOL_STSO`, `ETHTOOL_SGSO` and `ETHTOOL_SGRO` of `linux/ethtool.h`,
/// each with the offload that it sets.
const SETTINGS: [(u32, &str); 4] = [
    (0x17, "checksum offload"),
    (0x1f, "TCP segmentation offload"),
    (0x24, "generic segmentation offload"),
    (0x2c, "generic receive offload"),
];

/// `struct ethtool_value`
#[repr(C)]
struct Setting {
    command: u32,
    value: u32,
}

/// Switches off all offloads of the network interface `link`, which must be in the calling thread's network
/// namespace. With offloads the kernel merges packets into frames of up to 64 KiB without checksums, so one
/// lost frame would be up to forty lost packets.
pub fn disable_offloads(link: &str) -> Result<(), NetError> {
    // Any socket will do; an unbound one occupies no port.
    let socket = UdpSocket::bind(("0.0.0.0", 0)).map_err(|error| refusal("offloads", link, error))?;
    for (command, what) in SETTINGS {
        set(&socket, link, command).map_err(|error| refusal(what, link, error))?;
    }
    Ok(())
}

fn refusal(what: &str, link: &str, error: io::Error) -> NetError {
    NetError::new(format!("switch off {what} on the network interface {link}"), error)
}

fn set(socket: &UdpSocket, link: &str, command: u32) -> io::Result<()> {
    let mut setting = Setting { command, value: 0 };
    let mut name = [0; libc::IFNAMSIZ];
    if link.len() >= name.len() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    // `c_char` is signed on x86-64 and unsigned on ARM64.
    for (byte, place) in link.bytes().zip(&mut name) {
        *place = libc::c_char::from_ne_bytes([byte]);
    }
    let data = libc::__c_anonymous_ifr_ifru { ifru_data: from_mut(&mut setting).cast() };
    let mut request = libc::ifreq { ifr_name: name, ifr_ifru: data };
    // SAFETY: `request` and the setting that it points to live until the call returns, and the kernel touches
    // no more of the setting than its two fields for these commands.
    checked(unsafe { libc::ioctl(socket.as_raw_fd(), SIOCETHTOOL, from_mut(&mut request)) })
}

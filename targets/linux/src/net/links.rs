//! Network interfaces, which ip-link(8) calls links: bridges, veth pairs, addresses.

use super::message::{ACKNOWLEDGE, CREATE_NEW, DUMP, Message, attribute, octets};
use super::namespace::Namespace;
use super::netlink::{NetError, Socket};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd};

/// The MAC address of an interface.
pub type Mac = [u8; 6];

/// `linux/veth.h`: the other end of the pair.
const VETH_INFO_PEER: u16 = 1;
/// `linux/if_link.h`: how an interface gets its IPv6 link-local address; 1 is `IN6_ADDR_GEN_MODE_NONE`.
const IFLA_INET6_ADDR_GEN_MODE: u16 = 8;
const NO_ADDRESS_OF_ITS_OWN: u8 = 1;
/// `NUD_PERMANENT` of `linux/neighbour.h`: an entry that the kernel neither resolves nor removes.
const PERMANENT: u16 = 0x80;
/// How many requests are sent at once: the answers to more might not fit into the socket's buffer.
const BATCH: usize = 100;

/// The network interfaces of one network namespace, which can be listed, created and changed.
#[derive(Debug)]
pub struct Links {
    socket: Socket,
}

/// One end of a veth pair to create: a virtual network interface.
#[derive(Debug, Clone, Copy)]
pub struct End<'a> {
    /// The name of the interface.
    pub name: &'a str,
    /// The MAC address of the interface.
    pub mac: Mac,
}

impl Links {
    /// Opens a netlink socket for the interfaces of the calling thread's network namespace.
    ///
    /// # Errors
    /// If this process can open no more files.
    pub fn here() -> Result<Links, NetError> {
        const OPERATION: &str = "open a netlink socket for network interfaces";
        Ok(Links { socket: Socket::open(libc::NETLINK_ROUTE).map_err(NetError::of(OPERATION))? })
    }

    /// Returns the names of all network interfaces, with their interface indexes.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn all(&mut self) -> Result<BTreeMap<String, u32>, NetError> {
        let message = Message::new(libc::RTM_GETLINK, DUMP, &link(0, 0), "list the network interfaces");
        let links = self.socket.list(message)?;
        // Each item is a `struct ifinfomsg` of 16 bytes, with the index at offset 4, and then attributes.
        let named = links.iter().filter_map(|link| {
            let index = u32::from_ne_bytes(*link.get(4..8)?.first_chunk()?);
            let name = attribute(link.get(16..)?, libc::IFLA_IFNAME)?;
            Some((String::from_utf8_lossy(name).trim_end_matches('\0').to_owned(), index))
        });
        Ok(named.collect())
    }

    /// Returns the interface index of the network interface called `name`.
    ///
    /// # Errors
    /// If there is none of that name.
    pub fn index(&mut self, name: &str) -> Result<u32, NetError> {
        match self.all()?.get(name) {
            Some(index) => Ok(*index),
            None => Err(NetError::new(
                format!("find the network interface {name}"),
                io::Error::from_raw_os_error(libc::ENODEV),
            )),
        }
    }

    /// Creates a bridge with this name and MAC address. It is down.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn create_bridge(&mut self, name: &str, mac: Mac) -> Result<(), NetError> {
        let mut message =
            Message::new(libc::RTM_NEWLINK, CREATE_NEW, &link(0, 0), format!("create the bridge {name}"));
        message.text(libc::IFLA_IFNAME, name).put(libc::IFLA_ADDRESS, &mac);
        message.nest(libc::IFLA_LINKINFO, |message| {
            message.text(libc::IFLA_INFO_KIND, "bridge");
        });
        self.socket.request_all(vec![message])
    }

    /// Creates a veth pair: the end `here` in this network namespace, attached to the bridge with the
    /// interface index `bridge`, and the end `there` in the namespace `network`. Both are down.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn create_veth_pair(
        &mut self,
        here: End<'_>,
        bridge: u32,
        there: End<'_>,
        network: &Namespace,
    ) -> Result<(), NetError> {
        let operation = format!("create the network interfaces {} and {}", here.name, there.name);
        let mut message = Message::new(libc::RTM_NEWLINK, CREATE_NEW, &link(0, 0), operation);
        message.text(libc::IFLA_IFNAME, here.name).put(libc::IFLA_ADDRESS, &here.mac);
        message.native(libc::IFLA_MASTER, bridge).nest(libc::IFLA_LINKINFO, |message| {
            message.text(libc::IFLA_INFO_KIND, "veth").nest(libc::IFLA_INFO_DATA, |message| {
                message.nest(VETH_INFO_PEER, |message| {
                    message.fixed(&link(0, 0));
                    message.text(libc::IFLA_IFNAME, there.name).put(libc::IFLA_ADDRESS, &there.mac);
                    let network = network.as_fd().as_raw_fd().cast_unsigned();
                    message.native(libc::IFLA_NET_NS_FD, network);
                });
            });
        });
        self.socket.request_all(vec![message])
    }

    /// Disables the automatic IPv6 link-local address of the network interface called `name`, which must be
    /// down. With such an address the kernel would send packets of its own, which traffic counts would
    /// include. Does nothing if there is no IPv6.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn disable_link_local_address(&mut self, name: &str) -> Result<(), NetError> {
        let operation = format!("disable the automatic IPv6 address of the network interface {name}");
        let mut message = Message::new(libc::RTM_NEWLINK, ACKNOWLEDGE, &link(0, 0), operation);
        message.text(libc::IFLA_IFNAME, name).nest(libc::IFLA_AF_SPEC, |message| {
            message.nest(libc::AF_INET6 as u16, |message| {
                message.put(IFLA_INET6_ADDR_GEN_MODE, &[NO_ADDRESS_OF_ITS_OWN]);
            });
        });
        match self.socket.request_all(vec![message]) {
            Err(refused) if refused.source.raw_os_error() == Some(libc::EAFNOSUPPORT) => Ok(()),
            other => other,
        }
    }

    /// Sets the network interface called `name` up, so that it sends and receives.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn up(&mut self, name: &str) -> Result<(), NetError> {
        let up = link(libc::IFF_UP as u32, libc::IFF_UP as u32);
        let operation = format!("set the network interface {name} up");
        let mut message = Message::new(libc::RTM_NEWLINK, ACKNOWLEDGE, &up, operation);
        message.text(libc::IFLA_IFNAME, name);
        self.socket.request_all(vec![message])
    }

    /// Removes the network interface called `name`; with one end of a veth pair, the other end is removed,
    /// too.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn remove(&mut self, name: &str) -> Result<(), NetError> {
        let operation = format!("remove the network interface {name}");
        let mut message = Message::new(libc::RTM_DELLINK, ACKNOWLEDGE, &link(0, 0), operation);
        message.text(libc::IFLA_IFNAME, name);
        self.socket.request_all(vec![message])
    }

    /// Adds an IP address to the network interface called `name`; `bits` is the prefix length. The address
    /// can be used at once.
    ///
    /// # Errors
    /// If the kernel refuses, for example because it has no IPv6.
    pub fn add_address(&mut self, name: &str, address: IpAddr, bits: u8) -> Result<(), NetError> {
        let index = self.index(name)?;
        let bytes = octets(address);
        // No other host can have the address, so duplicate address detection would only cost a second.
        let flags = u8::try_from(libc::IFA_F_NODAD).expect("a flag of one byte");
        let [a, b, c, d] = index.to_ne_bytes();
        // `struct ifaddrmsg`
        let fixed = [family(address), bits, flags, 0, a, b, c, d];
        let operation = format!("add the address {address}/{bits} to the network interface {name}");
        let mut message = Message::new(libc::RTM_NEWADDR, CREATE_NEW, &fixed, operation);
        message.put(libc::IFA_LOCAL, &bytes).put(libc::IFA_ADDRESS, &bytes);
        // Programs read the broadcast address from the interface. The smallest networks have none.
        if let (IpAddr::V4(address), ..=30) = (address, bits) {
            message.put(libc::IFA_BROADCAST, &(address.to_bits() | u32::MAX >> bits).to_be_bytes());
        }
        self.socket.request_all(vec![message])
    }

    /// Adds permanent entries to the neighbour (ARP) table of the network interface called `name`. These do
    /// not count towards the table's limit (`gc_thresh3`), which all network namespaces of a host share:
    /// 1,024 entries by default, enough for about 31 machines that all communicate with each other.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn add_neighbours(&mut self, name: &str, neighbours: &[(IpAddr, Mac)]) -> Result<(), NetError> {
        let index = self.index(name)?;
        for batch in neighbours.chunks(BATCH) {
            let requests = batch.iter().map(|(address, mac)| neighbour_request(name, index, *address, mac));
            self.socket.request_all(requests.collect())?;
        }
        Ok(())
    }
}

/// Returns the request that adds a permanent neighbour to the interface with this name and index.
fn neighbour_request(name: &str, index: u32, address: IpAddr, mac: &Mac) -> Message {
    let [a, b, c, d] = index.to_ne_bytes();
    let [low, high] = PERMANENT.to_ne_bytes();
    let bytes = octets(address);
    // `struct ndmsg`
    let fixed = [family(address), 0, 0, 0, a, b, c, d, low, high, 0, 0];

    let operation = format!("add the neighbour {address} to the network interface {name}");
    let mut message = Message::new(libc::RTM_NEWNEIGH, CREATE_NEW, &fixed, operation);
    message.put(libc::NDA_DST, &bytes).put(libc::NDA_LLADDR, mac);
    message
}

fn family(address: IpAddr) -> u8 {
    if address.is_ipv4() { libc::AF_INET as u8 } else { libc::AF_INET6 as u8 }
}

/// Returns the `struct ifinfomsg` of a link that is identified by its name.
fn link(flags: u32, change: u32) -> [u8; 16] {
    let mut link = [0; 16];
    link[8..12].copy_from_slice(&flags.to_ne_bytes());
    link[12..16].copy_from_slice(&change.to_ne_bytes());
    link
}

//! Virtual networks and their faults: network namespaces, links, nftables, impaired links.
//!
//! Everything uses system calls directly, as root or, in a new user namespace, as an ordinary user. Where to
//! begin: [`check_support`] checks whether it works here, [`enter_user_namespace`] makes it work for ordinary
//! users, [`VirtualNetwork`] is a network of several machines, and [`IsolatedProcess`] a process in its own
//! namespaces.
//!
//! A link is one direction between two machines. To cut it, an nftables table ([`BridgeFilter`]) on the
//! bridge between them drops its frames. To delay, lose, duplicate, reorder, corrupt, throttle or hold
//! frames, the kernel drops them as well, and a thread of this process, which receives a copy before the
//! bridge does, delivers them instead (`frame_impairer.rs`). That needs no `netem`, which many kernels lack.
//!
//! In a network that was created by something else, such as a container engine, an [`InputFilter`] cuts and
//! impairs what comes in from some addresses. It works wherever the kernel has nf_tables and nfnetlink_queue.
//!
//! Requires Linux 5.12 with nf_tables for bridges.

mod address_set;
mod bridge_filter;
mod capture;
mod client_filter;
pub(crate) mod impaired;
mod input_filter;
mod input_filter_check;
mod isolated_process;
mod links;
mod message;
mod names;
mod namespace;
mod netlink;
mod offload;
mod probe;
mod raw_socket;
mod request_tap;
mod routes;
mod silence;
mod table;
mod tap;
mod tcp_packet;
mod tcp_sockets;
mod user;
mod virtual_network;
mod wire;

pub use bridge_filter::{BridgeFilter, PortPair, PortPairSet};
pub use capture::Capture;
pub use client_filter::ClientFilter;
pub use impaired::frame_counts::FrameCounts;
pub use impaired::impaired_link::{Frame, ImpairedLink};
pub use impaired::switch::MachinePair;
pub use input_filter::InputFilter;
pub use input_filter_check::check_input_filter;
pub use isolated_process::{IsolatedProcess, gain_right_to_mount, replace_file};
pub use links::{End, Links, Mac};
pub use names::{NameFault, NameTap, Query};
pub use namespace::Namespace;
pub use netlink::NetError;
pub use probe::{check_support, explain};
pub use request_tap::RequestTap;
pub use requests::{
    Doubt, Exchange, Failures, Filter, Hit, Outcome, Protocol, Reception, Request, Rule, Status, Tamperer,
    Tampering, Transcript, Witness, recognise,
};
pub use silence::Silence;
pub use table::Traffic;
pub use tcp_sockets::{TcpSocket, TcpSockets};
#[cfg(target_arch = "x86_64")]
pub(crate) use user::advice;
pub use user::{enter_user_namespace, is_privileged};
pub use virtual_network::{BRIDGE_NAME, Machine, VirtualNetwork};

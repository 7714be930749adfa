//! Faults in containers, whatever has started them: a container engine or a kubelet.
//!
//! They are injected from the machine of a container, through its processes and its network namespace. A
//! `Site` does that, in the controller or in a helper container (`helper_link/`).

pub mod control;
pub mod helper_link;
pub mod network;
pub mod process;
pub mod site;
pub mod tcp_sockets;

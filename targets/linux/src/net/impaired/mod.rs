//! Links that delay, lose or change what they carry, in user space.
//!
//! Packets are impaired in user space: many kernels lack `netem`, and it counts per device, not per peer.

pub(crate) mod delivery;
pub(crate) mod frame_counts;
pub(crate) mod frame_impairer;
pub(crate) mod impaired_link;
pub(crate) mod packet;
pub(crate) mod packet_impairer;
pub(crate) mod queue;
pub(crate) mod switch;

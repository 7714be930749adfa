//! The faults of one node, one file for each kind.

pub(crate) mod clock;
pub(crate) mod data;
pub(crate) mod disk;
pub(crate) mod node_faults;
pub(crate) mod packet_faults;
pub(crate) mod resource_limit;
pub(crate) mod source_addresses;

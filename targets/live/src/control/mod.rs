//! How faults reach a node on its host.

pub(crate) mod local_control;
pub(crate) mod namespaces;
pub(crate) mod node_control;
#[cfg(test)]
pub(crate) mod refusing_control;

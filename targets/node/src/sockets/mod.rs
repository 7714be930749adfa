//! The connections of a node: with peers, clients and the harness.

pub(crate) mod clients;
pub(crate) mod control;
pub(crate) mod frames;
pub(crate) mod listeners;
pub(crate) mod peers;

//! How the clients appear as an end of a [`Link`](crate::Link), and triggers as the events that a history
//! records.

mod clients;
mod triggers;

//! How triggers appear as the events that a history records.

mod triggers;

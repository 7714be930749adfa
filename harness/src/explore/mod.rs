//! Runs a test many times: with other seeds, or with fewer operations and faults.

mod seeds;
pub mod shrink;

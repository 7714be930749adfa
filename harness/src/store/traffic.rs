//! `traffic.json`: what the connections of a run have carried.

use history::internal::ServiceTraffic;
use std::path::Path;
use std::{fs, io};

/// The name of the file in the run directory.
pub const FILE: &str = "traffic.json";

/// Writes the file of a run, unless no traffic was observed.
pub fn write(run: &Path, traffic: &[ServiceTraffic]) -> io::Result<()> {
    if traffic.is_empty() { Ok(()) } else { fs::write(run.join(FILE), serde_json::to_vec(traffic)?) }
}

/// Reads the file of a run. The result is empty if it is missing or damaged, since it only illustrates the history.
pub fn read(run: &Path) -> Vec<ServiceTraffic> {
    serde_json::from_slice(&fs::read(run.join(FILE)).unwrap_or_default()).unwrap_or_default()
}

//! `traffic.json`: what the connections of a run have carried.

use super::files;
use history::ServiceTraffic;
use std::io;
use std::path::Path;

/// The name of the file in the run directory.
pub const FILE: &str = "traffic.json";

/// Writes the file of a run, unless no traffic was observed.
pub fn write(run: &Path, traffic: &[ServiceTraffic]) -> io::Result<()> {
    if traffic.is_empty() { Ok(()) } else { files::replace(run, FILE, serde_json::to_vec(traffic)?) }
}

/// Reads the file of a run. The result is empty if it is missing or damaged, since it only illustrates the
/// history.
pub fn read(run: &Path) -> Vec<ServiceTraffic> {
    files::optional_json(run, FILE).unwrap_or_default()
}

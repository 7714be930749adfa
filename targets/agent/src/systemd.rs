//! Services that systemd would start although their node was killed.

use linux::process::STARTING_SERVICE;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::process::{Command, Stdio};

/// Stops the service that the node in the directory `home` was starting when it was killed, if there is one.
pub fn stop_starting_service(home: &Path) -> Result<(), String> {
    let path = home.join(STARTING_SERVICE);
    let service = match fs::read_to_string(&path) {
        Ok(service) => service,
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(()),
        Err(why) => return Err(format!("cannot read {}: {why}", path.display())),
    };
    // The name is missing if the node was killed before it could write it.
    if !service.is_empty() {
        stop(&service).map_err(|why| format!("cannot stop {service}: systemctl: {why}"))?;
    }
    fs::remove_file(&path).map_err(|why| format!("cannot remove {}: {why}", path.display()))
}

fn stop(service: &str) -> Result<(), String> {
    let mut command = Command::new("systemctl");
    command.args(["stop", "--no-block", "--", service]).stdin(Stdio::null());
    let output = command.output().map_err(|why| why.to_string())?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).trim().to_owned());
    }
    Ok(())
}

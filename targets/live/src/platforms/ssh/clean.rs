//! Removes what runs have left on hosts.

use super::agent_connection::AgentConnection;
use super::deploy::AgentProgram;
use super::session::Connection;
use super::{HostLine, SshOptions};
use agent::protocol::Request;
use cluster::HarnessError;
use history::typed::shell_word;

/// Removes the data of earlier runs and the deployed program from each host, for `tribunal clean`, and then
/// this program's directory there, unless it contains other files. Faults and processes are already gone,
/// because agents repair them without their controller. A host on which an agent still runs is not changed.
///
/// # Errors
/// Each host that could not be cleaned, and why. The others are clean then.
pub fn clean(hosts: &[HostLine], options: &SshOptions) -> Result<(), HarnessError> {
    let doing = "clean the hosts";
    let deployment = AgentProgram::load(options.program.as_deref())?;
    let home = format!("{}/runs", options.remote_dir);
    let mut left = Vec::new();
    for host in hosts {
        // The agent does it, because it may run as root: files of root can only be removed by root.
        let removed = AgentConnection::open(host, options, &deployment, &home, drop).and_then(|agent| {
            let answer = agent.request(Request::RemoveRuns);
            answer.map(|_| ()).map_err(|why| HarnessError::new(format!("clean {}", host.name), why))
        });
        if let Err(error) = removed.and_then(|()| remove_program(host, options)) {
            left.push(error.to_string());
        }
    }
    if left.is_empty() { Ok(()) } else { Err(HarnessError::new(doing, left.join("\n"))) }
}

/// Removes the copies of the program, its libraries and the lock files, and the directory if nothing else is
/// in it.
fn remove_program(host: &HostLine, options: &SshOptions) -> Result<(), HarnessError> {
    let directory = shell_word(&options.remote_dir);
    // The names contain hashes, and an incomplete copy also ends with `.PID`. A pattern without a match stays
    // as it is, and `rm` would refuse it as too long for a name, so each file is tested first.
    let program = format!("tribunal-{}", "[0-9a-f]".repeat(32));
    let libraries = format!("tribunal-{}", "[0-9a-f]".repeat(7));
    let script = format!(
        "cd {directory} && for file in {program} {program}.* {libraries}/*.so* agent.lock agent.guard; do \
         test ! -e \"$file\" || rm \"$file\" || exit 1; done && {{ rmdir {libraries} 2>/dev/null; cd /; }} && \
         {{ test -n \"$(ls -A {directory})\" || rmdir {directory}; }}"
    );
    let connection = Connection::open(host, options)?;
    let output = connection.run(&script)?;
    if output.code == 0 {
        return Ok(());
    }
    let doing = format!("remove {} on {}", options.remote_dir, connection.label());
    Err(HarnessError::new(doing, output.err.trim()))
}

//! # The agent: fault injection on a host that is reached over SSH
//!
//! The controller starts one agent on each host over SSH. The agent starts one node and injects faults into
//! it, both under a lease: if the controller closes the connection, or sends nothing for five seconds, the
//! agent removes the network faults and the limits of the node, kills it, unmounts its disk and exits; so no
//! fault remains without a controller. If the agent itself is killed, its guard, which has started it,
//! removes what the kernel does not.
//!
//! It reads requests on standard input and writes answers to standard output (see [`protocol`]); it takes no
//! requests from the network.

mod args;
mod earlier_runs;
mod faults;
mod guard;
mod node;
mod parent_death;
mod ports;
mod probe;
pub mod protocol;
mod requests;
mod service;
mod systemd;

pub use args::AgentArgs;
pub use earlier_runs::is_run_directory;
pub use faults::clock::ClocksBeforeAfter;
pub use faults::data::DataDirectory;
pub use faults::node_faults::NodeFaults;
pub use faults::resource_limit::{Group, check_limits};
pub use faults::source_addresses::preferred_source;
pub use ports::closed_ports;

use std::process::ExitCode;

/// Runs the command `tribunal agent` and returns its exit status. The arguments select an agent, its guard
/// (the process that cleans up if the agent is killed), or the command of `--tie`. An error is printed to
/// standard error.
pub fn run(args: &AgentArgs) -> ExitCode {
    let ended = match &args.tie {
        Some(parent) => parent_death::exec_with_pdeathsig(*parent, &args.command),
        None if args.guard => guard::watch(args),
        None => service::serve(args),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            // If standard error is closed, there is nothing else to report the error to.
            let _unwritten = std::io::Write::write_all(
                &mut std::io::stderr(),
                format!("tribunal agent: {why}\n").as_bytes(),
            );
            ExitCode::FAILURE
        }
    }
}

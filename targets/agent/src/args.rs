//! The command line of `tribunal agent`.

use std::net::IpAddr;
use std::path::PathBuf;

/// The arguments of `tribunal agent`, which runs one node on this host and injects its faults, for a
/// controller elsewhere.
#[derive(Debug, Clone)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
pub struct AgentArgs {
    /// Read requests on standard input, one JSON value per line, and write answers to standard output
    #[cfg_attr(feature = "clap", arg(long, required_unless_present_any = ["tie", "guard"]))]
    pub stdio: bool,
    /// Start an agent as with --stdio, and remove what that agent leaves behind if it is killed
    #[cfg_attr(feature = "clap", arg(long, conflicts_with_all = ["stdio", "tie"]))]
    pub guard: bool,
    /// Process id of the guard; if the guard ends, this agent removes all faults, kills the node and exits
    #[cfg_attr(feature = "clap", arg(long, value_name = "PID", requires = "stdio"))]
    pub under: Option<i32>,
    /// Directory of the node: its data, its log, and the file in which it lists its addresses when it is
    /// ready
    #[cfg_attr(feature = "clap", arg(long, value_name = "DIR", required_unless_present = "tie"))]
    pub home: Option<PathBuf>,
    /// Lock file that only one agent on this machine may hold
    #[cfg_attr(feature = "clap", arg(long, value_name = "FILE"))]
    pub lock: Option<PathBuf>,
    /// Address of the controller, from which packets are never dropped; repeat the option for further
    /// addresses
    #[cfg_attr(feature = "clap", arg(long, value_name = "IP"))]
    pub spare: Vec<IpAddr>,
    /// Seconds without a request from the controller after which this agent removes all faults, kills the
    /// node and exits
    #[cfg_attr(feature = "clap", arg(long, default_value_t = 5, value_name = "SECONDS"))]
    pub lease: u64,
    /// Execute COMMAND instead of an agent; the kernel kills it when process PID, its parent, ends
    #[cfg_attr(
        feature = "clap",
        arg(long, value_name = "PID", conflicts_with = "stdio", requires = "command")
    )]
    pub tie: Option<i32>,
    /// Program to execute with --tie, and its arguments
    #[cfg_attr(feature = "clap", arg(last = true))]
    pub command: Vec<String>,
}

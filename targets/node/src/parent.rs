//! Ends the process when its parent exits.

use crate::NodeError;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;
use nix::unistd::getppid;

/// Makes the kernel kill this process when the thread that started it exits. `parent` is the process ID of
/// the parent; with `None`, nothing happens. Call this at the start of the process. If the parent exited even
/// earlier, this process already has another parent, and that is reported as an error.
///
/// # Errors
/// If the parent has exited, or the kernel does not support parent-death signals.
pub fn exit_with_parent(parent: Option<i32>) -> Result<(), NodeError> {
    let Some(parent) = parent else { return Ok(()) };
    let tied = set_pdeathsig(Signal::SIGKILL).map_err(std::io::Error::from);
    tied.map_err(NodeError::system("request a signal for the parent's exit"))?;
    if getppid().as_raw() == parent { Ok(()) } else { Err(NodeError::ParentExited(parent)) }
}

//! The platforms that nodes run on, one folder each. They implement the traits of [`crate::platform`], and
//! the rest of the crate knows them only by those. `containers/` is what `docker/` and `kubernetes/` share.

mod containers;
pub(crate) mod docker;
pub mod kubernetes;
pub(crate) mod local;
pub(crate) mod netns;
pub(crate) mod simulated;
#[cfg(feature = "ssh")]
pub mod ssh;

use cluster::HarnessError;
use tokio::runtime::Runtime;

/// Starts the Tokio runtime. Its threads, and the sockets opened on them, belong to the network namespace of
/// the calling thread.
fn runtime() -> Result<Runtime, HarnessError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.map_err(|why| HarnessError::new("start this program's threads (Tokio runtime)", why))
}

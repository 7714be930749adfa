//! A guard that removes the *footprint* of a run, what it has created in the Kubernetes cluster, however the
//! run ends.

use super::footprint::Footprint;
use super::logs;
use super::volumes::Storage;
use super::watch::Watch;
use crate::controller_pipe::Warden;
use cluster::HarnessError;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;

/// Removes the footprint on release or drop. If this process is killed, its warden (a child process) does.
pub struct Claim {
    pub footprint: Footprint,
    /// The directory that contains the directories of the nodes.
    pub logs: PathBuf,
    watch: Option<Arc<Watch>>,
    /// `None` after the release.
    warden: Mutex<Option<Warden>>,
}

impl Claim {
    /// Must be called before the run creates anything.
    pub fn new(footprint: Footprint, warden: Warden, logs: PathBuf) -> Claim {
        footprint.record();
        Claim { footprint, logs, watch: None, warden: Mutex::new(Some(warden)) }
    }

    /// Returns the watch of the namespace, which ends with the claim.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn watch(&mut self) -> Result<Arc<Watch>, HarnessError> {
        let watch = match &self.watch {
            Some(watch) => Arc::clone(watch),
            None => Watch::start(&self.footprint.kubectl)?,
        };
        Ok(Arc::clone(self.watch.insert(watch)))
    }

    /// Keeps the logs and events that would vanish, and removes the footprint.
    ///
    /// # Errors
    /// If something is left: what, and how to remove it.
    pub fn release(&self) -> Result<(), String> {
        let Some(warden) = self.warden.lock().take() else { return Ok(()) };
        if let Some(watch) = &self.watch {
            watch.end();
            if let Err(why) = logs::keep_the_rest(&self.footprint, &self.logs, watch) {
                tracing::warn!("the run directory lacks events of Kubernetes: {why}");
            }
        }

        if self.footprint.owns_namespace() {
            self.name_retained_volumes();
        }

        // After a failure, the warden tries again when this process has ended.
        self.footprint
            .remove()
            .map_err(|error| format!("{error}; `{}` tries again", self.footprint.clean_command()))?;
        warden.stop();
        Ok(())
    }

    /// Warns of the volumes that stay. Their policy is the decision of an administrator, so the run does not
    /// delete them.
    fn name_retained_volumes(&self) {
        let Ok(storage) = Storage::of(&self.footprint.kubectl) else { return };
        let names = storage.retained(&self.footprint.run).join(", ");
        if !names.is_empty() {
            tracing::warn!(
                "these PersistentVolumes of the run stay, because their policy is Retain: {names}"
            );
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Err(left) = self.release() {
            tracing::error!("{left}");
        }
    }
}

//! The options of pods.

use cluster::HarnessError;
use live::kubernetes::kubectl::Kubectl;
use serde::{Deserialize, Serialize};
use std::env;
use std::path::PathBuf;

/// The image that `scripts/package` makes.
pub const IMAGE: &str = concat!("tribunal:", env!("CARGO_PKG_VERSION"));

/// The environment variable for `--tribunal-image`.
pub const IMAGE_VARIABLE: &str = "TRIBUNAL_IMAGE";

/// The options of pods.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KubernetesOptions {
    /// The context of `kubectl`, instead of its current one.
    pub context: Option<String>,
    /// The namespace in which the pods run already. Without one, the run creates a namespace of its own.
    pub namespace: Option<String>,
    /// The labels of the pods to test there, as `kubectl` takes them.
    pub selector: Option<String>,
    /// The manifests to apply, instead of those that the definition names.
    pub manifests: Vec<PathBuf>,
    /// An image with this version of `tribunal` in its `PATH`, instead of `tribunal:VERSION`.
    pub image: Option<String>,
    /// Whether the run must create no privileged pod.
    pub unprivileged: bool,
    /// The kinds, fields and names that the run keeps although they may affect what others own.
    #[serde(default)]
    pub allow: Vec<String>,
}

impl KubernetesOptions {
    /// Returns `kubectl` with the context, after the user has logged in to it.
    ///
    /// # Errors
    /// If there is none, so that it would try a server on this machine.
    pub fn kubectl(&self) -> Result<Kubectl, HarnessError> {
        let kubectl = Kubectl::select(self.context.as_deref())?;
        if kubectl.context().is_none() && env::var_os("KUBERNETES_SERVICE_HOST").is_none() {
            let error = HarnessError::new("find a Kubernetes cluster", "kubectl has no current context");
            return Err(
                error.advise("Name one with --kube-context; `kubectl config get-contexts` lists them.")
            );
        }
        kubectl.log_in();
        Ok(kubectl)
    }

    /// Describes where a run would be.
    pub(super) fn describe(&self, kubectl: &Kubectl) -> String {
        match &self.namespace {
            Some(namespace) => kubectl.in_namespace(namespace).place(),
            None => format!("a new namespace of context {}", kubectl.context().unwrap_or("(of this pod)")),
        }
    }
}

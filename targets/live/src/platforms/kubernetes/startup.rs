//! Waits until pods have started, and explains why one does not.

use super::kubectl::Kubectl;
use super::objects::{Obstacle, Pod, explanation, is_scaling, list, text};
use super::roster::Roster;
use super::watch::Watch;
use cluster::HarnessError;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The advice if a pod with Tribunal's own image does not start.
pub const OWN_IMAGE: &str = concat!(
    "The run needs an image with Tribunal ",
    env!("CARGO_PKG_VERSION"),
    " in its PATH. Push one where the cluster can pull it, and name it with --tribunal-image (docs/reference/kubernetes.md)."
);

/// How long an obstacle may last that Kubernetes sometimes overcomes by trying again.
const IMAGE_TIME: Duration = Duration::from_secs(10);
const SCHEDULING_TIME: Duration = Duration::from_secs(30);
/// How often events are read while pods are missing.
const EVENTS_INTERVAL: Duration = Duration::from_secs(10);

/// Pods that are to start.
pub struct Wanted<'w> {
    pub patience: Duration,
    /// Returns whether a pod is one of the wanted ones.
    pub concerns: &'w dyn Fn(&Pod) -> bool,
    /// Whether they have Tribunal's own image.
    pub is_tribunal: bool,
}

impl Wanted<'_> {
    /// Waits until `find` succeeds. Its error says what is still missing.
    ///
    /// # Errors
    /// If a pod cannot start, or the time is over.
    pub fn wait<T>(
        &self,
        kubectl: &Kubectl,
        watch: &Watch,
        find: impl Fn(&Roster) -> Result<T, String>,
    ) -> Result<T, HarnessError> {
        let begin = Instant::now();
        let mut first_seen = BTreeMap::new();
        let mut events = Vec::new();
        let mut events_read = begin;
        let doing = format!("start the pods in {}", kubectl.place());

        loop {
            watch.wait(Duration::from_millis(500), |roster| find(roster).ok());
            let missing = match find(&watch.roster()) {
                Ok(found) => return Ok(found),
                Err(missing) => missing,
            };
            if let Some(why) = watch.loss() {
                return Err(HarnessError::new(doing, why));
            }

            let is_late = begin.elapsed() >= self.patience;
            if is_late || events_read.elapsed() >= EVENTS_INTERVAL {
                let all =
                    kubectl.json("get events", &["get", "events", "--sort-by=.metadata.resourceVersion"], "");
                events = list(&all.unwrap_or_default()["items"]).cloned().collect();
                events_read = Instant::now();
            }

            let waiting: Vec<Pod> =
                watch.roster().pods().filter(|pod| (self.concerns)(pod) && !pod.is_ready).cloned().collect();
            for pod in &waiting {
                let Some((kind, why)) = &pod.obstacle else { continue };
                let lasted =
                    first_seen.entry((pod.uid.clone(), *kind)).or_insert_with(Instant::now).elapsed();
                if is_late || self.is_final(*kind, lasted, &events) {
                    return Err(self.explain(kubectl, pod, *kind, why));
                }
            }

            // A workload whose pods are refused reports that only in events. In a namespace of the user, they
            // may be old.
            if waiting.is_empty()
                && !self.is_tribunal
                && let Some(event) = events.iter().find(|event| is_refusal(event))
            {
                return Err(HarnessError::new(doing, explanation(event))
                    .advise("Change the manifests so that the cluster admits them. With any --allow, the run does not ask for `baseline` itself."));
            }
            if is_late {
                return Err(self.too_late(&doing, &missing, &waiting, &events));
            }
        }
    }

    /// Returns whether to give up on a pod whose obstacle has lasted for this time.
    fn is_final(&self, kind: Obstacle, lasted: Duration, events: &[Value]) -> bool {
        match kind {
            Obstacle::Image => lasted >= IMAGE_TIME,
            Obstacle::Unscheduled => lasted >= SCHEDULING_TIME && !events.iter().any(is_scaling),
            // Programs often exit until their database is up, and a job may still create a Secret.
            Obstacle::Configuration => self.is_tribunal || lasted >= SCHEDULING_TIME,
            Obstacle::Crashing => self.is_tribunal,
        }
    }

    fn explain(&self, kubectl: &Kubectl, pod: &Pod, kind: Obstacle, why: &str) -> HarnessError {
        let advice = match kind {
            Obstacle::Unscheduled if why.contains("PersistentVolumeClaim") => {
                "It stays pending until its claims have volumes. Name a StorageClass that `kubectl get storageclasses` lists.".to_owned()
            }
            Obstacle::Unscheduled => {
                "It stays pending until a machine fits. Lower its requests, or change its nodeSelector, affinity or tolerations.".to_owned()
            }
            Obstacle::Crashing if self.is_tribunal => format!("{OWN_IMAGE}\n{}", log_tail(kubectl, pod)),
            _ if self.is_tribunal => OWN_IMAGE.to_owned(),
            Obstacle::Image => {
                "Check the name of the image, and push it where the cluster can pull it. A private registry needs imagePullSecrets.".to_owned()
            }
            Obstacle::Configuration => "Check its command, and that the manifests have each ConfigMap and Secret that it names.".to_owned(),
            Obstacle::Crashing => log_tail(kubectl, pod),
        };
        HarnessError::new(format!("start the pod {}", pod.name), why).advise(advice)
    }

    fn too_late(&self, doing: &str, missing: &str, waiting: &[Pod], events: &[Value]) -> HarnessError {
        let relevant = events.iter().filter(|event| event["type"] == "Warning").rfind(|event| {
            let is_of_pod = waiting.iter().any(|pod| event["involvedObject"]["uid"] == pod.uid);
            is_of_pod || (waiting.is_empty() && event["reason"] == "FailedCreate")
        });
        let warning = relevant.map(|event| format!(" ({})", explanation(event)));

        let why = format!("after {} s, {missing}{}", self.patience.as_secs(), warning.unwrap_or_default());
        HarnessError::new(doing, why)
            .advise("If it only needs more time, raise `start_seconds` in [cluster] of the definition.")
    }
}

/// Returns whether an event reports that a Pod Security Standard has refused a pod.
fn is_refusal(event: &Value) -> bool {
    event["reason"] == "FailedCreate" && text(&event["message"]).contains("violates")
}

fn log_tail(kubectl: &Kubectl, pod: &Pod) -> String {
    let arguments = ["logs", &pod.name, "--all-containers", "--ignore-errors", "--tail=8"];
    match kubectl.text("read a log", &arguments, "").unwrap_or_default().trim() {
        "" => "Its log is empty.".to_owned(),
        log => format!("Its log ends:\n  {}", log.replace('\n', "\n  ")),
    }
}

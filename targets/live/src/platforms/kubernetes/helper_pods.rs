//! The pods that a run adds: the relay, from which clients connect, and a privileged helper on each machine
//! that has nodes.
//!
//! Both kinds of pod run `tribunal for-pods serve`. The controller sends its requests through `kubectl exec`,
//! so it needs no network route to the pods. It also pings each pod, because a pod ends its faults and exits
//! after [`LEASE`] without a message.

use super::footprint::{Footprint, RELAY};
use super::kubectl::Kubectl;
use super::objects;
use super::priority::Priority;
use super::programs::{COMMAND, LEASE};
use super::roster::Roster;
use super::startup;
use super::watch::Watch;
use crate::platforms::containers::helper_link::Helper;
use crate::platforms::containers::site::SiteRequest;
use cluster::HarnessError;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;
use std::thread::{self, sleep};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// The user and the group of pods without rights: `nobody`.
pub const USER: u32 = 65534;
/// How a ResourceQuota refuses a pod without limits.
pub const LIMITS_REQUIRED: &str = "must specify limits";

/// How a run makes its pods.
#[derive(Debug, Clone)]
pub struct HelperPods {
    pub footprint: Footprint,
    /// An image with `tribunal` in its `PATH`.
    pub image: String,
    pub pull_secrets: Vec<String>,
    pub priority: Priority,
    /// How long a pod may take to start.
    pub patience: Duration,
}

/// Returns the rights of a container that meets the Pod Security Standard `restricted`.
pub fn without_rights() -> Value {
    json!({
        "runAsNonRoot": true,
        "runAsUser": USER,
        "runAsGroup": USER,
        "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    })
}

impl HelperPods {
    /// Returns the manifest of the helper pod for `machine`; for `None`, the manifest of the relay.
    pub fn manifest(&self, machine: Option<&str>) -> Value {
        // A helper's name ends with a 32-bit hash of the machine's name, so that its length is fixed.
        let what = match machine {
            Some(machine) => format!("{:08x}", xxh3_64(machine.as_bytes()) >> 32),
            None => RELAY.to_owned(),
        };
        let pull_secrets: Vec<Value> = self.pull_secrets.iter().map(|name| json!({"name": name})).collect();
        let mut pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": self.footprint.metadata(&format!("{}-{what}", self.footprint.run)),
            "spec": {
                "restartPolicy": "Never",
                "automountServiceAccountToken": false,
                "enableServiceLinks": false,
                "imagePullSecrets": pull_secrets,
                "containers": [{
                    "name": "tribunal",
                    "image": self.image,
                    "command": ["tribunal", COMMAND, "serve"],
                    "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}},
                    "securityContext": without_rights(),
                }],
            },
        });
        let component = if machine.is_some() { "helper" } else { RELAY };
        pod["metadata"]["labels"]["app.kubernetes.io/name"] = format!("tribunal-{component}").into();

        if let Some(class) = self.priority.class(&self.footprint.run) {
            pod["spec"]["priorityClassName"] = class.into();
        }

        if let Some(machine) = machine {
            let spec = &mut pod["spec"];
            spec["nodeName"] = machine.into();
            spec["hostPID"] = true.into();
            spec["tolerations"] = json!([{"operator": "Exists"}]);
            spec["containers"][0]["securityContext"] = json!({"privileged": true, "runAsUser": 0});
            // With cgroup v1, even a privileged container sees only its own cgroup.
            spec["volumes"] = json!([{"name": "groups", "hostPath": {"path": "/sys/fs/cgroup"}}]);
            spec["containers"][0]["volumeMounts"] =
                json!([{"name": "groups", "mountPath": "/sys/fs/cgroup"}]);
        }
        pod
    }

    /// Creates the relay, and connects to it. Returns it with its address. With a `machine`, it bypasses the
    /// scheduler.
    ///
    /// # Errors
    /// If it does not start, or has another version.
    pub fn start_relay(
        &self,
        machine: Option<&str>,
        watch: &Watch,
    ) -> Result<(Arc<Helper>, IpAddr), HarnessError> {
        let mut manifest = self.manifest(None);
        if let Some(machine) = machine {
            manifest["spec"]["nodeName"] = machine.into();
            manifest["spec"]["tolerations"] = json!([{"operator": "Exists"}]);
        }
        create(&self.footprint.kubectl, manifest.clone())?;
        self.connect(&self.footprint.kubectl, objects::name(&manifest), watch)
    }

    /// Creates the helper for a machine, and connects to it.
    ///
    /// # Errors
    /// If it does not start, or has another version.
    pub fn start_helper(&self, machine: &str) -> Result<Arc<Helper>, HarnessError> {
        let kubectl = self.footprint.of_helpers();
        let manifest = self.manifest(Some(machine));
        create(&kubectl, manifest.clone()).map_err(|error| {
            error.advise("With --unprivileged, a run needs no helper, and has only the fault `pod`.")
        })?;

        let watch = Watch::start(&kubectl)?;
        let connected = self.connect(&kubectl, objects::name(&manifest), &watch);
        watch.end();
        let (helper, _address) = connected?;
        Ok(helper)
    }

    /// Waits until a pod runs, connects to it, and checks its version. Also returns the pod's address.
    fn connect(
        &self,
        kubectl: &Kubectl,
        name: &str,
        watch: &Watch,
    ) -> Result<(Arc<Helper>, IpAddr), HarnessError> {
        let doing = format!("start the pod {name}");
        let wanted =
            startup::Wanted { patience: self.patience, concerns: &|pod| pod.name == name, is_tribunal: true };
        let address = wanted.wait(kubectl, watch, |roster| {
            address_if_running(roster, name).ok_or(format!("{name} does not run"))
        })?;

        let command = kubectl.command(&[
            "exec",
            "--stdin",
            name,
            "--container=tribunal",
            "--",
            "tribunal",
            COMMAND,
            "connect",
        ]);
        let helper = Arc::new(Helper::connect(command).map_err(|why| HarnessError::new(&doing, why))?);
        let version =
            helper.ask::<String>(&SiteRequest::Version).map_err(|why| HarnessError::new(&doing, why))?;
        if version != env!("CARGO_PKG_VERSION") {
            let error = HarnessError::new(doing, format!("its image has Tribunal {version}"));
            return Err(error.advise(startup::OWN_IMAGE));
        }

        keep_alive(&helper);
        Ok((helper, address))
    }
}

fn address_if_running(roster: &Roster, name: &str) -> Option<IpAddr> {
    let pod = roster.pods().find(|pod| pod.name == name)?;
    if pod.running().is_some() { pod.addresses.first().copied() } else { None }
}

fn create(kubectl: &Kubectl, mut manifest: Value) -> Result<(), HarnessError> {
    let doing = format!("start the pod {}", objects::name(&manifest));
    let arguments = ["create", "--validate=false", "--filename=-"];
    let mut attempts = 0..20;
    loop {
        let Err(error) = kubectl.text(&doing, &arguments, &manifest.to_string()) else {
            return Ok(());
        };
        let limits = &mut manifest["spec"]["containers"][0]["resources"]["limits"];

        if error.why.contains(LIMITS_REQUIRED) && limits.is_null() {
            // Limits are set only if a quota requires them: a throttled pod would delay clients
            // and faults.
            *limits = json!({"cpu": "1", "memory": "512Mi"});
        } else if error.why.contains("serviceaccount \"default\" not found") && attempts.next().is_some() {
            // A new namespace gets its default ServiceAccount after a moment.
            sleep(Duration::from_millis(500));
        } else {
            return Err(error);
        }
    }
}

/// Renews the lease of a helper for as long as it is in use.
fn keep_alive(helper: &Arc<Helper>) {
    let helper = Arc::downgrade(helper);
    thread::spawn(move || {
        while helper.upgrade().is_some_and(|helper| helper.ping().is_ok()) {
            sleep(LEASE / 20);
        }
    });
}

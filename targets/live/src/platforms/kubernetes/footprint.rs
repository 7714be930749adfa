//! What a run creates and changes in a cluster, and its removal: at the end of the run, by its warden, or by
//! `tribunal clean`.
//!
//! All of it has the label `tribunal` with the id of the run, and nothing else is ever removed.

use super::kubectl::{Kubectl, until_no_conflict};
use super::objects::{Pod, is_recent, list, name, text};
use crate::run_id::{LABEL, RunId};
use cluster::HarnessError;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs};

/// The label of a workload that is scaled down. Its value is the number of replicas to restore.
pub const REPLICAS: &str = "tribunal-replicas";
/// The end of the name of the pod that opens the connections of clients. It runs for as long as its
/// controller.
pub const RELAY: &str = "clients";
/// How long after its namespace that pod is created, at the latest.
const START_TIME: Duration = Duration::from_secs(600);

/// Identifies the objects of a run in a cluster. The run has created the namespace if that has the run's id
/// as its name.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Footprint {
    pub kubectl: Kubectl,
    /// The id of the run.
    pub run: String,
    /// The variable `KUBECONFIG`. With other files, the context may be that of another cluster.
    configuration: Option<String>,
}

impl Footprint {
    pub fn new(kubectl: Kubectl, run: String) -> Footprint {
        Footprint { kubectl, run, configuration: env::var("KUBECONFIG").ok() }
    }

    pub fn owns_namespace(&self) -> bool {
        self.kubectl.namespace() == self.run
    }

    /// Returns kubectl for the privileged helpers. A run with its own namespace has a second one for them, so
    /// that the pods of the system do not get their rights.
    pub fn of_helpers(&self) -> Kubectl {
        if self.owns_namespace() {
            self.kubectl.in_namespace(&format!("{}-helpers", self.run))
        } else {
            self.kubectl.clone()
        }
    }

    /// Returns the metadata of an object of the run.
    pub fn metadata(&self, name: &str) -> Value {
        json!({"name": name, "labels": {LABEL: self.run, "app.kubernetes.io/managed-by": "tribunal"}})
    }

    /// Notes the run on this machine, so that `tribunal clean` finds it without options.
    pub fn record(&self) {
        let Some(directory) = records() else { return };
        let written = fs::create_dir_all(&directory)
            .and_then(|()| fs::write(directory.join(&self.run), json!(self).to_string()));
        if let Err(why) = written {
            tracing::debug!("cannot note the run for `tribunal clean`: {why}");
        }
    }

    /// Returns the command that removes what is left of the run.
    pub fn clean_command(&self) -> String {
        let mut command = "tribunal clean".to_owned();
        if let Some(context) = self.kubectl.context() {
            command += &format!(" --kube-context {context}");
        }
        if !self.owns_namespace() {
            command += &format!(" --namespace {}", self.kubectl.namespace());
        }
        command
    }

    /// Removes what the run has created, and restores what it has scaled down. It does not wait until the
    /// pods are gone.
    ///
    /// # Errors
    /// If the cluster refuses.
    pub fn remove(&self) -> Result<(), HarnessError> {
        if self.owns_namespace() {
            // The name alone proves that it is this run's: it has the start time of the controller.
            let deleted =
                self.delete(&["--ignore-not-found", "namespace", &self.run, self.of_helpers().namespace()])?;
            if !deleted.is_empty() {
                // The next run should not compete with pods that take their time to exit.
                let _gone_later = self.delete(&["pods", "--all", "--now"]);
            }
        } else {
            // The pods are deleted even if the replicas cannot be restored.
            let restored = self.restore_replicas();
            self.delete(&["pods", &format!("--selector={LABEL}={}", self.run)])?;
            restored?;
        }

        if let Some(directory) = records() {
            let _unrecorded = fs::remove_file(directory.join(&self.run));
        }
        Ok(())
    }

    /// Runs `kubectl delete` without waiting, and returns its output.
    fn delete(&self, what: &[&str]) -> Result<String, HarnessError> {
        let doing = format!("clean up in {}", self.kubectl.place());
        self.kubectl.text(&doing, &[&["delete", "--wait=false"], what].concat(), "")
    }

    /// Gives the workloads that the run has scaled down their replicas again.
    ///
    /// # Errors
    /// If the cluster refuses.
    pub fn restore_replicas(&self) -> Result<(), HarnessError> {
        until_no_conflict(|| self.try_to_restore())
    }

    fn try_to_restore(&self) -> Result<(), HarnessError> {
        for workload in permitted(|kind| self.scaled(kind))? {
            let metadata = &workload["metadata"];
            let now = workload["spec"]["replicas"].as_u64().unwrap_or(1);
            let before = text(&metadata["labels"][REPLICAS]).parse::<u64>().ok();
            // The run has removed exactly one replica. Any other number was set later by a user, and stays.
            let replicas = before.filter(|before| *before == now + 1).unwrap_or(now);

            let patch = scaling(&workload, replicas, &json!({LABEL: null, REPLICAS: null}));
            let resource = format!("{}.apps/{}", text(&workload["kind"]).to_lowercase(), name(&workload));
            let doing = format!("restore the replicas of {resource} in {}", self.kubectl.place());
            self.kubectl.text(&doing, &["patch", &resource, "--type=merge", &patch], "")?;
        }
        Ok(())
    }

    /// Returns the workloads of a kind that the run has scaled down.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub fn scaled(&self, kind: &str) -> Result<Vec<Value>, HarnessError> {
        labelled(&self.kubectl, kind, &format!("{LABEL}={},{REPLICAS}", self.run))
    }

    /// Returns whether the controller of the run has ended. The relay pod shows that even for a controller on
    /// another machine, because it ends with its controller. If `may_be_starting` is true, a missing relay
    /// pod proves nothing.
    fn is_over(&self, may_be_starting: bool) -> bool {
        let Some(run) = RunId::parse(&self.run) else { return false };
        let relay = self.kubectl.json("read a pod", &["get", "pod", &format!("{}-{RELAY}", self.run)], "");
        match relay.map(|pod| Pod::of(&pod)) {
            Ok(relay) => relay.has_ended || (relay.running().is_none() && run.is_over()),
            Err(error) => run.is_over() || (error.why.contains("(NotFound)") && !may_be_starting),
        }
    }

    /// Like [`Footprint::clean`], for a footprint from the records of this machine.
    fn clean_recorded(self) -> Result<String, HarnessError> {
        let record = records().unwrap_or_default().join(&self.run);
        let give_up = format!("If that cluster is gone, delete {}.", record.display());
        if self.configuration == env::var("KUBECONFIG").ok() {
            return self.clean().map_err(|error| error.advise(give_up));
        }

        let why = format!("its run had KUBECONFIG={}", self.configuration.unwrap_or_default());
        let error = HarnessError::new(format!("clean up in {}", self.kubectl.place()), why);
        Err(error.advise(format!("Set that, and repeat the command. {give_up}")))
    }

    /// Removes the footprint, and returns a line that says so.
    fn clean(&self) -> Result<String, HarnessError> {
        let what = if self.owns_namespace() {
            "removed the".to_owned()
        } else {
            format!("removed what {} has left in", self.run)
        };
        self.remove().map(|()| format!("{what} {}", self.kubectl.place()))
    }
}

/// Returns the option of `kubectl patch` that sets the replicas and some labels of a workload, unless that
/// has changed since it was read.
pub fn scaling(workload: &Value, replicas: u64, labels: &Value) -> String {
    let read = &workload["metadata"];
    let metadata = json!({"uid": read["uid"], "resourceVersion": read["resourceVersion"], "labels": labels});
    format!("--patch={}", json!({"metadata": metadata, "spec": {"replicas": replicas}}))
}

/// Returns the objects of a kind that have these labels, and are not being deleted.
fn labelled(kubectl: &Kubectl, kind: &str, labels: &str) -> Result<Vec<Value>, HarnessError> {
    let found = kubectl.json(
        &format!("list the {kind} of runs"),
        &["get", kind, &format!("--selector={labels}")],
        "",
    )?;
    Ok(list(&found["items"])
        .filter(|object| object["metadata"]["deletionTimestamp"].is_null())
        .cloned()
        .collect())
}

/// Lists each kind of workload. A run scales only those that its user may list.
fn permitted(of_kind: impl Fn(&str) -> Result<Vec<Value>, HarnessError>) -> Result<Vec<Value>, HarnessError> {
    let mut workloads = Vec::new();
    for kind in ["statefulsets.apps", "deployments.apps"] {
        match of_kind(kind) {
            Ok(found) => workloads.extend(found),
            Err(error) if error.why.contains("(Forbidden)") => {}
            Err(error) => return Err(error),
        }
    }
    Ok(workloads)
}

/// Returns the directory in which runs are noted for `tribunal clean`.
fn records() -> Option<PathBuf> {
    let state = match absolute_path_in("XDG_STATE_HOME") {
        Some(state) => state,
        None => absolute_path_in("HOME")?.join(".local/state"),
    };
    Some(state.join("tribunal/kubernetes"))
}

fn absolute_path_in(variable: &str) -> Option<PathBuf> {
    env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute())
}

/// Cleans up after the ended runs of this user on this machine. Returns a line for each. Without any, no
/// cluster is contacted.
pub fn clean_recorded() -> Vec<Result<String, HarnessError>> {
    let files = records().and_then(|directory| fs::read_dir(directory).ok()).into_iter().flatten().flatten();
    let recorded =
        files.filter_map(|file| serde_json::from_slice::<Footprint>(&fs::read(file.path()).ok()?).ok());
    let ended = recorded.filter(|footprint| RunId::parse(&footprint.run).is_some_and(RunId::is_over));
    ended.map(Footprint::clean_recorded).collect()
}

/// Cleans up after the ended runs of any machine: those with namespaces of their own, or those in the given
/// one. Returns a line for each.
///
/// # Errors
/// If the cluster cannot be searched.
pub fn clean_context(
    kubectl: &Kubectl,
    namespace: Option<&str>,
) -> Result<Vec<Result<String, HarnessError>>, HarnessError> {
    let objects = match namespace.map(|namespace| kubectl.in_namespace(namespace)) {
        Some(there) => [
            labelled(&there, "pods", LABEL)?,
            permitted(|kind| labelled(&there, kind, &format!("{LABEL},{REPLICAS}")))?,
        ]
        .concat(),
        None => labelled(kubectl, "namespaces", LABEL)?,
    };

    let mut runs = BTreeMap::new();
    for object in &objects {
        let metadata = &object["metadata"];
        let is_namespace = namespace.is_none();
        let run = text(&metadata["labels"][LABEL]);
        if !is_namespace || name(object) == run {
            runs.insert(run, is_namespace && is_recent(&metadata["creationTimestamp"], START_TIME));
        }
    }

    let mut lines = Vec::new();
    for (run, may_be_starting) in runs {
        let footprint = Footprint::new(kubectl.in_namespace(namespace.unwrap_or(run)), run.to_owned());
        if footprint.is_over(may_be_starting) {
            lines.push(footprint.clean());
        }
    }
    Ok(lines)
}

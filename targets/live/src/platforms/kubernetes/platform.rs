//! Deploys the pods of a run or finds them, and makes them its nodes.

use super::claim::Claim;
use super::footprint::Footprint;
use super::helper_pods::HelperPods;
use super::hosts::{PodHosts, PodNode, Setting};
use super::kubectl::Kubectl;
use super::manifests::Manifests;
use super::objects::Pod;
use super::permissions::{self, Limits};
use super::roster::Roster;
use super::startup::Wanted;
use super::{programs, reference};
use crate::controller_pipe::Warden;
use crate::platform::{Hosts, Platform};
use crate::platforms::runtime;
use crate::run_id::RunId;
use cluster::{Framing, HarnessError, System};
use history::{FaultKind, NodeId, Rng};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;

/// How long a pod may take to start, unless its system allows more. It may need an image and a volume first.
const PATIENCE: Duration = Duration::from_secs(120);

/// Where the pods of a run come from.
#[derive(Debug, Clone)]
pub enum Pods {
    /// The run deploys reference nodes in a namespace of its own.
    Reference,
    /// It applies these manifests in a namespace of its own.
    Manifests(Manifests),
    /// They run in this namespace already.
    Running(String),
}

/// What a run on Kubernetes is to do.
#[derive(Debug, Clone)]
pub struct PodOptions {
    /// The context.
    pub kubectl: Kubectl,
    /// Where the pods come from.
    pub pods: Pods,
    /// The nodes. Reference nodes need no description.
    pub nodes: Vec<PodNode>,
    /// The Service through which the clients connect, in place of their pods.
    pub service: Option<String>,
    /// An image with `tribunal` in its `PATH`.
    pub image: String,
    /// Whether the run must do without privileged helpers.
    pub is_unprivileged: bool,
    /// The program `tribunal` on this machine.
    pub program: PathBuf,
    /// The directory with those of the nodes.
    pub logs: PathBuf,
}

/// Pods as nodes. It needs only `kubectl` on this machine.
#[derive(Clone)]
pub struct PodPlatform {
    options: PodOptions,
    helpers: HelperPods,
    limits: Limits,
    /// Whether a replaced pod of the reference node keeps its data.
    has_volumes: bool,
    system: Option<Arc<dyn System>>,
}

impl PodPlatform {
    /// Chooses the namespace, and finds out what the run may do there. It changes nothing.
    ///
    /// # Errors
    /// If the cluster cannot be reached, or the user lacks a right that every run needs.
    pub fn examine(options: PodOptions) -> Result<PodPlatform, HarnessError> {
        let run = RunId::shared().map_err(|why| HarnessError::new("name the run", why))?.to_string();
        let namespace = if let Pods::Running(namespace) = &options.pods { namespace } else { &run };
        let helpers = HelperPods {
            footprint: Footprint::new(options.kubectl.in_namespace(namespace), run.clone()),
            image: options.image.clone(),
            pull_secrets: if let Pods::Manifests(it) = &options.pods {
                it.pull_secrets()
            } else {
                Vec::new()
            },
            patience: PATIENCE,
        };

        let limits = permissions::examine(&helpers, options.is_unprivileged)?;
        let has_volumes = !matches!(options.pods, Pods::Reference) || reference::has_volumes(&helpers);
        Ok(PodPlatform { options, helpers, limits, has_volumes, system: None })
    }

    /// Sets the system that the pods run.
    #[must_use]
    pub fn running(mut self, system: Arc<dyn System>) -> PodPlatform {
        self.helpers.patience = PATIENCE.max(system.start_timeout());
        PodPlatform { system: Some(system), ..self }
    }

    /// Returns what the run must do without for lack of rights, such as `pod:evict` or `logs`, each with the reason.
    pub fn missing(&self) -> &[(&'static str, String)] {
        &self.limits.others
    }

    fn claim(&self) -> Result<Claim, HarnessError> {
        let footprint = &self.helpers.footprint;
        let mut command = Command::new(&self.options.program);
        command.args([
            programs::COMMAND,
            "warden",
            &std::process::id().to_string(),
            &json!(footprint).to_string(),
        ]);

        // The warden runs in another directory.
        let absolute = |file| std::path::absolute(&file).unwrap_or(file);
        for name in ["KUBECONFIG", "PATH"] {
            let list = std::env::var_os(name)
                .and_then(|it| std::env::join_paths(std::env::split_paths(&it).map(absolute)).ok());
            command.envs(list.map(|list| (name, list)));
        }
        Ok(Claim::new(footprint.clone(), Warden::start(command)?, self.options.logs.clone()))
    }

    /// Creates the namespace of the run and the objects of its system. Returns further addresses of nodes.
    fn deploy(&self, nodes: &[NodeId], rng: &Rng) -> Result<BTreeMap<NodeId, IpAddr>, HarnessError> {
        match (&self.options.pods, &self.system) {
            (Pods::Reference, Some(system)) => {
                self.create_namespace()?;
                reference::deploy(&self.helpers, (&**system, nodes), self.has_volumes, rng)
            }
            (Pods::Manifests(manifests), _) => self.apply(manifests).map(|()| BTreeMap::new()),
            _ => Ok(BTreeMap::new()),
        }
    }

    fn create_namespace(&self) -> Result<(), HarnessError> {
        let footprint = &self.helpers.footprint;
        let mut namespace =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": footprint.metadata(&footprint.run)});
        if self.limits.helpers.is_none() {
            namespace["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] = "privileged".into();
        }

        let doing = format!("create the {}", footprint.kubectl.place());
        footprint
            .kubectl
            .text(&doing, &["create", "--validate=false", "--filename=-"], &namespace.to_string())
            .map(drop)
    }

    fn apply(&self, manifests: &Manifests) -> Result<(), HarnessError> {
        let (Footprint { kubectl, run, .. }, doing) = (&self.helpers.footprint, "apply the manifests");
        // With a broken extension of the API, the command fails after it has printed all other kinds.
        let resources = kubectl.printed(doing, &["api-resources", "--namespaced=false", "--no-headers"])?;
        let of_cluster = resources.lines().filter_map(|line| line.split_whitespace().last()).collect();
        let replicas = |name: &str| {
            Some(self.options.nodes.iter().filter(|it| it.workload == name).count())
                .filter(|count| *count > 0)
        };

        let (objects, notes) = manifests.confined(run, &of_cluster, replicas).map_err(|why| {
            HarnessError::new(doing, why)
                .advise("Remove these objects from the files, or deploy the system yourself and test it with --namespace NAME.")
        })?;
        notes.iter().for_each(|note| tracing::warn!("{note}"));

        self.create_namespace()?;
        kubectl.text(doing, &["create", "--filename=-"], &objects.to_string()).map(drop)
    }

    /// Returns the pod of each node once all pods are ready, or else what is missing.
    fn ready_pods(
        &self,
        nodes: &BTreeMap<NodeId, PodNode>,
        roster: &Roster,
    ) -> Result<Vec<(NodeId, Pod)>, String> {
        let mut seats = Vec::new();
        for workload in BTreeSet::from_iter(nodes.values().map(|node| &node.workload)) {
            let members = Vec::from_iter(
                nodes.iter().filter(|(_, it)| it.workload == *workload).map(|(node, _)| *node),
            );
            let pods = roster.of_workload(workload);
            if let Some(pod) = pods.iter().find(|pod| !pod.is_ready) {
                return Err(format!("the pod {} is not ready", pod.name));
            }
            if pods.len() != members.len() || pods.iter().any(|pod| pod.owner != pods[0].owner) {
                return Err(format!(
                    "{workload} has {} pods, but its role has {} nodes",
                    pods.len(),
                    members.len()
                ));
            }
            seats.extend(members.into_iter().zip(pods.into_iter().cloned()));
        }

        let Pods::Manifests(manifests) = &self.options.pods else { return Ok(seats) };
        // Their other pods are part of the system too, and a Job may still migrate its database.
        if let Some(job) = manifests.jobs().find(|job| !roster.completed.contains(*job)) {
            return Err(format!("the Job {job} has not succeeded"));
        }
        if let Some(workload) =
            manifests.workloads().iter().find(|it| roster.of_workload(&it.name).is_empty())
        {
            return Err(format!("{} has no pod", workload.name));
        }
        let is_starting = |pod: &&Pod| pod.stays() && (!pod.is_ready || pod.owner.kind == "Job");
        match roster.pods().find(is_starting) {
            Some(pod) => Err(format!("the pod {} is neither ready nor complete", pod.name)),
            None => Ok(seats),
        }
    }

    fn nodes(&self, ids: &[NodeId]) -> BTreeMap<NodeId, PodNode> {
        let reference =
            PodNode { workload: reference::WORKLOAD.to_owned(), client_port: None, ports: BTreeSet::new() };
        ids.iter()
            .copied()
            .zip(self.options.nodes.iter().cloned().chain(std::iter::repeat(reference)))
            .collect()
    }
}

impl Platform for PodPlatform {
    fn set_up(
        &self,
        ids: &[NodeId],
        _: Framing,
        rng: &Rng,
    ) -> Result<(Runtime, Arc<dyn Hosts>), HarnessError> {
        for (what, why) in self.missing() {
            tracing::warn!("the run does without {what}, because {why}");
        }
        let (mut claim, nodes) = (self.claim()?, self.nodes(ids));
        let services = self.deploy(ids, rng)?;

        let (watch, footprint) = (claim.watch()?, &self.helpers.footprint);
        let relay = self.helpers.start(None, &watch)?;
        let is_reference = matches!(self.options.pods, Pods::Reference);
        let concerns =
            |pod: &Pod| footprint.owns_namespace() || nodes.values().any(|it| it.workload == pod.owner.name);
        let wanted =
            Wanted { patience: self.helpers.patience, concerns: &concerns, is_tribunal: is_reference };
        let seats = wanted.wait(&footprint.kubectl, &watch, |roster| self.ready_pods(&nodes, roster))?;

        if let Some((_, pod)) =
            seats.iter().find(|(_, pod)| pod.uses_host_network && self.limits.helpers.is_none())
        {
            let why = "it has `hostNetwork`, so faults of its network would hit the whole machine";
            return Err(HarnessError::new(format!("test the pod {}", pod.name), why)
                .advise("Remove that, or use --unprivileged."));
        }
        seats.iter().for_each(|(node, pod)| watch.roster().seat(*node, pod));

        let setting = Setting {
            helpers: self.helpers.clone(),
            is_privileged: self.limits.helpers.is_none(),
            nodes,
            own_services: is_reference.then_some(services),
            service: self.options.service.clone(),
            seed: rng.split("network").bits(),
        };
        Ok((runtime()?, PodHosts::new(claim, relay, setting)?))
    }

    fn check_fault(&self, kind: FaultKind) -> Result<(), String> {
        match kind {
            FaultKind::Crash | FaultKind::Disk | FaultKind::Damage => {
                Err("the volumes of pods are out of reach: use --on netns or docker".to_owned())
            }
            FaultKind::Members => {
                Err("Kubernetes decides about the pods of a workload: use pod:scale".to_owned())
            }
            _ => self.limits.helpers.clone().map_or(Ok(()), Err),
        }
    }

    fn is_local(&self) -> bool {
        false
    }

    fn check_node_namespaces(&self) -> Result<(), String> {
        self.check_fault(FaultKind::Partition)
    }

    fn check_disruptions(&self) -> Result<(), String> {
        let why = "the cluster has no default StorageClass, so a replaced pod would lose its data";
        if self.has_volumes { Ok(()) } else { Err(why.to_owned()) }
    }

    fn place(&self) -> Option<String> {
        Some(self.helpers.footprint.kubectl.place())
    }
}

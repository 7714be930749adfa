//! Deploys the pods of a run or finds them, and makes them its nodes.
//!
//! [`PodPlatform::examine`] first checks the user's rights, without changing the cluster. `set_up` then
//! starts the warden, a process that cleans up if the controller is killed. It deploys the system, starts the
//! relay pod from which clients connect, waits until all pods are ready, and assigns a pod to each node.

use super::claim::Claim;
use super::deployment::Deployment;
use super::footprint::Footprint;
use super::helper_pods::HelperPods;
use super::hosts::{PodHosts, PodNode, PodSetup};
use super::kubectl::Kubectl;
use super::manifests::Manifests;
use super::objects::Pod;
use super::permissions::{self, Limits};
use super::priority::{self, Priority};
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
    /// The kinds, fields and names that the user allows, although they may affect what others own.
    pub allowed: Vec<String>,
    /// The program `tribunal` on this machine.
    pub program: PathBuf,
    /// The directory that contains the nodes' directories.
    pub logs: PathBuf,
}

/// What a run would do in a cluster.
#[derive(Debug, Clone)]
pub struct Preview {
    /// What it would create, change and leave out.
    pub text: String,
    /// Why it would not start.
    pub refusal: Option<HarnessError>,
}

/// Pods as nodes. It needs only `kubectl` on this machine.
#[derive(Clone)]
pub struct PodPlatform {
    options: PodOptions,
    helpers: HelperPods,
    limits: Limits,
    /// Why a replaced pod of the reference node would lose its data, or else a warning about its volume.
    volumes: Result<Option<String>, String>,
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
        let mut helpers = HelperPods {
            footprint: Footprint::new(options.kubectl.in_namespace(namespace), run.clone()),
            image: options.image.clone(),
            pull_secrets: match &options.pods {
                Pods::Manifests(manifests) => manifests.pull_secrets(),
                Pods::Reference | Pods::Running(_) => Vec::new(),
            },
            priority: Priority::Default,
            patience: PATIENCE,
        };

        let limits = permissions::examine(&helpers, options.is_unprivileged)?;
        if !options.allowed.iter().any(|what| what == priority::ALLOWANCE) {
            helpers.priority = match Priority::of(&helpers.footprint.kubectl) {
                // Only a namespace of the run can own a class.
                Priority::Own(_) if !helpers.footprint.owns_namespace() => Priority::Missing,
                priority => priority,
            };
        }
        let volumes = match options.pods {
            Pods::Reference => reference::check_volumes(&helpers, &options.allowed),
            _ => Ok(None),
        };
        Ok(PodPlatform { options, helpers, limits, volumes, system: None })
    }

    /// Describes what a run would create, change and leave out. It changes nothing.
    ///
    /// # Errors
    /// If the cluster cannot be read.
    pub fn preview(&self) -> Result<Preview, HarnessError> {
        let deployment = self.plan()?;
        let mut created = deployment.as_ref().map(Deployment::titles).unwrap_or_default();
        if matches!(self.options.pods, Pods::Reference) {
            let claims = if self.volumes.is_ok() { "and a claim " } else { "" };
            created
                .push(format!("StatefulSet {}, with a Service {claims}for each node", reference::WORKLOAD));
        }
        created.push(format!("a pod of {} from which clients connect", self.options.image));
        if self.limits.helpers.is_none() {
            created.push("a privileged helper pod on each machine that has nodes".to_owned());
        }

        let workloads =
            self.replicas().into_iter().map(|(name, pods)| format!("{name}, with {pods} of them"));
        let refusal = deployment.as_ref().and_then(Deployment::refusal);
        let copy = deployment.map(|deployment| deployment.copy).unwrap_or_default();
        let sections = [
            ("It would create", created),
            ("It would inject faults into the pods of", workloads.collect()),
            ("It would change", copy.changes),
            ("It would leave out", copy.left_out),
            ("It would warn that", copy.warnings),
        ];

        let mut text = format!("A run would use the {}.\n", self.helpers.footprint.kubectl.place());
        for (heading, lines) in sections.into_iter().filter(|(_, lines)| !lines.is_empty()) {
            text += &format!("\n{heading}:\n  {}\n", lines.join("\n  "));
        }
        Ok(Preview { text, refusal })
    }

    /// Sets the system that the pods run.
    #[must_use]
    pub fn running(mut self, system: Arc<dyn System>) -> PodPlatform {
        self.helpers.patience = PATIENCE.max(system.start_timeout());
        PodPlatform { system: Some(system), ..self }
    }

    /// Returns what the run must do without for lack of rights, such as `pod:evict` or `logs`, each with the
    /// reason.
    pub fn missing(&self) -> &[(&'static str, String)] {
        &self.limits.others
    }

    /// Starts the warden, which removes the run's changes to the cluster if this process is killed.
    fn claim(&self) -> Result<Claim, HarnessError> {
        let footprint = &self.helpers.footprint;
        let mut command = Command::new(&self.options.program);
        command.args([
            programs::COMMAND,
            "warden",
            &std::process::id().to_string(),
            &json!(footprint).to_string(),
        ]);

        // The warden runs in another directory, so it needs absolute paths.
        for name in ["KUBECONFIG", "PATH"] {
            let Some(list) = std::env::var_os(name) else { continue };
            let paths = std::env::split_paths(&list).map(|path| std::path::absolute(&path).unwrap_or(path));
            if let Ok(list) = std::env::join_paths(paths) {
                command.env(name, list);
            }
        }
        Ok(Claim::new(footprint.clone(), Warden::start(command)?, self.options.logs.clone()))
    }

    /// Returns the number of nodes of each workload.
    fn replicas(&self) -> BTreeMap<String, usize> {
        let mut replicas = BTreeMap::new();
        for node in &self.options.nodes {
            *replicas.entry(node.workload.clone()).or_default() += 1;
        }
        replicas
    }

    /// Returns what the run creates first; `None` in a namespace of the user.
    fn plan(&self) -> Result<Option<Deployment>, HarnessError> {
        let mut deployment =
            Deployment::new(&self.helpers, self.limits.helpers.is_none(), &self.options.allowed);
        match &self.options.pods {
            Pods::Running(_) => return Ok(None),
            Pods::Reference => {
                if let Ok(Some(warning)) = &self.volumes {
                    deployment.copy.warnings.push(warning.clone());
                }
            }
            Pods::Manifests(manifests) => deployment.add(&self.helpers, manifests, self.replicas())?,
        }
        Ok(Some(deployment))
    }

    /// Creates the namespace of the run and the objects of its system. Returns further addresses of nodes.
    fn deploy(&self, nodes: &[NodeId], rng: &Rng) -> Result<BTreeMap<NodeId, IpAddr>, HarnessError> {
        if let Some(deployment) = self.plan()? {
            deployment.create(&self.helpers)?;
        }
        match (&self.options.pods, &self.system) {
            (Pods::Reference, Some(system)) => {
                reference::deploy(&self.helpers, &**system, nodes, self.volumes.is_ok(), rng)
            }
            _ => Ok(BTreeMap::new()),
        }
    }

    /// Returns the pod of each node once all pods are ready, or else what is missing.
    fn ready_pods(
        &self,
        nodes: &BTreeMap<NodeId, PodNode>,
        roster: &Roster,
    ) -> Result<Vec<(NodeId, Pod)>, String> {
        let mut assigned = Vec::new();
        for workload in nodes.values().map(|node| &node.workload).collect::<BTreeSet<_>>() {
            let members: Vec<_> =
                nodes.iter().filter(|(_, node)| node.workload == *workload).map(|(id, _)| *id).collect();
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
            assigned.extend(members.into_iter().zip(pods.into_iter().cloned()));
        }

        let Pods::Manifests(manifests) = &self.options.pods else { return Ok(assigned) };
        // Their other pods are part of the system too, and a Job may still migrate its database.
        if let Some(job) = manifests.jobs().find(|job| !roster.completed.contains(*job)) {
            return Err(format!("the Job {job} has not succeeded"));
        }
        if let Some(workload) =
            manifests.workloads().iter().find(|workload| roster.of_workload(&workload.name).is_empty())
        {
            return Err(format!("{} has no pod", workload.name));
        }
        match roster.pods().find(|pod| pod.stays() && (!pod.is_ready || pod.owner.kind == "Job")) {
            Some(pod) => Err(format!("the pod {} is neither ready nor complete", pod.name)),
            None => Ok(assigned),
        }
    }

    /// Returns whether a pod belongs to the system under test.
    fn concerns(&self, nodes: &BTreeMap<NodeId, PodNode>, pod: &Pod) -> bool {
        self.helpers.footprint.owns_namespace() || nodes.values().any(|node| node.workload == pod.owner.name)
    }

    /// Returns the machine for the relay; `None` if the scheduler may choose one. Only the scheduler
    /// preempts, so a relay without a suitable class goes straight to the machine of a node.
    fn machine_of_relay(&self, nodes: &BTreeMap<NodeId, PodNode>, roster: &Roster) -> Option<String> {
        if self.helpers.priority != Priority::Missing {
            return None;
        }
        let pod = roster.pods().find(|pod| self.concerns(nodes, pod) && !pod.machine.is_empty())?;
        Some(pod.machine.clone())
    }

    /// Pairs each node with its description. Nodes without a description are reference nodes.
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
        let mut claim = self.claim()?;
        let nodes = self.nodes(ids);
        let services = self.deploy(ids, rng)?;

        let watch = claim.watch()?;
        let footprint = &self.helpers.footprint;
        let is_reference = matches!(self.options.pods, Pods::Reference);
        let machine = self.machine_of_relay(&nodes, &watch.roster());
        let (relay, clients) = self.helpers.start_relay(machine.as_deref(), &watch)?;

        let wanted = Wanted {
            patience: self.helpers.patience,
            concerns: &|pod| self.concerns(&nodes, pod),
            is_tribunal: is_reference,
        };
        let assigned = wanted.wait(&footprint.kubectl, &watch, |roster| self.ready_pods(&nodes, roster))?;

        if let Some((_, pod)) =
            assigned.iter().find(|(_, pod)| pod.uses_host_network && self.limits.helpers.is_none())
        {
            let why = "it has `hostNetwork`, so faults of its network would hit the whole machine";
            return Err(HarnessError::new(format!("test the pod {}", pod.name), why)
                .advise("Remove that, or use --unprivileged."));
        }
        for (node, pod) in &assigned {
            watch.roster().seat(*node, pod);
        }

        let setup = PodSetup {
            helpers: self.helpers.clone(),
            is_privileged: self.limits.helpers.is_none(),
            nodes,
            reference_services: if is_reference { Some(services) } else { None },
            client_service: self.options.service.clone(),
            seed: rng.split("network").bits(),
        };
        Ok((runtime()?, PodHosts::new(claim, relay, clients, setup)?))
    }

    fn check_fault(&self, kind: FaultKind) -> Result<(), String> {
        match kind {
            FaultKind::Crash | FaultKind::Disk | FaultKind::Damage => {
                Err("the volumes of pods are out of reach: use --on netns or docker".to_owned())
            }
            FaultKind::Members => {
                Err("Kubernetes decides about the pods of a workload: use pod:scale".to_owned())
            }
            _ => match &self.limits.helpers {
                Some(why) => Err(why.clone()),
                None => Ok(()),
            },
        }
    }

    fn is_local(&self) -> bool {
        false
    }

    fn check_node_namespaces(&self) -> Result<(), String> {
        self.check_fault(FaultKind::Partition)
    }

    fn check_disruptions(&self) -> Result<(), String> {
        self.volumes.clone().map(drop)
    }

    fn place(&self) -> Option<String> {
        Some(self.helpers.footprint.kubectl.place())
    }
}

//! `--on kubernetes`: nodes that are pods, in a namespace of the run or in one that the user names.
//!
//! Tribunal deploys reference nodes or applies manifests in a new namespace. With `--namespace`, it tests
//! pods that already run. This file converts the options for `live::kubernetes`, which operates the pods;
//! `nodes.rs` maps nodes to Kubernetes workloads.

mod nodes;
mod options;

pub use options::{IMAGE_VARIABLE, KubernetesOptions};

use super::interface::{Cleaned, Support, Words};
use super::nodes::processes::{self, StartedBy};
use super::nodes::program;
use super::{Backend, Created, Disks, Form, Properties, Request};
use cluster::HarnessError;
use live::LiveCluster;
use live::kubernetes::{PodOptions, PodPlatform, PodSecrets, Pods, Preview, clean_context};
use std::path::PathBuf;
use systems::SystemSpec;

impl Backend for KubernetesOptions {
    fn name(&self) -> &'static str {
        "kubernetes"
    }

    fn properties(&self) -> Properties {
        Properties {
            disks: Disks::Foreign,
            cuts_client_links: true,
            uses_infrastructure: true,
            has_given_nodes: self.namespace.is_some() || !self.manifests.is_empty(),
            ..Properties::PROCESSES
        }
    }

    fn create(&self, request: &Request<'_>) -> Result<Created, HarnessError> {
        cluster(self.platform(request)?, request)
    }

    fn preview(
        &self,
        read_system: &dyn Fn() -> Result<SystemSpec, HarnessError>,
    ) -> Result<(String, Option<HarnessError>), HarnessError> {
        let request = Request::new(read_system()?, 1, 0, PathBuf::new());
        self.platform(&request)?.preview().map(|Preview { text, refusal }| (text, refusal))
    }

    fn forms(&self) -> &'static [Form] {
        &[Form::Manifests]
    }

    fn refuse(&self, system: &SystemSpec) -> Result<(), HarnessError> {
        nodes::refuse(self, system)
    }

    /// Names the current context, so that a repeated run cannot hit another cluster.
    fn look_up(&mut self) -> Result<(), HarnessError> {
        self.context = self.kubectl()?.context().map(str::to_owned);
        Ok(())
    }

    fn required_nodes(&self, system: &SystemSpec, given: Option<u16>) -> Result<Option<u16>, HarnessError> {
        if matches!(system, SystemSpec::Protocol(_)) || !system.application().roles.is_empty() {
            return Ok(None);
        }

        let (_, pod_nodes) = nodes::of(self, &self.kubectl()?, system)?;
        let count = u16::try_from(pod_nodes.len()).unwrap_or(u16::MAX);
        if let Some(given) = given
            && given != count
        {
            let why = format!("there are {count} pods, and each is one node");
            return Err(HarnessError::new(format!("use --nodes {given}"), why));
        }
        Ok(Some(count))
    }

    fn spares(&self, _: u16) -> Result<u16, HarnessError> {
        Ok(0)
    }

    fn place(&self) -> Option<String> {
        Some(self.describe(&self.kubectl().ok()?))
    }

    fn add_words(&self, words: &mut Words) {
        let KubernetesOptions { context, namespace, selector, manifests, image, unprivileged, allow } = self;
        words.if_some("--kube-context", context.as_deref());
        words.if_some("--namespace", namespace.as_deref());
        words.if_some("--selector", selector.as_deref());
        for file in manifests {
            words.path("--manifests", Some(file));
        }
        words.if_some("--tribunal-image", image.as_deref());
        words.flag("--unprivileged", *unprivileged);
        for name in allow {
            words.if_some("--allow", Some(name));
        }
    }

    fn pod_secrets(&self, system: &SystemSpec) -> Result<PodSecrets, HarnessError> {
        let Some(namespace) = &self.namespace else { return Ok(PodSecrets::default()) };
        let kubectl = self.kubectl()?;
        let (_, pod_nodes) = nodes::of(self, &kubectl, system)?;
        let workloads: Vec<&str> = pod_nodes.iter().map(|node| node.workload.as_str()).collect();
        PodSecrets::read(&kubectl.in_namespace(namespace), &workloads, &self.allow)
    }

    fn needs_trust(&self) -> Option<&'static str> {
        Some("a Kubernetes cluster")
    }

    fn make_portable(&mut self) {
        self.context = None;
        self.image = None;
    }

    fn complete_from_environment(&mut self) {
        self.image = self.image.take().or_else(|| std::env::var(IMAGE_VARIABLE).ok());
    }

    fn examine(&self, request: &Request<'_>, _: Option<u16>) -> Result<Vec<Support>, String> {
        let pods = self.namespace.clone().map_or(Pods::Reference, Pods::Running);
        let platform = self
            .for_platform(pods, request)
            .and_then(PodPlatform::examine)
            .map_err(|error| error.to_string())?;

        let mut missing = Vec::new();
        for (what, why) in platform.missing().iter() {
            missing.push(Support { host: None, fault: what, result: Err(why.clone()) });
        }
        let mut rows = Support::of(cluster(platform, request))?;
        rows.append(&mut missing);
        Ok(rows)
    }

    fn clean(&self) -> Vec<Cleaned> {
        let steps =
            match self.kubectl().and_then(|kubectl| clean_context(&kubectl, self.namespace.as_deref())) {
                Ok(steps) => steps,
                Err(error) => return vec![Cleaned::Failed(error.to_string())],
            };
        steps
            .into_iter()
            .map(|step| match step {
                Ok(done) => Cleaned::Done(done),
                Err(error) => Cleaned::Failed(error.to_string()),
            })
            .collect()
    }
}

impl KubernetesOptions {
    /// Finds the nodes of a request, and examines what the run is allowed to do in the Kubernetes cluster.
    fn platform(&self, request: &Request<'_>) -> Result<PodPlatform, HarnessError> {
        let (pods, nodes) = nodes::of(self, &self.kubectl()?, &request.system)?;
        PodPlatform::examine(PodOptions { nodes, ..self.for_platform(pods, request)? })
    }

    /// Converts the options for the crate that runs pods, without the nodes.
    fn for_platform(&self, pods: Pods, request: &Request<'_>) -> Result<PodOptions, HarnessError> {
        let image = match self.image.as_deref() {
            None | Some("") => options::IMAGE,
            Some(given) => given,
        };
        Ok(PodOptions {
            kubectl: self.kubectl()?,
            pods,
            nodes: Vec::new(),
            service: request.system.application().client_service.clone(),
            image: image.to_owned(),
            is_unprivileged: self.unprivileged,
            allowed: self.allow.clone(),
            program: program::find()?,
            logs: request.home.join("nodes"),
        })
    }
}

fn cluster(platform: PodPlatform, request: &Request<'_>) -> Result<Created, HarnessError> {
    let cluster = processes::cluster(
        request,
        program::find()?,
        StartedBy::Orchestrator,
        |system, nodes, home, seed| {
            LiveCluster::with_platform(platform.running(system.clone()), system, nodes, home, seed)
        },
    );
    cluster.map(Created::Cluster)
}

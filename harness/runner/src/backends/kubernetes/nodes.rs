//! Decides where the pods of a system come from, and which workload each node belongs to.
//!
//! A *workload* here is a Kubernetes workload, such as a StatefulSet or a Deployment, and each of its pods is
//! one node. The pods are reference nodes, are created from manifests, or already run in the namespace of
//! `--namespace`. If the definition has roles, each role names a workload and must match its replica count.

use super::KubernetesOptions;
use cluster::HarnessError;
use history::NodeId;
use live::kubernetes::kubectl::Kubectl;
use live::kubernetes::{Manifests, PodNode, Pods, Workload, running_workloads};
use systems::{Definition, SystemSpec};

/// Returns the pods of a system, and its nodes. Reference nodes are not listed, since there can be any number
/// of them.
///
/// # Errors
/// If the options do not suit the system, or the pods do not suit its roles.
pub fn of(
    options: &KubernetesOptions,
    kubectl: &Kubectl,
    system: &SystemSpec,
) -> Result<(Pods, Vec<PodNode>), HarnessError> {
    refuse(options, system)?;
    let SystemSpec::Defined(definition) = system else { return Ok((Pods::Reference, Vec::new())) };

    let (pods, workloads) = match &options.namespace {
        Some(namespace) => {
            let workloads = running_workloads(&kubectl.in_namespace(namespace), options.selector.as_deref())?;
            (Pods::Running(namespace.clone()), workloads)
        }
        None => {
            let of_definition = definition.application().manifests.as_deref().unwrap_or_default();
            let files = if options.manifests.is_empty() { of_definition } else { &options.manifests };
            let manifests = Manifests::read(files)?.allowing(&options.allow);
            let workloads = manifests.workloads();
            (Pods::Manifests(manifests), workloads)
        }
    };

    let names = workload_names(definition, &pods, &workloads);
    let names = names.map_err(|why| HarnessError {
        advice: advice_on_operators(&pods),
        ..HarnessError::new(format!("find the nodes of {}", definition.name), why)
    })?;
    Ok((pods, names.into_iter().zip(1..).map(|(name, id)| node(definition, NodeId(id), name)).collect()))
}

/// Returns advice on how to keep the custom resources that the run omits from the manifests, if any.
fn advice_on_operators(pods: &Pods) -> Option<String> {
    let Pods::Manifests(manifests) = pods else { return None };
    let kinds = manifests.custom_kinds_left_out().into_iter().collect::<Vec<_>>().join(", ");
    if kinds.is_empty() {
        return None;
    }
    Some(format!("If an operator creates the pods, name its kind with --allow. The run leaves out {kinds}."))
}

/// Refuses options that contradict each other or the system. It contacts no cluster.
///
/// # Errors
/// If there are such options.
pub fn refuse(options: &KubernetesOptions, system: &SystemSpec) -> Result<(), HarnessError> {
    let KubernetesOptions { namespace, selector, manifests, .. } = options;
    let application = system.application();
    let has_manifests = !manifests.is_empty();

    let why = match (system, namespace) {
        (_, None) if selector.is_some() => {
            "--selector chooses pods that Tribunal has not created, so you must also name their namespace with --namespace"
        }
        (SystemSpec::Protocol(_), _) if has_manifests || namespace.is_some() => {
            "Tribunal deploys reference nodes itself, in a namespace of its own: remove --manifests and --namespace"
        }
        (SystemSpec::Protocol(_), _) => return Ok(()),
        (_, Some(_)) if has_manifests => {
            "--manifests are applied in a new namespace, and --namespace tests pods that run already: use one of them"
        }
        (_, Some(_)) if selector.is_none() && application.roles.is_empty() => {
            "its definition has no roles that name workloads: choose its pods with --selector, such as app=etcd"
        }
        (_, None) if !has_manifests && application.manifests.as_ref().is_none_or(Vec::is_empty) => {
            "it has no manifests: name them with --manifests FILE, or name the namespace in which its pods run with --namespace"
        }
        _ => return Ok(()),
    };
    Err(HarnessError::new(format!("test {} on kubernetes", system.name()), why))
}

/// Returns the name of the workload of each node.
fn workload_names(
    definition: &Definition,
    pods: &Pods,
    workloads: &[Workload],
) -> Result<Vec<String>, String> {
    let roles = &definition.application().roles;
    let known = workloads.iter().map(|workload| &*workload.name).collect::<Vec<_>>().join(", ");
    let known = if known.is_empty() { "none" } else { &known };

    if roles.is_empty() {
        if matches!(pods, Pods::Manifests(_)) && workloads.len() != 1 {
            return Err(format!(
                "its definition has no roles, so the manifests must have one StatefulSet or Deployment, but they have {known}; \
                 `tribunal init --manifests FILE` writes a definition with roles"
            ));
        }
        return Ok(workloads
            .iter()
            .flat_map(|workload| vec![workload.name.clone(); workload.replicas.into()])
            .collect());
    }

    for (role, nodes) in roles.iter() {
        match (pods, workloads.iter().find(|workload| workload.name == role)) {
            (Pods::Manifests(manifests), _) if manifests.may_create(role) => {}
            (_, Some(workload)) if usize::from(workload.replicas) == nodes.len() => {}
            (_, Some(Workload { replicas, .. })) => {
                return Err(format!(
                    "{role} has {replicas} pods, but its role has {} nodes; use --nodes {role}={replicas}",
                    nodes.len()
                ));
            }
            (_, None) => {
                return Err(format!(
                    "no StatefulSet or Deployment is named after the role {role}; workloads: {known}"
                ));
            }
        }
    }
    Ok(roles.iter().flat_map(|(role, nodes)| vec![role.to_owned(); nodes.len()]).collect())
}

fn node(definition: &Definition, id: NodeId, workload: String) -> PodNode {
    let ports: Vec<_> = definition.processes_of(id).into_iter().flat_map(|process| process.ports).collect();
    let client_port = ports.iter().find(|(name, _)| *name == definition.client.port).map(|(_, port)| *port);
    PodNode {
        workload,
        client_port: if definition.application().serves_clients(id) { client_port } else { None },
        ports: ports.into_iter().map(|(_, port)| port).collect(),
    }
}

//! The faults that Kubernetes offers. It replaces the pods by itself, and the repair waits for that.

use crate::description::{Draw, Effect, FaultType, Need, Variant};
use crate::intent::Intent;
use history::{Fault, FaultKind, NodeId, PodFault, Rng};

pub const PODS: FaultType = FaultType {
    needs: &[Need::Majority],
    variants: &[
        Variant::new("delete", "the pod is deleted, and has its grace period to exit"),
        Variant::new("evict", "it is evicted, unless a PodDisruptionBudget forbids that"),
        Variant::new(
            "rollout",
            "all pods of its StatefulSet or Deployment are replaced, as by `kubectl rollout restart`",
        ),
        Variant::new("scale", "its StatefulSet or Deployment has one replica less; only if it is named")
            .not_in_swarms(),
        Variant::new(
            "force",
            "it is deleted without grace, and may still run beside its successor; only if it is named",
        )
        .not_in_swarms(),
    ],
    draw,
    ..FaultType::new(
        FaultKind::Pod,
        Effect::Processes,
        record,
        "Kubernetes terminates pods, and replaces them",
    )
};

fn draw(draw: &Draw<'_>, rng: &mut Rng) -> Intent {
    // Two variants are drawn only if they are named. A forced deletion breaks the promise of a StatefulSet
    // that each of its pods runs only once, and Kubernetes does not restore a replica by itself.
    draw.intent(draw.usual_variant(rng))
}

fn record(intent: &Intent, nodes: Vec<NodeId>) -> Fault {
    let variant = match intent.variant_name() {
        "evict" => PodFault::Evict,
        "rollout" => PodFault::Rollout,
        "scale" => PodFault::Scale,
        "force" => PodFault::Force,
        _ => PodFault::Delete,
    };
    Fault::Pod { nodes, variant }
}

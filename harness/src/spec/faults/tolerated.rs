//! The faults that are chosen for the user: those that a system documents to tolerate, as far as its cluster can have them.

use super::registry;
use super::requested::with_hint;
use cluster::HarnessError;
use cluster::internal::FaultSupport;
use history::internal::Kind;
use history::{FaultKind, NodeId};
use nemesis::Selector;
use nemesis::internal::{Effect, FAULT_TYPES, Intent, Need, Request, describe};
use std::collections::BTreeMap;
use systems::internal::SystemSpec;

/// The default faults, as far as the system tolerates them and the target supports them.
pub const DEFAULT_FAULTS: [FaultKind; 4] =
    [FaultKind::Partition, FaultKind::Kill, FaultKind::Pause, FaultKind::Packets];

/// Returns whether a kind is among [`DEFAULT_FAULTS`].
pub(super) fn is_default(kind: &Kind) -> bool {
    kind.basic().is_some_and(|kind| DEFAULT_FAULTS.contains(&kind))
}

/// What every application meets besides: a request has taken effect, and its reply is lost or late.
const OF_APPLICATIONS: &str = "request:lose-reply:writes=true:share=20%:lasting=2s,request:delay-reply:share=4%:lasting=5s,connection:reset:all";

/// Returns whether a system has servers of several roles, and does not say which faults it tolerates.
pub(super) fn is_application(system: &SystemSpec) -> bool {
    let has_roles = system.application().roles.iter().count() > 1;
    matches!(system, SystemSpec::Defined(definition) if has_roles && !definition.has_guarantees())
}

/// Returns a crash loop for each role of an application that has one node. Its callers then lose it again while they reconnect.
pub(super) fn crash_loops(system: &SystemSpec) -> Vec<Request> {
    let roles =
        system.application().roles.iter().filter(|(_, nodes)| is_application(system) && nodes.len() == 1);
    let of_role = |(_, nodes): (&str, &[NodeId])| {
        Intent::new(describe(&FaultKind::Kill.into()))
            .variant("loop")
            .of(Selector::These(nodes.to_vec()))
            .into()
    };
    roles.map(of_role).collect()
}

/// Returns the faults that a system documents to tolerate, also damage to its data.
pub(super) fn documented_faults(
    system: &SystemSpec,
    support: &FaultSupport,
) -> Result<Vec<Request>, HarnessError> {
    let survives = system.survives();
    if survives.is_empty() {
        return Ok(Vec::new());
    }

    let failed = |error| {
        HarnessError::new(format!("use `faults` in [guarantees] of {}", system.name()), with_hint(&error))
    };
    let selection = registry(system).parse_selection(&survives).map_err(failed)?;

    let in_all = FAULT_TYPES.iter().filter(|description| description.is_in_all).map(Request::any);
    let all: Vec<Request> = in_all.filter(|request| support.check(&request.intent.kind).is_ok()).collect();
    let further = is_application(system).then(|| registry(system).parse_selection(OF_APPLICATIONS));
    let further = further.transpose().map_err(failed)?.map(|further| further.or_all(&[]).to_vec());
    let supported =
        further.into_iter().flatten().filter(|request| support.check(&request.intent.kind).is_ok());
    Ok(selection.or_all(&all).iter().cloned().chain(supported).collect())
}

/// Returns the faults that a system documents to tolerate and the cluster supports. Damage to data is never among them, because even a
/// correct system may not survive it.
///
/// # Errors
/// If the system's definition names an unknown fault.
pub fn tolerated_faults(system: &SystemSpec, support: &FaultSupport) -> Result<Vec<Request>, HarnessError> {
    let mut faults = documented_faults(system, support)?;
    faults.retain(|fault| fault.intent.effect() != Effect::Data && support.check(&fault.intent.kind).is_ok());
    Ok(faults)
}

/// Returns why a fault that a system documents cannot be chosen for this cluster; `None` if it can.
pub(super) fn obstacle(
    fault: &Request,
    system: &SystemSpec,
    nodes: u16,
    support: &FaultSupport,
) -> Option<String> {
    let (intent, needs) = (&fault.intent, fault.intent.description.needs);
    if needs.contains(&Need::Peers) && nodes == 1 {
        return Some("a single node has no links".to_owned());
    }

    // A system that tolerates the loss of only some nodes needs a majority of others to recover them.
    let is_limited = intent.effect() == Effect::Data
        || matches!(intent.of, Some(Selector::One | Selector::Minority | Selector::MinorityThird));
    let lacks_majority = needs.contains(&Need::Majority) && is_limited && nodes < 3;

    let too_few = || {
        format!("{} would leave no majority of {nodes} nodes: use --nodes 3", registry(system).print(fault))
    };
    support.check(&intent.kind).err().or_else(|| lacks_majority.then(too_few))
}

/// Returns those of the `wanted` kinds of which no fault can be chosen for the user, each with the reason.
pub(super) fn left_out(
    wanted: impl Fn(&Kind) -> bool,
    system: &SystemSpec,
    nodes: u16,
    support: &FaultSupport,
) -> Result<BTreeMap<Kind, String>, HarnessError> {
    let documented = documented_faults(system, support)?;
    let reason = |kind: &Kind| {
        let of_kind = documented.iter().filter(|fault| fault.intent.kind == *kind);
        let obstacles: Option<Vec<String>> =
            of_kind.map(|fault| obstacle(fault, system, nodes, support)).collect();

        let undocumented = || format!("not among the faults that {} documents to tolerate", system.name());
        obstacles?.pop().or_else(|| is_default(kind).then(undocumented))
    };

    let kinds = FAULT_TYPES.iter().map(|description| Kind::built_in(description.name));
    let kinds = kinds.filter(|kind| wanted(kind) && describe(kind).effect != Effect::Data);
    Ok(kinds.filter_map(|kind| reason(&kind).map(|why| (kind, why))).collect())
}

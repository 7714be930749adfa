//! The faults that are chosen for the user: those that a system documents to tolerate, as far as its cluster
//! can have them.
//!
//! A definition lists these faults in `[guarantees]`. A system with several roles and no such guarantees is
//! called an *application*, and also gets faults of network requests and connections. If a definition names
//! its timeouts, partitions, pauses and late replies get durations close to these timeouts.

use super::defaults::DEFAULT_FAULTS;
use super::registry;
use super::requested::with_hint;
use crate::spec::{DEFAULT_RATE, Faults, TestSpec, preset};
use cluster::{Abilities, HarnessError};
use history::FaultKind;
use nemesis::{
    DurationRange, Effect, Intent, Need, NumberRange, Request, Selection, Selector, Setting, describe,
};
use std::collections::BTreeMap;
use std::time::Duration;
use systems::SystemSpec;

/// The additional faults of every application: a request is lost, its reply is lost or late, or connections
/// are reset.
const OF_APPLICATIONS: &str = "request:lose-reply:writes=true:share=20%:lasting=2s,request:lose:writes=true:share=20%:lasting=2s,\
    request:delay-reply:share=4%:lasting=10s,connection:reset:all";

/// The faults of an application in half of the runs of a swarm. While none of its nodes is down, it does much
/// more work in a run.
pub(super) const ONLY_OF_REQUESTS: &str =
    "request:lose:writes=true:share=15%:lasting=4s,request:lose-reply:writes=true:share=15%:lasting=4s";

/// The limits of the timeouts that a definition can name.
const SHORTEST_TIMEOUT: Duration = Duration::from_millis(10);
const LONGEST_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns whether a system has servers of several roles, and does not say which faults it tolerates.
pub(super) fn is_application(system: &SystemSpec) -> bool {
    let has_roles = system.application().roles.iter().count() > 1;
    matches!(system, SystemSpec::Defined(definition) if has_roles && !definition.has_guarantees())
}

/// Lowers the rate for an application, unless the user has chosen the rate or the faults. Each of its
/// operations passes several services, and under overload timeouts would hide the faults.
pub fn with_rate_of_applications(spec: TestSpec, system: &SystemSpec) -> TestSpec {
    const RATE: f64 = 20.0;
    let is_open = spec.rate == DEFAULT_RATE
        && !spec.chosen_defaults.rate
        && spec.faults == Faults::Default
        && preset::of(system).is_none();
    let has_operations =
        system.application().has_client && spec.command.is_empty() && spec.operations.is_none();
    if is_open && has_operations && is_application(system) { TestSpec { rate: RATE, ..spec } } else { spec }
}

/// Returns a crash loop for each role of an application that has one node. Its callers then lose it again
/// while they reconnect.
pub(super) fn crash_loops(system: &SystemSpec) -> Vec<Request> {
    if !is_application(system) {
        return Vec::new();
    }
    let mut loops = Vec::new();
    for (_, nodes) in system.application().roles.iter() {
        if nodes.len() == 1 {
            let kill = Intent::new(FaultKind::Kill);
            loops.push(kill.variant("loop").of(Selector::These(nodes.to_vec())).into());
        }
    }
    loops
}

/// Returns the faults that a system documents to tolerate, also damage to its data.
pub(super) fn documented_faults(
    system: &SystemSpec,
    support: &Abilities,
) -> Result<Vec<Request>, HarnessError> {
    let survives = system.survives();
    if survives.is_empty() {
        return Ok(Vec::new());
    }

    let selection = parse_documented(&survives, system)?;

    let mut all = in_all();
    all.retain(|request| support.check(&request.intent.kind).is_ok());
    let mut documented = selection.or_all(&all).to_vec();
    if is_application(system) {
        for request in parse_documented(OF_APPLICATIONS, system)?.or_all(&[]) {
            if support.check(&request.intent.kind).is_ok() {
                documented.push(request.clone());
            }
        }
    }
    documented.extend(replacements(&documented, system, support));

    let durations = durations_around_timeouts(system)?;
    Ok(documented.into_iter().flat_map(|fault| with_durations(fault, &durations)).collect())
}

/// Returns the faults for which `all` stands in the guarantees of a system, if its target has them.
pub(super) fn in_all() -> Vec<Request> {
    FaultKind::built_in().filter(|kind| describe(*kind).is_in_all).map(Request::any).collect()
}

/// Returns whether the guarantees of a system list `all`.
fn lists_all(system: &SystemSpec) -> bool {
    system.survives().split(',').any(|fault| fault.trim() == "all")
}

fn parse_documented(list: &str, system: &SystemSpec) -> Result<Selection, HarnessError> {
    registry(system).parse_selection(list).map_err(|error| {
        HarnessError::new(format!("use `faults` in [guarantees] of {}", system.name()), with_hint(&error))
    })
}

/// Returns whether a kind is `pod`, the fault that only Kubernetes offers.
pub(super) fn replaces_pods(kind: &FaultKind) -> bool {
    *kind == FaultKind::Pod
}

/// Returns a `pod` fault for each documented kill, unless the system documents `pod` faults itself. On
/// Kubernetes, the replacement of a pod is routine.
fn replacements(documented: &[Request], system: &SystemSpec, support: &Abilities) -> Vec<Request> {
    let pod = FaultKind::Pod;
    if support.check(&pod).is_err() || documented.iter().any(|fault| replaces_pods(&fault.intent.kind)) {
        return Vec::new();
    }

    // `all` stands only for the supported faults, and without privileges no kill is among them.
    if lists_all(system) {
        return vec![Request::any(pod)];
    }
    let kills = documented
        .iter()
        .filter(|fault| fault.intent.kind == FaultKind::Kill && fault.intent.variant.is_none());
    kills.map(|kill| Intent { of: kill.intent.of.clone(), ..Intent::new(pod) }.into()).collect()
}

/// Returns a range for each timeout that a system names, from a little less to a little more than the
/// timeout.
fn durations_around_timeouts(system: &SystemSpec) -> Result<Vec<DurationRange>, HarnessError> {
    let ranges: Result<Vec<_>, _> =
        system.application().timeouts.iter().map(|text| around_timeout(text)).collect();
    ranges.map_err(|why| HarnessError::new(format!("use `timeouts` in [cluster] of {}", system.name()), why))
}

/// Returns the range from 80 % to 130 % of a timeout, in whole milliseconds.
fn around_timeout(text: &str) -> Result<DurationRange, String> {
    let timeout = nemesis::duration(text)?;
    if !(SHORTEST_TIMEOUT..=LONGEST_TIMEOUT).contains(&timeout) {
        return Err(format!("{text:?} is not between 10ms and 10m"));
    }
    let ms = timeout.as_millis() as u64;
    Ok(DurationRange { low: Duration::from_millis(ms * 8 / 10), high: Duration::from_millis(ms * 13 / 10) })
}

/// Returns a copy of a partition, a pause or a late reply for each of the `durations`. Other faults stay as
/// they are.
fn with_durations(fault: Request, durations: &[DurationRange]) -> Vec<Request> {
    if durations.is_empty() {
        return vec![fault];
    }

    let intent = &fault.intent;
    if let Some(delay) = intent.description.parameter("delay")
        && intent.variant_name() == "delay-reply"
    {
        let mut copies = Vec::new();
        for &DurationRange { low, high } in durations {
            let delay_ms = NumberRange { low: low.as_millis() as i64, high: high.as_millis() as i64 };
            let intent = intent.clone().with(delay, Setting::Numbers(delay_ms));
            // The repair ends all delays, so the fault must outlast them.
            let lasting = Some(DurationRange { low: 2 * high, high: 2 * high });
            copies.push(Request { intent, lasting, ..fault.clone() });
        }
        return copies;
    }

    let is_outage = intent.kind == FaultKind::Partition || intent.kind == FaultKind::Pause;
    if is_outage && fault.lasting.is_none() {
        return durations.iter().map(|range| Request { lasting: Some(*range), ..fault.clone() }).collect();
    }
    vec![fault]
}

/// Returns the faults that a system documents to tolerate and the cluster supports. Damage to data is never
/// among them, because even a correct system may not survive it.
///
/// # Errors
/// If the system's definition names an unknown fault.
pub fn tolerated_faults(system: &SystemSpec, support: &Abilities) -> Result<Vec<Request>, HarnessError> {
    let mut faults = documented_faults(system, support)?;
    faults.retain(|fault| fault.intent.effect() != Effect::Data && support.check(&fault.intent.kind).is_ok());
    Ok(faults)
}

/// Returns why a fault that a system documents cannot be chosen for this cluster; `None` if it can.
pub(super) fn obstacle(
    fault: &Request,
    system: &SystemSpec,
    nodes: u16,
    support: &Abilities,
) -> Option<String> {
    let intent = &fault.intent;
    let needs = fault.intent.description.needs;
    if needs.contains(&Need::Peers) && nodes == 1 {
        return Some("a single node has no links".to_owned());
    }

    if let Err(why) = support.check(&intent.kind) {
        return Some(why);
    }

    // A system that tolerates the loss of only some nodes needs a majority of others to recover them, unless
    // its definition is written for so few nodes.
    let is_written_for_few = matches!(system, SystemSpec::Defined(definition)
        if definition.nodes <= nodes || !definition.application().roles.is_empty());
    let hits_one =
        intent.effect() == Effect::Data || matches!(intent.of, Some(Selector::One | Selector::MinorityThird));
    let is_limited = intent.of == Some(Selector::Minority) || hits_one && !is_written_for_few;
    if needs.contains(&Need::Majority) && is_limited && nodes < 3 {
        let fault = registry(system).print(fault);
        return Some(format!("{fault} would leave no majority of {nodes} nodes: use --nodes 3"));
    }
    None
}

/// Returns those of the `wanted` kinds of which no fault can be chosen for the user, each with the reason.
pub(super) fn left_out(
    wanted: impl Fn(&FaultKind) -> bool,
    system: &SystemSpec,
    nodes: u16,
    support: &Abilities,
) -> Result<BTreeMap<FaultKind, String>, HarnessError> {
    let documented = documented_faults(system, support)?;
    let mut reasons = BTreeMap::new();
    for kind in registry(system).kinds() {
        if !wanted(&kind) || describe(kind).effect == Effect::Data {
            continue;
        }

        let of_kind = documented.iter().filter(|fault| fault.intent.kind == kind);
        let obstacles: Option<Vec<String>> =
            of_kind.map(|fault| obstacle(fault, system, nodes, support)).collect();
        // One fault without an obstacle is enough for the kind to be chosen.
        let Some(mut obstacles) = obstacles else { continue };

        if let Some(why) = obstacles.pop() {
            reasons.insert(kind, why);
        } else if lists_all(system)
            && describe(kind).is_in_all
            && let Err(why) = support.check(&kind)
        {
            reasons.insert(kind, why);
        } else if DEFAULT_FAULTS.contains(&kind) {
            reasons
                .insert(kind, format!("not among the faults that {} documents to tolerate", system.name()));
        }
    }
    Ok(reasons)
}

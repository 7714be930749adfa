//! The faults that are chosen for the user: those that a system documents to tolerate, as far as its cluster
//! can have them.

use super::registry;
use super::requested::with_hint;
use crate::spec::{DEFAULT_RATE, Faults, TestSpec, scenario};
use cluster::HarnessError;
use cluster::internal::FaultSupport;
use history::internal::Kind;
use history::{FaultKind, NodeId};
use nemesis::internal::{Effect, FAULT_TYPES, Intent, Need, NumberRange, Request, Setting, describe};
use nemesis::{DurationRange, Selector};
use std::collections::BTreeMap;
use std::time::Duration;
use systems::internal::SystemSpec;

/// The default faults, as far as the system tolerates them and the target supports them.
pub const DEFAULT_FAULTS: [FaultKind; 4] =
    [FaultKind::Partition, FaultKind::Kill, FaultKind::Pause, FaultKind::Packets];

/// Returns whether a kind is among [`DEFAULT_FAULTS`].
pub(super) fn is_default(kind: &Kind) -> bool {
    kind.basic().is_some_and(|kind| DEFAULT_FAULTS.contains(&kind))
}

/// What every application meets besides: a request is lost, or it has taken effect and its reply is lost or
/// late.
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
        && scenario::of(system).is_none();
    let has_operations =
        system.application().has_client && spec.command.is_empty() && spec.operations.is_none();
    if is_open && has_operations && is_application(system) { TestSpec { rate: RATE, ..spec } } else { spec }
}

/// Returns a crash loop for each role of an application that has one node. Its callers then lose it again
/// while they reconnect.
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
    let further =
        if is_application(system) { Some(registry(system).parse_selection(OF_APPLICATIONS)) } else { None };
    let further = further.transpose().map_err(failed)?.map(|further| further.or_all(&[]).to_vec());
    let supported =
        further.into_iter().flatten().filter(|request| support.check(&request.intent.kind).is_ok());
    let documented: Vec<_> = selection.or_all(&all).iter().cloned().chain(supported).collect();
    let replacements = replacements(&documented, system, support);
    around_timeouts(system, documented.into_iter().chain(replacements))
}

/// Returns whether a kind is that of the faults that Kubernetes offers.
pub(super) fn replaces_pods(kind: &Kind) -> bool {
    *kind == Kind::built_in("pod")
}

/// Returns a fault of pods for each kill of a system that does not name such faults itself. To Kubernetes
/// they are routine.
fn replacements(documented: &[Request], system: &SystemSpec, support: &FaultSupport) -> Vec<Request> {
    let pod = Kind::built_in("pod");
    if support.check(&pod).is_err() || documented.iter().any(|fault| replaces_pods(&fault.intent.kind)) {
        return Vec::new();
    }

    // `all` stands only for the supported faults, and without privileges no kill is among them.
    if system.survives().split(',').any(|fault| fault.trim() == "all") {
        return vec![Request::any(describe(&pod))];
    }
    let kills = documented
        .iter()
        .filter(|fault| fault.intent.kind == FaultKind::Kill && fault.intent.variant.is_none());
    kills.map(|kill| Intent { of: kill.intent.of.clone(), ..Intent::new(describe(&pod)) }.into()).collect()
}

/// Makes partitions, pauses and late replies last from a little less to a little more than the timeouts of a
/// system, if it names any.
fn around_timeouts(
    system: &SystemSpec,
    faults: impl Iterator<Item = Request>,
) -> Result<Vec<Request>, HarnessError> {
    let range = |text: &String| match nemesis::duration(text)? {
        timeout if (SHORTEST_TIMEOUT..=LONGEST_TIMEOUT).contains(&timeout) => {
            Ok([8, 13].map(|tenths| timeout.as_millis() as u64 * tenths / 10))
        }
        _ => Err(format!("{text:?} is not between 10ms and 10m")),
    };
    let ranges = system.application().timeouts.iter().map(range).collect::<Result<Vec<_>, String>>();
    let ranges = ranges
        .map_err(|why| HarnessError::new(format!("use `timeouts` in [cluster] of {}", system.name()), why))?;

    let timed = |fault: Request| {
        let intent = &fault.intent;
        let lasting = |low, high| {
            Some(DurationRange { low: Duration::from_millis(low), high: Duration::from_millis(high) })
        };
        let delay = intent.description.parameter("delay").filter(|_| intent.variant_name() == "delay-reply");
        let is_outage = [FaultKind::Partition, FaultKind::Pause].iter().any(|kind| intent.kind == *kind)
            && fault.lasting.is_none();

        let with_range = |&[low, high]: &[u64; 2]| match delay {
            // The repair ends all delays.
            Some(delay) => {
                let intent = intent
                    .clone()
                    .with(delay, Setting::Numbers(NumberRange { low: low as i64, high: high as i64 }));
                Request { intent, lasting: lasting(2 * high, 2 * high), ..fault.clone() }
            }
            None => Request { lasting: lasting(low, high), ..fault.clone() },
        };
        if ranges.is_empty() || delay.is_none() && !is_outage {
            vec![fault.clone()]
        } else {
            ranges.iter().map(with_range).collect()
        }
    };
    Ok(faults.flat_map(timed).collect())
}

/// Returns the faults that a system documents to tolerate and the cluster supports. Damage to data is never
/// among them, because even a correct system may not survive it.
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
    let intent = &fault.intent;
    let needs = fault.intent.description.needs;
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

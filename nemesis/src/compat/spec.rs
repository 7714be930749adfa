//! Requests with a field for each parameter.
//!
//! A flap is a partition with `every_ms`. A fault of the user has the kind `damage`, and its name in `only`.

use super::intent::{FLAP, grudge_of, links_of};
use super::own_names::PREFIX;
use crate::faults::{self, clock, packets, partition, processes, resources};
use crate::notation::{FaultError, Registry, Selection};
use crate::parameters::{Parameter, Parameters, Setting};
use crate::plan::Action;
use crate::request::Request;
use crate::{DurationRange, FaultVariant, Intent, NumberRange, Selector};
use cluster::{Abilities, Roles};
use history::internal::{Fault, Kind};
use history::{AwaitedEvent, FaultKind, LinkFault, MessageKind, NodeId, Rng};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// The faults that the user requested for a run, and their timing. [`plan()`](crate::plan()) draws a plan
/// from it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NemesisSpec {
    /// The requested faults.
    pub fault_specs: Vec<FaultSpec>,
    /// The approximate duration of a fault, and the approximate time from one fault to the next.
    pub interval: Duration,
    /// The time from the beginning of one fault to that of the next; `None` for about `interval`.
    pub between: Option<DurationRange>,
    /// The duration of faults; `None` for about `interval`.
    pub lasting: Option<DurationRange>,
    /// The earliest time at which a fault may begin, counted from the beginning of the main phase.
    pub start: Duration,
    /// The time after the beginning of the main phase from which on no fault begins. With `None`, no fault
    /// begins shortly before the end of the phase.
    pub stop: Option<Duration>,
    /// Whether some faults of different kinds begin at the same instant and hit the same leader.
    pub together: bool,
}

/// A fault that the user requested, such as `kill:primaries`. Parameters that are `None` are drawn at random
/// for each injection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FaultSpec {
    /// The kind of fault, such as a partition.
    pub kind: FaultKind,
    /// The variant of this kind, such as `ring` of a partition; any if `None`.
    pub variant: Option<FaultVariant>,
    /// The nodes to affect, if the variant allows a choice. With `None` they are random or, if `when` is set,
    /// the node at which the event happened.
    pub of: Option<Selector>,
    /// The event to wait for; `None` to inject the fault at a random time.
    pub when: Option<AwaitedEvent>,
    /// How often this fault is injected, relative to the others; at least 1.
    pub weight: u32,
    /// The duration of this fault; `None` for the one that applies to all faults.
    pub lasting: Option<DurationRange>,
    /// The other parameters of this fault, such as the size of a clock jump.
    pub parameters: FaultParameters,
}

/// Further parameters of a fault. Each applies to some kinds and variants only, and is drawn at random if it
/// is `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FaultParameters {
    /// For faults of the kind `packets`: how messages are delayed, lost or changed.
    pub trouble: Option<LinkFault>,
    /// For variants of `packets`: the kind of messages to affect; all if `None`.
    pub only: Option<MessageKind>,
    /// For clocks: how far they jump ahead, in milliseconds; negative to jump back.
    pub jump_ms: Option<NumberRange>,
    /// For clocks: their rate, in parts per million; 1,000,000 is correct.
    pub rate_ppm: Option<NumberRange>,
    /// For strobed clocks: how long they stay ahead, and then back, in milliseconds. For partitions: the time
    /// after which some links change, which makes them flap.
    pub every_ms: Option<NumberRange>,
    /// For crash loops, strobed clocks and flapping links: the number of repetitions.
    pub times: Option<NumberRange>,
    /// For restarts: how long nodes are down, in milliseconds.
    pub down_ms: Option<NumberRange>,
    /// For restarts: how long nodes run between two kills, in milliseconds.
    pub up_ms: Option<NumberRange>,
    /// For slow disks: the extra time of a sync, in milliseconds.
    pub delay_ms: Option<NumberRange>,
    /// For partitions: the links to cut. Each receiving node has a list of the senders whose messages to it
    /// are dropped.
    pub grudge: Option<BTreeMap<NodeId, Vec<NodeId>>>,
}

impl NemesisSpec {
    /// Creates a specification of these faults. Each lasts about `interval`, and as much time passes from one
    /// to the next.
    pub fn new(list: Vec<FaultSpec>, interval: Duration) -> NemesisSpec {
        NemesisSpec {
            fault_specs: list,
            interval,
            between: None,
            lasting: None,
            start: Duration::ZERO,
            stop: None,
            together: false,
        }
    }

    /// Returns the kinds of the requested faults, ascending, without repetition.
    pub fn kinds(&self) -> Vec<FaultKind> {
        let kinds: BTreeSet<FaultKind> = self.fault_specs.iter().map(|spec| spec.kind).collect();
        kinds.into_iter().collect()
    }
}

impl From<FaultKind> for FaultSpec {
    fn from(kind: FaultKind) -> FaultSpec {
        let numbers = FaultParameters::default();
        FaultSpec { kind, variant: None, of: None, when: None, weight: 1, lasting: None, parameters: numbers }
    }
}

fn supports(abilities: &Abilities, kind: FaultKind) -> bool {
    abilities.check(&kind.into()).is_ok()
}

impl FaultSpec {
    /// Parses the argument of `--nemesis` for a cluster with these abilities: `none`; `all`, which is every
    /// kind that the cluster supports and a correct system survives; or a list separated by commas.
    ///
    /// An item is a kind, then optionally `:` and a variant or selector, then optionally `@` and an event to
    /// wait for: `kill`, `partition:ring`, `pause:primaries`, `partition:mute:n1+n2`, `kill:loop@new-leader`.
    /// A variant of `packets` can be limited to one kind of messages: `packets:loss=append`.
    /// `partition:flap=200ms` and `clock:drift=5` have their number there. `partition:n1/n2+n3` cuts only the
    /// links between two sides. Repeated items count once. A named kind that the cluster does not support is
    /// kept; the caller decides whether to go on without it.
    ///
    /// # Errors
    /// If an item is invalid, with the valid words.
    pub fn parse_list(list: &str, abilities: &Abilities) -> Result<Vec<FaultSpec>, String> {
        let custom =
            list.split(',').filter_map(|item| item.trim().strip_prefix(PREFIX)?.split([':', '@']).next());
        let custom = custom.map(|name| (name.to_owned(), String::new())).collect();
        let selection =
            Registry::new(custom, Vec::new(), Roles::default()).parse_selection(&list.replace(PREFIX, ""));

        match selection {
            Ok(Selection::All) => Ok(FaultKind::survivable()
                .filter(|kind| supports(abilities, *kind))
                .map(FaultSpec::from)
                .collect()),
            Ok(Selection::These(requests)) => requests.iter().map(FaultSpec::exactly).collect(),
            Err(FaultError::UnknownKind { name, .. }) => {
                let names: Vec<&str> = FaultKind::ALL
                    .into_iter()
                    .filter(|kind| supports(abilities, *kind))
                    .map(FaultKind::name)
                    .collect();
                Err(format!(
                    "unknown kind of fault {name:?}; this cluster supports: {}, all, none",
                    names.join(", ")
                ))
            }
            Err(FaultError::Invalid(why)) => Err(why),
        }
    }

    /// Checks that a cluster of `nodes` nodes has all nodes that this fault names.
    ///
    /// # Errors
    /// If the cluster lacks one of them.
    pub fn check_nodes(&self, nodes: u16) -> Result<(), String> {
        Request::from(self).intent.check_nodes(nodes).map_err(|why| format!("{self}: {why}"))
    }

    /// Checks that the cluster distinguishes the kinds of messages that this fault waits for or affects.
    ///
    /// # Errors
    /// If it does not, with the kinds that it knows.
    pub fn check_messages(&self, known: &[MessageKind]) -> Result<(), String> {
        Request::from(self).check_messages(known).map_err(|why| format!("{self}: {why}"))
    }

    /// Returns whether this is `partition:flap`.
    pub fn flaps(&self) -> bool {
        self.kind == FaultKind::Partition && self.parameters.every_ms.is_some()
    }

    /// Returns whether this fault selects leaders or waits for a new one.
    pub fn needs_leader(&self) -> bool {
        Request::from(self).needs_leader()
    }

    /// Returns the name of the fault if the user has defined it.
    pub fn own_name(&self) -> Option<String> {
        if self.kind != FaultKind::Damage {
            return None;
        }
        self.parameters.only.map(|name| name.to_string())
    }

    /// Returns the intent that repairs this fault.
    pub fn repair(&self) -> Intent {
        (&Action::Exact(Fault::Repair(Request::from(self).intent.kind))).into()
    }

    /// Draws one intent that takes effect in any cluster, for a fault that is injected at once and lasts
    /// until it is repaired.
    pub fn intent(&self, rng: &mut Rng) -> Intent {
        (&Action::Inject(Request::from(self).draw_once(rng))).into()
    }

    /// Returns a request without what this type cannot hold.
    pub(super) fn nearest(request: &Request) -> FaultSpec {
        let intent = &request.intent;
        let given = &request.intent.parameters;
        let mut spec = FaultSpec {
            variant: FaultVariant::named(intent.variant_name()),
            of: intent.of.clone(),
            when: request.when.map(Into::into),
            weight: request.weight,
            lasting: request.lasting,
            ..intent.kind.basic().unwrap_or(FaultKind::Damage).into()
        };

        let parameters = &mut spec.parameters;
        match &intent.kind {
            Kind::Basic(FaultKind::Packets) if packets::is_exact(given) => {
                parameters.trouble = Some(packets::link_fault(given))
            }
            Kind::Basic(FaultKind::Packets) => parameters.only = given.message(),
            Kind::Basic(_) => {
                for (parameter, range) in parameters.ranges() {
                    *range = given.range(parameter);
                }
                if intent.variant_name() == FLAP {
                    parameters.every_ms.get_or_insert(partition::USUAL_EVERY_MS);
                }
                parameters.grudge = given.links().map(grudge_of);
            }
            Kind::Named(name) | Kind::Own(name) => parameters.only = name.parse().ok(),
        }
        spec
    }

    /// Returns a request as this type, or an error if it cannot hold all of it.
    pub(crate) fn exactly(request: &Request) -> Result<FaultSpec, String> {
        let spec = FaultSpec::nearest(request);
        if Request::from(&spec) == *request {
            return Ok(spec);
        }
        Err(format!(
            "a FaultSpec cannot describe {}; pass it to Test::nemesis",
            Registry::default().print(request)
        ))
    }
}

impl FaultParameters {
    /// Returns each field that is a range, with the parameter of its name.
    fn ranges(&mut self) -> [(&'static Parameter, &mut Option<NumberRange>); 7] {
        [
            (&clock::BY, &mut self.jump_ms),
            (&clock::RATE, &mut self.rate_ppm),
            (&clock::EVERY, &mut self.every_ms),
            (&processes::TIMES, &mut self.times),
            (&processes::DOWN, &mut self.down_ms),
            (&processes::UP, &mut self.up_ms),
            (&resources::DELAY, &mut self.delay_ms),
        ]
    }
}

impl From<&FaultSpec> for Request {
    fn from(spec: &FaultSpec) -> Request {
        let kind = spec.own_name().map_or(Kind::Basic(spec.kind), Kind::Own);
        let variant = if spec.flaps() { FLAP } else { spec.variant.map_or("", FaultVariant::name) };
        let mut intent = crate::intent::Intent { of: spec.of.clone(), ..faults::any(kind).variant(variant) };

        let mut given = spec.parameters.clone();
        if spec.kind == FaultKind::Packets {
            intent.parameters = packets::parameters_of(
                given.trouble.unwrap_or(LinkFault { only: given.only, ..LinkFault::default() }),
            );
        } else {
            given.every_ms.take_if(|every| spec.flaps() && *every == partition::USUAL_EVERY_MS);
            let ranges = given.ranges().map(|(parameter, range)| (parameter, range.map(Setting::Numbers)));
            let links = (&partition::DROP, given.grudge.as_ref().map(links_of).map(Setting::Links));
            for (parameter, setting) in ranges.into_iter().chain([links]) {
                if let Some(setting) = setting
                    && let Some(parameter) = intent.description.parameter(parameter.name)
                {
                    intent.parameters.set(parameter, setting);
                }
            }
        }
        Request { intent, when: spec.when.map(Into::into), weight: spec.weight, lasting: spec.lasting }
    }
}

/// As [`FaultSpec::parse_list`] accepts it, without weight, duration and most parameters.
impl fmt::Display for FaultSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Request { mut intent, when, .. } = self.into();
        let all: Parameters = std::mem::take(&mut intent.parameters);

        if let Some(main) = intent.variant.and_then(|variant| variant.main)
            && let Some(setting) = all.get(main)
        {
            let is_shown = match setting {
                Setting::Numbers(range) => {
                    range.low == range.high && [FLAP, "drift"].contains(&intent.variant_name())
                }
                _ => true,
            };
            if is_shown {
                intent.parameters.set(main, setting.clone());
            }
        }
        if let Some(links) = all.links()
            && crate::notation::sides(links).is_some()
        {
            intent.parameters.set(&partition::DROP, Setting::Links(links.clone()));
        }

        let prefix = if intent.kind.is_own() { PREFIX } else { "" };
        write!(f, "{prefix}{}", Registry::default().print(&Request { when, ..intent.into() }))
    }
}

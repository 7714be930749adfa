//! The faults to inject, as requested by the user.

use crate::check::check_node;
use crate::flap::{FLAP, USUAL_EVERY_MS};
use crate::{DurationRange, FaultVariant, Selector, own};
use cluster::Abilities;
use history::{AwaitedEvent, FaultKind, LinkFault, MessageKind, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// The faults that the user requested for a run, and their timing. [`plan()`](crate::plan()) draws a plan from it.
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
    /// The time after the beginning of the main phase from which on no fault begins. With `None`, no fault begins
    /// shortly before the end of the phase.
    pub stop: Option<Duration>,
    /// Whether some faults of different kinds begin at the same instant and hit the same leader.
    pub together: bool,
}

/// A fault that the user requested, such as `kill:primaries`. Parameters that are `None` are drawn at random for each
/// injection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FaultSpec {
    /// The kind of fault, such as a partition.
    pub kind: FaultKind,
    /// The variant of this kind, such as `ring` of a partition; any if `None`.
    pub variant: Option<FaultVariant>,
    /// The nodes to affect, if the variant allows a choice. With `None` they are random or, if `when` is set, the node
    /// at which the event happened.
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

/// Further parameters of a fault. Each applies to some kinds and variants only, and is drawn at random if it is `None`.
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
    /// For strobed clocks: how long they stay ahead, and then back, in milliseconds. For partitions: the time after which some
    /// links change, which makes them flap.
    pub every_ms: Option<NumberRange>,
    /// For crash loops, strobed clocks and flapping links: the number of repetitions.
    pub times: Option<NumberRange>,
    /// For restarts: how long nodes are down, in milliseconds.
    pub down_ms: Option<NumberRange>,
    /// For restarts: how long nodes run between two kills, in milliseconds.
    pub up_ms: Option<NumberRange>,
    /// For slow disks: the extra time of a sync, in milliseconds.
    pub delay_ms: Option<NumberRange>,
    /// For partitions: the links to cut. Each receiving node has a list of the senders whose messages to it are
    /// dropped.
    pub grudge: Option<BTreeMap<NodeId, Vec<NodeId>>>,
}

/// A range of numbers, from which a random one is drawn for each fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NumberRange {
    /// The lowest number.
    pub low: i64,
    /// The highest number, at least `low`.
    pub high: i64,
}

impl NemesisSpec {
    /// Creates a specification of these faults. Each lasts about `interval`, and as much time passes from one to the next.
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

impl FaultSpec {
    /// Parses the argument of `--nemesis` for a cluster with these abilities: `none`; `all`, which is every kind that the
    /// cluster supports and a correct system survives; or a list separated by commas.
    ///
    /// An item is a kind, then optionally `:` and a variant or selector, then optionally `@` and an event to wait
    /// for: `kill`, `partition:ring`, `pause:primaries`, `partition:mute:n1+n2`, `kill:loop@new-leader`. A variant of
    /// `packets` can be limited to one kind of messages: `packets:loss=append`. `partition:flap=200ms` and `clock:drift=5` have
    /// their number there. `partition:n1/n2+n3` cuts only the links between two sides. Repeated items count once. A named kind that
    /// the cluster does not support is kept; the caller decides whether to go on without it.
    ///
    /// # Errors
    /// If an item is invalid, with the valid words.
    pub fn parse_list(list: &str, abilities: &Abilities) -> Result<Vec<FaultSpec>, String> {
        let can = |kind: FaultKind| abilities.faults.get(&kind).is_some_and(Result::is_ok);
        let possible: Vec<FaultKind> = FaultKind::ALL.into_iter().filter(|kind| can(*kind)).collect();
        let survivable = || possible.iter().copied().filter(|kind| kind.is_survivable());
        match list.trim() {
            "none" => return Ok(Vec::new()),
            "all" => return Ok(survivable().map(FaultSpec::from).collect()),
            _ => {}
        }
        let mut specs: Vec<FaultSpec> = Vec::new();
        for item in list.split(',').map(str::trim) {
            let spec = FaultSpec::parse_item(item, &possible)?;
            if !specs.contains(&spec) {
                specs.push(spec);
            }
        }
        specs.sort_by_key(|spec| spec.kind);
        Ok(specs)
    }

    fn parse_item(item: &str, possible: &[FaultKind]) -> Result<FaultSpec, String> {
        let (words, when) = match item.split_once('@') {
            Some((words, when)) => (words, Some(when.parse()?)),
            None => (item, None),
        };
        let mut words = words.split(':');
        let name = words.next().unwrap_or_default();
        let kind = FaultKind::ALL.into_iter().find(|kind| kind.name() == name);
        let own = name.strip_prefix(own::PREFIX).map(str::parse).transpose()?.map(FaultSpec::own);
        let spec = own.or(kind.map(FaultSpec::from)).ok_or_else(|| unknown_kind(name, possible))?;
        let mut spec = FaultSpec { when, ..spec };
        for word in words {
            spec.apply(word).map_err(|why| format!("{item}: {why}"))?;
        }
        spec.check().map_err(|why| format!("{item}: {why}"))?;
        Ok(spec)
    }

    /// Checks that a cluster of `nodes` nodes has all nodes that this fault names.
    ///
    /// # Errors
    /// If the cluster lacks one of them.
    pub fn check_nodes(&self, nodes: u16) -> Result<(), String> {
        let of = match &self.of {
            Some(Selector::These(these)) => these.as_slice(),
            _ => &[],
        };
        let grudge = self.parameters.grudge.iter().flatten();
        let grudge = grudge.flat_map(|(receiver, senders)| [receiver].into_iter().chain(senders));
        let mut named = of.iter().chain(grudge.filter(|node| **node != NodeId::CLIENTS));
        named.try_for_each(|node| check_node(*node, nodes)).map_err(|why| format!("{self}: {why}"))
    }

    /// Checks that the cluster distinguishes the kinds of messages that this fault waits for or affects.
    ///
    /// # Errors
    /// If it does not, with the kinds that it knows.
    pub fn check_messages(&self, known: &[MessageKind]) -> Result<(), String> {
        let awaited = if let Some(AwaitedEvent::Received(kind)) = self.when { Some(kind) } else { None };
        let named = awaited.into_iter().chain(self.parameters.only.filter(|_| self.own_name().is_none()));
        let Some(unknown) = named.into_iter().find(|kind| !known.contains(kind)) else { return Ok(()) };
        if known.is_empty() {
            return Err(format!("{self}: only the simulator distinguishes messages; use --on sim"));
        }
        let known: Vec<String> = known.iter().map(MessageKind::to_string).collect();
        Err(format!("{self}: this system has no message \"{unknown}\"; known: {}", known.join(", ")))
    }

    /// Applies one word: a variant of this kind, or a selector. A variant of `packets` may be followed by `=` and a kind of
    /// messages.
    fn apply(&mut self, word: &str) -> Result<(), String> {
        if let Some((variant, kind)) = word.split_once('=').filter(|_| self.kind == FaultKind::Packets) {
            self.parameters.only = Some(kind.parse()?);
            return self.apply(variant);
        }
        let (name, value) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
        match (self.kind, name, value) {
            (FaultKind::Partition, FLAP, _) => {
                self.parameters.every_ms = Some(value.map_or(Ok(USUAL_EVERY_MS), milliseconds)?);
                return Ok(());
            }
            (FaultKind::Clock, "drift", Some(rate)) => {
                self.parameters.rate_ppm = Some(parts_per_million(rate)?);
                return self.apply(name);
            }
            _ => {}
        }
        if let Some(sides) = word.split_once('/').filter(|_| self.kind == FaultKind::Partition) {
            self.parameters.grudge = Some(grudge_between(sides)?);
            return self.apply("grudge");
        }
        if self.own_name().is_some() && self.of.is_none() {
            self.of = Some(word.parse()?);
            return Ok(());
        }
        if let Some((variant, _, _)) = FaultVariant::of(self.kind).find(|(_, name, _)| *name == word) {
            return match self.variant.replace(variant) {
                None => Ok(()),
                Some(before) => {
                    let kind = self.kind;
                    Err(format!(
                        "{before} and {variant} are two variants; list them as two faults, such as \
                         {kind}:{before},{kind}:{variant}"
                    ))
                }
            };
        }
        let of = word.parse().map_err(|why| match variant_names(self.kind) {
            Some(variants) => {
                format!("unknown variant {word:?} of {}; known: {variants}; and {why}", self.kind)
            }
            None => why,
        })?;
        match self.of.replace(of) {
            None => Ok(()),
            Some(before) => Err(format!("{before} and {word} are two selectors; choose one")),
        }
    }

    /// Checks the parameters of this fault.
    ///
    /// # Errors
    /// If they contradict one another.
    pub(crate) fn check(&self) -> Result<(), String> {
        let FaultSpec { kind, variant, of, when, weight, parameters: numbers, .. } = self;
        let of_kind =
            variant.is_none_or(|variant| FaultVariant::of(*kind).any(|(other, _, _)| other == variant));
        if let (false, Some(variant)) = (of_kind, variant) {
            let known = variant_names(*kind).unwrap_or_else(|| "none".to_owned());
            return Err(format!("unknown variant {variant} of {kind}; known: {known}"));
        }
        if let (Some(variant), Some(of)) = (variant, of)
            && !variant.takes_selector()
        {
            return Err(format!("the variant {variant} takes no selector of nodes: remove \"{of}\""));
        }
        if self.flaps() && (variant.is_some() || of.is_some()) {
            return Err(format!("{FLAP} concerns all links, and excludes other variants and selectors"));
        }
        if *of == Some(Selector::Subject) && when.is_none() {
            return Err("the selector subject needs an event to wait for, such as @new-leader".to_owned());
        }
        let is_own = self.own_name().is_some() && variant.is_none();
        if numbers.only.is_some() && !is_own && (*kind != FaultKind::Packets || variant.is_none()) {
            let why =
                "only variants of packets can be limited to one kind of messages, as in packets:loss=append";
            return Err(why.to_owned());
        }
        if *weight == 0 {
            return Err("a fault of weight 0 would never be injected; remove it".to_owned());
        }
        if (*variant == Some(FaultVariant::Grudge)) != numbers.grudge.is_some() {
            let why = "the variant grudge needs a list of links: set `grudge` in a file for --nemesis-file";
            return Err(why.to_owned());
        }
        Ok(())
    }
}

/// Reads the time between two changes of flapping links, such as `200ms`.
fn milliseconds(text: &str) -> Result<NumberRange, String> {
    match crate::duration(text)?.as_millis() {
        ms @ 1..=10_000 => Ok(NumberRange { low: ms as i64, high: ms as i64 }),
        _ => Err(format!("links flap every 1ms to 10s, not {text}")),
    }
}

/// Reads the rate of a clock, such as `0.2`.
fn parts_per_million(text: &str) -> Result<NumberRange, String> {
    let ppm = text
        .parse::<f64>()
        .ok()
        .filter(|rate| (0.01..=100.0).contains(rate))
        .map(|rate| (rate * 1e6).round() as i64);
    let ppm = ppm.filter(|ppm| *ppm != 1_000_000).map(|ppm| NumberRange { low: ppm, high: ppm });
    ppm.ok_or_else(|| {
        format!("{text:?} is no rate of a wrong clock: use 0.01 to 100 but not 1, such as 0.2 or 5")
    })
}

/// Returns the grudge that cuts the links between two lists of nodes such as `n1+n2`.
fn grudge_between((left, right): (&str, &str)) -> Result<BTreeMap<NodeId, Vec<NodeId>>, String> {
    let side = |side: &str| side.split('+').map(str::parse).collect::<Result<BTreeSet<NodeId>, _>>();
    let (left, right) = (side(left)?, side(right)?);
    if !left.is_disjoint(&right) {
        return Err("a node cannot be on both sides".to_owned());
    }
    let from = |senders: &BTreeSet<NodeId>, receiver: &NodeId| (*receiver, senders.iter().copied().collect());
    Ok(left.iter().map(|node| from(&right, node)).chain(right.iter().map(|node| from(&left, node))).collect())
}

/// Returns a grudge as two lists of nodes, such as `n1/n2+n3`, if it cuts exactly the links between them.
fn sides(grudge: &BTreeMap<NodeId, Vec<NodeId>>) -> Option<String> {
    let right = grudge.values().next()?;
    let [left, right] =
        [grudge.get(right.first()?)?, right].map(|side| Selector::These(side.clone()).to_string());
    (grudge_between((&left, &right)).ok()? == *grudge).then(|| format!("{left}/{right}"))
}

/// Returns the names of the variants of a kind of fault, separated by commas; `None` if the kind has no variants.
pub(crate) fn variant_names(kind: FaultKind) -> Option<String> {
    let flap = (kind == FaultKind::Partition).then_some(FLAP);
    let names: Vec<&str> = FaultVariant::of(kind).map(|(_, name, _)| name).chain(flap).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

fn unknown_kind(name: &str, possible: &[FaultKind]) -> String {
    if let "all" | "none" = name {
        return format!("{name:?} cannot be combined with other faults");
    }
    let names: Vec<_> = possible.iter().map(|kind| kind.name()).collect();
    format!("unknown kind of fault {name:?}; this cluster supports: {}, all, none", names.join(", "))
}

/// As `--nemesis` accepts it, without what only a file can set.
impl fmt::Display for FaultSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let own = self.own_name();
        own.as_ref().map_or(self.kind.to_string(), |name| format!("{}{name}", own::PREFIX)).fmt(f)?;
        match self.parameters.grudge.as_ref().and_then(sides) {
            Some(sides) => write!(f, ":{sides}")?,
            None => self.variant.iter().try_for_each(|variant| write!(f, ":{variant}"))?,
        }
        let fixed = |range: Option<NumberRange>| range.filter(|it| it.low == it.high).map(|it| it.low);
        if self.flaps() {
            write!(f, ":{FLAP}")?;
            fixed(self.parameters.every_ms).iter().try_for_each(|ms| write!(f, "={ms}ms"))?;
        }
        let rate = fixed(self.parameters.rate_ppm).filter(|_| self.variant == Some(FaultVariant::Drift));
        rate.iter().try_for_each(|ppm| write!(f, "={}", *ppm as f64 / 1e6))?;
        self.parameters.only.iter().filter(|_| own.is_none()).try_for_each(|only| write!(f, "={only}"))?;
        self.of.iter().try_for_each(|of| write!(f, ":{of}"))?;
        self.when.iter().try_for_each(|when| write!(f, "@{when}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local() -> Abilities {
        let mut faults: BTreeMap<_, _> = FaultKind::ALL.into_iter().map(|kind| (kind, Ok(()))).collect();
        faults.insert(FaultKind::Clock, Err("all nodes share one clock; use --on sim".to_owned()));
        faults.remove(&FaultKind::Crash);
        faults.remove(&FaultKind::Disk);
        faults.remove(&FaultKind::Members);
        faults.remove(&FaultKind::Pressure);
        Abilities { faults, ..Abilities::default() }
    }

    fn read(list: &str) -> Result<Vec<FaultSpec>, String> {
        FaultSpec::parse_list(list, &local())
    }

    fn kinds(list: &str) -> Vec<FaultKind> {
        read(list).unwrap().iter().map(|spec| spec.kind).collect()
    }

    #[test]
    fn lists_are_read() {
        use FaultKind::{Kill, Packets, Partition, Pause};
        assert_eq!(kinds("kill, partition,kill"), [Partition, Kill]);
        assert_eq!(kinds("clock"), [FaultKind::Clock], "named, although the cluster does not support it");
        assert_eq!(kinds("none"), []);
        assert_eq!(kinds("damage"), [FaultKind::Damage], "named; `all` does not include it");
        assert_eq!(kinds("all"), [Partition, Kill, Pause, Packets]);
    }

    #[test]
    fn variants_selectors_and_events_are_read_and_written() {
        let list = "partition:ring,partition:mute:n1+n3,partition:minority-third,kill:loop:primaries,\
                    kill@new-leader,pause:subject@started,pause@received:append,packets:loss=append:n2,clock:strobe";
        let specs = read(list).unwrap();
        let written: Vec<String> = specs.iter().map(FaultSpec::to_string).collect();
        assert_eq!(written.join(","), list);
        assert_eq!(specs[1].variant, Some(FaultVariant::Mute));
        assert_eq!(specs[1].of, Some(Selector::These(vec![NodeId(1), NodeId(3)])));
        assert_eq!(specs[4].when, Some(AwaitedEvent::NewLeader));
    }

    #[test]
    fn errors_name_the_valid_words() {
        for (list, why) in [
            ("kil", "unknown kind of fault \"kil\"; this cluster supports: partition, kill, pause, packets"),
            ("", "unknown kind of fault \"\""),
            ("kill,", "unknown kind of fault \"\""),
            ("kill,all", "\"all\" cannot be combined"),
            ("kill:ring", "unknown variant \"ring\" of kill; known: restart, loop, terminate"),
            ("pause:ring", "pause:ring: unknown selector \"ring\"; known: one, minority"),
            ("partition:ring:bridge", "ring and bridge are two variants"),
            ("kill:one:all", "one and all are two selectors"),
            ("partition:ring:one", "the variant ring takes no selector of nodes: remove \"one\""),
            ("kill@noon", "unknown event \"noon\"; known: new-leader, started, received:MESSAGE"),
            ("kill@received:New Leader", "is not a kind of message"),
            ("kill=append", "unknown kind of fault \"kill=append\""),
            ("packets:one=append", "only variants of packets can be limited"),
            ("kill:subject", "needs an event to wait for"),
            ("partition:grudge", "needs a list of links"),
        ] {
            let error = read(list).unwrap_err();
            assert!(error.contains(why), "{list:?}: {error}");
        }
    }

    #[test]
    fn nodes_outside_the_cluster_are_refused() {
        let check = |item: &str| read(item).unwrap()[0].check_nodes(3);
        assert_eq!(check("kill:n1+n3"), Ok(()));
        assert_eq!(
            check("kill:n1+n4"),
            Err("kill:n1+n4: n4 is not in a cluster of 3 nodes (n1 to n3)".to_owned())
        );
        let mut grudge =
            FaultSpec { variant: Some(FaultVariant::Grudge), ..FaultSpec::from(FaultKind::Partition) };
        grudge.parameters.grudge = Some(BTreeMap::from([(NodeId(1), vec![NodeId(2), NodeId(7)])]));
        assert!(grudge.check_nodes(7).is_ok() && grudge.check_nodes(6).is_err());
    }

    #[test]
    fn names_of_variants_are_unique_and_no_selectors() {
        for kind in FaultKind::ALL {
            let names: BTreeSet<&str> = FaultVariant::of(kind).map(|(_, name, _)| name).collect();
            assert_eq!(names.len(), FaultVariant::of(kind).count());
            assert!(names.iter().all(|name| name.parse::<Selector>().is_err()), "{kind}: {names:?}");
        }
    }
}

//! The tables `[[fault]]` of nemesis files, as the releases up to 4db06a49 had them, and the values of their
//! keys.

use super::intent::FLAP;
use super::old_steps::check_link_fault;
use crate::faults::partition::USUAL_EVERY_MS;
use crate::request::Request;
use crate::{DurationRange, FaultParameters, FaultSpec, FaultVariant, NumberRange, Selector};
use history::{AwaitedEvent, FaultKind, LinkFault, MessageKind, NodeId, typed};
use serde::de::{Deserialize, Deserializer, Error as _};
use std::collections::BTreeMap;
use std::time::Duration;
use toml::Value;

/// One `[[fault]]` table, as written.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultTable {
    kind: Option<Notation<FaultKind>>,
    #[serde(rename = "how")]
    variant: Option<String>,
    of: Option<Notation<Selector>>,
    when: Option<Notation<AwaitedEvent>>,
    weight: Option<Notation<u32>>,
    lasting: Option<Notation<DurationRange>>,
    #[serde(alias = "packets")]
    trouble: Option<Notation<LinkFault>>,
    only: Option<MessageKind>,
    jump_ms: Option<Notation<NumberRange>>,
    rate_ppm: Option<Notation<NumberRange>>,
    every_ms: Option<Notation<NumberRange>>,
    times: Option<Notation<NumberRange>>,
    down_ms: Option<Notation<NumberRange>>,
    up_ms: Option<Notation<NumberRange>>,
    delay_ms: Option<Notation<NumberRange>>,
    grudge: Option<BTreeMap<String, Vec<Notation<NodeId>>>>,
    /// The name of a fault of the definition, in place of `kind`.
    own: Option<MessageKind>,
}

/// A value with its own notation in this file.
pub(crate) struct Notation<T>(pub T);

impl FaultTable {
    fn spec(self) -> Result<FaultSpec, String> {
        let kind = match (self.kind, self.own, self.only) {
            (Some(Notation(kind)), None, only) if only.is_none() || kind != FaultKind::Damage => kind,
            (None, Some(_), None) if self.of.is_some() && self.variant.is_none() => FaultKind::Damage,
            (None, None, _) => return Err("missing field `kind`".to_owned()),
            (_, None, _) => return Err("only variants of packets can have `only`".to_owned()),
            _ => return Err("`own` needs `of`, and excludes `kind`, `how` and `only`".to_owned()),
        };
        let mut name = self.variant.map(|name| typed::name(&name));
        let flaps = name.take_if(|name| kind == FaultKind::Partition && name == FLAP).is_some();
        let variant = name.map(|name| variant_named(kind, &name)).transpose()?;
        let usual_every_ms = if flaps { Some(USUAL_EVERY_MS) } else { None };
        let numbers = FaultParameters {
            trouble: self.trouble.map(|Notation(trouble)| trouble),
            only: self.only.or(self.own),
            jump_ms: range(self.jump_ms),
            rate_ppm: range(self.rate_ppm),
            every_ms: range(self.every_ms).or(usual_every_ms),
            times: range(self.times),
            down_ms: range(self.down_ms),
            up_ms: range(self.up_ms),
            delay_ms: range(self.delay_ms),
            grudge: self.grudge.map(grudge).transpose()?,
        };
        numbers.check(kind, variant, flaps)?;
        let spec = FaultSpec {
            kind,
            variant: if numbers.grudge.is_some() { variant.or(Some(FaultVariant::Grudge)) } else { variant },
            of: self.of.map(|Notation(of)| of),
            when: self.when.map(|Notation(when)| when),
            weight: self.weight.map_or(1, |Notation(weight)| weight),
            lasting: self.lasting.map(|Notation(span)| span),
            parameters: numbers,
        };
        spec.check()?;
        Ok(spec)
    }
}

impl FaultSpec {
    /// Checks the parameters of this fault.
    ///
    /// # Errors
    /// If they contradict one another.
    fn check(&self) -> Result<(), String> {
        let FaultSpec { kind, variant, of, when, weight, parameters: numbers, .. } = self;
        if let (Some(variant), Some(of)) = (variant, of)
            && !Request::from(self).intent.takes_nodes()
        {
            return Err(format!("the variant {variant} takes no selector of nodes: remove \"{of}\""));
        }
        if self.flaps() && (variant.is_some() || of.is_some()) {
            return Err(format!("{FLAP} concerns all links, and excludes other variants and selectors"));
        }
        if *of == Some(Selector::Subject) && when.is_none() {
            return Err("the selector subject needs an event to wait for, such as @new-leader".to_owned());
        }
        let is_custom = self.own_name().is_some() && variant.is_none();
        if numbers.only.is_some() && !is_custom && (*kind != FaultKind::Packets || variant.is_none()) {
            let why =
                "only variants of packets can be limited to one kind of messages, as in packets:loss=append";
            return Err(why.to_owned());
        }
        if *weight == 0 {
            return Err("a fault of weight 0 would never be injected; remove it".to_owned());
        }
        if (*variant == Some(FaultVariant::Grudge)) != numbers.grudge.is_some() {
            let why = "the variant grudge needs a list of links: set `grudge`";
            return Err(why.to_owned());
        }
        Ok(())
    }
}

/// Returns the names of the variants of a kind of fault, separated by commas; `None` if the kind has no
/// variants.
fn variant_names(kind: FaultKind) -> Option<String> {
    let mut names: Vec<&str> = FaultVariant::of(kind).map(|(_, name, _)| name).collect();
    if kind == FaultKind::Partition {
        names.push(FLAP);
    }
    if names.is_empty() { None } else { Some(names.join(", ")) }
}

fn variant_named(kind: FaultKind, name: &str) -> Result<FaultVariant, String> {
    let variant = FaultVariant::of(kind).find(|(_, other, _)| *other == name);
    variant.map(|(variant, _, _)| variant).ok_or_else(|| match variant_names(kind) {
        Some(variants) => format!("unknown variant {name:?} of {kind}; known: {variants}"),
        None => format!("{kind} has no variants; remove `how`"),
    })
}

fn grudge(written: BTreeMap<String, Vec<Notation<NodeId>>>) -> Result<BTreeMap<NodeId, Vec<NodeId>>, String> {
    let mut grudge = BTreeMap::new();
    for (receiver, senders) in written {
        grudge.insert(
            typed::name(&receiver).parse()?,
            senders.into_iter().map(|Notation(node)| node).collect(),
        );
    }
    Ok(grudge)
}

fn range(written: Option<Notation<NumberRange>>) -> Option<NumberRange> {
    written.map(|Notation(range)| range)
}

impl FaultParameters {
    /// Checks that the parameters fit this kind and variant of fault.
    ///
    /// # Errors
    /// If a parameter is set that this kind and variant does not have, or that is out of range.
    fn check(&self, kind: FaultKind, variant: Option<FaultVariant>, flaps: bool) -> Result<(), String> {
        let clock = kind == FaultKind::Clock;
        let strobe = variant == Some(FaultVariant::Strobe);
        let restart = matches!(variant, Some(FaultVariant::Restart | FaultVariant::Loop));
        let steady = matches!(variant, Some(FaultVariant::Jump | FaultVariant::Strobe));
        let limit = i64::from(u32::MAX);
        for (name, range, fits, low, high) in [
            ("jump_ms", self.jump_ms, clock && variant != Some(FaultVariant::Drift), -limit, limit),
            ("rate_ppm", self.rate_ppm, clock && !steady, 1, limit),
            ("every_ms", self.every_ms, strobe || flaps, 1, if flaps { 10_000 } else { 60_000 }),
            ("times", self.times, restart || strobe || flaps, 1, 10_000),
            ("down_ms", self.down_ms, restart, 0, 60_000),
            ("up_ms", self.up_ms, restart, 0, 60_000),
            ("delay_ms", self.delay_ms, variant == Some(FaultVariant::Slow), 1, 600_000),
        ] {
            let Some(range) = range else { continue };
            let what = variant.map_or(kind.to_string(), |variant| format!("{kind} with how = \"{variant}\""));
            if !fits {
                return Err(format!(
                    "{name} does not apply to {what}: remove it, or set `how` to a variant that has it"
                ));
            }
            if range.low < low || range.high > high {
                let wrong = if range.low < low { range.low } else { range.high };
                return Err(format!("{name} must be {low} to {high}, not {wrong}"));
            }
        }

        if let Some(trouble) = &self.trouble {
            if kind != FaultKind::Packets || variant.is_some() {
                return Err(
                    "the key `packets` applies only to packets without `how`, and excludes other parameters"
                        .to_owned(),
                );
            }
            check_link_fault(trouble)?;
        }
        if self.grudge.is_some()
            && (kind != FaultKind::Partition
                || variant.is_some_and(|variant| variant != FaultVariant::Grudge))
        {
            return Err("a grudge applies only to partitions, and excludes other parameters".to_owned());
        }
        if self.grudge.as_ref().is_some_and(|grudge| grudge.values().all(Vec::is_empty)) {
            return Err("the grudge cuts no link: list senders to cut off for some node".to_owned());
        }
        Ok(())
    }
}

/// A value read from a string, or from another TOML value that the file may contain.
pub(crate) trait ReadNotation: Sized {
    fn read(value: &Value) -> Result<Self, String>;
}

impl<'de, T: ReadNotation> Deserialize<'de> for Notation<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::read(&Value::deserialize(deserializer)?).map(Notation).map_err(D::Error::custom)
    }
}

impl<'de> Deserialize<'de> for Notation<FaultSpec> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = <FaultTable as Deserialize>::deserialize(deserializer)?;
        form.spec().map(Notation).map_err(D::Error::custom)
    }
}

fn text<'v>(value: &'v Value, what: &str) -> Result<&'v str, String> {
    value.as_str().ok_or_else(|| format!("{value} is not {what}"))
}

fn name(value: &Value, what: &str) -> Result<String, String> {
    text(value, what).map(typed::name)
}

fn whole_number(value: &Value) -> Result<i64, String> {
    let number = value.as_integer().or_else(|| value.as_float().and_then(typed::whole_float));
    number.ok_or_else(|| format!("{value} is not a whole number"))
}

/// Reads one value, or a list of the lowest and the highest.
fn low_and_high<T: Copy + PartialOrd>(
    value: &Value,
    read: impl Fn(&Value) -> Result<T, String>,
) -> Result<(T, T), String> {
    let (low, high) = match value.as_array().map(Vec::as_slice) {
        None => (read(value)?, read(value)?),
        Some([low, high]) => (read(low)?, read(high)?),
        Some(_) => return Err("expected one value, or a list of the lowest and the highest".to_owned()),
    };
    if low <= high { Ok((low, high)) } else { Err("the highest value is below the lowest".to_owned()) }
}

impl ReadNotation for Duration {
    fn read(value: &Value) -> Result<Duration, String> {
        match value {
            Value::Integer(_) | Value::Float(_) => crate::duration(&value.to_string()),
            _ => crate::duration(text(value, "a duration such as \"30s\"")?),
        }
    }
}

impl ReadNotation for u32 {
    fn read(value: &Value) -> Result<u32, String> {
        u32::try_from(whole_number(value)?).map_err(|_| format!("{value} is not 0 to {}", u32::MAX))
    }
}

impl ReadNotation for LinkFault {
    fn read(value: &Value) -> Result<LinkFault, String> {
        let value = serde_json::to_value(value).map(super::typed_json::normalized);
        value.and_then(serde_json::from_value).map_err(|error| error.to_string())
    }
}

impl ReadNotation for DurationRange {
    fn read(value: &Value) -> Result<DurationRange, String> {
        low_and_high(value, Duration::read).map(|(low, high)| DurationRange { low, high })
    }
}

impl ReadNotation for NumberRange {
    fn read(value: &Value) -> Result<NumberRange, String> {
        low_and_high(value, whole_number).map(|(low, high)| NumberRange { low, high })
    }
}

impl ReadNotation for Selector {
    fn read(value: &Value) -> Result<Selector, String> {
        name(value, "a selector such as \"primaries\" or \"n1+n3\"")?.parse()
    }
}

impl ReadNotation for NodeId {
    fn read(value: &Value) -> Result<NodeId, String> {
        name(value, "a node such as \"n1\"")?.parse()
    }
}

impl ReadNotation for AwaitedEvent {
    fn read(value: &Value) -> Result<AwaitedEvent, String> {
        name(value, "an event such as \"new-leader\"")?.parse()
    }
}

impl ReadNotation for FaultKind {
    fn read(value: &Value) -> Result<FaultKind, String> {
        let name = name(value, "a kind of fault such as \"kill\"")?;
        FaultKind::ALL.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
            let names = FaultKind::ALL.map(FaultKind::name).join(", ");
            format!("unknown kind of fault {name:?}; known: {names}")
        })
    }
}

//! The tables `[[fault]]` of nemesis files, one for each fault.

use super::{Grudge, check_grudge, check_link_fault, impairment, links_of, normalized};
use crate::faults::{clock, partition, processes, resources};
use crate::intent::Intent;
use crate::parameters::Setting;
use crate::request::Request;
use crate::toml_values::{Notation, ReadNotation, low_and_high, text};
use crate::{DurationRange, NumberRange, Selector};
use history::{End, FaultKind, LinkFault, MessageKind, Trigger, typed};
use serde::de::{Deserialize, Deserializer, Error as _};
use std::collections::BTreeMap;
use toml::Value;

/// The request of one table.
pub struct Table(pub Request);

/// One `[[fault]]` table, as written.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct FaultTable {
    kind: Option<Notation<FaultKind>>,
    #[serde(rename = "how")]
    variant: Option<String>,
    of: Option<Notation<Selector>>,
    when: Option<Notation<Trigger>>,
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
    grudge: Option<BTreeMap<String, Vec<Notation<End>>>>,
    /// The name of a fault of the definition, in place of `kind`.
    own: Option<MessageKind>,
}

impl<'de> Deserialize<'de> for Table {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Table, D::Error> {
        FaultTable::deserialize(deserializer)?.request().map(Table).map_err(D::Error::custom)
    }
}

impl FaultTable {
    fn request(self) -> Result<Request, String> {
        let mut intent = self.with_numbers(self.kind_and_variant()?)?;
        let is_packets = intent.kind == FaultKind::Packets;

        if self.only.is_some() && (!is_packets || intent.variant.is_none()) {
            let why =
                "only variants of packets can be limited to one kind of messages, as in packets:loss=append";
            return Err(why.to_owned());
        }
        if let Some(Notation(trouble)) = self.trouble {
            if !is_packets || intent.variant.is_some() {
                let why =
                    "the key `packets` applies only to packets without `how`, and excludes other parameters";
                return Err(why.to_owned());
            }
            check_link_fault(&trouble)?;
            intent = impairment(trouble);
        } else if is_packets {
            intent.parameters = impairment(LinkFault { only: self.only, ..LinkFault::default() }).parameters;
        }

        if let Some(written) = self.grudge {
            if intent.kind != FaultKind::Partition || !["", "grudge"].contains(&intent.variant_name()) {
                return Err("a grudge applies only to partitions, and excludes other parameters".to_owned());
            }
            let links = links_of(&grudge(written)?);
            intent = intent.variant("grudge").with(&partition::DROP, Setting::Links(links));
        } else if intent.variant_name() == "grudge" {
            return Err("the variant grudge needs a list of links: set `grudge`".to_owned());
        }

        let request = Request {
            intent: Intent { of: self.of.map(|Notation(of)| of), ..intent },
            when: self.when.map(|Notation(when)| when),
            weight: self.weight.map_or(1, |Notation(weight)| weight),
            lasting: self.lasting.map(|Notation(span)| span),
        };
        request.check_selector_and_weight()?;
        Ok(request)
    }

    fn kind_and_variant(&self) -> Result<Intent, String> {
        let kind = match (&self.kind, self.own) {
            (Some(Notation(kind)), None) => *kind,
            (None, Some(name)) if self.of.is_some() && self.variant.is_none() && self.only.is_none() => {
                FaultKind::custom(&name.to_string())
            }
            (None, None) => return Err("missing field `kind`".to_owned()),
            _ => return Err("`own` needs `of`, and excludes `kind`, `how` and `only`".to_owned()),
        };

        let Some(name) = self.variant.as_deref().map(typed::name) else { return Ok(Intent::new(kind)) };
        let intent = Intent::new(kind).variant(&name);
        let known: Vec<&str> = intent.description.variants.iter().map(|variant| variant.name).collect();
        match intent.variant {
            Some(_) => Ok(intent),
            None if known.is_empty() => Err(format!("{kind} has no variants; remove `how`")),
            None => Err(format!("unknown variant {name:?} of {kind}; known: {}", known.join(", "))),
        }
    }

    /// Sets the parameters that are numbers. It is an error if the variant lacks one, or one is out of range.
    fn with_numbers(&self, mut intent: Intent) -> Result<Intent, String> {
        let limit = i64::from(u32::MAX);
        let variant = intent.variant_name();
        // Each key has the name of its parameter in the notation, and its lowest and highest number.
        for (key, range, name, low, high) in [
            ("jump_ms", &self.jump_ms, clock::BY.name, -limit, limit),
            ("rate_ppm", &self.rate_ppm, clock::RATE.name, 1, limit),
            (
                "every_ms",
                &self.every_ms,
                clock::EVERY.name,
                1,
                if variant == "flap" { 10_000 } else { 60_000 },
            ),
            ("times", &self.times, processes::TIMES.name, 1, 10_000),
            ("down_ms", &self.down_ms, processes::DOWN.name, 0, 60_000),
            ("up_ms", &self.up_ms, processes::UP.name, 0, 60_000),
            ("delay_ms", &self.delay_ms, resources::DELAY.name, 1, 600_000),
        ] {
            let Some(Notation(range)) = range else { continue };
            let kind = intent.kind;
            // The delay of packets is a part of the key `packets`.
            let parameter = intent.description.parameter(name).filter(|_| kind != FaultKind::Packets);
            let Some(parameter) = parameter.filter(|parameter| parameter.variants.contains(&variant)) else {
                let how =
                    if variant.is_empty() { String::new() } else { format!(" with how = \"{variant}\"") };
                return Err(format!(
                    "{key} does not apply to {kind}{how}: remove it, or set `how` to a variant that has it"
                ));
            };
            if range.low < low || range.high > high {
                let wrong = if range.low < low { range.low } else { range.high };
                return Err(format!("{key} must be {low} to {high}, not {wrong}"));
            }
            intent = intent.with(parameter, Setting::Numbers(*range));
        }
        Ok(intent)
    }
}

fn grudge(written: BTreeMap<String, Vec<Notation<End>>>) -> Result<Grudge, String> {
    let mut grudge = Grudge::new();
    for (receiver, senders) in written {
        let senders = senders.into_iter().map(|Notation(node)| node).collect();
        grudge.insert(typed::name(&receiver).parse()?, senders);
    }
    check_grudge(&grudge)?;
    Ok(grudge)
}

fn name(value: &Value, what: &str) -> Result<String, String> {
    text(value, what).map(typed::name)
}

fn whole_number(value: &Value) -> Result<i64, String> {
    let number = value.as_integer().or_else(|| value.as_float().and_then(typed::whole_float));
    number.ok_or_else(|| format!("{value} is not a whole number"))
}

impl ReadNotation for u32 {
    fn read(value: &Value) -> Result<u32, String> {
        u32::try_from(whole_number(value)?).map_err(|_| format!("{value} is not 0 to {}", u32::MAX))
    }
}

impl ReadNotation for LinkFault {
    fn read(value: &Value) -> Result<LinkFault, String> {
        let value = serde_json::to_value(value).map(normalized);
        value.and_then(serde_json::from_value).map_err(|error| error.to_string())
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

impl ReadNotation for End {
    fn read(value: &Value) -> Result<End, String> {
        name(value, "a node such as \"n1\"")?.parse()
    }
}

impl ReadNotation for Trigger {
    fn read(value: &Value) -> Result<Trigger, String> {
        name(value, "an event such as \"new-leader\"")?.parse()
    }
}

impl ReadNotation for FaultKind {
    fn read(value: &Value) -> Result<FaultKind, String> {
        let name = name(value, "a kind of fault such as \"kill\"")?;
        FaultKind::BASIC.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
            let names = FaultKind::BASIC.map(FaultKind::name).join(", ");
            format!("unknown kind of fault {name:?}; known: {names}")
        })
    }
}

//! Gives the items of an environment their meaning. A later item replaces an earlier one with its name.

use super::Environment;
use super::items::{self, DRAWN, ONE_ZONE, THREE_REGIONS};
use crate::spec::values;
use cluster::{Layout, Zone};
use history::{suggest, typed};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The names of the items, besides pairs of zones.
pub const SETTINGS: [&str; 7] = ["nodes", "clients", "leader", "round-trip", "sync", "cpu", "drift"];

/// The round trips of `three-regions`. They are examples, of the size that such distances have.
const REGIONS: &str = "virginia/oregon=64ms, virginia/ireland=76ms, oregon/ireland=130ms";

const MAX_ZONES: usize = 16;
const LONGEST_TIME: Duration = Duration::from_secs(10);
/// The largest drift, in thousandths.
const MAX_DRIFT: u16 = 990;

/// The items so far. Zones are looked up at the end, so that the order of the items does not matter.
#[derive(Default)]
struct Stated {
    environment: Environment,
    layout: Layout,
    nodes: Vec<String>,
    clients: Vec<String>,
    leader: Option<String>,
}

/// Returns `None` if the seed draws the environment.
pub(super) fn environment(text: &str) -> Result<Option<Environment>, String> {
    let items: Vec<String> = items::split(text).collect();
    if items.iter().any(|item| typed::name(item) == DRAWN) {
        if items.iter().all(|item| typed::name(item) == DRAWN) {
            return Ok(None);
        }
        return Err(format!("with `{DRAWN}` the seed chooses everything, so nothing else can be stated"));
    }

    let mut stated = Stated::default();
    stated.add_all(text)?;
    stated.finish().map(Some)
}

/// Returns whether `three-regions` has a zone with this name.
pub(super) fn is_region(name: &str) -> bool {
    REGIONS.split(['/', '=', ',']).any(|word| word.trim() == name)
}

impl Stated {
    fn add_all(&mut self, text: &str) -> Result<(), String> {
        for item in items::split(text) {
            self.add(&item)?;
        }
        Ok(())
    }

    fn add(&mut self, item: &str) -> Result<(), String> {
        let Some((name, value)) = item.split_once('=') else {
            return match typed::name(item).as_str() {
                ONE_ZONE => {
                    self.layout = Layout::default();
                    Ok(())
                }
                THREE_REGIONS => self.add_all(REGIONS),
                _ => Err(format!("{item:?} is not NAME=VALUE")),
            };
        };
        self.set(name.trim(), value.trim()).map_err(|why| format!("{}: {why}", name.trim()))
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        if let Some((one, other)) = name.split_once('/') {
            return self.add_round_trip([one.trim(), other.trim()], value);
        }
        let zones = || value.split('+').map(|zone| zone.trim().to_owned()).collect();
        let any_time = Duration::ZERO..=LONGEST_TIME;
        match items::key(name).as_str() {
            "nodes" => self.nodes = zones(),
            "clients" => self.clients = zones(),
            "leader" => self.leader = Some(value.to_owned()),
            // Without any delay, nodes could exchange messages for ever at one instant.
            "round-trip" => {
                self.environment.round_trip = Some(time(value, Duration::from_micros(10)..=LONGEST_TIME)?)
            }
            "sync" => self.environment.sync = Some(time(value, any_time)?),
            "cpu" => self.environment.cpu = Some(time(value, Duration::ZERO..=Duration::from_millis(10))?),
            "drift" => self.environment.drift = Some(values::share(value, MAX_DRIFT)?),
            other => {
                let hint = suggest::hint(other, SETTINGS);
                let known = SETTINGS.join(", ");
                return Err(format!(
                    "there is no such item{hint}; there are {known}, and round trips such as a/b=70ms"
                ));
            }
        }
        Ok(())
    }

    fn add_round_trip(&mut self, [one, other]: [&str; 2], value: &str) -> Result<(), String> {
        if one == other {
            return Err("give the round trip within a zone as round_trip".to_owned());
        }
        let time = time(value, Duration::from_millis(1)..=LONGEST_TIME)?;
        let one = self.add_zone(one)?;
        let other = self.add_zone(other)?;
        self.layout.round_trips.insert((one.min(other), one.max(other)), time);
        Ok(())
    }

    fn add_zone(&mut self, name: &str) -> Result<Zone, String> {
        if let Ok(zone) = self.zone(name) {
            return Ok(zone);
        }
        if let Some(letter) =
            name.chars().find(|letter| !letter.is_ascii_alphanumeric() && !"-_".contains(*letter))
        {
            return Err(format!(
                "{name:?} cannot name a zone because of {letter:?}; use only the letters a to z, digits, - and _"
            ));
        }
        if !name.starts_with(|letter: char| letter.is_ascii_alphabetic()) {
            return Err(format!("{name:?} cannot name a zone; begin the name with a letter"));
        }
        if self.layout.names.len() == MAX_ZONES {
            return Err(format!("there can be at most {MAX_ZONES} zones"));
        }
        self.layout.names.push(name.to_owned());
        Ok(self.layout.names.len() - 1)
    }

    fn zone(&self, name: &str) -> Result<Zone, String> {
        let names = &self.layout.names;
        names.iter().position(|known| known == name).ok_or_else(|| match names[..] {
            [] => format!("there is no zone {name:?}; add {THREE_REGIONS}, or round trips such as a/b=70ms"),
            _ => format!("there is no zone {name:?}; the zones are {}", names.join(", ")),
        })
    }

    fn zones(&self, names: &[String]) -> Result<Vec<Zone>, String> {
        names.iter().map(|name| self.zone(name)).collect()
    }

    fn finish(mut self) -> Result<Environment, String> {
        self.layout.nodes = self.zones(&self.nodes)?;
        self.layout.clients = self.zones(&self.clients)?;
        self.layout.leader = self.leader.as_ref().map(|name| self.zone(name)).transpose()?;

        let Layout { names, round_trips, nodes, .. } = &mut self.layout;
        if names.is_empty() {
            return Ok(self.environment);
        }
        self.environment.lists_nodes = !nodes.is_empty();
        if nodes.is_empty() {
            nodes.extend(0..names.len());
        }
        for other in 0..names.len() {
            if let Some(one) = (0..other).find(|one| !round_trips.contains_key(&(*one, other))) {
                return Err(format!("a round trip is missing, such as {}/{}=70ms", names[one], names[other]));
            }
        }
        Ok(Environment { layout: Some(self.layout), ..self.environment })
    }
}

fn time(text: &str, range: RangeInclusive<Duration>) -> Result<Duration, String> {
    // Elsewhere a bare number means seconds, which is too long here.
    if text.parse::<f64>().is_ok_and(|number| number != 0.0) {
        return Err(format!("give a unit, as in {text}ms"));
    }
    match nemesis::duration(text)? {
        time if range.contains(&time) => Ok(time),
        _ => Err(format!("use {:?} to {:?}, not {text}", range.start(), range.end())),
    }
}

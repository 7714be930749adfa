//! The notation of faults on the command line, in nemesis files and in plans:
//! `kill:loop:primaries:times=3@new-leader`.
//!
//! A fault is a kind, then any words, each after a colon, and then `@` and a trigger. A word is a variant, a
//! selector of nodes, or a parameter with its value. The descriptions in [`FAULT_TYPES`] say which variants
//! and parameters there are.

mod list;
mod nodes;
mod places;
mod values;
mod words;

pub use list::{AT_END, FaultList, Selection};
pub(crate) use nodes::sides;

use crate::Selector;
use crate::faults::{self, FAULT_TYPES};
use crate::parameters::{Parameter, Setting, Unit};
use crate::request::Request;
use cluster::Roles;
use history::internal::{
    ANY_PLACE, Access, CallTrigger, End, HOLD, Kind, PLACES_IN_CODE, PlaceTrigger, Trigger,
};
use history::{AwaitedEvent, typed};
use std::collections::BTreeMap;
use std::fmt::{self, Write};
use words::Words;

/// The words that faults can have for one system: Tribunal's kinds, and the faults, triggers and roles of its
/// definition.
#[derive(Debug, Clone, Default)]
pub struct Registry {
    /// The name of each fault of the definition, with the words that choose its nodes if the user adds none.
    own: BTreeMap<String, String>,
    triggers: Vec<String>,
    roles: Roles,
    /// Whether unknown names are taken for those of a definition that is not at hand.
    accepts_any_name: bool,
}

/// Why the text of a fault was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FaultError {
    /// It begins with a name that is no kind of fault.
    UnknownKind {
        /// That name.
        name: String,
        /// The names of all kinds.
        known: Vec<String>,
    },
    /// Something else is wrong. The text says what, and in which fault.
    Invalid(String),
}

impl Registry {
    /// Creates the registry of a definition. `own` has the name of each of its faults, with the words that
    /// choose the nodes by default.
    pub fn new(own: BTreeMap<String, String>, triggers: Vec<String>, roles: Roles) -> Registry {
        Registry { own, triggers, roles, accepts_any_name: false }
    }

    /// Creates a registry for reading a stored plan without its definition.
    pub fn of_any_definition() -> Registry {
        Registry { accepts_any_name: true, ..Registry::default() }
    }

    /// Returns all kinds of faults: Tribunal's, and then those of the definition.
    pub fn kinds(&self) -> impl Iterator<Item = Kind> {
        let built_in = FAULT_TYPES.iter().map(|description| Kind::built_in(description.name));
        built_in.chain(self.own.keys().cloned().map(Kind::Own))
    }

    /// Returns the kind with this name.
    ///
    /// # Errors
    /// If there is none.
    pub fn kind(&self, name: &str) -> Result<Kind, FaultError> {
        let name = typed::name(name);
        // The definition comes last, and wins: it may be older than a kind of the same name.
        match self.kinds().filter(|kind| kind.name() == name).last() {
            Some(kind) => Ok(kind),
            None if self.accepts_any_name && !name.is_empty() => Ok(Kind::Own(name)),
            None => Err(FaultError::UnknownKind {
                name,
                known: self.kinds().map(|kind| kind.to_string()).collect(),
            }),
        }
    }

    /// Parses one fault. There are several requests if a selector applies within a role, as in
    /// `kill:app:one`: one for each choice of neighbouring nodes.
    ///
    /// # Errors
    /// If a word is unknown, or words contradict each other.
    pub fn parse(&self, text: &str) -> Result<Vec<Request>, FaultError> {
        let text = text.trim();
        let (fault, trigger) =
            text.split_once('@').map_or((text, None), |(fault, trigger)| (fault, Some(trigger)));
        let (name, rest) = fault.split_once(':').map_or((fault, None), |(name, rest)| (name, Some(rest)));
        // A fault of the definition can hide the kind `hold`, which a search still needs. It cannot have this
        // word.
        let is_hold = name == HOLD && trigger.is_some() && fault.contains(":for=");
        let kind = if is_hold { Kind::built_in(HOLD) } else { self.kind(name)? };

        // `kill@new-leader:one` has the words of its fault after the event.
        let misplaced = |trigger: &str| {
            let mut splits = trigger.match_indices(':').map(|(at, _)| trigger.split_at(at));
            let (event, words) = splits.find(|(event, _)| self.parse_trigger(event).is_ok())?;
            Some(format!("the event comes last; write {fault}{words}@{event}"))
        };

        let requests = || {
            let when = trigger
                .map(|trigger| self.parse_trigger(trigger).map_err(|why| misplaced(trigger).unwrap_or(why)));
            let any_place = if kind == Kind::built_in(HOLD) { PlaceTrigger::named(ANY_PLACE) } else { None };
            let when = when.transpose()?.or(any_place.map(Trigger::Place));
            // A fault that waits for a trigger hits the node at which that happens.
            let usual_nodes = self.own.get(kind.name()).filter(|words| when.is_none() && !words.is_empty());

            let mut words = Words::new(Request { when, ..faults::any(kind).into() }, &self.roles);
            for word in rest.into_iter().flat_map(|rest| rest.split(':')) {
                words.add(word)?;
            }
            if let Some(usual) = usual_nodes.filter(|_| !words.has_nodes()) {
                for word in usual.split(':') {
                    words.add(word)?;
                }
            }
            words.finish()
        };
        requests().map_err(|why| FaultError::Invalid(format!("{text}: {why}")))
    }

    fn parse_trigger(&self, text: &str) -> Result<Trigger, String> {
        let name = typed::name(text);
        // Protocols name their messages, so these are not respelt.
        let event = if name.contains(':') { text.trim() } else { &name }.parse::<AwaitedEvent>();
        if let Some(call) = CallTrigger::named(&name).filter(|_| !self.triggers.contains(&name)) {
            return Ok(Trigger::Call(call));
        }
        let place = text
            .split_once(':')
            .map_or(name.clone(), |(kind, it)| format!("{}:{}", typed::name(kind), it.trim()));
        if let Some(at) = PlaceTrigger::named(&place).filter(|_| !self.triggers.contains(&name)) {
            return Ok(Trigger::Place(at));
        }

        match event {
            Ok(event) => Ok(self.trigger(event.into())),
            Err(_) if self.accepts_any_name || self.triggers.contains(&name) => {
                name.parse().map(Trigger::Log)
            }
            Err(why) => {
                let calls = Access::ALL.map(|access| CallTrigger { access, nth: None }.to_string());
                let known =
                    calls.iter().chain(&self.triggers).fold(why, |known, name| format!("{known}, {name}"));
                Err(PLACES_IN_CODE.iter().fold(format!("{known}; places: {ANY_PLACE}"), |known, kind| {
                    format!("{known}, {kind}:NAME")
                }))
            }
        }
    }

    /// Returns the trigger that is meant. Older files have a trigger of the definition as a message with its
    /// name.
    pub(crate) fn trigger(&self, written: Trigger) -> Trigger {
        let Trigger::Message(kind) = written else { return written };
        let call = CallTrigger::named(&kind.to_string()).map(Trigger::Call);
        let own = self.triggers.iter().find(|name| **name == kind.to_string());
        own.and_then(|name| name.parse().ok()).map(Trigger::Log).or(call).unwrap_or(written)
    }

    /// Writes a request as [`Registry::parse`] reads it.
    pub fn print(&self, request: &Request) -> String {
        let intent = &request.intent;
        let mut text = intent.kind.to_string();

        // Links say themselves which variant they are, if only one has links.
        let implies = |it: &Parameter| it.unit == Unit::Links && it.only_variant().is_some();
        let is_implied =
            intent.parameters.links().is_some() && intent.description.parameters.iter().any(implies);
        let main = intent.variant.and_then(|variant| variant.main);
        if let Some(variant) = intent.variant.filter(|_| !is_implied) {
            let value = main.and_then(|main| Some(values::print(main.unit, intent.parameters.get(main)?)));
            let _ = write!(
                text,
                ":{}{}",
                variant.name,
                value.map(|value| format!("={value}")).unwrap_or_default()
            );
        }

        let _ = match &intent.of {
            Some(Selector::These(these)) => {
                write!(text, ":{}", nodes::print(these.iter().copied().map(End::Node), &self.roles))
            }
            Some(rule) => write!(text, ":{rule}"),
            None => Ok(()),
        };

        let others =
            intent.description.parameters.iter().filter(|it| main.is_none_or(|main| main.name != it.name));
        for parameter in others {
            let _ = match intent.parameters.get(parameter) {
                Some(Setting::Links(links)) => {
                    write!(text, ":{}", nodes::print_links(parameter, links, &self.roles))
                }
                Some(setting) => {
                    write!(text, ":{}={}", parameter.name, values::print(parameter.unit, setting))
                }
                None => Ok(()),
            };
        }

        if request.weight != 1 {
            text.push_str(&format!(":{}={}", words::WEIGHT, request.weight));
        }
        text.extend(
            request.lasting.map(|range| format!(":{}={}", words::LASTING, values::print_durations(range))),
        );
        text.push_str(&places::print(request));
        text.extend(request.when.map(|trigger| format!("@{trigger}")));
        text
    }
}

impl fmt::Display for FaultError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FaultError::UnknownKind { name, known } => {
                write!(f, "unknown kind of fault {name:?}; known: {}", known.join(", "))
            }
            FaultError::Invalid(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for FaultError {}

#[cfg(test)]
mod tests;

//! The notation of faults on the command line, in nemesis files and in plans:
//! `kill:loop:primaries:times=3@new-leader`.
//!
//! A fault is a kind, then any words, each after a colon, and then `@` and a trigger. A word is a variant, a
//! selector of nodes, or a parameter with its value. The descriptions in `faults/` say which variants
//! and parameters there are.
//!
//! The *definition* is the user's description of the system under test. It can add custom faults, triggers,
//! and roles of nodes. A [`Registry`] knows these names, and parses and prints faults with them.

mod list;
mod nodes;
mod places;
mod values;
mod words;

pub use list::{AT_END, FaultList, Selection};

use crate::parameters::{Setting, Unit};
use crate::request::Request;
use cluster::Roles;
use history::{ANY_PLACE, Access, CallTrigger, FaultKind, PLACES_IN_CODE, PlaceTrigger, Trigger, typed};
use std::collections::BTreeMap;
use std::fmt::{self, Write};
use words::Words;

/// The words that faults can have for one system: Tribunal's kinds, and the faults, triggers and roles of its
/// definition.
#[derive(Debug, Clone, Default)]
pub struct Registry {
    /// The name of each fault of the definition, with the words that choose its nodes if the user adds none.
    custom: BTreeMap<String, String>,
    /// The names of the custom triggers of the definition.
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
        Registry { custom: own, triggers, roles, accepts_any_name: false }
    }

    /// Creates a registry for reading a stored plan without its definition.
    pub fn of_any_definition() -> Registry {
        Registry { accepts_any_name: true, ..Registry::default() }
    }

    /// Returns all kinds of faults: Tribunal's, and then those of the definition.
    pub fn kinds(&self) -> impl Iterator<Item = FaultKind> {
        FaultKind::built_in().chain(self.custom.keys().map(|name| FaultKind::custom(name)))
    }

    /// Returns the kind with this name.
    ///
    /// # Errors
    /// If there is none.
    pub fn kind(&self, name: &str) -> Result<FaultKind, FaultError> {
        let name = typed::name(name);
        // The definition comes last, and wins: it may be older than a kind of the same name.
        match self.kinds().filter(|kind| kind.name() == name).last() {
            Some(kind) => Ok(kind),
            None if self.accepts_any_name && !name.is_empty() => Ok(FaultKind::custom(&name)),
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
        let (fault, trigger) = split_off(text, '@');
        let (name, words) = split_off(fault, ':');
        // A custom fault named `hold` hides the built-in kind, which a search still needs. A custom fault
        // cannot have the word `for=`, so that word identifies the built-in kind.
        let is_hold = name == FaultKind::Hold.name() && trigger.is_some() && fault.contains(":for=");
        let kind = if is_hold { FaultKind::Hold } else { self.kind(name)? };

        let when = match trigger {
            Some(trigger) => self.parse_trigger_of(fault, trigger).map(Some),
            None if kind == FaultKind::Hold => Ok(PlaceTrigger::named(ANY_PLACE).map(Trigger::Place)),
            None => Ok(None),
        };
        let requests = when.and_then(|when| self.parse_words(kind, words, when));
        requests.map_err(|why| FaultError::Invalid(format!("{text}: {why}")))
    }

    /// Reads the words between the kind of a fault and its trigger.
    fn parse_words(
        &self,
        kind: FaultKind,
        text: Option<&str>,
        when: Option<Trigger>,
    ) -> Result<Vec<Request>, String> {
        let usual_nodes = self.custom.get(kind.name()).filter(|words| !words.is_empty());
        let mut words = Words::new(Request { when, ..Request::any(kind) }, &self.roles);
        if let Some(text) = text {
            for word in text.split(':') {
                words.add(word)?;
            }
        }

        // A fault that waits for a trigger hits the node at which that happens.
        if when.is_none()
            && !words.has_nodes()
            && let Some(usual) = usual_nodes
        {
            for word in usual.split(':') {
                words.add(word)?;
            }
        }
        words.finish()
    }

    /// Parses the trigger of a fault. The error has advice if words of the fault follow the event, as in
    /// `kill@new-leader:one`.
    fn parse_trigger_of(&self, fault: &str, trigger: &str) -> Result<Trigger, String> {
        self.parse_trigger(trigger).map_err(|why| {
            let mut splits = trigger.match_indices(':').map(|(at, _)| trigger.split_at(at));
            match splits.find(|(event, _)| self.parse_trigger(event).is_ok()) {
                Some((event, words)) => format!("the event comes last; write {fault}{words}@{event}"),
                None => why,
            }
        })
    }

    /// Parses the text after `@`: a system call such as `before-sync`, a place in the code such as
    /// `function:flush`, an event such as `new-leader`, or a custom trigger.
    fn parse_trigger(&self, text: &str) -> Result<Trigger, String> {
        let name = typed::name(text);
        let is_custom = self.triggers.contains(&name);
        if !is_custom && let Some(call) = CallTrigger::named(&name) {
            return Ok(Trigger::Call(call));
        }

        let place = match text.split_once(':') {
            Some((kind, place)) => format!("{}:{}", typed::name(kind), place.trim()),
            None => name.clone(),
        };
        if !is_custom && let Some(at) = PlaceTrigger::named(&place) {
            return Ok(Trigger::Place(at));
        }

        // The name of a message comes from its protocol, so its spelling is not normalised.
        let event = if name.contains(':') { text.trim() } else { &name };
        match event.parse::<Trigger>() {
            Ok(event) => Ok(self.trigger(event)),
            Err(_) if self.accepts_any_name || is_custom => name.parse().map(Trigger::Log),
            Err(why) => {
                let calls = Access::ALL.map(|access| CallTrigger { access, nth: None }.to_string());
                let mut known = why;
                for name in calls.iter().chain(&self.triggers) {
                    let _ = write!(known, ", {name}");
                }
                let _ = write!(known, "; places: {ANY_PLACE}");
                for kind in PLACES_IN_CODE {
                    let _ = write!(known, ", {kind}:NAME");
                }
                Err(known)
            }
        }
    }

    /// Corrects a trigger that was read from an object or a table. These have custom triggers and system
    /// calls as messages of the same name.
    pub(crate) fn trigger(&self, written: Trigger) -> Trigger {
        let Trigger::Message(kind) = written else { return written };
        let name = kind.to_string();
        if self.triggers.contains(&name)
            && let Ok(custom) = name.parse()
        {
            return Trigger::Log(custom);
        }
        CallTrigger::named(&name).map_or(written, Trigger::Call)
    }

    /// Writes a request as [`Registry::parse`] reads it.
    pub fn print(&self, request: &Request) -> String {
        let intent = &request.intent;
        let mut text = intent.kind.to_string();

        // The variant is left out if the links imply it, because no other variant has links.
        let is_implied = intent.parameters.links().is_some()
            && intent
                .description
                .parameters
                .iter()
                .any(|parameter| parameter.unit == Unit::Links && parameter.only_variant().is_some());
        let main = intent.variant.and_then(|variant| variant.main);
        if !is_implied && let Some(variant) = intent.variant {
            let _ = write!(text, ":{}", variant.name);
            if let Some(main) = main
                && let Some(setting) = intent.parameters.get(main)
            {
                let _ = write!(text, "={}", values::print(main.unit, setting));
            }
        }

        if let Some(of) = &intent.of {
            let _ = match of.listed() {
                Some(listed) => write!(text, ":{}", nodes::print(listed, &self.roles)),
                None => write!(text, ":{of}"),
            };
        }

        // The main parameter was written with the variant, as in `drift=5`. The others follow the nodes.
        let others = intent
            .description
            .parameters
            .iter()
            .filter(|parameter| main.is_none_or(|main| main.name != parameter.name));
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
            let _ = write!(text, ":{}={}", words::WEIGHT, request.weight);
        }
        if let Some(range) = request.lasting {
            let _ = write!(text, ":{}={}", words::LASTING, values::print_durations(range));
        }
        text.push_str(&places::print(request));
        if let Some(trigger) = request.when {
            let _ = write!(text, "@{trigger}");
        }
        text
    }
}

/// Returns the text before the first separator, and the text after it if there is one.
fn split_off(text: &str, separator: char) -> (&str, Option<&str>) {
    match text.split_once(separator) {
        Some((before, after)) => (before, Some(after)),
        None => (text, None),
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

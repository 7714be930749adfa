//! Reads the words that follow the kind of a fault.
//!
//! The words of `kill:loop:primaries:times=3` are `loop`, `primaries` and `times=3`. A word with `=` sets a
//! parameter, and a word with `/` names links. Any other word is a variant, a list of nodes or roles, or a
//! selector. A list together with a selector, as in `kill:db:one`, yields one request for each choice of
//! nodes.

use super::{nodes, places, values};
use crate::description::Variant;
use crate::intent::Intent;
use crate::parameters::{Links, Parameter, Setting, Unit};
use crate::request::Request;
use crate::{NamedEnd, Selector};
use cluster::Roles;
use history::{NodeId, typed};

/// The parameters that every fault has.
pub const WEIGHT: &str = "weight";
pub const LASTING: &str = "lasting";

/// A request while its words are read. They may come in any order.
pub struct Words<'r> {
    request: Request,
    roles: &'r Roles,
    /// The nodes that a word has listed, by their roles, names or numbers.
    listed: Option<Vec<NamedEnd>>,
    /// The rule that chooses among them, or among all nodes.
    rule: Option<Selector>,
    /// The parameters that were given.
    given: Vec<String>,
}

impl<'r> Words<'r> {
    pub fn new(request: Request, roles: &'r Roles) -> Words<'r> {
        Words { request, roles, listed: None, rule: None, given: Vec::new() }
    }

    /// Returns whether a word has chosen nodes.
    pub fn has_nodes(&self) -> bool {
        self.listed.is_some() || self.rule.is_some()
    }

    pub fn add(&mut self, word: &str) -> Result<(), String> {
        if let Some((name, value)) = word.split_once('=') {
            return self.add_value(&typed::name(name), value.trim());
        }

        let word = typed::name(word);
        let description = self.request.intent.description;
        let of_links = description.parameters.iter().find(|parameter| parameter.unit == Unit::Links);
        if word.contains('/')
            && let Some(parameter) = of_links
        {
            let one_way = nodes::parse_links(&word, self.roles)?;
            if one_way.iter().any(|(from, to)| from == to) {
                return Err("a node cannot be on both sides".to_owned());
            }
            return self.add_links(parameter, nodes::both_ways(&one_way));
        }

        match (description.variant(&word), nodes::parse(&word, self.roles)) {
            (Some(_), Some(_)) => {
                Err(format!("{word} is both a variant of this fault and a role; rename the role"))
            }
            (Some(variant), None) => self.set_variant(variant),
            (None, Some(ends)) => self.set_listed(&word, ends),
            (None, None) => self.set_rule(&word),
        }
    }

    /// Reads `name=value`. The name is that of a parameter, or that of a variant whose main parameter
    /// follows.
    fn add_value(&mut self, name: &str, value: &str) -> Result<(), String> {
        let description = self.request.intent.description;
        let with_main = description.variant(name).and_then(|variant| Some((variant, variant.main?)));

        // A name can be both, as in packets:loss=20% and packets:loss=append.
        let is_number =
            value.starts_with(|c: char| c.is_ascii_digit() || "-.".contains(c)) || value == values::TRUE;
        let parameter = match (description.parameter(name), with_main) {
            (Some(parameter), main) if is_number || main.is_none() => parameter,
            (_, Some((variant, main))) => {
                self.set_variant(variant)?;
                main
            }
            _ => return self.add_common(name, value),
        };

        if parameter.unit == Unit::Links {
            return self.add_links(parameter, nodes::parse_links(value, self.roles)?);
        }
        self.note_given(parameter.name)?;
        self.request.intent.parameters.set(parameter, values::parse(parameter, value)?);
        Ok(())
    }

    /// Reads a parameter that every fault has.
    fn add_common(&mut self, name: &str, value: &str) -> Result<(), String> {
        match name {
            WEIGHT => {
                let weight = typed::whole_number(value).and_then(|weight| u32::try_from(weight).ok());
                self.request.weight =
                    weight.ok_or_else(|| format!("{value:?} is no weight: use a whole number"))?;
            }
            LASTING => self.request.lasting = Some(values::parse_durations(value)?),
            _ if places::WORDS.contains(&name) => places::read(&mut self.request, name, value)?,
            _ => {
                let Intent { kind, description, .. } = &self.request.intent;
                let known: Vec<&str> = description
                    .parameters
                    .iter()
                    .map(|parameter| parameter.name)
                    .chain([WEIGHT, LASTING])
                    .collect();
                return Err(format!("unknown parameter {name:?} of {kind}; known: {}", known.join(", ")));
            }
        }
        self.note_given(name)
    }

    fn note_given(&mut self, name: &str) -> Result<(), String> {
        if self.given.iter().any(|given| given == name) {
            return Err(format!("{name} is given twice; keep one"));
        }
        self.given.push(name.to_owned());
        Ok(())
    }

    /// Adds links to those of earlier words. They imply their variant, if only one has links.
    fn add_links(&mut self, parameter: &Parameter, mut links: Links) -> Result<(), String> {
        let implied = parameter.only_variant().and_then(|name| self.request.intent.description.variant(name));
        if let Some(variant) = implied {
            self.set_variant(variant)?;
        }

        let parameters = &mut self.request.intent.parameters;
        links.extend(parameters.links().into_iter().flatten());
        parameters.set(parameter, Setting::Links(links));
        Ok(())
    }

    fn set_variant(&mut self, variant: &'static Variant) -> Result<(), String> {
        let Intent { kind, variant: set, .. } = &mut self.request.intent;
        match set.replace(variant).filter(|before| *before != variant) {
            None => Ok(()),
            Some(Variant { name: before, .. }) => {
                let name = variant.name;
                Err(format!(
                    "{before} and {name} are two variants; list them as two faults, such as {kind}:{before},{kind}:{name}"
                ))
            }
        }
    }

    fn set_listed(&mut self, word: &str, listed: Vec<NamedEnd>) -> Result<(), String> {
        if listed.contains(&NamedEnd::Clients) {
            let why =
                "the clients are no node; they can be one side of a partition, as in partition:clients/n1";
            return Err(why.to_owned());
        }
        match self.listed.replace(listed) {
            None => Ok(()),
            Some(before) => Err(two_selectors(&nodes::print(before, self.roles), word)),
        }
    }

    fn set_rule(&mut self, word: &str) -> Result<(), String> {
        let rule = word.parse().map_err(|why| self.unknown(word, why))?;
        match self.rule.replace(rule) {
            None => Ok(()),
            Some(before) => Err(two_selectors(&before, word)),
        }
    }

    /// Returns the error for a word that means nothing. `no_selector` lists the selectors.
    fn unknown(&self, word: &str, no_selector: String) -> String {
        let Intent { kind, description, .. } = &self.request.intent;
        let variants: Vec<&str> = description.variants.iter().map(|variant| variant.name).collect();
        match (self.roles.is_empty(), variants.is_empty()) {
            (false, _) => nodes::unknown(word, self.roles),
            (true, true) => no_selector,
            (true, false) => format!(
                "unknown variant {word:?} of {kind}; known: {}; and {no_selector}",
                variants.join(", ")
            ),
        }
    }

    /// Returns the request for each choice of nodes.
    pub fn finish(self) -> Result<Vec<Request>, String> {
        let choices = match (self.listed, self.rule) {
            (Some(listed), Some(rule)) => {
                // The number of nodes behind a relative name is not known yet.
                let numbered: Option<Vec<NodeId>> = listed.iter().map(|named| named.node()).collect();
                let Some((numbered, count)) = numbered.zip(rule.size_among(listed.len())) else {
                    return Err(two_selectors(&nodes::print(listed, self.roles), &rule));
                };
                nodes::choices(&numbered, count)?
                    .into_iter()
                    .map(|nodes| Some(Selector::These(nodes)))
                    .collect()
            }
            (listed, rule) => vec![listed.map(Selector::listing).or(rule)],
        };

        let mut requests = Vec::new();
        for of in choices {
            let request =
                Request { intent: Intent { of, ..self.request.intent.clone() }, ..self.request.clone() };
            request.check()?;
            places::check(&request)?;
            requests.push(request);
        }
        Ok(requests)
    }
}

fn two_selectors(one: &impl std::fmt::Display, other: impl std::fmt::Display) -> String {
    format!("{one} and {other} are two selectors; choose one")
}

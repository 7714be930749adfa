//! Requests: the faults that a user wants, before the seed has chosen their times and details.

use crate::description::Draw;
use crate::intent::Intent;
use crate::{DurationRange, Selector};
use history::wording::joined;
use history::{FaultKind, MessageKind, Rng, Trigger};
use std::time::Duration;

/// The time for which a series is drawn if nothing says when it is repaired.
const USUAL_DURATION: Duration = Duration::from_secs(5);

/// A fault that the user has requested, such as `kill:primaries@started`.
#[derive(Debug, Clone, PartialEq)]
pub struct Request {
    /// The fault. What it leaves open is drawn for each injection.
    pub intent: Intent,
    /// What it waits for; `None` to inject it at a random time. Its nodes are by default the one at which
    /// that happens.
    pub when: Option<Trigger>,
    /// How often it is injected, relative to the others; at least 1.
    pub weight: u32,
    /// Its duration; `None` for the one that applies to all faults.
    pub lasting: Option<DurationRange>,
}

impl From<Intent> for Request {
    fn from(intent: Intent) -> Request {
        Request { intent, when: None, weight: 1, lasting: None }
    }
}

impl Request {
    /// Requests any fault of a kind.
    pub fn any(kind: FaultKind) -> Request {
        Intent::new(kind).into()
    }

    /// Returns the same request, which waits for a trigger.
    #[must_use]
    pub fn at(self, trigger: Trigger) -> Request {
        Request { when: Some(trigger), ..self }
    }

    /// Returns whether this fault selects leaders or waits for a new one.
    pub fn needs_leader(&self) -> bool {
        self.intent.of == Some(Selector::Primaries)
            || self.intent.has_relative_nodes()
            || self.when == Some(Trigger::NewLeader)
    }

    /// Returns whether it has a weight or a duration of its own, which only faults that are drawn one by one
    /// can follow.
    pub fn has_own_timing(&self) -> bool {
        self.weight != 1 || self.lasting.is_some()
    }

    /// Returns the kinds of messages that this fault waits for or affects.
    pub fn messages(&self) -> impl Iterator<Item = MessageKind> + use<> {
        let awaited = if let Some(Trigger::Message(kind)) = self.when { Some(kind) } else { None };
        awaited.into_iter().chain(self.intent.parameters.message())
    }

    /// Checks that a cluster distinguishes the kinds of messages that this fault waits for or affects.
    ///
    /// # Errors
    /// If it does not, with the kinds that it knows.
    pub fn check_messages(&self, known: &[MessageKind]) -> Result<(), String> {
        let Some(unknown) = self.messages().find(|kind| !known.contains(kind)) else { return Ok(()) };
        if known.is_empty() {
            return Err("only the simulator distinguishes messages; use --on sim".to_owned());
        }

        Err(format!("this system has no message \"{unknown}\"; known: {}", joined(known, ", ")))
    }

    /// Checks that the parts of the request fit together.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.check_selector_and_weight()?;

        let Intent { description, parameters, .. } = &self.intent;
        let variant = self.intent.variant_name();

        let mut given = description.parameters.iter().filter(|parameter| parameters.get(parameter).is_some());
        if let Some(parameter) = given.find(|parameter| !parameter.variants.contains(&variant)) {
            let others: Vec<String> = parameter.variants.iter().map(|other| self.name_with(other)).collect();
            let name = parameter.name;
            let this = self.name_with(variant);
            return Err(format!(
                "{name} does not apply to {this}: remove it, or use {}",
                others.join(" or ")
            ));
        }

        (description.check)(&self.intent)
    }

    pub(crate) fn check_selector_and_weight(&self) -> Result<(), String> {
        let of = &self.intent.of;
        let variant = self.intent.variant_name();
        if !self.intent.takes_nodes()
            && let Some(of) = of
        {
            return Err(format!("the variant {variant} takes no selector of nodes: remove \"{of}\""));
        }
        if *of == Some(Selector::Subject) && self.when.is_none() {
            return Err("the selector subject needs an event to wait for, such as @new-leader".to_owned());
        }
        if self.weight == 0 {
            return Err("a fault of weight 0 would never be injected; remove it".to_owned());
        }
        Ok(())
    }

    /// Returns the kind of this fault with a variant, as the notation writes them.
    fn name_with(&self, variant: &str) -> String {
        let kind = &self.intent.kind;
        if variant.is_empty() { kind.to_string() } else { format!("{kind}:{variant}") }
    }

    /// Draws an intent that takes effect in any cluster, for a fault that lasts until the user repairs it.
    pub fn draw_once(&self, rng: &mut Rng) -> Intent {
        self.draw(true, USUAL_DURATION, rng)
    }

    /// Draws what the request leaves open, for a fault of the duration `lasting`. With `is_sure`, the fault
    /// must take effect in any cluster, so it may need neither a leader nor a minority. A plan sets `is_sure`
    /// for the first fault of each request, so that every requested fault is tried at least once.
    pub(crate) fn draw(&self, is_sure: bool, lasting: Duration, rng: &mut Rng) -> Intent {
        let chosen = match &self.intent.of {
            None if self.when.is_some() => Some(Selector::Subject),
            given => given.clone(),
        };
        let is_open = chosen.is_none();
        let of = chosen.unwrap_or_else(|| if is_sure { Selector::One } else { draw_selector(rng) });

        // A fault that waits for an event is injected once, unless a series was requested.
        let may_repeat = !is_sure && self.when.is_none() && lasting >= Duration::from_secs(1);
        let draw = Draw { given: &self.intent, of, is_open, is_sure, may_repeat, lasting };
        (self.intent.description.draw)(&draw, rng)
    }

    /// Returns an intent that is likely to cause the event for which this request waits, if a fault of the
    /// same kind can.
    pub(crate) fn provocation(&self) -> Option<Intent> {
        (self.intent.description.provoke)(&self.intent, self.when?)
    }
}

/// Draws the nodes of a fault that names none. The leader is the most frequent choice, at 40%.
fn draw_selector(rng: &mut Rng) -> Selector {
    match rng.below(10) {
        0..=1 => Selector::One,
        2..=5 => Selector::Primaries,
        6..=7 => Selector::Minority,
        8 => Selector::Majority,
        _ => Selector::All,
    }
}

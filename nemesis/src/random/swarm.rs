//! Swarm testing: a different mix of faults for each run.
//!
//! Some bugs show only in the absence of some fault: with all faults enabled, partitions may never heal long
//! enough, or one fault may hide another. Runs that each omit some faults find more, and more different, bugs
//! (Groce, Zhang, Eide, Chen, Regehr: *Swarm Testing*, ISSTA 2012, section 2).

use crate::description::{Effect, Variant};
use crate::faults::packets::ONLY;
use crate::parameters::Setting;
use crate::request::Request;
use crate::schedule::{Schedule, normalized};
use history::{FaultKind, MessageKind, Rng, Trigger};
use std::time::Duration;

/// Cluster sizes to draw from: mostly odd, as in practice. In the smallest, one node's mistake decides a
/// majority.
const SIZES: [u16; 16] = [3, 3, 3, 3, 3, 3, 3, 5, 5, 5, 5, 4, 4, 6, 7, 7];

/// Draws the number of nodes for a run with `--swarm`, which gives each seed another cluster and other
/// faults: 3 to 7, most often 3.
pub fn swarm_size(rng: &Rng) -> u16 {
    let mut rng = rng.split("swarm size");
    rng.pick(&SIZES).copied().unwrap_or(3)
}

/// Draws the approximate duration of faults for a run with `--swarm`: between 1/16 and twice `usual`, the
/// duration in runs without this option.
pub fn swarm_interval(usual: Duration, rng: &Rng) -> Duration {
    // The factor is one of 2, 1, 1/2, 1/4, 1/8 and 1/16.
    let interval = usual * 2 / (1 << rng.split("swarm interval").below(6));
    // The command that repeats the run has whole milliseconds.
    Duration::from_millis(interval.as_millis() as u64)
}

impl Schedule {
    /// Draws the faults for a run with `--swarm`, which gives each seed other faults: about half of the
    /// requested ones, at least one, and half of these limited to one variant. In half of the runs, one of
    /// them also hits nodes at critical moments, such as an election, and in half, some faults begin at the
    /// same instant (the order `together`). `messages` are the kinds of messages that the cluster
    /// distinguishes, if any: their arrival is such a moment, too, and half of the link faults are
    /// accompanied by one that affects only one kind.
    #[must_use]
    pub fn swarm(mut self, messages: &[MessageKind], rng: &Rng) -> Schedule {
        let mut rng = rng.split("swarm faults");
        let mut faults = some_of(self.faults, &mut rng);

        let critical = at_critical_moments(&faults, messages, &mut rng);
        let has_any_link_fault = faults.contains(&Request::any(FaultKind::Packets));
        for request in &mut faults {
            limit_to_variant(request, &mut rng);
        }

        if let Some(request) = rng.pick(&critical)
            && rng.coin(0.5)
        {
            faults.push(request.clone());
        }
        if has_any_link_fault
            && rng.coin(0.5)
            && let Some(request) = of_one_kind_of_message(messages, &mut rng)
        {
            faults.push(request);
        }

        self.faults = normalized(faults);
        // These orders decide themselves which faults meet.
        self.order.together |= rng.coin(0.5) && !self.order.rounds && !self.order.sparse;
        self
    }
}

pub(super) fn damages_data(request: &Request) -> bool {
    request.intent.effect() == Effect::Data
}

/// Returns about half of the requests, but at least one, sorted by kind.
fn some_of(mut requests: Vec<Request>, rng: &mut Rng) -> Vec<Request> {
    rng.shuffle(&mut requests);
    requests.sort_by_key(damages_data);

    // The fallback if no request is drawn. The sort makes it one that damages no data, if possible.
    let first = requests.first().cloned();
    requests.retain(|request| rng.coin(request.intent.description.swarm_share));
    if requests.is_empty()
        && let Some(first) = first
    {
        requests.push(first);
    }
    requests.sort_by_key(|request| request.intent.kind);

    // A node with damaged data stays down. So no other can be spared, and a fault of that node would have no
    // effect.
    if requests.iter().any(damages_data) {
        requests.retain(|request| {
            matches!(request.intent.effect(), Effect::Data | Effect::Partition | Effect::Network)
        });
    }
    requests
}

/// Returns copies of the faults that wait until a node has just become leader, or has just started. Such a
/// node has yet to take over or recover its state, and random timing rarely hits that moment. If the cluster
/// distinguishes `messages`, each copy gets a second one that waits for a random kind of message.
fn at_critical_moments(requests: &[Request], messages: &[MessageKind], rng: &mut Rng) -> Vec<Request> {
    let mut at_events = Vec::new();
    for request in requests {
        let is_open =
            request.intent.of.is_none() && request.when.is_none() && request.intent.variant.is_none();
        if is_open {
            let triggers = request.intent.description.swarm_triggers.iter();
            at_events.extend(triggers.map(|trigger| request.clone().at(*trigger)));
        }
    }

    let mut at_messages = Vec::new();
    for request in &at_events {
        if let Some(kind) = rng.pick(messages) {
            at_messages.push(request.clone().at(Trigger::Message(*kind)));
        }
    }
    [at_events, at_messages].concat()
}

/// With a probability of one half, restricts a fault to one random variant. A fault for which the user has
/// given a variant or parameters is not changed.
fn limit_to_variant(request: &mut Request, rng: &mut Rng) {
    let intent = &mut request.intent;
    if intent.variant.is_none() && intent.parameters.is_empty() && rng.coin(0.5) {
        let variants: Vec<&Variant> = intent
            .description
            .variants
            .iter()
            .filter(|variant| variant.is_in_swarms && (intent.of.is_none() || variant.takes_nodes))
            .collect();
        intent.variant = rng.pick(&variants).copied();
    }
}

/// Returns a link fault of one variant and one kind of messages.
fn of_one_kind_of_message(messages: &[MessageKind], rng: &mut Rng) -> Option<Request> {
    let only = Setting::Message(*rng.pick(messages)?);
    let variant = rng.pick(&["loss", "delay", "duplicate", "reorder", "hold"])?;
    Some(Request::any(FaultKind::Packets).intent.variant(variant).with(&ONLY, only).into())
}

//! The part of `--swarm` that provokes races between faults and the system's timeouts.
//!
//! Most bugs of replication need several leaders in a row, each of which fails before it has repaired the
//! logs of the others.

use super::swarm::damages_data;
use crate::Selector;
use crate::description::{Effect, FaultType};
use crate::faults::clock::{CLOCK, RATE};
use crate::faults::members::MEMBERS;
use crate::faults::packets::{LOSS, ONLY, PACKETS};
use crate::faults::partition::{EVERY, PARTITION};
use crate::faults::processes::{CRASH, KILL, PAUSE};
use crate::intent::Intent;
use crate::parameters::Setting;
use crate::request::Request;
use crate::schedule::{Order, Schedule, normalized};
use history::internal::Trigger;
use history::{MessageKind, Rng};
use std::time::Duration;

/// Faults that follow each other faster than this make a storm: they are there to depose leaders.
const STORM: Duration = Duration::from_millis(250);

/// The share of duels among the storms that can have them.
const DUELS: f64 = 0.5;

/// The rates of clocks that are far too slow or too fast, in parts per million.
const WILD_RATES: [i64; 2] = [200_000, 5_000_000];

/// The rate of the clock of a simulated leader that is to miss its timeouts for a whole round, as in a
/// suspended virtual machine.
const STALLED_RATE: i64 = 50_000;

/// The partitions of rounds. Each leaves a majority that can elect another leader.
const SPLITS: [(&str, Selector); 3] =
    [("isolate", Selector::Primaries), ("halves", Selector::All), ("isolate", Selector::Minority)];

/// The faults with which a run may end, so that the final reads reach recovered state, or that of another
/// node.
const ENDINGS: [(&FaultType, Selector); 3] =
    [(&KILL, Selector::All), (&CRASH, Selector::All), (&PAUSE, Selector::Primaries)];

/// A swarm while it is made harsher.
struct Races<'s> {
    requested: &'s Schedule,
    faults: Vec<Request>,
    /// Whether the nodes are real processes, which take seconds to recover.
    is_real: bool,
    is_storm: bool,
    has_rounds: bool,
    rng: Rng,
}

impl Schedule {
    /// Draws the faults of one run by the rules that [`swarm_races`](crate::swarm_races) describes.
    #[must_use]
    pub fn swarm_with_races(&self, messages: &[MessageKind], is_real: bool, rng: &Rng) -> Schedule {
        let swarm = self.clone().swarm(messages, rng);
        let mut rng = rng.split("swarm races");
        let has_damage = swarm.faults.iter().any(damages_data);
        let is_storm = self.interval < STORM && self.has_any(&PARTITION);

        let Order { together, streaks, sparse, duels, .. } = self.order;
        let has_given_order =
            together || streaks || sparse || duels || self.faults.iter().any(Request::has_own_timing);

        // In a larger cluster, one restart cannot give a deposed leader its majority back.
        let mut of_leaders = rng.split("leaders");
        let may_duel = is_storm && self.nodes == 3 && !has_given_order && self.order == Order::default();
        if may_duel
            && of_leaders.coin(DUELS)
            && let Some(duel_swarm) = self.swarm_of_duels(messages, &mut of_leaders)
        {
            return duel_swarm;
        }

        let may_have_rounds = self.has_any(&PARTITION) && !has_given_order && !has_damage;
        let has_rounds = self.order.rounds || rng.coin(if is_storm { 0.8 } else { 0.25 }) && may_have_rounds;

        let mut races = Races { requested: self, faults: swarm.faults, is_real, is_storm, has_rounds, rng };
        races.depose_leaders();
        races.upset_clocks();
        races.hinder_recovery(messages);
        let Races { faults, mut rng, .. } = races;

        let mut order = Order {
            together: swarm.order.together && !has_rounds && !duels,
            rounds: has_rounds,
            ..self.order
        };
        order.streaks |= rng.coin(0.3) && !has_rounds && !duels;
        order.paced |= rng.coin(if is_real { 0.7 } else { 0.3 }) && !is_storm;

        // Other runs have many leaders anyway, or too little time for each node to be elected.
        let has_cuts = faults.iter().any(|request| request.intent.effect() == Effect::Partition);
        let may_tour = has_cuts && !(is_real || is_storm || has_rounds || has_damage || order.paced);
        order.tour |= may_tour && self.nodes >= 3 && of_leaders.coin(0.7);

        let mut last = swarm.last;
        let ending = rng.pick(&ENDINGS).cloned().filter(|(kind, _)| rng.coin(0.6) && self.has_any(kind));
        // Paced faults are postponed beyond the end, and a node with damaged data would not start again.
        if last.is_empty()
            && !order.paced
            && !has_damage
            && let Some((kind, of)) = ending
        {
            last.push(Request::from(Intent::new(kind).of(of)));
        }
        Schedule { faults: normalized(faults), last, order, ..swarm }
    }

    /// Returns whether a kind is requested without limits, so that any fault of it may be added.
    pub(super) fn has_any(&self, kind: &'static FaultType) -> bool {
        self.faults.contains(&Request::any(kind))
    }
}

impl Races<'_> {
    /// Adds partitions and changes of members, and makes room for them.
    fn depose_leaders(&mut self) {
        let has_rounds = self.has_rounds;
        let may_cut = self.requested.has_any(&PARTITION);
        let rng = &mut self.rng;
        if (self.is_storm || has_rounds) && may_cut {
            // With all of them, there would hardly ever be a leader.
            let share = if has_rounds { 0.4 } else { 0.6 };
            self.faults.retain(|request| {
                matches!(request.intent.effect(), Effect::Members | Effect::Data) || rng.coin(share)
            });
        }

        if self.is_storm && (!has_rounds || rng.coin(0.3)) {
            self.faults.push(Request::any(&PARTITION).at(Trigger::NewLeader));
        }
        if has_rounds && may_cut {
            self.faults
                .extend(SPLITS.map(|(variant, of)| Intent::new(&PARTITION).variant(variant).of(of).into()));
        }
        if has_rounds && self.requested.has_any(&MEMBERS) && rng.coin(0.6) {
            replace(&mut self.faults, [Intent::new(&MEMBERS)]);
        }

        if rng.coin(if has_rounds { 0.1 } else { 0.3 }) && may_cut {
            let shortest =
                if self.is_real { 500 } else { self.requested.interval.as_millis().clamp(10, 150) as i64 };
            self.faults
                .push(Intent::new(&PARTITION).variant("flap").with(&EVERY, shortest << rng.below(2)).into());
        }
    }

    /// Adds restarts to rounds, or the loss of all messages of a kind. Leaders may then be elected, but
    /// cannot repair the other logs.
    fn hinder_recovery(&mut self, messages: &[MessageKind]) {
        let requested = self.requested;
        let mut rng = self.rng.split("recovery");
        if !self.has_rounds || !self.is_storm {
            return;
        }

        if requested.has_any(&KILL) && rng.coin(0.35) {
            replace(&mut self.faults, [Intent::new(&KILL).variant("restart")]);
        }

        if requested.has_any(&PACKETS) && rng.coin(0.35) {
            let loss = Intent::new(&PACKETS).of(Selector::All).with(&LOSS, 1000);
            for kind in messages {
                if rng.coin(0.5) {
                    self.faults.push(loss.clone().with(&ONLY, Setting::Message(*kind)).into());
                }
            }
        }
    }

    /// Lets clocks run far too fast or slow: in rounds that of the leader, and otherwise any.
    fn upset_clocks(&mut self) {
        let may_change = self.requested.has_any(&CLOCK);
        let rng = &mut self.rng;
        let has_clocks = self.faults.iter().any(|request| request.intent.effect() == Effect::Clocks);

        if self.has_rounds && may_change && rng.coin(0.75) {
            let rate = if self.is_real || rng.coin(0.3) { WILD_RATES[0] } else { STALLED_RATE };
            replace(&mut self.faults, [drift(rate).of(Selector::Primaries)]);
        } else if rng.coin(0.5) && may_change && has_clocks {
            replace(&mut self.faults, WILD_RATES.map(drift));
        }
    }
}

fn drift(rate_ppm: i64) -> Intent {
    Intent::new(&CLOCK).variant("drift").with(&RATE, rate_ppm)
}

/// Replaces all faults of the kind of these.
fn replace<const N: usize>(faults: &mut Vec<Request>, by: [Intent; N]) {
    faults.retain(|request| request.intent.kind != by[0].kind);
    faults.extend(by.map(Request::from));
}

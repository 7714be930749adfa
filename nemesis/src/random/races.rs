//! The part of `--swarm` that provokes races between faults and the system's timeouts.
//!
//! Most bugs of replication need several leaders in a row, each of which fails before it has repaired the
//! logs of the others.
//!
//! A *swarm* is the random subset of the requested faults that one run gets (`swarm.rs`). This file makes
//! some swarms harsher, by random choices. It adds a fault only if the user has requested that kind without
//! restrictions (`partition`, but not `partition:halves`). The terms are:
//!
//! - A *storm* is a run with partitions in which faults follow each other within 250 ms on average.
//! - In *rounds*, faults of all kinds begin and end together (`rounds.rs`).
//! - In a *duel*, a deposed leader returns before its successor does (`duels.rs`).
//! - A *tour* makes each node the leader in turn at the end of the run (`tour.rs`).
//! - *Paced* faults wait until the system has recovered, and a *streak* repeats one fault a few times.

use super::swarm::damages_data;
use crate::Selector;
use crate::description::Effect;
use crate::faults::clock::RATE;
use crate::faults::packets::{LOSS, ONLY};
use crate::faults::partition::EVERY;
use crate::intent::Intent;
use crate::parameters::Setting;
use crate::request::Request;
use crate::schedule::{Order, Schedule, normalized};
use history::{FaultKind, MessageKind, Rng, Trigger};
use std::time::Duration;

/// A run with partitions is a storm if its fault interval is shorter than this. The faults of a storm serve
/// to depose leaders.
const STORM_INTERVAL: Duration = Duration::from_millis(250);

/// The probability that a storm consists of duels, if it meets the conditions for them.
const DUEL_SHARE: f64 = 0.5;

/// The rates of a far too slow and a far too fast clock, in parts per million: 0.2 and 5 times real time.
const WILD_RATES: [i64; 2] = [200_000, 5_000_000];

/// The rate of the clock of a simulated leader that is to miss its timeouts for a whole round, as in a
/// suspended virtual machine.
const STALLED_RATE: i64 = 50_000;

/// The partitions that rounds use, as variant and selector. Each leaves a majority that can elect a leader.
const ROUND_PARTITIONS: [(&str, Selector); 3] =
    [("isolate", Selector::Primaries), ("halves", Selector::All), ("isolate", Selector::Minority)];

/// The faults with which a run may end. The final reads then see state that was recovered after a restart, or
/// the state of another node than the last leader.
const ENDINGS: [(FaultKind, Selector); 3] = [
    (FaultKind::Kill, Selector::All),
    (FaultKind::Crash, Selector::All),
    (FaultKind::Pause, Selector::Primaries),
];

/// The faults of a swarm while they are made harsher.
struct Races<'s> {
    /// All that the user has requested. It decides which kinds of faults may be added.
    requested: &'s Schedule,
    /// The faults of this run so far.
    faults: Vec<Request>,
    /// Whether the nodes are real processes, which take seconds to recover.
    is_real: bool,
    is_storm: bool,
    has_rounds: bool,
    rng: Rng,
}

impl Schedule {
    /// Draws the faults of one run like [`Schedule::swarm`], and then makes some runs harsher: faults come in
    /// rounds or streaks, new leaders are isolated, links flap, clocks run far too fast or slow, or all nodes
    /// restart at the end. Only kinds that are requested without limits are added. `is_real` is whether the
    /// nodes are real processes, which take seconds to recover.
    #[must_use]
    pub fn swarm_with_races(&self, messages: &[MessageKind], is_real: bool, rng: &Rng) -> Schedule {
        let swarm = self.clone().swarm(messages, rng);
        let mut rng = rng.split("swarm races");
        let has_damage = swarm.faults.iter().any(damages_data);
        let is_storm = self.interval < STORM_INTERVAL && self.has_any(FaultKind::Partition);

        // If the user has chosen an order or a timing of faults, no rounds or duels are added.
        let Order { together, streaks, sparse, duels, .. } = self.order;
        let has_given_order =
            together || streaks || sparse || duels || self.faults.iter().any(Request::has_own_timing);

        // Duels replace the whole swarm. They need exactly three nodes: in a larger cluster, one restart
        // cannot give a deposed leader its majority back.
        let mut leader_rng = rng.split("leaders");
        let may_duel = is_storm && self.nodes == 3 && !has_given_order && self.order == Order::default();
        if may_duel
            && leader_rng.coin(DUEL_SHARE)
            && let Some(duel_swarm) = self.swarm_of_duels(messages, &mut leader_rng)
        {
            return duel_swarm;
        }

        // Rounds are used if the user has requested them, and otherwise in most storms and a quarter of the
        // other runs that allow them.
        let may_have_rounds = self.has_any(FaultKind::Partition) && !has_given_order && !has_damage;
        let has_rounds = self.order.rounds || rng.coin(if is_storm { 0.8 } else { 0.25 }) && may_have_rounds;

        let mut races = Races { requested: self, faults: swarm.faults, is_real, is_storm, has_rounds, rng };
        races.depose_leaders();
        races.distort_clock_rates();
        races.hinder_recovery(messages);
        let Races { faults, mut rng, .. } = races;

        // Choose how the faults follow each other. Rounds and duels exclude `together` and `streaks`.
        let mut order = Order {
            together: swarm.order.together && !has_rounds && !duels,
            rounds: has_rounds,
            ..self.order
        };
        order.streaks |= rng.coin(0.3) && !has_rounds && !duels;
        order.paced |= rng.coin(if is_real { 0.7 } else { 0.3 }) && !is_storm;

        // Add a tour to some calm simulated runs. The other runs have many leaders anyway, or too little time
        // for each node to be elected.
        let has_partitions = faults.iter().any(|request| request.intent.effect() == Effect::Partition);
        let may_tour = has_partitions && !(is_real || is_storm || has_rounds || has_damage || order.paced);
        order.tour |= may_tour && self.nodes >= 3 && leader_rng.coin(0.7);

        // Perhaps end the run with one of `ENDINGS`.
        let mut last = swarm.last;
        let ending = rng.pick(&ENDINGS).cloned().filter(|(kind, _)| rng.coin(0.6) && self.has_any(*kind));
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

    /// Returns whether the user has requested this kind of fault without a variant, nodes, parameters,
    /// trigger or timing. Any fault of the kind may then be added.
    pub(super) fn has_any(&self, kind: FaultKind) -> bool {
        self.faults.contains(&Request::any(kind))
    }
}

impl Races<'_> {
    /// Adds partitions and membership changes that depose leaders, and drops some other faults to make room.
    fn depose_leaders(&mut self) {
        let has_rounds = self.has_rounds;
        let may_partition = self.requested.has_any(FaultKind::Partition);
        let rng = &mut self.rng;
        if (self.is_storm || has_rounds) && may_partition {
            // Keep only a share of the faults. With all of them, there would hardly ever be a leader.
            let share = if has_rounds { 0.4 } else { 0.6 };
            self.faults.retain(|request| {
                matches!(request.intent.effect(), Effect::Members | Effect::Data) || rng.coin(share)
            });
        }

        // Partition each leader as soon as it is elected.
        if self.is_storm && (!has_rounds || rng.coin(0.3)) {
            self.faults.push(Request::any(FaultKind::Partition).at(Trigger::NewLeader));
        }
        if has_rounds && may_partition {
            self.faults.extend(
                ROUND_PARTITIONS
                    .map(|(variant, of)| Intent::new(FaultKind::Partition).variant(variant).of(of).into()),
            );
        }
        if has_rounds && self.requested.has_any(FaultKind::Members) && rng.coin(0.6) {
            replace_kind(&mut self.faults, [Intent::new(FaultKind::Members)]);
        }

        // Add a flapping partition. Its period is `shortest` milliseconds, or twice that.
        if rng.coin(if has_rounds { 0.1 } else { 0.3 }) && may_partition {
            let shortest =
                if self.is_real { 500 } else { self.requested.interval.as_millis().clamp(10, 150) as i64 };
            self.faults.push(
                Intent::new(FaultKind::Partition)
                    .variant("flap")
                    .with(&EVERY, shortest << rng.below(2))
                    .into(),
            );
        }
    }

    /// In a storm with rounds, perhaps adds restarts, and the loss of all messages of some kinds. Leaders may
    /// then be elected, but cannot repair the logs of their followers.
    fn hinder_recovery(&mut self, messages: &[MessageKind]) {
        let requested = self.requested;
        let mut rng = self.rng.split("recovery");
        if !self.has_rounds || !self.is_storm {
            return;
        }

        if requested.has_any(FaultKind::Kill) && rng.coin(0.35) {
            replace_kind(&mut self.faults, [Intent::new(FaultKind::Kill).variant("restart")]);
        }

        if requested.has_any(FaultKind::Packets) && rng.coin(0.35) {
            // The loss is in thousandths, so every message of a chosen kind is lost.
            let loss = Intent::new(FaultKind::Packets).of(Selector::All).with(&LOSS, 1000);
            for kind in messages {
                if rng.coin(0.5) {
                    self.faults.push(loss.clone().with(&ONLY, Setting::Message(*kind)).into());
                }
            }
        }
    }

    /// Perhaps replaces the clock faults by extreme drift. In rounds, the leader's clock becomes slow.
    /// Otherwise any node's clock becomes far too slow or too fast.
    fn distort_clock_rates(&mut self) {
        let may_change = self.requested.has_any(FaultKind::Clock);
        let rng = &mut self.rng;
        let has_clocks = self.faults.iter().any(|request| request.intent.effect() == Effect::Clocks);

        if self.has_rounds && may_change && rng.coin(0.75) {
            let rate = if self.is_real || rng.coin(0.3) { WILD_RATES[0] } else { STALLED_RATE };
            replace_kind(&mut self.faults, [drift(rate).of(Selector::Primaries)]);
        } else if rng.coin(0.5) && may_change && has_clocks {
            replace_kind(&mut self.faults, WILD_RATES.map(drift));
        }
    }
}

/// Returns the fault that lets a clock run at this rate, where 1,000,000 is real time.
fn drift(rate_ppm: i64) -> Intent {
    Intent::new(FaultKind::Clock).variant("drift").with(&RATE, rate_ppm)
}

/// Removes all faults of one kind, and adds the intents in `by`, which all have that kind.
fn replace_kind<const N: usize>(faults: &mut Vec<Request>, by: [Intent; N]) {
    faults.retain(|request| request.intent.kind != by[0].kind);
    faults.extend(by.map(Request::from));
}

//! Repeats the custom faults of a definition (`Action::Administer`), such as backups and compactions, and
//! kills their nodes only a few times. Among many kills they hardly ever complete, and one that was
//! interrupted often does its harm only when it is tried again. A fault at the place `send:*` begins when a
//! node next sends anything.

use super::super::actions::{Action, only_at};
use super::super::aim::Draft;
use super::super::queue::{Frequency, Pair, Sort};
use history::{NodeId, Rng};
use std::collections::BTreeMap;
use std::time::Duration;

/// A run gets one custom fault for each period of this length.
const MILLISECONDS_EACH: u64 = 700;
/// The largest number of custom faults in a run.
const MOST: u64 = 20;

pub fn add(draft: &mut Draft<'_>, rng: &mut Rng) {
    let mut promise = draft.whole_promise.clone();
    promise.keep_custom_faults(0.7, rng);
    if !promise.allows(Action::Administer) || !promise.allows(Action::Kill) || draft.faults.own_pairs() == 0 {
        return;
    }

    for (slot, length) in draft.slots((promise.milliseconds / MILLISECONDS_EACH).min(MOST)) {
        let Some(mut strike) = promise.strike("send:*", Action::Administer, slot, rng) else { continue };
        strike.at.held = None;
        draft.add_free(Some(strike.lasting(Duration::from_millis(length / 2))));
    }

    // Kill nodes at the writes, syncs and renames that are not steady. Ordinary requests do not pass these
    // places, so they probably belong to the custom faults.
    let mut pair_of_place = BTreeMap::new();
    while let Some(pair) =
        draft.faults.next(|class| class.sort == Sort::Disk && class.frequency != Frequency::Steady, rng)
    {
        pair_of_place.insert(pair.name, pair);
    }
    for (name, pair) in pair_of_place {
        if rng.coin((1.0 - pair.chance) * 0.7) {
            draft.add(Pair { action: Action::Kill, ..pair }, promise.strike(name, Action::Kill, 0, rng));
        }
    }

    // Restart each node near the end: damage to its files may show only after a restart.
    for node in NodeId::all(promise.nodes) {
        let restart = promise.strike("send:*", Action::Kill, promise.milliseconds * 19 / 20, rng);
        draft.add_free(restart.map(|strike| only_at(strike, &[node])));
    }
    draft.is_complete = true;
}

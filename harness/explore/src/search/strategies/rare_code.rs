//! Lets many *stops* (kills and power cuts) wait for code outside the path of requests, such as that of
//! snapshots and compactions. That code is tested least, and a stop that waits in vain costs nothing. A
//! *pair* is a place in the program with the kind of fault to try there, and its `chance` is the share of the
//! runs that reach the place.

use super::super::actions::Action;
use super::super::aim::Draft;
use super::super::place_kind::PlaceKind;
use super::super::queue::{Frequency, Pair, Sort};
use history::Rng;
use std::collections::BTreeSet;
use std::time::Duration;

/// The stops that are expected to hit may use up this share of those that a run has time for.
const SHARE_OF_STOPS: f64 = 0.25;
/// How often a draw includes places in the code, and not only calls and log lines.
const CHANCE_OF_CODE: f64 = 0.3;
/// How often the stop at an output comes shortly after the hold; see [`add_stop`].
const CHANCE_IN_SYNCS: f64 = 0.6;

pub fn add(draft: &mut Draft<'_>, rng: &mut Rng) {
    // The number of stops that may still be expected to hit. Each uses up the share of the runs that
    // reach its place.
    let mut hits_left = draft.promise.most_stops() as f64 * SHARE_OF_STOPS;
    let mut places = BTreeSet::new();
    let mut queue = draft.faults.clone();
    for _ in 0..rng.pick(&draft.tuning.rare_counts).copied().unwrap_or(0) {
        // There are few calls and log lines, and the functions between two of them all leave the same files.
        let has_code = rng.coin(CHANCE_OF_CODE);
        let next = queue.next(
            |class| class.frequency != Frequency::Steady && (has_code || class.sort != Sort::Code),
            rng,
        );
        let Some(pair) = next else { continue };

        // Nearly every run reaches the code of a restart. Many stops there would keep the nodes down, so that
        // nothing rare happens.
        if hits_left > 0.0 && !rng.coin(pair.chance) && places.insert(pair.name) {
            add_stop(draft, pair, rng);
            hits_left -= pair.chance;
        }
    }
}

/// Adds the strike for a pair. At an output such as a log line, the stop often comes 1 or 2 ms after the
/// hold: a log line mostly announces what common code then stores, with syncs of about a millisecond each.
fn add_stop(draft: &mut Draft<'_>, mut pair: Pair<'_>, rng: &mut Rng) {
    let is_in_syncs = PlaceKind::of(pair.name) == PlaceKind::Output && rng.coin(CHANCE_IN_SYNCS);
    if is_in_syncs {
        pair.action = Action::StopAfterHold;
    }
    let Some(mut strike) = draft.promise.strike(pair.name, pair.action, 0, rng) else { return };
    if is_in_syncs {
        strike.at.after = strike.at.held.map(|held| held + Duration::from_millis(rng.between(1, 2)));
    }
    draft.add(pair, Some(strike));
}

//! Cuts servers off for a quarter of the run, so that they fall behind. If the system has *stock* services,
//! which the user does not build, such as a database, the outages hit only these, and half of them are kills.
//! A fault at the place `send:*` begins when a node next sends anything.

use super::super::actions::{Action, Promise, only_at};
use super::super::aim::Draft;
use history::{NodeId, Rng};
use std::time::Duration;

pub fn add(draft: &mut Draft<'_>, rng: &mut Rng) {
    let lasting = Duration::from_millis(draft.promise.milliseconds / 4);
    if !draft.promise.has_servers {
        return;
    }
    let Promise { nodes, stock_roles, requests, .. } = &draft.promise;
    let is_cluster = *nodes >= 3 && stock_roles.is_empty() && requests.is_empty();
    let may_restart = draft.promise.allows(Action::Isolate) && draft.promise.allows(Action::Kill);
    if is_cluster && may_restart && rng.coin(draft.tuning.outages_with_restarts) {
        return add_with_restarts(draft, lasting, rng);
    }

    for (slot, length) in draft.slots(draft.promise.most_stops().min(3)) {
        let stock = rng.pick(&draft.promise.nodes_of_stock()).copied();
        let action = if stock.is_some() && rng.coin(0.5) { Action::Kill } else { Action::Isolate };
        let strike = draft.promise.strike("send:*", action, slot + rng.below(length), rng);
        draft.add_free(strike.map(|strike| only_at(strike.lasting(lasting), stock.as_slice())));
    }
}

/// Restarts the other nodes during each outage. They lose the recent changes that they keep in memory for a
/// slow peer, so a few seconds have the effect of a long outage.
fn add_with_restarts(draft: &mut Draft<'_>, lasting: Duration, rng: &mut Rng) {
    let milliseconds = lasting.as_millis() as u64;
    for (slot, _) in draft.slots(2) {
        let absent = NodeId(rng.between(1, draft.promise.nodes.into()) as u16);
        let from = slot + milliseconds / 4;
        let outage = draft.promise.strike("send:*", Action::Isolate, from, rng);
        draft.add_free(outage.map(|strike| only_at(strike.lasting(lasting), &[absent])));

        for node in NodeId::all(draft.promise.nodes).into_iter().filter(|node| *node != absent) {
            let time = from + rng.between(milliseconds / 2, milliseconds * 3 / 4);
            let restart = draft.promise.strike("send:*", Action::Kill, time, rng);
            draft.add_free(restart.map(|strike| only_at(strike, &[node])));
        }
    }
    draft.forbid_further_stops();
}

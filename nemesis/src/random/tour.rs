//! The end of a plan in which each node leads once: `--nemesis …,tour`.
//!
//! Most protocols answer reads at the leader. A follower with a wrong state stays unnoticed unless it leads
//! later.

use crate::Selector;
use crate::faults::partition::{DROP, one_way};
use crate::intent::Intent;
use crate::parameters::Setting;
use crate::plan::{Plan, Step};
use history::{FaultKind, NodeId, Time};
use std::time::Duration;

/// Adds a turn for each node, the hub. In its turn, the previous leader is isolated, and all links between
/// the other nodes are cut. The network is then a star, in which only the hub can reach a majority.
pub(super) fn add_tour(plan: &mut Plan, nodes: u16, start: Time, duration: Duration) {
    let all = NodeId::all(nodes);
    let turn = duration / u32::from(nodes.max(1));
    let isolation = Intent::new(FaultKind::Partition).variant("isolate").of(Selector::Primaries);

    for (number, hub) in (0..).zip(&all) {
        let others: Vec<_> = all.iter().copied().filter(|node| node != hub).collect();
        let links = one_way(&others, &others).into_iter().map(|link| (link.from.into(), link.to.into()));
        let star =
            Intent::new(FaultKind::Partition).variant("grudge").with(&DROP, Setting::Links(links.collect()));

        // The first fifth of a turn has no faults, so that the hub can catch up.
        let at = start + turn * number;
        plan.push_after_others(Step::inject(at + turn / 5, isolation.clone()));
        plan.push_after_others(Step::inject(at + turn / 5, star));
        plan.push_after_others(Step::repair(at + turn, isolation.kind));
    }
}

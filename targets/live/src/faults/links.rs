//! Link faults: cuts and impairments. One counts as installed when the links' counters show its effect on the
//! system's own traffic. No probe packets are sent, because a fault that only meets those has tested nothing.
//!
//! Every change, including a repair, goes through [`change`]: it reads the counters, changes the links, and
//! then polls the counters until they show an effect or the fault has ended. The result is concluded from the
//! difference between the counters.

use super::client_links::AllLinks;
use super::{Injector, PendingResult, Watched, at_once, nothing_to_do};
use crate::link::{LinkCondition, LinkCounts};
use crate::network::TrafficUnit;
use history::{Injection, Link, LinkFault, fact};
use std::sync::Arc;
use std::time::Duration;

/// How long to wait for traffic on repaired links. A fault is observed for as long as it lasts.
const REPAIR_TIMEOUT: Duration = Duration::from_millis(500);
/// The longest time between two readings of the counters.
const SLOWEST_POLL: Duration = Duration::from_millis(200);
/// How much longer to observe after the first effect, so that the evidence includes more messages.
const SETTLING_TIME: Duration = Duration::from_millis(100);
/// How much longer to observe after the first effect while some links have still shown none.
const LONGEST_SETTLING_TIME: Duration = Duration::from_millis(500);

/// Cuts these links, so that they carry nothing.
pub fn cut(injector: &Arc<Injector>, links: &[Link]) -> PendingResult {
    if links.is_empty() {
        return at_once(Injection::Skipped("the fault names no links".to_owned()));
    }
    change(
        injector,
        links,
        |condition| condition.cut = true,
        Expected { effect: blocked, lasts: |condition| condition.cut },
        |seen, unit| {
            let links = seen.len();
            let counts = seen.iter().copied().map(blocked);
            let used = counts.clone().filter(|blocked| *blocked > 0).count();
            if used == 0 {
                return Injection::Doubtful(format!("the system sent nothing over the {links} cut links"));
            }

            let blocked = counts.sum::<u64>();
            let unit = unit.to_string();
            Injection::Installed(fact!(
                "links-cut",
                "{used} of {links} links blocked {blocked} {unit}",
                links,
                used,
                blocked,
                unit
            ))
        },
    )
}

/// Impairs these links: they delay, lose, duplicate or reorder messages as `impairment` says.
pub fn impair(injector: &Arc<Injector>, links: &[Link], impairment: LinkFault) -> PendingResult {
    if links.is_empty() {
        return at_once(Injection::Skipped("the fault names no links".to_owned()));
    }
    let is_stream = injector.cluster.hosts.network().traffic_unit() == TrafficUnit::Chunks;
    if is_stream && impairment.loss + impairment.duplicate + impairment.reorder + impairment.corrupt > 0 {
        let why = "this system's streams cannot be split into messages, so none can be lost, duplicated, reordered or corrupted";
        return at_once(Injection::Skipped(why.to_owned()));
    }
    if let Some(only) = impairment.only {
        let why = format!("only --on sim can select messages of the kind {only}");
        return at_once(Injection::Skipped(why));
    }
    let install = |condition: &mut LinkCondition| condition.impairment = impairment;
    let delays = impairment.delay_ms > 0 || impairment.jitter_ms > 0 || impairment.bytes_per_second > 0;
    if injector.zone_delays.get().is_some() && !delays {
        // The zones delay packets in any case, which is no evidence of this fault.
        let expected = Expected { effect: |counts| undelayed(counts).affected(), lasts: is_impaired };
        return change(injector, links, install, expected, |seen, unit| {
            impairment_result(&seen.iter().copied().map(undelayed).collect::<Vec<_>>(), unit)
        });
    }
    let expected = Expected { effect: |counts| counts.affected(), lasts: is_impaired };
    change(injector, links, install, expected, impairment_result)
}

fn undelayed(counts: LinkCounts) -> LinkCounts {
    LinkCounts { delayed: 0, ..counts }
}

/// Returns the result of an impairment, given the traffic of its links since it began.
fn impairment_result(seen: &[LinkCounts], unit: TrafficUnit) -> Injection {
    let links = seen.len();
    let used = seen.iter().filter(|counts| counts.met > 0).count();
    let sum = seen.iter().fold(LinkCounts::default(), |sum, counts| sum + *counts);
    let LinkCounts { met, lost, delayed, duplicated, reordered, corrupted, held, .. } = sum;
    if used == 0 {
        return Injection::Doubtful(format!("the system sent nothing over the {links} impaired links"));
    }
    if sum.affected() == 0 {
        let why = format!("{met} {unit} met the fault, and it affected none of them");
        return Injection::Doubtful(why);
    }
    Injection::Installed(fact!(
        "links-impaired",
        "of {met} {unit} on {used} of {links} links {lost} were lost, {delayed} delayed, {duplicated} duplicated, \
         {reordered} reordered, {corrupted} corrupted, {held} held",
        links,
        used,
        met,
        lost,
        delayed,
        duplicated,
        reordered,
        corrupted,
        held,
        unit = unit.to_string()
    ))
}

/// Repairs every cut link.
pub fn repair_cuts(injector: &Arc<Injector>) -> PendingResult {
    let links = AllLinks(injector).links_where(&|condition| condition.cut);
    repair(injector, &links, |condition| condition.cut = false)
}

/// Removes the impairments of all links.
pub fn repair_impairments(injector: &Arc<Injector>) -> PendingResult {
    let links = AllLinks(injector).links_where(&is_impaired);
    repair(injector, &links, |condition| condition.impairment = LinkFault::default())
}

/// Repairs links, and reports how many carry traffic again. The repair itself is certain even if the nodes
/// send nothing.
fn repair(injector: &Arc<Injector>, links: &[Link], undo: impl Fn(&mut LinkCondition)) -> PendingResult {
    if links.is_empty() {
        return nothing_to_do("no link had a fault");
    }
    change(
        injector,
        links,
        undo,
        Expected { effect: |counts| counts.passed, lasts: |_| false },
        |seen, unit| {
            let links = seen.len();
            let used = seen.iter().filter(|counts| counts.passed > 0).count();
            Injection::Installed(fact!(
                "repaired",
                "{links} links were repaired, and {used} carried {unit} again",
                links,
                used
            ))
        },
    )
}

/// Returns how much traffic a cut has blocked. A stream that cannot be split into messages is never dropped;
/// there, held chunks show the cut.
fn blocked(counts: LinkCounts) -> u64 {
    counts.dropped + counts.held
}

fn is_impaired(condition: LinkCondition) -> bool {
    condition.impairment != LinkFault::default()
}

/// How a change of links shows in their traffic.
#[derive(Clone, Copy)]
struct Expected {
    /// Returns how many messages the change has affected.
    effect: fn(LinkCounts) -> u64,
    /// Returns whether a link in this condition still has the fault.
    lasts: fn(LinkCondition) -> bool,
}

/// Changes links, waits for the first effect, and concludes the fault's result from the traffic since the
/// change.
fn change(
    injector: &Arc<Injector>,
    links: &[Link],
    change: impl Fn(&mut LinkCondition),
    expected: Expected,
    conclude: impl FnOnce(&[LinkCounts], TrafficUnit) -> Injection + Send + 'static,
) -> PendingResult {
    let network = AllLinks(injector);
    let before = match network.counts(links) {
        Ok(before) => before,
        Err(why) => return at_once(Injection::Doubtful(why)),
    };
    if let Err(why) = network.change(links, &change) {
        return at_once(Injection::Doubtful(why));
    }

    let injector = Arc::clone(injector);
    let links = links.to_vec();
    Box::pin(async move {
        match watch(&injector, &links, &before, expected).await {
            Ok(seen) => conclude(&seen, injector.cluster.hosts.network().traffic_unit()),
            Err(why) => Injection::Doubtful(why),
        }
    })
}

/// Returns whether one of these links is in a condition that `is_faulty` selects.
fn has_fault(network: &AllLinks<'_>, links: &[Link], is_faulty: fn(LinkCondition) -> bool) -> bool {
    network.links_where(&is_faulty).iter().any(|link| links.contains(link))
}

/// Waits until one of these links shows an effect, and a little longer; or until the fault has ended. Returns
/// the traffic of all of them since the change.
async fn watch(
    injector: &Injector,
    links: &[Link],
    before: &[LinkCounts],
    Expected { effect, lasts }: Expected,
) -> Result<Vec<LinkCounts>, String> {
    let network = AllLinks(injector);
    let mut watched = Watched::default();
    let mut first_effect = None;
    // After a repair no link has the fault, so the loop would end at once without a minimum time.
    let minimum_time = if has_fault(&network, links, lasts) { Duration::ZERO } else { REPAIR_TIMEOUT };
    loop {
        let is_over = watched.0 >= minimum_time && !has_fault(&network, links, lasts);
        let now = network.counts(links)?;
        let since: Vec<LinkCounts> = now.into_iter().zip(before).map(|(now, before)| now - *before).collect();
        if first_effect.is_none() && since.iter().any(|counts| effect(*counts) > 0) {
            first_effect = Some(watched.0);
        }
        let settling = if since.iter().all(|counts| effect(*counts) > 0) {
            SETTLING_TIME
        } else {
            LONGEST_SETTLING_TIME
        };
        if is_over || first_effect.is_some_and(|first| watched.0 >= first + settling) {
            return Ok(since);
        }
        // Poll less often the longer the links have been watched.
        let until_effect = (watched.0 / 4).clamp(Duration::from_millis(10), SLOWEST_POLL);
        watched.pause(if first_effect.is_some() { SETTLING_TIME } else { until_effect }).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_impairment_is_installed_only_if_it_affected_a_message() {
        let result = |counts| impairment_result(&[counts, LinkCounts::default()], TrafficUnit::Packets);
        let met = LinkCounts { met: 3, passed: 3, ..LinkCounts::default() };
        let Injection::Doubtful(why) = result(met) else { panic!("all of them passed") };
        assert!(why.contains("3 packets met the fault"), "{why}");
        let Injection::Doubtful(why) = result(LinkCounts::default()) else { panic!("there were none") };
        assert!(why.contains("sent nothing"), "{why}");
        let Injection::Installed(evidence) = result(LinkCounts { lost: 1, ..met }) else {
            panic!("one was lost")
        };
        assert!(evidence.to_string().starts_with("of 3 packets on 1 of 2 links 1 were lost"), "{evidence:?}");
    }
}

//! Situations that test a guarantee, and that random faults seldom bring about. Each is the plan of one more
//! round, with times from the beginning of that round. It has only kinds of faults that the run may inject
//! anywhere and at any time.

use crate::spec::faults::without_luck;
use history::{FaultKind, MessageKind, NodeId, Time, Trigger};
use nemesis::{Intent, NamedEnd, Plan, RelativeNodes, Request, Schedule, Selector, Step};
use std::time::Duration;

/// The messages with which the participants of the built-in commit protocols vote yes.
const VOTES: [&str; 2] = ["yes", "prepared"];

/// For how many seconds each coordinator stays down. Only a long outage can show blocking. A short one can
/// show a decision without the coordinator, but about half of them leave nobody in doubt.
const OUTAGES: [u64; 13] = [34, 34, 34, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2];

/// Returns rounds in which a coordinator is stopped when it receives a vote. `messages` are those for which a
/// fault can wait.
pub fn failed_coordinators(schedule: &Schedule, messages: &[MessageKind]) -> Vec<Plan> {
    let vote = messages.iter().find(|message| VOTES.contains(&message.to_string().as_str()));
    let stop = first_allowed(schedule, &[FaultKind::Kill, FaultKind::Crash]);
    let (Some(vote), Some(stop)) = (vote, stop) else { return Vec::new() };
    let kind = stop.kind;
    let inject =
        Step { when: Some(Trigger::Message(*vote)), ..Step::inject(second(2), stop.of(Selector::Subject)) };
    OUTAGES.iter().map(|down| Plan(vec![inject.clone(), Step::repair(second(2 + down), kind)])).collect()
}

/// Returns a round in which a follower is cut off, so that it begins new terms, and then restarts. It is
/// asked for its term before another node can tell it a newer one.
pub fn restart_in_isolation(schedule: &Schedule, reports_leader: bool) -> Vec<Plan> {
    // A power cut also loses a term that was written and not synced.
    let stop = first_allowed(schedule, &[FaultKind::Crash, FaultKind::Kill]);
    let partition = first_allowed(schedule, &[FaultKind::Partition]);
    let (Some(partition), Some(stop)) = (partition, stop) else { return Vec::new() };
    let kind = stop.kind;
    let follower = if reports_leader {
        Selector::Relative(vec![NamedEnd::Relative(RelativeNodes::Follower(1))])
    } else {
        Selector::These(vec![NodeId(1)])
    };
    vec![Plan(vec![
        Step::inject(second(1), partition.variant("isolate").of(follower.clone())),
        Step::inject(second(5), stop.of(follower)),
        Step::repair(second(6), kind),
        Step::repair(second(10), FaultKind::Partition),
    ])]
}

/// Returns a fault of the first of these kinds that the schedule has without any restriction.
fn first_allowed(schedule: &Schedule, kinds: &[FaultKind]) -> Option<Intent> {
    let kind = kinds.iter().find(|kind| schedule.faults.contains(&Request::any(**kind)))?;
    Some(without_luck(Intent::new(*kind)))
}

fn second(number: u64) -> Time {
    Time::ZERO + Duration::from_secs(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_situation_has_only_faults_that_the_schedule_allows() {
        let [kill, partition] = [FaultKind::Kill, FaultKind::Partition].map(Request::any);
        let kill_of_leader = Request::from(Intent::new(FaultKind::Kill).of(Selector::Primaries));
        let votes: [MessageKind; 1] = ["yes".parse().unwrap()];
        for (faults, coordinators, restarts) in [
            (vec![partition.clone(), kill.clone()], OUTAGES.len(), 1),
            (vec![kill], OUTAGES.len(), 0),
            (vec![partition, kill_of_leader], 0, 0),
        ] {
            let schedule = Schedule::new(faults, Duration::from_secs(5));
            assert_eq!(failed_coordinators(&schedule, &votes).len(), coordinators);
            assert!(failed_coordinators(&schedule, &[]).is_empty());
            assert_eq!(restart_in_isolation(&schedule, true).len(), restarts);
        }
    }
}

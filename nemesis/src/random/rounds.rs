//! Plans in which the faults of all kinds come together, round after round: `--nemesis …,rounds`.
//!
//! A deposed leader does harm only if several faults meet: it is cut off, its clock is too slow to notice that, and it gets a request or a
//! change of members meanwhile. Faults that are drawn one by one seldom meet so.

use super::draw::{draw, trigger};
use crate::{FaultSpec, NemesisSpec, Plan, PlanStep};
use history::{FaultKind, Rng, Time};
use std::time::Duration;

/// The mean pauses between rounds, in thousandths of the interval. After the shortest, logs are not repaired yet.
const PAUSES: [u32; 4] = [20, 20, 150, 600];

/// The largest number of changes of members in a round.
const MOST_CHANGES: u64 = 3;

/// Draws rounds of about one `interval` each until `end`, but no further one once there are more than `most` steps.
pub(super) fn draw_rounds(
    specs: &NemesisSpec,
    interval: Duration,
    end: Time,
    mut rng: Rng,
    most: usize,
) -> Plan {
    let pause = interval * rng.pick(&PAUSES).copied().unwrap_or_default() / 1000;
    let mut rounds = Rounds {
        specs: &specs.fault_specs,
        unused: specs.fault_specs.iter().collect(),
        rng,
        steps: Vec::new(),
    };
    let mut start = Time::ZERO + interval;
    while start + interval * 2 < end && rounds.steps.len() <= most && !specs.fault_specs.is_empty() {
        let length = rounds.rng.span(interval / 2, interval * 3 / 2);
        let pause = rounds.rng.span(Duration::ZERO, pause * 2);
        start = rounds.add(start, length, pause);
    }
    Plan(rounds.steps)
}

struct Rounds<'s> {
    specs: &'s [FaultSpec],
    /// The faults that were in no round yet.
    unused: Vec<&'s FaultSpec>,
    rng: Rng,
    steps: Vec<PlanStep>,
}

impl<'s> Rounds<'s> {
    /// Chooses the faults of a round, of which none conflict. Partitions, clocks and members take part in every round. Other kinds stop or
    /// slow down nodes, so they take part in half of the rounds.
    fn choose(&mut self) -> Vec<&'s FaultSpec> {
        let mut order: Vec<&FaultSpec> = self.specs.iter().collect();
        self.rng.shuffle(&mut order);
        order.sort_by_key(|spec| !self.unused.contains(spec));
        let mut candidates: Vec<&FaultSpec> = Vec::new();
        for spec in order {
            // A partition may grow at an event.
            let adds_to = |other: &FaultSpec| {
                other.kind == FaultKind::Partition && other.when.is_some() != spec.when.is_some()
            };
            if candidates.iter().all(|other| !other.kind.conflicts_with(spec.kind) || adds_to(other)) {
                candidates.push(spec);
            }
        }
        let is_alone = candidates.len() == 1;
        let is_regular = |spec: &FaultSpec| {
            spec.when.is_none()
                && matches!(spec.kind, FaultKind::Partition | FaultKind::Clock | FaultKind::Members)
        };
        candidates
            .retain(|spec| self.rng.coin(0.5) || is_alone || is_regular(spec) || self.unused.contains(spec));
        candidates
    }

    /// Adds a round, and returns when the next one can begin.
    fn add(&mut self, start: Time, length: Duration, pause: Duration) -> Time {
        let (chosen, mut steps, mut end) = (self.choose(), Vec::new(), start + length);
        for spec in &chosen {
            let is_first = self.unused.contains(spec);
            self.unused.retain(|unused| unused != spec);
            let times = if spec.kind == FaultKind::Members { self.rng.between(1, MOST_CHANGES) } else { 1 };
            for _ in 0..times {
                let stops_nodes = spec.kind.conflicts_with(FaultKind::Kill);
                let is_later = spec.when.is_none()
                    && (spec.kind == FaultKind::Members || stops_nodes && self.rng.coin(0.7));
                let delay = if is_later { self.rng.span(Duration::ZERO, length) } else { Duration::ZERO };
                let intent = draw(spec, is_first, length - delay, &mut self.rng);
                end = end.max(start + delay + intent.span());
                steps.push(PlanStep { at: start + delay, when: spec.when, intent });
            }
            // Otherwise the partition deposes the leader.
            if chosen.iter().all(|other| other.kind != FaultKind::Partition || other.when.is_some()) {
                steps.extend(trigger(spec).map(|intent| PlanStep::at(start, intent)));
            }
        }
        // Clocks are repaired last, so a deposed leader is back in the network before it notices anything. Members may stay changed.
        for spec in chosen.iter().filter(|spec| spec.kind != FaultKind::Members || self.rng.coin(0.5)) {
            let repair =
                PlanStep::at(if spec.kind == FaultKind::Clock { end + pause } else { end }, spec.repair());
            if !steps.contains(&repair) {
                steps.push(repair);
            }
        }
        // Faults of the leader come before those that may depose it. Two intents at one instant would have no defined order.
        steps.sort_by_key(|step| (step.at, step.intent.kind() != FaultKind::Clock));
        for step in steps {
            let earliest = self.steps.last().map_or(Time::ZERO, |last| Time(last.at.0 + 1));
            self.steps.push(PlanStep { at: step.at.max(earliest), ..step });
        }
        end + pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PlanStyle, styled_plan};
    use history::AwaitedEvent;
    use std::collections::BTreeSet;

    #[test]
    fn all_kinds_come_and_overlap_unless_they_conflict() {
        let mut faults: Vec<FaultSpec> = FaultKind::survivable().map(FaultSpec::from).collect();
        faults.push(FaultSpec { when: Some(AwaitedEvent::NewLeader), ..FaultKind::Partition.into() });
        let specs = NemesisSpec::new(faults, Duration::from_millis(200));
        for seed in 0..100 {
            let style = PlanStyle { rounds: true, ..PlanStyle::default() };
            let plan = styled_plan(&specs, &style, Duration::from_secs(10), Rng::new(seed)).unwrap();
            assert!(plan.0.is_sorted_by(|a, b| a.at < b.at), "seed {seed}");
            let (mut active, mut all) = (BTreeSet::new(), BTreeSet::new());
            for PlanStep { intent, .. } in &plan.0 {
                let kind = intent.kind();
                active.remove(&kind);
                if !intent.is_repair() {
                    assert!(
                        !active.iter().any(|other| kind.conflicts_with(*other)),
                        "seed {seed}: {kind} {active:?}"
                    );
                    assert!(
                        kind != FaultKind::Partition || active.contains(&FaultKind::Clock),
                        "seed {seed}"
                    );
                    active.insert(kind);
                    all.insert(kind);
                }
            }
            assert_eq!(all.len(), FaultKind::survivable().count(), "seed {seed}");
        }
    }
}

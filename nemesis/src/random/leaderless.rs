//! Adapts faults to a system whose nodes do not report a leader. Every fault that needs one would be skipped there.

use crate::{FaultSpec, Intent, Plan, Selector, Shape, Turnover};
use history::AwaitedEvent;

impl FaultSpec {
    /// Returns whether this fault selects leaders or waits for a new one.
    pub fn needs_leader(&self) -> bool {
        self.of == Some(Selector::Primaries) || self.when == Some(AwaitedEvent::NewLeader)
    }
}

impl Plan {
    /// Aims each fault that selects the leaders at one random node instead. The times stay the same, so that systems with and
    /// without a leader can be compared.
    pub fn without_leaders(mut self) -> Plan {
        let selectors = self.0.iter_mut().filter_map(|step| selector_of(&mut step.intent));
        for selector in selectors.filter(|selector| **selector == Selector::Primaries) {
            *selector = Selector::One;
        }
        self
    }
}

fn selector_of(intent: &mut Intent) -> Option<&mut Selector> {
    match intent {
        Intent::Partition(Shape::Isolate(of) | Shape::Apart(of) | Shape::Mute(of) | Shape::Deaf(of))
        | Intent::Kill(of)
        | Intent::Restart { of, .. }
        | Intent::Terminate(of)
        | Intent::Crash(of)
        | Intent::PowerCut { of, .. }
        | Intent::Pause(of)
        | Intent::Packets { of, .. }
        | Intent::Clock { of, .. }
        | Intent::Strobe { of, .. }
        | Intent::Disk { of, .. }
        | Intent::Pressure { of, .. }
        | Intent::Damage { of, .. }
        | Intent::Members(Turnover::Shrink(of) | Turnover::Replace(of)) => Some(of),
        Intent::Partition(Shape::Halves | Shape::Bridge | Shape::MajoritiesRing | Shape::Grudge(_))
        | Intent::Members(Turnover::Grow)
        | Intent::Fault(_)
        | Intent::Repair(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use crate::{FaultSpec, NemesisSpec, plan};
    use history::{FaultKind, Rng};
    use std::time::Duration;

    #[test]
    fn only_the_selectors_of_leaders_change() {
        let faults = FaultKind::ALL.into_iter().map(FaultSpec::from).collect();
        let spec = NemesisSpec { together: true, ..NemesisSpec::new(faults, Duration::from_secs(2)) };
        for seed in 0..50 {
            let drawn = plan(&spec, Duration::from_secs(300), Rng::new(seed));
            let before = format!("{drawn:?}");
            assert!(before.contains("Primaries"), "seed {seed}");
            assert_eq!(format!("{:?}", drawn.without_leaders()), before.replace("Primaries", "One"));
        }
    }
}

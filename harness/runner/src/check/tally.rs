//! Counts operations and faults.

use history::{Event, Fault, FaultKind, Injection, Outcome, Phase};
use std::collections::BTreeMap;

/// The number of operations and faults of a run so far, for the progress line and the report.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// The number of operations that were started.
    pub calls: u64,
    /// The number of operations that took effect.
    pub ok: u64,
    /// The number of operations that certainly did not take effect.
    pub fail: u64,
    /// The number of operations that returned, but may or may not have taken effect.
    pub unknown: u64,
    /// The current phase; `None` before the first one.
    pub phase: Option<Phase>,
    /// The description of the active faults, by kind.
    pub active_faults: BTreeMap<FaultKind, String>,
    /// Whether any fault has a result, even if it was skipped. Repairs do not count.
    pub has_faults: bool,
}

impl Tally {
    /// Returns the number of operations without a certain outcome, including those that never returned.
    pub fn uncertain(&self) -> u64 {
        self.calls - self.ok - self.fail
    }

    /// Updates the counts with the next event of the history.
    pub fn count(&mut self, event: &Event) {
        match event {
            Event::Invoke { .. } => self.calls += 1,
            Event::Complete { outcome: Outcome::Ok(_), .. } => self.ok += 1,
            Event::Complete { outcome: Outcome::Fail(_), .. } => self.fail += 1,
            Event::Complete { outcome: Outcome::Unknown(_), .. } => self.unknown += 1,
            Event::Phase(phase) => self.phase = Some(*phase),
            Event::Injected { fault, result } => self.fault(fault, result),
            Event::Stamped { .. }
            | Event::Noticed { .. }
            | Event::Inject(_)
            | Event::Died { .. }
            | Event::Violated(_)
            | Event::Step(_)
            | Event::LeftOut => {}
        }
    }

    fn fault(&mut self, fault: &Fault, result: &Injection) {
        let kind = fault.kind();
        if fault.is_repair() {
            self.active_faults.remove(&kind);
            return;
        }

        self.has_faults = true;
        let words = match result {
            Injection::Installed(_) => fault.brief(),
            Injection::Skipped(_) => return,
            Injection::Doubtful(_) => format!("{} (doubtful)", fault.brief()),
        };
        self.active_faults.insert(kind, words);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Evidence, NodeId};

    #[test]
    fn a_repair_ends_only_the_faults_of_its_kind() {
        let [backup, compact] = ["backup", "compact"].map(|name| Fault::custom(name, vec![NodeId(1)]));
        let mut tally = Tally::default();
        let mut active_after = |fault: &Fault| {
            tally.fault(fault, &Injection::Installed(Evidence::from(String::new())));
            tally.active_faults.values().cloned().collect::<Vec<_>>().join("; ")
        };

        assert_eq!(active_after(&backup), "backup n1");
        assert_eq!(active_after(&compact), "backup n1; compact n1");
        assert_eq!(active_after(&Fault::Repair { kind: FaultKind::Damage }), "backup n1; compact n1");
        assert_eq!(active_after(&backup.repair()), "compact n1");
        assert_eq!(active_after(&compact.repair()), "");
    }
}

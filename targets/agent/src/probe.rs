//! Checks which faults work on this machine.

use crate::faults::{packet_faults, resource_limit};
use crate::protocol::Ability;
use history::FaultKind;
use std::path::Path;

/// Checks for each kind of fault whether it works on this machine, mostly by trying it. `home` is the node's
/// directory.
pub fn abilities(home: &Path) -> Vec<Ability> {
    FaultKind::BASIC.into_iter().map(|fault| Ability { fault, able: able(fault, home) }).collect()
}

fn able(fault: FaultKind, home: &Path) -> Result<(), String> {
    match fault {
        FaultKind::Partition => packet_faults::can_cut(),
        FaultKind::Packets => packet_faults::can_impair(),
        // Whether there are spare hosts that can join is known to the controller.
        FaultKind::Kill | FaultKind::Pause | FaultKind::Damage | FaultKind::Members => Ok(()),
        FaultKind::Clock => linux::clock::check_support(),
        FaultKind::Crash | FaultKind::Disk => linux::disk::check_support_at(home),
        FaultKind::Pressure => resource_limit::check_limits(&resource_limit::name("probe")?),
        other => Err(format!("an agent does not inject {other}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_kind_is_checked_and_every_refusal_has_a_reason() {
        let rows = abilities(&std::env::temp_dir());
        assert_eq!(rows.iter().map(|row| row.fault).collect::<Vec<_>>(), FaultKind::BASIC);
        for fault in [FaultKind::Kill, FaultKind::Pause, FaultKind::Damage, FaultKind::Members] {
            assert_eq!(able(fault, Path::new("/nowhere")), Ok(()), "{fault:?} needs no privileges");
        }
        assert!(rows.iter().filter_map(|row| row.able.as_ref().err()).all(|why| why.len() > 20), "{rows:?}");
    }
}

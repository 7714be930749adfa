//! Limits `damage:rot` to a minority of the nodes over a whole run.

use crate::selector::minority;
use history::{Fault, FileCorruption, NodeId};
use std::collections::BTreeMap;

/// The nodes with corrupted logs, each with the number of faults that have corrupted its log or may still do
/// so. A node that detects a corrupted log stays down, so it counts for the rest of the run. The limit
/// ensures that a quorum is left once the other faults are repaired.
#[derive(Debug, Default)]
pub(crate) struct CorruptedLogs(BTreeMap<NodeId, u32>);

impl CorruptedLogs {
    /// Returns the fault. If it is `damage:rot`, removes nodes from it until a quorum of `nodes`, the current
    /// members, keeps intact logs.
    ///
    /// # Errors
    /// If no node remains to be corrupted, or a membership change would leave no quorum of nodes with intact
    /// logs; with the reason.
    pub(crate) fn limit(&mut self, fault: Fault, nodes: &[NodeId]) -> Result<Fault, String> {
        match fault {
            Fault::Damage { nodes: mut victims, damage: damage @ FileCorruption::Rot { .. } } => {
                let most = minority(nodes.len());
                victims.retain(|node| {
                    let is_allowed = self.0.contains_key(node) || self.0.len() < most;
                    if is_allowed {
                        *self.0.entry(*node).or_default() += 1;
                    }
                    is_allowed
                });
                if victims.is_empty() {
                    return Err(format!(
                        "at most {most} of {} nodes may have corrupted logs in one run, to keep a quorum",
                        nodes.len()
                    ));
                }
                Ok(Fault::Damage { nodes: victims, damage })
            }
            Fault::Members { join, leave } => {
                let corrupted =
                    self.0.keys().filter(|node| nodes.contains(node) && !leave.contains(node)).count();
                let size = nodes.iter().filter(|node| !leave.contains(node)).count() + join.len();
                if !leave.is_empty() && corrupted > minority(size) {
                    return Err(format!(
                        "{corrupted} of the {size} remaining nodes would have corrupted logs, too many for a quorum"
                    ));
                }
                Ok(Fault::Members { join, leave })
            }
            fault => Ok(fault),
        }
    }

    /// Records that the cluster has skipped a fault which [`CorruptedLogs::limit`] returned.
    pub(crate) fn record_skipped(&mut self, fault: &Fault) {
        if let Fault::Damage { nodes, damage: FileCorruption::Rot { .. } } = fault {
            self.0.retain(|node, faults| {
                if nodes.contains(node) {
                    *faults -= 1;
                }
                *faults > 0
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;
    use std::collections::BTreeSet;

    fn rot(nodes: &[u16]) -> Fault {
        let nodes = nodes.iter().copied().map(NodeId).collect();
        Fault::Damage { nodes, damage: FileCorruption::Rot { file: None } }
    }

    fn change(join: &[u16], leave: &[u16]) -> Fault {
        let [join, leave] = [join, leave].map(|nodes| nodes.iter().copied().map(NodeId).collect());
        Fault::Members { join, leave }
    }

    #[test]
    fn only_a_fixed_minority_is_corrupted_repeatedly() {
        for size in 1..=7 {
            let nodes = NodeId::all(size);
            let mut corrupted = CorruptedLogs::default();
            let mut hit = BTreeSet::new();
            let mut rng = Rng::new(u64::from(size));
            for _ in 0..200 {
                let mut victims = nodes.clone();
                rng.shuffle(&mut victims);
                victims.truncate(rng.between(1, u64::from(size)) as usize);
                let fault =
                    Fault::Damage { nodes: victims.clone(), damage: FileCorruption::Rot { file: None } };
                match corrupted.limit(fault, &nodes) {
                    Ok(fault) => {
                        assert!(fault.victims().iter().all(|node| victims.contains(node)));
                        hit.extend(fault.victims());
                    }
                    Err(why) => assert!(victims.iter().all(|node| !hit.contains(node)), "{why}"),
                }
            }
            assert_eq!(hit.len(), usize::from(size - 1) / 2, "of {size} nodes {hit:?} were corrupted");
        }
    }

    #[test]
    fn other_faults_pass_unchanged() {
        let mut corrupted = CorruptedLogs::default();
        for fault in [
            Fault::Damage { nodes: NodeId::all(3), damage: FileCorruption::FlipBit { file: None } },
            Fault::Kill { nodes: NodeId::all(3) },
        ] {
            assert_eq!(corrupted.limit(fault.clone(), &NodeId::all(3)), Ok(fault));
        }
    }

    #[test]
    fn a_member_stays_if_too_many_of_the_others_are_corrupted() {
        let nodes = NodeId::all(5);
        let mut corrupted = CorruptedLogs::default();
        assert!(corrupted.limit(change(&[], &[4]), &nodes).is_ok());
        assert_eq!(corrupted.limit(rot(&[1, 2]), &nodes), Ok(rot(&[1, 2])));
        assert!(corrupted.limit(change(&[], &[4]), &nodes).is_err(), "two of four are not a minority");
        for allowed in [change(&[], &[1]), change(&[6], &[4]), change(&[6], &[])] {
            assert!(corrupted.limit(allowed, &nodes).is_ok());
        }
        assert!(corrupted.limit(rot(&[3]), &nodes).is_err());
    }

    #[test]
    fn a_skipped_corruption_does_not_count_but_an_earlier_one_of_the_same_node_does() {
        let nodes = NodeId::all(3);
        let mut corrupted = CorruptedLogs::default();
        assert!(corrupted.limit(rot(&[1]), &nodes).is_ok());
        corrupted.record_skipped(&rot(&[1]));
        assert!(corrupted.limit(rot(&[2]), &nodes).is_ok() && corrupted.limit(rot(&[2]), &nodes).is_ok());
        corrupted.record_skipped(&rot(&[2]));
        assert!(corrupted.limit(rot(&[3]), &nodes).is_err());
    }
}

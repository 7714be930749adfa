//! Which faults a cluster supports.

use super::Cluster;
use crate::Abilities;
use history::MessageKind;
use history::internal::Kind;
use std::collections::BTreeMap;

/// The faults of any kind that a cluster supports.
#[derive(Debug, Clone, Default)]
pub struct FaultSupport {
    /// For each kind that the cluster knows, `Ok` if it can be injected; otherwise the reason and what to do
    /// instead.
    pub kinds: BTreeMap<Kind, Result<(), String>>,
    /// The kinds of messages between nodes, if the cluster can distinguish them.
    pub messages: Vec<MessageKind>,
}

impl From<Abilities> for FaultSupport {
    fn from(Abilities { faults, messages, .. }: Abilities) -> FaultSupport {
        FaultSupport {
            kinds: faults.into_iter().map(|(kind, result)| (kind.into(), result)).collect(),
            messages,
        }
    }
}

impl FaultSupport {
    /// Returns what a cluster supports.
    pub fn of(cluster: &dyn Cluster) -> FaultSupport {
        FaultSupport::from(cluster.abilities()).with_named(cluster.named_faults())
    }

    /// Adds what [`Cluster::named_faults`] has returned.
    #[must_use]
    pub fn with_named(mut self, named: NamedFaults) -> FaultSupport {
        self.kinds.extend(named.into_iter().map(|(name, result)| (Kind::built_in(name), result)));
        self
    }

    /// Checks that faults of a kind can be injected. The definition of a system vouches for its own.
    ///
    /// # Errors
    /// If they cannot: why, and what to do about it.
    pub fn check(&self, kind: &Kind) -> Result<(), String> {
        match self.kinds.get(kind) {
            Some(result) => result.clone(),
            None if kind.is_own() => Ok(()),
            None => Err("this target does not support it".to_owned()),
        }
    }
}

/// For each kind of fault that [`Abilities`] cannot name, whether it can be injected.
pub type NamedFaults = Vec<(&'static str, Result<(), String>)>;

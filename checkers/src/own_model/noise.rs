//! Learns which fields of the answers differ without a bug, such as generated ids and remaining times.
//!
//! A *space* is the name space of one experiment, and a *look* is one round of all its reads. Only looks that
//! waited for background work are used. If two looks of one space differ without a write between them, the
//! field is *volatile*. If two spaces got the same requests one after the other and still differ, the field
//! gets a *mask*, which hides its values in comparisons. A field that differs even with its mask is
//! *unsteady*.

use super::fields::{Comparison, Difference, is_within};
use super::space::{Look, are_alike};
use super::{Evidence, Space, Wait};
use std::collections::BTreeSet;

/// The fields that differ although they should not.
#[derive(Debug, Default)]
pub struct Noise {
    /// The fields with other values in equal executions, such as generated ids.
    pub masks: BTreeSet<String>,
    /// The fields that differ despite the masks: in their number, or in values that requests have supplied. A
    /// difference in one of them neither fails a pair nor lets it pass.
    pub unsteady: BTreeSet<String>,
    /// The fields that change without a write, such as a remaining time.
    pub volatile: BTreeSet<String>,
    /// The last path segments of the volatile fields that are numbers. Every field with such a name counts as
    /// volatile, because a counter that all spaces share appears in many reads.
    pub counters: BTreeSet<String>,
}

impl Noise {
    /// Masks the fields in which two equal executions differ.
    fn mask(&mut self, differences: &[Difference]) {
        // A field of a list with another length may differ only because of that.
        let mut lists = BTreeSet::new();
        for difference in differences {
            if difference.values.iter().flatten().any(|value| value.starts_with("a list of ")) {
                lists.insert(difference.path.clone());
            }
        }
        for Difference { path, values, .. } in differences {
            if values[0].len() == values[1].len() && !is_within(&lists, path) {
                self.masks.insert(path.clone());
            }
        }
    }

    /// Returns whether a difference may be noise: its field is unsteady or volatile.
    pub fn may_explain(&self, difference: &Difference) -> bool {
        is_within(&self.unsteady, &difference.path) || self.is_volatile(&difference.path)
    }

    pub fn is_volatile(&self, path: &str) -> bool {
        is_within(&self.volatile, path)
            || path.rsplit_once('.').is_some_and(|(_, name)| self.counters.contains(name))
    }
}

impl Evidence {
    /// Returns the differences between two looks. If both are of the same space, only the volatile fields are
    /// masked, because a space must keep its generated ids and times.
    pub(super) fn compare(
        &self,
        (space, look): (&Space, &Look),
        (other_space, other_look): (&Space, &Look),
    ) -> Vec<Difference> {
        let masks = if space.name == other_space.name { &self.noise.volatile } else { &self.noise.masks };
        let spaces = [space, other_space];
        Comparison { masks, ignored: &self.outline.ignore, spaces, all: &self.spaces }.of(look, other_look)
    }

    /// Learns from a new settled look of a space.
    pub(super) fn learn(&mut self, name: &str) {
        let space = &self.spaces[name];
        // Two settled looks of the same space show the volatile fields.
        let mut settled = space.calm_looks().filter(|look| look.wait >= Wait::Settled);
        if let (Some(first), Some(last)) = (settled.next(), settled.next_back()) {
            for Difference { path, values, .. } in self.compare((space, first), (space, last)) {
                let is_count = values[0].len() == values[1].len()
                    && values.iter().flatten().all(|value| value.parse::<f64>().is_ok());
                if is_count && let Some((_, name)) = path.rsplit_once('.') {
                    self.noise.counters.insert(name.to_owned());
                }
                self.noise.volatile.insert(path);
            }
            return;
        }

        // The first settled look is compared with an equal space instead. This takes two passes: masking a
        // whole answer uncovers the numbers in it, which may need masks too.
        for _ in 0..2 {
            let differences = self.differences_from_equal(name);
            if differences.is_empty() {
                return;
            }
            self.noise.mask(&differences);
        }
        let left = self.differences_from_equal(name);
        self.noise.unsteady.extend(left.into_iter().map(|difference| difference.path));
    }

    /// Compares a serial space with another one that has had the same writes.
    fn differences_from_equal(&self, name: &str) -> Vec<Difference> {
        let space = &self.spaces[name];
        if space.is_subject {
            return Vec::new();
        }
        let Some(look) = space.look_after(Wait::Settled) else { return Vec::new() };
        for twin in self.twins(space).filter(|twin| are_alike(&twin.pair, &space.pair)) {
            if let Some(twin_look) = twin.look_after(Wait::Settled) {
                return self.compare((space, look), (twin, twin_look));
            }
        }
        Vec::new()
    }
}

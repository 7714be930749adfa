//! Finds the fields that count the data of all spaces together, such as the pages of a public list.
//!
//! A *space* is the name space of one experiment, and a *look* is one round of all its reads. Writes in other
//! spaces raise such a field between two looks at a space that gets no more writes, and a fault in between
//! must not be blamed for that. The control is a space that repeats an earlier one after the last fault, so
//! that no fault can have changed it. A field is shared if it is larger in several such spaces than in the
//! earlier ones, and has the same value in all of them. So is a flag that has turned there, although no write
//! turns it in its own space.

use super::fields::{Comparison, Difference};
use super::{Evidence, Wait, recovery};
use std::collections::{BTreeMap, BTreeSet};

/// The fields that change with the writes of other spaces.
#[derive(Default)]
pub(super) struct Shared(pub BTreeSet<String>);

/// Returns whether the writes of other spaces could have made a difference.
fn may_be_shared(evidence: &Evidence, field: &Difference) -> bool {
    let is_written = evidence.effects.values().any(|effects| effects.include(&field.path));
    field.is_growth() || field.is_of_flag() && !is_written
}

impl Shared {
    pub fn of(evidence: &Evidence) -> Shared {
        // For each field that has grown, its value in each new space.
        let mut grown = BTreeMap::<String, BTreeMap<&str, Vec<String>>>::new();
        for repetition in recovery::repetitions(evidence) {
            let space = repetition.space;
            let Some(look) = space.look_after(Wait::None) else { continue };
            for earlier in repetition.alike() {
                let Some(first) = earlier.calm_looks().next() else { continue };
                let comparison = Comparison {
                    masks: &BTreeSet::new(),
                    ignored: &evidence.outline.ignore,
                    spaces: [space, earlier],
                    all: &evidence.spaces,
                };
                for Difference { path, values: [value, _], .. } in
                    comparison.of(look, first).into_iter().filter(|field| may_be_shared(evidence, field))
                {
                    grown.entry(path).or_default().insert(&space.name, value);
                }
            }
        }

        grown.retain(|_, values| values.len() > 1 && values.values().collect::<BTreeSet<_>>().len() == 1);
        Shared(grown.into_keys().collect())
    }

    /// Removes the differences that the growth of shared fields explains, also within a list that has grown.
    pub fn excuse(&self, differences: &mut Vec<Difference>) {
        let grown = differences
            .iter()
            .filter(|field| (field.is_growth() || field.is_of_flag()) && self.0.contains(&field.path));
        let grown: BTreeSet<String> = grown.map(|field| field.path.clone()).collect();
        differences.retain(|field| !super::fields::is_within(&grown, &field.path));
    }
}

//! Decides whether a comparison of two spaces can show the effect of a write. If the write changes only
//! masked fields, all its pairs agree, whatever they do.
//!
//! A *space* is the name space of one experiment, and a *look* is one round of all its reads. The effects of
//! a write are the fields that differ between the looks before and after it. A *masked* field has values that
//! comparisons ignore, because they differ even between equal executions.

use super::fields::{Comparison, is_within};
use super::noise::Noise;
use super::{Evidence, Space, Wait};
use history::History;
use std::collections::{BTreeMap, BTreeSet};

/// The fields that one kind of write has changed.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// The fields whose change a mask would hide.
    maskable: BTreeSet<String>,
    /// The fields whose change shows despite a mask, such as the length of a list, or a value that the write
    /// has supplied.
    unmaskable: BTreeSet<String>,
    /// Whether it has created an object: a list has grown, or a read has become possible.
    pub creates: bool,
}

impl Effects {
    /// Compares the looks before and after the last write of a space.
    pub fn of_last_write(evidence: &Evidence, space: &Space) -> Effects {
        let mut effects = Effects::default();
        let (Some(before), Some(after)) = (&space.before, space.looks.last()) else { return effects };

        for difference in evidence.last_differences(space) {
            effects.creates |= difference.is_creation();
            if !difference.is_of_times() {
                effects.maskable.insert(difference.path);
            }
        }

        // Compare again with all changed fields masked, to find the changes that a mask cannot hide.
        let masks = effects.maskable.clone();
        let ignored = &evidence.outline.ignore;
        let masked = Comparison { masks: &masks, ignored, spaces: [space, space], all: &evidence.spaces };
        for difference in masked.of(after, before) {
            if masks.contains(&difference.path) {
                effects.unmaskable.insert(difference.path);
            } else if !difference.is_of_times() {
                // The difference is in a number in an answer that is no JSON.
                effects.maskable.insert(difference.path);
            }
        }

        // A write that creates an object makes its reads possible.
        for read in &after.reads {
            if before.reads.iter().all(|earlier| earlier.step.text != read.step.text) {
                effects.unmaskable.insert(format!("{} ", read.step.operation));
                effects.creates |= read.answer.is_success();
            }
        }
        effects
    }

    pub fn add(&mut self, other: Effects) {
        self.maskable.extend(other.maskable);
        self.unmaskable.extend(other.unmaskable);
        self.creates |= other.creates;
    }

    /// Returns whether a write has changed this field.
    pub fn include(&self, path: &str) -> bool {
        self.maskable.contains(path)
    }

    /// Returns whether two spaces are compared in one of these fields.
    pub fn are_compared(&self, noise: &Noise) -> bool {
        let unmasked = self.maskable.difference(&noise.masks);
        unmasked
            .chain(&self.unmaskable)
            .any(|path| !is_within(&noise.unsteady, path) && !noise.is_volatile(path))
    }
}

/// For each field, the values that it has had in different spaces.
pub type FieldValues = BTreeMap<String, BTreeSet<Vec<String>>>;

/// Returns what serial executions of whole experiments have left in the fields that are neither masked nor
/// ignored.
pub fn compared_fields(history: &History) -> FieldValues {
    let evidence = Evidence::of(history);
    let Evidence { noise, outline, spaces, .. } = &evidence;
    let mut fields = FieldValues::new();
    for space in spaces.values().filter(|space| !space.is_subject) {
        let Some(look) = space.look_after(Wait::None) else { continue };
        if evidence.serial_spaces(space).any(|other| other.pair.len() > space.pair.len()) {
            continue;
        }
        let ignored = &outline.ignore;
        let comparison = Comparison { masks: &noise.masks, ignored, spaces: [space, space], all: spaces };
        for read in look.reads.iter().filter(|read| (200..300).contains(&read.answer.status)) {
            for (path, values) in comparison.fields(read) {
                fields.entry(path).or_default().insert(values);
            }
        }
    }
    fields.retain(|path, _| {
        !noise.masks.contains(path) && !is_within(&noise.unsteady, path) && !noise.is_volatile(path)
    });
    fields
}

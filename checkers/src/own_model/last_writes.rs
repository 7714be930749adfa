//! Decides whether the writes that were acknowledged right before the last fault have survived it.
//!
//! The *last spaces* repeat the writes of spaces at rest. There is no time to let them settle, so they are
//! compared with their *references*: the last look before any fault at each space with the same writes.
//! Some of these were made at once, and others after the background work. A field is lost if all references
//! have the same value for it, and the space has another even after a long wait ([`Wait::Long`]). So what
//! only background work would have changed does not count. A reference that is made at once may still come
//! after that work, so a field does not count either if any space of the run has shown it to change late.

use super::evidence::DataFault;
use super::fields::{Difference, is_within};
use super::space::Look;
use super::{Assessment, Evidence, Need, Space, Wait, explanation};
use std::collections::BTreeSet;

fn last_spaces(evidence: &Evidence) -> impl Iterator<Item = &Space> {
    evidence.outline.last_spaces.iter().flatten().filter_map(|name| evidence.spaces.get(name))
}

/// Returns the fault that has followed the last writes, if there is one.
pub(super) fn fault(evidence: &Evidence) -> Option<&DataFault> {
    evidence.outline.last_spaces.as_ref()?;
    evidence.faults.iter().find(|fault| fault.event > evidence.outline_event)
}

/// Returns the latest look at a space after its fault.
fn later_look<'e>(evidence: &Evidence, space: &'e Space) -> Option<&'e Look> {
    space.looks.last().filter(|look| look.epoch > space.epoch && look.epoch == evidence.epoch)
}

/// Returns the references of a space, beginning with its own.
fn references<'e>(evidence: &'e Evidence, space: &'e Space) -> Vec<(&'e Space, &'e Look)> {
    let twins = evidence.twins(space).filter(|twin| twin.pair.is_empty() && twin.epoch <= space.epoch);
    let spaces = std::iter::once(space).chain(twins);
    spaces.filter_map(|reference| Some((reference, reference.look_after(Wait::None)?))).collect()
}

/// Returns the fields in which a look differs from all references, as far as these agree.
fn lost_fields(evidence: &Evidence, space: &Space, look: &Look) -> Vec<Difference> {
    let references = references(evidence, space).into_iter();
    let mut comparisons = references.map(|reference| evidence.compare((space, look), reference));
    let mut lost = comparisons.next().unwrap_or_default();
    for differences in comparisons {
        lost.retain(|field| differences.contains(field));
    }
    lost.retain(|field| !evidence.noise.may_explain(field));
    lost
}

/// Returns the look that a last space lacks.
pub fn needs(evidence: &Evidence, space: &Space) -> Vec<Need> {
    let Some(write) = space.setup.first() else { return Vec::new() };
    let wait = match later_look(evidence, space) {
        None if space.epoch < evidence.epoch && !space.is_spoiled => Wait::Settled,
        Some(look) if look.wait < Wait::Long && !lost_fields(evidence, space, look).is_empty() => Wait::Long,
        _ => return Vec::new(),
    };
    vec![Need::Look { space: space.name.clone(), node: write.node, wait }]
}

/// Returns the fields that have changed in some space after the look that followed its last write at once.
fn late_fields(evidence: &Evidence) -> BTreeSet<String> {
    let mut fields = BTreeSet::new();
    for space in evidence.spaces.values() {
        if let Some(first) = space.calm_looks().find(|look| look.wait == Wait::None)
            && let Some(settled) = space.look_after(Wait::Settled)
        {
            let differences = evidence.compare((space, first), (space, settled));
            fields.extend(differences.into_iter().map(|difference| difference.path));
        }
    }
    fields
}

/// Assesses each last space. `of_process` are the fields that any restart changes, or that all spaces share.
pub(super) fn assess_all(evidence: &Evidence, of_process: &BTreeSet<String>) -> Vec<Assessment> {
    if fault(evidence).is_none() {
        return Vec::new();
    }
    let excused = &late_fields(evidence) | of_process;
    last_spaces(evidence).map(|space| assess(evidence, space, &excused)).collect()
}

fn assess(evidence: &Evidence, space: &Space, excused: &BTreeSet<String>) -> Assessment {
    let Some(look) = later_look(evidence, space) else { return Assessment::Undecided };
    let references = references(evidence, space);
    let reads_of_references = || references.iter().flat_map(|(_, look)| &look.reads);
    let has_data = space.setup.iter().any(|write| write.answer.is_success())
        && reads_of_references().any(|read| read.answer.is_success());
    // A session need not outlast a restart.
    let is_logged_out = look.reads.iter().any(|read| {
        read.answer.may_want_login()
            && reads_of_references()
                .any(|earlier| earlier.step.text == read.step.text && !earlier.answer.may_want_login())
    });
    if space.is_spoiled || !has_data || is_logged_out {
        return Assessment::Undecided;
    }

    let mut lost = lost_fields(evidence, space, look);
    lost.retain(|field| !is_within(excused, &field.path));
    let knows_background_work = references.iter().any(|(_, look)| look.wait == Wait::None)
        && references.iter().any(|(_, look)| look.wait >= Wait::Settled);
    match lost.first() {
        None => Assessment::Agrees,
        // A new login may have begun the session of a new guest.
        Some(_) if !knows_background_work || !space.logins.is_empty() => Assessment::Undecided,
        Some(_) if look.wait == Wait::Long => {
            Assessment::Differs(explanation::of_last_writes(evidence, space, look, &lost))
        }
        Some(first) => Assessment::Open(Vec::new(), Some(first.path.clone())),
    }
}

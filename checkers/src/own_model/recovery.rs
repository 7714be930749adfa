//! Decides whether the system still works after the last fault. Reads of old data do not show that, so the
//! workload repeats some serial experiments in new spaces. These must get the answers that they got before.
//!
//! A *space* is the name space of one experiment. The system has recovered if at least one repetition leaves
//! the same data as an earlier space of its trial, and no operation that always succeeded before now only
//! fails.

use super::explanation::excerpt;
use super::fields::is_within;
use super::space::are_alike;
use super::{Evidence, Space, Wait};
use std::collections::BTreeSet;

/// A space that repeats the setup of the `earlier` spaces after the last fault.
pub(super) struct Repetition<'e> {
    pub space: &'e Space,
    earlier: Vec<&'e Space>,
}

impl<'e> Repetition<'e> {
    fn of(evidence: &'e Evidence, space: &'e Space) -> Option<Repetition<'e>> {
        if space.epoch != evidence.epoch || space.is_subject || !space.pair.is_empty() {
            return None;
        }
        let others = evidence.serial_spaces(space);
        let earlier: Vec<&Space> =
            others.filter(|other| other.epoch < space.epoch && other.is_kept()).collect();
        if earlier.is_empty() { None } else { Some(Repetition { space, earlier }) }
    }

    /// Returns the earlier spaces whose writes got the same statuses.
    pub fn alike(&self) -> impl Iterator<Item = &'e Space> {
        self.earlier.iter().copied().filter(|earlier| are_alike(&earlier.setup, &self.space.setup))
    }

    /// Returns whether its writes got the same statuses as before, and have left the same data.
    fn agrees(&self, evidence: &Evidence, of_process: &BTreeSet<String>) -> bool {
        let Some(look) = self.space.look_after(Wait::None) else { return false };
        let has_write = self.space.setup.iter().any(|write| write.answer.is_success());
        has_write
            && self.alike().any(|earlier| {
                let Some(earlier_look) = earlier.look_after(Wait::None) else { return false };
                let differences = evidence.compare((self.space, look), (earlier, earlier_look));
                differences
                    .iter()
                    .all(|field| evidence.noise.may_explain(field) || is_within(of_process, &field.path))
            })
    }

    /// Returns whether there are at least two earlier spaces, and the setup request with this `index`
    /// succeeded in all of them. One would not be enough: a write of a name that all spaces share succeeds
    /// only once.
    fn had_succeeded(&self, index: usize) -> bool {
        self.earlier.len() > 1
            && self
                .earlier
                .iter()
                .all(|space| space.setup.get(index).is_some_and(|write| write.answer.is_success()))
    }
}

/// Returns the spaces that repeat an experiment from before the last fault.
pub(super) fn repetitions(evidence: &Evidence) -> Vec<Repetition<'_>> {
    evidence.spaces.values().filter_map(|space| Repetition::of(evidence, space)).collect()
}

/// Returns whether a space repeats an experiment from before the last fault, with the same result.
pub fn agrees(evidence: &Evidence, space: &Space) -> bool {
    Repetition::of(evidence, space).is_some_and(|repetition| repetition.agrees(evidence, &BTreeSet::new()))
}

/// Returns the evidence that the system works after the last fault, or as an error what is missing.
/// `of_process` are the fields that any restart changes, or that all spaces share.
pub(super) fn assess(evidence: &Evidence, of_process: &BTreeSet<String>) -> Result<String, String> {
    let repetitions = repetitions(evidence);

    let mut succeeded = BTreeSet::new();
    let mut failed = Vec::new();
    for repetition in &repetitions {
        for (index, write) in repetition.space.setup.iter().enumerate() {
            if write.answer.is_success() {
                succeeded.insert(&write.step.operation);
            } else if repetition.had_succeeded(index) {
                failed.push((&write.step.operation, &write.answer));
            }
        }
    }
    if let Some((operation, answer)) =
        failed.into_iter().find(|(operation, _)| !succeeded.contains(operation))
    {
        let answer = excerpt(&format!("status {} {}", answer.status, answer.body));
        return Err(format!(
            "{operation} succeeded before the last fault, and now gets {answer}; see the nodes' logs"
        ));
    }

    let count = repetitions.iter().filter(|repetition| repetition.agrees(evidence, of_process)).count();
    if count > 0 {
        return Ok(format!(
            "{count} of {} repeated experiments gave their earlier results",
            repetitions.len()
        ));
    }
    if let Some(failure) = &evidence.last_silence {
        let failure = excerpt(failure);
        return Err(format!("after the last fault, requests end with {failure}; see the nodes' logs"));
    }
    if repetitions.is_empty() {
        return Err("no write was repeated after the last fault; raise --time-limit".to_owned());
    }
    Err("after the last fault, new writes do not leave the data that they left before; see the nodes' logs"
        .to_owned())
}

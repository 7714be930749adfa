//! What has happened in one name space.

use super::{Answer, Need, SPACE, Step, Wait};
use history::NodeId;
use serde_json::Value as Json;

/// Shorter ids also occur as other values, so they are masked instead of renamed.
const SHORTEST_ID: usize = 12;

#[derive(Debug, Default)]
pub struct Space {
    pub name: String,
    pub trial: u32,
    pub setup: Vec<Write>,
    pub pair: Vec<Write>,
    /// The answers to the steps of its setup that were repeated after a fault, to log in again.
    pub logins: Vec<Write>,
    pub is_subject: bool,
    /// Whether both requests of the pair were open at one time.
    pub has_overlapped: bool,
    pub is_at_rest: bool,
    /// Whether its one request was to meet a failure of the database, and the evidence if it has.
    pub is_interrupted: bool,
    pub failure: Option<String>,
    /// Whether a write has met a fault, or has no answer.
    pub is_spoiled: bool,
    /// The number of changes of faults before its first request.
    pub(super) epoch: u32,
    /// The looks since its last write, and the last one before that.
    pub(super) looks: Vec<Look>,
    pub(super) before: Option<Look>,
    /// The reads of the look in progress.
    pub(super) reading: Vec<Read>,
    /// The ids that its setup has returned, each with its symbol.
    ids: Vec<(String, String)>,
}

#[derive(Debug, Clone)]
pub struct Write {
    pub step: Step,
    pub node: NodeId,
    pub answer: Answer,
    /// The place of its call in the history.
    pub event: usize,
}

/// Its answer has symbols in place of the space and its ids.
pub(super) type Read = Write;

/// All reads of a space at one time.
#[derive(Debug)]
pub(super) struct Look {
    pub reads: Vec<Read>,
    pub node: NodeId,
    pub epoch: u32,
    pub wait: Wait,
}

impl Space {
    pub(super) fn new(name: &str, trial: u32, epoch: u32) -> Space {
        Space { name: name.to_owned(), trial, epoch, ..Space::default() }
    }

    pub fn writes(&self) -> impl DoubleEndedIterator<Item = &Write> {
        self.setup.iter().chain(&self.pair)
    }

    /// Returns whether it is compared at rest, and was read for that before any fault came.
    pub fn is_kept(&self) -> bool {
        self.is_at_rest && self.look_after(Wait::Settled).is_some()
    }

    /// Returns whether a read that its first look could make now seems to need a login.
    pub fn is_logged_out(&self, read: &Step, answer: &Answer) -> bool {
        let first = self.looks.first().into_iter().flat_map(|look| &look.reads);
        let mut same = first.filter(|earlier| earlier.step.text == read.text);
        answer.may_want_login() && same.any(|earlier| !earlier.answer.may_want_login())
    }

    /// Returns the looks that no fault has preceded, on the node of the first one.
    pub(super) fn calm_looks(&self) -> impl DoubleEndedIterator<Item = &Look> {
        self.looks
            .iter()
            .filter(|it| !self.is_spoiled && it.epoch == self.epoch && it.node == self.looks[0].node)
    }

    /// Returns the last of these, if it has waited so long.
    pub(super) fn look_after(&self, wait: Wait) -> Option<&Look> {
        self.calm_looks().rfind(|it| it.wait >= wait)
    }

    /// Returns the next look that it lacks, up to one that waits so long.
    pub(super) fn missing_look(&self, up_to: Wait, node: NodeId) -> Option<Need> {
        let mut waits = [Wait::Settled, Wait::Again].into_iter();
        let wait = waits.find(|it| *it <= up_to && self.look_after(*it).is_none())?;
        Some(Need::Look { space: self.name.clone(), node, wait })
    }

    /// Notes the ids in an answer of the setup. Those in lists are left out, since lists may have any order.
    pub(super) fn note_ids(&mut self, pointer: &str, value: &Json) {
        match value {
            Json::Object(fields) => {
                for (name, field) in fields.iter().filter(|(name, _)| !super::fields::is_generated(name)) {
                    self.note_ids(&format!("{pointer}/{name}"), field);
                }
            }
            Json::String(id)
                if id.len() >= SHORTEST_ID
                    && !id.contains(&self.name)
                    && pointer.to_lowercase().ends_with("id") =>
            {
                self.ids.push((id.clone(), format!("${{{pointer}}}")));
            }
            _ => {}
        }
    }

    /// Replaces its name and its ids in a text by their symbols.
    pub(super) fn with_symbols(&self, text: &str) -> String {
        self.ids.iter().fold(text.replace(&self.name, SPACE), |text, (id, symbol)| text.replace(id, symbol))
    }

    /// Returns whether a request has had this value as a whole word or number, under any name.
    pub(super) fn has_mentioned(&self, value: &str) -> bool {
        let is_part = |character: char| character.is_alphanumeric() || character == '.';
        self.writes().any(|write| {
            let text = &write.step.text;
            text.match_indices(value).any(|(start, _)| {
                !text[..start].ends_with(is_part) && !text[start + value.len()..].starts_with(is_part)
            })
        })
    }

    /// Returns whether a request has had this value. A number counts only with the name of its field, since
    /// ids are numbers too.
    pub(super) fn has_supplied(&self, field: &str, value: &str) -> bool {
        let is_part = |it: char| it.is_alphanumeric() || "${}".contains(it);
        let is_word = value.contains(char::is_alphabetic) && !["true", "false"].contains(&value);
        let has = |text: &str| {
            text.match_indices(value).any(|(at, _)| {
                let before = &text[..at];
                let after = &text[at + value.len()..];
                let name = before.trim_end_matches(['"', ':', '=', ' ']).strip_suffix(field);
                let is_named = !field.is_empty() && name.is_some_and(|it| it.ends_with(['"', '?', '&', ' ']));
                !before.ends_with(is_part)
                    && !after.starts_with(char::is_alphanumeric)
                    && (is_word || is_named)
            })
        };
        !value.is_empty() && self.writes().any(|it| has(&it.step.text))
    }
}

/// Returns whether two lists have the same requests with the same statuses.
pub(super) fn are_alike(one: &[Write], other: &[Write]) -> bool {
    let is_alike =
        |(a, b): (&Write, &Write)| a.step.text == b.step.text && a.answer.status == b.answer.status;
    one.len() == other.len() && one.iter().zip(other).all(is_alike)
}

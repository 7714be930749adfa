//! The requests and answers of one *space*: a name space of the system, in which one experiment runs.
//!
//! A space first gets its *setup* requests, and then its *pair*, the requests under test. A *look* is one
//! round of all its reads on one node. The *epoch* counts how often faults have begun or ended, so two looks
//! with the same epoch had no such change between them. To make spaces comparable, the name of the space and
//! the ids that its setup returned are replaced by *symbols* such as `${space}` in the answers to reads.

use super::values::LOCATION;
use super::{Answer, Need, SPACE, Sent, Step, Wait};
use history::NodeId;
use serde_json::Value as Json;

/// Shorter ids also occur as other values, so they are masked instead of renamed.
const SHORTEST_ID: usize = 12;

/// The requests that were sent in one name space, and their answers.
#[derive(Debug, Default)]
pub struct Space {
    /// The name, which replaces `${space}` in its requests.
    pub name: String,
    /// The number that a subject shares with its twins.
    pub trial: u32,
    /// The requests before the pair.
    pub setup: Vec<Write>,
    /// The requests under test, in the order of their completions. There may be fewer than two.
    pub pair: Vec<Write>,
    /// The answers to the steps of its setup that were repeated after a fault, to log in again.
    pub logins: Vec<Write>,
    /// Whether this is the space under test, and not a twin that gets the requests one after the other.
    pub is_subject: bool,
    /// Whether both requests of the pair were open at one time.
    pub has_overlapped: bool,
    /// Whether the space gets no more writes, and is read again after faults and on other nodes.
    pub is_at_rest: bool,
    /// Whether the harness was asked to fail a database write during the only request of the pair.
    pub is_interrupted: bool,
    /// The evidence that a database write did fail during that request.
    pub failure: Option<String>,
    /// Whether a write got no answer, or completed during or after a fault.
    pub is_spoiled: bool,
    /// The epoch at the first request of the space.
    pub(super) epoch: u32,
    /// The looks since the last write.
    pub(super) looks: Vec<Look>,
    /// The last look before the last write.
    pub(super) before: Option<Look>,
    /// The reads of the look in progress.
    pub(super) reading: Vec<Read>,
    /// The ids that its setup has returned, each with its symbol.
    ids: Vec<(String, String)>,
}

/// A request with its answer.
#[derive(Debug, Clone)]
pub struct Write {
    /// The step from which the request was made.
    pub step: Step,
    /// The request as it was sent, if it belongs to the pair of a subject.
    pub sent: Option<Box<Sent>>,
    /// The node that got it.
    pub node: NodeId,
    /// What the node has answered.
    pub answer: Answer,
    /// The index of the invocation in the history.
    pub event: usize,
}

/// A read. Its answer has symbols in place of the space and its ids.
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

    /// Returns the requests of the setup, and then those of the pair.
    pub fn writes(&self) -> impl DoubleEndedIterator<Item = &Write> {
        self.setup.iter().chain(&self.pair)
    }

    /// Returns the last request of the setup that is no read.
    pub fn last_setup_write(&self) -> Option<&Write> {
        self.setup.iter().rfind(|request| !request.step.is_read())
    }

    /// Returns whether the space is compared at rest, and was read for that before any fault came.
    pub fn is_kept(&self) -> bool {
        self.is_at_rest && self.look_after(Wait::Settled).is_some()
    }

    /// Returns whether the session seems to have ended: the `answer` to this `read` asks for a login,
    /// although the same read did not in the first look.
    pub fn is_logged_out(&self, read: &Step, answer: &Answer) -> bool {
        let first = self.looks.first().into_iter().flat_map(|look| &look.reads);
        let mut same = first.filter(|earlier| earlier.step.text == read.text);
        answer.may_want_login() && same.any(|earlier| !earlier.answer.may_want_login())
    }

    /// Returns the looks that were made before any fault affected the space, on the node of its first look.
    pub(super) fn calm_looks(&self) -> impl DoubleEndedIterator<Item = &Look> {
        self.looks
            .iter()
            .filter(|look| !self.is_spoiled && look.epoch == self.epoch && look.node == self.looks[0].node)
    }

    /// Returns the last of the [`Space::calm_looks`] that waited at least for `wait`.
    pub(super) fn look_after(&self, wait: Wait) -> Option<&Look> {
        self.calm_looks().rfind(|look| look.wait >= wait)
    }

    /// Returns a request for the next look that the space lacks: first [`Wait::Settled`], then
    /// [`Wait::Again`], but none that waits longer than `up_to`.
    pub(super) fn missing_look(&self, up_to: Wait, node: NodeId) -> Option<Need> {
        let mut waits = [Wait::Settled, Wait::Again].into_iter();
        let wait = waits.find(|wait| *wait <= up_to && self.look_after(*wait).is_none())?;
        Some(Need::Look { space: self.name.clone(), node, wait })
    }

    /// Records the long ids in an answer of the setup.
    pub(super) fn note_ids_of(&mut self, Write { step, answer, .. }: &Write) {
        self.note_ids(&step.id.to_string(), &answer.json(&self.name));
        if let Some(id) = answer.id_in_location() {
            self.note_id(id, &format!("{}/{LOCATION}", step.id));
        }
    }

    fn note_id(&mut self, id: &str, pointer: &str) {
        if id.len() >= SHORTEST_ID && !id.contains(&self.name) {
            self.ids.push((id.to_owned(), format!("${{{pointer}}}")));
        }
    }

    /// Records the strings in fields with a name that ends in `id`. `pointer` is the path to `value`, and
    /// becomes the symbol. Indexes of lists are skipped, since lists may have any order.
    fn note_ids(&mut self, pointer: &str, value: &Json) {
        match value {
            Json::Object(fields) => {
                for (name, field) in fields.iter().filter(|(name, _)| !super::fields::is_generated(name)) {
                    self.note_ids(&format!("{pointer}/{name}"), field);
                }
            }
            Json::String(id) if pointer.to_lowercase().ends_with("id") => self.note_id(id, pointer),
            _ => {}
        }
    }

    /// Replaces the name and the ids of the space in a text by their symbols.
    pub(super) fn with_symbols(&self, text: &str) -> String {
        self.ids.iter().fold(text.replace(&self.name, SPACE), |text, (id, symbol)| text.replace(id, symbol))
    }

    /// Returns whether the text of a write contains this value as a whole word or number, in any field.
    pub(super) fn has_mentioned(&self, value: &str) -> bool {
        self.writes().any(|write| {
            let text = &write.step.text;
            text.match_indices(value).any(|(start, _)| {
                !text[..start].ends_with(is_in_token) && !text[start + value.len()..].starts_with(is_in_token)
            })
        })
    }

    /// Returns whether a write sent this value. A number counts only if it was sent for this `field`, because
    /// an id can be the same number by chance.
    pub(super) fn has_supplied(&self, field: &str, value: &str) -> bool {
        if value.is_empty() {
            return false;
        }
        self.writes().any(|write| supplies(&write.step.text, field, value))
    }
}

/// Returns whether a character can be part of a word or of a decimal number.
fn is_in_token(character: char) -> bool {
    character.is_alphanumeric() || character == '.'
}

/// Returns whether the text of a request has `value` as a whole word, or as the value of `field`.
fn supplies(text: &str, field: &str, value: &str) -> bool {
    let is_word = value.contains(char::is_alphabetic) && !["true", "false"].contains(&value);
    text.match_indices(value).any(|(at, _)| {
        let before = &text[..at];
        let after = &text[at + value.len()..];
        let is_whole = !before
            .ends_with(|character: char| character.is_alphanumeric() || "${}".contains(character))
            && !after.starts_with(char::is_alphanumeric);
        let before_name = before.trim_end_matches(['"', ':', '=', ' ']).strip_suffix(field);
        let is_named =
            !field.is_empty() && before_name.is_some_and(|start| start.ends_with(['"', '?', '&', ' ']));
        is_whole && (is_word || is_named)
    })
}

/// Returns whether two lists have the same requests with the same statuses.
pub(super) fn are_alike(one: &[Write], other: &[Write]) -> bool {
    one.len() == other.len()
        && one
            .iter()
            .zip(other)
            .all(|(a, b)| a.step.text == b.step.text && a.answer.status == b.answer.status)
}

//! Chooses which of the requests that fit a rule are hit.
//!
//! Requests are counted from 1. From the rule's `nth` request on, each is chosen with the probability of the
//! rule's `share`, until `times` requests are chosen. The probability is weighted by the *kind* of a request:
//! its port, its verb, and the first parts of its path or its table.

use super::request::Request;
use super::rule::Rule;
use history::Rng;
use std::collections::BTreeMap;

/// How many kinds of requests are told apart. All further ones count as one.
const MAX_KINDS: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Selection {
    /// The number of requests that have counted.
    pub counted: u32,
    /// The number of requests that were chosen.
    chosen: u32,
    /// How many requests of each kind have been candidates for the share, by their port and their words.
    kinds: BTreeMap<(u16, String), u32>,
}

impl Selection {
    /// Counts a request to this port, and returns whether it is hit.
    pub fn chooses(&mut self, rule: &Rule, request: &Request, port: u16, rng: &mut Rng) -> bool {
        self.counted = self.counted.saturating_add(1);
        let is_due = self.counted >= rule.nth && self.chosen < rule.times;
        let (permille, _) = rule.share;
        let is_chosen = is_due && (permille >= 1000 || rng.coin(self.probability(permille, request, port)));
        if is_chosen {
            self.chosen += 1;
        }
        is_chosen
    }

    /// Undoes the choice of `count` requests that could not be hit, so that later requests are chosen
    /// instead.
    pub fn give_back(&mut self, count: usize) {
        self.chosen = self.chosen.saturating_sub(count as u32);
    }

    /// Returns whether the choice still depends on how many requests came before.
    pub fn is_counting(&self, rule: &Rule) -> bool {
        self.counted < rule.nth
    }

    /// Returns the probability with which a request is chosen. It is the share, scaled so that each kind of
    /// request gets about as many hits, since the rare kinds often matter most.
    fn probability(&mut self, permille: u16, request: &Request, port: u16) -> f64 {
        // A part with a digit is probably an id.
        let subject =
            request.subject.split('/').filter(|part| !part.contains(|c: char| c.is_ascii_digit())).take(2);
        let kind = (port, subject.fold(request.verb.clone(), |kind, part| kind + "/" + part));
        let is_known = self.kinds.len() < MAX_KINDS || self.kinds.contains_key(&kind);
        let kind = if is_known { kind } else { Default::default() };

        let of_kind = *self.kinds.entry(kind).and_modify(|count| *count += 1).or_insert(1);
        let mean = f64::from(self.kinds.values().sum::<u32>()) / self.kinds.len() as f64;
        (f64::from(permille) / 1000.0 * mean / f64::from(of_kind)).min(1.0)
    }
}

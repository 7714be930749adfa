//! Ambushes: faults that wait until a thread reaches a *place*, a named point in a program.
//!
//! An ambush is either planned for a time of the main phase, or requested by the controller during the run.
//! Once it is *armed*, it counts the visits of its place. At the `nth` visit it *hits*, and is removed.
//!
//! An ambush for [`ANY_PLACE`] watches a pseudo-random *share* of all places, which grows over time.

use crate::virtual_time::code::{Image, Origin};
use crate::virtual_time::place_data::Ambush;
use crate::virtual_time::requests::Host;
use crate::virtual_time::storage::matches_pattern;
use history::{ANY_PLACE, Rng};
use std::collections::BTreeMap;

/// An ambush for any place begins with one place in 2^`DOUBLINGS`, and doubles its share after each
/// `DOUBLING_TIME`. With all places at once, the first function of a request would always win.
const DOUBLINGS: u64 = 10;
const DOUBLING_TIME: u64 = 40_000_000;

#[derive(Debug, Default)]
pub struct Ambushes {
    /// The ambushes that are not due yet, the latest first.
    planned: Vec<Ambush>,
    /// The time from which their `from` counts.
    begin: u64,
    /// What the controller has requested last. Some may have hit since.
    requested: Vec<Ambush>,
    pub armed: Vec<Armed>,
    /// The machines on which an ambush has hit, each with the time at which its fault follows. Until then no
    /// other fault may hit there, because it would end the hold that the first one needs.
    targeted: BTreeMap<Host, u64>,
    now: u64,
    /// Grows whenever more places must be watched.
    pub generation: u64,
}

#[derive(Debug)]
pub struct Armed {
    ambush: Ambush,
    since: u64,
    /// The generation in which its places have last changed.
    pub generation: u64,
    /// The number of visits that have counted so far.
    passed: u16,
    /// How often its share of the places can still double; `None` if it names its place.
    doublings: Option<u64>,
    /// Its functions in each image, ascending.
    functions: BTreeMap<usize, Vec<usize>>,
}

impl Ambushes {
    pub fn replace_planned(&mut self, mut planned: Vec<Ambush>, now: u64) {
        planned.sort_by_key(|ambush| ambush.from);
        planned.reverse();
        self.armed.retain(|armed| self.requested.contains(&armed.ambush));
        self.planned = planned;
        self.begin = now;
        self.generation += 1;
    }

    pub fn replace_requested(&mut self, requested: Vec<Ambush>, now: u64) {
        let before = std::mem::replace(&mut self.requested, requested.clone());
        self.armed.retain(|armed| !before.contains(&armed.ambush) || requested.contains(&armed.ambush));
        for ambush in requested.into_iter().filter(|ambush| !before.contains(ambush)) {
            self.arm(ambush, now);
        }
    }

    fn arm(&mut self, ambush: Ambush, since: u64) {
        self.generation += 1;
        let doublings = if ambush.place == ANY_PLACE { Some(DOUBLINGS) } else { None };
        let generation = self.generation;
        self.armed.push(Armed {
            ambush,
            since,
            generation,
            passed: 0,
            doublings,
            functions: BTreeMap::new(),
        });
    }

    pub fn advance(&mut self, now: u64) {
        self.now = now;
        while let Some(due) =
            self.planned.pop_if(|ambush| ambush.from.as_nanos() <= (now - self.begin).into())
        {
            self.arm(due, now);
        }
        for armed in self.armed.iter_mut().filter(|armed| armed.doublings.is_some()) {
            let left = DOUBLINGS.saturating_sub((now - armed.since) / DOUBLING_TIME);
            if armed.doublings.replace(left) != Some(left) {
                self.generation += 1;
                armed.generation = self.generation;
                armed.functions = BTreeMap::new();
            }
        }
    }

    pub fn awaits_kind(&self, kind: &str) -> bool {
        self.armed.iter().any(|armed| armed.doublings.is_some() || armed.ambush.place.starts_with(kind))
    }

    /// Counts a visit for each ambush that `awaits_place` accepts. Removes and returns the first ambush that
    /// has had enough visits.
    pub fn count(&mut self, host: Host, mut awaits_place: impl FnMut(&mut Armed) -> bool) -> Option<Ambush> {
        let is_targeted = self.targeted.get(&host).is_some_and(|until| self.now < *until);
        let hit = self.armed.iter_mut().position(|armed| {
            let counts = armed.watches(host)
                && awaits_place(armed)
                && !(is_targeted && armed.ambush.fault_after.is_some());
            if counts {
                armed.passed += 1;
            }
            counts && armed.passed >= armed.ambush.nth
        });

        let ambush = self.armed.remove(hit?).ambush;
        if let Some(after) = ambush.fault_after {
            self.targeted.insert(host, self.now + after.as_nanos() as u64);
        }
        Some(ambush)
    }
}

impl Armed {
    pub fn watches(&self, host: Host) -> bool {
        self.ambush.hosts.is_empty() || self.ambush.hosts.contains(&host)
    }

    /// Returns whether it waits for a place. An ambush for any place takes only places with `is_eligible`:
    /// those in the own code of a server.
    pub fn matches(&self, place: &str, is_eligible: bool) -> bool {
        if self.doublings.is_some() {
            return is_eligible && self.has_in_share(hash_of(place));
        }
        let Some((wanted, pattern)) = self.ambush.place.split_once(':') else { return false };
        let Some((kind, name)) = place.split_once(':') else { return false };
        wanted == kind && is_named(name, pattern)
    }

    /// Returns whether the place with this hash or index is in the current share: one in 2^`doublings` is.
    fn has_in_share(&self, number: u64) -> bool {
        let salt = Rng::new(self.since).bits();
        self.doublings.is_some_and(|left| Rng::new(salt ^ number).below(1 << left) == 0)
    }

    /// Returns the functions of the image with this number for which it waits.
    pub fn functions(&mut self, number: usize, image: &Image, is_of_server: bool) -> &[usize] {
        if self.doublings.is_some() && !is_of_server {
            return &[];
        }
        if !self.functions.contains_key(&number) {
            let found = match self.ambush.place.strip_prefix("function:") {
                Some(pattern) => image
                    .candidates(pattern)
                    .filter(|function| is_named(image.name_of(*function), pattern))
                    .collect(),
                None if self.doublings.is_some() => (0..image.functions.len())
                    .filter(|&function| {
                        image.functions[function].origin == Origin::Own && self.has_in_share(function as u64)
                    })
                    .collect(),
                None => Vec::new(),
            };
            self.functions.insert(number, found);
        }
        &self.functions[&number]
    }
}

fn hash_of(place: &str) -> u64 {
    place.bytes().fold(0, |hash: u64, byte| hash.rotate_left(7) ^ u64::from(byte))
}

/// Returns whether a pattern matches a whole name, or the rest of it after a `.`, `:` or `/`. For example,
/// `Store.*` matches `main.Store.Put`, but not `main.BackStore.Put`.
pub(super) fn is_named(name: &str, pattern: &str) -> bool {
    match name.strip_suffix(pattern) {
        Some(before) => before.is_empty() || before.ends_with(['.', ':', '/']),
        None => {
            let ends = name.match_indices(['.', ':', '/']).map(|(at, _)| &name[at + 1..]);
            pattern.contains('*') && ends.chain([name]).any(|end| matches_pattern(pattern, end))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_fault_waits_while_another_is_on_its_way_to_that_machine() {
        let ambush = |fault: &str| Ambush {
            from: Duration::ZERO,
            place: "sync:save".to_owned(),
            hosts: Vec::new(),
            nth: 1,
            held: Duration::from_nanos(100),
            fault_after: (fault != "hold").then_some(Duration::from_nanos(90)),
            fault: fault.to_owned(),
        };
        let mut ambushes = Ambushes::default();
        ambushes.replace_requested(["first", "second", "third", "hold"].map(ambush).into(), 0);

        let hits = [(0, 1), (10, 1), (20, 1), (30, 2), (90, 1)].map(|(now, host)| {
            ambushes.advance(now);
            ambushes.count(host, |_| true).map_or(String::new(), |it| it.fault)
        });
        assert_eq!(hits, ["first", "hold", "", "second", "third"]);
    }

    #[test]
    fn a_pattern_matches_the_last_parts_of_a_name() {
        let names = ["main.Store.Put", "Store.Put", "main.BackStore.Put", "main.Store"];
        assert_eq!(names.map(|name| is_named(name, "Store.*")), [true, true, false, false]);
    }
}

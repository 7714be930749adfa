//! The sum of all records: the places of each system, and how often each action was tried there.
//!
//! The ledger is built by adding [`Record`]s, from a corpus or from the runs of this search. For each system
//! it has the functions of the latest build. For each scope (a system with its options) it has the places and
//! their tries. When a function changes, the tries at its places are reset, so that the search returns there.
//!
//! After a run, `Ledger::news` compares the survey of the run with the ledger, and returns the differences as
//! new records. The parent module defines the terms.

use super::actions::Action;
use super::aim::Aim;
use super::record::{Record, Run, Tally};
use linux::virtual_time::{Catalogued, Depth, Survey, Visit};
use runner::run::places::Explored;
use std::collections::{BTreeMap, BTreeSet};

/// A place that a run reaches within so many milliseconds, and before any fault, is taken to recur all the
/// time.
const STEADY_WITHIN: u64 = 1_000;

#[derive(Debug, Default)]
pub struct Ledger {
    pub(super) systems: BTreeMap<String, System>,
    pub(super) scopes: BTreeMap<String, Scope>,
    /// The highest seed of all runs.
    pub last_seed: u64,
}

#[derive(Debug, Default)]
pub(super) struct System {
    /// The own functions of each file.
    pub files: BTreeMap<String, BTreeMap<String, Catalogued>>,
    /// The functions that are new or changed since an earlier build.
    pub changed: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(super) struct Scope {
    pub system: String,
    pub places: BTreeMap<String, Place>,
    /// The number of this search's runs that have looked at the program's own code, which all runs do.
    surveys: u32,
    /// The number of those runs that have also looked at libraries.
    surveys_of_libraries: u32,
}

#[derive(Debug, Default)]
pub(super) struct Place {
    /// Whether the place is in the program itself, and not in a library.
    pub is_own: bool,
    /// Whether the main phase of a run has reached the place.
    pub is_reached: bool,
    /// A node that has reached the place.
    pub node: u16,
    /// Whether a run has reached the place within `STEADY_WITHIN`, and before any fault.
    pub is_steady: bool,
    /// The number of this search's runs that have reached it.
    visits: u32,
    /// How many strikes have hit here, indexed by `Action`.
    pub tries: [u32; Action::ALL.len()],
}

impl Scope {
    /// Estimates the share of the runs that reach a place.
    pub fn chance_of(&self, place: &Place) -> f64 {
        let surveys = if place.is_own { self.surveys } else { self.surveys_of_libraries };
        // The added half visit and one survey make the estimate 0.5 before the first run, and never zero.
        ((f64::from(place.visits) + 0.5) / f64::from(surveys + 1)).min(1.0)
    }

    /// Returns whether earlier runs of this search have had the chance to reach a place, and none has.
    fn is_new(&self, name: &str) -> bool {
        self.surveys > 1 && self.places.get(name).is_none_or(|place| !place.is_reached)
    }
}

impl Place {
    /// Returns whether a visit shows something new: that the place is reached at all, or that it is steady.
    fn gains_by(&self, visit: &Visit, run: &Run) -> bool {
        (!self.is_steady && is_steady(visit, run)) || (!self.is_reached && visit.first.is_some())
    }
}

fn is_steady(visit: &Visit, run: &Run) -> bool {
    visit
        .first
        .is_some_and(|(time, _)| time < STEADY_WITHIN && run.first_fault.is_none_or(|fault| time < fault))
}

/// Returns the names of the functions that are part of the name of a place.
pub(super) fn functions_in(place: &str) -> impl Iterator<Item = &str> {
    let (_kind, functions) = place.split_once(':').unwrap_or_default();
    functions.split(['/', '+'])
}

impl Ledger {
    pub fn of<'r>(records: impl IntoIterator<Item = &'r Record>) -> Ledger {
        let mut ledger = Ledger::default();
        for record in records {
            ledger.add(record);
        }
        ledger
    }

    pub fn add(&mut self, record: &Record) {
        match record {
            Record::Functions { system, file, changes } => self.change_functions(system, file, changes),
            Record::Reached { system, scope, run, places } => {
                let scope = self.scope(scope);
                system.clone_into(&mut scope.system);
                for (name, visit) in places {
                    let place = scope.places.entry(name.clone()).or_default();
                    place.is_own = visit.is_own;
                    if !place.is_steady
                        && let Some((_, node)) = visit.first
                    {
                        place.is_reached = true;
                        place.node = node;
                        place.is_steady = is_steady(visit, run);
                    }
                }
            }
            Record::Tried { scope, seed, pairs, missed, .. } => {
                // The next search begins after this seed, so the remainder keeps its seeds from overflowing.
                self.last_seed = self.last_seed.max(*seed % (u64::MAX / 2));
                let places = &mut self.scope(scope).places;
                for (name, action) in pairs {
                    places.entry(name.clone()).or_default().tries[*action as usize] += 1;
                }
                if let Some(place) = missed.as_ref().and_then(|name| places.get_mut(name)) {
                    place.is_reached = false;
                    place.is_steady = false;
                }
            }
        }
    }

    fn scope(&mut self, name: &str) -> &mut Scope {
        self.scopes.entry(name.to_owned()).or_default()
    }

    /// Applies the changes to the functions of a file, and forgets what was tried in the changed functions.
    /// Several shards may report the same change; only the first report has an effect.
    fn change_functions(&mut self, name: &str, file: &str, changes: &BTreeMap<String, Option<Catalogued>>) {
        let system = self.systems.entry(name.to_owned()).or_default();
        let is_new_build = system.files.contains_key(file);
        let functions = system.files.entry(file.to_owned()).or_default();

        let mut changed = BTreeSet::new();
        for (function, now) in changes {
            let before = match now {
                Some(now) => functions.insert(function.clone(), now.clone()),
                None => functions.remove(function),
            };
            if is_new_build && before != *now {
                changed.insert(function.clone());
            }
        }
        for scope in self.scopes.values_mut().filter(|scope| scope.system == name && !changed.is_empty()) {
            // A place is gone with any of its functions.
            scope.places.retain(|place, _| {
                !functions_in(place)
                    .any(|function| changed.contains(function) && !functions.contains_key(function))
            });
            let affected = scope
                .places
                .iter_mut()
                .filter(|(place, _)| functions_in(place).any(|function| changed.contains(function)));
            for (_, place) in affected {
                place.tries = Default::default();
            }
        }
        system.changed.extend(changed);
    }

    /// Counts the places that a run has reached. A corpus does not store these counts, because a few runs
    /// estimate them again.
    pub(super) fn count(&mut self, scope: &str, depth: Depth, survey: &Survey) {
        let scope = self.scope(scope);
        scope.surveys += 1;
        if depth == Depth::All {
            scope.surveys_of_libraries += 1;
        }
        for (name, _) in survey.places.iter().filter(|(_, visit)| visit.first.is_some()) {
            scope.places.entry(name.clone()).or_default().visits += 1;
        }
    }

    /// Returns the records of a run: the functions that have changed, the strikes that it has tried, and the
    /// places that it was the first to reach. The ledger itself stays as it is.
    pub(super) fn news(&self, system: &str, scope: &str, aim: &Aim, explored: Explored) -> Vec<Record> {
        let Explored { survey, hits, first_fault, .. } = explored;
        let known = self.scopes.get(scope);
        let mut records = Vec::new();

        // Compare the functions of each file with those of the last known build.
        for (file, functions) in survey.functions {
            let before = self
                .systems
                .get(system)
                .and_then(|known| known.files.get(&file))
                .cloned()
                .unwrap_or_default();
            let gone =
                before.keys().filter(|name| !functions.contains_key(*name)).map(|name| (name.clone(), None));
            let new = functions.iter().filter(|(name, now)| before.get(*name) != Some(now));
            let changes: BTreeMap<_, _> =
                gone.chain(new.map(|(name, now)| (name.clone(), Some(now.clone())))).collect();
            if !changes.is_empty() {
                records.push(Record::Functions { system: system.to_owned(), file, changes });
            }
        }

        // Keep only the visits that add to what the ledger knows.
        let strikes: Vec<_> = aim.strikes.iter().filter(|strike| hits.contains(strike)).cloned().collect();
        let run = Run { seed: aim.seed, strikes, first_fault };
        let mut places = survey.places;
        places.retain(|name, visit| {
            let known_place = known.and_then(|scope| scope.places.get(name));
            known_place.is_none_or(|place| place.gains_by(visit, &run))
        });
        let new_places = places
            .iter()
            .filter(|(name, visit)| {
                visit.is_own && visit.first.is_some() && known.is_some_and(|scope| scope.is_new(name))
            })
            .count();

        // Count the strikes and hits of each strategy. A pair counts as tried only if its strike has hit.
        let mut strategies = BTreeMap::<String, Tally>::new();
        let mut pairs = Vec::new();
        for chosen in &aim.chosen {
            let tally = strategies.entry(chosen.strategy.to_owned()).or_default();
            tally.strikes += 1;
            if !hits.contains(&chosen.strike) {
                continue;
            }
            let place = match chosen.strike.split_once('@') {
                Some((_, place)) if place.contains(':') => place,
                _ => "*",
            };
            tally.hits.push(place.to_owned());
            pairs.extend(chosen.pair.clone());
        }

        let scope = scope.to_owned();
        records.push(Record::Tried {
            scope: scope.clone(),
            seed: aim.seed,
            pairs,
            missed: None,
            strategies,
            new_places,
        });
        if !places.is_empty() {
            records.push(Record::Reached { system: system.to_owned(), scope, run, places });
        }
        records
    }
}

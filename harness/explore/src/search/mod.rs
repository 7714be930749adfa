//! Guides a sweep: gives its runs strikes at the places that were tried least, and remembers where they have
//! been.
//!
//! Each run leaves [`Record`]s. The [`Ledger`] is their sum, and a corpus keeps them for later searches.
//!
//! A search is a sweep that adds strikes to each test. The simulator injects them without the engine, so a
//! strike changes nothing until it hits. `shrink` can therefore find the strike that matters by bisection.
//! Snapshots would avoid repeating the start of each run, but would have to copy sockets, files and
//! namespaces.
//!
//! The terms of this module:
//!
//! * A *place* is a point in a node's execution, such as a function, a sync or the arrival of a message.
//! * A *strike* is a fault that waits until a node reaches a place. It *hits* when that happens.
//! * A *hold* suspends the one thread that has reached a place. A *stop* is a kill or a power cut.
//! * A *pair* is a place with an action, which says what kind of strike to try there.
//! * A *survey* is the list of the places that one run has reached.
//! * *Own* code is the code of the program under test, as opposed to its libraries.
//! * A *scope* is one combination of a system and options. Tries are counted for each scope.
//! * A [`Promise`] lists the faults that the system claims to tolerate. Strikes use only those faults.

mod actions;
mod aim;
pub mod contributions;
pub mod corpus;
pub mod coverage;
mod ledger;
mod place_kind;
mod queue;
mod record;
mod strategies;
mod tuning;

pub use actions::Promise;
pub use aim::Aim;
pub use ledger::Ledger;
pub use record::Record;
pub use tuning::Tuning;

use history::Rng;
use linux::virtual_time::Depth;
use runner::run::places::Explored;
use runner::spec::faults::strikes::NONE;
use runner::spec::suite::Baseline;
use std::collections::{BTreeMap, BTreeSet};

/// Chooses the runs of one search on one machine.
pub struct Guide {
    pub tuning: Tuning,
    ledger: Ledger,
    scopes: BTreeMap<String, Progress>,
}

/// What this search has done with one combination of a system and options.
#[derive(Default)]
struct Progress {
    /// The numbers of runs that have begun and that have ended.
    begun: u64,
    ended: u64,
    /// The work of the runs that have ended, in seconds.
    seconds: f64,
    /// Whether a run of this search has reported places, so that the ledger knows the current build.
    is_surveyed: bool,
    anomalies: BTreeSet<String>,
    /// How the test suite behaves without faults, once a run has measured that.
    baseline: Option<Baseline>,
}

/// Returns the name under which the ledger knows a combination.
pub fn scope(combination: &[String]) -> String {
    runner::spec::passwords::hide(combination).get(1..).unwrap_or_default().join(" ")
}

impl Guide {
    pub fn new(ledger: Ledger) -> Guide {
        Guide { ledger, tuning: Tuning::default(), scopes: BTreeMap::new() }
    }

    /// Returns the work that a scope has had. A run in progress counts as an average run that has ended. The
    /// added second lets such runs count before any has ended.
    pub fn seconds_of(&self, scope: &str) -> f64 {
        let Some(progress) = self.scopes.get(scope) else { return 0.0 };
        (progress.seconds + 1.0) * progress.begun as f64 / progress.ended.max(1) as f64
    }

    /// Chooses the strikes of the next run of a scope. Without a promise, it gets none.
    pub fn aim(&mut self, scope: &str, seed: u64, promise: Option<Promise>) -> Aim {
        let progress = self.scopes.entry(scope.to_owned()).or_default();
        let mut rng = Rng::new(seed).split("search");
        progress.begun += 1;

        let is_whole = !progress.is_surveyed || rng.coin(self.tuning.whole_surveys);
        let depth = if is_whole { Depth::All } else { Depth::Own };

        // The places of an earlier build may be gone.
        let known = if progress.is_surveyed { &self.ledger } else { &Ledger::default() };
        let mut aim = Aim { seed, strikes: Vec::new(), chosen: Vec::new(), depth };
        if let Some(promise) = promise {
            aim = aim.with_strikes(known, scope, &self.tuning, &promise);
        }
        if aim.strikes.is_empty() {
            aim.strikes.push(NONE.to_owned());
        }
        aim
    }

    pub fn baseline(&self, scope: &str) -> Option<Baseline> {
        self.scopes.get(scope)?.baseline.clone()
    }

    /// Notes an anomaly of a scope, and returns whether it is the first of its kind.
    pub fn is_first(&mut self, scope: &str, anomaly: &str) -> bool {
        self.scopes.entry(scope.to_owned()).or_default().anomalies.insert(anomaly.to_owned())
    }

    /// Adds the results of a run with `seconds` of work to the ledger, and returns the new records.
    pub fn learn(
        &mut self,
        system: &str,
        scope: &str,
        aim: &Aim,
        explored: Option<Explored>,
        seconds: f64,
    ) -> Vec<Record> {
        let progress = self.scopes.entry(scope.to_owned()).or_default();
        progress.ended += 1;
        progress.seconds += seconds;
        let Some(explored) = explored else { return Vec::new() };
        if progress.baseline.is_none() {
            progress.baseline.clone_from(&explored.baseline);
        }
        progress.is_surveyed |= !explored.survey.places.is_empty();

        self.ledger.count(scope, aim.depth, &explored.survey);
        let records = self.ledger.news(system, scope, aim, explored);
        for record in &records {
            self.ledger.add(record);
        }
        records
    }
}

#[cfg(test)]
mod tests;
